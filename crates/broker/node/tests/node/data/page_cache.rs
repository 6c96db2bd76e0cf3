//! Tests `log.unread.cache.bytes`: which replicas are evicted from the page cache, and when.

use super::follower::{follower_with, leader_batch, records, respond, take};
use super::{batch, create, fetch_request, outcomes, partitions, produce_request};
use crate::support::{Broker, Options};
use headwater_node::PeerConnection;
use headwater_types::ErrorCode;

const MIB: u64 = 1 << 20;

fn settings(limit: &'static str) -> Vec<(&'static str, &'static str)> {
    vec![("log.unread.cache.bytes", limit), ("message.max.bytes", "5000000")]
}

fn broker_with_limit(limit: &'static str) -> Broker {
    let mut broker =
        Broker::start_with(Options { settings: settings(limit), ..Options::default() });
    create(&mut broker, "t", 2, &[]);
    broker
}

/// A 4 MiB record value, the size of one chunk of page cache eviction.
fn value() -> String {
    "x".repeat(4 << 20)
}

/// Appends 4 MiB, and returns the total MiB evicted from the page cache since the broker started.
fn append(broker: &mut Broker, partition: i32) -> u64 {
    let request = produce_request(1, vec![(partition, batch(broker, &[&value()], None))]);
    assert_eq!(outcomes(&broker.request(9, &request))[0].1, ErrorCode::None);
    broker.node.evicted_bytes() / MIB
}

fn consume(broker: &mut Broker, partition: i32) {
    let response = broker.request(12, &fetch_request(&[(partition, 0)]));
    let records = partitions(&response)[0].records.as_ref().expect("records");
    assert!(records.length() > 4 << 20);
}

#[test]
fn all_unread_replicas_share_the_limit() {
    let mut broker = broker_with_limit("8388608");
    assert_eq!([0, 1, 1, 0].map(|partition| append(&mut broker, partition)), [0, 0, 4, 8]);
    consume(&mut broker, 0);
}

#[test]
fn nothing_is_evicted_without_a_limit() {
    let mut broker = broker_with_limit("-1");
    assert_eq!([0, 0].map(|partition| append(&mut broker, partition)), [0, 0]);
}

#[test]
fn a_consumer_keeps_its_replica_cached_for_a_day() {
    let mut broker = broker_with_limit("4194304");
    assert_eq!(append(&mut broker, 0), 0);
    consume(&mut broker, 0);
    assert_eq!(append(&mut broker, 1), 0, "the oldest chunk has got a consumer");
    broker.advance_time(24 * 3_600_000);
    assert_eq!(append(&mut broker, 0), 0, "its chunks do not count");
    broker.advance_time(3_600_000);
    assert_eq!(append(&mut broker, 0), 4);
}

#[test]
fn one_task_evicts_at_a_time() {
    let mut broker = broker_with_limit("0");
    broker.hold_tasks(true);
    assert_eq!([0, 0].map(|partition| append(&mut broker, partition)), [0, 0]);
    assert_eq!(broker.tasks_held(), 1);
    broker.hold_tasks(false);
    assert_eq!(append(&mut broker, 0), 12);
}

#[test]
fn a_follower_evicts_unless_its_topic_is_compacted() {
    for (policy, evicted) in [("delete", 4 * MIB), ("compact", 0)] {
        let mut broker = follower_with(settings("0"), &[("cleanup.policy", policy)]);
        let ask = take(&mut broker, PeerConnection::Records);
        let data = records(leader_batch(&broker, &value(), 0, 0), 0);
        respond(&mut broker, &ask, data);
        assert_eq!(broker.node.evicted_bytes(), evicted, "{policy}");
    }
}
