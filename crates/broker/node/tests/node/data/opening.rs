//! Tests that existing logs are opened in the background, and that requests wait until their logs are open.

use super::{
    batch, broker_with_topic, create, end, fetch_request, latest, outcomes, partitions,
    produce_request, values,
};
use crate::support::{Broker, produce};
use headwater_log::{Disk, OpenMode, OperationKind};
use headwater_node::NodeEvent;
use headwater_protocol::messages::fetch::FetchRequest;
use headwater_protocol::messages::produce::ProduceRequest;
use headwater_types::ErrorCode;
use std::path::Path;

/// The time after which a request stops waiting for a log to open.
const TOO_LONG_MS: u64 = 15_000;

/// A broker restarted after a kill, with three records in each of the two partitions of `t`. No log is open yet, and
/// background tasks are paused.
fn killed() -> Broker {
    let mut broker = broker_with_topic(&[]);
    produce(&mut broker, "t", 0, 3);
    produce(&mut broker, "t", 1, 3);
    broker.kill_and_restart();
    broker.hold_tasks(true);
    broker
}

#[test]
fn requests_for_a_log_that_is_being_opened_wait_for_one_opening() {
    let mut broker = killed();
    broker.send(12, &fetch_request(&[(0, 0)]));
    broker.send(7, &latest(0));
    broker.send(7, &latest(0));
    assert_eq!(broker.tasks_held(), 1);
    assert!(broker.response::<FetchRequest>(12).is_none());
    broker.do_one_task();
    let fetched = broker.response::<FetchRequest>(12).expect("opened");
    assert_eq!(values(partitions(&fetched)[0]).len(), 3);
    assert_eq!(end(&mut broker), Some((0, 3)));
    assert_eq!(end(&mut broker), Some((0, 3)));
}

#[test]
fn requests_for_other_partitions_go_on() {
    let mut broker = killed();
    create(&mut broker, "new", 1, &[]);
    broker.send(7, &latest(0));
    let other = broker.connect();
    broker.send_on(other, 7, &latest(1));
    assert_eq!(broker.tasks_held(), 2);
    let third = broker.connect();
    let mut request = produce_request(-1, vec![(0, batch(&broker, &["a"], None))]);
    request.topic_data[0].name = "new".into();
    let response = broker.request_on(third, 9, &request);
    assert_eq!(outcomes(&response), [(0, ErrorCode::None, 0)], "a new topic has no files to open");
    broker.do_one_task();
    assert_eq!(end(&mut broker), Some((0, 3)), "though the other one is not open yet");
    broker.hold_tasks(false);
}

#[test]
fn pipelined_produces_are_not_overtaken() {
    let mut broker = killed();
    // Open partition 1's log with a ListOffsets request, so that only partition 0 must wait to be opened.
    let other = broker.connect();
    broker.send_on(other, 7, &latest(1));
    broker.do_one_task();
    let batches = vec![(0, batch(&broker, &["a"], None)), (1, batch(&broker, &["a"], None))];
    broker.send(9, &produce_request(-1, batches));
    let second = produce_request(-1, vec![(1, batch(&broker, &["b"], None))]);
    broker.send(9, &second);
    assert_eq!(broker.waiting_frames(), 1, "it does not overtake the first");
    broker.hold_tasks(false);
    let response = broker.response::<ProduceRequest>(9).expect("opened and synced");
    assert_eq!(outcomes(&response), [(0, ErrorCode::None, 3), (1, ErrorCode::None, 3)]);
    let response = broker.response::<ProduceRequest>(9).expect("synced");
    assert_eq!(outcomes(&response), [(1, ErrorCode::None, 4)]);
}

#[test]
fn a_produce_with_acks_0_also_waits_for_the_log_to_open() {
    let mut broker = killed();
    broker.send(9, &produce_request(0, vec![(0, batch(&broker, &["a"], None))]));
    broker.send(7, &latest(0));
    assert_eq!(end(&mut broker), None);
    broker.hold_tasks(false);
    assert_eq!(end(&mut broker), Some((0, 4)));
}

#[test]
fn a_request_that_waits_too_long_for_its_log_gets_a_retriable_error() {
    let mut broker = killed();
    broker.send(9, &produce_request(-1, vec![(0, batch(&broker, &["a"], None))]));
    broker.advance_time(TOO_LONG_MS - 1);
    assert!(broker.response::<ProduceRequest>(9).is_none());
    broker.advance_time(1);
    let response = broker.response::<ProduceRequest>(9).expect("told");
    assert_eq!(outcomes(&response), [(0, ErrorCode::NotLeaderOrFollower, -1)]);
    broker.send(12, &fetch_request(&[(0, 0)]));
    broker.advance_time(TOO_LONG_MS);
    let fetched = broker.response::<FetchRequest>(12).expect("told");
    assert_eq!(partitions(&fetched)[0].error_code, ErrorCode::NotLeaderOrFollower.code());
    broker.hold_tasks(false);
    broker.send(7, &latest(0));
    assert_eq!(end(&mut broker), Some((0, 3)), "nothing was appended");
    assert_eq!(broker.worker.parked_count(), 0);
}

#[test]
fn a_topic_deleted_while_its_log_is_opened_is_removed_afterwards() {
    let mut broker = killed();
    broker.send(7, &latest(0));
    broker.delete_topic("t");
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    assert_eq!(end(&mut broker), Some((unknown, -1)));
    let folders = |broker: &Broker| {
        let entries = broker.disk.list(Path::new("/logs-0")).expect("the log folder");
        entries.into_iter().filter(|entry| entry.name == "t-0").count()
    };
    assert_eq!(folders(&broker), 1, "the job still needs it");
    broker.hold_tasks(false);
    assert_eq!(folders(&broker), 0);
}

#[test]
fn a_client_that_disconnects_while_it_waits_leaves_no_parked_request() {
    let mut broker = killed();
    let other = broker.connect();
    broker.send_on(other, 7, &latest(0));
    broker.disconnect(other);
    assert_eq!(broker.worker.parked_count(), 0);
    broker.hold_tasks(false);
}

#[test]
fn a_log_recovery_is_reported() {
    let mut broker = killed();
    assert!(broker.node.take_events().is_empty());
    broker.hold_tasks(false);
    broker.send(7, &latest(0));
    let events = broker.node.take_events();
    let [NodeEvent::LogRecovered { replica, recovered }] = &events[..] else {
        panic!("{events:?}")
    };
    assert_eq!((&*replica.topic, replica.partition.0), ("t", 0));
    assert!(recovered.walked_bytes > 0);
    assert_eq!(recovered.cut_bytes, 0);
}

#[test]
fn a_clean_stop_needs_no_recovery() {
    let mut broker = broker_with_topic(&[]);
    produce(&mut broker, "t", 0, 3);
    broker.node.close().expect("closed");
    broker.kill_and_restart();
    broker.send(7, &latest(0));
    assert_eq!(end(&mut broker), Some((0, 3)));
    assert!(broker.node.take_events().is_empty());
}

#[test]
fn a_log_that_cannot_be_opened_is_reported() {
    let mut broker = killed();
    broker.disk.plan_failures(|plan| {
        plan.by_kind.insert(OperationKind::Open, std::io::ErrorKind::PermissionDenied);
    });
    broker.hold_tasks(false);
    broker.send(7, &latest(0));
    assert_eq!(end(&mut broker), Some((ErrorCode::KafkaStorageError.code(), -1)));
    let events = broker.node.take_events();
    assert!(matches!(&events[..], [NodeEvent::LogUnusable { .. }]), "{events:?}");
}

#[test]
fn damage_is_reported_once() {
    let mut broker = broker_with_topic(&[]);
    produce(&mut broker, "t", 0, 3);
    broker.node.close().expect("closed");
    let log = Path::new("/logs-0/t-0/00000000000000000000.log");
    let file = broker.disk.open(log, OpenMode::ReadWrite).expect("there");
    // Corrupt the batch's magic byte.
    file.write_at(&[&[9]], 16).expect("written");
    broker.kill_and_restart();
    broker.send(12, &fetch_request(&[(0, 0)]));
    let fetched = broker.response::<FetchRequest>(12).expect("told at once");
    assert_eq!(partitions(&fetched)[0].error_code, ErrorCode::CorruptMessage.code());
    broker.send(12, &fetch_request(&[(0, 0)]));
    let events = broker.node.take_events();
    let told = events.iter().filter_map(|event| match event {
        NodeEvent::LogDamaged { replica, damage } => Some((&*replica.topic, damage.offset.0)),
        _ => None,
    });
    assert_eq!(told.collect::<Vec<_>>(), [("t", 0)], "{events:?}");
}

#[test]
fn retention_opens_logs_that_no_request_has_used() {
    let mut broker = killed();
    broker.send(7, &latest(0));
    assert!(broker.apply_retention().is_empty());
    let view = broker.node.view();
    let open = view.partitions.values().filter(|one| one.status().ends.is_some()).count();
    assert_eq!(open, 1, "the other one is being opened by somebody else");
    broker.hold_tasks(false);
}

#[test]
fn opening_a_log_is_retried_after_the_disk_was_full() {
    let mut broker = killed();
    // Add a torn tail, so that opening the log needs disk space: recovery truncates the tail, and must write to make
    // that durable.
    let log = Path::new("/logs-0/t-0/00000000000000000000.log");
    let file = broker.disk.open(log, OpenMode::ReadWrite).expect("there");
    file.write_at(&[&[9; 10]], file.length().expect("known")).expect("written");
    broker.disk.plan_failures(|plan| {
        plan.by_kind.insert(OperationKind::Write, std::io::ErrorKind::StorageFull);
    });
    broker.hold_tasks(false);
    broker.send(7, &latest(0));
    assert_eq!(end(&mut broker), Some((ErrorCode::NotLeaderOrFollower.code(), -1)));
    let events = broker.node.take_events();
    assert!(matches!(&events[..], [NodeEvent::FolderFull { .. }]), "{events:?}");
    broker.disk.plan_failures(|plan| plan.by_kind.clear());
    broker.send(7, &latest(0));
    assert_eq!(end(&mut broker), Some((0, 3)));
}
