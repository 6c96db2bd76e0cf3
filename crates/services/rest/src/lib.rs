//! A REST proxy for Kafka that speaks versions 2 and 3 of Confluent's API.
//!
//! The proxy is an ordinary client of the cluster, and it stores nothing. `routes` lists the routes with their
//! permissions. Each handler takes a `Call` and gives an answer or a `Refusal`.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use headwater_rest::{RestConfig, RestProxy};
//!
//! let settings = [("bootstrap.servers".to_owned(), "localhost:9092".to_owned())];
//! let proxy = RestProxy::start(RestConfig::from_properties(settings.into())?).await?;
//! println!("curl {}/topics", proxy.url());
//! proxy.shutdown().await;
//! # Ok(())
//! # }
//! ```
//!
//! # Internals
//!
//! Start reading at `routes.rs`, then `v2/fetch.rs`.
//!
//! - All requests share one producer. Each consumer instance and each stream has its own consumer.
//! - A consumer never commits by itself. It seeks back to every record that an answer does not carry, before the
//!   next request can commit.
//! - The proxy has one login for all callers. So it checks the caller's ACLs for each topic, group and schema that a
//!   request touches, also on a cache hit. A long request checks again each second.

mod call;
mod caller;
mod config;
mod decode;
mod encode;
mod encoders;
mod format;
mod lenient;
mod limits;
mod lookup;
mod members;
mod memory;
mod refusal;
mod routes;
mod send;
mod server;
mod subjects;
mod unicode;
mod v2;
mod v3;

pub use config::{ConfigError, RestConfig};
pub use headwater_http::StartError;
pub use server::RestProxy;

#[doc = include_str!("../manual/api.md")]
pub mod guide {}

pub use routes::ROUTES;
