//! A partition's lifecycle: changes of leadership and configuration, retention, deletion, failure and the clean stop.

use super::leading::{isr_metadata_of, update_leader};
use super::mirror::cutting::due_cut;
use super::mirror::mirroring::MirrorLeaderState;
use super::phase::{LongTask, Phase};
use super::{MaintenanceAction, Metadata, Partition, PartitionError, State};
use crate::events::NodeEvent;
use crate::outbox::{JobOutcome, Outbox};
use crate::replication::replica_session::Urgency;
use crate::storage::log_dir::BrokerLogDir;
use headwater_log::{
    ChangeError, DiskError, LeadError, Log, LogDirError, LogIdentity, PartitionCheckpoint, SyncPlan,
};
use headwater_metadata::config::{Mirroring, TopicConfig};
use headwater_metadata::image::PartitionImage;
use headwater_replication::{Durability, LeaderStart, Role};
use headwater_types::{BrokerId, EndOffset, Now, Uuid};
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// The lock timeout for the remaining partitions of a metadata update, once the wait for one partition's lock has timed
/// out.
pub(super) const LOCK_TIMEOUT_MIN: Duration = Duration::from_millis(1);

/// A step in closing a partition's log at a clean shutdown, whose writes are not synced yet.
pub(crate) struct PendingClose {
    /// The sync that makes the writes of `step` durable.
    pub plan: Option<SyncPlan>,
    step: CloseStep,
}

/// The two steps of closing a log at a clean shutdown. In each step, one sync covers many logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CloseStep {
    /// Writes the indexes, which must be durable before the producer snapshots.
    Indexes,
    /// Writes all files other than the indexes, including the producer snapshots.
    Rest,
}

/// The result of [`Partition::tick`].
pub(crate) struct TickOutcome {
    /// The work that is due.
    pub maintenance: Option<MaintenanceAction>,
    /// Whether the topic may commit records without an fsync, and so must be listed on disk. See
    /// [`crate::storage::unsynced`].
    pub is_unsynced: bool,
}

/// The node's state that a partition needs at a tick.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TickContext {
    /// Whether the topic is on the list of topics that may commit records without an fsync: see
    /// [`crate::storage::unsynced`].
    pub is_listed: bool,
    /// Whether the metadata has this broker's current registration. Until it does, the metadata may be stale and have
    /// an older leader epoch than the log.
    pub is_registered: bool,
}

impl Partition {
    /// Whether the partition is in `log_dir`. It may have moved since that log directory listed it.
    pub(crate) fn is_in_log_dir(&self, log_dir: &BrokerLogDir) -> bool {
        std::ptr::eq(Arc::as_ptr(&self.log_dir.load()), log_dir)
    }

    /// Applies new leadership or configuration. If the partition's lock cannot be taken within `lock_timeout`, a later
    /// tick applies the change instead. `lock_timeout` is then lowered to the minimum, so that further busy partitions
    /// do not delay the remaining updates.
    pub(crate) fn update(
        self: &Arc<Self>,
        image: &PartitionImage,
        next_leader: Option<BrokerId>,
        config: Arc<TopicConfig>,
        lock_timeout: &mut Duration,
        out: &mut Outbox,
    ) {
        self.idleness.record_use();
        let mut deferred = self.deferred.lock();
        match self.state.try_lock_for(*lock_timeout) {
            Some(mut state) => {
                *deferred = None;
                state.transfer.next_leader = next_leader;
                self.apply(&mut state, image, config, out);
            }
            None => {
                *lock_timeout = LOCK_TIMEOUT_MIN;
                *deferred = Some(Box::new(Metadata { image: image.clone(), next_leader, config }));
            }
        }
    }

    pub(super) fn apply(
        self: &Arc<Self>,
        state: &mut State,
        new_image: &PartitionImage,
        new_config: Arc<TopicConfig>,
        out: &mut Outbox,
    ) {
        if !new_config.cleanup_policy.compact {
            state.cancel_compaction();
        }
        if new_config.max_decompressed_message_bytes > state.config.max_decompressed_message_bytes {
            state.compaction.retry();
        }
        state.update_discard_reason(new_image, self.me);
        let durability = state.listing.durability(new_image, &new_config);
        if durability != state.durability() {
            state.waiters.followers.notify(Urgency::Now, out);
        }
        let State { phase, image, config, waiters, .. } = &mut *state;
        if let Phase::Serving(serving) = phase {
            serving.log.set_config(self.log_config(&new_config));
            serving.log.set_has_other_replicas(new_image.replicas.len() > 1);
            let before = serving.high_watermark();
            if update_leader(&mut serving.role, self.me, new_image, &new_config, durability) {
                if image.isr != new_image.isr {
                    waiters.isr_changed(out);
                }
            } else {
                let role =
                    role_of(self, new_image, &new_config, durability, &mut serving.log, before);
                serving.set_role(role);
                waiters.wake_all(out);
            }
            if serving.role.leader().is_none() {
                serving.mirrored = MirrorLeaderState::default();
            }
            if self.update_tier(serving, &new_config) {
                waiters.tier_changed(out);
            }
            let after = serving.high_watermark();
            if after > before {
                waiters.high_watermark_moved(after, out);
            }
            // Queue a sync, because the durability may just have changed to `Fsync`, and the latest records would
            // otherwise never be committed.
            if durability == Durability::Fsync {
                self.queue_sync_if_dirty(serving);
            }
        }
        self.hints.set_config(&new_config);
        if new_config.tier.is_some()
            && new_image.leader == Some(self.me)
            && (image.leader_epoch != new_image.leader_epoch || *config != new_config)
        {
            self.broker.tier_slot.wake_uploader(self.id);
        }
        *image = new_image.clone();
        *config = new_config;
        self.update_pause(state, out);
        self.watch_transfer(state, out);
    }

    /// Counts one periodic tick. Returns whether the partition is idle, so that this tick can skip it.
    pub(crate) fn is_idle_at_tick(&self) -> bool {
        self.idleness.count_tick()
    }

    /// Requests a sync if `flush.messages` or `flush.ms` require one. Also checks whether the log has a higher leader
    /// epoch than the metadata.
    pub(crate) fn tick(
        self: &Arc<Self>,
        tick: TickContext,
        now: Now,
        out: &mut Outbox,
    ) -> TickOutcome {
        let TickContext { is_listed, is_registered } = tick;
        let busy = TickOutcome { maintenance: None, is_unsynced: is_listed };
        let Some(mut deferred) = self.deferred.try_lock() else { return busy };
        let Some(mut state) = self.state.try_lock() else { return busy };
        if let Some(Metadata { image, next_leader, config }) = deferred.take().map(|boxed| *boxed) {
            state.transfer.next_leader = next_leader;
            self.apply(&mut state, &image, config, out);
            self.notify_fetcher();
        }
        drop(deferred);
        // Let the waiting DeleteRecords requests check again, because a replica that they wait for may have died.
        state.waiters.wake_deleters(out);
        state.waiters.consumers.prune();
        if self.log_dir.load().has_failed() {
            self.notify_fetcher();
        }
        if let Phase::Serving(serving) = &mut state.phase {
            self.update_fullness(serving, now);
            if serving.log.sync_due(now.wall_ms) {
                self.mark_dirty(serving);
            }
        }
        self.count_producer_ids(&state);
        self.watch_transfer(&mut state, out);
        if is_registered {
            self.check_latest_epoch(&mut state, out);
            // Ignore the error. The append inside `finish_stop` reports a full or failed disk, and the next tick
            // retries.
            let _ = self.finish_stop(&mut state, now, out);
        }
        let is_unsynced = self.update_listing(&mut state, is_listed, out);
        let action = self.due_maintenance(&state);
        if action.is_some() {
            self.idleness.record_use();
        }
        TickOutcome { maintenance: action, is_unsynced }
    }

    /// Checks whether the log has a higher leader epoch than the metadata, because such a log can neither lead nor
    /// follow. Call this only with current metadata.
    fn check_latest_epoch(self: &Arc<Self>, state: &mut State, out: &mut Outbox) {
        let Phase::Serving(serving) = &mut state.phase else { return };
        let needs_role = serving.log.forget_empty_epoch_above(state.image.leader_epoch);
        serving.log.check_latest_epoch(state.image.leader_epoch);
        self.report_damage(&serving.log);
        if needs_role {
            let (image, config) = (state.image.clone(), Arc::clone(&state.config));
            self.apply(state, &image, config, out);
            self.notify_fetcher();
        }
    }

    /// Removes segments that exceed the retention time or size, or whose records were deleted. May block on the disk,
    /// because it first opens the log if that has files. If another task is opening the log, retention is skipped until
    /// the next call.
    pub(crate) fn apply_retention(
        self: &Arc<Self>,
        now: Now,
        out: &mut Outbox,
    ) -> Result<(), PartitionError> {
        if self.needs_opening() {
            self.open_blocking(now, out);
        }
        let is_clock_trusted = self.broker.clock.is_trusted();
        if let Phase::Serving(serving) = &mut self.state.lock().phase {
            let high_watermark = serving.high_watermark();
            if is_clock_trusted {
                serving.log.lower_future_arrivals(now.wall_ms);
            }
            serving.log.store_arrivals(now.wall_ms);
            let idle_ms = serving.log.config().producer_id_expiration_ms;
            let expiry_ms = self.broker.clock.expiry_ms(now, idle_ms);
            serving.log.tidy_up_and_expire_by(now.wall_ms, expiry_ms, high_watermark)?;
        }
        let (mut count, mut bytes) = (0, 0);
        let outcome = loop {
            match self.remove_oldest_segment(now) {
                Ok(Some(segment_bytes)) => {
                    count += 1;
                    bytes += segment_bytes;
                }
                Ok(None) => break Ok(()),
                Err(error) => break Err(error.into()),
            }
        };
        if count > 0 {
            self.broker.events.record(NodeEvent::SegmentsRemoved {
                replica: self.replica(),
                count,
                bytes,
            });
            let mut state = self.state.lock();
            // The followers delete by age only what the leader has deleted, and those of an idle partition do not ask.
            state.waiters.followers.notify(Urgency::Later, out);
            let is_follower = state.followed_leader(self.me).is_some();
            drop(state);
            if is_follower {
                self.report_start(out);
            }
        }
        outcome
    }

    /// Removes the first segment if it is due for removal, and returns its size. The syncs run without the lock.
    fn remove_oldest_segment(&self, now: Now) -> Result<Option<u64>, ChangeError> {
        let log_dir = self.log_dir();
        let removal = {
            let state = &mut *self.state.lock();
            // Remove nothing while a compaction runs, because a removal would invalidate it.
            let is_compacted = matches!(state.task, Some(LongTask::Compaction(_)));
            let Phase::Serving(serving) = &mut state.phase else { return Ok(None) };
            let high_watermark = serving.high_watermark();
            let retention_ms = serving.log.config().retention_ms.unwrap_or(0);
            let expiry_ms = self.broker.clock.expiry_ms(now, retention_ms);
            match serving.role {
                _ if is_compacted => None,
                Role::Leader(_) => serving.log.begin_removal(expiry_ms, high_watermark)?,
                _ => serving.log.begin_follower_removal(expiry_ms, high_watermark)?,
            }
        };
        let Some(removal) = removal else { return Ok(None) };
        let synced = removal.sync();
        if let Err(error) = synced.as_ref()
            && error.is_sync_failure()
        {
            // Fail the whole log directory, because the failed sync may also have lost the directory entries of files
            // that other threads wrote.
            log_dir.mark_failed(error);
        }
        match &mut self.state.lock().phase {
            Phase::Serving(serving) => serving.log.end_removal(&removal, synced, now.wall_ms),
            // Ignore a "not found" error, because the partition's directory may have been removed during the sync.
            _ => match synced {
                Err(error) if !error.is_not_found() => Err(ChangeError::Offline(error)),
                _ => Ok(None),
            },
        }
    }

    /// Takes the partition offline, because its log directory has failed and no more writes will become durable.
    pub(crate) fn fail(&self, log_dir: &BrokerLogDir, failure: &DiskError, out: &mut Outbox) {
        let mut state = self.state.lock();
        if !self.is_in_log_dir(log_dir) {
            return;
        }
        if matches!(state.phase, Phase::Serving(_)) {
            self.take_offline(&mut state, &failure.to_string(), out);
        }
    }

    /// Handles a disk error in opening or reading the log. If another replica can take over, the log directory goes
    /// offline, as in Apache Kafka, so that this broker stops leading a partition that it cannot serve.
    pub(super) fn handle_disk_error(&self, image: &PartitionImage, error: &DiskError) {
        let has_successor = image.isr.iter().chain(&image.elr).any(|other| *other != self.me);
        if has_successor && !error.is_full() && !error.is_not_found() {
            self.log_dir.load().mark_failed(error);
        }
    }

    /// Takes the partition offline until the broker restarts.
    pub(super) fn take_offline(&self, state: &mut State, reason: &str, out: &mut Outbox) {
        self.transition_to(&mut state.phase, Phase::offline(reason));
        state.task = None;
        state.waiters.wake_all(out);
        self.notify_fetcher();
    }

    /// Handles the topic's deletion: wakes the waiting requests, and removes the files once no sync or opening uses
    /// them.
    pub(crate) fn delete(self: &Arc<Self>, out: &mut Outbox) {
        let _no_move_ends = self.move_end.lock();
        let mut state = self.state.lock();
        let files_in_use = match &state.phase {
            Phase::Opening => true,
            Phase::Serving(serving) => serving.sync.is_in_flight(),
            Phase::Closed { .. } | Phase::Offline(_) | Phase::Deleted { .. } => false,
        };
        self.transition_to(&mut state.phase, Phase::Deleted { files_in_use });
        state.task = None;
        state.waiters.wake_all(out);
        if !is_copy(&state.config) {
            self.log_dir.load().storage().will_delete(self.id.topic, self.id.partition);
        }
        if !files_in_use {
            self.remove_files(&state.config, out);
        }
    }

    /// Whether this replica was deleted from the broker, e.g. with its topic.
    pub(crate) fn is_deleted(&self) -> bool {
        matches!(self.state.lock().phase, Phase::Deleted { .. })
    }

    /// Queues a job that removes the files of a deleted partition. A mirrored partition's directory is kept as a stray
    /// instead: such a partition is deleted only to be copied again, and may have records that the source cluster has
    /// lost.
    pub(super) fn remove_files(&self, config: &TopicConfig, out: &mut Outbox) {
        if is_copy(config) {
            self.remove_from(
                self.log_dir(),
                |log_dir, log| log_dir.storage().keep_as_stray(log),
                out,
            );
        } else {
            self.remove_from(self.log_dir(), BrokerLogDir::delete_log, out);
        }
    }

    /// Queues a job that renames a duplicate of this log to a stray directory. An unfinished move left the duplicate in
    /// `log_dir`.
    pub(crate) fn set_aside(&self, log_dir: Arc<BrokerLogDir>, unique: Uuid, out: &mut Outbox) {
        self.remove_from(
            log_dir,
            move |log_dir, log| log_dir.storage().set_aside(log, unique),
            out,
        );
    }

    /// Queues a job that runs `remove`. No request waits for the job, so it reports a failure as an event.
    fn remove_from(
        &self,
        log_dir: Arc<BrokerLogDir>,
        remove: impl FnOnce(&BrokerLogDir, &LogIdentity) -> Result<(), LogDirError> + Send + 'static,
        out: &mut Outbox,
    ) {
        let (log, events) = (self.identity(), Arc::clone(&self.broker.events));
        let replica = self.replica_in(&log_dir);
        let job = Box::new(move || -> JobOutcome {
            if let Err(error) = remove(&log_dir, &log) {
                events.record(NodeEvent::RemovalFailed { replica, problem: error.to_string() });
            }
            Box::new(())
        });
        out.run_job(job, None);
    }

    /// The partition's entry in a log directory's checkpoint. `None` if the log is not open, so that the old entry
    /// stays, or if the partition is in another log directory.
    pub(crate) fn checkpoint(
        &self,
        log_dir: &BrokerLogDir,
    ) -> Option<(LogIdentity, PartitionCheckpoint)> {
        let Phase::Serving(serving) = &self.state.lock().phase else { return None };
        let checkpoint = PartitionCheckpoint {
            recovery_point: serving.log.recovery_point(),
            log_start: serving.log.log_start(),
            high_watermark: serving.high_watermark(),
            cleaned_to: serving.log.cleaned_to(),
        };
        self.is_in_log_dir(log_dir).then(|| (self.identity(), checkpoint))
    }

    /// Begins one step of a clean shutdown by writing the log's state. Call [`end_close`](Self::end_close) once all
    /// partitions have been synced. Returns `None` if the log is not open or the step has no work, and an error if the
    /// log is offline or still opening.
    pub(crate) fn begin_close(&self, step: CloseStep) -> Result<Option<PendingClose>, DiskError> {
        let mut state = self.state.lock();
        let not_clean = |reason: &str| {
            let path = self.log_dir.load().path().join(self.identity().dir_name());
            DiskError::new("close", &path, io::Error::other(reason.to_owned()))
        };
        match &mut state.phase {
            Phase::Serving(serving) => Ok(match step {
                CloseStep::Indexes => {
                    serving.log.prepare_close()?.map(|plan| PendingClose { plan: Some(plan), step })
                }
                CloseStep::Rest => Some(PendingClose { plan: serving.log.begin_close()?, step }),
            }),
            Phase::Closed { .. } | Phase::Deleted { .. } => Ok(None),
            Phase::Opening => Err(not_clean("it is being opened")),
            Phase::Offline(reason) => Err(not_clean(reason)),
        }
    }

    /// Ends one step of a clean stop after that step's sync. The last step closes the log, and returns its checkpoint
    /// entry.
    pub(crate) fn end_close(
        &self,
        closing: PendingClose,
        synced: Result<(), DiskError>,
    ) -> Result<Option<(LogIdentity, PartitionCheckpoint)>, DiskError> {
        let mut state = self.state.lock();
        let Phase::Serving(serving) = &mut state.phase else { return Ok(None) };
        let high_watermark = serving.high_watermark();
        let closed = serving.log.end_close(closing.plan, synced)?;
        if closing.step == CloseStep::Indexes {
            return Ok(None);
        }
        self.transition_to(&mut state.phase, Phase::offline("the broker has stopped"));
        Ok(Some((
            self.identity(),
            PartitionCheckpoint {
                recovery_point: closed.recovery_point,
                log_start: closed.log_start,
                high_watermark: high_watermark.max(EndOffset(closed.log_start.0)),
                cleaned_to: closed.cleaned_to,
            },
        )))
    }

    /// The total size of the partition's segments in bytes; 0 if there are none yet. Does not open the log, but may
    /// read its directory.
    ///
    /// # Errors
    /// The partition is offline, or its directory cannot be read.
    pub fn size_bytes(&self) -> Result<u64, PartitionError> {
        let phase = &mut self.state.lock().phase;
        match phase {
            Phase::Closed { has_files: false } => Ok(0),
            Phase::Closed { has_files: true } | Phase::Opening => Ok(self.bytes_in_files()?),
            phase => phase.serving().map(|serving| serving.log.size_bytes()),
        }
    }
}

fn begin_leading(
    image: &PartitionImage,
    config: &TopicConfig,
    log: &mut Log,
) -> Result<(), LeadError> {
    match config.mirroring {
        Mirroring::ReadOnly => log.begin_mirroring(image.leader_epoch),
        Mirroring::No | Mirroring::Stopped { .. } => log.begin_leadership(image.leader_epoch),
    }
}

/// Whether the partition has a mirror's records. A frozen topic is deleted only if it is unused.
fn is_copy(config: &TopicConfig) -> bool {
    config.mirroring == Mirroring::ReadOnly && !config.is_frozen
}

/// Determines this broker's role for a partition. `known` is the previous high watermark. A leader also records its
/// epoch's start offset in the log, so that followers can query it before the first write.
pub(super) fn role_of(
    partition: &Partition,
    image: &PartitionImage,
    config: &TopicConfig,
    durability: Durability,
    log: &mut Log,
    known: EndOffset,
) -> Role {
    let me = partition.me;
    // A replica follows no leader if it is no longer in the partition's assignment, or has yet to apply a cut.
    let mut leader =
        image.leader.filter(|_| image.replicas.contains(&me) && due_cut(log, config).is_none());
    if leader == Some(me) {
        match begin_leading(image, config, log) {
            // The log has a newer epoch, so this metadata is stale and an update will follow.
            Err(LeadError::OlderEpoch { .. }) => leader = None,
            Err(LeadError::Disk(error)) if error.is_sync_failure() => {
                partition.log_dir.load().mark_failed(&error);
            }
            // A full disk does not prevent leadership, because the log's next sync writes the epoch.
            Ok(()) | Err(_) => {}
        }
    }
    let start = LeaderStart {
        me,
        epoch: image.leader_epoch,
        durability,
        in_sync: image.isr.clone(),
        log_end: log.log_end(),
        durable_end: log.durable_end(),
        high_watermark: known.max(log.log_start().as_end()),
    };
    let mut role = Role::new(leader, start, isr_metadata_of(image, config));
    if let Some(leader) = role.leader_mut() {
        leader.records_deleted(log.log_start());
    }
    role
}
