//! Turns a fetch response from a mirror's source into batches that continue a log without a gap.

use bytes::Bytes;
use headwater_log::Log;
use headwater_protocol::records::{
    Attributes, BatchBuilder, BatchError, BatchOptions, MAGIC, NewRecord, ReceivedBatch,
    ReceivedBatches, ValidBatch,
};
use headwater_types::{EndOffset, LeaderEpoch, Offset};

/// The maximum decompressed size of a message in format 0 or 1, in bytes.
const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;

/// The position of the attributes in a message of format 0 or 1. Codec and timestamp type have the same bits as in a
/// batch.
const OLD_ATTRIBUTES_AT: usize = 17;

/// The maximum number of offsets that one append may span. A segment's index cannot address more.
const SET_OFFSETS_MAX: i64 = i32::MAX as i64;

/// The maximum number of offsets in one gap. A wider gap counts as a corrupt base offset, which the batch's checksum
/// cannot detect.
const GAP_OFFSETS_MAX: i64 = 1 << 40;

/// Parses fetched records up to the first invalid batch. Returns the valid batches, and that batch's error, if any. A
/// partial last batch is not an error.
pub fn parse(records: Bytes) -> (Vec<ValidBatch>, Option<BatchError>) {
    let fetched = ReceivedBatches::parse_fetched(records);
    let mut batches = Vec::with_capacity(fetched.batches.len());
    for received in fetched.batches {
        let batch = match received.magic() {
            0..MAGIC => convert(&received),
            _ => received.validate().map(Some),
        };
        match batch {
            Ok(batch) => batches.extend(batch),
            Err(fault) => return (batches, Some(fault)),
        }
    }
    (batches, fetched.damage)
}

/// Converts a legacy message (from before Kafka 0.11) into one batch. Messages are never merged, so that every leader
/// produces the same batches.
fn convert(message: &ReceivedBatch) -> Result<Option<ValidBatch>, BatchError> {
    let records = message.legacy_records(DECOMPRESSED_BYTES_MAX)?;
    let Some(base_offset) = records.first().map(|first| first.offset) else { return Ok(None) };
    let attributes =
        Attributes(message.bytes().get(OLD_ATTRIBUTES_AT).map_or(0, |bits| i16::from(*bits)));
    let mut batch = BatchBuilder::new(BatchOptions {
        compression: attributes.codec()?.into(),
        timestamp_type: attributes.timestamp_type(),
        base_offset,
        ..BatchOptions::default()
    });
    for record in &records {
        let offset = record.offset.0;
        let delta = offset.checked_sub(base_offset.0).and_then(|delta| i32::try_from(delta).ok());
        let delta = delta.filter(|_| (0..i64::MAX).contains(&offset));
        let new = NewRecord {
            timestamp: record.timestamp,
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &[],
        };
        batch.push_at(delta.ok_or(BatchError::Offset(offset))?, new)?;
    }
    batch.finish().map(Some)
}

/// The result of comparing a copy's last batch with the source's batch at that offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastBatch {
    /// The source has the batch too.
    Equal,
    /// The source has other records there.
    Different,
    /// Compaction has left no record that both have.
    Compacted,
    /// The copy has its batch only in tiered storage.
    Tiered,
}

/// Compares our last batch with the source's, as far as the two overlap. In a compacted topic, either may lack some
/// records.
pub(in crate::partition) fn compare_last(
    ours: &ValidBatch,
    theirs: &ValidBatch,
) -> Result<LastBatch, BatchError> {
    let identity = |batch: &ValidBatch| (batch.header().base_offset, batch.header().crc);
    let is_empty = ours.header().records_count == 0;
    // Two placeholders are equal whatever records they stand for.
    if identity(ours) == identity(theirs) && (!is_empty || ours.header().has_producer()) {
        return Ok(LastBatch::Equal);
    }
    let mut theirs = theirs.records(DECOMPRESSED_BYTES_MAX)?.into_iter();
    let (mut other, mut has_compared) = (theirs.next().transpose()?, false);
    for record in ours.records(DECOMPRESSED_BYTES_MAX)? {
        let record = record?;
        while other.as_ref().is_some_and(|other| other.offset < record.offset) {
            other = theirs.next().transpose()?;
        }
        match &other {
            Some(other) if other.offset != record.offset => {}
            Some(other) if *other != record => return Ok(LastBatch::Different),
            Some(_) => has_compared = true,
            None => break,
        }
    }
    Ok(if has_compared { LastBatch::Equal } else { LastBatch::Compacted })
}

/// Collects mirrored batches into a contiguous sequence to append to a log. Its methods return errors as messages for
/// the operator.
pub(in crate::partition) struct ContiguousBatches {
    /// The batches, grouped into one set for each append.
    pub sets: Vec<Vec<ValidBatch>>,
    /// Whether compaction has removed records at the source.
    pub has_gaps: bool,
    end: EndOffset,
    latest: LeaderEpoch,
    /// Whether the log is empty. If so, the first batch may begin before the log end.
    is_log_empty: bool,
}

impl ContiguousBatches {
    pub fn of(log: &Log) -> Self {
        Self {
            sets: Vec::new(),
            has_gaps: false,
            end: log.log_end(),
            latest: log.latest_epoch().unwrap_or(LeaderEpoch::NONE),
            is_log_empty: log.size_bytes() == 0,
        }
    }

    /// Adds the source's next batch, and placeholders for a gap in front of it.
    pub fn add(&mut self, mut batch: ValidBatch) -> Result<(), String> {
        let header = *batch.header();
        if header.leader_epoch < LeaderEpoch(0) && header.leader_epoch < self.latest {
            batch = with_epoch(batch, self.latest).map_err(|fault| self.unreadable(&fault))?;
        }
        let epoch = batch.header().leader_epoch;
        let is_placeholder = header.records_count == 0 && !header.has_producer();
        let may_overlap = self.sets.is_empty() && (self.is_log_empty || is_placeholder);
        let overlaps = header.base_offset.as_end() < self.end;
        if epoch < self.latest || (overlaps && !may_overlap) {
            return Err(format!("The copy and the source have diverged at offset {}.", self.end));
        }
        if self.latest == LeaderEpoch::NONE {
            // A leading gap may hide any earlier epoch. With a later epoch here, a consumer whose last record was in the
            // gap would see a truncation.
            self.latest = epoch.min(LeaderEpoch(0));
        }
        self.fill_to(header.base_offset.as_end())?;
        self.has_gaps |= header.records_count <= header.last_offset_delta;
        self.latest = epoch;
        self.push(batch);
        Ok(())
    }

    /// Adds empty placeholder batches up to `end`. They get the epoch of the batch before them, because the source may
    /// still begin any later epoch.
    fn fill_to(&mut self, end: EndOffset) -> Result<(), String> {
        if end.0.saturating_sub(self.end.0) > GAP_OFFSETS_MAX {
            return Err(format!("The source's offsets jump from {} to {end}.", self.end));
        }
        while self.end < end {
            let last = Offset(end.0.min(self.end.0.saturating_add(SET_OFFSETS_MAX)) - 1);
            let placeholder = ValidBatch::placeholder(self.end.next(), last, self.latest)
                .map_err(|fault| self.unreadable(&fault))?;
            self.push(placeholder);
            self.has_gaps = true;
        }
        Ok(())
    }

    pub fn unreadable(&self, fault: &BatchError) -> String {
        format!("The source's batch at offset {} cannot be read: {fault}.", self.end)
    }

    fn push(&mut self, batch: ValidBatch) {
        let end = batch.header().end_offset();
        let is_near = |first: &ValidBatch| end.0 - first.header().base_offset.0 <= SET_OFFSETS_MAX;
        match self.sets.last_mut().filter(|set| set.first().is_some_and(is_near)) {
            Some(set) => set.push(batch),
            None => self.sets.push(vec![batch]),
        }
        self.end = end;
    }
}

fn with_epoch(batch: ValidBatch, epoch: LeaderEpoch) -> Result<ValidBatch, BatchError> {
    let base = batch.header().base_offset;
    ReceivedBatch::from_bytes(batch.with_place(base, epoch).to_bytes())?.validate()
}
