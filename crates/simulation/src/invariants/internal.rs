//! Checks that the internal offsets topic reaches its replication factor.

use super::{Invariant, Observation};
use headwater_types::TopicPartition;
use std::collections::BTreeSet;

/// Checks that each `__consumer_offsets` partition reaches its configured replication factor once enough brokers are
/// active. A later reassignment to fewer replicas is not a violation.
#[derive(Debug, Default)]
pub struct OffsetsReplicated {
    complete: BTreeSet<TopicPartition>,
}

impl Invariant for OffsetsReplicated {
    fn rule(&self) -> &'static str {
        "the offsets topic gets its replicas once the brokers are there"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::Offsets { partition, wanted, active } = *observation else { return None };
        if partition.state.replicas.len() >= wanted {
            self.complete.insert(partition.id);
        }
        (active >= wanted && !self.complete.contains(&partition.id))
            .then(|| format!("{partition} has never had {wanted} replicas"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::PartitionView;
    use headwater_metadata::image::PartitionImage;
    use headwater_types::BrokerId;

    #[test]
    fn only_a_partition_that_has_never_grown_is_reported() {
        let mut rule = OffsetsReplicated::default();
        let broken = [(2, 2), (2, 3), (3, 3), (2, 3)].map(|(replicas, active)| {
            let replicas = (0..replicas).map(BrokerId).collect();
            let state = PartitionImage { replicas, ..PartitionImage::default() };
            let partition = PartitionView::example(&state);
            rule.see(&Observation::Offsets { partition, wanted: 3, active }).is_some()
        });
        assert_eq!(broken, [false, true, false, false]);
    }
}
