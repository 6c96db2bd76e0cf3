//! Membership in groups that share something other than a consumer's partitions.
//!
//! An [`OpaqueMember`] speaks the classic protocol with metadata of the caller's own. A [`StreamsMember`] belongs to a streams
//! group (KIP-1071). The caller waits until `due_ms`, sends `request` through [`calls`](crate::calls), and gives the outcome to
//! `answered`. One request is under way at a time.

mod opaque;
mod streams;

pub use opaque::{OpaqueEvent, OpaqueMember};
pub use streams::{StreamsEvent, StreamsMember, TaskSet};

use super::error::ConsumerError;
use super::fetcher::is_passing;
use headwater_client::core::{AdminError, CallError, Disposition, Unroutable};

/// Keeps an error from the caller if a retry can cure it.
fn unless_passing<T>(error: ConsumerError) -> Result<Option<T>, ConsumerError> {
    let passes = match &error {
        ConsumerError::Call(AdminError::Call(call))
            if !matches!(call, CallError::Unroutable(Unroutable::NoCoordinator { .. })) =>
        {
            is_passing(call)
        }
        other => other.disposition() == Disposition::Retriable,
    };
    if passes { Ok(None) } else { Err(error) }
}
