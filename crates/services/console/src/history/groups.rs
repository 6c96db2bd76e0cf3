//! The groups of a sample, from the broker that coordinates them.

use super::sample::soon;
use super::topics::TopicSample;
use super::{Lag, Sample};
use crate::failure::{Failure, Outcome};
use headwater_client::admin::{
    GroupOffsets, GroupState, GroupType, ListGroupOffsets, ListGroups, PartitionKey,
};
use headwater_client::protocol::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchResponse,
};
use headwater_client::{
    AdminClient, Advice, Answers, BrokerId, Destination, Operation, Outcomes, Refusal, Subject, acl,
};
use headwater_http::{Permissions, Resource};
use headwater_operations::PROBE_TIMEOUT;
use headwater_operations::groups::GroupKind;
use std::collections::BTreeMap;
use tokio::time::timeout;

/// The first version of `OffsetFetch` that takes many groups. Apache Kafka has it since 3.0.
const BATCH_VERSION: i16 = 8;
/// Consumers commit only every few seconds, so their rate is a mean over about so many.
const SMOOTHING_SECONDS: f64 = 6.0;
/// A mean below this counts as zero.
const RATE_MIN: f64 = 0.05;

pub(crate) struct GroupSample {
    /// See [`kind_of`].
    pub kind: String,
    /// The purpose of the group, if a service owns it.
    pub service: Option<GroupKind>,
    /// Kafka's name of the state.
    pub state: String,
    pub members: usize,
    pub lag: Lag,
    /// The topics in which the group has offsets or assignments.
    pub topics: BTreeMap<String, Reading>,
}

/// One group in one topic.
#[derive(Default)]
pub(crate) struct Reading {
    pub lag: Lag,
    /// Records a second, by the committed offsets.
    pub rate: Option<f64>,
    /// For a share group these are its start offsets.
    committed: BTreeMap<i32, i64>,
    /// The lag that the coordinator of a share group tells.
    unfinished: BTreeMap<i32, i64>,
}

/// `classic`, `consumer`, `streams` or `share`. A classic group of others than consumers has its protocol's name,
/// such as `connect`.
pub(crate) fn kind_of(kind: &GroupType, protocol: &str) -> String {
    match (kind.name(), protocol) {
        ("classic" | "", "consumer" | "") => "classic",
        ("classic" | "", other) | (other, _) => other,
    }
    .to_owned()
}

/// Whether a topic is named like those that a Streams application or a query with this group creates for itself.
pub(crate) fn is_own_topic(group: &str, topic: &str) -> bool {
    let rest = topic.strip_prefix(group).filter(|rest| rest.starts_with('-'));
    rest.is_some_and(|rest| {
        ["-changelog", "-repartition"].iter().any(|end| rest.ends_with(end))
            || ["-subscription-registration", "-subscription-response"]
                .iter()
                .any(|it| rest.contains(it))
    })
}

impl GroupSample {
    /// The records a second that the group `name` reads from its input. Its own topics would count a record again
    /// after each repartition.
    pub fn rate(&self, name: &str) -> Option<f64> {
        let inputs = self.topics.iter().filter(|(topic, _)| !is_own_topic(name, topic));
        inputs.filter_map(|(_, reading)| reading.rate).reduce(|sum, rate| sum + rate)
    }

    /// Without `seconds` the old rates stay.
    pub(super) fn add_rates(
        &mut self,
        old: &GroupSample,
        seconds: Option<f64>,
        topics: &BTreeMap<String, TopicSample>,
    ) {
        for (name, new) in &mut self.topics {
            if let Some(old) = old.topics.get(name) {
                new.rate = seconds.map_or(old.rate, |seconds| {
                    Some(new.rate_since(old, seconds, topics.get(name)))
                });
            }
        }
    }
}

impl Reading {
    fn rate_since(&self, old: &Reading, seconds: f64, topic: Option<&TopicSample>) -> f64 {
        let read = self.committed.iter().filter_map(|(partition, new)| {
            let offsets = *old.committed.get(partition)?..*new;
            Some(topic?.log(*partition)?.tail.coverage.count(offsets).records as f64)
        });
        let now = read.sum::<f64>() / seconds;
        let mean = now + (old.rate.unwrap_or(now) - now) * (-seconds / SMOOTHING_SECONDS).exp();
        if mean < RATE_MIN { 0.0 } else { mean }
    }
}

/// A group whose lag is not measured yet. Its lags only say whether offsets are missing.
pub(super) struct Found(String, GroupSample);

impl Found {
    /// The group with only those topics that the user may describe.
    pub fn permitted(mut self, permissions: &Permissions) -> Option<Found> {
        let allows =
            |resource: Resource<'_>| permissions.allows(acl::Operation::Describe, resource);
        self.1.topics.retain(|topic, _| allows(Resource::Topic(topic)));
        allows(Resource::Group(&self.0)).then_some(self)
    }

    pub fn measured(
        self,
        topics: &BTreeMap<String, TopicSample>,
        base: Option<&Sample>,
    ) -> (String, GroupSample) {
        let Found(name, mut group) = self;
        let old = base.and_then(|base| base.groups.get(&name));
        let is_share = group.kind == GroupType::Share.name();
        for (topic, reading) in &mut group.topics {
            let old = old.and_then(|old| old.topics.get(topic));
            let Some(topic) = topics.get(topic) else { continue };
            let lags = reading.committed.iter().map(|(&partition, &offset)| {
                let log = topic.log(partition)?;
                let offsets = log.offsets()?;
                if is_share {
                    let unfinished = *reading.unfinished.get(&partition)?;
                    let count = log.tail.coverage.share_lag(offset, unfinished, offsets);
                    return Some(Lag { records: Some(count.into()), ..Lag::default() });
                }
                // A commit since the last sample may be newer than the end that this one has seen.
                let is_older =
                    old.is_some_and(|old| old.committed.get(&partition) == Some(&offset));
                let offset = if is_older { offset } else { offset.min(offsets.end) };
                Some(Lag::from(log.tail.coverage.lag(offset, offsets)))
            });
            reading.lag =
                Lag::sum(lags.map(|lag| lag.unwrap_or(Lag::UNKNOWN)).chain([reading.lag]));
        }
        group.lag = Lag::sum(group.topics.values().map(|it| it.lag).chain([group.lag]));
        (name, group)
    }
}

pub(super) async fn ask(admin: &AdminClient, broker: BrokerId) -> Outcome<Vec<Found>> {
    let list = async {
        let call = ListGroups { brokers: vec![broker], ..Default::default() };
        admin.run(call).await.into_values().next().transpose()
    };
    let listed = soon(list).await?.unwrap_or_default();
    let names = |is_share: bool| -> Vec<String> {
        let chosen = listed.iter().filter(|it| (it.kind == GroupType::Share) == is_share);
        chosen.map(|it| it.group.clone()).collect()
    };
    let (all, shares) = (names(false), names(true));
    let active = listed.iter().filter(|it| it.state != GroupState::Empty);
    let active: Vec<_> = active.map(|it| it.group.clone()).collect();
    let details = async {
        let offsets = committed(admin, broker, all).await?;
        Ok::<_, Failure>((offsets, admin.describe_groups(active).await))
    };
    let (mut offsets, mut described) = soon(details).await?;
    // The coordinator waits for the partitions' leaders. If one hangs, only the lag of share groups is unknown.
    let shares = timeout(PROBE_TIMEOUT, admin.list_share_group_offsets(shares));
    let mut shares = shares.await.unwrap_or_default();

    let found = listed.into_iter().map(|listing| {
        let described = described.remove(&listing.group).and_then(Result::ok);
        let (state, members) =
            described.map_or((listing.state, Vec::new()), |it| (it.state, it.members));
        let mut topics = BTreeMap::<String, Reading>::new();
        for key in members.iter().flat_map(|member| &member.assignment) {
            topics.entry(key.topic.clone()).or_default();
        }
        let offsets = offsets.remove(&listing.group).and_then(Result::ok);
        let starts = shares.remove(&listing.group).and_then(Result::ok);
        let lag = Lag { is_partial: offsets.is_none() && starts.is_none(), ..Lag::default() };
        for (PartitionKey { topic, partition }, place) in offsets.unwrap_or_default() {
            topics.entry(topic).or_default().committed.insert(partition, place.offset);
        }
        for (PartitionKey { topic, partition }, outcome) in starts.unwrap_or_default() {
            let reading = topics.entry(topic).or_default();
            reading.lag.is_partial |= outcome.is_err();
            let offset = outcome.unwrap_or_default();
            reading.committed.extend(offset.start.map(|start| (partition, start)));
            reading.unfinished.extend(offset.lag.map(|lag| (partition, lag)));
        }
        let kind = kind_of(&listing.kind, &listing.protocol_type);
        let service = GroupKind::of(&listing.group, &listing.protocol_type);
        let (state, members) = (state.to_string(), members.len());
        Found(listing.group, GroupSample { kind, service, state, members, lag, topics })
    });
    Ok(found.collect())
}

async fn committed(
    admin: &AdminClient,
    broker: BrokerId,
    groups: Vec<String>,
) -> Outcome<Outcomes<String, GroupOffsets>> {
    let connection = admin.client().connection_to(&Destination::Broker(broker)).await?;
    let call = ListGroupOffsets { groups, require_stable: false };
    Ok(match connection.versions().best::<OffsetFetchRequest>() {
        Ok(BATCH_VERSION..) => admin.run(Batched(broker, call)).await,
        _ => admin.list_group_offsets(call).await,
    })
}

/// [`ListGroupOffsets`] with one request for many groups of one coordinator.
struct Batched(BrokerId, ListGroupOffsets);

impl Operation for Batched {
    type Key = String;
    type Value = GroupOffsets;
    type Request = OffsetFetchRequest;

    fn keys(&self) -> Vec<String> {
        self.1.keys()
    }

    fn subject(&self, key: &String) -> Subject {
        self.1.subject(key)
    }

    fn destination(&self, _: &String) -> Destination {
        Destination::Broker(self.0)
    }

    fn version_max(&self) -> i16 {
        self.1.version_max()
    }

    fn request(&self, keys: &[String], _: i16) -> Result<OffsetFetchRequest, &'static str> {
        let groups = keys.iter().map(|group| OffsetFetchRequestGroup {
            group_id: group.as_str().into(),
            topics: None,
            ..Default::default()
        });
        Ok(OffsetFetchRequest { groups: groups.collect(), ..Default::default() })
    }

    fn answered(&self, _: &[String], response: OffsetFetchResponse, version: i16) -> Answers<Self> {
        let alone = |group| OffsetFetchResponse { groups: vec![group], ..Default::default() };
        response
            .groups
            .into_iter()
            .flat_map(|it| self.1.answered(&[], alone(it), version))
            .collect()
    }

    /// The next sample finds a group that has moved.
    fn advice(&self, _: &Refusal) -> Advice {
        Advice::GiveUp
    }
}
