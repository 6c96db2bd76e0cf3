//! A connector that writes records to tables of PostgreSQL.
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
//! # Internals
//!
//! Start reading at `task.rs`. Values travel as parameters, and names are always quoted. `headwater-postgres` has
//! the authentication, TLS and quoting that the sink shares with the source.

#![deny(clippy::exhaustive_enums, clippy::exhaustive_structs)]

mod catalogue;
mod change;
mod config;
mod layout;
mod offsets;
mod plan;
mod rights;
mod rows;
mod sql;
mod task;
mod text;
mod types;

use config::Config;
use headwater_connector::{
    Connector, Error, Finding, Setting, Settings, Sink, SinkContext, SinkTask, TopicPartition,
    async_trait,
};
use std::collections::BTreeMap;

/// The sink. A worker takes it with `Worker::with`.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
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
        config::SETTINGS
    }

    async fn validate(&self, settings: &Settings) -> Vec<Finding> {
        match Config::new(settings) {
            Ok(config) => rights::check(settings, &config).await,
            Err(finding) => vec![finding],
        }
    }
}

#[async_trait]
impl Sink for JdbcSink {
    async fn start(
        &self,
        settings: &Settings,
        context: SinkContext,
    ) -> Result<Box<dyn SinkTask>, Error> {
        let config = Config::new(settings).map_err(Error::fatal)?;
        Ok(Box::new(task::Task::start(config, context).await?))
    }

    async fn alter_offsets(
        &self,
        settings: &Settings,
        name: &str,
        offsets: Option<&BTreeMap<TopicPartition, Option<i64>>>,
    ) -> Result<(), Error> {
        let config = Config::new(settings).map_err(Error::fatal)?;
        let Some(table) = offsets::table(&config) else { return Ok(()) };
        let client = catalogue::connect(&config).await?;
        let altered = offsets::alter(&client, &table, name, offsets).await;
        altered.map_err(|error| headwater_postgres::classify(&error))
    }
}
