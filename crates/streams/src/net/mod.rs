//! The tokio shell: it runs a topology on a cluster.
//!
//! Start with `streams.rs`. An application has one `worker` on each of its `threads`. A worker owns its tasks with their `state`,
//! and one transaction. A `group` member stands beside each worker and tells it which tasks it has.
//!
//! The shell must run in a simulation too: each `select!` is biased, and time and chance come from the client's environment.

pub(crate) mod application;
mod config;
mod error;
mod global;
mod group;
mod handle;
pub(crate) mod header_name;
#[cfg(feature = "http")]
mod http;
mod memory;
mod metrics;
mod progress;
mod state;
mod streams;
mod threads;
pub(crate) mod topics;
mod watermarks;
mod worker;

pub use config::StreamsConfig;
pub use error::{ReadError, StreamsError};
pub use handle::{StreamsHandle, StreamsState, TaskPhase, TaskStatus};
pub use headwater_client::Security;
pub use progress::Progress;
pub use streams::Streams;
pub use threads::StreamThreads;

fn wall_ms() -> i64 {
    i64::try_from(headwater_client::environment::wall_time().as_millis()).unwrap_or(i64::MAX)
}
