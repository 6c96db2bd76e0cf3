//! Headwater's extensions to Kafka's schemas: its own tagged fields in Kafka's messages.
//!
//! A reader skips fields with unknown tags (KIP-482), so other clients are unaffected. The tags are far above those
//! that Kafka assigns, and only flexible versions carry them.

pub mod balancer;
pub mod clock;
pub mod entries;
pub mod group;
pub mod hidden;
pub mod memory;
pub mod mirror;
pub mod monitoring;
pub mod recovery;
pub mod set_aside;
pub mod share;
pub mod tier;

use crate::wire::{Reader, TaggedFields, Writer};

/// The tag of [`Compaction`] in a partition of DescribeLogDirs' response.
const COMPACTION_TAG: u32 = 10_000;

/// The tag of the list of [`WaitingProducer`]s in DescribeLogDirs' response.
const WAITING_PRODUCERS_TAG: u32 = 10_000;

/// How far a compacted partition is compacted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Compaction {
    /// Everything before this offset was compacted once.
    pub clean_end: i64,
    /// Bytes before it.
    pub clean_bytes: u64,
    /// Bytes after it that could be compacted now.
    pub dirty_bytes: u64,
    /// When the last compaction finished, in ms since the epoch; `None` if none has finished since the broker started.
    pub last_ms: Option<i64>,
    /// Whether compaction has failed permanently.
    pub is_uncleanable: bool,
}

impl Compaction {
    /// The first version of DescribeLogDirs that can carry it.
    pub const FROM_VERSION: i16 = 2;

    /// The share of the bytes that is not compacted yet, 0 to 1.
    pub fn dirty_ratio(&self) -> f64 {
        match self.clean_bytes.saturating_add(self.dirty_bytes) {
            0 => 0.0,
            all => self.dirty_bytes as f64 / all as f64,
        }
    }

    /// Adds it to the fields of a partition.
    pub fn add_to(&self, fields: &mut TaggedFields) {
        let mut writer = Writer::new();
        writer.i64(self.clean_end);
        for bytes in [self.clean_bytes, self.dirty_bytes] {
            writer.i64(i64::try_from(bytes).unwrap_or(i64::MAX));
        }
        writer.i64(self.last_ms.unwrap_or(-1));
        writer.bool(self.is_uncleanable);
        // A value this small always fits.
        if let Ok(bytes) = writer.into_bytes() {
            fields.insert(COMPACTION_TAG, bytes);
        }
    }

    /// Reads it from a partition's tagged fields; `None` if the broker did not send it.
    pub fn find_in(fields: &TaggedFields) -> Option<Self> {
        let mut reader = Reader::new(fields.get(COMPACTION_TAG)?.clone());
        let clean_end = reader.i64().ok()?;
        let mut bytes = || u64::try_from(reader.i64().ok()?).ok();
        let (clean_bytes, dirty_bytes) = (bytes()?, bytes()?);
        let last_ms = Some(reader.i64().ok()?).filter(|ms| *ms >= 0);
        let is_uncleanable = reader.bool().ok()?;
        // Newer brokers may append more fields.
        Some(Self { clean_end, clean_bytes, dirty_bytes, last_ms, is_uncleanable })
    }
}

/// A producer that spends most of its time waiting for the sync of one request after the other.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct WaitingProducer {
    /// The producer's `client.id`.
    pub client_id: String,
    /// Where it connects from.
    pub address: String,
    /// The mean size of its requests.
    pub request_bytes: u64,
    /// The mean wait of a request.
    pub wait_us: u64,
}

impl WaitingProducer {
    /// The first version of DescribeLogDirs that can carry them.
    pub const FROM_VERSION: i16 = 2;

    /// Creates an entry from its fields.
    pub fn new(client_id: String, address: String, request_bytes: u64, wait_us: u64) -> Self {
        Self { client_id, address, request_bytes, wait_us }
    }

    /// Adds a list to the fields of a response, unless it is empty or a text is too long.
    pub fn add_all(all: &[Self], fields: &mut TaggedFields) {
        let mut writer = Writer::new();
        let written = all.iter().try_for_each(|one| {
            for number in [one.request_bytes, one.wait_us] {
                writer.i64(i64::try_from(number).unwrap_or(i64::MAX));
            }
            writer.string(&one.client_id)?;
            writer.string(&one.address)
        });
        if let Ok(bytes) = written.and_then(|()| writer.into_bytes())
            && !bytes.is_empty()
        {
            fields.insert(WAITING_PRODUCERS_TAG, bytes);
        }
    }

    /// Finds the list among the fields of a response. It is empty where the broker names none.
    pub fn find_all(fields: &TaggedFields) -> Vec<Self> {
        let Some(bytes) = fields.get(WAITING_PRODUCERS_TAG) else { return Vec::new() };
        let mut reader = Reader::new(bytes.clone());
        let next = || {
            let mut number = || u64::try_from(reader.i64().ok()?).ok();
            let (request_bytes, wait_us) = (number()?, number()?);
            let mut text = || reader.string().ok().map(|text| String::from(&*text));
            Some(Self { client_id: text()?, address: text()?, request_bytes, wait_us })
        };
        std::iter::from_fn(next).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    #[test]
    fn waiting_producers_that_were_added_are_found() {
        let told = ["a", ""].map(|id| WaitingProducer::new(id.into(), "::1".into(), 16_000, 250));
        let mut fields = TaggedFields::default();
        WaitingProducer::add_all(&[], &mut fields);
        assert_eq!(fields, TaggedFields::default());
        WaitingProducer::add_all(&told, &mut fields);
        assert_eq!(WaitingProducer::find_all(&fields), told);
    }

    #[test]
    fn compaction_round_trips_through_tagged_fields() {
        for last_ms in [None, Some(1_700_000_000_000)] {
            let told = Compaction {
                clean_end: 7,
                clean_bytes: 300,
                dirty_bytes: 100,
                last_ms,
                is_uncleanable: true,
            };
            let mut fields = TaggedFields::default();
            told.add_to(&mut fields);
            assert_eq!(Compaction::find_in(&fields), Some(told));
        }
    }

    #[test]
    fn a_missing_or_short_compaction_field_reads_as_none() {
        let mut fields = TaggedFields::default();
        assert_eq!(Compaction::find_in(&fields), None);
        fields.insert(COMPACTION_TAG, Bytes::from_static(b"short"));
        assert_eq!(Compaction::find_in(&fields), None);
    }

    #[test]
    fn the_dirty_ratio_is_computed_from_bytes() {
        let ratio = |clean_bytes, dirty_bytes| {
            Compaction { clean_bytes, dirty_bytes, ..Compaction::default() }.dirty_ratio()
        };
        assert_eq!((ratio(0, 0), ratio(0, 5), ratio(3, 1)), (0.0, 1.0, 0.25));
    }
}
