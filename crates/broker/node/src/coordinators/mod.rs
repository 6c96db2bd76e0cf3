//! Hosts state machines that live in internal topics: groups, transactions and the state of share groups.
//!
//! A key's hash selects a partition, and the leader of that partition coordinates the key. A [`Coordinator`] holds a
//! [`HostedMachine`] for each partition that this broker leads according to the metadata. Work without a request (a
//! timer, the end of loading, a commit) enters through [`Coordinator::poll`].

mod budget;
mod hosted;
mod loading;
mod oversized;
mod placement;

pub(crate) use hosted::{HostedMachine, TransactionContext};
pub use oversized::OversizedWrite;
pub use placement::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC, coordinator_of, transaction_partition_of};
pub(crate) use placement::{internal_topic, leader_of, partition_in, partition_of};

use crate::context::RequestContext;
use crate::events::NodeEvents;
use crate::node::{Node, View};
use crate::outbox::{Outbox, Wake};
use crate::shell::Timer;
use arc_swap::ArcSwap;
use budget::{Measured, MemoryBudget};
use headwater_coordinator::{Machine, Replies};
use headwater_metadata::image::{Delta, TopicImage};
use headwater_protocol::records::Codec;
use headwater_types::{BrokerId, ErrorCode, Now};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A coordinator's state machine, with the settings and callbacks that a node needs to host it.
pub(crate) trait CoordinatorKind:
    Machine<Record: Send, Response: Send, Event: Send, News: Clone + PartialEq + Send>
    + Measured
    + Default
    + Send
    + 'static
{
    /// The internal topic that stores this coordinator's records.
    const TOPIC: &'static str;

    /// If set, deferred responses are queued for [`Coordinator::take_responses`] and this timer is scheduled. Otherwise
    /// they go to parked requests.
    const RESPONSE_TIMER: Option<Timer> = None;

    /// If true, a record that cannot be decoded is skipped. If false, such a record keeps its partition from loading.
    const SKIPS_UNREADABLE: bool = true;

    /// The error for a partition that is not loaded because its log cannot be read.
    const UNREADABLE_ERROR: ErrorCode = ErrorCode::NotCoordinator;

    /// The timer that runs `poll` on a partition's coordinator state machine.
    fn timer(partition: i32) -> Timer;

    /// Wraps a response for delivery to a parked request.
    fn wake(partition: i32, response: Self::Response) -> Wake;

    /// The state machine's current view of the cluster, on behalf of the request's sender if there is one.
    fn cluster_view(node: &Node, sender: Option<&RequestContext>) -> Arc<Self::World>;

    /// The compression codec for the batches that this coordinator writes.
    fn codec(_: &Node) -> Codec {
        Codec::None
    }

    /// Reports an event, or carries out an effect. The machine's lock is held.
    fn deliver(node: &Node, from: &HostedMachine<Self>, event: Self::Event, out: &mut Outbox);
}

/// The queue of deferred responses: see [`CoordinatorKind::RESPONSE_TIMER`]. Its lock is taken after all others.
type Mailbox<K> = Arc<Mutex<Replies<<K as Machine>::Response>>>;

/// This broker's state machines for one kind of coordinator: group, transaction or share.
pub(crate) struct Coordinator<K: CoordinatorKind> {
    /// The state machine of each internal topic partition that this broker leads, by partition index.
    hosted: ArcSwap<BTreeMap<i32, Arc<HostedMachine<K>>>>,
    events: Arc<NodeEvents>,
    mailbox: Mailbox<K>,
    budget: MemoryBudget,
}

impl<K: CoordinatorKind> Coordinator<K> {
    pub fn new(events: Arc<NodeEvents>, pool: &headwater_settings::Pool) -> Self {
        Self {
            hosted: ArcSwap::default(),
            events,
            mailbox: Arc::default(),
            budget: MemoryBudget::new(pool, K::BUDGET),
        }
    }

    /// Takes the queued deferred responses: see [`CoordinatorKind::RESPONSE_TIMER`].
    pub fn take_responses(&self) -> Replies<K::Response> {
        std::mem::take(&mut *self.mailbox.lock())
    }

    /// The coordinator state machine for a partition of the internal topic.
    ///
    /// # Errors
    /// This broker does not lead the partition.
    pub fn hosted(&self, partition: i32) -> Result<Arc<HostedMachine<K>>, ErrorCode> {
        self.hosted.load().get(&partition).map(Arc::clone).ok_or(ErrorCode::NotCoordinator)
    }

    /// The coordinator state machines of all partitions that this broker leads.
    pub fn all(&self) -> Vec<Arc<HostedMachine<K>>> {
        self.hosted.load().values().map(Arc::clone).collect()
    }

    /// Does the work that is due for one partition.
    pub fn poll(&self, node: &Node, partition: i32, now: Now, out: &mut Outbox) {
        // Do nothing if the partition is no longer hosted here, because its leadership has moved to another broker.
        if let Some(hosted) = self.hosted.load().get(&partition) {
            hosted.poll(node, now, out);
        }
    }

    /// The partitions whose coordinator state machines have an expired timer.
    pub fn due_partitions(&self, now: Now) -> Vec<i32> {
        let hosted = self.hosted.load();
        hosted.iter().filter(|(_, hosted)| hosted.is_due(now)).map(|(index, _)| *index).collect()
    }

    /// Applies a metadata change: hosts the partitions that this broker now leads, and unloads the others. The caller
    /// applies one image at a time.
    pub fn apply_metadata(&self, me: BrokerId, view: &View, delta: &Delta, out: &mut Outbox) {
        if Self::is_affected_by(delta) {
            self.host_led_partitions(me, view, out);
        }
    }

    /// Whether the coordinator's internal topic has changed.
    pub fn is_affected_by(delta: &Delta) -> bool {
        let is_ours = |topic: &Arc<TopicImage>| &*topic.name == K::TOPIC;
        let changed = delta.topics_changed.iter().map(|change| &change.new);
        let mut touched = delta.topics_created.iter().chain(&delta.topics_deleted).chain(changed);
        touched.any(is_ours)
    }

    fn host_led_partitions(&self, me: BrokerId, view: &View, out: &mut Outbox) {
        let before = self.hosted.load_full();
        let mut after = BTreeMap::new();
        let topic = view.image.topic_named(K::TOPIC);
        for (index, image) in topic.iter().flat_map(|topic| topic.partitions()) {
            let held = topic.and_then(|topic| view.partition(topic.id, index.0));
            let Some(partition) = held.filter(|_| image.leader == Some(me)) else { continue };
            let known = before.get(&index.0);
            let same = known.filter(|known| known.belongs_to(partition, image.leader_epoch));
            let hosted = same.map_or_else(
                || {
                    let (events, mailbox) = (Arc::clone(&self.events), Arc::clone(&self.mailbox));
                    Arc::new(HostedMachine::new(
                        Arc::clone(partition),
                        image.leader_epoch,
                        events,
                        mailbox,
                    ))
                },
                Arc::clone,
            );
            if same.is_none() {
                out.schedule(K::timer(index.0), None);
            }
            after.insert(index.0, hosted);
        }
        // Unload the old state machines before publishing the new ones, because the new ones must read everything that
        // the old ones have written.
        for (index, hosted) in &*before {
            if after.get(index).is_none_or(|new| !Arc::ptr_eq(new, hosted)) {
                hosted.unload(out);
            }
        }
        self.hosted.store(Arc::new(after));
    }
}
