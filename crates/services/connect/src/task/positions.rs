//! Asks Kafka about the offsets of a sink, and commits them with their marks. `start` makes the decisions.

use super::clients::{admin_error, consumer_error};
use super::feed::Partitions;
use super::inherited::{Inherited, id_in_positions};
use super::mark::{Mark, Scope, reader_name};
use super::start::{Facts, Start, Stored};
use super::status::{Status, now_ms};
use futures_util::future::join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use headwater_client::admin::{
    ConfigResource, DescribeConfigs, ListOffsets, MirrorOrigin, OffsetSpec, PartitionKey,
};
use headwater_client::internal::core::metadata_request;
use headwater_client::{
    AdminClient, BrokerId, Client, Cluster, Destination, Disposition, MetadataRequestFor, Partition,
};
use headwater_connector::{ByteString, Error, SinkPosition, StartReason, Topics, async_trait};
use headwater_consumer::{
    Checkpoint, CommittedOffset, ConsumerHandle, Isolation, OffsetReset, TopicIdentity,
    TopicPartition, Verdict,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::timeout;

/// A task verifies so many partitions at once. Each check fetches one batch.
const VERIFICATIONS_AT_ONCE: usize = 8;

/// A task remembers its last commit for so many partitions.
const REMEMBERED_MAX: usize = 10_000;

/// A replica has so long to name its partition's leader epoch.
const EPOCH_TIME_MAX: Duration = Duration::from_secs(2);

/// The first version of Metadata that has leader epochs.
const EPOCH_VERSION: i16 = 7;

const GROUP_RETENTION: &str = "offsets.retention.minutes";

pub(super) type Marks = BTreeMap<TopicPartition, Mark>;
type Named = headwater_connector::TopicPartition;

pub(super) fn named(partition: &TopicPartition) -> Named {
    (ByteString::from(&*partition.topic), partition.partition)
}

pub(super) fn unnamed((topic, index): &Named) -> TopicPartition {
    TopicPartition::new(&**topic, *index)
}

/// The value of `SinkContext::reader`.
pub(super) fn reader(admin: &AdminClient, group: &str, inherited: Option<&Inherited>) -> String {
    let cluster = admin.client().cluster();
    reader_name(id_in_positions(inherited, cluster.cluster_id().unwrap_or_default()), group)
}

pub(super) async fn refresh(client: &Client, wanted: MetadataRequestFor) -> Result<(), Error> {
    client.refresh(&wanted).await.map_err(|error| admin_error(&error.into()))
}

async fn list(
    admin: &AdminClient,
    partitions: &Partitions,
    spec: OffsetSpec,
    isolation: Isolation,
) -> Result<BTreeMap<TopicPartition, i64>, Error> {
    let keys = partitions.iter().map(|it| (PartitionKey::new(&*it.topic, it.partition), spec));
    let read_committed = isolation == Isolation::ReadCommitted;
    let call = ListOffsets { partitions: keys.collect(), read_committed, ..Default::default() };
    let mut offsets = BTreeMap::new();
    for (key, listed) in admin.list_offsets(call).await {
        let offset = listed.map_err(|error| admin_error(&error))?.offset;
        offsets.extend(offset.map(|offset| ((&key).into(), offset)));
    }
    Ok(offsets)
}

/// Whether a replica knows a later leader than `known` names. A new leader is one of the replicas, and knows its epoch.
pub(super) async fn has_newer_leader(client: &Client, topic: &str, known: &Partition) -> bool {
    let replicas = known.replicas.iter().filter(|it| !known.offline.contains(it));
    let asking = Vec::from_iter(replicas.map(|it| leader_epoch(client, *it, topic, known.index)));
    join_all(asking).await.into_iter().flatten().any(|epoch| epoch > known.leader_epoch.0)
}

async fn leader_epoch(client: &Client, broker: BrokerId, topic: &str, index: i32) -> Option<i32> {
    let request = metadata_request(&MetadataRequestFor::Topics(vec![topic.into()]), EPOCH_VERSION);
    let broker = Destination::Broker(broker);
    let answer = timeout(EPOCH_TIME_MAX, client.call(&broker, &request)).await.ok()?.ok()?;
    let partition = answer.topics.first()?.partitions.iter().find(|it| it.partition_index == index);
    partition.map(|it| it.leader_epoch)
}

/// The last record that the sink had read at this position.
pub(super) fn last_record(position: &SinkPosition) -> Option<Checkpoint> {
    Mark::decode(position.checkpoint.as_ref()?, position.next)?.record
}

/// Answers a sink's questions about the cluster that its consumer reads.
#[derive(Debug)]
pub(super) struct ClusterTopics(pub AdminClient);

#[async_trait]
impl Topics for ClusterTopics {
    async fn id(&self, topic: &str) -> Result<Option<String>, Error> {
        match self.0.describe_topics([topic.to_owned()]).await.into_values().next() {
            Some(Ok(topic)) => Ok((!topic.id.is_zero()).then(|| topic.id.to_string())),
            // The task has just been given this topic, so the brokers do not agree yet.
            Some(Err(error)) => Err(Error::transient(admin_error(&error))),
            None => Ok(None),
        }
    }

    fn cluster_id(&self) -> Option<String> {
        self.0.client().cluster().cluster_id().map(str::to_owned)
    }

    async fn partitions(&self, topic: &str) -> Result<Option<usize>, Error> {
        let found = self.0.describe_topics([topic.to_owned()]).await.into_values().next();
        let found = found.transpose().map_err(|error| Error::transient(admin_error(&error)))?;
        Ok(found.map(|it| it.partitions.len()))
    }

    async fn ends(&self, partitions: &[Named]) -> Result<BTreeMap<Named, i64>, Error> {
        let partitions = partitions.iter().map(unnamed).collect();
        let ends = list(&self.0, &partitions, OffsetSpec::Latest, Isolation::ReadUncommitted);
        Ok(ends.await?.iter().map(|(partition, end)| (named(partition), *end)).collect())
    }

    async fn has_diverged(&self, at: &Named, position: &SinkPosition) -> Result<bool, Error> {
        let Some(record) = last_record(position) else { return Ok(false) };
        let verdict =
            record.verify(self.0.client(), &unnamed(at), Isolation::ReadUncommitted).await;
        Ok(!matches!(verdict.map_err(|it| consumer_error(&it))?, Verdict::Valid | Verdict::Unknown))
    }

    async fn divergence(&self, at: &Named, position: &SinkPosition) -> Result<Option<i64>, Error> {
        let Some(record) = last_record(position) else { return Ok(None) };
        let found = record.divergence_before(self.0.client(), &unnamed(at), position.next).await;
        let found = found.map_err(|it| consumer_error(&it))?;
        Ok(found.filter(|it| it.is_certain).map(|it| it.offset.min(position.next)))
    }
}

/// The facts about a partition's past that only the running task has. They outlive a restart of the sink.
#[derive(Clone, Default)]
pub(super) struct Memory {
    pub committed: Marks,
    pub truncated: BTreeMap<TopicPartition, i64>,
}

impl Memory {
    pub fn remember(&mut self, marks: Marks) {
        self.committed.extend(marks);
        while self.committed.len() > REMEMBERED_MAX {
            self.committed.pop_first();
        }
    }
}

/// A partition that has started.
pub(super) struct Started {
    pub start: Start,
    pub identity: TopicIdentity,
    pub log: std::ops::Range<i64>,
    /// The record before the start, if the log has confirmed it. The consumer then validates its leader epoch.
    pub after: Option<Checkpoint>,
    /// The sink begins at the start of a log that has lost records, and has not read those.
    pub lacks_start: bool,
    /// The time of the last commit, if the sink continues after a record that it has read.
    pub read_ms: Option<u64>,
}

/// The cluster and the group of a sink task.
#[derive(Clone)]
pub(super) struct Positions {
    pub admin: AdminClient,
    pub consumer: ConsumerHandle,
    pub group: String,
    pub reset: OffsetReset,
    pub isolation: Isolation,
    pub inherited: Option<Inherited>,
    /// The id of the topic whose settings have created the connector. A new topic of that name may want no table.
    pub only_topic: Option<String>,
}

impl Positions {
    /// By the consumer's latest metadata, which its fetches also use.
    pub fn scope(&self, topic: &str) -> Option<(Scope, TopicIdentity)> {
        let cluster = self.admin.client().cluster();
        let (cluster_id, id) = (cluster.cluster_id().unwrap_or_default(), cluster.topic(topic)?.id);
        let scope =
            Scope::new(id_in_positions(self.inherited.as_ref(), cluster_id), &self.group, id);
        Some((scope, TopicIdentity::new(cluster_id, id)))
    }

    pub fn reader(&self) -> String {
        reader(&self.admin, &self.group, self.inherited.as_ref())
    }

    /// Leaves out the partitions without a leader, because they would hold the others up.
    pub async fn available(&self, mut partitions: Partitions) -> Result<Partitions, Error> {
        let topics: BTreeSet<_> = partitions.iter().map(|it| it.topic.to_string()).collect();
        let client = self.admin.client();
        refresh(client, MetadataRequestFor::Topics(topics.into_iter().collect())).await?;
        let cluster = client.cluster();
        partitions.retain(|it| cluster.leader(&it.topic, it.partition).is_some());
        Ok(partitions)
    }

    /// Decides where the partitions start, and records that in the group.
    pub async fn start(
        &self,
        partitions: &Partitions,
        own: &BTreeMap<Named, SinkPosition>,
        memory: &Memory,
    ) -> Result<BTreeMap<TopicPartition, Started>, Error> {
        let groups = self.committed(partitions.iter().cloned()).await?;
        let cluster = self.admin.client().cluster();
        // The ends come after the stored offsets, so a valid offset never lies beyond them.
        let ask = |spec| list(&self.admin, partitions, spec, Isolation::ReadUncommitted);
        let (firsts, ends) = tokio::try_join!(ask(OffsetSpec::Earliest), ask(OffsetSpec::Latest))?;
        let defaults = self.defaults(partitions, &firsts).await?;
        let lacks_group =
            |it: &TopicPartition| own.contains_key(&named(it)) && !groups.contains_key(it);
        let retention_ms = match partitions.iter().any(lacks_group) {
            true => self.retention_ms().await,
            false => None,
        };
        let origins = self.origins(partitions).await?;
        let mut deciding = Vec::new();
        for partition in partitions {
            let origin = origins.get(&*partition.topic);
            let known =
                self.scope(&partition.topic).zip(firsts.get(partition).zip(ends.get(partition)));
            let ((scope, identity), (first, end)) = known
                .ok_or_else(|| Error::transient(format_args!("{partition} is not available")))?;
            if self.only_topic.as_ref().is_some_and(|id| *id != scope.topic.to_string()) {
                let reason = "belongs to a new topic, whose settings the worker has not read yet";
                return Err(Error::transient(format_args!("{partition} {reason}")));
            }
            let facts = Facts {
                scope,
                log: *first..*end,
                default: defaults.get(partition).copied(),
                own: own
                    .get(&named(partition))
                    .filter(|it| it.next >= 0)
                    .map(|it| of_sink(it, scope, origin)),
                is_empty: own.get(&named(partition)) == Some(&SinkPosition::missing()),
                stores_gaps: self.only_topic.is_some(),
                group: groups.get(partition).map(|it| of_group(it, scope, origin)),
                earlier: memory.committed.get(partition).map(|it| Stored::new(it.next, Some(*it))),
                truncated: memory.truncated.get(partition).copied(),
                retention_ms,
                now_ms: now_ms(),
            };
            deciding.push(self.decide(partition, facts, identity, &cluster));
        }
        let started = stream::iter(deciding).buffer_unordered(VERIFICATIONS_AT_ONCE);
        let started: BTreeMap<_, Started> = started.try_collect().await?;
        let marks = started.iter().map(|(partition, it)| (partition.clone(), it.start.mark));
        self.commit(&marks.collect()).await?;
        Ok(started)
    }

    /// The topics that a mirror or a restore has brought from another cluster.
    async fn origins(
        &self,
        partitions: &Partitions,
    ) -> Result<BTreeMap<String, MirrorOrigin>, Error> {
        let topics: BTreeSet<_> = partitions.iter().map(|it| it.topic.to_string()).collect();
        match self.admin.mirror_origins(&Vec::from_iter(topics)).await {
            Err(error) if error.disposition() == Disposition::Fatal => Ok(BTreeMap::new()),
            origins => origins.map_err(|error| admin_error(&error)),
        }
    }

    /// The group's offsets, where it has some.
    pub async fn committed(
        &self,
        partitions: impl IntoIterator<Item = TopicPartition>,
    ) -> Result<BTreeMap<TopicPartition, CommittedOffset>, Error> {
        let found = self.consumer.committed(partitions).await.map_err(|it| consumer_error(&it))?;
        Ok(found.into_iter().filter_map(|(partition, offset)| Some((partition, offset?))).collect())
    }

    pub async fn commit(&self, marks: &Marks) -> Result<(), Error> {
        if marks.is_empty() {
            return Ok(());
        }
        let offsets = marks.iter().map(|(partition, mark)| {
            let metadata = Inherited::metadata(self.inherited.as_ref(), mark);
            (partition.clone(), CommittedOffset { offset: mark.next, leader_epoch: -1, metadata })
        });
        let committing = self.consumer.commit_offsets(offsets);
        committing.await.map_err(|error| consumer_error(&error))
    }

    /// `cluster` is the metadata from before the task asked for the log's end.
    async fn decide(
        &self,
        partition: &TopicPartition,
        mut facts: Facts,
        identity: TopicIdentity,
        cluster: &Cluster,
    ) -> Result<(TopicPartition, Started), Error> {
        let mut verdicts: Vec<(Checkpoint, Verdict)> = Vec::new();
        for stored in [&mut facts.own, &mut facts.group, &mut facts.earlier].into_iter().flatten() {
            let mark = stored.mark.filter(|it| it.scope.change(facts.scope).is_none());
            let Some(record) = mark.and_then(|it| it.record) else { continue };
            let verdict = match verdicts.iter().find(|it| it.0 == record) {
                Some((_, verdict)) => *verdict,
                None => self.verify(partition, &record).await?,
            };
            verdicts.push((record, verdict));
            stored.has_diverged = verdict == Verdict::Diverged;
            if stored.has_diverged || stored.is_inherited {
                let found = record.divergence_before(self.admin.client(), partition, stored.next);
                stored.divergence =
                    found.await.map_err(|error| consumer_error(&error))?.map(|it| it.offset);
                stored.has_diverged |= stored.divergence.is_some();
            }
        }
        // A deposed leader lacks the newest records, which looks like a restore.
        let (client, topic) = (self.admin.client(), &*partition.topic);
        let known = cluster.topic(topic).and_then(|it| it.partitions.get(&partition.partition));
        if let Some(known) = known.filter(|_| facts.lacks_records())
            && has_newer_leader(client, topic, known).await
        {
            return Err(Error::transient(format_args!("{partition} has a new leader")));
        }
        let start = facts.decide().ok_or_else(|| {
            Error::fatal(format_args!(
                "{partition} has no offset within its log, and auto.offset.reset is none: stop the connector and set \
                 the offset, or change consumer.override.auto.offset.reset"
            ))
        })?;
        let after = start.mark.record.filter(|record| {
            record.next_offset() == start.mark.next && verdicts.contains(&(*record, Verdict::Valid))
        });
        let is_new = facts.own.or(facts.group).is_none() || start.reason == StartReason::Reset;
        let is_at_start = facts.log.start > 0 && start.mark.next == facts.log.start;
        let lacks_start = (is_new && is_at_start) || !start.expired.is_empty();
        let times = [facts.own, facts.group].into_iter().filter_map(|it| Some(it?.mark?.time_ms));
        let read_ms = times.max().filter(|_| start.mark.record.is_some());
        Ok((
            partition.clone(),
            Started { start, identity, log: facts.log, after, lacks_start, read_ms },
        ))
    }

    async fn verify(&self, at: &TopicPartition, record: &Checkpoint) -> Result<Verdict, Error> {
        // The sink may have read an aborted record under another `isolation.level`.
        let verdict = record.verify(self.admin.client(), at, Isolation::ReadUncommitted).await;
        match verdict.map_err(|error| consumer_error(&error))? {
            verdict @ (Verdict::Valid | Verdict::Unknown | Verdict::Diverged) => Ok(verdict),
            // The mirror has not copied this topic, but the sink keeps one cluster id for all.
            Verdict::OtherCluster if self.inherited.is_some() => Ok(Verdict::Unknown),
            other => Err(Error::transient(format_args!("{at}: {other}"))),
        }
    }

    /// The offsets that `auto.offset.reset` names.
    async fn defaults(
        &self,
        partitions: &Partitions,
        firsts: &BTreeMap<TopicPartition, i64>,
    ) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        let ask = |spec| list(&self.admin, partitions, spec, self.isolation);
        Ok(match self.reset {
            OffsetReset::None => BTreeMap::new(),
            OffsetReset::Earliest => firsts.clone(),
            OffsetReset::Latest => ask(OffsetSpec::Latest).await?,
            OffsetReset::ByDuration(age) => {
                let since_ms = u128::from(now_ms()).saturating_sub(age.as_millis());
                let mut offsets = ask(OffsetSpec::Latest).await?;
                offsets.extend(ask(OffsetSpec::Timestamp(since_ms.try_into().unwrap_or(0))).await?);
                offsets
            }
        })
    }

    /// Gives `None` if the user may not read the brokers' configs.
    async fn retention_ms(&self) -> Option<u64> {
        let broker = self.admin.client().cluster().coordinator(&self.group)?;
        let resources = [(ConfigResource::broker(broker), Some(vec![GROUP_RETENTION.to_owned()]))];
        let call = DescribeConfigs { resources: resources.into(), ..Default::default() };
        let entries = self.admin.describe_configs(call).await.into_values().next()?.ok()?;
        let minutes = entries.into_iter().find(|it| it.name == GROUP_RETENTION)?.value?;
        minutes.parse::<u64>().ok()?.checked_mul(60_000)
    }
}

/// Whether the mark's record was written before the topic became writable in this cluster.
fn is_inherited(mark: Option<Mark>, origin: Option<&MirrorOrigin>) -> bool {
    let epoch = mark.and_then(|it| it.record?.leader_epoch());
    epoch.zip(origin).is_some_and(|(epoch, origin)| origin.is_inherited(epoch))
}

fn of_sink(position: &SinkPosition, scope: Scope, origin: Option<&MirrorOrigin>) -> Stored {
    let mark = position.checkpoint.as_ref().and_then(|it| Mark::decode(it, position.next));
    let id = position.topic_id.as_ref().filter(|_| mark.is_none() && !scope.topic.is_zero());
    let is_of_other_topic = id.is_some_and(|id| *id != scope.topic.to_string());
    // A checkpoint of an earlier release has no epoch, so it may be older than a restore.
    let has_epoch = mark.and_then(|it| it.record?.leader_epoch()).is_some();
    let is_inherited =
        is_inherited(mark, origin) || (!has_epoch && origin.is_some_and(MirrorOrigin::is_restored));
    Stored { is_of_other_topic, is_inherited, ..Stored::new(position.next, mark) }
}

/// A tool that copies offsets to another group or cluster may copy their marks too. Those do not count.
///
/// A mirror lowers an offset to the end that it has at that moment, and may copy more records afterwards. That is no
/// reset, so the mark's own offset counts.
fn of_group(committed: &CommittedOffset, scope: Scope, origin: Option<&MirrorOrigin>) -> Stored {
    let is_own = |it: &Mark| (it.scope.cluster, it.scope.group) == (scope.cluster, scope.group);
    let mark = Mark::parse(&committed.metadata).filter(is_own);
    let is_inherited = is_inherited(mark, origin);
    match mark
        .filter(|it| it.next == committed.offset || (is_inherited && it.next > committed.offset))
    {
        Some(mark) => Stored { is_inherited, ..Stored::new(mark.next, Some(mark)) },
        None => Stored::new(committed.offset, None),
    }
}

/// Tells a person of each start that may surprise.
pub(super) fn report(status: &Status, partition: &TopicPartition, start: &Start) {
    let Start { mark: Mark { next, .. }, expired, .. } = start;
    let cause = match start.reason {
        StartReason::Continued => None,
        StartReason::Recreated => Some("the topic was deleted and created again"),
        StartReason::OtherCluster => Some("its stored offset belongs to another cluster"),
        StartReason::Restored if start.is_exact => Some(
            "the log has lost the records that the sink had read from there on; the target keeps their rows",
        ),
        StartReason::Restored => {
            Some("the log was restored or has lost records; some records may be written twice")
        }
        _ => Some("its consumer group was reset or replaced"),
    };
    if let Some(cause) = cause {
        status.warn(format!("{partition}: the sink continues at offset {next}, because {cause}"));
    }
    if start.reason == StartReason::Restored {
        status.rewinds.fetch_add(1, Relaxed);
    }
    if !expired.is_empty() {
        status.expired.fetch_add(expired.end.abs_diff(expired.start), Relaxed);
        status.warn(format!(
            "{partition}: the offsets from {} to {} were removed before the sink read them; raise the topic's retention",
            expired.start,
            expired.end - 1
        ));
    }
    if start.is_incomplete {
        status.warn(format!(
            "{partition}: the target is new or was emptied, and will lack the records before offset {next}"
        ));
    }
    if start.overrides_group {
        status.warn(format!(
            "{partition}: the sink continues at its own offset {next}, which its consumer group does not have; to read \
             records again, stop the connector and use `headwater connector offsets`"
        ));
    }
}
