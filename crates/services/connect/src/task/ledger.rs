//! Decides which offsets of a source may be stored. It has no I/O and no clock.
//!
//! An offset is ready when Kafka has acknowledged all records that were sent before it. A failed record is never
//! acknowledged, so no later offset becomes ready.

use crate::offsets::Offsets;
use std::collections::VecDeque;

/// Offsets may be large, and the memory budget counts only records. So the last of so many marks takes all later offsets.
const MARKS_MAX: usize = 128;

#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// The count of sent records, which is also the number of the next one.
    sent: u64,
    /// All records with a lower number are acknowledged.
    acknowledged: u64,
    /// Offsets that wait, each with the count of records before it.
    marks: VecDeque<(u64, Offsets)>,
    ready: Offsets,
}

impl Ledger {
    /// Notes records, and returns the number of the first.
    pub fn send(&mut self, records: u64) -> u64 {
        self.sent += records;
        self.sent - records
    }

    /// Notes offsets that follow all sent records. Offsets at one place merge, so a quiet source needs no more memory.
    pub fn mark(&mut self, offsets: Offsets) {
        let is_full = self.marks.len() >= MARKS_MAX;
        match self.marks.back_mut() {
            _ if offsets.is_empty() => {}
            Some((place, earlier)) if *place == self.sent || is_full => {
                *place = self.sent;
                earlier.extend(offsets);
            }
            _ => self.marks.push_back((self.sent, offsets)),
        }
        self.release();
    }

    /// Notes acknowledged records. They count only if all earlier records are acknowledged.
    pub fn acknowledge(&mut self, first: u64, records: u64) {
        if first == self.acknowledged {
            self.acknowledged += records;
            self.release();
        }
    }

    /// The newest offsets that may be stored and are not stored yet.
    pub fn ready(&self) -> &Offsets {
        &self.ready
    }

    /// Notes a durable write. Offsets that became ready meanwhile stay.
    pub fn stored(&mut self, offsets: &Offsets) {
        self.ready.retain(|partition, offset| offsets.get(partition) != Some(offset));
    }

    fn release(&mut self) {
        while self.marks.front().is_some_and(|(place, _)| *place <= self.acknowledged) {
            self.ready.extend(self.marks.pop_front().into_iter().flat_map(|(_, offsets)| offsets));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::offsets::Partition;
    use headwater_connector::json;

    fn at(number: u64) -> Offsets {
        [(Partition::new(&json!({"p": 0})), json!({"next": number}))].into()
    }

    #[test]
    fn no_offset_passes_a_failed_record() {
        // Each bit says whether one of six batches fails.
        for failures in 0..64_u64 {
            let mut ledger = Ledger::default();
            for batch in 0..6 {
                assert_eq!(ledger.send(2), batch * 2);
                ledger.mark(at(batch + 1));
            }
            assert!(ledger.ready().is_empty());
            for batch in (0..6).filter(|batch| failures & (1 << batch) == 0) {
                ledger.acknowledge(batch * 2, 2);
            }
            match u64::from(failures.trailing_zeros()).min(6) {
                0 => assert!(ledger.ready().is_empty()),
                good => assert_eq!(ledger.ready(), &at(good)),
            }
        }
    }

    #[test]
    fn offsets_without_records_wait_and_merge() {
        let mut ledger = Ledger::default();
        ledger.send(1);
        (0..1000).for_each(|number| ledger.mark(at(number)));
        assert_eq!((ledger.marks.len(), ledger.ready().len()), (1, 0));
        ledger.acknowledge(0, 1);
        assert_eq!(ledger.ready(), &at(999));
    }

    #[test]
    fn few_offsets_wait_while_kafka_is_down() {
        let mut ledger = Ledger::default();
        for number in 1..=1000 {
            ledger.send(1);
            ledger.mark(at(number));
        }
        assert_eq!(ledger.marks.len(), MARKS_MAX);
        ledger.acknowledge(0, 999);
        assert_eq!(ledger.ready(), &at(MARKS_MAX as u64 - 1));
        ledger.acknowledge(999, 1);
        assert_eq!(ledger.ready(), &at(1000));
    }

    #[test]
    fn an_offset_that_moves_during_a_write_stays_ready() {
        let mut ledger = Ledger::default();
        ledger.mark(at(1));
        ledger.mark(at(2));
        ledger.stored(&at(1));
        assert_eq!(ledger.ready(), &at(2));
        ledger.stored(&at(2));
        assert!(ledger.ready().is_empty());
    }
}
