//! Schedules log compaction, like Apache Kafka's LogCleanerManager.
//!
//! Up to `log.cleaner.threads` cleaners work at a time, each on its own log. A cleaner takes the dirtiest log that is
//! due, compacts it in steps, and looks for the next. When nothing is due, all back off for `log.cleaner.backoff.ms`.
//! Each step is a separate task: between steps a cleaner waits for the I/O throttle, and checks whether the broker is
//! stopping.
//!
//! `headwater_log` does the work, concurrently with requests. It needs the partition's lock only at the start and at
//! the end, when the new segments replace the old ones.

mod choice;
mod throttle;

use crate::events::{NodeEvent, NodeEvents};
use crate::node::View;
use crate::outbox::{Outbox, Pool};
use crate::partition::{CompactionId, Partition};
pub(crate) use choice::Candidate;
use choice::choose;
use headwater_log::{Cleaning, CleaningStats, CleaningStep, KeyMap, Taken};
use headwater_metadata::config::BrokerConfig;
use headwater_settings::{Account, Budget};
use headwater_types::Now;
use parking_lot::Mutex;
use std::collections::{BTreeSet, VecDeque};
use std::path::PathBuf;
use std::sync::Arc;
use thiserror::Error;
pub(crate) use throttle::Throttle;
use throttle::are_behind;

/// The upper limit for `log.cleaner.threads`.
pub const CLEANERS_MAX: usize = 16;
/// The approximate number of bytes that one compaction task reads. A batch that exceeds this size is still read in
/// full.
const STEP_BYTES: u64 = 8 << 20;
/// How long a requested compaction is retried while nothing in the log is cleanable, in ms. This gives the latest
/// writes time to become durable. The request is then dropped, because whatever still blocks it may do so forever.
pub(crate) const REQUEST_RETRY_MS_MAX: u64 = 10_000;

/// Why a requested compaction of a topic was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum CompactError {
    /// No topic has that name.
    #[error("there is no such topic")]
    UnknownTopic,
    /// The topic's `cleanup.policy` does not include `compact`.
    #[error("the topic's cleanup.policy is not to compact it")]
    NotCompacted,
    /// `log.cleaner.enable` is false.
    #[error("this broker compacts nothing: log.cleaner.enable is false")]
    Disabled,
}

/// The cleaners of a broker.
pub(crate) struct CleanerManager {
    events: Arc<NodeEvents>,
    /// The memory of the key maps.
    memory: Account,
    /// The seed of the key hashes.
    seed: [u64; 2],
    /// Held while a cleaner chooses a log, so that no two choose the same one.
    choosing: Mutex<()>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The time of the last tick.
    now: Now,
    view: Option<Arc<View>>,
    throttle: Throttle,
    /// The number of cleaners that are compacting or waiting for the throttle.
    working: usize,
    /// The cleaners that are paused by the I/O throttle.
    waiting: Vec<Cleaner>,
    /// The directories of the logs that are being compacted.
    in_progress: BTreeSet<PathBuf>,
    /// The end of the cleaners' backoff, on the monotonic clock.
    backoff_until_ms: u64,
    /// When a cleaner last found no log to compact. Initially the broker's start time.
    nothing_due_ms: Option<u64>,
    /// Until this time, cleaners look for work at every tick, because a compaction was requested.
    requested_until_ms: u64,
    is_stopped: bool,
    metrics: CleanerMetrics,
    /// The results of the latest cleanings, at most as many as there are cleaner threads.
    last: VecDeque<CleaningResult>,
}

/// The duration and statistics of one log compaction.
#[derive(Clone, Copy)]
struct CleaningResult {
    took_ms: u64,
    stats: CleaningStats,
}

/// This broker's compaction metrics, as in Apache Kafka.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct CleanerMetrics {
    /// The dirty ratio of the dirtiest log at the last check, 0 to 1.
    pub dirty_ratio_max: f64,
    /// When a cleaner last looked for work, in ms on the monotonic clock.
    pub looked_ms: u64,
    /// The longest time by which a log exceeds `max.compaction.lag.ms`, in ms.
    pub overdue_ms_max: u64,
    /// The longest duration among the most recent cleanings, in ms.
    pub took_ms_max: u64,
    /// The highest utilization of the dedupe buffer in the last cleanings, 0 to 1.
    pub buffer_use_max: f64,
    /// Bytes written per byte read in the last cleanings.
    pub recopied: f64,
    /// The number of cleaners that have panicked.
    pub dead: u64,
}

impl CleanerManager {
    pub fn new(seed: u64, events: Arc<NodeEvents>, memory: &headwater_settings::Pool) -> Self {
        Self {
            events,
            memory: memory.account(Budget::Compaction),
            seed: [seed, seed.rotate_left(32)],
            choosing: Mutex::default(),
            state: Mutex::default(),
        }
    }

    /// Refills the throttle, resumes throttled cleaners, and starts new ones after the backoff.
    pub fn tick(self: &Arc<Self>, view: &Arc<View>, now: Now, out: &mut Outbox) {
        let settings = &view.settings;
        let mut state = self.state.lock();
        state.now = now;
        state.nothing_due_ms.get_or_insert(now.monotonic_ms);
        state.view = Some(Arc::clone(view));
        state.throttle.tick(settings.log_cleaner_io_bytes_per_second, now.monotonic_ms);
        if state.throttle.left_bytes().is_some() {
            for cleaner in std::mem::take(&mut state.waiting) {
                cleaner.queue(out);
            }
        }
        let is_wanted = now.monotonic_ms < state.requested_until_ms;
        if !is_wanted && now.monotonic_ms < state.backoff_until_ms || state.is_stopped {
            return;
        }
        while state.working < threads(settings) {
            state.working += 1;
            Cleaner { manager: Arc::clone(self), keys: None, job: None }.queue(out);
        }
    }

    /// Requests the compaction of these partitions up to their log ends.
    pub fn request_compaction(
        self: &Arc<Self>,
        requested: Vec<Arc<Partition>>,
        now: Now,
        out: &mut Outbox,
    ) {
        let all = Arc::clone(self);
        let task = Box::new(move |out: &mut Outbox| {
            for partition in requested {
                partition.request_cleaning(now, out);
            }
            let until_ms = now.monotonic_ms.saturating_add(REQUEST_RETRY_MS_MAX);
            all.state.lock().requested_until_ms = until_ms;
        });
        out.run_task(Pool::Clean, task);
    }

    /// Prevents further steps, because the broker is stopping. The next startup cleans up unfinished work.
    pub fn stop(&self) {
        let waiting = {
            let mut state = self.state.lock();
            state.is_stopped = true;
            std::mem::take(&mut state.waiting)
        };
        drop(waiting);
    }

    /// The current compaction metrics.
    pub fn metrics(&self) -> CleanerMetrics {
        let state = self.state.lock();
        let last = || state.last.iter();
        let sum =
            |bytes: fn(&CleaningStats) -> u64| last().map(|one| bytes(&one.stats)).sum::<u64>();
        let read = sum(|stats| stats.bytes_read).max(1);
        CleanerMetrics {
            took_ms_max: last().map(|one| one.took_ms).max().unwrap_or(0),
            buffer_use_max: last().map(|one| buffer_utilization(&one.stats)).fold(0.0, f64::max),
            recopied: sum(|stats| stats.bytes_written) as f64 / read as f64,
            ..state.metrics
        }
    }

    /// Starts the `log.cleaner.backoff.ms` pause. Called when no log needs compaction.
    fn back_off(&self, view: &View, now: Now) {
        let backoff_ms = view.settings.log_cleaner_backoff_ms;
        let mut state = self.state.lock();
        state.backoff_until_ms = now.monotonic_ms.saturating_add(backoff_ms);
        state.nothing_due_ms = Some(now.monotonic_ms);
    }

    /// Records a finished compaction.
    fn record_done(&self, job: &Job, view: &View, now: Now) {
        let took_ms = now.monotonic_ms.saturating_sub(job.began_ms);
        let stats = job.cleaning.stats();
        self.events.record(NodeEvent::LogCompacted {
            replica: job.partition.replica(),
            stats,
            took_ms,
        });
        let mut state = self.state.lock();
        state.last.push_front(CleaningResult { took_ms, stats });
        state.last.truncate(threads(&view.settings).max(1));
    }

    /// Claims the log that most needs compaction, and starts compacting it.
    fn next_job(self: &Arc<Self>, view: &View, now: Now) -> Option<Job> {
        let _turn = self.choosing.lock();
        let in_hand = self.state.lock().in_progress.clone();
        let mut overdue_ms_max = 0;
        let mut dirty_ratio_max: f64 = 0.0;
        let candidates = view.partitions.values().filter_map(|partition| {
            let candidate = partition.cleaning_candidate(now)?;
            if !in_hand.is_empty() && in_hand.contains(&partition.dir()) {
                return None;
            }
            let cleanable = &candidate.cleanable;
            overdue_ms_max = cleanable.compaction_delay_ms.max(overdue_ms_max);
            dirty_ratio_max = cleanable.dirty_ratio().max(dirty_ratio_max);
            Some((partition, candidate))
        });
        let chosen = choose(candidates);
        let mut state = self.state.lock();
        state.metrics.looked_ms = now.monotonic_ms;
        state.metrics.overdue_ms_max = overdue_ms_max;
        state.metrics.dirty_ratio_max = dirty_ratio_max;
        drop(state);
        let partition = Arc::clone(chosen?);
        let claim = Claim::try_acquire(self, partition.dir())?;
        let (compaction_id, mut cleaning) = partition.begin_cleaning(now)?;
        let settings = &view.settings;
        cleaning.read_at_once(settings.log_cleaner_io_buffer_bytes / threads(settings).max(1));
        Some(Job { partition, compaction_id, cleaning, began_ms: now.monotonic_ms, _claim: claim })
    }
}

/// A log cleaner. It runs as a series of background tasks, and this state is passed from each task to the next.
struct Cleaner {
    manager: Arc<CleanerManager>,
    /// The dedupe buffer and its settings. It is reused for the next log unless the settings have changed.
    keys: Option<(DedupeBufferConfig, KeyMap)>,
    job: Option<Job>,
}

/// A log that is being compacted.
struct Job {
    partition: Arc<Partition>,
    compaction_id: CompactionId,
    cleaning: Cleaning,
    began_ms: u64,
    /// Keeps other cleaners out of the log's directory. Declared last, so that it is released only after `cleaning` has
    /// been dropped and has removed its unfinished files.
    _claim: Claim,
}

/// One cleaner's exclusive claim on a log's directory. A new topic may reuse the directory before a cleaner notices
/// that the old topic was deleted. Two cleaners would then write the same files, and remove each other's.
struct Claim {
    manager: Arc<CleanerManager>,
    dir: PathBuf,
}

impl Claim {
    fn try_acquire(all: &Arc<CleanerManager>, dir: PathBuf) -> Option<Self> {
        let is_free = all.state.lock().in_progress.insert(dir.clone());
        is_free.then(|| Self { manager: Arc::clone(all), dir })
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.manager.state.lock().in_progress.remove(&self.dir);
    }
}

impl Cleaner {
    fn queue(self, out: &mut Outbox) {
        let task = Box::new(move |out: &mut Outbox| self.run(out));
        out.run_task(Pool::Clean, task);
    }

    fn run(mut self, out: &mut Outbox) {
        let all = Arc::clone(&self.manager);
        let mut state = all.state.lock();
        let left_bytes = state.throttle.left_bytes();
        if !state.is_stopped && left_bytes.is_none() {
            state.waiting.push(self);
            return;
        }
        let step_bytes = left_bytes.map_or(0, |left| left.min(STEP_BYTES));
        let (now, view) = (state.now, state.view.clone());
        let is_stopped = state.is_stopped;
        let working = state.working;
        // Unlock before any return, because dropping this cleaner takes the same lock.
        drop(state);
        let Some(view) = view.filter(|_| !is_stopped) else { return };
        let job = match self.job.take() {
            Some(job) => job,
            None if working > threads(&view.settings) => return,
            None => {
                let Some(job) = all.next_job(&view, now) else {
                    all.back_off(&view, now);
                    return;
                };
                let share = DedupeBufferConfig::per_cleaner(&view.settings);
                self.keys = self.keys.take().filter(|(memory, _)| *memory == share);
                job
            }
        };
        self.advance(job, step_bytes, &view, now, out);
        self.queue(out);
    }

    /// Runs one step of a log's compaction.
    fn advance(&mut self, job: Job, step_bytes: u64, view: &View, now: Now, out: &mut Outbox) {
        let job = self.job.insert(job);
        if !job.partition.is_cleaned_by(job.compaction_id) {
            self.job = None;
            return;
        }
        let (_, keys) = self.keys.get_or_insert_with(|| {
            let share = DedupeBufferConfig::per_cleaner(&view.settings);
            let mut keys = KeyMap::new(share.bytes, share.load_factor, self.manager.seed);
            keys.borrow_from(&self.manager.memory, share.bytes_min);
            (share, keys)
        });
        let nothing_due_ms = self.manager.state.lock().nothing_due_ms;
        if are_behind(now.monotonic_ms, job.began_ms, nothing_due_ms) {
            job.cleaning.disable_throttle();
        }
        let (bytes, is_ready) = match job.cleaning.step(keys, step_bytes, now.wall_ms) {
            Ok(CleaningStep::More { bytes }) => (bytes, false),
            Ok(CleaningStep::Ready { bytes }) => (bytes, true),
            Err(error) => {
                // Record the failure, so that this log is not chosen again soon and does not hold up other logs.
                job.partition.fail_cleaning(job.compaction_id, &error, now);
                self.job = None;
                return;
            }
        };
        self.manager.state.lock().throttle.take(bytes);
        if !is_ready {
            return;
        }
        match job.partition.swap_cleaned(job.compaction_id, &mut job.cleaning, now, out) {
            Some(Taken::More) => return,
            Some(Taken::Finished) => {
                self.manager.record_done(job, view, now);
                // Apply retention now, because housekeeping skips a log that is being compacted and might never find
                // this log idle. Ignore an error, because its cause persists and housekeeping reports it.
                let _ = job.partition.apply_retention(now, out);
            }
            Some(Taken::Outdated) | None => {}
        }
        self.job = None;
    }
}

impl Drop for Cleaner {
    fn drop(&mut self) {
        let is_dead = std::thread::panicking();
        let mut state = self.manager.state.lock();
        state.working = state.working.saturating_sub(1);
        state.metrics.dead += u64::from(is_dead);
        drop(state);
        if let Some(job) = &self.job {
            job.partition.abort_cleaning(job.compaction_id, is_dead);
        }
    }
}

/// The maximum number of concurrent log cleaners, or 0 if the cleaner is disabled.
fn threads(settings: &BrokerConfig) -> usize {
    match settings.log_cleaner_enable {
        true => settings.log_cleaner_threads.min(CLEANERS_MAX),
        false => 0,
    }
}

/// The settings of a dedupe buffer.
#[derive(Clone, Copy, PartialEq)]
struct DedupeBufferConfig {
    bytes: usize,
    /// The size while the pool has nothing to lend.
    bytes_min: usize,
    load_factor: f64,
}

impl DedupeBufferConfig {
    /// One cleaner's share of the dedupe buffer.
    fn per_cleaner(settings: &BrokerConfig) -> Self {
        let (bytes, threads) = (settings.log_cleaner_dedupe_buffer_bytes, threads(settings).max(1));
        Self {
            bytes: bytes / threads,
            bytes_min: settings.memory.cap(Budget::Compaction, bytes) / threads,
            load_factor: settings.log_cleaner_dedupe_buffer_load_factor,
        }
    }
}

/// The utilization of the dedupe buffer, 0 to 1.
fn buffer_utilization(stats: &CleaningStats) -> f64 {
    stats.keys as f64 / stats.map_slots.max(1) as f64
}
