//! A Kafka producer.
//!
#![cfg_attr(feature = "net", doc = include_str!("../README.md"))]
//!
//! # Traces
//!
//! A record carries its trace in the header that W3C Trace Context names:
//!
//! ```
//! use headwater_producer::{Header, Record, TraceContext};
//!
//! # let context = TraceContext { trace_id: [1; 16], parent_id: [2; 8], flags: 1 };
//! let parent = context.to_string();
//! let headers = [Header { key: TraceContext::HEADER.as_bytes(), value: Some(parent.as_bytes()) }];
//! let record = Record::to("orders").value("an order").headers(&headers);
//! # assert_eq!(record.headers.len(), 1);
//! ```
//!
//! # Transactions
//!
//! The crate `headwater-exactly-once` joins a `TransactionalProducer` with a consumer.
//!
//! # Internals
//!
//! [`core`] makes the decisions and does no I/O, and [`calls`] sends its requests. The feature `net` adds tokio's
//! sockets and timers. `send` borrows a record, and copies it straight into its partition's batch.
//!
//! Start reading at `core/mod.rs`. The rules that keep batches in order are in `core/partition.rs`, and those of
//! transactions in `core/producer/transaction.rs`. The crate does not know how a connection is made, or what a
//! record means.
//!
//! `send` takes one short lock. Its `Delivery` holds the outcome that the whole batch shares, and the record's
//! index in the batch. A partition keeps each batch until it is answered.
//!
//! The core runs immediately on the thread that causes an event: a `send` fills a batch, a response frees an in-flight
//! slot, or a linger timer fires. Each request goes to its broker's task. That task compresses the batches and writes
//! their sequence numbers and checksums, in order and outside the lock. It passes the bytes to the socket without
//! copying.

pub mod calls;
mod compat;
pub mod core;
#[cfg(feature = "net")]
mod net;

pub use crate::core::{
    Acks, CustomPartitioner, Draft, ProduceError, ProducerConfig, ProducerInterceptor, Record,
    RecordMetadata, TraceHeader, TransactionalConfig, Written, murmur2,
};
pub use headwater_client::core::admin::PartitionKey;
pub use headwater_client::core::{GroupMember, TraceContext};
pub use headwater_client::metrics::{Metric, Metrics};
#[cfg(feature = "json")]
pub use headwater_client::typed::Json;
pub use headwater_client::typed::{Encoded, FormatError, Part, Serialize, Text};
pub use headwater_client::{
    Address, AddressError, AdminError, ApiKey, BackoffPolicy, BadEscape, Broker, BrokerId,
    CallError, CompressionError, ConfigError, ConnectionError, Disposition, ErrorCode, FrameError,
    Offset, Refusal, SendError, Str, Subject, TopicId, Unroutable, Unsupported, VersionRange,
};
#[cfg(feature = "net")]
pub use headwater_client::{
    ConnectFuture, OAuthToken, Security, Streams, TcpTransport, Transport, read_properties,
};
pub use headwater_protocol::records::{BatchError, Codec, Compression, RecordHeader as Header};
pub use headwater_protocol::wire::DecodeError;
#[cfg(feature = "net")]
pub use net::*;

// Former names, kept for compatibility with existing programs.
pub use self::RecordMetadata as RecordPlace;
