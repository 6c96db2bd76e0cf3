//! This broker as a share coordinator, and as a client of share coordinators.
//!
//! [`crate::coordinators`] hosts the states of each `__share_group_state` partition that this broker leads. Partition
//! leaders and group coordinators reach any state, local or remote, through the [`Persister`]. The other inter-broker
//! requests of share groups go through [`SharePeers`].
//!
//! Both only queue their requests, and do the work at [`Due::SharePersister`]. So their callers may hold any lock.

mod gather;
mod leaders;
mod peers;
mod persister;
mod queue;
mod upkeep;
mod wire;

pub(crate) use gather::{ask_hosted_states, ask_states};
pub(crate) use leaders::{answer_as_leader, ask_leaders};
pub(crate) use peers::SharePeers;
pub(crate) use persister::Persister;
pub(crate) use upkeep::StateUpkeep;
pub use upkeep::{ShareLag, ShareStateFigures};
pub(crate) use wire::StateApi;

use crate::context::RequestContext;
use crate::coordinators::{Hosted, Kind};
use crate::node::{Node, View};
use crate::outbox::{Outbox, Wake};
use crate::peers::PeerResponse;
use crate::shell::Due;
use headwater_metadata::decide::SHARE_STATE_TOPIC;
use headwater_protocol::records::Codec;
use headwater_share::internal::{ShareStates, StateEvent, StateResult, StateWorld};
use headwater_types::{ErrorCode, Now, TopicId, TopicPartition};
use std::sync::Arc;

/// The callback for the result of a [`Persister::submit`].
pub(crate) type StateDone = Box<dyn FnOnce(&Node, StateResult, Now, &mut Outbox) + Send>;

/// The callback for the response to a [`SharePeers::send`].
pub(crate) type PeerDone =
    Box<dyn FnOnce(&Node, Result<PeerResponse, String>, Now, &mut Outbox) + Send>;

/// The maximum size of another broker's response. A state has at most 1 MiB.
const ANSWER_BYTES_MAX: usize = 256 << 20;

impl Kind for ShareStates {
    const TOPIC: &'static str = SHARE_STATE_TOPIC;
    const ANSWERS_DUE: Option<Due> = Some(Due::SharePersister);
    /// The record may be the only snapshot of a state. Its group would start anew, and pruning would delete it.
    const SKIPS_UNREADABLE: bool = false;
    const UNREADABLE_ERROR: ErrorCode = ErrorCode::CorruptMessage;

    fn due(partition: i32) -> Due {
        Due::ShareStates(partition)
    }

    fn wake(_: i32, result: StateResult) -> Wake {
        Wake::ShareState(Box::new(result))
    }

    fn world(node: &Node, _: Option<&RequestContext>) -> Arc<Self::World> {
        node.view()
    }

    fn codec(node: &Node) -> Codec {
        let number = node.view().settings.share_state_topic_compression_codec;
        Codec::ALL.get(number).copied().unwrap_or_default()
    }

    fn deliver(node: &Node, from: &Hosted<Self>, event: StateEvent, _: &mut Outbox) {
        let StateEvent::Prunable(before) = event;
        node.shares.maintenance.prune_soon(from.index(), before);
    }
}

impl StateWorld for View {
    fn has_partition(&self, partition: TopicPartition) -> bool {
        let topic = self.image.topic(partition.topic);
        topic.is_some_and(|topic| topic.partition(partition.partition).is_some())
    }

    fn is_deleted(&self, topic: TopicId) -> bool {
        self.image.was_deleted(topic)
    }
}

/// Schedules the queues to be processed at once.
fn attend_now(out: &mut Outbox) {
    out.schedule(Due::SharePersister, None);
}

/// The earliest time for which a queue has scheduled its work. A later deadline needs no extra timer in the shell.
#[derive(Default)]
struct Timer(Option<u64>);

impl Timer {
    fn set(&mut self, due_ms: Option<u64>, now: Now, out: &mut Outbox) {
        self.0.take_if(|at_ms| *at_ms <= now.monotonic_ms);
        if let Some(due_ms) = due_ms.filter(|due_ms| self.0.is_none_or(|at_ms| at_ms > *due_ms)) {
            self.0 = Some(due_ms);
            out.schedule(Due::SharePersister, Some(due_ms));
        }
    }
}
