//! Tests planned changes of leader. The broker leads, and the tests act as its followers, brokers 2 and 3.

use super::discarding::{image, reassignment};
use super::leader::{advance_time, all, fetched, leader_on};
use super::{batch, outcomes, produce_request};
use crate::support::{Broker, ME, Options};
use headwater_metadata::command::{Command, ElectLeaders, ElectionType};
use headwater_node::{ConnectionId, Outbox};
use headwater_protocol::messages::elect_leaders::ElectLeadersRequest;
use headwater_protocol::messages::produce::ProduceRequest;
use headwater_types::{BrokerId, ErrorCode};

const SUCCESSOR: BrokerId = BrokerId(2);

fn leader() -> Broker {
    leader_on(Options { transfers_leaders: true, ..Options::default() }, &[])
}

/// Produces a record with acks=1 on a new connection.
fn write(broker: &mut Broker) -> ConnectionId {
    let request = produce_request(1, vec![(0, batch(broker, &["a"], None))]);
    let producer = broker.connect();
    broker.send_on(producer, 9, &request);
    producer
}

fn outcome(broker: &mut Broker, producer: ConnectionId) -> Option<ErrorCode> {
    Some(outcomes(&broker.response_on::<ProduceRequest>(producer, 9)?)[0].1)
}

fn acknowledge(broker: &mut Broker) {
    let producer = write(broker);
    assert_eq!(outcome(broker, producer), Some(ErrorCode::None));
}

fn elect(broker: &mut Broker) {
    broker.command(reassignment(&[SUCCESSOR, ME, BrokerId(3)]));
    let election = ElectionType::Preferred;
    broker.command(Command::ElectLeaders(ElectLeaders { election, partitions: None }));
}

fn move_away(broker: &mut Broker) {
    broker.command(reassignment(&[SUCCESSOR, BrokerId(3)]));
}

#[test]
fn the_successor_leads_only_once_it_has_every_acknowledged_record() {
    for begin in [elect, move_away] {
        let broker = &mut leader();
        acknowledge(broker);
        begin(broker);
        acknowledge(broker);
        fetched(broker, 2, all(1));
        let paused = write(broker);
        assert_eq!((outcome(broker, paused), image(broker).leader), (None, Some(ME)));
        fetched(broker, 2, all(2));
        assert_eq!(image(broker).leader, Some(SUCCESSOR));
        assert_eq!(image(broker).isr.len(), image(broker).replicas.len());
        assert_eq!(outcome(broker, paused), Some(ErrorCode::NotLeaderOrFollower));
    }
}

#[test]
fn a_successor_that_hangs_pauses_producers_for_a_second_and_leaves_the_leader_in_place() {
    let broker = &mut leader();
    acknowledge(broker);
    elect(broker);
    acknowledge(broker);
    fetched(broker, 2, all(1));
    let paused = write(broker);
    broker.advance_time(1_000);
    assert_eq!((outcome(broker, paused), image(broker).leader), (Some(ErrorCode::None), Some(ME)));
    acknowledge(broker);
    advance_time(broker, 6, &[2, 3], 4);
    assert_eq!(image(broker).leader, Some(SUCCESSOR));
}

#[test]
fn elect_leaders_answers_when_the_leader_has_changed() {
    for (catches_up, error) in
        [(true, ErrorCode::None), (false, ErrorCode::PreferredLeaderNotAvailable)]
    {
        let broker = &mut leader();
        acknowledge(broker);
        broker.command(reassignment(&[SUCCESSOR, ME, BrokerId(3)]));
        let request =
            ElectLeadersRequest { topic_partitions: None, timeout_ms: 900, ..Default::default() };
        let operator = broker.connect();
        broker.send_on(operator, 2, &request);
        assert!(broker.response_on::<ElectLeadersRequest>(operator, 2).is_none());
        fetched(broker, 2, all(catches_up.into()));
        broker.advance_time(900);
        let response = broker.response_on::<ElectLeadersRequest>(operator, 2).expect("answered");
        assert_eq!(
            response.replica_election_results[0].partition_result[0].error_code,
            error.code()
        );
    }
}

#[test]
fn a_stopping_broker_waits_for_its_followers_and_acknowledges_only_commits() {
    let broker = &mut leader();
    acknowledge(broker);
    broker.node.begin_drain(broker.now, &mut Outbox::new());
    fetched(broker, 2, all(1));
    assert!(broker.node.has_unreplicated_records());
    fetched(broker, 3, all(1));
    let late = write(broker);
    assert!(!broker.node.has_unreplicated_records() && outcome(broker, late).is_none());
}

#[test]
fn a_stopping_broker_leaves_only_followers_with_its_acknowledged_records_in_the_isr() {
    for (third_end, isr) in [(1, &[1, 3][..]), (0, &[1, 2, 3])] {
        let broker = &mut leader();
        acknowledge(broker);
        broker.node.begin_drain(broker.now, &mut Outbox::new());
        for _ in 0..2 {
            fetched(broker, 2, all(0));
            fetched(broker, 3, all(third_end));
            broker.advance_time(500);
            broker.tick();
        }
        assert_eq!(super::leader::in_sync(broker), isr);
        assert_eq!(broker.node.has_unreplicated_records(), third_end == 0);
    }
}
