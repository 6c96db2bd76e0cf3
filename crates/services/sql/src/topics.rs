//! Questions about topics, their creation and their deletion.

use crate::config::PREFIX;
use crate::limits::{RETRY_PAUSE, TOPICS_INTERVAL};
use crate::refusal::{Outcome, Refusal};
use headwater_client::admin::{
    ConfigResource, CreateTopics, DeleteTopics, DescribeConfigs, ListOffsets, NewTopic, OffsetSpec,
    PartitionKey, TopicKey,
};
use headwater_client::{AdminClient, ErrorCode, TopicId};
use headwater_sql_plan::TopicInfo;
use headwater_types::topics::DELETION_PROTECTION;
use std::collections::BTreeMap;
use tokio::time::{sleep, timeout};

/// The topics of Kafka and of the services around it.
const INTERNAL: [&str; 9] = [
    "__consumer_offsets",
    "__transaction_state",
    "__share_group_state",
    "_confluent.*",
    "__confluent.*",
    "_schemas",
    "connect-configs",
    "connect-offsets",
    "connect-status",
];

/// The names that a setting lists, and those of internal topics. In a name, `.*` stands for any text.
#[derive(Clone, Debug)]
pub(crate) struct Patterns(Vec<String>);

impl Patterns {
    pub fn parse(list: &str) -> Result<Self, String> {
        let given = list.split(',').map(str::trim).filter(|it| !it.is_empty());
        // A pattern always matches the whole name, so anchors change nothing.
        let given = given.map(|it| it.trim_start_matches('^').trim_end_matches('$'));
        let is_plain = |it: char| it.is_ascii_alphanumeric() || "._-".contains(it);
        let given: Vec<_> = given.map(|it| it.replace("\\.", ".")).collect();
        if let Some(other) = given.iter().find(|it| !it.replace(".*", "").chars().all(is_plain)) {
            return Err(format!("write {other} as a name in which only .* has a meaning"));
        }
        Ok(Self([given, INTERNAL.map(str::to_owned).into(), vec![format!("{PREFIX}.*")]].concat()))
    }

    pub fn has(&self, topic: &str) -> bool {
        self.0.iter().any(|pattern| match pattern.split_once(".*") {
            None => pattern == topic,
            Some((front, rest)) => {
                let (middle, back) = rest.rsplit_once(".*").unwrap_or(("", rest));
                let inner = topic.strip_prefix(front).and_then(|it| it.strip_suffix(back));
                let find = |inner| {
                    middle
                        .split(".*")
                        .try_fold(inner, |rest: &str, it| Some(rest.split_once(it)?.1))
                };
                inner.and_then(find).is_some()
            }
        })
    }
}

/// A topic that exists.
#[derive(Clone, Copy)]
pub(crate) struct Topic {
    pub id: TopicId,
    pub size: TopicInfo,
}

pub(crate) type Topics = BTreeMap<String, Topic>;

/// Those of the named topics that exist.
pub(crate) async fn find(admin: &AdminClient, names: Vec<String>) -> Outcome<Topics> {
    let mut topics = Topics::new();
    if names.is_empty() {
        return Ok(topics);
    }
    for (name, found) in admin.describe_topics(names).await {
        let found = match found {
            Err(error) if error.error_code() == Some(ErrorCode::UnknownTopicOrPartition) => {
                continue;
            }
            found => found?,
        };
        let replicas = found.partitions.first().map_or(0, |it| it.replicas.len());
        let size = TopicInfo {
            partitions: found.partitions.len().try_into().unwrap_or(i32::MAX),
            replicas: replicas.try_into().unwrap_or(i16::MAX),
        };
        topics.insert(name, Topic { id: found.id, size });
    }
    Ok(topics)
}

pub(crate) fn existing<'a>(topics: &'a Topics, name: &str) -> Outcome<&'a Topic> {
    let missing = || Refusal::bad_statement(format_args!("the topic {name} does not exist"));
    topics.get(name).ok_or_else(missing)
}

/// The first of the known topics that no longer exists, or that is another topic now.
pub(crate) fn deleted<'a>(known: &'a Topics, now: &Topics) -> Option<&'a String> {
    known.iter().find(|(name, it)| now.get(*name).is_none_or(|now| now.id != it.id)).map(|it| it.0)
}

/// The first offset or the committed end of each partition.
pub(crate) async fn offsets(
    admin: &AdminClient,
    name: &str,
    topic: &Topic,
    which: OffsetSpec,
) -> Outcome<Vec<i64>> {
    let keys = (0..topic.size.partitions).map(|it| (PartitionKey::new(name, it), which));
    let call =
        ListOffsets { partitions: keys.collect(), read_committed: true, ..Default::default() };
    let unnamed = || Refusal::unavailable(format_args!("the broker names no offset of {name}"));
    admin.list_offsets(call).await.into_values().map(|it| it?.offset.ok_or_else(unnamed)).collect()
}

/// Creates a topic unless it exists, and waits a little until the brokers know it.
pub(crate) async fn create(admin: &AdminClient, name: &str, topic: NewTopic) -> Outcome {
    let call = CreateTopics { topics: [(name.to_owned(), topic)].into(), ..Default::default() };
    succeeded(admin.create_topics(call).await.into_values(), ErrorCode::TopicAlreadyExists)?;
    let known = async {
        while find(admin, vec![name.to_owned()]).await.is_ok_and(|found| found.is_empty()) {
            sleep(RETRY_PAUSE).await;
        }
    };
    // A query that starts too early fails, and restarts.
    drop(timeout(TOPICS_INTERVAL, known).await);
    Ok(())
}

pub(crate) async fn delete(admin: &AdminClient, names: &[String]) -> Outcome {
    if names.is_empty() {
        return Ok(());
    }
    let topics = names.iter().cloned().map(TopicKey::Name).collect();
    let deleted = admin.delete_topics(DeleteTopics { topics, ..Default::default() }).await;
    succeeded(deleted.into_values(), ErrorCode::UnknownTopicOrPartition)
}

/// Gives the first error that does not have the harmless code.
pub(crate) fn succeeded<T>(
    outcomes: impl Iterator<Item = Result<T, headwater_client::AdminError>>,
    harmless: ErrorCode,
) -> Outcome {
    let mut errors = outcomes.filter_map(Result::err);
    errors.find(|it| it.error_code() != Some(harmless)).map_or(Ok(()), |error| Err(error.into()))
}

/// Refuses a topic with deletion protection. If its configs are unknown, the brokers decide at the deletion.
pub async fn check_deletable(admin: &AdminClient, topic: &str) -> Outcome {
    let resource = (ConfigResource::topic(topic), Some(vec![DELETION_PROTECTION.to_owned()]));
    let call = DescribeConfigs { resources: [resource].into(), ..Default::default() };
    let mut entries = admin.describe_configs(call).await.into_values().flatten().flatten();
    if entries.any(|it| it.name == DELETION_PROTECTION && it.value.as_deref() == Some("true")) {
        return Err(Refusal::bad_statement(format_args!(
            "the topic {topic} has {DELETION_PROTECTION}; lift it first, or leave out DELETE TOPIC"
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_whole_names() {
        let patterns = Patterns::parse(r"pay\.log, a.*b.*c").unwrap();
        for name in ["pay.log", "abc", "a-b-c", "_schemas", "_headwater-sql-x"] {
            assert!(patterns.has(name), "{name}");
        }
        for name in ["pay.logs", "ac", "abcd", "my_schemas"] {
            assert!(!patterns.has(name), "{name}");
        }
        assert!(Patterns::parse("(a|b)").is_err());
    }
}
