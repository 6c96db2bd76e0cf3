//! Tagged fields of ConsumerGroupHeartbeat and StreamsGroupHeartbeat: the session timeout, which Kafka keeps from the members.

use crate::wire::{Reader, TaggedFields};
use bytes::Bytes;

/// The tag that asks for the session timeout in a request, and carries it in the response.
const SESSION_TIMEOUT_TAG: u32 = 10_000;

/// Marks a request, so that its response has the session timeout.
pub fn ask_for_session_timeout(fields: &mut TaggedFields) {
    fields.insert(SESSION_TIMEOUT_TAG, Bytes::new());
}

/// Whether a request asks for the session timeout.
pub fn asks_for_session_timeout(fields: &TaggedFields) -> bool {
    fields.get(SESSION_TIMEOUT_TAG).is_some()
}

/// Adds the session timeout to a response.
pub fn set_session_timeout(fields: &mut TaggedFields, session_ms: i32) {
    fields.insert(SESSION_TIMEOUT_TAG, Bytes::copy_from_slice(&session_ms.to_be_bytes()));
}

/// The session timeout in a response.
pub fn session_timeout_ms(fields: &TaggedFields) -> Option<u64> {
    let session_ms = Reader::new(fields.get(SESSION_TIMEOUT_TAG)?.clone()).i32().ok()?;
    u64::try_from(session_ms).ok().filter(|&session_ms| session_ms > 0)
}
