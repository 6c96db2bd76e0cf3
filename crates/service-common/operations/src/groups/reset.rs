//! Changes the committed offsets or the start offsets of a group without members.

use super::places::{coverage, logs, places};
use super::selection::{TopicPartitions, existing};
use super::target::Known;
use crate::groups::{Coverage, StoredOffsets};
use crate::report::noted;
use crate::{Error, ItemError};
use headwater_client::AdminClient;
use headwater_client::admin::{AlterGroupOffsets, CommittedOffset, OffsetSpec, PartitionKey};
use headwater_types::ErrorCode;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

pub use super::target::Target;

/// The new offsets of one group.
#[derive(Debug)]
pub struct Plan {
    offsets: BTreeMap<PartitionKey, i64>,
    is_share: bool,
    report: Report,
}

/// The old and new offsets of a group.
#[derive(Clone, Debug, Serialize)]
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
/// group has an offset for. A group that does not exist becomes a consumer group.
///
/// # Errors
/// The cluster does not answer, or there is nothing to reset.
pub async fn plan(
    admin: &AdminClient,
    group: &str,
    topics: &[TopicPartitions],
    target: &Target,
) -> Result<Plan, Error> {
    let stored = StoredOffsets::read(admin, group).await?;
    plan_from(admin, group, stored, topics, target).await
}

/// As [`plan`], but a group that does not exist becomes a share group.
///
/// # Errors
/// As [`plan`], or the group has another type.
pub async fn plan_share(
    admin: &AdminClient,
    group: &str,
    topics: &[TopicPartitions],
    target: &Target,
) -> Result<Plan, Error> {
    let mut stored = StoredOffsets::read(admin, group).await?;
    if stored.exists && !stored.is_share {
        return Err(Error::NotShareGroup(group.to_owned()));
    }
    stored.is_share = true;
    plan_from(admin, group, stored, topics, target).await
}

async fn plan_from(
    admin: &AdminClient,
    group: &str,
    stored: StoredOffsets,
    topics: &[TopicPartitions],
    target: &Target,
) -> Result<Plan, Error> {
    let (group, mut errors) = (group.to_owned(), Vec::new());
    let (is_new, is_share, current) = (!stored.exists, stored.is_share, stored.partitions);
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
            current: current.get(key).copied().flatten(),
            new,
            lag: lag.map(|lag| lag.records),
            lag_is_estimate: lag.is_some_and(|lag| lag.is_estimate),
            error: None,
        }
    };
    let partitions = offsets.iter().map(row).collect();
    let report = Report { group, executed: false, is_new, partitions, errors };
    Ok(Plan { offsets, is_share, report })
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
        let Self { offsets, is_share, mut report } = self;
        if !report.errors.is_empty() || offsets.is_empty() {
            return Ok(report);
        }
        check_inactive(admin, &report.group).await?;
        let mut outcomes = if is_share {
            admin.alter_share_group_offsets(&report.group, offsets).await
        } else {
            let offsets =
                offsets.into_iter().map(|(key, it)| (key, CommittedOffset::new(it))).collect();
            let call = AlterGroupOffsets { group: report.group.clone(), offsets };
            admin.alter_group_offsets(call).await
        };
        for row in &mut report.partitions {
            if let Some(Err(error)) = outcomes.remove(&PartitionKey::new(&row.topic, row.partition))
            {
                row.error = Some(noted(&mut report.errors, error));
            }
        }
        Ok(Report { executed: true, ..report })
    }
}

/// Where the group shall go on in each partition that has such a place.
async fn new_offsets(
    admin: &AdminClient,
    target: &Target,
    partitions: &BTreeSet<PartitionKey>,
    current: &BTreeMap<PartitionKey, Option<i64>>,
    errors: &mut Vec<Error>,
) -> BTreeMap<PartitionKey, i64> {
    let earliest = places(admin, partitions, OffsetSpec::Earliest, errors).await;
    let latest = places(admin, partitions, OffsetSpec::Latest, errors).await;
    let since = match target {
        Target::Since(ms) => places(admin, partitions, OffsetSpec::Timestamp(*ms), errors).await,
        _ => BTreeMap::new(),
    };
    let offset = |places: &BTreeMap<PartitionKey, _>, key: &PartitionKey| {
        places.get(key).and_then(|place: &headwater_client::admin::ListedOffset| place.offset)
    };
    let mut plan = BTreeMap::new();
    for key in partitions {
        let (Some(start), Some(end)) = (offset(&earliest, key), offset(&latest, key)) else {
            errors.push(Error::NoLog(key.clone()));
            continue;
        };
        let current = current.get(key).copied().flatten();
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
