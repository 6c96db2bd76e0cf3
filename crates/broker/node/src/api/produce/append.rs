//! The fourth stage of a Produce: authorises each topic, and appends each batch that has passed all checks. It never
//! waits.

use super::Produce;
use super::bounds::{DECOMPRESSED_BYTES_MAX, ProduceBounds};
use super::request::{Acks, BY_ID_FROM, header_of, one_batch};
use super::response::{ProduceRefusal, appended_response, refused_response};
use crate::authorizer::{Operation, Resource};
use crate::call::Call;
use crate::error::code_of;
use crate::partition::{LeaderAppended, Partition, PartitionError, PendingAppend};
use crate::replication::mirrors::read_only;
use crate::topic_name::is_internal;
use headwater_log::Appended;
use headwater_metadata::extension::{MirrorState, MirrorTopic};
use headwater_metadata::image::TopicImage;
use headwater_protocol::messages::produce::{
    PartitionProduceData, TopicProduceData, TopicProduceResponse,
};
use headwater_types::{ErrorCode, LeaderEpoch, PartitionIndex, TopicPartition};
use std::sync::Arc;

/// The client id with which Kafka's own tools write to internal topics.
const ADMIN_CLIENT_ID: &str = "__admin_client";

/// The outcome of a request's appends.
pub(super) struct AppendResults {
    /// The response for each partition. It changes later only if a commit fails.
    pub topics: Vec<TopicProduceResponse>,
    /// The batches that must be committed before the response is sent. With acks=1 there are some only
    /// during a change of leader.
    pub uncommitted: Vec<UncommittedBatch>,
}

/// An appended batch that must be committed before the response.
pub(super) struct UncommittedBatch {
    pub partition: Arc<Partition>,
    pub pending_append: PendingAppend,
    /// The indexes of its topic and its partition in the response.
    pub position: (usize, usize),
}

struct Written {
    partition: Arc<Partition>,
    appended: Appended,
    awaits_commit: bool,
}

impl AppendResults {
    pub fn has_error(&self) -> bool {
        self.topics
            .iter()
            .flat_map(|topic| &topic.partition_responses)
            .any(|partition| partition.error_code != ErrorCode::None.code())
    }
}

/// Takes the batches out of the request, and appends them in the request's order.
pub(super) fn append_all(call: &mut Call<'_>, produce: &mut Produce) -> AppendResults {
    let topics = std::mem::take(&mut produce.request.topic_data);
    let mut results =
        AppendResults { topics: Vec::with_capacity(topics.len()), uncommitted: Vec::new() };
    let mut bounds = ProduceBounds::start();
    for topic in topics {
        append_topic(call, produce, &mut bounds, topic, &mut results);
    }
    results
}

fn append_topic(
    call: &mut Call<'_>,
    produce: &mut Produce,
    bounds: &mut ProduceBounds,
    data: TopicProduceData,
    results: &mut AppendResults,
) {
    let by_id = call.api_version >= BY_ID_FROM;
    let image = Arc::clone(&call.view.image);
    let topic = if by_id { image.topic(data.topic_id) } else { image.topic_named(&data.name) };
    let error = topic_error(call, produce.checks.request_error, by_id, &data.name, topic);
    let topic_index = results.topics.len();
    let mut responses = Vec::with_capacity(data.partition_data.len());
    for partition_data in data.partition_data {
        let index = partition_data.index;
        let outcome = match (error, topic) {
            (Some(error), _) => Err(ProduceRefusal::from(error)),
            (None, Some(topic)) => append_in_sequence(call, produce, bounds, topic, partition_data),
            (None, None) => Err(ProduceRefusal::from(ErrorCode::UnknownTopicOrPartition)),
        };
        match outcome {
            Ok(Written { partition, appended, awaits_commit }) => {
                if awaits_commit {
                    results.uncommitted.push(UncommittedBatch {
                        pending_append: PendingAppend::from(&appended),
                        partition,
                        position: (topic_index, responses.len()),
                    });
                }
                responses.push(appended_response(index, &appended));
            }
            Err(refused) => responses.push(refused_response(index, refused)),
        }
    }
    results.topics.push(TopicProduceResponse {
        name: data.name,
        topic_id: data.topic_id,
        partition_responses: responses,
        ..TopicProduceResponse::default()
    });
}

/// The error that rejects all partitions of a topic, if any.
fn topic_error(
    call: &Call<'_>,
    request_error: Option<ErrorCode>,
    by_id: bool,
    name: &str,
    topic: Option<&Arc<TopicImage>>,
) -> Option<ErrorCode> {
    if request_error == Some(ErrorCode::TransactionalIdAuthorizationFailed) {
        return request_error;
    }
    let Some(topic) = topic else {
        return Some(match by_id {
            true => ErrorCode::UnknownTopicId,
            false if !call.allows(Operation::Write, Resource::Topic(name)) => {
                ErrorCode::TopicAuthorizationFailed
            }
            false => ErrorCode::UnknownTopicOrPartition,
        });
    };
    if !call.allows(Operation::Write, Resource::Topic(&topic.name)) {
        return Some(ErrorCode::TopicAuthorizationFailed);
    }
    let is_closed =
        is_internal(&topic.name) && call.context.client_id.as_deref() != Some(ADMIN_CLIENT_ID);
    request_error.or_else(|| is_closed.then_some(ErrorCode::InvalidTopicException))
}

/// Appends a batch, unless the same producer's first batch was just rejected and this one would be written ahead of its
/// retry. See [`crate::clients::refused_batches`].
fn append_in_sequence(
    call: &mut Call<'_>,
    produce: &mut Produce,
    bounds: &mut ProduceBounds,
    topic: &TopicImage,
    data: PartitionProduceData,
) -> Result<Written, ProduceRefusal> {
    let Some(batch) = header_of(&data) else {
        return append_batch(call, produce, bounds, topic, data);
    };
    let id = TopicPartition { topic: topic.id, partition: PartitionIndex(data.index) };
    let refusals = &call.node.clients.refused_batches;
    let overtakes = refusals.follows_first(id, &batch)
        && call.view.partitions.get(&id).is_some_and(|one| one.lacks_producer(batch.producer_id));
    let outcome = match overtakes {
        true => Err(ErrorCode::OutOfOrderSequenceNumber.into()),
        false => append_batch(call, produce, bounds, topic, data),
    };
    outcome.map_err(|refused| match refusals.refuse(id, &batch, refused.error, call.now) {
        error if error == refused.error => refused,
        error => ProduceRefusal::new(error, "a batch before this one was refused"),
    })
}

/// Validates a partition's batch and appends it. The order of the checks matters, because the producer gets only the
/// first error.
fn append_batch(
    call: &mut Call<'_>,
    produce: &mut Produce,
    bounds: &mut ProduceBounds,
    topic: &TopicImage,
    data: PartitionProduceData,
) -> Result<Written, ProduceRefusal> {
    call.node.check_may_lead()?;
    let index = PartitionIndex(data.index);
    let Some(partition) = call.view.partition(topic.id, data.index).map(Arc::clone) else {
        return Err(match topic.partition(index) {
            Some(_) => ErrorCode::NotLeaderOrFollower.into(),
            None => ErrorCode::UnknownTopicOrPartition.into(),
        });
    };
    if let Some(entry) = read_only(&call.view.image, &topic.name) {
        return Err(refused_by_mirror(entry));
    }
    if bounds.is_spent() {
        // Return a retriable error. The client resends the batch in a new request, which has its own decompression
        // limit.
        let message = format!(
            "the batches before it in this request decompress to {DECOMPRESSED_BYTES_MAX} bytes or more"
        );
        return Err(ProduceRefusal::new(ErrorCode::RequestTimedOut, message));
    }
    let batch = match partition.validates_schemas() {
        true => produce.checks.schemas.admit(call, &partition, bounds)?,
        false => one_batch(data.records, call.api_version)?,
    };
    if call.view.settings.memory.limit().is_some()
        && let Err(code) = call.node.storage.producer_ceiling.admit(
            &call.view,
            &partition,
            batch.header(),
            call.now,
        )
    {
        let message = "the broker has too many producer ids for its memory limit or max.producer.ids; reuse producers";
        return Err(ProduceRefusal::new(code, message));
    }
    let min_in_sync = (produce.acks == Some(Acks::All)).then(|| partition.min_in_sync());
    let appended = if batch.header().attributes.is_transactional() {
        let batch = produce.checks.transaction.admit(partition.id(), batch, call.api_version)?;
        partition.append_transactional(LeaderEpoch::NONE, batch, min_in_sync, call.now, call.out)
    } else {
        partition.append_in_epoch(LeaderEpoch::NONE, vec![batch], min_in_sync, call.now, call.out)
    };
    match appended {
        Ok(LeaderAppended { appended, acknowledges_early }) => Ok(Written {
            partition,
            appended,
            awaits_commit: min_in_sync.is_some() || !acknowledges_early,
        }),
        Err(error) => Err(refused_append(&error, bounds)),
    }
}

/// The error for a write to a mirrored topic. It is retriable while the mirror is stopping, because the topic will soon
/// accept writes.
fn refused_by_mirror(MirrorTopic { name, mirror, state, .. }: &MirrorTopic) -> ProduceRefusal {
    let error = match state {
        MirrorState::Stopping => ErrorCode::NotEnoughReplicas,
        _ => ErrorCode::PolicyViolation,
    };
    let message = format!(
        "topic {name} is a read-only copy of mirror {mirror} until `headwater mirror stop {mirror}` has finished"
    );
    ProduceRefusal::new(error, message)
}

fn refused_append(error: &PartitionError, bounds: &mut ProduceBounds) -> ProduceRefusal {
    let (message, record_errors) = match error {
        PartitionError::Append(append) => {
            (Some(append.to_string()), bounds.record_errors(append.record_problems()))
        }
        _ => (None, Vec::new()),
    };
    ProduceRefusal { message, record_errors, ..code_of(error).into() }
}
