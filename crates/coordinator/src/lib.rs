//! State machines that live in a compacted topic: groups and transactions.
//!
//! The state is the newest value of every record key. A [`Machine`] meets a request and decides;
//! what it decides are records, and each is in force as soon as it is emitted ([`Turn::emit`]). The
//! [`Shard`] around it, one for each led partition of the topic, sees to it that nobody learns of
//! anything that may be taken back: an answer leaves when the log has committed the last record that
//! stood when it was given. Loading is the same `apply` over the log ([`Loader`]).
//!
//! Nothing here does I/O or knows a clock. The owner of the partition appends the records of an [`Output`]
//! as one batch, at once, and says how that went.
//!
//! Time is an input, too. A machine keeps its later work in [`Timers`]:
//!
//! ```
//! use headwater_coordinator::Timers;
//!
//! let mut timers = Timers::default();
//! timers.remind("look after member 7", 10_000);
//! assert_eq!(timers.next_ms(), Some(10_000));
//! assert_eq!(timers.pop_due(10_000), Some("look after member 7"));
//! ```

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
