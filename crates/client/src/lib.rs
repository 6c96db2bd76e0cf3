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
//! `calls` picks the broker and the version for a request, and updates the core from the response. Its async code
//! does not depend on a specific runtime, so both tokio and the simulation run it. `net/names.rs` resolves host names,
//! also for connections between nodes.

#![warn(missing_docs)]

mod calls;
pub mod core;
pub mod metrics;
#[cfg(feature = "net")]
mod net;
mod prometheus;
pub mod typed;

pub use crate::core::admin;
pub use crate::core::exports::{
    Address, AddressError, AdminError, Advice, Answers, BackoffPolicy, Broker, BrokerAddress,
    BrokerVersions, CallError, ClientConfig, Cluster, ConfigError, ConnectionConfig,
    ConnectionError, DEFAULT_PORT, Destination, Disposition, FinalizedFeature, FrameError,
    GroupMember, LeaderHint, MetadataRequestFor, Operation, Partition, Refusal, Route, SendError,
    Subject, SupportedFeature, Topic, TraceContext, Unroutable, Unsupported, VersionRange,
    parse_bootstrap,
};
/// Kafka's messages, for requests that the admin client does not offer.
pub use headwater_protocol as protocol;
pub use headwater_protocol::records::CompressionError;
pub use headwater_protocol::wire::Str;
pub use headwater_protocol::{ApiKey, Request};
pub use headwater_security::acl;
pub use headwater_types::properties::{BadEscape, Repeat};
pub use headwater_types::{
    BrokerId, EndOffset, ErrorCode, LeaderEpoch, Offset, ProducerId, TopicId, Uuid,
};
#[cfg(feature = "net")]
pub use net::{
    AdminClient, BlockingAdminClient, Client, ConnectFuture, Connection, OAuthToken, Outcomes,
    OwnRuntime, Pending, Security, Streams, TcpTransport, Transport, environment, read_properties,
};

/// Internal API for the other crates of Headwater. Any release may change it.
#[doc(hidden)]
pub mod internal {
    pub use crate::calls::in_flight::BoxFuture;
    pub use crate::core::log_limiter::LogLimiter;
    #[cfg(feature = "net")]
    pub use crate::net::{
        backoff::ExponentialBackoff,
        latency::Latency,
        librdkafka::LibrdkafkaSettings,
        meter::BrokerMeter,
        names, properties_text,
        record_writer::{RecordWriter, WriteFailure},
    };
    #[cfg(feature = "tls")]
    pub use crate::net::{http, token_response::TokenResponse};
    pub use crate::prometheus::{CONTENT_TYPE as METRICS_CONTENT_TYPE, Family, Page};

    /// Sends a request to the right broker, on any runtime.
    pub mod calls {
        pub use crate::calls::*;
    }

    /// The client without I/O.
    pub mod core {
        pub use crate::core::exports::*;
        pub use crate::core::limits::*;
    }

    /// Reads the schema ids of keys and values.
    pub mod schema_ids {
        pub use crate::core::schema_ids::*;
    }
}
