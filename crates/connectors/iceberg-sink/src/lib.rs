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

mod align;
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
mod gaps;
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
mod verify;
mod warehouse;

use catalog::Catalog;
use config::Config;
use headwater_connector::internal::{self, Folders, TakeOver, TakenOver};
use headwater_connector::{
    Connector, Error, Finding, Setting, Settings, Sink, SinkContext, SinkTask, TopicPartition,
    async_trait,
};
use headwater_s3_sink::Pool;
use headwater_types::drill::is_drill;
use rest::Rest;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use table::{Shared, Table};
use warehouse::{Addresses, BuiltIn, Claim, Source, Warehouse, Writer};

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
        let topics = task.and_then(|it| it.topics.clone());
        let cluster_id = topics.as_ref().and_then(|it| it.cluster_id());
        // A cluster that has not told its id may be a drill.
        let is_drill = cluster_id.as_deref().map_or(topics.is_some(), is_drill);
        if is_drill && config.topic_id.is_some() {
            return Err(Error::fatal("this cluster is a drill, so it writes no topic's table"));
        }
        let (folders, catalog) = if config.is_built_in {
            let warehouse = Warehouse::new(settings)?;
            for (table, _) in &config.tables {
                warehouse.check(table).await?;
            }
            let (cluster_id, id) = (cluster_id.unwrap_or_default(), random()? as u64);
            let topic_id = config.topic_id.clone().unwrap_or_default();
            let mut writer = Writer {
                reader: reader.to_owned(),
                source: task.map(|_| Source { cluster_id, topic_id }),
                addresses: Addresses::default(),
                requests: Vec::new(),
                process: *self.process.get_or_init(|| id),
            };
            if let Some(source) = task.and_then(|it| it.table_source.as_ref()) {
                writer.addresses = Addresses::new(&source.presence().await?.brokers);
                writer.requests = source.requests(false).await?;
            }
            let folders = warehouse.folders.clone();
            (
                folders,
                Catalog::BuiltIn(BuiltIn::new(warehouse, writer, config.topic.clone(), topics)),
            )
        } else {
            (
                Folders::for_connectors(self.folders.clone()),
                Catalog::Rest(Rest::connect(settings).await?),
            )
        };
        Ok(Shared { config, catalog, folders, reader: reader.to_owned(), is_drill })
    }
}

/// Lets this cluster continue the table of a topic. `asked` is `None` at the start of a task.
async fn continue_table(
    shared: &Shared,
    context: &SinkContext,
    asked: Option<TakeOver>,
) -> Result<TakenOver, Error> {
    let applies = match (&context.table_source, asked) {
        (None, _) => false,
        _ if shared.catalog.is_built_in() => true,
        (Some(_), Some(asked)) => !asked.is_for_offsets,
        // Unrelated clusters may fill one table of an external catalog.
        (Some(source), None) => !source.requests(false).await?.is_empty(),
    };
    let mut taken = TakenOver::default();
    let Some((name, _)) = shared.config.tables.first().filter(|_| applies) else {
        return Ok(taken);
    };
    let Some(mut table) = Table::load(shared, name).await? else {
        context.progress.set(internal::REFUSED, serde_json::Value::Null);
        return Ok(taken);
    };
    if let Catalog::BuiltIn(catalog) = &shared.catalog {
        return Claim { catalog, shared, context, asked }.run(&mut table).await;
    }
    taken.offsets =
        align::find_external(&table, shared, context, asked.is_some_and(|it| it.is_forced)).await?;
    if !taken.offsets.is_empty() && !asked.is_some_and(|it| it.is_plan) {
        align::store(&mut table, shared, context, &taken.offsets).await?;
    }
    Ok(taken)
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

    fn declares_all_settings(&self) -> bool {
        true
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
        Box::pin(continue_table(&shared, &context, None)).await?;
        let share = self.memory.join(shared.config.memory_bytes);
        Ok(Box::new(task::Task::new(shared, share, context)))
    }

    async fn take_over(
        &self,
        settings: &Settings,
        context: SinkContext,
        options: TakeOver,
    ) -> Result<TakenOver, Error> {
        let shared = self.connect(settings, &context.reader, Some(&context)).await?;
        Box::pin(continue_table(&shared, &context, Some(options))).await
    }

    async fn check_table(&self, settings: &Settings, context: SinkContext) -> Result<bool, Error> {
        let shared = self.connect(settings, &context.reader, Some(&context)).await?;
        let (Catalog::BuiltIn(catalog), Some((name, _))) =
            (&shared.catalog, shared.config.tables.first())
        else {
            return Ok(false);
        };
        let Some(table) = Table::load(&shared, name).await? else { return Ok(false) };
        let claim = Claim { catalog, shared: &shared, context: &context, asked: None };
        Box::pin(claim.check(&table)).await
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
    headwater_client::environment::wall_time().as_millis().try_into().unwrap_or(i64::MAX)
}

fn random() -> Result<u128, Error> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(Error::transient)?;
    Ok(u128::from_le_bytes(bytes))
}
