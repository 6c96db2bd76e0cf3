//! The producer without I/O: records, responses and the time go in; requests, leader hints and outcomes come out.
//! Nothing here opens a socket, reads a clock, starts a task or uses the system's randomness.
//!
//! Start with [`Producer`]: [`Producer::push`] appends a record to its partition's open batch, and [`Producer::poll`]
//! returns each [`Action`] to perform. `partition.rs` handles ordering and sequence numbers, and `verdict.rs`
//! interprets the response for each batch.

mod batch;
mod buffer_pool;
mod config;
mod dispatch;
mod error;
mod interceptor;
mod librdkafka_partitioner;
mod limits;
mod partition;
mod partitioner;
mod producer;
mod properties;
mod record;
mod topics;
mod transactional_config;
mod verdict;

pub use config::{Acks, ProducerConfig};
pub use dispatch::{Dispatch, Sealed};
pub use error::ProduceError;
pub use interceptor::{Draft, DraftHeader, ProducerInterceptor, TraceHeader};
pub use librdkafka_partitioner::LibrdkafkaPartitioner;
pub use partitioner::{CustomPartitioner, murmur2};
pub use producer::{
    Accepted, Action, Opening, ProduceOutcome, Producer, ProducerIdAndEpoch, Refused,
    TransactionProtocol,
};
pub use record::{Record, RecordMetadata, Written};
pub use transactional_config::TransactionalConfig;

#[cfg(test)]
mod tests;
