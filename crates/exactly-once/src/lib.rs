//! Consume, process and produce exactly once, with Headwater or with Apache Kafka. It needs the requests of Kafka 2.5, and
//! is tested against 4.3.1.
//!
//! The records that a program writes and the offsets that it has read become visible together or not at all, whichever
//! process is killed in between.
//!
//! [`ExactlyOnce`] has the limits of a transaction, a way to stop, and the same for programs without a runtime.
//!
#![doc = include_str!("../manual/transactions.md")]
//!
//! # Internals
//!
//! Start reading at `run.rs`. The crate uses only the public APIs of the consumer and the producer. Whenever the
//! loop ends, the consumer's position is the first record that is not committed.

#![warn(missing_docs)]

mod error;
mod input;
mod run;

pub use error::{ExactlyOnceError, ProcessError};
pub use run::{ExactlyOnce, exactly_once};
