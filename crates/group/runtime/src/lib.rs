//! State machines that live in a compacted topic: groups and transactions.
//!
//! The state is the latest value of every record key. A [`Machine`] handles a request by emitting records, and each
//! record is applied as soon as it is emitted ([`Turn::emit`]). A [`Shard`] wraps the machine of each partition that
//! this broker leads, and hides uncommitted state from clients: it holds a response until the log has committed all
//! records written before it. Loading runs the same `apply` over the log ([`Loader`]).
//!
//! This crate does no I/O and reads no clock. The partition's owner immediately appends the records of an [`Output`] as
//! one batch, and reports the result.
//!
//! Time is an input, too. A machine schedules future work in [`Timers`]:
//!
//! ```
//! use headwater_coordinator::Timers;
//!
//! let mut timers = Timers::default();
//! timers.schedule("look after member 7", 10_000);
//! assert_eq!(timers.next_ms(), Some(10_000));
//! assert_eq!(timers.pop_due(10_000), Some("look after member 7"));
//! ```
//!
//! # Internals
//!
//! Start reading at `machine.rs`, then `shard.rs`. The crate knows nothing about a particular machine's logic, or about
//! how a log is written.
//!
//! - Applying a record returns the record that undoes it. So the shard undoes a failed step with the same `apply`.
//! - Responses to read-only requests also wait until earlier records are committed. So do effects, the actions that a
//!   machine requests from the broker.
//! - When the partition's leadership moves, the shard answers all waiting requests.
//! - State that is only in memory, such as waiting members and times of heartbeats, must be safe to lose at a
//!   failover.
//! - Offsets committed in an open transaction are in the log, but the shard does not apply them until the commit marker
//!   (`open_transactions.rs`).

mod load;
mod machine;
mod open_transactions;
mod shard;
#[cfg(test)]
mod tests;
mod timers;
mod turn;

pub use load::{Loader, Skipped};
pub use machine::{LogRecord, Machine};
pub use shard::{Output, Replies, Shard};
pub use timers::Timers;
pub use turn::Turn;
