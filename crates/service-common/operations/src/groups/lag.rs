//! The committed offsets or start offsets of groups, and their distance from the ends of the logs.

use super::places::{coverage, logs};
use crate::groups::{Coverage, Lag};
use crate::report::noted;
use crate::{Error, ItemError};
use headwater_client::AdminClient;
use headwater_client::admin::{
    GroupDescription, GroupMember, GroupOffsets, GroupType, ListGroupOffsets, PartitionKey,
    ShareOffset,
};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

pub use super::deliveries::{Deliveries, Lock};

/// The offsets and the lag of some groups.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    /// The groups, by id.
    pub groups: Vec<Group>,
    /// The errors of single items. The rest of the report holds in spite of them.
    #[serde(skip)]
    pub errors: Vec<Error>,
}

/// One group.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Group {
    /// The group's id.
    pub group: String,
    /// Kafka's name of the group's type.
    #[serde(rename = "type")]
    pub kind: Option<String>,
    /// Kafka's name of the state.
    pub state: Option<String>,
    /// The assignor in use.
    pub assignor: Option<String>,
    /// The broker that coordinates the group.
    pub coordinator: Option<i32>,
    /// The number of members.
    pub members: usize,
    /// Records that the group has not read yet, in the partitions where it has committed something. Null
    /// where it never has: its members then decide where they begin.
    pub lag: Option<i64>,
    /// The number of partitions that `lag` leaves out, because their leader or share coordinator has not answered.
    pub lag_unknown_partitions: usize,
    /// The partitions, in order.
    pub partitions: Vec<Partition>,
    /// The reason, if the cluster has refused this item.
    pub error: Option<ItemError>,
}

/// A partition that the group reads or has read.
#[derive(Clone, Debug, Serialize)]
pub struct Partition {
    /// The topic's name.
    pub topic: String,
    /// The partition's number.
    pub partition: i32,
    /// The next offset to read, or the start offset of a share group. Null where the group has none.
    pub committed: Option<i64>,
    /// The text that was committed with the offset.
    pub metadata: Option<String>,
    /// The offset behind the last record.
    pub end: Option<i64>,
    /// The log's first offset.
    pub start: Option<i64>,
    /// The records that the group can still read. It is 0 if the committed offset lies beyond the end.
    pub lag: Option<i64>,
    /// Whether `lag` counts offsets, so that it may include transaction markers, and aborted or compacted records.
    /// It is exact if it is small and the client may read the topic.
    pub lag_is_estimate: bool,
    /// Whether `lag` is null because the leader or the share coordinator has not answered.
    #[serde(skip)]
    pub lag_is_unknown: bool,
    /// Whether the committed offset lies before the start or beyond the end. `auto.offset.reset` then decides where
    /// the group continues.
    pub out_of_range: bool,
    /// The member that owns the partition. In a share group none does.
    pub member: Option<String>,
    /// That member's `client.id`.
    pub client_id: Option<String>,
    /// That member's host.
    pub host: Option<String>,
    /// The locks and redeliveries of a share group. Apache Kafka does not tell them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deliveries: Option<Deliveries>,
}

/// The positions of a group. A share group has only start offsets, and any other only committed ones.
#[derive(Default)]
struct Positions {
    committed: GroupOffsets,
    starts: BTreeMap<PartitionKey, ShareOffset>,
    /// The partitions whose start offset could not be read.
    failed: BTreeSet<PartitionKey>,
}

impl Positions {
    fn keys(&self) -> impl Iterator<Item = &PartitionKey> {
        self.committed.keys().chain(self.starts.keys())
    }

    fn offset(&self, key: &PartitionKey) -> Option<i64> {
        self.committed.get(key).map(|it| it.offset).or_else(|| self.starts.get(key)?.start)
    }
}

/// Describes these groups, or all if the list is empty.
///
/// # Errors
/// No broker says which groups exist.
pub async fn describe(admin: &AdminClient, groups: &[String]) -> Result<Report, Error> {
    let mut errors = Vec::new();
    let names = if groups.is_empty() {
        let mut names = Vec::new();
        for outcome in admin.list_groups(Vec::new(), Vec::new()).await?.into_values() {
            match outcome {
                Ok(groups) => names.extend(groups.into_iter().map(|group| group.group)),
                Err(error) => errors.push(error.into()),
            }
        }
        names
    } else {
        groups.to_vec()
    };
    let call = ListGroupOffsets { groups: names.clone(), require_stable: false };
    let mut offsets = admin.list_group_offsets(call).await;
    let descriptions = admin.describe_groups(names).await;
    let shares = descriptions.values().flatten().filter(|it| it.kind == GroupType::Share);
    let shares: Vec<String> = shares.map(|it| it.group.clone()).collect();
    let mut shares = admin.list_share_group_offsets(shares).await;
    let mut seen = BTreeMap::new();
    for (name, description) in descriptions {
        let positions = match shares.remove(&name) {
            Some(outcome) => outcome.map(|partitions| {
                let failed = partitions
                    .iter()
                    .filter(|(_, it)| it.is_err())
                    .map(|(key, _)| key.clone())
                    .collect();
                let starts = partitions.into_iter().map(|(key, outcome)| {
                    (key, outcome.map_err(|error| errors.push(error.into())).unwrap_or_default())
                });
                Positions { starts: starts.collect(), failed, ..Default::default() }
            }),
            None => {
                let outcome = offsets.remove(&name).unwrap_or_else(|| Ok(GroupOffsets::new()));
                outcome.map(|committed| Positions { committed, ..Default::default() })
            }
        };
        seen.insert(name, description.and_then(|group| Ok((group, positions?))));
    }
    let partitions: BTreeSet<_> = seen
        .values()
        .flatten()
        .flat_map(|(group, own)| own.keys().chain(assigned(group)).cloned())
        .collect();
    let logs = logs(admin, &partitions, &mut errors).await;
    let mut positions = Vec::new();
    for (_, own) in seen.values().flatten() {
        positions.extend(own.keys().filter_map(|key| Some((key.clone(), own.offset(key)?))));
    }
    let read = coverage(admin, &logs, positions).await;
    let cluster = admin.client().cluster();
    let mut report = Report::default();
    for (name, outcome) in seen {
        let coordinator = cluster.coordinator(&name).map(|broker| broker.0);
        report.groups.push(match outcome {
            Ok((group, own)) => Group { coordinator, ..described(group, &own, &logs, &read) },
            Err(error) => {
                let error = Some(noted(&mut errors, error));
                Group { group: name, coordinator, error, ..Default::default() }
            }
        });
    }
    Ok(Report { errors, ..report })
}

fn assigned(group: &GroupDescription) -> impl Iterator<Item = &PartitionKey> {
    group.members.iter().flat_map(|member| &member.assignment)
}

fn described(
    group: GroupDescription,
    positions: &Positions,
    logs: &BTreeMap<PartitionKey, Range<i64>>,
    read: &BTreeMap<PartitionKey, Coverage>,
) -> Group {
    let unread = Coverage::default();
    let owners: BTreeMap<&PartitionKey, &GroupMember> = group
        .members
        .iter()
        .flat_map(|member| member.assignment.iter().map(move |key| (key, member)))
        .collect();
    let keys: BTreeSet<&PartitionKey> = positions.keys().chain(owners.keys().copied()).collect();
    let partitions = keys.into_iter().map(|key| {
        let (place, share) = (positions.committed.get(key), positions.starts.get(key));
        let (log, read) = (logs.get(key), read.get(key).unwrap_or(&unread));
        let committed = positions.offset(key);
        let lag = log.zip(committed).and_then(|(log, offset)| match share {
            None => Some(read.lag(offset, log.clone())),
            // The leader moves a share group past deleted records.
            Some(share) => Some(Lag {
                count: Some(read.share_lag(offset, share.lag?, log.clone())),
                is_out_of_range: offset > log.end,
            }),
        });
        let count = lag.and_then(|lag| lag.count);
        let owner = owners.get(key).filter(|_| group.kind != GroupType::Share);
        let progress = share.and_then(|it| it.progress.clone());
        Partition {
            topic: key.topic.clone(),
            partition: key.partition,
            committed,
            metadata: place.map(|place| place.metadata.clone()).filter(|text| !text.is_empty()),
            end: log.map(|log| log.end),
            start: log.map(|log| log.start),
            lag: lag.map(|_| count.map_or(0, |count| count.records)),
            lag_is_estimate: count.is_some_and(|count| count.is_estimate),
            lag_is_unknown: lag.is_none()
                && (committed.is_some() || positions.failed.contains(key)),
            out_of_range: lag.is_some_and(|lag| lag.is_out_of_range),
            member: owner.map(|member| member.id.clone()),
            client_id: owner.map(|member| member.client_id.clone()),
            host: owner.map(|member| member.host.clone()),
            deliveries: progress.map(|it| Deliveries::new(it, &group.members)),
        }
    });
    let partitions: Vec<Partition> = partitions.collect();
    Group {
        kind: Some(group.kind.to_string()),
        state: Some(group.state.to_string()),
        assignor: Some(group.assignor).filter(|name| !name.is_empty()),
        coordinator: None,
        members: group.members.len(),
        lag: partitions.iter().filter_map(|partition| partition.lag).reduce(i64::saturating_add),
        lag_unknown_partitions: partitions.iter().filter(|it| it.lag_is_unknown).count(),
        partitions,
        error: None,
        group: group.group,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_client::admin::{CommittedOffset, GroupState};

    #[test]
    fn lag_is_known_where_both_offsets_are() {
        let key = |partition| PartitionKey::new("t", partition);
        let member = GroupMember {
            id: "m".to_owned(),
            assignment: vec![key(0), key(3)],
            ..Default::default()
        };
        let group = GroupDescription {
            group: "g".to_owned(),
            kind: GroupType::Consumer,
            protocol_type: "consumer".to_owned(),
            state: GroupState::Stable,
            assignor: String::new(),
            epoch: None,
            assignment_epoch: None,
            members: vec![member],
        };
        let committed = [(0, 4), (1, 9), (2, 1)];
        let committed = committed.map(|(at, offset)| (key(at), CommittedOffset::new(offset)));
        let logs = [(key(0), 0..10), (key(1), 0..7), (key(3), 0..5)].into();
        let positions = Positions { committed: committed.into(), ..Default::default() };
        let group = described(group, &positions, &logs, &BTreeMap::new());
        let lags: Vec<_> = group.partitions.iter().map(|row| row.lag).collect();
        assert_eq!(lags, [Some(6), Some(0), None, None]);
        let outside: Vec<_> = group.partitions.iter().map(|row| row.out_of_range).collect();
        assert_eq!(outside, [false, true, false, false]);
        assert_eq!(group.lag, Some(6));
        assert_eq!(group.lag_unknown_partitions, 1);
        let owners: Vec<_> = group.partitions.iter().map(|row| row.member.as_deref()).collect();
        assert_eq!(owners, [Some("m"), None, None, Some("m")]);
    }
}
