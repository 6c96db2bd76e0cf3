//! The records that one transaction has consumed.

use headwater_consumer::{Batch, Consumer, StartAt, TopicPartition};
use headwater_producer::PartitionKey;
use std::collections::BTreeMap;
use std::ops::Range;

/// If this is dropped before [`Input::committed`], the consumer reads the records again.
pub(crate) struct Input<'a> {
    pub consumer: &'a mut Consumer,
    pub records: usize,
    /// Of keys and values.
    pub bytes: usize,
    /// Set while the outcome of a commit is not known.
    pub is_in_doubt: bool,
    offsets: BTreeMap<TopicPartition, Range<i64>>,
}

impl<'a> Input<'a> {
    pub fn new(consumer: &'a mut Consumer) -> Self {
        Self { consumer, records: 0, bytes: 0, is_in_doubt: false, offsets: BTreeMap::new() }
    }

    pub fn add(&mut self, batch: &Batch) {
        let (Some(first), Some(last)) = (batch.first(), batch.last()) else { return };
        let offsets = self.offsets.entry(batch.source().clone()).or_insert(first.offset()..0);
        offsets.end = last.offset().saturating_add(1);
        self.records += batch.len();
        let parts = batch.iter().flat_map(|record| [record.key(), record.value()]);
        self.bytes += parts.flatten().map(<[u8]>::len).sum::<usize>();
    }

    /// The offsets to commit. A position may be behind markers, and then the group shows no lag for them.
    pub fn next_offsets(&self) -> BTreeMap<PartitionKey, i64> {
        let handle = self.consumer.handle();
        let next = |(at, offsets): (&TopicPartition, &Range<i64>)| {
            (
                PartitionKey::new(&*at.topic, at.partition),
                handle.position(at).unwrap_or(offsets.end),
            )
        };
        self.offsets.iter().map(next).collect()
    }

    pub fn committed(mut self) {
        self.offsets.clear();
    }
}

impl Drop for Input<'_> {
    fn drop(&mut self) {
        let firsts = self.offsets.iter().map(|(at, offsets)| (at.clone(), offsets.start));
        match self.is_in_doubt {
            _ if self.offsets.is_empty() => {}
            true => self.consumer.seek_to_committed_or(firsts),
            false => self
                .consumer
                .seek_unless_lost(firsts.map(|(at, first)| (at, StartAt::Offset(first)))),
        }
    }
}
