//! Changes the committed offsets of a group without members.

use super::places::{coverage, logs, places};
use super::selection::{TopicPartitions, existing};
use super::target::Known;
use crate::internal::Coverage;
use crate::report::noted;
use crate::{Error, ItemError};
use headwater_client::AdminClient;
use headwater_client::core::admin::{
    AlterGroupOffsets, CommittedOffset, GroupOffsets, GroupState, ListGroupOffsets, OffsetSpec,
    PartitionKey,
};
use headwater_types::ErrorCode;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

pub use super::target::Target;

/// The new offsets of one group.
#[derive(Debug)]
pub struct Plan {
    offsets: BTreeMap<PartitionKey, i64>,
    report: Report,
}

/// The old and new offsets of a group.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Report {
    /// The group's id.
    pub group: String,
    /// Whether the plan was carried out.
    pub executed: bool,
    /// Whether the reset creates the group.
    #[serde(skip)]
    pub is_new: bool,
    /// The partitions, in order.
    pub partitions: Vec<Row>,
    /// The errors of single items. The rest of the report holds in spite of them.
    #[serde(skip)]
    pub errors: Vec<Error>,
}

/// The offsets in one partition.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Row {
    /// The topic's name.
    pub topic: String,
    /// The partition's number.
    pub partition: i32,
    /// The committed offset before the reset.
    pub current: Option<i64>,
    /// The committed offset after the reset.
    pub new: i64,
    /// Records from there to the end.
    pub lag: Option<i64>,
    /// Whether `lag` counts offsets, as in [`Partition`](super::lag::Partition::lag_is_estimate).
    pub lag_is_estimate: bool,
    /// The reason, if the cluster has refused this item.
    pub error: Option<ItemError>,
}

/// Looks the new offsets up. If `topics` is empty, the plan has the partitions of [`Target::Each`], or else all that the
/// group has an offset for.
///
/// # Errors
/// The cluster does not answer, or there is nothing to reset.
pub async fn plan(
    admin: &AdminClient,
    group: &str,
    topics: &[TopicPartitions],
    target: &Target,
) -> Result<Plan, Error> {
    let (group, mut errors) = (group.to_owned(), Vec::new());
    let current = committed(admin, &group).await?;
    let is_new = current.is_empty() && !exists(admin, &group).await?;
    let partitions = match target {
        _ if !topics.is_empty() => existing(admin, topics, &mut errors).await,
        Target::Each(offsets) => {
            let one =
                |key: &PartitionKey| TopicPartitions::new(&key.topic, Some([key.partition].into()));
            let named: Vec<_> = offsets.keys().map(one).collect();
            existing(admin, &named, &mut errors).await
        }
        _ if is_new => return Err(Error::NoSuchGroup(group)),
        _ if current.is_empty() => return Err(Error::NoOffsets(group)),
        _ => current.keys().cloned().collect(),
    };
    let offsets = new_offsets(admin, target, &partitions, &current, &mut errors).await;
    let logs = logs(admin, &partitions, &mut errors).await;
    let read = coverage(admin, &logs, offsets.clone().into_iter().collect()).await;
    let unread = Coverage::default();
    let row = |(key, &new): (&PartitionKey, &i64)| {
        let lag = logs.get(key).map(|log| read.get(key).unwrap_or(&unread).count(new..log.end));
        Row {
            topic: key.topic.clone(),
            partition: key.partition,
            current: current.get(key).map(|place| place.offset),
            new,
            lag: lag.map(|lag| lag.records),
            lag_is_estimate: lag.is_some_and(|lag| lag.is_estimate),
            error: None,
        }
    };
    let partitions = offsets.iter().map(row).collect();
    Ok(Plan { offsets, report: Report { group, executed: false, is_new, partitions, errors } })
}

impl Plan {
    /// The changes that the plan would make.
    pub fn report(&self) -> &Report {
        &self.report
    }

    /// The new offsets, as [`Target::Each`] takes them.
    pub fn offsets(&self) -> &BTreeMap<PartitionKey, i64> {
        &self.offsets
    }

    /// Commits the offsets. A plan with errors commits none, and its report says so.
    ///
    /// # Errors
    /// The cluster does not answer, or the group has members.
    pub async fn execute(self, admin: &AdminClient) -> Result<Report, Error> {
        let Self { offsets, mut report } = self;
        if !report.errors.is_empty() || offsets.is_empty() {
            return Ok(report);
        }
        check_inactive(admin, &report.group).await?;
        let offsets =
            offsets.into_iter().map(|(key, offset)| (key, CommittedOffset::new(offset))).collect();
        let mut outcomes = admin
            .alter_group_offsets(AlterGroupOffsets { group: report.group.clone(), offsets })
            .await;
        for row in &mut report.partitions {
            if let Some(Err(error)) = outcomes.remove(&PartitionKey::new(&row.topic, row.partition))
            {
                row.error = Some(noted(&mut report.errors, error));
            }
        }
        Ok(Report { executed: true, ..report })
    }
}

async fn committed(admin: &AdminClient, group: &str) -> Result<GroupOffsets, Error> {
    let call = ListGroupOffsets { groups: vec![group.to_owned()], require_stable: false };
    let outcome = admin.list_group_offsets(call).await.into_values().next();
    Ok(outcome.transpose()?.unwrap_or_default())
}

/// Whether there is such a group, with members or without.
async fn exists(admin: &AdminClient, group: &str) -> Result<bool, Error> {
    match admin.describe_groups([group.to_owned()]).await.into_values().next() {
        Some(Err(error)) if error.error_code() == Some(ErrorCode::GroupIdNotFound) => Ok(false),
        Some(Err(error)) => Err(error.into()),
        // Brokers before Kafka 4 describe a group that does not exist as one that is dead.
        Some(Ok(group)) => Ok(group.state != GroupState::Dead),
        None => Ok(false),
    }
}

/// Where the group shall go on in each partition that has such a place.
async fn new_offsets(
    admin: &AdminClient,
    target: &Target,
    partitions: &BTreeSet<PartitionKey>,
    current: &GroupOffsets,
    errors: &mut Vec<Error>,
) -> BTreeMap<PartitionKey, i64> {
    let earliest = places(admin, partitions, OffsetSpec::Earliest, errors).await;
    let latest = places(admin, partitions, OffsetSpec::Latest, errors).await;
    let since = match target {
        Target::Since(ms) => places(admin, partitions, OffsetSpec::Timestamp(*ms), errors).await,
        _ => BTreeMap::new(),
    };
    let offset = |places: &BTreeMap<PartitionKey, _>, key: &PartitionKey| {
        places.get(key).and_then(|place: &headwater_client::core::admin::ListedOffset| place.offset)
    };
    let mut plan = BTreeMap::new();
    for key in partitions {
        let (Some(start), Some(end)) = (offset(&earliest, key), offset(&latest, key)) else {
            errors.push(Error::NoLog(key.clone()));
            continue;
        };
        let current = current.get(key).map(|place| place.offset);
        let known = Known { start, end, current, since: offset(&since, key) };
        match target.offset(key, known) {
            Ok(offset) => {
                plan.insert(key.clone(), offset);
            }
            Err(error) => errors.push(error),
        }
    }
    plan
}

/// Members that read would go on where they are and commit that again.
async fn check_inactive(admin: &AdminClient, group: &str) -> Result<(), Error> {
    let described = admin.describe_groups([group.to_owned()]).await.into_values().next();
    match described {
        Some(Ok(group)) if !group.state.is_inactive() => {
            Err(Error::GroupHasMembers { group: group.group, state: group.state })
        }
        Some(Err(error)) if error.error_code() != Some(ErrorCode::GroupIdNotFound) => {
            Err(error.into())
        }
        Some(_) | None => Ok(()),
    }
}
