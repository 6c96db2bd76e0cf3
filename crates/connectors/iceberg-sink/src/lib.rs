//! A connector that appends records to Apache Iceberg tables, through a REST catalog or the worker's built-in one.
//!
//! It takes the configs of Apache Iceberg's sink. Each commit stores the rows and their offsets together, so a crash
//! neither repeats nor loses a record.
//!
//! ```
//! use headwater_connector::Connector;
//! use headwater_iceberg_sink::IcebergSink;
//!
//! let sink = IcebergSink::default();
//! assert_eq!(sink.classes().first(), Some(&"org.apache.iceberg.connect.IcebergSinkConnector"));
//! ```
//!
#![doc = include_str!("../manual/guide.md")]
//!
//! # Internals
//!
//! Start reading at `task.rs`, then `table.rs` and `commit.rs`. Each task commits for itself. Every change of the
//! offsets adds a snapshot, so the catalog's check of the branch also guards the offsets.

#![deny(clippy::exhaustive_enums, clippy::exhaustive_structs)]

mod append;
mod catalog;
mod commit;
mod config;
mod convert;
mod data_file;
mod datum;
mod evolve;
mod exact;
mod expiry;
mod fence;
mod history;
mod item;
mod layout;
mod login;
mod lookup;
mod maintenance;
mod manifest;
mod manifest_list;
mod metadata;
mod offsets;
mod partition;
mod rest;
mod retention;
mod schema;
mod settings;
mod store;
mod table;
mod task;
mod warehouse;

use catalog::Catalog;
use config::{Config, TOPIC_MARKER};
use headwater_connector::internal::{self, Folders};
use headwater_connector::{
    Connector, Error, Finding, Setting, Settings, Sink, SinkContext, SinkTask, TopicPartition,
    async_trait,
};
use headwater_s3_sink::internal::Pool;
use rest::Rest;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use table::{Shared, Table};
use warehouse::{BuiltIn, Source, Warehouse, Writer};

/// The sink. A worker takes it with `Worker::with`. All its tasks share one limit on memory.
#[derive(Clone, Debug, Default)]
pub struct IcebergSink {
    memory: Arc<Pool>,
    folders: Vec<PathBuf>,
    /// The random id with which this worker signs its commits to built-in tables.
    process: Arc<OnceLock<u64>>,
}

impl IcebergSink {
    /// Allows tables with a `file:` location inside these directories. By default the sink refuses such tables.
    #[must_use]
    pub fn with_allowed_paths(self, folders: Vec<PathBuf>) -> Self {
        Self { folders, ..self }
    }

    /// `task` is `None` for a person who sets the offsets.
    async fn connect(
        &self,
        settings: &Settings,
        reader: &str,
        task: Option<&SinkContext>,
    ) -> Result<Shared, Error> {
        let config = Config::new(settings).map_err(Error::fatal)?;
        let (folders, catalog) = if config.is_built_in {
            let warehouse = Warehouse::new(settings)?;
            for (table, _) in &config.tables {
                warehouse.check(table).await?;
            }
            let (topics, id) = (task.and_then(|it| it.topics.clone()), random()? as u64);
            let source = task.map(|_| Source {
                cluster_id: topics.as_ref().and_then(|it| it.cluster_id()).unwrap_or_default(),
                topic_id: settings.given().get(TOPIC_MARKER).cloned().unwrap_or_default(),
            });
            let writer = Writer {
                reader: reader.to_owned(),
                source,
                process: *self.process.get_or_init(|| id),
            };
            (warehouse.folders.clone(), Catalog::BuiltIn(BuiltIn::new(warehouse, writer, topics)))
        } else {
            (
                Folders::for_connectors(self.folders.clone()),
                Catalog::Rest(Rest::connect(settings).await?),
            )
        };
        Ok(Shared { config, catalog, folders, reader: reader.to_owned() })
    }
}

#[async_trait]
impl Connector for IcebergSink {
    fn classes(&self) -> &'static [&'static str] {
        &[
            "org.apache.iceberg.connect.IcebergSinkConnector",
            "io.tabular.iceberg.connect.IcebergSinkConnector",
        ]
    }

    fn settings(&self) -> &'static [Setting] {
        settings::SETTINGS
    }

    async fn validate(&self, settings: &Settings) -> Vec<Finding> {
        let (setting, failure) = match Config::new(settings) {
            Err(finding) => return vec![finding],
            Ok(config) if config.is_built_in => {
                (settings::WAREHOUSE, Warehouse::new(settings).err())
            }
            Ok(_) => (settings::URI, Rest::connect(settings).await.err()),
        };
        Vec::from_iter(failure.map(|it| Finding::new(setting.name, it)))
    }
}

#[async_trait]
impl Sink for IcebergSink {
    fn uses_keys(&self, settings: &Settings) -> bool {
        settings.text(settings::LAYOUT) == "envelope"
    }

    fn open_warehouse(&self, settings: &Settings) -> Result<Arc<dyn internal::Warehouse>, Error> {
        Ok(Arc::new(Warehouse::new(settings)?))
    }

    async fn start(
        &self,
        settings: &Settings,
        context: SinkContext,
    ) -> Result<Box<dyn SinkTask>, Error> {
        let shared = self.connect(settings, &context.reader, Some(&context)).await?;
        let share = self.memory.join(shared.config.memory_bytes);
        Ok(Box::new(task::Task::new(shared, share, context)))
    }

    async fn alter_positions(
        &self,
        settings: &Settings,
        _name: &str,
        reader: &str,
        offsets: Option<&BTreeMap<TopicPartition, Option<i64>>>,
    ) -> Result<(), Error> {
        let shared = self.connect(settings, reader, None).await?;
        for (name, _) in &shared.config.tables {
            if let Some(mut table) = Table::load(&shared, name).await? {
                table.alter(&shared, offsets).await?;
            }
        }
        Ok(())
    }
}

fn now_ms() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}

fn random() -> Result<u128, Error> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(Error::transient)?;
    Ok(u128::from_le_bytes(bytes))
}
