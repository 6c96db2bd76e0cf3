//! Looks up the brokers, topics and partitions that a path names, for both versions.

use crate::call::Call;
use crate::limits::NAME_BYTES_MAX;
use crate::refusal::{Outcome, Refusal, code};
use headwater_client::Outcomes;
use headwater_client::admin::{
    ClusterDescription, ConfigEntry, ConfigResource, DescribeCluster, DescribeConfigs, ListOffsets,
    OffsetSpec, PartitionDescription, PartitionKey, TopicDescription, TopicListing,
};
use std::collections::BTreeMap;

/// The outcome of a call about one thing.
pub(crate) fn only<K, V>(outcomes: Outcomes<K, V>) -> Outcome<V> {
    let outcome = outcomes.into_values().next();
    Ok(outcome.ok_or_else(|| Refusal::new(code::KAFKA, "The broker has left out the answer"))??)
}

/// Whether a topic could have this name.
pub(crate) fn is_topic_name(name: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

impl Call {
    pub async fn cluster(&self) -> Outcome<ClusterDescription> {
        Ok(self.shared.admin.describe_cluster(DescribeCluster::default()).await?)
    }

    /// The topics that the caller may describe.
    pub async fn topics(&self) -> Outcome<Vec<TopicListing>> {
        let mut topics = self.shared.admin.list_topics().await?;
        topics.retain(|topic| self.caller.may_describe(&topic.name));
        Ok(topics)
    }

    pub fn no_topic(&self) -> Refusal {
        let message = format!("The topic {} does not exist", self.name("topic"));
        Refusal::new(code::UNKNOWN_TOPIC_OR_PARTITION, message)
    }

    pub fn topic_name(&self) -> Outcome<&str> {
        Some(self.name("topic")).filter(|name| is_topic_name(name)).ok_or_else(|| self.no_topic())
    }

    pub async fn topic(&self) -> Outcome<TopicDescription> {
        let name = self.topic_name()?.to_owned();
        only(self.shared.admin.describe_topics([name]).await).map_err(|refusal| {
            match refusal.error_code {
                code::UNKNOWN_TOPIC_OR_PARTITION => self.no_topic(),
                _ => refusal,
            }
        })
    }

    pub async fn partition(&self) -> Outcome<PartitionDescription> {
        let index = self.number("partition")?;
        let found = self.topic().await?.partitions.into_iter().find(|it| it.index == index);
        found.ok_or_else(|| self.no_partition(index))
    }

    pub fn no_partition(&self, index: i32) -> Refusal {
        let code = if self.is_v3() { 404 } else { code::NO_PARTITION };
        Refusal::new(
            code,
            format_args!("The topic {} has no partition {index}", self.name("topic")),
        )
    }

    /// The offsets of one kind in partitions of the path's topic. A partition without such an offset is left out.
    pub async fn offsets(
        &self,
        partitions: &[i32],
        spec: OffsetSpec,
        read_committed: bool,
    ) -> Outcome<BTreeMap<i32, i64>> {
        let key = |index: &i32| (PartitionKey::new(self.name("topic"), *index), spec);
        let partitions = partitions.iter().map(key).collect();
        let call = ListOffsets { partitions, read_committed, ..Default::default() };
        let mut offsets = BTreeMap::new();
        for (key, listed) in self.shared.admin.list_offsets(call).await {
            offsets.extend(listed?.offset.map(|offset| (key.partition, offset)));
        }
        Ok(offsets)
    }

    /// The first offset and the end offset of one partition.
    pub async fn offset_range(&self, partition: i32) -> Outcome<(Option<i64>, Option<i64>)> {
        let mut first = self.offsets(&[partition], OffsetSpec::Earliest, false).await?;
        let mut end = self.offsets(&[partition], OffsetSpec::Latest, false).await?;
        Ok((first.remove(&partition), end.remove(&partition)))
    }

    pub async fn configs(
        &self,
        resources: Vec<ConfigResource>,
    ) -> Outcomes<ConfigResource, Vec<ConfigEntry>> {
        let resources = resources.into_iter().map(|resource| (resource, None)).collect();
        let call = DescribeConfigs { resources, synonyms: true, documentation: false };
        self.shared.admin.describe_configs(call).await
    }
}
