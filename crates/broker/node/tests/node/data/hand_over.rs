//! Tests when a broker gives way: it is full, cut off from its followers, or left behind by the metadata.

use super::leader::{advance_time, all, fetch, in_sync, leader, send_record};
use super::reserve::fill;
use super::{
    batch, create, create_on, create_replicated, end, fetch_request, latest, outcomes, partitions,
    produce_request, values,
};
use crate::support::{Broker, ME, Options};
use headwater_metadata::command::Command;
use headwater_metadata::image::PartitionImage;
use headwater_node::NodeEvent;
use headwater_node::quorum::{QuorumSource, QuorumStatus};
use headwater_node::replica_fetch::set_full;
use headwater_protocol::messages::fetch::FetchRequest;
use headwater_types::{BrokerId, ErrorCode, PartitionIndex};
use std::sync::Arc;

const MIN_TWO: &[(&str, &str)] = &[("min.insync.replicas", "2")];

fn state(broker: &Broker, topic: &str, partition: i32) -> PartitionImage {
    let image = &broker.node.view().image;
    image
        .topic_named(topic)
        .and_then(|topic| topic.partition(PartitionIndex(partition)))
        .expect("created")
        .clone()
}

fn leads(broker: &Broker) -> bool {
    state(broker, "t", 0).leader == Some(ME)
}

/// Produces with acks=1.
fn write(broker: &mut Broker, producer: Option<(i64, i16, i32)>) -> ErrorCode {
    let request = produce_request(1, vec![(0, batch(broker, &["a"], producer))]);
    outcomes(&broker.request(9, &request))[0].1
}

/// Fetches as a full follower, and returns the number of records.
fn fetch_as_full(broker: &mut Broker, replica: i32, end: i64) -> usize {
    let mut request = FetchRequest { max_wait_ms: 0, ..fetch(broker, replica, all(end)) };
    set_full(&mut request.topics[0].partitions[0]);
    partitions(&broker.request(18, &request)).into_iter().flat_map(values).count()
}

#[test]
fn other_errors_and_duplicates_do_not_delay_the_hand_over_of_a_full_leader() {
    let mut broker = leader(MIN_TWO);
    write(&mut broker, Some((7, 0, 0)));
    broker.fill_disk(true);
    for _ in 0..4 {
        for sequence in [1, 2, 0] {
            write(&mut broker, Some((7, 0, sequence)));
        }
        advance_time(&mut broker, 1, &[2, 3], 1);
    }
    assert_eq!(in_sync(&broker), [2, 3]);
    assert_eq!(write(&mut broker, None), ErrorCode::NotLeaderOrFollower);
}

#[test]
fn a_full_leader_hands_over_only_when_its_followers_have_the_acknowledged_records() {
    let mut broker = leader(MIN_TWO);
    write(&mut broker, None);
    fill(&mut broker);
    for followers_end in [0, 0, 0, 0, 0, 1] {
        assert_eq!(write(&mut broker, None), ErrorCode::KafkaStorageError);
        advance_time(&mut broker, 1, &[2, 3], followers_end);
    }
    assert!(!leads(&broker));
}

#[test]
fn a_full_leader_hands_over_before_any_write_has_failed() {
    let mut broker = leader(MIN_TWO);
    write(&mut broker, None);
    fill(&mut broker);
    for _ in 0..10 {
        advance_time(&mut broker, 1, &[2, 3], 1);
    }
    assert!(!leads(&broker));
}

#[test]
fn nothing_moves_if_all_replicas_are_full() {
    let mut broker = leader(&[("min.insync.replicas", "1")]);
    send_record(&mut broker, "a");
    fill(&mut broker);
    for _ in 0..10 {
        assert_eq!([2, 3].map(|id| fetch_as_full(&mut broker, id, 0)), [1, 1]);
        assert_eq!(write(&mut broker, None), ErrorCode::KafkaStorageError);
        advance_time(&mut broker, 1, &[], 0);
    }
    assert_eq!(in_sync(&broker), [1, 2, 3]);
}

#[test]
fn a_full_follower_leaves_the_isr_unless_commits_need_it() {
    let mut broker = leader(MIN_TWO);
    assert_eq!(write(&mut broker, None), ErrorCode::None);
    assert_eq!(fetch_as_full(&mut broker, 3, 0), 0);
    advance_time(&mut broker, 2, &[2], 0);
    assert_eq!(fetch_as_full(&mut broker, 2, 0), 1);
    advance_time(&mut broker, 2, &[], 0);
    assert_eq!(in_sync(&broker), [1, 2]);
    assert_eq!(write(&mut broker, None), ErrorCode::KafkaStorageError);
    advance_time(&mut broker, 1, &[2], 1);
    assert_eq!(write(&mut broker, None), ErrorCode::None);
}

#[test]
fn a_full_broker_gets_no_new_replicas_or_leaders_until_it_has_room() {
    let mut broker = leader(&[]);
    fill(&mut broker);
    create_replicated(&mut broker, "two", 6, 2);
    create_replicated(&mut broker, "three", 6, 3);
    for partition in 0..6 {
        assert!(!state(&broker, "two", partition).replicas.contains(&ME));
        assert_ne!(state(&broker, "three", partition).leader, Some(ME));
    }
    create_on(&mut broker, "manual", &[2, 1, 3], &[]);
    broker.command(Command::UnregisterBroker(BrokerId(2)));
    assert_eq!(state(&broker, "manual", 0).leader, Some(BrokerId(3)));
    broker.disk.plan_failures(|plan| plan.capacity_bytes = None);
    advance_time(&mut broker, 5, &[], 0);
    create_replicated(&mut broker, "later", 2, 1);
    assert!((0..2).any(|partition| state(&broker, "later", partition).leader == Some(ME)));
}

#[test]
fn a_leader_that_is_cut_off_hands_over_to_the_follower_with_all_committed_records() {
    let mut broker = leader(MIN_TWO);
    send_record(&mut broker, "a");
    advance_time(&mut broker, 20, &[3], 1);
    assert!(leads(&broker), "one follower is enough");
    advance_time(&mut broker, 20, &[], 1);
    let state = state(&broker, "t", 0);
    assert_eq!((state.leader, state.elr), (Some(BrokerId(3)), vec![ME]));
    assert_eq!(write(&mut broker, None), ErrorCode::NotLeaderOrFollower);
    let mut events = broker.node.take_events();
    events.retain(|event| matches!(event, NodeEvent::CutOff { .. }));
    assert_eq!(events, [NodeEvent::CutOff { partitions: 1 }]);
}

#[test]
fn a_leader_that_is_cut_off_stays_if_a_successor_would_lose_records_or_could_not_commit() {
    for (min, writes) in [("2", 1), ("3", 0), ("1", 0)] {
        let mut broker = leader(&[("min.insync.replicas", min)]);
        advance_time(&mut broker, 2, &[2, 3], 0);
        for _ in 0..writes {
            write(&mut broker, None);
        }
        advance_time(&mut broker, 60, &[], 0);
        assert!(leads(&broker), "min.insync.replicas={min}");
    }
}

struct LeftBehind;

impl QuorumSource for LeftBehind {
    fn status(&self) -> QuorumStatus {
        QuorumStatus::default()
    }

    fn is_left_behind(&self) -> bool {
        true
    }
}

#[test]
fn a_broker_that_is_left_behind_sends_its_clients_away() {
    let mut broker =
        Broker::start_with(Options { quorum: Arc::new(LeftBehind), ..Options::default() });
    create(&mut broker, "t", 1, &[]);
    broker.tick();
    let not_leader = ErrorCode::NotLeaderOrFollower;
    assert_eq!(write(&mut broker, None), not_leader);
    let response = broker.request(12, &fetch_request(&[(0, 0)]));
    assert_eq!(partitions(&response)[0].error_code, not_leader.code());
    broker.send(7, &latest(0));
    assert_eq!(end(&mut broker), Some((not_leader.code(), -1)));
}
