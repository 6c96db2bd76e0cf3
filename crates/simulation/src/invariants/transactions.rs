//! Invariants for transactions, checked on the disks and in a consumer's fetch responses.

use super::{Invariant, Observation, StoredReplicas};
use crate::agenda::Micros;
use crate::machine::TxnMarker;
use headwater_node::TRANSACTIONS_TOPIC;
use headwater_types::{PartitionIndex, ProducerEpoch, ProducerId};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the commit and abort markers in the committed part of every replica's log. Each comes with a flag that is
/// true if the marker bumps the producer epoch.
fn markers<'a>(stored: &'a StoredReplicas<'_>) -> impl Iterator<Item = (TxnMarker, bool)> + 'a {
    stored.replicas.iter().flat_map(|(broker, replica)| {
        replica.markers.range(..stored.committed_on(*broker, replica).0).map(|(_, marker)| *marker)
    })
}

/// Checks that a transaction has the same outcome, commit or abort, for all its partitions and offset commits
/// (invariant I9).
///
/// This checks only transaction protocol V2. In V1 a producer epoch has many transactions, and only the bank workload's
/// `Ledger` can tell them apart.
#[derive(Debug, Default)]
pub struct OneOutcome {
    commits: BTreeMap<(ProducerId, ProducerEpoch), bool>,
}

impl Invariant for OneOutcome {
    fn rule(&self) -> &'static str {
        "a transaction has one outcome in all partitions"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::Stored(stored) = *observation else { return None };
        let mut raising = markers(stored).filter_map(|(ending, raises)| raises.then_some(ending));
        let ending = raising.find(|&(producer, epoch, commits)| {
            *self.commits.entry((producer, epoch)).or_insert(commits) != commits
        })?;
        Some(format!(
            "{} has the marker {ending:?}, and another partition the opposite",
            stored.partition
        ))
    }
}

/// The last stable offset never passes the first offset of a transaction until that transaction's marker is committed,
/// i.e. below the high watermark.
///
/// As in Apache Kafka, a marker counts as committed if it precedes the producer snapshot that a restarted broker
/// loaded. The transaction's outcome is already decided in any case.
#[derive(Debug)]
pub struct StableOffsets;

impl Invariant for StableOffsets {
    fn rule(&self) -> &'static str {
        "no open transaction begins before the last stable offset"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::Stored(stored) = *observation else { return None };
        // Skip replicas whose on-disk log ends below the high watermark, because a transaction marker may not have been
        // synced yet.
        let mut whole = stored.replicas.iter().filter(|(_, one)| one.end >= one.high_watermark);
        whole.find_map(|(broker, replica)| {
            let stable = replica.last_stable;
            let committed = replica.high_watermark.0.max(replica.snapshot);
            let mut begun = replica.transactions.range(..stable.0);
            let (first, _) = begun.find(|(_, marker)| marker.is_none_or(|at| at >= committed))?;
            Some(format!(
                "{} on broker {broker}: open from {first}, stable to {stable}",
                stored.partition
            ))
        })
    }
}

/// A transaction must end with the same transaction marker on all replicas. This catches compaction that removes a
/// marker before the transaction's records, which would let the producer's next marker decide their outcome.
#[derive(Debug)]
pub struct SameEndings;

impl Invariant for SameEndings {
    fn rule(&self) -> &'static str {
        "a transaction ends with the same marker on all replicas"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::Stored(stored) = *observation else { return None };
        let mut endings = BTreeMap::new();
        for (broker, replica) in &stored.replicas {
            let committed = stored.committed_on(*broker, replica).0;
            for (first, marker) in &replica.transactions {
                let Some(marker) = marker.filter(|marker| *marker < committed) else { continue };
                let (other, known) = *endings.entry(first).or_insert((broker, marker));
                if known != marker {
                    return Some(format!(
                        "{}: offset {first} is decided at {marker} on broker {broker}, and at {known} on {other}",
                        stored.partition
                    ));
                }
            }
        }
        None
    }
}

/// Each replica's transaction index lists exactly the transactions that have an abort marker in its log. No entry has a
/// last stable offset beyond the first offset of a later entry. The indexes are checked directly, because consumers use
/// a follower's index only after an election and would rarely notice an error.
#[derive(Debug)]
pub struct IndexedAborts;

impl Invariant for IndexedAborts {
    fn rule(&self) -> &'static str {
        "the index of aborted transactions fits the log"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::Stored(StoredReplicas {
            partition, replicas, is_compacted: false, ..
        }) = *observation
        else {
            return None;
        };
        replicas.iter().find_map(|(broker, replica)| {
            let aborts = |at: &i64| matches!(replica.markers.get(at), Some(((_, _, false), _)));
            let ended = replica.transactions.values().flatten().copied();
            let in_log: BTreeSet<i64> = ended.filter(aborts).collect();
            // Ignore index entries of transactions whose records are gone from the log, because the records may be
            // deleted before their abort marker.
            let held = replica
                .aborted
                .iter()
                .filter(|one| one.first >= replica.start || in_log.contains(&one.last.0));
            let in_index: BTreeSet<i64> = held.map(|one| one.last.0).collect();
            let mut pairs = replica.aborted.iter().zip(replica.aborted.iter().skip(1));
            let too_high = pairs.find(|(one, next)| {
                one.last_stable.covers(next.first) || one.last_stable > next.last_stable
            });
            let marker = in_log
                .symmetric_difference(&in_index)
                .next()
                .or(too_high.map(|(one, _)| &one.last.0))?;
            Some(format!("{partition}: broker {broker} errs at the marker at {marker}"))
        })
    }
}

/// Checks that each transaction marker has a committed PrepareCommit or PrepareAbort record in `__transaction_state`.
/// The check runs after the workload has ended, and is skipped if compaction has removed such records.
#[derive(Debug, Default)]
pub struct PreparedMarkers {
    markers: BTreeSet<TxnMarker>,
    decisions: BTreeSet<TxnMarker>,
    /// For each partition of `__transaction_state`, whether a replica had all its records at the last check.
    is_whole: BTreeMap<PartitionIndex, bool>,
    /// Whether the controller quorum was rebuilt from a surviving node. Such a recovery may lose PrepareCommit and
    /// PrepareAbort records.
    is_recovered: bool,
}

impl Invariant for PreparedMarkers {
    fn rule(&self) -> &'static str {
        "no marker is written without its Prepare record"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        match *observation {
            Observation::Stored(stored) if stored.partition.topic == TRANSACTIONS_TOPIC => {
                let mut is_whole = false;
                for (broker, replica) in &stored.replicas {
                    let committed = stored.committed_on(*broker, replica);
                    self.decisions
                        .extend(replica.decisions.range(..committed.0).map(|(_, one)| one));
                    // A replica is complete if it holds every record from offset 0 and all of them are known to be
                    // committed. A broker that has not opened the log has no high watermark, so its replica may not
                    // qualify.
                    is_whole |= committed == replica.end
                        && replica.end == stored.committed
                        && i64::try_from(replica.records.len()) == Ok(replica.end.0);
                }
                self.is_whole.insert(stored.partition.id.partition, is_whole);
            }
            Observation::Stored(stored) => {
                self.markers.extend(markers(stored).map(|(ending, _)| ending))
            }
            Observation::QuorumRecovered => self.is_recovered = true,
            Observation::Rests { .. }
                if !self.is_recovered && self.is_whole.values().all(|is_whole| *is_whole) =>
            {
                return self
                    .markers
                    .difference(&self.decisions)
                    .next()
                    .map(|one| format!("{one:?}"));
            }
            _ => {}
        }
        None
    }
}

/// Checks that a transaction ends at most 10 s after its timeout (invariant I15), using the last stable offsets in a
/// reader's fetch responses.
#[derive(Debug, Default)]
pub struct TransactionsEnd {
    /// For each partition with an open transaction: its last stable offset, and when that was first seen.
    held: BTreeMap<i32, (i64, Micros)>,
}

impl TransactionsEnd {
    /// A short description of this invariant, used to report violations.
    pub const RULE: &str = "a transaction ends soon after its timeout";

    /// Returns how long an open transaction has kept the partition's last stable offset at `stable`. Returns 0 if that
    /// offset has reached the high watermark.
    pub fn observe(
        &mut self,
        partition: i32,
        stable: i64,
        high_watermark: i64,
        now: Micros,
    ) -> Micros {
        let known = self.held.remove(&partition).filter(|(known, _)| *known == stable);
        if stable >= high_watermark {
            return 0;
        }
        now - self.held.entry(partition).or_insert(known.unwrap_or((stable, now))).1
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::PartitionView;
    use crate::machine::Replica;
    use headwater_log::AbortedTransaction;
    use headwater_metadata::image::{Image, PartitionImage};
    use headwater_types::{BrokerId, EndOffset, Offset};

    const ONE: BrokerId = BrokerId(1);

    fn ending(commits: bool) -> TxnMarker {
        (ProducerId(9), ProducerEpoch(1), commits)
    }

    /// Whether `rule` reports a violation for `replica`, with its log end and high watermark set to 2.
    fn breaks(rule: &mut dyn Invariant, topic: &str, replica: Replica) -> bool {
        let (state, end) = (PartitionImage::default(), EndOffset(2));
        let replica = Replica { end, high_watermark: end, ..replica };
        let partition = PartitionView { topic, ..PartitionView::example(&state) };
        let replicas = vec![(ONE, &replica)];
        rule.see(&Observation::Stored(&StoredReplicas {
            partition,
            replicas,
            committed: end,
            is_compacted: false,
        }))
        .is_some()
    }

    fn marked(commits: bool, raises: bool) -> Replica {
        Replica { markers: [(1, (ending(commits), raises))].into(), ..Replica::default() }
    }

    #[test]
    fn two_outcomes_of_an_epoch_are_reported_in_transaction_protocol_v2() {
        let rule = &mut OneOutcome::default();
        let seen = [(true, true), (true, true), (false, false), (false, true)];
        let broken = seen.map(|(commits, raises)| breaks(rule, "t", marked(commits, raises)));
        assert_eq!(broken, [false, false, false, true]);
    }

    #[test]
    fn a_transaction_is_open_until_its_marker_is_committed() {
        let broken = [(Some(1), 2), (None, 0), (None, 1), (Some(2), 2)].map(|(marker, stable)| {
            let (transactions, last_stable) = ([(0, marker)].into(), EndOffset(stable));
            breaks(
                &mut StableOffsets,
                "t",
                Replica { transactions, last_stable, ..Replica::default() },
            )
        });
        assert_eq!(broken, [false, false, true, true]);
    }

    #[test]
    fn a_marker_needs_its_prepare_record_unless_that_may_be_compacted() {
        let broken = [(true, 0), (false, 0), (false, 1)].map(|(commits, first)| {
            let rule = &mut PreparedMarkers::default();
            let records = (first..2).map(|offset| (offset, 0)).collect();
            let decisions = [(1, ending(commits))].into();
            breaks(rule, TRANSACTIONS_TOPIC, Replica { records, decisions, ..Replica::default() });
            breaks(rule, "t", marked(true, true));
            let (image, files) = (&Image::default(), &BTreeSet::new());
            rule.see(&Observation::Rests { broker: ONE, image, files, parked: 0, in_flight: 0 })
                .is_some()
        });
        assert_eq!(broken, [false, true, false]);
    }

    #[test]
    fn the_time_counts_while_the_last_stable_offset_stands_still() {
        let mut rule = TransactionsEnd::default();
        let seen = [(3, 5, 10), (3, 6, 30), (4, 6, 40), (6, 6, 50), (6, 6, 90)];
        assert_eq!(
            seen.map(|(stable, end, now)| rule.observe(0, stable, end, now)),
            [0, 20, 0, 0, 0]
        );
    }

    #[test]
    fn an_index_has_the_aborts_and_no_commit() {
        let (producer, last_stable) = (ProducerId(9), EndOffset(2));
        let entry = AbortedTransaction { producer, first: Offset(0), last: Offset(1), last_stable };
        let broken = [(false, 1), (true, 0), (false, 0), (true, 1)].map(|(commits, entries)| {
            let (transactions, aborted) = ([(0, Some(1))].into(), vec![entry; entries]);
            breaks(
                &mut IndexedAborts,
                "t",
                Replica { transactions, aborted, ..marked(commits, true) },
            )
        });
        assert_eq!(broken, [false, false, true, true]);
    }
}
