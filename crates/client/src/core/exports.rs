//! The core's items for other crates. `lib.rs` exports them from `internal`, and those that applications need also from
//! the crate's root.

pub use super::address::{Address, AddressError, DEFAULT_PORT, parse_bootstrap};
pub use super::cluster::{BrokerAddress, Cluster, LeaderHint, Partition, Topic};
pub use super::config::ClientConfig;
pub use super::config_error::ConfigError;
pub use super::connection::{Connection, ConnectionConfig, Event, RawResponse, SendOptions};
pub use super::error::{
    AdminError, Broker, CallError, ConnectionError, Disposition, Refusal, SendError, Subject,
};
pub use super::group_member::GroupMember;
pub use super::metadata::{MetadataRequestFor, metadata_request};
pub use super::operation::{Answers, Operation};
pub use super::properties::{
    CLIENT_SETTINGS, SetClient, idle_ms, reconnects_evenly, setting_without_effect,
    warn_without_effect,
};
pub use super::repeats::Repeats;
pub use super::retry::{Advice, Backoff, BackoffPolicy, advice_for};
pub use super::route::{Destination, Route, Unroutable};
pub use super::trace::TraceContext;
pub use super::versions::{
    BrokerVersions, FinalizedFeature, SupportedFeature, Unsupported, VersionRange,
};
pub use headwater_protocol::frame::FrameError;
