//! The tokio shell around the [`core`](crate::core): one lock around it, a timer task, and a task for each broker.
//!
//! After each event, such as a `send` that fills a batch or a response, the same thread polls the core (`Shared::poll_core`)
//! and dispatches its actions. The lock is never held across an await, nor while a batch is compressed.

mod blocking;
mod clock;
mod completion;
mod coordination;
mod failures;
mod librdkafka;
mod metrics;
mod pacer;
mod producer;
mod queue;
mod sender;
mod shared;
mod transaction;
mod typed;

pub use blocking::{BlockingProducer, BlockingTransactionalProducer};
pub use completion::Delivery;
pub use failures::ShutdownError;
pub use producer::{CloseError, Producer, TrySendError};
pub use transaction::{OwnedTransaction, Transaction, TransactionalProducer};
pub use typed::TypedProducer;
