//! Kafka's group coordinator as a state machine.
//!
#![doc = include_str!("../README.md")]
//!
//! # Main types
//!
//! - [`Groups`] holds the groups of one partition of `__consumer_offsets`. It takes Kafka's requests, and emits records
//!   in Kafka's format.
//! - A [`Loader`] restores the groups from those records, and returns the [`Shard`] that serves requests.
//! - A [`World`] supplies topics and settings.
//! - [`Api::refuse`] builds the error response for a broker that does not lead the partition, or is still loading it.
//!
//! # Internals
//!
//! Start reading at `groups.rs`. Classic groups are in `classic`, those of KIP-848 in `consumer`, and those of
//! KIP-1071 in `streams`. `offsets` has the committed offsets of all three.
//!
//! - [`Groups`] leaves the records of share groups (KIP-932) alone, because its enums cannot grow. A broker hosts
//!   `AllGroups` (`all.rs`), which adds the share groups in `share`.
//! - A streams group only names its missing topics. The node creates them.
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

mod admin;
mod all;
mod api;
mod classic;
mod consumer;
mod deadlines;
mod event;
mod figures;
mod groups;
mod keep;
mod metadata_hash;
mod offsets;
mod record;
mod share;
mod streams;
mod sweep;
mod timer;
mod world;

pub use api::{Api, Caller, Request, Response};
pub use event::{Cause, Event, Removal};
pub use figures::GroupFigures;
pub use groups::Groups;
/// The types that a [`Shard`] and a [`Loader`] return.
pub use headwater_coordinator as coordinator;
/// Kafka's requests, responses and record batches.
pub use headwater_protocol as protocol;
/// Offsets, epochs, ids and Kafka's error codes.
pub use headwater_types as types;
pub use record::Record;
pub use streams::StreamsHeartbeatAnswer;
pub use world::{GroupSettings, MigrationPolicy, News, Settings, StreamsSettings, Topic, World};

/// For our own crates. Any release may change it.
#[doc(hidden)]
pub mod internal {
    pub use crate::all::{AllGroups, AnyApi, AnyEvent, AnyNews, AnyRecord, AnyResponse};
    pub use crate::share::{Failures, ShareAnswer, ShareApi, ShareRecord, StateChange, Step};
    pub use crate::world::ShareSettings;
}

/// Serves the groups of one partition of `__consumer_offsets`.
pub type Shard = headwater_coordinator::Shard<Groups>;

/// Loads a [`Shard`].
pub type Loader = headwater_coordinator::Loader<Groups>;

/// The context of one step of a group.
pub(crate) type Turn<'a> = headwater_coordinator::Turn<'a, Groups>;
