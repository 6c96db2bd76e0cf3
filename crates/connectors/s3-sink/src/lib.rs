//! Connectors that write records to S3 or HDFS, as JSON, Avro, Parquet or bytes.
//!
//! They take the configs of Confluent's and Aiven's sinks. A small object for each partition names the next offset
//! and the files that are about to appear, so a crash neither repeats nor loses a record.
//!
//! ```
//! use headwater_connector::Connector;
//! use headwater_s3_sink::S3Sink;
//!
//! let sink = S3Sink::default();
//! assert!(sink.classes().contains(&"io.confluent.connect.s3.S3SinkConnector"));
//! ```
//!
#![doc = include_str!("../manual/guide.md")]
//!
//! # Internals
//!
//! Start reading at `task.rs`, then `ledger.rs`. The sink updates a partition's object in one conditional write,
//! before any reader can see the files that it names. `store.rs` is the border to `s3.rs` and `hdfs/`.

mod access;
mod avro;
mod bucket;
mod claim;
mod clock;
mod columns;
mod compress;
mod config;
mod container;
mod encoder;
mod file;
mod hdfs;
mod history;
mod http;
pub use avro::{header as avro_header, put_block, put_bytes};
pub use bucket::{client, explain};
pub use columns::write as write_column;
pub use headwater_formats::put_long;
pub use http::RESERVED;
pub use memory::{Pool, Share};
mod ledger;
mod memory;
mod name;
mod partition;
mod role;
mod s3;
mod settings;
mod spill;
mod store;
mod tags;
mod task;

pub use hdfs::HdfsSink;

use bucket::Bucket;
use config::Config;
use headwater_connector::{
    Connector, Error, Finding, Setting, Settings, Sink, SinkContext, SinkTask, TopicPartition,
    async_trait,
};
use ledger::Ledgers;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The sink. A worker takes it with `Worker::with`. All its tasks share one limit on memory and one on disk space.
#[derive(Clone, Debug, Default)]
pub struct S3Sink {
    memory: Arc<memory::Pool>,
}

#[async_trait]
impl Connector for S3Sink {
    fn classes(&self) -> &'static [&'static str] {
        &[
            "io.confluent.connect.s3.S3SinkConnector",
            "io.aiven.kafka.connect.s3.AivenKafkaConnectS3SinkConnector",
        ]
    }

    fn settings(&self) -> &'static [Setting] {
        settings::SETTINGS
    }

    fn declares_all_settings(&self) -> bool {
        true
    }

    async fn validate(&self, settings: &Settings) -> Vec<Finding> {
        validate(prepare, settings, settings::BUCKET.name).await
    }
}

#[async_trait]
impl Sink for S3Sink {
    fn uses_keys(&self, settings: &Settings) -> bool {
        Config::new(settings)
            .is_ok_and(|config| config.outputs.iter().any(config::Output::uses_key))
    }

    async fn start(
        &self,
        settings: &Settings,
        context: SinkContext,
    ) -> Result<Box<dyn SinkTask>, Error> {
        start(prepare, settings, &self.memory, context).await
    }

    async fn alter_offsets(
        &self,
        settings: &Settings,
        name: &str,
        offsets: Option<&BTreeMap<TopicPartition, Option<i64>>>,
    ) -> Result<(), Error> {
        self.alter_positions(settings, name, "", offsets).await
    }

    async fn alter_positions(
        &self,
        settings: &Settings,
        name: &str,
        reader: &str,
        offsets: Option<&BTreeMap<TopicPartition, Option<i64>>>,
    ) -> Result<(), Error> {
        prepare(settings, name, reader).map_err(Error::fatal)?.1.alter(offsets).await
    }
}

/// Checks the settings of the connector `name`, without the network.
fn prepare(settings: &Settings, name: &str, reader: &str) -> Result<(Config, Ledgers), Finding> {
    let config = Config::new(settings)?;
    let bucket = Bucket::new(settings, &access::Process)?;
    let ledgers = Ledgers::new(Box::new(bucket), &config, name, reader)?;
    Ok((config, ledgers))
}

/// The `prepare` function of the S3 sink or the HDFS sink.
type Prepare = fn(&Settings, &str, &str) -> Result<(Config, Ledgers), Finding>;

/// Checks the settings and then the store. A problem of the store is reported for the setting `location`.
async fn validate(prepare: Prepare, settings: &Settings, location: &'static str) -> Vec<Finding> {
    let name = settings.given().get("name").map_or("", String::as_str);
    match prepare(settings, name, "") {
        Ok((_, ledgers)) => match ledgers.probe().await {
            Ok(()) => Vec::new(),
            Err(error) => vec![Finding::new(location, error)],
        },
        Err(finding) => vec![finding],
    }
}

/// Checks the store and starts a task.
async fn start(
    prepare: Prepare,
    settings: &Settings,
    memory: &Arc<memory::Pool>,
    context: SinkContext,
) -> Result<Box<dyn SinkTask>, Error> {
    let (config, ledgers) =
        prepare(settings, &context.name, &context.reader).map_err(Error::fatal)?;
    ledgers.probe().await?;
    let share = memory.join(config.memory_bytes);
    Ok(Box::new(task::Task::new(config, ledgers, share, context)))
}
