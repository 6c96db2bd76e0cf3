//! Membership in a streams group (KIP-1071).
//!
//! The caller of a [`StreamsMember`] waits until `due_ms`, sends `request` through `calls`, and passes
//! the outcome to `handle_response`. Only one request is in flight at a time. `crate::membership` has the classic
//! protocol.

mod streams;

pub use streams::{StreamsEvent, StreamsMember, TaskSet};

use super::error::ConsumerError;
use super::fetcher::is_transient;
use headwater_client::{AdminError, CallError, Disposition, Unroutable};

/// Turns a transient error into `Ok(None)`.
///
/// # Errors
/// The error is not transient.
pub fn unless_transient<T>(error: ConsumerError) -> Result<Option<T>, ConsumerError> {
    let passes = match &error {
        ConsumerError::Call(AdminError::Call(call))
            if !matches!(call, CallError::Unroutable(Unroutable::NoCoordinator { .. })) =>
        {
            is_transient(call)
        }
        other => other.disposition() == Disposition::Retriable,
    };
    if passes { Ok(None) } else { Err(error) }
}
