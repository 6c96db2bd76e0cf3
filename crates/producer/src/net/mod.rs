//! The tokio shell around the [`core`](crate::core): one lock around it, a task that keeps the time,
//! and a task for each broker.
//!
//! Whoever changes something, a `send` that filled a batch as well as an answer, lets the core
//! decide at once (`Shared::turn`) and hands its actions out. The lock is never held across an
//! await, nor while a batch is compressed.

mod blocking;
mod clock;
mod completion;
mod coordination;
mod figures;
mod lane;
mod producer;
mod queue;
mod shared;
mod transaction;
mod typed;

pub use blocking::{BlockingProducer, BlockingTransactionalProducer};
pub use completion::Delivery;
pub use producer::{CloseError, Producer, TrySendError};
pub use transaction::{OwnedTransaction, Transaction, TransactionalProducer};
pub use typed::TypedProducer;
