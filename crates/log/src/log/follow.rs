//! A follower's appends of fetched batches.
//!
//! A follower keeps offsets, epochs and bytes unchanged. A batch's checksum covers neither its offsets nor its epoch,
//! and later truncations depend on both, so they are checked here.

use super::Log;
use super::append::AppendTimes;
use super::append_rules::{AssignedBatch, ValidatedBatch};
use super::types::Appended;
use crate::batch::ValidBatch;
use crate::error::{AppendError, FollowError, OpenError};
use headwater_types::{EndOffset, LeaderEpoch, Offset};

impl Log {
    /// Appends batches fetched from the leader of `epoch`, keeping their offsets and leader epochs.
    ///
    /// The first batch of a newer epoch and all later batches are skipped, because the follower must first learn of
    /// that epoch and truncate accordingly (KAFKA-18723). An empty log starts at the first batch, even if that begins
    /// before the log start offset. If the log ends inside an empty placeholder batch from compaction, the rest of that
    /// batch is appended.
    ///
    /// The batches may span several segments. After an error, earlier batches may already be in the log, so continue
    /// from [`log_end`](Self::log_end).
    ///
    /// # Errors
    /// When the batches do not continue the log, or a file cannot be written.
    pub fn append_fetched(
        &mut self,
        batches: Vec<ValidBatch>,
        epoch: LeaderEpoch,
        now_ms: i64,
    ) -> Result<Appended, FollowError> {
        self.append_backlog(batches, epoch, now_ms, now_ms)
    }

    /// Like [`append_fetched`](Self::append_fetched), for batches that the leader has had since `arrived_ms`. Their
    /// retention counts from then.
    ///
    /// # Errors
    /// As for `append_fetched`.
    pub fn append_backlog(
        &mut self,
        batches: Vec<ValidBatch>,
        epoch: LeaderEpoch,
        arrived_ms: i64,
        now_ms: i64,
    ) -> Result<Appended, FollowError> {
        self.check_online()?;
        let placed = self.validate_fetched(batches, epoch)?;
        let start = self.log_start;
        if let Some(first) = placed.first().filter(|first| first.head.base < self.log_end.0) {
            // The first batch starts before the log end, which `validate_fetched` allows only for an empty log. Restart
            // the log at that batch's base offset.
            let restarted = self.restart_at(Offset(first.head.base), now_ms);
            restarted.map_err(|error| match error {
                OpenError::Disk(error) if self.stays_online_after(&error) => {
                    AppendError::Full(error)
                }
                error => AppendError::Offline(self.handle_change_error(error)),
            })?;
        }
        let appended = self.append_set(&placed, AppendTimes { now_ms, arrived_ms });
        // `restart_at` may have lowered the log start offset. Restore it even if the append failed, so that deleted
        // records do not become readable.
        if self.log_start < start {
            self.move_start(start);
        }
        Ok(Appended { log_start: self.log_start, ..appended? })
    }

    /// Appends batches that already have offsets, across as many segments as needed.
    fn append_set(
        &mut self,
        placed: &[AssignedBatch],
        times: AppendTimes,
    ) -> Result<Appended, FollowError> {
        let mut appended = self.nothing_appended();
        let mut rest = placed;
        while let Some((set, behind)) = rest.split_at_checked(self.batches_fitting_segment(rest)) {
            if set.is_empty() {
                break;
            }
            let done = self.append_assigned(set, times, None, None)?;
            appended = Appended {
                first: if appended.bytes == 0 { done.first } else { appended.first },
                bytes: appended.bytes + done.bytes,
                records: appended.records + done.records,
                rolled: appended.rolled || done.rolled,
                ..done
            };
            rest = behind;
        }
        Ok(appended)
    }

    /// Checks that the fetched batches' offsets and leader epochs do not go backwards. Stops at the first batch with an
    /// epoch newer than `epoch`.
    fn validate_fetched(
        &self,
        batches: Vec<ValidBatch>,
        epoch: LeaderEpoch,
    ) -> Result<Vec<AssignedBatch>, FollowError> {
        let is_empty = self.segments().all(|(_, size)| size == 0);
        let mut latest = self.epochs.latest().unwrap_or(LeaderEpoch::NONE);
        let mut end = self.log_end;
        let mut placed = Vec::with_capacity(batches.len());
        for batch in batches {
            let mut batch = ValidatedBatch::new(batch)?.keep_offsets();
            if batch.head.epoch > epoch.0 {
                break;
            }
            if batch.head.epoch < latest.0 {
                let epoch = LeaderEpoch(batch.head.epoch);
                return Err(FollowError::OlderEpoch { epoch, latest });
            }
            let begins_log = is_empty && placed.is_empty() && end.0 <= batch.head.last;
            if batch.head.base < end.0 && !begins_log {
                batch = trim_placeholder(&batch, end)?;
            }
            latest = LeaderEpoch(batch.head.epoch);
            end = EndOffset::after(Offset(batch.head.last));
            placed.push(batch);
        }
        Ok(placed)
    }

    /// How many of the batches fit into one segment: at least one, however large it is.
    fn batches_fitting_segment(&self, batches: &[AssignedBatch]) -> usize {
        let mut left = self.config.segment_bytes as usize;
        let fitting = batches.iter().take_while(|batch| {
            let fits = batch.head.size <= left;
            left = left.saturating_sub(batch.head.size);
            fits
        });
        fitting.count().max(1).min(batches.len())
    }
}

/// Trims an empty placeholder batch so that it starts at `end`. Replicas compact independently, so the leader's
/// placeholder may overlap offsets that this log already has.
fn trim_placeholder(batch: &AssignedBatch, end: EndOffset) -> Result<AssignedBatch, AppendError> {
    let head = &batch.head;
    let gap = || AppendError::OffsetGap { expected: end, found: Offset(head.base) };
    if head.count > 0 || head.producer >= 0 || head.last < end.0 {
        return Err(gap());
    }
    let rest = ValidBatch::placeholder(end.next(), Offset(head.last), LeaderEpoch(head.epoch));
    Ok(ValidatedBatch::new(rest.map_err(|_| gap())?)?.keep_offsets())
}
