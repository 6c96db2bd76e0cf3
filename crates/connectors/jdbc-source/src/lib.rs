//! A connector that polls tables and queries of PostgreSQL, MySQL and MariaDB.
//!
//! It answers to the classes of Confluent's and Aiven's JDBC source, takes their settings and continues at their offsets.
//!
//! ```
//! use headwater_connector::{Connector, Properties, Settings};
//! use headwater_jdbc_source::JdbcSource;
//!
//! let config = [
//!     ("connection.url", "jdbc:postgresql://db/shop?user=reader"),
//!     ("mode", "incrementing"),
//!     ("table.whitelist", "orders"),
//! ];
//! let config: Properties = config.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
//! assert!(Settings::parse(JdbcSource::default().settings(), &config).is_ok());
//! ```
//!
#![doc = include_str!("../manual/guide.md")]
//!
//! # Internals
//!
//! Start reading at `task`. The connector keeps these rules:
//!
//! - No query or transaction is open while it waits for Kafka. Each result goes to a `spool` first.
//! - A position passes a row only after the transactions that could add an earlier row have ended (`wait`).
//! - An offset never lies between two rows with the same key.

mod config;
mod cursor;
mod layout;
mod mysql;
mod position;
mod postgres;
mod reader;
mod session;
mod settings;
mod spool;
mod tables;
mod task;
mod time;
mod validate;
mod wait;
mod warnings;

use config::Config;
use headwater_connector::{
    Connector, Error, Finding, Json, Setting, Settings, Source, SourceContext, async_trait,
};

/// Polls tables, views or a query, and sends each row as a record.
#[derive(Clone, Copy, Debug, Default)]
pub struct JdbcSource;

#[async_trait]
impl Connector for JdbcSource {
    fn classes(&self) -> &'static [&'static str] {
        &[
            "io.confluent.connect.jdbc.JdbcSourceConnector",
            "io.aiven.connect.jdbc.JdbcSourceConnector",
        ]
    }

    fn settings(&self) -> &'static [Setting] {
        &settings::TABLE
    }

    fn declares_all_settings(&self) -> bool {
        true
    }

    async fn validate(&self, settings: &Settings) -> Vec<Finding> {
        match Config::new(settings) {
            Ok(config) => validate::validate(&config)
                .await
                .unwrap_or_else(|error| vec![Finding::new(headwater_jdbc::URL.name, error)]),
            Err(finding) => vec![finding],
        }
    }
}

#[async_trait]
impl Source for JdbcSource {
    async fn run(&self, settings: &Settings, context: &dyn SourceContext) -> Result<(), Error> {
        task::run(&Config::new(settings).map_err(Error::fatal)?, context).await
    }

    fn tasks(&self, settings: &Settings, tasks_max: usize) -> usize {
        match settings.list(settings::WHITELIST).len() {
            _ if config::query(settings).is_some() => 1,
            0 => tasks_max,
            tables => tables.min(tasks_max),
        }
    }

    fn is_exactly_once(&self, settings: &Settings) -> bool {
        settings.text(settings::MODE) != "bulk"
    }

    fn check_offset(&self, _: &Settings, partition: &Json, offset: &Json) -> Result<(), Error> {
        if !["table", "query"].iter().any(|name| partition.get(name).is_some_and(Json::is_string)) {
            return Err(Error::fatal(
                r#"a partition is {"protocol":"1","table":"schema.name"} or {"query":"query"}"#,
            ));
        }
        position::check(offset)
    }
}
