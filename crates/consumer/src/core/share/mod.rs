//! The share consumer (KIP-932) without I/O or clock.
//!
//! Start with [`Consumer`]. `member` sends the heartbeats, each `session` tracks the locks that one broker has granted,
//! and `acquired` decodes the records of a ShareFetch response. `jobs` schedules the handlers of the worker loop.

mod acquired;
mod action;
mod consumer;
#[cfg(feature = "net")]
pub(crate) mod jobs;
mod member;
mod record;
mod session;
#[cfg(test)]
mod tests;

pub use action::{Acknowledged, Action, Call, Outcome};
pub use consumer::{Consumer, Options};
pub use record::{Acknowledgement, ShareRecord};

/// Identifies a partition by topic id and partition index, as share group requests do.
type Key = (headwater_types::TopicId, i32);
