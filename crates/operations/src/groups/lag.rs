//! The committed offsets of groups, and their distance from the ends of the logs.

use super::places::ends;
use crate::report::noted;
use crate::{Error, ItemError};
use headwater_client::AdminClient;
use headwater_client::core::admin::{
    GroupDescription, GroupMember, GroupOffsets, ListGroupOffsets, PartitionKey,
};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// The offsets and the lag of some groups.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Report {
    /// The groups, by id.
    pub groups: Vec<Group>,
    /// The errors of single items. The rest of the report holds in spite of them.
    #[serde(skip)]
    pub errors: Vec<Error>,
}

/// One group.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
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
    /// The partitions, in order.
    pub partitions: Vec<Partition>,
    /// The reason, if the cluster has refused this item.
    pub error: Option<ItemError>,
}

/// A partition that the group reads or has read.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Partition {
    /// The topic's name.
    pub topic: String,
    /// The partition's number.
    pub partition: i32,
    /// The next offset to read; null where the group has committed none.
    pub committed: Option<i64>,
    /// The text that was committed with the offset.
    pub metadata: Option<String>,
    /// The offset behind the last record.
    pub end: Option<i64>,
    /// The offsets from the committed one to the end.
    pub lag: Option<i64>,
    /// The member that owns the partition.
    pub member: Option<String>,
    /// That member's `client.id`.
    pub client_id: Option<String>,
    /// That member's host.
    pub host: Option<String>,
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
    let mut seen = BTreeMap::new();
    for (name, description) in admin.describe_groups(names).await {
        let committed = offsets.remove(&name).unwrap_or_else(|| Ok(GroupOffsets::new()));
        seen.insert(name, description.and_then(|group| Ok((group, committed?))));
    }
    let partitions: BTreeSet<_> = seen
        .values()
        .flatten()
        .flat_map(|(group, committed)| committed.keys().chain(assigned(group)).cloned())
        .collect();
    let ends = ends(admin, &partitions, &mut errors).await;
    let cluster = admin.client().cluster();
    let mut report = Report::default();
    for (name, outcome) in seen {
        let coordinator = cluster.coordinator(&name).map(|broker| broker.0);
        report.groups.push(match outcome {
            Ok((group, committed)) => Group { coordinator, ..described(group, &committed, &ends) },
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
    committed: &GroupOffsets,
    ends: &BTreeMap<PartitionKey, i64>,
) -> Group {
    let owners: BTreeMap<&PartitionKey, &GroupMember> = group
        .members
        .iter()
        .flat_map(|member| member.assignment.iter().map(move |key| (key, member)))
        .collect();
    let keys: BTreeSet<&PartitionKey> = committed.keys().chain(owners.keys().copied()).collect();
    let partitions = keys.into_iter().map(|key| {
        let place = committed.get(key);
        let end = ends.get(key).copied();
        let owner = owners.get(key);
        Partition {
            topic: key.topic.clone(),
            partition: key.partition,
            committed: place.map(|place| place.offset),
            metadata: place.map(|place| place.metadata.clone()).filter(|text| !text.is_empty()),
            end,
            // A log that was cut or created anew may end before what was committed.
            lag: end.zip(place).map(|(end, place)| end.saturating_sub(place.offset).max(0)),
            member: owner.map(|member| member.id.clone()),
            client_id: owner.map(|member| member.client_id.clone()),
            host: owner.map(|member| member.host.clone()),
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
        partitions,
        error: None,
        group: group.group,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_client::core::admin::{CommittedOffset, GroupState, GroupType};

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
        let ends = [(key(0), 10), (key(1), 7), (key(3), 5)].into();
        let group = described(group, &committed.into(), &ends);
        let lags: Vec<_> = group.partitions.iter().map(|row| row.lag).collect();
        assert_eq!(lags, [Some(6), Some(0), None, None]);
        assert_eq!(group.lag, Some(6));
        let owners: Vec<_> = group.partitions.iter().map(|row| row.member.as_deref()).collect();
        assert_eq!(owners, [Some("m"), None, None, Some("m")]);
    }
}
