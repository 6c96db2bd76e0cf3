//! Checks the records that user programs write and read. The history checker cannot do that, because it requires every
//! record value to be unique.

use super::StoredReplicas;
use headwater_types::{TopicId, TopicPartition};
use std::collections::BTreeMap;

/// Checks that a record keeps its offset once a broker has served it or acknowledged it with `acks=all`. This must hold
/// in every later response, and on the disk of every electable replica. Compaction may still remove the record. Offsets
/// before the log start offset are not checked, because retention and DeleteRecords advance that offset.
#[derive(Debug, Default)]
pub struct KeptRecords {
    /// The digest of each record by its topic, partition and offset.
    known: BTreeMap<TopicId, BTreeMap<i32, BTreeMap<i64, u64>>>,
}

impl KeptRecords {
    /// The description of this invariant in violation reports.
    pub const RULE: &str = "a record that a program has written or read stays";

    /// Remembers a record that a broker has acknowledged or served. Returns false if a different record was seen at
    /// that offset before.
    pub fn record(&mut self, id: TopicPartition, offset: i64, content: u64) -> bool {
        let records = self.known.entry(id.topic).or_default().entry(id.partition.0).or_default();
        *records.entry(offset).or_insert(content) == content
    }

    /// Describes the first known record that is missing or different on a replica that could become leader. `None` if
    /// all match.
    pub fn check(&self, stored: &StoredReplicas<'_>) -> Option<String> {
        let StoredReplicas { partition, replicas, is_compacted, .. } = stored;
        let known = self.known.get(&partition.id.topic)?.get(&partition.id.partition.0)?;
        let mut candidates = replicas.iter().filter(|(broker, _)| partition.is_candidate(*broker));
        candidates.find_map(|(broker, replica)| {
            known.range(replica.start.0..).find_map(|(offset, content)| {
                let problem = match replica.contents.get(offset) {
                    Some(held) if held == content => return None,
                    None if *is_compacted && *offset < replica.end.0 => return None,
                    Some(_) => "another record",
                    None => "no record",
                };
                Some(format!("{partition}: broker {broker} has {problem} at {offset}"))
            })
        })
    }

    /// Whether any record of this topic is tracked. If so, the check needs the contents of the topic's replicas.
    pub fn covers(&self, topic: TopicId) -> bool {
        self.known.contains_key(&topic)
    }

    /// Whether no record has been tracked yet.
    pub fn is_empty(&self) -> bool {
        self.known.is_empty()
    }

    /// The number of distinct records tracked.
    pub fn count(&self) -> u64 {
        self.known.values().flat_map(BTreeMap::values).map(|records| records.len() as u64).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::PartitionView;
    use crate::machine::Replica;
    use headwater_metadata::image::PartitionImage;
    use headwater_types::{BrokerId, EndOffset, Offset};

    #[test]
    fn only_retention_and_compaction_remove_a_record_and_nothing_changes_it() {
        let state = PartitionImage { isr: vec![BrokerId(1)], ..PartitionImage::default() };
        let (partition, mut rule) = (PartitionView::example(&state), KeptRecords::default());
        let fits = [7, 7, 8].map(|content| rule.record(partition.id, 0, content));
        assert_eq!((fits, rule.count()), ([true, true, false], 1));
        for (broker, held, content, is_compacted, is_broken) in [
            (1, 0..1, Some(7), false, false),
            (1, 0..1, Some(8), true, true),
            (1, 0..1, None, false, true),
            (1, 0..1, None, true, false),
            (1, 0..0, None, true, true),
            (1, 1..1, None, false, false),
            (2, 0..0, None, false, false),
        ] {
            let (start, end) = (Offset(held.start), EndOffset(held.end));
            let contents = content.map(|content| (0, content)).into_iter().collect();
            let replica = Replica { start, end, contents, ..Replica::default() };
            let replicas = vec![(BrokerId(broker), &replica)];
            let stored = StoredReplicas { partition, replicas, committed: end, is_compacted };
            assert_eq!(rule.check(&stored).is_some(), is_broken, "{stored:?}");
        }
    }
}
