//! The producer without I/O: records, answers and the time go in; requests, news and outcomes come
//! out. Nothing here opens a socket, reads a clock, starts a task or draws a random number.
//!
//! Start with [`Producer`]: [`Producer::push`] puts a record into the batch that its partition
//! collects, [`Producer::poll`] says what is to be done ([`Action`]). How a partition keeps its
//! batches in order and numbers them is in `partition.rs`, what an answer means for each batch in
//! `verdict.rs`.

mod batch;
mod config;
mod dispatch;
mod error;
mod interceptor;
mod limits;
mod partition;
mod partitioner;
mod producer;
mod properties;
mod record;
mod spare;
mod topics;
mod transactional_config;
mod verdict;

pub use config::{Acks, ProducerConfig};
pub use dispatch::{Dispatch, Sealed};
pub use error::ProduceError;
pub use interceptor::{Draft, DraftHeader, ProducerInterceptor, TraceHeader};
pub use partitioner::{CustomPartitioner, murmur2};
pub use producer::{
    Accepted, Action, Answer, Identity, Opening, Producer, Refused, TransactionProtocol,
};
pub use record::{Record, RecordPlace, Written};
pub use transactional_config::TransactionalConfig;

#[cfg(test)]
mod tests;
