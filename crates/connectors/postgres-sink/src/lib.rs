//! The earlier name of `headwater-jdbc-sink`, which new programs should use.
//!
//! ```
//! use headwater_connector::Connector;
//! use headwater_postgres_sink::PostgresSink;
//!
//! let sink = PostgresSink::default();
//! assert!(sink.classes().contains(&"io.debezium.connector.jdbc.JdbcSinkConnector"));
//! ```

#![deny(clippy::exhaustive_enums, clippy::exhaustive_structs)]

use headwater_connector::{
    Connector, Error, Finding, Setting, Settings, Sink, SinkContext, SinkTask, TopicPartition,
    async_trait,
};
use headwater_jdbc_sink::JdbcSink;
use std::collections::BTreeMap;

type Offsets = BTreeMap<TopicPartition, Option<i64>>;

/// It forwards each call to [`JdbcSink`].
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct PostgresSink {
    sink: JdbcSink,
}

#[async_trait]
impl Connector for PostgresSink {
    fn classes(&self) -> &'static [&'static str] {
        self.sink.classes()
    }

    fn settings(&self) -> &'static [Setting] {
        self.sink.settings()
    }

    async fn validate(&self, settings: &Settings) -> Vec<Finding> {
        self.sink.validate(settings).await
    }

    async fn warnings(&self, settings: &Settings) -> Vec<Finding> {
        self.sink.warnings(settings).await
    }
}

#[async_trait]
impl Sink for PostgresSink {
    fn uses_keys(&self, settings: &Settings) -> bool {
        self.sink.uses_keys(settings)
    }

    fn copies_tables(&self, settings: &Settings) -> bool {
        self.sink.copies_tables(settings)
    }

    async fn start(
        &self,
        settings: &Settings,
        context: SinkContext,
    ) -> Result<Box<dyn SinkTask>, Error> {
        self.sink.start(settings, context).await
    }

    async fn alter_offsets(
        &self,
        settings: &Settings,
        name: &str,
        offsets: Option<&Offsets>,
    ) -> Result<(), Error> {
        self.sink.alter_offsets(settings, name, offsets).await
    }

    async fn alter_positions(
        &self,
        settings: &Settings,
        name: &str,
        reader: &str,
        offsets: Option<&Offsets>,
    ) -> Result<(), Error> {
        self.sink.alter_positions(settings, name, reader, offsets).await
    }
}
