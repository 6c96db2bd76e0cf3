//! Tests ShareFetch and ShareAcknowledge. Group `g` reads topic `t`, and the tests initialise its share state
//! themselves.

mod dead_letters;
mod delivery;
mod durability;
mod requests;
mod tiered;

use super::transactions::code;
use super::{batch, create, produce_request};
use crate::support::{Broker, ME, Options};
use headwater_node::ConnectionId;
use headwater_protocol::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use headwater_protocol::messages::find_coordinator::FindCoordinatorRequest;
use headwater_protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use headwater_protocol::messages::share_acknowledge::{
    self, AcknowledgePartition, AcknowledgeTopic, ShareAcknowledgeRequest,
};
use headwater_protocol::messages::share_fetch::{
    AcknowledgementBatch, FetchPartition, FetchTopic, PartitionData, ShareFetchRequest,
    ShareFetchResponse,
};
use headwater_protocol::messages::update_features::{FeatureUpdateKey, UpdateFeaturesRequest};
use headwater_protocol::messages::{
    initialize_share_group_state as initialize, read_share_group_state_summary as summary,
};
use headwater_protocol::records::{BatchLimits, ReceivedBatches};
use headwater_types::{ErrorCode, TopicId};

const V: i16 = 2;
const OK: ErrorCode = ErrorCode::None;
const GAP: i8 = 0;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;
const LOCK_MS: u64 = 30_000;
const ONE_STATE_PARTITION: (&str, &str) = ("share.coordinator.state.topic.num.partitions", "1");

/// Acknowledgement batches, each as `(first offset, last offset, acknowledgement type)`.
type Acks<'a> = &'a [(i64, i64, i8)];

/// Starts a broker with share groups enabled and a two-partition topic `t`. The share group starts at the earliest
/// offset.
fn started() -> Broker {
    started_with(Options::default())
}

fn started_with(mut options: Options) -> Broker {
    options.settings.push(ONE_STATE_PARTITION);
    let mut broker = Broker::start_with(options);
    create(&mut broker, "t", 2, &[]);
    enable(&mut broker);
    broker
}

fn enable(broker: &mut Broker) {
    let level = FeatureUpdateKey {
        feature: "share.version".into(),
        max_version_level: 1,
        ..Default::default()
    };
    let request = UpdateFeaturesRequest { feature_updates: vec![level], ..Default::default() };
    assert_eq!(broker.request(2, &request).error_code, 0);
    configure(broker, "share.auto.offset.reset", "earliest");
    let keys = (0..2).map(|partition| format!("g:{}:{partition}", topic(broker)).into());
    let request = FindCoordinatorRequest {
        key_type: 2,
        coordinator_keys: keys.collect(),
        ..Default::default()
    };
    // Send FindCoordinator twice. The first request creates `__share_group_state`.
    broker.request(6, &request);
    assert_eq!(broker.request(6, &request).coordinators[0].node_id, ME.0);
    (0..2).for_each(|partition| reset(broker, partition, 1, -1));
}

fn topic(broker: &Broker) -> TopicId {
    broker.image.topic_id("t").expect("the topic")
}

/// The config resource of the test's group: type GROUP (32) and name `g`.
const GROUP_CONFIGS: (i8, &str) = (32, "g");

/// Sets a config of the group `g`, and asserts success.
fn configure(broker: &mut Broker, name: &str, value: &str) {
    assert_eq!(set_config(broker, GROUP_CONFIGS, name, value), OK, "{name}={value}");
}

fn set_config(broker: &mut Broker, of: (i8, &str), name: &str, value: &str) -> ErrorCode {
    let configs = vec![AlterableConfig {
        name: name.into(),
        value: Some(value.into()),
        ..Default::default()
    }];
    let resource = AlterConfigsResource {
        resource_type: of.0,
        resource_name: of.1.into(),
        configs,
        ..Default::default()
    };
    let request =
        IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    code(broker.request(1, &request).responses[0].error_code)
}

fn reset(broker: &mut Broker, partition: i32, state_epoch: i32, start_offset: i64) {
    let partitions = vec![initialize::PartitionData {
        partition,
        state_epoch,
        start_offset,
        ..Default::default()
    }];
    let topics = vec![initialize::InitializeStateData {
        topic_id: topic(broker),
        partitions,
        ..Default::default()
    }];
    let request = initialize::InitializeShareGroupStateRequest {
        group_id: "g".into(),
        topics,
        ..Default::default()
    };
    assert_eq!(broker.request(0, &request).results[0].partitions[0].error_code, 0);
}

/// The start offset of partition 0 that the share coordinator has stored.
fn stored_start(broker: &mut Broker) -> i64 {
    let partitions = vec![summary::PartitionData::default()];
    let topics = vec![summary::ReadStateSummaryData {
        topic_id: topic(broker),
        partitions,
        ..Default::default()
    }];
    let request = summary::ReadShareGroupStateSummaryRequest {
        group_id: "g".into(),
        topics,
        ..Default::default()
    };
    let result = broker.request(1, &request).results.remove(0).partitions.remove(0);
    assert_eq!(result.error_code, 0);
    result.start_offset
}

/// Appends one batch to partition 0.
fn append(broker: &mut Broker, values: &[&str]) {
    let request = produce_request(-1, vec![(0, batch(broker, values, None))]);
    assert_eq!(broker.request(9, &request).responses[0].partition_responses[0].error_code, 0);
}

fn delete_before(broker: &mut Broker, offset: i64) {
    let partitions = vec![DeleteRecordsPartition { offset, ..Default::default() }];
    let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions, ..Default::default() }];
    let response = broker
        .request(2, &DeleteRecordsRequest { topics, timeout_ms: 1_000, ..Default::default() });
    assert_eq!(response.topics[0].partitions[0].low_watermark, offset);
}

fn parts(response: &ShareFetchResponse) -> impl Iterator<Item = &PartitionData> {
    assert_eq!(code(response.error_code), OK);
    response.responses.iter().flat_map(|topic| &topic.partitions)
}

/// The first offset, the last one and the delivery count of each acquired range.
fn acquired(response: &ShareFetchResponse) -> Vec<(i64, i64, i16)> {
    assert!(parts(response).all(|part| part.error_code == 0), "{response:?}");
    let mut ranges: Vec<(i64, i64, i16)> = Vec::new();
    for range in parts(response).flat_map(|part| &part.acquired_records) {
        match ranges.last_mut() {
            Some((_, last, count))
                if *last + 1 == range.first_offset && *count == range.delivery_count =>
            {
                *last = range.last_offset;
            }
            _ => ranges.push((range.first_offset, range.last_offset, range.delivery_count)),
        }
    }
    ranges
}

/// The base offset of each batch in the response.
fn batches(response: &ShareFetchResponse) -> Vec<i64> {
    let bytes = parts(response).filter_map(|part| part.records.clone().into_memory());
    let all = bytes
        .flat_map(|bytes| ReceivedBatches::parse(bytes, BatchLimits::NONE).expect("whole batches"));
    all.map(|batch| batch.validate().expect("a sound batch").header().base_offset.0).collect()
}

/// A share group member that reads partition 0 over its own connection.
struct Member {
    id: &'static str,
    connection: ConnectionId,
    topic: TopicId,
    epoch: i32,
}

impl Member {
    fn new(broker: &mut Broker, id: &'static str) -> Self {
        Self { id, connection: broker.connect(), topic: topic(broker), epoch: 0 }
    }

    /// Builds the share session's next ShareFetch request, with `acks` and no wait time.
    fn request(&mut self, acks: Acks<'_>) -> ShareFetchRequest {
        let batches = acks.iter().map(|&(first_offset, last_offset, kind)| AcknowledgementBatch {
            first_offset,
            last_offset,
            acknowledge_types: vec![kind],
            ..Default::default()
        });
        let partitions = vec![FetchPartition {
            acknowledgement_batches: batches.collect(),
            ..Default::default()
        }];
        self.epoch += 1;
        ShareFetchRequest {
            group_id: Some("g".into()),
            member_id: Some(self.id.into()),
            share_session_epoch: self.epoch - 1,
            min_bytes: 1,
            max_records: 500,
            batch_size: 500,
            topics: vec![FetchTopic { topic_id: self.topic, partitions, ..Default::default() }],
            ..Default::default()
        }
    }

    /// Sends a ShareFetch request after applying `change` to it.
    fn fetch_with(
        &mut self,
        broker: &mut Broker,
        change: impl FnOnce(&mut ShareFetchRequest),
    ) -> ShareFetchResponse {
        let mut request = self.request(&[]);
        change(&mut request);
        broker.request_on(self.connection, V, &request)
    }

    fn fetch(&mut self, broker: &mut Broker, acks: Acks<'_>) -> Vec<(i64, i64, i16)> {
        let response = broker.request_on(self.connection, V, &self.request(acks));
        assert!(parts(&response).all(|part| part.acknowledge_error_code == 0), "{response:?}");
        acquired(&response)
    }

    /// Sends a ShareFetch with a `max_wait_ms` of one minute, and asserts that it gets no immediate response.
    fn wait(&mut self, broker: &mut Broker, min_bytes: i32) {
        let request = ShareFetchRequest { max_wait_ms: 60_000, min_bytes, ..self.request(&[]) };
        broker.send_on(self.connection, V, &request);
        assert_eq!(self.response(broker), None);
    }

    fn response(&self, broker: &mut Broker) -> Option<Vec<(i64, i64, i16)>> {
        broker.response_on::<ShareFetchRequest>(self.connection, V).as_ref().map(acquired)
    }

    fn acknowledgement(&mut self, acks: Acks<'_>) -> ShareAcknowledgeRequest {
        let batches = acks.iter().map(|&(first_offset, last_offset, kind)| {
            share_acknowledge::AcknowledgementBatch {
                first_offset,
                last_offset,
                acknowledge_types: vec![kind],
                ..Default::default()
            }
        });
        let partitions = vec![AcknowledgePartition {
            acknowledgement_batches: batches.collect(),
            ..Default::default()
        }];
        self.epoch += 1;
        ShareAcknowledgeRequest {
            group_id: Some("g".into()),
            member_id: Some(self.id.into()),
            share_session_epoch: self.epoch - 1,
            is_renew_ack: acks.iter().any(|(_, _, kind)| *kind == RENEW),
            topics: vec![AcknowledgeTopic {
                topic_id: self.topic,
                partitions,
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    fn acknowledge(&mut self, broker: &mut Broker, acks: Acks<'_>) -> ErrorCode {
        let response = broker.request_on(self.connection, V, &self.acknowledgement(acks));
        assert_eq!(code(response.error_code), OK);
        code(response.responses[0].partitions[0].error_code)
    }
}
