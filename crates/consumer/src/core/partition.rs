//! Defines `TopicPartition`, which identifies a partition by topic name and index.

use headwater_client::admin::PartitionKey;
use std::fmt;
use std::sync::Arc;

/// A topic name and a partition index. Cloning does not copy the name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicPartition {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The partition index, counted from 0.
    pub partition: i32,
}

impl TopicPartition {
    /// A partition of a topic.
    pub fn new(topic: impl Into<Arc<str>>, partition: i32) -> Self {
        Self { topic: topic.into(), partition }
    }

    pub(crate) fn key(&self) -> PartitionKey {
        PartitionKey::new(&*self.topic, self.partition)
    }
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

impl<T: Into<Arc<str>>> From<(T, i32)> for TopicPartition {
    fn from((topic, partition): (T, i32)) -> Self {
        Self::new(topic, partition)
    }
}

impl From<&PartitionKey> for TopicPartition {
    fn from(key: &PartitionKey) -> Self {
        Self::new(key.topic.as_str(), key.partition)
    }
}
