//! Asks all brokers about their stores, and about the tiered partitions that they lead.

use super::{explained, request, unsigned};
use crate::Error;
use crate::layout::{Layout, PROBE_TIMEOUT, timed_out};
use futures_util::future::join_all;
use headwater_client::{AdminClient, AdminError};
use headwater_protocol::ApiKey;
use headwater_protocol::extension::tier::{action, backup_tag, needs_resume, store_tag};
use headwater_protocol::messages::tier::{TierPartitionStatus, TierResponse};
use headwater_types::BrokerId;
use serde::Serialize;
use std::collections::BTreeMap;

/// The state of tiered storage.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Status {
    /// The brokers that have answered, by id.
    pub brokers: Vec<BrokerStatus>,
    /// The tiered partitions, sorted.
    pub partitions: Vec<PartitionStatus>,
    /// The reason why topics, schemas and offsets are not being saved in the store.
    pub backup_problem: Option<String>,
    /// The errors of the other active brokers.
    #[serde(skip)]
    pub errors: Vec<Error>,
}

/// The store as one broker sees it.
#[derive(Clone, Debug, Default, Serialize)]
pub struct BrokerStatus {
    /// The broker's id.
    pub broker: i32,
    /// `None` if it has no store.
    pub url: Option<String>,
    /// The reason why it cannot use the store.
    pub problem: Option<String>,
    /// The time until a log directory is full at the recent growth. `None` if nothing grows.
    pub seconds_until_full: Option<u64>,
    /// Whether the store is ahead of this cluster, as after the restore of a backup. See [`resume`](super::resume()).
    pub needs_resume: bool,
}

/// One partition, as its leader sees it. An offset is `None` while the leader does not know it.
#[derive(Clone, Debug, Default, Serialize)]
pub struct PartitionStatus {
    /// The topic's name.
    pub topic: String,
    /// The name of the topic's folder in the store.
    pub tier_id: String,
    /// The partition's index.
    pub partition: i32,
    /// `None` if no leader has answered.
    pub leader: Option<i32>,
    /// The first offset for clients.
    pub start: Option<i64>,
    /// The first offset on the leader's disk.
    pub local_start: Option<i64>,
    /// The first offset that is not uploaded.
    pub remote_end: Option<i64>,
    /// The number of segments in the store.
    pub remote_segments: u64,
    /// Their size.
    pub remote_bytes: u64,
    /// The size of the leader's log.
    pub local_bytes: u64,
    /// The size of the closed segments that are not uploaded.
    pub pending_bytes: u64,
    /// The time since the last write to the oldest of them.
    pub pending_age_ms: u64,
    /// The age of the oldest record that is not in the store, also in the active segment. `None` if the store has all
    /// records, or if the leader does not tell.
    pub unsaved_age_ms: Option<u64>,
    /// The number of segments that an unclean election or a failback has taken out of the log.
    pub cut_segments: u64,
    /// The last error of an upload, or an object that a read has found missing or damaged.
    pub problem: Option<String>,
    /// Whether the partition takes no writes, because the store is ahead of it.
    pub needs_resume: bool,
}

/// Describes the store and the tiered partitions. No broker calls the store for it.
///
/// # Errors
/// No broker answers or knows the API, the caller may not describe the cluster, or a topic is not tiered.
pub async fn status(admin: &AdminClient, topics: &[String]) -> Result<Status, Error> {
    let active: Vec<_> = Layout::read_brokers(admin).await?.active().collect();
    let status = Status::gather(admin, &active, topics).await;
    if let Some(error) = status.errors.first().filter(|_| status.brokers.is_empty()) {
        return Err(error.clone());
    }
    match topics.iter().find(|name| status.partitions.iter().all(|one| one.topic != **name)) {
        Some(name) => Err(Error::NotTiered(name.clone())),
        None => Ok(status),
    }
}

impl Status {
    pub(crate) async fn gather(
        admin: &AdminClient,
        brokers: &[BrokerId],
        topics: &[String],
    ) -> Self {
        let mut asked = Vec::new();
        for &broker in brokers {
            asked.push(ask(admin, broker, topics));
        }
        let outcomes = join_all(asked).await;
        Self::merge(brokers.iter().copied().zip(outcomes).collect())
    }

    fn merge(outcomes: Vec<(BrokerId, Result<TierResponse, AdminError>)>) -> Self {
        let (mut status, mut partitions) = (Self::default(), BTreeMap::new());
        for (BrokerId(broker), outcome) in outcomes {
            let response = match outcome {
                Ok(response) => response,
                Err(error) => {
                    status.errors.push(explained(error));
                    continue;
                }
            };
            if let Some(text) = response.unknown_tagged_fields.get(backup_tag::PROBLEM) {
                status.backup_problem = Some(String::from_utf8_lossy(text).into_owned());
            }
            status.brokers.push(BrokerStatus {
                broker,
                url: Some(response.url.to_string()).filter(|url| !url.is_empty()),
                problem: response.store_problem.as_deref().map(str::to_owned),
                seconds_until_full: u64::try_from(response.seconds_until_full).ok(),
                needs_resume: needs_resume(&response.unknown_tagged_fields),
            });
            for topic in &response.topics {
                let led: BTreeMap<_, _> =
                    topic.partitions.iter().map(|it| (it.index, it)).collect();
                for partition in 0..topic.partition_count {
                    let key = (topic.name.clone(), partition);
                    let known = partitions.entry(key).or_insert_with(|| PartitionStatus {
                        topic: topic.name.to_string(),
                        tier_id: topic.tier_id.to_string(),
                        partition,
                        ..PartitionStatus::default()
                    });
                    if let Some(told) = led.get(&partition) {
                        known.fill(broker, told);
                    }
                }
            }
        }
        Self { partitions: partitions.into_values().collect(), ..status }
    }
}

async fn ask(
    admin: &AdminClient,
    broker: BrokerId,
    topics: &[String],
) -> Result<TierResponse, AdminError> {
    let call = admin.tier(broker, request(action::STATUS, topics));
    let outcome = tokio::time::timeout(PROBE_TIMEOUT, call).await;
    outcome.unwrap_or_else(|_| Err(timed_out(ApiKey::Tier)))
}

impl BrokerStatus {
    /// Such as "the disks of broker 1 last about 3 h". `None` if nothing grows.
    pub fn outlook(&self) -> Option<String> {
        let seconds = self.seconds_until_full?;
        let time = match seconds {
            0..120 => format!("{seconds} s"),
            120..7_200 => format!("{} min", seconds / 60),
            7_200..172_800 => format!("{} h", seconds / 3_600),
            _ => format!("{} days", seconds / 86_400),
        };
        Some(format!("the disks of broker {} last about {time}", self.broker))
    }
}

impl PartitionStatus {
    /// If a replaced leader answers too, the one with more uploads counts.
    fn fill(&mut self, broker: i32, told: &TierPartitionStatus) {
        let known = |offset: i64| (offset >= 0).then_some(offset);
        if known(told.remote_end_offset) < self.remote_end {
            return;
        }
        self.leader = Some(broker);
        self.start = known(told.start_offset);
        self.local_start = known(told.local_start_offset);
        self.remote_end = known(told.remote_end_offset);
        self.remote_segments = unsigned(told.remote_segments.into());
        self.remote_bytes = unsigned(told.remote_bytes);
        self.local_bytes = unsigned(told.local_bytes);
        self.pending_bytes = unsigned(told.pending_bytes);
        self.pending_age_ms = unsigned(told.pending_age_ms);
        let age = told.unknown_tagged_fields.get(store_tag::UNSAVED_AGE_MS);
        self.unsaved_age_ms = age.and_then(|text| str::from_utf8(text).ok()?.parse().ok());
        self.cut_segments = unsigned(told.cut_segments.into());
        self.needs_resume = needs_resume(&told.unknown_tagged_fields);
        self.problem = told.problem.as_deref().filter(|text| !text.is_empty()).map(str::to_owned);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_protocol::messages::tier::TierTopicStatus;

    #[test]
    fn each_partition_is_listed_once_also_without_a_leader() {
        let leads = |remote_end_offset| {
            let partitions = vec![TierPartitionStatus { remote_end_offset, ..Default::default() }];
            let name = "t".into();
            let topic =
                TierTopicStatus { name, partition_count: 2, partitions, ..Default::default() };
            Ok(TierResponse { topics: vec![topic], ..Default::default() })
        };
        let outcomes = [leads(9), leads(5), Err(timed_out(ApiKey::Tier))];
        let status = Status::merge((1..).map(BrokerId).zip(outcomes).collect());
        let rows: Vec<_> = status.partitions.iter().map(|it| (it.leader, it.remote_end)).collect();
        assert_eq!(rows, [(Some(1), Some(9)), (None, None)]);
        assert_eq!((status.brokers.len(), status.errors.len()), (2, 1));
    }
}
