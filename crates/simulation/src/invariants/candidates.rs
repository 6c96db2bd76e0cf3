//! The replicas that a clean election may choose.

use super::{Invariant, Sight};
use headwater_types::{EndOffset, TopicPartition};
use std::collections::BTreeMap;

/// Every replica that is in sync or eligible reaches the true high watermark, which is the highest one that any
/// replica has ever known. So no such replica is truncated below it, and no leader commits without one of them.
#[derive(Debug, Default)]
pub struct CompleteCandidates {
    committed: BTreeMap<TopicPartition, EndOffset>,
}

impl Invariant for CompleteCandidates {
    fn rule(&self) -> &'static str {
        "a replica that may be elected has all committed records"
    }

    fn see(&mut self, sight: &Sight<'_>) -> Option<String> {
        let Sight::Running { partition, broker, log_end, high_watermark } = *sight else {
            return None;
        };
        let committed = self.committed.entry(partition.id).or_default();
        *committed = high_watermark.max(*committed);
        (partition.is_candidate(broker) && log_end < *committed)
            .then(|| format!("{partition}: broker {broker} ends at {log_end} of {committed}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::Known;
    use headwater_metadata::image::PartitionImage;
    use headwater_types::BrokerId;

    #[test]
    fn only_replicas_that_cannot_be_elected_may_lack_records() {
        let (isr, elr) = (vec![BrokerId(1)], vec![BrokerId(2)]);
        let state = PartitionImage { isr, elr, ..PartitionImage::default() };
        let mut rule = CompleteCandidates::default();
        let mut is_broken = |broker, end| {
            let (partition, broker, end) =
                (Known::example(&state), BrokerId(broker), EndOffset(end));
            rule.see(&Sight::Running { partition, broker, log_end: end, high_watermark: end })
                .is_some()
        };
        assert_eq!([is_broken(1, 9), is_broken(2, 9), is_broken(3, 8)], [false; 3]);
        assert_eq!([is_broken(1, 8), is_broken(2, 8)], [true; 2]);
    }
}
