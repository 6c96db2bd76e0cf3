//! Tests moving replicas between log directories (KIP-113).

use super::{batch, create, fetch_request, outcomes, partitions, produce_request, values};
use crate::support::{Broker, Options, produce};
use headwater_log::{
    Disk, DiskTask, Fate, LogIdentity, OpenMode, OperationKind, PartitionCheckpoint,
};
use headwater_node::{NodeEvent, Partition};
use headwater_protocol::messages::alter_configs::{
    AlterConfigsRequest, AlterConfigsResource, AlterableConfig,
};
use headwater_protocol::messages::alter_replica_log_dirs::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
};
use headwater_protocol::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use headwater_protocol::messages::describe_log_dirs::DescribeLogDirsRequest;
use headwater_protocol::messages::fetch::FetchRequest;
use headwater_protocol::messages::produce::ProduceRequest;
use headwater_types::{BrokerId, EndOffset, ErrorCode, TopicPartition};
use std::path::Path;
use std::sync::Arc;

/// The index of a log directory.
type LogDirIndex = usize;

/// Starts a broker with three log directories, and creates the single-partition topic `t` with the minimum
/// `segment.bytes`.
fn broker() -> Broker {
    let mut broker = Broker::start_with(Options { folders: 3, ..Options::default() });
    create(&mut broker, "t", 1, &[("segment.bytes", "1048576")]);
    broker
}

fn partition(broker: &Broker) -> Arc<Partition> {
    Arc::clone(broker.node.view().partitions.values().next().expect("one"))
}

/// The index of the replica's log directory.
fn log_dir_index(broker: &Broker) -> LogDirIndex {
    let path = partition(broker).log_dir().path().to_owned();
    let mut log_dirs = broker.node.log_dirs().iter();
    log_dirs.position(|log_dir| log_dir.path() == path).expect("one of ours")
}

fn identity(broker: &Broker) -> LogIdentity {
    let TopicPartition { topic: topic_id, partition } = partition(broker).id();
    LogIdentity { topic: "t".into(), topic_id, partition }
}

/// Asserts that no other log directory expects to hold the log. Otherwise a later replica would be placed there and
/// treated as damaged.
fn assert_no_other_log_dir_expects_log(broker: &Broker) {
    let log = identity(broker);
    for (number, log_dir) in broker.node.log_dirs().iter().enumerate() {
        assert!(
            number == log_dir_index(broker) || !log_dir.storage().expects_log(&log),
            "{number}"
        );
    }
}

/// Requests a move of the replica to a log directory.
fn request_move(broker: &mut Broker, log_dir: LogDirIndex) -> ErrorCode {
    request_move_of(broker, &format!("/logs-{log_dir}"), "t", 0)
}

pub fn request_move_of(broker: &mut Broker, path: &str, topic: &str, partition: i32) -> ErrorCode {
    let request = AlterReplicaLogDirsRequest {
        dirs: vec![AlterReplicaLogDir {
            path: path.into(),
            topics: vec![AlterReplicaLogDirTopic {
                name: topic.into(),
                partitions: vec![partition],
                ..AlterReplicaLogDirTopic::default()
            }],
            ..AlterReplicaLogDir::default()
        }],
        ..AlterReplicaLogDirsRequest::default()
    };
    let connection = broker.connect();
    let response = broker.request_on(connection, 2, &request);
    ErrorCode::from_code(response.results[0].partitions[0].error_code).expect("a known code")
}

/// The log directory, size, lag and future flag of each described replica.
fn described(broker: &mut Broker) -> Vec<(String, i64, i64, bool)> {
    let request = DescribeLogDirsRequest { topics: None, ..DescribeLogDirsRequest::default() };
    let connection = broker.connect();
    let response = broker.request_on(connection, 4, &request);
    let told = response.results.into_iter().flat_map(|result| {
        let log_dir = result.log_dir.to_string();
        result.topics.into_iter().flat_map(|topic| topic.partitions).map(move |one| {
            (log_dir.clone(), one.partition_size, one.offset_lag, one.is_future_key)
        })
    });
    told.collect()
}

/// The entries of a log directory that belong to the topic.
fn names(disk: &dyn Disk, log_dir: LogDirIndex) -> Vec<String> {
    let entries = disk.list(Path::new(&format!("/logs-{log_dir}"))).expect("a log dir");
    entries.into_iter().map(|entry| entry.name).filter(|name| name.starts_with("t-")).collect()
}

/// Reads all values with consecutive fetches.
fn all(broker: &mut Broker) -> Vec<String> {
    let mut all = Vec::new();
    loop {
        let request = fetch_request(&[(0, i64::try_from(all.len()).expect("few"))]);
        let connection = broker.connect();
        let response =
            broker.request_on(connection, 12, &FetchRequest { max_wait_ms: 0, ..request });
        let data = partitions(&response)[0];
        assert_eq!(data.error_code, 0);
        let found = values(data);
        if found.is_empty() {
            return all;
        }
        all.extend(found.into_iter().map(|(_, value)| value));
    }
}

/// Produces one record with `acks=all`, and asserts that it is written at `offset`.
fn append(broker: &mut Broker, value: &str, offset: i64) {
    let request = produce_request(-1, vec![(0, batch(broker, &[value], None))]);
    let connection = broker.connect();
    let response = broker.request_on(connection, 9, &request);
    assert_eq!(outcomes(&response), [(0, ErrorCode::None, offset)]);
}

fn numbers(range: std::ops::Range<i64>) -> Vec<String> {
    range.map(|n| n.to_string()).collect()
}

/// A 900 kB record value. Twelve such records are too large for a replica move to copy in one step.
fn big(number: i64) -> String {
    format!("{number} {}", "x".repeat(900_000))
}

fn append_numbers(broker: &mut Broker, range: std::ops::Range<i64>) {
    for number in range {
        append(broker, &number.to_string(), number);
    }
}

#[test]
fn a_replica_moves_with_its_records_and_producer_state() {
    let mut broker = broker();
    let (from, to) = (log_dir_index(&broker), (log_dir_index(&broker) + 1) % 3);
    append_numbers(&mut broker, 0..20);
    let producer = Some((7, 0, 0));
    let first = produce_request(-1, vec![(0, batch(&broker, &["20"], producer))]);
    assert_eq!(outcomes(&broker.request(9, &first)), [(0, ErrorCode::None, 20)]);
    assert_eq!(request_move(&mut broker, to), ErrorCode::None);
    assert_eq!(log_dir_index(&broker), to);
    assert_eq!(names(&broker.disk, to), ["t-0"]);
    let left = names(&broker.disk, from);
    assert!(left.len() == 1 && left[0].ends_with("-delete"), "{left:?}");
    assert_eq!(all(&mut broker), numbers(0..21));
    assert_eq!(
        outcomes(&broker.request(9, &first)),
        [(0, ErrorCode::None, 20)],
        "known as a repeat"
    );
    append(&mut broker, "21", 21);
    let events = broker.node.take_events();
    assert!(matches!(&events[..], [NodeEvent::ReplicaMoved { .. }]), "{events:?}");
    assert_eq!(described(&mut broker).len(), 1);

    // The next tick records the new log directory in the metadata, and a restart finds the replica in that directory.
    broker.tick();
    let id = broker.node.log_dirs()[to].id();
    let key = partition(&broker).id();
    let image = broker.image.topic(key.topic).and_then(|one| one.partition(key.partition));
    assert_eq!(image.and_then(|image| image.directory_of(BrokerId(1))), Some(id));
    broker.node.close().expect("closed");
    broker.kill_and_restart();
    assert_eq!(log_dir_index(&broker), to);
    assert_eq!(all(&mut broker), numbers(0..22));
}

#[test]
fn a_future_replica_is_described_with_its_lag_and_catches_up() {
    let mut broker = broker();
    let (from, to) = (log_dir_index(&broker), (log_dir_index(&broker) + 1) % 3);
    // Append enough data that the move needs several copy steps.
    for number in 0..12 {
        append(&mut broker, &big(number), number);
    }
    broker.hold_tasks(true);
    assert_eq!(request_move(&mut broker, to), ErrorCode::None);
    let before = described(&mut broker);
    assert_eq!(before.len(), 2, "{before:?}");
    broker.do_one_task();
    let told = described(&mut broker);
    let copy = told.iter().find(|one| one.3).expect("under way");
    assert_eq!(copy.0, format!("/logs-{to}"));
    assert!(copy.1 > 0 && copy.2 > 0, "{copy:?}");
    let names_there = names(&broker.disk, to);
    assert!(names_there[0].ends_with("-future"), "{names_there:?}");
    append(&mut broker, "more", 12);
    assert_eq!(log_dir_index(&broker), from);
    broker.hold_tasks(false);
    assert_eq!(log_dir_index(&broker), to);
    append(&mut broker, "after", 13);
    let all = all(&mut broker);
    assert_eq!(all.len(), 14);
    assert_eq!(all[12..], ["more", "after"]);
}

#[test]
fn a_move_waits_for_the_sync_in_flight() {
    let mut broker = broker();
    let to = (log_dir_index(&broker) + 1) % 3;
    append_numbers(&mut broker, 0..3);
    broker.hold_disk(true);
    let ask = |broker: &mut Broker, value: &str| {
        broker.send(9, &produce_request(-1, vec![(0, batch(broker, &[value], None))]));
    };
    ask(&mut broker, "3");
    assert_eq!(request_move(&mut broker, to), ErrorCode::None);
    // Produce another record while the move waits for the paused disk sync.
    ask(&mut broker, "4");
    assert_ne!(log_dir_index(&broker), to);
    broker.hold_disk(false);
    assert_eq!(log_dir_index(&broker), to);
    for offset in [3, 4] {
        let response = broker.response::<ProduceRequest>(9).expect("synced, here or there");
        assert_eq!(outcomes(&response), [(0, ErrorCode::None, offset)]);
    }
    assert_eq!(all(&mut broker), numbers(0..5));
}

#[test]
fn a_move_can_be_cancelled_or_redirected() {
    let mut broker = broker();
    let from = log_dir_index(&broker);
    append_numbers(&mut broker, 0..3);
    broker.hold_tasks(true);
    assert_eq!(request_move(&mut broker, (from + 1) % 3), ErrorCode::None);
    assert_eq!(request_move(&mut broker, (from + 1) % 3), ErrorCode::None, "the same again");
    assert_eq!(broker.tasks_held(), 1);
    assert_eq!(request_move(&mut broker, from), ErrorCode::None);
    assert_eq!(described(&mut broker).len(), 1);
    assert_eq!(request_move(&mut broker, (from + 2) % 3), ErrorCode::None);
    broker.hold_tasks(false);
    assert_eq!(log_dir_index(&broker), (from + 2) % 3);
    let left = names(&broker.disk, (from + 1) % 3);
    assert!(left.iter().all(|name| name.ends_with("-delete")), "{left:?}");
    assert_eq!(all(&mut broker), numbers(0..3));
}

#[test]
fn a_replica_can_move_there_and_back_within_the_delete_delay() {
    let mut broker = broker();
    let (from, to) = (log_dir_index(&broker), (log_dir_index(&broker) + 1) % 3);
    for round in 0..3 {
        append(&mut broker, &(2 * round).to_string(), 2 * round);
        assert_eq!(request_move(&mut broker, to), ErrorCode::None);
        assert_eq!(log_dir_index(&broker), to, "round {round}");
        append(&mut broker, &(2 * round + 1).to_string(), 2 * round + 1);
        assert_eq!(request_move(&mut broker, from), ErrorCode::None);
        assert_eq!(log_dir_index(&broker), from, "round {round}");
    }
    assert_eq!(all(&mut broker), numbers(0..6));
}

#[test]
fn an_empty_replica_moves_without_copying() {
    for touched in [false, true] {
        let mut broker = broker();
        let to = (log_dir_index(&broker) + 1) % 3;
        if touched {
            assert_eq!(all(&mut broker), numbers(0..0));
        }
        assert_eq!(request_move(&mut broker, to), ErrorCode::None);
        assert_eq!(log_dir_index(&broker), to);
        append_numbers(&mut broker, 0..2);
        assert_eq!(names(&broker.disk, to), ["t-0"]);
        assert_eq!(all(&mut broker), numbers(0..2));
    }
}

fn delete_before(broker: &mut Broker, offset: i64) {
    let request = DeleteRecordsRequest {
        topics: vec![DeleteRecordsTopic {
            name: "t".into(),
            partitions: vec![DeleteRecordsPartition {
                partition_index: 0,
                offset,
                ..DeleteRecordsPartition::default()
            }],
            ..DeleteRecordsTopic::default()
        }],
        timeout_ms: 1_000,
        ..DeleteRecordsRequest::default()
    };
    let connection = broker.connect();
    let response = broker.request_on(connection, 2, &request);
    assert_eq!(response.topics[0].partitions[0].error_code, 0);
}

#[test]
fn a_move_keeps_the_log_start_offset() {
    // Try three log start offsets: inside a batch, at a batch boundary, and at the log end.
    for offset in [1, 3, 6] {
        let mut broker = broker();
        let to = (log_dir_index(&broker) + 1) % 3;
        produce(&mut broker, "t", 0, 3);
        produce(&mut broker, "t", 0, 3);
        delete_before(&mut broker, offset);
        assert_eq!(request_move(&mut broker, to), ErrorCode::None);
        assert_eq!(log_dir_index(&broker), to, "{offset}");
        let ends = partition(&broker).status().ends.expect("open");
        assert_eq!((ends.log_start.0, ends.log_end.0), (offset, 6));
        broker.kill_and_restart();
        assert_eq!(log_dir_index(&broker), to, "{offset}");
        append(&mut broker, "next", 6);
        let ends = partition(&broker).status().ends.expect("open");
        assert_eq!((ends.log_start.0, ends.log_end.0), (offset, 7));
    }
}

#[test]
fn records_that_are_deleted_during_a_move_are_dropped_from_the_copy() {
    for rest in [0, 1] {
        let mut broker = broker();
        let to = (log_dir_index(&broker) + 1) % 3;
        for number in 0..12 {
            append(&mut broker, &big(number), number);
        }
        broker.hold_tasks(true);
        assert_eq!(request_move(&mut broker, to), ErrorCode::None);
        broker.do_one_task();
        // Delete records during the move, including some that the future replica has not copied yet.
        delete_before(&mut broker, 12 - rest);
        broker.hold_tasks(false);
        assert_eq!(log_dir_index(&broker), to);
        append(&mut broker, "12", 12);
        let ends = partition(&broker).status().ends.expect("open");
        assert_eq!((ends.log_start.0, ends.log_end.0), (12 - rest, 13));
        let size = partition(&broker).size_bytes().expect("open");
        assert!(size < 3_000_000, "{size} bytes of what is left");
        broker.kill_and_restart();
        append(&mut broker, "13", 13);
        let ends = partition(&broker).status().ends.expect("open");
        assert_eq!((ends.log_start.0, ends.log_end.0), (12 - rest, 14));
    }
}

#[test]
fn a_failed_log_directory_ends_the_moves_from_it() {
    let mut broker = broker();
    let (from, to) = (log_dir_index(&broker), (log_dir_index(&broker) + 1) % 3);
    for number in 0..12 {
        append(&mut broker, &big(number), number);
    }
    broker.hold_tasks(true);
    assert_eq!(request_move(&mut broker, to), ErrorCode::None);
    broker.do_one_task();
    broker.fail_syncs(true);
    broker.send(9, &produce_request(-1, vec![(0, batch(&broker, &["x"], None))]));
    let response = broker.response::<ProduceRequest>(9).expect("told");
    assert_eq!(outcomes(&response), [(0, ErrorCode::KafkaStorageError, -1)]);
    broker.fail_syncs(false);
    broker.hold_tasks(false);
    assert_eq!(log_dir_index(&broker), from);
    assert!(described(&mut broker).is_empty(), "out of service, and no copy");
    let left = names(&broker.disk, to);
    assert!(left.iter().all(|name| name.ends_with("-delete")), "{left:?}");
    assert_eq!(request_move(&mut broker, to), ErrorCode::KafkaStorageError);
}

#[test]
fn a_topic_deleted_during_a_move_leaves_nothing() {
    let mut broker = broker();
    let (from, to) = (log_dir_index(&broker), (log_dir_index(&broker) + 1) % 3);
    for number in 0..12 {
        append(&mut broker, &big(number), number);
    }
    broker.hold_tasks(true);
    assert_eq!(request_move(&mut broker, to), ErrorCode::None);
    broker.do_one_task();
    broker.delete_topic("t");
    broker.hold_tasks(false);
    for log_dir in [from, to] {
        let left = names(&broker.disk, log_dir);
        assert!(left.len() == 1 && left[0].ends_with("-delete"), "{left:?}");
    }
}

#[test]
fn a_copy_that_cannot_be_removed_is_reported() {
    let mut broker = broker();
    let (from, to) = (log_dir_index(&broker), (log_dir_index(&broker) + 1) % 3);
    for number in 0..12 {
        append(&mut broker, &big(number), number);
    }
    broker.hold_tasks(true);
    assert_eq!(request_move(&mut broker, to), ErrorCode::None);
    broker.do_one_task();
    assert_eq!(request_move(&mut broker, from), ErrorCode::None);
    broker.disk.plan_failures(|plan| {
        plan.by_kind.insert(OperationKind::Rename, std::io::ErrorKind::PermissionDenied);
    });
    broker.hold_tasks(false);
    let (events, log_dir) = (broker.node.take_events(), broker.node.log_dirs()[to].path());
    let is_reported = |event: &NodeEvent| matches!(event, NodeEvent::RemovalFailed { replica, .. } if replica.folder == log_dir);
    assert!(events.iter().any(is_reported), "{events:?}");
}

#[test]
fn a_replica_stays_where_it_is_if_the_target_log_directory_is_not_writable() {
    let mut broker = broker();
    let (from, to) = (log_dir_index(&broker), (log_dir_index(&broker) + 1) % 3);
    append_numbers(&mut broker, 0..3);
    broker.hold_tasks(true);
    assert_eq!(request_move(&mut broker, to), ErrorCode::None);
    for kind in [OperationKind::Write, OperationKind::Rename] {
        broker.disk.plan_failures(|plan| {
            plan.by_kind.insert(kind, std::io::ErrorKind::PermissionDenied);
        });
        broker.hold_tasks(false);
        broker.disk.plan_failures(|plan| plan.by_kind.clear());
        let mut events = broker.node.take_events();
        if kind == OperationKind::Rename {
            assert!(matches!(events.remove(0), NodeEvent::RemovalFailed { .. }), "the copy stays");
        }
        assert!(matches!(&events[..], [NodeEvent::MoveFailed { .. }]), "{kind:?}: {events:?}");
        assert_eq!(log_dir_index(&broker), from);
        assert_eq!(described(&mut broker).len(), 1);
        assert_eq!(all(&mut broker), numbers(0..3));
        broker.hold_tasks(true);
        assert_eq!(request_move(&mut broker, to), ErrorCode::None);
    }
    broker.hold_tasks(false);
    assert_eq!(log_dir_index(&broker), to, "another try");
    append(&mut broker, "3", 3);
}

#[test]
fn moves_respect_the_configured_rate() {
    let mut broker = broker();
    let to = (log_dir_index(&broker) + 1) % 3;
    let rate = AlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type: 4,
            resource_name: "1".into(),
            configs: vec![AlterableConfig {
                name: "replica.alter.log.dirs.io.max.bytes.per.second".into(),
                value: Some("1000000".into()),
                ..AlterableConfig::default()
            }],
            ..AlterConfigsResource::default()
        }],
        ..AlterConfigsRequest::default()
    };
    assert_eq!(broker.request(2, &rate).responses[0].error_code, 0);
    for number in 0..5 {
        append(&mut broker, &number.to_string().repeat(400_000), number);
    }
    assert_eq!(request_move(&mut broker, to), ErrorCode::None);
    let mut seconds = 0;
    while log_dir_index(&broker) != to {
        broker.advance_time(1_000);
        broker.tick();
        seconds += 1;
        assert!(seconds < 10, "{:?}", described(&mut broker));
    }
    assert!(seconds >= 2, "2 MB at 1 MB a second: {seconds} s");
}

#[test]
fn a_restart_discards_an_unfinished_copy() {
    let mut broker = broker();
    let (from, to) = (log_dir_index(&broker), (log_dir_index(&broker) + 1) % 3);
    for number in 0..12 {
        append(&mut broker, &big(number), number);
    }
    broker.hold_tasks(true);
    assert_eq!(request_move(&mut broker, to), ErrorCode::None);
    broker.do_one_task();
    broker.node.stop_background();
    broker.hold_tasks(false);
    broker.node.close().expect("closed");
    broker.kill_and_restart();
    assert_eq!(log_dir_index(&broker), from);
    let left = names(&broker.disk, to);
    assert!(left.iter().all(|name| name.ends_with("-delete")), "{left:?}");
    assert_eq!(all(&mut broker).len(), 12);
}

/// Returns the crash outcomes to test. Each says which of the `pending` unsynced disk changes survive.
fn choices(pending: usize) -> Vec<Vec<Fate>> {
    let mut choices = vec![vec![Fate::Kept; pending], vec![Fate::Lost; pending]];
    for one in 0..pending {
        let but = |fate, other| {
            (0..pending).map(|at| if at == one { fate } else { other }).collect::<Vec<_>>()
        };
        choices.push(but(Fate::Lost, Fate::Kept));
        choices.push(but(Fate::Kept, Fate::Lost));
        // Also try a crash that keeps the pending disk operations up to and including index `one`, and loses the later
        // ones.
        choices
            .push((0..pending).map(|at| if at <= one { Fate::Kept } else { Fate::Lost }).collect());
    }
    choices
}

#[test]
fn a_crash_at_any_moment_leaves_one_replica_that_holds_everything() {
    let mut broker = broker();
    let to = (log_dir_index(&broker) + 1) % 3;
    append_numbers(&mut broker, 0..5);
    delete_before(&mut broker, 1);
    broker.disk.record();
    assert_eq!(request_move(&mut broker, to), ErrorCode::None);
    assert_eq!(log_dir_index(&broker), to);
    append(&mut broker, "5", 5);
    let trace = broker.disk.take_trace();
    let mut moment = trace.start();
    let mut states = 0;
    for step in trace.steps() {
        moment.advance(step);
        for fates in choices(moment.pending().len()) {
            broker.restart(moment.crash(&fates));
            let ends = {
                let connection = broker.connect();
                broker.request_on(connection, 12, &fetch_request(&[(0, 1)]));
                partition(&broker).status().ends.expect("open")
            };
            assert_eq!(ends.log_start.0, 1);
            assert!(ends.log_end.0 >= 5, "{ends:?}");
            append(&mut broker, "later", ends.log_end.0);
            let replicas: usize = (0..3)
                .map(|log_dir| names(&broker.disk, log_dir))
                .map(|names| names.iter().filter(|name| *name == "t-0").count())
                .sum();
            assert_eq!(replicas, 1);
            assert_no_other_log_dir_expects_log(&broker);
            states += 1;
        }
    }
    assert!(states > 100, "{states}");
}

#[test]
fn a_failed_sync_of_a_move_is_final_for_its_log_directory() {
    for number in 0.. {
        let mut broker = Broker::start_with(Options { folders: 2, ..Options::default() });
        create(&mut broker, "t", 4, &[]);
        let all_accept = |broker: &mut Broker| {
            let batches = (0..4).map(|index| (index, batch(broker, &["v"], None)));
            let request = produce_request(-1, batches.collect());
            let connection = broker.connect();
            outcomes(&broker.request_on(connection, 9, &request))
                .iter()
                .all(|one| one.1 == ErrorCode::None)
        };
        assert!(all_accept(&mut broker));
        let (failing, to) = (broker.disk.syncs() + number, (log_dir_index(&broker) + 1) % 2);
        broker.disk.plan_failures(|plan| plan.sync_lost = Some(failing));
        assert_eq!(request_move(&mut broker, to), ErrorCode::None);
        if broker.disk.syncs() <= failing {
            return assert!(number > 5, "a move has more syncs than {number}");
        }
        assert!(!all_accept(&mut broker), "both folders go on behind sync {number}");
        broker.restart(broker.disk.crash(|_| Fate::Lost));
        assert_no_other_log_dir_expects_log(&broker);
    }
}

#[test]
fn a_move_that_fails_anywhere_loses_nothing() {
    let mut failed = 0;
    for operation in 0.. {
        let mut broker = Broker::start_with(Options { folders: 2, ..Options::default() });
        create(&mut broker, "t", 4, &[]);
        let (from, to) = (log_dir_index(&broker), (log_dir_index(&broker) + 1) % 2);
        let beside = beside(&broker);
        let mut acknowledged = Vec::new();
        let both = |broker: &mut Broker, value: &str| {
            let one = |index| (index, batch(broker, &[value], None));
            let request = produce_request(-1, vec![one(0), one(beside)]);
            let connection = broker.connect();
            outcomes(&broker.request_on(connection, 9, &request))[0].1 == ErrorCode::None
        };
        // Write to two partitions at once, so that the record goes into the journal.
        assert!(both(&mut broker, "0"));
        acknowledged.push(String::from("0"));
        let next = broker.disk.operations();
        broker.disk.plan_failures(|plan| {
            plan.by_ordinal.insert(next + operation, std::io::ErrorKind::PermissionDenied);
        });
        assert_eq!(request_move(&mut broker, to), ErrorCode::None);
        let was_met = broker.disk.operations() > next + operation;
        broker.disk.plan_failures(|plan| plan.by_ordinal.clear());
        failed += usize::from(was_met && log_dir_index(&broker) == from);
        if both(&mut broker, "1") {
            acknowledged.push(String::from("1"));
        }
        for disk in [Fate::Lost, Fate::Kept].map(|fate| broker.disk.crash(|_| fate)) {
            broker.restart(disk);
            let connection = broker.connect();
            broker.request_on(connection, 12, &fetch_request(&[(0, 0)]));
            assert!(all(&mut broker).starts_with(&acknowledged), "operation {operation}");
        }
        if !was_met {
            break;
        }
    }
    assert!(failed > 20, "{failed}");
}

/// Returns the index of another partition that shares partition 0's log directory.
fn beside(broker: &Broker) -> i32 {
    let view = broker.node.view();
    let log_dir = partition(broker).log_dir();
    let mut others = view.partitions.iter().skip(1);
    let other = others.find(|(_, other)| Arc::ptr_eq(&other.log_dir(), &log_dir));
    other.expect("one of three").0.partition.0
}

#[test]
fn a_followers_future_replica_is_truncated_with_it() {
    use super::follower::{LEADER, empty_response, leader_batch, records, respond, take};
    use headwater_metadata::command::Command;
    use headwater_node::PeerConnection::Records;
    let mut broker = Broker::start_with(Options { folders: 2, ..Options::default() });
    for id in [2, 3] {
        broker.register(BrokerId(id.into()), vec![headwater_types::Uuid([200 + id; 16])]);
    }
    super::create_on(&mut broker, "t", &[LEADER.0, 3, 1], &[("min.insync.replicas", "1")]);
    let copy = |broker: &mut Broker, value: &str, offset, epoch| {
        let (ask, data) =
            (take(broker, Records), records(leader_batch(broker, value, offset, epoch), 0));
        respond(broker, &ask, data);
    };
    copy(&mut broker, "kept", 0, 0);
    (1..13).for_each(|offset| copy(&mut broker, &big(offset), offset, 0));
    let to = 1 - log_dir_index(&broker);
    broker.hold_tasks(true);
    assert_eq!(request_move(&mut broker, to), ErrorCode::None);
    broker.do_one_task();
    broker.asks.clear();
    broker.command(Command::FenceBroker(LEADER));
    let (ask, mut diverged) = (take(&mut broker, Records), empty_response());
    (diverged.diverging_epoch.epoch, diverged.diverging_epoch.end_offset) = (0, 1);
    respond(&mut broker, &ask, diverged);
    (1..20).for_each(|offset| copy(&mut broker, &offset.to_string(), offset, 1));
    broker.hold_tasks(false);
    assert_eq!(log_dir_index(&broker), to);
    broker.command(Command::FenceBroker(BrokerId(3)));
    assert_eq!(all(&mut broker), [vec!["kept".to_owned()], numbers(1..20)].concat());
}

#[test]
fn a_replica_without_a_readable_topic_id_stays_in_its_log_directory() {
    let mut broker = broker();
    let to = (log_dir_index(&broker) + 1) % 3;
    append_numbers(&mut broker, 0..3);
    // Move the replica without a tick afterwards, so that the metadata still names the old log directory.
    assert_eq!(request_move(&mut broker, to), ErrorCode::None);
    let id = format!("/logs-{to}/t-0/partition.metadata");
    broker.disk.open(Path::new(&id), OpenMode::Truncate).expect("emptied");
    broker.kill_and_restart();
    assert_eq!((log_dir_index(&broker), all(&mut broker)), (to, numbers(0..3)));
}

#[test]
fn a_checkpoint_without_files_does_not_outrank_a_replica_that_has_lost_its_topic_id() {
    let mut broker = broker();
    let (from, to) = (log_dir_index(&broker), (log_dir_index(&broker) + 1) % 3);
    append_numbers(&mut broker, 0..3);
    assert_eq!(request_move(&mut broker, to), ErrorCode::None);
    // Simulate a crash during a move back to the original log directory, which leaves a checkpoint entry there but no
    // files.
    let pending_append = PartitionCheckpoint { recovery_point: EndOffset(3), ..Default::default() };
    let first = broker.node.log_dirs()[from].storage();
    first.write_checkpoints(&[(identity(&broker), pending_append)]).expect("written");
    assert!(first.expects_log(&identity(&broker)));
    let id = format!("/logs-{to}/t-0/partition.metadata");
    broker.disk.run(&DiskTask::Unlink(id.into())).expect("removed");
    broker.kill_and_restart();
    assert_eq!((log_dir_index(&broker), all(&mut broker)), (to, numbers(0..3)));
}

/// Puts a partition directory without a topic id into a log directory.
fn leave_files_in(broker: &Broker, log_dir: LogDirIndex) {
    let path = Path::new(&format!("/logs-{log_dir}")).join("t-0");
    broker.disk.create_folder(&path).expect("created");
    broker.disk.open(&path.join("00000000000000000007.log"), OpenMode::Create).expect("created");
}

#[test]
fn files_without_a_topic_id_do_not_block_a_move() {
    let mut broker = broker();
    let to = (log_dir_index(&broker) + 1) % 3;
    append_numbers(&mut broker, 0..3);
    leave_files_in(&broker, to);
    assert_eq!(request_move(&mut broker, to), ErrorCode::None);
    assert_eq!((log_dir_index(&broker), all(&mut broker)), (to, numbers(0..3)));
    assert!(names(&broker.disk, to).iter().any(|name| name.ends_with("-stray")));
}

#[test]
fn a_replica_with_a_changed_topic_id_does_not_start_empty_in_another_log_directory() {
    let mut broker = broker();
    let to = (log_dir_index(&broker) + 1) % 3;
    // Move the replica without a tick afterwards, so that the metadata still names the old log directory.
    assert_eq!(request_move(&mut broker, to), ErrorCode::None);
    append_numbers(&mut broker, 0..3);
    let id = format!("/logs-{to}/t-0/partition.metadata");
    let file = broker.disk.open(Path::new(&id), OpenMode::Truncate).expect("emptied");
    file.write_at(&[b"version: 0\ntopic_id: L_hNNmmaS8ypLe2LBXZNOQ"], 0).expect("written");
    leave_files_in(&broker, (to + 1) % 3);
    broker.kill_and_restart();
    assert_eq!(log_dir_index(&broker), to);
    broker.request(9, &produce_request(-1, vec![(0, batch(&broker, &["a"], None))]));
    assert!(partition(&broker).status().is_damaged);
}

#[test]
fn a_replica_without_segments_leaves_no_directory_behind() {
    let mut broker = broker();
    let (from, to) = (log_dir_index(&broker), (log_dir_index(&broker) + 1) % 3);
    // Simulate a kill during the first append, which leaves an empty partition directory.
    broker.disk.create_folder(Path::new(&format!("/logs-{from}/t-0"))).expect("created");
    broker.kill_and_restart();
    assert_eq!(request_move(&mut broker, to), ErrorCode::None);
    append_numbers(&mut broker, 0..3);
    broker.kill_and_restart();
    assert_eq!((log_dir_index(&broker), all(&mut broker)), (to, numbers(0..3)));
}
