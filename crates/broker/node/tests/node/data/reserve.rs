//! Tests which writes may use a log directory's reserve.

use super::follower::{ends, follower, leader_batch, records, requested_partition, respond, take};
use super::moves::request_move_of;
use super::transactions::{OK, end, init, stable, started, write};
use super::{batch, broker_with_topic, create, outcomes, produce_request};
use crate::support::{Broker, Options, produce};
use headwater_log::{Disk, OpenMode};
use headwater_node::{NodeEvent, PeerConnection, replica_fetch};
use headwater_types::ErrorCode;
use std::path::Path;

const DISK_BYTES: u64 = 4_000_000;
const RESERVED_BYTES: u64 = DISK_BYTES / 20;

fn free_bytes(broker: &Broker) -> u64 {
    broker.disk.space(Path::new("/")).expect("it is known").usable_bytes
}

/// Lets another program fill the disk, until a little less than the reserve is left.
pub(super) fn fill(broker: &mut Broker) {
    broker.disk.plan_failures(|plan| plan.capacity_bytes = Some(DISK_BYTES));
    let filler = broker.disk.open(Path::new("/filler"), OpenMode::Create).expect("it has room");
    filler.set_length(free_bytes(broker) - RESERVED_BYTES + 1).expect("it fits");
    broker.tick();
}

#[test]
fn a_producer_stops_at_the_reserve_and_learns_why() {
    let mut broker = broker_with_topic(&[]);
    broker.disk.plan_failures(|plan| plan.capacity_bytes = Some(DISK_BYTES));
    broker.tick();
    let request = produce_request(-1, vec![(0, batch(&broker, &[&"x".repeat(10_000)], None))]);
    while outcomes(&broker.request(9, &request))[0].1 == OK {}
    assert!((RESERVED_BYTES..RESERVED_BYTES + 11_000).contains(&free_bytes(&broker)));
    let response = broker.request(9, &request);
    assert_eq!(outcomes(&response)[0].1, ErrorCode::KafkaStorageError);
    assert!(format!("{response:?}").contains("log.dir.reserved.bytes keeps 200000"));
    broker.disk.plan_failures(|plan| plan.capacity_bytes = None);
    assert_eq!(outcomes(&broker.request(9, &request))[0].1, OK);
}

#[test]
fn coordinators_write_into_the_reserve_and_the_journal_does_not_use_it_up() {
    let (mut broker, producer) = started();
    assert_eq!(write(&mut broker, 12, producer, 0, 0), OK);
    fill(&mut broker);
    assert_eq!(write(&mut broker, 12, producer, 0, 1), ErrorCode::KafkaStorageError);
    assert_eq!(end(&mut broker, 5, producer, true).0, OK);
    assert_eq!(stable(&mut broker, 0), (2, 2, vec![]));
    for _ in 0..800 {
        init(&mut broker);
    }
    assert!(free_bytes(&broker) > RESERVED_BYTES / 4, "{}", free_bytes(&broker));
}

#[test]
fn an_idle_follower_reports_a_full_disk_and_still_copies_what_its_leader_has_accepted() {
    let mut broker = follower();
    (0..12).for_each(|_| broker.tick());
    fill(&mut broker);
    let report = take(&mut broker, PeerConnection::Reports);
    assert!(replica_fetch::is_full(requested_partition(&report)));
    for (offset, bytes) in [(0, 100), (1, 160_000)] {
        let fetch = take(&mut broker, PeerConnection::Records);
        let data = records(leader_batch(&broker, &"x".repeat(bytes), offset, 0), 0);
        respond(&mut broker, &fetch, data);
        assert_eq!(ends(&broker).0, 1);
    }
}

#[test]
fn a_move_between_log_directories_cannot_use_the_reserve() {
    let mut broker = Broker::start_with(Options { folders: 2, ..Options::default() });
    create(&mut broker, "t", 1, &[]);
    produce(&mut broker, "t", 0, 1);
    fill(&mut broker);
    request_move_of(&mut broker, "/logs-1", "t", 0);
    let events = broker.node.take_events();
    let is_full = |event: &NodeEvent| matches!(event, NodeEvent::MoveFailed { problem, .. } if problem.contains("disk is full"));
    assert!(events.iter().any(is_full), "{events:?}");
}

#[test]
fn a_full_disk_recognises_retries_and_keeps_a_producers_order() {
    let mut broker = broker_with_topic(&[]);
    let send = |broker: &mut Broker, id, sequence| {
        let request =
            produce_request(-1, vec![(0, batch(broker, &["a"], Some((id, 0, sequence))))]);
        outcomes(&broker.request(9, &request))[0].1
    };
    assert_eq!(send(&mut broker, 7, 0), OK);
    fill(&mut broker);
    assert_eq!(send(&mut broker, 7, 0), OK);
    assert_eq!(send(&mut broker, 8, 5), ErrorCode::KafkaStorageError);
    broker.disk.plan_failures(|plan| plan.capacity_bytes = None);
    assert_ne!(send(&mut broker, 8, 6), OK);
    assert_eq!([5, 6].map(|sequence| send(&mut broker, 8, sequence)), [OK; 2]);
}
