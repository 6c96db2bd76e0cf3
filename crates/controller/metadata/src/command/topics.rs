//! Commands that create topics, add partitions and delete topics.

use super::CommandError;
use headwater_types::{BrokerId, DirectoryId, LeaderEpoch, PartitionIndex, ProducerId, TopicId};
use std::sync::Arc;

/// Creates topics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CreateTopics {
    /// The topics, in request order. The reply uses the same order.
    pub topics: Vec<NewTopic>,
    /// Checks everything and changes nothing.
    pub validate_only: bool,
}

/// A topic to be created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewTopic {
    /// Its name.
    pub name: String,
    /// The partition count. It is -1 to use the default, or if `assignments` is given.
    pub partitions: i32,
    /// The replication factor. It is -1 to use the default, or if `assignments` is given.
    pub replication_factor: i16,
    /// The replicas of each partition, if the caller assigns them manually.
    pub assignments: Vec<(PartitionIndex, Vec<BrokerId>)>,
    /// The topic configs. A null value is rejected.
    pub configs: Vec<(String, Option<String>)>,
}

impl Default for NewTopic {
    fn default() -> Self {
        Self {
            name: String::new(),
            partitions: -1,
            replication_factor: -1,
            assignments: Vec::new(),
            configs: Vec::new(),
        }
    }
}

/// A topic that was created, or that passed validation with `validate_only`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreatedTopic {
    /// The topic id.
    pub id: TopicId,
    /// The topic's name.
    pub name: Arc<str>,
    /// How many partitions it has.
    pub partitions: i32,
    /// Its replication factor.
    pub replication_factor: i16,
}

/// Deletes topics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeleteTopics {
    /// The topics in request order, which the reply keeps.
    pub topics: Vec<TopicRef>,
}

/// A topic, identified by name or by id.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TopicRef {
    /// By name.
    Name(String),
    /// By id.
    Id(TopicId),
}

/// The result for one topic of [`DeleteTopics`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletedTopic {
    /// The topic id, or [`TopicId::ZERO`] if it is unknown.
    pub id: TopicId,
    /// The topic's name, if known.
    pub name: Option<Arc<str>>,
    /// `Ok` if the topic was deleted, or else the error.
    pub outcome: Result<(), CommandError>,
}

/// Adds partitions to topics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CreatePartitions {
    /// The topics in request order, which the reply keeps.
    pub topics: Vec<MorePartitions>,
    /// Whether to validate the request without creating any partitions.
    pub validate_only: bool,
}

/// The partitions to add to one topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MorePartitions {
    /// The topic's name.
    pub name: String,
    /// The new total number of partitions.
    pub count: i32,
    /// The replicas of each new partition in order, if the caller assigns them manually.
    pub assignments: Option<Vec<Vec<BrokerId>>>,
}

/// Creates a topic from partitions that already exist in a broker's log directories.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdoptTopic {
    /// The topic's name.
    pub name: String,
    /// The topic id stored in its partition directories.
    pub id: TopicId,
    /// The broker whose log directories hold the partitions. It becomes their only replica.
    pub broker: BrokerId,
    /// The partitions by index, without gaps.
    pub partitions: Vec<AdoptedPartition>,
    /// The highest producer id in the adopted logs. Ids that another cluster assigned must not be assigned again,
    /// because the logs still have state for those producers.
    pub last_producer: Option<ProducerId>,
    /// The topic configs.
    pub configs: Vec<(String, Option<String>)>,
    /// If true, the command is only validated, not applied.
    pub validate_only: bool,
}

/// A partition of [`AdoptTopic`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AdoptedPartition {
    /// The log directory that holds it.
    pub directory: DirectoryId,
    /// The latest leader epoch in the partition's log, if any. The new leader gets a higher epoch.
    pub last_epoch: Option<LeaderEpoch>,
}
