//! Maps keys to partitions of internal topics, and defines how these topics are created.

use headwater_metadata::command::NewTopic;
use headwater_metadata::config::{BrokerConfig, Layers, ServerConfig};
use headwater_metadata::image::Image;
use headwater_types::topics::SHARE_STATE_TOPIC;
use headwater_types::{BrokerId, PartitionIndex, java};

pub use headwater_types::topics::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};

/// A group's coordinator according to this metadata, if it has one.
pub fn coordinator_of(image: &Image, group: &str) -> Option<BrokerId> {
    leader_of(image, OFFSETS_TOPIC, group)
}

/// The partition of [`TRANSACTIONS_TOPIC`] that keeps the state of a transactional id.
pub fn transaction_partition_of(image: &Image, transactional_id: &str) -> PartitionIndex {
    PartitionIndex(partition_in(image, TRANSACTIONS_TOPIC, transactional_id))
}

/// The coordinator for `key`, which is the leader of the partition of `topic` that the key hashes to. `None` if the
/// topic or the leader is missing.
pub(crate) fn leader_of(image: &Image, topic: &str, key: &str) -> Option<BrokerId> {
    let topic = image.topic_named(topic)?;
    topic.partition(PartitionIndex(partition_of(key, topic.partition_count())))?.leader
}

/// The partition of an internal topic that a key belongs to; 0 while the topic is missing.
pub(crate) fn partition_in(image: &Image, topic: &str, key: &str) -> i32 {
    partition_of(key, image.topic_named(topic).map_or(1, |topic| topic.partition_count()))
}

/// The partition for a key, given the partition count, as every Kafka broker computes it.
pub(crate) fn partition_of(key: &str, partitions: usize) -> i32 {
    let partitions = i32::try_from(partitions).unwrap_or(i32::MAX).max(1);
    // Treat a hash of `i32::MIN` as 0, because its absolute value overflows.
    java::hash(key).checked_abs().unwrap_or(0) % partitions
}

/// Builds the definition of a coordinator's internal topic from the settings, or returns `None` for any other name. The
/// replication factor is capped at the number of nodes, including expected ones that have not registered yet. Until
/// enough have registered, the controller rejects the creation, and clients retry.
pub(crate) fn internal_topic(name: &str, server: &ServerConfig, image: &Image) -> Option<NewTopic> {
    // Use the startup configuration, because the settings of internal topics cannot change at runtime.
    let settings = || BrokerConfig::resolve(Layers::at_start(server));
    let (partitions, replicas, configs) = match name {
        OFFSETS_TOPIC => {
            let settings = settings();
            let configs = vec![
                // Store batches as the group coordinator compressed them, because it has its own codec setting.
                ("compression.type", "producer".to_owned()),
                ("segment.bytes", settings.offsets_topic_segment_bytes.to_string()),
            ];
            (
                settings.offsets_topic_num_partitions,
                settings.offsets_topic_replication_factor,
                configs,
            )
        }
        TRANSACTIONS_TOPIC => {
            let settings = settings();
            let configs = vec![
                ("compression.type", "uncompressed".to_owned()),
                ("min.insync.replicas", settings.transaction_state_log_min_isr.to_string()),
                ("segment.bytes", settings.transaction_state_log_segment_bytes.to_string()),
                ("unclean.leader.election.enable", "false".to_owned()),
            ];
            (
                settings.transaction_state_log_num_partitions,
                settings.transaction_state_log_replication_factor,
                configs,
            )
        }
        SHARE_STATE_TOPIC => {
            let settings = settings();
            let configs = vec![
                ("compression.type", "producer".to_owned()),
                ("min.insync.replicas", settings.share_state_topic_min_isr.to_string()),
                ("retention.bytes", "-1".to_owned()),
                ("retention.ms", "-1".to_owned()),
                ("segment.bytes", settings.share_state_topic_segment_bytes.to_string()),
                ("unclean.leader.election.enable", "false".to_owned()),
            ];
            (
                settings.share_state_topic_num_partitions,
                settings.share_state_topic_replication_factor,
                configs,
            )
        }
        _ => return None,
    };
    let nodes = image.broker_count().max(server.expected_brokers());
    // The share state topic needs no compaction, because the share coordinator deletes obsolete records itself.
    let cleanup = if name == SHARE_STATE_TOPIC { "delete" } else { "compact" };
    let configs = [("cleanup.policy", cleanup.to_owned())].into_iter().chain(configs);
    Some(NewTopic {
        name: name.to_owned(),
        partitions,
        replication_factor: replicas.min(i16::try_from(nodes).unwrap_or(i16::MAX)),
        configs: configs.map(|(name, value)| (name.to_owned(), Some(value))).collect(),
        ..NewTopic::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected partitions were observed in the offsets topic of Apache Kafka 4.3.1.
    #[test]
    fn groups_map_to_the_same_partitions_as_in_kafka() {
        for (group, partition) in
            [("classicg", 19), ("newg", 13), ("orders-processor", 44), ("a-longer-group", 29)]
        {
            assert_eq!(partition_of(group, 50), partition, "{group}");
        }
        assert_eq!(partition_of("", 50), 0);
        assert_eq!(partition_of("anything", 1), 0);
        // The Java hash code of this group id is `Integer.MIN_VALUE`.
        assert_eq!(partition_of("polygenelubricants", 50), 0);
    }
}
