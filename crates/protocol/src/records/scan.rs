//! Checks the records of a batch in one streaming pass: their count, offsets, timestamps and keys.
//!
//! Nothing is copied or kept. Uncompressed records are read in place, and compressed ones piece by piece as they are
//! decompressed, so a batch of any size needs memory for only one piece and the codec's
//! [window](ValidBatch::window_bytes). Use [`RecordViews`](super::RecordViews) to read keys and values.

mod schema_ids;
mod stored;

use super::parse::{Fields, Source, read_fields, read_header, read_length, read_record};
use super::unpack::Unpacked;
use super::{
    BatchError, BatchHeader, BatchRecords, Codec, CompressionError, RecordsSummary, TimestampType,
    ValidBatch,
};
use crate::wire::{DecodeError, take_zigzag, take_zigzag_long};
use headwater_types::Offset;
use std::ops::RangeInclusive;

/// Bytes of the longest varint.
const VARINT_BYTES_MAX: usize = 10;

/// The properties of a record that a scan reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordFacts {
    /// Its index in the batch, counted from 0.
    pub index: usize,
    /// Its offset in the partition.
    pub offset: Offset,
    /// Its timestamp in ms, of the batch's timestamp type.
    pub timestamp: i64,
    /// Whether it has a key.
    pub has_key: bool,
}

/// The earliest and the latest time of a batch's records, and whether all have keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Bounds {
    earliest: i64,
    latest: i64,
    have_keys: bool,
}

impl ValidBatch {
    /// Scans all records like [`ValidBatch::summarize`], without keeping the decompressed data. It accepts only LZ4
    /// frames that Java clients can read.
    ///
    /// # Errors
    ///
    /// The payload is damaged or larger than `limit_bytes`, its codec was not compiled in, or a record
    /// is not what the header says.
    pub fn scan(
        &self,
        limit_bytes: usize,
        visit: impl FnMut(RecordFacts),
    ) -> Result<RecordsSummary, BatchError> {
        let (codec, payload) = (self.codec(), self.payload());
        if codec == Codec::None {
            return scan(self.header(), payload.as_ref(), Scanner::next, visit);
        }
        super::unpack::unpack(codec, &payload, limit_bytes, |unpacked| {
            scan(self.header(), unpacked, Scanner::next, visit)
        })
        .map_err(|source| BatchError::compression(codec, source))?
    }

    /// The earliest and latest record timestamps, and whether all records have keys. This fast path returns `None`
    /// unless the batch is valid, uncompressed and uses create time, and its records have no headers and only short
    /// varints. [`ValidBatch::scan`] reads other batches. After [`ValidBatch::scan_schema_ids`], their bounds are known
    /// too.
    pub fn plain_bounds(&self) -> Option<(RangeInclusive<i64>, bool)> {
        let bounds = self.bounds.or_else(|| self.scan_plain(|_| ()))?;
        Some((bounds.earliest..=bounds.latest, bounds.have_keys))
    }

    #[inline(always)]
    fn scan_plain(&self, mut visit: impl FnMut(&Fields<&[u8]>)) -> Option<Bounds> {
        let (header, payload) = (self.header(), self.payload());
        let has_own_times = header.attributes.timestamp_type() == TimestampType::CreateTime;
        if self.codec() != Codec::None || !has_own_times || header.records_count < 1 {
            return None;
        }
        let (mut rest, mut have_keys) = (payload.as_ref(), true);
        let (mut earliest, mut latest) = (i64::MAX, i64::MIN);
        for index in 0..header.records_count {
            let (record, behind) =
                plain_record(rest).filter(|(one, _)| one.offset_delta == index)?;
            earliest = earliest.min(record.timestamp_delta);
            latest = latest.max(record.timestamp_delta);
            have_keys &= record.key.is_some();
            visit(&record);
            rest = behind;
        }
        let time = |delta| header.base_timestamp.checked_add(delta);
        rest.is_empty().then_some(Bounds {
            earliest: time(earliest)?,
            latest: time(latest)?,
            have_keys,
        })
    }
}

impl BatchRecords {
    /// As [`ValidBatch::scan`], for records that are decompressed already.
    ///
    /// # Errors
    ///
    /// The first thing that is wrong.
    pub fn scan(&self, visit: impl FnMut(RecordFacts)) -> Result<RecordsSummary, BatchError> {
        scan(self.header(), self.bytes().as_ref(), Scanner::next, visit)
    }
}

/// The record bytes of a batch, delivered in pieces.
trait Pieces {
    /// Bytes that can be read now.
    fn ready(&self) -> &[u8];

    /// Consumes `bytes` of the ready bytes.
    fn pass(&mut self, bytes: usize);

    /// Gets more bytes once all were read; false at the end.
    fn refill(&mut self) -> Result<bool, CompressionError>;
}

impl Pieces for &[u8] {
    #[inline]
    fn ready(&self) -> &[u8] {
        self
    }

    #[inline]
    fn pass(&mut self, bytes: usize) {
        *self = self.get(bytes..).unwrap_or_default();
    }

    #[inline]
    fn refill(&mut self) -> Result<bool, CompressionError> {
        Ok(false)
    }
}

impl Pieces for Unpacked<'_, '_> {
    fn ready(&self) -> &[u8] {
        self.ready()
    }

    fn pass(&mut self, bytes: usize) {
        self.pass(bytes);
    }

    fn refill(&mut self) -> Result<bool, CompressionError> {
        self.refill()
    }
}

/// Why a scan cannot go on.
enum Stop {
    Record(DecodeError),
    Compression(CompressionError),
}

impl From<DecodeError> for Stop {
    fn from(error: DecodeError) -> Self {
        Self::Record(error)
    }
}

impl From<CompressionError> for Stop {
    fn from(error: CompressionError) -> Self {
        Self::Compression(error)
    }
}

fn scan<P: Pieces>(
    header: &BatchHeader,
    pieces: P,
    mut next: impl FnMut(&mut Scanner<P>) -> Result<Scanned, Stop>,
    mut visit: impl FnMut(RecordFacts),
) -> Result<RecordsSummary, BatchError> {
    let mut scanner = Scanner { pieces, position: 0 };
    let claimed = header.records_count;
    let mut summary = RecordsSummary {
        records: 0,
        max_timestamp: -1,
        offset_of_max_timestamp: header.base_offset,
        has_null_key: false,
        records_bytes: 0,
    };
    let failed = |index, stop| match stop {
        Stop::Record(source) => BatchError::Record { index, source },
        Stop::Compression(source) => {
            BatchError::compression(header.attributes.codec().unwrap_or_default(), source)
        }
    };
    let has_own_times = header.attributes.timestamp_type() == TimestampType::CreateTime;
    while !scanner.is_at_end().map_err(|stop| failed(summary.records, stop.into()))? {
        let index = summary.records;
        if usize::try_from(claimed).is_ok_and(|claimed| index >= claimed) {
            return Err(BatchError::RecordsCount { found: index + 1, claimed });
        }
        let record = next(&mut scanner).map_err(|stop| failed(index, stop))?;
        if usize::try_from(record.offset_delta) != Ok(index) {
            return Err(BatchError::RecordOffset { index, found: record.offset_delta });
        }
        let timestamp = match has_own_times {
            true => header.base_timestamp.wrapping_add(record.timestamp_delta),
            false => header.max_timestamp,
        };
        let offset = Offset(header.base_offset.0.wrapping_add(i64::from(record.offset_delta)));
        // As in Kafka, times below -1 count as none.
        if timestamp > summary.max_timestamp {
            summary.max_timestamp = timestamp;
            summary.offset_of_max_timestamp = offset;
        }
        summary.has_null_key |= !record.has_key;
        summary.records += 1;
        visit(RecordFacts { index, offset, timestamp, has_key: record.has_key });
    }
    if usize::try_from(claimed) != Ok(summary.records) {
        return Err(BatchError::RecordsCount { found: summary.records, claimed });
    }
    summary.records_bytes = scanner.position;
    Ok(summary)
}

/// The fields of a record that a scan needs.
#[derive(Debug, PartialEq)]
struct Scanned {
    timestamp_delta: i64,
    offset_delta: i32,
    has_key: bool,
}

impl<S> From<Fields<S>> for Scanned {
    fn from(fields: Fields<S>) -> Self {
        let Fields { timestamp_delta, offset_delta, key, .. } = fields;
        Self { timestamp_delta, offset_delta, has_key: key.is_some() }
    }
}

/// The fast path: returns the first record and the remaining bytes, if the record is complete and valid, has no headers
/// and has only short varints. [`Scanner::record`] takes far more instructions, but reads all other records and reports
/// their errors.
#[inline(always)]
fn plain_record(bytes: &[u8]) -> Option<(Fields<&[u8]>, &[u8])> {
    let (length, rest) = short_varint(bytes)?;
    let (record, behind) = split(rest, length)?;
    let [_attributes, rest @ .., 0] = record else { return None };
    let (timestamp_delta, rest) = short_varint(rest)?;
    let (offset_delta, rest) = short_varint(rest)?;
    let (key, rest) = short_varint(rest)?;
    let (key_bytes, rest) = if key == NULL { (rest, rest) } else { split(rest, key)? };
    let (value, rest) = short_varint(rest)?;
    let is_whole = value as usize == rest.len() << 1 || value == NULL && rest.is_empty();
    let signed = |bits: u32| ((bits >> 1) ^ (bits & 1).wrapping_neg()) as i32;
    let fields = Fields {
        timestamp_delta: signed(timestamp_delta).into(),
        offset_delta: signed(offset_delta),
        key: (key != NULL).then_some(key_bytes),
        value: (value != NULL).then_some(rest),
        headers_count: 0,
    };
    is_whole.then_some((fields, behind))
}

/// The zigzag encoding of the length -1. All negative numbers have odd encodings.
const NULL: u32 = 1;

/// Splits `bytes` at the zigzag-encoded length `bits`; `None` if it is negative or too large.
#[inline(always)]
fn split(bytes: &[u8], bits: u32) -> Option<(&[u8], &[u8])> {
    bytes.split_at_checked(bits as usize >> 1).filter(|_| bits & 1 == 0)
}

/// Reads an unsigned varint of up to three bytes, and returns it with the remaining bytes.
#[inline(always)]
fn short_varint(bytes: &[u8]) -> Option<(u32, &[u8])> {
    let bits = |byte: &u8| u32::from(byte & 0x7f);
    match bytes {
        [a @ ..0x80, rest @ ..] => Some((bits(a), rest)),
        [a, b @ ..0x80, rest @ ..] => Some((bits(a) | bits(b) << 7, rest)),
        [a, b, c @ ..0x80, rest @ ..] => Some((bits(a) | bits(b) << 7 | bits(c) << 14, rest)),
        _ => None,
    }
}

struct Scanner<P> {
    pieces: P,
    /// Bytes that were read.
    position: usize,
}

impl<P: Pieces> Scanner<P> {
    fn is_at_end(&mut self) -> Result<bool, CompressionError> {
        while self.pieces.ready().is_empty() {
            if !self.pieces.refill()? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    #[inline(always)]
    fn next(&mut self) -> Result<Scanned, Stop> {
        let ready = self.pieces.ready();
        let Some((fields, behind)) = plain_record(ready) else { return self.record() };
        let (scanned, read) = (fields.into(), ready.len() - behind.len());
        self.pass(read);
        Ok(scanned)
    }

    #[inline(never)]
    fn record(&mut self) -> Result<Scanned, Stop> {
        if let Some((record, read)) = self.ready_record() {
            let scanned = read_record(record)?.0.into();
            self.pass(read);
            return Ok(scanned);
        }
        self.split_record(|scanner| {
            let fields = read_fields(scanner)?;
            for _ in 0..fields.headers_count {
                read_header(scanner)?;
            }
            Ok(fields.into())
        })
    }

    /// The next record's body, and its size including the length field, if the current piece holds all of it. That is
    /// true for nearly every record.
    #[inline(always)]
    fn ready_record(&self) -> Option<(&[u8], usize)> {
        let ready = self.pieces.ready();
        let mut behind_length = ready;
        let length = read_length(&mut behind_length).ok()?;
        Some((behind_length.get(..length)?, ready.len() - behind_length.len() + length))
    }

    /// Calls `read` for a record that spans several pieces, and checks its length.
    fn split_record(
        &mut self,
        read: impl FnOnce(&mut Self) -> Result<Scanned, Stop>,
    ) -> Result<Scanned, Stop> {
        let length = read_length(self)?;
        let begin = self.position;
        let scanned = read(self)?;
        match self.position - begin {
            read if read == length => Ok(scanned),
            read if read < length => Err(DecodeError::Trailing(length - read).into()),
            needed => Err(DecodeError::Truncated { needed, remaining: length }.into()),
        }
    }

    fn pass(&mut self, bytes: usize) {
        self.pieces.pass(bytes);
        self.position += bytes;
    }

    /// Collects the bytes of a varint, which may lie in two pieces, for `take` to decode.
    fn varint<T>(
        &mut self,
        take: impl FnOnce(&mut &[u8]) -> Result<T, DecodeError>,
    ) -> Result<T, Stop> {
        let mut bytes = [0; VARINT_BYTES_MAX];
        let mut length = 0;
        for slot in &mut bytes {
            *slot = self.byte()?;
            length += 1;
            if *slot < 0x80 {
                break;
            }
        }
        Ok(take(&mut bytes.get(..length).unwrap_or_default())?)
    }

    fn byte(&mut self) -> Result<u8, Stop> {
        loop {
            if let Some(&byte) = self.pieces.ready().first() {
                self.pass(1);
                return Ok(byte);
            }
            if !self.pieces.refill()? {
                return Err(DecodeError::Truncated { needed: 1, remaining: 0 }.into());
            }
        }
    }
}

impl<P: Pieces> Source for Scanner<P> {
    type Slice = ();
    type Error = Stop;

    fn zigzag(&mut self) -> Result<i32, Stop> {
        self.varint(take_zigzag)
    }

    fn zigzag_long(&mut self) -> Result<i64, Stop> {
        self.varint(take_zigzag_long)
    }

    fn slice(&mut self, bytes: usize) -> Result<(), Stop> {
        let mut left = bytes;
        loop {
            let here = left.min(self.pieces.ready().len());
            self.pass(here);
            left -= here;
            if left == 0 {
                return Ok(());
            }
            if !self.pieces.refill()? {
                return Err(DecodeError::Truncated { needed: left, remaining: 0 }.into());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::{BatchBuilder, BatchOptions, HEADER_BYTES, NewRecord};
    use crate::wire::{put_zigzag, put_zigzag_long};
    use proptest::prelude::*;

    fn record(time: i64, offset: i32, key: Option<usize>, value: Option<usize>) -> Vec<u8> {
        let mut body = vec![0];
        put_zigzag_long(&mut body, time);
        put_zigzag(&mut body, offset);
        for length in [key, value] {
            put_zigzag(&mut body, length.map_or(-1, |length| length as i32));
            body.resize(body.len() + length.unwrap_or(0), 0);
        }
        body.push(0);
        let mut record = Vec::new();
        put_zigzag(&mut record, body.len() as i32);
        [record, body].concat()
    }

    /// A batch of these bytes that claims three records.
    fn batch(records: &[u8]) -> ValidBatch {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        for _ in 0..3 {
            builder.push(NewRecord { timestamp: 500, ..NewRecord::default() }).unwrap();
        }
        let sound = builder.finish().unwrap();
        let bytes = [&sound.bytes()[..HEADER_BYTES], records].concat();
        let header = BatchHeader { batch_length: bytes.len() as i32 - 12, ..*sound.header() };
        ValidBatch::proven(header, bytes.into())
    }

    #[test]
    fn only_a_valid_batch_has_plain_bounds() {
        let bounds = |records: &[(i64, i32, Option<usize>)]| {
            let bytes =
                records.iter().flat_map(|&(time, offset, key)| record(time, offset, key, None));
            batch(&bytes.collect::<Vec<_>>()).plain_bounds()
        };
        let [a, b, c] = [(0, 0, Some(1)), (-7, 1, Some(0)), (9, 2, Some(2))];
        assert_eq!(bounds(&[a, b, c]), Some((493..=509, true)));
        assert_eq!(bounds(&[a, (0, 1, None), c]), Some((500..=509, false)));
        for wrong in [&[a, b][..], &[a, c, b], &[a, b, c, (0, 3, None)]] {
            assert_eq!(bounds(wrong), None, "{wrong:?}");
        }
    }

    proptest! {
        #[test]
        fn the_fast_path_agrees_with_the_full_parser(
            (time, offset) in (-1_000_000..1_000_000_i64, 0..1_000_000),
            key in proptest::option::of(0..3_usize),
            value in proptest::option::of(prop_oneof![0..3_usize, 0..10_000_usize]),
            damage in proptest::collection::vec((0..14_usize, any::<u8>()), 0..3),
        ) {
            let mut bytes = [record(time, offset, key, value), vec![0; 14]].concat();
            prop_assert!(plain_record(&bytes).is_some());
            damage.into_iter().for_each(|(at, byte)| bytes[at] = byte);
            if let Some((short, behind)) = plain_record(&bytes) {
                let mut scanner = Scanner { pieces: bytes.as_slice(), position: 0 };
                prop_assert_eq!(scanner.record().ok(), Some(short.into()));
                prop_assert_eq!(scanner.pieces, behind);
            }
        }
    }
}
