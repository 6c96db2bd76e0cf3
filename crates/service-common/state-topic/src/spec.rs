//! The topic that a service wants.

use crate::limits::TIMEOUT_MAX;
use std::collections::BTreeMap;
use std::time::Duration;

/// The name and the settings of a state topic.
#[derive(Clone, Debug)]
#[must_use]
pub struct TopicSpec {
    pub(crate) name: String,
    pub(crate) partitions: i32,
    pub(crate) replication_factor: i16,
    pub(crate) configs: BTreeMap<String, String>,
    pub(crate) create: bool,
    pub(crate) check: bool,
    pub(crate) timeout: Duration,
}

impl TopicSpec {
    /// A compacted topic with one partition and three replicas.
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            partitions: 1,
            replication_factor: 3,
            configs: [("cleanup.policy".to_owned(), "compact".to_owned())].into(),
            create: true,
            check: true,
            timeout: Duration::from_secs(30),
        }
    }

    /// The topic's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The number of partitions. The check demands exactly this number.
    pub fn partitions(self, partitions: i32) -> Self {
        Self { partitions, ..self }
    }

    /// The replicas of a new topic. If the cluster has fewer brokers, the topic gets one on each, and the log a warning.
    pub fn replication_factor(self, replication_factor: i16) -> Self {
        Self { replication_factor, ..self }
    }

    /// A config of a new topic.
    pub fn config(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.configs.insert(name.into(), value.into());
        self
    }

    /// Whether `open` creates a missing topic. The default is true.
    pub fn create(self, create: bool) -> Self {
        Self { create, ..self }
    }

    /// Whether `open` and `check` refuse a topic that deletes old records or has another number of partitions. The default is
    /// true. The check needs the right DESCRIBE_CONFIGS on the topic.
    pub fn check(self, check: bool) -> Self {
        Self { check, ..self }
    }

    /// The time limit of a write, of `settle` and of `catch_up`. The default is 30 seconds, and the maximum 5 minutes.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout: timeout.min(TIMEOUT_MAX), ..self }
    }
}
