//! A Kafka consumer.
//!
#![cfg_attr(feature = "net", doc = include_str!("../README.md"))]
//!
//! # Internals
//!
//! `core` does no I/O: it takes responses and the time, and returns requests and records. `calls` sends the
//! requests. The feature `net` runs both in a tokio task.
//!
//! Start reading at `core/mod.rs`. This crate depends on neither the producer nor any broker crate.
//!
//! - One state machine tracks the position in each partition. The two group protocols only supply the target
//!   assignment, and are notified once the consumer has applied it.
//! - A slow request delays all later ones on its connection. So a consumer has three connections: for long polls,
//!   for its group (a JoinGroup may wait for minutes), and for the rest.
//! - A classic group rejects commits between a member's JoinGroup and its SyncGroup. The consumer retries them, even
//!   while it is closing.

#![warn(missing_docs)]

mod calls;
mod core;
mod membership;
#[cfg(feature = "net")]
mod net;
mod share_calls;

/// Internal API for the other crates of Headwater. Any release may change it.
#[doc(hidden)]
pub mod internal {
    pub use crate::core::session::{FetchParams, Session, SessionRequest};

    /// Sends the core's requests, on any runtime.
    pub mod calls {
        pub use crate::calls::*;
    }

    /// The consumer without I/O.
    pub mod core {
        pub use crate::core::*;
    }

    /// Membership in a group of any protocol type, for Streams, the registry and Connect.
    pub mod membership {
        pub use crate::membership::*;
    }

    /// The share consumer's state machine, which uses no I/O or clock, and `execute`, which sends its requests.
    pub mod share {
        pub use crate::core::share::{Acknowledged, Action, Call, Consumer, Options, Outcome};
        pub use crate::share_calls::execute;
    }
}

pub use bytes::Bytes;
pub use core::share::{Acknowledgement, ShareRecord};
pub use core::{
    Assignor, Batch, CommittedOffset, ConsumerError, ConsumerInterceptor, GroupProtocol,
    GroupSettings, Isolation, OffsetReset, Rebalance, Record, RecordHeader, Settings, StartAt,
    TopicPartition, Unreadable,
};
/// The client crate, which provides admin calls, connections, and the types used in this crate's errors and settings.
pub use headwater_client as client;
pub use headwater_client::metrics::{Metric, Metrics};
#[cfg(feature = "json")]
pub use headwater_client::typed::Json;
pub use headwater_client::typed::{Deserialize, FormatError, Part, Text};
#[cfg(feature = "net")]
pub use headwater_client::{
    AdminClient, Client, ClientConfig, OAuthToken, Security, read_properties,
};
pub use headwater_client::{
    AdminError, BackoffPolicy, CallError, ConfigError, Disposition, GroupMember, Refusal, Subject,
    TraceContext,
};
pub use headwater_protocol::ApiKey;
pub use headwater_protocol::records::BatchError;
pub use headwater_types::ErrorCode;
#[cfg(feature = "net")]
pub use net::*;

/// Tests that a program can name the types in this crate's API without depending on another crate.
///
/// ```
/// use headwater_consumer::{ConsumerError, ErrorCode};
///
/// fn is_forbidden(error: &ConsumerError) -> bool {
///     match error {
///         ConsumerError::Refused(refusal) => {
///             refusal.error_code() == Some(ErrorCode::TopicAuthorizationFailed)
///         }
///         _ => false,
///     }
/// }
/// # assert!(!is_forbidden(&ConsumerError::Closed));
/// ```
///
/// Records and consumers can move between threads.
///
/// ```
/// fn assert_send<T: Send + 'static>() {}
/// assert_send::<headwater_consumer::Record>();
/// # #[cfg(feature = "net")]
/// assert_send::<headwater_consumer::Consumer>();
/// ```
#[cfg(doctest)]
struct Named;

/// Guides to consumer groups, job queues and the migration from `rdkafka`. These modules hold only documentation.
#[cfg(feature = "net")]
pub mod guide {
    #[doc = include_str!("../manual/consumers.md")]
    pub mod consumers {}

    #[doc = include_str!("../manual/from-rdkafka.md")]
    pub mod from_rdkafka {}

    #[doc = include_str!("../manual/job-queues.md")]
    pub mod job_queues {}
}

/// Compiles the examples of `docs/rust/clients.md`. They need the producer too, which is a dev-dependency of this crate.
#[cfg(all(doctest, feature = "net"))]
#[doc = include_str!("../manual/page.md")]
struct Page;
