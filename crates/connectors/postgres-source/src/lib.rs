//! A connector that reads PostgreSQL's changes in Debezium's format.
//!
//! It answers to Debezium's class, takes its settings and goes on at its offsets.
//!
//! ```
//! use headwater_connector::{Connector, Properties, Settings};
//! use headwater_postgres_source::PostgresSource;
//!
//! let config = [
//!     ("database.hostname", "db"),
//!     ("database.dbname", "shop"),
//!     ("database.user", "cdc"),
//!     ("topic.prefix", "shop"),
//!     ("table.include.list", "public.orders"),
//! ];
//! let config: Properties = config.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
//! assert!(Settings::parse(PostgresSource::default().settings(), &config).is_ok());
//! ```
//!
#![doc = include_str!("../manual/guide.md")]
//!
//! # Internals
//!
//! Start reading at `task.rs`. The source confirms its slot only up to the committed offset. `headwater-debezium`
//! lists the rules for all sources.

mod audit;
mod catalog;
mod changes;
mod chunks;
mod columns;
mod coverage;
mod fields;
mod fingerprint;
mod hidden;
mod history;
mod labels;
mod layout;
mod masks;
mod partitions;
mod pgoutput;
mod position;
mod publication;
mod restore;
mod rights;
mod scan;
mod settings;
mod slot;
mod snapshot;
mod stream;
mod structure;
mod task;
mod text;
mod types;
mod watch;
mod window;
mod wire;

use headwater_connector::{
    Connector, Error, Finding, Json, ScanContext, Setting, Settings, Source, SourceContext,
    Watermark, async_trait,
};
use headwater_debezium::incremental::Incremental;
use position::Stored;
use settings::Config;

/// Sends a snapshot of PostgreSQL's tables, and then each change of their rows.
#[derive(Clone, Copy, Debug, Default)]
pub struct PostgresSource;

#[async_trait]
impl Connector for PostgresSource {
    fn classes(&self) -> &'static [&'static str] {
        &["io.debezium.connector.postgresql.PostgresConnector"]
    }

    fn settings(&self) -> &'static [Setting] {
        &settings::TABLE
    }

    fn declares_all_settings(&self) -> bool {
        true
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
impl Source for PostgresSource {
    async fn run(&self, settings: &Settings, context: &dyn SourceContext) -> Result<(), Error> {
        let config = Config::new(settings).map_err(Error::fatal)?;
        let offset = context.offset(&config.partition()).await?;
        task::Task::new(&config, context, offset.as_ref())?.run(offset.as_ref()).await
    }

    async fn scan(
        &self,
        settings: &Settings,
        context: &dyn ScanContext,
    ) -> Result<Watermark, Error> {
        scan::run(&Config::new(settings).map_err(Error::fatal)?, context).await
    }

    /// It holds for the stream and for a signal's snapshot. An initial snapshot that is cut short starts again, as
    /// Debezium's does. One transaction for all of its rows would outlast the broker's limit on a large table.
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
        let own = config.partition();
        if *partition != own {
            return Err(Error::fatal(format!("the connector's only partition is {own}")));
        }
        Incremental::<()>::new(&config.signals, Some(offset))?;
        hidden::Hidden::load(Some(offset))?;
        history::Stamp::load(Some(offset))?;
        coverage::Coverage::load(Some(offset))?;
        fingerprint::Fingerprints::load(Some(offset))?;
        labels::Labels::load(Some(offset))?;
        headwater_debezium::gaps::check_offset(offset)?;
        restore::LastCommit::load(Some(offset), &config, 0)?;
        Stored::parse(Some(offset).filter(|offset| !offset.is_null())).map(drop)
    }
}
