//! Tests the partition lifecycle: deletion during an fsync, reuse of a topic name, log directory failure and clean
//! shutdown.

use super::{batch, broker_with_topic, create, outcomes, produce_request};
use crate::support::{Broker, produce};
use headwater_log::{Disk, OpenMode, OperationKind};
use headwater_node::NodeEvent;
use headwater_protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use headwater_protocol::messages::produce::{ProduceRequest, ProduceResponse};
use headwater_types::{ErrorCode, LeaderEpoch};
use std::path::Path;
use std::sync::Arc;

/// The clean shutdown marker.
const CLEAN_STOP: &str = ".kafka_cleanshutdown";

/// The entries of the first log directory whose names begin with `prefix`.
fn names(broker: &Broker, prefix: &str) -> Vec<String> {
    let entries = broker.disk.list(Path::new("/logs-0")).expect("the log folder");
    entries.into_iter().map(|entry| entry.name).filter(|name| name.starts_with(prefix)).collect()
}

fn produce_to(broker: &mut Broker, topic: &str) {
    let mut request = produce_request(-1, vec![(0, batch(broker, &["a"], None))]);
    request.topic_data[0].name = topic.into();
    broker.send(9, &request);
}

/// The error code of the next Produce response, or `None` if no response has arrived.
fn produced(broker: &mut Broker) -> Option<ErrorCode> {
    let response: ProduceResponse = broker.response::<ProduceRequest>(9)?;
    Some(outcomes(&response)[0].1)
}

#[test]
fn a_dropped_broker_frees_its_unsynced_partitions() {
    let mut broker = broker_with_topic(&[]);
    broker.hold_disk(true);
    // The first produce starts an fsync that stays in flight. The second waits for the next fsync.
    produce_to(&mut broker, "t");
    produce_to(&mut broker, "t");
    let log_dir = Arc::downgrade(&broker.node.log_dirs()[0]);
    drop(broker);
    assert!(log_dir.upgrade().is_none());
}

#[test]
fn a_topic_deleted_during_a_sync_does_not_fail_its_log_directory() {
    let mut broker = broker_with_topic(&[]);
    create(&mut broker, "u", 1, &[]);
    broker.hold_disk(true);
    produce_to(&mut broker, "t");
    produce_to(&mut broker, "u");
    broker.delete_topic("t");
    assert_eq!(names(&broker, "t-0"), ["t-0"], "the sync still needs the folder");
    broker.hold_disk(false);
    assert_eq!(produced(&mut broker), Some(ErrorCode::UnknownTopicOrPartition));
    assert_eq!(produced(&mut broker), Some(ErrorCode::None));
    assert!(broker.node.log_dirs()[0].failure().is_none());
    produce(&mut broker, "u", 0, 1);
    let left = names(&broker, "t-0");
    assert!(left.len() == 1 && left[0].ends_with("-delete"), "{left:?}");
}

#[test]
fn a_sync_tolerates_the_missing_directory_of_a_deleted_topic() {
    let mut broker = broker_with_topic(&[]);
    create(&mut broker, "u", 1, &[]);
    broker.hold_disk(true);
    produce_to(&mut broker, "t");
    produce_to(&mut broker, "u");
    broker.delete_topic("t");
    broker.disk.rename(Path::new("/logs-0/t-0"), Path::new("/logs-0/gone")).expect("renamed");
    broker.hold_disk(false);
    assert_eq!(produced(&mut broker), Some(ErrorCode::UnknownTopicOrPartition));
    assert_eq!(produced(&mut broker), Some(ErrorCode::None));
    assert!(broker.node.log_dirs()[0].failure().is_none());
}

#[test]
fn a_late_deletion_leaves_the_next_topic_of_that_name_alone() {
    let mut broker = broker_with_topic(&[]);
    produce(&mut broker, "t", 0, 3);
    broker.hold_jobs(true);
    broker.delete_topic("t");
    create(&mut broker, "t", 1, &[]);
    produce(&mut broker, "t", 0, 1);
    broker.hold_jobs(false);
    let there = names(&broker, "t-0");
    assert_eq!(there.len(), 2, "{there:?}");
    assert!(there.contains(&String::from("t-0")), "the new topic's data: {there:?}");
    assert!(there.iter().any(|name| name.ends_with("-delete")), "the old one's: {there:?}");
}

#[test]
fn a_stray_of_that_name_is_moved_aside_and_kept() {
    let mut broker = broker_with_topic(&[]);
    let other = "version: 0\ntopic_id: L_hNNmmaS8ypLe2LBXZNOQ";
    broker.disk.create_folder(Path::new("/logs-0/t-0")).expect("created");
    let metadata = Path::new("/logs-0/t-0/partition.metadata");
    let file = broker.disk.open(metadata, OpenMode::Create).expect("created");
    file.write_at(&[other.as_bytes()], 0).expect("written");
    produce(&mut broker, "t", 0, 1);
    let there = names(&broker, "t-0");
    assert!(there.iter().any(|name| name.ends_with("-stray")), "{there:?}");
    assert!(there.contains(&String::from("t-0")), "{there:?}");
}

#[test]
fn a_failed_sync_also_fails_the_produces_that_wait_for_the_next_one() {
    let mut broker = broker_with_topic(&[]);
    broker.hold_disk(true);
    produce_to(&mut broker, "t");
    // Produce to another partition. The fsync in flight does not cover this request, so it waits for the next fsync.
    broker.send(9, &produce_request(-1, vec![(1, batch(&broker, &["b"], None))]));
    broker.fail_syncs(true);
    broker.hold_disk(false);
    assert_eq!(produced(&mut broker), Some(ErrorCode::KafkaStorageError));
    assert_eq!(produced(&mut broker), Some(ErrorCode::KafkaStorageError));
    assert!(broker.node.log_dirs()[0].failure().is_some());
}

#[test]
fn a_log_that_fails_before_its_sync_begins_leaves_no_request_waiting() {
    let mut broker = broker_with_topic(&[]);
    create(&mut broker, "u", 1, &[]);
    broker.hold_disk(true);
    produce_to(&mut broker, "t");
    // A disk sync is already in flight, so this Produce request waits for the next sync.
    produce_to(&mut broker, "u");
    broker.disk.plan_failures(|plan| {
        plan.by_kind.insert(OperationKind::Write, std::io::ErrorKind::Other);
    });
    produce_to(&mut broker, "u");
    broker.disk.plan_failures(|plan| plan.by_kind.clear());
    broker.hold_disk(false);
    assert_eq!(produced(&mut broker), Some(ErrorCode::None));
    assert_eq!(produced(&mut broker), Some(ErrorCode::KafkaStorageError));
    assert_eq!(produced(&mut broker), Some(ErrorCode::KafkaStorageError));
}

#[test]
fn a_clean_stop_writes_the_clean_shutdown_marker() {
    let mut broker = broker_with_topic(&[]);
    produce(&mut broker, "t", 0, 1);
    broker.node.close().expect("closed");
    assert_eq!(names(&broker, CLEAN_STOP), [CLEAN_STOP]);
}

#[test]
fn there_is_no_clean_shutdown_marker_after_a_failed_sync() {
    let mut broker = broker_with_topic(&[]);
    broker.fail_syncs(true);
    produce_to(&mut broker, "t");
    assert_eq!(produced(&mut broker), Some(ErrorCode::KafkaStorageError));
    // The stop is unclean even if syncs work again, because the failed sync may have lost data.
    broker.fail_syncs(false);
    broker.node.close().expect_err("not clean");
    assert!(names(&broker, CLEAN_STOP).is_empty());
}

#[test]
fn there_is_no_clean_shutdown_marker_if_a_partition_could_not_be_opened() {
    let mut broker = broker_with_topic(&[]);
    produce(&mut broker, "t", 1, 1);
    broker.disk.plan_failures(|plan| {
        plan.by_kind.insert(OperationKind::Open, std::io::ErrorKind::PermissionDenied);
    });
    produce_to(&mut broker, "t");
    broker.disk.plan_failures(|plan| plan.by_kind.clear());
    assert_eq!(produced(&mut broker), Some(ErrorCode::KafkaStorageError));
    broker.node.close().expect_err("not clean");
    assert!(names(&broker, CLEAN_STOP).is_empty());
}

#[test]
fn retention_does_not_open_logs_that_were_never_written() {
    let mut broker = broker_with_topic(&[]);
    assert!(broker.apply_retention().is_empty());
    let view = broker.node.view();
    assert!(view.partitions.values().all(|partition| partition.status().ends.is_none()));
}

#[test]
fn segments_that_retention_removes_are_reported() {
    let mut broker = broker_with_topic(&[("retention.ms", "1000")]);
    produce(&mut broker, "t", 0, 1);
    broker.node.take_events();
    assert!(broker.apply_retention().is_empty());
    assert_eq!(broker.node.take_events(), [], "nothing is old yet");
    broker.advance_time(1_001);
    assert!(broker.apply_retention().is_empty());
    let events = broker.node.take_events();
    let [NodeEvent::SegmentsRemoved { replica, count: 1, bytes }] = &events[..] else {
        panic!("{events:?}")
    };
    assert!(&*replica.topic == "t" && *bytes > 0, "{events:?}");
}

#[test]
fn the_largest_timestamp_is_not_returned_before_it_is_committed() {
    let mut broker = broker_with_topic(&[]);
    let ask = |broker: &mut Broker| {
        let request = ListOffsetsRequest {
            replica_id: -1,
            topics: vec![ListOffsetsTopic {
                name: "t".into(),
                partitions: vec![ListOffsetsPartition {
                    timestamp: -3,
                    current_leader_epoch: -1,
                    ..ListOffsetsPartition::default()
                }],
                ..ListOffsetsTopic::default()
            }],
            ..ListOffsetsRequest::default()
        };
        broker.send(7, &request);
        // ListOffsets waits a limited time for a pending fsync. Advance past that limit, so that it responds even while
        // the disk is paused.
        broker.advance_time(10_000);
        broker.response::<ListOffsetsRequest>(7).expect("an answer").topics[0].partitions[0].offset
    };
    broker.hold_disk(true);
    let mut request = produce_request(1, vec![(0, batch(&broker, &["a"], None))]);
    request.topic_data[0].name = "t".into();
    broker.send(9, &request);
    assert!(broker.response::<ProduceRequest>(9).is_some());
    assert_eq!(ask(&mut broker), -1);
    broker.hold_disk(false);
    assert_eq!(ask(&mut broker), 0);
}

#[test]
fn a_deleted_topics_directory_stays_until_the_delete_delay_ends() {
    let mut broker = broker_with_topic(&[]);
    produce(&mut broker, "t", 0, 1);
    broker.delete_topic("t");
    let round = |broker: &mut Broker, ms: u64| {
        broker.advance_time(ms);
        assert!(broker.apply_retention().is_empty());
        broker.node.remove_deleted().expect("removed");
        names(broker, "t-0").len()
    };
    assert_eq!(round(&mut broker, 0), 1);
    assert_eq!(round(&mut broker, 59_999), 1);
    assert_eq!(round(&mut broker, 1), 0);
}

#[test]
fn only_responses_to_consumers_count_as_fetches() {
    let broker = broker_with_topic(&[]);
    let view = broker.node.view();
    let partition = view.partitions.values().next().expect("a partition");
    partition.offsets(LeaderEpoch::NONE, broker.now).expect("led here");
    partition.count_answered(7, false);
    partition.count_answered(0, true);
    let counters = partition.status().counters;
    assert_eq!((counters.fetch_requests, counters.bytes_out, counters.failed_fetch), (2, 7, 1));
}

#[test]
fn a_full_log_directory_and_its_recovery_are_each_reported_once() {
    let mut broker = broker_with_topic(&[]);
    produce(&mut broker, "t", 0, 1);
    let fill = |broker: &mut Broker, full: bool| {
        broker.disk.plan_failures(|plan| {
            plan.by_kind.clear();
            if full {
                plan.by_kind.insert(OperationKind::Write, std::io::ErrorKind::StorageFull);
            }
        });
    };
    fill(&mut broker, true);
    for _ in 0..3 {
        produce_to(&mut broker, "t");
        assert_eq!(produced(&mut broker), Some(ErrorCode::KafkaStorageError));
    }
    let events = broker.node.take_events();
    let [NodeEvent::FolderFull { folder: log_dir, problem }] = &events[..] else {
        panic!("{events:?}")
    };
    assert_eq!(log_dir, Path::new("/logs-0"));
    assert!(problem.contains("t-0"), "{problem}");

    fill(&mut broker, false);
    // One successful append does not end the disk-full state, because it may have used the last free space.
    produce(&mut broker, "t", 0, 1);
    assert!(broker.node.take_events().is_empty());
    broker.advance_time(10_000);
    produce(&mut broker, "t", 0, 2);
    let room = NodeEvent::FolderHasRoom { folder: "/logs-0".into() };
    assert_eq!(broker.node.take_events(), [room]);
    produce(&mut broker, "t", 0, 1);
    assert!(broker.node.take_events().is_empty());
}

#[test]
fn a_topic_created_anew_on_a_full_disk_works_once_there_is_room() {
    let mut broker = broker_with_topic(&[]);
    produce(&mut broker, "t", 0, 3);
    broker.node.write_checkpoints().expect("written");
    // Pause the deletion job, so that the recreated topic finds the old topic's files and must remove them itself.
    broker.hold_jobs(true);
    broker.delete_topic("t");
    create(&mut broker, "t", 1, &[]);
    let kinds = [OperationKind::Open, OperationKind::Write];
    broker.disk.plan_failures(|plan| {
        plan.by_kind = kinds.map(|kind| (kind, std::io::ErrorKind::StorageFull)).into();
    });
    produce_to(&mut broker, "t");
    assert_eq!(produced(&mut broker), Some(ErrorCode::KafkaStorageError));
    broker.disk.plan_failures(|plan| plan.by_kind.clear());
    // The disk has space again, so the next produce opens the log and succeeds.
    produce(&mut broker, "t", 0, 1);
}
