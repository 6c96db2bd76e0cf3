//! Decides which of the worker loop's jobs may run.
//!
//! Jobs with the same key in the same partition run one after another, even across retries. Among the others, the
//! oldest runs first, because it holds back the commit. Each partition has a queue with limits of its own, so a slow
//! key fills only that queue.

use super::limits::WAITING_BYTES_MAX;
use super::partition::TopicPartition;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// Identifies a job. Ids grow in the order of delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct JobId {
    serial: u64,
    queue: QueueId,
}

type QueueId = u64;

/// A number of records and of bytes. The last record may exceed the bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Room {
    pub records: usize,
    pub bytes: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Queued,
    Running,
    Delayed { until_ms: u64 },
}

struct Entry<T> {
    key: Option<Arc<[u8]>>,
    bytes: usize,
    phase: Phase,
    job: T,
}

/// The unfinished jobs of one partition.
struct Queue<T> {
    entries: BTreeMap<JobId, Entry<T>>,
    /// The jobs of each key, oldest first. Only the first may run.
    keys: BTreeMap<Arc<[u8]>, VecDeque<JobId>>,
    newest_finished: Option<JobId>,
    /// The jobs that are not running.
    waiting: Room,
}

/// The unfinished jobs of a worker.
pub(crate) struct Schedule<T> {
    ids: BTreeMap<TopicPartition, QueueId>,
    queues: BTreeMap<QueueId, Queue<T>>,
    ready: BTreeSet<JobId>,
    delayed: BTreeSet<(u64, JobId)>,
    /// The limit on the waiting jobs of each partition.
    waiting_max: usize,
    next_serial: u64,
}

impl<T> Schedule<T> {
    pub(crate) fn new(waiting_max: usize) -> Self {
        Self {
            ids: BTreeMap::new(),
            queues: BTreeMap::new(),
            ready: BTreeSet::new(),
            delayed: BTreeSet::new(),
            waiting_max,
            next_serial: 0,
        }
    }

    fn queue(&self, partition: &TopicPartition) -> Option<&Queue<T>> {
        self.queues.get(self.ids.get(partition)?)
    }

    /// The limits of a partition's waiting jobs, if the worker has so many partitions.
    fn limits(&self, partitions: usize) -> Room {
        Room { records: self.waiting_max, bytes: (WAITING_BYTES_MAX / partitions.max(1)).max(1) }
    }

    /// How much more a partition may queue. `None` if its queue is full.
    pub(crate) fn room(&self, partition: &TopicPartition, partitions: usize) -> Option<Room> {
        let (limits, waiting) = (self.limits(partitions), self.waiting(partition));
        let records = limits.records.saturating_sub(waiting.records);
        let bytes = limits.bytes.saturating_sub(waiting.bytes);
        (records > 0 && bytes > 0).then_some(Room { records, bytes })
    }

    pub(crate) fn is_half_empty(&self, partition: &TopicPartition, partitions: usize) -> bool {
        let (limits, waiting) = (self.limits(partitions), self.waiting(partition));
        waiting.records <= limits.records / 2 && waiting.bytes <= limits.bytes / 2
    }

    fn waiting(&self, partition: &TopicPartition) -> Room {
        self.queue(partition).map(|queue| queue.waiting).unwrap_or_default()
    }

    /// The partitions that have had jobs since they were last cleared.
    pub(crate) fn partitions(&self) -> Vec<TopicPartition> {
        self.ids.keys().cloned().collect()
    }

    pub(crate) fn has_jobs(&self, partition: &TopicPartition) -> bool {
        self.queue(partition).is_some_and(|queue| !queue.entries.is_empty())
    }

    /// Whether the partition has a job that is not running.
    pub(crate) fn has_waiting(&self, partition: &TopicPartition) -> bool {
        self.waiting(partition).records > 0
    }

    pub(crate) fn push(
        &mut self,
        partition: &TopicPartition,
        key: Option<&[u8]>,
        bytes: usize,
        job: T,
    ) {
        let serial = self.next_serial;
        self.next_serial += 1;
        let known = self.ids.get(partition).copied();
        let queue = known.unwrap_or_else(|| *self.ids.entry(partition.clone()).or_insert(serial));
        let (id, key) = (JobId { serial, queue }, key.map(Arc::from));
        let queue = self.queues.entry(queue).or_insert_with(|| Queue {
            entries: BTreeMap::new(),
            keys: BTreeMap::new(),
            newest_finished: None,
            waiting: Room::default(),
        });
        let is_first = key.as_ref().is_none_or(|key| {
            let of_key = queue.keys.entry(Arc::clone(key)).or_default();
            of_key.push_back(id);
            of_key.len() == 1
        });
        if is_first {
            self.ready.insert(id);
        }
        queue.waiting.add(bytes);
        queue.entries.insert(id, Entry { key, bytes, phase: Phase::Queued, job });
    }

    /// Marks the next job that may run as running, and returns it.
    pub(crate) fn start(&mut self, now_ms: u64) -> Option<(JobId, &T)> {
        while self.retry_ms().is_some_and(|retry_ms| retry_ms <= now_ms) {
            self.ready.extend(self.delayed.pop_first().map(|(_, id)| id));
        }
        let id = self.ready.pop_first()?;
        let queue = self.queues.get_mut(&id.queue)?;
        let entry = queue.entries.get_mut(&id)?;
        entry.phase = Phase::Running;
        queue.waiting.remove(entry.bytes);
        Some((id, &entry.job))
    }

    pub(crate) fn get_mut(&mut self, id: JobId) -> Option<&mut T> {
        Some(&mut self.queues.get_mut(&id.queue)?.entries.get_mut(&id)?.job)
    }

    /// Lets a running job start again at `until_ms`.
    pub(crate) fn retry(&mut self, id: JobId, until_ms: u64) {
        if let Some(queue) = self.queues.get_mut(&id.queue)
            && let Some(entry) = queue.entries.get_mut(&id)
        {
            entry.phase = Phase::Delayed { until_ms };
            queue.waiting.add(entry.bytes);
            self.delayed.insert((until_ms, id));
        }
    }

    /// When the next retry is due.
    pub(crate) fn retry_ms(&self) -> Option<u64> {
        self.delayed.first().map(|&(until_ms, _)| until_ms)
    }

    /// Removes a job that has succeeded.
    pub(crate) fn finish(&mut self, id: JobId) -> Option<T> {
        let newest = &mut self.queues.get_mut(&id.queue)?.newest_finished;
        *newest = Some(id).max(*newest);
        self.remove(id)
    }

    /// Removes a job that has failed for good, and the later jobs of its partition that are not running. Some of them
    /// may have the same key.
    pub(crate) fn fail(&mut self, failed: JobId) -> Vec<T> {
        self.remove_if(failed.queue, |id, phase| {
            id == failed || (id > failed && phase != Phase::Running)
        })
    }

    /// Removes the partition's jobs that are not running.
    pub(crate) fn remove_waiting(&mut self, partition: &TopicPartition) -> Vec<T> {
        let Some(&queue) = self.ids.get(partition) else { return Vec::new() };
        self.remove_if(queue, |_, phase| phase != Phase::Running)
    }

    /// Removes the jobs that a committed offset alone can leave to the next owner without repeating a record: those
    /// after the newest job that is running or finished.
    pub(crate) fn trim(&mut self, partition: &TopicPartition) -> Vec<T> {
        let Some((&id, queue)) = self.ids.get(partition).zip(self.queue(partition)) else {
            return Vec::new();
        };
        let running = queue.entries.iter().rev().find(|(_, it)| it.phase == Phase::Running);
        let newest = running.map(|(&id, _)| id).max(queue.newest_finished);
        self.remove_if(id, |id, _| newest < Some(id))
    }

    /// Removes all jobs of the partition.
    pub(crate) fn clear(&mut self, partition: &TopicPartition) -> Vec<T> {
        let Some(queue) = self.ids.remove(partition) else { return Vec::new() };
        let jobs = self.remove_if(queue, |_, _| true);
        self.queues.remove(&queue);
        jobs
    }

    fn remove_if(&mut self, queue: QueueId, which: impl Fn(JobId, Phase) -> bool) -> Vec<T> {
        let entries = self.queues.get(&queue).into_iter().flat_map(|queue| &queue.entries);
        let ids: Vec<_> =
            entries.filter(|&(&id, it)| which(id, it.phase)).map(|it| *it.0).collect();
        ids.into_iter().filter_map(|id| self.remove(id)).collect()
    }

    fn remove(&mut self, id: JobId) -> Option<T> {
        let queue = self.queues.get_mut(&id.queue)?;
        let entry = queue.entries.remove(&id)?;
        if let Phase::Delayed { until_ms } = entry.phase {
            self.delayed.remove(&(until_ms, id));
        }
        if entry.phase != Phase::Running {
            self.ready.remove(&id);
            queue.waiting.remove(entry.bytes);
        }
        if let Some(key) = entry.key
            && let Some(of_key) = queue.keys.get_mut(&key)
            && let Ok(index) = of_key.binary_search(&id)
        {
            of_key.remove(index);
            match of_key.front() {
                Some(&next) if index == 0 => _ = self.ready.insert(next),
                Some(_) => {}
                None => _ = queue.keys.remove(&key),
            }
        }
        Some(entry.job)
    }
}

impl Room {
    pub(super) fn add(&mut self, bytes: usize) {
        (self.records, self.bytes) = (self.records + 1, self.bytes + bytes);
    }

    pub(super) fn remove(&mut self, bytes: usize) {
        (self.records, self.bytes) = (self.records - 1, self.bytes - bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(partition: i32) -> TopicPartition {
        TopicPartition::new("t", partition)
    }

    fn id(serial: u64) -> JobId {
        JobId { serial, queue: 0 }
    }

    /// A schedule with one job for each key. `-` stands for no key, and a job is its own id.
    fn with_keys(keys: &str, bytes: usize) -> Schedule<u64> {
        let mut schedule = Schedule::new(6);
        for (job, key) in (0..).zip(keys.as_bytes().chunks(1)) {
            schedule.push(&at(0), (key != b"-").then_some(key), bytes, job);
        }
        schedule
    }

    fn start_all(schedule: &mut Schedule<u64>, now_ms: u64) -> Vec<u64> {
        std::iter::from_fn(|| schedule.start(now_ms).map(|(_, &job)| job)).collect()
    }

    #[test]
    fn a_key_waits_for_its_retry() {
        let mut schedule = with_keys("aab--", 1);
        assert_eq!(start_all(&mut schedule, 0), [0, 2, 3, 4]);
        schedule.retry(id(0), 10);
        assert!(start_all(&mut schedule, 9).is_empty());
        assert_eq!(start_all(&mut schedule, 10), [0]);
        schedule.finish(id(0));
        assert_eq!(start_all(&mut schedule, 10), [1]);
    }

    #[test]
    fn trimming_leaves_no_gap_before_a_finished_job() {
        let mut schedule = with_keys("aabac", 1);
        assert_eq!(start_all(&mut schedule, 0), [0, 2, 4]);
        schedule.finish(id(2));
        assert!(schedule.trim(&at(0)).is_empty());
        schedule.retry(id(4), 10);
        assert_eq!(schedule.trim(&at(0)), [3, 4]);
        assert_eq!(schedule.fail(id(0)), [0, 1]);
        assert!(schedule.queues[&0].keys.is_empty() && schedule.ready.is_empty());
        assert_eq!((schedule.retry_ms(), schedule.waiting(&at(0))), (None, Room::default()));
    }

    #[test]
    fn only_running_jobs_stay_for_a_stop() {
        let mut schedule = with_keys("aabac", 1);
        assert_eq!(start_all(&mut schedule, 0), [0, 2, 4]);
        schedule.retry(id(2), 10);
        assert_eq!(schedule.remove_waiting(&at(0)), [1, 2, 3]);
        assert!(start_all(&mut schedule, 10).is_empty() && schedule.has_jobs(&at(0)));
    }

    #[test]
    fn the_waiting_jobs_and_bytes_of_each_partition_are_limited() {
        let room = |schedule: &Schedule<u64>, partition, partitions| {
            schedule.room(&at(partition), partitions).map(|room| room.records)
        };
        assert_eq!(["aaaaa", "aaaaaa"].map(|it| room(&with_keys(it, 1), 0, 1)), [Some(1), None]);
        let mut schedule = with_keys("aa", WAITING_BYTES_MAX / 2);
        assert_eq!([room(&schedule, 0, 1), room(&schedule, 1, 2)], [None, Some(6)]);
        start_all(&mut schedule, 0);
        assert_eq!([room(&schedule, 0, 1), room(&schedule, 0, 2)], [Some(5), None]);
    }
}
