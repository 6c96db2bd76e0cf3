//! Admin calls as plain values. Each file defines one call's arguments, its result, and their wire form.
//! The admin client's methods execute them.

mod acls;
mod alter_configs;
mod alter_replica_log_dirs;
mod create_partitions;
mod create_topics;
mod delete_records;
mod delete_topics;
mod describe_cluster;
mod describe_configs;
mod describe_log_dirs;
mod describe_producers;
mod describe_quorum;
mod describe_topics;
mod elect_leaders;
mod groups;
mod list_config_resources;
mod list_offsets;
mod list_topics;
mod members;
mod reassignments;
mod resource;
mod security;
mod transactions;

pub use super::mirror::MirrorOrigin;
#[cfg(feature = "net")]
pub(crate) use acls::DescribeHostRules;
pub use acls::{CreateAcls, DeleteAcls, DescribeAcls};
pub use alter_configs::{AlterConfigs, ConfigChange, ConfigOperation};
pub use alter_replica_log_dirs::AlterReplicaLogDirs;
pub use create_partitions::{CreatePartitions, MorePartitions};
pub use create_topics::{CreateTopics, CreatedTopic, NewTopic};
pub use delete_records::DeleteRecords;
pub use delete_topics::{DeleteTopics, TopicKey};
pub use describe_cluster::{
    BrokerDescription, ClusterDescription, DescribeCluster, DescribeClusterByMetadata,
};
pub use describe_configs::{ConfigEntry, ConfigSource, ConfigSynonym, ConfigType, DescribeConfigs};
pub use describe_log_dirs::{DescribeLogDirs, LogDirDescription, ReplicaLog};
pub use describe_producers::{ActiveProducer, DescribeProducers};
pub use describe_quorum::{DescribeQuorum, QuorumDescription, QuorumReplica};
pub use describe_topics::{
    DescribeTopicPage, DescribeTopicsByMetadata, PageCursor, PartitionDescription,
    TopicDescription, TopicPage, TopicPages,
};
pub use elect_leaders::{ElectLeaders, ElectionType};
pub use groups::{
    AlterGroupOffsets, AlterShareOffsets, CommittedOffset, DeleteGroupOffsets, DeleteGroups,
    DeleteShareOffsets, DescribeClassicGroups, DescribeConsumerGroups, DescribeShareGroups,
    DescribeStreamsGroups, GroupDescription, GroupListing, GroupMember, GroupOffsets, GroupState,
    GroupType, ListGroupOffsets, ListGroups, ListShareOffsets, MemberToRemove, RemoveGroupMembers,
    ShareOffset, ShareOffsets,
};
pub use headwater_protocol::extension::Compaction;
pub use headwater_security::sasl::ScramHash;
pub use headwater_security::{Principal, Secret};
pub use list_config_resources::ListConfigResources;
pub use list_offsets::{ListOffsets, ListedOffset, OffsetSpec};
pub use list_topics::{ListTopics, TopicListing};
pub use members::{
    AddRaftVoter, RemoveRaftVoter, UnregisterBroker, UpdateFeatures, UpgradeType, VoterEndpoint,
};
pub use reassignments::{AlterPartitionReassignments, ListPartitionReassignments, Reassignment};
pub use resource::{ConfigResource, ConfigResourceKind};
pub use security::{DelegationToken, NewDelegationToken, QuotaEntity};
pub use transactions::{
    AbortTransaction, DescribeTransactions, FindTransactionCoordinators, ListTransactions,
    TransactionDescription, TransactionListing,
};

/// A topic name and a partition index.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionKey {
    /// The topic's name.
    pub topic: String,
    /// The partition index.
    pub partition: i32,
}

impl PartitionKey {
    /// A partition of a topic.
    pub fn new(topic: impl Into<String>, partition: i32) -> Self {
        Self { topic: topic.into(), partition }
    }

    fn subject(&self) -> super::Subject {
        super::Subject::Partition { topic: self.topic.clone(), partition: self.partition }
    }

    fn leader(&self) -> super::Destination {
        super::Destination::Leader { topic: self.topic.clone(), partition: self.partition }
    }
}

impl std::fmt::Display for PartitionKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// Groups partition indexes by topic, which is the layout of Kafka's requests.
fn by_topic(keys: &[PartitionKey]) -> std::collections::BTreeMap<&str, Vec<i32>> {
    let mut topics: std::collections::BTreeMap<&str, Vec<i32>> = Default::default();
    for key in keys {
        topics.entry(&key.topic).or_default().push(key.partition);
    }
    topics
}

fn brokers(ids: &[i32]) -> Vec<headwater_types::BrokerId> {
    ids.iter().map(|&id| headwater_types::BrokerId(id)).collect()
}

fn ids(brokers: &[headwater_types::BrokerId]) -> Vec<i32> {
    brokers.iter().map(|broker| broker.0).collect()
}

#[cfg(test)]
mod tests;

fn text(value: &str) -> headwater_protocol::wire::Str {
    headwater_protocol::wire::Str::from(value)
}
