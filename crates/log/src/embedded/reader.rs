//! Reads the records of an [`EmbeddedLog`](super::EmbeddedLog), and checks each batch's checksum.

use super::options::Convert;
use super::{EmbeddedError, VALUE_BYTES_MAX};
use crate::error::ReadError;
use crate::log::{Log, ReadLimit, ReadSlice};
use bytes::Bytes;
use headwater_protocol::records::{ReceivedBatches, ValidBatch};
use headwater_types::Offset;
use std::collections::VecDeque;
use std::io;

/// The bytes that are read at a time, unless a batch is larger.
const READ_BYTES: usize = 256 << 10;

/// A record of an [`EmbeddedLog`](super::EmbeddedLog).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EmbeddedRecord {
    /// The offset that `append` returned.
    pub offset: u64,
    /// The appended bytes. They share their memory with the neighbouring records.
    pub value: Bytes,
}

/// The iterator of [`EmbeddedLog::read`](super::EmbeddedLog::read).
#[derive(Debug)]
pub struct EmbeddedRecords<'a> {
    log: &'a Log,
    /// The offset after the records in `ready`.
    next: Offset,
    ready: VecDeque<EmbeddedRecord>,
    /// Why the newest records are not in the log's files. It is the last item.
    unwritten: Option<EmbeddedError>,
}

impl<'a> EmbeddedRecords<'a> {
    pub(super) fn new(log: &'a Log, next: Offset, unwritten: Option<EmbeddedError>) -> Self {
        Self { log, next, ready: VecDeque::new(), unwritten }
    }

    /// Reads the next batches. After an error, `next` is past the records that cannot be read.
    fn fill(&mut self) -> Result<(), EmbeddedError> {
        let from = std::mem::replace(&mut self.next, self.log.log_end().next());
        let decoded = self.read_batches(from).map(|batches| self.decode(batches, from));
        match decoded {
            Ok(Some(end)) if end > from => self.next = end,
            // The file has changed since the log last checked it. Another check finds the damage.
            Ok(_) => return Err(self.skip_damage(from, self.log.verify_at(from).err())),
            Err(error) => return Err(self.skip_damage(from, Some(error))),
        }
        Ok(())
    }

    /// The batches from the one with `from` on, up to the first invalid or misplaced one.
    fn read_batches(&self, from: Offset) -> Result<Vec<ValidBatch>, ReadError> {
        let upper = self.log.log_end();
        let limit = ReadLimit { max_bytes: READ_BYTES, at_least_one: true, upper };
        let mut received = Vec::new();
        for slice in self.log.read(from, limit)?.slices {
            let bytes = match slice {
                ReadSlice::Memory(bytes) => bytes,
                ReadSlice::File(range) => range.read(usize::MAX)?,
            };
            received.extend(ReceivedBatches::parse_fetched(bytes).batches);
        }
        // No checksum covers a batch's offset, so its neighbours must confirm it.
        let mut end = None;
        let valid = received.into_iter().map_while(|batch| batch.validate().ok());
        let batches = Vec::from_iter(valid.take_while(|batch| {
            let header = batch.header();
            end.replace(header.end_offset().next()).is_none_or(|end| end == header.base_offset)
        }));
        if let [only] = batches.as_slice()
            && only.header().base_offset != from
            && only.header().end_offset() != upper
        {
            self.log.verify_at(from)?;
        }
        Ok(batches)
    }

    fn skip_damage(&mut self, from: Offset, error: Option<ReadError>) -> EmbeddedError {
        self.ready.clear();
        if let Some(intact) = self.log.damage_end(from) {
            self.next = intact;
        }
        let unreadable = || io::Error::other(format!("the record at offset {from} cannot be read"));
        error.map_or_else(|| EmbeddedError::Io(unreadable()), Convert::convert)
    }

    /// Adds the records from `from` on to `ready`, and returns the offset after the batches.
    fn decode(&mut self, batches: Vec<ValidBatch>, from: Offset) -> Option<Offset> {
        for batch in &batches {
            for record in batch.records(2 * VALUE_BYTES_MAX).ok()? {
                let record = record.ok()?;
                if record.offset >= from {
                    let (offset, value) = (record.offset.0.unsigned_abs(), record.value);
                    self.ready
                        .push_back(EmbeddedRecord { offset, value: value.unwrap_or_default() });
                }
            }
        }
        Some(batches.last()?.header().end_offset().next())
    }
}

impl Iterator for EmbeddedRecords<'_> {
    type Item = Result<EmbeddedRecord, EmbeddedError>;

    fn next(&mut self) -> Option<Self::Item> {
        // A repair leaves batches without records.
        while self.ready.is_empty() && self.log.log_end().covers(self.next) {
            if let Err(error) = self.fill() {
                return Some(Err(error));
            }
        }
        self.ready.pop_front().map(Ok).or_else(|| self.unwritten.take().map(Err))
    }
}
