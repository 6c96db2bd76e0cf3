//! Asks the brokers for the age and the size of the records that tables lack. A table that keeps up costs no request.

use super::risk::{Limits, Pending};
use super::{Pace, Risk};
use crate::groups::places::{coverage, logs};
use crate::iceberg::{TableSettings, group_name};
use crate::{Error, layout, tier};
use headwater_client::admin::{
    ConfigEntry, ConfigResource, DescribeConfigs, DescribeLogDirs, ListGroupOffsets, ListOffsets,
    OffsetSpec, PartitionKey,
};
use headwater_client::{AdminClient, AdminError};
use headwater_types::{BrokerId, ErrorCode};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

const POLICY: &str = "cleanup.policy";
const TIME: &str = "retention.ms";
const SIZE: &str = "retention.bytes";
const COMPACTION_LAG: &str = "min.compaction.lag.ms";
const TIERED: &str = "remote.storage.enable";

/// A partition with records that its table lacks.
struct Behind {
    leader: BrokerId,
    log: Range<i64>,
    /// The table's position, within the log.
    next: i64,
    pending: Pending,
}

struct Survey<'a> {
    admin: &'a AdminClient,
    errors: &'a mut Vec<Error>,
    tables: BTreeMap<String, (Limits, Pace)>,
    behind: BTreeMap<PartitionKey, Behind>,
}

/// The tables that retention or compaction may soon overtake, by topic. `errors` gets the reasons for unchecked ones.
pub async fn risks<'a>(
    admin: &AdminClient,
    tables: impl IntoIterator<Item = (&'a String, &'a TableSettings, Pace)>,
    errors: &mut Vec<Error>,
) -> BTreeMap<String, Risk> {
    let slow = tables.into_iter().filter(|it| it.2 > Pace::KeepsUp);
    let slow = BTreeMap::from_iter(slow.map(|it| (it.0.clone(), (it.1.target_lag_ms, it.2))));
    if slow.is_empty() {
        return BTreeMap::new();
    }
    let limits = limits(admin, slow.keys().cloned().collect(), errors).await;
    let tables = limits.into_iter().filter_map(|(topic, limits)| {
        let (target_lag_ms, pace) = *slow.get(&topic)?;
        Some((topic, (Limits { target_lag_ms, ..limits }, pace)))
    });
    let mut survey = Survey { admin, errors, tables: tables.collect(), behind: BTreeMap::new() };
    let overtaken = survey.find_positions().await;
    survey.add_ages().await;
    survey.add_sizes().await;
    let mut pending = BTreeMap::<&str, Vec<Pending>>::new();
    for (key, behind) in &survey.behind {
        pending.entry(&key.topic).or_default().push(behind.pending);
    }
    let judge = |(topic, (limits, pace)): (&String, &(Limits, Pace))| {
        let risk = match pace {
            Pace::Stalled if overtaken.contains(topic) => Risk::Overtaken,
            _ => limits.risk(*pace, pending.get(topic.as_str())?)?,
        };
        Some((topic.clone(), risk))
    };
    survey.tables.iter().filter_map(judge).collect()
}

async fn limits(
    admin: &AdminClient,
    topics: Vec<String>,
    errors: &mut Vec<Error>,
) -> BTreeMap<String, Limits> {
    let names = Vec::from([POLICY, TIME, SIZE, COMPACTION_LAG, TIERED].map(str::to_owned));
    let resources = topics.iter().map(|it| (ConfigResource::topic(it), Some(names.clone())));
    let call = DescribeConfigs { resources: resources.collect(), ..Default::default() };
    let outcomes = admin.describe_configs(call).await.into_iter();
    outcomes.filter_map(|(it, found)| Some((it.name, limits_of(&noted(found, errors)?)))).collect()
}

fn limits_of(entries: &[ConfigEntry]) -> Limits {
    let get = |name: &str| entries.iter().find(|it| it.name == name)?.value.as_deref();
    // A negative limit means that there is none.
    let limit = |policy: &str, name: &str| -> Option<u64> {
        get(name).filter(|_| get(POLICY).is_some_and(|it| it.contains(policy)))?.parse().ok()
    };
    Limits {
        retention_ms: limit("delete", TIME),
        retention_bytes: limit("delete", SIZE),
        compaction_lag_ms: limit("compact", COMPACTION_LAG),
        target_lag_ms: 0,
        is_tiered: get(TIERED) == Some("true"),
    }
}

/// A topic that was deleted meanwhile is no error.
fn noted<T>(outcome: Result<T, AdminError>, errors: &mut Vec<Error>) -> Option<T> {
    let is_gone = |it: &AdminError| it.error_code() == Some(ErrorCode::UnknownTopicOrPartition);
    outcome.map_err(|it| errors.extend((!is_gone(&it)).then(|| it.into()))).ok()
}

impl Survey<'_> {
    /// Fills `behind`, and returns the topics with a log that starts after the table's position.
    async fn find_positions(&mut self) -> BTreeSet<String> {
        let topics = Vec::from_iter(self.tables.keys().cloned());
        let groups = topics.iter().map(|it| group_name(it)).collect();
        let offsets =
            self.admin.list_group_offsets(ListGroupOffsets { groups, require_stable: false }).await;
        let offsets = offsets.into_iter().filter_map(|(group, outcome)| match outcome {
            Err(it) if it.error_code() == Some(ErrorCode::GroupIdNotFound) => {
                Some((group, BTreeMap::new()))
            }
            outcome => Some((group, noted(outcome, self.errors)?)),
        });
        let offsets = BTreeMap::from_iter(offsets);
        let partitions = layout::partitions(self.admin, topics).await;
        let mut partitions = noted(partitions, self.errors).unwrap_or_default();
        partitions.retain(|_, it| it.leader.is_some());
        let logs = logs(self.admin, &partitions.keys().cloned().collect(), self.errors).await;
        let mut overtaken = BTreeSet::new();
        for (key, log) in &logs {
            let leader = partitions.get(key).and_then(|it| it.leader);
            let Some((leader, committed)) = leader.zip(offsets.get(&group_name(&key.topic))) else {
                continue;
            };
            let next =
                committed.get(key).map(|it| it.offset).filter(|it| (0..=log.end).contains(it));
            if next.is_some_and(|it| it < log.start) {
                overtaken.insert(key.topic.clone());
            }
            let (next, pending) = (next.unwrap_or(0).max(log.start), Pending::default());
            self.behind.insert(key.clone(), Behind { leader, log: log.clone(), next, pending });
        }
        // A transaction's marker may be all that the table lacks.
        let positions = self.behind.iter().map(|(key, it)| (key.clone(), it.next)).collect();
        let read = coverage(self.admin, &logs, positions).await;
        self.behind.retain(|key, it| {
            let offsets = it.next..it.log.end;
            !offsets.is_empty() && read.get(key).is_none_or(|it| it.count(offsets).records > 0)
        });
        overtaken
    }

    /// A search by time needs no READ. Like retention, it goes by the newest timestamp up to an offset.
    async fn add_ages(&mut self) {
        let now_ms = headwater_client::environment::wall_time().as_millis();
        let now_ms = u64::try_from(now_ms).unwrap_or(u64::MAX);
        let mut rounds: [BTreeMap<PartitionKey, u64>; 3] = Default::default();
        for key in self.behind.keys() {
            let Some((limits, pace)) = self.tables.get(&key.topic) else { continue };
            for (round, age_ms) in rounds.iter_mut().zip(limits.ages_ms(*pace)) {
                round.extend(age_ms.map(|it| (key.clone(), it)));
            }
        }
        for ages in rounds.into_iter().filter(|it| !it.is_empty()) {
            let time = |age_ms| i64::try_from(now_ms.saturating_sub(age_ms)).unwrap_or(i64::MAX);
            let partitions =
                ages.iter().map(|(key, it)| (key.clone(), OffsetSpec::Timestamp(time(*it))));
            let call = ListOffsets { partitions: partitions.collect(), ..Default::default() };
            for (key, outcome) in self.admin.list_offsets(call).await {
                if let Some(younger) = noted(outcome, self.errors)
                    && let Some(it) = self.behind.get_mut(&key)
                    && younger.offset.is_none_or(|first| first > it.next)
                {
                    it.pending.age_ms = it.pending.age_ms.max(ages.get(&key).copied());
                }
            }
        }
    }

    /// Estimates them from the average size of an offset: in the store for a tiered log, and otherwise on the disk.
    async fn add_sizes(&mut self) {
        let (mut led, mut tiered) = (BTreeMap::<_, Vec<_>>::new(), BTreeSet::new());
        for (key, behind) in &self.behind {
            let Some((limits, _)) = self.tables.get(&key.topic) else { continue };
            if limits.retention_bytes.is_some() {
                led.entry(behind.leader).or_default().push(key.clone());
                tiered.extend(limits.is_tiered.then(|| key.topic.clone()));
            }
        }
        let leaders = Vec::from_iter(led.keys().copied());
        for (leader, replicas) in led {
            let call = DescribeLogDirs { brokers: vec![leader], replicas: Some(replicas) };
            let outcomes = self.admin.describe_log_dirs(call).await.into_values();
            let folders = outcomes.filter_map(|it| noted(it, self.errors)).flatten();
            for (key, replica) in folders.flat_map(|it| it.replicas).filter(|it| !it.1.future) {
                let Some(it) = self.behind.get_mut(&key) else { continue };
                it.estimate(u64::try_from(replica.size_bytes).unwrap_or(0), it.log.end);
            }
        }
        if tiered.is_empty() {
            return;
        }
        let status = tier::Status::gather(self.admin, &leaders, &Vec::from_iter(tiered)).await;
        self.errors.extend(status.errors);
        for stored in status.partitions.iter().filter(|it| it.remote_bytes > 0) {
            let behind = self.behind.get_mut(&PartitionKey::new(&stored.topic, stored.partition));
            if let Some((it, end)) = behind.zip(stored.remote_end) {
                it.estimate(stored.remote_bytes, end);
            }
        }
    }
}

impl Behind {
    /// The log takes `bytes` from its start to `end`.
    fn estimate(&mut self, bytes: u64, end: i64) {
        let length = |from: i64, to: i64| u128::try_from(to.saturating_sub(from)).unwrap_or(0);
        let (pending, measured) = (length(self.next, self.log.end), length(self.log.start, end));
        if let Some(estimate) = (u128::from(bytes) * pending).checked_div(measured) {
            self.pending.bytes = Some(u64::try_from(estimate).unwrap_or(u64::MAX));
        }
    }
}
