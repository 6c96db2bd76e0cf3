//! The list of finished records in a commit's metadata.
//!
//! The text is [`PREFIX`] and then, in URL-safe Base64 without padding:
//!
//! | bytes | content |
//! |---|---|
//! | 4 | the CRC-32 of the partition index, the committed offset and all following bytes |
//! | 16 | the topic id |
//! | 8 | the newest timestamp of any listed record |
//! | the rest | numbers in Elias gamma code, padded with zero bits |
//!
//! The number 1 announces a leader epoch, which follows plus 2. Any other number is the distance from the last range's
//! end plus 2, and the range's length follows. The first distance counts from the committed offset.
//!
//! So a list is void for another offset, partition or topic, and for a record that has replaced a finished one.

use crate::core::Record;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use headwater_types::{TopicId, Uuid};

const PREFIX: &str = "finished.v1:";
const HEADER_BYTES: usize = 4 + 16 + 8;
const EPOCH_FOLLOWS: u64 = 1;
/// An upper bound on the bits that a leader epoch adds, with the range that it splits.
const EPOCH_BITS_MAX: usize = 160;

/// Consecutive finished offsets of one leader epoch. `end` is exclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Range {
    pub start: i64,
    pub end: i64,
    pub epoch: i32,
}

/// The finished records beyond a committed offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FinishedList {
    pub(super) topic_id: TopicId,
    pub(super) newest_timestamp: i64,
    /// In ascending order, without overlaps.
    pub(super) ranges: Vec<Range>,
}

impl FinishedList {
    /// Whether this metadata claims to be a list. It may still be void.
    pub(crate) fn is_list(metadata: &str) -> bool {
        metadata.starts_with(PREFIX)
    }

    /// Reads the metadata of a commit. Returns `None` for a void list, and for any other library's metadata.
    pub(crate) fn parse(partition: i32, committed: i64, metadata: &str) -> Option<Self> {
        let bytes = URL_SAFE_NO_PAD.decode(metadata.strip_prefix(PREFIX)?).ok()?;
        let (sum, body) = bytes.split_first_chunk::<4>()?;
        if *sum != checksum(partition, committed, body) {
            return None;
        }
        let (topic_id, rest) = body.split_first_chunk::<16>()?;
        let (timestamp, rest) = rest.split_first_chunk::<8>()?;
        let mut bits = rest.iter().flat_map(|byte| (0..8).rev().map(move |at| byte >> at & 1 == 1));
        let mut number = || i64::try_from(read_gamma(&mut bits)?).ok();
        let (mut ranges, mut end, mut epoch) = (Vec::new(), committed, None);
        while let Some(first) = number() {
            if first.unsigned_abs() == EPOCH_FOLLOWS {
                epoch = Some(i32::try_from(number()? - 2).ok()?);
                continue;
            }
            let start = end.checked_add(first - 2)?;
            end = start.checked_add(number()?)?;
            ranges.push(Range { start, end, epoch: epoch? });
        }
        let (topic_id, newest_timestamp) = (Uuid(*topic_id), i64::from_be_bytes(*timestamp));
        Some(Self { topic_id, newest_timestamp, ranges })
    }

    /// The metadata for a commit of `committed`, and whether it has all ranges. It has as many as fit into `chars_max`.
    pub(crate) fn encode(
        &self,
        partition: i32,
        committed: i64,
        chars_max: usize,
    ) -> (String, bool) {
        let (mut bits, mut end, mut epoch) = (Vec::new(), committed, None);
        let mut is_complete = true;
        for range in self.ranges.iter().filter(|range| range.end > committed) {
            let (start, before) = (range.start.max(committed), bits.len());
            if epoch.replace(range.epoch) != Some(range.epoch) {
                write_gamma(&mut bits, EPOCH_FOLLOWS);
                write_gamma(&mut bits, (i64::from(range.epoch.max(-1)) + 2).unsigned_abs());
            }
            write_gamma(&mut bits, start.abs_diff(end).saturating_add(2));
            write_gamma(&mut bits, range.end.abs_diff(start));
            end = range.end;
            if bits.len() > bits_max(chars_max) {
                bits.truncate(before);
                is_complete = false;
                break;
            }
        }
        if bits.is_empty() {
            return (String::new(), is_complete);
        }
        let mut body = [&self.topic_id.0[..], &self.newest_timestamp.to_be_bytes()].concat();
        let byte = |bits: &[bool]| {
            (0..8).fold(0, |sum, at| sum << 1 | u8::from(bits.get(at) == Some(&true)))
        };
        body.extend(bits.chunks(8).map(byte));
        let bytes = [&checksum(partition, committed, &body)[..], &body].concat();
        (format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(bytes)), is_complete)
    }

    /// The offset after the last listed record.
    pub(crate) fn end(&self) -> i64 {
        self.ranges.last().map_or(0, |range| range.end)
    }

    /// Whether the record is finished. `None` if the list has its offset, but for another record.
    pub(crate) fn contains(&self, record: &Record) -> Option<bool> {
        let index = self.ranges.partition_point(|range| range.end <= record.offset());
        let Some(range) = self.ranges.get(index).filter(|it| it.start <= record.offset()) else {
            return Some(false);
        };
        (range.epoch == record.leader_epoch() && record.timestamp() <= self.newest_timestamp)
            .then_some(true)
    }
}

/// How many of `span` offsets may be unfinished, so that the list fits in whichever order the records finish.
/// `unfinished` is their current number.
pub(super) fn capacity(chars_max: usize, span: u64, unfinished: usize, epochs: usize) -> usize {
    // Each unfinished record adds at most one distance of 3 bits, and one length. The lengths take the most bits if
    // they are equal.
    let length = span.div_ceil(unfinished.max(1) as u64).max(1);
    let bits_each = 4 + 2 * (u64::BITS - (length - 1).leading_zeros()) as usize;
    bits_max(chars_max).saturating_sub(epochs.max(1).saturating_mul(EPOCH_BITS_MAX)) / bits_each
}

fn bits_max(chars_max: usize) -> usize {
    (chars_max.saturating_sub(PREFIX.len()) * 3 / 4).saturating_sub(HEADER_BYTES) * 8
}

fn checksum(partition: i32, committed: i64, body: &[u8]) -> [u8; 4] {
    let parts = [&partition.to_be_bytes()[..], &committed.to_be_bytes(), body];
    crc32fast::hash(&parts.concat()).to_be_bytes()
}

/// Writes a positive number: a zero for each bit after its first one, and then its bits.
fn write_gamma(bits: &mut Vec<bool>, number: u64) {
    let width = number.checked_ilog2().unwrap_or(0);
    bits.extend((0..width).map(|_| false));
    bits.extend((0..=width).rev().map(|at| number >> at & 1 == 1));
}

fn read_gamma(bits: &mut impl Iterator<Item = bool>) -> Option<u64> {
    let width = bits.position(|bit| bit).filter(|&width| width < 64)?;
    (0..width).try_fold(1, |number, _| Some(number << 1 | u64::from(bits.next()?)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// A list from offset 100 on, with these distances, lengths and leader epochs.
    fn list(parts: impl IntoIterator<Item = (i64, i64, i32)>) -> FinishedList {
        let mut end = 100;
        let ranges = parts.into_iter().map(|(distance, length, epoch)| {
            end += distance + length;
            Range { start: end - length, end, epoch }
        });
        FinishedList { topic_id: Uuid([7; 16]), newest_timestamp: 5, ranges: ranges.collect() }
    }

    #[test]
    fn the_format_is_stable() {
        let text = "finished.v1:2rUy1wcHBwcHBwcHBwcHBwcHBwcAAAAAAAAABabmIAPo";
        let expected = list([(1, 3, 0), (2, 1_000, 4)]);
        assert_eq!(expected.encode(3, 100, 4_096), (text.to_owned(), true));
        assert_eq!(FinishedList::parse(3, 100, text), Some(expected));
    }

    #[test]
    fn a_list_is_void_for_another_offset_or_partition_and_after_any_change() {
        let (text, _) = list([(1, 3, 0), (2, 9, 0)]).encode(3, 100, 4_096);
        assert_eq!(
            [(3, 99), (2, 100)].map(|(a, b)| FinishedList::parse(a, b, &text)),
            [None, None]
        );
        for at in 0..text.len() {
            let other = if &text[at..=at] == "A" { "Q" } else { "A" };
            let changed = format!("{}{other}{}", &text[..at], &text[at + 1..]);
            assert_eq!(FinishedList::parse(3, 100, &changed), None);
            assert_eq!(FinishedList::parse(3, 100, &text[..at]), None);
        }
    }

    proptest! {
        #[test]
        fn a_list_that_is_too_long_keeps_its_first_ranges(
            parts in prop::collection::vec((0..1_000_i64, 1..1_i64 << 40, -1..3), 1..50),
            chars_max in 0..800_usize,
        ) {
            let list = list(parts);
            let (text, is_complete) = list.encode(0, 100, chars_max);
            let read = FinishedList::parse(0, 100, &text).map_or(Vec::new(), |it| it.ranges);
            prop_assert!(text.len() <= chars_max && list.ranges.starts_with(&read));
            prop_assert_eq!(is_complete, read == list.ranges);
        }

        #[test]
        fn a_list_within_its_capacity_fits(lengths in prop::collection::vec(1..5_000_i64, 1..200)) {
            let list = list(lengths.iter().map(|&length| (1, length, i32::MAX)));
            let span = list.end().abs_diff(100);
            let fits = |&chars: &usize| capacity(chars, span, lengths.len(), 1) >= lengths.len();
            prop_assert!(list.encode(0, 100, (0..).find(fits).unwrap()).1);
        }

        #[test]
        fn any_bytes_with_a_valid_checksum_are_safe(body in prop::collection::vec(any::<u8>(), 0..80)) {
            let bytes = [&checksum(0, 7, &body)[..], &body].concat();
            let text = format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(bytes));
            let ranges = FinishedList::parse(0, 7, &text).map_or(Vec::new(), |it| it.ranges);
            prop_assert!(ranges.windows(2).all(|two| 7 <= two[0].start && two[0].end <= two[1].start));
        }
    }
}
