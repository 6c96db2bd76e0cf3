//! Groups of all kinds: the list, one group with its offsets and members, and the deletions.

use super::owners::Owner;
use super::topics::only;
use crate::calls::{Calls, Long, Named, Nothing};
use crate::failure::{Failure, Outcome};
use crate::history::{self, GroupSample, Lag, Point, Sample, Series};
use crate::session::Session;
use headwater_client::AdminClient;
use headwater_client::acl::Operation;
use headwater_client::admin::{DeleteGroups, GroupMember};
use headwater_http::Resource;
use headwater_operations::groups::{GroupKind, StoredOffsets, lag};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use ts_rs::TS;

/// A page shows at most so many errors of single partitions.
const GAPS_MAX: usize = 3;
/// How long a page waits for a partition that probably has no leader.
const LEADER_WAIT: Duration = Duration::from_secs(2);

#[derive(Serialize, TS)]
struct GroupList {
    groups: Vec<GroupRow>,
    gaps: Vec<String>,
}

#[derive(Serialize, TS)]
struct GroupRow {
    name: String,
    owner: Option<Owner>,
    kind: String,
    state: String,
    members: usize,
    topics: Vec<String>,
    lag: Lag,
    rate: Option<f64>,
}

#[derive(Serialize, TS)]
struct GroupDetails {
    owner: Option<Owner>,
    kind: String,
    state: String,
    assignor: Option<String>,
    coordinator: Option<i32>,
    lag: Lag,
    rate: Option<f64>,
    past_lag: Vec<Point>,
    topics: Vec<GroupTopic>,
    offsets: Vec<GroupOffset>,
    members: Vec<GroupMemberRow>,
    gaps: Vec<String>,
}

#[derive(Serialize, TS)]
struct GroupTopic {
    topic: String,
    partitions: usize,
    lag: Lag,
    /// Records a second.
    written: Option<f64>,
    read: Option<f64>,
}

#[derive(Serialize, TS)]
struct GroupOffset {
    topic: String,
    partition: i32,
    committed: Option<Long>,
    start: Option<Long>,
    end: Option<Long>,
    lag: Lag,
    client_id: Option<String>,
    host: Option<String>,
    deliveries: Option<ShareDeliveries>,
}

#[derive(Serialize, TS)]
struct ShareDeliveries {
    locks: i64,
    window_full: bool,
    redeliveries: Long,
    dropped: Long,
    dead_letters: Long,
    dead_letter_problem: Option<String>,
    oldest_lock: Option<ShareLock>,
}

#[derive(Serialize, TS)]
struct ShareLock {
    offset: Long,
    age_ms: i64,
    delivery_count: i16,
    member: String,
    client_id: Option<String>,
    host: Option<String>,
}

#[derive(Serialize, TS)]
struct GroupMemberRow {
    id: String,
    instance_id: Option<String>,
    client_id: String,
    host: String,
    /// The partitions, by topic.
    assignment: BTreeMap<String, Vec<i32>>,
}

#[derive(Deserialize, TS)]
struct GroupAndTopic {
    group: String,
    topic: String,
}

pub(super) fn add(calls: &mut Calls) {
    calls.read("groups.list", list);
    calls.read("groups.describe", describe);
    calls.change("groups.delete", delete);
    calls.change("groups.delete_offsets", delete_offsets);
}

async fn list(session: Arc<Session>, _: Nothing) -> Outcome<GroupList> {
    let sample = history::latest(&session).await?;
    let row = |(name, group): (&String, &GroupSample)| GroupRow {
        name: name.clone(),
        owner: group.service.map(Owner::of_group),
        kind: group.kind.clone(),
        state: group.state.clone(),
        members: group.members,
        topics: group.topics.keys().cloned().collect(),
        lag: group.lag,
        rate: group.rate(name),
    };
    Ok(GroupList { groups: sample.groups.iter().map(row).collect(), gaps: sample.gaps.clone() })
}

/// The client that looks a group's lag up. The usual one would wait a minute for a partition without a leader.
pub(super) fn admin_for(session: &Session, sample: &Sample, group: &str) -> AdminClient {
    let topics = sample.groups.get(group).into_iter().flat_map(|group| group.topics.keys());
    if topics.filter_map(|name| sample.topics.get(name)).all(|topic| topic.offline == 0) {
        return session.admin.clone();
    }
    let client = session.admin.client();
    let mut config = client.config().clone();
    config.call_timeout = LEADER_WAIT;
    let admin = AdminClient::with_security(config, client.security());
    // The first bootstrap server may be the broker that is down.
    admin.client().update_cluster(|_| Some(client.cluster().as_ref().clone()));
    admin
}

async fn describe(session: Arc<Session>, Named { name }: Named) -> Outcome<GroupDetails> {
    let sample = history::latest(&session).await?;
    let sampled = sample.groups.get(&name);
    let admin = admin_for(&session, &sample, &name);
    let (described, report) = tokio::join!(
        session.admin.describe_groups([name.clone()]),
        lag::describe(&admin, std::slice::from_ref(&name)),
    );
    let mut described = only(described)?;
    let mut report = report?;
    let mut group = report.groups.pop().unwrap_or_default();
    let (permissions, count) = (session.permissions().await?, group.partitions.len());
    let is_shown = |topic: &str| permissions.allows(Operation::Describe, Resource::Topic(topic));
    group.partitions.retain(|it| is_shown(&it.topic));
    described.members.iter_mut().for_each(|it| it.assignment.retain(|key| is_shown(&key.topic)));
    if group.partitions.len() < count {
        // An error may name a hidden topic.
        report.errors.clear();
    }
    let topic = |partitions: &[lag::Partition]| {
        let topic = &partitions.first()?.topic;
        Some(GroupTopic {
            topic: topic.clone(),
            partitions: partitions.len(),
            lag: lag_of(partitions),
            written: sample.topics.get(topic).and_then(|it| it.rate),
            read: sampled.and_then(|it| it.topics.get(topic)?.rate),
        })
    };
    let by_topic = group.partitions.chunk_by(|one, other| one.topic == other.topic);
    Ok(GroupDetails {
        owner: GroupKind::of(&name, &described.protocol_type).map(Owner::of_group),
        kind: history::kind_of(&described.kind, &described.protocol_type),
        state: described.state.to_string(),
        assignor: group.assignor,
        coordinator: group.coordinator,
        lag: lag_of(&group.partitions),
        rate: sampled.and_then(|it| it.rate(&name)),
        past_lag: history::series(&session, Series::GroupLag(&name)),
        topics: by_topic.filter_map(topic).collect(),
        offsets: group.partitions.into_iter().map(offset).collect(),
        members: described.members.into_iter().map(member).collect(),
        gaps: report.errors.iter().take(GAPS_MAX).map(ToString::to_string).collect(),
    })
}

fn lag_of(partitions: &[lag::Partition]) -> Lag {
    Lag::sum(partitions.iter().map(Lag::from))
}

fn offset(partition: lag::Partition) -> GroupOffset {
    GroupOffset {
        lag: Lag::from(&partition),
        topic: partition.topic,
        partition: partition.partition,
        committed: partition.committed.map(Long),
        start: partition.start.map(Long),
        end: partition.end.map(Long),
        client_id: partition.client_id,
        host: partition.host,
        deliveries: partition.deliveries.map(deliveries),
    }
}

fn deliveries(of: lag::Deliveries) -> ShareDeliveries {
    let lock = |lock: lag::Lock| {
        let lag::Lock { offset, age_ms, delivery_count, member, client_id, host, .. } = lock;
        ShareLock { offset: Long(offset), age_ms, delivery_count, member, client_id, host }
    };
    ShareDeliveries {
        locks: of.locks,
        window_full: of.window_full,
        redeliveries: Long(of.redeliveries),
        dropped: Long(of.dropped),
        dead_letters: Long(of.dead_letters),
        dead_letter_problem: of.dead_letter_problem,
        oldest_lock: of.oldest_lock.map(lock),
    }
}

fn member(member: GroupMember) -> GroupMemberRow {
    let GroupMember { id, instance_id, client_id, host, assignment: mut keys, .. } = member;
    let mut assignment = BTreeMap::<_, Vec<_>>::new();
    keys.sort();
    for key in keys {
        assignment.entry(key.topic).or_default().push(key.partition);
    }
    GroupMemberRow { id, instance_id, client_id, host, assignment }
}

async fn delete(session: Arc<Session>, Named { name }: Named) -> Outcome<()> {
    only(session.admin.delete_groups(DeleteGroups { groups: vec![name] }).await)
}

async fn delete_offsets(session: Arc<Session>, input: GroupAndTopic) -> Outcome<()> {
    let GroupAndTopic { group, topic } = input;
    session.need(Operation::Read, Resource::Topic(&topic)).await?;
    let stored = StoredOffsets::read(&session.admin, &group).await?;
    if stored.partitions.keys().all(|key| key.topic != topic) {
        return Err(Failure::missing(format!("Group {group} has no offsets in topic {topic}")));
    }
    let outcomes = stored.delete(&session.admin, |key| key.topic == topic).await?;
    Ok(outcomes.into_values().collect::<Result<(), _>>()?)
}
