//! A connector that reads the changes of MySQL and MariaDB in Debezium's format.
//!
//! It answers to Debezium's classes, takes their settings and goes on at their offsets. Start reading at `start`.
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
#![doc = include_str!("../manual/guide.md")]
//!
//! # Internals
//!
//! `headwater-debezium` lists the rules for all sources.

mod buffer;
mod cascades;
mod catalog;
mod cell;
mod changes;
mod charset;
mod chunks;
mod column;
mod converters;
mod ddl;
mod event;
mod frames;
mod gaps;
mod gtid;
mod input;
mod jsonb;
mod layout;
mod log;
mod lookahead;
mod mapped;
mod masks;
mod name;
mod permissions;
mod position;
mod resume;
mod scan;
mod schema;
mod server;
mod session;
mod settings;
mod snapshot;
mod sql;
mod start;
mod store;
mod stream;
mod table_map;
mod tables;
mod task;
mod values;

use headwater_connector::{
    Connector, Error, Finding, Json, ScanContext, Setting, Settings, Source, SourceContext,
    Watermark, async_trait,
};
use position::Position;
use settings::Config;

/// Sends a snapshot of the tables of MySQL or MariaDB, and then each change of their rows.
#[derive(Clone, Copy, Debug, Default)]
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

    fn declares_all_settings(&self) -> bool {
        true
    }

    async fn validate(&self, settings: &Settings) -> Vec<Finding> {
        match Config::new(settings) {
            Ok(config) => permissions::validate(&config)
                .await
                .unwrap_or_else(|error| vec![Finding::new(settings::HOST.name, error)]),
            Err(finding) => vec![finding],
        }
    }
}

#[async_trait]
impl Source for MysqlSource {
    async fn run(&self, settings: &Settings, context: &dyn SourceContext) -> Result<(), Error> {
        start::run(&Config::new(settings).map_err(Error::fatal)?, context).await
    }

    async fn scan(
        &self,
        settings: &Settings,
        context: &dyn ScanContext,
    ) -> Result<Watermark, Error> {
        scan::run(&Config::new(settings).map_err(Error::fatal)?, context).await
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
        let config = Config::new(settings).map_err(Error::fatal)?;
        if store::is_page(&config, partition) {
            return Ok(());
        }
        let own = config.partition();
        if *partition != own {
            return Err(Error::fatal(format!(
                "the partition of the connector's position is {own}"
            )));
        }
        gaps::Gaps::load(Some(offset))?;
        headwater_debezium::gaps::check_offset(offset)?;
        if offset.is_null() { Ok(()) } else { Position::parse(offset).map(drop) }
    }
}
