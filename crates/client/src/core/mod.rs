//! The client without I/O. Bytes, responses and the time go in; frames, events and decisions come out. Nothing here
//! opens a socket, reads a clock or draws a random number, so the same code runs in the tokio shell, inside the broker
//! (which reaches other brokers with it) and in simulation.
//!
//! Start with [`Connection`], which is one connection's protocol. [`Cluster`] is the cached metadata, and
//! [`Destination`] says which broker must get a request. [`Run`] drives an [`Operation`] (one admin call over many
//! topics, partitions or resources) through routing, retries and backoff.

mod address;
pub mod admin;
mod cluster;
mod codec;
mod config;
mod config_error;
mod connection;
mod coordinator;
mod error;
mod expiring;
mod group_member;
mod inbox;
pub mod limits;
pub(crate) mod log_limiter;
mod metadata;
pub(crate) mod mirror;
mod negotiation;
mod operation;
pub(crate) mod progress;
mod properties;
mod repeats;
mod retry;
mod route;
#[doc(hidden)]
pub mod schema_ids;
mod setting_names;
mod trace;
mod versions;
mod window;

pub use address::{Address, AddressError, DEFAULT_PORT, parse_bootstrap};
pub use cluster::{BrokerAddress, Cluster, LeaderHint, Partition, Topic};
pub use codec::encode_request;
pub use config::ClientConfig;
pub use config_error::ConfigError;
pub use connection::{Connection, ConnectionConfig, Event, RawResponse, SendOptions};
pub use coordinator::{FoundCoordinator, coordinator_requests, coordinators_found};
pub use error::{
    AdminError, Broker, CallError, ConnectionError, Disposition, Refusal, SendError, Subject,
};
pub use group_member::GroupMember;
pub use headwater_protocol::frame::FrameError;
pub use inbox::Inbox;
pub use metadata::{MetadataRequestFor, metadata_request};
pub use operation::{Action, Answers, CallId, Operation, Run, RunPolicy};
#[cfg(feature = "net")]
pub(crate) use operation::{controller_advice, key_result, single_key};
pub use properties::{
    CLIENT_SETTINGS, SetClient, idle_ms, reconnects_evenly, setting_without_effect,
    warn_without_effect,
};
pub use repeats::Repeats;
pub(crate) use repeats::suspect;
pub use retry::{Advice, Backoff, BackoffPolicy, advice_for};
pub use route::{Destination, Route, Unroutable};
pub use trace::TraceContext;
pub use versions::{BrokerVersions, FinalizedFeature, SupportedFeature, Unsupported, VersionRange};
