//! Tests which responses wait for the share coordinator to persist state, and that the persisted state is the one used
//! after a restart or an offset reset.

use super::*;
use crate::data::create_on;
use headwater_types::{BrokerId, Uuid};

#[test]
fn only_the_response_to_an_acknowledgement_waits_for_the_sync() {
    let mut broker = started();
    let (mut a, mut b) = (Member::new(&mut broker, "a"), Member::new(&mut broker, "b"));
    append(&mut broker, &["0", "1"]);
    assert_eq!(a.fetch(&mut broker, &[]), [(0, 1, 1)]);
    b.wait(&mut broker, 1);
    broker.hold_disk(true);
    broker.send_on(a.connection, V, &a.acknowledgement(&[(0, 0, ACCEPT), (1, 1, RELEASE)]));
    assert_eq!(b.response(&mut broker), Some(vec![(1, 1, 2)]));
    assert!(broker.response_on::<ShareAcknowledgeRequest>(a.connection, V).is_none());
    broker.hold_disk(false);
    let response = broker.response_on::<ShareAcknowledgeRequest>(a.connection, V).expect("stored");
    assert_eq!(response.responses[0].partitions[0].error_code, 0);
}

#[test]
fn a_write_that_fails_is_reported_and_repeated() {
    let mut broker = started();
    let mut a = Member::new(&mut broker, "a");
    append(&mut broker, &["0"]);
    assert_eq!(a.fetch(&mut broker, &[]), [(0, 0, 1)]);
    broker.hold_disk(true);
    broker.send_on(a.connection, V, &a.acknowledgement(&[(0, 0, ACCEPT)]));
    broker.advance_time(10_000);
    broker.tick();
    let response =
        broker.response_on::<ShareAcknowledgeRequest>(a.connection, V).expect("too late");
    assert_eq!(
        code(response.responses[0].partitions[0].error_code),
        ErrorCode::CoordinatorNotAvailable
    );
    broker.hold_disk(false);
    broker.advance_time(100);
    append(&mut broker, &["1"]);
    assert_eq!((a.fetch(&mut broker, &[]), stored_start(&mut broker)), (vec![(1, 1, 1)], 1));
}

#[test]
fn a_leader_with_followers_delivers_only_after_a_write() {
    let mut broker = started();
    broker.register(BrokerId(2), vec![Uuid([200; 16])]);
    broker.delete_topic("t");
    create_on(&mut broker, "t", &[1, 2], &[("min.insync.replicas", "1")]);
    reset(&mut broker, 0, 1, 0);
    // Produce a record that the follower never fetches, and advance time until the follower drops out of the ISR.
    broker.request(9, &produce_request(1, vec![(0, batch(&broker, &["0"], None))]));
    for _ in 0..90 {
        broker.advance_time(1_000);
        broker.tick();
    }
    append(&mut broker, &["1"]);
    let mut a = Member::new(&mut broker, "a");
    assert_eq!(acquired(&a.fetch_with(&mut broker, |it| it.max_records = 1)), [(0, 0, 1)]);
    broker.hold_disk(true);
    broker.send_on(a.connection, V, &a.request(&[]));
    broker.advance_time(0);
    assert_eq!(a.response(&mut broker), None);
    broker.hold_disk(false);
    assert_eq!(a.response(&mut broker), Some(vec![(1, 1, 1)]));
}

#[test]
fn a_restart_redelivers_all_but_the_accepted_records() {
    let mut broker = started();
    let mut a = Member::new(&mut broker, "a");
    append(&mut broker, &["0", "1", "2"]);
    assert_eq!(a.fetch(&mut broker, &[]), [(0, 2, 1)]);
    assert_eq!(a.acknowledge(&mut broker, &[(1, 1, ACCEPT), (2, 2, RELEASE)]), OK);
    broker.kill_and_restart();
    a.connection = broker.connect();
    assert_eq!(code(a.fetch_with(&mut broker, |_| {}).error_code), ErrorCode::ShareSessionNotFound);
    a.epoch = 0;
    assert_eq!(
        acquired(&a.fetch_with(&mut broker, |it| it.max_wait_ms = 500)),
        [(0, 0, 1), (2, 2, 2)]
    );
}

#[test]
fn a_new_member_sees_an_offset_reset() {
    let mut broker = started();
    let (mut a, mut b) = (Member::new(&mut broker, "a"), Member::new(&mut broker, "b"));
    append(&mut broker, &["0", "1"]);
    assert_eq!(a.fetch(&mut broker, &[]), [(0, 1, 1)]);
    assert_eq!(a.acknowledge(&mut broker, &[(0, 1, ACCEPT)]), OK);
    reset(&mut broker, 0, 2, 1);
    assert_eq!(b.fetch(&mut broker, &[]), [(1, 1, 1)]);
}

#[test]
fn an_acknowledgement_from_before_a_reset_fails() {
    let mut broker = started();
    let mut a = Member::new(&mut broker, "a");
    append(&mut broker, &["0"]);
    assert_eq!(a.fetch(&mut broker, &[]), [(0, 0, 1)]);
    reset(&mut broker, 0, 2, 0);
    assert_eq!(a.acknowledge(&mut broker, &[(0, 0, ACCEPT)]), ErrorCode::NotLeaderOrFollower);
    assert_eq!(a.fetch(&mut broker, &[]), [(0, 0, 1)]);
}

#[test]
fn a_fetch_waits_without_an_error_until_there_is_a_state() {
    let mut broker = started();
    broker.delete_topic("t");
    create(&mut broker, "t", 1, &[]);
    append(&mut broker, &["0"]);
    let mut a = Member::new(&mut broker, "a");
    a.wait(&mut broker, 1);
    broker.advance_time(10_000);
    let (notices, _) = broker.node.take_share_notices();
    assert_eq!(
        notices.iter().map(|one| &*one.detail).collect::<Vec<_>>(),
        ["the group has not initialised it"]
    );
    reset(&mut broker, 0, 1, -1);
    broker.advance_time(500);
    assert_eq!(a.response(&mut broker), Some(vec![(0, 0, 1)]));
}

#[test]
fn an_idle_share_partition_is_dropped_and_loaded_again() {
    let mut broker = started();
    let mut a = Member::new(&mut broker, "a");
    append(&mut broker, &["0"]);
    assert_eq!(a.fetch(&mut broker, &[]), [(0, 0, 1)]);
    assert_eq!(a.acknowledge(&mut broker, &[(0, 0, RELEASE)]), OK);
    for (ms, loaded) in [(59_999, 1), (1, 0)] {
        broker.advance_time(ms);
        broker.tick();
        assert_eq!(broker.node.share_metrics(broker.now).partitions.len(), loaded);
    }
    assert_eq!(a.fetch(&mut broker, &[]), [(0, 0, 2)]);
}
