//! The admin calls that read, set and delete the start offsets of share groups. Apache Kafka supports them since 4.1.

use super::{AdminClient, Outcomes};
use crate::core::admin::{
    AlterShareOffsets, DeleteShareOffsets, ListShareOffsets, PartitionKey, ShareOffsets,
};

impl AdminClient {
    /// Reads the start offsets and the lag of share groups.
    ///
    /// Cancel-safe: it changes nothing.
    pub async fn list_share_group_offsets(
        &self,
        groups: impl IntoIterator<Item = String>,
    ) -> Outcomes<String, ShareOffsets> {
        self.run_built_in(ListShareOffsets::new(groups)).await
    }

    /// Sets the start offsets of a share group, which must have no members. Creates the group if it is missing. All
    /// records from these offsets on are delivered again, with their delivery counts reset.
    ///
    /// If the future is dropped, some or all of the offsets may still be set.
    pub async fn alter_share_group_offsets(
        &self,
        group: &str,
        offsets: impl IntoIterator<Item = (PartitionKey, i64)>,
    ) -> Outcomes<PartitionKey, ()> {
        self.run_built_in(AlterShareOffsets::new(group, offsets)).await
    }

    /// Deletes a share group's state for these topics. The group must have no members.
    ///
    /// If the future is dropped, some or all of the state may still be deleted.
    pub async fn delete_share_group_offsets(
        &self,
        group: &str,
        topics: impl IntoIterator<Item = String>,
    ) -> Outcomes<String, ()> {
        self.run_built_in(DeleteShareOffsets::new(group, topics)).await
    }
}
