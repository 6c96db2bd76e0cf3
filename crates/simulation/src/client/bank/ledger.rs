//! The ledger of the bank's transfers: the outcome that each teller (transactional producer) saw, and the records that
//! were read.

use std::collections::{BTreeMap, BTreeSet};

/// The outcome of a transfer, as its teller knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TransferOutcome {
    /// No commit was requested.
    Uncommitted,
    /// A commit was requested but not confirmed.
    Unknown,
    Committed,
}

#[derive(Debug)]
struct Transfer {
    id: &'static str,
    partitions: BTreeSet<i32>,
    read: BTreeSet<i32>,
    outcome: TransferOutcome,
}

/// Checks that each transaction is atomic: its records in all partitions and its consumer offsets are committed or
/// aborted together (invariant I9).
#[derive(Debug, Default)]
pub struct Ledger {
    /// All transfers, indexed by transfer number.
    transfers: Vec<Transfer>,
    /// Identifies each teller (transactional producer) that is still running.
    tellers: BTreeSet<u32>,
    /// The producer ids of each transactional id, in the order in which the tellers received them.
    producers: BTreeMap<&'static str, Vec<i64>>,
}

impl Ledger {
    /// Records whether a teller, one of the bank workload's transactional producers, is still running.
    pub(super) fn record_teller(&mut self, number: u32, works: bool) {
        match works {
            true => self.tellers.insert(number),
            false => self.tellers.remove(&number),
        };
    }

    /// Records that a teller received a producer id.
    pub(super) fn record_producer(&mut self, id: &'static str, producer: i64) {
        let known = self.producers.entry(id).or_default();
        if !known.contains(&producer) {
            known.push(producer);
        }
    }

    /// Whether the transactional id has received a newer producer id than `producer`.
    pub(super) fn has_replaced(&self, id: &str, producer: i64) -> bool {
        self.producers.get(id).is_some_and(|known| known.last() != Some(&producer))
    }

    /// Whether no transfer has begun.
    pub(super) fn is_empty(&self) -> bool {
        self.transfers.is_empty()
    }

    /// Records the start of a transfer, and returns the transfer's number.
    pub(super) fn begin(&mut self, id: &'static str, partitions: BTreeSet<i32>) -> usize {
        self.transfers.push(Transfer {
            id,
            partitions,
            read: BTreeSet::new(),
            outcome: TransferOutcome::Uncommitted,
        });
        self.transfers.len() - 1
    }

    /// Records that a transfer's commit was sent, or that it succeeded if `is_confirmed` is set. An unconfirmed commit
    /// has an unknown outcome.
    pub(super) fn record_commit(&mut self, number: usize, is_confirmed: bool) {
        if let Some(transfer) =
            self.transfers.get_mut(number).filter(|one| one.outcome != TransferOutcome::Committed)
        {
            transfer.outcome =
                if is_confirmed { TransferOutcome::Committed } else { TransferOutcome::Unknown };
        }
    }

    /// Records that a `read_committed` consumer read a transfer's record.
    ///
    /// # Errors
    /// The record was never written, was never committed, or is a duplicate.
    pub(super) fn record_read(&mut self, number: usize, partition: i32) -> Result<(), String> {
        let transfer =
            self.transfers.get_mut(number).filter(|one| one.partitions.contains(&partition));
        match transfer {
            None => Err(format!("nobody has written transfer {number} to partition {partition}")),
            Some(one) if one.outcome == TransferOutcome::Uncommitted => {
                Err(format!("transfer {number} was never committed"))
            }
            Some(one) => match one.read.insert(partition) {
                true => Ok(()),
                false => Err(format!("transfer {number} stands twice in partition {partition}")),
            },
        }
    }

    /// The reason why the final audit cannot finish yet.
    pub(super) fn pending_reason(&self) -> Option<String> {
        if !self.tellers.is_empty() {
            return Some("the tellers".to_owned());
        }
        let counts =
            |one: &Transfer| one.outcome == TransferOutcome::Committed || !one.read.is_empty();
        let (number, one) = self
            .transfers
            .iter()
            .enumerate()
            .find(|(_, one)| counts(one) && one.read != one.partitions)?;
        Some(format!("the rest of transfer {number}: {one:?}"))
    }

    /// Returns the expected committed offset of the group `id`, or -1. Each transfer commits its own number as the
    /// offset, so this is the number of the group's latest transfer whose records were read.
    pub(super) fn offset_of(&self, id: &str) -> i64 {
        let last = self.transfers.iter().rposition(|one| one.id == id && !one.read.is_empty());
        last.and_then(|number| i64::try_from(number).ok()).unwrap_or(-1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn aborted_duplicated_and_partial_transfers_are_reported() {
        let mut ledger = Ledger::default();
        let number = ledger.begin("a", [0, 1].into());
        assert!(ledger.record_read(number, 0).is_err());
        ledger.record_commit(number, false);
        assert_eq!(
            (ledger.pending_reason(), ledger.offset_of("a")),
            (None, -1),
            "it may have been aborted"
        );
        assert_eq!(ledger.record_read(number, 0), Ok(()));
        assert!(ledger.record_read(number, 0).is_err() && ledger.pending_reason().is_some());
        assert_eq!(ledger.record_read(number, 1), Ok(()));
        assert_eq!((ledger.pending_reason(), ledger.offset_of("a")), (None, 0));
    }
}
