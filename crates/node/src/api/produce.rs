//! Produce: records of many partitions, appended at once and answered when they are committed.

use super::leader_hints::{LeaderHints, node_endpoints};
use super::opening::once_open;
use super::produce_bounds::{DECOMPRESSED_BYTES_MAX, ProduceBounds, repeats_a_partition};
use super::produce_schemas::{self, Validated};
use super::produce_transaction::{self, Verified};
use crate::authorizer::{Operation, Resource};
use crate::call::{Answer, Call};
use crate::error::{RecordsError, ZSTD_FROM, code_of};
use crate::mirrors::read_only;
use crate::node::Node;
use crate::outbox::Wake;
use crate::parked::{Parked, Progress};
use crate::partition::{Partition, PartitionError, Promise};
use crate::topic_name::is_internal;
use headwater_log::Appended;
use headwater_metadata::extension::{MirrorState, MirrorTopic};
use headwater_metadata::image::TopicImage;
use headwater_protocol::ApiKey;
use headwater_protocol::messages::produce::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceData,
    PartitionProduceResponse, ProduceRequest, ProduceResponse, TopicProduceData,
    TopicProduceResponse,
};
use headwater_protocol::records::{BatchHeader, BatchLimits, Codec, ReceivedBatches, ValidBatch};
use headwater_protocol::wire::{Records, RecordsPart, Str};
use headwater_transaction::Producer;
use headwater_types::{ErrorCode, LeaderEpoch, PartitionIndex, Ticket, TopicPartition};
use std::sync::Arc;

/// First version that names topics by id alone.
pub(super) const BY_ID_FROM: i16 = 13;
/// First version whose errors name the current leader (KIP-951).
const NAMES_LEADER_FROM: i16 = 10;
/// The client id with which Kafka's own tools write to internal topics.
const ADMIN_CLIENT_ID: &str = "__admin_client";

/// How many replicas must have the records before the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Acks {
    /// The client expects no response.
    None,
    /// The leader has appended.
    Leader,
    /// All in-sync replicas have the records.
    All,
}

impl Acks {
    fn parse(acks: i16) -> Option<Self> {
        match acks {
            0 => Some(Acks::None),
            1 => Some(Acks::Leader),
            -1 => Some(Acks::All),
            _ => None,
        }
    }
}

/// The settings and check results shared by all partitions of a request.
struct Terms {
    acks: Option<Acks>,
    /// The error that rejects the whole request, if any.
    refusal: Option<ErrorCode>,
    bounds: ProduceBounds,
    verified: Verified,
    validated: Validated,
}

impl Terms {
    /// Also returns the producer, if the request has transactional batches that may be appended.
    fn of(
        call: &Call<'_>,
        request: &ProduceRequest,
        validated: Validated,
    ) -> (Self, Option<Producer>) {
        let acks = Acks::parse(request.acks);
        let producer = if acks.is_none() {
            Err(ErrorCode::InvalidRequiredAcks)
        } else if repeats_a_partition(request) {
            Err(ErrorCode::InvalidRequest)
        } else {
            produce_transaction::producer(call, request)
        };
        let terms = Self {
            acks,
            refusal: producer.err(),
            bounds: ProduceBounds::new(),
            verified: Verified::Nothing,
            validated,
        };
        (terms, producer.unwrap_or(None))
    }
}

/// The header of a partition's batch, without any validation.
pub(super) fn header_of(data: &PartitionProduceData) -> Option<BatchHeader> {
    match data.records.as_ref()?.parts.first()? {
        RecordsPart::Memory(bytes) => BatchHeader::parse(bytes).ok(),
        RecordsPart::External { .. } => None,
    }
}

pub(super) fn handle(call: &mut Call<'_>, request: ProduceRequest) -> Answer<ProduceResponse> {
    if Acks::parse(request.acks) == Some(Acks::None) {
        call.exempt_from_time_quota();
    }
    let (mut unopened, mut validates_schemas) = (Vec::new(), false);
    for (partition, _) in held_partitions(call, &request) {
        validates_schemas |= partition.validates_schemas();
        if partition.needs_opening()
            && call.would_allow(Operation::Write, Resource::Topic(partition.name()))
        {
            unopened.push(Arc::clone(partition));
        }
    }
    once_open(call, unopened, move |call| match validates_schemas {
        true => produce_schemas::validate(call, request, verify_and_append),
        false => verify_and_append(call, request, Validated::default()),
    })
}

/// The partitions of a request that this broker holds, with their data.
pub(super) fn held_partitions<'a>(
    call: &'a Call<'_>,
    request: &'a ProduceRequest,
) -> impl Iterator<Item = (&'a Arc<Partition>, &'a PartitionProduceData)> {
    let (view, by_id) = (&*call.view, call.api_version >= BY_ID_FROM);
    request.topic_data.iter().flat_map(move |topic| {
        let id = if by_id { Some(topic.topic_id) } else { view.image.topic_id(&topic.name) };
        let all = topic.partition_data.iter();
        all.filter_map(move |data| Some((view.partition(id?, data.index)?, data)))
    })
}

fn verify_and_append(
    call: &mut Call<'_>,
    request: ProduceRequest,
    validated: Validated,
) -> Answer<ProduceResponse> {
    let (terms, producer) = Terms::of(call, &request, validated);
    let Some(producer) = producer else { return append(call, request, terms) };
    produce_transaction::verify(call, request, producer, move |call, request, verified| {
        // The ACLs may have changed while the coordinator was asked.
        let again =
            call.node.rights.has_acls().then(|| produce_transaction::producer(call, &request));
        append(call, request, Terms { verified, refusal: again.and_then(Result::err), ..terms })
    })
}

fn append(
    call: &mut Call<'_>,
    request: ProduceRequest,
    mut terms: Terms,
) -> Answer<ProduceResponse> {
    let mut waiting = Waiting::default();
    for topic in request.topic_data {
        produce_topic(call, &mut terms, topic, &mut waiting);
    }
    if terms.acks == Some(Acks::None) {
        // With acks=0 there is no response, so closing the connection signals an error.
        return if waiting.has_error() { Answer::Close } else { Answer::Silent };
    }
    if waiting.pending.is_empty() {
        return Answer::Now(waiting.answer(call));
    }
    let Some(ticket) = call.ticket() else { return Answer::Close };
    for pending in &waiting.pending {
        pending.partition.wait_for_commit(pending.promise.end(), ticket);
    }
    if waiting.settle() {
        return Answer::Now(waiting.answer(call));
    }
    // The records have their offsets, so the connection's next Produce requests may start.
    call.let_pass(ApiKey::Produce);
    call.waits_for_sync = waiting.pending.iter().any(|pending| pending.partition.commits_by_sync());
    let deadline_ms = Some(call.now.deadline_after(i64::from(request.timeout_ms)));
    Answer::Later { parked: Box::new(waiting), deadline_ms }
}

fn produce_topic(
    call: &mut Call<'_>,
    terms: &mut Terms,
    data: TopicProduceData,
    waiting: &mut Waiting,
) {
    let by_id = call.api_version >= BY_ID_FROM;
    let image = Arc::clone(&call.view.image);
    let topic = if by_id { image.topic(data.topic_id) } else { image.topic_named(&data.name) };
    let refusal = refusal_of_topic(call, terms, by_id, &data.name, topic);
    let place = waiting.topics.len();
    let mut responses = Vec::with_capacity(data.partition_data.len());
    for partition_data in data.partition_data {
        let index = partition_data.index;
        let outcome = match (refusal, topic) {
            (Some(error), _) => Err(Refused::from(error)),
            (None, Some(topic)) => produce_in_order(call, terms, topic, partition_data),
            (None, None) => Err(Refused::from(ErrorCode::UnknownTopicOrPartition)),
        };
        match outcome {
            Ok((partition, appended)) => {
                if terms.acks == Some(Acks::All) {
                    waiting.pending.push(Pending {
                        promise: Promise::from(&appended),
                        partition,
                        place: (place, responses.len()),
                    });
                }
                responses.push(appended_response(index, &appended));
            }
            Err(refused) => responses.push(refused_response(index, refused)),
        }
    }
    waiting.topics.push(TopicProduceResponse {
        // Copy the name, because a slice would keep the whole frame alive while the response waits.
        name: Str::from(&*data.name),
        topic_id: data.topic_id,
        partition_responses: responses,
        ..TopicProduceResponse::default()
    });
}

/// The error that rejects all partitions of a topic, if any.
fn refusal_of_topic(
    call: &Call<'_>,
    terms: &Terms,
    by_id: bool,
    name: &str,
    topic: Option<&Arc<TopicImage>>,
) -> Option<ErrorCode> {
    if terms.refusal == Some(ErrorCode::TransactionalIdAuthorizationFailed) {
        return terms.refusal;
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
    terms.refusal.or_else(|| is_closed.then_some(ErrorCode::InvalidTopicException))
}

/// A partition's error code, with its details.
pub(super) struct Refused {
    pub error: ErrorCode,
    pub message: Option<String>,
    pub record_errors: Vec<BatchIndexAndErrorMessage>,
}

impl Refused {
    pub fn new(error: ErrorCode, message: impl Into<String>) -> Self {
        Self { message: Some(message.into()), ..error.into() }
    }
}

impl From<RecordsError> for Refused {
    fn from(error: RecordsError) -> Self {
        Self::new(code_of(&error), error.to_string())
    }
}

impl From<ErrorCode> for Refused {
    fn from(error: ErrorCode) -> Self {
        Self { error, message: None, record_errors: Vec::new() }
    }
}

/// Appends a batch, unless it would overtake one that was just rejected: see [`crate::refused_batches`].
fn produce_in_order(
    call: &mut Call<'_>,
    terms: &mut Terms,
    topic: &TopicImage,
    data: PartitionProduceData,
) -> Result<(Arc<Partition>, Appended), Refused> {
    let Some(batch) = header_of(&data) else { return produce_partition(call, terms, topic, data) };
    let id = TopicPartition { topic: topic.id, partition: PartitionIndex(data.index) };
    let refusals = &call.node.refused_batches;
    let overtakes = refusals.follows_first(id, &batch)
        && call.view.partitions.get(&id).is_some_and(|one| one.lacks_producer(batch.producer_id));
    let outcome = match overtakes {
        true => Err(ErrorCode::OutOfOrderSequenceNumber.into()),
        false => produce_partition(call, terms, topic, data),
    };
    outcome.map_err(|refused| match refusals.refuse(id, &batch, refused.error, call.now) {
        error if error == refused.error => refused,
        error => Refused::new(error, "a batch before this one was refused"),
    })
}

fn produce_partition(
    call: &mut Call<'_>,
    terms: &mut Terms,
    topic: &TopicImage,
    data: PartitionProduceData,
) -> Result<(Arc<Partition>, Appended), Refused> {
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
    if terms.bounds.is_spent() {
        // Clients retry the batch after this error, and the new request has fresh limits.
        let message = format!(
            "the batches before it in this request decompress to {DECOMPRESSED_BYTES_MAX} bytes or more"
        );
        return Err(Refused::new(ErrorCode::RequestTimedOut, message));
    }
    let batch = match partition.validates_schemas() {
        true => terms.validated.admit(call, &partition, &mut terms.bounds)?,
        false => one_batch(data.records, call.api_version)?,
    };
    let min_in_sync = (terms.acks == Some(Acks::All)).then(|| partition.min_in_sync());
    let appended = if batch.header().attributes.is_transactional() {
        let batch = terms.verified.admit(partition.id(), batch, call.api_version)?;
        partition.append_transactional(LeaderEpoch::NONE, batch, min_in_sync, call.now, call.out)
    } else {
        partition.append(vec![batch], min_in_sync, call.now, call.out)
    };
    match appended {
        Ok(appended) => Ok((partition, appended)),
        Err(error) => Err(refused_append(&error, &mut terms.bounds)),
    }
}

/// A request holds exactly one batch of the current format for each partition (KIP-98).
pub(super) fn one_batch(
    records: Option<Records>,
    api_version: i16,
) -> Result<ValidBatch, RecordsError> {
    let bytes = records.and_then(Records::into_memory).unwrap_or_default();
    let mut batches = ReceivedBatches::parse(bytes, BatchLimits::NONE)?;
    let batch = match (batches.pop(), batches.len()) {
        (Some(only), 0) => only.validate()?,
        (None, _) => return Err(RecordsError::NoBatch),
        (Some(_), others) => return Err(RecordsError::SeveralBatches { count: others + 1 }),
    };
    match batch.codec() {
        Codec::Zstd if api_version < ZSTD_FROM => Err(RecordsError::ZstdTooEarly),
        _ => Ok(batch),
    }
}

/// During a cut-over the error is retriable, because the topic takes writes soon.
fn refused_by_mirror(MirrorTopic { name, mirror, state, .. }: &MirrorTopic) -> Refused {
    let error = match state {
        MirrorState::Stopping => ErrorCode::NotEnoughReplicas,
        _ => ErrorCode::PolicyViolation,
    };
    let message = format!(
        "topic {name} is a read-only copy of mirror {mirror} until `headwater mirror stop {mirror}` has finished"
    );
    Refused::new(error, message)
}

fn refused_append(error: &PartitionError, bounds: &mut ProduceBounds) -> Refused {
    let (message, record_errors) = match error {
        PartitionError::Append(append) => {
            (Some(append.to_string()), bounds.record_errors(append.record_problems()))
        }
        _ => (None, Vec::new()),
    };
    Refused { message, record_errors, ..code_of(error).into() }
}

fn appended_response(index: i32, appended: &Appended) -> PartitionProduceResponse {
    PartitionProduceResponse {
        index,
        error_code: ErrorCode::None.code(),
        base_offset: appended.first.0,
        log_append_time_ms: appended.log_append_time.unwrap_or(-1),
        log_start_offset: appended.log_start.0,
        ..PartitionProduceResponse::default()
    }
}

fn refused_response(index: i32, refused: Refused) -> PartitionProduceResponse {
    PartitionProduceResponse {
        index,
        error_code: refused.error.code(),
        base_offset: -1,
        log_append_time_ms: -1,
        log_start_offset: -1,
        record_errors: refused.record_errors,
        error_message: refused.message.map(Str::from),
        ..PartitionProduceResponse::default()
    }
}

/// One partition whose records are not committed yet.
struct Pending {
    partition: Arc<Partition>,
    promise: Promise,
    /// Its topic index and partition index in the response.
    place: (usize, usize),
}

/// A Produce request that waits for its commits. Its response is already built, and changes only if a partition fails.
#[derive(Default)]
struct Waiting {
    topics: Vec<TopicProduceResponse>,
    pending: Vec<Pending>,
    /// Whether the request's timeout has passed.
    late: bool,
}

impl Waiting {
    fn has_error(&self) -> bool {
        self.topics
            .iter()
            .flat_map(|topic| &topic.partition_responses)
            .any(|partition| partition.error_code != ErrorCode::None.code())
    }

    fn fail(&mut self, place: (usize, usize), error: ErrorCode) {
        let response = self
            .topics
            .get_mut(place.0)
            .and_then(|topic| topic.partition_responses.get_mut(place.1));
        if let Some(response) = response {
            *response = refused_response(response.index, error.into());
        }
    }

    /// Checks which partitions have committed, and returns true if none is pending. After the request's timeout, no
    /// partition waits for other replicas. The request still waits for the leader's own sync, because the records stay
    /// in the log, and a timeout would make the producer send them again.
    fn settle(&mut self) -> bool {
        for pending in std::mem::take(&mut self.pending) {
            match pending.partition.is_kept(pending.promise) {
                Ok(true) => {}
                Ok(false)
                    if self.late && pending.partition.waits_for_others(pending.promise.end()) =>
                {
                    self.fail(pending.place, ErrorCode::RequestTimedOut);
                }
                Ok(false) => self.pending.push(pending),
                Err(error) => self.fail(pending.place, code_of(&error)),
            }
        }
        self.pending.is_empty()
    }

    fn answer(&mut self, call: &Call<'_>) -> ProduceResponse {
        let mut topics = std::mem::take(&mut self.topics);
        let node_endpoints = match call.api_version >= NAMES_LEADER_FROM {
            true => name_leaders(call, &mut topics),
            false => Vec::new(),
        };
        ProduceResponse { responses: topics, node_endpoints, ..ProduceResponse::default() }
    }
}

/// Names the leader of each partition that this broker does not lead. Returns the leaders' addresses.
fn name_leaders(call: &Call<'_>, topics: &mut [TopicProduceResponse]) -> Vec<NodeEndpoint> {
    let image = &call.view.image;
    let mut hints = LeaderHints::default();
    for topic in topics {
        for partition in &mut topic.partition_responses {
            if partition.error_code == ErrorCode::NotLeaderOrFollower.code() {
                let named = match call.api_version >= BY_ID_FROM {
                    true => image.topic(topic.topic_id),
                    false => image.topic_named(&topic.name),
                };
                let (leader_id, leader_epoch) =
                    hints.leader_of(named.map(|topic| &**topic), partition.index);
                partition.current_leader =
                    LeaderIdAndEpoch { leader_id, leader_epoch, ..LeaderIdAndEpoch::default() };
            }
        }
    }
    node_endpoints!(NodeEndpoint, hints, call)
}

impl Parked for Waiting {
    type Response = ProduceResponse;

    fn resume(&mut self, call: &mut Call<'_>, wake: Wake) -> Progress<ProduceResponse> {
        // Remember the timeout, because the deadline wakes the request only once, and a slow replica may join the ISR
        // after that.
        self.late |= matches!(wake, Wake::Deadline);
        if self.settle() {
            return Progress::Done(self.answer(call));
        }
        // The request is no longer registered as a waiter. Register before checking again, so that a commit in between
        // still wakes it.
        if let Some(ticket) = call.ticket() {
            for pending in &self.pending {
                pending.partition.keep_waiting_for_commit(pending.promise.end(), ticket);
            }
        }
        if self.settle() { Progress::Done(self.answer(call)) } else { Progress::Waits }
    }

    fn retire(&mut self, _node: &Node, ticket: Ticket) {
        for pending in self.pending.drain(..) {
            pending.partition.stop_waiting(ticket);
        }
    }
}
