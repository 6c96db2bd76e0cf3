//! This broker as a share coordinator, and as a client of share coordinators.
//!
//! [`crate::coordinators`] hosts the states of each `__share_group_state` partition that this broker leads. Partition
//! leaders and group coordinators reach any state, local or remote, through the [`Persister`]. The other inter-broker
//! requests of share groups go through [`SharePeers`].
//!
//! `Persister` and `SharePeers` only queue requests, and process them when [`Timer::SharePersister`] fires. So their
//! callers may hold any lock.

mod gather;
mod leaders;
mod maintenance;
mod peers;
mod persister;
mod queue;
mod wire;

pub(crate) use gather::{submit_local_state_ops, submit_state_ops};
pub(crate) use leaders::{query_leaders, respond_as_leader};
pub(crate) use maintenance::StateMaintenance;
pub use maintenance::{ShareLag, ShareStateMetrics};
pub(crate) use peers::SharePeers;
pub(crate) use persister::Persister;
pub(crate) use wire::StateApi;

use crate::context::RequestContext;
use crate::coordinators::{CoordinatorKind, HostedMachine};
use crate::node::{Node, View};
use crate::outbox::{Outbox, Wake};
use crate::peers::PeerResponse;
use crate::shell::Timer;
use headwater_protocol::records::Codec;
use headwater_share::{ShareStates, StateClusterView, StateEvent, StateResult};
use headwater_types::topics::SHARE_STATE_TOPIC;
use headwater_types::{ErrorCode, Now, TopicId, TopicPartition};
use std::sync::Arc;

/// The callback for the result of a [`Persister::submit`].
pub(crate) type StateCallback = Box<dyn FnOnce(&Node, StateResult, Now, &mut Outbox) + Send>;

/// The callback for the response to a [`SharePeers::send`].
pub(crate) type PeerCallback =
    Box<dyn FnOnce(&Node, Result<PeerResponse, String>, Now, &mut Outbox) + Send>;

/// The maximum size of another broker's response. The state of one share partition takes at most 1 MiB.
const RESPONSE_BYTES_MAX: usize = 256 << 20;

impl CoordinatorKind for ShareStates {
    const TOPIC: &'static str = SHARE_STATE_TOPIC;
    const RESPONSE_TIMER: Option<Timer> = Some(Timer::SharePersister);
    /// Never skip an undecodable record, because it may be the only snapshot of a share-partition's state. If it were
    /// skipped, the group would lose its progress, and pruning would delete the record.
    const SKIPS_UNREADABLE: bool = false;
    const UNREADABLE_ERROR: ErrorCode = ErrorCode::CorruptMessage;

    fn timer(partition: i32) -> Timer {
        Timer::ShareStates(partition)
    }

    fn wake(_: i32, result: StateResult) -> Wake {
        Wake::ShareState(Box::new(result))
    }

    fn cluster_view(node: &Node, _: Option<&RequestContext>) -> Arc<Self::World> {
        node.view()
    }

    fn codec(node: &Node) -> Codec {
        let number = node.view().settings.share_state_topic_compression_codec;
        Codec::ALL.get(number).copied().unwrap_or_default()
    }

    fn deliver(node: &Node, from: &HostedMachine<Self>, event: StateEvent, _: &mut Outbox) {
        let StateEvent::Prunable(before) = event;
        node.shares.maintenance.prune_soon(from.index(), before);
    }
}

impl StateClusterView for View {
    fn has_partition(&self, partition: TopicPartition) -> bool {
        let topic = self.image.topic(partition.topic);
        topic.is_some_and(|topic| topic.partition(partition.partition).is_some())
    }

    fn is_deleted(&self, topic: TopicId) -> bool {
        self.image.was_deleted(topic)
    }
}

/// Schedules the queues to be processed at once.
fn schedule_poll_now(out: &mut Outbox) {
    out.schedule(Timer::SharePersister, None);
}

/// The earliest time for which a request queue has scheduled `Timer::SharePersister`. It avoids scheduling another
/// timer for a later deadline.
#[derive(Default)]
struct PollTimer(Option<u64>);

impl PollTimer {
    fn set(&mut self, due_ms: Option<u64>, now: Now, out: &mut Outbox) {
        self.0.take_if(|at_ms| *at_ms <= now.monotonic_ms);
        if let Some(due_ms) = due_ms.filter(|due_ms| self.0.is_none_or(|at_ms| at_ms > *due_ms)) {
            self.0 = Some(due_ms);
            out.schedule(Timer::SharePersister, Some(due_ms));
        }
    }
}
