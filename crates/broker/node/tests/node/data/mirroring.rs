//! Tests a broker that leads the mirrored copy of topic `t`. Each test acts as the source cluster.

use super::transactions::{marker, stable};
use super::{
    batch, create_on, fetch_request, latest, leader, outcomes, partitions, produce_request, values,
};
use crate::support::{Broker, ME};
use bytes::{BufMut, Bytes};
use headwater_log::{Disk, Fate};
use headwater_metadata::command::{Command, NewTopic};
use headwater_metadata::extension::{MirrorChange, MirrorSettings, MirrorState, SourceTopic};
use headwater_node::{
    LastBatch, MirrorError, MirrorFetchData, MirrorPosition, NodeEvent, Outbox, Partition,
};
use headwater_protocol::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use headwater_protocol::messages::fetch::FetchRequest;
use headwater_protocol::messages::init_producer_id::InitProducerIdRequest;
use headwater_protocol::messages::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use headwater_protocol::records::{
    BatchBuilder, BatchOptions, NewRecord, ProducerStamp, ReceivedBatches, TimestampType,
    ValidBatch,
};
use headwater_protocol::wire::Records;
use headwater_types::{
    BrokerId, EndOffset, ErrorCode, LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId,
    TopicId, TopicPartition, Uuid,
};
use std::sync::Arc;

pub(super) const ID: TopicId = Uuid([77; 16]);
/// The first leader epoch of the mirrored topic in this cluster.
const EPOCH: i32 = 100;
const TIME_MS: i64 = 1_700_000_000_000;

pub(super) fn change(broker: &mut Broker, change: MirrorChange) {
    broker.command(Command::Mirror { name: "old".into(), change });
}

pub(super) fn set_state(broker: &mut Broker, state: MirrorState) {
    change(broker, MirrorChange::SetState { topics: Vec::new(), state, fences_source: false });
}

pub(super) fn force_stop(broker: &mut Broker) {
    let topics = vec![(id(broker), -1)];
    change(broker, MirrorChange::Stop { topics, is_forced: true, is_whole: true });
}

pub(super) fn add_topic(broker: &mut Broker, configs: &[(&str, &str)]) {
    let configs = configs.iter().map(|&(name, value)| (name.to_owned(), Some(value.to_owned())));
    let topic = NewTopic {
        name: "t".into(),
        partitions: 1,
        replication_factor: 1,
        assignments: Vec::new(),
        configs: configs.collect(),
    };
    let source = SourceTopic { topic, source_id: id(broker), epoch: LeaderEpoch(EPOCH) };
    change(broker, MirrorChange::AddTopics(vec![source]));
}

pub(super) fn create_mirror(broker: &mut Broker) {
    let settings = MirrorSettings::default();
    change(broker, MirrorChange::Create { source_cluster_id: "source".into(), settings });
}

pub(super) fn mirroring(configs: &[(&str, &str)]) -> Broker {
    let mut broker = Broker::start();
    create_mirror(&mut broker);
    add_topic(&mut broker, configs);
    broker
}

/// A broker that first led topic `t` as an ordinary topic, and now mirrors it from another cluster (a reverse mirror).
/// Broker 2 is its follower.
fn replicated() -> Broker {
    let mut broker = Broker::start();
    broker.register(BrokerId(2), vec![Uuid([200; 16])]);
    create_on(&mut broker, "t", &[ME.0, 2], &[("min.insync.replicas", "2")]);
    partition(&broker).offsets(LeaderEpoch::NONE, broker.now).expect("it leads");
    create_mirror(&mut broker);
    let reverse = [(MirrorSettings::REVERSE.to_owned(), "true".to_owned())];
    change(&mut broker, MirrorChange::Alter(MirrorSettings(reverse.into())));
    add_topic(&mut broker, &[]);
    assert_eq!(position(&mut broker).latest_epoch, LeaderEpoch::NONE);
    broker
}

fn id(broker: &Broker) -> TopicId {
    broker.image.topic_id("t").unwrap_or(ID)
}

pub(super) fn partition(broker: &Broker) -> Arc<Partition> {
    Arc::clone(broker.node.view().partition(id(broker), 0).expect("held"))
}

pub(super) fn position(broker: &mut Broker) -> MirrorPosition {
    let mut out = Outbox::new();
    // Call twice, because the first call returns no position if it has to open the log first.
    partition(broker).mirror_position(broker.now, &mut out);
    out.deliver(broker);
    partition(broker).mirror_position(broker.now, &mut Outbox::new()).expect("it leads a copy")
}

/// A batch with one record for each letter.
fn built(base: i64, epoch: i32, letters: &str, options: BatchOptions) -> Bytes {
    let (base_offset, leader_epoch) = (Offset(base), LeaderEpoch(epoch));
    let mut batch = BatchBuilder::new(BatchOptions { base_offset, leader_epoch, ..options });
    for letter in letters.as_bytes().chunks(1) {
        let (key, value) = (Some(letter), Some(letter));
        batch.push(NewRecord { timestamp: TIME_MS, key, value, headers: &[] }).expect("small");
    }
    batch.finish().expect("a batch").into_bytes()
}

pub(super) fn plain(base: i64, epoch: i32, letters: &str) -> Bytes {
    built(base, epoch, letters, BatchOptions::default())
}

fn by(producer: i64, epoch: i16) -> BatchOptions {
    let (id, epoch) = (ProducerId(producer), ProducerEpoch(epoch));
    BatchOptions {
        producer: Some(ProducerStamp { id, epoch, base_sequence: 0 }),
        ..Default::default()
    }
}

pub(super) fn answer(batches: &[Bytes]) -> MirrorFetchData {
    MirrorFetchData {
        records: Bytes::from(batches.concat()),
        source_start: Offset(-1),
        source_end: EndOffset(-1),
        is_risk_recorded: false,
    }
}

/// Applies a fetch response from the source cluster, and returns the new log end offset.
pub(super) fn copy(broker: &mut Broker, fetched: MirrorFetchData) -> Result<i64, MirrorError> {
    let (at, mut out) = (position(broker), Outbox::new());
    let outcome = partition(broker).append_mirrored(&at, fetched, broker.now, &mut out);
    out.deliver(broker);
    broker.advance_time(0);
    outcome.map(|next| next.log_end.0)
}

pub(super) fn failure(broker: &mut Broker, fetched: MirrorFetchData) -> String {
    match copy(broker, fetched) {
        Err(MirrorError::Failed(reason)) => reason,
        other => format!("no failure: {other:?}"),
    }
}

fn stored(broker: &mut Broker, from: i64) -> Bytes {
    let response = broker.request(12, &fetch_request(&[(0, from)]));
    partitions(&response)[0].records.clone().and_then(Records::into_memory).unwrap_or_default()
}

/// First offset, last offset, epoch and number of records of each batch.
pub(super) fn outline(broker: &mut Broker) -> Vec<(i64, i64, i32, i32)> {
    let batches = ReceivedBatches::parse_fetched(stored(broker, 0)).batches;
    let headers = batches.iter().map(|batch| batch.header().expect("format 2"));
    headers
        .map(|one| (one.base_offset.0, one.last_offset().0, one.leader_epoch.0, one.records_count))
        .collect()
}

pub(super) fn write(broker: &mut Broker, producer: Option<(i64, i16, i32)>) -> (ErrorCode, i64) {
    let request = produce_request(-1, vec![(0, batch(broker, &["w"], producer))]);
    let (_, error, offset) = outcomes(&broker.request(9, &request))[0];
    (error, offset)
}

#[test]
fn bytes_and_offsets_are_kept() {
    let mut broker = mirroring(&[]);
    let (first, second) = (plain(0, 3, "ab"), built(2, 5, "c", by(9, 1)));
    let old = position(&mut broker);
    assert_eq!(copy(&mut broker, answer(&[first.clone(), second.slice(..30)])), Ok(2));
    assert_eq!(copy(&mut broker, answer(&[first.clone(), second.clone()])), Ok(3));
    let late =
        partition(&broker).append_mirrored(&old, answer(&[]), broker.now, &mut Outbox::new());
    assert_eq!(late, Err(MirrorError::Stale));
    broker.kill_and_restart();
    assert_eq!(position(&mut broker).latest_epoch, LeaderEpoch(5));
    assert_eq!(stored(&mut broker, 0), [first, second].concat());
    assert_eq!(copy(&mut broker, answer(&[plain(3, 5, "d")])), Ok(4));
}

#[test]
fn a_damaged_batch_is_fetched_again_and_a_diverged_source_fails_the_copy() {
    let mut broker = mirroring(&[]);
    let mut damaged = plain(2, 3, "c").to_vec();
    *damaged.last_mut().unwrap() ^= 1;
    let batches = [plain(0, 3, "ab"), damaged.into()];
    assert_eq!(copy(&mut broker, answer(&batches)), Ok(2));
    assert!(matches!(copy(&mut broker, answer(&batches)), Err(MirrorError::Retry(_))));
    for other in [plain(1, 3, "xy"), plain(2, 2, "x")] {
        let reason = failure(&mut broker, answer(&[other]));
        assert_eq!(reason, "The copy and the source have diverged at offset 2.");
    }
}

#[test]
fn writes_are_rejected_until_mirroring_stops() {
    let mut broker = mirroring(&[]);
    copy(&mut broker, answer(&[plain(0, 3, "ab")])).unwrap();
    assert_eq!(write(&mut broker, None), (ErrorCode::PolicyViolation, -1));
    set_state(&mut broker, MirrorState::Stopping);
    assert_eq!(write(&mut broker, None), (ErrorCode::NotEnoughReplicas, -1));
    force_stop(&mut broker);
    assert_eq!(partition(&broker).mirror_position(broker.now, &mut Outbox::new()), None);
    assert_eq!(write(&mut broker, None), (ErrorCode::None, 2));
    assert_eq!(outline(&mut broker), [(0, 1, 3, 2), (2, 2, EPOCH + 1000, 1)]);
}

#[test]
fn a_newer_batch_waits_for_a_higher_leader_epoch() {
    let mut broker = mirroring(&[]);
    let batches = [plain(0, 3, "a"), plain(1, 150, "b")];
    let needed = MirrorError::NeedsEpoch(LeaderEpoch(150));
    assert_eq!(copy(&mut broker, answer(&batches)), Err(needed));
    assert_eq!(position(&mut broker).log_end, EndOffset(1));
    change(&mut broker, MirrorChange::RaiseEpochs(vec![(ID, LeaderEpoch(250))]));
    assert_eq!(copy(&mut broker, answer(&batches)), Ok(2));
}

#[test]
fn placeholders_fill_the_gaps() {
    let mut broker = mirroring(&[]);
    assert_eq!(copy(&mut broker, answer(&[plain(2, 3, "a"), plain(6, 5, "b")])), Ok(7));
    let behind = MirrorFetchData { source_end: EndOffset(10), ..answer(&[]) };
    assert_eq!(copy(&mut broker, behind), Ok(7), "a gap is filled only up to a batch");
    let last = ValidBatch::placeholder(Offset(7), Offset(9), LeaderEpoch(5)).unwrap();
    assert_eq!(copy(&mut broker, answer(&[last.into_bytes()])), Ok(10));
    let expected = [(0, 1, 0, 0), (2, 2, 3, 1), (3, 5, 3, 0), (6, 6, 5, 1), (7, 9, 5, 0)];
    assert_eq!(outline(&mut broker), expected);
    let gaps = [3, 6, 7, 9].map(|from| partition(&broker).is_mirror_gap(EndOffset(from)));
    assert_eq!(gaps, [false, false, true, true]);
}

#[test]
fn a_gap_may_be_wider_than_a_segment() {
    let mut broker = mirroring(&[]);
    let far = 5_000_000_000;
    assert_eq!(copy(&mut broker, answer(&[plain(0, 3, "a"), plain(far, 3, "b")])), Ok(far + 1));
    assert_eq!(stored(&mut broker, far), plain(far, 3, "b"));
    let reason = failure(&mut broker, answer(&[plain(1 << 50, 3, "c")]));
    assert!(reason.starts_with("The source's offsets jump"), "{reason}");
}

/// Builds a legacy message (magic 1) with a LogAppendTime timestamp.
fn old_message(offset: i64, value: u8) -> Bytes {
    let mut body: Vec<u8> = vec![1, 0x08];
    body.put_i64(TIME_MS);
    body.put_i32(-1);
    body.put_i32(1);
    body.put_u8(value);
    let mut message: Vec<u8> = Vec::new();
    message.put_i64(offset);
    message.put_i32(body.len() as i32 + 4);
    message.put_u32(crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32IsoHdlc, &body) as u32);
    message.extend(body);
    message.into()
}

#[test]
fn each_old_message_becomes_one_batch() {
    let mut broker = mirroring(&[]);
    let batches = [old_message(0, b'a'), plain(1, 4, "b"), old_message(2, b'c')];
    assert_eq!(copy(&mut broker, answer(&batches)), Ok(3));
    assert_eq!(outline(&mut broker), [(0, 0, -1, 1), (1, 1, 4, 1), (2, 2, 4, 1)]);
    let response = broker.request(12, &fetch_request(&[(0, 2)]));
    assert_eq!(values(partitions(&response)[0]), [(2, "c".to_owned())]);
    let last = ReceivedBatches::parse_fetched(stored(&mut broker, 2)).batches[0].header().unwrap();
    assert_eq!(last.attributes.timestamp_type(), TimestampType::LogAppendTime);
    assert_eq!(last.max_timestamp, TIME_MS);
}

#[test]
fn the_copy_follows_the_start_of_the_source_and_skips_only_when_told() {
    let mut broker = mirroring(&[]);
    let starting = |start, batches: &[Bytes]| MirrorFetchData {
        source_start: Offset(start),
        ..answer(batches)
    };
    assert_eq!(copy(&mut broker, starting(11, &[])), Ok(11));
    assert_eq!(copy(&mut broker, starting(11, &[plain(10, 3, "abcd")])), Ok(14));
    let at = position(&mut broker);
    assert_eq!((at.log_start, at.high_watermark), (Offset(11), EndOffset(14)));
    assert_eq!(copy(&mut broker, starting(13, &[])), Ok(14));
    assert_eq!(copy(&mut broker, starting(20, &[])), Err(MirrorError::Expired(Offset(20))));
    let at = position(&mut broker);
    assert_eq!((at.log_start, at.log_end), (Offset(13), EndOffset(14)));
    assert_eq!(skip(&mut broker, 20, false), Ok(None));
    assert_eq!(copy(&mut broker, starting(20, &[plain(20, 4, "e")])), Ok(21));
    broker.kill_and_restart();
    assert_eq!(position(&mut broker).log_start, Offset(20));
    assert_eq!(stored(&mut broker, 20), plain(20, 4, "e"));
}

/// Restarts the log at `start`, and returns the end of the saved records.
pub(super) fn skip(
    broker: &mut Broker,
    start: i64,
    saves_tail: bool,
) -> Result<Option<i64>, MirrorError> {
    let (at, mut out) = (position(broker), Outbox::new());
    let kept =
        partition(broker).skip_mirrored(&at, Offset(start), saves_tail, broker.now, &mut out);
    out.deliver(broker);
    kept.map(|kept| kept.map(|kept| kept.end.0))
}

#[test]
fn records_that_expire_before_the_first_batch_are_missed_too() {
    let mut broker = mirroring(&[]);
    let starting = |start| MirrorFetchData { source_start: Offset(start), ..answer(&[]) };
    assert_eq!(copy(&mut broker, starting(0)), Ok(0));
    assert_eq!(copy(&mut broker, starting(5)), Err(MirrorError::Expired(Offset(5))));
}

#[test]
fn a_skip_ends_open_transactions_and_can_save_the_tail() {
    let mut broker = mirroring(&[]);
    copy(&mut broker, open_transaction()).unwrap();
    assert_eq!(skip(&mut broker, 2, true), Ok(None), "nothing is missed");
    assert_eq!(skip(&mut broker, 9, true), Ok(Some(2)));
    assert_eq!(copy(&mut broker, answer(&[plain(9, 3, "c")])), Ok(10));
    assert_eq!(position(&mut broker).last_stable, EndOffset(10));
}

#[test]
fn a_follower_restarts_its_log_after_a_skip() {
    let mut broker = replicated();
    copy(&mut broker, answer(&[plain(0, 3, "ab")])).unwrap();
    skip(&mut broker, 9, false).unwrap();
    let mut request = FetchRequest { max_wait_ms: 0, ..leader::fetch(&broker, 2, leader::all(2)) };
    let asked = &mut request.topics[0].partitions[0];
    asked.current_leader_epoch = position(&mut broker).leader_epoch.0;
    asked.last_fetched_epoch = 3;
    let response = broker.request(18, &request);
    let data = partitions(&response)[0];
    assert_eq!((data.error_code, data.log_start_offset), (ErrorCode::OffsetOutOfRange.code(), 9));
}

#[test]
fn without_epochs_the_last_batch_shows_a_divergence() {
    // The source may compact a topic whose config is not copied yet.
    for policy in ["delete", "compact"] {
        let mut broker = mirroring(&[("cleanup.policy", policy)]);
        copy(&mut broker, answer(&[old_message(0, b'a'), old_message(1, b'b')])).unwrap();
        let at = position(&mut broker);
        let check = |records| partition(&broker).compare_mirrored_end(&at, records).unwrap();
        assert_eq!(check(old_message(1, b'b')), Some(LastBatch::Equal));
        assert_eq!(check(old_message(1, b'x')), Some(LastBatch::Different));
        assert_eq!(check(old_message(2, b'c')), Some(LastBatch::Compacted));
        assert_eq!(check(Bytes::new()), None);
    }
}

#[test]
fn a_short_retention_of_tombstones_has_no_grace_after_the_first_copy() {
    let mut broker = mirroring(&[("cleanup.policy", "compact"), ("delete.retention.ms", "1000")]);
    assert_eq!(copy(&mut broker, answer(&[plain(0, 3, "a")])), Ok(1));
    broker.advance_time(2_000);
    let last = MirrorFetchData { source_end: EndOffset(3), ..answer(&[plain(2, 3, "b")]) };
    assert_eq!(copy(&mut broker, last.clone()), Err(MirrorError::MayMissTombstones));
    assert_eq!(copy(&mut broker, MirrorFetchData { is_risk_recorded: true, ..last }), Ok(3));
    broker.advance_time(2_000);
    let late = MirrorFetchData { is_risk_recorded: true, ..answer(&[plain(4, 3, "c")]) };
    assert!(failure(&mut broker, late).contains("may have missed tombstones"));
}

#[test]
fn a_copy_that_may_have_missed_tombstones_fails() {
    let mut broker = mirroring(&[("cleanup.policy", "compact"), ("delete.retention.ms", "100000")]);
    assert_eq!(copy(&mut broker, answer(&[plain(0, 3, "a")])), Ok(1));
    broker.advance_time(90_000);
    let complete = MirrorFetchData { source_end: EndOffset(3), ..answer(&[plain(2, 3, "b")]) };
    assert_eq!(copy(&mut broker, complete), Ok(3));
    broker.advance_time(90_000);
    assert_eq!(copy(&mut broker, answer(&[plain(4, 3, "c")])), Ok(5));
    change(&mut broker, MirrorChange::RaiseEpochs(vec![(ID, LeaderEpoch(250))]));
    broker.advance_time(20_000);
    assert_eq!(copy(&mut broker, answer(&[plain(5, 3, "d")])), Ok(6), "nothing is missing");
    let reason = failure(&mut broker, answer(&[plain(7, 3, "e")]));
    assert!(reason.contains("may have missed tombstones"), "{reason}");
}

#[test]
fn a_follower_that_is_ahead_of_the_leader_must_truncate() {
    let mut broker = replicated();
    copy(&mut broker, answer(&[plain(0, 3, "ab")])).unwrap();
    let leader_epoch = position(&mut broker).leader_epoch;
    for epoch in [3, 4] {
        let mut request =
            FetchRequest { max_wait_ms: 0, ..leader::fetch(&broker, 2, leader::all(5)) };
        let asked = &mut request.topics[0].partitions[0];
        (asked.current_leader_epoch, asked.last_fetched_epoch) = (leader_epoch.0, epoch);
        let response = broker.request(18, &request);
        let diverging = &partitions(&response)[0].diverging_epoch;
        assert_eq!((diverging.epoch, diverging.end_offset), (3, 2));
    }
}

#[test]
fn consumers_see_only_the_epochs_of_the_source() {
    let mut broker = mirroring(&[]);
    let end = |broker: &mut Broker| {
        let response = broker.request(7, &latest(0));
        let found = &response.topics[0].partitions[0];
        (found.offset, found.leader_epoch)
    };
    assert_eq!(end(&mut broker), (0, -1));
    copy(&mut broker, answer(&[plain(0, 3, "ab")])).unwrap();
    assert_eq!(end(&mut broker), (2, 3));
    let asked = OffsetForLeaderPartition {
        current_leader_epoch: -1,
        leader_epoch: 7,
        ..Default::default()
    };
    let topic =
        OffsetForLeaderTopic { topic: "t".into(), partitions: vec![asked], ..Default::default() };
    let request = OffsetForLeaderEpochRequest { topics: vec![topic], ..Default::default() };
    let response = broker.request(4, &request);
    let found = &response.topics[0].partitions[0];
    assert_eq!((found.leader_epoch, found.end_offset), (7, 2));
}

fn open_transaction() -> MirrorFetchData {
    let options = BatchOptions { transactional: true, ..by(9, 4) };
    answer(&[plain(0, 3, "a"), built(1, 3, "b", options)])
}

fn aborts(broker: &Broker) -> Vec<(i64, i64)> {
    let abort = |event| match event {
        NodeEvent::MirrorAborted(one) => Some((one.producer.0, one.first.0)),
        _ => None,
    };
    broker.node.take_events().into_iter().filter_map(abort).collect()
}

#[test]
fn clients_can_neither_delete_records_nor_write_markers() {
    let mut broker = mirroring(&[]);
    copy(&mut broker, open_transaction()).unwrap();
    let before = position(&mut broker);
    let partitions = vec![DeleteRecordsPartition { offset: 1, ..Default::default() }];
    let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions, ..Default::default() }];
    let request = DeleteRecordsRequest { topics, timeout_ms: 1_000, ..Default::default() };
    let response = broker.request(2, &request);
    assert_eq!(response.topics[0].partitions[0].error_code, ErrorCode::PolicyViolation.code());
    assert_eq!(marker(&mut broker, (9, 4), 1, 0), ErrorCode::PolicyViolation);
    assert_eq!(position(&mut broker), before);
}

#[test]
fn a_forced_stop_aborts_open_transactions_once() {
    let mut broker = mirroring(&[]);
    copy(&mut broker, open_transaction()).unwrap();
    assert_eq!(stable(&mut broker, 0), (1, 2, vec![]));
    force_stop(&mut broker);
    assert_eq!(write(&mut broker, None), (ErrorCode::None, 3), "the marker comes first");
    assert_eq!(stable(&mut broker, 0), (4, 4, vec![1]));
    assert_eq!(aborts(&broker), [(9, 1)]);
    broker.kill_and_restart();
    assert_eq!(write(&mut broker, None), (ErrorCode::None, 4));
    assert_eq!(aborts(&broker), []);
}

#[test]
fn a_forced_stop_aborts_transactions_even_below_min_insync_replicas() {
    let mut broker = replicated();
    copy(&mut broker, open_transaction()).unwrap();
    leader::advance_time(&mut broker, 60, &[], 0);
    assert_eq!((leader::in_sync(&broker), partition(&broker).min_in_sync()), (vec![ME.0], 2));
    force_stop(&mut broker);
    broker.tick();
    assert_eq!(aborts(&broker), [(9, 1)]);
    assert_eq!(partition(&broker).status().ends.unwrap().log_end, EndOffset(3));
}

#[test]
fn a_local_producer_with_a_colliding_id_can_write_but_source_retries_are_deduplicated() {
    let mut broker = Broker::start();
    let init = |broker: &mut Broker| {
        let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
        broker.request(4, &request).producer_id
    };
    let early = init(&mut broker);
    create_mirror(&mut broker);
    assert!(init(&mut broker) >= 1 << 40, "the old block is dropped");
    add_topic(&mut broker, &[]);
    let moved = broker.image.early_producer_ids_end();
    let batches = [built(0, 3, "a", by(early, 0)), built(1, 3, "b", by(moved, 0))];
    copy(&mut broker, answer(&batches)).unwrap();
    force_stop(&mut broker);
    for _ in 0..2 {
        assert_eq!(write(&mut broker, Some((early, 0, 0))), (ErrorCode::None, 2));
        assert_eq!(write(&mut broker, Some((moved, 0, 0))), (ErrorCode::None, 1));
        broker.kill_and_restart();
    }
}

/// Starts a broker with a mirrored partition that copied two records and then failed. The partition is now waiting to
/// be copied again.
fn recovering() -> Broker {
    let mut broker = mirroring(&[]);
    assert_eq!(copy(&mut broker, answer(&[plain(0, 3, "ab")])), Ok(2));
    let at = TopicPartition { topic: ID, partition: PartitionIndex(0) };
    change(&mut broker, MirrorChange::Fail(vec![(at, "truncated".into())]));
    set_state(&mut broker, MirrorState::Recovering);
    broker
}

#[test]
fn a_recovery_keeps_the_files_of_the_old_copy() {
    for is_down in [false, true] {
        let mut broker = recovering();
        let before = is_down.then(|| broker.disk.crash(|_| Fate::Kept));
        add_topic(&mut broker, &[]);
        if let Some(disk) = before {
            broker.restart(disk);
        }
        assert_eq!(copy(&mut broker, answer(&[plain(0, 2, "x")])), Ok(1));
        let entries = broker.disk.list("/logs-0".as_ref()).unwrap();
        let count = |end: &str| entries.iter().filter(|entry| entry.name.ends_with(end)).count();
        assert_eq!((count("-stray"), count("-delete")), (1, 0), "down: {is_down}");
    }
}
