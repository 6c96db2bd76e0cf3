//! Tests of leader changes and replica reassignments for a tiered partition.

use super::support::until;
use crate::mirror::support::{Settings, Side, UNCOMMITTED, same, write};
use crate::tier::bucket::{Bucket, State};
use crate::tier::support::{TOPIC, numbered, until_positive};
use headwater_broker::testing::TestCluster;
use headwater_client::admin::{AlterPartitionReassignments, OffsetSpec, PartitionKey};
use headwater_consumer::StartAt;
use headwater_operations::tier;
use headwater_tier::ErrorKind;
use headwater_types::BrokerId;

async fn start(replicas: &[i32], more: Settings<'_>) -> (Bucket, TestCluster, Side) {
    let bucket = Bucket::create();
    let cluster = bucket.three_brokers();
    let side = Side::new(&cluster.bootstrap(), Vec::new());
    side.create_tiered(replicas, more).await;
    (bucket, cluster, side)
}

async fn until_leader(cluster: &TestCluster, node: usize) {
    until("the leader", async || same(cluster.leader(TOPIC, 0), Some(node))).await;
}

async fn move_to_second_broker(cluster: &TestCluster, side: &Side) {
    let key = PartitionKey::new(TOPIC, 0);
    let partitions = [(key.clone(), Some(vec![BrokerId(2)]))].into();
    let call = AlterPartitionReassignments { partitions, timeout_ms: 0 };
    side.admin.alter_partition_reassignments(call).await.remove(&key).unwrap().unwrap();
    until_leader(cluster, 2).await;
}

#[tokio::test]
async fn a_move_skips_the_uploaded_records_unless_the_store_is_down() {
    for (state, skips) in [(State::Up, true), (State::Down, false)] {
        let (bucket, cluster, side) = start(&[1], &[("local.retention.bytes", "-2")]).await;
        side.write(TOPIC, 0..60).await;
        let uploaded =
            async || same(side.offset(OffsetSpec::LatestTiered).await? >= Some(30), true);
        until("the uploads", uploaded).await;
        bucket.set(state);
        move_to_second_broker(&cluster, &side).await;
        bucket.set(State::Up);
        side.expect(&numbered(0..60)).await;
        let start = until("the start", async || side.offset(OffsetSpec::EarliestLocal).await).await;
        assert_eq!(start > Some(30), skips, "{start:?}");
    }
}

#[tokio::test]
async fn no_record_is_lost_while_the_leaders_are_killed() {
    let (_bucket, mut cluster, side) = start(&[1, 2, 3], &[]).await;
    side.fill(0..40).await;
    for end in [80, 120] {
        let leader = cluster.leader(TOPIC, 0).unwrap();
        cluster.broker(leader).kill();
        side.fill(end - 40..end).await;
        side.expect(&numbered(0..end)).await;
        cluster.broker(leader).restart();
        cluster.wait_until_in_sync();
    }
    side.expect(&numbered(0..120)).await;
}

#[tokio::test]
async fn the_late_write_of_a_frozen_leader_is_rejected() {
    let (bucket, mut cluster, side) = start(&[1, 2, 3], &[]).await;
    side.fill(0..40).await;
    bucket.set(State::FreezingManifest);
    side.write(TOPIC, 40..60).await;
    until("the frozen write", async || same(bucket.state(), State::Frozen)).await;
    cluster.broker(1).kill();
    side.fill(60..100).await;

    bucket.set(State::Up);
    let refused = State::Thawed(Err(ErrorKind::Conflict));
    until("the late write", async || same(bucket.state(), refused)).await;
    side.fill(100..140).await;
    side.expect(&numbered(0..140)).await;
}

#[tokio::test]
async fn a_new_replica_copies_only_the_local_part_and_knows_an_idle_producer() {
    let (_bucket, cluster, side) = start(&[1], &[]).await;
    let idle = side.producer(&[]);
    write(&idle, TOPIC, 0..5).await;
    side.fill(5..60).await;
    // With -2, local retention follows `retention.bytes`, so the new replica keeps everything that it copies.
    side.set("local.retention.bytes", "-2").await;

    let key = PartitionKey::new(TOPIC, 0);
    move_to_second_broker(&cluster, &side).await;
    side.expect(&numbered(0..60)).await;
    side.until_local_start(30).await;
    let producers = side.admin.describe_producers([key.clone()]).await.remove(&key).unwrap();
    let mut sequences: Vec<_> = producers.unwrap().iter().map(|one| one.last_sequence).collect();
    sequences.sort_unstable();
    assert_eq!(sequences, [4, 54]);
    assert_eq!(write(&idle, TOPIC, 60..61).await, [60]);
}

#[tokio::test]
async fn after_an_unclean_election_only_the_new_leaders_records_are_read() {
    let more = [("unclean.leader.election.enable", "true"), ("min.insync.replicas", "1")];
    let (_bucket, mut cluster, side) = start(&[1, 2], &more).await;
    side.write(TOPIC, 0..22).await;
    cluster.broker(2).kill();
    side.fill(22..70).await;
    cluster.broker(1).kill();
    cluster.broker(2).restart();
    until_leader(&cluster, 2).await;

    assert_eq!(side.write(TOPIC, 122..170).await, Vec::from_iter(22..70));
    side.until_local_start(40).await;
    let mut wanted = numbered(0..22);
    wanted.extend((22..70).map(|offset| (offset, (100 + offset).to_string())));
    side.expect(&wanted).await;
    until_positive(cluster.broker(2), "cut_segments").await;

    tier::restore_cut(&side.admin, TOPIC, 0, "saved", drop).await.unwrap();
    let read = async || side.read_topic("saved", StartAt::Offset(22), UNCOMMITTED).await;
    let saved = until("the cut records", read).await;
    assert!(saved.len() >= 18, "{saved:?}");
    assert_eq!(saved, numbered(22..22 + saved.len() as i64));
}
