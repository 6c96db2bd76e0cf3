//! A connector that reads the changes of MySQL and MariaDB in Debezium's format.
//!
//! It answers to Debezium's classes, takes their settings and goes on at their offsets. Start reading at `task`.
//!
//! ```
//! use headwater_connector::{Connector, Properties, Settings};
//! use headwater_mysql_source::MysqlSource;
//!
//! let config = [
//!     ("database.hostname", "db"),
//!     ("database.user", "cdc"),
//!     ("database.server.id", "5401"),
//!     ("topic.prefix", "shop"),
//!     ("table.include.list", "shop.orders"),
//! ];
//! let config: Properties = config.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
//! assert!(Settings::parse(MysqlSource::default().settings(), &config).is_ok());
//! ```
//!
//! # Internals
//!
//! `headwater-debezium` lists the rules for all sources.

#![deny(clippy::exhaustive_enums, clippy::exhaustive_structs)]

mod catalog;
mod cell;
mod changes;
mod charset;
mod chunks;
mod column;
mod ddl;
mod event;
mod gtid;
mod input;
mod jsonb;
mod layout;
mod log;
mod position;
mod rights;
mod server;
mod session;
mod settings;
mod snapshot;
mod statement;
mod stream;
mod table_map;
mod tables;
mod task;
mod values;

use headwater_connector::{
    Connector, Error, Finding, Json, Setting, Settings, Source, SourceContext, async_trait,
};
use position::Position;
use settings::Config;

/// Sends a snapshot of the tables of MySQL or MariaDB, and then each change of their rows.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct MysqlSource;

#[async_trait]
impl Connector for MysqlSource {
    fn classes(&self) -> &'static [&'static str] {
        &[
            "io.debezium.connector.mysql.MySqlConnector",
            "io.debezium.connector.mariadb.MariaDbConnector",
        ]
    }

    fn settings(&self) -> &'static [Setting] {
        &settings::TABLE
    }

    async fn validate(&self, settings: &Settings) -> Vec<Finding> {
        match Config::new(settings) {
            Ok(config) => rights::validate(&config)
                .await
                .unwrap_or_else(|error| vec![Finding::new(settings::HOST.name, error)]),
            Err(finding) => vec![finding],
        }
    }
}

#[async_trait]
impl Source for MysqlSource {
    async fn run(&self, settings: &Settings, context: &dyn SourceContext) -> Result<(), Error> {
        task::run(&Config::new(settings).map_err(Error::fatal)?, context).await
    }

    /// It holds for the stream. A snapshot that is cut short starts again, as Debezium's does.
    fn is_exactly_once(&self, _settings: &Settings) -> bool {
        true
    }

    fn check_offset(
        &self,
        settings: &Settings,
        partition: &Json,
        offset: &Json,
    ) -> Result<(), Error> {
        let own = Config::new(settings).map_err(Error::fatal)?.partition();
        if *partition != own {
            return Err(Error::fatal(format!("the connector's only partition is {own}")));
        }
        if offset.is_null() { Ok(()) } else { Position::parse(offset).map(drop) }
    }
}
