//! A partition's follower logic: builds its fetch entries, and applies the leader's responses. See
//! [`crate::replication::fetchers`].

use super::mirror::cutting::lacks_keys_before_cut;
use super::phase::{LongTask, OpenLog, Phase};
use super::repair::discarding::RepairState;
use super::tier::tiering::roll_behind_leader;
use super::{Partition, PartitionError, State, epoch_end};
use crate::events::{DiscardReason, NodeEvent};
use crate::outbox::Outbox;
use crate::replication::replication_throttle::is_listed;
use headwater_log::{AppendError, ChangeError, Log};
use headwater_protocol::records::ValidBatch;
use headwater_replication::{
    Durability, FollowerFetch, LeaderResponse, LogPosition, RemovedMarkers, Role, Step,
};
use headwater_types::{BrokerId, EndOffset, LeaderEpoch, Now};
use std::sync::Arc;

/// Another thread holds the partition's lock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Busy;

/// A partition's entry in the next fetch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NextFetch {
    pub fetch: FollowerFetch,
    /// The high watermark that this replica knows.
    pub high_watermark: EndOffset,
    /// Whether the replica is catching up, and its topic lists it as throttled.
    pub is_throttled: bool,
    /// Whether the leader lacks records that this replica knows to be committed.
    pub refuses_truncation: bool,
}

/// A leader's response for one partition.
pub(crate) struct FetchedData {
    pub response: LeaderResponse,
    pub batches: Vec<ValidBatch>,
    pub removed: RemovedMarkers,
    /// Whether the leader asks this follower to fsync its log. The leader then commits only fsynced records, even if
    /// this replica's durability setting is lower.
    pub wants_sync: bool,
    /// When the batches arrived in the cluster.
    pub arrived_ms: i64,
}

/// Why a follower did not apply its leader's response.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FollowError {
    #[error(
        "the leader lacks the committed records from offset {0} on, and this replica has them, so it asks the \
         leader to hand over"
    )]
    LeaderLacksRecords(EndOffset),
    #[error("the replica waits for its producer snapshot from tiered storage")]
    AwaitsSnapshot,
    #[error("the replica cannot get its producer snapshot from tiered storage: {0}")]
    NoSnapshot(headwater_tier::Error),
    #[error(transparent)]
    Partition(#[from] PartitionError),
    #[error(transparent)]
    Change(#[from] ChangeError),
}

/// The maximum number of logs that are truncated together and share their fsyncs. Each holds a few open files and its
/// partition's lock meanwhile.
const TRUNCATION_BATCH_MAX: usize = 200;

/// A pending truncation of a log that has diverged from its leader's.
pub(crate) struct PendingTruncation {
    pub partition: Arc<Partition>,
    /// The fetch that detected the divergence.
    fetch: FollowerFetch,
    end: EndOffset,
}

/// Truncates several logs together, so that they share their fsyncs. Only this function holds the locks of several
/// partitions, and it takes them in the order of their ids.
///
/// # Errors
/// The first error of any log. The others are still truncated.
pub(crate) fn truncate_all(
    truncations: &mut [PendingTruncation],
    now: Now,
) -> Result<(), PartitionError> {
    truncations.sort_by_key(|truncation| truncation.partition.id);
    let place = |fetch: FollowerFetch| (fetch.epoch, fetch.log.log_end, fetch.log.latest_epoch);
    let mut outcome = Ok(());
    for together in truncations.chunks(TRUNCATION_BATCH_MAX) {
        let mut locked: Vec<_> = together
            .iter()
            .map(|truncation| (truncation, truncation.partition.state.lock()))
            .collect();
        // Skip replicas whose role or log has changed since the fetch that detected the divergence.
        locked.retain(|(truncation, state)| {
            state
                .next_fetch(&truncation.partition)
                .is_some_and(|next| place(next.fetch) == place(truncation.fetch))
        });
        let logs = locked.iter_mut().filter_map(|(truncation, state)| {
            state.cancel_compaction();
            Some((&mut state.phase.serving().ok()?.log, truncation.end))
        });
        outcome = outcome.and(Log::truncate_all(logs, now.wall_ms));
        // A disk error may have left a log shorter than planned.
        for serving in locked.iter_mut().filter_map(|(_, state)| state.phase.serving().ok()) {
            if let Role::Follower(follower) = &mut serving.role {
                follower.start_failed(serving.log.log_end());
            }
        }
    }
    Ok(outcome?)
}

impl Partition {
    /// Notifies the fetcher that this replica's log position may have changed since the fetcher last sent it to the
    /// leader.
    pub(super) fn notify_fetcher(&self) {
        if let Some(fetchers) = self.broker.fetchers.upgrade() {
            fetchers.mark_changed(self.id);
        }
    }

    /// Makes the log start durable, and then reports it to the leader.
    pub(super) fn report_start(self: &Arc<Self>, out: &mut Outbox) {
        if let Some(fetchers) = self.broker.fetchers.upgrade() {
            fetchers.checkpoint_log_start(self, out);
        }
    }

    /// The partition's entry for the next fetch. `None` if this broker follows no leader, or the log is not open yet.
    /// In the latter case this starts opening the log, and [`Timer::Replication`](crate::Timer::Replication) is
    /// scheduled once it is open.
    ///
    /// # Errors
    /// Another thread holds the partition's lock, perhaps on a slow disk. Other partitions must not wait for it.
    pub(crate) fn next_fetch(
        self: &Arc<Self>,
        now: Now,
        out: &mut Outbox,
    ) -> Result<Option<NextFetch>, Busy> {
        let mut state = self.state.try_lock().ok_or(Busy)?;
        // A replica in a failed log directory must stop fetching, or it would count as in sync until the next record is
        // produced.
        if state.followed_leader(self.me).is_none()
            || state.repair.discard.is_some()
            || self.log_dir.load().has_failed()
        {
            return Ok(None);
        }
        if state.phase.needs_opening() {
            self.begin_opening(&mut state, now, out);
            return Ok(None);
        }
        // Ignore a failure to open the log, because the next call retries.
        let is_open = self.open_if_new(&mut state, now).is_ok();
        Ok(state.next_fetch(self).filter(|_| is_open))
    }

    /// Like `next_fetch`, but never opens the log.
    ///
    /// # Errors
    /// Another thread holds the partition's lock.
    pub(crate) fn position_report(&self) -> Result<Option<NextFetch>, Busy> {
        let next = self.state.try_lock().ok_or(Busy)?.next_fetch(self);
        Ok(next.filter(|_| !self.log_dir.load().has_failed()))
    }

    /// Applies the leader's response to `fetch`, except for a truncation, which it returns for [`truncate_all`].
    ///
    /// # Errors
    /// The log could not be changed. The follower may retry later.
    pub(crate) fn apply_fetched(
        self: &Arc<Self>,
        fetch: &FollowerFetch,
        FetchedData { response, batches, removed, wants_sync, arrived_ms }: FetchedData,
        now: Now,
        out: &mut Outbox,
    ) -> Result<Option<PendingTruncation>, FollowError> {
        self.idleness.record_use();
        let mut state = self.state.lock();
        state.replicated.bytes_in +=
            batches.iter().map(|batch| batch.size_bytes() as u64).sum::<u64>();
        let durability = state.durability();
        let State {
            phase,
            config,
            waiters,
            image,
            repair: RepairState { incomplete_leader_epoch: distrusted, discard: None, .. },
            ..
        } = &mut *state
        else {
            return Ok(None);
        };
        let serving = phase.serving()?;
        let position = position_of(serving, durability);
        let Role::Follower(follower) = &mut serving.role else { return Ok(None) };
        let log = &mut serving.log;
        let end_of = |epoch| epoch_end(log, epoch);
        let before = follower.clone();
        // Whether this replica has all committed records. If it distrusts the leader for lacking some, it counts as
        // complete even after that leader removes it from the ISR. Otherwise it would truncate those records.
        let is_complete = *distrusted == Some(fetch.epoch)
            || image.isr.contains(&self.me)
            || image.elr.contains(&self.me);
        match follower.handle_response(fetch, response, position, end_of) {
            Step::Ignore => {}
            Step::Append { epoch_max, log_start } => {
                if !is_complete && lacks_keys_before_cut(log, config, serving.followed_epoch) {
                    state.repair.discard = Some(DiscardReason::Diverged);
                    return Ok(None);
                }
                serving.followed_epoch = fetch.epoch;
                let may_miss =
                    follower.may_miss_markers(log.log_start().as_end()..log.log_end(), removed);
                if is_compacted(&batches, log.log_end()) {
                    if may_miss {
                        state.repair.discard = Some(DiscardReason::MissedMarkers);
                        return Ok(None);
                    }
                    serving.removed_markers.note(removed.end);
                }
                let batches_count = batches.len();
                let appended = match batches.is_empty() {
                    true => Ok(0),
                    false => {
                        let appended = self.admit_fetched(&batches, image).and_then(|()| {
                            Ok(log
                                .append_backlog(batches, epoch_max, arrived_ms, now.wall_ms)?
                                .bytes)
                        });
                        serving.full_disk.record(&appended, appended.is_ok(), now);
                        appended
                    }
                };
                // Through the journal, a copy would reach its segments in bursts that stall other partitions' commits.
                if batches_count > 0 && !is_complete && image.adding_replicas.contains(&self.me) {
                    log.bypass_journal();
                }
                if let Some(high_watermark) = follower.appended(log.log_end()) {
                    waiters.high_watermark_moved(high_watermark, out);
                }
                log.note_committed(follower.high_watermark());
                // Follow the leader's log start offset, which retention or DeleteRecords may have advanced.
                if log_start > log.log_start() {
                    let high_watermark = follower.high_watermark();
                    log.delete_records(log_start.min(high_watermark.next()), high_watermark)?;
                }
                if serving.tier.is_some() {
                    roll_behind_leader(log, log_start, now);
                }
                if log_start.min(log.log_start()) > position.log_start {
                    self.report_start(out);
                }
                if position.syncs || wants_sync {
                    self.log_dir.load().count_appends(batches_count);
                    self.queue_sync_if_dirty(serving);
                }
                self.update_fullness(serving, now);
                let bytes = self.record_append_outcome(appended, now)?;
                self.record_cached(&state, bytes, now, out);
            }
            // Do not truncate committed records on an in-sync replica. Only an unclean election may lose such records,
            // and after one this replica would not be in sync.
            Step::Truncate { end } if is_complete && end < before.high_watermark() => {
                *follower = before;
                // If this log is damaged, do not blame the leader. The damage may hide the start of a leader epoch, so
                // that the logs only seem to diverge, and the leader may have the only good copy.
                if let Some(damage) = log.damage() {
                    return Err(PartitionError::from(ChangeError::Damaged(damage)).into());
                }
                *distrusted = Some(fetch.epoch);
                return Err(FollowError::LeaderLacksRecords(end));
            }
            Step::Truncate { end }
                if !is_complete
                    && (end < log.log_start().as_end()
                        || log.may_be_compacted_behind(end)
                        || config.cleanup_policy.compact && end < before.high_watermark()) =>
            {
                self.back_up_committed(log, end, &before, config, now);
                *follower = before;
                state.repair.discard = Some(DiscardReason::CannotBeCut);
            }
            // Discard the whole log, because the checkpoints and the journal cannot represent a log start that moves
            // backwards.
            Step::StartAt { start } if start < log.log_start() => {
                self.back_up_committed(log, start.as_end(), &before, config, now);
                *follower = before;
                state.repair.discard = Some(DiscardReason::CannotBeCut);
            }
            Step::Truncate { end } => {
                self.back_up_committed(log, end, &before, config, now);
                return Ok(Some(PendingTruncation {
                    partition: Arc::clone(self),
                    fetch: *fetch,
                    end,
                }));
            }
            Step::StartAt { start } => {
                let tier = serving.tier.as_ref();
                let (start, snapshot) = tier
                    .map_or(Ok((start, None)), |tier| tier.replica_start(start))
                    .inspect_err(|_| follower.clone_from(&before))?;
                let started = log.start_at_snapshot(start, snapshot.as_deref(), now.wall_ms);
                if started.is_err() {
                    *follower = before;
                    follower.start_failed(log.log_end());
                }
                state.cancel_compaction();
                started?;
            }
        }
        Ok(None)
    }

    fn record_append_outcome(
        &self,
        appended: Result<usize, AppendError>,
        now: Now,
    ) -> Result<usize, PartitionError> {
        let log_dir = self.log_dir.load();
        match &appended {
            Ok(_) if log_dir.is_full() => {}
            Ok(_) => self.broker.events.record_has_space(log_dir.path(), now),
            Err(AppendError::Full(error)) => {
                self.broker.events.record_full(error, log_dir.path(), now)
            }
            Err(AppendError::Offline(error)) => log_dir.mark_failed(error),
            Err(_) => {}
        }
        Ok(appended?)
    }

    /// Cancels any move or compaction, because the log is about to be discarded.
    pub(super) fn cancel_tasks(self: &Arc<Self>, state: &mut State) {
        state.cancel_compaction();
        if let Some(LongTask::Move(moving)) = &state.task {
            self.broker.events.record(NodeEvent::MoveFailed {
                replica: self.replica(),
                to: moving.to().path().to_owned(),
                problem: String::from(
                    "the replica was discarded; move it again once it is in sync",
                ),
            });
            self.end_move(state, None);
        }
    }
}

impl State {
    /// The leader that `me` follows according to the metadata, if any.
    pub(super) fn followed_leader(&self, me: BrokerId) -> Option<BrokerId> {
        let is_replica = self.image.replicas.contains(&me);
        self.image.leader.filter(|leader| is_replica && *leader != me)
    }

    fn next_fetch(&self, Partition { id, me, .. }: &Partition) -> Option<NextFetch> {
        let (Phase::Serving(serving), None) = (&self.phase, self.repair.discard) else {
            return None;
        };
        let Role::Follower(follower) = &serving.role else { return None };
        let fetch = follower.next_fetch(position_of(serving, self.durability()));
        let is_throttled = !self.image.isr.contains(me)
            && !follower.has_caught_up()
            && is_listed(&self.config.follower_replication_throttled_replicas, id.partition, *me);
        let refuses_truncation = self.repair.incomplete_leader_epoch == Some(fetch.epoch);
        Some(NextFetch {
            fetch,
            high_watermark: follower.high_watermark(),
            is_throttled,
            refuses_truncation,
        })
    }
}

/// Whether compaction has left offset gaps within `batches`, or between the log end `end` and the first batch.
fn is_compacted(batches: &[ValidBatch], mut end: EndOffset) -> bool {
    batches.iter().map(ValidBatch::header).any(|header| {
        let expected = std::mem::replace(&mut end, header.end_offset());
        header.base_offset.as_end() > expected || header.records_count <= header.last_offset_delta
    })
}

fn position_of(
    OpenLog { log, durable_start, full_disk, .. }: &OpenLog,
    durability: Durability,
) -> LogPosition {
    LogPosition {
        log_start: log.log_start().min(*durable_start),
        log_end: log.log_end(),
        durable_end: log.durable_end(),
        syncs: durability == Durability::Fsync,
        is_full: full_disk.is_full,
        is_damaged: log.damage().is_some(),
        latest_epoch: log.latest_epoch().unwrap_or(LeaderEpoch::NONE),
    }
}
