//! The part that sources and sinks share.

use crate::{Finding, Setting, Settings};
use async_trait::async_trait;

/// A kind of connector. One value serves all connectors of that kind in a worker.
#[async_trait]
pub trait Connector: Send + Sync + 'static {
    /// The values of `connector.class` that it answers to. The part after the last dot is accepted too.
    fn classes(&self) -> &'static [&'static str];

    /// Its own settings. The table gives parsing, `validate` and the manual.
    fn settings(&self) -> &'static [Setting];

    /// Whether the table has every setting that the connector reads. The worker then refuses a new config with any
    /// other name. Otherwise it only warns, and the connector finds the value in [`Settings::given`].
    fn declares_all_settings(&self) -> bool {
        false
    }

    /// Checks what the table cannot. It may log in to the other system, and then names each missing right.
    async fn validate(&self, _settings: &Settings) -> Vec<Finding> {
        Vec::new()
    }

    /// The risks of a valid config. It may log in to the other system.
    async fn warnings(&self, _settings: &Settings) -> Vec<Finding> {
        Vec::new()
    }
}
