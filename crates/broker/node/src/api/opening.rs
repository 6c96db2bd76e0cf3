//! Lets a request wait for logs that have not been opened since startup.
//!
//! After a crash, opening may take seconds per log. A handler names the partitions that it is about to use. If one must
//! be opened first, the request waits while the worker handles other requests.

use crate::call::{Call, HandlerResult};
use crate::partition::Partition;
use crate::waiting::{Condition, wait_for};
use std::sync::Arc;

/// How long a request may wait for its partitions' logs to open, in ms. It is then handled anyway, and unopened
/// partitions get a retriable error. This is well below the clients' request timeout of 30 s or more.
pub(super) const OPEN_WAIT_MAX_MS: i64 = 15_000;

/// Calls `handle` once the logs of these partitions have finished opening, or after `OPEN_WAIT_MAX_MS`.
pub(super) fn when_open<T: 'static>(
    call: &mut Call<'_>,
    unopened: Vec<Arc<Partition>>,
    handle: impl FnOnce(&mut Call<'_>) -> HandlerResult<T> + Send + 'static,
) -> HandlerResult<T> {
    let pending = unopened.into_iter().map(|partition| (partition, Condition::Open));
    wait_for(call, pending.collect(), OPEN_WAIT_MAX_MS, handle)
}
