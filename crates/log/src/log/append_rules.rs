//! Validates the batches that a leader appends, and converts them as the topic's configuration requires.

use super::Log;
use super::head::{HEAD_BYTES, NO_TIMESTAMP, ParsedHeader};
use super::types::{AppendOptions, LogIdentity, Origin};
use crate::batch::{
    BatchError, Codec, Compression, CompressionError, RecordFacts, RecordsSummary, ValidBatch,
    wanted_compression,
};
use crate::batch_memory::{BatchUse, DecompressError, is_too_large};
use crate::config::{LogConfig, RecordValidation, TimestampType};
use crate::error::{AppendError, RecordProblem};
use bytes::Bytes;
use std::error::Error;

/// The batch attribute bit for the timestamp type LogAppendTime.
const LOG_APPEND_TIME: i16 = 0x08;
/// The most record errors reported for a rejected batch, which may have millions of records.
const PROBLEMS_MAX: usize = 1000;
/// The position of the CRC field. The CRC covers the bytes from `CRC_COVERS_FROM` on.
const CRC_AT: usize = 17;
const CRC_COVERS_FROM: usize = 21;

/// A validated batch that has no offsets yet.
#[derive(Clone, Debug)]
pub(crate) struct ValidatedBatch {
    pub head: ParsedHeader,
    header: [u8; HEAD_BYTES],
    records: Bytes,
}

/// A batch ready to be written, with its offsets assigned in the header. The record bytes are unchanged.
#[derive(Clone, Debug)]
pub(crate) struct AssignedBatch {
    pub head: ParsedHeader,
    pub header: [u8; HEAD_BYTES],
    pub records: Bytes,
}

impl ValidatedBatch {
    pub fn new(batch: ValidBatch) -> Result<Self, AppendError> {
        let broken = || AppendError::Corrupt { problem: String::from("its header is broken") };
        let mut bytes = batch.into_bytes();
        let head = ParsedHeader::parse(&bytes).ok_or_else(broken)?;
        let header = *bytes.first_chunk::<HEAD_BYTES>().ok_or_else(broken)?;
        if head.magic != 2 || head.size != bytes.len() {
            return Err(broken());
        }
        Ok(Self { head, header, records: bytes.split_off(HEAD_BYTES) })
    }

    /// Sets the batch's offsets and leader epoch. The checksum stays valid, because it does not cover those fields.
    pub fn assign_offsets(mut self, base: i64, epoch: i32) -> AssignedBatch {
        self.head.last = base.saturating_add(self.head.last - self.head.base);
        self.head.base = base;
        self.head.epoch = epoch;
        patch(&mut self.header, 0, &base.to_be_bytes());
        patch(&mut self.header, 12, &epoch.to_be_bytes());
        self.keep_offsets()
    }

    /// Keeps the offsets and epoch that the leader assigned.
    pub fn keep_offsets(self) -> AssignedBatch {
        AssignedBatch { head: self.head, header: self.header, records: self.records }
    }

    /// Sets the header's timestamp type and largest timestamp, and recomputes the checksum.
    fn set_max_timestamp(&mut self, timestamp_type: TimestampType, max_timestamp: i64) {
        if timestamp_type == TimestampType::LogAppendTime {
            self.head.attributes |= LOG_APPEND_TIME;
        }
        self.head.max_timestamp = max_timestamp;
        patch(&mut self.header, 21, &self.head.attributes.to_be_bytes());
        patch(&mut self.header, 35, &max_timestamp.to_be_bytes());
        let mut digest = crc_fast::Digest::new(crc_fast::CrcAlgorithm::Crc32Iscsi);
        digest.update(self.header.get(CRC_COVERS_FROM..).unwrap_or_default());
        digest.update(&self.records);
        self.head.crc = digest.finalize() as u32;
        patch(&mut self.header, CRC_AT, &self.head.crc.to_be_bytes());
    }
}

fn patch(header: &mut [u8; HEAD_BYTES], at: usize, bytes: &[u8]) {
    for (target, byte) in header.iter_mut().skip(at).zip(bytes) {
        *target = *byte;
    }
}

impl Log {
    /// Validates batches against the topic's config, and rewrites them if the config requires it, for example to change
    /// their timestamp type.
    pub(super) fn check_batches(
        &self,
        batches: Vec<ValidBatch>,
        now_ms: i64,
        options: AppendOptions,
    ) -> Result<Vec<ValidatedBatch>, AppendError> {
        if options.origin == Origin::Client && batches.len() != 1 {
            return Err(invalid("Compressed outer record has more than one batch"));
        }
        let (config, partition) = (&*self.config, &*self.identity);
        let after_max_ms = config.timestamp_after_max_ms.saturating_add(options.clock_behind_ms);
        let rules = LogValidator { config, now_ms, after_max_ms, partition };
        batches.into_iter().map(|batch| rules.check(batch, options.origin)).collect()
    }
}

/// The context for validating a batch.
struct LogValidator<'a> {
    config: &'a LogConfig,
    now_ms: i64,
    /// How far a record's timestamp may be after `now_ms`.
    after_max_ms: i64,
    partition: &'a LogIdentity,
}

impl LogValidator<'_> {
    fn check(&self, mut batch: ValidBatch, origin: Origin) -> Result<ValidatedBatch, AppendError> {
        self.check_size(&batch)?;
        let mut head = ValidatedBatch::new(batch.clone())?.head;
        if origin == Origin::Client {
            self.check_client_header(&head)?;
        }
        if batch.has_linked_blocks() {
            let problem = String::from("the blocks of its LZ4 frame depend on each other");
            return Err(AppendError::Corrupt { problem });
        }
        if let Some(bytes_max) = self.config.record_bytes_max(batch.codec()) {
            self.check_record_sizes(&batch, bytes_max)?;
        }
        let timestamp_type = self.config.timestamp_type;
        if head.has_log_append_time() {
            // The producer flagged the batch as LogAppendTime. As in Kafka, change that to CreateTime if the topic uses
            // CreateTime and the batch has timestamps, and reject it otherwise.
            if timestamp_type == TimestampType::LogAppendTime || head.max_timestamp == NO_TIMESTAMP
            {
                return Err(append_time_set_by_producer());
            }
            batch = batch.with_create_time().map_err(corrupt)?;
            head = ValidatedBatch::new(batch.clone())?.head;
        }
        let compression = wanted_compression(self.config.compression)
            .filter(|wanted| wanted.codec != batch.codec() && !head.is_control());
        let mut max_timestamp = head.max_timestamp;
        if let Some(compression) = compression {
            (batch, max_timestamp) = self.recompress(&batch, &head, compression)?;
            self.check_size(&batch)?;
        } else if self.must_scan(&head) {
            let mut check = RecordCheck::new(self, &head);
            max_timestamp = match check.check_by_bounds(&batch) {
                Some(latest) => latest,
                None => {
                    let is_held = self.config.cleanup_compact;
                    let usage = if is_held { BatchUse::Held } else { BatchUse::Streamed };
                    let loan = self.config.batch_memory.admit(&batch, usage)?;
                    let summary = batch.scan(loan.limit_bytes(), |record| check.visit(record));
                    check.finish(summary)?
                }
            };
        }
        let mut checked = ValidatedBatch::new(batch)?;
        match timestamp_type {
            TimestampType::LogAppendTime => checked.set_max_timestamp(timestamp_type, self.now_ms),
            TimestampType::CreateTime if max_timestamp != head.max_timestamp => {
                checked.set_max_timestamp(timestamp_type, max_timestamp);
            }
            TimestampType::CreateTime => {}
        }
        Ok(checked)
    }

    /// Enforces `max.decompressed.message.bytes`. It has a pass of its own, so that other topics pay nothing for it.
    #[inline(never)]
    fn check_record_sizes(&self, batch: &ValidBatch, bytes_max: usize) -> Result<(), AppendError> {
        let loan = self.config.batch_memory.admit(batch, BatchUse::Streamed)?;
        batch
            .check_record_sizes(loan.limit_bytes(), bytes_max)
            .map_err(|error| self.rejection(error))
    }

    /// Converts a batch to the topic's codec. Also returns its largest timestamp.
    fn recompress(
        &self,
        batch: &ValidBatch,
        head: &ParsedHeader,
        compression: Compression,
    ) -> Result<(ValidBatch, i64), AppendError> {
        // Kafka accepts a large record in an uncompressed batch here. Once compressed, it would stop compaction.
        if batch.codec() == Codec::None
            && let Some(bytes_max) = self.config.record_bytes_max(compression.codec)
        {
            self.check_record_sizes(batch, bytes_max)?;
        }
        let memory = &self.config.batch_memory;
        let allowed_bytes = memory.admit(batch, BatchUse::Held)?.limit_bytes();
        // An uncompressed result is as large as its records, so `max.message.bytes` applies.
        let plain_bytes = (self.config.max_message_bytes as usize).saturating_sub(HEAD_BYTES);
        let kept_bytes = match compression.codec {
            Codec::None => plain_bytes.min(allowed_bytes),
            _ => allowed_bytes,
        };
        let held = memory.hold(batch, kept_bytes).map_err(|error| match error {
            DecompressError::Batch(error) if is_too_large(&error) && kept_bytes < allowed_bytes => {
                self.too_large_uncompressed(batch)
            }
            DecompressError::Batch(error) => self.rejection(error),
            DecompressError::Memory(shortage) => shortage.into(),
        })?;
        // Always scan the records before recompressing, or the new header could claim records that do not exist.
        let mut check = RecordCheck::new(self, head);
        let summary = held.records.scan(|record| check.visit(record));
        let max_timestamp = check.finish(summary)?;
        Ok((held.records.compressed(compression).map_err(corrupt)?, max_timestamp))
    }

    /// Builds the error for a batch that is too large once decompressed. Scans the records, without buffering them, to
    /// report that size.
    fn too_large_uncompressed(&self, batch: &ValidBatch) -> AppendError {
        let loan = match self.config.batch_memory.admit(batch, BatchUse::Streamed) {
            Ok(loan) => loan,
            Err(shortage) => return shortage.into(),
        };
        match batch.scan(loan.limit_bytes(), |_| ()) {
            Ok(summary) => AppendError::BatchTooLarge {
                bytes: HEAD_BYTES + summary.records_bytes,
                limit_bytes: self.config.max_message_bytes as usize,
            },
            Err(error) => self.rejection(error),
        }
    }

    /// Maps an error of decompression to an append error. A large batch is not invalid.
    fn rejection(&self, error: BatchError) -> AppendError {
        match error {
            BatchError::Compression {
                source: CompressionError::TooLarge { limit_bytes }, ..
            } => self.config.batch_memory.refuse(limit_bytes),
            other => corrupt(other),
        }
    }

    /// Whether the records must be scanned because the header is not enough.
    fn must_scan(&self, head: &ParsedHeader) -> bool {
        let config = self.config;
        config.record_validation == RecordValidation::Full
            || config.cleanup_compact
            // Scan if the producer left the header's max timestamp unset, as some do. Retention, timestamp lookups and
            // producer expiration need that timestamp.
            || head.max_timestamp < head.base_timestamp
                && config.timestamp_type == TimestampType::CreateTime
            || self.is_out_of_range(head.max_timestamp)
            || self.is_out_of_range(head.base_timestamp)
    }

    fn check_client_header(&self, head: &ParsedHeader) -> Result<(), AppendError> {
        let well_formed = head.base == 0
            && head.count > 0
            && i64::from(head.count) == head.last + 1
            && !head.is_control()
            && (head.producer < 0 || head.base_sequence >= 0);
        if well_formed {
            return Ok(());
        }
        let name = self.partition.dir_name();
        if head.base != 0 {
            return Err(invalid(format!(
                "The baseOffset of the record batch in the append to {name} should be 0, but it is \
                 {}",
                head.base
            )));
        }
        if head.count <= 0 {
            return Err(invalid(format!(
                "Invalid reported count for record batch: {} in topic partition {name}",
                head.count
            )));
        }
        if i64::from(head.count) != head.last - head.base + 1 {
            return Err(invalid(format!(
                "Inconsistent batch offset range [{}, {}] and count of records {} in topic \
                 partition {name}",
                head.base, head.last, head.count
            )));
        }
        if head.is_control() {
            return Err(invalid(format!(
                "Clients are not allowed to write control records in topic partition {name}"
            )));
        }
        if head.producer >= 0 && head.base_sequence < 0 {
            return Err(invalid(format!(
                "Invalid sequence number {} in record batch with producerId {} in topic partition \
                 {name}",
                head.base_sequence, head.producer
            )));
        }
        Ok(())
    }

    fn check_size(&self, batch: &ValidBatch) -> Result<(), AppendError> {
        let limit_bytes = self.config.max_message_bytes as usize;
        match batch.size_bytes() {
            bytes if bytes > limit_bytes => Err(AppendError::BatchTooLarge { bytes, limit_bytes }),
            _ => Ok(()),
        }
    }

    fn key_missing(&self) -> String {
        format!(
            "Compacted topic cannot accept message without key in topic partition {}",
            self.partition.dir_name()
        )
    }

    /// Whether a record's own timestamp is too far from the broker's clock.
    fn is_out_of_range(&self, timestamp: i64) -> bool {
        let config = self.config;
        let age_ms = self.now_ms.saturating_sub(timestamp);
        config.timestamp_type == TimestampType::CreateTime
            && timestamp != NO_TIMESTAMP
            && (age_ms > config.timestamp_before_max_ms
                || age_ms.saturating_neg() > self.after_max_ms)
    }

    /// The earliest and the latest timestamp that a record may have.
    fn allowed_times(&self) -> (i64, i64) {
        (
            self.now_ms.saturating_sub(self.config.timestamp_before_max_ms),
            self.now_ms.saturating_add(self.after_max_ms),
        )
    }

    fn out_of_range(&self, record: &RecordFacts) -> String {
        let (earliest, latest) = self.allowed_times();
        format!(
            "Timestamp {} of message with offset {} is out of range. The timestamp should be within \
             [{earliest}, {latest}]",
            record.timestamp, record.offset
        )
    }
}

/// Checks each record of one batch.
struct RecordCheck<'a> {
    validator: &'a LogValidator<'a>,
    needs_keys: bool,
    allowed_times: (i64, i64),
    errors: RecordErrors,
}

impl<'a> RecordCheck<'a> {
    fn new(rules: &'a LogValidator<'a>, head: &ParsedHeader) -> Self {
        Self {
            validator: rules,
            needs_keys: rules.config.cleanup_compact && !head.is_control(),
            allowed_times: rules.allowed_times(),
            errors: RecordErrors::default(),
        }
    }

    /// A fast path that validates all records at once, from the batch's timestamp range and whether all have keys.
    /// Returns the largest timestamp, or `None` if each record must be checked.
    fn check_by_bounds(&self, batch: &ValidBatch) -> Option<i64> {
        let ((times, have_keys), (earliest, latest)) = (batch.plain_bounds()?, self.allowed_times);
        let is_good = earliest <= *times.start() && *times.end() <= latest;
        (is_good && (have_keys || !self.needs_keys)).then(|| NO_TIMESTAMP.max(*times.end()))
    }

    #[inline(always)]
    fn visit(&mut self, record: RecordFacts) {
        let (earliest, latest) = self.allowed_times;
        if self.needs_keys && !record.has_key || !(earliest..=latest).contains(&record.timestamp) {
            self.check_record(record);
        }
    }

    #[cold]
    fn check_record(&mut self, record: RecordFacts) {
        if self.needs_keys && !record.has_key {
            self.errors.add(record.index, || self.validator.key_missing());
        } else if self.validator.is_out_of_range(record.timestamp) {
            self.errors.has_invalid_timestamp = true;
            self.errors.add(record.index, || self.validator.out_of_range(&record));
        }
    }

    /// Returns the records' largest timestamp, or an error if any record is invalid.
    fn finish(self, summary: Result<RecordsSummary, BatchError>) -> Result<i64, AppendError> {
        let summary = summary.map_err(|error| self.validator.rejection(error))?;
        self.errors.into_result().map(|()| summary.max_timestamp)
    }
}

/// The records of a batch that break a rule.
#[derive(Default)]
struct RecordErrors {
    /// The first `PROBLEMS_MAX` record errors.
    records: Vec<RecordProblem>,
    /// The total number of record errors, including those not kept in `records`.
    count: usize,
    has_invalid_timestamp: bool,
}

impl RecordErrors {
    fn add(&mut self, index: usize, message: impl FnOnce() -> String) {
        self.count += 1;
        if self.records.len() < PROBLEMS_MAX {
            let index = i32::try_from(index).unwrap_or(i32::MAX);
            self.records.push(RecordProblem { index, message: message() });
        }
    }

    fn into_result(self) -> Result<(), AppendError> {
        let Self { records, count, has_invalid_timestamp } = self;
        if count == 0 {
            Ok(())
        } else if has_invalid_timestamp {
            let message = "One or more records have been rejected due to invalid timestamp".into();
            Err(AppendError::InvalidTimestamp { message, records })
        } else {
            let message = summary_of(&records, count);
            Err(AppendError::InvalidRecord { message, records })
        }
    }
}

/// The error message for rejected records, with Kafka's wording.
fn summary_of(records: &[RecordProblem], count: usize) -> String {
    let shown: Vec<String> = records
        .iter()
        .take(3)
        .map(|record| {
            let RecordProblem { index, message } = record;
            format!("RecordError(batchIndex={index}, message='{message}')")
        })
        .collect();
    format!(
        "One or more records have been rejected due to {count} record errors in total, and only \
         showing the first three errors at most: [{}]",
        shown.join(", ")
    )
}

/// Maps an error in a batch's records to an append error.
fn corrupt(error: BatchError) -> AppendError {
    match error {
        BatchError::Record { .. }
        | BatchError::RecordTooLarge { .. }
        | BatchError::RecordsCount { .. }
        | BatchError::RecordOffset { .. } => invalid(error_message(&error)),
        BatchError::Compression { source: CompressionError::NotBuilt(_), .. } => {
            AppendError::UnsupportedCompression { problem: error_message(&error) }
        }
        other => AppendError::Corrupt { problem: error_message(&other) },
    }
}

/// Formats an error with its cause, because the client sees only this text.
fn error_message(error: &BatchError) -> String {
    match error.source() {
        Some(cause) => format!("{error}: {cause}"),
        None => error.to_string(),
    }
}

fn append_time_set_by_producer() -> AppendError {
    let message = "Producer should not set timestamp type to LogAppendTime";
    AppendError::InvalidTimestamp { message: message.into(), records: Vec::new() }
}

fn invalid(message: impl Into<String>) -> AppendError {
    AppendError::InvalidRecord { message: message.into(), records: Vec::new() }
}
