//! Records whose processing outlasts a poll, and the revocations that wait for them.

#![cfg_attr(not(feature = "net"), allow(dead_code))]

use super::{Closing, Consumer};
use crate::core::in_progress::Held;
use crate::core::incidents::Incident;
use crate::core::{ConsumerError, Record, RetryDelay, StartAt, TopicPartition};

/// The longest wait for open acks, in ms. An application that completes them in chunks may wait for more records.
const ACK_WAIT_MS_MAX: u64 = 30_000;

/// A confirmed revocation that waits for open acks.
#[derive(Debug)]
pub(super) struct Draining {
    partitions: Vec<TopicPartition>,
    /// Whether to commit when the wait ends.
    commits: bool,
}

impl Consumer {
    /// Marks a record as still being processed, so that no commit goes past it until [`Consumer::release`]. Returns the
    /// position's generation, which the caller must pass back when it releases the record. `None` if the partition is
    /// no longer assigned, or its position was moved past the record.
    pub fn hold(&mut self, partition: &TopicPartition, offset: i64) -> Option<u64> {
        self.uses_acks = true;
        let assigned = self.positions.get_mut(partition)?;
        if assigned.in_progress.take_polled(offset) {
            // The record is finished once its ack is done, even without another poll. The rest of its batch still
            // blocks commits through `in_progress`.
            assigned.processed = assigned.next;
        } else {
            // Ignore a record below the offset at which reading began after the last assignment or seek. Holding it
            // would commit its older offset, overwriting later commits by other members.
            assigned.first.filter(|&first| first <= offset)?;
        }
        let held = Held { generation: assigned.held_since, polled_ms: self.polled_ms };
        assigned.in_progress.held.insert(offset, held);
        Some(assigned.held_since)
    }

    /// Marks a record that was passed to `hold` as processed, so that commits may go past it.
    pub fn release(&mut self, partition: &TopicPartition, generation: u64, offset: i64) {
        if let Some(assigned) = self.positions.get_mut(partition) {
            assigned.in_progress.take_held(generation, offset);
        }
    }

    /// Reports that processing failed for a record that was passed to `hold`. Seeks back to the record, and queues an
    /// error for the application. Returns `false` if the record will be delivered again anyway, was skipped by a seek,
    /// or now belongs to another member.
    pub fn abandon(&mut self, partition: &TopicPartition, generation: u64, offset: i64) -> bool {
        if !self.seek_back(partition, generation, offset) {
            return false;
        }
        self.fetcher.incidents.add(Incident::Abandoned, 1, format_args!("{partition}@{offset}"));
        let error = ConsumerError::Abandoned { partition: partition.clone(), offset };
        self.fetcher.replace_error(error, |told| {
            matches!(told, ConsumerError::Abandoned { partition: of, .. } if of == partition)
        });
        true
    }

    /// Leaves a held record to the partition's next owner. No commit passes it, and no revocation waits for it.
    pub(crate) fn hand_over(&mut self, partition: &TopicPartition, generation: u64, offset: i64) {
        if let Some(assigned) = self.positions.get_mut(partition)
            && assigned.in_progress.take_held(generation, offset)
        {
            assigned.in_progress.handed_over.insert(offset);
        }
    }

    fn seek_back(&mut self, partition: &TopicPartition, generation: u64, offset: i64) -> bool {
        if self.closing != Closing::No {
            // A closing consumer does not seek back. The record stays uncommitted, so the partition's next consumer
            // gets it.
            return false;
        }
        let Some(assigned) = self.positions.get_mut(partition) else { return false };
        let in_progress = &mut assigned.in_progress;
        if !in_progress.take_held(generation, offset) {
            return false;
        }
        if generation < in_progress.skipped_before {
            let detail = format_args!("{partition}@{offset} failed after a seek had passed it");
            self.fetcher.incidents.add(Incident::Skipped, 1, detail);
            return false;
        }
        match assigned.next {
            // A seek is in progress. It ends at this record at the latest.
            None => in_progress.failed = Some(in_progress.failed.unwrap_or(offset).min(offset)),
            Some(next) if next.offset <= offset => {}
            Some(_) => {
                self.positions.reposition(partition, StartAt::Offset(offset));
                return true;
            }
        }
        false
    }

    /// Delays the next fetch if an abandoned record has failed before. Each retry repeats the later records too.
    pub(crate) fn back_off(&mut self, now_ms: u64, partition: &TopicPartition, offset: i64) {
        let Some(assigned) = self.positions.get_mut(partition) else { return };
        let finished = assigned.committable().map_or(0, |position| position.offset);
        match &mut assigned.retried {
            Some((retried, retries)) if *retried == offset => {
                *retries = retries.saturating_add(1);
                assigned.resume_ms = RetryDelay::DEFAULT.due_ms(now_ms, *retries);
            }
            // Keep the count of an earlier record that is still unfinished.
            Some((retried, _)) if (finished..offset).contains(retried) => {}
            retried => *retried = Some((offset, 0)),
        }
    }

    /// Notes the records that a poll returns. Call it after [`Consumer::read`].
    pub(crate) fn note_polled(&mut self, source: &TopicPartition, records: &[Record]) {
        if self.delivered.iter().any(|delivered| delivered.source == *source)
            && let Some(assigned) = self.positions.get_mut(source)
        {
            let polled = &mut assigned.in_progress.polled;
            polled.extend(records.iter().map(Record::offset));
            // An interceptor may have reordered the records.
            polled.make_contiguous().sort_unstable();
            if self.fetcher.is_worker {
                let committable = assigned.committable().map_or(0, |position| position.offset);
                assigned.finished.note_delivered(records, committable);
            }
        }
    }

    /// Marks the last poll's records as processed, unless the application uses acks to say so.
    pub(crate) fn mark_processed_without_acks(&mut self) {
        if !self.uses_acks {
            self.mark_processed();
        }
    }

    /// How long ago the application got the partition's oldest unfinished record, or 0 if it has none.
    pub(crate) fn unfinished_age_ms(&self, partition: &TopicPartition, now_ms: u64) -> u64 {
        let polled_ms = self.positions.get(partition).and_then(|assigned| {
            let held = assigned.in_progress.held.values().next().map(|held| held.polled_ms);
            held.or(assigned.in_progress.polled.front().map(|_| self.polled_ms))
        });
        polled_ms.map_or(0, |polled_ms| now_ms.saturating_sub(polled_ms))
    }

    /// The distance from the committed offset to the position, or from the start of reading if there is no commit.
    pub(crate) fn uncommitted(&self, partition: &TopicPartition) -> Option<i64> {
        let assigned = self.positions.get(partition).filter(|_| self.settings.group.is_some())?;
        Some(assigned.next?.offset.saturating_sub(assigned.committed.or(assigned.first)?).max(0))
    }

    pub(crate) fn open_acks(&self) -> usize {
        self.positions.iter().map(|(_, assigned)| assigned.in_progress.held.len()).sum()
    }

    /// Notes that the application's rebalance callbacks are about to run.
    pub(crate) fn begin_callbacks(&mut self) {
        self.has_callback_committed = false;
    }

    /// Whether to commit before partitions are released. A callback's commit is repeated, because it could not cover
    /// the acks that were still open.
    pub(crate) fn commits_on_release(&self) -> bool {
        self.is_auto_commit_enabled() || self.has_callback_committed
    }

    /// Like [`Consumer::confirm_rebalance`], but keeps revoked partitions until their acks are done.
    pub(crate) fn confirm_after_acks(&mut self) {
        let Some(partitions) = self.ownership.confirm_event() else { return };
        // With acks, repeat a callback's commit even if the last ack was done in the meantime.
        let commits =
            self.is_auto_commit_enabled() || (self.uses_acks && self.has_callback_committed);
        self.commit_revoked(&partitions, commits);
        if self.has_open_acks(&partitions) {
            self.draining = Some(Draining { partitions, commits });
        }
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.draining.is_some()
    }

    /// When the current revocation stops waiting for unfinished records.
    pub(crate) fn revocation_deadline_ms(&self) -> u64 {
        self.revocation_deadline_ms
    }

    /// Ends a revocation's wait once its acks are done or its time is up.
    pub(super) fn poll_draining(&mut self, now_ms: u64) {
        let Some(draining) = self.draining.take() else { return };
        self.revocation_deadline_ms =
            self.revocation_deadline_ms.min(now_ms.saturating_add(ACK_WAIT_MS_MAX));
        let may_wait = now_ms < self.revocation_deadline_ms && self.closing == Closing::No;
        if may_wait && self.has_open_acks(&draining.partitions) {
            self.draining = Some(draining);
        } else {
            self.commit_revoked(&draining.partitions, draining.commits);
        }
    }

    fn has_open_acks(&self, partitions: &[TopicPartition]) -> bool {
        let mut assigned = partitions.iter().filter_map(|it| self.positions.get(it));
        assigned.any(|assigned| !assigned.in_progress.held.is_empty())
    }

    /// Reports the unfinished records of partitions that the consumer is about to release.
    pub(super) fn report_unfinished(&mut self, which: impl Fn(&TopicPartition) -> bool) {
        let auto_commits = self.is_auto_commit_enabled();
        for (partition, assigned) in self.positions.iter() {
            let in_progress = &assigned.in_progress;
            // Without auto-commit, only the application knows whether it has finished the last poll's records.
            let polled = if auto_commits { in_progress.polled.len() } else { 0 };
            let count = in_progress.held.len() + polled;
            if let Some(first) = in_progress.first().filter(|_| count > 0 && which(partition)) {
                let detail = format_args!("{partition} from offset {first}");
                self.fetcher.incidents.add(Incident::Unfinished, count, detail);
            }
        }
    }
}
