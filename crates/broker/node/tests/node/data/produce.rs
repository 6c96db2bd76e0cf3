//! Tests Produce: which batches are appended or rejected, and when the response is sent.

use super::{
    batch, broker_with_topic, create, create_replicated, fetch_request, outcomes, partitions,
    produce_request, values,
};
use crate::support::Broker;
use bytes::{Bytes, BytesMut};
use headwater_metadata::command::{
    AlterPartition, Command, ConfigChange, ConfigOp, IncrementalAlterConfigs, PartitionAlteration,
    ResourceChanges,
};
use headwater_metadata::image::ConfigResource;
use headwater_protocol::extension::WaitingProducer;
use headwater_protocol::messages::describe_log_dirs::DescribeLogDirsRequest;
use headwater_protocol::messages::init_producer_id::InitProducerIdRequest;
use headwater_protocol::messages::produce::ProduceRequest;
use headwater_protocol::records::{
    BatchBuilder, BatchOptions, CRC_START, Codec, NewRecord, ProducerStamp, crc32c,
};
use headwater_protocol::wire::Records;
use headwater_types::{
    BrokerId, ErrorCode, PartitionIndex, ProducerEpoch, ProducerId, TopicPartition, Uuid,
};
use std::sync::Arc;

const V: i16 = 9;

#[test]
fn offsets_are_given_in_order_by_partition() {
    let mut broker = broker_with_topic(&[]);
    let records =
        |broker: &_| vec![(0, batch(broker, &["a", "b"], None)), (1, batch(broker, &["c"], None))];
    let first = produce_request(-1, records(&broker));
    assert_eq!(
        outcomes(&broker.request(V, &first)),
        [(0, ErrorCode::None, 0), (1, ErrorCode::None, 0)]
    );
    let second = produce_request(1, records(&broker));
    assert_eq!(
        outcomes(&broker.request(V, &second)),
        [(0, ErrorCode::None, 2), (1, ErrorCode::None, 1)]
    );
}

#[test]
fn one_bad_partition_does_not_spoil_the_others() {
    let mut broker = broker_with_topic(&[]);
    let good = batch(&broker, &["a"], None);
    let mut spoiled = BytesMut::from(&good.clone().into_memory().expect("memory")[..]);
    *spoiled.last_mut().expect("bytes") ^= 1;
    let request = produce_request(
        -1,
        vec![
            (0, Records::in_memory(spoiled.freeze())),
            (1, good),
            (7, batch(&broker, &["b"], None)),
        ],
    );
    assert_eq!(
        outcomes(&broker.request(V, &request)),
        [
            (0, ErrorCode::CorruptMessage, -1),
            (1, ErrorCode::None, 0),
            (7, ErrorCode::UnknownTopicOrPartition, -1)
        ]
    );
}

#[test]
fn a_request_needs_exactly_one_batch_per_partition() {
    let mut broker = broker_with_topic(&[]);
    let one = batch(&broker, &["a"], None).into_memory().expect("memory");
    let two = [&one[..], &one[..]].concat();
    for (records, expected) in [
        (Bytes::new(), ErrorCode::InvalidRecord),
        (Bytes::from(two), ErrorCode::InvalidRecord),
        (one.slice(..20), ErrorCode::InvalidRecord),
    ] {
        let request = produce_request(-1, vec![(0, Records::in_memory(records))]);
        assert_eq!(outcomes(&broker.request(V, &request)), [(0, expected, -1)]);
    }
}

#[test]
fn a_request_that_names_a_partition_twice_is_rejected_as_a_whole() {
    let mut broker = broker_with_topic(&[]);
    let named = |broker: &Broker, partitions: &[i32]| {
        let records = |index: &i32| (*index, batch(broker, &["a"], None));
        produce_request(-1, partitions.iter().map(records).collect())
    };
    let refused = |index| (index, ErrorCode::InvalidRequest, -1);
    let request = named(&broker, &[0, 1, 0]);
    assert_eq!(outcomes(&broker.request(V, &request)), [0, 1, 0].map(refused));

    let mut request = named(&broker, &[0]);
    let again = request.topic_data[0].clone();
    request.topic_data.push(again);
    assert_eq!(outcomes(&broker.request(V, &request)), [refused(0)], "in two lists");
    request.topic_data[1].partition_data[0].index = 1;
    let response = broker.request(V, &request);
    assert_eq!(outcomes(&response), [(0, ErrorCode::None, 0)], "nothing was appended before");
    assert_eq!(response.responses[1].partition_responses[0].error_code, 0, "another partition");
}

#[test]
fn a_request_decompresses_a_bounded_number_of_bytes() {
    let mut broker = Broker::start();
    create(&mut broker, "t", 4, &[]);
    let compression = Codec::Zstd.into();
    let mut half = BatchBuilder::new(BatchOptions { compression, ..BatchOptions::default() });
    let value = vec![0; 128 << 20];
    let timestamp = broker.now.wall_ms;
    half.push(NewRecord { timestamp, value: Some(&value), ..NewRecord::default() }).expect("small");
    let half = Records::in_memory(half.finish().expect("a batch").into_bytes());
    let all = (0..4).map(|index| (index, half.clone())).collect();
    let (taken, refused) = (ErrorCode::None, ErrorCode::RequestTimedOut);
    assert_eq!(
        outcomes(&broker.request(V, &produce_request(1, all))),
        [(0, taken, 0), (1, taken, 0), (2, refused, -1), (3, refused, -1)]
    );
    let again = produce_request(1, vec![(2, half.clone()), (3, half)]);
    assert_eq!(outcomes(&broker.request(V, &again)), [(2, taken, 0), (3, taken, 0)]);
}

#[test]
fn a_response_has_a_bounded_number_of_record_errors() {
    let mut broker = broker_with_topic(&[("cleanup.policy", "compact")]);
    let without_keys = batch(&broker, &["a"; 600], None);
    let request = produce_request(1, vec![(0, without_keys.clone()), (1, without_keys)]);
    let response = broker.request(V, &request);
    assert_eq!(
        outcomes(&response),
        [(0, ErrorCode::InvalidRecord, -1), (1, ErrorCode::InvalidRecord, -1)]
    );
    let partitions = response.responses[0].partition_responses.iter();
    let named: Vec<_> = partitions.map(|partition| partition.record_errors.len()).collect();
    assert_eq!(named, [600, 400]);
}

#[test]
fn an_invalid_acks_value_is_rejected() {
    let mut broker = broker_with_topic(&[]);
    let request = produce_request(2, vec![(0, batch(&broker, &["a"], None))]);
    assert_eq!(outcomes(&broker.request(V, &request)), [(0, ErrorCode::InvalidRequiredAcks, -1)]);
    let mut request = produce_request(2, vec![(0, batch(&broker, &["a"], None))]);
    request.topic_data[0].name = "unknown".into();
    let unknown = [(0, ErrorCode::UnknownTopicOrPartition, -1)];
    assert_eq!(outcomes(&broker.request(V, &request)), unknown, "that comes first");
}

#[test]
fn acks_0_is_never_answered_and_closes_the_connection_on_an_error() {
    let mut broker = broker_with_topic(&[]);
    let request = produce_request(0, vec![(0, batch(&broker, &["a"], None))]);
    broker.send(V, &request);
    assert!(broker.response::<ProduceRequest>(V).is_none());
    let read = broker.request(4, &fetch_request(&[(0, 0)]));
    assert_eq!(values(partitions(&read)[0]), [(0, "a".to_owned())], "but it was appended");

    let request = produce_request(0, vec![(9, batch(&broker, &["a"], None))]);
    assert!(broker.try_send(V, &request).is_err());
}

#[test]
fn acks_all_waits_for_the_sync_and_acks_1_does_not() {
    let mut broker = broker_with_topic(&[("durability", "fsync")]);
    broker.hold_disk(true);
    let all = produce_request(-1, vec![(0, batch(&broker, &["a"], None))]);
    broker.send(V, &all);
    assert!(broker.response::<ProduceRequest>(V).is_none(), "nothing is on stable storage");
    broker.hold_disk(false);
    let response = broker.response::<ProduceRequest>(V).expect("synced by now");
    assert_eq!(outcomes(&response), [(0, ErrorCode::None, 0)]);

    broker.hold_disk(true);
    let leader = produce_request(1, vec![(0, batch(&broker, &["b"], None))]);
    assert_eq!(outcomes(&broker.request(V, &leader)), [(0, ErrorCode::None, 1)]);
    let read = broker.request(4, &fetch_request(&[(0, 0)]));
    assert_eq!(values(partitions(&read)[0]), [(0, "a".to_owned())], "b is not committed");
    broker.hold_disk(false);
    let read = broker.request(4, &fetch_request(&[(0, 1)]));
    assert_eq!(values(partitions(&read)[0]), [(1, "b".to_owned())], "but synced all the same");
}

#[test]
fn a_producer_that_waits_for_one_sync_after_the_other_is_reported() {
    for (in_flight, named) in [(1, vec![100_000]), (2, vec![])] {
        let mut broker = broker_with_topic(&[]);
        for _ in 0..60 {
            broker.hold_disk(true);
            for _ in 0..in_flight {
                broker.send(V, &produce_request(-1, vec![(0, batch(&broker, &["a"], None))]));
            }
            broker.advance_time(100);
            broker.hold_disk(false);
            while broker.response::<ProduceRequest>(V).is_some() {}
        }
        let told = broker.request(2, &DescribeLogDirsRequest::default()).unknown_tagged_fields;
        let waits = WaitingProducer::find_all(&told).into_iter().map(|one| one.wait_us);
        assert_eq!(waits.collect::<Vec<_>>(), named);
    }
}

#[test]
fn with_durability_replicated_nothing_waits_for_the_disk() {
    let mut broker = broker_with_topic(&[("durability", "replicated")]);
    broker.hold_disk(true);
    let all = produce_request(-1, vec![(0, batch(&broker, &["a"], None))]);
    assert_eq!(outcomes(&broker.request(V, &all)), [(0, ErrorCode::None, 0)]);
}

#[test]
fn switching_a_topic_to_fsync_syncs_its_latest_records_at_once() {
    let mut broker = broker_with_topic(&[("durability", "replicated")]);
    broker.hold_disk(true);
    let all = produce_request(-1, vec![(0, batch(&broker, &["a"], None))]);
    assert_eq!(outcomes(&broker.request(V, &all)), [(0, ErrorCode::None, 0)]);
    assert!(!broker.finish_one_sync(), "none was asked for");
    let value = Some("fsync".to_owned());
    let change = ConfigChange { name: "durability".to_owned(), op: ConfigOp::Set, value };
    let resource = ConfigResource::topic("t");
    let resources = vec![ResourceChanges { resource, changes: vec![change] }];
    let alter = IncrementalAlterConfigs { resources, validate_only: false };
    broker.command(Command::IncrementalAlterConfigs(alter));
    assert!(broker.finish_one_sync());
}

#[test]
fn the_timeout_is_for_other_replicas_and_not_for_the_leaders_own_sync() {
    for timeout_ms in [0, 1_000] {
        let mut broker = broker_with_topic(&[]);
        broker.hold_disk(true);
        let records = vec![(0, batch(&broker, &["a"], None))];
        broker.send(V, &ProduceRequest { timeout_ms, ..produce_request(-1, records) });
        broker.advance_time(60_000);
        assert!(broker.response::<ProduceRequest>(V).is_none(), "a retry would double the record");
        broker.hold_disk(false);
        let response = broker.response::<ProduceRequest>(V).expect("synced by now");
        assert_eq!(outcomes(&response), [(0, ErrorCode::None, 0)]);
    }
}

#[test]
fn a_replica_that_takes_too_long_times_the_request_out_and_the_records_stay() {
    let mut broker = Broker::start();
    broker.register(BrokerId(2), vec![Uuid([2; 16])]);
    create_replicated(&mut broker, "t", 2, 2);
    let topic = Arc::clone(broker.image.topic_named("t").expect("created"));
    let is_led_here = |index: &i32| {
        topic.partition(PartitionIndex(*index)).is_some_and(|one| one.leader == Some(BrokerId(1)))
    };
    let led = (0..2).find(is_led_here).expect("each broker leads one");
    broker.send(V, &produce_request(-1, vec![(led, batch(&broker, &["a"], None))]));
    broker.advance_time(999);
    assert!(broker.response::<ProduceRequest>(V).is_none());
    broker.advance_time(1);
    let response = broker.response::<ProduceRequest>(V).expect("its deadline has passed");
    assert_eq!(outcomes(&response), [(led, ErrorCode::RequestTimedOut, -1)]);
    let next = produce_request(1, vec![(led, batch(&broker, &["b"], None))]);
    assert_eq!(
        outcomes(&broker.request(V, &next)),
        [(led, ErrorCode::None, 1)],
        "behind the first"
    );
}

#[test]
fn a_replica_that_joins_after_the_timeout_is_not_waited_for() {
    let mut broker = Broker::start();
    broker.register(BrokerId(2), vec![Uuid([2; 16])]);
    create_replicated(&mut broker, "t", 2, 2);
    let topic = Arc::clone(broker.image.topic_named("t").expect("created"));
    let led = topic.partitions().find(|(_, one)| one.leader == Some(BrokerId(1)));
    let led = led.expect("each broker leads one").0;
    set_in_sync(&mut broker, led, &[1]);
    broker.hold_disk(true);
    broker.send(V, &produce_request(-1, vec![(led.0, batch(&broker, &["a"], None))]));
    broker.advance_time(1_000);
    assert!(broker.response::<ProduceRequest>(V).is_none(), "the leader still syncs");
    set_in_sync(&mut broker, led, &[1, 2]);
    let response = broker.response::<ProduceRequest>(V).expect("its deadline has passed");
    assert_eq!(outcomes(&response), [(led.0, ErrorCode::RequestTimedOut, -1)]);
}

/// Makes the controller set the ISR of a partition of topic `t`.
pub(super) fn set_in_sync(broker: &mut Broker, index: PartitionIndex, in_sync: &[i32]) {
    let topic = Arc::clone(broker.image.topic_named("t").expect("created"));
    let partition = topic.partition(index).expect("created");
    let alteration = PartitionAlteration {
        partition: TopicPartition { topic: topic.id, partition: index },
        leader_epoch: partition.leader_epoch,
        partition_epoch: partition.partition_epoch,
        new_isr: in_sync.iter().map(|id| (BrokerId(*id), -1)).collect(),
        leader_recovering: false,
    };
    let leader = partition.leader.expect("it has one");
    let broker_epoch = broker.image.broker(leader).expect("registered").epoch;
    broker.command(Command::AlterPartition(AlterPartition {
        broker: leader,
        broker_epoch,
        partitions: vec![alteration],
    }));
    let topic = broker.image.topic_named("t").expect("created");
    let now = topic.partition(index).expect("created").isr.iter().map(|id| id.0);
    assert_eq!(now.collect::<Vec<_>>(), in_sync);
}

#[test]
fn a_batch_whose_length_or_format_is_impossible_is_corrupt() {
    let mut broker = broker_with_topic(&[]);
    let sound = batch(&broker, &["a"], None).into_memory().expect("memory");
    let with = |at: usize, bytes: &[u8]| {
        let mut changed = BytesMut::from(&sound[..]);
        changed[at..at + bytes.len()].copy_from_slice(bytes);
        changed.freeze()
    };
    for (records, expected) in [
        (with(8, &(-1i32).to_be_bytes()), ErrorCode::CorruptMessage),
        (with(8, &13i32.to_be_bytes()), ErrorCode::CorruptMessage),
        (with(8, &48i32.to_be_bytes()), ErrorCode::CorruptMessage),
        (with(8, &i32::MAX.to_be_bytes()), ErrorCode::InvalidRecord),
        (with(16, &[3]), ErrorCode::CorruptMessage),
        (with(16, &[0xff]), ErrorCode::CorruptMessage),
        (with(16, &[1]), ErrorCode::InvalidRecord),
    ] {
        let request = produce_request(-1, vec![(0, Records::in_memory(records.clone()))]);
        assert_eq!(outcomes(&broker.request(V, &request)), [(0, expected, -1)], "{records:?}");
    }
}

#[test]
fn min_insync_replicas_is_capped_at_the_replication_factor() {
    let mut broker = broker_with_topic(&[("min.insync.replicas", "3")]);
    let request = produce_request(-1, vec![(0, batch(&broker, &["a"], None))]);
    assert_eq!(outcomes(&broker.request(V, &request)), [(0, ErrorCode::None, 0)]);
}

#[test]
fn zstd_needs_version_7() {
    // Only the header is validated, so the records need not really be compressed.
    let mut broker = broker_with_topic(&[("record.validation", "header")]);
    let mut packed =
        BytesMut::from(&batch(&broker, &["a"], None).into_memory().expect("memory")[..]);
    packed[22] |= Codec::Zstd.bits();
    let crc = crc32c(&packed[CRC_START..]);
    packed[17..CRC_START].copy_from_slice(&crc.to_be_bytes());
    let request = produce_request(-1, vec![(0, Records::in_memory(packed.freeze()))]);
    let refused = [(0, ErrorCode::UnsupportedCompressionType, -1)];
    assert_eq!(outcomes(&broker.request(6, &request)), refused);
    assert_eq!(outcomes(&broker.request(7, &request)), [(0, ErrorCode::None, 0)]);
}

#[test]
fn a_failed_sync_is_reported_and_takes_the_log_directory_offline() {
    let mut broker = broker_with_topic(&[]);
    broker.fail_syncs(true);
    let first = produce_request(-1, vec![(0, batch(&broker, &["a"], None))]);
    assert_eq!(outcomes(&broker.request(V, &first)), [(0, ErrorCode::KafkaStorageError, -1)]);
    broker.fail_syncs(false);
    let later = produce_request(-1, vec![(1, batch(&broker, &["b"], None))]);
    assert_eq!(
        outcomes(&broker.request(V, &later)),
        [(1, ErrorCode::KafkaStorageError, -1)],
        "nothing in that folder is trusted again"
    );
}

#[test]
fn duplicates_get_their_original_offset_and_sequence_gaps_are_rejected() {
    let mut broker = broker_with_topic(&[]);
    let id = broker.request(
        4,
        &InitProducerIdRequest {
            transactional_id: None,
            producer_id: -1,
            producer_epoch: -1,
            ..InitProducerIdRequest::default()
        },
    );
    assert_eq!(id.error_code, 0);
    let mut produce = |sequence: i32, values: &[&str]| {
        let records = batch(&broker, values, Some((id.producer_id, id.producer_epoch, sequence)));
        outcomes(&broker.request(V, &produce_request(-1, vec![(0, records)])))[0]
    };
    assert_eq!(produce(0, &["a", "b"]), (0, ErrorCode::None, 0));
    assert_eq!(produce(2, &["c"]), (0, ErrorCode::None, 2));
    assert_eq!(produce(0, &["a", "b"]), (0, ErrorCode::None, 0), "a repeat");
    assert_eq!(produce(4, &["e"]), (0, ErrorCode::OutOfOrderSequenceNumber, -1), "a gap");
    assert_eq!(produce(3, &["d"]), (0, ErrorCode::None, 3), "nothing was appended twice");
}

#[test]
fn producer_ids_are_never_given_twice() {
    let mut broker = broker_with_topic(&[]);
    let request = InitProducerIdRequest {
        transactional_id: None,
        producer_id: -1,
        producer_epoch: -1,
        ..InitProducerIdRequest::default()
    };
    let mut ids: Vec<_> = (0..2_500).map(|_| broker.request(4, &request).producer_id).collect();
    ids.sort_unstable();
    ids.dedup();
    assert_eq!(ids.len(), 2_500, "over several blocks");
}

#[test]
fn writes_to_internal_topics_are_rejected() {
    let mut broker = broker_with_topic(&[]);
    create(&mut broker, "__consumer_offsets", 1, &[]);
    let mut request = produce_request(-1, vec![(0, batch(&broker, &["a"], None))]);
    request.topic_data[0].name = "__consumer_offsets".into();
    assert_eq!(outcomes(&broker.request(V, &request)), [(0, ErrorCode::InvalidTopicException, -1)]);
}

#[test]
fn a_transactional_batch_without_a_transactional_id_fails_the_whole_request() {
    let mut broker = broker_with_topic(&[]);
    let producer = ProducerStamp { id: ProducerId(7), epoch: ProducerEpoch(0), base_sequence: 0 };
    let options =
        BatchOptions { producer: Some(producer), transactional: true, ..BatchOptions::default() };
    let mut builder = BatchBuilder::new(options);
    builder.push(NewRecord { timestamp: broker.now.wall_ms, ..NewRecord::default() }).unwrap();
    let transactional = Records::in_memory(builder.finish().unwrap().into_bytes());
    let request = produce_request(-1, vec![(0, batch(&broker, &["a"], None)), (1, transactional)]);
    let refused = ErrorCode::TransactionalIdAuthorizationFailed;
    assert_eq!(outcomes(&broker.request(V, &request)), [(0, refused, -1), (1, refused, -1)]);
}

#[test]
fn from_version_13_on_topics_go_by_id() {
    let mut broker = broker_with_topic(&[]);
    let topic_id = broker.image.topic_id("t").expect("created");
    let mut request = produce_request(-1, vec![(0, batch(&broker, &["a"], None))]);
    request.topic_data[0].name = "".into();
    request.topic_data[0].topic_id = topic_id;
    let response = broker.request(13, &request);
    assert_eq!(outcomes(&response), [(0, ErrorCode::None, 0)]);
    assert_eq!(response.responses[0].topic_id, topic_id);

    request.topic_data[0].topic_id.0[0] ^= 1;
    assert_eq!(outcomes(&broker.request(13, &request)), [(0, ErrorCode::UnknownTopicId, -1)]);
}

#[test]
fn a_waiting_producer_gets_an_error_if_its_topic_is_deleted() {
    let mut broker = broker_with_topic(&[]);
    broker.hold_disk(true);
    broker.send(V, &produce_request(-1, vec![(0, batch(&broker, &["a"], None))]));
    broker.delete_topic("t");
    let response = broker.response::<ProduceRequest>(V).expect("woken");
    assert_eq!(outcomes(&response), [(0, ErrorCode::UnknownTopicOrPartition, -1)]);
}
