//! Tests that replicas catch up no faster than the replication throttle allows.

use super::discarding::{send, set_in_sync};
use super::follower::{LEADER, ends, follower_with, leader_batch, records};
use super::leader::{all, fetch, fetched, leader_with, send_record};
use super::{partitions, values};
use headwater_metadata::command::Command;
use headwater_node::PeerConnection;
use headwater_protocol::messages::fetch::FetchRequest;
use headwater_types::BrokerId;

/// The throttle rate in bytes per second. It allows two batches per second, each with one short record.
const RATE: &str = "138";

#[test]
fn a_leader_throttles_only_listed_replicas_that_catch_up() {
    for (listed, expected) in [("*", 10), ("1:1,0:1", 10), ("1:1,0:3", 30)] {
        let settings = vec![("leader.replication.throttled.rate", RATE)];
        let mut broker =
            leader_with(settings, &[("leader.replication.throttled.replicas", listed)]);
        broker.command(Command::FenceBroker(BrokerId(3)));
        for _ in 0..30 {
            send_record(&mut broker, "a");
        }
        assert_eq!(values(&fetched(&mut broker, 2, all(0))).len(), 30, "broker 2 is in sync");
        fetched(&mut broker, 2, all(30));
        let mut end = 0;
        for _ in 0..50 {
            broker.advance_time(100);
            let request = FetchRequest { max_wait_ms: 0, ..fetch(&broker, 3, all(end)) };
            end += partitions(&broker.request(18, &request)).into_iter().flat_map(values).count()
                as i64;
        }
        assert_eq!(end, expected, "{listed}");
    }
}

#[test]
fn a_follower_throttles_itself_only_while_it_catches_up() {
    // The `1 +` stands for the first fetch, which is not throttled because it was sent while the replica was still in
    // sync.
    for (is_in_sync, expected) in [(false, 1 + 10), (true, 50)] {
        let settings = vec![("follower.replication.throttled.rate", RATE)];
        let mut broker =
            follower_with(settings, &[("follower.replication.throttled.replicas", "0:1")]);
        if !is_in_sync {
            set_in_sync(&mut broker, &[LEADER]);
        }
        for _ in 0..50 {
            broker.advance_time(100);
            if broker.asks.iter().any(|ask| ask.id.connection == PeerConnection::Records) {
                let data = records(leader_batch(&broker, "a", ends(&broker).0, 0), 1_000);
                send(&mut broker, data);
            }
        }
        assert_eq!(ends(&broker).0, expected);
    }
}
