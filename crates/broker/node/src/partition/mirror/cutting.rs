//! Applies the cuts in the metadata, which remove a mirrored partition's diverged tail.
//!
//! No file says that a cut was applied. A replica compares its leader epochs with those of the tail whenever it takes a
//! role, so a crash or a long absence needs no special handling. While it has the tail, it neither leads nor follows.

use crate::outbox::Outbox;
use crate::partition::phase::Phase;
use crate::partition::{LogView, Partition, State};
use headwater_log::{ChangeError, Log};
use headwater_metadata::config::{Mirroring, TopicConfig};
use headwater_metadata::extension::Cut;
use headwater_protocol::records::BatchHeader;
use headwater_replication::Role;
use headwater_types::{EndOffset, LeaderEpoch, Now, Offset};
use std::sync::Arc;

/// The offset at which `log` must be truncated, if it still has the tail of a cut.
pub(in crate::partition) fn due_cut(log: &Log, config: &TopicConfig) -> Option<Offset> {
    let cuts = config.cuts.of(log.identity().partition);
    cuts.iter().filter(|cut| has_tail(log, cut)).map(|cut| cut.offset).min()
}

/// Checks every epoch of the tail, because compaction may have removed all batches of the first one.
fn has_tail(log: &Log, cut: &Cut) -> bool {
    let is_empty = log.log_start().as_end() == log.log_end();
    let has_part = |first: Offset| {
        let epoch = cut.epoch_at(first);
        // Placeholders prove nothing. Those that fill a gap in the source's log get the epoch of the batch before them,
        // which may be the tail's first epoch too.
        epoch.is_some()
            && log.epoch_of(first) == epoch
            && (is_empty || log.has_batch_in_epoch_from(first).unwrap_or(false))
    };
    log.log_end().covers(cut.offset)
        && cut.epochs.iter().any(|(_, start)| has_part(log.log_start().max(*start)))
}

/// Whether the log was copied from a leader whose compaction may have used the tail that begins at `offset`.
fn may_lack_keys(log: &Log, offset: Offset, config: &TopicConfig) -> bool {
    config.cleanup_policy.compact && log.has_compacted_copy(offset).unwrap_or(true)
}

/// Whether a follower that never reached the tail of a cut may lack keys because of it. Only the cuts after the leader
/// epoch `checked` count. Blocks on the disk.
pub(in crate::partition) fn lacks_keys_before_cut(
    log: &Log,
    config: &TopicConfig,
    checked: LeaderEpoch,
) -> bool {
    config.cuts.of(log.identity().partition).iter().any(|cut| {
        cut.leader_epoch > checked
            && !log.log_end().covers(cut.offset)
            && may_lack_keys(log, cut.offset, config)
    })
}

/// Whether the source may have removed tombstones since the divergence. After a truncation the mirror could not tell,
/// because it takes the time of the log's last change for that of its last copy.
fn may_miss_tombstones(log: &Log, offset: Offset, config: &TopicConfig, now: Now) -> bool {
    let is_recent = |at_ms: i64| now.wall_ms.saturating_sub(at_ms) <= config.delete_retention_ms;
    let arrived_ms = log.arrived_ms(Offset(offset.0.saturating_sub(1)));
    config.cleanup_policy.compact
        && offset > log.log_start()
        && !log.timestamp_before(offset).min(arrived_ms).is_some_and(is_recent)
}

/// Whether a batch of the source has the epoch that a removed tail had at the same offset. Such a batch must not be
/// copied, because replicas and consumers would take it for that tail.
pub(in crate::partition) fn resembles_tail(cuts: &[Cut], batch: &BatchHeader) -> bool {
    let is_placeholder = batch.records_count == 0 && !batch.has_producer();
    !is_placeholder
        && cuts.iter().any(|cut| {
            batch.last_offset() >= cut.offset
                && cut.epoch_at(batch.base_offset.max(cut.offset)) == Some(batch.leader_epoch)
        })
}

impl LogView<'_> {
    /// The lowest offset at which a cut has removed records of `epoch`. The log's own epochs do not show it if the
    /// source has continued with an older epoch.
    pub(crate) fn cut_of(&self, epoch: LeaderEpoch) -> Option<EndOffset> {
        let cuts = self.cuts.iter().filter(|cut| cut.has_epoch(epoch));
        let offset = cuts.map(|cut| cut.offset).min()?;
        let is_reused = self.log.epoch_starts().any(|(own, start)| own == epoch && start > offset);
        (!is_reused).then_some(offset.as_end())
    }
}

impl State {
    /// The offset of the cut that keeps this replica from taking its role. Without a leader nothing is due, because
    /// this log may be the best copy left.
    pub(in crate::partition) fn due_cut(&self) -> Option<Offset> {
        match &self.phase {
            Phase::Serving(serving)
                if matches!(serving.role, Role::Unassigned { .. })
                    && self.image.leader.is_some() =>
            {
                due_cut(&serving.log, &self.config)
            }
            _ => None,
        }
    }
}

impl Partition {
    /// Truncates the log for a due cut, and gives the replica its role. Returns false if the whole log must be discarded
    /// instead, and copied again. Blocks on the disk.
    pub(in crate::partition) fn apply_cut(
        self: &Arc<Self>,
        state: &mut State,
        now: Now,
        out: &mut Outbox,
    ) -> bool {
        let Some(offset) = state.due_cut() else { return true };
        state.cancel_compaction();
        let (image, config) = (state.image.clone(), Arc::clone(&state.config));
        let Ok(serving) = state.phase.serving() else { return true };
        // After the stop, a leader has nobody to copy from. It keeps what compaction has left.
        let has_origin = config.mirroring == Mirroring::ReadOnly || image.leader != Some(self.me);
        let log = &mut serving.log;
        if offset < log.log_start() || has_origin && log.may_be_compacted_behind(offset.as_end()) {
            return false;
        }
        if config.mirroring == Mirroring::ReadOnly && may_miss_tombstones(log, offset, &config, now)
        {
            return false;
        }
        if log.has_background_work() {
            return true;
        }
        if has_origin && may_lack_keys(log, offset, &config) {
            return false;
        }
        match log.truncate_to(offset.as_end(), now.wall_ms) {
            Ok(()) => {}
            Err(ChangeError::Damaged(_)) if has_origin => return false,
            Err(ChangeError::Offline(error)) if error.is_retriable_full() => {
                self.broker.events.record_full(&error, self.log_dir.load().path(), now);
                return true;
            }
            Err(error) => {
                if let ChangeError::Offline(error) = &error {
                    self.handle_disk_error(&image, error);
                }
                let next = self.unusable_because(error.to_string());
                self.transition_to(&mut state.phase, next);
                return true;
            }
        }
        serving.removed_markers.end = serving.removed_markers.end.min(log.log_end());
        state.compaction.log_replaced();
        self.apply(state, &image, Arc::clone(&config), out);
        if let Ok(serving) = state.phase.serving() {
            self.resume_tier(serving, &config);
        }
        self.notify_fetcher();
        true
    }
}
