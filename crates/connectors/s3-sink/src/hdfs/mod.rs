//! The sink for HDFS. It differs from the one for S3 in its settings, its names and its store.

mod client;
mod settings;
mod store;

use crate::config::Config;
use crate::ledger::Ledgers;
use crate::memory::Pool;
use crate::{start, validate};
use client::WebHdfs;
use headwater_connector::{
    Connector, Error, Finding, Setting, Settings, Sink, SinkContext, SinkTask, TopicPartition,
    async_trait,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The sink that writes to HDFS through WebHDFS. All its tasks share one limit on memory and one on disk space.
#[derive(Clone, Debug, Default)]
pub struct HdfsSink {
    memory: Arc<Pool>,
}

#[async_trait]
impl Connector for HdfsSink {
    fn classes(&self) -> &'static [&'static str] {
        &[
            "io.confluent.connect.hdfs.HdfsSinkConnector",
            "io.confluent.connect.hdfs3.Hdfs3SinkConnector",
        ]
    }

    fn settings(&self) -> &'static [Setting] {
        settings::SETTINGS
    }

    fn declares_all_settings(&self) -> bool {
        true
    }

    async fn validate(&self, settings: &Settings) -> Vec<Finding> {
        validate(prepare, settings, settings::URL.name).await
    }
}

#[async_trait]
impl Sink for HdfsSink {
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
    let config = settings::config(settings)?;
    let ledgers = Ledgers::new(Box::new(WebHdfs::new(settings)?), &config, name, reader)?;
    Ok((config, ledgers))
}
