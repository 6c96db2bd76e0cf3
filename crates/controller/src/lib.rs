//! The Raft quorum of a Headwater cluster.
//!
#![cfg_attr(feature = "net", doc = include_str!("../README.md"))]
//!
//! # Main modules
//!
//! - [`core`] does no I/O. It validates a command against the newest image and proposes it to Raft. After the commit
//!   it applies the records, publishes the image and replies. It checks each peer's message before `raft` gets it.
//! - [`storage`] keeps the log `__cluster_metadata-0`, a two-slot file with Raft's own state, and snapshots.
//! - [`driver`] combines the core and the storage. It has no thread, clock or source of randomness.
//! - [`first_start`] lets a node with an empty directory form or join a quorum.
//! - [`recovery`] lets one surviving node continue after the majority is lost.
//! - `shell` runs the driver on a thread, and `grpc` connects controllers and brokers. Both need the feature `net`.
//!
//! # Internals
//!
//! Start reading at [`driver::Driver`]. A quorum of one runs the same code as a larger one, but elects itself at
//! once. `sessions.rs` tracks the brokers' heartbeats.
//!
//! A command travels as an `OpenCommand` from `ControllerHandle` to the core. The module `compat` converts the
//! `Command` type of the released API to it.
//!
//! The crate does not know partitions' data or clients' requests. One Raft entry is one batch of one record.
//! `docs/contributing/metadata-log.md` describes the files and their rules.
//!
//! - Only `grpc/dial.rs` connects to a controller. Only `Introduce` calls may reach another cluster's controller, so
//!   that a misconfigured node can detect the mismatch.
//! - The controller checks `CLUSTER_ACTION` at each read and write of a connection. So no gRPC call can forget the
//!   check, and open streams end when the permission does.
//! - A caller moves to a new connection after 4/5 of its SASL session.

mod compat;
pub mod core;
pub mod driver;
pub mod first_start;
#[cfg(feature = "net")]
pub mod grpc;
mod logger;
pub mod recovery;
pub mod rehearsal;
mod sessions;
#[cfg(feature = "net")]
pub mod shell;
pub mod storage;

pub use self::core::{
    Committed, DiskHealth, DiskWatch, QuorumStatus, QuorumTimeouts, RaftMetrics, SnapshotEvery,
    VERSION_FEATURE, VoterStatus,
};
pub use self::driver::{
    ChunkJob, ControllerOptions, DiskJob, Driver, DriverEnvironment, EndedJob, Membership,
};
pub use self::sessions::{Heartbeat, SessionState};
#[cfg(feature = "net")]
pub use self::shell::{
    Answer, ControllerHandle, MemberError, OnCommitted, QuorumNetwork, QuorumOptions, RaftTimings,
    SessionAnswer, StartError,
};
/// The disk and the log that store the metadata.
pub use headwater_log as log;
/// The commands that a controller takes, and the image that it publishes.
pub use headwater_metadata as metadata;
/// Offsets, epochs, ids and Kafka's error codes.
pub use headwater_types as types;

// Aliases that keep the former names working for programs written against earlier releases.
pub use self::ChunkJob as PieceJob;
pub use self::DriverEnvironment as Surroundings;

pub mod messages {
    //! The messages between members of a quorum, for programs with their own transport.
    pub use crate::generated::controller::{
        RaftEntry, RaftMessage, SnapshotChunk, SnapshotMark, SnapshotRequest,
    };
}

#[cfg(feature = "net")]
#[doc(hidden)]
pub mod internal {
    //! Items for Headwater's own crates. Any release may change them.
    pub use crate::shell::handle::CommandCallback;
}

mod generated {
    //! Committed output of `cargo xtask codegen`.
    #![allow(missing_docs, clippy::all, clippy::unwrap_used, clippy::indexing_slicing)]
    #![cfg_attr(not(feature = "net"), allow(dead_code))]
    pub mod controller;
}
