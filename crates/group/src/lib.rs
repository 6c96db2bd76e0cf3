//! Kafka's group coordinator as a state machine.
//!
#![doc = include_str!("../README.md")]
//!
//! # Main types
//!
//! - [`Groups`] holds the groups of one partition of `__consumer_offsets`. It takes Kafka's requests, and emits records
//!   in Kafka's format.
//! - A [`Loader`] restores the groups from those records, and returns the [`Shard`] that serves requests.
//! - A [`ClusterView`] supplies topics and settings.
//! - [`Api::refuse`] builds the error response for a broker that does not lead the partition, or is still loading it.
//!
//! # Internals
//!
//! Start reading at `groups.rs`, the machine that a broker hosts. Classic groups are in `classic`,
//! those of KIP-848 in `consumer`, and those of KIP-1071 in `streams`. `offsets` has the committed offsets of all three.
//! Share groups (KIP-932) are in `share`.
//!
//! - A streams group only reports which of its internal topics are missing. The broker creates them.
//! - If a member sends a second JoinGroup, the group responds to the first at once. Otherwise the first would block the
//!   second, because a connection's responses are sent in order.
//! - With KIP-848 a partition belongs to a member until a heartbeat says that it was revoked, or until the session
//!   or rebalance times out. So when a group changes its protocol, the record lists what members own, not what they
//!   are assigned.
//! - Until it learns of its successor, a deposed coordinator answers heartbeats and OffsetFetch from its old state.
//!   It cannot commit.
//! - If a removed classic member rejoins a KIP-848 group and still claims partitions, it gets `UNKNOWN_MEMBER_ID`,
//!   as in a classic group. Apache Kafka takes it back, and then accepts its commits for partitions that others
//!   read.

#![warn(missing_docs)]

mod admin;
mod api;
mod classic;
mod consumer;
mod copy;
mod deadlines;
mod environment;
mod event;
mod groups;
mod instances;
mod memory;
mod metadata_hash;
mod offsets;
mod record;
mod share;
mod stats;
mod streams;
mod timer;
mod tombstones;

pub use api::{Api, Caller, Request, Response};
pub use environment::{
    ClusterView, GroupSettings, MigrationPolicy, Settings, ShareSettings, StreamsSettings, Topic,
};
pub use event::{Cause, CoordinatorEvent, Event, Notification, Removal};
pub use groups::Groups;
/// The types that a [`Shard`] and a [`Loader`] return.
pub use headwater_coordinator as coordinator;
/// Kafka's requests, responses and record batches.
pub use headwater_protocol as protocol;
/// Offsets, epochs, ids and Kafka's error codes.
pub use headwater_types as types;
pub use offsets::AbandonedGroup;
pub use record::Record;
pub use share::{Failures, StateChange, Step};
pub use stats::GroupStats;
pub use streams::StreamsHeartbeatAnswer;

/// Serves the groups of one partition of `__consumer_offsets`.
pub type Shard = headwater_coordinator::Shard<Groups>;

/// Loads a [`Shard`].
pub type Loader = headwater_coordinator::Loader<Groups>;

/// The context in which the group coordinator handles one request, notification or tick.
pub(crate) type Turn<'a> = headwater_coordinator::Turn<'a, Groups>;
