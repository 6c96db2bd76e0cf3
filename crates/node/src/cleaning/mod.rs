//! When which log is compacted, and by whom: what Apache Kafka's LogCleanerManager decides.
//!
//! Up to `log.cleaner.threads` cleaners work at a time, each on a log of its own. One takes the dirtiest
//! log that is due, compacts it in steps, and looks for the next; when nothing is due all rest for
//! `log.cleaner.backoff.ms`. A step is a task of its own: between two of them a cleaner waits until the
//! limit on reading and writing allows more, and finds out that the broker stops.
//!
//! The work itself is done by `headwater_log`, beside the requests. Only its beginning and its end, at
//! which the new segments take the place of the old ones, need the partition's lock.

mod choice;
mod throttle;

use crate::facts::{Fact, Facts};
use crate::node::View;
use crate::outbox::{Effect, Outbox, Pool};
use crate::partition::{Partition, Turn};
pub(crate) use choice::Candidate;
use choice::choose;
use headwater_log::{Cleaning, CleaningStats, CleaningStep, KeyMap, Taken};
use headwater_metadata::config::BrokerConfig;
use headwater_types::Now;
use parking_lot::Mutex;
use std::collections::{BTreeSet, VecDeque};
use std::path::PathBuf;
use std::sync::Arc;
use thiserror::Error;
pub(crate) use throttle::Throttle;
use throttle::are_behind;

/// Cleaners that work at a time, whatever `log.cleaner.threads` says.
pub const CLEANERS_MAX: usize = 16;
/// Read by one task, about; a larger batch is taken whole.
const STEP_BYTES: u64 = 8 << 20;
/// How long a log that somebody wants compacted is looked at again and again, in ms, while nothing of
/// it can be: what was written last has to become durable first. What keeps it for longer may do so for
/// ever, and the wish is dropped.
pub(crate) const WANTED_MS_MAX: u64 = 10_000;

/// Why a topic is not compacted that somebody wants to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum CompactError {
    /// No topic has that name.
    #[error("there is no such topic")]
    UnknownTopic,
    /// Its `cleanup.policy` does not hold `compact`.
    #[error("the topic's cleanup.policy is not to compact it")]
    NotCompacted,
    /// `log.cleaner.enable` is false.
    #[error("this broker compacts nothing: log.cleaner.enable is false")]
    Disabled,
}

/// The cleaners of a broker.
pub(crate) struct Cleaners {
    facts: Arc<Facts>,
    /// Makes the hashes of keys others than anybody can foresee.
    seed: [u64; 2],
    /// Held by whoever chooses a log, so that no two choose the same one.
    choosing: Mutex<()>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// As of the last tick.
    now: Now,
    view: Option<Arc<View>>,
    throttle: Throttle,
    /// Cleaners that work or wait for the throttle.
    working: usize,
    /// Those that wait.
    waiting: Vec<Cleaner>,
    /// Folders of the logs that they have in their hands.
    in_hand: BTreeSet<PathBuf>,
    /// Nobody looks for work before; on the monotonic clock.
    rests_until_ms: u64,
    /// When nothing was due last, or the broker started.
    nothing_due_ms: Option<u64>,
    /// Until when somebody's wish has all look at every tick.
    wanted_until_ms: u64,
    is_stopped: bool,
    figures: CleaningFigures,
    /// What the last cleanings came to, as many as there may be cleaners.
    last: VecDeque<Cleaned>,
}

/// What a cleaning came to.
#[derive(Clone, Copy)]
struct Cleaned {
    took_ms: u64,
    stats: CleaningStats,
}

/// How compaction goes in this broker, as Apache Kafka's metrics tell it.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct CleaningFigures {
    /// The share of the dirtiest log that is not compacted yet, 0 to 1, when it was looked last.
    pub dirty_ratio_max: f64,
    /// When cleaners looked for work last, in ms on the monotonic clock.
    pub looked_ms: u64,
    /// How long something waits already for which `max.compaction.lag.ms` is over, in ms.
    pub overdue_ms_max: u64,
    /// The longest of the last cleanings, in ms.
    pub took_ms_max: u64,
    /// How full the memory for keys was at most in one of them, 0 to 1.
    pub buffer_use_max: f64,
    /// Bytes written for each byte read in them.
    pub recopied: f64,
    /// Cleaners that ended by a bug.
    pub dead: u64,
}

impl Cleaners {
    pub fn new(seed: u64, facts: Arc<Facts>) -> Self {
        Self {
            facts,
            seed: [seed, seed.rotate_left(32)],
            choosing: Mutex::default(),
            state: Mutex::default(),
        }
    }

    /// Time has passed.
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
        let is_wanted = now.monotonic_ms < state.wanted_until_ms;
        if !is_wanted && now.monotonic_ms < state.rests_until_ms || state.is_stopped {
            return;
        }
        while state.working < threads(settings) {
            state.working += 1;
            Cleaner { all: Arc::clone(self), keys: None, job: None }.queue(out);
        }
    }

    /// Somebody wants these compacted, up to their ends.
    pub fn want(self: &Arc<Self>, wanted: Vec<Arc<Partition>>, now: Now, out: &mut Outbox) {
        let all = Arc::clone(self);
        let task = Box::new(move |out: &mut Outbox| {
            for partition in wanted {
                partition.want_cleaning(now, out);
            }
            let until_ms = now.monotonic_ms.saturating_add(WANTED_MS_MAX);
            all.state.lock().wanted_until_ms = until_ms;
        });
        out.push(Effect::Task { pool: Pool::Clean, task });
    }

    /// No step begins any more: the broker stops. What is half done is put away by the next start.
    pub fn stop(&self) {
        let waiting = {
            let mut state = self.state.lock();
            state.is_stopped = true;
            std::mem::take(&mut state.waiting)
        };
        drop(waiting);
    }

    /// How it goes.
    pub fn figures(&self) -> CleaningFigures {
        let state = self.state.lock();
        let last = || state.last.iter();
        let sum =
            |bytes: fn(&CleaningStats) -> u64| last().map(|one| bytes(&one.stats)).sum::<u64>();
        let read = sum(|stats| stats.bytes_read).max(1);
        CleaningFigures {
            took_ms_max: last().map(|one| one.took_ms).max().unwrap_or(0),
            buffer_use_max: last().map(|one| map_use(&one.stats)).fold(0.0, f64::max),
            recopied: sum(|stats| stats.bytes_written) as f64 / read as f64,
            ..state.figures
        }
    }

    /// Nothing is due.
    fn rest(&self, view: &View, now: Now) {
        let backoff_ms = view.settings.log_cleaner_backoff_ms;
        let mut state = self.state.lock();
        state.rests_until_ms = now.monotonic_ms.saturating_add(backoff_ms);
        state.nothing_due_ms = Some(now.monotonic_ms);
    }

    /// A log was compacted.
    fn note_done(&self, job: &Job, view: &View, now: Now) {
        let took_ms = now.monotonic_ms.saturating_sub(job.began_ms);
        let stats = job.cleaning.stats();
        self.facts.note(Fact::LogCompacted { replica: job.partition.replica(), stats, took_ms });
        let mut state = self.state.lock();
        state.last.push_front(Cleaned { took_ms, stats });
        state.last.truncate(threads(&view.settings).max(1));
    }

    /// The log that is due most.
    fn next_job(self: &Arc<Self>, view: &View, now: Now) -> Option<Job> {
        let _turn = self.choosing.lock();
        let in_hand = self.state.lock().in_hand.clone();
        let mut overdue_ms_max = 0;
        let mut dirty_ratio_max: f64 = 0.0;
        let candidates = view.partitions.values().filter_map(|partition| {
            let candidate = partition.cleaning_candidate(now)?;
            if !in_hand.is_empty() && in_hand.contains(&partition.place()) {
                return None;
            }
            let cleanable = &candidate.cleanable;
            overdue_ms_max = cleanable.compaction_delay_ms.max(overdue_ms_max);
            dirty_ratio_max = cleanable.dirty_ratio().max(dirty_ratio_max);
            Some((partition, candidate))
        });
        let chosen = choose(candidates);
        let mut state = self.state.lock();
        state.figures.looked_ms = now.monotonic_ms;
        state.figures.overdue_ms_max = overdue_ms_max;
        state.figures.dirty_ratio_max = dirty_ratio_max;
        drop(state);
        let partition = Arc::clone(chosen?);
        let claim = Claim::take(self, partition.place())?;
        let (turn, mut cleaning) = partition.begin_cleaning(now)?;
        let settings = &view.settings;
        cleaning.read_at_once(settings.log_cleaner_io_buffer_bytes / threads(settings).max(1));
        Some(Job { partition, turn, cleaning, began_ms: now.monotonic_ms, _claim: claim })
    }
}

/// One cleaner: whatever it has in its hands goes from task to task with it.
struct Cleaner {
    all: Arc<Cleaners>,
    /// Kept from one log to the next, as long as the settings are those.
    keys: Option<(KeyMemory, KeyMap)>,
    job: Option<Job>,
}

/// A log that is being compacted.
struct Job {
    partition: Arc<Partition>,
    turn: Turn,
    cleaning: Cleaning,
    began_ms: u64,
    /// It goes last, after the files that were not finished.
    _claim: Claim,
}

/// A log's folder, for one cleaner alone. Another topic may have the same one before a cleaner finds out
/// that the first was deleted: two would write the same files, and remove each other's.
struct Claim {
    all: Arc<Cleaners>,
    place: PathBuf,
}

impl Claim {
    fn take(all: &Arc<Cleaners>, place: PathBuf) -> Option<Self> {
        let is_free = all.state.lock().in_hand.insert(place.clone());
        is_free.then(|| Self { all: Arc::clone(all), place })
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.all.state.lock().in_hand.remove(&self.place);
    }
}

impl Cleaner {
    fn queue(self, out: &mut Outbox) {
        let task = Box::new(move |out: &mut Outbox| self.run(out));
        out.push(Effect::Task { pool: Pool::Clean, task });
    }

    fn run(mut self, out: &mut Outbox) {
        let all = Arc::clone(&self.all);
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
        // A cleaner that ends takes the lock.
        drop(state);
        let Some(view) = view.filter(|_| !is_stopped) else { return };
        let job = match self.job.take() {
            Some(job) => job,
            None if working > threads(&view.settings) => return,
            None => {
                let Some(job) = all.next_job(&view, now) else {
                    all.rest(&view, now);
                    return;
                };
                let share = KeyMemory::share(&view.settings);
                self.keys = self.keys.take().filter(|(memory, _)| *memory == share);
                job
            }
        };
        self.advance(job, step_bytes, &view, now, out);
        self.queue(out);
    }

    /// One step of a log.
    fn advance(&mut self, job: Job, step_bytes: u64, view: &View, now: Now, out: &mut Outbox) {
        let job = self.job.insert(job);
        if !job.partition.is_cleaned_by(job.turn) {
            self.job = None;
            return;
        }
        let (_, keys) = self.keys.get_or_insert_with(|| {
            let share = KeyMemory::share(&view.settings);
            (share, KeyMap::new(share.bytes, share.load_factor, self.all.seed))
        });
        let nothing_due_ms = self.all.state.lock().nothing_due_ms;
        if are_behind(now.monotonic_ms, job.began_ms, nothing_due_ms) {
            job.cleaning.hurry();
        }
        let (bytes, is_ready) = match job.cleaning.step(keys, step_bytes, now.wall_ms) {
            Ok(CleaningStep::More { bytes }) => (bytes, false),
            Ok(CleaningStep::Ready { bytes }) => (bytes, true),
            Err(error) => {
                // It is not chosen again soon: the others need not wait.
                job.partition.give_up_cleaning(job.turn, &error, now);
                self.job = None;
                return;
            }
        };
        self.all.state.lock().throttle.take(bytes);
        if !is_ready {
            return;
        }
        match job.partition.take_cleaned(job.turn, &mut job.cleaning, now, out) {
            Some(Taken::More) => return,
            Some(Taken::Finished) => {
                self.all.note_done(job, view, now);
                // Housekeeping passes over what a cleaner has in its hands, and may never find it out of
                // them. Where this fails it says so: what it meets is still there the next time.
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
        let mut state = self.all.state.lock();
        state.working = state.working.saturating_sub(1);
        state.figures.dead += u64::from(is_dead);
        drop(state);
        if let Some(job) = &self.job {
            job.partition.leave_cleaning(job.turn, is_dead);
        }
    }
}

/// How many cleaners there may be.
fn threads(settings: &BrokerConfig) -> usize {
    match settings.log_cleaner_enable {
        true => settings.log_cleaner_threads.min(CLEANERS_MAX),
        false => 0,
    }
}

/// Memory for keys.
#[derive(Clone, Copy, PartialEq)]
struct KeyMemory {
    bytes: usize,
    load_factor: f64,
}

impl KeyMemory {
    /// What one cleaner has of it.
    fn share(settings: &BrokerConfig) -> Self {
        Self {
            bytes: settings.log_cleaner_dedupe_buffer_bytes / threads(settings).max(1),
            load_factor: settings.log_cleaner_dedupe_buffer_load_factor,
        }
    }
}

/// How full the memory for keys was, 0 to 1.
fn map_use(stats: &CleaningStats) -> f64 {
    stats.keys as f64 / stats.map_slots.max(1) as f64
}
