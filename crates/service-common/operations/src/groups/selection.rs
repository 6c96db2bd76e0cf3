//! Topics, or some of their partitions.

use crate::Error;
use headwater_client::AdminClient;
use headwater_client::admin::PartitionKey;
use std::collections::BTreeSet;
use std::str::FromStr;

/// `orders`, or `orders:0,2` for two of its partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicPartitions {
    /// The topic's name.
    pub topic: String,
    /// Which partitions; `None` means all.
    pub partitions: Option<BTreeSet<i32>>,
}

/// A text is not `TOPIC` or `TOPIC:PARTITION,...`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseSelectionError {
    /// The name is empty.
    #[error("a topic has a name")]
    NoTopic,
    /// This part is no number from 0 on.
    #[error("{0:?} is no partition")]
    NoPartition(String),
}

impl FromStr for TopicPartitions {
    type Err = ParseSelectionError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (topic, list) = match text.split_once(':') {
            Some((topic, list)) => (topic, Some(list)),
            None => (text, None),
        };
        if topic.is_empty() {
            return Err(ParseSelectionError::NoTopic);
        }
        let number = |text: &str| match text.parse() {
            Ok(number) if number >= 0 => Ok(number),
            _ => Err(ParseSelectionError::NoPartition(text.to_owned())),
        };
        let partitions = list.map(|list| list.split(',').map(number).collect()).transpose()?;
        Ok(Self { topic: topic.to_owned(), partitions })
    }
}

impl TopicPartitions {
    /// Some partitions of a topic; `None` means all.
    pub fn new(topic: impl Into<String>, partitions: Option<BTreeSet<i32>>) -> Self {
        Self { topic: topic.into(), partitions }
    }

    /// Whether a partition is meant.
    pub fn contains(&self, key: &PartitionKey) -> bool {
        let partitions = self.partitions.as_ref();
        self.topic == key.topic && partitions.is_none_or(|some| some.contains(&key.partition))
    }
}

/// Every partition that is meant, by what the cluster says of the topics. What does not exist is a
/// failure of its own.
pub async fn existing(
    admin: &AdminClient,
    wanted: &[TopicPartitions],
    errors: &mut Vec<Error>,
) -> BTreeSet<PartitionKey> {
    let names: BTreeSet<_> = wanted.iter().map(|topic| topic.topic.clone()).collect();
    let mut there = BTreeSet::new();
    for (name, outcome) in admin.describe_topics(names).await {
        match outcome {
            Ok(topic) => there.extend(
                topic.partitions.iter().map(|one| PartitionKey::new(name.clone(), one.index)),
            ),
            Err(error) => {
                errors.push(error.into());
                continue;
            }
        }
        let named = wanted.iter().filter(|topic| topic.topic == name);
        for partition in named.filter_map(|topic| topic.partitions.as_ref()).flatten() {
            let key = PartitionKey::new(name.clone(), *partition);
            if !there.contains(&key) {
                errors.push(Error::BeyondTopic(key));
            }
        }
    }
    there.retain(|key| wanted.iter().any(|topic| topic.contains(key)));
    there
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_is_named_as_a_whole_or_by_partitions() {
        let parsed = |text: &str| text.parse::<TopicPartitions>();
        let some = parsed("orders:2,0").unwrap();
        assert!(some.contains(&PartitionKey::new("orders", 0)));
        assert!(!some.contains(&PartitionKey::new("orders", 1)));
        assert!(!some.contains(&PartitionKey::new("other", 0)));
        assert!(parsed("orders").unwrap().contains(&PartitionKey::new("orders", 1)));
        for wrong in ["", ":1", "orders:", "orders:x", "orders:-1", "orders:1,,2"] {
            assert!(parsed(wrong).is_err(), "{wrong}");
        }
    }
}
