//! A worker of Kafka Connect, without a JVM.
//!
//! It takes the settings, the REST API and the three topics of Java's worker. A program adds its own connectors:
//!
//! ```no_run
//! use headwater_connect::{
//!     Batch, Connector, Data, Error, Properties, Record, Setting, Settings, Source, SourceContext, Worker,
//!     WorkerConfig, async_trait, json,
//! };
//!
//! const TOPIC: Setting = Setting::text("topic", "The topic that gets the numbers.").required();
//!
//! #[derive(Default)]
//! struct MySource;
//!
//! impl Connector for MySource {
//!     fn classes(&self) -> &'static [&'static str] {
//!         &["example.MySourceConnector"]
//!     }
//!
//!     fn settings(&self) -> &'static [Setting] {
//!         &[TOPIC]
//!     }
//! }
//!
//! #[async_trait]
//! impl Source for MySource {
//!     async fn run(&self, settings: &Settings, context: &dyn SourceContext) -> Result<(), Error> {
//!         let partition = json!({"counter": 0});
//!         let stored = context.offset(&partition).await?;
//!         for number in stored.and_then(|offset| offset["next"].as_i64()).unwrap_or(0)..100 {
//!             let record = Record::new(settings.text(TOPIC), Data::NULL, Data::schemaless(number));
//!             let offset = json!({"next": number + 1});
//!             context.send(Batch::new(vec![record]).offset(partition.clone(), offset)).await?;
//!         }
//!         Ok(())
//!     }
//! }
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let settings = Properties::from([("bootstrap.servers".into(), "localhost:9092".into())]);
//!     let config = WorkerConfig::from_properties(settings)?;
//!     Ok(Worker::new(config).with(MySource::default()).run().await?)
//! }
//! ```
//!
#![doc = include_str!("../manual/guide.md")]
//!
//! # Internals
//!
//! `herder` keeps the running tasks in line with the configs in `storage`. A `task` runs with `convert` and
//! `offsets`, and `rest` serves the API. `iceberg` creates the sinks that topics ask for. The crate knows no database. Start reading at `herder/mod.rs`, then
//! `task/supervisor.rs`.
//!
//! - An offset moves only after Kafka or the sink has all earlier records and dead letters.
//! - A member stops the tasks that it gives up before it rejoins.
//! - Only the leader writes configs.
//! - A task asks its `task/guard.rs` before it first uses a topic, a group or a subject.
//! - `herder/plan.rs`, `herder/reconcile.rs`, `task/ledger.rs` and `task/start.rs` do no I/O.

#![deny(clippy::exhaustive_enums, clippy::exhaustive_structs)]
#![warn(missing_docs)]

mod builtin;
mod config;
mod connector_config;
mod convert;
mod herder;
mod iceberg;
mod ineffective;
#[doc(hidden)]
pub mod internal;
mod memory;
mod offsets;
mod plugins;
mod providers;
mod reference;
mod rest;
mod storage;
mod task;
mod worker;

pub use config::{ConfigError, WorkerConfig};
pub use headwater_connector::*;
pub use headwater_http::StartError;
pub use reference::settings_in_markdown;
pub use worker::{AnyConnector, RunningWorker, Worker};
