//! The core's interface: calls for the shell, their outcomes, and results for the application.

use super::error::ConsumerError;
use super::fetched::Fetched;
use super::group::{GroupCall, GroupResponse};
use super::offsets::{CommitOffsets, CommittedOffset, FetchOffsets};
use super::ownership::Rebalance;
use headwater_client::admin::{ListOffsets, ListedOffset, PartitionKey};
use headwater_client::{AdminError, CallError, LeaderHint, MetadataRequestFor};
use headwater_protocol::messages::fetch::{FetchRequest, FetchResponse};
use headwater_types::BrokerId;
use std::collections::BTreeMap;

/// A bit in the `member` of a [`Call::Group`]. It marks a heartbeat that must not wait behind a JoinGroup or SyncGroup.
pub(crate) const SIDE_HEARTBEAT: u64 = 1 << 63;

/// A request to the cluster. Any number may be in flight at a time.
#[derive(Debug)]
pub enum Call {
    /// Refreshes the metadata.
    Refresh(MetadataRequestFor),
    /// Fetches records from one broker. The response may take `fetch.max.wait.ms`.
    Fetch {
        /// The broker.
        broker: BrokerId,
        /// The request.
        request: FetchRequest,
    },
    /// Looks up offsets in the partitions' logs.
    ListOffsets {
        /// An id that the shell returns with the outcome.
        ticket: u64,
        /// The request.
        call: ListOffsets,
    },
    /// Fetches the group's committed offsets.
    FetchOffsets {
        /// An id that the shell returns with the outcome.
        ticket: u64,
        /// The request.
        call: FetchOffsets,
    },
    /// Commits offsets.
    Commit(CommitOffsets),
    /// A request to the group's coordinator.
    Group {
        /// Identifies the group membership that sent the request. The shell returns it with the outcome, so that
        /// responses for an earlier membership can be ignored.
        member: u64,
        /// The request.
        call: GroupCall,
    },
}

/// The outcome of a [`Call`].
#[derive(Debug)]
pub enum Outcome {
    /// The outcome of [`Call::Refresh`].
    Refreshed(Result<(), CallError>),
    /// The outcome of [`Call::Fetch`].
    Fetched(BrokerId, Result<FetchResponse, CallError>),
    /// The outcome of [`Call::ListOffsets`].
    ListedOffsets(u64, BTreeMap<PartitionKey, Result<ListedOffset, AdminError>>),
    /// The outcome of [`Call::FetchOffsets`].
    FetchedOffsets(u64, BTreeMap<PartitionKey, Result<Option<CommittedOffset>, AdminError>>),
    /// The outcome of [`Call::Commit`].
    Committed(BTreeMap<PartitionKey, Result<(), AdminError>>),
    /// The outcome of [`Call::Group`].
    Group(u64, Result<GroupResponse, CallError>),
}

/// The shell's next action.
#[derive(Debug)]
pub enum Action {
    /// Start this call, then poll again.
    Call(Call),
    /// A partition has a newer leader than the cached metadata shows.
    Learn(LeaderHint),
    /// Wait until the deadline, a response, or a call from the application.
    Wait {
        /// The deadline, on the clock of `now_ms`.
        until_ms: u64,
    },
    /// The consumer is closed, and has left its group if it had one.
    Finished,
}

/// The next result for the application.
#[derive(Debug)]
pub enum Next {
    /// Fetched records. Read them with [`Fetched::take`], then return them through
    /// [`Consumer::read`](super::Consumer::read).
    Records(BrokerId, Box<Fetched>),
    /// The assignment is changing. The caller must confirm with
    /// [`Consumer::confirm_rebalance`](super::Consumer::confirm_rebalance).
    Rebalance(Rebalance),
    /// An error for the application. The next call may still return records of other partitions.
    Error(ConsumerError),
    /// No records, rebalance event or error is available yet.
    Nothing,
}
