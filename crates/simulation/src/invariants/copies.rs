//! Checks that enough disks hold each committed record.

use super::{Invariant, Observation, PartitionView, StoredReplicas};
use crate::network::MachineId;
use headwater_types::{EndOffset, TopicPartition};
use std::collections::BTreeMap;

/// At least `min.insync.replicas` disks hold each committed record.
///
/// A lowered minimum applies at once. Raising it copies no records, so a higher minimum applies only to records written
/// after this check has seen that all machines know the new value.
#[derive(Debug, Default)]
pub struct EnoughCopies {
    required: BTreeMap<TopicPartition, RequiredCopies>,
    /// The metadata log offset up to which each machine has applied records.
    applied: BTreeMap<MachineId, EndOffset>,
    /// The highest metadata end offset that any machine has ever applied. It is kept separately, because a restarting
    /// machine applies older metadata first.
    newest: EndOffset,
}

/// The required numbers of copies for a partition. None exceeds its replication factor.
#[derive(Debug)]
struct RequiredCopies {
    /// The required number of copies according to `min.insync.replicas` in the newest metadata.
    latest: usize,
    /// The required number of copies that applies to the last committed record.
    current: usize,
    /// A future requirement, as `(end offset, copies)`. It takes effect once a record beyond that offset is committed.
    pending: Option<(EndOffset, usize)>,
}

impl EnoughCopies {
    fn record_minimum(
        &mut self,
        PartitionView { id, state, .. }: PartitionView<'_>,
        minimum: usize,
    ) {
        let moving = state.adding_replicas.len().max(state.removing_replicas.len());
        let latest = minimum.min(state.replicas.len().saturating_sub(moving));
        let old = self.required.entry(id).or_insert(RequiredCopies {
            latest,
            current: latest,
            pending: None,
        });
        let pending = old.pending.map(|(end, minimum)| (end, minimum.min(latest)));
        *old = RequiredCopies { latest, current: old.current.min(latest), pending };
    }

    fn check_copies(
        &mut self,
        StoredReplicas { partition, replicas, committed, .. }: &StoredReplicas<'_>,
    ) -> Option<String> {
        let required = self.required.get_mut(&partition.id)?;
        if let Some((_, minimum)) = required.pending.take_if(|(end, _)| *end < *committed) {
            required.current = minimum;
        }
        let ends = replicas.iter().map(|(_, replica)| replica.end);
        if self.applied.values().all(|end| *end == self.newest)
            && replicas.len() == partition.state.replicas.len()
        {
            required.pending = Some((ends.clone().fold(*committed, Ord::max), required.latest));
        }
        // Subtract only the replicas known to lack committed records, because a disk that could not be read may still
        // hold them.
        let short = ends.filter(|end| end < committed).count();
        let (copies, due) =
            (partition.state.replicas.len().saturating_sub(short), required.current);
        (copies < due).then(|| format!("{partition}: {copies} of {due} reach {committed}"))
    }
}

impl Invariant for EnoughCopies {
    fn rule(&self) -> &'static str {
        "committed records are on as many disks as promised"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        match *observation {
            Observation::Applied { machine, image } => {
                self.applied.insert(machine, image.position().end);
                self.newest = self.newest.max(image.position().end);
            }
            Observation::Decided { partition, image } => {
                self.record_minimum(partition, partition.min_isr(image).unwrap_or(1))
            }
            Observation::Copies(stored) => return self.check_copies(stored),
            _ => {}
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::Replica;
    use headwater_metadata::image::PartitionImage;
    use headwater_types::BrokerId;

    /// Whether the rule reports a violation when only one of two replicas has the committed records.
    fn is_broken(rule: &mut EnoughCopies, (minimum, committed): (usize, i64)) -> bool {
        let state = PartitionImage { replicas: [1, 2].map(BrokerId).into(), ..Default::default() };
        let (partition, committed) = (PartitionView::example(&state), EndOffset(committed));
        let (sound, empty) = (Replica { end: committed, ..Replica::default() }, Replica::default());
        let replicas = vec![(BrokerId(1), &sound), (BrokerId(2), &empty)];
        rule.record_minimum(partition, minimum);
        rule.see(&Observation::Copies(&StoredReplicas {
            partition,
            replicas,
            committed,
            is_compacted: false,
        }))
        .is_some()
    }

    #[test]
    fn a_raised_minimum_applies_to_later_records_and_a_lowered_one_at_once() {
        let mut rule = EnoughCopies::default();
        let broken =
            [(2, 5), (1, 6), (2, 7), (2, 7), (2, 8)].map(|step| is_broken(&mut rule, step));
        assert_eq!(broken, [true, false, false, false, true]);
    }

    #[test]
    fn a_raised_minimum_does_not_apply_while_a_machine_has_older_metadata() {
        let applied = [(MachineId(0), EndOffset(1))].into();
        let mut rule = EnoughCopies { applied, newest: EndOffset(2), ..EnoughCopies::default() };
        assert_eq!([(1, 6), (2, 7), (2, 8)].map(|step| is_broken(&mut rule, step)), [false; 3]);
    }
}
