//! Acts as the leaders that the controller has asked to transfer their leadership.

use headwater_metadata::command::{AlterPartition, Command, PartitionAlteration};
use headwater_metadata::image::Image;
use headwater_types::TopicPartition;

/// The command with which each of those leaders confirms its transfer.
pub fn confirmations(image: &Image) -> Vec<Command> {
    let mut commands = Vec::new();
    for topic in image.topics() {
        for (partition, state) in topic.partitions() {
            let (Some(leader), Some(_)) = (state.leader, state.next_leader) else { continue };
            let others = state.isr.iter().filter(|id| **id != leader);
            let partitions = vec![PartitionAlteration {
                partition: TopicPartition { topic: topic.id, partition },
                leader_epoch: state.leader_epoch,
                partition_epoch: state.partition_epoch,
                new_isr: others.map(|&id| (id, -1)).collect(),
                leader_recovering: false,
            }];
            let broker_epoch = image.broker(leader).expect("a leader is registered").epoch;
            commands.push(Command::AlterPartition(AlterPartition {
                broker: leader,
                broker_epoch,
                partitions,
            }));
        }
    }
    commands
}
