//! The persister's pending operations, with their retries, deadlines and connections.

use super::{StateCallback, wire};
use crate::peers::{ConnectionKey, InFlight, PeerRequest, RequestId};
use headwater_share::{ShareKey, StateOp};
use headwater_types::TopicPartition;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem::discriminant;

/// The maximum number of pending operations.
const PENDING_MAX: usize = 200_000;

/// The pause before the first retry, in ms. Each further one is twice as long.
const BACKOFF_MIN_MS: u64 = 20;
const BACKOFF_MAX_MS: u64 = 320;

/// The maximum number of operations in one request.
const REQUEST_OPS_MAX: usize = 200;

/// No more operations are added to a request once its writes contain this many state batches.
const BATCHES_MAX: usize = 100_000;

/// The maximum number of queued operations to skip while one request is built.
const CONSIDERED_MAX: usize = 2_000;

/// The ids of the operations in one request.
type Batch = BTreeMap<TopicPartition, u64>;

/// A pending operation.
pub(super) struct PendingOp {
    pub key: ShareKey,
    pub op: StateOp,
    pub done: StateCallback,
    /// Whether the operation came from another broker. Such operations are neither retried nor forwarded.
    pub is_from_peer: bool,
    /// When the operation's first attempt began.
    pub since_ms: Option<u64>,
    backoff_ms: u64,
}

impl PendingOp {
    pub fn new(key: ShareKey, op: StateOp, done: StateCallback, is_from_peer: bool) -> Self {
        Self { key, op, done, is_from_peer, since_ms: None, backoff_ms: BACKOFF_MIN_MS }
    }
}

/// The persister's pending operations. Each one is in `ready`, `paused`, `queued` or `in_flight`, or is being handled
/// by a local coordinator. These collections may also hold stale ids of finished operations.
#[derive(Default)]
pub(super) struct Queue {
    /// All pending operations by id. Ids increase, so the first operation has the earliest deadline.
    pending: BTreeMap<u64, PendingOp>,
    next_id: u64,
    ready: Vec<u64>,
    /// Pairs of retry time and operation id.
    paused: BTreeSet<(u64, u64)>,
    /// Operations that were rejected because the queue was full.
    rejected: Vec<PendingOp>,
    /// The operations that wait for a connection to be free.
    queued: BTreeMap<ConnectionKey, VecDeque<u64>>,
    in_flight: InFlight<Batch>,
}

impl Queue {
    /// Adds an operation. Returns whether the caller has to schedule a poll.
    pub fn add(&mut self, pending: PendingOp) -> bool {
        if self.pending.len() >= PENDING_MAX {
            self.rejected.push(pending);
            return self.rejected.len() == 1;
        }
        self.next_id += 1;
        self.pending.insert(self.next_id, pending);
        self.ready.push(self.next_id);
        self.ready.len() == 1
    }

    pub fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    pub fn get(&self, id: u64) -> Option<&PendingOp> {
        self.pending.get(&id)
    }

    pub fn remove(&mut self, id: u64) -> Option<PendingOp> {
        self.pending.remove(&id)
    }

    /// Schedules an operation's retry after a backoff.
    pub fn pause(&mut self, id: u64, now_ms: u64) {
        if let Some(pending) = self.pending.get_mut(&id) {
            self.paused.insert((now_ms.saturating_add(pending.backoff_ms), id));
            pending.backoff_ms = (pending.backoff_ms * 2).min(BACKOFF_MAX_MS);
        }
    }

    /// Makes all operations that are not in flight look up their coordinator again.
    pub fn reroute(&mut self) {
        self.ready.extend(std::mem::take(&mut self.paused).into_iter().map(|(_, id)| id));
        self.ready.extend(self.queued.values_mut().flat_map(|queued| queued.drain(..)));
    }

    /// The operations whose next try is due, oldest first.
    pub fn take_ready(&mut self, now_ms: u64) -> Vec<u64> {
        while let Some(&(_, id)) = self.paused.first().filter(|(at_ms, _)| *at_ms <= now_ms) {
            self.paused.pop_first();
            self.ready.push(id);
        }
        let mut ready = std::mem::take(&mut self.ready);
        ready.sort_unstable();
        for id in &ready {
            if let Some(pending) = self.pending.get_mut(id) {
                pending.since_ms.get_or_insert(now_ms);
            }
        }
        ready
    }

    /// Takes the operations that were rejected or have run out of time.
    pub fn take_failed(&mut self, now_ms: u64, timeout_ms: u64) -> Vec<PendingOp> {
        let mut failed = std::mem::take(&mut self.rejected);
        while self.deadline_ms(timeout_ms).is_some_and(|at_ms| at_ms <= now_ms) {
            failed.extend(self.pending.pop_first().map(|(_, pending)| pending));
        }
        if !failed.is_empty() {
            // Remove the failed operations from the connection queues. Otherwise a queue would keep growing behind a
            // request that gets no response.
            for queued in self.queued.values_mut() {
                queued.retain(|id| self.pending.contains_key(id));
            }
        }
        failed
    }

    fn deadline_ms(&self, timeout_ms: u64) -> Option<u64> {
        Some(self.pending.values().next()?.since_ms?.saturating_add(timeout_ms))
    }

    /// Returns the next time at which an operation is due for a retry or times out.
    pub fn next_ms(&self, timeout_ms: u64) -> Option<u64> {
        let pause_ms = self.paused.first().map(|(at_ms, _)| *at_ms);
        pause_ms.into_iter().chain(self.deadline_ms(timeout_ms)).min()
    }

    pub fn enqueue(&mut self, key: ConnectionKey, id: u64) {
        self.queued.entry(key).or_default().push_back(id);
    }

    /// Takes the next request for each connection that has none in flight, and marks it as in flight.
    pub fn take_requests(&mut self) -> Vec<(RequestId, PeerRequest)> {
        let mut requests = Vec::new();
        for (&key, queued) in &mut self.queued {
            if !self.in_flight.is_busy(key)
                && let Some((batch, request)) = next_batch(queued, &self.pending)
            {
                requests.push((self.in_flight.start(key, batch), request));
            }
        }
        requests
    }

    /// Takes the operations of a completed request.
    pub fn take_sent(&mut self, request: RequestId) -> Batch {
        self.in_flight.complete(request).unwrap_or_default()
    }
}

/// Builds a request from the first queued operation and later operations of the same group and kind. Operations on the
/// same partition stay in order.
fn next_batch(
    queued: &mut VecDeque<u64>,
    all: &BTreeMap<u64, PendingOp>,
) -> Option<(Batch, PeerRequest)> {
    let first = queued.iter().find_map(|id| all.get(id))?;
    let (mut joined, mut left, mut seen) = (Vec::new(), Vec::new(), BTreeSet::new());
    let (mut sent, mut batches) = (Batch::new(), 0);
    while joined.len() < REQUEST_OPS_MAX
        && batches < BATCHES_MAX
        && left.len() < CONSIDERED_MAX
        && let Some(id) = queued.pop_front()
    {
        let Some(PendingOp { key, op, .. }) = all.get(&id) else { continue };
        let is_next = key.group == first.key.group && seen.insert(key.partition);
        if !is_next || discriminant(op) != discriminant(&first.op) {
            left.push(id);
            continue;
        }
        if let StateOp::Write(write) = op {
            batches += write.batches.len();
        }
        sent.insert(key.partition, id);
        joined.push((key.partition, op));
    }
    left.into_iter().rev().for_each(|id| queued.push_front(id));
    joined.sort_unstable_by_key(|(partition, _)| *partition);
    Some((sent, wire::request(&first.key.group, &first.op, &joined)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peers::PeerConnection;
    use headwater_types::{BrokerId, LeaderEpoch, PartitionIndex, Uuid};

    const KEY: ConnectionKey = (BrokerId(2), PeerConnection::ShareState(0));
    const READ: StateOp = StateOp::Read(LeaderEpoch(0));

    fn add(queue: &mut Queue, group: &str, partition: i32, op: StateOp) {
        let partition =
            TopicPartition { topic: Uuid([1; 16]), partition: PartitionIndex(partition) };
        let key = ShareKey { group: group.into(), partition };
        queue.add(PendingOp::new(key, op, Box::new(|_, _, _, _| {}), false));
    }

    #[test]
    fn a_request_batches_one_group_and_kind_and_keeps_the_order_of_each_partition() {
        let mut queue = Queue::default();
        add(&mut queue, "a", 0, READ);
        add(&mut queue, "b", 1, READ);
        add(&mut queue, "a", 1, StateOp::Delete { fence: None });
        add(&mut queue, "a", 1, READ);
        add(&mut queue, "a", 2, READ);
        add(&mut queue, "a", 0, READ);
        for id in queue.take_ready(0) {
            queue.enqueue(KEY, id);
        }
        for expected in [&[1, 5][..], &[2], &[3], &[6, 4]] {
            let (id, _) = queue.take_requests().remove(0);
            assert!(queue.take_requests().is_empty(), "one request is in flight");
            assert!(queue.take_sent(RequestId { number: id.number + 1, ..id }).is_empty());
            assert_eq!(queue.take_sent(id).into_values().collect::<Vec<_>>(), expected);
        }
        assert!(queue.take_requests().is_empty());
    }

    #[test]
    fn the_backoff_doubles_until_the_operation_times_out() {
        let mut queue = Queue::default();
        add(&mut queue, "a", 0, READ);
        let (mut now_ms, mut tries) = (0, Vec::new());
        while queue.take_failed(now_ms, 1_000).is_empty() {
            assert_eq!(queue.take_ready(now_ms), [1]);
            tries.push(now_ms);
            queue.pause(1, now_ms);
            now_ms = queue.next_ms(1_000).unwrap();
        }
        assert_eq!((tries, now_ms), (vec![0, 20, 60, 140, 300, 620, 940], 1_000));
    }

    #[test]
    fn a_full_queue_rejects_the_newest_operation() {
        let mut queue = Queue::default();
        for partition in (0..).take(PENDING_MAX + 1) {
            add(&mut queue, "a", partition, READ);
        }
        let failed = queue.take_failed(0, 1_000);
        let failed: Vec<_> =
            failed.iter().map(|pending| pending.key.partition.partition.0).collect();
        assert_eq!(failed, [200_000]);
    }
}
