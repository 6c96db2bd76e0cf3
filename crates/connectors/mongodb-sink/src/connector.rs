//! The two classes. They differ only in how they read their settings.

use crate::config::Config;
use crate::task::Task;
use crate::{permissions, settings};
use headwater_connector::{
    Connector, Error, Finding, Setting, Settings, Sink, SinkContext, SinkTask, async_trait,
};
use headwater_mongodb::settings::CONNECTION;

/// Writes records to MongoDB as MongoDB's own connector does.
#[derive(Clone, Copy, Debug, Default)]
pub struct MongodbSink;

/// Applies Debezium's change events from a relational database to MongoDB, as Debezium's sink does.
#[derive(Clone, Copy, Debug, Default)]
pub struct MongodbDebeziumSink;

#[async_trait]
impl Connector for MongodbSink {
    fn classes(&self) -> &'static [&'static str] {
        &["com.mongodb.kafka.connect.MongoSinkConnector"]
    }

    fn settings(&self) -> &'static [Setting] {
        &settings::TABLE
    }

    fn declares_all_settings(&self) -> bool {
        true
    }

    async fn validate(&self, settings: &Settings) -> Vec<Finding> {
        permissions::validate(Config::new(settings), settings::URI).await
    }
}

#[async_trait]
impl Sink for MongodbSink {
    fn uses_keys(&self, settings: &Settings) -> bool {
        let Ok(config) = Config::new(settings) else { return false };
        config.in_use().is_ok_and(|all| all.iter().any(|rules| rules.uses_keys()))
    }

    fn copies_tables(&self, settings: &Settings) -> bool {
        let Ok(config) = Config::new(settings) else { return false };
        config.in_use().is_ok_and(|all| all.iter().any(|rules| rules.copies_table()))
    }

    async fn start(
        &self,
        settings: &Settings,
        context: SinkContext,
    ) -> Result<Box<dyn SinkTask>, Error> {
        Task::start(Config::new(settings), context).await
    }
}

#[async_trait]
impl Connector for MongodbDebeziumSink {
    fn classes(&self) -> &'static [&'static str] {
        &["io.debezium.connector.mongodb.MongoDbSinkConnector"]
    }

    fn settings(&self) -> &'static [Setting] {
        &settings::DEBEZIUM_TABLE
    }

    fn declares_all_settings(&self) -> bool {
        true
    }

    async fn validate(&self, settings: &Settings) -> Vec<Finding> {
        permissions::validate(Config::of_debezium(settings), CONNECTION).await
    }
}

#[async_trait]
impl Sink for MongodbDebeziumSink {
    fn uses_keys(&self, _: &Settings) -> bool {
        true
    }

    fn copies_tables(&self, _: &Settings) -> bool {
        true
    }

    async fn start(
        &self,
        settings: &Settings,
        context: SinkContext,
    ) -> Result<Box<dyn SinkTask>, Error> {
        Task::start(Config::of_debezium(settings), context).await
    }
}
