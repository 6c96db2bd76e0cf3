//! Lets a request wait until this broker has synced its appended records to disk, if the response depends on the high
//! watermark.
//!
//! A producer with acks=1 gets its response when its records are written, before they are synced. With a single
//! replica, Apache Kafka advances the high watermark at the same time. So a client that then asks for the end offset,
//! or deletes all records, may expect those records to be included. With `durability=fsync` they are committed only
//! after the next sync, so a request that arrives earlier waits for that sync.

use crate::call::{Call, HandlerResult};
use crate::partition::Partition;
use crate::waiting::{Condition, wait_for};
use headwater_types::EndOffset;
use std::sync::Arc;

/// How long a request waits for this broker's disk sync, in ms, before it is handled with the current high watermark.
/// This is far longer than a disk sync, and far shorter than clients' timeouts.
pub(super) const OWN_SYNC_WAIT_MAX_MS: i64 = 5_000;

/// A partition, and its log end offset at the time of the request.
type Lagging = (Arc<Partition>, EndOffset);

/// Calls `handle` once each partition in `lagging` is committed up to its given offset, or after `wait_ms`.
pub(super) fn after_own_sync<T: 'static>(
    call: &mut Call<'_>,
    lagging: Vec<Lagging>,
    wait_ms: i64,
    handle: impl FnOnce(&mut Call<'_>) -> HandlerResult<T> + Send + 'static,
) -> HandlerResult<T> {
    let pending = lagging.into_iter().map(|(one, end)| (one, Condition::Committed(end)));
    wait_for(call, pending.collect(), wait_ms, handle)
}
