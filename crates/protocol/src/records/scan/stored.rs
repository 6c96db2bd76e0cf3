//! Measures a batch, and reads its timestamps, without holding its decompressed records.

use super::{Pieces, Scanner, Stop};
use crate::records::parse::{Source, read_length};
use crate::records::unpack::unpack;
use crate::records::{BatchError, BatchHeader, Codec, TimestampType, ValidBatch};
use headwater_types::Offset;

impl ValidBatch {
    /// The most memory that a scan fills for the codec's history: Zstandard's window, or Snappy's largest block. The
    /// producer chooses it. A scan fills no more of it than its limit. The other codecs have buffers of a fixed size.
    pub fn window_bytes(&self) -> usize {
        match self.codec() {
            #[cfg(feature = "snappy")]
            Codec::Snappy => crate::records::snappy::window_bytes(&self.payload()),
            #[cfg(feature = "zstd")]
            Codec::Zstd => crate::records::zstd::window_bytes(&self.payload()),
            _ => 0,
        }
    }

    /// The size of the decompressed records. It takes the memory of a scan.
    ///
    /// # Errors
    ///
    /// The payload is damaged or larger than `limit_bytes`, or its codec was not compiled in.
    pub fn records_bytes(&self, limit_bytes: usize) -> Result<usize, BatchError> {
        let codec = self.codec();
        if codec == Codec::None || self.has_linked_blocks() {
            return Ok(self.records(limit_bytes)?.bytes().len());
        }
        let measured = unpack(codec, &self.payload(), limit_bytes, |mut unpacked| {
            let mut bytes = 0;
            while unpacked.refill()? {
                bytes += unpacked.ready().len();
            }
            Ok(bytes)
        });
        measured.and_then(|bytes| bytes).map_err(|source| BatchError::compression(codec, source))
    }

    /// Checks that no record is larger than `record_bytes_max`. It reads only the records' lengths, and stops before it
    /// decompresses the first large one.
    ///
    /// # Errors
    ///
    /// A record is too large, the payload is damaged or larger than `limit_bytes`, or its codec was not compiled in.
    pub fn check_record_sizes(
        &self,
        limit_bytes: usize,
        record_bytes_max: usize,
    ) -> Result<(), BatchError> {
        let codec = self.codec();
        if codec == Codec::None || self.has_linked_blocks() {
            return check_sizes(
                codec,
                self.records(limit_bytes)?.bytes().as_ref(),
                record_bytes_max,
            );
        }
        unpack(codec, &self.payload(), limit_bytes, |it| check_sizes(codec, it, record_bytes_max))
            .map_err(|source| BatchError::compression(codec, source))?
    }

    /// Visits the offset and the timestamp of each record. Unlike [`ValidBatch::scan`], it accepts the gaps that
    /// compaction leaves.
    ///
    /// # Errors
    ///
    /// The payload is damaged or larger than `limit_bytes`, its codec was not compiled in, or a record is damaged.
    pub fn for_each_time(
        &self,
        limit_bytes: usize,
        mut visit: impl FnMut(Offset, i64),
    ) -> Result<(), BatchError> {
        let (header, codec) = (self.header(), self.codec());
        if codec == Codec::None || self.has_linked_blocks() {
            return read_times(header, self.records(limit_bytes)?.bytes().as_ref(), &mut visit);
        }
        unpack(codec, &self.payload(), limit_bytes, |it| read_times(header, it, &mut visit))
            .map_err(|source| BatchError::compression(codec, source))?
    }
}

fn check_sizes(codec: Codec, pieces: impl Pieces, limit_bytes: usize) -> Result<(), BatchError> {
    let (mut scanner, mut index) = (Scanner { pieces, position: 0 }, 0);
    while !scanner.is_at_end().map_err(|source| BatchError::compression(codec, source))? {
        let failed = |stop| match stop {
            Stop::Record(source) => BatchError::Record { index, source },
            Stop::Compression(source) => BatchError::compression(codec, source),
        };
        let bytes = read_length(&mut scanner).map_err(failed)?;
        if bytes > limit_bytes {
            return Err(BatchError::RecordTooLarge { bytes, limit_bytes });
        }
        scanner.slice(bytes).map_err(failed)?;
        index += 1;
    }
    Ok(())
}

fn read_times(
    header: &BatchHeader,
    pieces: impl Pieces,
    visit: &mut dyn FnMut(Offset, i64),
) -> Result<(), BatchError> {
    let mut scanner = Scanner { pieces, position: 0 };
    let codec = header.attributes.codec().unwrap_or_default();
    let mut index = 0;
    while !scanner.is_at_end().map_err(|source| BatchError::compression(codec, source))? {
        let record = scanner.next().map_err(|stop| match stop {
            Stop::Record(source) => BatchError::Record { index, source },
            Stop::Compression(source) => BatchError::compression(codec, source),
        })?;
        let timestamp = match header.attributes.timestamp_type() {
            TimestampType::CreateTime => header.base_timestamp.wrapping_add(record.timestamp_delta),
            TimestampType::LogAppendTime => header.max_timestamp,
        };
        visit(Offset(header.base_offset.0.wrapping_add(record.offset_delta.into())), timestamp);
        index += 1;
    }
    match usize::try_from(header.records_count) == Ok(index) {
        true => Ok(()),
        false => Err(BatchError::RecordsCount { found: index, claimed: header.records_count }),
    }
}
