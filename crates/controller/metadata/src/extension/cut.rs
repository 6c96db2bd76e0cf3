//! Cuts: the recorded truncations of mirrored partitions that had diverged from their source.

use crate::limits::CUTS_PER_PARTITION_MAX;
use headwater_types::{EndOffset, LeaderEpoch, Offset, PartitionIndex, TopicPartition};
use rpds::RedBlackTreeMapSync;

/// The removal of a partition's diverged tail. It is recorded only after the tail has been saved.
///
/// The source has other leader epochs than the tail at the same offsets. So a replica can tell from its own epochs
/// whether it still has the tail, however long it was down.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cut {
    pub partition: TopicPartition,
    /// The first removed offset.
    pub offset: Offset,
    /// The log end before the cut.
    pub old_end: EndOffset,
    /// The leader epochs of the tail, each with its first offset in the tail, in ascending order.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// The partition's first leader epoch after the cut.
    pub leader_epoch: LeaderEpoch,
    /// The topic that holds the tail's records. Empty if the tail had none.
    pub saved_in: String,
    /// The number of saved records.
    pub records: u64,
}

impl Cut {
    /// The tail's leader epoch at an offset, or `None` outside the tail. At `old_end` it is the tail's last epoch, which
    /// a log keeps when all its records have expired.
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        let begun = self.epochs.iter().rfind(|(_, start)| *start <= offset);
        begun.map(|(epoch, _)| *epoch).filter(|_| offset.as_end() <= self.old_end)
    }

    pub fn has_epoch(&self, epoch: LeaderEpoch) -> bool {
        self.epochs.iter().any(|(own, _)| *own == epoch)
    }
}

/// The latest cuts of a topic's partitions. Cloning is cheap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicCuts(RedBlackTreeMapSync<PartitionIndex, Vec<Cut>>);

impl TopicCuts {
    /// A partition's cuts, oldest first.
    pub fn of(&self, partition: PartitionIndex) -> &[Cut] {
        self.0.get(&partition).map_or(&[], Vec::as_slice)
    }

    /// All cuts, by partition and then by age.
    pub fn iter(&self) -> impl Iterator<Item = &Cut> {
        self.0.values().flatten()
    }

    pub(crate) fn push(&mut self, cut: Cut) {
        let index = cut.partition.partition;
        let known = self.of(index);
        let excess = (known.len() + 1).saturating_sub(CUTS_PER_PARTITION_MAX);
        let kept = known.iter().skip(excess).cloned().chain([cut]).collect();
        self.0.insert_mut(index, kept);
    }
}
