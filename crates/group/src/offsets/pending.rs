//! Offsets that producers have committed in transactions that are still open.

use crate::Turn;
use crate::record::Record;
use headwater_protocol::wire::Str;
use std::collections::{BTreeMap, BTreeSet};

/// The partitions that have an offset in an open transaction, by group.
#[derive(Default)]
pub(crate) struct PendingOffsets<'a>(BTreeMap<&'a str, BTreeSet<(&'a Str, i32)>>);

impl<'a> PendingOffsets<'a> {
    /// Collects the pending offsets of the groups that `is_wanted` accepts.
    pub fn of(turn: &Turn<'a>, is_wanted: impl Fn(&str) -> bool) -> Self {
        let mut pending = Self::default();
        for record in turn.pending() {
            if let Record::OffsetCommit(key, _) = record
                && is_wanted(&key.group)
            {
                pending.0.entry(&key.group).or_default().insert((&key.topic, key.partition));
            }
        }
        pending
    }

    /// Whether an open transaction has an offset for this partition.
    pub fn has(&self, group: &str, topic: &Str, partition: i32) -> bool {
        self.0.get(group).is_some_and(|partitions| partitions.contains(&(topic, partition)))
    }

    /// The partitions for which an open transaction has a pending offset of this group.
    pub fn partitions(&self, group: &str) -> impl Iterator<Item = (&'a Str, i32)> {
        self.0.get(group).into_iter().flatten().copied()
    }
}
