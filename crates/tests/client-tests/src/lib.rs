//! What the proofs of the clients in `tests/` are made of: clusters, networks that fail, futures that
//! are given up, and a stream of records that must come through all of it.
//!
//! # Internals
//!
//! Start reading at `cluster.rs`. The same tests run against Headwater and Apache Kafka, and use only the clients'
//! public APIs. The crate is never published.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "all of it is test"
)]

mod cluster;
mod flow;
mod gate;
mod give_up;
mod kafka;
mod network;

pub use cluster::{Cluster, await_topic};
pub use flow::flow;
pub use gate::Gate;
pub use give_up::give_up_after;
pub use kafka::Kafka;
pub use network::{Cut, Cutting, Trickling};
