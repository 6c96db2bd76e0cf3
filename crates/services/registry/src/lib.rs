//! A schema registry with Confluent's API. It keeps its state in the topic `_schemas` of any Kafka cluster.
//!
//! ```no_run
//! use headwater_registry::{Registry, RegistryConfig};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let settings = [("kafkastore.bootstrap.servers".to_owned(), "localhost:9092".to_owned())];
//! let registry = Registry::start(RegistryConfig::from_properties(settings.into())?).await?;
//! println!("schema.registry.url={}", registry.url());
//! registry.shutdown().await;
//! # Ok(())
//! # }
//! ```
//!
//! With the feature `testing`, `testing::start` gives a test a registry and a broker.
//!
//! # Internals
//!
//! Start reading at `api/routes.rs`, then `serve.rs` and `leader.rs`. The crate does not know the records of other
//! topics.
//!
//! - `api::decide` does no I/O: a store and a request give an answer and records. Only `Store::apply` changes the
//!   store.
//! - The server checks the permission that a route names. `api/access.rs` checks those that depend on the store.
//! - One task makes all changes. Fencing keeps that safe when an election is wrong.
//! - The registry parses no schema at startup.
//!
#![doc = include_str!("../manual/from-confluent.md")]
mod api;
mod config;
mod election;
mod error;
mod failover;
mod leader;
mod mirror;
mod registry;
mod reservation;
mod serve;
mod shared;
mod store;
mod takeover;
#[cfg(feature = "testing")]
pub mod testing;
mod watch;

pub use config::{ConfigError, RegistryConfig};
pub use headwater_http::StartError;
pub use registry::Registry;

#[doc = include_str!("../manual/details.md")]
pub mod guide {}

pub use api::ROUTES;

/// A client of the service's brokers, with the service's login.
pub fn admin(config: &crate::RegistryConfig) -> headwater_client::AdminClient {
    headwater_client::AdminClient::on(config.connect.client())
}
