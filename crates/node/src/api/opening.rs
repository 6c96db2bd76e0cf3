//! Waiting until logs that were not touched since the start are open.
//!
//! After a crash that may take seconds a log. A handler says which partitions it is about to touch;
//! where one of them needs it, the request waits, and the worker goes on with others.

use crate::call::{Answer, Call};
use crate::partition::Partition;
use crate::waiting::{Condition, wait_for};
use std::sync::Arc;

/// How long a request waits at most, in ms. Afterwards it is handled all the same, and told of what
/// is not open yet that it should come again. Clients wait 30 s and more for an answer.
pub(super) const OPEN_WAIT_MAX_MS: i64 = 15_000;

/// Handles a request once none of these partitions needs to be opened any more.
pub(super) fn once_open<T: 'static>(
    call: &mut Call<'_>,
    unopened: Vec<Arc<Partition>>,
    handle: impl FnOnce(&mut Call<'_>) -> Answer<T> + Send + 'static,
) -> Answer<T> {
    let pending = unopened.into_iter().map(|partition| (partition, Condition::Open));
    wait_for(call, pending.collect(), OPEN_WAIT_MAX_MS, handle)
}
