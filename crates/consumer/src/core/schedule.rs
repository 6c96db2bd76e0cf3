//! Decides which of the worker loop's jobs may run.
//!
//! Jobs with the same key in the same partition run one after another, even across retries. Among the others, the
//! oldest runs first, because it holds back the commit.

use super::partition::TopicPartition;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// The worker takes no more records while those that wait for their turn or for a retry have this many bytes.
const WAITING_BYTES_MAX: usize = 32 << 20;

/// Identifies a job. Ids grow in the order of delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct JobId(u64);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Queued,
    Running,
    Delayed { until_ms: u64 },
}

struct Entry<T> {
    partition: TopicPartition,
    key: Option<Arc<[u8]>>,
    bytes: usize,
    phase: Phase,
    job: T,
}

/// The unfinished jobs of a worker.
pub(crate) struct Schedule<T> {
    entries: BTreeMap<JobId, Entry<T>>,
    /// The jobs of each key, oldest first. Only the first may run.
    keys: BTreeMap<(TopicPartition, Arc<[u8]>), VecDeque<JobId>>,
    ready: BTreeSet<JobId>,
    delayed: BTreeSet<(u64, JobId)>,
    /// The newest finished job of each partition.
    finished: BTreeMap<TopicPartition, JobId>,
    jobs_max: usize,
    /// The size of the jobs that are not running.
    waiting_bytes: usize,
    next_id: u64,
}

impl<T> Schedule<T> {
    pub(crate) fn new(jobs_max: usize) -> Self {
        Self {
            entries: BTreeMap::new(),
            keys: BTreeMap::new(),
            ready: BTreeSet::new(),
            delayed: BTreeSet::new(),
            finished: BTreeMap::new(),
            jobs_max,
            waiting_bytes: 0,
            next_id: 0,
        }
    }

    /// How many more jobs the worker may take.
    pub(crate) fn room(&self) -> usize {
        let is_full = self.waiting_bytes >= WAITING_BYTES_MAX;
        if is_full { 0 } else { self.jobs_max.saturating_sub(self.entries.len()) }
    }

    pub(crate) fn has_jobs(&self, which: impl Fn(&TopicPartition) -> bool) -> bool {
        self.entries.values().any(|entry| which(&entry.partition))
    }

    pub(crate) fn push(
        &mut self,
        partition: TopicPartition,
        key: Option<&[u8]>,
        bytes: usize,
        job: T,
    ) {
        let (id, key) = (JobId(self.next_id), key.map(Arc::from));
        self.next_id += 1;
        let is_first = key.as_ref().is_none_or(|key| {
            let queue = self.keys.entry((partition.clone(), Arc::clone(key))).or_default();
            queue.push_back(id);
            queue.len() == 1
        });
        if is_first {
            self.ready.insert(id);
        }
        self.waiting_bytes += bytes;
        self.entries.insert(id, Entry { partition, key, bytes, phase: Phase::Queued, job });
    }

    /// Marks the next job that may run as running, and returns it.
    pub(crate) fn start(&mut self, now_ms: u64) -> Option<(JobId, &T)> {
        while self.retry_ms().is_some_and(|retry_ms| retry_ms <= now_ms) {
            self.ready.extend(self.delayed.pop_first().map(|(_, id)| id));
        }
        let id = self.ready.pop_first()?;
        let entry = self.entries.get_mut(&id)?;
        entry.phase = Phase::Running;
        self.waiting_bytes -= entry.bytes;
        Some((id, &entry.job))
    }

    pub(crate) fn get_mut(&mut self, id: JobId) -> Option<&mut T> {
        self.entries.get_mut(&id).map(|entry| &mut entry.job)
    }

    /// Lets a running job start again at `until_ms`.
    pub(crate) fn retry(&mut self, id: JobId, until_ms: u64) {
        if let Some(entry) = self.entries.get_mut(&id) {
            entry.phase = Phase::Delayed { until_ms };
            self.waiting_bytes += entry.bytes;
            self.delayed.insert((until_ms, id));
        }
    }

    /// When the next retry is due.
    pub(crate) fn retry_ms(&self) -> Option<u64> {
        self.delayed.first().map(|&(until_ms, _)| until_ms)
    }

    /// Removes a job that has succeeded.
    pub(crate) fn finish(&mut self, id: JobId) -> Option<T> {
        let entry = self.remove(id)?;
        let newest = self.finished.entry(entry.partition).or_insert(id);
        *newest = id.max(*newest);
        Some(entry.job)
    }

    /// Removes a job that has failed for good, and the later jobs of its partition that are not running. No commit can
    /// cover those, and some of them may have the same key.
    pub(crate) fn fail(&mut self, failed: JobId) -> Vec<T> {
        let Some(entry) = self.entries.get(&failed) else { return Vec::new() };
        let partition = entry.partition.clone();
        self.remove_if(|id, entry| {
            let is_later = id > failed && entry.partition == partition;
            id == failed || (is_later && entry.phase != Phase::Running)
        })
    }

    /// Removes the jobs that these partitions' next owner can take over without repeating a record: those after the
    /// newest job that is running or finished.
    pub(crate) fn trim(&mut self, which: impl Fn(&TopicPartition) -> bool) -> Vec<T> {
        let mut newest = self.finished.clone();
        for (&id, entry) in self.entries.iter().filter(|(_, it)| it.phase == Phase::Running) {
            let newest = newest.entry(entry.partition.clone()).or_insert(id);
            *newest = id.max(*newest);
        }
        self.remove_if(|id, it| which(&it.partition) && newest.get(&it.partition) < Some(&id))
    }

    /// Removes all jobs of these partitions.
    pub(crate) fn clear(&mut self, which: impl Fn(&TopicPartition) -> bool) -> Vec<T> {
        self.finished.retain(|partition, _| !which(partition));
        self.remove_if(|_, entry| which(&entry.partition))
    }

    fn remove_if(&mut self, which: impl Fn(JobId, &Entry<T>) -> bool) -> Vec<T> {
        let entries = self.entries.iter().filter(|&(&id, entry)| which(id, entry));
        let ids: Vec<_> = entries.map(|(&id, _)| id).collect();
        ids.into_iter().filter_map(|id| Some(self.remove(id)?.job)).collect()
    }

    fn remove(&mut self, id: JobId) -> Option<Entry<T>> {
        let mut entry = self.entries.remove(&id)?;
        self.ready.remove(&id);
        if let Phase::Delayed { until_ms } = entry.phase {
            self.delayed.remove(&(until_ms, id));
        }
        if entry.phase != Phase::Running {
            self.waiting_bytes -= entry.bytes;
        }
        if let Some(key) = entry.key.take().map(|key| (entry.partition.clone(), key))
            && let Some(queue) = self.keys.get_mut(&key)
            && let Ok(index) = queue.binary_search(&id)
        {
            queue.remove(index);
            match queue.front() {
                Some(&next) if index == 0 => _ = self.ready.insert(next),
                Some(_) => {}
                None => _ = self.keys.remove(&key),
            }
        }
        Some(entry)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A schedule with one job for each key. `-` stands for no key, and a job is its own id.
    fn with_keys(keys: &str, bytes: usize) -> Schedule<u64> {
        let mut schedule = Schedule::new(6);
        for (job, key) in (0..).zip(keys.as_bytes().chunks(1)) {
            schedule.push(TopicPartition::new("t", 0), (key != b"-").then_some(key), bytes, job);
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
        schedule.retry(JobId(0), 10);
        assert!(start_all(&mut schedule, 9).is_empty());
        assert_eq!(start_all(&mut schedule, 10), [0]);
        schedule.finish(JobId(0));
        assert_eq!(start_all(&mut schedule, 10), [1]);
    }

    #[test]
    fn trimming_leaves_no_gap_before_a_finished_job() {
        let mut schedule = with_keys("aabac", 1);
        assert_eq!(start_all(&mut schedule, 0), [0, 2, 4]);
        schedule.finish(JobId(2));
        assert!(schedule.trim(|_| true).is_empty());
        schedule.retry(JobId(4), 10);
        assert_eq!(schedule.trim(|_| true), [3, 4]);
        assert_eq!(schedule.fail(JobId(0)), [0, 1]);
        assert!(schedule.keys.is_empty() && schedule.ready.is_empty());
        assert_eq!((schedule.retry_ms(), schedule.waiting_bytes), (None, 0));
    }

    #[test]
    fn jobs_and_waiting_bytes_are_limited() {
        assert_eq!([with_keys("aaaaa", 1).room(), with_keys("aaaaaa", 1).room()], [1, 0]);
        let mut schedule = with_keys("aa", WAITING_BYTES_MAX / 2);
        assert_eq!(schedule.room(), 0);
        start_all(&mut schedule, 0);
        assert_eq!(schedule.room(), 4);
    }
}
