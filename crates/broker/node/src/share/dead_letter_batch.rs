//! Builds a batch of dead letters (KIP-1191). It reads and decompresses, so it runs on an I/O thread.

use super::batches::walk;
use super::entry::Entry;
use crate::outbox::Outbox;
use crate::partition::{Isolation, PartitionError, ReadRequest};
use headwater_log::internal::{DecompressError, HeldRecords};
use headwater_log::{ReadError, ReadSlice};
use headwater_protocol::records::{
    BatchBuilder, BatchOptions, NewRecord, ReceivedBatch, Record, RecordHeader, RecordIter,
    ValidBatch,
};
use headwater_settings::Charge;
use headwater_share::{Cause, Undeliverable};
use headwater_types::{EndOffset, ErrorCode, LeaderEpoch, Now, Offset, Ticket, WorkerId};
use std::iter::Peekable;

/// The largest decompressed batch size, in bytes, from which record contents are copied into dead letters. A
/// memory limit lowers it.
const DECOMPRESSED_BYTES_MAX: usize = 128 << 20;
/// A dummy ticket that belongs to no request. It is needed because a tiered storage download cannot start without a
/// ticket to wake on completion.
const NO_REQUEST: Ticket = Ticket { worker: WorkerId(0), place: u32::MAX, generation: 0 };

/// The first and last offset of a range of records, both inclusive.
pub(super) type OffsetRange = (Offset, Offset);

/// Why dead letters are not written yet.
#[derive(Debug)]
pub(super) enum Delay {
    /// A brief wait, for example while a log is opened or a record is downloaded.
    Short,
    /// The dead letter topic does not exist yet, and the controller was asked to create it.
    Creation,
    Problem(String),
}

impl From<PartitionError> for Delay {
    fn from(error: PartitionError) -> Self {
        match error {
            PartitionError::Opening => Self::Short,
            error => Self::Problem(error.to_string()),
        }
    }
}

/// The input of a task that builds a batch of dead letters.
pub(super) struct BuildRequest {
    pub ranges: Vec<Undeliverable>,
    pub copies_record: bool,
    pub bytes_max: usize,
    pub now: Now,
}

pub(super) struct DeadLetterBatch {
    pub batch: ValidBatch,
    /// The offset ranges of the original records whose dead letters are in the batch.
    pub ranges: Vec<OffsetRange>,
}

/// Builds one batch of dead letters for the requested records, in order, until the batch is full.
pub(super) fn build(
    entry: &Entry,
    request: &BuildRequest,
    out: &mut Outbox,
) -> Result<DeadLetterBatch, Delay> {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    let mut source =
        Source { entry, now: request.now, records: None, loan: None, end: EndOffset(0) };
    let mut ranges: Vec<OffsetRange> = Vec::new();
    let partition = entry.key.partition.partition.0.to_string();
    let all = request
        .ranges
        .iter()
        .flat_map(|run| (run.first.0..=run.last.0).map(move |at| (run, Offset(at))));
    for (run, offset) in all {
        let record = match request.copies_record.then(|| source.record(offset, out)).transpose() {
            Ok(record) => record.flatten(),
            Err(delay) if builder.is_empty() => return Err(delay),
            Err(_) => break,
        };
        let (at, count) = (offset.0.to_string(), run.delivery_count.to_string());
        // These are Kafka's texts, because only they tell a reader the cause.
        let message = match run.cause {
            Cause::Rejected => "Offset rejected by client.",
            Cause::DeliveryLimit => "Offset delivery count exceeded the threshold.",
        };
        let texts: [(&str, &str); 6] = [
            ("__dlq.errors.topic", entry.log.name()),
            ("__dlq.errors.partition", &partition),
            ("__dlq.errors.offset", &at),
            ("__dlq.errors.group", &entry.key.group),
            ("__dlq.errors.delivery.count", &count),
            ("__dlq.errors.message", message),
        ];
        let own = texts
            .map(|(key, text)| RecordHeader { key: key.as_bytes(), value: Some(text.as_bytes()) });
        let bare =
            NewRecord { timestamp: request.now.wall_ms, key: None, value: None, headers: &own };
        let headers: Vec<_> = record.iter().flat_map(Record::headers).chain(own).collect();
        let mut letter = NewRecord {
            timestamp: request.now.wall_ms,
            key: record.as_ref().and_then(|record| record.key.as_deref()),
            value: record.as_ref().and_then(|record| record.value.as_deref()),
            headers: &headers,
        };
        if builder.size_bytes_with(&letter) > request.bytes_max {
            if !builder.is_empty() {
                break;
            }
            letter = bare;
        }
        builder.push(letter).map_err(|error| Delay::Problem(error.to_string()))?;
        match ranges.last_mut() {
            Some((_, last)) if last.0 + 1 == offset.0 => *last = offset,
            _ => ranges.push((offset, offset)),
        }
    }
    let batch = builder.finish().map_err(|error| Delay::Problem(error.to_string()))?;
    Ok(DeadLetterBatch { batch, ranges })
}

/// Reads the original records of dead letters. Offsets must be requested in ascending order, so that each batch is
/// decompressed only once.
struct Source<'a> {
    entry: &'a Entry,
    now: Now,
    /// The remaining records of the most recently read batch; `None` if that batch is unreadable.
    records: Option<Peekable<RecordIter>>,
    /// The memory of those records.
    loan: Option<Charge>,
    /// The end offset of the most recently read batch.
    end: EndOffset,
}

impl Source<'_> {
    /// Reads the record at `offset`. Returns `None` if it was deleted or is unreadable.
    fn record(&mut self, offset: Offset, out: &mut Outbox) -> Result<Option<Record>, Delay> {
        if !self.end.covers(offset) {
            (self.records, self.loan) = (None, None);
            self.records = self.read_batch(offset, out)?;
        }
        let Some(records) = &mut self.records else { return Ok(None) };
        while records.next_if(|one| one.as_ref().is_ok_and(|one| one.offset < offset)).is_some() {}
        let found = records.next_if(|one| one.as_ref().is_ok_and(|one| one.offset == offset));
        Ok(found.and_then(Result::ok))
    }

    fn read_batch(
        &mut self,
        offset: Offset,
        out: &mut Outbox,
    ) -> Result<Option<Peekable<RecordIter>>, Delay> {
        let (log, slices) = (&self.entry.log, self.read(offset)?);
        if slices.as_ref().is_some_and(Vec::is_empty)
            && (log.wait_for_remote(offset, NO_REQUEST, self.now, out) || log.is_remote(offset))
        {
            return Err(Delay::Short);
        }
        let (slices, mut found) = (slices.unwrap_or_default(), None);
        let walked = walk(&slices, |header, batch_range| {
            if header.last_offset() >= offset {
                (self.end, found) = (header.end_offset(), batch_range.extract(&slices));
            }
            found.is_none()
        });
        if walked == Err(ErrorCode::KafkaStorageError) {
            return Err(Delay::Problem("the record cannot be read from the disk".to_owned()));
        }
        let bytes = match found {
            None => return Ok(None),
            Some(ReadSlice::Memory(bytes)) => bytes,
            Some(ReadSlice::File(file)) => file.read(usize::MAX).map_err(PartitionError::from)?,
        };
        let batch = ReceivedBatch::from_bytes(bytes).and_then(ReceivedBatch::validate);
        let batch = batch.ok().filter(|batch| !batch.header().attributes.is_control());
        let (Some(batch), memory) = (batch, log.batch_memory()) else { return Ok(None) };
        match memory.hold(&batch, memory.held_bytes_max(&batch).min(DECOMPRESSED_BYTES_MAX)) {
            Ok(HeldRecords { records, loan }) => {
                self.loan = loan;
                Ok(Some(records.into_iter().peekable()))
            }
            Err(DecompressError::Memory(shortage)) => Err(Delay::Problem(shortage.to_string())),
            Err(DecompressError::Batch(_)) => Ok(None),
        }
    }

    /// Reads the batch that contains `offset`. Returns `None` if that batch was deleted or is corrupt.
    fn read(&self, offset: Offset) -> Result<Option<Vec<ReadSlice>>, Delay> {
        let request = ReadRequest {
            offset,
            bytes_max: 1,
            at_least_one: true,
            isolation: Isolation::ReadUncommitted,
            current_epoch: self.entry.epoch,
            last_fetched_epoch: LeaderEpoch::NONE,
        };
        match self.entry.log.read(&request, self.now) {
            // Retry later if the offset is not below the high watermark, which may still lag on a new leader.
            Ok(read) if !read.high_watermark.covers(offset) => {
                Err(Delay::Problem(format!("offset {offset} is not committed yet")))
            }
            Ok(read) => Ok(Some(read.records.slices)),
            Err(PartitionError::Read(ReadError::OutOfRange { .. } | ReadError::Damaged(_))) => {
                Ok(None)
            }
            Err(error) => Err(error.into()),
        }
    }
}
