//! Tests log compaction: which records it keeps, when it runs, and how it interacts with concurrent operations.

use super::moves::request_move_of;
use super::{create, fetch_request, outcomes, partitions, produce_request, values};
use crate::support::{Broker, Options};
use headwater_log::{Disk, OpenMode, OperationKind};
use headwater_metadata::command::{
    Command, ConfigChange, ConfigOp, IncrementalAlterConfigs, ResourceChanges,
};
use headwater_metadata::image::{ConfigResource, ConfigResourceKind};
use headwater_node::{CompactError, NodeEvent, Partition};
use headwater_protocol::messages::fetch::FetchRequest;
use headwater_protocol::messages::produce::ProduceRequest;
use headwater_protocol::records::{
    BatchBuilder, BatchLimits, BatchOptions, Codec, NewRecord, ReceivedBatches,
};
use headwater_protocol::wire::Records;
use headwater_types::ErrorCode;
use std::path::Path;
use std::sync::Arc;

/// Topic configs that make compaction run early: small segments and a very low dirty ratio.
const EAGER: &[(&str, &str)] = &[
    ("cleanup.policy", "compact"),
    ("internal.segment.bytes", "500"),
    ("min.cleanable.dirty.ratio", "0.01"),
];

/// Topic configs under which compaction runs only on request, and only for records older than 1,000 seconds.
const PATIENT: &[(&str, &str)] = &[
    ("cleanup.policy", "compact"),
    ("internal.segment.bytes", "500"),
    ("min.cleanable.dirty.ratio", "1"),
    ("min.compaction.lag.ms", "1000000"),
];

fn broker_with(settings: Vec<(&'static str, &'static str)>, configs: &[(&str, &str)]) -> Broker {
    let mut broker = Broker::start_with(Options { settings, folders: 2, ..Options::default() });
    create(&mut broker, "t", 1, configs);
    broker
}

/// Starts a broker with an eagerly compacted topic of 60 records. Record `n` has the value `n` and the key `n % 10`.
fn filled(settings: Vec<(&'static str, &'static str)>) -> Broker {
    let mut broker = broker_with(settings, EAGER);
    fill(&mut broker, 0..60);
    broker
}

fn fill(broker: &mut Broker, numbers: std::ops::Range<i64>) {
    for number in numbers {
        let key = (number % 10).to_string();
        let batch = keyed(broker, &[(Some(&key), &number.to_string())]);
        let response = broker.request(9, &produce_request(-1, vec![(0, batch)]));
        assert_eq!(outcomes(&response), [(0, ErrorCode::None, number)]);
    }
}

fn keyed(broker: &Broker, records: &[(Option<&str>, &str)]) -> Records {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    for (key, value) in records {
        let record = NewRecord {
            timestamp: broker.now.wall_ms,
            key: key.map(str::as_bytes),
            value: Some(value.as_bytes()),
            ..NewRecord::default()
        };
        batch.push(record).expect("a small record");
    }
    Records::in_memory(batch.finish().expect("a batch").into_bytes())
}

/// The offsets and values of all records.
fn all(broker: &mut Broker) -> Vec<(i64, String)> {
    let (mut all, mut next) = (Vec::new(), 0);
    loop {
        let request = FetchRequest { max_wait_ms: 0, ..fetch_request(&[(0, next)]) };
        let response = broker.request(12, &request);
        let data = partitions(&response)[0];
        assert_eq!(data.error_code, 0);
        all.extend(values(data).into_iter().filter(|(offset, _)| *offset >= next));
        // Take the next offset from the last batch's header, because compaction may leave a batch without records.
        let bytes = data.records.clone().and_then(Records::into_memory).unwrap_or_default();
        let batches = ReceivedBatches::parse(bytes, BatchLimits::NONE).expect("whole batches");
        let Some(last) = batches.into_iter().next_back() else { return all };
        let last = last.validate().expect("a sound batch");
        next = last.header().base_offset.0 + i64::from(last.header().last_offset_delta) + 1;
    }
}

fn partition(broker: &Broker) -> Arc<Partition> {
    Arc::clone(broker.node.view().partitions.values().next().expect("one"))
}

/// Advances time until even throttled cleaners have finished.
fn clean(broker: &mut Broker) {
    for _ in 0..30 {
        broker.advance_time(60_000);
        broker.tick();
    }
}

/// Asserts that compaction kept each key's newest record and changed no offsets. `count` is the number of records
/// produced. Returns how many remain.
fn count_retained(broker: &mut Broker, count: i64) -> usize {
    let found = all(broker);
    for (offset, value) in &found {
        assert_eq!(*value, offset.to_string(), "a record has moved");
    }
    for newest in count - 10..count {
        assert!(found.iter().any(|(offset, _)| *offset == newest), "{newest} is gone");
    }
    found.len()
}

#[test]
fn the_newest_record_of_each_key_stays() {
    let mut broker = filled(vec![]);
    assert_eq!(count_retained(&mut broker, 60), 60);
    clean(&mut broker);
    assert!(count_retained(&mut broker, 60) < 30);
    let told = partition(&broker).compaction(broker.now).expect("it is compacted");
    assert!(told.clean_end > 40, "{told:?}");
    assert_eq!((told.dirty_bytes, told.last_ms.is_some()), (0, true));
    assert!(
        broker
            .node
            .take_events()
            .iter()
            .any(|event| matches!(event, NodeEvent::LogCompacted { .. }))
    );
    let metrics = broker.node.cleaner_metrics();
    assert!(metrics.recopied < 0.7 && metrics.buffer_use_max > 0.0, "{metrics:?}");
    broker.kill_and_restart();
    assert!(count_retained(&mut broker, 60) < 30);
    fill(&mut broker, 60..90);
    clean(&mut broker);
    assert!(count_retained(&mut broker, 90) < 30);
}

#[test]
fn a_fetch_skips_emptied_segments_and_returns_a_record() {
    let mut broker = broker_with(vec![], EAGER);
    // Fill many segments with the same key, so that compaction empties most of them completely.
    for number in 0..200 {
        let batch = keyed(&broker, &[(Some("k"), &format!("{number} {}", "x".repeat(400)))]);
        let response = broker.request(9, &produce_request(-1, vec![(0, batch)]));
        assert_eq!(outcomes(&response), [(0, ErrorCode::None, number)]);
    }
    clean(&mut broker);
    let request = FetchRequest { max_wait_ms: 0, ..fetch_request(&[(0, 0)]) };
    let response = broker.request(12, &request);
    let found = values(partitions(&response)[0]);
    assert!(found.first().is_some_and(|(offset, _)| *offset > 190), "{}", found.len());
}

#[test]
fn a_log_that_is_clean_enough_is_left_alone() {
    let mut broker = filled(vec![]);
    alter(&mut broker, "min.cleanable.dirty.ratio", "1");
    clean(&mut broker);
    assert_eq!(count_retained(&mut broker, 60), 60);
    alter(&mut broker, "max.compaction.lag.ms", "1000");
    clean(&mut broker);
    assert!(count_retained(&mut broker, 60) < 30, "it has waited for too long");
}

#[test]
fn cleaners_back_off_between_checks() {
    let mut broker = filled(vec![("log.cleaner.backoff.ms", "30000")]);
    alter(&mut broker, "cleanup.policy", "delete");
    clean(&mut broker);
    alter(&mut broker, "cleanup.policy", "compact");
    broker.advance_time(29_999);
    broker.tick();
    assert_eq!(count_retained(&mut broker, 60), 60);
    broker.advance_time(1);
    broker.tick();
    assert!(count_retained(&mut broker, 60) < 30);
}

#[test]
fn nothing_is_compacted_if_the_cleaner_is_disabled() {
    let mut broker = filled(vec![("log.cleaner.enable", "false")]);
    clean(&mut broker);
    assert_eq!(count_retained(&mut broker, 60), 60);
    assert_eq!(broker.compact_now("t"), Err(CompactError::Disabled));
}

#[test]
fn cleaners_respect_the_io_throttle() {
    let mut broker = filled(vec![("log.cleaner.io.max.bytes.per.second", "100")]);
    broker.tick();
    for _ in 0..5 {
        broker.advance_time(100);
        broker.tick();
    }
    assert_eq!(count_retained(&mut broker, 60), 60, "there is more to read than that");
    for _ in 0..1_000 {
        broker.advance_time(1_000);
        broker.tick();
    }
    assert!(count_retained(&mut broker, 60) < 30);
}

#[test]
fn a_cleaner_that_waits_does_not_outlive_its_node() {
    let mut broker = filled(vec![("log.cleaner.io.max.bytes.per.second", "100")]);
    broker.tick();
    let view = std::sync::Arc::downgrade(&broker.node.view());
    drop(broker);
    assert!(view.upgrade().is_none());
}

#[test]
fn a_requested_compaction_includes_the_active_segment() {
    let mut broker = broker_with(vec![], &[("cleanup.policy", "compact")]);
    create(&mut broker, "plain", 1, &[]);
    fill(&mut broker, 0..60);
    clean(&mut broker);
    assert_eq!(count_retained(&mut broker, 60), 60, "all of it is in the last segment");
    assert_eq!(broker.compact_now("t"), Ok(1));
    broker.advance_time(500);
    broker.tick();
    assert_eq!(count_retained(&mut broker, 60), 10);
    assert_eq!(broker.compact_now("nope"), Err(CompactError::UnknownTopic));
    assert_eq!(broker.compact_now("plain"), Err(CompactError::NotCompacted));
}

#[test]
fn a_compaction_request_that_cannot_be_met_expires() {
    let mut broker = broker_with(vec![], PATIENT);
    fill(&mut broker, 0..60);
    assert_eq!(broker.compact_now("t"), Ok(1));
    for _ in 0..3 {
        clean(&mut broker);
    }
    assert_eq!(count_retained(&mut broker, 60), 60, "nobody waits for it any more");
    assert_eq!(broker.compact_now("t"), Ok(1));
    clean(&mut broker);
    assert_eq!(count_retained(&mut broker, 60), 10);
}

#[test]
fn a_compaction_request_covers_only_records_that_are_cleanable_soon() {
    const LAG_MS: u64 = 1_000_000;
    let mut broker = broker_with(vec![], PATIENT);
    fill(&mut broker, 0..60);
    broker.advance_time(LAG_MS);
    fill(&mut broker, 60..120);
    assert_eq!(broker.compact_now("t"), Ok(1));
    clean(&mut broker);
    let left = count_retained(&mut broker, 120);
    assert!((60..90).contains(&left), "{left}");
    // The newer records become old enough to compact, but the manual compaction request has expired by then. Requests
    // expire so that they cannot starve other logs.
    broker.advance_time(LAG_MS);
    clean(&mut broker);
    assert_eq!(count_retained(&mut broker, 120), left);
}

#[test]
fn concurrent_cleaners_each_choose_a_different_log() {
    const CLEANERS: usize = 4;
    for _ in 0..30 {
        let settings = vec![("log.cleaner.threads", "4")];
        let mut broker = Broker::start_with(Options { settings, ..Options::default() });
        create(&mut broker, "t", CLEANERS as i32, EAGER);
        broker.tick();
        for number in 0..20 {
            let batches = (0..CLEANERS as i32)
                .map(|index| (index, keyed(&broker, &[(Some("k"), &number.to_string())])));
            let response = broker.request(9, &produce_request(-1, batches.collect()));
            assert!(outcomes(&response).iter().all(|outcome| outcome.1 == ErrorCode::None));
        }
        broker.hold_tasks(true);
        broker.advance_time(60_000);
        broker.tick();
        broker.do_tasks_at_once();
        assert_eq!(broker.tasks_held(), CLEANERS, "one has rested with work left");
    }
}

#[test]
fn a_failed_directory_sync_in_a_compaction_fails_the_log_directory() {
    let mut broker = filled(vec![]);
    broker.tick();
    // Keep a Produce request's fsync in flight while the compaction's directory sync fails. The request must then fail,
    // even though its own fsync succeeds.
    broker.hold_disk(true);
    let batch = keyed(&broker, &[(Some("k"), "v")]);
    broker.send(9, &produce_request(-1, vec![(0, batch)]));
    broker.disk.plan_failures(|plan| {
        plan.by_kind.insert(OperationKind::SyncFolder, std::io::ErrorKind::Other);
    });
    broker.advance_time(500);
    broker.tick();
    broker.disk.plan_failures(|plan| plan.by_kind.clear());
    assert!(partition(&broker).log_dir().has_failed());
    broker.hold_disk(false);
    let response = broker.response::<ProduceRequest>(9).expect("it has ended");
    assert_eq!(outcomes(&response)[0].1, ErrorCode::KafkaStorageError);
}

#[test]
fn a_log_that_lacks_disk_space_for_compaction_does_not_stop_the_others() {
    // Try both orders, because either log may be chosen first.
    for (large, small) in [(0, 1), (1, 0)] {
        let mut broker = Broker::start();
        broker.tick();
        create(&mut broker, "t", 2, &[("internal.segment.bytes", "200000")]);
        for number in 0..40 {
            let (key, value) = (number.to_string(), "v".repeat(20_000));
            let batches = [
                (large, keyed(&broker, &[(Some("k"), "v"), (Some(&key), &value)])),
                (small, keyed(&broker, &[(Some("k"), "v")])),
            ];
            let response = broker.request(9, &produce_request(-1, batches.into()));
            let codes = outcomes(&response).into_iter().map(|(_, code, _)| code);
            assert!(codes.eq([ErrorCode::None; 2]));
        }
        let used = |broker: &Broker| {
            let space = broker.disk.space(Path::new("/logs-0")).expect("it is known");
            space.total_bytes - space.usable_bytes
        };
        let capacity = used(&broker) + 100_000;
        broker.disk.plan_failures(|plan| plan.capacity_bytes = Some(capacity));
        alter(&mut broker, "cleanup.policy", "compact");
        assert_eq!(broker.compact_now("t"), Ok(2));
        broker.advance_time(1_000);
        broker.tick();
        let is_done = |broker: &Broker, index: i32| {
            let view = broker.node.view();
            let mut partitions = view.partitions.values();
            let partition = partitions.find(|one| one.id().partition.0 == index).expect("held");
            partition.compaction(broker.now).expect("it is compacted").last_ms.is_some()
        };
        assert_eq!((is_done(&broker, large), is_done(&broker, small)), (false, true));
        let events = broker.node.take_events();
        assert!(
            events.iter().any(|event| matches!(event, NodeEvent::FolderFull { .. })),
            "{events:?}"
        );

        // Free the disk space. The cleaner must still wait for its backoff to expire before it retries.
        broker.disk.plan_failures(|plan| plan.capacity_bytes = None);
        broker.advance_time(30_000);
        broker.tick();
        assert!(!is_done(&broker, large));
        broker.advance_time(30_000);
        broker.tick();
        assert!(is_done(&broker, large));
    }
}

/// Disables the scrubber, so that only cleaners run background tasks. Throttles the cleaners, so that each log takes
/// several tasks.
const ALONE: &[(&str, &str)] =
    &[("log.scrub.bytes.per.second", "0"), ("log.cleaner.io.max.bytes.per.second", "2000")];

/// Pauses a cleaner in the middle of the log, runs `happens`, and resumes the cleaner.
fn during_cleaning(broker: &mut Broker, happens: impl FnOnce(&mut Broker)) {
    broker.tick();
    broker.hold_tasks(true);
    broker.advance_time(60_000);
    broker.tick();
    broker.do_one_task();
    assert_eq!((broker.tasks_held(), count_retained(broker, 60)), (1, 60), "there is more to do");
    happens(broker);
    broker.hold_tasks(false);
}

#[test]
fn a_topic_is_deleted_while_it_is_compacted() {
    let mut broker = filled(ALONE.to_vec());
    during_cleaning(&mut broker, |broker| broker.delete_topic("t"));
    clean(&mut broker);
    assert_eq!(uncleanable(&broker), 0, "its files are gone, which is no failure");
    create(&mut broker, "t", 1, EAGER);
    fill(&mut broker, 0..60);
    clean(&mut broker);
    assert!(count_retained(&mut broker, 60) < 30);
}

#[test]
fn two_cleaners_do_not_write_the_same_files() {
    for seed in 1..60u64 {
        let mut broker = filled([ALONE, &[("log.cleaner.threads", "2")]].concat());
        broker.tick();
        broker.hold_tasks(true);
        // Pseudo-random bits. At each step, one of them chooses which cleaner runs.
        let mut bits = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        for step in 0..24 {
            if step == 4 + seed % 8 {
                broker.delete_topic("t");
                create(&mut broker, "t", 1, EAGER);
                fill(&mut broker, 0..60);
            }
            broker.advance_time(60_000);
            broker.tick();
            bits = bits.rotate_left(1);
            match broker.tasks_held() {
                0 => {}
                _ if bits & 1 == 0 => broker.do_one_task(),
                _ => broker.do_newest_task(),
            }
        }
        broker.hold_tasks(false);
        clean(&mut broker);
        assert_eq!(uncleanable(&broker), 0, "{seed}");
        assert!(count_retained(&mut broker, 60) < 30, "{seed}");
    }
}

#[test]
fn a_topic_gets_another_policy_while_it_is_compacted() {
    let mut broker = filled(ALONE.to_vec());
    during_cleaning(&mut broker, |broker| alter(broker, "cleanup.policy", "delete"));
    clean(&mut broker);
    assert_eq!(count_retained(&mut broker, 60), 60, "it is left alone");
    alter(&mut broker, "cleanup.policy", "compact,delete");
    clean(&mut broker);
    assert!(count_retained(&mut broker, 60) < 30);
}

#[test]
fn retention_does_not_wait_for_a_cancelled_compaction() {
    let mut broker = filled(ALONE.to_vec());
    alter(&mut broker, "retention.bytes", "1");
    during_cleaning(&mut broker, |broker| {
        alter(broker, "cleanup.policy", "delete");
        assert!(broker.apply_retention().is_empty());
        let ends = partition(broker).status().ends.expect("it is open");
        assert!(ends.log_start.0 > 0);
    });
    clean(&mut broker);
    assert_eq!(uncleanable(&broker), 0);
}

#[test]
fn retention_is_deferred_during_compaction_and_applied_by_the_cleaner() {
    let mut broker = filled(ALONE.to_vec());
    alter(&mut broker, "cleanup.policy", "compact,delete");
    alter(&mut broker, "retention.bytes", "1");
    let log_start = |broker: &Broker| partition(broker).status().ends.map(|ends| ends.log_start.0);
    during_cleaning(&mut broker, |broker| {
        assert!(broker.apply_retention().is_empty());
        assert_eq!(log_start(broker), Some(0));
    });
    // The cleaner must apply retention itself, because compactions may follow each other so closely that housekeeping
    // never runs between them.
    clean(&mut broker);
    assert!(
        broker
            .node
            .take_events()
            .iter()
            .any(|event| matches!(event, NodeEvent::LogCompacted { .. }))
    );
    assert!(log_start(&broker) > Some(0));
}

#[test]
fn a_replica_moves_to_another_log_directory_while_it_is_compacted() {
    let mut broker = filled(ALONE.to_vec());
    let before = partition(&broker).log_dir().path().to_owned();
    let other = ["/logs-0", "/logs-1"].into_iter().find(|path| Path::new(path) != before);
    let partition = partition(&broker);
    during_cleaning(&mut broker, |broker| {
        request_move_of(broker, other.expect("another folder"), "t", 0);
        // Finish the move while the cleaner is paused, so that the cleaner's result is based on the old files.
        while partition.log_dir().path() == before {
            broker.do_newest_task();
        }
    });
    assert_eq!(count_retained(&mut broker, 60), 60, "what it made is of no use");
    clean(&mut broker);
    assert!(count_retained(&mut broker, 60) < 30);
    let clean_end = |broker: &Broker| partition.compaction(broker.now).map(|told| told.clean_end);
    let told = clean_end(&broker);
    // A moved log keeps its compaction progress.
    request_move_of(&mut broker, &before.to_string_lossy(), "t", 0);
    assert_eq!(partition.log_dir().path(), before);
    assert_eq!(clean_end(&broker), told);
    assert!(count_retained(&mut broker, 60) < 30);
}

#[test]
fn a_damaged_log_does_not_stop_the_others() {
    let header_only = ("record.validation", "header");
    let mut broker = broker_with(vec![], &[("internal.segment.bytes", "500"), header_only]);
    create(&mut broker, "other", 1, EAGER);
    // This batch has a valid checksum but malformed records. Produce validates only the header here, so the log cleaner
    // is the first to notice.
    let lying = corrupt_batch(&broker);
    let response = broker.request(9, &produce_request(-1, vec![(0, lying)]));
    assert_eq!(outcomes(&response), [(0, ErrorCode::None, 0)]);
    fill(&mut broker, 1..60);
    alter(&mut broker, "cleanup.policy", "compact");
    alter(&mut broker, "min.cleanable.dirty.ratio", "0.01");
    for _ in 0..3 {
        clean(&mut broker);
    }
    assert_eq!(uncleanable(&broker), 1);
    let told = |name: &str| {
        let view = broker.node.view();
        let partition = view.partitions.values().find(|one| **one.name() == *name).expect("held");
        partition.compaction(broker.now).expect("it is compacted")
    };
    assert!(told("t").is_uncleanable);
    assert!(!told("other").is_uncleanable);
}

#[test]
fn a_batch_that_the_memory_limit_can_never_hold_stops_the_compaction_with_its_cause() {
    let mut broker = broker_with(vec![("memory.limit.bytes", "67108864")], &[]);
    let mut batch = BatchBuilder::new(BatchOptions {
        compression: Codec::Lz4.into(),
        ..BatchOptions::default()
    });
    let value = vec![0; 20 << 20];
    batch
        .push(NewRecord {
            timestamp: broker.now.wall_ms,
            key: Some(b"k"),
            value: Some(&value),
            ..NewRecord::default()
        })
        .unwrap();
    let batch = Records::in_memory(batch.finish().unwrap().into_bytes());
    let response = broker.request(9, &produce_request(-1, vec![(0, batch)]));
    assert_eq!(outcomes(&response), [(0, ErrorCode::None, 0)]);
    alter(&mut broker, "cleanup.policy", "compact");
    let problems = [64 << 20, 256 << 20].map(|limit| {
        broker.node.memory().resize(limit);
        broker.compact_now("t").unwrap();
        clean(&mut broker);
        broker.node.take_events().into_iter().find_map(|event| match event {
            NodeEvent::LogUncleanable { problem, .. } => Some(problem),
            _ => None,
        })
    });
    assert!(problems[0].as_ref().unwrap().ends_with("memory limit to over 77 MiB"), "{problems:?}");
    let compaction = super::follower::partition(&broker).compaction(broker.now).unwrap();
    assert_eq!((&problems[1], compaction.clean_end), (&None, 1));
}

#[test]
fn a_record_above_the_decompressed_limit_is_rejected_and_stops_compaction_until_it_is_raised() {
    let limit = "max.decompressed.message.bytes";
    let mut broker = broker_with(vec![(limit, "1007")], EAGER);
    let send = |broker: &mut Broker| {
        let mut batch = BatchBuilder::new(BatchOptions {
            compression: Codec::Lz4.into(),
            ..BatchOptions::default()
        });
        let (timestamp, value) = (broker.now.wall_ms, [0; 1000]);
        batch
            .push(NewRecord {
                timestamp,
                key: Some(b"k"),
                value: Some(&value),
                ..NewRecord::default()
            })
            .unwrap();
        let batch = Records::in_memory(batch.finish().unwrap().into_bytes());
        outcomes(&broker.request(9, &produce_request(-1, vec![(0, batch)])))[0].1
    };
    assert_eq!(send(&mut broker), ErrorCode::InvalidRecord);
    alter(&mut broker, limit, "1008");
    assert_eq!(send(&mut broker), ErrorCode::None);

    alter(&mut broker, limit, "1007");
    fill(&mut broker, 1..60);
    clean(&mut broker);
    let is_named = |event: &NodeEvent| matches!(event, NodeEvent::LogUncleanable { problem, .. } if problem.contains(limit));
    assert!(broker.node.take_events().iter().any(is_named));
    alter(&mut broker, limit, "1008");
    clean(&mut broker);
    let state =
        super::follower::partition(&broker).compaction(broker.now).expect("it is compacted");
    assert!(!state.is_uncleanable && state.last_ms.is_some());
}

#[test]
fn damage_that_a_cleaner_meets_is_reported_as_damage() {
    let mut broker = filled(vec![("log.scrub.bytes.per.second", "0")]);
    let partition = super::follower::partition(&broker);
    let segment = partition.log_dir().path().join("t-0/00000000000000000000.log");
    assert!(broker.disk.flip_bit(&segment, 65 * 8));
    clean(&mut broker);
    assert!(partition.status().is_damaged);
    assert!(
        broker.node.take_events().iter().any(|event| matches!(event, NodeEvent::LogDamaged { .. }))
    );
}

/// How many logs became uncleanable since the last call.
fn uncleanable(broker: &Broker) -> usize {
    let events = broker.node.take_events();
    events.iter().filter(|event| matches!(event, NodeEvent::LogUncleanable { .. })).count()
}

#[test]
fn a_quarantined_log_does_not_stop_the_others() {
    // Damage each partition in turn, because the cleaner may pick either log first.
    for (damaged, sound) in [(0, 1), (1, 0)] {
        let mut broker = Broker::start();
        create(&mut broker, "t", 2, &[("internal.segment.bytes", "500")]);
        for number in 0..20 {
            let batches = [0, 1].map(|index| (index, keyed(&broker, &[(Some("k"), "v")])));
            let response = broker.request(9, &produce_request(-1, batches.into()));
            let expected = [0, 1].map(|index| (index, ErrorCode::None, number));
            assert_eq!(outcomes(&response), expected);
        }
        let path = format!("/logs-0/t-{damaged}/00000000000000000000.log");
        let file = broker.disk.open(Path::new(&path), OpenMode::ReadWrite).expect("it is there");
        file.write_at(&[b"damage"], 64).expect("written");
        // Let the scrubber find the damage.
        broker.tick();
        broker.advance_time(500);
        broker.tick();
        let held = |broker: &Broker, index: i32| {
            let view = broker.node.view();
            let mut partitions = view.partitions.values();
            Arc::clone(partitions.find(|one| one.id().partition.0 == index).expect("held"))
        };
        assert!(held(&broker, damaged).status().is_damaged);
        alter(&mut broker, "cleanup.policy", "compact");
        clean(&mut broker);
        let told = held(&broker, sound).compaction(broker.now).expect("it is compacted");
        assert_eq!((told.dirty_bytes, told.last_ms.is_some()), (0, true), "{told:?}");
    }
}

/// A batch with a corrupt record and a valid checksum.
fn corrupt_batch(broker: &Broker) -> Records {
    let bytes = keyed(broker, &[(Some("0"), "0")]).into_memory().expect("in memory");
    let mut bytes = bytes.to_vec();
    // Corrupt the length field of the first record.
    bytes[61] = 0x7e;
    let checksum = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, &bytes[21..]);
    let checksum = u32::try_from(checksum).expect("32 bits");
    bytes[17..21].copy_from_slice(&checksum.to_be_bytes());
    Records::in_memory(bytes.into())
}

#[test]
fn records_without_a_key_are_rejected_with_one_error_each() {
    let mut broker = broker_with(vec![], &[("cleanup.policy", "compact,delete")]);
    for version in 3..=13 {
        let records =
            keyed(&broker, &[(Some("a"), "1"), (None, "2"), (Some("b"), "3"), (None, "4")]);
        let mut request = produce_request(-1, vec![(0, records)]);
        if version >= 13 {
            let view = broker.node.view();
            request.topic_data[0].topic_id = view.image.topic_id("t").expect("it is there");
            request.topic_data[0].name = Default::default();
        }
        let response = broker.request(version, &request);
        assert_eq!(outcomes(&response), [(0, ErrorCode::InvalidRecord, -1)], "version {version}");
        let refused = &response.responses[0].partition_responses[0];
        let indexes: Vec<i32> = refused.record_errors.iter().map(|one| one.batch_index).collect();
        let told = if version >= 8 { vec![1, 3] } else { vec![] };
        assert_eq!(indexes, told, "version {version}");
    }
}

fn alter(broker: &mut Broker, name: &str, value: &str) {
    let change = ConfigChange { name: name.into(), op: ConfigOp::Set, value: Some(value.into()) };
    let resource = ConfigResource { kind: ConfigResourceKind::Topic, name: "t".into() };
    broker.command(Command::IncrementalAlterConfigs(IncrementalAlterConfigs {
        resources: vec![ResourceChanges { resource, changes: vec![change] }],
        validate_only: false,
    }));
}

#[test]
fn a_compaction_uses_the_reserve_only_if_it_begins_on_a_full_disk() {
    // The reserve has 4 MiB, and space is low with 8 MiB more.
    for (free_bytes, is_done) in [(3 << 20, true), ((12 << 20) + 100_000, false)] {
        let settings = vec![("log.dir.reserved.bytes", "4194304")];
        let mut broker = Broker::start_with(Options { settings, ..Options::default() });
        broker.tick();
        create(&mut broker, "t", 1, &[("internal.segment.bytes", "200000")]);
        for number in 0..40 {
            let (key, value) = (number.to_string(), "v".repeat(20_000));
            let batch = keyed(&broker, &[(Some("k"), "v"), (Some(&key), &value)]);
            broker.request(9, &produce_request(-1, vec![(0, batch)]));
        }
        let space = broker.disk.space(Path::new("/logs-0")).expect("it is known");
        let capacity = space.total_bytes - space.usable_bytes + free_bytes;
        broker.disk.plan_failures(|plan| plan.capacity_bytes = Some(capacity));
        broker.tick();
        alter(&mut broker, "cleanup.policy", "compact");
        assert_eq!(broker.compact_now("t"), Ok(1));
        broker.advance_time(1_000);
        broker.tick();
        let status = super::follower::partition(&broker).compaction(broker.now);
        assert_eq!(status.expect("it is compacted").last_ms.is_some(), is_done);
        assert_eq!(broker.node.log_dirs()[0].is_full(), is_done);
    }
}
