//! `.txnindex`: the aborted transactions whose markers are in a segment.
//!
//! An entry is 34 bytes: version 0, producer id, first and last offset, and the last stable offset
//! at the time. The file exists only where a transaction was aborted.
//!
//! Kafka's format has no checksum, and one wrong bit would show aborted records or hide committed ones. So a separate
//! `.txncrc` file holds the index's length (8 bytes) and CRC-32C (4 bytes). After a crash, the index may be longer than
//! that length.

use super::head::{crc32c, i16_at, i64_at};
use super::types::AbortedTransaction;
use crc_fast::{CrcAlgorithm, checksum_combine};
use headwater_types::{EndOffset, Offset, ProducerId};

/// The size of a transaction index entry, in bytes.
pub(crate) const ENTRY_BYTES: usize = 34;

/// Parses the contents of a `.txnindex` file. Returns `None` if an entry is incomplete, malformed or out of order.
pub(crate) fn parse(bytes: &[u8]) -> Option<Vec<AbortedTransaction>> {
    let (entries, rest) = bytes.as_chunks::<ENTRY_BYTES>();
    let entries: Option<Vec<_>> = entries.iter().map(|bytes| parse_entry(bytes)).collect();
    entries.filter(|entries| rest.is_empty() && entries.is_sorted_by(|a, b| a.last < b.last))
}

/// Parses the valid entries at the start of a file.
pub(crate) fn parse_prefix(bytes: &[u8]) -> Vec<AbortedTransaction> {
    let mut entries: Vec<AbortedTransaction> = Vec::new();
    for entry in bytes.as_chunks::<ENTRY_BYTES>().0.iter().map_while(|bytes| parse_entry(bytes)) {
        if entries.last().is_some_and(|last| last.last >= entry.last) {
            break;
        }
        entries.push(entry);
    }
    entries
}

fn parse_entry(bytes: &[u8]) -> Option<AbortedTransaction> {
    let version = i16_at(bytes, 0)?;
    let entry = AbortedTransaction {
        producer: ProducerId(i64_at(bytes, 2)?),
        first: Offset(i64_at(bytes, 10)?),
        last: Offset(i64_at(bytes, 18)?),
        last_stable: EndOffset(i64_at(bytes, 26)?),
    };
    // Reject an all-zero entry, because a power cut may leave zeros where an entry was being written.
    let is_written = bytes.iter().any(|byte| *byte != 0);
    (is_written && version == 0 && entry.first <= entry.last && entry.first.0 >= 0).then_some(entry)
}

/// Serialises an index.
pub(crate) fn to_bytes(entries: &[AbortedTransaction]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(entries.len() * ENTRY_BYTES);
    for entry in entries {
        bytes.extend(0i16.to_be_bytes());
        for field in [entry.producer.0, entry.first.0, entry.last.0, entry.last_stable.0] {
            bytes.extend(field.to_be_bytes());
        }
    }
    bytes
}

/// Returns the contents of the `.txncrc` checksum file for a transaction index.
pub(crate) fn checksum(index: &[u8]) -> Vec<u8> {
    checksum_bytes(index.len(), crc32c(index))
}

/// An incremental checksum for a growing index.
#[derive(Debug, Default)]
pub(crate) struct Checksum {
    entries_count: usize,
    crc: u64,
}

impl Checksum {
    /// Extends the checksum with the index entries added since the last call, and returns the contents of the `.txncrc`
    /// file.
    pub fn catch_up(&mut self, all: &[AbortedTransaction]) -> Vec<u8> {
        let new = to_bytes(all.get(self.entries_count..).unwrap_or_default());
        if !new.is_empty() {
            let (crc, length) = (crc32c(&new).into(), new.len() as u64);
            self.crc = checksum_combine(CrcAlgorithm::Crc32Iscsi, self.crc, crc, length);
        }
        self.entries_count = all.len();
        checksum_bytes(all.len() * ENTRY_BYTES, self.crc as u32)
    }
}

fn checksum_bytes(length: usize, crc: u32) -> Vec<u8> {
    [&(length as u64).to_be_bytes()[..], &crc.to_be_bytes()].concat()
}

/// Whether a prefix of the index matches the stored length and checksum.
pub(crate) fn matches_checksum(index: &[u8], stored: &[u8]) -> bool {
    let length = i64_at(stored, 0).and_then(|length| usize::try_from(length).ok());
    length.and_then(|length| index.get(..length)).is_some_and(|front| checksum(front) == stored)
}
