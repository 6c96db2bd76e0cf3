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
//! Start reading at `program.rs`. The main thread starts the `Cluster`, and then waits for the end or runs the user's
//! command. The threads of `control.rs` read control commands and run them on the cluster. The brokers show each
//! client request to `interceptor.rs`, which asks `schedule.rs` whether a seeded fault is due. A fault that changes the
//! cluster becomes a task for the thread in `tasks.rs`, and the request waits for it. All these threads
//! take turns on the cluster.

mod child;
mod cleanup;
mod cluster;
mod commands;
mod control;
mod environment;
mod groups;
mod interceptor;
mod journal;
mod kinds;
mod options;
mod program;
mod protocol;
mod readiness;
#[cfg(feature = "registry")]
mod registry;
mod report;
mod reset;
mod schedule;
mod services;
mod tasks;
mod watch;

pub use options::command;
pub use program::run;
pub use services::{Platform, Settings, Start};
