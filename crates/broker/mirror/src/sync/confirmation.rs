//! Finds out which copies may take the source's group offsets.
//!
//! In a diverged copy those offsets refer to other records, so after a forced stop a group would skip records that it
//! has never read. A copy can diverge before it is marked as failed. Its leader therefore has to confirm it, by a
//! successful fetch after the offsets were read.

use super::Pass;
use super::findings::{Findings, Side};
use super::offsets::check;
use headwater_client::admin::PartitionKey;
use headwater_client::internal::calls::InFlightCalls;
use headwater_client::{AdminClient, AdminError};
use headwater_protocol::extension::mirror::action;
use headwater_protocol::messages::mirror::MirrorRequest;
use headwater_types::{BrokerId, PartitionIndex};
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// How long to wait for the leaders' next fetches. The offsets of a slower partition are left to a later pass.
const WAIT_MAX: Duration = Duration::from_secs(2);
const POLL_EVERY: Duration = Duration::from_millis(100);

/// The high watermark of each confirmed copy.
#[derive(Default)]
pub(super) struct Confirmed(BTreeMap<PartitionKey, i64>);

impl Confirmed {
    /// Whether the copy has the source's records up to `offset`.
    pub fn covers(&self, key: &PartitionKey, offset: i64) -> bool {
        self.0.get(key).is_some_and(|end| offset <= *end)
    }
}

/// Waits for the next fetch of these partitions. Call it after reading the source's offsets.
pub(super) async fn confirm(
    pass: &Pass<'_>,
    keys: impl Iterator<Item = &PartitionKey>,
    findings: &mut Findings,
) -> Confirmed {
    let image = pass.image();
    let leader_of = |key: &PartitionKey| {
        let index = PartitionIndex(key.partition);
        let entry = image.mirror_topic(&key.topic).filter(|entry| entry.is_fetched(index))?;
        image.topic(entry.id)?.partition(index)?.leader
    };
    let mut by_leader: BTreeMap<BrokerId, BTreeSet<PartitionKey>> = BTreeMap::new();
    for (leader, key) in keys.filter_map(|key| Some((leader_of(key)?, key))) {
        by_leader.entry(leader).or_default().insert(key.clone());
    }
    let mut calls: InFlightCalls<Result<Confirmed, AdminError>> = InFlightCalls::default();
    for (leader, keys) in by_leader {
        calls.push(ask(pass.local.clone(), leader, pass.mirror.name.clone(), keys));
    }
    let mut confirmed = Confirmed::default();
    while !calls.is_empty() {
        match poll_fn(|context| calls.poll_next(context)).await {
            Ok(more) => confirmed.0.extend(more.0),
            Err(error) => check(Side::Local, "describe the mirror", Some(error), findings),
        }
    }
    confirmed
}

async fn ask(
    local: AdminClient,
    leader: BrokerId,
    mirror: String,
    mut waiting: BTreeSet<PartitionKey>,
) -> Result<Confirmed, AdminError> {
    let topics: BTreeSet<&str> = waiting.iter().map(|key| key.topic.as_str()).collect();
    let topics = topics.into_iter().map(Into::into).collect();
    let request = MirrorRequest {
        action: action::DESCRIBE,
        name: mirror.into(),
        topics,
        ..Default::default()
    };
    let (began, mut confirmed) = (Instant::now(), Confirmed::default());
    while !waiting.is_empty() && began.elapsed() < WAIT_MAX {
        sleep(POLL_EVERY).await;
        let recent_ms = 0..i64::try_from(began.elapsed().as_millis()).unwrap_or(0);
        let call = local.mirror(Some(leader), request.clone());
        let Ok(response) = timeout_at(began + 2 * WAIT_MAX, call).await else { break };
        for topic in response?.mirrors.iter().flat_map(|mirror| &mirror.topics) {
            for one in topic.partitions.iter().filter(|one| recent_ms.contains(&one.contact_age_ms))
            {
                let key = waiting.take(&PartitionKey::new(&*topic.name, one.partition_index));
                confirmed.0.extend(key.map(|key| (key, one.high_watermark)));
            }
        }
    }
    Ok(confirmed)
}
