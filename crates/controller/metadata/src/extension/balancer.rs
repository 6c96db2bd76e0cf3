//! The balancer's commands.

use headwater_types::{BrokerId, TopicPartition};

/// A reassignment that the balancer has planned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AutomaticMove {
    pub partition: TopicPartition,
    /// The epoch that the plan is based on. The controller rejects the move at any other.
    pub partition_epoch: i32,
    /// The new replicas, with the preferred leader first.
    pub replicas: Vec<BrokerId>,
}
