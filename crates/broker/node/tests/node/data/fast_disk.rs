//! Tests a follower whose disk is fast, so that its next fetch waits for the sync.

use super::busy::small;
use super::create_on;
use super::follower::{
    LEADER, empty_response, leader_batch, records, requested_partition, respond, take,
};
use crate::support::{Broker, ME, Options};
use headwater_node::{Outbox, PeerConnection, replica_fetch};
use headwater_types::Uuid;

/// The longest wait of a fetch for a sync.
const WAIT_MS: u64 = 50;

fn follower(log_dirs: u8, configs: &[(&str, &str)]) -> Broker {
    let mut broker = Broker::start_with(Options { folders: log_dirs, ..Options::default() });
    broker.disk.set_fast_commits(true);
    broker.register(LEADER, vec![Uuid([200; 16])]);
    create_on(&mut broker, "t", &[LEADER.0, ME.0], configs);
    broker
}

fn receive(broker: &mut Broker, offset: i64, bytes: usize) {
    let fetch = take(broker, PeerConnection::Records);
    let data = records(leader_batch(broker, &"x".repeat(bytes), offset, 0), 0);
    respond(broker, &fetch, data);
}

/// Pauses the disk during a sync of another topic.
fn begin_other_sync(broker: &mut Broker) {
    create_on(broker, "led", &[ME.0], &[]);
    let view = broker.node.view();
    let led = view.partitions.values().find(|one| &**one.name() == "led").expect("created");
    led.append(small(), None, broker.now, &mut Outbox::new()).expect("it leads");
    broker.hold_disk(true);
}

/// The connection, log end and durable end of each unanswered request.
fn requests(broker: &Broker) -> Vec<(PeerConnection, i64, i64)> {
    let all = broker.asks.iter().map(|ask| (ask.id.connection, requested_partition(ask)));
    all.map(|(on, it)| (on, it.fetch_offset, replica_fetch::durable_end(it).expect("tagged").0))
        .collect()
}

#[test]
fn one_fetch_reports_the_sync_and_asks_for_more() {
    for log_dirs in [1, 2] {
        let mut broker = follower(log_dirs, &[]);
        for offset in 0..3 {
            broker.hold_disk(true);
            receive(&mut broker, offset, 1);
            assert_eq!(requests(&broker), []);
            broker.hold_disk(false);
            assert_eq!(requests(&broker), [(PeerConnection::Records, offset + 1, offset + 1)]);
        }
        assert_eq!(broker.node.replica_fetch_counts(), [3, 0]);
    }
}

#[test]
fn a_sync_that_began_earlier_does_not_release_the_fetch() {
    let mut broker = follower(1, &[]);
    begin_other_sync(&mut broker);
    receive(&mut broker, 0, 1);
    assert!(broker.finish_one_sync());
    assert_eq!(requests(&broker), []);
    broker.hold_disk(false);
    assert_eq!(requests(&broker), [(PeerConnection::Records, 1, 1)]);
}

#[test]
fn a_hanging_sync_delays_one_fetch_until_the_next_tick() {
    let mut broker = follower(1, &[]);
    broker.hold_disk(true);
    receive(&mut broker, 0, 1);
    broker.advance_time(WAIT_MS);
    broker.tick();
    assert_eq!(requests(&broker), [(PeerConnection::Records, 1, 0)]);
    receive(&mut broker, 1, 1);
    assert_eq!(requests(&broker), [(PeerConnection::Records, 2, 0)]);
    broker.hold_disk(false);
    assert_eq!(requests(&broker)[1].0, PeerConnection::Reports);
}

#[test]
fn with_a_second_log_directory_a_hanging_sync_delays_one_fetch_briefly() {
    let mut broker = follower(2, &[]);
    // This wait sets the timer, which is then too early for the next one.
    receive(&mut broker, 0, 1);
    broker.advance_time(WAIT_MS / 2);
    broker.hold_disk(true);
    receive(&mut broker, 1, 1);
    broker.advance_time(WAIT_MS - 1);
    assert_eq!(requests(&broker), []);
    broker.advance_time(1);
    assert_eq!(requests(&broker), [(PeerConnection::Records, 2, 1)]);
    receive(&mut broker, 2, 1);
    assert_eq!(requests(&broker), [(PeerConnection::Records, 3, 1)]);
    broker.hold_disk(false);
    assert_eq!(requests(&broker)[1].0, PeerConnection::Reports);
}

#[test]
fn a_backlog_delays_no_fetch() {
    let mut broker = follower(1, &[]);
    broker.hold_disk(true);
    receive(&mut broker, 0, 300_000);
    receive(&mut broker, 1, 1);
    assert_eq!(requests(&broker), [(PeerConnection::Records, 2, 0)]);
    assert_eq!(broker.node.replica_fetch_counts(), [0, 2]);
}

#[test]
fn a_topic_that_needs_no_sync_does_not_wait_for_that_of_another() {
    let mut broker = follower(1, &[("durability", "replicated")]);
    (0..3).for_each(|_| broker.tick());
    let first = take(&mut broker, PeerConnection::Records);
    respond(&mut broker, &first, empty_response());
    begin_other_sync(&mut broker);
    receive(&mut broker, 0, 1);
    assert_eq!(requests(&broker), [(PeerConnection::Records, 1, 0)]);
}
