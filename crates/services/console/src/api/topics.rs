//! Topics: the list, one topic with its partitions and consumers, and the changes.

use super::changes::until_shown;
use super::internal_topics;
use super::owners::Owner;
use crate::calls::{Calls, Long, Named, Nothing};
use crate::failure::{Failure, Outcome};
use crate::history::{self, Counted, Lag, Point, Sample, Series, TopicSample};
use crate::session::Session;
use headwater_client::admin::{
    CreatePartitions, CreateTopics, DeleteTopics, MorePartitions, NewTopic, PartitionDescription,
    TopicDescription, TopicKey,
};
use headwater_client::{BrokerId, Outcomes};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use ts_rs::TS;

#[derive(Serialize, TS)]
struct TopicList {
    topics: Vec<TopicRow>,
    /// Whether the rows still lack their numbers. The next call waits for them.
    is_outline: bool,
    gaps: Vec<String>,
}

#[derive(Serialize, TS)]
struct TopicRow {
    name: String,
    is_internal: bool,
    owner: Option<Owner>,
    partitions: usize,
    replicas: usize,
    records: Option<Counted>,
    bytes: Option<i64>,
    rate: Option<f64>,
    under_replicated: usize,
    offline: usize,
}

#[derive(Serialize, TS)]
struct TopicPartitionList {
    partitions: Vec<TopicPartitionRow>,
    rate: Vec<Point>,
    gaps: Vec<String>,
}

#[derive(Serialize, TS)]
struct TopicPartitionRow {
    partition: i32,
    leader: Option<i32>,
    replicas: Vec<i32>,
    in_sync: Vec<i32>,
    start: Option<Long>,
    end: Option<Long>,
    records: Option<Counted>,
    bytes: Option<i64>,
    rate: Option<f64>,
}

/// A group, with its lag and its rate in one topic.
#[derive(Serialize, TS)]
struct TopicReader {
    group: String,
    kind: String,
    state: String,
    members: usize,
    lag: Lag,
    rate: Option<f64>,
}

#[derive(Deserialize, TS)]
struct TopicToCreate {
    name: String,
    /// `None` takes the cluster's default, here and in `replicas`.
    partitions: Option<i32>,
    replicas: Option<i16>,
    settings: BTreeMap<String, String>,
}

#[derive(Deserialize, TS)]
struct TopicGrowth {
    name: String,
    /// The number of partitions afterwards.
    total: i32,
}

pub(super) fn add(calls: &mut Calls) {
    calls.read("topics.list", list);
    calls.read("topics.describe", describe);
    calls.read("topics.partitions", partitions);
    calls.read("topics.readers", readers);
    calls.change("topics.create", create);
    calls.change("topics.grow", grow);
    calls.change("topics.delete", delete);
}

/// The outcome of an admin call about one thing.
pub(super) fn only<K, V>(outcomes: Outcomes<K, V>) -> Outcome<V> {
    let outcome = outcomes.into_values().next();
    Ok(outcome.ok_or_else(|| Failure::unavailable("The broker's answer is empty"))??)
}

fn row(session: &Session, name: &str, topic: &TopicSample) -> TopicRow {
    TopicRow {
        name: name.to_owned(),
        is_internal: topic.internal,
        owner: topic.kind.map(|kind| Owner::of_topic(&session.config, name, kind)),
        partitions: topic.partitions,
        replicas: topic.replicas,
        records: topic.records(),
        bytes: topic.bytes(),
        rate: topic.rate,
        under_replicated: topic.under_replicated,
        offline: topic.offline,
    }
}

async fn list(session: Arc<Session>, _: Nothing) -> Outcome<TopicList> {
    let rows =
        |all: &BTreeMap<String, _>| all.iter().map(|(name, it)| row(&session, name, it)).collect();
    if let Some(topics) = history::outline(&session).await? {
        return Ok(TopicList { topics: rows(&topics), is_outline: true, gaps: Vec::new() });
    }
    let sample = history::latest(&session).await?;
    Ok(TopicList { topics: rows(&sample.topics), is_outline: false, gaps: sample.gaps.clone() })
}

pub(super) async fn described(session: &Session, name: &str) -> Outcome<TopicDescription> {
    only(session.admin.describe_topics([name.to_owned()]).await)
}

/// A sample that has the topic, even if another client has just created it. Otherwise the broker tells why not.
async fn sample_with(session: &Arc<Session>, name: &str) -> Outcome<Arc<Sample>> {
    let sample = history::latest(session).await?;
    if sample.topics.contains_key(name) {
        return Ok(sample);
    }
    described(session, name).await?;
    session.history.invalidate();
    history::latest(session).await
}

async fn describe(session: Arc<Session>, Named { name }: Named) -> Outcome<TopicRow> {
    let sample = sample_with(&session, &name).await?;
    let topic = sample.topics.get(&name).map(|topic| row(&session, &name, topic));
    topic.ok_or_else(|| Failure::missing(format!("Topic {name} does not exist")))
}

async fn partitions(session: Arc<Session>, Named { name }: Named) -> Outcome<TopicPartitionList> {
    let sample = sample_with(&session, &name).await?;
    let (topic, sampled) = (described(&session, &name).await?, sample.topics.get(&name));
    let ids = |brokers: &[BrokerId]| brokers.iter().map(|broker| broker.0).collect();
    let row = |partition: &PartitionDescription| {
        let log = sampled.and_then(|it| it.log(partition.index)).cloned().unwrap_or_default();
        TopicPartitionRow {
            partition: partition.index,
            leader: partition.leader.map(|broker| broker.0),
            replicas: ids(&partition.replicas),
            in_sync: ids(&partition.in_sync),
            start: log.start.map(Long),
            end: log.end.map(Long),
            records: log.records(),
            bytes: log.bytes,
            rate: log.rate,
        }
    };
    Ok(TopicPartitionList {
        partitions: topic.partitions.iter().map(row).collect(),
        rate: history::series(&session, Series::TopicRate(&name)),
        gaps: sample.gaps.clone(),
    })
}

async fn readers(session: Arc<Session>, Named { name }: Named) -> Outcome<Vec<TopicReader>> {
    let sample = history::latest(&session).await?;
    let readers = sample.groups.iter().filter_map(|(id, group)| {
        let reading = group.topics.get(&name)?;
        Some(TopicReader {
            group: id.clone(),
            kind: group.kind.clone(),
            state: group.state.clone(),
            members: group.members,
            lag: reading.lag,
            rate: reading.rate,
        })
    });
    Ok(readers.collect())
}

async fn create(session: Arc<Session>, input: TopicToCreate) -> Outcome<()> {
    let TopicToCreate { name, partitions, replicas: replication_factor, settings: configs } = input;
    let topic = NewTopic { partitions, replication_factor, configs, ..Default::default() };
    let call = CreateTopics { topics: [(name.clone(), topic)].into(), ..Default::default() };
    only(session.admin.create_topics(call).await)?;
    settle(&session, &name, |partitions| partitions > 0).await;
    Ok(())
}

async fn grow(session: Arc<Session>, TopicGrowth { name, total }: TopicGrowth) -> Outcome<()> {
    internal_topics::refuse(&session, &name, "headwater topic alter").await?;
    let topics = [(name.clone(), MorePartitions { total, assignment: None })].into();
    only(session.admin.create_partitions(CreatePartitions { topics, ..Default::default() }).await)?;
    settle(&session, &name, |partitions| partitions >= usize::try_from(total).unwrap_or(0)).await;
    Ok(())
}

async fn delete(session: Arc<Session>, Named { name }: Named) -> Outcome<()> {
    internal_topics::refuse(&session, &name, "headwater topic delete --force").await?;
    let call = DeleteTopics { topics: vec![TopicKey::Name(name.clone())], ..Default::default() };
    only(session.admin.delete_topics(call).await)?;
    settle(&session, &name, |partitions| partitions == 0).await;
    Ok(())
}

/// Waits a moment until a broker tells the new number of partitions.
async fn settle(session: &Session, name: &str, is_new: impl Fn(usize) -> bool) {
    until_shown(|| async {
        match described(session, name).await {
            Err(failure) if failure.status == axum::http::StatusCode::NOT_FOUND => Ok(is_new(0)),
            outcome => outcome.map(|topic| is_new(topic.partitions.len())),
        }
    })
    .await;
}
