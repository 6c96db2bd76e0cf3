//! One partition's data from a Fetch response, decoded as the application reads it.
//!
//! Batches are decompressed and checked only when they are read, so buffered records take no more memory than their
//! fetched bytes. Control records, aborted records and records before the position are skipped, but the position still
//! advances.

use super::finished::FinishedList;
use super::limits::BATCH_BYTES_MAX;
use super::partition::TopicPartition;
use super::record::{BatchData, Record};
use bytes::Bytes;
use headwater_protocol::messages::fetch::AbortedTransaction;
use headwater_protocol::records::{
    self, BatchError, BatchHeader, Codec, ControlType, FetchedBatches, MAGIC, ReceivedBatch,
    ReceivedBatches, RecordCursor, ValidBatch,
};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

/// One partition's fetched records that the application has not read yet.
#[derive(Debug)]
pub struct Fetched {
    source: TopicPartition,
    /// The partition's generation (a number that changes with each seek) at the time of the fetch. If it has changed
    /// since, these records are obsolete.
    pub(super) generation: u64,
    /// The offset of the next record to deliver.
    next: i64,
    /// The leader epoch of the last batch that was opened; -1 if there is none.
    epoch: i32,
    batches: VecDeque<ReceivedBatch>,
    open_batch: Option<OpenBatch>,
    /// A decoding error, which is returned once all records before the damage have been read.
    decode_error: Option<BatchError>,
    /// The aborted transactions whose records must be skipped. `None` with `read_uncommitted`, which delivers aborted
    /// records too.
    aborted: Option<AbortedTransactions>,
    /// The fetched size in bytes.
    bytes: usize,
    /// Whether the last [`Fetched::take`] returned records.
    has_delivered: bool,
    /// The records that the partition's last owner has finished. They are skipped.
    pub(super) finished: Option<Arc<FinishedList>>,
    /// Whether a record has proved that list void.
    pub(super) has_voided: bool,
    /// The number of finished records that the last [`Fetched::take`] skipped.
    pub(crate) skipped: usize,
}

/// The batch that is being read.
#[derive(Debug)]
struct OpenBatch {
    records: Records,
    /// The offset after the batch's last record.
    end: i64,
    /// The memory that the batch takes beyond its fetched bytes.
    decompressed_bytes: usize,
}

#[derive(Debug)]
enum Records {
    Current(RecordCursor, Arc<BatchData>),
    /// Records in message format v0 or v1.
    Legacy(std::vec::IntoIter<records::Record>),
}

impl Records {
    fn is_done(&self) -> bool {
        match self {
            Self::Current(cursor, _) => cursor.is_done(),
            Self::Legacy(records) => records.as_slice().is_empty(),
        }
    }
}

/// Tracks which producers are inside an aborted transaction at the current offset.
#[derive(Debug)]
struct AbortedTransactions {
    /// Aborted transactions that have not been reached yet, in descending order of first offset.
    upcoming: Vec<AbortedTransaction>,
    producers: BTreeSet<i64>,
}

/// The end of the fetched data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct End {
    /// The offset after the last complete batch.
    pub offset: i64,
    /// The leader epoch of the last complete batch; -1 in the legacy formats, which have none.
    pub epoch: i32,
}

/// The content of a log at one offset.
#[cfg(feature = "net")]
pub(crate) enum AtOffset {
    Record(Record),
    /// A transaction marker, or a record of an aborted transaction.
    Hidden,
    /// Compaction has removed the record.
    Removed,
}

impl Fetched {
    /// Splits the fetched bytes into batches. Returns `None` if there is no complete batch.
    ///
    /// # Errors
    /// The first batch has an invalid length, so no later batch can be located.
    pub(super) fn new(
        source: TopicPartition,
        generation: u64,
        from: i64,
        records: Bytes,
        aborted: Option<Vec<AbortedTransaction>>,
    ) -> Result<Option<(Self, End)>, BatchError> {
        let bytes = records.len();
        let FetchedBatches { batches, damage, .. } = ReceivedBatches::parse_fetched(records);
        let Some(last) = batches.last() else { return damage.map_or(Ok(None), Err) };
        let end = end_of(last)?;
        let aborted = aborted.map(|mut coming| {
            coming.sort_by_key(|transaction| std::cmp::Reverse(transaction.first_offset));
            AbortedTransactions { upcoming: coming, producers: BTreeSet::new() }
        });
        let fetched = Self {
            source,
            generation,
            next: from,
            epoch: -1,
            batches: batches.into(),
            open_batch: None,
            decode_error: damage,
            aborted,
            bytes,
            has_delivered: false,
            finished: None,
            has_voided: false,
            skipped: 0,
        };
        Ok(Some((fetched, end)))
    }

    /// Finds the record at `offset` in the response to a fetch from that offset.
    #[cfg(feature = "net")]
    pub(crate) fn find(
        source: TopicPartition,
        offset: i64,
        records: Bytes,
        aborted: Option<Vec<AbortedTransaction>>,
    ) -> Result<AtOffset, BatchError> {
        let Some((mut fetched, _)) = Self::new(source, 0, offset, records, aborted)? else {
            return Ok(AtOffset::Removed);
        };
        if let Some(first) = fetched.batches.front().filter(|it| it.magic() == MAGIC).cloned() {
            let first = first.validate()?;
            let offsets = first.header().base_offset.0..first.header().end_offset().0;
            if offsets.contains(&offset) && fetched.is_skipped(&first)? {
                return Ok(AtOffset::Hidden);
            }
        }
        let record = fetched.take(1)?.pop().filter(|record| record.offset() == offset);
        Ok(record.map_or(AtOffset::Removed, AtOffset::Record))
    }

    /// The records of a batch that has not come from a fetch. `None` if the batch is incomplete.
    ///
    /// # Errors
    /// The batch has an invalid length or header.
    pub fn of_batch(source: TopicPartition, batch: Bytes) -> Result<Option<Self>, BatchError> {
        Ok(Self::new(source, 0, 0, batch, None)?.map(|(fetched, _)| fetched))
    }

    /// The end of the last range of offsets from which compaction has removed something, or 0. No batch may be read yet.
    pub(super) fn compacted_end(&self) -> i64 {
        let (mut next, mut compacted_end) = (self.next, 0);
        for header in self.batches.iter().filter_map(|batch| batch.header().ok()) {
            let (base, end) = (header.base_offset.0, header.end_offset().0);
            if i64::from(header.records_count) < end.saturating_sub(base) {
                compacted_end = end;
            } else if next < base {
                compacted_end = base;
            }
            next = end;
        }
        compacted_end
    }

    /// The records' partition.
    pub fn source(&self) -> &TopicPartition {
        &self.source
    }

    /// The offset of the next record to deliver.
    pub fn next_offset(&self) -> i64 {
        self.next
    }

    /// The leader epoch of the last batch read; -1 if it is unknown.
    pub fn epoch(&self) -> i32 {
        self.epoch
    }

    /// Whether all fetched batches and any decode error have been taken.
    pub fn is_exhausted(&self) -> bool {
        self.open_batch.is_none() && self.batches.is_empty() && self.decode_error.is_none()
    }

    /// Whether the last [`Fetched::take`] returned records.
    pub(super) fn has_delivered(&self) -> bool {
        self.has_delivered
    }

    /// The fetched size in bytes, including records that were already read.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn decompressed_bytes(&self) -> usize {
        self.open_batch.as_ref().map_or(0, |batch| batch.decompressed_bytes)
    }

    /// Reads up to `count` records. The result is empty if only records that applications do not see remain, such as
    /// transaction markers.
    ///
    /// # Errors
    /// The record at [`Fetched::next_offset`] and all later ones cannot be read. Earlier calls have returned the
    /// records before it.
    pub fn take(&mut self, count: usize) -> Result<Vec<Record>, BatchError> {
        let mut taken = Vec::new();
        let outcome = self.take_into(&mut taken, count);
        self.deliver(taken, outcome)
    }

    /// Like [`Fetched::take`], but also stops once the records have `bytes_max`.
    #[cfg(feature = "net")]
    pub(crate) fn take_within(
        &mut self,
        count: usize,
        bytes_max: usize,
    ) -> Result<Vec<Record>, BatchError> {
        let (mut taken, mut bytes, mut outcome) = (Vec::new(), 0, Ok(()));
        for wanted in 1..=count {
            outcome = self.take_into(&mut taken, wanted);
            let Some(record) = taken.get_mut(wanted - 1) else { break };
            // A record that waits must not keep its batch in memory.
            *record = record.detached();
            bytes += record.bytes();
            if bytes >= bytes_max {
                break;
            }
        }
        self.deliver(taken, outcome)
    }

    fn deliver(
        &mut self,
        mut taken: Vec<Record>,
        outcome: Result<(), BatchError>,
    ) -> Result<Vec<Record>, BatchError> {
        if let Err(error) = outcome {
            self.stop_at(error);
        }
        let count = taken.len();
        if let Some(list) = &self.finished {
            taken.retain(|record| {
                let is_finished = list.contains(record);
                self.has_voided |= is_finished.is_none();
                self.has_voided || is_finished == Some(false)
            });
            self.finished.take_if(|list| self.has_voided || list.end() <= self.next);
        }
        self.skipped = count - taken.len();
        self.has_delivered = !taken.is_empty();
        match &self.decode_error {
            Some(error) if count == 0 => Err(error.clone()),
            _ => Ok(taken),
        }
    }

    /// Stores the error, and discards all unread records.
    fn stop_at(&mut self, damage: BatchError) {
        (self.open_batch, self.decode_error) = (None, Some(damage));
        self.batches.clear();
    }

    /// The fast path: the next record of the open batch, without allocating or checking other batches. Returns `None`
    /// at the batch's last record or without an open batch; [`Fetched::take`] handles those cases.
    pub(super) fn take_inner(&mut self) -> Option<Record> {
        let open_batch = self.open_batch.as_mut().filter(|_| self.finished.is_none())?;
        let Records::Current(cursor, origin) = &mut open_batch.records else {
            return None;
        };
        while cursor.left() > 1 {
            let view = match cursor.next_view()? {
                Ok(view) => view,
                Err(error) => {
                    self.stop_at(error);
                    return None;
                }
            };
            if view.offset.0 >= self.next {
                self.next = view.offset.0.saturating_add(1);
                return Some(Record::new(origin, &view));
            }
        }
        None
    }

    fn take_into(&mut self, taken: &mut Vec<Record>, count: usize) -> Result<(), BatchError> {
        while taken.len() < count {
            if self.open_batch.is_none() && !self.begin_batch()? {
                break;
            }
            let Some(reading) = &mut self.open_batch else { break };
            match &mut reading.records {
                Records::Current(cursor, origin) => {
                    taken.reserve(cursor.left().min(count - taken.len()));
                    // This is the hot loop of a busy consumer.
                    while taken.len() < count
                        && let Some(view) = cursor.next_view()
                    {
                        let view = view?;
                        if view.offset.0 >= self.next {
                            self.next = view.offset.0.saturating_add(1);
                            taken.push(Record::new(origin, &view));
                        }
                    }
                }
                Records::Legacy(records) => {
                    while taken.len() < count
                        && let Some(record) = records.next()
                    {
                        if record.offset.0 >= self.next {
                            self.next = record.offset.0.saturating_add(1);
                            taken.push(Record::legacy(&self.source, &record));
                        }
                    }
                }
            }
            if reading.records.is_done() {
                self.next = self.next.max(reading.end);
                self.open_batch = None;
            }
        }
        Ok(())
    }

    /// Opens the next batch that has records to deliver. Returns `false` if there is none.
    fn begin_batch(&mut self) -> Result<bool, BatchError> {
        while let Some(batch) = self.batches.front() {
            let end = end_of(batch)?;
            let reading = if end.offset <= self.next {
                None
            } else if batch.magic() == MAGIC {
                let batch = batch.clone().validate()?;
                if self.is_skipped(&batch)? {
                    None
                } else {
                    let records = batch.records(BATCH_BYTES_MAX)?;
                    let bytes = records.bytes().clone();
                    let is_compressed = batch.codec() != Codec::None;
                    let decompressed_bytes = if is_compressed { bytes.len() } else { 0 };
                    let source = self.source.clone();
                    let origin = Arc::new(BatchData { source, bytes, epoch: end.epoch });
                    let records = Records::Current(RecordCursor::new(records), origin);
                    Some(OpenBatch { records, end: end.offset, decompressed_bytes })
                }
            } else {
                let records = batch.legacy_records(BATCH_BYTES_MAX)?.into_iter();
                let records = Records::Legacy(records);
                Some(OpenBatch { records, end: end.offset, decompressed_bytes: 0 })
            };
            self.epoch = end.epoch;
            self.batches.pop_front();
            if reading.is_some() {
                self.open_batch = reading;
                return Ok(true);
            }
            self.next = self.next.max(end.offset);
        }
        Ok(false)
    }

    /// Whether a batch is hidden from the application: it holds control records, or belongs to an aborted transaction.
    fn is_skipped(&mut self, batch: &ValidBatch) -> Result<bool, BatchError> {
        let header = batch.header();
        if let Some(aborted) = &mut self.aborted {
            aborted.advance_to(header);
            if header.attributes.is_control() && is_abort(batch)? {
                aborted.producers.remove(&header.producer_id.0);
            }
            if header.attributes.is_transactional()
                && aborted.producers.contains(&header.producer_id.0)
            {
                return Ok(true);
            }
        }
        Ok(header.attributes.is_control())
    }
}

impl AbortedTransactions {
    /// Marks the aborted transactions that begin in or before this batch as active.
    fn advance_to(&mut self, header: &BatchHeader) {
        while let Some(next) = self.upcoming.last()
            && next.first_offset <= header.last_offset().0
        {
            self.producers.insert(next.producer_id);
            self.upcoming.pop();
        }
    }
}

fn is_abort(batch: &ValidBatch) -> Result<bool, BatchError> {
    let records = batch.records(BATCH_BYTES_MAX)?;
    let Some(record) = records.views().next() else { return Ok(false) };
    Ok(record?.key.and_then(ControlType::from_key) == Some(ControlType::Abort))
}

fn end_of(batch: &ReceivedBatch) -> Result<End, BatchError> {
    if batch.magic() == MAGIC {
        let header = batch.header()?;
        return Ok(End { offset: header.end_offset().0, epoch: header.leader_epoch.0 });
    }
    // In the legacy formats, the leading offset field is that of the last record, compressed or not.
    let too_short = BatchError::TooShort { bytes: batch.size_bytes() };
    let last = batch.bytes().first_chunk::<8>().ok_or(too_short)?;
    Ok(End { offset: i64::from_be_bytes(*last).saturating_add(1), epoch: -1 })
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_protocol::records::{
        BatchBuilder, BatchOptions, Codec, EndTransactionMarker, NewRecord, ProducerStamp,
    };
    use headwater_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

    fn batch(base: i64, values: &[&str], options: BatchOptions) -> Bytes {
        let mut builder = BatchBuilder::new(BatchOptions { base_offset: Offset(base), ..options });
        for value in values {
            let value = Some(value.as_bytes());
            builder.push(NewRecord { timestamp: 0, key: None, value, headers: &[] }).unwrap();
        }
        builder.finish().unwrap().into_bytes()
    }

    fn by_producer(id: i64) -> BatchOptions {
        let stamp = ProducerStamp { id: ProducerId(id), epoch: ProducerEpoch(0), base_sequence: 0 };
        BatchOptions { producer: Some(stamp), transactional: true, ..Default::default() }
    }

    fn marker(base: i64, id: i64, commit: bool) -> Bytes {
        let marker = EndTransactionMarker { commit, coordinator_epoch: 0 };
        let batch = marker.to_batch(ProducerId(id), ProducerEpoch(0), 0).unwrap();
        batch.with_place(Offset(base), LeaderEpoch(0)).to_bytes()
    }

    fn fetched(from: i64, batches: &[Bytes], aborted: Option<&[(i64, i64)]>) -> Fetched {
        let aborted = aborted.map(|aborted| {
            let of = |&(producer_id, first_offset): &(i64, i64)| AbortedTransaction {
                producer_id,
                first_offset,
                ..Default::default()
            };
            aborted.iter().map(of).collect()
        });
        let source = TopicPartition::new("t", 0);
        Fetched::new(source, 0, from, batches.concat().into(), aborted).unwrap().unwrap().0
    }

    fn all(fetched: &mut Fetched) -> Vec<(i64, String)> {
        let text = |value: Option<&[u8]>| String::from_utf8(value.unwrap().to_vec()).unwrap();
        let records = fetched.take(usize::MAX).unwrap();
        assert!(fetched.is_exhausted());
        records.iter().map(|record| (record.offset(), text(record.value()))).collect()
    }

    #[test]
    fn only_offsets_that_the_log_lacks_count_as_compacted() {
        let (two, plain) =
            (|base| batch(base, &["a", "b"], by_producer(7)), BatchOptions::default());
        let whole = [two(0), marker(2, 7, false), batch(3, &["c"], plain)];
        assert_eq!([0, 1].map(|from| fetched(from, &whole, None).compacted_end()), [0, 0]);
        assert_eq!(fetched(0, &[two(0), two(5), marker(7, 7, true)], None).compacted_end(), 5);
        assert_eq!(fetched(1, &[two(4), two(6)], None).compacted_end(), 4);
    }

    #[test]
    fn the_records_of_the_worker_loop_keep_no_fetch_in_memory() {
        let bytes = batch(0, &["a", "bb", "ccc", "dddd"], BatchOptions::default());
        let bytes = Bytes::from(bytes.to_vec());
        let new = Fetched::new(TopicPartition::new("t", 0), 0, 0, bytes.clone(), None);
        let records = new.unwrap().unwrap().0.take_within(9, 4).unwrap();
        let values: Vec<_> = records.iter().map(|record| record.value().unwrap()).collect();
        assert_eq!(values, ["a", "bb", "ccc"].map(str::as_bytes));
        assert!(bytes.is_unique());
    }

    #[test]
    fn a_replaced_record_voids_the_list_of_finished_records() {
        let read = |epoch, timestamp| {
            let options = BatchOptions { leader_epoch: LeaderEpoch(epoch), ..Default::default() };
            let mut builder = BatchBuilder::new(options);
            (0..4)
                .for_each(|_| builder.push(NewRecord { timestamp, ..Default::default() }).unwrap());
            fetched(0, &[builder.finish().unwrap().into_bytes()], None)
        };
        let mut finished = crate::core::finished::Finished::starting_at(0);
        finished.note_delivered(&read(3, 50).take(4).unwrap(), 0);
        let list = Arc::new(finished.list(Default::default(), &[0, 2], 4));
        for (epoch, timestamp, expected) in [(3, 50, 2), (4, 50, 4), (3, 51, 4)] {
            let mut fetched =
                Fetched { finished: Some(Arc::clone(&list)), ..read(epoch, timestamp) };
            assert_eq!(fetched.take(4).unwrap().len(), expected);
        }
    }

    fn expected(records: &[(i64, &str)]) -> Vec<(i64, String)> {
        records.iter().map(|&(offset, value)| (offset, value.to_owned())).collect()
    }

    #[test]
    fn reading_begins_in_the_middle_of_a_batch_and_stops_anywhere() {
        for codec in Codec::ALL {
            let options = || BatchOptions { compression: codec.into(), ..Default::default() };
            let batches =
                [batch(10, &["a", "b", "c"], options()), batch(13, &["d", "e"], options())];
            for count in 1..6 {
                let mut fetched = fetched(11, &batches, None);
                let mut offsets = Vec::new();
                while !fetched.is_exhausted() {
                    let records = fetched.take(count).unwrap();
                    assert!(records.len() <= count);
                    offsets.extend(records.iter().map(Record::offset));
                    assert_eq!(fetched.next_offset(), offsets.last().unwrap() + 1);
                }
                assert_eq!(offsets, [11, 12, 13, 14], "{codec} by {count}");
            }
        }
    }

    #[test]
    fn markers_are_always_skipped_and_aborted_records_with_read_committed() {
        let batches = [
            batch(0, &["kept"], by_producer(1)),
            batch(1, &["aborted"], by_producer(2)),
            marker(2, 2, false),
            batch(3, &["later"], by_producer(2)),
            marker(4, 1, true),
            marker(5, 2, true),
        ];
        let mut committed = fetched(0, &batches, Some(&[(2, 1)]));
        assert_eq!(all(&mut committed), expected(&[(0, "kept"), (3, "later")]));
        assert_eq!(committed.next_offset(), 6, "the markers are behind us, too");
        let everything = expected(&[(0, "kept"), (1, "aborted"), (3, "later")]);
        assert_eq!(all(&mut fetched(0, &batches, None)), everything);
    }

    #[test]
    fn reading_stops_before_a_corrupt_batch() {
        let good = batch(0, &["a"], BatchOptions::default());
        let mut bad = batch(1, &["b"], BatchOptions::default()).to_vec();
        *bad.last_mut().unwrap() ^= 1;
        let mut fetched = fetched(0, &[good, bad.into()], None);
        assert_eq!(fetched.take(10).unwrap().len(), 1, "what is in front of it comes first");
        assert!(!fetched.is_exhausted());
        for _ in 0..2 {
            assert!(matches!(fetched.take(10), Err(BatchError::Crc { .. })));
            assert_eq!(fetched.next_offset(), 1);
        }
    }

    #[test]
    fn records_before_a_corrupt_batch_length_are_read() {
        let good = [
            batch(0, &["a", "b"], BatchOptions::default()),
            batch(2, &["c"], BatchOptions::default()),
        ];
        let mut bad = batch(3, &["d"], BatchOptions::default()).to_vec();
        bad[8..12].copy_from_slice(&7_i32.to_be_bytes());
        let [first, second] = good;
        let mut fetched = fetched(1, &[first, second, bad.into()], None);
        for offset in [1, 2] {
            assert_eq!(fetched.take(1).unwrap()[0].offset(), offset);
            assert!(!fetched.is_exhausted());
        }
        for _ in 0..2 {
            assert!(matches!(fetched.take(1), Err(BatchError::Length { .. })));
            assert_eq!(fetched.next_offset(), 3);
        }
    }

    #[test]
    fn a_corrupt_record_also_stops_the_single_record_path() {
        let good = batch(0, &["a", "b", "c", "d"], BatchOptions::default());
        // Corrupt the third record's length so that it exceeds the batch. Recompute the CRC, so that only record
        // parsing can detect the corruption.
        let mut bytes = good.to_vec();
        let third = bytes.iter().rposition(|&byte| byte == b'b').unwrap() + 2;
        bytes[third] = 0x7e;
        let crc = crc(0x82f6_3b78, &bytes[21..]);
        bytes[17..21].copy_from_slice(&crc.to_be_bytes());
        let next = batch(4, &["e"], BatchOptions::default());
        let mut fetched = fetched(0, &[bytes.into(), next], None);
        assert_eq!(fetched.take(1).unwrap()[0].offset(), 0);
        assert_eq!(fetched.take_inner().unwrap().offset(), 1);
        assert_eq!(fetched.take_inner(), None);
        assert!(fetched.take(1).is_err());
        assert_eq!(fetched.next_offset(), 2);
    }

    #[test]
    fn legacy_messages_from_before_kafka_0_11_are_read() {
        let message = |offset: i64, value: &[u8]| {
            // Magic 1, no attributes, a timestamp, no key.
            let mut covered = vec![1, 0, 0, 0, 0, 0, 0, 0, 0, 9, 0xff, 0xff, 0xff, 0xff];
            covered.extend(i32::try_from(value.len()).unwrap().to_be_bytes());
            covered.extend(value);
            let size = i32::try_from(covered.len() + 4).unwrap();
            let crc = crc(0xedb8_8320, &covered);
            [&offset.to_be_bytes()[..], &size.to_be_bytes(), &crc.to_be_bytes(), &covered].concat()
        };
        let bytes = [message(4, b"a"), message(5, b"b")].map(Bytes::from);
        assert_eq!(all(&mut fetched(5, &bytes, None)), expected(&[(5, "b")]));
    }

    /// Computes a 32-bit CRC with the given polynomial, one bit at a time.
    fn crc(polynomial: u32, bytes: &[u8]) -> u32 {
        let step = |crc: u32, byte: &u8| {
            (0..8).fold(crc ^ u32::from(*byte), |crc, _| {
                (crc >> 1) ^ (polynomial & (crc & 1).wrapping_neg())
            })
        };
        !bytes.iter().fold(!0, step)
    }

    #[test]
    fn a_partial_batch_is_ignored() {
        let whole = batch(0, &["a"], BatchOptions::default());
        let source = TopicPartition::new("t", 0);
        let half = Fetched::new(source, 0, 0, whole.slice(..whole.len() - 1), None);
        assert!(half.unwrap().is_none());
    }
}
