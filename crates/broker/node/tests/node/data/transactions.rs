//! Tests of the transaction APIs: on a single broker, and with a second broker that the test simulates.

use super::{create, create_on, fetch_request, outcomes, partitions, produce_request};
use crate::support::{Broker, ME, Options};
use headwater_node::{
    NodeEvent, OutboundRequest, Outbox, PeerConnection, PeerRequest, PeerResponse,
    TRANSACTIONS_TOPIC,
};
use headwater_protocol::messages::add_offsets_to_txn::AddOffsetsToTxnRequest;
use headwater_protocol::messages::add_partitions_to_txn::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
    AddPartitionsToTxnResult, AddPartitionsToTxnTopic, AddPartitionsToTxnTopicResult,
};
use headwater_protocol::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use headwater_protocol::messages::delete_groups::DeleteGroupsRequest;
use headwater_protocol::messages::describe_transactions::DescribeTransactionsRequest;
use headwater_protocol::messages::end_txn::EndTxnRequest;
use headwater_protocol::messages::fetch::FetchRequest;
use headwater_protocol::messages::find_coordinator::FindCoordinatorRequest;
use headwater_protocol::messages::init_producer_id::InitProducerIdRequest;
use headwater_protocol::messages::list_transactions::{
    ListTransactionsRequest, ListTransactionsResponse, TransactionState,
};
use headwater_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use headwater_protocol::messages::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestTopic};
use headwater_protocol::messages::produce::ProduceRequest;
use headwater_protocol::messages::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use headwater_protocol::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerPartitionResult, WritableTxnMarkerResult,
    WritableTxnMarkerTopic, WritableTxnMarkerTopicResult, WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
};
use headwater_protocol::records::{
    BatchBuilder, BatchOptions, Codec, NewRecord, ProducerStamp, decompress, decompressed_bytes,
};
use headwater_protocol::wire::Records;
use headwater_types::{BrokerId, ErrorCode, ProducerEpoch, ProducerId, Uuid};

pub(super) const ID: &str = "copier";
pub(super) const OK: ErrorCode = ErrorCode::None;

/// A producer id and an epoch.
type Producer = (i64, i16);

pub(super) fn code(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).expect("a known code")
}

/// Starts a broker with topic `t` and the group and transaction coordinators, and initializes a transactional producer.
pub(super) fn started() -> (Broker, Producer) {
    let settings =
        vec![("transaction.state.log.num.partitions", "2"), ("offsets.topic.num.partitions", "2")];
    let mut broker = Broker::start_with(Options { settings, ..Options::default() });
    create(&mut broker, "t", 2, &[]);
    for key_type in [0, 1] {
        let request = FindCoordinatorRequest { key: ID.into(), key_type, ..Default::default() };
        assert_eq!(broker.request(3, &request).node_id, ME.0);
    }
    let producer = init(&mut broker);
    (broker, producer)
}

pub(super) fn init(broker: &mut Broker) -> Producer {
    let request = InitProducerIdRequest {
        transactional_id: Some(ID.into()),
        transaction_timeout_ms: 5_000,
        ..Default::default()
    };
    let response = broker.request(5, &request);
    assert_eq!(code(response.error_code), OK);
    (response.producer_id, response.producer_epoch)
}

fn add(broker: &mut Broker, (id, epoch): Producer, indexes: &[i32]) -> Vec<ErrorCode> {
    let topic = AddPartitionsToTxnTopic {
        name: "t".into(),
        partitions: indexes.to_vec(),
        ..Default::default()
    };
    let request = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: ID.into(),
        v3_and_below_producer_id: id,
        v3_and_below_producer_epoch: epoch,
        v3_and_below_topics: vec![topic],
        ..Default::default()
    };
    let results =
        broker.request(3, &request).results_by_topic_v3_and_below.remove(0).results_by_partition;
    results.iter().map(|one| code(one.partition_error_code)).collect()
}

fn add_offsets(broker: &mut Broker, (producer_id, producer_epoch): Producer) {
    let request = AddOffsetsToTxnRequest {
        transactional_id: ID.into(),
        producer_id,
        producer_epoch,
        group_id: "g".into(),
        ..Default::default()
    };
    assert_eq!(broker.request(3, &request).error_code, 0);
}

fn record(
    broker: &Broker,
    (id, epoch): Producer,
    partition: i32,
    base_sequence: i32,
) -> ProduceRequest {
    let producer =
        Some(ProducerStamp { id: ProducerId(id), epoch: ProducerEpoch(epoch), base_sequence });
    let mut batch =
        BatchBuilder::new(BatchOptions { producer, transactional: true, ..Default::default() });
    batch
        .push(NewRecord { timestamp: broker.now.wall_ms, ..NewRecord::default() })
        .expect("a small record");
    let records = Records::in_memory(batch.finish().expect("a batch").into_bytes());
    ProduceRequest {
        transactional_id: Some(ID.into()),
        ..produce_request(-1, vec![(partition, records)])
    }
}

pub(super) fn write(
    broker: &mut Broker,
    version: i16,
    producer: Producer,
    partition: i32,
    sequence: i32,
) -> ErrorCode {
    let request = record(broker, producer, partition, sequence);
    outcomes(&broker.request(version, &request))[0].1
}

pub(super) fn end(
    broker: &mut Broker,
    version: i16,
    (producer_id, producer_epoch): Producer,
    committed: bool,
) -> (ErrorCode, Producer) {
    let request = EndTxnRequest {
        transactional_id: ID.into(),
        producer_id,
        producer_epoch,
        committed,
        ..Default::default()
    };
    let response = broker.request(version, &request);
    (code(response.error_code), (response.producer_id, response.producer_epoch))
}

/// Returns the last stable offset, the high watermark, and the first offset of each aborted transaction.
pub(super) fn stable(broker: &mut Broker, partition: i32) -> (i64, i64, Vec<i64>) {
    let request =
        FetchRequest { isolation_level: 1, max_wait_ms: 0, ..fetch_request(&[(partition, 0)]) };
    let response = broker.request(12, &request);
    let data = partitions(&response)[0];
    let aborted = data.aborted_transactions.iter().flatten().map(|one| one.first_offset);
    (data.last_stable_offset, data.high_watermark, aborted.collect())
}

pub(super) fn state(broker: &mut Broker) -> String {
    let request =
        DescribeTransactionsRequest { transactional_ids: vec![ID.into()], ..Default::default() };
    broker.request(0, &request).transaction_states[0].transaction_state.to_string()
}

fn commit_offset(
    broker: &mut Broker,
    version: i16,
    (producer_id, producer_epoch): Producer,
    offset: i64,
) -> ErrorCode {
    let partitions =
        vec![TxnOffsetCommitRequestPartition { committed_offset: offset, ..Default::default() }];
    let request = TxnOffsetCommitRequest {
        transactional_id: ID.into(),
        group_id: "g".into(),
        producer_id,
        producer_epoch,
        topics: vec![TxnOffsetCommitRequestTopic {
            name: "t".into(),
            partitions,
            ..Default::default()
        }],
        ..Default::default()
    };
    code(broker.request(version, &request).topics[0].partitions[0].error_code)
}

fn commit_plainly(broker: &mut Broker, offset: i64) {
    let partitions =
        vec![OffsetCommitRequestPartition { committed_offset: offset, ..Default::default() }];
    let topics =
        vec![OffsetCommitRequestTopic { name: "t".into(), partitions, ..Default::default() }];
    let request = OffsetCommitRequest { group_id: "g".into(), topics, ..Default::default() };
    assert_eq!(broker.request(8, &request).topics[0].partitions[0].error_code, 0);
}

fn offset(broker: &mut Broker, require_stable: bool) -> (ErrorCode, i64) {
    let topic = OffsetFetchRequestTopic {
        name: "t".into(),
        partition_indexes: vec![0],
        ..Default::default()
    };
    let request = OffsetFetchRequest {
        group_id: "g".into(),
        topics: Some(vec![topic]),
        require_stable,
        ..Default::default()
    };
    let response = broker.request(7, &request).topics.remove(0).partitions.remove(0);
    (code(response.error_code), response.committed_offset)
}

pub(super) fn marker(
    broker: &mut Broker,
    (producer_id, producer_epoch): Producer,
    version: i8,
    coordinator_epoch: i32,
) -> ErrorCode {
    let topic = WritableTxnMarkerTopic {
        name: "t".into(),
        partition_indexes: vec![0],
        ..Default::default()
    };
    let marker = WritableTxnMarker {
        producer_id,
        producer_epoch,
        topics: vec![topic],
        coordinator_epoch,
        transaction_version: version,
        ..Default::default()
    };
    let request = WriteTxnMarkersRequest { markers: vec![marker], ..Default::default() };
    let connection = broker.connect();
    code(broker.request_on(connection, 2, &request).markers[0].topics[0].partitions[0].error_code)
}

#[test]
fn with_transactions_v1_records_and_offsets_take_effect_at_the_commit() {
    let (mut broker, producer) = started();
    let unknown = [ErrorCode::OperationNotAttempted, ErrorCode::UnknownTopicOrPartition];
    assert_eq!(add(&mut broker, producer, &[0, 7]), unknown);
    assert_eq!(
        write(&mut broker, 10, producer, 0, 0),
        ErrorCode::InvalidTxnState,
        "it was not added"
    );
    assert_eq!(write(&mut broker, 11, producer, 0, 0), ErrorCode::TransactionAbortable);
    assert_eq!(commit_offset(&mut broker, 3, producer, 5), ErrorCode::InvalidTxnState);
    assert_eq!(add(&mut broker, producer, &[0, 1]), [OK; 2]);
    add_offsets(&mut broker, producer);
    assert_eq!(
        (write(&mut broker, 10, producer, 0, 0), commit_offset(&mut broker, 3, producer, 5)),
        (OK, OK)
    );
    assert_eq!(stable(&mut broker, 0), (0, 1, vec![]));
    assert_eq!(offset(&mut broker, true), (ErrorCode::UnstableOffsetCommit, -1));
    assert_eq!(offset(&mut broker, false), (OK, -1));
    assert_eq!(end(&mut broker, 4, producer, true).0, OK);
    assert_eq!((stable(&mut broker, 0), stable(&mut broker, 1)), ((2, 2, vec![]), (1, 1, vec![])));
    assert_eq!(
        (offset(&mut broker, true), state(&mut broker)),
        ((OK, 5), "CompleteCommit".to_owned())
    );
    assert_eq!(
        write(&mut broker, 10, producer, 0, 1),
        ErrorCode::InvalidTxnState,
        "a late batch opens nothing"
    );
}

#[test]
fn with_transactions_v2_writes_add_their_partitions() {
    let (mut broker, producer) = started();
    assert_eq!(write(&mut broker, 12, producer, 0, 3), ErrorCode::OutOfOrderSequenceNumber);
    assert_eq!(
        (write(&mut broker, 12, producer, 0, 0), commit_offset(&mut broker, 5, producer, 5)),
        (OK, OK)
    );
    let next = (producer.0, producer.1 + 1);
    assert_eq!(end(&mut broker, 5, producer, false), (OK, next));
    assert_eq!((stable(&mut broker, 0), offset(&mut broker, true)), ((2, 2, vec![0]), (OK, -1)));
    for partition in [0, 1] {
        assert_eq!(write(&mut broker, 12, producer, partition, 0), ErrorCode::InvalidProducerEpoch);
    }
    assert_eq!(write(&mut broker, 12, next, 0, 0), OK);
    assert_eq!(
        marker(&mut broker, next, 2, 0),
        ErrorCode::InvalidProducerEpoch,
        "a late copy of the last marker"
    );
    assert_eq!(stable(&mut broker, 0), (2, 3, vec![0]));
}

#[test]
fn version_6_of_a_commit_has_topic_ids_and_names_the_cause_of_a_refusal() {
    let (mut broker, producer) = started();
    let id = broker.node.view().image.topic_named("t").unwrap().id;
    let commit = |broker: &mut Broker, version, topic_id, generation_id| {
        let partitions =
            vec![TxnOffsetCommitRequestPartition { committed_offset: 5, ..Default::default() }];
        let topic = TxnOffsetCommitRequestTopic {
            name: "t".into(),
            topic_id,
            partitions,
            ..Default::default()
        };
        let request = TxnOffsetCommitRequest {
            transactional_id: ID.into(),
            group_id: "g".into(),
            producer_id: producer.0,
            producer_epoch: producer.1,
            generation_id,
            member_id: "m".into(),
            topics: vec![topic],
            ..Default::default()
        };
        let topic = broker.request(version, &request).topics.remove(0);
        assert_eq!(topic.topic_id, if version == 6 { topic_id } else { Uuid::ZERO });
        code(topic.partitions[0].error_code)
    };
    assert_eq!(commit(&mut broker, 6, Uuid([7; 16]), 1), ErrorCode::UnknownTopicId);
    assert_eq!(commit(&mut broker, 6, Uuid::ZERO, 1), ErrorCode::UnknownTopicId);
    assert_eq!(commit(&mut broker, 6, id, 1), ErrorCode::GroupIdNotFound);
    assert_eq!(commit(&mut broker, 5, id, 1), ErrorCode::IllegalGeneration);
    let join = ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec!["t".into()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    let epoch = broker.request(1, &join).member_epoch;
    assert_eq!(commit(&mut broker, 6, id, epoch + 1), ErrorCode::StaleMemberEpoch);
    assert_eq!(commit(&mut broker, 5, id, epoch + 1), ErrorCode::IllegalGeneration);
    assert_eq!(commit(&mut broker, 6, id, epoch), OK);
    assert_eq!(end(&mut broker, 5, producer, true).0, OK);
    assert_eq!(offset(&mut broker, true), (OK, 5));
}

#[test]
fn an_open_transaction_outlives_a_kill_and_ends_with_its_timeout() {
    for commits in [true, false] {
        let (mut broker, producer) = started();
        assert_eq!(
            (write(&mut broker, 12, producer, 0, 0), commit_offset(&mut broker, 5, producer, 5)),
            (OK, OK)
        );
        broker.kill_and_restart();
        assert_eq!(offset(&mut broker, true).0, ErrorCode::UnstableOffsetCommit);
        if commits {
            assert_eq!(end(&mut broker, 5, producer, true).0, OK);
        }
        // Advance time in two steps. The logs open during the first, and only then are the transaction markers retried.
        for ms in [15_000, 100] {
            broker.advance_time(ms);
        }
        let expected =
            if commits { ((2, 2, vec![]), (OK, 5)) } else { ((2, 2, vec![0]), (OK, -1)) };
        assert_eq!((stable(&mut broker, 0), offset(&mut broker, true)), expected);
    }
}

#[test]
fn a_new_producer_aborts_the_open_transaction_and_old_versions_get_their_own_error() {
    let (mut broker, old) = started();
    assert_eq!(write(&mut broker, 12, old, 0, 0), OK);
    assert_eq!(init(&mut broker), (old.0, old.1 + 2));
    assert_eq!(stable(&mut broker, 0), (2, 2, vec![0]));
    assert_eq!(end(&mut broker, 2, old, true).0, ErrorCode::ProducerFenced);
    assert_eq!(end(&mut broker, 1, old, true).0, ErrorCode::InvalidProducerEpoch);
}

#[test]
fn a_later_commit_or_deletion_wins_over_a_transaction() {
    let (mut broker, producer) = started();
    assert_eq!(commit_offset(&mut broker, 5, producer, 5), OK);
    commit_plainly(&mut broker, 3);
    let (_, next) = end(&mut broker, 5, producer, true);
    assert_eq!(offset(&mut broker, true), (OK, 3));
    assert_eq!(commit_offset(&mut broker, 5, next, 9), OK);
    let request = DeleteGroupsRequest { groups_names: vec!["g".into()], ..Default::default() };
    assert_eq!(broker.request(2, &request).results[0].error_code, 0);
    end(&mut broker, 5, next, true);
    assert_eq!(offset(&mut broker, true), (OK, -1));
}

#[test]
fn expiry_leaves_the_offsets_of_an_open_transaction() {
    let (mut broker, producer) = started();
    commit_plainly(&mut broker, 3);
    broker.advance_time(7 * 86_400_000 - 700_000);
    broker.advance_time(599_000);
    let producer = (producer.0, init(&mut broker).1);
    assert_eq!(commit_offset(&mut broker, 5, producer, 5), OK);
    broker.now.wall_ms += 200_000;
    broker.advance_time(2_000);
    assert_eq!(offset(&mut broker, false), (OK, 3));
    end(&mut broker, 5, producer, true);
    assert_eq!(offset(&mut broker, true), (OK, 5), "KAFKA-19163");
}

#[test]
fn a_deleted_topic_blocks_no_transaction_and_gets_no_offset_from_it() {
    let (mut broker, producer) = started();
    assert_eq!(write(&mut broker, 12, producer, 0, 0), OK);
    assert_eq!(commit_offset(&mut broker, 5, producer, 5), OK);
    broker.delete_topic("t");
    broker.advance_time(1);
    assert_eq!(end(&mut broker, 5, producer, true).0, OK);
    assert_eq!(state(&mut broker), "CompleteCommit");
    assert_eq!(offset(&mut broker, true), (OK, -1));
}

#[test]
fn a_deposed_coordinator_writes_no_marker() {
    let (mut broker, producer) = started();
    assert_eq!(marker(&mut broker, producer, 2, 0), OK);
    assert_eq!(marker(&mut broker, producer, 2, 0), OK, "KAFKA-19999");
    assert_eq!(marker(&mut broker, producer, 2, -1), ErrorCode::TransactionCoordinatorFenced);
    assert_eq!(
        marker(&mut broker, producer, 2, 1),
        ErrorCode::UnknownLeaderEpoch,
        "none has that epoch"
    );
}

#[test]
fn offsets_may_join_a_transaction_before_their_topic_exists() {
    let mut broker = Broker::start();
    create(&mut broker, "t", 1, &[]);
    let find = |key_type| FindCoordinatorRequest { key: ID.into(), key_type, ..Default::default() };
    broker.request(3, &find(1));
    let producer = init(&mut broker);
    add_offsets(&mut broker, producer);
    broker.request(3, &find(0));
    assert_eq!(commit_offset(&mut broker, 3, producer, 5), OK);
}

#[test]
fn transactions_are_listed_by_their_filters() {
    let (mut broker, producer) = started();
    assert_eq!(write(&mut broker, 12, producer, 0, 0), OK);
    broker.advance_time(1_000);
    let all = ListTransactionsRequest::default;
    for (request, expected) in [
        (all(), (OK, 1)),
        (ListTransactionsRequest { state_filters: vec!["Ongoing".into()], ..all() }, (OK, 1)),
        (ListTransactionsRequest { state_filters: vec!["Dead".into()], ..all() }, (OK, 0)),
        (ListTransactionsRequest { producer_id_filters: vec![producer.0 + 1], ..all() }, (OK, 0)),
        (ListTransactionsRequest { duration_filter: 999, ..all() }, (OK, 1)),
        (ListTransactionsRequest { duration_filter: 1_000, ..all() }, (OK, 0)),
        (
            ListTransactionsRequest { transactional_id_pattern: Some("cop.*".into()), ..all() },
            (OK, 1),
        ),
        (
            ListTransactionsRequest {
                transactional_id_pattern: Some(r"(?i)COP\w+\d*".into()),
                ..all()
            },
            (OK, 1),
        ),
        (
            ListTransactionsRequest { transactional_id_pattern: Some("cop".into()), ..all() },
            (OK, 0),
        ),
        (
            ListTransactionsRequest { transactional_id_pattern: Some("a)(b".into()), ..all() },
            (ErrorCode::InvalidRegularExpression, 0),
        ),
    ] {
        let response = broker.request(2, &request);
        assert_eq!(
            (code(response.error_code), response.transaction_states.len()),
            expected,
            "{request:?}"
        );
    }
}

/// Starts a broker that leads `__transaction_state` if `coordinates` is true, and topic `t` otherwise. Broker 2 leads
/// the other topic.
fn with_second_broker(coordinates: bool) -> Broker {
    let mut broker = Broker::start();
    broker.register(BrokerId(2), vec![Uuid([200; 16])]);
    let (coordinator, leader) = if coordinates { (ME.0, 2) } else { (2, ME.0) };
    create_on(&mut broker, TRANSACTIONS_TOPIC, &[coordinator], &[]);
    create_on(&mut broker, "t", &[leader], &[]);
    broker
}

fn reply(broker: &mut Broker, ask: &OutboundRequest, response: Result<PeerResponse, String>) {
    let mut out = Outbox::new();
    broker.node.handle_peer_response(ask.id, response, broker.now, &mut out);
    out.deliver(broker);
    broker.advance_time(0);
}

fn verdict(error: ErrorCode) -> Result<PeerResponse, String> {
    let partition = AddPartitionsToTxnPartitionResult {
        partition_error_code: error.code(),
        ..Default::default()
    };
    let topic = AddPartitionsToTxnTopicResult {
        name: "t".into(),
        results_by_partition: vec![partition],
        ..Default::default()
    };
    let result = AddPartitionsToTxnResult {
        transactional_id: ID.into(),
        topic_results: vec![topic],
        ..Default::default()
    };
    Ok(PeerResponse::AddPartitionsToTxn(AddPartitionsToTxnResponse {
        results_by_transaction: vec![result],
        ..Default::default()
    }))
}

fn produced(broker: &mut Broker) -> Option<ErrorCode> {
    broker.response::<ProduceRequest>(10).map(|response| outcomes(&response)[0].1)
}

#[test]
fn later_batches_wait_behind_a_verification() {
    let mut broker = with_second_broker(false);
    for sequence in [0, 1] {
        let request = record(&broker, (7, 0), 0, sequence);
        broker.send(10, &request);
    }
    assert_eq!((produced(&mut broker), broker.asks.len(), broker.waiting_frames()), (None, 1, 1));
    let ask = broker.asks.remove(0);
    assert!(
        matches!(&ask.body, PeerRequest::AddPartitionsToTxn(it) if it.transactions[0].verify_only)
    );
    reply(&mut broker, &ask, verdict(OK));
    assert_eq!([produced(&mut broker), produced(&mut broker)], [Some(OK); 2]);
    assert!(broker.asks.is_empty(), "the transaction is open here");
}

#[test]
fn decompression_during_the_verification_does_not_count_against_the_request() {
    const REQUEST_LIMIT_BYTES: usize = 256 << 20;
    let mut broker = with_second_broker(false);
    let request = record(&broker, (7, 0), 0, 0);
    broker.send(10, &request);
    let ask = broker.asks.remove(0);

    // Add a full request limit to the thread-local count of decompressed bytes, which the broker also uses. A failed
    // decompression does this quickly, because it counts as if it had reached its limit.
    let before = decompressed_bytes();
    assert!(decompress(Codec::Gzip, b"not gzip", REQUEST_LIMIT_BYTES).is_err());
    assert_eq!(decompressed_bytes() - before, REQUEST_LIMIT_BYTES as u64);

    reply(&mut broker, &ask, verdict(OK));
    assert_eq!(produced(&mut broker), Some(OK));
}

#[test]
fn a_batch_does_not_overtake_one_whose_verification_has_failed() {
    let mut broker = with_second_broker(false);
    for (sequence, response) in [(100, Err("connection refused".to_owned())), (101, verdict(OK))] {
        let request = record(&broker, (7, 0), 0, sequence);
        broker.send(10, &request);
        let ask = broker.asks.remove(0);
        reply(&mut broker, &ask, response);
        assert_eq!(produced(&mut broker), Some(ErrorCode::NotEnoughReplicas));
    }
}

#[test]
fn a_marker_during_the_verification_invalidates_it() {
    let mut broker = with_second_broker(false);
    let request = record(&broker, (7, 0), 0, 0);
    broker.send(10, &request);
    let ask = broker.asks.remove(0);
    assert_eq!(marker(&mut broker, (7, 0), 0, 0), OK);
    reply(&mut broker, &ask, verdict(OK));
    assert_eq!(produced(&mut broker), Some(ErrorCode::InvalidTxnState), "KAFKA-14402");
    assert_eq!(stable(&mut broker, 0), (1, 1, vec![]));
}

#[test]
fn a_marker_is_sent_again_until_its_leader_has_it() {
    let mut broker = with_second_broker(true);
    let producer = init(&mut broker);
    assert_eq!(add(&mut broker, producer, &[0]), [OK]);
    assert_eq!(end(&mut broker, 4, producer, true).0, OK);
    let answer = |error: ErrorCode| {
        let partitions = vec![WritableTxnMarkerPartitionResult {
            error_code: error.code(),
            ..Default::default()
        }];
        let topics = vec![WritableTxnMarkerTopicResult {
            name: "t".into(),
            partitions,
            ..Default::default()
        }];
        let markers =
            vec![WritableTxnMarkerResult { producer_id: producer.0, topics, ..Default::default() }];
        Ok(PeerResponse::WriteTxnMarkers(WriteTxnMarkersResponse { markers, ..Default::default() }))
    };
    for answer in [
        Err("timeout".to_owned()),
        answer(ErrorCode::NotLeaderOrFollower),
        answer(ErrorCode::TransactionCoordinatorFenced),
        answer(OK),
    ] {
        assert_eq!((state(&mut broker), broker.asks.len()), ("PrepareCommit".to_owned(), 1));
        let ask = broker.asks.remove(0);
        assert_eq!((ask.id.broker, ask.id.connection), (BrokerId(2), PeerConnection::Markers));
        reply(&mut broker, &ask, answer);
        broker.advance_time(50);
    }
    assert_eq!((state(&mut broker), broker.asks.len()), ("CompleteCommit".to_owned(), 0));
}

#[test]
fn a_marker_that_fails_for_long_is_reported_once() {
    let mut broker = with_second_broker(true);
    let producer = init(&mut broker);
    assert_eq!(add(&mut broker, producer, &[0]), [OK]);
    assert_eq!(end(&mut broker, 4, producer, true).0, OK);
    let mut warned_after = Vec::new();
    for seconds in 0..20 {
        let ask = super::follower::take(&mut broker, PeerConnection::Markers);
        reply(&mut broker, &ask, Err("refused".to_owned()));
        let is_warning = |event: &NodeEvent| matches!(event, NodeEvent::MarkerNotWritten { id, .. } if *id == ID);
        warned_after
            .extend(broker.node.take_events().into_iter().filter(is_warning).map(|_| seconds));
        broker.advance_time(1_000);
    }
    assert_eq!((warned_after, state(&mut broker)), (vec![15], "PrepareCommit".to_owned()));
}

#[test]
fn a_full_disk_postpones_the_end_of_a_transaction() {
    for commits in [true, false] {
        let (mut broker, producer) = started();
        assert_eq!(write(&mut broker, 12, producer, 0, 0), OK);
        broker.fill_disk(true);
        assert!(end(&mut broker, 5, producer, true).0.is_retriable());
        if !commits {
            // Let the transaction time out.
            broker.advance_time(30_000);
        }
        assert_eq!((state(&mut broker), stable(&mut broker, 0).0), ("Ongoing".to_owned(), 0));
        broker.fill_disk(false);
        match commits {
            true => assert_eq!(end(&mut broker, 5, producer, true).0, OK),
            false => broker.advance_time(10_000),
        }
        broker.advance_time(100);
        assert_eq!(stable(&mut broker, 0), (2, 2, if commits { vec![] } else { vec![0] }));
    }
}

/// Drains the broker's events, and returns the transactional id of each `PartitionBlocked` warning.
fn warned_of(broker: &mut Broker) -> Vec<Option<String>> {
    let blocked = |event| match event {
        NodeEvent::PartitionBlocked { id, .. } => Some(id.map(|id| id.to_string())),
        _ => None,
    };
    broker.node.take_events().into_iter().filter_map(blocked).collect()
}

fn tick_after(broker: &mut Broker, ms: u64) {
    broker.advance_time(ms);
    broker.tick();
}

#[test]
fn a_hanging_transaction_is_reported_once_with_its_id_if_a_coordinator_knows_it() {
    for is_known in [true, false] {
        let settings = vec![("transaction.partition.verification.enable", "false")];
        let mut broker = Broker::start_with(Options { settings, ..Options::default() });
        create(&mut broker, "t", 1, &[]);
        create(&mut broker, TRANSACTIONS_TOPIC, 1, &[]);
        let producer = if is_known { init(&mut broker) } else { (77, 0) };
        assert_eq!(write(&mut broker, 11, producer, 0, 0), OK, "nobody asks the coordinator");
        for ms in [30_000, 900_000] {
            tick_after(&mut broker, ms);
        }
        assert_eq!(warned_of(&mut broker), [], "it may last for the maximum timeout");
        assert_eq!(broker.node.transaction_metrics(broker.now).late_partitions, 0);
        for ms in [30_000, 30_000, 300_000] {
            tick_after(&mut broker, ms);
        }
        assert_eq!(warned_of(&mut broker), [is_known.then(|| ID.to_owned())]);
        assert_eq!(broker.node.transaction_metrics(broker.now).late_partitions, 1);
        assert_eq!(marker(&mut broker, producer, 0, -1), OK);
        tick_after(&mut broker, 30_000);
        assert_eq!(broker.node.transaction_metrics(broker.now).late_partitions, 0);
    }
}

#[test]
fn a_leader_asks_other_brokers_for_the_id_that_blocks_its_partition() {
    let mut broker = with_second_broker(false);
    let request = record(&broker, (7, 0), 0, 0);
    broker.send(10, &request);
    let ask = broker.asks.remove(0);
    reply(&mut broker, &ask, verdict(OK));
    assert_eq!(produced(&mut broker), Some(OK));
    for ms in [30_000, 900_001] {
        tick_after(&mut broker, ms);
    }
    let ask = super::follower::take(&mut broker, PeerConnection::TransactionalIds);
    assert!(
        matches!(&ask.body, PeerRequest::ListTransactions(it) if it.producer_id_filters == [7])
    );
    let listed =
        TransactionState { transactional_id: ID.into(), producer_id: 7, ..Default::default() };
    let response =
        ListTransactionsResponse { transaction_states: vec![listed], ..Default::default() };
    reply(&mut broker, &ask, Ok(PeerResponse::ListTransactions(response)));
    assert_eq!(warned_of(&mut broker), [Some(ID.to_owned())]);
}

#[test]
fn metrics_count_open_and_completed_transactions() {
    let (mut broker, producer) = started();
    assert_eq!(write(&mut broker, 11, producer, 0, 0), ErrorCode::TransactionAbortable);
    assert_eq!(write(&mut broker, 12, producer, 0, 0), OK);
    broker.advance_time(700);
    let metrics = broker.node.transaction_metrics(broker.now);
    assert_eq!((metrics.ids, metrics.open, metrics.oldest_age_ms), (1, 1, 700));
    assert_eq!((metrics.verifications.count, metrics.failed_verifications), (2, 1));
    assert_eq!(end(&mut broker, 5, producer, true).0, OK);
    broker.advance_time(0);
    let metrics = broker.node.transaction_metrics(broker.now);
    assert_eq!((metrics.open, metrics.commits.count, metrics.aborts.count), (0, 1, 0));
}
