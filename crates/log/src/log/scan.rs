//! Walks the batches of a `.log` file by their headers.

use super::head::{Checksum, HEAD_BYTES, ParsedHeader};
use crate::disk::{DiskError, DiskFile};

/// A batch's header and its position in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ScannedBatch {
    pub head: ParsedHeader,
    /// The batch's byte position in the file.
    pub position: u64,
}

impl ScannedBatch {
    /// The file position just after this batch.
    pub fn end(&self) -> u64 {
        self.position.saturating_add(self.head.size as u64)
    }
}

/// The result of one scan step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// A batch with a valid header that lies within the range.
    Batch(ScannedBatch),
    /// The range ends here.
    End,
    /// The bytes here are not a complete batch.
    Corrupt { position: u64, problem: &'static str },
}

/// Reads a segment file's batch headers sequentially, through a buffer.
#[derive(Debug)]
pub(crate) struct Scanner<'a> {
    file: &'a dyn DiskFile,
    position: u64,
    end: u64,
    buffer: Vec<u8>,
    /// Where in the file the buffer starts.
    buffered_from: u64,
    window: usize,
    /// The size of the previous batch.
    last_size: usize,
}

/// A read size for one header, usually within one page.
pub(crate) const WINDOW_HEADER: usize = 512;
/// A read size for a few headers, to find a batch near an index entry.
pub(crate) const WINDOW_LOOKUP: usize = 8 * 1024;
/// A large read size, to scan a whole file with few calls.
pub(crate) const WINDOW_WHOLE: usize = 256 * 1024;

impl<'a> Scanner<'a> {
    /// Creates a scanner over the file's byte range `from..end`. A batch must start at `from`.
    pub fn new(file: &'a dyn DiskFile, from: u64, end: u64, window: usize) -> Self {
        Self {
            file,
            position: from,
            end,
            buffer: Vec::new(),
            buffered_from: 0,
            window,
            last_size: 0,
        }
    }

    /// Advances to the next batch, and parses only its header.
    pub fn step(&mut self) -> Result<Step, DiskError> {
        let position = self.position;
        let left = self.end.saturating_sub(position);
        if left == 0 {
            return Ok(Step::End);
        }
        let broken = |problem| Ok(Step::Corrupt { position, problem });
        // After a large batch, use a small read window. The next batch is probably large too, and only its header is
        // needed.
        let window = if self.last_size >= WINDOW_LOOKUP { WINDOW_HEADER } else { self.window };
        let header = self.bytes_at(position, HEAD_BYTES, window)?;
        // Try to parse even a short read, because the old formats have shorter headers.
        let Some(head) = ParsedHeader::parse(header) else {
            return broken(if left < HEAD_BYTES as u64 {
                "the file ends within a batch's header"
            } else {
                "there is no batch's header"
            });
        };
        if head.size as u64 > left {
            return broken("the file ends within a batch");
        }
        let found = ScannedBatch { head, position };
        self.position = found.end();
        self.last_size = head.size;
        Ok(Step::Batch(found))
    }

    /// The header of the next batch, if there is one.
    pub fn peek(&mut self) -> Result<Option<ParsedHeader>, DiskError> {
        let header = self.bytes_at(self.position, HEAD_BYTES, self.window)?;
        Ok(ParsedHeader::parse(header))
    }

    /// Where the next batch starts.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Skips ahead to a position where a batch starts.
    pub fn seek(&mut self, position: u64) {
        self.position = position;
    }

    /// Whether the scanner has reached the end of its byte range.
    pub fn is_at_end(&self) -> bool {
        self.position >= self.end
    }

    /// Whether a batch's checksum is right.
    pub fn has_valid_checksum(&mut self, found: &ScannedBatch) -> Result<bool, DiskError> {
        let mut checksum = Checksum::of(&found.head);
        let mut at = found.position.saturating_add(found.head.crc_from() as u64);
        let end = found.end();
        while at < end {
            let left = usize::try_from(end - at).unwrap_or(usize::MAX);
            let piece = self.bytes_at(at, left.min(WINDOW_WHOLE), WINDOW_WHOLE)?;
            if piece.is_empty() {
                return Ok(false);
            }
            let piece = piece.get(..left).unwrap_or(piece);
            at += piece.len() as u64;
            checksum.update(piece);
        }
        Ok(checksum.finish() == found.head.crc)
    }

    /// The bytes of a batch.
    pub fn read(&self, found: &ScannedBatch) -> Result<Vec<u8>, DiskError> {
        let mut bytes = vec![0; found.head.size];
        let read = self.file.read_at(&mut bytes, found.position)?;
        bytes.truncate(read);
        Ok(bytes)
    }

    /// Returns at least `wanted` bytes from position `at`, or fewer if the scanned range ends first.
    fn bytes_at(&mut self, at: u64, wanted: usize, window: usize) -> Result<&[u8], DiskError> {
        let buffered_end = self.buffered_from.saturating_add(self.buffer.len() as u64);
        let available = self.end.saturating_sub(at);
        let wanted = u64::try_from(wanted).unwrap_or(u64::MAX).min(available);
        if at < self.buffered_from || at.saturating_add(wanted) > buffered_end {
            let fill = (window as u64).max(wanted).min(available);
            self.buffer.resize(usize::try_from(fill).unwrap_or(usize::MAX), 0);
            let read = self.file.read_at(&mut self.buffer, at)?;
            self.buffer.truncate(read);
            self.buffered_from = at;
        }
        let skip = usize::try_from(at - self.buffered_from).unwrap_or(usize::MAX);
        Ok(self.buffer.get(skip..).unwrap_or_default())
    }
}
