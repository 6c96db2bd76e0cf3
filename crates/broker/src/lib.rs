//! The shell around the Headwater node: listeners, worker threads, timers, I/O threads, metrics.
//! Start a Kafka-compatible broker in your own program or test:
//!
//! ```no_run
//! # async fn demo() -> Result<(), Box<dyn std::error::Error>> {
//! use headwater_broker::{Broker, BrokerOptions};
//!
//! let broker = Broker::start(BrokerOptions::ephemeral()?).await?;
//! println!("bootstrap.servers={}", broker.bootstrap());
//! // ... use any Kafka client ...
//! broker.shutdown().await?;
//! # Ok(())
//! # }
//! ```
//!
//! It is the very broker that the `headwater-broker` binary runs. A broker owns its threads, so any
//! number of them live in one process, and it says nothing unless a `tracing` subscriber listens.
//! For tests there is [`testing`], with a clock and faults that the test controls.

mod acceptor;
mod admin;
mod applier;
mod appointments;
mod audit;
mod broker;
mod changes;
mod clock;
mod connection;
mod control;
mod dial;
mod facts;
mod failed_folders;
mod first_users;
mod frame_budget;
mod hand_over;
mod hanging_disks;
mod idleness;
mod interference;
mod jobs;
mod jwks;
mod latency;
mod lobby;
mod logins;
mod mailbox;
mod membership;
mod metadata;
mod metric_help;
mod metrics;
mod minimum;
mod named_hosts;
mod options;
mod peers;
mod places;
mod process;
mod readiness;
mod receive;
mod rehearsal;
mod repeats;
mod replica_changes;
mod security;
mod shared;
mod socket;
mod start;
pub mod testing;
mod trust;
mod volumes;
mod worker;

pub use acceptor::ListenError;
pub use broker::{Broker, StopError};
pub use headwater_metadata::config::{ServerConfig, ServerConfigError};
pub use headwater_node::{RequestContext, authorizer};
pub use options::{BrokerOptions, GetLogLevel, SetLogLevel};
pub use rehearsal::{StartCheck, check_log_folders, check_start};
#[doc(hidden)]
pub use security::check_certificates;
pub use start::StartError;
#[doc(hidden)]
pub use trust::check_security;
pub use volumes::use_kafka_volume;
