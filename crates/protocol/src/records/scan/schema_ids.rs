//! A scan that also reports each record's schema id bytes, for the broker's schema validation.
//!
//! Serializers put a schema's id in front of the key or value, or into a header. A header wins.

use super::{Bounds, Pieces, Scanned, Scanner, Stop, plain_record, scan};
use crate::records::parse::{Fields, Source, read_fields, read_header, read_record};
use crate::records::unpack::unpack;
use crate::records::{BatchError, Codec, RecordFacts, TimestampType, ValidBatch};

const KEY_HEADER: &[u8] = b"__key_schema_id";
const VALUE_HEADER: &[u8] = b"__value_schema_id";

/// Longer than a magic byte plus a GUID, and longer than both header names.
const PREFIX_BYTES: usize = 18;

/// The first bytes of the key's and the value's schema id. `None` stands for a null key or value.
type Ids<'a> = [Option<&'a [u8]>; 2];

impl ValidBatch {
    /// Checks the records as [`ValidBatch::scan`] does, and keeps their bounds for [`ValidBatch::plain_bounds`]. `visit`
    /// may see a record twice.
    ///
    /// # Errors
    ///
    /// As [`ValidBatch::scan`].
    #[inline]
    pub fn scan_schema_ids(
        &mut self,
        limit_bytes: usize,
        mut visit: impl FnMut([Option<&[u8]>; 2]),
    ) -> Result<(), BatchError> {
        let bounds = match self.scan_plain(|record| visit([record.key, record.value])) {
            Some(bounds) => bounds,
            None => self.scan_with_ids(limit_bytes, visit)?,
        };
        let header = self.header();
        let has_own_times = header.attributes.timestamp_type() == TimestampType::CreateTime;
        self.bounds = (has_own_times && header.records_count > 0).then_some(bounds);
        Ok(())
    }

    /// Visits the schema ids of each record once, in order.
    ///
    /// # Errors
    ///
    /// As [`ValidBatch::scan`].
    pub fn for_each_schema_id(
        &self,
        limit_bytes: usize,
        visit: impl FnMut([Option<&[u8]>; 2]),
    ) -> Result<(), BatchError> {
        self.scan_with_ids(limit_bytes, visit).map(drop)
    }

    fn scan_with_ids(
        &self,
        limit_bytes: usize,
        mut visit: impl FnMut(Ids<'_>),
    ) -> Result<Bounds, BatchError> {
        let (header, codec, payload) = (self.header(), self.codec(), self.payload());
        let (mut earliest, mut latest) = (i64::MAX, i64::MIN);
        let note = |record: RecordFacts| {
            (earliest, latest) = (earliest.min(record.timestamp), latest.max(record.timestamp));
        };
        let summary = match codec {
            Codec::None => scan(header, payload.as_ref(), |it| it.next_with_ids(&mut visit), note),
            _ => unpack(codec, &payload, limit_bytes, |unpacked| {
                scan(header, unpacked, |it| it.next_with_ids(&mut visit), note)
            })
            .map_err(|source| BatchError::compression(codec, source))?,
        }?;
        Ok(Bounds { earliest, latest, have_keys: !summary.has_null_key })
    }
}

impl<P: Pieces> Scanner<P> {
    #[inline(always)]
    fn next_with_ids(&mut self, visit: &mut impl FnMut(Ids<'_>)) -> Result<Scanned, Stop> {
        let ready = self.pieces.ready();
        let Some((fields, behind)) = plain_record(ready) else {
            return self.record_with_ids(visit);
        };
        visit([fields.key, fields.value]);
        let (scanned, read) = (fields.into(), ready.len() - behind.len());
        self.pass(read);
        Ok(scanned)
    }

    #[inline(never)]
    fn record_with_ids(&mut self, visit: &mut impl FnMut(Ids<'_>)) -> Result<Scanned, Stop> {
        if let Some((record, read)) = self.ready_record() {
            let (fields, mut headers) = read_record(record)?;
            let scanned = visit_ids(fields, &mut headers, visit)?;
            self.pass(read);
            return Ok(scanned);
        }
        self.split_record(|scanner| {
            let mut prefixes = Prefixes(scanner);
            visit_ids(read_fields(&mut prefixes)?, &mut prefixes, visit)
        })
    }
}

/// Reads the headers of a record. As in Kafka's `lastHeader`, the last one of a name counts.
fn visit_ids<S: Source<Slice: AsRef<[u8]>>>(
    fields: Fields<S::Slice>,
    headers: &mut S,
    visit: &mut impl FnMut(Ids<'_>),
) -> Result<Scanned, S::Error> {
    let (mut of_key, mut of_value) = (None, None);
    for _ in 0..fields.headers_count {
        let (name, value) = read_header(headers)?;
        match name.as_ref() {
            KEY_HEADER => of_key = value,
            VALUE_HEADER => of_value = value,
            _ => {}
        }
    }
    visit([(&fields.key, &of_key), (&fields.value, &of_value)].map(|(payload, header)| {
        payload.as_ref().map(|payload| header.as_ref().unwrap_or(payload).as_ref())
    }));
    Ok(fields.into())
}

/// Reads from several pieces, and keeps the first bytes of each slice.
struct Prefixes<'a, P>(&'a mut Scanner<P>);

struct Prefix {
    bytes: [u8; PREFIX_BYTES],
    length: usize,
}

impl AsRef<[u8]> for Prefix {
    fn as_ref(&self) -> &[u8] {
        self.bytes.get(..self.length).unwrap_or_default()
    }
}

impl<P: Pieces> Source for Prefixes<'_, P> {
    type Slice = Prefix;
    type Error = Stop;

    fn zigzag(&mut self) -> Result<i32, Stop> {
        self.0.zigzag()
    }

    fn zigzag_long(&mut self) -> Result<i64, Stop> {
        self.0.zigzag_long()
    }

    fn slice(&mut self, bytes: usize) -> Result<Prefix, Stop> {
        let mut prefix = Prefix { bytes: [0; PREFIX_BYTES], length: bytes.min(PREFIX_BYTES) };
        for slot in prefix.bytes.iter_mut().take(bytes) {
            *slot = self.0.byte()?;
        }
        self.0.slice(bytes - prefix.length).map(|()| prefix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::{BatchBuilder, BatchOptions, Compression, NewRecord, RecordHeader};
    use proptest::collection::vec;
    use proptest::option::of;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    fn cut(bytes: Option<&[u8]>) -> Option<Vec<u8>> {
        bytes.map(|bytes| bytes.iter().copied().take(PREFIX_BYTES).collect())
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 48, rng_seed: RngSeed::Fixed(57), ..ProptestConfig::default() })]

        /// The large values span several decompressed pieces with every codec.
        #[test]
        fn the_scan_finds_the_same_schema_ids_as_a_full_read(
            records in vec(
                (
                    0..1000i64,
                    of(vec(any::<u8>(), 0..24)),
                    of((vec(any::<u8>(), 0..24), prop_oneof![Just(0usize), Just(70_000)])),
                    vec((0..4usize, of(vec(any::<u8>(), 0..24))), 0..3),
                ),
                1..6,
            ),
            codec in prop::sample::select(vec![Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd]),
        ) {
            let compression = Compression { codec, ..Compression::default() };
            let mut builder = BatchBuilder::new(BatchOptions { compression, ..BatchOptions::default() });
            let names = [KEY_HEADER, VALUE_HEADER, b"__value_schema_id2", b"trace"];
            let mut expected = Vec::new();
            for (timestamp, key, value, headers) in &records {
                let value = value.as_ref().map(|(front, more)| [front.clone(), vec![7; *more]].concat());
                let headers: Vec<_> =
                    headers.iter().map(|(name, value)| RecordHeader { key: names[*name], value: value.as_deref() }).collect();
                let (key, value) = (key.as_deref(), value.as_deref());
                builder.push(NewRecord { timestamp: *timestamp, key, value, headers: &headers }).unwrap();
                expected.push([(key, KEY_HEADER), (value, VALUE_HEADER)].map(|(payload, name)| {
                    let header = headers.iter().rfind(|it| it.key == name).and_then(|it| it.value);
                    cut(payload.map(|payload| header.unwrap_or(payload)))
                }));
            }
            // A build without this codec cannot make the batch.
            let batch = builder.finish();
            prop_assume!(batch.is_ok());
            let (mut batch, mut seen) = (batch.unwrap(), Vec::new());
            batch.for_each_schema_id(usize::MAX, |ids| seen.push(ids.map(cut))).unwrap();
            prop_assert_eq!(&seen, &expected);

            seen.clear();
            batch.scan_schema_ids(usize::MAX, |ids| seen.push(ids.map(cut))).unwrap();
            prop_assert!(seen.ends_with(&expected) && seen.iter().all(|ids| expected.contains(ids)));
            let times = || records.iter().map(|record| record.0);
            let have_keys = records.iter().all(|record| record.1.is_some());
            prop_assert_eq!(batch.plain_bounds(), Some((times().min().unwrap()..=times().max().unwrap(), have_keys)));
        }
    }
}
