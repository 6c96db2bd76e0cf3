//! Remembers batches that were rejected because the disk was full, so that their producers' later batches cannot
//! overtake them.
//!
//! As in Kafka, an unknown producer may start with any sequence. If its first batch is rejected for lack of space and a
//! smaller second one fits, the second would count as the start, and a retry of the first would fail permanently.
//! (Kafka takes a full log directory offline, so it never has this case.)

use super::head::ParsedHeader;
use std::collections::BTreeMap;

/// The maximum number of tracked producers. A producer beyond this limit is unprotected: its later batch may be
/// appended ahead of a rejected one.
const PRODUCERS_MAX: usize = 10_000;

/// For each producer id, the epoch and first sequence number of its earliest rejected batch.
#[derive(Debug, Default)]
pub(super) struct RefusedSequences {
    first: BTreeMap<i64, (i16, i32)>,
}

impl RefusedSequences {
    /// Records a batch that was rejected for lack of space.
    pub fn record(&mut self, head: &ParsedHeader) {
        if head.producer < 0 || head.base_sequence < 0 {
            return;
        }
        let is_known = self.first.contains_key(&head.producer);
        if !is_known && self.first.len() >= PRODUCERS_MAX {
            return;
        }
        let refused = (head.producer_epoch, head.base_sequence);
        let first = self.first.entry(head.producer).or_insert(refused);
        if first.0 != refused.0 || refused.1 < first.1 {
            *first = refused;
        }
    }

    /// The first sequence number of a rejected batch that the producer must resend before this batch, if any.
    pub fn missing_before(&self, head: &ParsedHeader) -> Option<i32> {
        let (epoch, sequence) = *self.first.get(&head.producer)?;
        (epoch == head.producer_epoch && sequence < head.base_sequence).then_some(sequence)
    }

    /// Forgets a producer's rejected batch once one of its appends succeeds.
    pub fn handle_append(&mut self, head: &ParsedHeader) {
        if !self.first.is_empty() {
            self.first.remove(&head.producer);
        }
    }
}
