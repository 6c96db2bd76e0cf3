//! The I/O shell of tiered storage: it connects a node's partitions with the object store.
//!
//! One timer thread schedules the work, and never calls the store. All other threads start on demand.
//!
//! A store may hang. So a thread holds no reference to the node while it calls the store, except for a Tier API
//! request, and the broker's shutdown does not wait for the call.
//!
//! The simulation runs this code unchanged, and runs other jobs while one waits. So threads, clocks and waits come only
//! from the `Runtime`, and a job holds no lock while it waits or calls the store. Start reading at `tier.rs`. The items
//! are only for Headwater's own crates.
//!
//! ```
//! use headwater_metadata::config::ServerConfig;
//! use headwater_tiering::Bucket;
//!
//! let server = ServerConfig::embedded().build()?;
//! assert!(Bucket::open(&server, None).is_ok());
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod admin;
mod backups;
mod cache;
mod deletions;
mod drill;
mod growth;
mod health;
mod heartbeats;
mod host;
mod identity;
mod local_log;
mod metrics;
mod pool;
mod reader;
mod replica_starts;
mod resume;
mod schedule;
mod set_aside;
mod store;
mod take_over;
mod tier;
mod uploads;
mod watch;

use tier::{backoff_ms, needs_store, stopping};

pub use host::{Host, Runtime};
pub use store::Bucket;
pub use tier::Tier;
