//! The Raft quorum that decides a Headwater cluster's metadata.
//!
//! - [`core`]: what happens, without I/O: commands are decided against the newest image, proposed
//!   to Raft, and once committed applied, published and answered. Consensus is the crate `raft`;
//!   everything a peer sends is checked before it gets there.
//! - [`storage`]: where it lasts: the log `__cluster_metadata-0`, kept by `headwater-log`, a small
//!   two-slot file for Raft's own state, and snapshots of the image.
//! - [`first_start`]: how an empty folder begins a quorum or joins one.
//! - [`recovery`]: how one survivor goes on after the loss of the majority.
//! - `sessions`: which brokers live, told by their heartbeats.
//! - [`driver`]: the two put together, without a thread, a clock or chance.
//! - `shell` (feature `net`, on by default): the thread that runs it, behind a `ControllerHandle`.
//! - `grpc` (the same): how controllers and brokers of one cluster talk. A quorum of one opens no port.
//!
//! A quorum of one takes the same road as a large one, only that it elects itself at once.
//! Start reading at [`driver::Driver`].
//!
//! ```
//! # #[cfg(feature = "net")]
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use headwater_controller::{ControllerHandle, ControllerOptions, SnapshotEvery};
//! use headwater_log::{DiskOptions, RealDisk};
//! use headwater_metadata::command::InitializeCluster;
//! use headwater_metadata::decide::Policy;
//! use std::sync::Arc;
//!
//! let folder = tempfile::tempdir()?;
//! let options = ControllerOptions {
//!     disk: Arc::new(RealDisk::start(DiskOptions::default())?),
//!     log_folder: folder.path().to_owned(),
//!     node: headwater_types::BrokerId(1),
//!     initialize: InitializeCluster { cluster_id: "mine".into(), features: Vec::new() },
//!     policy: Policy::free(),
//!     snapshot_every: SnapshotEvery::default(),
//! };
//! let (controller, thread) = ControllerHandle::start(options, Box::new(|committed| {
//!     println!("the metadata reaches {:?}", committed.image.position());
//! }))?;
//! assert_eq!(controller.image().cluster_id().map(|id| &**id), Some("mine"));
//! controller.shutdown();
//! thread.join().unwrap();
//! # Ok(())
//! # }
//! # #[cfg(not(feature = "net"))]
//! # fn main() {}
//! ```
//!
//! # Internals
//!
//! The crate does not know partitions' data or clients' requests. One Raft entry is one batch of one record.
//! `docs/contributing/metadata-log.md` describes the files and their rules.
//!
//! - Only `grpc/line.rs` connects to a controller. Only introductions may reach a controller of another cluster, so
//!   that a node learns of its mistake.
//! - The controller checks `CLUSTER_ACTION` at each read and write of a connection. So no gRPC call can forget the
//!   check, and open streams end when the permission does.
//! - A caller moves to a new connection after 4/5 of its SASL session.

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
    ControllerOptions, DiskJob, Driver, EndedJob, Membership, PieceJob, Surroundings,
};
pub use self::sessions::{Heartbeat, SessionState};
#[cfg(feature = "net")]
pub use self::shell::{
    Answer, ControllerHandle, MemberError, OnCommitted, QuorumNetwork, QuorumOptions, RaftTimings,
    SessionAnswer, StartError,
};

pub mod messages {
    //! What members of a quorum send to each other, for programs that carry it in their own way.
    pub use crate::generated::controller::{
        RaftEntry, RaftMessage, SnapshotChunk, SnapshotMark, SnapshotRequest,
    };
}

mod generated {
    //! Committed output of `cargo xtask codegen`.
    #![allow(missing_docs, clippy::all, clippy::unwrap_used, clippy::indexing_slicing)]
    #![cfg_attr(not(feature = "net"), allow(dead_code))]
    pub mod controller;
}
