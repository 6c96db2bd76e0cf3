//! Extracts the records that this share consumer has acquired from a ShareFetch response. The broker sends whole
//! batches, which may contain other records too.

use super::action::batch;
use super::record::{Acknowledgement, GAP};
use crate::core::limits::SHARE_DECODED_BYTES_MAX;
use crate::core::{ConsumerError, Fetched, Record, TopicPartition};
use bytes::Bytes;
use headwater_protocol::messages::share_acknowledge::AcknowledgementBatch;
use headwater_protocol::messages::share_fetch::AcquiredRecords;
use headwater_protocol::records::{BatchError, FetchedBatches, ReceivedBatches};

/// How many records to decode at a time before checking whether the last acquired offset has been reached.
const STEP_RECORDS: usize = 64;

/// The decoded content of one partition in a ShareFetch response.
#[derive(Default)]
pub(super) struct Acquired {
    /// The records in offset order, with their delivery counts.
    pub records: Vec<(Record, u16)>,
    /// Acknowledgements for the acquired offsets that yielded no record.
    pub unread: Vec<AcknowledgementBatch>,
    pub decode_error: Option<ConsumerError>,
}

pub(super) fn read(source: &TopicPartition, bytes: Bytes, ranges: &[AcquiredRecords]) -> Acquired {
    let ranges = disjoint(ranges);
    let mut acquired = Acquired::default();
    let (Some(first), Some(last)) = (ranges.first(), ranges.last()) else { return acquired };
    let FetchedBatches { batches, damage, partial_bytes } = ReceivedBatches::parse_fetched(bytes);
    let mut reader =
        Reader { ranges: &ranges, next: first.first_offset, bytes: 0, records: Vec::new() };
    let mut first_damage = None;
    let mut is_cut = partial_bytes > 0;
    for received in batches {
        if reader.bytes > SHARE_DECODED_BYTES_MAX {
            is_cut = true;
            break;
        }
        // If a batch is corrupt, remember the first error and continue with the next batch.
        if let Err(cause) = reader.read(source, received.bytes().clone(), last.last_offset) {
            first_damage.get_or_insert((reader.next, cause));
        }
    }
    let damage = first_damage.or(damage.map(|cause| (reader.next, cause)));
    // Handle acquired offsets that have no decoded record. Those below `proven_end` are known to be absent from the
    // log, and are acknowledged as gaps. The rest are released, because a record wrongly reported as a gap is never
    // redelivered. If any batch is damaged, its offsets cannot be trusted, so all of them are released.
    let proven_end = match (&damage, is_cut) {
        (Some(_), _) => 0,
        (None, true) => reader.next,
        (None, false) => i64::MAX,
    };
    let mut missing = |first: i64, end: i64| {
        let split = proven_end.max(first).min(end);
        if first < split {
            acquired.unread.push(batch(first, split - 1, GAP));
        }
        if split < end {
            acquired.unread.push(batch(split, end - 1, Acknowledgement::Release as i8));
        }
    };
    let mut offsets = reader.records.iter().map(|(record, _)| record.offset()).peekable();
    for range in &ranges {
        let mut next = range.first_offset;
        while let Some(offset) = offsets.next_if(|&offset| offset <= range.last_offset) {
            missing(next, offset);
            next = offset + 1;
        }
        missing(next, range.last_offset + 1);
    }
    acquired.records = reader.records;
    acquired.decode_error = damage.map(|(offset, cause)| ConsumerError::BatchReleased {
        partition: source.clone(),
        offset,
        cause,
    });
    acquired
}

/// Sorts the ranges, and trims them so that they do not overlap and lie within `0..i64::MAX`.
fn disjoint(ranges: &[AcquiredRecords]) -> Vec<AcquiredRecords> {
    let mut ranges = ranges.to_vec();
    ranges.sort_by_key(|range| range.first_offset);
    let mut next = 0;
    ranges.retain_mut(|range| {
        range.first_offset = range.first_offset.max(next);
        range.last_offset = range.last_offset.min(i64::MAX - 1);
        next = next.max(range.last_offset + 1);
        range.first_offset <= range.last_offset
    });
    ranges
}

struct Reader<'a> {
    ranges: &'a [AcquiredRecords],
    next: i64,
    /// The total size of the decoded keys and values.
    bytes: usize,
    records: Vec<(Record, u16)>,
}

impl Reader<'_> {
    /// Decodes one batch until offset `last` has been read, and keeps the records that are in an acquired range.
    fn read(&mut self, source: &TopicPartition, bytes: Bytes, last: i64) -> Result<(), BatchError> {
        let Some((mut fetched, _)) = Fetched::new(source.clone(), 0, self.next, bytes, None)?
        else {
            return Ok(());
        };
        while self.next <= last && !fetched.is_exhausted() {
            for record in fetched.take(STEP_RECORDS)? {
                self.bytes += record.key().map_or(0, <[u8]>::len);
                self.bytes += record.value().map_or(0, <[u8]>::len);
                let at = self.ranges.partition_point(|range| range.last_offset < record.offset());
                if let Some(range) = self.ranges.get(at)
                    && range.first_offset <= record.offset()
                {
                    self.records.push((record, u16::try_from(range.delivery_count).unwrap_or(0)));
                }
            }
            self.next = fetched.next_offset();
        }
        Ok(())
    }
}
