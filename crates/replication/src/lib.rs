//! A partition's leader and follower as state machines.
//!
#![doc = include_str!("../README.md")]
//!
//! # Main types
//!
//! - A [`Leader`] takes appends, syncs, followers' fetches and the controller's decisions. It returns the high
//!   watermark whenever that moves.
//! - A [`Follower`] takes the leader's responses, and returns the next [`Step`] for its log.
//! - A [`Role`] is one of the two, or neither.
//!
//! # Internals
//!
//! Start reading at `role.rs`, then `leader.rs` and `follower.rs`. The crate does not know how a log is stored, or
//! how replicas reach each other.
//!
//! - The leader also decides which replicas should be in sync.
//! - The high watermark is the lowest end offset among the replicas that are in the ISR, may be in it, or are about to
//!   join it. The topic's durability setting decides whether that is the written or the fsynced end offset.
//! - The high watermark never moves back, and never passes the leader's log end. It stands still while fewer than
//!   `min.insync.replicas` replicas are in sync.
//! - A follower truncates to the last epoch that both logs have, never to its own high watermark.

#![warn(missing_docs)]

mod follower;
mod in_sync;
mod leader;
mod markers;
mod role;

pub use follower::{EpochEnd, Follower, FollowerFetch, LeaderResponse, LogPosition, Step};
/// Offsets, epochs, ids and Kafka's error codes.
pub use headwater_types as types;
pub use in_sync::{IsrLimits, IsrMetadata, IsrProposal, IsrResponse};
pub use leader::{
    Durability, FetchRefused, Fetched, FollowerReport, FollowerRun, Leader, LeaderStart,
};
pub use markers::RemovedMarkers;
pub use role::Role;
