//! Reads and validates a closed segment sequentially, one chunk at a time.
//!
//! Unreadable data must never be treated as absent. A compaction that finds damage, or records that do not match their
//! header, changes nothing.

use super::legacy::LegacyMessages;
use super::{CleanError, LogLocation, SourceSegment};
use crate::batch::{BatchError, ReceivedBatch, ValidBatch};
use crate::disk::{BulkReader, DiskError, OpenMode};
use crate::log::head::ParsedHeader;
use crate::log::names::{FileKind, file_path};
use crate::log::scan::{Scanner, Step, WINDOW_WHOLE};
use headwater_types::Offset;

/// The default read size, as in Kafka.
pub(super) const CHUNK_BYTES: usize = 512 * 1024;
/// The largest batch length that is trusted without a check. A larger batch is read into memory only after its checksum
/// is verified, because its length field may be corrupt.
const TRUSTED_LENGTH_MAX: usize = 4 << 20;

/// A validated batch and its file position.
#[derive(Debug)]
pub(super) struct ReadBatch {
    pub head: ParsedHeader,
    pub position: u64,
    pub batch: ValidBatch,
    /// The batch was converted from an old format, see [`LegacyMessages`].
    pub is_converted: bool,
}

/// The read state of one segment.
#[derive(Debug)]
pub(super) struct Reader {
    file: BulkReader,
    size: u64,
    /// The end offset of the previous batch. The next batch's offsets must lie between this and `end`, the segment's
    /// end offset.
    next: i64,
    end: i64,
    /// The leader epoch of the previous batch.
    epoch: i32,
}

impl Reader {
    pub fn open(
        location: &LogLocation,
        segment: &SourceSegment,
        chunk_bytes: usize,
    ) -> Result<Self, DiskError> {
        let SourceSegment { base, end, size, .. } = *segment;
        // Bypass the shared handle cache. The file may be renamed concurrently, and the cleaner would then cache a
        // stale handle for the next reader.
        let path = file_path(&location.dir, base, FileKind::Log);
        let file = location.disk.open(&path, OpenMode::Read)?;
        let file = BulkReader::new(file, size, chunk_bytes, location.throttle.clone());
        Ok(Self { file, size, next: base, end, epoch: -1 })
    }

    /// Continues the leader epoch check from the previous segment's reader.
    pub fn continuing_from(self, before: Option<&Self>) -> Self {
        Self { epoch: before.map_or(self.epoch, |before| before.epoch), ..self }
    }

    pub fn is_at_end(&self) -> bool {
        self.file.is_at_end()
    }

    /// Reads the batches of the next chunk.
    pub fn read(&mut self) -> Result<Vec<ReadBatch>, CleanError> {
        let mut chunk = self.file.read(0)?;
        if let Some(size) = ParsedHeader::parse(&chunk).map(|head| head.size)
            && size > chunk.len()
        {
            if size > TRUSTED_LENGTH_MAX {
                self.verify_large_batch()?;
            }
            drop(chunk);
            chunk = self.file.read(size)?;
        }
        let mut batches = Vec::new();
        let mut old = LegacyMessages::default();
        while let Some(head) = ParsedHeader::parse(&chunk).filter(|head| head.size <= chunk.len()) {
            let position = self.file.position();
            let bytes = chunk.split_to(head.size);
            let received = ReceivedBatch::from_bytes(bytes);
            let read = received.and_then(|received| match head.magic {
                0 | 1 => old.add(&head, position, &received).map(|before| [before, None]),
                _ => {
                    let batch = received.validate()?;
                    let read = ReadBatch { head, position, batch, is_converted: false };
                    Ok([old.finish()?, Some(read)])
                }
            });
            let read = read.map_err(|error| self.error(position, error))?;
            for read in read.into_iter().flatten() {
                self.check_offsets_and_epoch(&read.head)?;
                batches.push(read);
            }
            self.file.consume(head.size);
        }
        if let Some(read) = old.finish().map_err(|error| self.error(self.file.position(), error))? {
            self.check_offsets_and_epoch(&read.head)?;
            batches.push(read);
        }
        match batches.is_empty() {
            true => Err(self.corruption_error(self.file.position(), "there is no whole batch")),
            false => Ok(batches),
        }
    }

    /// Verifies a large batch's checksum piece by piece, before its length is trusted.
    fn verify_large_batch(&self) -> Result<(), CleanError> {
        let mut scanner =
            Scanner::new(self.file.file(), self.file.position(), self.size, WINDOW_WHOLE);
        let proven = match scanner.step()? {
            Step::Batch(found) => scanner.has_valid_checksum(&found)?,
            _ => false,
        };
        match proven {
            true => Ok(()),
            false => Err(self.corruption_error(self.file.position(), "its checksum is wrong")),
        }
    }

    /// Checks a batch's offsets and leader epoch against the neighbouring batches, because the CRC does not cover the
    /// base offset or the epoch.
    fn check_offsets_and_epoch(&mut self, head: &ParsedHeader) -> Result<(), CleanError> {
        if head.base < self.next || head.last >= self.end {
            return Err(self
                .corruption_error(self.file.position(), "its offsets are those of other batches"));
        }
        if head.epoch < self.epoch {
            let problem = "its leader epoch is older than that of the batch before";
            return Err(self.corruption_error(self.file.position(), problem));
        }
        self.next = head.last.saturating_add(1);
        self.epoch = head.epoch;
        Ok(())
    }

    /// The error for an unreadable batch or record.
    pub fn error(&self, position: u64, error: BatchError) -> CleanError {
        let problem = match error {
            BatchError::Record { index, source } => format!("record {index}: {source}"),
            BatchError::Compression { codec, source } => format!("{codec}: {source}"),
            error => error.to_string(),
        };
        self.corruption_error(position, &problem)
    }

    pub fn corruption_error(&self, position: u64, problem: &str) -> CleanError {
        CleanError::Unreadable {
            file: self.file.file().path().to_owned(),
            position,
            offset: Offset(self.next),
            problem: problem.to_owned(),
        }
    }
}
