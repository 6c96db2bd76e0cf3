//! Warns when an open transaction has blocked a partition's `read_committed` consumers for longer than the maximum
//! transaction timeout.
//!
//! A log knows only the producer id. So the leader asks all coordinators for the transactional id before it warns.

use super::RESPONSE_BYTES_MAX;
use crate::events::{NodeEvent, NodeEvents, Replica};
use crate::node::{Node, View};
use crate::outbox::Outbox;
use crate::peers::{OutboundRequest, PeerConnection, PeerRequest, RequestId};
use headwater_protocol::messages::list_transactions::{
    ListTransactionsRequest, ListTransactionsResponse,
};
use headwater_protocol::wire::Str;
use headwater_types::{Now, Offset, ProducerId, TopicPartition};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};

/// The interval between two checks of all partitions, in ms. It is also the timeout for looking up a transactional id
/// at the coordinators.
const CHECK_EVERY_MS: u64 = 30_000;

/// As in Kafka, a transaction is late once it has had no write for the maximum transaction timeout plus this many ms.
const LATE_PADDING_MS: i64 = 300_000;

/// The oldest open transaction of each partition that this broker leads.
#[derive(Default)]
pub(crate) struct BlockedPartitions(Mutex<State>);

#[derive(Default)]
struct State {
    next_check_ms: u64,
    oldest: BTreeMap<TopicPartition, OldestTransaction>,
}

struct OldestTransaction {
    replica: Replica,
    producer: ProducerId,
    first: Offset,
    /// When this broker first saw the transaction. Record timestamps are not used, because clients choose them.
    seen_ms: u64,
    is_late: bool,
    stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Watched,
    /// The coordinators were asked for the transactional id of the blocking transaction.
    IdRequested,
    Reported,
}

impl OldestTransaction {
    fn report(&mut self, id: Option<Str>, events: &NodeEvents) {
        if std::mem::replace(&mut self.stage, Stage::Reported) == Stage::IdRequested {
            let (replica, producer, first) = (self.replica.clone(), self.producer, self.first);
            events.record(NodeEvent::PartitionBlocked { replica, producer, first, id });
        }
    }
}

impl BlockedPartitions {
    /// Kafka's PartitionsWithLateTransactionsCount, as of the last check.
    pub fn late_count(&self) -> usize {
        self.0.lock().oldest.values().filter(|oldest| oldest.is_late).count()
    }

    /// Looks for overdue open transactions in all partitions, if the periodic check is due.
    pub fn tick(&self, node: &Node, view: &View, now: Now, out: &mut Outbox) {
        let overdue = self.0.lock().find_overdue(node.events(), view, now);
        if overdue.is_empty() {
            return;
        }
        let mut names = BTreeMap::new();
        for hosted in node.transactions.coordinator.all() {
            hosted.with_machine(|transactions| {
                let all = transactions.iter().map(|(id, known)| (known.producer.id, id));
                names.extend(
                    all.filter(|(it, _)| overdue.contains(it)).map(|(it, id)| (it, id.clone())),
                );
            });
        }
        let unnamed = overdue.iter().filter(|producer| !names.contains_key(producer));
        let unnamed: Vec<i64> = unnamed.map(|producer| producer.0).collect();
        self.report_with_ids(&names, node.events());
        let others =
            view.image.brokers().filter(|other| other.is_active() && other.id != node.me());
        for other in others.filter(|_| !unnamed.is_empty()) {
            let request = ListTransactionsRequest {
                producer_id_filters: unnamed.clone(),
                ..Default::default()
            };
            let connection = PeerConnection::TransactionalIds;
            out.send(OutboundRequest {
                id: RequestId { broker: other.id, connection, number: now.monotonic_ms },
                timeout_ms: CHECK_EVERY_MS,
                response_bytes_max: RESPONSE_BYTES_MAX,
                body: PeerRequest::ListTransactions(request),
            });
        }
    }

    /// Handles another broker's ListTransactions response, and logs the pending warnings whose transactional ids it
    /// contains.
    pub fn handle_response(&self, response: &ListTransactionsResponse, events: &NodeEvents) {
        let listed = response.transaction_states.iter();
        let names =
            listed.map(|one| (ProducerId(one.producer_id), Str::from(&*one.transactional_id)));
        self.report_with_ids(&names.collect(), events);
    }

    fn report_with_ids(&self, names: &BTreeMap<ProducerId, Str>, events: &NodeEvents) {
        for oldest in
            self.0.lock().oldest.values_mut().filter(|one| one.stage == Stage::IdRequested)
        {
            if let Some(id) = names.get(&oldest.producer) {
                oldest.report(Some(id.clone()), events);
            }
        }
    }
}

impl State {
    /// Returns the producers whose transactions have become overdue.
    fn find_overdue(&mut self, events: &NodeEvents, view: &View, now: Now) -> BTreeSet<ProducerId> {
        let mut overdue = BTreeSet::new();
        if now.monotonic_ms < self.next_check_ms {
            return overdue;
        }
        self.next_check_ms = now.monotonic_ms.saturating_add(CHECK_EVERY_MS);
        let timeout_ms = view.settings.transaction_max_timeout_ms;
        let mut before = std::mem::take(&mut self.oldest);
        for (id, partition) in &view.partitions {
            let known = before.remove(id);
            let Some(found) = partition.try_oldest_transaction() else {
                self.oldest.extend(known.map(|known| (*id, known)));
                continue;
            };
            let Some((found, written_ms)) = found else { continue };
            let Some(first) = found.transaction_start else { continue };
            let mut oldest =
                known.filter(|known| known.first == first).unwrap_or_else(|| OldestTransaction {
                    replica: partition.replica(),
                    producer: found.producer,
                    first,
                    seen_ms: now.monotonic_ms,
                    is_late: false,
                    stage: Stage::Watched,
                });
            let silent_ms = now.wall_ms.saturating_sub(written_ms);
            oldest.is_late = silent_ms > i64::from(timeout_ms) + LATE_PADDING_MS;
            let open_ms = now.monotonic_ms.saturating_sub(oldest.seen_ms);
            match oldest.stage {
                Stage::Watched if open_ms > u64::from(timeout_ms.unsigned_abs()) => {
                    oldest.stage = Stage::IdRequested;
                    overdue.insert(oldest.producer);
                }
                Stage::IdRequested => oldest.report(None, events),
                Stage::Watched | Stage::Reported => {}
            }
            self.oldest.insert(*id, oldest);
        }
        overdue
    }
}
