//! The Headwater broker as a library. Start with [`Broker`], or with [`testing`] in a test.
//!
#![doc = include_str!("../README.md")]
//!
#![doc = include_str!("../manual/quorum.md")]
//!
#![doc = include_str!("../manual/resources.md")]
//!
#![doc = include_str!("../manual/failover.md")]
//!
#![doc = include_str!("../manual/disks-and-damage.md")]
//!
//! # Internals
//!
//! The crate adds listeners, threads, timers and metrics to `headwater-node`, which handles the requests.
//!
//! Start reading at `start.rs`, then `worker.rs` and `connection.rs`. `shared.rs` delivers the node's effects. The
//! crate decides nothing about requests, and does not know what an API does. A test changes clocks, connections and
//! requests through `InjectedFaults`, and the disk through a `Disk` around the real one.
//!
//! ## Threads
//!
//! | thread | work |
//! |---|---|
//! | control | gives each connection to the worker with the fewest, sends heartbeats and serves the metrics port; takes no partition's lock |
//! | workers | each is a tokio `current_thread` runtime, and handles its connections' requests completely, including the write to the log |
//! | timers | the tick over the partitions, coordinators' timers, housekeeping |
//! | watch, and in a cluster probe | notice a disk that hangs |
//! | tls | reloads changed key stores |
//! | controller, and in a cluster quorum | the first decides the metadata; the second carries gRPC and Raft's heartbeats |
//! | metadata | applies new metadata to the node |
//! | a few I/O threads with bounded queues | sync, delete and measure; after a sync they also send the followers' next fetches |
//! | open (up to 4, on demand) | open and recover logs, and read cold data ahead of fetches |
//! | clean (up to 16, on demand; `log.cleaner.threads`) | compact logs |
//! | move | takes turns at moves between log directories, discarded logs, the scrubber and evictions from the page cache |
//! | in a cluster, peers and one fetcher for each leader | send followers' fetches, and append the answers |
//! | mirror (from the first mirror on) | copies records, offsets and settings from other clusters |
//! | tier and upload (with tiered storage; all but one on demand) | call the store; the stop does not wait for them |
//!
//! A panic while a request is handled or resumed closes its connection. After any other panic, or if it cannot store
//! its metadata, the broker stops and reports the cause.
//!
//! ## Memory
//!
//! - Frames of up to 64 KiB are slices of their worker's buffer (`receive.rs`). A larger frame gets its own buffer,
//!   once no earlier request on its connection blocks it and the shared memory pool has room. At most four frames over
//!   2 MiB are received at once (`frame_budget.rs`).
//! - A produced batch of 16 KiB or more is never copied in user space, except by TLS. Its first 16 bytes (base
//!   offset, length and epoch, which the CRC does not cover) are written from a patched copy. So a frame can be
//!   frozen and shared as soon as it is complete.
//! - A smaller batch may be copied once, so that it does not keep a large buffer alive.
//!
//! ## Connections
//!
//! - Fetches over TLS cannot use `sendfile`.
//! - Reloading a key store makes a new immutable `ListenerTls`. Each new connection takes the current one.
//! - Only `dial.rs` connects to other brokers. To verify a peer's identity, it also checks the peer's log directory ids
//!   (tag 10000 of DescribeCluster), because two clusters may share a copied cluster id.
//! - Connections to brokers and controllers take their TLS settings and credentials from `trust`.

#![warn(missing_docs)]

mod acceptor;
mod admin;
mod admission_queue;
mod applier;
mod audit;
mod balancer;
mod broker;
mod changes;
mod clock;
mod command_budget;
mod commits;
mod connection;
mod connection_memory;
mod connection_quotas;
mod control;
mod controlled_shutdown;
mod dial;
mod dry_run;
mod events;
mod failed_log_dirs;
mod faults;
mod first_users;
mod frame_budget;
mod hanging_disks;
mod idleness;
mod jobs;
mod jwks;
mod latency;
mod listening_socket;
mod log_dir_check;
mod logins;
mod mailbox;
mod membership;
mod metadata;
mod metrics;
mod min_isr;
mod mirror;
mod named_hosts;
mod options;
mod peers;
mod process;
mod readiness;
mod receive;
mod replica_changes;
mod schemas;
mod security;
mod shared;
mod socket;
mod start;
pub mod testing;
mod tier;
mod timer_thread;
mod timers;
mod trust;
mod volumes;
mod warning_limiter;
mod worker;

pub use acceptor::ListenError;
pub use broker::{Broker, StopError};
pub use dry_run::{StartCheck, check_log_dirs, check_start};
pub use headwater_metadata::config::{ServerConfig, ServerConfigError};
pub use headwater_node::{RequestContext, authorizer};
pub use options::{BrokerOptions, GetLogLevel, SetLogLevel};
pub use start::StartError;
pub use volumes::use_kafka_volume;

/// Internal API for other Headwater crates. Any release may change it.
#[doc(hidden)]
pub mod internal {
    pub use crate::options::{set_cloud_store, set_embedded_registry};
    pub use crate::schemas::EmbeddedRegistry;
    pub use crate::security::check_certificates;
    pub use crate::tier::check_store_settings;
    pub use crate::trust::check_security;

    /// Further operations of the test broker.
    pub mod testing {
        pub use crate::testing::fallible::*;
        pub use crate::testing::storage::{open_stores_with, set_disk_size};
    }
}
