//! Invariants for record batches, both on disk and as served to clients.

use super::{Invariant, Observation};
use headwater_log::check::Meaning;
use headwater_protocol::records::ReceivedBatches;
use headwater_types::Offset;
use std::collections::BTreeMap;

/// Checks that, in an uncompacted log, a producer's sequence numbers have no gaps or duplicates within a producer
/// epoch.
#[derive(Debug)]
pub struct GaplessSequences;

impl Invariant for GaplessSequences {
    fn rule(&self) -> &'static str {
        "a producer's sequences have no gap and no repeat"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::Stored(stored) = *observation else { return None };
        let mut replicas = stored.replicas.iter().filter(|_| !stored.is_compacted);
        replicas.find_map(|(broker, replica)| {
            let mut next = BTreeMap::new();
            let (producer, sequences) =
                replica.sequences.iter().find(|(producer, sequences)| {
                    next.insert(producer, sequences.end).is_some_and(|next| next != sequences.start)
                })?;
            Some(format!("{} on broker {broker}: {sequences:?} of {producer:?}", stored.partition))
        })
    }
}

/// Checks that indexes, producer snapshots, epochs and checkpoints match the batches after a clean shutdown. The files
/// are checked directly, because clients would not notice a follower's bad file until it became leader.
#[derive(Debug)]
pub struct VerifiedFiles;

impl Invariant for VerifiedFiles {
    fn rule(&self) -> &'static str {
        "a clean stop leaves files that pass `log verify`"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::Found { broker, finding } = *observation else { return None };
        // Tolerate a producer snapshot that a power cut left partly written. Its checksum fails, so the broker ignores
        // it.
        let is_torn = finding.file.extension().is_some_and(|is| is == "snapshot")
            && !finding.problem.contains("offset");
        // Ignore stray and leftover files, because the `NoOrphans` invariant checks those.
        (!is_torn && !matches!(finding.meaning, Meaning::Stray | Meaning::Leftover))
            .then(|| format!("broker {broker}: {finding}"))
    }
}

/// Checks that a flipped bit in an offset index changes no read result. The index is only a hint, so each offset must
/// lead to the same batch as before.
#[derive(Debug)]
pub struct SameLookups;

impl SameLookups {
    /// The invariant's name in violation reports.
    pub const RULE: &str = "a damaged index changes no answer";

    /// Compares the first offset that a read of each offset returns, before and after the damage. `after` is `None` if
    /// the log cannot be read any more.
    pub fn check(before: &[Offset], after: Option<&[Offset]>) -> Option<String> {
        let Some(after) = after.filter(|after| after.len() == before.len()) else {
            return Some("its log cannot be read to its end".to_owned());
        };
        let (before, after) = before.iter().zip(after).find(|(before, after)| before != after)?;
        Some(format!("a read begins at {after}, and not at {before}"))
    }
}

/// Checks that every batch served to a client has a valid checksum.
#[derive(Debug)]
pub struct ServedChecksums;

impl Invariant for ServedChecksums {
    fn rule(&self) -> &'static str {
        "every batch that is served passes its checksum"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::Served { key, records } = *observation else { return None };
        let batches = ReceivedBatches::parse_fetched(records.clone()).batches;
        let error = batches.into_iter().find_map(|batch| batch.validate().err())?;
        Some(format!("{key}: {error}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::{PartitionView, StoredReplicas};
    use crate::machine::Replica;
    use headwater_history::Key;
    use headwater_metadata::image::PartitionImage;
    use headwater_protocol::records::{BatchBuilder, BatchOptions, NewRecord};
    use headwater_types::{BrokerId, EndOffset, ProducerEpoch, ProducerId};

    #[test]
    fn a_gap_and_a_repeat_are_reported_and_a_new_epoch_is_not() {
        let state = PartitionImage::default();
        let broken = [(0, 7), (0, 8), (0, 5), (1, 0)].map(|(epoch, first)| {
            let of = |epoch| (ProducerId(9), ProducerEpoch(epoch));
            let sequences = vec![(of(0), 5..7), (of(epoch), first..first + 2)];
            let replica = Replica { sequences, ..Replica::default() };
            let (partition, replicas) =
                (PartitionView::example(&state), vec![(BrokerId(1), &replica)]);
            let stored = StoredReplicas {
                partition,
                replicas,
                committed: EndOffset(0),
                is_compacted: false,
            };
            GaplessSequences.see(&Observation::Stored(&stored)).is_some()
        });
        assert_eq!(broken, [false, true, true, false]);
    }

    #[test]
    fn a_wrong_byte_is_reported() {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        batch.push(NewRecord::default()).unwrap();
        let sound = batch.finish().unwrap().into_bytes();
        let broken = [0, 1].map(|flipped| {
            let mut bytes = sound.to_vec();
            *bytes.last_mut().unwrap() ^= flipped;
            ServedChecksums
                .see(&Observation::Served { key: Key(1), records: &bytes.into() })
                .is_some()
        });
        assert_eq!(broken, [false, true]);
    }
}
