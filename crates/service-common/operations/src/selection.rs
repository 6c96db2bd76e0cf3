//! The partitions that an operation is about.

use crate::Error;
use crate::layout::Layout;
use headwater_client::admin::PartitionKey;
use headwater_types::hidden::is_alias;

/// Some partitions. The default is all, those of internal topics too.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    topics: Vec<String>,
    partitions: Vec<i32>,
}

impl Selection {
    /// The partitions of these topics. An empty list selects all topics.
    pub fn topics(topics: Vec<String>) -> Self {
        Self { topics, partitions: Vec::new() }
    }

    /// Only these partitions of each topic. An empty list selects all.
    #[must_use]
    pub fn partitions(self, partitions: Vec<i32>) -> Self {
        Self { partitions, ..self }
    }

    /// The chosen partitions that the caller may describe, in order.
    pub(crate) fn keys(&self, layout: &Layout) -> Result<Vec<PartitionKey>, Error> {
        for topic in &self.topics {
            for &partition in [0].iter().chain(&self.partitions) {
                check_exists(layout, &PartitionKey::new(topic, partition))?;
            }
        }
        let keys = layout.partitions.keys();
        Ok(keys.filter(|key| self.has(key) && !is_alias(&key.topic)).cloned().collect())
    }

    /// The other chosen partitions, under their aliases.
    pub(crate) fn hidden_keys(&self, layout: &Layout) -> Vec<PartitionKey> {
        layout
            .partitions
            .keys()
            .filter(|key| self.has(key) && is_alias(&key.topic))
            .cloned()
            .collect()
    }

    fn has(&self, key: &PartitionKey) -> bool {
        (self.topics.is_empty() || self.topics.contains(&key.topic))
            && (self.partitions.is_empty() || self.partitions.contains(&key.partition))
    }
}

pub fn check_exists(layout: &Layout, key: &PartitionKey) -> Result<(), Error> {
    match key.partition {
        _ if layout.partitions.contains_key(key) => Ok(()),
        0 => Err(Error::NoSuchTopic(key.topic.clone())),
        _ => Err(Error::NoSuchPartition(key.clone())),
    }
}
