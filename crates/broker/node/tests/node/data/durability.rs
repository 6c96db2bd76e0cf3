//! Tests that crash handling follows the `durability` setting that was actually in effect on a replica.

use super::follower::{
    empty_response, ends, follower_with, leader_batch, records, requested_partition, respond, take,
};
use super::leader::{all, fetch, fetched, leader, send_record};
use super::partitions;
use crate::support::Broker;
use headwater_log::Fate;
use headwater_metadata::command::{
    Command, ConfigChange, ConfigOp, IncrementalAlterConfigs, ResourceChanges,
};
use headwater_metadata::image::ConfigResource;
use headwater_node::{PeerConnection, replica_fetch, start};
use headwater_types::EndOffset;

const REPLICATED: &[(&str, &str)] = &[("durability", "replicated")];

fn raise(broker: &mut Broker) {
    let change =
        ConfigChange { name: "durability".into(), op: ConfigOp::Set, value: Some("fsync".into()) };
    let resources =
        vec![ResourceChanges { resource: ConfigResource::topic("t"), changes: vec![change] }];
    let command = IncrementalAlterConfigs { resources, validate_only: false };
    broker.command(Command::IncrementalAlterConfigs(command));
}

fn ticks(broker: &mut Broker) {
    (0..3).for_each(|_| broker.tick());
}

/// Appends a record, and has both followers report it as fsynced. Returns the resulting high watermark.
fn replicate_one(broker: &mut Broker) -> i64 {
    send_record(broker, "a");
    fetched(broker, 2, all(1));
    fetched(broker, 3, all(1)).high_watermark
}

#[test]
fn a_raised_durability_counts_once_the_older_records_are_synced() {
    for is_synced in [false, true] {
        let mut broker = leader(REPLICATED);
        ticks(&mut broker);
        broker.hold_disk(!is_synced);
        assert_eq!(replicate_one(&mut broker), 1);
        raise(&mut broker);
        ticks(&mut broker);
        broker.restart(broker.disk.crash(|_| Fate::Lost));
        let told = start::lost_directories(&broker.node).expect("it has crashed");
        assert_eq!(told.unsynced.is_empty(), is_synced);
    }
}

#[test]
fn no_unsynced_record_is_committed_while_the_topic_list_cannot_be_written() {
    let mut broker = leader(REPLICATED);
    broker.hold_disk(true);
    assert_eq!(replicate_one(&mut broker), 0);
    broker.fill_disk(true);
    ticks(&mut broker);
    assert_eq!(ends(&broker), (1, 0));
    broker.fill_disk(false);
    ticks(&mut broker);
    assert_eq!(ends(&broker), (1, 1));
}

#[test]
fn the_higher_durability_of_leader_and_follower_applies() {
    for (configs, follower_syncs, expected) in
        [(REPLICATED, false, (1, false)), (REPLICATED, true, (0, false)), (&[], false, (0, true))]
    {
        let mut broker = leader(configs);
        ticks(&mut broker);
        send_record(&mut broker, "a");
        fetched(&mut broker, 2, all(1));
        let mut request = fetch(&broker, 3, all(1));
        request.max_wait_ms = 0;
        let named = &mut request.topics[0].partitions[0];
        replica_fetch::set_durable_end(named, EndOffset(0));
        if follower_syncs {
            replica_fetch::set_syncs(named);
        }
        let response = broker.request(18, &request);
        let data = partitions(&response)[0];
        assert_eq!((data.high_watermark, replica_fetch::wants_sync(data)), expected);
    }
}

#[test]
fn a_follower_syncs_for_a_leader_with_a_higher_durability() {
    let mut broker = follower_with(Vec::new(), REPLICATED);
    let first = take(&mut broker, PeerConnection::Records);
    assert!(replica_fetch::syncs(requested_partition(&first)), "the topic is not listed yet");
    ticks(&mut broker);
    let data = records(leader_batch(&broker, "a", 0, 0), 0);
    respond(&mut broker, &first, data);
    let second = take(&mut broker, PeerConnection::Records);
    assert!(!replica_fetch::syncs(requested_partition(&second)) && broker.asks.is_empty());
    let mut data = empty_response();
    replica_fetch::set_wants_sync(&mut data);
    respond(&mut broker, &second, data);
    let report = take(&mut broker, PeerConnection::Reports);
    assert_eq!(replica_fetch::durable_end(requested_partition(&report)), Some(EndOffset(1)));
}

#[test]
fn a_copy_of_a_log_directory_from_before_the_last_run_counts_as_lost() {
    let mut broker = leader(&[]);
    let run = |broker: &mut Broker, number: u8, registers: bool| {
        let incarnation = headwater_types::Uuid([number; 16]);
        let old = start::begin_run(&broker.node, incarnation).expect("written").len();
        if registers {
            let registration = start::registration(&broker.node, Vec::new(), incarnation);
            broker.command(Command::RegisterBroker(registration));
        }
        broker.restart(broker.disk.crash(|_| Fate::Lost));
        old
    };
    assert_eq!(run(&mut broker, 10, true), 0);
    let copy = broker.disk.crash(|_| Fate::Kept);
    assert_eq!([run(&mut broker, 11, false), run(&mut broker, 12, true)], [0, 0]);
    broker.restart(copy);
    assert_eq!(run(&mut broker, 13, false), 1);
    assert_eq!(start::lost_directories(&broker.node).expect("lost").directories.len(), 1);
}
