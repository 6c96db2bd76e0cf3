//! Waiting for this broker's own sync, where an answer depends on what is committed.
//!
//! A producer with acks=1 is answered when its records are written, before they are synced. On a
//! single replica Apache Kafka moves the high watermark in the same moment, so a client that asks right
//! afterwards where the log ends (or has everything in it deleted) may count on being told of those
//! records. With `durability=fsync` they are committed a sync later, and a request in between waits for it.

use crate::call::{Answer, Call};
use crate::partition::Partition;
use crate::waiting::{Condition, wait_for};
use headwater_types::EndOffset;
use std::sync::Arc;

/// How long a request waits at most, in ms, before it is answered with what there is: far longer than
/// a sync takes, far shorter than clients wait for an answer.
pub(super) const OWN_SYNC_WAIT_MAX_MS: i64 = 5_000;

/// A partition, and the end of its log when it was asked about.
type Lagging = (Arc<Partition>, EndOffset);

/// Handles a request once everything that was written to `lagging` by now is committed, or once
/// `wait_ms` have passed.
pub(super) fn after_own_sync<T: 'static>(
    call: &mut Call<'_>,
    lagging: Vec<Lagging>,
    wait_ms: i64,
    handle: impl FnOnce(&mut Call<'_>) -> Answer<T> + Send + 'static,
) -> Answer<T> {
    let pending = lagging.into_iter().map(|(one, end)| (one, Condition::Committed(end)));
    wait_for(call, pending.collect(), wait_ms, handle)
}
