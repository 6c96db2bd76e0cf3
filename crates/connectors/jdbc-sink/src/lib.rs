//! A connector that writes records to tables of PostgreSQL, MySQL and MariaDB.
//!
//! It takes the configs of Confluent's and of Debezium's JDBC sink. Each batch is one transaction, which also
//! holds the batch's offsets.
//!
//! ```
//! use headwater_connector::Connector;
//! use headwater_jdbc_sink::JdbcSink;
//!
//! let sink = JdbcSink::default();
//! assert!(sink.classes().contains(&"io.debezium.connector.jdbc.JdbcSinkConnector"));
//! ```
//!
#![doc = include_str!("../manual/guide.md")]
//!
//! # Internals
//!
//! Start reading at `task.rs`. `database.rs` has the trait behind which the dialects differ, and `column_type.rs`
//! checks that a value fits its column. `evolution.rs` alters tables. Names and values in statements are always quoted.

mod capacity;
mod catalogue;
mod change;
mod column_type;
mod config;
mod constraints;
mod database;
mod evolution;
mod form;
mod json;
mod layout;
mod mysql;
mod offsets;
mod permissions;
mod plan;
mod postgres;
mod rows;
mod task;
mod text;

use config::{Config, KeyMode, Mode};
use headwater_connector::{
    Connector, Error, Finding, Setting, Settings, Sink, SinkContext, SinkTask, TopicPartition,
    async_trait,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The sink. `connection.url` chooses the database. A worker takes it with `Worker::with`.
#[derive(Clone, Copy, Debug, Default)]
pub struct JdbcSink;

#[async_trait]
impl Connector for JdbcSink {
    fn classes(&self) -> &'static [&'static str] {
        &[
            "io.confluent.connect.jdbc.JdbcSinkConnector",
            "io.debezium.connector.jdbc.JdbcSinkConnector",
        ]
    }

    fn settings(&self) -> &'static [Setting] {
        &config::SETTINGS
    }

    fn declares_all_settings(&self) -> bool {
        true
    }

    async fn validate(&self, settings: &Settings) -> Vec<Finding> {
        match Config::new(settings) {
            Ok(config) => permissions::check(settings, &Arc::new(config)).await,
            Err(finding) => vec![finding],
        }
    }

    async fn warnings(&self, settings: &Settings) -> Vec<Finding> {
        let Ok(config) = Config::new(settings) else { return Vec::new() };
        // `validate` has reported a failed login.
        constraints::warnings(settings, &Arc::new(config)).await.unwrap_or_default()
    }
}

#[async_trait]
impl Sink for JdbcSink {
    fn uses_keys(&self, settings: &Settings) -> bool {
        Config::new(settings).is_ok_and(|config| config.key_mode == KeyMode::RecordKey)
    }

    fn copies_tables(&self, settings: &Settings) -> bool {
        Config::new(settings)
            .is_ok_and(|config| config.mode != Mode::Insert && config.key_mode != KeyMode::Kafka)
    }

    async fn start(
        &self,
        settings: &Settings,
        context: SinkContext,
    ) -> Result<Box<dyn SinkTask>, Error> {
        let config = Config::new(settings).map_err(Error::fatal)?;
        Ok(Box::new(task::Task::start(Arc::new(config), context).await?))
    }

    async fn alter_offsets(
        &self,
        settings: &Settings,
        name: &str,
        offsets: Option<&BTreeMap<TopicPartition, Option<i64>>>,
    ) -> Result<(), Error> {
        offsets::alter(settings, name, None, offsets).await
    }

    async fn alter_positions(
        &self,
        settings: &Settings,
        name: &str,
        reader: &str,
        offsets: Option<&BTreeMap<TopicPartition, Option<i64>>>,
    ) -> Result<(), Error> {
        offsets::alter(settings, name, Some(reader), offsets).await
    }
}
