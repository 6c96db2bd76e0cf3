//! The command `headwater-platform test-cluster`: real brokers for tests in any language.
//!
//! ```no_run
//! use std::process::{Command, Stdio};
//!
//! // The cluster prints its addresses, and runs until its input closes.
//! let mut program = Command::new("headwater-platform");
//! let cluster = program.args(["test-cluster", "--brokers", "3"]).stdin(Stdio::piped()).spawn()?;
//! # Ok::<(), std::io::Error>(())
//! ```
//!
//! Tests in Rust use `headwater_broker::testing` instead.
//!
#![doc = include_str!("../manual/protocol.md")]
//!
#![doc = include_str!("../manual/seeded-faults.md")]
//!
//! # Internals
//!
//! Start reading at `program.rs`. The main thread reads commands and runs them on the `Cluster`. The brokers show each
//! client request to `interceptor.rs`, which asks `schedule.rs` whether a seeded fault is due. A fault that changes the
//! cluster becomes a task for the thread in `tasks.rs`, and the request waits for it. That thread and the main thread
//! take turns on the cluster.

mod cleanup;
mod cluster;
mod commands;
mod interceptor;
mod options;
mod program;
mod protocol;
mod readiness;
#[cfg(feature = "registry")]
mod registry;
mod schedule;
mod tasks;

/// Items for Headwater's own programs. Any release may change them.
#[doc(hidden)]
pub mod internal {
    pub use crate::options::command;
    pub use crate::program::run;
}
