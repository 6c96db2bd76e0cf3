//! Polls the group's offsets and the ends of the partitions while a task waits for a watermark, or has open windows.
//!
#![doc = include_str!("../../manual/event-time.md")]

use super::application::Application;
use crate::runtime::metadata::Metadata;
use crate::runtime::watermark::{Committed, Ends, Observation, Snapshot, Stages, Tracker};
use crate::runtime::writers::{Step, WriterInput};
use futures_util::future::{join, join_all, try_join_all};
use headwater_client::admin::{
    GroupOffsets, ListGroupOffsets, ListOffsets, OffsetSpec, PartitionKey,
};
use headwater_client::{AdminClient, AdminError, MetadataRequestFor};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// The pause between two polls. It grows while nothing changes.
const PAUSE_MIN: Duration = Duration::from_millis(40);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// How long a poll waits for a partition's leader, and for a partition to get one.
const LEADER_TIME_MAX: Duration = Duration::from_secs(5);
const ELECTION_TIME_MAX: Duration = Duration::from_millis(200);

const WARNING_INTERVAL_MS: u64 = 30_000;

#[derive(Default)]
pub(super) struct Watermarks {
    pub stages: Stages,
    pub newest: Mutex<Arc<Snapshot>>,
    /// By the index of a source topic: the inputs of the applications that write it.
    pub writers: Mutex<BTreeMap<usize, Vec<WriterInput>>>,
    /// Asks for a poll.
    pub wanted: Notify,
}

pub(super) async fn follow(application: &Application) -> Infallible {
    let Application { watermarks, settings, client, .. } = application;
    let idle_ms = settings.idle_ms_max.unwrap_or(0);
    let mut tracker = Tracker::new(watermarks.stages.clone(), settings.commit_interval_ms, idle_ms);
    let (admin, mut last, mut pause) = (AdminClient::on(client.clone()), None, PAUSE_MIN);
    let mut quiet_until_ms = 0;
    loop {
        watermarks.wanted.notified().await;
        pause = PAUSE_MAX.min(pause * 5 / 4);
        match observe(application, &admin).await {
            Ok(seen) => {
                if last.as_ref() != Some(&seen) {
                    (last, pause) = (Some(seen.clone()), PAUSE_MIN);
                }
                *watermarks.newest.lock() = Arc::new(tracker.observe(client.now_ms(), seen));
                application.links.iter().for_each(|link| link.worker.notify_one());
            }
            Err(error) if client.now_ms() >= quiet_until_ms => {
                quiet_until_ms = client.now_ms() + WARNING_INTERVAL_MS;
                tracing::warn!(application = application.id, %error, "cannot read the watermarks");
            }
            Err(_) => {}
        }
        tokio::time::sleep(pause).await;
    }
}

async fn observe(
    application: &Application,
    admin: &AdminClient,
) -> Result<Observation, AdminError> {
    let (plan, layout) = (&application.plan, application.layout());
    let keys = Vec::from_iter(plan.topics.iter().zip(&plan.readers).map(|(topic, reader)| {
        let count = reader.map_or(0, |_| layout.count(&topic.name));
        Vec::from_iter((0..count).map(|partition| PartitionKey::new(&topic.name, partition)))
    }));
    // An older offset is safe, so there is no need to wait for open transactions.
    let inputs = application.watermarks.writers.lock().clone();
    let groups = inputs.values().flatten().map(|it| &it.group).chain([&application.id]);
    let groups = BTreeSet::from_iter(groups).into_iter().cloned().collect();
    let call = ListGroupOffsets { groups, require_stable: false };
    let (before, groups) = join(ends(admin, &keys), admin.list_group_offsets(call)).await;
    let groups = groups.into_iter().map(|(group, offsets)| Ok((group, offsets?)));
    let mut groups = groups.collect::<Result<BTreeMap<_, _>, AdminError>>()?;
    let offsets = groups.remove(&application.id).unwrap_or_default();
    let mut committed = BTreeMap::new();
    for (topic, keys) in keys.iter().enumerate() {
        for (key, found) in keys.iter().filter_map(|key| offsets.get_key_value(key)) {
            let (offset, Metadata { time, sent_time, .. }) =
                (found.offset, Metadata::decode(&found.metadata));
            committed.insert((topic, key.partition), Committed { offset, time, sent_time });
        }
    }
    let steps = inputs.into_iter().map(async |(topic, inputs)| {
        Ok::<_, AdminError>((topic, steps(admin, inputs, &groups).await?))
    });
    let (after, writers) = join(ends(admin, &keys), try_join_all(steps)).await;
    Ok(Observation { before, committed, after, writers: writers?.into_iter().collect() })
}

/// A topic that does not exist has no partitions to wait for.
async fn steps(
    admin: &AdminClient,
    inputs: Vec<WriterInput>,
    groups: &BTreeMap<String, GroupOffsets>,
) -> Result<Vec<Step>, AdminError> {
    let client = admin.client();
    if inputs.iter().any(|it| client.cluster().topic(&it.topic).is_none()) {
        let topics = inputs.iter().map(|it| it.topic.clone()).collect();
        client.refresh(&MetadataRequestFor::Topics(topics)).await?;
    }
    let cluster = client.cluster();
    let keys = Vec::from_iter(inputs.iter().map(|WriterInput { topic, .. }| {
        let numbers = cluster.topic(topic).into_iter().flat_map(|it| it.partitions.keys());
        Vec::from_iter(numbers.map(|number| PartitionKey::new(topic, *number)))
    }));
    let Ends(ends) = ends(admin, &keys).await;
    let step = |(input, (keys, ends)): (WriterInput, (&Vec<_>, Vec<_>))| {
        let committed = |key| Some(groups.get(&input.group)?.get(key)?.offset);
        let starts = input.starts.iter().copied().chain(std::iter::repeat(0));
        let offsets = keys.iter().zip(starts).zip(ends).map(|((key, start), end)| {
            // A start behind the end belongs to a deleted topic.
            let start = if Some(start) <= end { start } else { 0 };
            (committed(key).unwrap_or(start), end)
        });
        let offsets = offsets.collect();
        Step { input, offsets }
    };
    Ok(inputs.into_iter().zip(keys.iter().zip(ends)).map(step).collect())
}

/// The ends include open transactions, because committed records may lie behind them.
/// Each leader gets its own call, so that one that is down does not hold up the others' answers.
async fn ends(admin: &AdminClient, keys: &[Vec<PartitionKey>]) -> Ends {
    let (cluster, mut calls) = (admin.client().cluster(), BTreeMap::<_, ListOffsets>::new());
    for key in keys.iter().flatten() {
        let leader = cluster.leader(&key.topic, key.partition).map(|it| it.0);
        calls.entry(leader).or_default().partitions.insert(key.clone(), OffsetSpec::Latest);
    }
    let mut answers = Vec::new();
    for (leader, call) in calls {
        let time = leader.map_or(ELECTION_TIME_MAX, |_| LEADER_TIME_MAX);
        answers.push(tokio::time::timeout(time, admin.list_offsets(call)));
    }
    let answers = join_all(answers).await;
    if answers.iter().any(Result::is_err) {
        // A call that is cut short does not look for a new leader.
        let topics = keys.iter().filter_map(|it| Some(it.first()?.topic.clone())).collect();
        drop(
            tokio::time::timeout(
                LEADER_TIME_MAX,
                admin.client().refresh(&MetadataRequestFor::Topics(topics)),
            )
            .await,
        );
    }
    let listed = BTreeMap::from_iter(answers.into_iter().flatten().flatten());
    let end = |key: &PartitionKey| listed.get(key)?.as_ref().ok()?.offset;
    Ends(keys.iter().map(|keys| keys.iter().map(end).collect()).collect())
}
