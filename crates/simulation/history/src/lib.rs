//! Checks client histories: it compares producers' acknowledgements and consumers' reads with the guarantees of a log.
//!
//! A simulated or real client records the start and the outcome of each operation in a [`History`]. [`check`] then
//! returns a [`Report`] of the anomalies found, and says which are illegal. The rules are those of Jepsen's Kafka
//! checker. [`Anomaly`] explains each one, and when it is legal. The crate uses no I/O, clock or randomness, so the
//! same history always gives the same report.
//!
//! Start reading at [`check`]. `log.rs` reconstructs the order of each key, on which all checks rely. Share groups have
//! their own checker in `share/mod.rs`.
//!
//! ```
//! use headwater_history::{History, Kind, Operation, Options, Outcome, Key, Process, Record, Value, check};
//! use headwater_types::Offset;
//!
//! let (producer, consumer, key) = (Process(1), Process(2), Key(0));
//! let mut history = History::new();
//! for (value, offset) in [(Value(10), 0), (Value(11), 1)] {
//!     let send = history.invoke(producer, 1, Operation::send(key, value).idempotent());
//!     history.complete(send, 2, Outcome::sent(Offset(offset)))?;
//! }
//! let poll = history.invoke(consumer, 3, Operation::poll());
//! let read = Record { key, offset: Offset(1), value: Value(11) };
//! history.complete(poll, 4, Outcome::polled(vec![read]))?;
//!
//! // Offset 1 was read, so somebody must have read offset 0 too.
//! let report = check(&history, &Options::default());
//! assert_eq!(report.illegal(Kind::LostWrite), 1);
//! assert_eq!(History::parse(&history.to_string())?.to_string(), history.to_string());
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod anomaly;
mod check;
mod cycles;
mod graph;
mod history;
mod log;
mod losses;
mod operation;
mod polls;
mod report;
mod sends;
mod share;
mod text;

pub use anomaly::{Anomaly, Kind, Step};
pub use check::{Options, check};
pub use history::{History, Misuse, Start};
pub use operation::{
    End, Flags, Key, Micro, Operation, OperationId, Outcome, Process, Record, Seen, Value,
};
pub use report::{Counts, Lag, Report};
pub use share::{AckStatus, AckType, ShareAnomaly, ShareAnomalyKind, ShareEvent, ShareHistory};
pub use text::ParseError;
