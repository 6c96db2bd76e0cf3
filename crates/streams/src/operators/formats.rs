//! Java's values in the internal topics of grouped tables, outer joins and foreign-key joins.

use crate::data::{Change, Reader, fill, too_short};
use crate::typed::FormatError;

/// Writes an update as `ChangedSerializer` does. The last byte says which values are there.
pub fn write_change<'a>(out: &'a mut Vec<u8>, new: Option<&[u8]>, old: Option<&[u8]>) -> &'a [u8] {
    out.clear();
    if let (Some(new), Some(_)) = (new, old) {
        let mut zigzag = new.len() << 1;
        while zigzag >= 0x80 {
            out.push(zigzag as u8 | 0x80);
            zigzag >>= 7;
        }
        out.push(zigzag as u8);
    }
    out.extend_from_slice(new.unwrap_or_default());
    out.extend_from_slice(old.unwrap_or_default());
    out.push(new.map_or(0, |_| 1 + u8::from(old.is_some())));
    out
}

pub fn parse_change(bytes: Option<&[u8]>) -> Result<Change<&[u8]>, FormatError> {
    let (new, old) = match bytes.unwrap_or_default() {
        [old @ .., 0] => (None, Some(old)),
        [new @ .., 1] => (Some(new), None),
        [both @ .., 2] => {
            let last = both.iter().take(5).position(|byte| *byte < 0x80).ok_or_else(too_short)?;
            let (length, values) = both.split_at(last + 1);
            let zigzag = length.iter().rfold(0, |sum, byte| sum << 7 | usize::from(byte & 0x7f));
            let (new, old) = values.split_at_checked(zigzag >> 1).ok_or_else(too_short)?;
            (Some(new), Some(old))
        }
        _ => return Err(FormatError::new("it is not an update of a table")),
    };
    Ok(Change { new, old, latest: true })
}

/// Appends a side and a value to a list of `ListSerializer`, or to an empty buffer.
pub fn push_to_list(list: &mut Vec<u8>, side: u8, value: &[u8]) {
    match list.first_chunk_mut::<5>() {
        Some([_, count @ ..]) => *count = u32::from_be_bytes(*count).wrapping_add(1).to_be_bytes(),
        // The first byte says that each item has its own length.
        None => list.extend([1, 0, 0, 0, 1]),
    }
    list.extend((value.len() as u32 + 1).to_be_bytes());
    list.push(side);
    list.extend_from_slice(value);
}

/// The values of a list, without their sides.
pub fn list_items(
    list: &[u8],
) -> Result<impl Iterator<Item = Result<&[u8], FormatError>>, FormatError> {
    let mut reader = Reader(list);
    let [_, count @ ..] = reader.array::<5>()?;
    let count = list.len().min(u32::from_be_bytes(count) as usize);
    Ok((0..count)
        .map(move |_| reader.sized()?.and_then(|item| item.get(1..)).ok_or_else(too_short)))
}

/// Identifies the value of a left row, so that the join can ignore the answer for an older value.
pub type Hash = Option<[u8; 16]>;

const HASH_SEED: u32 = 104_729;
/// A bit in the version byte.
const NO_HASH: u8 = 0x80;

pub fn hash(value: Option<&[u8]>) -> Hash {
    let hash = murmur3::murmur3_x64_128_of_slice(value?, HASH_SEED);
    Some(hash.rotate_left(64).to_be_bytes())
}

fn split_hash(hash: &Hash) -> (u8, &[u8]) {
    hash.as_ref().map_or((NO_HASH, &[]), |hash| (0, hash))
}

fn read_hash(reader: &mut Reader<'_>, first: u8, version_max: u8) -> Result<Hash, FormatError> {
    if first & !NO_HASH > version_max {
        return Err(FormatError::new(format_args!("version {} is unknown", first & !NO_HASH)));
    }
    (first & NO_HASH == 0).then(|| reader.array()).transpose()
}

/// The request of a left row to the owner of its foreign key.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Ask {
    Leave = 0,
    LeaveAndAnswer = 1,
    AnswerAlways = 2,
    AnswerIfFound = 3,
}

/// Java's `SubscriptionWrapper` (KIP-213).
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Subscription<'a> {
    pub ask: Ask,
    pub hash: Hash,
    /// The key of the left row.
    pub key: &'a [u8],
    /// The partition of the left row. Version 0 lacks it.
    pub partition: Option<i32>,
}

impl<'a> Subscription<'a> {
    pub fn write<'b>(&self, out: &'b mut Vec<u8>) -> &'b [u8] {
        let ((flag, hash), partition) =
            (split_hash(&self.hash), self.partition.map(i32::to_be_bytes));
        let front = [flag | u8::from(partition.is_some()), self.ask as u8];
        fill(out, &[&front, hash, self.key, partition.as_slice().as_flattened()])
    }

    pub fn parse(bytes: &'a [u8]) -> Result<Self, FormatError> {
        let mut reader = Reader(bytes);
        let [first, ask] = reader.array()?;
        let asks = [Ask::Leave, Ask::LeaveAndAnswer, Ask::AnswerAlways, Ask::AnswerIfFound];
        let ask = *asks
            .get(usize::from(ask))
            .ok_or_else(|| FormatError::new("the instruction is unknown"))?;
        let hash = read_hash(&mut reader, first, 1)?;
        if first & !NO_HASH == 0 {
            return Ok(Self { ask, hash, key: reader.0, partition: None });
        }
        let (key, partition) = reader.0.split_last_chunk().ok_or_else(too_short)?;
        Ok(Self { ask, hash, key, partition: Some(i32::from_be_bytes(*partition)) })
    }
}

/// Writes Java's `SubscriptionResponseWrapper`. It cannot tell an empty value from null.
pub fn write_answer<'a>(out: &'a mut Vec<u8>, hash: Hash, value: Option<&[u8]>) -> &'a [u8] {
    let (flag, hash) = split_hash(&hash);
    fill(out, &[&[flag], hash, value.unwrap_or_default()])
}

pub fn parse_answer(bytes: &[u8]) -> Result<(Hash, Option<&[u8]>), FormatError> {
    let mut reader = Reader(bytes);
    let [first] = reader.array()?;
    Ok((read_hash(&mut reader, first, 0)?, Some(reader.0).filter(|value| !value.is_empty())))
}
