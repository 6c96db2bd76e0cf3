//! A Kafka admin client, and the connections that all of Headwater's clients use.
//!
#![cfg_attr(feature = "net", doc = include_str!("../README.md"))]
//!
//! # Internals
//!
//! [`core`] does no I/O: it takes bytes and the time, and returns frames and events. So programs, the broker and the
//! simulation run the same code. The feature `net` adds tokio's sockets and timers. Producers and consumers share
//! the serializers in [`typed`], and [`metrics`].
//!
//! Start reading at `core/mod.rs`, then `calls/mod.rs`. Producing, consuming and group membership are in other crates.
//!
//! [`calls`] picks the broker and the version for a request, and updates the core from the response. Its async code
//! does not depend on a specific runtime, so both tokio and the simulation run it. `net/names.rs` resolves host names,
//! also for connections between nodes.

#![warn(missing_docs)]

pub mod calls;
pub mod core;
pub mod metrics;
#[cfg(feature = "net")]
mod net;
mod prometheus;
pub mod typed;

pub use crate::core::{
    Address, AddressError, AdminError, BackoffPolicy, Broker, BrokerVersions, CallError,
    ClientConfig, Cluster, ConfigError, ConnectionConfig, ConnectionError, DEFAULT_PORT,
    Destination, Disposition, FrameError, MetadataRequestFor, Operation, Refusal, Route, SendError,
    Subject, Unroutable, Unsupported, VersionRange, admin, parse_bootstrap,
};
/// Kafka's messages, for requests that the admin client does not offer.
pub use headwater_protocol as protocol;
pub use headwater_protocol::records::CompressionError;
pub use headwater_protocol::wire::Str;
pub use headwater_protocol::{ApiKey, Request};
pub use headwater_security::acl;
pub use headwater_types::properties::BadEscape;
pub use headwater_types::{
    BrokerId, EndOffset, ErrorCode, LeaderEpoch, Offset, ProducerId, TopicId, Uuid,
};
#[cfg(feature = "net")]
pub use net::*;

/// Internal API for the other crates of Headwater. Any release may change it.
#[doc(hidden)]
pub mod internal {
    pub use crate::calls::in_flight::{BoxFuture, SyncBoxFuture};
    pub use crate::core::log_limiter::LogLimiter;
    pub use crate::core::mirror::MirrorOrigin;
    pub use crate::core::schema_ids;
    #[cfg(feature = "tls")]
    pub use crate::net::token_response::TokenResponse;
    #[cfg(feature = "net")]
    pub use crate::net::{
        backoff::ExponentialBackoff,
        latency::Latency,
        librdkafka::LibrdkafkaSettings,
        meter::BrokerMeter,
        record_writer::{RecordWriter, WriteFailure},
    };
    pub use crate::prometheus::{CONTENT_TYPE as METRICS_CONTENT_TYPE, Family, Page};
}
