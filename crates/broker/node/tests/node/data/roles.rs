//! Tests which state a replica keeps when it gains or loses leadership.

use super::produce::set_in_sync;
use super::{batch, broker_with_topic, create_replicated, outcomes, produce_request};
use crate::support::{Broker, ME, produce};
use headwater_metadata::command::Command;
use headwater_node::{Partition, PartitionError, PendingAppend};
use headwater_protocol::messages::describe_cluster::DescribeClusterRequest;
use headwater_protocol::messages::elect_leaders::{ElectLeadersRequest, TopicPartitions};
use headwater_protocol::messages::metadata::MetadataRequest;
use headwater_protocol::messages::produce::ProduceRequest;
use headwater_types::{BrokerId, EndOffset, ErrorCode, LeaderEpoch, Offset, PartitionIndex, Uuid};
use std::sync::Arc;

fn partition(broker: &Broker) -> Arc<Partition> {
    Arc::clone(broker.node.view().partitions.values().next().expect("one is held here"))
}

/// The high watermark of the broker's first partition.
fn high_watermark(broker: &Broker) -> EndOffset {
    partition(broker).status().ends.expect("the log is open").high_watermark
}

#[test]
fn a_leader_that_has_not_written_knows_where_its_epoch_begins() {
    let mut broker = broker_with_topic(&[]);
    produce(&mut broker, "t", 0, 3);
    broker.command(Command::FenceBroker(ME));
    broker.command(Command::UnfenceBroker(ME));
    let (epoch, latest, before) = partition(&broker)
        .with_log(LeaderEpoch::NONE, broker.now, |view| {
            (view.epoch, view.log.latest_epoch(), view.log.epoch_end(LeaderEpoch(0)))
        })
        .expect("led again");
    assert!(epoch > LeaderEpoch(0));
    assert_eq!(latest, Some(epoch));
    assert_eq!(before.map(|before| before.end), Some(EndOffset(3)));
}

#[test]
fn the_high_watermark_survives_lost_leadership_and_a_restart() {
    let mut broker = broker_with_topic(&[]);
    produce(&mut broker, "t", 0, 3);
    assert_eq!(high_watermark(&broker), EndOffset(3));
    broker.command(Command::FenceBroker(ME));
    assert_eq!(high_watermark(&broker), EndOffset(3));
    broker.node.write_checkpoints().expect("there is room");
    broker.kill_and_restart();
    // Send a request to make the broker open the log. It does so even though the partition has no leader.
    broker.send(7, &super::latest(0));
    assert_eq!(high_watermark(&broker), EndOffset(3));
}

#[test]
fn a_pending_append_is_committed_only_if_its_own_records_are() {
    let mut broker = broker_with_topic(&[]);
    produce(&mut broker, "t", 0, 3);
    let partition = partition(&broker);
    let pending_append = PendingAppend { last: Offset(2), epoch: LeaderEpoch(0) };
    assert!(partition.is_append_committed(pending_append).expect("led here"));
    broker.command(Command::FenceBroker(ME));
    assert!(matches!(
        partition.is_append_committed(pending_append),
        Err(PartitionError::NotLeader)
    ));
    broker.command(Command::UnfenceBroker(ME));
    assert!(
        partition
            .is_append_committed(pending_append)
            .expect("led again, and the records are there")
    );
    for lost in [
        PendingAppend { epoch: LeaderEpoch(1), ..pending_append },
        PendingAppend { last: Offset(3), ..pending_append },
    ] {
        assert!(
            matches!(partition.is_append_committed(lost), Err(PartitionError::NotLeader)),
            "{lost:?}"
        );
    }
}

#[test]
fn a_producer_that_is_woken_too_early_goes_on_waiting() {
    let mut broker = broker_with_topic(&[]);
    broker.hold_disk(true);
    broker.send(9, &produce_request(-1, vec![(0, batch(&broker, &["a"], None))]));
    // Lose and regain the leadership in one step. That wakes the produce request while its record is still unsynced.
    broker.commands_at_once(&[Command::FenceBroker(ME), Command::UnfenceBroker(ME)]);
    assert!(broker.response::<ProduceRequest>(9).is_none());
    broker.hold_disk(false);
    let response = broker.response::<ProduceRequest>(9).expect("the record is committed");
    assert_eq!(outcomes(&response), [(0, ErrorCode::None, 0)]);
}

#[test]
fn a_broker_that_has_returned_leads_again_where_it_is_the_first_replica() {
    let mut broker = Broker::start();
    broker.register(BrokerId(2), vec![Uuid([2; 16])]);
    create_replicated(&mut broker, "t", 2, 2);
    let leaders = |broker: &Broker| {
        let topic = broker.image.topic_named("t").expect("created");
        topic.partitions().map(|(_, one)| one.leader.expect("it has one").0).collect::<Vec<_>>()
    };
    let before = leaders(&broker);
    assert!(before.contains(&1) && before.contains(&2), "{before:?}");
    broker.tick();
    broker.command(Command::FenceBroker(ME));
    broker.command(Command::UnfenceBroker(ME));
    assert_eq!(leaders(&broker), [2, 2]);
    let lost = before.iter().position(|leader| *leader == 1).expect("one of them");
    let lost = PartitionIndex(i32::try_from(lost).expect("0 or 1"));
    set_in_sync(&mut broker, lost, &[2, 1]);
    broker.advance_time(299_999);
    broker.tick();
    assert_eq!(leaders(&broker), [2, 2]);
    broker.advance_time(1);
    broker.tick();
    assert_eq!(leaders(&broker), before);

    // An administrator can request the election without waiting for the periodic leader rebalance.
    broker.command(Command::FenceBroker(ME));
    broker.command(Command::UnfenceBroker(ME));
    set_in_sync(&mut broker, lost, &[2, 1]);
    let partitions = vec![0, 1];
    let topic = TopicPartitions { topic: "t".into(), partitions, ..TopicPartitions::default() };
    let request = ElectLeadersRequest {
        election_type: 0,
        topic_partitions: Some(vec![topic]),
        timeout_ms: 1_000,
        ..ElectLeadersRequest::default()
    };
    let response = broker.request(2, &request);
    assert_eq!(leaders(&broker), before);
    let told = response.replica_election_results[0].partition_result.iter();
    let codes: Vec<_> = told.map(|one| (one.partition_id, one.error_code)).collect();
    let expected = |index: i32| match index == lost.0 {
        true => ErrorCode::None.code(),
        false => ErrorCode::ElectionNotNeeded.code(),
    };
    assert_eq!(codes, [(0, expected(0)), (1, expected(1))]);
}

#[test]
fn metadata_names_a_controller_that_it_lists() {
    let mut broker = Broker::start();
    broker.register(BrokerId(2), vec![Uuid([200; 16])]);
    let told = |broker: &mut Broker| {
        let response = broker.request(12, &MetadataRequest::default());
        let listed: Vec<_> = response.brokers.iter().map(|one| one.node_id).collect();
        (response.controller_id, listed)
    };
    assert_eq!(told(&mut broker), (ME.0, vec![ME.0, 2]));
    broker.command(Command::FenceBroker(ME));
    assert_eq!(told(&mut broker), (2, vec![2]));
    broker.command(Command::FenceBroker(BrokerId(2)));
    assert_eq!(told(&mut broker), (ME.0, vec![ME.0]), "librdkafka would never connect again");
    let described = broker.request(1, &DescribeClusterRequest::default());
    assert_eq!((described.controller_id, described.brokers.len()), (-1, 0));
}

#[test]
fn a_partition_whose_lock_is_held_does_not_delay_the_metadata_of_others() {
    let mut broker = super::leader::leader(&[]);
    let held = super::follower::partition(&broker);
    super::create_on(&mut broker, "u", &[ME.0, 2, 3], &[]);
    let (view, now, any) = (broker.node.view(), broker.now, headwater_types::LeaderEpoch::NONE);
    let led = || view.partitions.values().filter(|one| one.offsets(any, now).is_ok()).count();
    held.with_log(any, now, |_| broker.command(Command::FenceBroker(ME))).expect("it leads");
    assert_eq!(led(), 1);
    broker.tick();
    assert_eq!(led(), 0);
}
