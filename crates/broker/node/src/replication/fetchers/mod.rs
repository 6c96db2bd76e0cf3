//! Copies the records of partitions that other brokers lead.
//!
//! There is a [`Fetcher`] for each broker that leads a local partition. It has one fetch for records in flight, which
//! the leader delays until it has some. With `durability=fsync` a producer waits until the leader knows that this broker
//! has synced them. There are two ways to tell it:
//!
//! - If the sync is short, the next fetch waits for it and carries the new position: see [`sync_wait`]. A record then
//!   costs two messages.
//! - Otherwise the next fetch leaves at once, so that the network and the disk work at the same time. When the sync
//!   completes, the fetcher reports the new position on another connection. That costs two more messages.
//!
//! Both requests are Kafka's Fetch, and the leader treats them alike.
//!
//! Nothing here does I/O: requests leave through the outbox, and [`Node::handle_fetch_response`] receives the responses.

mod fetcher;
mod request;
mod response;
mod sync_wait;

use crate::events::NodeEvent;
use crate::node::{Node, View};
use crate::outbox::{Outbox, Pool};
use crate::partition::Partition;
use crate::peers::{PeerConnection, RequestId};
use crate::replication::replication_throttle::ReplicationThrottle;
use crate::shell::Timer;
use crate::storage::log_starts;
use fetcher::Fetcher;
use headwater_metadata::image::{Delta, Image};
use headwater_protocol::messages::fetch::FetchResponse;
use headwater_types::{BrokerId, ErrorCode, Now, TopicPartition};
use parking_lot::Mutex;
use request::LocalIdentity;
use response::Outcome;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// All fetchers of a broker.
#[derive(Default)]
pub(crate) struct Fetchers {
    /// The fetcher for each leader. It is kept even with nothing left to fetch, because the sequence numbers of its
    /// requests must keep increasing.
    by_leader: Mutex<BTreeMap<BrokerId, Fetcher>>,
    /// Partitions whose new log position must be reported to their leaders. This lock is held only briefly, and no
    /// other lock is taken under it.
    changed: Mutex<Vec<TopicPartition>>,
    /// Partitions whose log start offset has advanced to match their leader or their tiered storage manifest, but is
    /// not checkpointed yet. A queued task writes the checkpoints.
    unwritten_starts: Mutex<BTreeMap<TopicPartition, PartitionRef>>,
    throttle: Arc<ReplicationThrottle>,
    /// The responses with records after which the next fetch waited for the sync, and those after which it did not.
    after_sync: AtomicU64,
    at_once: AtomicU64,
}

impl Fetchers {
    /// Records that a partition's log position has changed without a fetch response, usually because an fsync
    /// completed. The new position must be reported to the leader.
    pub fn mark_changed(&self, partition: TopicPartition) {
        self.changed.lock().push(partition);
    }

    /// Queues a task that checkpoints a partition's log start offset. All partitions that are added before the task
    /// runs share that task.
    pub fn checkpoint_log_start(self: Arc<Self>, partition: &PartitionRef, out: &mut Outbox) {
        let mut unwritten = self.unwritten_starts.lock();
        let has_task = !unwritten.is_empty();
        unwritten.insert(partition.id(), Arc::clone(partition));
        drop(unwritten);
        if has_task {
            return;
        }
        let task = Box::new(move |out: &mut Outbox| {
            let unwritten = std::mem::take(&mut *self.unwritten_starts.lock());
            let partitions = Vec::from_iter(unwritten.into_values());
            // A failed write needs no handling here: the leader sends its log start again, which causes a retry, and
            // housekeeping logs the error.
            if log_starts::write(&partitions).is_ok() {
                partitions.iter().for_each(|partition| partition.wake_deleters(out));
                for leader in self.leaders() {
                    out.schedule(Timer::Replication(leader), None);
                }
            }
        });
        out.run_task(Pool::Background, task);
    }

    /// Applies a metadata update by assigning each new or changed partition to the fetcher for its leader.
    pub fn apply_metadata(&self, me: BrokerId, view: &View, delta: &Delta, out: &mut Outbox) {
        let created = delta.topics_created.iter().flat_map(|topic| {
            topic.partitions().map(|(partition, image)| (topic.id, partition, image))
        });
        let changed = delta.topics_changed.iter().flat_map(|change| {
            let indexes = change.partitions.iter();
            indexes.filter_map(|&at| Some((change.new.id, at, change.new.partition(at)?)))
        });
        let mut leaders = BTreeSet::new();
        let mut fetchers = self.by_leader.lock();
        for topic in &delta.topics_deleted {
            for (partition, _) in topic.partitions() {
                let id = TopicPartition { topic: topic.id, partition };
                fetchers.values_mut().for_each(|fetcher| fetcher.remove(&id));
            }
        }
        for (topic, partition, image) in created.chain(changed) {
            let id = TopicPartition { topic, partition };
            let leader = image.leader.filter(|leader| *leader != me);
            let held = view.partitions.get(&id).filter(|_| image.replicas.contains(&me));
            for (known, fetcher) in fetchers.iter_mut() {
                if Some(*known) != leader || held.is_none() {
                    fetcher.remove(&id);
                }
            }
            if let (Some(leader), Some(held)) = (leader, held) {
                fetchers
                    .entry(leader)
                    .or_insert_with(|| Fetcher::new(&self.throttle, &view.settings))
                    .add(id, held);
                leaders.insert(leader);
            }
        }
        drop(fetchers);
        for leader in leaders {
            out.schedule(Timer::Replication(leader), None);
        }
    }

    /// The leaders that have a fetcher.
    pub fn leaders(&self) -> Vec<BrokerId> {
        self.by_leader.lock().keys().copied().collect()
    }
}

impl Node {
    /// Sends the next replica fetch to `leader`, unless one is already in flight. Call this when [`Timer::Replication`]
    /// fires.
    pub fn replicate(&self, leader: BrokerId, now: Now, out: &mut Outbox) {
        let view = self.view();
        let Some(me) = LocalIdentity::of(&view.image, self.me(), self.incarnation()) else {
            return;
        };
        self.report_changes(out);
        if let Some(fetcher) = self.replication.fetchers.by_leader.lock().get_mut(&leader) {
            if fetcher.sync_wait.continues(Timer::Replication(leader), now) {
                return self.limit_sync_wait(leader, fetcher, now, out);
            }
            fetcher.fetch(leader, &me, &view.settings, now, out);
            fetcher.report(leader, &me, Some(now), out);
        }
    }

    fn limit_sync_wait(&self, leader: BrokerId, fetcher: &mut Fetcher, now: Now, out: &mut Outbox) {
        if self.log_dirs().len() > 1 {
            fetcher.sync_wait.set_timer(Timer::Replication(leader), now, out);
        }
    }

    /// How many fetches followed the sync of the previous one's records, and how many did not wait for it.
    pub fn replica_fetch_counts(&self) -> [u64; 2] {
        let Fetchers { after_sync, at_once, .. } = &*self.replication.fetchers;
        [after_sync, at_once].map(|count| count.load(Ordering::Relaxed))
    }

    /// Reports to the partition leaders how far this broker has fsynced their records.
    pub(crate) fn report_changes(&self, out: &mut Outbox) {
        let changed = std::mem::take(&mut *self.replication.fetchers.changed.lock());
        if changed.is_empty() {
            return;
        }
        let view = self.view();
        let Some(me) = LocalIdentity::of(&view.image, self.me(), self.incarnation()) else {
            return;
        };
        for (leader, fetcher) in self.replication.fetchers.by_leader.lock().iter_mut() {
            fetcher.mark_changed(&changed);
            fetcher.report(*leader, &me, None, out);
        }
    }

    /// Handles a fetch response, or the reason why the leader is unreachable. The caller must start the syncs.
    /// Returns the token of a log directory for whose sync the next fetch waits.
    pub(crate) fn handle_fetch_response(
        &self,
        RequestId { broker: leader, connection, number }: RequestId,
        result: Result<FetchResponse, String>,
        now: Now,
        out: &mut Outbox,
    ) -> Option<u64> {
        let result = result.and_then(|response| match ErrorCode::from_code(response.error_code) {
            Some(ErrorCode::None) => Ok(response),
            error => {
                Err(format!("it answers {}", error.map_or("an unknown error", ErrorCode::name)))
            }
        });
        let partition_responses = {
            let mut fetchers = self.replication.fetchers.by_leader.lock();
            let fetcher = fetchers.get_mut(&leader)?;
            if !fetcher.awaits(connection, number) {
                return None;
            }
            if let Some(event) = fetcher.update_reachability(leader, result.as_ref().err(), now) {
                self.events().record(event);
            }
            fetcher.begin_response(connection, result.ok(), now)
        };
        // Apply the responses without the `by_leader` lock, because this writes to disk and takes the partitions'
        // locks.
        let outcomes = response::apply_responses(partition_responses, now, out);
        let mut fetchers = self.replication.fetchers.by_leader.lock();
        let fetcher = fetchers.get_mut(&leader)?;
        for Outcome { partition, problem, .. } in &outcomes {
            match problem {
                None => fetcher.record_success(connection, partition.id()),
                Some(problem) => {
                    if fetcher.record_failure(partition.id(), now) {
                        let (replica, problem) = (partition.replica(), problem.clone());
                        self.events().record(NodeEvent::FetchFailed { replica, leader, problem });
                    }
                }
            }
        }
        fetcher.end_response(connection);
        if self.begin_sync_wait(leader, fetcher, &outcomes, now) {
            self.limit_sync_wait(leader, fetcher, now, out);
            return fetcher.sync_wait.log_dir_token();
        }
        let view = self.view();
        let me = LocalIdentity::of(&view.image, self.me(), self.incarnation())?;
        match connection {
            PeerConnection::Records => fetcher.fetch(leader, &me, &view.settings, now, out),
            _ => fetcher.report(leader, &me, Some(now), out),
        }
        None
    }

    /// Whether the next fetch waits for the sync of the records that were just appended.
    fn begin_sync_wait(
        &self,
        leader: BrokerId,
        fetcher: &mut Fetcher,
        outcomes: &[Outcome],
        now: Now,
    ) -> bool {
        let bytes = outcomes.iter().map(|one| one.bytes).sum();
        if bytes == 0 {
            return false;
        }
        let written = self.log_dirs().iter().filter(|log_dir| {
            outcomes.iter().any(|one| one.bytes > 0 && one.partition.is_in_log_dir(log_dir))
        });
        let waits = fetcher.syncs_everything()
            && fetcher.sync_wait.begin(Timer::Replication(leader), written, bytes, now);
        let Fetchers { after_sync, at_once, .. } = &*self.replication.fetchers;
        (if waits { after_sync } else { at_once }).fetch_add(1, Ordering::Relaxed);
        waits
    }
}

/// A broker's address for inter-broker requests.
pub(crate) fn address_of(image: &Image, broker: BrokerId, listener: &str) -> Option<(String, u16)> {
    let endpoints = &image.broker(broker)?.endpoints;
    let endpoint = endpoints.iter().find(|endpoint| *endpoint.name == *listener)?;
    Some((endpoint.host.to_string(), endpoint.port))
}

/// A fetcher's reference to a followed partition.
type PartitionRef = Arc<Partition>;
