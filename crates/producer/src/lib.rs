//! A Kafka producer.
//!
#![cfg_attr(feature = "net", doc = include_str!("../README.md"))]
//!
//! # Traces
//!
//! To propagate a trace, add the W3C Trace Context header `traceparent` to a record:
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
//! `core` makes the decisions and does no I/O, and `calls` sends its requests. The feature `net` adds tokio's
//! sockets and timers. `send` borrows a record, and copies it straight into its partition's batch.
//!
//! Start reading at `core/mod.rs`. Batch ordering is in `core/partition.rs`, and transactions are in
//! `core/producer/transaction.rs`. The crate leaves connections to `headwater-client`, and treats keys and values as
//! opaque bytes.
//!
//! `send` briefly takes one lock. It returns a `Delivery`, which holds a handle to the batch's shared outcome and the
//! record's index in the batch. A partition keeps each batch until the broker has responded to it.
//!
//! The core runs immediately on the thread that causes an event: a `send` fills a batch, a response frees an in-flight
//! slot, or a linger timer fires. Each request goes to its broker's task. That task compresses the batches and writes
//! their sequence numbers and checksums, in order and outside the lock. It passes the bytes to the socket without
//! copying. If `send` itself causes a small request to an idle broker, it does that work and saves the task switch.

#![warn(missing_docs)]

mod calls;
mod core;
#[cfg(feature = "net")]
mod net;

pub use crate::core::{
    Acks, CustomPartitioner, Draft, DraftHeader, LibrdkafkaPartitioner, ProduceError,
    ProducerConfig, ProducerInterceptor, Record, RecordMetadata, TraceHeader, TransactionalConfig,
    Written, murmur2,
};
pub use headwater_client::admin::PartitionKey;
pub use headwater_client::metrics::{Metric, Metrics};
#[cfg(feature = "json")]
pub use headwater_client::typed::Json;
pub use headwater_client::typed::{Encoded, FormatError, Part, Serialize, Text};
pub use headwater_client::{
    Address, AddressError, AdminError, ApiKey, BackoffPolicy, BadEscape, Broker, BrokerId,
    CallError, CompressionError, ConfigError, ConnectionError, Disposition, ErrorCode, FrameError,
    GroupMember, Offset, Refusal, SendError, Str, Subject, TopicId, TraceContext, Unroutable,
    Unsupported, VersionRange,
};
#[cfg(feature = "net")]
pub use headwater_client::{
    ConnectFuture, OAuthToken, Security, Streams, TcpTransport, Transport, read_properties,
};
pub use headwater_protocol::records::{BatchError, Codec, Compression, RecordHeader as Header};
pub use headwater_protocol::wire::DecodeError;
#[cfg(feature = "net")]
pub use net::*;

/// Internal API for the other crates of Headwater. Any release may change it.
#[doc(hidden)]
pub mod internal {
    /// Sends the core's requests, on any runtime.
    pub mod calls {
        pub use crate::calls::*;
    }

    /// The producer without I/O.
    pub mod core {
        pub use crate::core::*;
    }
}
