//! Locates the batches in data read from the log by parsing their headers, and slices them out without copying.

use bytes::{Buf, Bytes};
use headwater_log::{AbortedTransaction, ReadSlice};
use headwater_protocol::records::{BatchHeader, HEADER_BYTES, MAGIC};
use headwater_types::ErrorCode;
use std::ops::Range;

/// After a batch smaller than this, `walk` reads ahead by [`WINDOW_BYTES`]. After a larger batch it reads only the next
/// header.
const SMALL_BATCH_BYTES: usize = 2 << 10;
const WINDOW_BYTES: usize = 32 << 10;
/// The read size to use until the average record size is known.
const FIRST_READ_BYTES: usize = 256 << 10;

/// The byte range of one or more batches in a read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct BatchRange {
    slice: usize,
    pub bytes: Range<usize>,
}

impl BatchRange {
    /// Adds the range to a list, and merges it with the last one if they are adjacent.
    pub fn add_to(&self, batch_ranges: &mut Vec<Self>) {
        match batch_ranges.last_mut() {
            Some(last) if last.slice == self.slice && last.bytes.end == self.bytes.start => {
                last.bytes.end = self.bytes.end;
            }
            _ => batch_ranges.push(self.clone()),
        }
    }

    pub fn extract(&self, slices: &[ReadSlice]) -> Option<ReadSlice> {
        Some(match slices.get(self.slice)? {
            ReadSlice::Memory(bytes) => ReadSlice::Memory(bytes.slice(self.bytes.clone())),
            ReadSlice::File(whole) => {
                let mut part = whole.clone();
                part.consume(self.bytes.start);
                part.length = u32::try_from(self.bytes.len()).ok()?;
                ReadSlice::File(part)
            }
        })
    }
}

/// Calls `visit` for each batch, until it returns false.
pub(super) fn walk(
    slices: &[ReadSlice],
    mut visit: impl FnMut(&BatchHeader, BatchRange) -> bool,
) -> Result<(), ErrorCode> {
    for (index, slice) in slices.iter().enumerate() {
        // `window` holds the bytes that are already in memory, beginning at position `start` of the slice.
        let (length, mut window) = match slice {
            ReadSlice::Memory(bytes) => (bytes.len(), bytes.clone()),
            ReadSlice::File(file) => (file.length as usize, Bytes::new()),
        };
        let (mut start, mut wanted) = (0, HEADER_BYTES);
        while start < length {
            if let ReadSlice::File(file) = slice
                && window.len() < HEADER_BYTES
            {
                let mut rest = file.clone();
                rest.consume(start);
                window = rest.read(wanted).map_err(|_| ErrorCode::KafkaStorageError)?;
            }
            let header = BatchHeader::parse(&window).map_err(|_| ErrorCode::CorruptMessage)?;
            let size = header.size_bytes().filter(|size| *size <= length - start);
            let size = size.filter(|_| header.magic == MAGIC).ok_or(ErrorCode::CorruptMessage)?;
            if !visit(&header, BatchRange { slice: index, bytes: start..start + size }) {
                return Ok(());
            }
            start += size;
            window.advance(size.min(window.len()));
            wanted = if size < SMALL_BATCH_BYTES { WINDOW_BYTES } else { HEADER_BYTES };
        }
    }
    Ok(())
}

/// Whether a batch holds records of an aborted transaction.
pub(super) fn is_aborted(header: &BatchHeader, aborted: &[AbortedTransaction]) -> bool {
    let holds = |one: &AbortedTransaction| {
        one.producer == header.producer_id && (one.first..one.last).contains(&header.base_offset)
    };
    header.attributes.is_transactional() && aborted.iter().any(holds)
}

/// The totals of the last read, which are used to estimate the size of the next read.
#[derive(Clone, Copy, Default)]
pub(super) struct ReadSize {
    pub bytes: usize,
    pub records: usize,
    pub batches: usize,
}

impl ReadSize {
    /// The read size that is likely to hold `records` records, wherever in a batch the read begins.
    pub fn bytes_for(self, records: usize) -> usize {
        if self.records == 0 || self.batches == 0 {
            return FIRST_READ_BYTES;
        }
        let bytes = self.bytes.div_ceil(self.records).saturating_mul(records);
        bytes.saturating_add(2 * self.bytes.div_ceil(self.batches))
    }
}
