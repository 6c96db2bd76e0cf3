//! How controllers and brokers of one cluster talk, by `proto/headwater/controller.proto`.
//!
//! This layer moves messages; what they mean is the core's to say. Everything has a bound: sizes
//! of messages here, queues at the [`Service`] that takes them. A quorum of one starts none of it.

mod caller;
mod client;
mod connection;
pub(crate) mod line;
mod listener;
mod login;
mod server;
#[cfg(test)]
pub(crate) mod stand_in;
#[cfg(test)]
mod tests;

pub use crate::generated::controller::{
    CommandRequest, CommandResponse, FollowRequest, HeartbeatRequest, HeartbeatResponse,
    MetadataChunk, MetadataRequest, RaftEntry, RaftMessage, SnapshotChunk, SnapshotMark,
    SnapshotRequest, VoterReport,
};
pub(crate) use caller::Credentials;
pub use client::Peer;
pub(crate) use client::{CONNECT_TIMEOUT, url};
pub(crate) use listener::{Entrance, Metadata};
pub use server::{Reply, Service, router};
#[doc(hidden)]
pub use {
    listener::{Admission, Guard, Rights, plain},
    login::{Frame, refuse},
};

use crate::core::PROPOSED_BYTES_MAX;
use crate::storage::PIECE_BYTES;

/// Bytes of one message, either way: an append of Raft's largest batch, or one large entry.
pub const MESSAGE_BYTES_MAX: usize = 64 * 1024 * 1024;

// The rest is for what frames the entry.
const _: () = assert!(PROPOSED_BYTES_MAX + 1024 * 1024 < MESSAGE_BYTES_MAX);

/// Bytes of one piece of a snapshot.
pub const SNAPSHOT_CHUNK_BYTES: usize = PIECE_BYTES;

/// Raft messages that may wait for one peer's stream.
pub const STREAM_QUEUE_MAX: usize = 256;
