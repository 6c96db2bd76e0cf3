//! Searches the log for a producer's last five batches, to detect duplicates after a restart.
//!
//! A producer snapshot holds only the newest batch. After a restart, a producer with five requests in flight may retry
//! an older one, and must get its original offset. So if a batch seems out of order and the producer's state came from
//! a snapshot, the log is searched, once per producer.

use super::Log;
use super::producer_state::{BATCHES_MAX, BatchMetadata};
use super::read::Walk;
use crate::error::ReadError;
use std::collections::VecDeque;

/// The maximum number of log bytes to scan for a producer's earlier batches.
const SEARCHED_BYTES_MAX: u64 = 64 << 20;

impl Log {
    /// Loads a producer's earlier batches from the log. Returns whether any were found.
    pub(super) fn load_producer_history(&mut self, producer: i64) -> bool {
        let Some(entry) = self.producers.get(producer).filter(|entry| entry.history_unknown) else {
            return false;
        };
        let (epoch, Some(oldest)) = (entry.epoch, entry.batches.oldest().copied()) else {
            return false;
        };
        // Treat a read error as finding nothing. The incoming batch is then rejected as out of order.
        let older = self.find_batches(producer, epoch, &oldest).unwrap_or_default();
        let found = !older.is_empty();
        self.producers.set_history(producer, older.into());
        found
    }

    /// The producer's batches that precede `before`, oldest first, up to the number that the producer state keeps.
    fn find_batches(
        &self,
        producer: i64,
        epoch: i16,
        before: &BatchMetadata,
    ) -> Result<VecDeque<BatchMetadata>, ReadError> {
        let mut found = VecDeque::new();
        let mut left = SEARCHED_BYTES_MAX;
        let older = self.segments().filter(|(base, _)| *base < before.first.0);
        let older: Vec<(i64, u64)> = older.collect();
        for (base, size) in older.into_iter().rev() {
            let in_segment = self.find_in_segment(base, size, left, producer, epoch, before)?;
            for batch in in_segment.into_iter().rev() {
                if found.len() < BATCHES_MAX - 1 {
                    found.push_front(batch);
                }
            }
            left = left.saturating_sub(size);
            if left == 0 || found.len() == BATCHES_MAX - 1 {
                break;
            }
        }
        Ok(found)
    }

    fn find_in_segment(
        &self,
        base: i64,
        size: u64,
        bytes_max: u64,
        producer: i64,
        epoch: i16,
        before: &BatchMetadata,
    ) -> Result<VecDeque<BatchMetadata>, ReadError> {
        let from = match size.checked_sub(bytes_max) {
            Some(skipped) if skipped > 0 => self.boundary_before(base, skipped)?,
            _ => 0,
        };
        let mut found = VecDeque::new();
        // `walk` verifies each batch, because a corrupt sequence number could make a new batch look like a duplicate.
        self.walk(base, from, |batch, _| {
            let head = &batch.head;
            if head.base >= before.first.0 {
                return Ok(Walk::Stop);
            }
            let its_own = head.producer == producer && head.producer_epoch == epoch;
            if its_own && !head.is_control() && head.base_sequence >= 0 {
                if found.len() == BATCHES_MAX - 1 {
                    found.pop_front();
                }
                found.push_back(BatchMetadata::of(head));
            }
            Ok(Walk::Continue)
        })?;
        Ok(found)
    }
}
