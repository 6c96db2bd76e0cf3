//! The stored offsets of a group of any type: committed offsets, or the start offsets of a share group.

use crate::Error;
use headwater_client::admin::{
    DeleteGroupOffsets, GroupState, GroupType, ListGroupOffsets, PartitionKey,
};
use headwater_client::{AdminClient, Outcomes};
use headwater_types::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};

/// The offsets of one group.
#[derive(Debug)]
pub struct StoredOffsets {
    group: String,
    /// Whether the cluster has the group.
    pub exists: bool,
    /// Whether it is a share group.
    pub is_share: bool,
    /// A share group has no offset in a partition that it has not begun to read.
    pub partitions: BTreeMap<PartitionKey, Option<i64>>,
}

impl StoredOffsets {
    /// Asks the group's coordinator.
    ///
    /// # Errors
    /// It does not tell all offsets.
    pub async fn read(admin: &AdminClient, group: &str) -> Result<Self, Error> {
        let mut stored = Self {
            group: group.to_owned(),
            exists: true,
            is_share: false,
            partitions: BTreeMap::new(),
        };
        let call = ListGroupOffsets { groups: vec![group.to_owned()], require_stable: false };
        match admin.list_group_offsets(call).await.remove(group) {
            Some(Ok(offsets)) if !offsets.is_empty() => {
                stored.partitions =
                    offsets.into_iter().map(|(key, it)| (key, Some(it.offset))).collect();
                return Ok(stored);
            }
            Some(Err(error)) if error.error_code() != Some(ErrorCode::GroupIdNotFound) => {
                return Err(error.into());
            }
            Some(_) | None => {}
        }
        match admin.describe_groups([group.to_owned()]).await.remove(group) {
            Some(Ok(described)) => {
                // Brokers before Kafka 4 describe a group that does not exist as one that is dead.
                stored.exists = described.state != GroupState::Dead;
                stored.is_share = described.kind == GroupType::Share;
            }
            Some(Err(error)) if error.error_code() != Some(ErrorCode::GroupIdNotFound) => {
                return Err(error.into());
            }
            Some(Err(_)) | None => stored.exists = false,
        }
        if stored.is_share {
            let listed = admin.list_share_group_offsets([group.to_owned()]).await.remove(group);
            for (key, outcome) in listed.transpose()?.unwrap_or_default() {
                stored.partitions.insert(key, outcome?.start);
            }
        }
        Ok(stored)
    }

    /// Deletes the offsets of the chosen partitions.
    ///
    /// # Errors
    /// The group is a share group, and only a part of a topic is chosen.
    pub async fn delete(
        self,
        admin: &AdminClient,
        is_chosen: impl Fn(&PartitionKey) -> bool,
    ) -> Result<Outcomes<PartitionKey, ()>, Error> {
        let (partitions, others): (Vec<PartitionKey>, Vec<PartitionKey>) =
            self.partitions.into_keys().partition(is_chosen);
        if !self.is_share {
            let call = DeleteGroupOffsets { group: self.group, partitions };
            return Ok(admin.delete_group_offsets(call).await);
        }
        let topics: BTreeSet<String> = partitions.iter().map(|key| key.topic.clone()).collect();
        if let Some(left) = others.into_iter().find(|key| topics.contains(&key.topic)) {
            return Err(Error::PartOfTopic(left.topic));
        }
        let outcomes = admin.delete_share_group_offsets(&self.group, topics).await;
        let each = partitions.into_iter().filter_map(|key| {
            let outcome = outcomes.get(&key.topic)?.clone();
            Some((key, outcome))
        });
        Ok(each.collect())
    }
}
