//! Tests the data path: produce, fetch, offsets, producer ids, and the timing and order of responses.

mod arrivals;
mod balancer;
mod busy;
mod cleaning;
mod clock;
mod closing;
mod cold;
mod commit_delay;
mod cuts;
mod damage;
mod discarding;
mod durability;
mod fast_disk;
mod fetch;
mod follower;
mod hand_over;
mod leader;
mod lifecycle;
mod memory;
mod mirroring;
mod moves;
mod nearest;
mod opening;
mod ordering;
mod own_sync;
mod page_cache;
mod produce;
mod producer_limit;
mod quotas;
mod reserve;
mod rights;
mod roles;
mod schemas;
mod session_model;
mod sessions;
mod share;
mod share_state;
mod throttles;
mod tiering;
mod transaction_state;
mod transactions;
mod transfers;
mod versions;

use crate::support::Broker;
use headwater_protocol::messages::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use headwater_protocol::messages::fetch::{
    FetchPartition, FetchRequest, FetchResponse, FetchTopic, PartitionData,
};
use headwater_protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use headwater_protocol::messages::produce::{
    PartitionProduceData, PartitionProduceResponse, ProduceRequest, ProduceResponse,
    TopicProduceData,
};
use headwater_protocol::records::{
    BatchBuilder, BatchLimits, BatchOptions, NewRecord, ProducerStamp, ReceivedBatches,
};
use headwater_protocol::wire::Records;
use headwater_types::{ErrorCode, ProducerEpoch, ProducerId};

/// Starts a broker, and creates topic `t` with two partitions and the given configs.
fn broker_with_topic(configs: &[(&str, &str)]) -> Broker {
    let mut broker = Broker::start();
    create(&mut broker, "t", 2, configs);
    broker
}

fn topic_configs(configs: &[(&str, &str)]) -> Vec<CreatableTopicConfig> {
    let configs = configs.iter().map(|(name, value)| CreatableTopicConfig {
        name: (*name).into(),
        value: Some((*value).into()),
        ..CreatableTopicConfig::default()
    });
    configs.collect()
}

/// Creates a single-partition topic with its replicas on the brokers in `replicas`.
fn create_on(broker: &mut Broker, name: &str, replicas: &[i32], configs: &[(&str, &str)]) {
    let assignment =
        CreatableReplicaAssignment { broker_ids: replicas.to_vec(), ..Default::default() };
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![assignment],
        configs: topic_configs(configs),
        ..CreatableTopic::default()
    };
    create_topic(broker, topic);
}

fn create(broker: &mut Broker, name: &str, partitions: i32, configs: &[(&str, &str)]) {
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: partitions,
        replication_factor: 1,
        configs: topic_configs(configs),
        ..CreatableTopic::default()
    };
    create_topic(broker, topic);
}

/// Creates a topic with the replication factor `replicas`.
fn create_replicated(broker: &mut Broker, name: &str, partitions: i32, replicas: i16) {
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: partitions,
        replication_factor: replicas,
        ..CreatableTopic::default()
    };
    create_topic(broker, topic);
}

fn create_topic(broker: &mut Broker, topic: CreatableTopic) {
    let request = CreateTopicsRequest {
        topics: vec![topic],
        timeout_ms: 1_000,
        ..CreateTopicsRequest::default()
    };
    let response = broker.request(5, &request);
    assert_eq!(response.topics[0].error_code, 0, "{response:?}");
}

/// A batch of records with these values. `producer` optionally gives the producer id, epoch and base sequence.
fn batch(broker: &Broker, values: &[&str], producer: Option<(i64, i16, i32)>) -> Records {
    let producer = producer.map(|(id, epoch, base_sequence)| ProducerStamp {
        id: ProducerId(id),
        epoch: ProducerEpoch(epoch),
        base_sequence,
    });
    let mut batch = BatchBuilder::new(BatchOptions { producer, ..BatchOptions::default() });
    for value in values {
        let record = NewRecord {
            timestamp: broker.now.wall_ms,
            value: Some(value.as_bytes()),
            ..NewRecord::default()
        };
        batch.push(record).expect("a small record");
    }
    Records::in_memory(batch.finish().expect("a batch").into_bytes())
}

fn produce_request(acks: i16, partitions: Vec<(i32, Records)>) -> ProduceRequest {
    ProduceRequest {
        acks,
        timeout_ms: 1_000,
        topic_data: vec![TopicProduceData {
            name: "t".into(),
            partition_data: partitions
                .into_iter()
                .map(|(index, records)| PartitionProduceData {
                    index,
                    records: Some(records),
                    ..PartitionProduceData::default()
                })
                .collect(),
            ..TopicProduceData::default()
        }],
        ..ProduceRequest::default()
    }
}

/// Returns (partition index, error code, base offset) for each partition of the response's first topic.
fn outcomes(response: &ProduceResponse) -> Vec<(i32, ErrorCode, i64)> {
    let outcome = |one: &PartitionProduceResponse| {
        let error = ErrorCode::from_code(one.error_code).expect("a known code");
        (one.index, error, one.base_offset)
    };
    response.responses[0].partition_responses.iter().map(outcome).collect()
}

fn fetch_request(partitions: &[(i32, i64)]) -> FetchRequest {
    FetchRequest {
        replica_id: -1,
        max_wait_ms: 500,
        min_bytes: 1,
        max_bytes: 1 << 20,
        session_epoch: -1,
        topics: vec![FetchTopic {
            topic: "t".into(),
            partitions: partitions
                .iter()
                .map(|&(partition, fetch_offset)| FetchPartition {
                    partition,
                    fetch_offset,
                    partition_max_bytes: 1 << 20,
                    ..FetchPartition::default()
                })
                .collect(),
            ..FetchTopic::default()
        }],
        ..FetchRequest::default()
    }
}

/// The data of each partition, in the response's order.
fn partitions(response: &FetchResponse) -> Vec<&PartitionData> {
    response.responses.iter().flat_map(|topic| &topic.partitions).collect()
}

/// Decodes one partition of a Fetch response into (offset, value) pairs.
fn values(data: &PartitionData) -> Vec<(i64, String)> {
    let Some(bytes) = data.records.clone().and_then(Records::into_memory) else {
        return Vec::new();
    };
    let batches = ReceivedBatches::parse(bytes, BatchLimits::NONE).expect("whole batches");
    let mut values = Vec::new();
    for batch in batches {
        let batch = batch.validate().expect("the CRC still fits");
        for record in batch.records(1 << 20).expect("readable") {
            let record = record.expect("a whole record");
            let value = record.value.as_deref().unwrap_or_default();
            values.push((record.offset.0, String::from_utf8_lossy(value).into_owned()));
        }
    }
    values
}

/// Builds a ListOffsets request for the latest offset of a partition of topic `t`.
fn latest(partition_index: i32) -> ListOffsetsRequest {
    ListOffsetsRequest {
        replica_id: -1,
        topics: vec![ListOffsetsTopic {
            name: "t".into(),
            partitions: vec![ListOffsetsPartition {
                partition_index,
                timestamp: -1,
                current_leader_epoch: -1,
                ..ListOffsetsPartition::default()
            }],
            ..ListOffsetsTopic::default()
        }],
        ..ListOffsetsRequest::default()
    }
}

/// Returns the error code and offset from the response to the ListOffsets request built by `latest`, or `None` if there
/// is no response yet.
fn end(broker: &mut Broker) -> Option<(i16, i64)> {
    let response = broker.response::<ListOffsetsRequest>(7)?;
    let one = &response.topics[0].partitions[0];
    Some((one.error_code, one.offset))
}
