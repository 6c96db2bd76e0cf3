//! DescribeProducers: the active producers of partitions (KIP-664).

use super::opening::when_open;
use super::support::{
    NOT_HOSTED, RESPONSE_ITEMS_MAX, Refusal, TOPIC_NOT_ALLOWED, refusal_of, refusal_of_size,
};
use crate::authorizer::Operation;
use crate::call::{Call, HandlerResult};
use crate::error::code_of;
use headwater_log::ActiveProducer;
use headwater_metadata::decide::check_topic_name;
use headwater_protocol::messages::describe_producers::{
    DescribeProducersRequest, DescribeProducersResponse, PartitionResponse, ProducerState,
    TopicResponse,
};
use headwater_types::{ErrorCode, LeaderEpoch};
use std::collections::BTreeSet;

/// The maximum number of producers in one response. A partition may have many, and a request may name many partitions.
const RESPONSE_PRODUCERS_MAX: usize = 500_000;

pub(super) fn handle(
    call: &mut Call<'_>,
    request: DescribeProducersRequest,
) -> HandlerResult<DescribeProducersResponse> {
    let requested = request
        .topics
        .iter()
        .flat_map(|topic| topic.partition_indexes.iter().map(move |&index| (&*topic.name, index)));
    let unopened = call.unopened(Some(Operation::Read), requested.take(RESPONSE_ITEMS_MAX));
    when_open(call, unopened, move |call| respond(call, request))
}

fn respond(
    call: &mut Call<'_>,
    request: DescribeProducersRequest,
) -> HandlerResult<DescribeProducersResponse> {
    let partitions = request.topics.iter().map(|topic| topic.partition_indexes.len()).sum();
    let too_many = refusal_of_size(partitions);
    let mut capacity = RESPONSE_PRODUCERS_MAX;
    let mut described = BTreeSet::new();
    let topics = request.topics.into_iter().take(RESPONSE_ITEMS_MAX).map(|topic| {
        let refusal = too_many.clone().or_else(|| check_topic(call, &topic.name).err());
        let mut partitions = Vec::new();
        for index in topic.partition_indexes {
            // Describe a repeated partition only once.
            if described.len() >= RESPONSE_ITEMS_MAX
                || !described.insert((topic.name.clone(), index))
            {
                continue;
            }
            let found = match &refusal {
                Some(refusal) => Err(refusal.clone()),
                None => producers_of(call, &topic.name, index, &mut capacity),
            };
            let (error_code, error_message, active_producers) = match found {
                Ok(producers) => (ErrorCode::None.code(), None, producers),
                Err((error, message)) => (error.code(), message, Vec::new()),
            };
            partitions.push(PartitionResponse {
                partition_index: index,
                error_code,
                error_message,
                active_producers,
                ..PartitionResponse::default()
            });
        }
        TopicResponse { name: topic.name, partitions, ..TopicResponse::default() }
    });
    HandlerResult::Now(DescribeProducersResponse {
        topics: topics.collect(),
        ..DescribeProducersResponse::default()
    })
}

fn check_topic(call: &Call<'_>, name: &str) -> Result<(), Refusal> {
    check_topic_name(name).map_err(refusal_of)?;
    if !call.allows_on_topic(Operation::Read, name) {
        return Err((ErrorCode::TopicAuthorizationFailed, Some(TOPIC_NOT_ALLOWED)));
    }
    match call.view.image.topic_named(name) {
        Some(_) => Ok(()),
        None => Err((ErrorCode::UnknownTopicOrPartition, Some(NOT_HOSTED))),
    }
}

fn producers_of(
    call: &Call<'_>,
    topic: &str,
    index: i32,
    capacity: &mut usize,
) -> Result<Vec<ProducerState>, Refusal> {
    let partition = call.hosted_partition(topic, index).map_err(|error| (error, None))?;
    let producers = partition
        .with_log(LeaderEpoch::NONE, call.now, |view| view.log.active_producers())
        .map_err(|error| (code_of(&error), None))?;
    Ok(call.node.clients.omitted_producers.cut(&producers, capacity).iter().map(state).collect())
}

fn state(producer: &ActiveProducer) -> ProducerState {
    ProducerState {
        producer_id: producer.producer.0,
        producer_epoch: i32::from(producer.epoch.0),
        last_sequence: producer.last_sequence,
        last_timestamp: producer.last_timestamp,
        coordinator_epoch: producer.coordinator_epoch,
        current_txn_start_offset: producer.transaction_start.map_or(-1, |offset| offset.0),
        ..ProducerState::default()
    }
}
