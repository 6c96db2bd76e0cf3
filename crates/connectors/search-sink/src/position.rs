//! The version of a document whose id is its record's topic, partition and offset.
//!
//! A recreated or restored topic gives later records the same ids. The version falls as the record's timestamp rises,
//! so the server lets a replay replace its document, and rejects a later record. That one then gets another id.

/// So many edits of a document by others leave the timestamp readable in its version.
const EDITS_MAX: i64 = 1 << 10;

/// The year 2248. Versions stay below 2^53, so JavaScript reads them exactly.
const TIMESTAMP_MAX: i64 = (1 << 43) - 1;

pub(crate) fn version(timestamp: i64) -> i64 {
    (TIMESTAMP_MAX - timestamp.clamp(0, TIMESTAMP_MAX)) * EDITS_MAX
}

/// Whether a document of this version comes from a record with this timestamp.
pub(crate) fn is_version_of(stored: i64, timestamp: i64) -> bool {
    stored / EDITS_MAX == version(timestamp) / EDITS_MAX
}
