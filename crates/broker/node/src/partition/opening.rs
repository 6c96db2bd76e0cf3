//! Opens logs. A log that has files is opened by a task, without the partition's lock.
//!
//! After a crash, opening a log scans it from its recovery point, which may take seconds. Requests for that log are
//! parked until it is open, while the workers serve other requests. A log without files is opened inline by its first
//! request, because there is nothing to read.

use super::lifecycle::role_of;
use super::phase::{OpenLog, Phase};
use super::{LOG_DIR_FAILED, Partition, PartitionError, State};
use crate::events::{NodeEvent, Replica};
use crate::outbox::{Outbox, Pool};
use crate::settings::log_config;
use crate::shell::Timer;
use headwater_log::internal::BatchMemory;
use headwater_log::{DiskError, Log, LogConfig, LogIdentity, OpenError};
use headwater_metadata::config::TopicConfig;
use headwater_types::{Now, Ticket};
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl Partition {
    /// Queues a task that opens the log if it has files, and does not wait for it.
    pub(crate) fn open_in_background(self: &Arc<Self>, now: Now, out: &mut Outbox) {
        self.begin_opening(&mut self.state.lock(), now, out);
    }

    /// Whether a task has to open the log before a request can use it. Takes no lock.
    pub fn needs_opening(&self) -> bool {
        self.hints.needs_opening.load(Ordering::Acquire)
    }

    /// Whether a task is opening the log.
    pub(crate) fn is_being_opened(&self) -> bool {
        matches!(self.state.lock().phase, Phase::Opening)
    }

    /// Starts a task that opens the log, if one is needed. Returns `true` if the caller must wait; `ticket` is then
    /// woken when the task ends.
    pub(crate) fn wait_for_open(
        self: &Arc<Self>,
        ticket: Ticket,
        now: Now,
        out: &mut Outbox,
    ) -> bool {
        let mut state = self.state.lock();
        // If another broker leads, do not wait for the log to open, so that the client is redirected at once.
        if !state.phase.needs_opening() || state.followed_leader(self.me).is_some() {
            return false;
        }
        self.begin_opening(&mut state, now, out);
        state.waiters.add_opener(ticket);
        true
    }

    /// Schedules a task that opens the log, if the log is closed and has files on disk.
    pub(super) fn begin_opening(self: &Arc<Self>, state: &mut State, now: Now, out: &mut Outbox) {
        if matches!(state.phase, Phase::Closed { has_files: true }) {
            self.transition_to(&mut state.phase, Phase::Opening);
            let partition = Arc::clone(self);
            let task = Box::new(move |out: &mut Outbox| partition.open_files(now, out));
            out.run_task(Pool::Open, task);
        }
    }

    /// Opens the log on this thread, however long it takes. Does nothing unless the log is closed.
    pub(crate) fn open_blocking(self: &Arc<Self>, now: Now, out: &mut Outbox) {
        {
            let mut state = self.state.lock();
            if !matches!(state.phase, Phase::Closed { .. }) {
                return;
            }
            self.transition_to(&mut state.phase, Phase::Opening);
        }
        self.open_files(now, out);
    }

    /// Opens the log of a partition in the phase [`Phase::Opening`].
    fn open_files(self: &Arc<Self>, now: Now, out: &mut Outbox) {
        let _ended = OpenGuard(self);
        let config = Arc::clone(&self.state.lock().config);
        let dir = self.log_dir();
        let opened = dir.storage().open_log(self.identity(), self.log_config(&config), now.wall_ms);
        let mut state = self.state.lock();
        if let Phase::Deleted { files_in_use } = &mut state.phase {
            *files_in_use = false;
            self.remove_files(&state.config, out);
            return;
        }
        let next = match opened {
            _ if dir.has_failed() => Phase::offline(LOG_DIR_FAILED),
            Ok(mut log) => {
                if state.config != config {
                    log.set_config(self.log_config(&state.config));
                }
                self.serve(log, &state)
            }
            // The disk is too full to recover the log. Leave the log closed, so that the next request tries to open it
            // again.
            Err(OpenError::Disk(error)) if error.is_full() => {
                self.broker.events.record_full(&error, dir.path(), now);
                Phase::Closed { has_files: true }
            }
            Err(error) => {
                state.repair.is_unusable = matches!(error, OpenError::Damaged { .. });
                self.unusable(&state, &error)
            }
        };
        self.transition_to(&mut state.phase, next);
        state.waiters.wake_openers(out);
        // If this broker follows, start fetching now that the log is open. If opening failed, the fetcher retries at
        // the next tick.
        if let (Phase::Serving(_), Some(leader)) = (&state.phase, state.followed_leader(self.me)) {
            out.schedule(Timer::Replication(leader), None);
        }
    }

    /// Opens the log at once if it is new and has no files on disk. The caller holds the partition's lock.
    pub(super) fn open_if_new(&self, state: &mut State, now: Now) -> Result<(), PartitionError> {
        if !matches!(state.phase, Phase::Closed { has_files: false }) {
            return Ok(());
        }
        let (dir, config) = (self.log_dir.load(), self.log_config(&state.config));
        match dir.storage().open_log(self.identity(), config, now.wall_ms) {
            Ok(log) => {
                let next = self.serve(log, state);
                self.transition_to(&mut state.phase, next);
                Ok(())
            }
            Err(error) => {
                match &error {
                    // A full disk does not make the partition unusable: the next request retries. Opening may need a
                    // little space, to move away the files of an earlier topic with this name.
                    OpenError::Disk(error) if error.is_full() => {
                        self.broker.events.record_full(error, dir.path(), now);
                    }
                    _ => {
                        let next = self.unusable(state, &error);
                        self.transition_to(&mut state.phase, next);
                    }
                }
                Err(error.into())
            }
        }
    }

    fn serve(&self, mut log: Log, state: &State) -> Phase {
        log.set_has_other_replicas(state.image.replicas.len() > 1);
        self.report_damage(&log);
        if let Some(recovered) = log.recovered() {
            self.broker
                .events
                .record(NodeEvent::LogRecovered { replica: self.replica(), recovered });
        }
        let known = self.log_dir.load().storage().high_watermark(log.identity());
        let role = role_of(self, &state.image, &state.config, state.durability(), &mut log, known);
        let mut serving = Box::new(OpenLog::new(log, role));
        self.resume_tier(&mut serving, &state.config);
        Phase::Serving(serving)
    }

    fn unusable(&self, state: &State, error: &OpenError) -> Phase {
        if let OpenError::Disk(error) = error {
            self.handle_disk_error(&state.image, error);
        }
        self.unusable_because(error.to_string())
    }

    pub(super) fn unusable_because(&self, problem: String) -> Phase {
        self.broker
            .events
            .record(NodeEvent::LogUnusable { replica: self.replica(), problem: problem.clone() });
        Phase::offline(&problem)
    }

    pub(crate) fn replica(&self) -> Replica {
        self.replica_in(&self.log_dir.load())
    }

    pub(super) fn log_config(&self, config: &TopicConfig) -> Arc<LogConfig> {
        let expiration_ms = self.producer_id_expiration_ms.load(Ordering::Relaxed);
        Arc::new(log_config(config, expiration_ms, self.batch_memory().clone()))
    }

    /// The source of memory for decompressing this partition's batches.
    pub(crate) fn batch_memory(&self) -> &BatchMemory {
        &self.broker.batch_memory
    }

    pub(crate) fn identity(&self) -> LogIdentity {
        LogIdentity {
            topic: self.name.to_string(),
            topic_id: self.id.topic,
            partition: self.id.partition,
        }
    }

    /// The total size of the segment files in the partition's directory, for a log that is not open.
    pub(super) fn bytes_in_files(&self) -> Result<u64, DiskError> {
        let held_in = self.log_dir.load();
        let dir = held_in.path().join(self.identity().dir_name());
        match held_in.disk().list(&dir) {
            Ok(entries) => {
                let logs = entries.iter().filter(|entry| entry.name.ends_with(".log"));
                Ok(logs.map(|entry| entry.length).sum())
            }
            Err(error) if error.is_not_found() => Ok(0),
            Err(error) => Err(error),
        }
    }
}

/// Takes a partition out of service if the task that opens its log panics, so that no request waits for
/// that task for ever.
pub(super) struct OpenGuard<'a>(pub &'a Partition);

impl Drop for OpenGuard<'_> {
    fn drop(&mut self) {
        // Change the phase only after a panic. After a normal return, another task may already be opening the log.
        if !std::thread::panicking() {
            return;
        }
        let phase = &mut self.0.state.lock().phase;
        if matches!(phase, Phase::Opening) {
            self.0.transition_to(phase, Phase::offline("opening its log has failed by a bug"));
        }
    }
}
