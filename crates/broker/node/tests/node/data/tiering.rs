//! Tests a broker with the tiered topic `t`. The uploader and the remote read cache are faked.

mod api;
pub(super) mod fake;
mod replicas;

use super::leader::{delete_before, deleted};
use super::{
    batch, create, fetch_request, latest, mirroring, outcomes, partitions, produce_request,
    transactions, values,
};
use crate::support::{Broker, ME, produce};
use fake::{Fake, Mode, TIERED, lead, partition, record, start, upload};
use headwater_metadata::command::{AlterConfigs, Command, ConfigChange, ConfigOp, ResourceChanges};
use headwater_metadata::extension::TierChange;
use headwater_metadata::image::ConfigResource;
use headwater_node::{MirrorError, MirrorFetchData};
use headwater_protocol::messages::fetch::FetchRequest;
use headwater_protocol::messages::list_offsets::ListOffsetsRequest;
use headwater_protocol::messages::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use headwater_tier::{AbortedTxn, ErrorKind, Manifest, Retention, Segment};
use headwater_types::{EndOffset, ErrorCode, LeaderEpoch, Offset, ProducerId, Uuid};
use std::sync::Arc;

const T0: i64 = 1_700_000_000_000;
const OK: ErrorCode = ErrorCode::None;

fn write(broker: &mut Broker, value: &str) -> (ErrorCode, i64) {
    let request = produce_request(-1, vec![(0, batch(broker, &[value], None))]);
    let (_, error, offset) = outcomes(&broker.request(9, &request))[0];
    (error, offset)
}

/// Starts a broker whose partition 0 has records `a` and `b` in remote storage, and `c` on local disk. Their timestamps
/// are `T0` plus 0, 10 and 1011 ms.
fn tiered() -> (Broker, Arc<Fake>, Manifest) {
    tiered_with(&[])
}

pub(super) fn tiered_with(
    settings: &[(&'static str, &'static str)],
) -> (Broker, Arc<Fake>, Manifest) {
    let (mut broker, fake) = start(settings);
    create(&mut broker, "t", 2, &TIERED);
    write(&mut broker, "a");
    broker.advance_time(10);
    write(&mut broker, "b");
    let manifest = upload(&mut broker, &fake, None);
    write(&mut broker, "c");
    (broker, fake, manifest)
}

/// The error code, log start offset and concatenated record values of the Fetch response. `None` if it has not arrived.
fn fetched(broker: &mut Broker) -> Option<(ErrorCode, i64, String)> {
    let response = broker.response::<FetchRequest>(12)?;
    let data = partitions(&response)[0];
    let letters = values(data).into_iter().map(|(_, value)| value).collect();
    Some((transactions::code(data.error_code), data.log_start_offset, letters))
}

fn fetch(broker: &mut Broker, offset: i64) -> Option<(ErrorCode, i64, String)> {
    broker.send(12, &fetch_request(&[(0, offset)]));
    fetched(broker)
}

/// The error, the offset and the epoch of the ListOffsets response, if it has arrived.
fn listed(broker: &mut Broker) -> Option<(ErrorCode, i64, i32)> {
    let response = broker.response::<ListOffsetsRequest>(11)?;
    let one = &response.topics[0].partitions[0];
    Some((transactions::code(one.error_code), one.offset, one.leader_epoch))
}

fn list(broker: &mut Broker, timestamp: i64) -> Option<(ErrorCode, i64, i32)> {
    let mut request = latest(0);
    request.topics[0].partitions[0].timestamp = timestamp;
    broker.send(11, &request);
    listed(broker)
}

fn reelect(broker: &mut Broker) {
    broker.command(Command::FenceBroker(ME));
    broker.command(Command::UnfenceBroker(ME));
}

fn set_configs(broker: &mut Broker, resource: ConfigResource, configs: &[(&str, &str)]) {
    let changes = configs.iter().map(|&(name, value)| ConfigChange {
        name: name.into(),
        op: ConfigOp::Set,
        value: Some(value.into()),
    });
    let resources = vec![ResourceChanges { resource, changes: changes.collect() }];
    broker.command(Command::AlterConfigs(AlterConfigs { resources, validate_only: false }));
}

#[test]
fn a_consumer_reads_both_tiers_and_sees_one_start() {
    let (mut broker, ..) = tiered();
    assert!(broker.apply_retention().is_empty());
    let status = partition(&broker).status();
    assert_eq!(status.segments, Some(1), "the uploaded segment has left the disk");
    assert_eq!(status.ends.map(|ends| ends.log_start), Some(Offset(0)));
    for (offset, letters) in [(0, "ab"), (1, "b"), (2, "c")] {
        assert_eq!(fetch(&mut broker, offset), Some((OK, 0, letters.into())));
    }
    let request = produce_request(-1, vec![(0, batch(&broker, &["d"], None))]);
    assert_eq!(broker.request(9, &request).responses[0].partition_responses[0].log_start_offset, 0);
}

#[test]
fn only_a_manifest_deletes_local_records() {
    let (mut broker, _) = start(&[]);
    create(&mut broker, "t", 1, &[TIERED[0], ("retention.ms", "5"), ("retention.bytes", "1")]);
    write(&mut broker, "a");
    broker.advance_time(5_000);
    let lead = lead(&mut broker);
    assert!(broker.apply_retention().is_empty());
    assert_eq!(fetch(&mut broker, 0), Some((OK, 0, "a".into())));
    assert_eq!(list(&mut broker, -2), Some((OK, 0, 0)), "nothing can lie before offset 0");
    let limits = Retention { ms: Some(5), bytes: Some(1) };
    let local = partition(&broker).tier_local_state(&lead).expect("it leads");
    assert_eq!((local.retention, local.local_retention), (limits, limits));

    set_configs(&mut broker, ConfigResource::all_brokers(), &[("log.cleanup.policy", "compact")]);
    assert!(!partition(&broker).config().cleanup_policy.compact);
    let local = partition(&broker).tier_local_state(&lead).expect("it leads");
    assert_eq!(local.retention, Retention::default());
}

#[test]
fn an_idle_segment_rolls_by_its_own_age_and_not_by_record_timestamps() {
    let (mut broker, fake) = start(&[]);
    create(&mut broker, "t", 1, &TIERED);
    let old = produce_request(-1, vec![(0, batch(&broker, &["a"], None))]);
    broker.advance_time(60_000);
    broker.request(9, &old);
    assert_eq!(*fake.attended.lock(), [partition(&broker).id()], "its log has opened");
    let mut closed_after = |ms| {
        broker.advance_time(ms);
        let lead = lead(&mut broker);
        let local = partition(&broker).tier_local_state(&lead).expect("it leads");
        local.segments.iter().map(|one| (one.end.0, one.newest_ms)).collect::<Vec<_>>()
    };
    assert_eq!(closed_after(1_000), []);
    assert_eq!(closed_after(1), [(1, T0 + 60_000)]);
    assert_eq!(closed_after(5_000), [(1, T0 + 60_000)], "an empty segment stays");
    let status = partition(&broker).tier_status().expect("tiered");
    assert_eq!(status.pending_bytes, status.local_bytes);
    assert_eq!(status.pending_since_ms, Some(T0 + 60_000));
    upload(&mut broker, &fake, None);
    assert_eq!(partition(&broker).tier_status().expect("tiered").pending_bytes, 0);
}

#[test]
fn a_copy_lag_stays_within_the_local_retention_and_is_no_backlog() {
    let (mut broker, _) = start(&[]);
    create(&mut broker, "t", 1, &TIERED);
    produce(&mut broker, "t", 0, 1);
    broker.advance_time(1_001);
    // The topic keeps 1,000 ms on disk.
    for (lag, expected_ms) in [("0", 0), ("300", 300), ("-1", 1_000), ("5000", 1_000)] {
        set_configs(&mut broker, ConfigResource::all_brokers(), &[("log.remote.copy.lag.ms", lag)]);
        let lead = lead(&mut broker);
        let local = partition(&broker).tier_local_state(&lead).expect("it leads");
        assert_eq!((local.copy_lag.ms, local.copy_lag.bytes), (Some(expected_ms), None));
        let status = partition(&broker).tier_status().expect("tiered");
        assert_eq!(status.pending_since_ms, Some(T0.saturating_add_unsigned(expected_ms)));
    }
}

#[test]
fn a_fetch_waits_for_its_download_and_delays_no_other_partition() {
    let (mut broker, fake, _) = tiered();
    fake.set(&mut broker, Mode::Pending);
    produce(&mut broker, "t", 1, 1);
    let response = broker.request(12, &fetch_request(&[(0, 0), (1, 0)]));
    let counts: Vec<_> = partitions(&response).into_iter().map(|one| values(one).len()).collect();
    assert_eq!(counts, [0, 1]);

    broker.send(12, &FetchRequest { max_wait_ms: 0, min_bytes: 0, ..fetch_request(&[(0, 0)]) });
    broker.advance_time(499);
    assert_eq!(fetched(&mut broker), None, "remote.fetch.max.wait.ms is 500");
    broker.advance_time(1);
    assert_eq!(fetched(&mut broker), Some((OK, 0, String::new())));

    broker.send(12, &FetchRequest { min_bytes: 1 << 19, ..fetch_request(&[(0, 0)]) });
    fake.set(&mut broker, Mode::Pending);
    assert_eq!(fetched(&mut broker), None);
    fake.set(&mut broker, Mode::Ready);
    assert_eq!(fetched(&mut broker), Some((OK, 0, "ab".into())));
}

#[test]
fn a_failed_download_or_a_gap_is_an_error_and_local_records_are_served() {
    let (mut broker, fake, manifest) = tiered();
    let failed = Some((ErrorCode::KafkaStorageError, -1, String::new()));
    fake.set(&mut broker, Mode::Pending);
    assert_eq!(fetch(&mut broker, 0), None);
    fake.set(&mut broker, Mode::Failed);
    assert_eq!(fetched(&mut broker), failed);
    assert_eq!(list(&mut broker, T0), Some((ErrorCode::KafkaStorageError, -1, -1)));
    assert_eq!(fetch(&mut broker, 2), Some((OK, 0, "c".into())));
    assert_eq!(write(&mut broker, "d"), (OK, 3));

    fake.set(&mut broker, Mode::Ready);
    let segments = vec![Segment { end: EndOffset(1), ..manifest.segments[0] }];
    record(&mut broker, &Manifest { segments, ..manifest }, 0);
    assert_eq!(fetch(&mut broker, 1), failed);
}

#[test]
fn a_read_continues_locally_after_remote_segments_without_records() {
    let (mut broker, fake, _) = tiered();
    fake.batches.lock().clear();
    assert_eq!(fetch(&mut broker, 0), Some((OK, 0, "c".into())));
}

#[test]
fn an_upload_has_the_aborted_transactions_whose_markers_come_later() {
    let (mut broker, fake) = start(&[("transaction.partition.verification.enable", "false")]);
    create(&mut broker, "t", 1, &TIERED);
    assert_eq!(transactions::write(&mut broker, 9, (7, 0), 0, 0), OK);
    broker.advance_time(1_001);
    let lead = lead(&mut broker);
    assert_eq!(
        partition(&broker).tier_local_state(&lead).expect("it leads").last_stable,
        EndOffset(0)
    );
    assert_eq!(transactions::marker(&mut broker, (7, 0), 1, -1), OK);
    upload(&mut broker, &fake, None);
    let aborted = AbortedTxn { producer: ProducerId(7), first: Offset(0), last: Offset(1) };
    assert_eq!(fake.aborted.lock().first(), Some(&aborted));
    assert_eq!(partition(&broker).tier_status().expect("tiered").local_start, Offset(2));
    assert_eq!(transactions::stable(&mut broker, 0), (2, 2, vec![0, 0]), "once for each segment");
}

#[test]
fn offsets_are_listed_from_both_tiers() {
    let (mut broker, fake, manifest) = tiered();
    let by_time = [(T0, 0), (T0 + 1, 1), (T0 + 11, 2), (-3, 2)];
    for (timestamp, offset) in
        [(-1, 3), (-2, 0), (-4, 2), (-5, 1), (-6, 2)].into_iter().chain(by_time)
    {
        assert_eq!(list(&mut broker, timestamp), Some((OK, offset, 0)), "{timestamp}");
    }
    assert_eq!(list(&mut broker, T0 + 2_000), Some((OK, -1, -1)));

    fake.set(&mut broker, Mode::Pending);
    assert_eq!(list(&mut broker, T0 + 1), None);
    broker.advance_time(30_000);
    assert_eq!(listed(&mut broker), Some((ErrorCode::RequestTimedOut, -1, -1)));
    assert_eq!(list(&mut broker, T0 + 1), None);
    fake.set(&mut broker, Mode::Ready);
    assert_eq!(listed(&mut broker), Some((OK, 1, 0)));

    // If a local and a remote record share the largest timestamp, the earlier offset wins.
    let twin = produce_request(-1, vec![(0, batch(&broker, &["d"], None))]);
    broker.request(9, &twin);
    upload(&mut broker, &fake, Some(manifest));
    assert_eq!(outcomes(&broker.request(9, &twin)), [(0, OK, 4)]);
    assert_eq!(list(&mut broker, -3), Some((OK, 3, 0)));
}

#[test]
fn a_new_leader_reports_no_offset_out_of_range_before_it_has_the_manifest() {
    let (mut broker, fake, manifest) = tiered();
    let old = lead(&mut broker);
    fake.attended.lock().clear();
    reelect(&mut broker);
    assert!(fake.attended.lock().contains(&partition(&broker).id()));
    let error = partition(&broker).tier_local_state(&old).expect_err("a later epoch");
    assert_eq!(error.kind, ErrorKind::Fenced);
    let (stale, out) = (Arc::new(manifest.clone()), &mut headwater_node::Outbox::new());
    partition(&broker).apply_tier_step(&old, stale, Offset(2), broker.now, out);

    assert_eq!(write(&mut broker, "d"), (OK, 3));
    assert_eq!(fetch(&mut broker, 2), Some((OK, 0, "cd".into())));
    assert_eq!(list(&mut broker, -2), Some((ErrorCode::OffsetNotAvailable, -1, -1)));
    assert_eq!(fetch(&mut broker, 0), None);
    record(&mut broker, &manifest, 2);
    assert_eq!(fetched(&mut broker), Some((OK, 0, "ab".into())));
}

#[test]
fn the_manifest_knows_where_uploaded_epochs_end() {
    let (mut broker, fake) = start(&[]);
    create(&mut broker, "t", 1, &TIERED);
    write(&mut broker, "a");
    reelect(&mut broker);
    write(&mut broker, "b");
    let manifest = upload(&mut broker, &fake, None);
    let last_epoch = lead(&mut broker).leader_epoch.0;
    let end_of = |broker: &mut Broker, leader_epoch, replica_id| {
        let partitions = vec![OffsetForLeaderPartition {
            current_leader_epoch: -1,
            leader_epoch,
            ..Default::default()
        }];
        let topics =
            vec![OffsetForLeaderTopic { topic: "t".into(), partitions, ..Default::default() }];
        let request = OffsetForLeaderEpochRequest { replica_id, topics, ..Default::default() };
        let response = broker.request(4, &request);
        let one = &response.topics[0].partitions[0];
        (transactions::code(one.error_code), one.end_offset)
    };
    assert_eq!(end_of(&mut broker, 0, -1), (OK, 1));
    assert_eq!(end_of(&mut broker, 0, 2), (OK, 2), "a follower gets the local answer");

    reelect(&mut broker);
    assert_eq!(end_of(&mut broker, 0, -1), (ErrorCode::KafkaStorageError, -1));
    write(&mut broker, "c");
    assert_eq!(end_of(&mut broker, last_epoch, -1), (OK, 2), "the last one needs no manifest");
    let mut request = fetch_request(&[(0, 3)]);
    request.topics[0].partitions[0].last_fetched_epoch = 0;
    broker.send(12, &request);
    assert_eq!(fetched(&mut broker), None);
    record(&mut broker, &manifest, 2);
    let response = broker.response::<FetchRequest>(12).expect("the manifest has come");
    let diverged = &partitions(&response)[0].diverging_epoch;
    assert_eq!((diverged.epoch, diverged.end_offset), (0, 1));
}

#[test]
fn records_are_deleted_once_the_manifest_says_so() {
    let (mut broker, fake, manifest) = tiered();
    let client = broker.connect();
    broker.send_on(client, 2, &delete_before(4));
    assert_eq!(deleted(&mut broker, client), Some((ErrorCode::OffsetOutOfRange.code(), -1)));
    fake.attended.lock().clear();
    broker.send_on(client, 2, &delete_before(1));
    assert_eq!(deleted(&mut broker, client), None);
    assert_eq!(*fake.attended.lock(), [partition(&broker).id()]);
    record(&mut broker, &Manifest { start: Offset(1), ..manifest.clone() }, 2);
    assert_eq!(deleted(&mut broker, client), Some((0, 1)));
    assert_eq!(fetch(&mut broker, 0), Some((ErrorCode::OffsetOutOfRange, -1, String::new())));
    assert_eq!(list(&mut broker, T0), Some((OK, 1, 0)));

    broker.send_on(client, 2, &delete_before(3));
    let lead = lead(&mut broker);
    let local = partition(&broker).tier_local_state(&lead).expect("it leads");
    assert_eq!((local.start, local.requested_start), (Offset(2), Offset(3)));
    record(&mut broker, &Manifest { start: Offset(3), segments: Vec::new(), ..manifest }, 3);
    assert_eq!(deleted(&mut broker, client), Some((0, 3)));
    broker.restart(broker.disk.crash(|_| headwater_log::Fate::Lost));
    assert_eq!(list(&mut broker, -4).map(|(_, offset, _)| offset), Some(3));
}

#[test]
fn a_search_waits_until_the_log_has_dropped_deleted_records() {
    let (mut broker, _, manifest) = tiered();
    write(&mut broker, "d");
    let manifest = Arc::new(Manifest { start: Offset(3), segments: Vec::new(), ..manifest });
    let step = |broker: &mut Broker, start| {
        let (lead, mut out) = (lead(broker), headwater_node::Outbox::new());
        let manifest = Arc::clone(&manifest);
        partition(broker).apply_tier_step(&lead, manifest, Offset(start), broker.now, &mut out);
        out.deliver(broker);
        broker.advance_time(0);
    };
    step(&mut broker, 2);
    assert_eq!(list(&mut broker, T0), None);
    step(&mut broker, 3);
    assert_eq!(listed(&mut broker), Some((OK, 3, 0)));
}

#[test]
fn without_tiering_the_partition_starts_with_its_local_log() {
    let (mut broker, ..) = tiered();
    let off = [("remote.log.delete.on.disable", "true")];
    set_configs(&mut broker, ConfigResource::topic("t"), &off);
    assert_eq!(list(&mut broker, -2), Some((OK, 2, 0)));
    assert_eq!(fetch(&mut broker, 0), Some((ErrorCode::OffsetOutOfRange, -1, String::new())));
    assert!(partition(&broker).tier_status().is_none());
}

#[test]
fn a_leader_with_an_empty_log_continues_after_the_uploaded_records() {
    let (_, fake, manifest) = tiered();
    let (mut broker, restored) = start(&[]);
    restored.batches.lock().clone_from(&fake.batches.lock());
    broker.command(Command::Tier(TierChange::Restore {
        name: "t".into(),
        tier_id: Uuid([9; 16]),
        partitions: 1,
        replication_factor: 1,
        epoch: LeaderEpoch(5),
        uploaded: vec![0],
        configs: Vec::new(),
    }));
    let refused = ErrorCode::NotLeaderOrFollower;
    assert_eq!(write(&mut broker, "x"), (refused, -1));
    assert_eq!(fetch(&mut broker, 0), Some((refused, -1, String::new())));
    assert_eq!(list(&mut broker, -1), Some((refused, -1, -1)));
    record(&mut broker, &manifest, 0);
    let epoch = lead(&mut broker).leader_epoch.0;
    assert_eq!(list(&mut broker, -1), Some((OK, 2, epoch)));
    assert_eq!(write(&mut broker, "x"), (OK, 2));
    assert_eq!(fetch(&mut broker, 0), Some((OK, 0, "ab".into())));
    assert_eq!(fetch(&mut broker, 2), Some((OK, 0, "x".into())));
}

#[test]
fn a_mirror_leaves_deletions_to_its_uploader() {
    let (mut broker, fake) = start(&[]);
    mirroring::create_mirror(&mut broker);
    mirroring::add_topic(&mut broker, &TIERED);
    let answer = |batches: &[_], source_start| MirrorFetchData {
        source_start: Offset(source_start),
        ..mirroring::answer(batches)
    };
    assert_eq!(mirroring::copy(&mut broker, answer(&[mirroring::plain(5, 0, "ab")], 5)), Ok(7));
    assert_eq!(mirroring::copy(&mut broker, answer(&[], 6)), Ok(7));
    let lead = lead(&mut broker);
    let local = partition(&broker).tier_local_state(&lead).expect("it leads");
    assert_eq!((local.start, local.requested_start), (Offset(5), Offset(6)));

    upload(&mut broker, &fake, None);
    let at = partition(&broker).mirror_position(broker.now, &mut headwater_node::Outbox::new());
    assert_eq!(at.map(|at| at.log_start), Some(Offset(5)), "its records are not deleted");
    let jump = mirroring::copy(&mut broker, answer(&[], 9));
    assert_eq!(jump, Err(MirrorError::Expired(Offset(9))));
    let jump = mirroring::skip(&mut broker, 9, false);
    assert!(matches!(jump, Err(MirrorError::Retry(_))), "the remote tier goes first: {jump:?}");
    let local = partition(&broker).tier_local_state(&lead).expect("it leads");
    assert_eq!((local.end.0, local.requested_start), (7, Offset(7)));
    reelect(&mut broker);
    let jump = mirroring::skip(&mut broker, 9, false);
    assert!(matches!(jump, Err(MirrorError::Retry(_))), "{jump:?}");
}
