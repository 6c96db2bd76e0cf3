//! A cluster with more trouble than one dead node: a lost tail, a lost quorum, a full disk, wrong clocks.

use crate::three_nodes::{admin, create, producer, read, start, strike_leader, write};
use headwater_broker::testing::{DiskState, ErrorCode, TestCluster};
use headwater_client::BrokerId;
use headwater_client::admin::{CreateTopics, NewTopic};
use headwater_consumer::StartAt;
use headwater_harness::wait::until;
use std::time::Duration;

/// A cluster whose only voter is node 1. Nodes 2 to 4 hold topic `t`, and node 2 leads it.
async fn beside_the_quorum(durability: &str) -> TestCluster {
    let mut cluster =
        TestCluster::start_with(1, [("durability", durability), ("min.insync.replicas", "2")]);
    let replicas = (0..3).map(|_| BrokerId(cluster.add_broker().try_into().unwrap())).collect();
    let topics =
        [("t".to_owned(), NewTopic { assignment: [(0, replicas)].into(), ..Default::default() })]
            .into();
    admin(&cluster)
        .create_topics(CreateTopics { topics, ..Default::default() })
        .await
        .remove("t")
        .unwrap()
        .unwrap();
    cluster.wait_until_in_sync();
    cluster
}

/// KIP-966.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_replica_in_sync_does_not_lead_after_it_has_lost_its_tail() {
    let mut cluster = beside_the_quorum("replicated").await;
    let segment = cluster.broker(2).log_dir().join(format!("t-0/{:020}.log", 0));
    let producer = producer(&cluster);
    // A new replica syncs until its log folder lists the topic.
    let list = cluster.broker(2).log_dir().join(".headwater-unsynced");
    until(async || list.exists()).await;
    cluster.advance(Duration::ZERO);
    write(&producer, "t", 0..10).await;
    let kept_bytes = segment.metadata().unwrap().len();
    assert_eq!(write(&producer, "t", 10..20).await.len(), 10);
    cluster.broker(4).stop();
    cluster.broker(3).stop();
    cluster.wait_until_active();
    cluster.broker(2).kill();
    std::fs::File::options().write(true).open(segment).unwrap().set_len(kept_bytes).unwrap();
    cluster.broker(2).restart();
    cluster.wait_until_active();
    assert_eq!(cluster.leader("t", 0), None);
    cluster.start_stopped();
    cluster.wait_until_in_sync();
    assert_eq!(cluster.leader("t", 0), Some(3));
    assert_eq!(read(&cluster, "t", 0, StartAt::Earliest).await, Vec::from_iter(0..20));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_quorum_leaders_serve_and_changes_time_out_with_the_reason() {
    let mut cluster = beside_the_quorum("fsync").await;
    let producer = producer(&cluster);
    write(&producer, "t", 0..10).await;
    cluster.broker(1).kill();
    let topics = [("u".to_owned(), NewTopic::default())].into();
    let (admin, call) =
        (admin(&cluster), CreateTopics { topics, timeout_ms: 100, ..Default::default() });
    until(async || {
        let error = admin.create_topics(call.clone()).await.remove("u").unwrap().unwrap_err();
        assert_eq!(error.error_code(), Some(ErrorCode::RequestTimedOut), "{error}");
        error.to_string().contains("no active controller")
    })
    .await;
    assert_eq!(write(&producer, "t", 10..20).await.len(), 10);
    assert_eq!(read(&cluster, "t", 0, StartAt::Earliest).await, Vec::from_iter(0..20));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_disk_is_full_hands_over() {
    let mut cluster = TestCluster::start(3);
    create(&cluster, "t", 1, &[]).await;
    let producer = producer(&cluster);
    write(&producer, "t", 0..10).await;
    let full = cluster.leader("t", 0).unwrap();
    cluster.broker(full).set_disk(DiskState::Full);
    assert_eq!(write(&producer, "t", 10..20).await.len(), 10);
    assert_ne!(cluster.leader("t", 0), Some(full));
    cluster.broker(full).set_disk(DiskState::Working);
    cluster.wait_until_in_sync();
    assert_eq!(read(&cluster, "t", 0, StartAt::Earliest).await, Vec::from_iter(0..20));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_moves_between_brokers_whose_clocks_are_hours_apart() {
    let mut cluster = start();
    for (node, hours) in [(2, 5), (3, 11)] {
        cluster.broker(node).advance(Duration::from_secs(hours * 3_600));
    }
    create(&cluster, "t", 1, &[]).await;
    let producer = producer(&cluster);
    write(&producer, "t", 0..10).await;
    strike_leader(&mut cluster, "t");
    write(&producer, "t", 10..20).await;
    assert_eq!(read(&cluster, "t", 0, StartAt::Earliest).await, Vec::from_iter(0..20));
}
