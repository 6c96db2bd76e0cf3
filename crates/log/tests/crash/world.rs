//! Drives a broker's storage directly: a log directory and its logs on a recording disk. After each step, it notes the
//! guarantees given so far.

use crate::common::Spec;
use crate::model::{Model, StoredBatch, compare};
use crate::random::Random;
use crate::recover::{self, NOW_MS, hash};
use headwater_log::{
    AppendError, AppendOptions, Cleaning, CleaningStep, Fate, KeyMap, Log, LogConfig, LogDir,
    LogIdentity, MemoryDisk, Origin, PartitionCheckpoint, SyncPlan, Taken, Trace,
};
use headwater_types::{EndOffset, LeaderEpoch, Offset, PartitionIndex, Uuid};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The expected state at one point of the disk trace.
#[derive(Clone, Debug)]
pub struct Mark {
    pub model: Model,
    /// Whether this expectation is stricter than the previous one, so that crash states that passed before may now
    /// fail.
    pub stricter: bool,
}

/// A recorded workload: its disk trace and the expected states along it.
pub struct Run {
    pub trace: Trace,
    pub marks: Vec<Mark>,
    pub config: Arc<LogConfig>,
}

/// The crash test's state: a log directory on a simulated disk, its open logs, and a model of their expected contents.
pub struct World {
    pub disk: MemoryDisk,
    pub log_dir: Option<LogDir>,
    pub logs: BTreeMap<LogIdentity, Log>,
    pub model: Model,
    pub marks: Vec<Mark>,
    pub config: Arc<LogConfig>,
    pub random: Random,
    pub epoch: i32,
    pub now_ms: i64,
    /// Per log and producer: the epoch, the next sequence number, and whether a transaction is open.
    producers: BTreeMap<(LogIdentity, i64), (i16, i32, bool)>,
    /// Whether this run injects disk failures. If so, a failed operation does not panic, and is treated as having had
    /// no effect.
    pub failing: bool,
    /// Whether any operation has returned an error.
    ended: bool,
    /// The zero-based index of the disk sync that is made to fail.
    pub fails_at: Option<u64>,
    uniques: u8,
    stamps: i64,
}

pub fn identity(topic: &str, generation: u8, partition: i32) -> LogIdentity {
    LogIdentity {
        topic: topic.into(),
        topic_id: Uuid([generation; 16]),
        partition: PartitionIndex(partition),
    }
}

impl World {
    /// Starts with an empty disk, and records its operations.
    pub fn new(config: LogConfig, random: Random) -> Self {
        Self::on(MemoryDisk::new(), config, random)
    }

    /// Starts with an existing disk, and records its operations.
    pub fn on(disk: MemoryDisk, config: LogConfig, random: Random) -> Self {
        disk.record();
        let first = Mark { model: Model::default(), stricter: false };
        Self {
            disk,
            log_dir: None,
            logs: BTreeMap::new(),
            model: Model::default(),
            marks: vec![first],
            config: Arc::new(config),
            random,
            epoch: 0,
            now_ms: NOW_MS,
            producers: BTreeMap::new(),
            failing: false,
            ended: false,
            fails_at: None,
            uniques: 0,
            stamps: 0,
        }
    }

    pub fn finish(self) -> Run {
        Run { trace: self.disk.take_trace(), marks: self.marks, config: self.config }
    }

    /// Restarts the recording of disk operations, so that no crash is simulated before this point.
    pub fn record_from_here(&mut self) {
        self.marks = vec![Mark { model: self.model.clone(), stricter: false }];
        self.disk.record();
    }

    /// Stops recording disk operations and the expected state at each step, and discards what was recorded.
    pub fn forget_marks(&mut self) {
        self.marks.clear();
        let _ = self.disk.take_trace();
    }

    /// Returns whether `outcome` succeeded. An error panics unless the test injects failures. An injected failure is
    /// fatal for the log directory, so it is recorded and the caller must stop.
    fn check<T, E: std::fmt::Debug>(&mut self, outcome: Result<T, E>) -> bool {
        match outcome {
            Ok(_) => true,
            Err(_) if self.failing => {
                self.ended = true;
                false
            }
            Err(error) => panic!("{error:?}"),
        }
    }

    /// Whether an operation or a log has reported a failure.
    pub fn knows_of_failure(&self) -> bool {
        self.ended || self.logs.values().any(|log| log.failure().is_some())
    }

    /// Checks that a failed log rejects appends and does not advance its durable end.
    pub fn failed_logs_stay_failed(&mut self) -> Result<(), String> {
        for (identity, log) in &mut self.logs {
            if log.failure().is_none() {
                continue;
            }
            let name = identity.dir_name();
            let before = log.durable_end();
            let batch = vec![crate::common::records(1, 1).valid()];
            let options = AppendOptions::default();
            let appended = log.append_as_leader(batch, LeaderEpoch(99), NOW_MS, options);
            if appended.is_ok() || log.begin_sync().is_some() || log.close_clean().is_ok() {
                return Err(format!("{name} goes on after its failure"));
            }
            if log.durable_end() != before {
                return Err(format!("{name} is durable further after its failure"));
            }
        }
        Ok(())
    }

    /// Whether the injected sync failure has happened.
    pub fn has_failed(&self) -> bool {
        self.failing && self.fails_at.is_some_and(|number| self.disk.syncs() > number)
    }

    /// Records the current model as the expected state for a crash at any later disk operation.
    fn record_expectation(&mut self, stricter: bool) {
        if self.marks.is_empty() {
            return;
        }
        self.disk.mark(self.marks.len() as u64);
        self.marks.push(Mark { model: self.model.clone(), stricter });
    }

    pub fn record_relaxed(&mut self) {
        self.record_expectation(false);
    }

    pub fn record_guaranteed(&mut self) {
        self.record_expectation(true);
    }

    pub fn log_dir(&self) -> &LogDir {
        self.log_dir.as_ref().expect("the folder is open")
    }

    /// Opens the log directory with all existing topics, after either a clean shutdown or a crash.
    pub fn start(&mut self) {
        let live: Vec<LogIdentity> = self.model.logs.keys().cloned().collect();
        self.uniques += 1;
        let opened = match recover::open(&self.disk, &live, &self.config, self.uniques) {
            Ok(opened) => opened,
            Err(problem) => {
                self.check::<(), String>(Err(problem));
                return;
            }
        };
        if !self.failing {
            compare(&self.model, &opened.found).expect("what a killed process wrote is there");
        }
        self.log_dir = Some(opened.log_dir);
        self.logs = opened.logs;
        self.model.directory_id = Some(opened.found.directory_id);
        self.model.is_running = true;
        for (identity, found) in &opened.found.logs {
            let model = self.model.log_mut(identity);
            model.narrow_to(found);
            if found.start > 0 && self.logs[identity].segments_count() == 0 {
                // Allow the log to be empty at offset 0 after another crash. A full truncation was interrupted, so no
                // file holds the log start offset yet.
                model.or_empty_at.push((0, 0));
            }
        }
        self.relearn_producers();
        self.record_guaranteed();
    }

    /// Resets each test producer's epoch, next sequence and transaction status to match the log's producer state.
    fn relearn_producers(&mut self) {
        for ((identity, id), (epoch, next, open)) in &mut self.producers {
            let Some(log) = self.logs.get(identity) else { continue };
            let known = log.active_producers().into_iter().find(|known| known.producer.0 == *id);
            (*epoch, *next, *open) = match known {
                Some(known) => {
                    (known.epoch.0, known.last_sequence + 1, known.transaction_start.is_some())
                }
                None => (0, 0, false),
            };
        }
    }

    /// Kills the process. Its writes stay in the page cache.
    pub fn kill(&mut self) {
        self.logs.clear();
        self.log_dir = None;
    }

    /// Rewinds the model to `marks[mark]`, switches to `disk`, and starts a new recording of disk operations.
    pub fn rewind(&mut self, disk: MemoryDisk, mark: usize) {
        self.kill();
        while self.disk.take_submitted().is_some() {}
        self.marks = vec![self.marks.swap_remove(mark)];
        self.model = self.marks[0].model.clone();
        disk.record();
        self.disk = disk;
    }

    /// Opens a new topic's log. Nothing is on disk before the first append.
    pub fn create(&mut self, identity: &LogIdentity) {
        let opened = self.log_dir().open_log(identity.clone(), Arc::clone(&self.config), NOW_MS);
        let log = match opened {
            Ok(log) => log,
            Err(error) => {
                self.check::<(), _>(Err(error));
                return;
            }
        };
        self.logs.insert(identity.clone(), log);
        self.model.log_mut(identity);
        self.record_guaranteed();
    }

    pub fn names(&self) -> Vec<LogIdentity> {
        self.logs.keys().cloned().collect()
    }

    pub fn any_log(&mut self) -> LogIdentity {
        let names = self.names();
        names[self.random.below(names.len())].clone()
    }

    /// Appends records without a producer id.
    pub fn append(&mut self, identity: &LogIdentity, records: usize, bytes: usize) -> bool {
        let fill = 1 + self.random.below(bytes.max(1));
        let mut spec = crate::common::records(records, fill);
        self.stamp(&mut spec);
        self.append_spec(identity, spec)
    }

    /// Sets `segment.bytes` for all current and future logs.
    pub fn use_segments_of(&mut self, bytes: u32) {
        self.config = Arc::new(LogConfig { segment_bytes: bytes, ..(*self.config).clone() });
        for log in self.logs.values_mut() {
            log.set_config(Arc::clone(&self.config));
        }
    }

    /// Appends one record of the given size.
    pub fn append_exactly(&mut self, identity: &LogIdentity, bytes: usize) -> bool {
        let mut spec = crate::common::records(1, bytes);
        self.stamp(&mut spec);
        self.append_spec(identity, spec)
    }

    /// Gives the records mostly increasing timestamps, and sets the batch's first key to one of five values.
    fn stamp(&mut self, spec: &mut Spec) {
        spec.first_key = Some((self.stamps % 5) as u8);
        for (timestamp, _) in &mut spec.records {
            self.stamps += self.random.below(3) as i64;
            *timestamp += self.stamps - self.random.below(2) as i64;
        }
    }

    /// Appends the next batch of an idempotent producer.
    pub fn append_idempotent(&mut self, identity: &LogIdentity, id: i64) -> bool {
        let count = self.random.within(1, 3);
        self.append_of_producer(identity, id, count, 0)
    }

    /// Appends a batch in a producer's transaction.
    pub fn append_transactional(&mut self, identity: &LogIdentity, id: i64) -> bool {
        let count = self.random.within(1, 2);
        let appended = self.append_of_producer(identity, id, count, 0x10);
        if appended {
            self.producers.entry((identity.clone(), id)).and_modify(|known| known.2 = true);
        }
        appended
    }

    fn append_of_producer(
        &mut self,
        identity: &LogIdentity,
        id: i64,
        count: usize,
        attributes: i16,
    ) -> bool {
        let key = (identity.clone(), id);
        let (epoch, next, _) = *self.producers.entry(key.clone()).or_default();
        let mut spec = Spec { attributes, ..crate::common::from_producer(id, epoch, next, count) };
        self.stamp(&mut spec);
        let appended = self.append_spec(identity, spec);
        if appended {
            self.producers.entry(key).and_modify(|known| known.1 += count as i32);
        }
        appended
    }

    /// Ends a producer's transaction; the next one has a new epoch, as in KIP-890.
    pub fn end_transaction(&mut self, identity: &LogIdentity, id: i64, commit: bool) -> bool {
        let key = (identity.clone(), id);
        let (epoch, _, open) = *self.producers.entry(key.clone()).or_default();
        if !open {
            return false;
        }
        let spec = crate::common::marker(id, epoch + 1, i16::from(commit), 3);
        let appended = self.append_spec(identity, spec);
        if appended {
            self.producers.insert(key, (epoch + 1, 0, false));
        }
        appended
    }

    fn append_spec(&mut self, identity: &LogIdentity, spec: Spec) -> bool {
        let Some(log) = self.logs.get_mut(identity) else { return false };
        if log.failure().is_some() {
            return false;
        }
        let placed = spec.placed(log.log_end().0, self.epoch);
        let last = crate::producers::last_offset(&placed);
        let batch = StoredBatch { base: log.log_end().0, last, hash: hash(&placed) };
        let model = self.model.log_mut(identity);
        model.batches.push(batch);
        self.record_relaxed();
        let origin = if spec.marker.is_some() { Origin::Coordinator } else { Origin::Client };
        let log = self.logs.get_mut(identity).expect("it was there");
        let appended = log.append_as_leader(
            vec![spec.valid()],
            LeaderEpoch(self.epoch),
            self.now_ms,
            AppendOptions { origin, ..AppendOptions::default() },
        );
        match appended {
            Ok(appended) => {
                assert_eq!((appended.first.0, appended.last.0), (batch.base, batch.last));
                true
            }
            Err(error) => self.check::<(), AppendError>(Err(error)),
        }
    }

    /// Syncs the named logs in one group commit, and runs `meanwhile` while that sync is in flight. The sync does not
    /// cover appends made by `meanwhile`.
    pub fn sync(&mut self, names: &[LogIdentity], meanwhile: impl FnOnce(&mut Self)) -> bool {
        let mut plans: Vec<(LogIdentity, SyncPlan)> = Vec::new();
        for identity in names {
            let plan = self.logs.get_mut(identity).and_then(Log::begin_sync);
            plans.extend(plan.map(|plan| (identity.clone(), plan)));
        }
        if plans.is_empty() {
            return true;
        }
        let task = self.log_dir().commit_task(plans.iter().map(|(_, plan)| plan));
        meanwhile(self);
        let disk = self.disk.clone();
        let result = headwater_log::Disk::run(&disk, &task);
        let mut succeeded = true;
        for (identity, plan) in plans {
            let Some(log) = self.logs.get_mut(&identity) else { continue };
            let completed = log.complete_sync(plan, result.clone());
            succeeded &= self.check(completed);
        }
        self.acknowledge();
        succeeded
    }

    pub fn sync_all(&mut self) -> bool {
        let names = self.names();
        self.sync(&names, |_| {})
    }

    /// Treats each log's records up to its durable end as acknowledged, so that the model requires them to survive a
    /// crash.
    pub fn acknowledge(&mut self) {
        let mut more = false;
        for (identity, log) in &self.logs {
            let model = self.model.log_mut(identity);
            if log.durable_end().0 > model.durable {
                model.durable = log.durable_end().0;
                model.or_empty_at.clear();
                more = true;
            }
        }
        if more {
            self.record_guaranteed();
        }
    }

    /// Runs up to `most` pending background tasks.
    pub fn run_submitted(&mut self, most: usize) {
        for _ in 0..most {
            let Some(done) = self.disk.run_submitted() else { break };
            self.check(done.result);
        }
        self.acknowledge();
    }

    pub fn roll(&mut self, identity: &LogIdentity) {
        let now_ms = self.now_ms;
        let Some(log) = self.logs.get_mut(identity) else { return };
        let rolled = log.roll(now_ms);
        self.check(rolled);
        self.acknowledge();
    }

    /// Applies size-based retention, using the log's durable end as the high watermark.
    pub fn retain(&mut self, identity: &LogIdentity, bytes: u64) {
        let Some(log) = self.logs.get_mut(identity) else { return };
        let config = LogConfig { retention_bytes: Some(bytes), ..(*self.config).clone() };
        let high_watermark = log.durable_end();
        let model = self.model.log_mut(identity);
        model.start_max = model.start_max.max(high_watermark.0);
        self.record_relaxed();
        let now_ms = self.now_ms;
        let log = self.logs.get_mut(identity).expect("it was there");
        log.set_config(Arc::new(config));
        let outcome = log.apply_retention(now_ms, high_watermark);
        log.set_config(Arc::clone(&self.config));
        let start = log.log_start().0;
        if self.check(outcome) {
            self.model.log_mut(identity).start_max = start;
        }
        self.record_guaranteed();
        self.acknowledge();
    }

    /// Runs at most `steps` steps of a log's compaction.
    pub fn compact(&mut self, identity: &LogIdentity, steps: usize) {
        // Checkpoint the log start offsets first. Otherwise deleted records could reappear after a crash, and the model
        // could not check them.
        if !self.checkpoint() {
            return;
        }
        let Some(log) = self.logs.get_mut(identity) else { return };
        let config = LogConfig {
            cleanup_compact: true,
            // Keep transaction markers forever, because the test derives the expected producer state from the batches.
            delete_retention_ms: i64::MAX as u64,
            ..(*self.config).clone()
        };
        log.set_config(Arc::new(config));
        let begun = log.begin_cleaning(log.durable_end(), self.now_ms);
        if let Ok(Some(mut cleaning)) = begun {
            let mut map = KeyMap::new(0, 0.9, [1, 2]);
            for _ in 0..steps {
                match cleaning.step(&mut map, 1, self.now_ms) {
                    Ok(CleaningStep::More { .. }) => {}
                    Ok(CleaningStep::Ready { .. })
                        if self.swap_cleaned(identity, &mut cleaning, &mut map) => {}
                    Ok(CleaningStep::Ready { .. }) => break,
                    Err(error) => {
                        self.check::<(), _>(Err(error));
                        break;
                    }
                }
            }
        } else {
            self.check(begun);
        }
        if let Some(log) = self.logs.get_mut(identity) {
            log.set_config(Arc::clone(&self.config));
        }
        self.acknowledge();
    }

    /// Swaps the compacted segments into a log. After a crash during the swap, the model accepts either the old or the
    /// new batches. Returns whether there is more to do.
    fn swap_cleaned(
        &mut self,
        identity: &LogIdentity,
        cleaning: &mut Cleaning,
        map: &mut KeyMap,
    ) -> bool {
        self.record_relaxed();
        let now_ms = self.now_ms;
        let log = self.logs.get_mut(identity).expect("it was there");
        let mut taken = log.take_cleaned(cleaning, now_ms);
        // Swapping in the compacted segment needs two more rounds. In each, `step` runs the fsyncs and `take_cleaned`
        // continues the swap.
        for _ in 0..2 {
            if matches!(taken, Ok(Taken::More)) {
                cleaning.step(map, 1, now_ms).expect("the log is told of failures");
                taken = log.take_cleaned(cleaning, now_ms);
            }
        }
        let goes_on = matches!(taken, Ok(Taken::More));
        if !self.check(taken) {
            self.handle_swap_failure(identity);
            return false;
        }
        let batches = recover::batches(&self.logs[identity]).expect("it can be read");
        if let Some(mark) = self.marks.last_mut() {
            mark.model.log_mut(identity).or_batches = Some(batches.clone());
        }
        self.model.log_mut(identity).batches = batches;
        self.record_guaranteed();
        goes_on
    }

    /// Updates the model after an fsync failed while compacted segments were swapped in, which takes the log offline.
    /// Recovery may find either the old batches, or those that result if all writes reached the disk.
    fn handle_swap_failure(&mut self, identity: &LogIdentity) {
        let all_kept = self.disk.crash(|_| Fate::Kept);
        let opened = recover::open(&all_kept, std::slice::from_ref(identity), &self.config, 0xac);
        if let Ok(mut opened) = opened
            && let Some(taken) = opened.found.logs.remove(identity)
        {
            self.model.log_mut(identity).or_batches = Some(taken.batches);
        }
    }

    pub fn delete_records(&mut self, identity: &LogIdentity) {
        let Some(log) = self.logs.get_mut(identity) else { return };
        let (start, end) = (log.log_start().0, log.durable_end());
        if end.0 <= start {
            return;
        }
        let before = start + 1 + self.random.below((end.0 - start) as usize) as i64;
        let model = self.model.log_mut(identity);
        model.start_max = before;
        self.record_relaxed();
        let log = self.logs.get_mut(identity).expect("it was there");
        log.delete_records(Offset(before), end).expect("it is within the log");
    }

    /// Truncates the log to offset `to` as a follower would, and lowers the recovery point immediately.
    pub fn truncate(&mut self, identity: &LogIdentity, to: i64) {
        let Some(log) = self.logs.get(identity) else { return };
        if log.failure().is_some() || to >= log.log_end().0 {
            return;
        }
        let start = log.log_start().0;
        let model = self.model.log_mut(identity);
        // Truncation removes whole batches, so the model also drops the batch that contains offset `to`.
        let cut = model.batches.partition_point(|batch| batch.last < to);
        let end = model.batches.get(cut).map_or(to, |batch| batch.base.min(to));
        let mut kept = model.batches.clone();
        kept.truncate(cut);
        model.durable = model.durable.min(end);
        if end <= start {
            // The truncation removes the batch with the log's first record, so the log becomes empty.
            model.or_empty_at.push((model.start_min, model.start_max));
        }
        if end < start {
            // Truncating below the log start offset also erases the logically deleted records, newest first. So stop
            // expecting them to be on disk.
            model.durable = model.durable.min(model.start_min);
        }
        self.record_relaxed();
        let now_ms = self.now_ms;
        let log = self.logs.get_mut(identity).expect("it was there");
        let truncated = log.truncate_to(EndOffset(to), now_ms);
        if !self.check(truncated) {
            return;
        }
        let end = self.logs[identity].log_end().0;
        let model = self.model.log_mut(identity);
        model.batches = kept;
        model.durable = end;
        self.record_guaranteed();
        self.checkpoint();
        self.model.log_mut(identity).or_empty_at.clear();
        self.record_guaranteed();
        self.relearn_producers();
    }

    pub fn truncate_fully(&mut self, identity: &LogIdentity, start: i64) {
        let Some(log) = self.logs.get(identity) else { return };
        if log.failure().is_some() {
            return;
        }
        let now_ms = self.now_ms;
        let model = self.model.log_mut(identity);
        // After a crash during the truncation, the log may be empty at either its old start offset or the new one.
        model.or_empty_at.push((model.start_min, model.start_max));
        model.or_empty_at.push((start, start));
        model.durable = model.start_min.min(start);
        self.record_relaxed();
        let log = self.logs.get_mut(identity).expect("it was there");
        let truncated = log.truncate_fully_and_start_at(Offset(start), now_ms);
        if !self.check(truncated) {
            return;
        }
        let log = &self.logs[identity];
        assert_eq!((log.log_start().0, log.log_end().0), (start, start));
        let model = self.model.log_mut(identity);
        model.batches.clear();
        (model.durable, model.start_min) = (start.min(model.start_min), start.min(model.start_min));
        model.start_max = start.max(model.start_max);
        self.record_guaranteed();
        self.checkpoint();
        let model = self.model.log_mut(identity);
        model.or_empty_at.clear();
        (model.durable, model.start_min, model.start_max) = (start, start, start);
        self.record_guaranteed();
        self.relearn_producers();
    }

    fn checkpoint_of(log: &Log) -> (LogIdentity, PartitionCheckpoint) {
        let checkpoint = PartitionCheckpoint {
            recovery_point: log.recovery_point(),
            log_start: log.log_start(),
            high_watermark: log.durable_end(),
            cleaned_to: log.cleaned_to(),
        };
        (log.identity().clone(), checkpoint)
    }

    /// Writes the checkpoints, which makes every log start offset durable.
    pub fn checkpoint(&mut self) -> bool {
        let logs: Vec<_> = self.logs.values().map(Self::checkpoint_of).collect();
        let written = self.log_dir().write_checkpoints(&logs);
        if !self.check(written) {
            return false;
        }
        self.guarantee_log_starts();
        true
    }

    fn guarantee_log_starts(&mut self) {
        for (identity, log) in &self.logs {
            let model = self.model.log_mut(identity);
            model.start_min = model.start_min.max(log.log_start().0);
        }
        self.record_guaranteed();
    }

    /// Shuts down cleanly.
    pub fn stop(&mut self) {
        let closed: Result<Vec<_>, _> = self.logs.values_mut().map(Log::close_clean).collect();
        if !self.check(closed) {
            return;
        }
        self.acknowledge();
        let logs: Vec<_> = self.logs.values().map(Self::checkpoint_of).collect();
        self.allow_clean_stop();
        let closed = self.log_dir().close_clean(&logs, 7);
        if self.check(closed) {
            // After a clean shutdown, every record must survive, whatever durable end the log has reported.
            for (identity, log) in &self.logs {
                self.model.log_mut(identity).durable = log.log_end().0;
            }
            self.guarantee_log_starts();
            self.kill();
        }
    }

    /// Tells the model that, from now on, the next startup may legitimately find a clean shutdown.
    pub fn allow_clean_stop(&mut self) {
        self.model.is_running = false;
        self.record_relaxed();
    }

    /// Deletes the topic. Its log is not opened again.
    pub fn delete(&mut self, identity: &LogIdentity) {
        self.model.logs.remove(identity);
        self.record_relaxed();
        self.uniques += 1;
        let unique = Uuid([0xd0 | self.uniques; 16]);
        self.log_dir().will_delete(identity.topic_id, identity.partition);
        self.logs.remove(identity);
        let deleted = self.log_dir().delete_log(identity, unique);
        if self.check(deleted) {
            self.model.deleted.insert(identity.clone());
        }
        self.record_guaranteed();
    }

    /// Creates the log `by` under the same name as `identity`, without deleting the old log. The old directory must
    /// survive as a stray directory.
    pub fn replace(&mut self, identity: &LogIdentity, by: &LogIdentity) {
        self.sync_all();
        self.logs.remove(identity);
        self.model.logs.remove(identity);
        self.model.strays.insert(identity.clone());
        self.record_guaranteed();
        self.create(by);
    }

    /// Removes the files that are marked for deletion.
    pub fn remove_deleted(&mut self) {
        let removed = self.log_dir().remove_deleted();
        self.check(removed);
    }
}
