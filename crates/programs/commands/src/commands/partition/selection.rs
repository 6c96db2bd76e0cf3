//! The options that select partitions.

use clap::Args;
use headwater_client::admin::PartitionKey;
use std::collections::BTreeSet;

/// The partitions that a command is about.
#[derive(Clone, Debug, Args)]
pub struct Selection {
    /// The topics [default: all, internal ones included]
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,

    /// Only these partitions of each topic, with commas
    #[arg(long, short, value_name = "NUMBER", value_delimiter = ',', requires = "topics")]
    partition: Vec<i32>,
}

impl Selection {
    /// Whether the options select this partition.
    pub fn contains(&self, key: &PartitionKey) -> bool {
        (self.topics.is_empty() || self.topics.contains(&key.topic))
            && (self.partition.is_empty() || self.partition.contains(&key.partition))
    }

    /// Names the first topic or partition of the options that `known` lacks.
    pub fn first_missing(&self, known: &BTreeSet<&PartitionKey>) -> Option<String> {
        self.topics.iter().find_map(|topic| {
            if !known.iter().any(|key| key.topic == *topic) {
                return Some(format!("topic {topic}"));
            }
            let mut keys = self.partition.iter().map(|index| PartitionKey::new(topic, *index));
            keys.find(|key| !known.contains(key)).map(|key| format!("partition {key}"))
        })
    }
}

impl From<Selection> for headwater_operations::Selection {
    fn from(given: Selection) -> Self {
        Self::topics(given.topics).partitions(given.partition)
    }
}
