//! Decides which records the worker loop runs, and when.
//!
//! A crash uses up one delivery of every record that the worker holds. So a record with a high delivery count is a
//! *suspect*: it runs alone, and nothing is fetched while the worker holds it.
//!
//! A broken connection ends all locks, and the broker delivers their records again. Such a delivery starts no handler
//! if the job is still running here, or has finished recently.

use super::{Acknowledgement, Consumer, Key, ShareRecord};
use crate::core::ConsumerError;
use crate::core::limits::WAITING_BYTES_MAX;
use crate::core::schedule::Room;
use std::collections::{BTreeMap, VecDeque};

/// The limits on delayed records are divided into at most so many parts, so that one failure pauses no partition.
const DELAYED_PARTS_MAX: usize = 16;

/// The results of at least this many jobs are remembered, and of at most twice as many.
pub(super) const RESULTS_MIN: usize = 4_096;

/// A job that has run for this many ms no longer holds others back. Otherwise a hung job would stall its worker.
pub(super) const ISOLATION_MS_MAX: u64 = 30_000;

/// How long a stopping worker waits for its fetches in flight, in ms. They may bring a last delivery.
pub(super) const LAST_FETCH_MS_MAX: u64 = 5_000;

/// Identifies a record across its deliveries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct JobId {
    offset: i64,
    partition: Key,
    /// After an unclean election, another record may have the same offset.
    leader_epoch: i32,
}

impl JobId {
    pub fn of(record: &ShareRecord) -> Self {
        Self { offset: record.offset(), partition: record.key, leader_epoch: record.leader_epoch() }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct JobLimits {
    pub concurrency: usize,
    /// The limit for the records of one fetch, and for the delayed records that take no handler's slot.
    pub records_max: usize,
    /// How many records are fetched beyond the free slots.
    pub prefetch: usize,
    /// The lowest delivery count of a suspect, or 0 if there are no suspects.
    pub isolate_from: u16,
}

/// The result of [`Jobs::poll`].
#[derive(Debug, Default)]
pub(crate) struct Started {
    /// The caller must run a handler for each, and then call [`Jobs::finish`].
    pub records: Vec<ShareRecord>,
    /// Whether `records` is one suspect that runs alone.
    pub is_isolated: bool,
    /// A suspect that does not run alone, because it or another job has exceeded [`ISOLATION_MS_MAX`].
    pub not_isolated: Option<ShareRecord>,
    /// The number of redeliveries that needed no handler.
    pub duplicates: u64,
}

#[derive(Debug)]
struct Running {
    /// The job's latest delivery.
    record: ShareRecord,
    started_ms: u64,
}

impl Running {
    fn is_long(&self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.started_ms) >= ISOLATION_MS_MAX
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Fetching,
    /// The worker is stopping, and waits for its fetches in flight.
    LastFetch {
        until_ms: u64,
    },
    Draining,
}

#[derive(Debug)]
pub(crate) struct Jobs {
    limits: JobLimits,
    waiting: VecDeque<ShareRecord>,
    /// The last one runs first.
    suspects: Vec<ShareRecord>,
    running: BTreeMap<JobId, Running>,
    /// The failed records of each partition that wait for their release.
    delayed: BTreeMap<Key, Room>,
    /// Whether some partition is not paused for its delayed records. They must leave it a slot.
    has_working_partition: bool,
    results: Results,
    /// No other job starts while this suspect runs.
    isolated: Option<JobId>,
    phase: Phase,
}

impl Jobs {
    pub fn new(limits: JobLimits) -> Self {
        Self {
            limits,
            waiting: VecDeque::new(),
            suspects: Vec::new(),
            running: BTreeMap::new(),
            delayed: BTreeMap::new(),
            has_working_partition: false,
            results: Results::default(),
            isolated: None,
            phase: Phase::Fetching,
        }
    }

    /// Takes the consumer's records, starts the jobs that may run now, and tells the consumer how many more to fetch.
    pub fn poll(&mut self, consumer: &mut Consumer, now_ms: u64) -> Result<Started, ConsumerError> {
        let mut started = Started::default();
        let records = match self.phase {
            Phase::Fetching => consumer.take(now_ms, usize::MAX)?,
            Phase::LastFetch { until_ms } => {
                if !consumer.is_fetching() || until_ms <= now_ms {
                    self.phase = Phase::Draining;
                    consumer.drain();
                }
                consumer.take_buffered()
            }
            Phase::Draining => Vec::new(),
        };
        started.duplicates = self.admit(consumer, records);
        started.not_isolated = self.limit_isolation(consumer, now_ms);
        self.pause_failing(consumer);
        while self.free_slots() > 0
            && let Some((record, is_suspect)) = self.next(consumer, now_ms)
        {
            // A lock can end while its record waits. The consumer reports that.
            if !consumer.holds(now_ms, &record) {
                continue;
            }
            let id = JobId::of(&record);
            if is_suspect {
                self.isolated = Some(id);
                started.is_isolated = self.running.is_empty();
                started.not_isolated = (!started.is_isolated).then(|| record.clone());
            }
            self.running.insert(id, Running { record: record.clone(), started_ms: now_ms });
            started.records.push(record);
        }
        consumer.set_demand(self.demand());
        Ok(started)
    }

    /// Ends a job, and returns its latest delivery. An acceptance or rejection is sent at once. For a release the caller
    /// calls [`Jobs::release`] after the retry delay.
    pub fn finish(
        &mut self,
        consumer: &mut Consumer,
        id: JobId,
        result: Acknowledgement,
    ) -> Option<ShareRecord> {
        let record = self.running.remove(&id)?.record;
        self.isolated.take_if(|isolated| *isolated == id);
        self.results.insert(&record, result);
        if result == Acknowledgement::Release {
            self.delayed.entry(record.key).or_default().add(record.bytes());
        } else {
            consumer.acknowledge(&record, result);
        }
        Some(record)
    }

    pub fn release(&mut self, consumer: &mut Consumer, record: &ShareRecord) {
        if let Some(delayed) = self.delayed.get_mut(&record.key) {
            delayed.remove(record.bytes());
        }
        self.delayed.retain(|_, delayed| delayed.records > 0);
        // A busy worker has forgotten the result during the delay.
        if self.results.get(JobId::of(record)).is_none() {
            self.results.insert(record, Acknowledgement::Release);
        }
        consumer.acknowledge(record, Acknowledgement::Release);
    }

    /// Stops fetching, and releases the waiting records that are in their first delivery. The others still run.
    pub fn stop(&mut self, consumer: &mut Consumer, now_ms: u64) {
        self.phase = Phase::LastFetch { until_ms: now_ms.saturating_add(LAST_FETCH_MS_MAX) };
        consumer.set_demand(0);
        let mut stays = |record: &ShareRecord| {
            if !may_be_last(record) {
                consumer.acknowledge(record, Acknowledgement::Release);
            }
            may_be_last(record)
        };
        self.waiting.retain(&mut stays);
        self.suspects.retain(stays);
    }

    /// The running jobs, each with the time of its start.
    pub fn running(&self) -> impl Iterator<Item = (u64, &ShareRecord)> + Clone {
        self.running.values().map(|job| (job.started_ms, &job.record))
    }

    pub fn started_ms(&self, id: JobId) -> Option<u64> {
        Some(self.running.get(&id)?.started_ms)
    }

    pub fn is_stopping(&self) -> bool {
        self.phase != Phase::Fetching
    }

    pub fn is_stopped(&self) -> bool {
        self.phase == Phase::Draining
            && self.running.is_empty()
            && self.waiting.is_empty()
            && self.suspects.is_empty()
    }

    /// Whether a suspect or a last fetch holds the worker up. If so, poll again when the consumer
    /// [is idle](Consumer::is_idle), and at short intervals.
    pub fn is_blocked(&self) -> bool {
        !self.suspects.is_empty()
            || self.isolated.is_some()
            || matches!(self.phase, Phase::LastFetch { .. })
    }

    /// Queues the records that need a handler, and returns the number of duplicates.
    fn admit(&mut self, consumer: &mut Consumer, records: Vec<ShareRecord>) -> u64 {
        let mut duplicates = 0;
        for mut record in records {
            // A record that runs or waits for long must not keep its fetch in memory.
            record.record = record.record.detached();
            if self.absorb(consumer, &record) {
                duplicates += 1;
            } else if self.is_stopping() && !may_be_last(&record) {
                consumer.acknowledge(&record, Acknowledgement::Release);
            } else if self.is_suspect(consumer, &record) {
                self.suspects.push(record);
            } else {
                self.waiting.push_back(record);
            }
        }
        // The suspect with the fewest deliveries left runs first. Among equals the order flips with each delivery, so
        // that no record waits behind a crashing one twice in a row.
        self.suspects.sort_by(|one, other| {
            let order = JobId::of(one).cmp(&JobId::of(other));
            let order = if one.delivery_count.is_multiple_of(2) { order } else { order.reverse() };
            one.delivery_count.cmp(&other.delivery_count).then(order)
        });
        duplicates
    }

    /// Handles the redelivery of a job that is running or done. Returns false for any other record.
    fn absorb(&mut self, consumer: &mut Consumer, record: &ShareRecord) -> bool {
        let id = JobId::of(record);
        if let Some(running) = self.running.get_mut(&id) {
            running.record.clone_from(record);
            return true;
        }
        // A count that has not grown may come from a reset of the group's offsets, which must run the job again.
        let done = self.results.get(id).filter(|&(count, result)| {
            result != Acknowledgement::Release && count < record.delivery_count
        });
        let Some((_, result)) = done else { return false };
        consumer.acknowledge(record, result);
        true
    }

    /// A job that has returned here before is no suspect, so retries after an outage stay parallel. Without renewals
    /// there are no suspects, because their locks would expire while they wait.
    fn is_suspect(&self, consumer: &Consumer, record: &ShareRecord) -> bool {
        (1..=record.delivery_count).contains(&self.limits.isolate_from)
            && self.results.get(JobId::of(record)).is_none()
            && consumer.can_renew(record)
    }

    /// Stops holding jobs back if their locks cannot be renewed, or if the isolated job runs too long. Returns that job
    /// in the second case.
    fn limit_isolation(&mut self, consumer: &Consumer, now_ms: u64) -> Option<ShareRecord> {
        for record in self.suspects.extract_if(.., |record| !consumer.can_renew(record)) {
            self.waiting.push_front(record);
        }
        let job = self.running.get(&self.isolated?)?;
        if job.is_long(now_ms) || !consumer.can_renew(&job.record) {
            self.isolated = None;
        }
        job.is_long(now_ms).then(|| job.record.clone())
    }

    /// The next record to run, and whether it is a suspect.
    fn next(&mut self, consumer: &Consumer, now_ms: u64) -> Option<(ShareRecord, bool)> {
        if let Some(waiting) = self.waiting.pop_front() {
            return Some((waiting, false));
        }
        // A crash must not hit the records of a fetch in flight, or those whose acknowledgement is not confirmed.
        let suspect = self.suspects.pop_if(|_| {
            self.running.values().all(|job| job.is_long(now_ms)) && consumer.is_idle()
        })?;
        Some((suspect, true))
    }

    /// A partition whose records keep failing must not take the other partitions' share.
    fn pause_failing(&mut self, consumer: &mut Consumer) {
        let partitions = consumer.assigned().clamp(1, DELAYED_PARTS_MAX);
        // They may have taken all slots before the other partitions were assigned.
        let has_no_slot = self.excess_delayed() >= self.limits.concurrency;
        let full = self.delayed.iter().filter(|(_, delayed)| {
            has_no_slot
                || delayed.records >= self.limits.records_max / partitions
                || delayed.bytes >= WAITING_BYTES_MAX / partitions
        });
        self.has_working_partition = consumer.set_paused(full.map(|(&key, _)| key).collect());
    }

    /// Each delayed record beyond `records_max` takes a slot. Otherwise a handler that keeps failing would pull the
    /// whole queue into memory.
    fn excess_delayed(&self) -> usize {
        let delayed = self.delayed.values().filter(|_| !self.is_stopping());
        delayed
            .map(|delayed| delayed.records)
            .sum::<usize>()
            .saturating_sub(self.limits.records_max)
    }

    fn free_slots(&self) -> usize {
        if self.isolated.is_some() {
            return 0;
        }
        let slots = self.limits.concurrency.saturating_sub(self.excess_delayed());
        slots.max(self.has_working_partition.into()).saturating_sub(self.running.len())
    }

    fn demand(&self) -> usize {
        let JobLimits { prefetch, records_max, .. } = self.limits;
        // Refill only a half-empty queue, because each fetch downloads whole batches, however few records it acquires.
        let has_enough = self.waiting.len() > prefetch / 2
            || self.delayed.values().map(|it| it.bytes).sum::<usize>() >= WAITING_BYTES_MAX;
        if has_enough || self.is_stopping() || self.is_blocked() {
            return 0;
        }
        self.free_slots().saturating_add(prefetch - self.waiting.len()).min(records_max)
    }
}

/// Whether a release may make the broker drop the record. A client knows only that the delivery limit is at least 2.
fn may_be_last(record: &ShareRecord) -> bool {
    record.delivery_count > 1
}

/// The delivery counts and results of the latest jobs.
#[derive(Debug, Default)]
struct Results {
    newer: BTreeMap<JobId, (u16, Acknowledgement)>,
    older: BTreeMap<JobId, (u16, Acknowledgement)>,
}

impl Results {
    fn insert(&mut self, record: &ShareRecord, result: Acknowledgement) {
        if self.newer.len() == RESULTS_MIN {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(JobId::of(record), (record.delivery_count, result));
    }

    fn get(&self, id: JobId) -> Option<(u16, Acknowledgement)> {
        self.newer.get(&id).or_else(|| self.older.get(&id)).copied()
    }
}
