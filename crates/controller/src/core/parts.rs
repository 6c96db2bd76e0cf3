//! Splits a decision (all records of one command) into several Raft entries.
//!
//! When a broker with 100,000 partitions joins or leaves, all of them change at once. A single entry for that would
//! exceed the message size limit. So a decision is split into consecutive entries, and all but the last are marked as
//! continued. They take effect together with the last one. If the leader fails before that, the next leader's first
//! entry discards them.

use super::ENTRY_BYTES_MAX;
use headwater_metadata::record::{MetadataEntry, MetadataRecord};
use prost::Message as _;

/// Once a Raft entry holds this many bytes of records, further records go into the next entry.
const FULL_BYTES: usize = 8 * 1024 * 1024;

/// The maximum size of one record. A full entry plus such a record still fits into a message to a peer.
const RECORD_BYTES_MAX: usize = 40 * 1024 * 1024;

/// The maximum size of a proposed Raft entry.
#[cfg(any(test, feature = "net"))]
pub(crate) const PROPOSED_BYTES_MAX: usize = FULL_BYTES + RECORD_BYTES_MAX;

/// The maximum framing overhead of a record within an entry.
const FRAME_BYTES: usize = 8;

/// The size limits of entries.
#[derive(Clone, Copy)]
struct Limits {
    /// An entry is full after this many bytes of records.
    full_bytes: usize,
    /// The maximum size of one record.
    record_bytes: usize,
    /// The maximum total size of one command's records.
    decision_bytes: usize,
}

const LIMITS: Limits = Limits {
    full_bytes: FULL_BYTES,
    record_bytes: RECORD_BYTES_MAX,
    decision_bytes: ENTRY_BYTES_MAX,
};

/// Encodes one command's records as one or more Raft entries.
///
/// # Errors
///
/// One record, or the total of all records, is too large. The error holds the size in bytes and the limit.
pub(super) fn split(records: Vec<MetadataRecord>) -> Result<Vec<Vec<u8>>, (usize, usize)> {
    split_within(LIMITS, records)
}

fn split_within(
    limits: Limits,
    records: Vec<MetadataRecord>,
) -> Result<Vec<Vec<u8>>, (usize, usize)> {
    let mut entries = Vec::new();
    let mut entry = MetadataEntry::default();
    let (mut bytes, mut decision_bytes) = (0, 0);
    for record in records {
        let record_bytes = record.encoded_len() + FRAME_BYTES;
        decision_bytes += record_bytes;
        if record_bytes > limits.record_bytes {
            return Err((record_bytes, limits.record_bytes));
        }
        if decision_bytes > limits.decision_bytes {
            return Err((decision_bytes, limits.decision_bytes));
        }
        if bytes >= limits.full_bytes {
            entry.continues = true;
            entries.push(std::mem::take(&mut entry).encode_to_vec());
            bytes = 0;
        }
        bytes += record_bytes;
        entry.records.push(record);
    }
    entries.push(entry.encode_to_vec());
    Ok(entries)
}

/// Buffers the records of a command that spans several entries, until its last entry is committed.
#[derive(Debug, Default)]
pub(super) struct PartialDecision {
    term: u64,
    records: Vec<MetadataRecord>,
}

impl PartialDecision {
    /// Whether records are buffered, waiting for their command's last entry.
    pub(super) fn is_incomplete(&self) -> bool {
        !self.records.is_empty()
    }

    /// Adds the next committed entry. Returns all of its command's records if this is the command's last entry, and
    /// none otherwise.
    pub(super) fn push(&mut self, term: u64, entry: MetadataEntry) -> Vec<MetadataRecord> {
        if term != self.term {
            // Discard the buffered records. The leader has changed, so the remaining entries of their command will
            // never arrive.
            self.records.clear();
            self.term = term;
        }
        if self.records.is_empty() {
            self.records = entry.records;
        } else {
            self.records.extend(entry.records);
        }
        if entry.continues { Vec::new() } else { std::mem::take(&mut self.records) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_metadata::record::{ConfigRecord, Kind};

    fn record(name: &str, bytes: usize) -> MetadataRecord {
        let value = Some("x".repeat(bytes));
        Kind::Config(ConfigRecord { name: name.to_owned(), value, ..Default::default() }).into()
    }

    #[test]
    fn a_large_decision_is_several_entries_that_take_effect_together() {
        let records: Vec<_> = (0..10).map(|number| record(&number.to_string(), 100)).collect();
        let limits = Limits { full_bytes: 300, ..LIMITS };
        let entries = split_within(limits, records.clone()).unwrap();
        assert_eq!(entries.len(), 4);
        assert!(entries.iter().all(|entry| entry.len() < 500));
        let decoded = |entry: &Vec<u8>| MetadataEntry::decode(&**entry).unwrap();
        let mut partial_decision = PartialDecision::default();
        let (last, first) = entries.split_last().unwrap();
        for entry in first {
            assert!(partial_decision.push(1, decoded(entry)).is_empty());
            assert!(partial_decision.is_incomplete());
        }
        assert_eq!(partial_decision.push(1, decoded(last)), records);
        assert!(!partial_decision.is_incomplete());

        // The leader fails after only the first of a command's entries is committed. The next term's first entry must
        // discard that partial command.
        partial_decision.push(1, decoded(&entries[0]));
        assert!(partial_decision.push(2, MetadataEntry::default()).is_empty());
        assert!(!partial_decision.is_incomplete());
        let small = MetadataEntry { records: vec![record("a", 1)], ..Default::default() };
        assert_eq!(partial_decision.push(2, small.clone()), small.records);
    }

    #[test]
    fn oversized_records_and_decisions_are_rejected() {
        let one = record("a", 100).encoded_len() + FRAME_BYTES;
        let limits = Limits { full_bytes: 200, record_bytes: one, decision_bytes: 3 * one };
        let split = |count, bytes| split_within(limits, vec![record("a", bytes); count]);
        assert_eq!(split(3, 100).unwrap().len(), 2);
        assert_eq!(split(4, 100).unwrap_err(), (4 * one, 3 * one));
        assert_eq!(split(1, 101).unwrap_err(), (one + 1, one));
    }
}
