//! Consume, process and produce exactly once, with Headwater or with Apache Kafka. It needs the requests of Kafka 2.5, and
//! is tested against 4.3.1.
//!
//! The records that a program writes and the offsets that it has read become visible together or not at all, whichever
//! process is killed in between.
//!
//! ```no_run
//! use headwater_consumer::{Consumer, ConsumerConfig, OffsetReset};
//! use headwater_exactly_once::exactly_once;
//! use headwater_producer::{ProducerConfig, Record, TransactionalProducer};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let config = ConsumerConfig::new("localhost:9092")?.group("billing").for_transactions();
//! let mut consumer = Consumer::new(config.offset_reset(OffsetReset::Earliest))?;
//! consumer.subscribe(["orders"])?;
//! let mut producer = TransactionalProducer::new(ProducerConfig::new("localhost:9092"), "billing-1").await?;
//! exactly_once(&mut consumer, &mut producer, async |orders, transaction| {
//!     for order in &orders {
//!         drop(transaction.send(Record::to("bills").value(order.value().unwrap_or_default())).await?);
//!     }
//!     Ok(())
//! })
//! .await?;
//! # Ok(())
//! # }
//! ```
//!
//! After an abort the closure gets the same records again. So all else that it does, such as a write to a database, may
//! happen more than once.
//!
//! [`ExactlyOnce`] has the limits of a transaction, a way to stop, and the same for programs without a runtime.
//!
//! # Internals
//!
//! Start reading at `run.rs`. The crate uses only the public APIs of the consumer and the producer. Whenever the
//! loop ends, the consumer's position is the first record that is not committed.

mod error;
mod input;
mod run;

pub use error::{ExactlyOnceError, ProcessError};
pub use run::{ExactlyOnce, exactly_once};

/// The example of the manual is compiled like all others.
#[cfg(doctest)]
#[doc = include_str!("../manual/transactions.md")]
struct Manual;
