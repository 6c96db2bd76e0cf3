//! Work on a running Kafka cluster: health, lag, moves of replicas, resets of offsets.
//!
//! A question is one function that returns a report. A change has two steps: `plan` only reads, and the plan's `execute`
//! carries it out. Reports serialize to the JSON of the `headwater` command line. An error of a single partition or group
//! does not end an operation: the report lists it in `errors`.
//!
//! The crate prints nothing. Its futures are `Send` and need a Tokio runtime. If the caller drops the future of an
//! `execute`, a part of the plan may have been carried out; a new plan has the rest.
//!
//! ```no_run
//! use headwater_client::{AdminClient, BrokerId};
//! use headwater_operations::{Error, cluster::drain};
//!
//! async fn empty(admin: &AdminClient) -> Result<(), Error> {
//!     let plan = drain::plan(admin, BrokerId(3)).await?;
//!     let report = plan.execute(admin, |now| println!("{} bytes to go", now.bytes_left())).await?;
//!     report.errors.into_iter().next().map_or(Ok(()), Err)
//! }
//! ```
//!
//! # Internals
//!
//! Start reading at `examples/drain.rs`, then `cluster/drain.rs`. Removals, resets and aborts check the cluster
//! again in `execute`. The crate does not know clap or exit codes.

pub mod access;
pub mod cluster;
pub mod delete_records;
pub mod drill;
pub mod elect;
mod error;
pub mod groups;
pub mod iceberg;
mod layout;
mod listing;
pub mod mirror;
pub mod reassign;
mod remedies;
mod report;
pub mod rules;
mod selection;
pub mod services;
pub mod tier;
pub mod topics;
pub mod transactions;
pub mod trim;

pub use error::Error;
pub use layout::PROBE_TIMEOUT;
pub use report::{ItemError, Status, shown_bytes};
pub use selection::Selection;
