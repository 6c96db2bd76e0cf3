//! Partitions whose leaders move, on Apache Kafka with three nodes.

use headwater_client::{Client, Destination, MetadataRequestFor};
use headwater_client_tests::{Cluster, Kafka, flow};
use headwater_harness::wait::until;
use headwater_protocol::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use headwater_protocol::messages::elect_leaders::{ElectLeadersRequest, TopicPartitions};

const NODES: i32 = 3;
const PARTITIONS: i32 = 3;
const TOPIC: &str = "moving";

/// The leader of a partition, as the cluster says now.
async fn leader(client: &Client, partition: i32) -> Option<i32> {
    client.refresh(&MetadataRequestFor::Topics(vec![TOPIC.to_owned()])).await.ok()?;
    client.cluster().leader(TOPIC, partition).map(|(leader, _)| leader.0)
}

/// Gives every partition another leader, and waits until it has it.
async fn move_leaders(client: &Client, round: i32) {
    // The brokers' ids begin at 1.
    let replica = |partition: i32, place: i32| (partition + round + place) % NODES + 1;
    let partition = |partition_index| ReassignablePartition {
        partition_index,
        replicas: Some((0..NODES).map(|place| replica(partition_index, place)).collect()),
        ..Default::default()
    };
    let topic = ReassignableTopic {
        name: TOPIC.into(),
        partitions: (0..PARTITIONS).map(partition).collect(),
        ..Default::default()
    };
    let prefer = AlterPartitionReassignmentsRequest {
        timeout_ms: 30_000,
        topics: vec![topic],
        ..Default::default()
    };
    let preferred = client.call(&Destination::Controller, &prefer).await.unwrap();
    assert_eq!(preferred.error_code, 0, "{preferred:?}");
    let elect = ElectLeadersRequest {
        topic_partitions: Some(vec![TopicPartitions {
            topic: TOPIC.into(),
            partitions: (0..PARTITIONS).collect(),
            ..Default::default()
        }]),
        timeout_ms: 30_000,
        ..Default::default()
    };
    until(async || {
        // A replica that is not in sync at the moment is not elected.
        client.call(&Destination::Controller, &elect).await.unwrap();
        for partition in 0..PARTITIONS {
            if leader(client, partition).await != Some(replica(partition, 0)) {
                return false;
            }
        }
        true
    })
    .await;
}

/// Kills the node that leads a partition, waits for its successor, and starts the node again.
async fn kill_leader(client: &Client, kafka: &mut Kafka, partition: i32) {
    // On a busy machine Kafka may fence a node, and the partition has no leader for a moment.
    let mut killed = -1;
    until(async || {
        killed = leader(client, partition).await.unwrap_or(-1);
        killed >= 0
    })
    .await;
    let node = usize::try_from(killed - 1).unwrap();
    kafka.kill(node);
    until(async || {
        let next = leader(client, partition).await;
        next.is_some_and(|next| next != killed && next >= 0)
    })
    .await;
    kafka.start_again(node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Apache Kafka"]
async fn producer_and_groups_follow_leaders_that_move() {
    let mut cluster = Cluster::kafka(usize::try_from(NODES).unwrap());
    flow(&mut cluster, TOPIC, async |cluster| {
        let client = cluster.client();
        for round in 1..=4 {
            move_leaders(&client, round).await;
        }
        let Cluster::Kafka(kafka) = cluster else { return };
        kill_leader(&client, kafka, 0).await;
        move_leaders(&client, 5).await;
    })
    .await;
}
