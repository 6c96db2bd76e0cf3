//! Compiles each of the admin client's operations once, in this crate. [`BoxFuture`] gives the reason.

use super::{AdminClient, Outcomes};
use crate::calls::BoxFuture;
use crate::core::Operation;
use crate::core::admin::{
    AbortTransaction, AddRaftVoter, AlterConfigs, AlterGroupOffsets, AlterPartitionReassignments,
    AlterReplicaLogDirs, AlterShareOffsets, CreateAcls, CreatePartitions, CreateTopics, DeleteAcls,
    DeleteGroupOffsets, DeleteGroups, DeleteRecords, DeleteShareOffsets, DeleteTopics,
    DescribeAcls, DescribeClassicGroups, DescribeCluster, DescribeClusterByMetadata,
    DescribeConfigs, DescribeConsumerGroups, DescribeLogDirs, DescribeProducers, DescribeQuorum,
    DescribeShareGroups, DescribeStreamsGroups, DescribeTopicPage, DescribeTopicsByMetadata,
    DescribeTransactions, ElectLeaders, FindTransactionCoordinators, ListConfigResources,
    ListGroupOffsets, ListGroups, ListOffsets, ListPartitionReassignments, ListShareOffsets,
    ListTopics, ListTransactions, RemoveGroupMembers, RemoveRaftVoter, UnregisterBroker,
    UpdateFeatures,
};
use crate::net::Client;

pub(in crate::net) type Running<'a, O> =
    BoxFuture<'a, Outcomes<<O as Operation>::Key, <O as Operation>::Value>>;

/// An operation of the admin client.
pub(in crate::net) trait BuiltIn: Operation {
    fn start(self, client: &Client) -> Running<'_, Self>;
}

impl AdminClient {
    pub(in crate::net) fn run_built_in<O: BuiltIn>(&self, operation: O) -> Running<'_, O> {
        operation.start(&self.client)
    }
}

/// Implements [`BuiltIn`]. A generic implementation would be compiled in the crate that uses it.
macro_rules! built_in {
    ($($operation:ty),+ $(,)?) => {$(
        impl $crate::net::admin::built_in::BuiltIn for $operation {
            #[inline(never)]
            fn start(
                self,
                client: &$crate::net::Client,
            ) -> $crate::net::admin::built_in::Running<'_, Self> {
                Box::pin(client.run(self))
            }
        }
    )+};
}
pub(super) use built_in;

built_in!(
    AbortTransaction,
    AddRaftVoter,
    AlterConfigs,
    AlterGroupOffsets,
    AlterPartitionReassignments,
    AlterReplicaLogDirs,
    AlterShareOffsets,
    CreateAcls,
    CreatePartitions,
    CreateTopics,
    DeleteAcls,
    DeleteGroupOffsets,
    DeleteGroups,
    DeleteRecords,
    DeleteShareOffsets,
    DeleteTopics,
    DescribeAcls,
    DescribeClassicGroups,
    DescribeCluster,
    DescribeClusterByMetadata,
    DescribeConfigs,
    DescribeConsumerGroups,
    DescribeLogDirs,
    DescribeProducers,
    DescribeQuorum,
    DescribeShareGroups,
    DescribeStreamsGroups,
    DescribeTopicPage,
    DescribeTopicsByMetadata,
    DescribeTransactions,
    ElectLeaders,
    FindTransactionCoordinators,
    ListConfigResources,
    ListGroupOffsets,
    ListGroups,
    ListOffsets,
    ListPartitionReassignments,
    ListShareOffsets,
    ListTopics,
    ListTransactions,
    RemoveGroupMembers,
    RemoveRaftVoter,
    UnregisterBroker,
    UpdateFeatures
);
