//! Rewrites a batch for compaction, keeping its header and some or none of its records.
//!
//! Offsets, sequences and the producer id are kept, so that the producer's state is unaffected. Runs of records are
//! copied verbatim. They are re-encoded only for a new delete horizon, because all timestamp deltas are relative to it.

use super::build::{assemble, seal};
use super::iter::BatchRecords;
use super::{
    Attributes, BatchBuilder, BatchError, BatchOptions, Codec, HEADER_BYTES, RecordView,
    TimestampType, ValidBatch, compress,
};
use crate::wire::{
    DecodeError, put_zigzag, put_zigzag_long, take_zigzag, take_zigzag_long, zigzag_bytes,
};
use bytes::{BufMut, BytesMut};
use headwater_types::{LeaderEpoch, Offset};
use std::ops::Range;

/// The records to retain from a batch. It can be reused for the next batch.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// Their byte ranges within the batch's records.
    runs: Vec<Range<usize>>,
    records_count: i32,
    /// In ms; -1 where there is none.
    max_timestamp: i64,
}

impl Selection {
    /// The number of selected records.
    pub fn records_count(&self) -> i32 {
        self.records_count
    }

    /// Empties the selection.
    pub fn clear(&mut self) {
        self.runs.clear();
        self.records_count = 0;
        self.max_timestamp = -1;
    }

    /// Adds the next record, given its byte range from [`BatchRecords::walk`] and its timestamp in ms.
    pub fn add(&mut self, place: Range<usize>, timestamp: i64) {
        match self.runs.last_mut() {
            Some(last) if last.end == place.start => last.end = place.end,
            _ => self.runs.push(place),
        }
        self.records_count += 1;
        self.max_timestamp = self.max_timestamp.max(timestamp);
    }
}

impl BatchRecords {
    /// Visits the records until `visit` returns false. Checks that their offsets ascend within the batch's range,
    /// because callers base decisions on them.
    ///
    /// # Errors
    ///
    /// A record is invalid, or the record count is wrong.
    pub fn walk(
        &self,
        mut visit: impl FnMut(&RecordView<'_>, Range<usize>) -> bool,
    ) -> Result<(), BatchError> {
        let mut expected = self.header().base_offset;
        let last = self.header().last_offset();
        let mut views = self.views();
        let mut index = 0;
        let mut from = 0;
        while let Some(view) = views.next() {
            let view = view?;
            if view.offset < expected || view.offset > last {
                let delta = view.offset.0.wrapping_sub(self.header().base_offset.0);
                return Err(BatchError::RecordOffset { index, found: delta as i32 });
            }
            let to = self.bytes().len() - views.bytes_left();
            if !visit(&view, from..to) {
                break;
            }
            expected = Offset(view.offset.0.wrapping_add(1));
            index += 1;
            from = to;
        }
        Ok(())
    }
}

impl ValidBatch {
    /// Rebuilds the batch with only the selected `records` and the same codec. A delete horizon sets the time from
    /// which its tombstones may be dropped (KIP-534); `None` keeps the existing one.
    ///
    /// # Errors
    ///
    /// The selection belongs to another batch, or the codec was not compiled in.
    pub fn retained(
        &self,
        records: &BatchRecords,
        kept: &Selection,
        delete_horizon_ms: Option<i64>,
    ) -> Result<ValidBatch, BatchError> {
        let mut header = *self.header();
        header.records_count = kept.records_count;
        if header.attributes.timestamp_type() == TimestampType::CreateTime {
            header.max_timestamp = kept.max_timestamp;
        }
        // The amount to add to each record's timestamp delta.
        let mut shift = 0;
        if let Some(horizon_ms) = delete_horizon_ms {
            shift = header.base_timestamp.wrapping_sub(horizon_ms);
            header.base_timestamp = horizon_ms;
            header.attributes = header.attributes.with_delete_horizon();
        }
        let bytes: usize = kept.runs.iter().map(Range::len).sum();
        // A delta may become longer than it was.
        let longer = if shift == 0 { 0 } else { 14 * kept.records_count.max(0) as usize };
        let mut buffer = BytesMut::with_capacity(HEADER_BYTES + bytes + longer);
        buffer.put_bytes(0, HEADER_BYTES);
        for run in &kept.runs {
            let run = records.bytes().get(run.clone()).unwrap_or_default();
            match shift {
                0 => buffer.extend_from_slice(run),
                shift => put_shifted(&mut buffer, run, shift)
                    .map_err(|source| BatchError::Record { index: 0, source })?,
            }
        }
        match self.codec() {
            Codec::None => seal(header, buffer),
            codec => {
                let payload = buffer.get(HEADER_BYTES..).unwrap_or_default();
                let payload = compress(codec.into(), payload)
                    .map_err(|source| BatchError::compression(codec, source))?;
                assemble(header, &payload)
            }
        }
    }

    /// The batch without its records, which compaction keeps to preserve producer state.
    ///
    /// # Errors
    ///
    /// None in practice, because the batch is small.
    pub fn emptied(&self) -> Result<ValidBatch, BatchError> {
        let mut header = *self.header();
        header.attributes = header.attributes.with_codec(Codec::None).without_delete_horizon();
        header.base_timestamp = -1;
        header.records_count = 0;
        assemble(header, &[])
    }

    /// An empty batch that covers the offsets `first` to `last` of removed batches, so that readers advance past them.
    ///
    /// # Errors
    ///
    /// The offset range does not fit into one batch.
    pub fn placeholder(
        first: Offset,
        last: Offset,
        epoch: LeaderEpoch,
    ) -> Result<ValidBatch, BatchError> {
        let delta = last.0.checked_sub(first.0).and_then(|delta| i32::try_from(delta).ok());
        let delta = delta.filter(|delta| *delta >= 0).ok_or(BatchError::Offset(last.0))?;
        let options = BatchOptions {
            base_offset: first,
            leader_epoch: epoch,
            last_offset_delta: Some(delta),
            ..BatchOptions::default()
        };
        BatchBuilder::with_capacity(options, HEADER_BYTES).finish()
    }
}

impl Attributes {
    /// A copy without the delete horizon flag.
    const fn without_delete_horizon(self) -> Self {
        Self(self.0 & !Self::DELETE_HORIZON)
    }
}

/// Copies records and adds `shift` to each timestamp delta.
fn put_shifted(to: &mut BytesMut, mut records: &[u8], shift: i64) -> Result<(), DecodeError> {
    while !records.is_empty() {
        let length = take_zigzag(&mut records)?;
        let needed = usize::try_from(length).map_err(|_| DecodeError::NegativeLength(length))?;
        let remaining = records.len();
        let (record, rest) =
            records.split_at_checked(needed).ok_or(DecodeError::Truncated { needed, remaining })?;
        records = rest;
        let truncated = DecodeError::Truncated { needed: 1, remaining: 0 };
        let (attributes, mut record) = record.split_first().ok_or(truncated)?;
        let delta = take_zigzag_long(&mut record)?.wrapping_add(shift);
        let length = 1 + zigzag_bytes(delta) + record.len();
        put_zigzag(to, length as i32);
        to.put_u8(*attributes);
        put_zigzag_long(to, delta);
        to.extend_from_slice(record);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::{NewRecord, ProducerStamp};
    use headwater_types::{ProducerEpoch, ProducerId};

    /// Five records of two bytes at the offsets 10 to 14, one ms apart.
    fn batch(codec: Codec) -> ValidBatch {
        let producer =
            ProducerStamp { id: ProducerId(7), epoch: ProducerEpoch(1), base_sequence: 30 };
        let options = BatchOptions {
            compression: codec.into(),
            base_offset: Offset(10),
            producer: Some(producer),
            ..BatchOptions::default()
        };
        let mut builder = BatchBuilder::new(options);
        for n in 0..5u8 {
            let record = NewRecord {
                timestamp: 1000 + i64::from(n),
                key: Some(&[n]),
                value: Some(&[n, n]),
                headers: &[],
            };
            builder.push(record).unwrap();
        }
        builder.finish().unwrap()
    }

    fn contents(batch: &ValidBatch) -> Vec<(i64, i64, u8)> {
        let records = batch.records(1 << 20).unwrap();
        let read = |record: Result<RecordView<'_>, _>| {
            let record: RecordView<'_> = record.unwrap();
            (record.offset.0, record.timestamp, record.key.unwrap()[0])
        };
        records.views().map(read).collect()
    }

    #[test]
    fn retained_records_are_unchanged() {
        for codec in Codec::ALL.into_iter().filter(|codec| codec.is_built()) {
            let batch = batch(codec);
            let records = batch.records(1 << 20).unwrap();
            let mut kept = Selection::default();
            let keep = |record: &RecordView<'_>, place| {
                if record.offset.0 % 2 == 1 {
                    kept.add(place, record.timestamp);
                }
                true
            };
            records.walk(keep).unwrap();
            for horizon in [None, Some(5_000_000_000)] {
                let left = batch.retained(&records, &kept, horizon).unwrap();
                assert_eq!(contents(&left), [(11, 1001, 1), (13, 1003, 3)], "{codec} {horizon:?}");
                let mut times = Vec::new();
                left.for_each_time(1 << 20, |offset, time| times.push((offset.0, time))).unwrap();
                assert_eq!(times, [(11, 1001), (13, 1003)], "{codec} {horizon:?}");
                let bytes = left.records(1 << 20).unwrap().bytes().len();
                assert_eq!(left.records_bytes(1 << 20), Ok(bytes), "{codec} {horizon:?}");
                let (before, after) = (batch.header(), left.header());
                assert_eq!(after.last_sequence(), before.last_sequence());
                assert_eq!((after.base_offset, after.last_offset()), (Offset(10), Offset(14)));
                assert_eq!((after.max_timestamp, after.records_count), (1003, 2));
                assert_eq!(after.delete_horizon_ms(), horizon);
                assert_eq!(left.codec(), codec);
            }
        }
    }

    #[test]
    fn an_emptied_batch_keeps_its_producer() {
        let left = batch(Codec::None).emptied().unwrap();
        assert_eq!(left.size_bytes(), HEADER_BYTES);
        assert_eq!(left.header().last_sequence(), 34);
        assert_eq!(left.header().max_timestamp, 1004);
        assert_eq!(contents(&left), []);
    }

    #[test]
    fn a_placeholder_covers_the_removed_offsets() {
        let place = |last| ValidBatch::placeholder(Offset(5), Offset(last), LeaderEpoch(3));
        let batch = place(5 + i64::from(i32::MAX)).unwrap();
        assert_eq!(batch.header().last_offset(), Offset(5 + i64::from(i32::MAX)));
        assert!(place(6 + i64::from(i32::MAX)).is_err());
        assert!(place(4).is_err());
    }

    #[test]
    fn records_outside_the_offset_range_of_the_batch_are_rejected() {
        let mut header = *batch(Codec::None).header();
        header.last_offset_delta = 3;
        let records = BatchRecords::new(header, batch(Codec::None).payload());
        let lie = Err(BatchError::RecordOffset { index: 4, found: 4 });
        assert_eq!(records.walk(|_, _| true), lie);
        assert_eq!(records.walk(|view, _| view.offset.0 < 12), Ok(()), "nobody asked for more");
    }
}
