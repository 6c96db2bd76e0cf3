//! Keeps a task from starting without its state or its offsets, because its results would be wrong.
//!
//! Each is the witness of the other. A committed offset names the ids of the task's topics. A task commits its offsets before
//! it processes a record, so records in its internal topics prove that it has had offsets. A deliberate reset removes both.

use super::running::Source;
use crate::internal::TopicKind;
use crate::net::application::Application;
use crate::net::{StreamsError, state};
use crate::runtime::layout::{Layout, TaskKey};
use crate::runtime::metadata::Metadata;
use crate::runtime::topic_ids::{Entry, TopicIds};
use headwater_client::admin::{GroupOffsets, ListGroupOffsets, PartitionKey};
use headwater_client::{AdminClient, AdminError, Client, MetadataRequestFor, TopicId};
use headwater_consumer::{
    Consumer, Isolation, OffsetReset, Settings, StartAt, TopicIdentity, TopicPartition,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The check of one task.
pub(super) struct Guard {
    group: String,
    layout: Arc<Layout>,
    /// The source topics of the whole application, and those of the task's subtopology.
    all_sources: Vec<String>,
    own_sources: Vec<String>,
    repartition_sinks: Vec<String>,
    /// The changelogs and repartition topics of the whole application.
    all_internal: Vec<String>,
    changelogs: Vec<PartitionKey>,
    has_checked_offsets: bool,
}

impl Guard {
    pub fn new(application: &Application, task: TaskKey, changelogs: Vec<PartitionKey>) -> Self {
        let name = |topic: &usize| application.topic(*topic).to_owned();
        let own = || application.subtopology(task).into_iter().map(|(_, one)| one);
        let is_repartition = |topic: &&usize| application.is_kind(**topic, TopicKind::Repartition);
        let all = application.plan.subtopologies.iter();
        let internal = application.plan.topics.iter().filter(|it| it.kind != TopicKind::External);
        Self {
            group: application.id.clone(),
            layout: application.layout(),
            all_sources: all.flat_map(|one| &one.sources).map(name).collect(),
            own_sources: own().flat_map(|one| &one.sources).map(name).collect(),
            repartition_sinks: own()
                .flat_map(|one| &one.sinks)
                .filter(is_repartition)
                .map(name)
                .collect(),
            all_internal: internal.map(|topic| topic.name.clone()).collect(),
            changelogs,
            has_checked_offsets: application.settings.has_checked_offsets,
        }
    }

    /// Checks the committed offsets of the sources, and puts the present topic ids into their metadata.
    pub async fn check(&self, client: &Client, sources: &mut [Source]) -> Result<(), StreamsError> {
        let now = self.topics(client, sources).await?;
        let recorded: Vec<_> = sources.iter().map(|it| it.metadata.topics.clone()).collect();
        let mut lost = Vec::new();
        for source in sources.iter_mut() {
            let Some(&topic) = now.get(&*source.partition.topic) else { continue };
            let is_missing = source.committed.is_none();
            if source.metadata.topics.has_other_id(topic)
                || (is_missing && recorded.iter().any(|ids| ids.has_other_id(topic)))
            {
                tracing::warn!(partition = %source.partition, "the topic was recreated; reading it from its beginning");
                source.next = state::bounds(client, &[source.key()]).await?.pop().map(|it| it.0);
                (source.committed, source.metadata) = (None, Metadata::default());
            } else if is_missing && recorded.iter().any(|ids| ids.contains(topic)) {
                lost.push(source.key());
            }
        }
        // The tools that reset an offset drop its metadata.
        let is_reset =
            sources.iter().any(|it| it.committed.is_some() && it.metadata.topics.is_empty());
        // A mirror or a restore has brought the offsets, but not all topics that they depend on.
        let all = Vec::from_iter(now.values().copied());
        let lacks_copy = |ids: &TopicIds, topic: Entry| {
            !ids.has_id(topic)
                && ids.has_more_than(&all)
                && all.iter().any(|it| ids.has_original(*it))
        };
        for name in self.written().filter(|_| !is_reset) {
            let is_lost = |topic: Entry| {
                recorded.iter().any(|it| it.has_other_id(topic) || lacks_copy(it, topic))
            };
            if now.get(name).copied().is_some_and(is_lost) {
                let (application, topic) = (self.group.clone(), name.clone());
                return Err(StreamsError::StateLost { application, topic });
            }
        }
        let looks_new = !is_reset && recorded.iter().all(TopicIds::is_empty);
        let keys: Vec<_> = sources.iter().map(Source::key).collect();
        if has_records(client, &lost).await?
            || (looks_new && !self.has_checked_offsets && self.has_run(client, &keys).await?)
        {
            return Err(self.offsets_lost(&self.committed(client).await?));
        }
        let now = TopicIds::new(now.into_values());
        for source in sources.iter_mut().filter(|it| it.metadata.topics != now) {
            (source.committed, source.metadata.topics) = (None, now.clone());
        }
        Ok(())
    }

    fn written(&self) -> impl Iterator<Item = &String> {
        self.changelogs.iter().map(|key| &key.topic).chain(&self.repartition_sinks)
    }

    /// The layout may be older than a topic. It only stands in for a topic that is missing now.
    async fn topics(
        &self,
        client: &Client,
        sources: &mut [Source],
    ) -> Result<BTreeMap<String, Entry>, StreamsError> {
        let mut names: Vec<_> = sources.iter().map(|it| it.partition.topic.to_string()).collect();
        names.extend(self.written().cloned());
        client
            .refresh(&MetadataRequestFor::Topics(names.clone()))
            .await
            .map_err(AdminError::from)?;
        let cluster = client.cluster();
        let id_of =
            |name: &str| cluster.topic(name).map(|it| it.id).or(self.layout.ids.get(name).copied());
        for source in sources {
            source.topic_id = id_of(&source.partition.topic).filter(|id| !id.is_zero());
            let id = source.topic_id.unwrap_or(TopicId::ZERO);
            source.identity = Some(TopicIdentity::new(&self.layout.cluster_id, id));
        }
        let entry = |name: String| {
            Entry::new(&self.layout.cluster_id, &name, id_of(&name)?).map(|entry| (name, entry))
        };
        Ok(names.into_iter().filter_map(entry).collect())
    }

    /// Whether a task without offsets has run before, and would read records again.
    ///
    /// A changelog partition has one writer. A repartition topic is a witness only for the subtopology as a whole.
    /// A subtopology that writes neither has only the whole application's topics as a witness.
    async fn has_run(&self, client: &Client, own: &[PartitionKey]) -> Result<bool, StreamsError> {
        let [inputs, sinks, all_inputs, all_internal] =
            [&self.own_sources, &self.repartition_sinks, &self.all_sources, &self.all_internal]
                .map(|topics| self.partitions(topics));
        Ok(self.has_lost_all(client, own, &self.changelogs).await?
            || self.has_lost_all(client, &inputs, &sinks).await?
            || self.has_lost_all(client, &all_inputs, &all_internal).await?)
    }

    async fn has_lost_all(
        &self,
        client: &Client,
        inputs: &[PartitionKey],
        outputs: &[PartitionKey],
    ) -> Result<bool, StreamsError> {
        let lacks_all = |offsets: GroupOffsets| !inputs.iter().any(|it| offsets.contains_key(it));
        Ok(!outputs.is_empty()
            && lacks_all(self.committed(client).await?)
            && was_written(client, outputs).await?
            && has_records(client, inputs).await?
            // Another task may have started meanwhile.
            && lacks_all(self.committed(client).await?))
    }

    fn partitions(&self, topics: &[String]) -> Vec<PartitionKey> {
        let all = topics.iter().map(|name| (name, 0..self.layout.count(name)));
        all.flat_map(|(name, numbers)| numbers.map(move |it| PartitionKey::new(name, it))).collect()
    }

    async fn committed(&self, client: &Client) -> Result<GroupOffsets, StreamsError> {
        let call = ListGroupOffsets { groups: vec![self.group.clone()], require_stable: false };
        let found = AdminClient::on(client.clone()).list_group_offsets(call).await;
        Ok(found.into_values().next().transpose()?.unwrap_or_default())
    }

    /// Names the partitions of all tasks, so that one command can set their offsets.
    fn offsets_lost(&self, offsets: &GroupOffsets) -> StreamsError {
        let mut partitions = BTreeMap::<_, Vec<_>>::new();
        for key in self.partitions(&self.all_sources) {
            if !offsets.contains_key(&key) {
                partitions.entry(key.topic).or_default().push(key.partition);
            }
        }
        StreamsError::OffsetsLost { application: self.group.clone(), partitions }
    }
}

async fn has_records(client: &Client, partitions: &[PartitionKey]) -> Result<bool, StreamsError> {
    Ok(state::bounds(client, partitions).await?.iter().any(|(start, end)| start < end))
}

/// Whether a partition has a committed record, or was purged. An aborted first transaction does not count.
async fn was_written(client: &Client, partitions: &[PartitionKey]) -> Result<bool, StreamsError> {
    let bounds = state::bounds(client, partitions).await?;
    let is_purged = bounds.iter().any(|(start, _)| *start > 0);
    if is_purged || bounds.iter().all(|(_, end)| *end == 0) {
        return Ok(is_purged);
    }
    let settings = Settings {
        isolation: Isolation::ReadCommitted,
        offset_reset: OffsetReset::Earliest,
        ..Settings::default()
    };
    let mut consumer = Consumer::on(client.clone(), settings);
    consumer.assign(partitions.iter().map(|key| (TopicPartition::from(key), StartAt::Earliest)));
    Ok(consumer.until_end().await?.next_batch().await?.is_some())
}
