//! Tests fetching from followers: a consumer is directed to a replica in its own rack.

use super::discarding::{send, set_in_sync};
use super::follower::{LEADER, empty_response, follower_with, leader_batch, records};
use super::leader::{all, fetch, fetched, leader_with, send_record};
use super::{fetch_request, partitions, values};
use crate::support::Broker;
use headwater_metadata::command::Command;
use headwater_protocol::messages::fetch::{FetchRequest, PartitionData};
use headwater_types::{BrokerId, ErrorCode};

pub(super) const BY_RACK: [(&str, &str); 2] = [
    ("broker.rack", "rack-1"),
    ("replica.selector.class", "org.apache.kafka.common.replica.RackAwareReplicaSelector"),
];

pub(super) fn request(rack: &str, offset: i64) -> FetchRequest {
    FetchRequest { rack_id: rack.into(), ..fetch_request(&[(0, offset)]) }
}

/// Fetches from `offset` as a consumer in `rack`. Returns the error code, the preferred read replica and the record
/// count.
fn read(broker: &mut Broker, rack: &str, offset: i64) -> (i16, i32, usize) {
    let response = broker.request(12, &request(rack, offset));
    let data = partitions(&response)[0];
    (data.error_code, data.preferred_read_replica, values(data).len())
}

#[test]
fn a_leader_redirects_a_consumer_to_an_in_sync_follower_in_its_rack() {
    let mut broker = leader_with(BY_RACK.to_vec(), &[]);
    send_record(&mut broker, "a");
    let follower = broker.connect();
    broker.send_on(follower, 18, &fetch(&broker, 2, all(1)));
    fetched(&mut broker, 3, all(1));
    let told = broker.response_on::<FetchRequest>(follower, 18).expect("its consumers wait");
    assert_eq!(partitions(&told)[0].high_watermark, 1);
    assert_eq!(read(&mut broker, "rack-3", 0), (0, 3, 0));
    assert_eq!(read(&mut broker, "rack-3", 2), (ErrorCode::OffsetOutOfRange.code(), -1, 0));
    broker.command(Command::FenceBroker(BrokerId(3)));
    let mut damaged = fetch(&broker, 2, all(1));
    headwater_node::replica_fetch::set_damaged(&mut damaged.topics[0].partitions[0]);
    broker.send_on(follower, 18, &damaged);
    for rack in ["", "rack-1", "rack-2", "rack-3", "rack-9"] {
        assert_eq!(read(&mut broker, rack, 0), (0, -1, 1), "{rack}");
    }
}

#[test]
fn a_follower_serves_committed_records_while_it_is_in_sync() {
    let mut broker = follower_with(Vec::new(), &[]);
    let data = records(leader_batch(&broker, "a", 0, 0), 0);
    send(&mut broker, data);
    broker.send(12, &request("rack-1", 0));
    assert!(broker.response::<FetchRequest>(12).is_none(), "the record is not committed");
    send(&mut broker, PartitionData { high_watermark: 1, ..empty_response() });
    let response = broker.response::<FetchRequest>(12).expect("now it is");
    assert_eq!(values(partitions(&response)[0]), [(0, "a".to_owned())]);
    let sent_back = (ErrorCode::NotLeaderOrFollower.code(), -1, 0);
    assert_eq!(read(&mut broker, "rack-1", 2), sent_back);
    assert_eq!(read(&mut broker, "", 0), (0, -1, 1), "it needs neither a selector nor a rack");
    let of_old_client = broker.request(10, &request("", 0));
    assert_eq!(partitions(&of_old_client)[0].error_code, sent_back.0);
    set_in_sync(&mut broker, &[LEADER]);
    assert_eq!(read(&mut broker, "rack-1", 0), sent_back);
}
