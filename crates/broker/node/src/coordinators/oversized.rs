//! Reports a coordinator's write that its topic rejects as too large.
//!
//! As in Kafka, the client gets `UNKNOWN_SERVER_ERROR` unless it commits offsets, so the broker's log must name the cause.

use crate::events::Replica;
use headwater_coordinator::LogRecord;

/// A batch that was too large for an internal topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OversizedWrite {
    /// The partition of the internal topic.
    pub replica: Replica,
    /// The group id or transactional id of the first record.
    pub id: String,
    /// The size of the keys and values, before compression.
    pub bytes: usize,
}

impl OversizedWrite {
    pub(super) fn new(replica: Replica, records: &[LogRecord]) -> Self {
        let id = records.first().and_then(|record| id_of(&record.key)).unwrap_or_default();
        let size = |it: &LogRecord| it.key.len() + it.value.as_deref().map_or(0, <[u8]>::len);
        Self { replica, id: id.to_owned(), bytes: records.iter().map(size).sum() }
    }
}

/// The key of every coordinator record starts with a 16-bit type, and then has the id as a string.
fn id_of(key: &[u8]) -> Option<&str> {
    let (length, rest) = key.get(2..)?.split_first_chunk()?;
    std::str::from_utf8(rest.get(..usize::from(u16::from_be_bytes(*length)))?).ok()
}
