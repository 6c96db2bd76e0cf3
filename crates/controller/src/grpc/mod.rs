//! The gRPC transport between the controllers and brokers of one cluster, defined in
//! `proto/headwater/controller.proto`.
//!
//! This layer only moves messages, and the core interprets them. Message sizes are bounded here, and queues at the
//! [`Service`] that receives them.

mod caller;
mod client;
mod connection;
pub(crate) mod dial;
mod incarnation;
mod listener;
mod login;
#[cfg(test)]
pub(crate) mod mock;
mod server;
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
pub(crate) use listener::{Acceptor, Metadata};
pub use listener::{Admission, Guard, PermissionCheck, plain};
pub use login::{Frame, refuse};
pub use server::{Reply, Service, router};

use crate::core::PROPOSED_BYTES_MAX;
use crate::storage::CHUNK_BYTES;

/// The maximum gRPC message size in either direction. It must fit Raft's largest batch of entries, or one large entry.
pub const MESSAGE_BYTES_MAX: usize = 64 * 1024 * 1024;

// Leave room for the framing around the entry.
const _: () = assert!(PROPOSED_BYTES_MAX + 1024 * 1024 < MESSAGE_BYTES_MAX);

/// The size of one snapshot chunk.
pub const SNAPSHOT_CHUNK_BYTES: usize = CHUNK_BYTES;

/// The maximum number of Raft messages queued for one peer's stream.
pub const STREAM_QUEUE_MAX: usize = 256;
