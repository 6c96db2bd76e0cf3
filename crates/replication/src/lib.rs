//! A partition's leader and follower as state machines without I/O.
//!
//! The crate decides how far a partition's records are committed, and what a follower fetches, appends and
//! cuts. It does not know how a log is stored. Tell a [`Leader`] what happened (appends, syncs, fetches of
//! followers, decisions of the controller), and it says when the high watermark moved. Tell a [`Follower`]
//! what the leader answered, and it says what to do with the log. A [`Role`] is one of the two, or neither.
//!
//! ```
//! use headwater_replication::{Durability, Leader, LeaderStart};
//! use headwater_types::{BrokerId, EndOffset, LeaderEpoch};
//!
//! let me = BrokerId(1);
//! let mut leader = Leader::new(LeaderStart {
//!     me,
//!     epoch: LeaderEpoch(0),
//!     durability: Durability::Fsync,
//!     in_sync: vec![me],
//!     log_end: EndOffset(0),
//!     durable_end: EndOffset(0),
//!     high_watermark: EndOffset(0),
//! });
//! assert_eq!(leader.appended(EndOffset(3)), None, "nothing is on stable storage yet");
//! assert_eq!(leader.synced(EndOffset(3)), Some(EndOffset(3)));
//! ```
//!
//! # Internals
//!
//! Start reading at `role.rs`, then `leader.rs` and `follower.rs`. The crate does not know how replicas reach each
//! other.
//!
//! - The leader also decides which replicas should be in sync.
//! - The high watermark is the least end over all replicas that are in sync, may be, or are about to be. The
//!   topic's durability decides whether the written or the durable end counts.
//! - The high watermark never moves back, and never passes the leader's log end. It stands still while fewer than
//!   `min.insync.replicas` replicas are in sync.
//! - A follower truncates to the last epoch that both logs have, never to its own high watermark.

mod follower;
mod in_sync;
mod leader;
mod markers;
mod role;

pub use follower::{EpochEnd, FetchAnswer, Follower, FollowerFetch, LogPosition, Step};
pub use in_sync::{InSyncAnswer, InSyncLimits, InSyncTerms, InSyncWish};
pub use leader::{
    Durability, FetchRefused, Fetched, FollowerReport, FollowerRun, Leader, LeaderStart,
};
pub use markers::RemovedMarkers;
pub use role::Role;
