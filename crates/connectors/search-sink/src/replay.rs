//! Tells a replay from a version conflict, where the offset is the version. It does no I/O.
//!
//! The server rejects a record if its document has a higher version. In a replay that version is the offset of a later
//! record of the same document in the same partition. So a version beyond the partition's end is a conflict at once.
//! A lower version turns out to be one when its offset comes with another document.

use headwater_connector::{Origin, TopicPartition};
use std::collections::BTreeMap;

/// Further records of a long replay count as replayed without the second check.
const UNCONFIRMED_MAX: usize = 100_000;

#[derive(Default)]
pub(crate) struct Replays {
    /// The hashes of the documents by the stored version and the record's offset.
    unconfirmed: BTreeMap<TopicPartition, BTreeMap<(i64, i64), u64>>,
    count: usize,
}

pub(crate) fn partition(origin: &Origin) -> TopicPartition {
    (origin.topic.clone(), origin.partition)
}

impl Replays {
    /// Whether the record can be a replay, if the server has `version` and the partition ends at `end`.
    pub fn admit(
        &mut self,
        origin: &Origin,
        document: u64,
        version: i64,
        end: Option<i64>,
    ) -> bool {
        if end.is_some_and(|end| version >= end) {
            return false;
        }
        if self.count < UNCONFIRMED_MAX {
            let records = self.unconfirmed.entry(partition(origin)).or_default();
            self.count += usize::from(records.insert((version, origin.offset), document).is_none());
        }
        true
    }

    /// Takes note of a record, and returns the offsets of the earlier ones that it proves to be conflicts.
    pub fn pass(&mut self, origin: &Origin, document: u64) -> Vec<i64> {
        let mut conflicts = Vec::new();
        if self.count > 0
            && let Some(records) = self.unconfirmed.get_mut(&partition(origin))
        {
            while let Some(first) = records.first_entry().filter(|it| it.key().0 <= origin.offset) {
                let ((version, offset), expected) = first.remove_entry();
                self.count -= 1;
                conflicts
                    .extend((version == origin.offset && expected != document).then_some(offset));
            }
        }
        conflicts
    }

    pub fn close(&mut self, partition: &TopicPartition) {
        self.count -= self.unconfirmed.remove(partition).map_or(0, |it| it.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_record_of_the_document_explains_its_version() {
        let (mut replays, at) = (Replays::default(), |offset| Origin::new("t", 0, offset));
        assert!(!replays.admit(&at(0), 1, 9, Some(9)));
        for (offset, document, version) in [(1, 1, 5), (2, 2, 5), (3, 3, 6)] {
            assert!(replays.admit(&at(offset), document, version, Some(9)));
        }
        assert_eq!(replays.pass(&Origin::new("t", 1, 5), 7), [0; 0]);
        assert_eq!(replays.pass(&at(5), 1), [2]);
        // Compaction has removed offset 6.
        assert_eq!((replays.pass(&at(7), 4), replays.count), (Vec::new(), 0));
    }
}
