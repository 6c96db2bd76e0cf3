//! Tests that groups are loaded from their `__consumer_offsets` partition, and unloaded, as its leadership changes.

use super::{
    code, commit, committed, committed_v1, committing, coordinator, coordinator_with, create,
    member_of, syncing,
};
use crate::support::{Broker, ME, Options, produce};
use headwater_log::{Disk, Fate, OpenMode};
use headwater_metadata::command::Command;
use headwater_node::NodeEvent;
use headwater_protocol::messages::alter_replica_log_dirs::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
};
use headwater_protocol::messages::heartbeat::HeartbeatRequest;
use headwater_protocol::messages::sync_group::SyncGroupRequest;
use headwater_types::{BrokerId, ErrorCode};
use std::path::PathBuf;

#[test]
fn acknowledged_group_state_survives_a_crash_that_loses_all_unsynced_data() {
    let mut broker = coordinator();
    let joined = member_of(&mut broker, "g");
    commit(&mut broker, "other", "t", 5);
    commit(&mut broker, "other", "t", 6);
    broker.restart(broker.disk.crash(|_| Fate::Lost));
    assert_eq!(committed(&mut broker, "other", "t"), Ok(6));
    // The member that joined before the crash keeps its generation and assignment, without rejoining.
    let heartbeat = HeartbeatRequest {
        group_id: "g".into(),
        generation_id: joined.generation_id,
        member_id: joined.member_id.clone(),
        ..Default::default()
    };
    assert_eq!(code(broker.request(3, &heartbeat).error_code), ErrorCode::None);
    let synced = broker.request(3, &syncing("g", &joined, Vec::new()));
    assert_eq!(&*synced.assignment, b"all");
}

#[test]
fn groups_return_load_in_progress_while_their_log_is_read() {
    let mut broker = coordinator();
    commit(&mut broker, "g", "t", 5);
    broker.hold_tasks(true);
    broker.kill_and_restart();
    let wait = Err(ErrorCode::CoordinatorLoadInProgress);
    assert_eq!(committed(&mut broker, "g", "t"), wait);
    assert_eq!(committed_v1(&mut broker, "g", "t"), wait, "it would begin at the start else");
    broker.hold_tasks(false);
    assert_eq!(committed(&mut broker, "g", "t"), Ok(5));
}

#[test]
fn a_groups_lag_is_known_after_a_restart_even_if_the_topic_is_unused() {
    let mut broker = coordinator();
    produce(&mut broker, "t", 0, 7);
    commit(&mut broker, "g", "t", 5);
    broker.kill_and_restart();
    assert_eq!(committed(&mut broker, "g", "t"), Ok(5));
    let mut lag = || {
        let groups = broker.group_statuses().groups;
        groups[0].offsets.as_ref().expect("few")[0].lag
    };
    assert_eq!(lag(), None, "its log is being opened");
    assert_eq!(lag(), Some(2));
}

#[test]
fn a_commit_response_waits_until_the_offset_is_durable() {
    let mut broker = coordinator();
    broker.hold_disk(true);
    broker.send(8, &committing("g", "t", 5));
    assert!(broker.response::<super::OffsetCommitRequest>(8).is_none());
    let reader = broker.connect();
    broker.send_on(reader, 8, &super::fetching("g", "t"));
    broker.hold_disk(false);
    let response = broker.response::<super::OffsetCommitRequest>(8).expect("answered");
    assert_eq!(code(response.topics[0].partitions[0].error_code), ErrorCode::None);
}

#[test]
fn a_commit_is_not_confirmed_if_leadership_was_lost_and_regained_meanwhile() {
    let mut broker = coordinator();
    commit(&mut broker, "g", "t", 4);
    broker.hold_disk(true);
    broker.send(8, &committing("g", "t", 5));
    broker.commands_at_once(&[Command::FenceBroker(ME), Command::UnfenceBroker(ME)]);
    broker.hold_disk(false);
    let response = broker.response::<super::OffsetCommitRequest>(8).expect("answered");
    assert_eq!(code(response.topics[0].partitions[0].error_code), ErrorCode::NotCoordinator);
    assert_eq!(committed(&mut broker, "g", "t"), Ok(5), "the new epoch has loaded the log");
}

#[test]
fn waiting_members_get_not_coordinator_when_the_offsets_topic_is_deleted() {
    let mut broker = coordinator();
    let first = member_of(&mut broker, "g");
    // A second member's JoinGroup stays pending, because the first member has not rejoined.
    let second = broker.connect();
    let given = broker.request_on(second, 5, &super::joining("g", ""));
    broker.send_on(second, 5, &super::joining("g", &given.member_id));
    broker.delete_topic("__consumer_offsets");
    let response = broker.response_on::<super::JoinGroupRequest>(second, 5).expect("told");
    assert_eq!(code(response.error_code), ErrorCode::NotCoordinator);
    let request: SyncGroupRequest = syncing("g", &first, Vec::new());
    assert_eq!(code(broker.request(3, &request).error_code), ErrorCode::NotCoordinator);
    assert_eq!(committed_v1(&mut broker, "g", "t"), Err(ErrorCode::NotCoordinator));
    // FindCoordinator recreates `__consumer_offsets`, so the group has no committed offset.
    super::find_group_coordinator(&mut broker, "g");
    assert_eq!(committed(&mut broker, "g", "t"), Ok(-1));
}

/// The path of the first segment file of this `__consumer_offsets` partition.
fn log_of(partition: i32) -> PathBuf {
    format!("/logs-0/__consumer_offsets-{partition}/00000000000000000000.log").into()
}

/// The `__consumer_offsets` partition that group `g0` hashes to, the same as in Apache Kafka.
const G0: i32 = 41;

fn damage(broker: &Broker) {
    let file = broker.disk.open(&log_of(G0), OpenMode::ReadWrite).expect("it was written");
    let mut byte = [0];
    file.read_at(&mut byte, 70).expect("it is that long");
    file.write_at(&[&[byte[0] ^ 4]], 70).expect("written");
}

#[test]
fn a_damaged_log_affects_only_its_own_groups() {
    let mut broker = coordinator();
    commit(&mut broker, "g0", "t", 5);
    commit(&mut broker, "g1", "t", 6);
    broker.node.close().expect("a clean stop");
    damage(&broker);
    broker.kill_and_restart();
    assert_eq!(committed(&mut broker, "g0", "t"), Err(ErrorCode::NotCoordinator));
    assert_eq!(committed(&mut broker, "g1", "t"), Ok(6));
    let events = broker.node.take_events().into_iter();
    let lost = events.filter_map(|event| match event {
        NodeEvent::GroupsNotLoaded { replica, .. } => Some(replica.partition.0),
        _ => None,
    });
    assert_eq!(lost.collect::<Vec<_>>(), [G0]);
}

#[test]
fn groups_load_once_a_temporarily_unreadable_log_is_readable_again() {
    let mut broker = coordinator();
    commit(&mut broker, "g", "t", 5);
    // Restart to empty the log's in-memory cache, so that loading the groups must read from disk.
    broker.kill_and_restart();
    assert_eq!(committed(&mut broker, "g", "t"), Ok(5));
    broker.command(Command::FenceBroker(BrokerId(1)));
    broker.fail_reads(true);
    broker.command(Command::UnfenceBroker(BrokerId(1)));
    assert_eq!(committed(&mut broker, "g", "t"), Err(ErrorCode::CoordinatorLoadInProgress));
    for _ in 0..100 {
        broker.advance_time(100);
    }
    assert_eq!(committed(&mut broker, "g", "t"), Err(ErrorCode::CoordinatorLoadInProgress));
    let told = broker.node.take_events().into_iter();
    let told = told.filter(|event| matches!(event, NodeEvent::GroupsNotLoaded { .. })).count();
    assert!((2..10).contains(&told), "{told}: it is tried again, less and less often");
    broker.fail_reads(false);
    broker.advance_time(30_000);
    assert_eq!(committed(&mut broker, "g", "t"), Ok(5));
}

#[test]
fn a_commit_fails_on_a_full_disk_and_succeeds_once_there_is_space() {
    let mut broker = coordinator();
    commit(&mut broker, "g", "t", 5);
    broker.fail_syncs(false);
    broker.fill_disk(true);
    let response = broker.request(8, &committing("g", "t", 6));
    let refused = code(response.topics[0].partitions[0].error_code);
    assert!(refused.is_retriable(), "{refused}");
    assert_eq!(committed(&mut broker, "g", "t"), Ok(5), "it was taken back");
    broker.fill_disk(false);
    commit(&mut broker, "g", "t", 7);
    assert_eq!(committed(&mut broker, "g", "t"), Ok(7));
}

#[test]
fn groups_without_records_follow_their_partition_to_another_log_directory() {
    let settings = vec![("offsets.topic.num.partitions", "1")];
    let mut broker = coordinator_with(Options { settings, folders: 2, ..Options::default() });
    // Request a move to each log directory in turn, because the partition may start in either one.
    for (path, other_topic) in [("/logs-0", "one"), ("/logs-1", "two")] {
        let offsets = AlterReplicaLogDirTopic {
            name: "__consumer_offsets".into(),
            partitions: vec![0],
            ..Default::default()
        };
        let to =
            AlterReplicaLogDir { path: path.into(), topics: vec![offsets], ..Default::default() };
        let moved =
            broker.request(2, &AlterReplicaLogDirsRequest { dirs: vec![to], ..Default::default() });
        assert_eq!(code(moved.results[0].partitions[0].error_code), ErrorCode::None);
        // Create a topic, so that the group coordinator handles a metadata change after the move.
        create(&mut broker, other_topic, 1);
        assert_eq!(committed(&mut broker, "g", "t"), Ok(-1));
    }
    commit(&mut broker, "g", "t", 5);
    broker.kill_and_restart();
    assert_eq!(committed(&mut broker, "g", "t"), Ok(5));
}

#[test]
fn an_offset_beyond_the_end_of_the_log_has_no_lag() {
    let mut broker = coordinator();
    produce(&mut broker, "t", 0, 7);
    for (committed, lag) in [(6, Some(1)), (7, Some(0)), (500, None)] {
        commit(&mut broker, "g", "t", committed);
        let groups = broker.group_statuses().groups;
        assert_eq!(groups[0].offsets.as_ref().expect("few")[0].lag, lag);
    }
}
