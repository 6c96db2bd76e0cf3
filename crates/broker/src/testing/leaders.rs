//! Moves a partition's leader, as an operator does: by a reassignment and a preferred leader election.

use super::cluster::{healthy_broker, healthy_ids, wait_for_metadata};
use super::{TestCluster, TestResult, must};
use headwater_metadata::command::{
    Command, ElectLeaders, ElectionType, ReassignPartitions, Reassignment,
};
use headwater_metadata::image::{Image, PartitionImage};
use headwater_types::{BrokerId, PartitionIndex, TopicPartition};

impl TestCluster {
    /// Makes another broker the leader of a partition, and returns its `node.id`. If no other running broker has a
    /// replica, the leader's replica moves too.
    ///
    /// # Panics
    /// The partition does not exist or has no leader, or no other broker runs.
    #[track_caller]
    pub fn move_leader(&self, topic: &str, partition: i32) -> usize {
        let leader = must("move a leader", move_leader(self, topic, partition, None));
        leader.0.unsigned_abs() as usize
    }
}

/// Moves the leader to the given broker, or else to the next suitable one.
pub fn move_leader(
    cluster: &TestCluster,
    topic: &str,
    partition: i32,
    to: Option<BrokerId>,
) -> TestResult<BrokerId> {
    let ((broker, image), index) = (healthy_broker(cluster)?, PartitionIndex(partition));
    let missing = || format!("partition {topic}-{partition} does not exist");
    let found = image.topic_named(topic).ok_or_else(missing)?;
    let state = found.partition(index).ok_or_else(missing)?;
    let old = state.leader.ok_or(format!("partition {topic}-{partition} has no leader"))?;
    let healthy = healthy_ids(cluster);
    let new = match to {
        Some(id) if healthy.contains(&id) => id,
        Some(id) => {
            return Err(format!("broker {id} is stopped, is paused or has a disk fault").into());
        }
        None => {
            let others = healthy.iter().copied().filter(|id| *id != old);
            let rank = |id: &_| (!state.isr.contains(id), !state.replicas.contains(id), *id < old);
            others.min_by_key(rank).ok_or("the cluster has no other healthy broker")?
        }
    };
    if !state.isr.iter().any(|id| healthy.contains(id)) {
        return Err(format!("partition {topic}-{partition} has no healthy replica in sync").into());
    }
    let replaced = if state.replicas.contains(&new) { new } else { old };
    let kept = state.replicas.iter().copied().filter(|id| *id != replaced);
    let replicas: Vec<_> = std::iter::once(new).chain(kept).collect();
    let reassignment =
        Reassignment { topic: topic.to_owned(), partition: index, replicas: Some(replicas) };
    broker.submit(Command::ReassignPartitions(ReassignPartitions {
        partitions: vec![reassignment],
        allow_replication_factor_change: false,
    }))?;
    // The wait also ends if a client deletes the topic.
    let wait = |goal, is_reached: &dyn Fn(&PartitionImage) -> bool| {
        wait_for_metadata(cluster, goal, |image: &Image| {
            image.topic(found.id).and_then(|it| it.partition(index)).is_none_or(is_reached)
        })
    };
    wait("the new leader to catch up", &|it| !it.is_reassigning() && it.isr.contains(&new))?;
    broker.submit(Command::ElectLeaders(ElectLeaders {
        election: ElectionType::Preferred,
        partitions: Some(vec![TopicPartition { topic: found.id, partition: index }]),
    }))?;
    wait("the new leader", &|it| it.leader == Some(new))?;
    healthy_broker(cluster)?.1.topic(found.id).ok_or_else(missing)?;
    Ok(new)
}
