//! A connector that writes records to Elasticsearch and OpenSearch.
//!
//! It takes the configs of Confluent's and of Aiven's sink. A record's offset is the version of its document, so a
//! record that comes again never replaces a later one.
//!
//! ```
//! use headwater_connector::Connector;
//! use headwater_search_sink::SearchSink;
//!
//! let sink = SearchSink::default();
//! assert!(sink.classes().contains(&"io.confluent.connect.elasticsearch.ElasticsearchSinkConnector"));
//! ```
//!
#![doc = include_str!("../manual/guide.md")]
//!
//! # Internals
//!
//! Start reading at `task.rs`.

mod action;
mod answer;
mod config;
mod document;
mod index;
mod outcome;
mod position;
mod replay;
mod servers;
mod task;
mod time;

use config::Config;
use headwater_connector::{
    Connector, Error, Finding, Setting, Settings, Sink, SinkContext, SinkTask, async_trait,
};
use servers::Servers;

/// The sink. A worker takes it with `Worker::with`.
#[derive(Clone, Copy, Debug, Default)]
pub struct SearchSink;

#[async_trait]
impl Connector for SearchSink {
    fn classes(&self) -> &'static [&'static str] {
        &[
            "io.confluent.connect.elasticsearch.ElasticsearchSinkConnector",
            "io.aiven.kafka.connect.opensearch.OpensearchSinkConnector",
            "io.aiven.kafka.connect.opensearch.OpenSearchSinkConnector",
        ]
    }

    fn settings(&self) -> &'static [Setting] {
        config::SETTINGS
    }

    fn declares_all_settings(&self) -> bool {
        true
    }

    async fn validate(&self, settings: &Settings) -> Vec<Finding> {
        match Config::new(settings).and_then(|_| Servers::new(settings)) {
            Ok(mut servers) => match servers.log_in().await {
                Ok(()) => Vec::new(),
                Err(error) => vec![Finding::new(config::URL.name, error)],
            },
            Err(finding) => vec![finding],
        }
    }
}

#[async_trait]
impl Sink for SearchSink {
    fn uses_keys(&self, settings: &Settings) -> bool {
        let topics = settings.given().get("topics").map_or("", String::as_str);
        Config::new(settings).is_ok_and(|config| config.uses_keys(topics))
    }

    fn copies_tables(&self, settings: &Settings) -> bool {
        let mut topics = settings.given().get("topics").map_or("", String::as_str).split(',');
        Config::new(settings).is_ok_and(|config| {
            !config.is_stream() && topics.any(|topic| config.id(topic.trim()) == config::Id::Key)
        })
    }

    async fn start(
        &self,
        settings: &Settings,
        context: SinkContext,
    ) -> Result<Box<dyn SinkTask>, Error> {
        let config = Config::new(settings).map_err(Error::fatal)?;
        let mut servers = Servers::new(settings).map_err(Error::fatal)?;
        servers.prefer(context.task);
        servers.log_in().await?;
        Ok(Box::new(task::Task::new(config, servers, context)))
    }
}
