//! Builds each API's error response with a code that the test chooses.

use bytes::Bytes;
use headwater_node::Reply;
use headwater_protocol::header::{RequestHeader, encode_response};
use headwater_protocol::messages::add_offsets_to_txn::AddOffsetsToTxnRequest;
use headwater_protocol::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use headwater_protocol::messages::create_topics::CreateTopicsRequest;
use headwater_protocol::messages::delete_topics::{DeleteTopicState, DeleteTopicsRequest};
use headwater_protocol::messages::end_txn::EndTxnRequest;
use headwater_protocol::messages::fetch::{FetchRequest, FetchResponse};
use headwater_protocol::messages::find_coordinator::FindCoordinatorRequest;
use headwater_protocol::messages::heartbeat::HeartbeatRequest;
use headwater_protocol::messages::init_producer_id::InitProducerIdRequest;
use headwater_protocol::messages::join_group::JoinGroupRequest;
use headwater_protocol::messages::leave_group::LeaveGroupRequest;
use headwater_protocol::messages::list_offsets::ListOffsetsRequest;
use headwater_protocol::messages::offset_commit::OffsetCommitRequest;
use headwater_protocol::messages::offset_fetch::OffsetFetchRequest;
use headwater_protocol::messages::produce::ProduceRequest;
use headwater_protocol::messages::sync_group::SyncGroupRequest;
use headwater_protocol::wire::{Reader, Writer};
use headwater_protocol::{ApiKey, Refuse};
use headwater_types::{ErrorCode, TopicId};

/// The APIs for [`TestBroker::refuse`](super::TestBroker::refuse) and
/// [`TestBroker::lose_response`](super::TestBroker::lose_response).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "they are Kafka's names")]
pub enum Api {
    Produce,
    Fetch,
    ListOffsets,
    OffsetCommit,
    OffsetFetch,
    FindCoordinator,
    JoinGroup,
    Heartbeat,
    LeaveGroup,
    SyncGroup,
    CreateTopics,
    DeleteTopics,
    InitProducerId,
    ConsumerGroupHeartbeat,
    EndTxn,
    AddOffsetsToTxn,
}

/// Returns `None` if tests cannot inject errors for the API.
pub fn api_of(key: ApiKey) -> Option<Api> {
    Some(match key {
        ApiKey::Produce => Api::Produce,
        ApiKey::Fetch => Api::Fetch,
        ApiKey::ListOffsets => Api::ListOffsets,
        ApiKey::OffsetCommit => Api::OffsetCommit,
        ApiKey::OffsetFetch => Api::OffsetFetch,
        ApiKey::FindCoordinator => Api::FindCoordinator,
        ApiKey::JoinGroup => Api::JoinGroup,
        ApiKey::Heartbeat => Api::Heartbeat,
        ApiKey::LeaveGroup => Api::LeaveGroup,
        ApiKey::SyncGroup => Api::SyncGroup,
        ApiKey::CreateTopics => Api::CreateTopics,
        ApiKey::DeleteTopics => Api::DeleteTopics,
        ApiKey::InitProducerId => Api::InitProducerId,
        ApiKey::ConsumerGroupHeartbeat => Api::ConsumerGroupHeartbeat,
        ApiKey::EndTxn => Api::EndTxn,
        ApiKey::AddOffsetsToTxn => Api::AddOffsetsToTxn,
        _ => return None,
    })
}

/// An injected error response.
pub(crate) struct InjectedResponse {
    pub reply: Reply,
    /// Whether the response carries the injected error code. An incremental fetch may list no partition to put the code
    /// on, so it first gets a session error that makes the client send a full fetch.
    pub has_code: bool,
}

/// Builds the error response for a request. Returns `None` if the request expects no response or cannot be decoded.
pub(crate) fn refuse(api: Api, frame: Bytes, code: ErrorCode) -> Option<InjectedResponse> {
    match api {
        // A Produce request with acks=0 never gets a response, even for an error.
        Api::Produce => build_response(frame, |request: ProduceRequest| {
            (request.acks != 0).then(|| (request.refused(code, None), true))
        }),
        Api::Fetch => build_response(frame, |request| Some(fetch(&request, code))),
        // DeleteTopics before version 6 lists topics in `topic_names`, so move them to `topics` before building the
        // response.
        Api::DeleteTopics => build_response(frame, |mut request: DeleteTopicsRequest| {
            let by_name = |name| DeleteTopicState { name: Some(name), ..Default::default() };
            request.topics.extend(request.topic_names.drain(..).map(by_name));
            Some((request.refused(code, None), true))
        }),
        Api::ListOffsets => error_response::<ListOffsetsRequest>(frame, code),
        Api::OffsetCommit => error_response::<OffsetCommitRequest>(frame, code),
        Api::OffsetFetch => error_response::<OffsetFetchRequest>(frame, code),
        Api::FindCoordinator => error_response::<FindCoordinatorRequest>(frame, code),
        Api::JoinGroup => error_response::<JoinGroupRequest>(frame, code),
        Api::Heartbeat => error_response::<HeartbeatRequest>(frame, code),
        Api::LeaveGroup => error_response::<LeaveGroupRequest>(frame, code),
        Api::SyncGroup => error_response::<SyncGroupRequest>(frame, code),
        Api::CreateTopics => error_response::<CreateTopicsRequest>(frame, code),
        Api::EndTxn => error_response::<EndTxnRequest>(frame, code),
        Api::AddOffsetsToTxn => error_response::<AddOffsetsToTxnRequest>(frame, code),
        Api::InitProducerId => error_response::<InitProducerIdRequest>(frame, code),
        Api::ConsumerGroupHeartbeat => error_response::<ConsumerGroupHeartbeatRequest>(frame, code),
    }
}

/// The APIs that can be refused for one topic.
pub const TOPIC_APIS: [Api; 4] = [Api::Produce, Api::Fetch, Api::ListOffsets, Api::OffsetCommit];

/// A request has a topic's name or its id, depending on its version.
pub(crate) struct Topic<'a> {
    pub name: &'a str,
    pub id: Option<TopicId>,
}

/// Like `refuse`, but only for a request that names the topic. Its other topics get a retriable error.
pub(crate) fn refuse_topic(
    api: Api,
    frame: Bytes,
    code: ErrorCode,
    topic: &Topic<'_>,
) -> Option<InjectedResponse> {
    let is_own = |name: &str, id| name == topic.name || Some(id) == topic.id;
    let retry = ErrorCode::NotLeaderOrFollower;
    match api {
        Api::Produce => build_response(frame, |request: ProduceRequest| {
            let [mut own, others] = [code, retry].map(|it| request.refused(it, None));
            merge(&mut own.responses, others.responses, |it| is_own(&it.name, it.topic_id))?;
            (request.acks != 0).then_some((own, true))
        }),
        Api::Fetch => build_response(frame, |request| {
            let [(mut own, has_code), (others, _)] = [code, retry].map(|it| fetch(&request, it));
            if has_code {
                merge(&mut own.responses, others.responses, |it| is_own(&it.topic, it.topic_id))?;
            }
            Some((own, has_code))
        }),
        Api::ListOffsets => build_response(frame, |request: ListOffsetsRequest| {
            let [mut own, others] = [code, retry].map(|it| request.refused(it, None));
            merge(&mut own.topics, others.topics, |it| *it.name == *topic.name)?;
            Some((own, true))
        }),
        Api::OffsetCommit => build_response(frame, |request: OffsetCommitRequest| {
            let codes = [code, ErrorCode::CoordinatorLoadInProgress];
            let [mut own, others] = codes.map(|it| request.refused(it, None));
            merge(&mut own.topics, others.topics, |it| is_own(&it.name, it.topic_id))?;
            Some((own, true))
        }),
        _ => None,
    }
}

/// Takes the results of the other topics from `others`. Returns `None` if all results are for other topics.
fn merge<T>(results: &mut [T], others: Vec<T>, is_own: impl Fn(&T) -> bool) -> Option<()> {
    for (result, other) in results.iter_mut().zip(others).filter(|(it, _)| !is_own(it)) {
        *result = other;
    }
    results.iter().any(is_own).then_some(())
}

/// Builds a response with the given error code.
fn error_response<R: Refuse>(frame: Bytes, code: ErrorCode) -> Option<InjectedResponse> {
    build_response(frame, |request: R| Some((request.refused(code, None), true)))
}

fn build_response<R: Refuse>(
    frame: Bytes,
    respond: impl FnOnce(R) -> Option<(R::Response, bool)>,
) -> Option<InjectedResponse> {
    let mut reader = Reader::new(frame);
    let header = RequestHeader::decode(&mut reader).ok()?;
    let request = R::decode(&mut reader, header.api_version).ok()?;
    let (response, counts) = respond(request)?;
    let mut writer = Writer::new();
    encode_response::<R>(&mut writer, &response, header.api_version, header.correlation_id).ok()?;
    Some(InjectedResponse {
        reply: Reply::in_memory(writer.finish_frame().ok()?),
        has_code: counts,
    })
}

/// Builds the error response for a Fetch, and returns whether it carries `code`. An incremental fetch may name no
/// partition to put the error on, so it first gets FETCH_SESSION_ID_NOT_FOUND, which makes the client send a full
/// fetch.
fn fetch(request: &FetchRequest, code: ErrorCode) -> (FetchResponse, bool) {
    if request.session_epoch > 0 {
        let error_code = ErrorCode::FetchSessionIdNotFound.code();
        return (FetchResponse { error_code, ..Default::default() }, false);
    }
    let mut response = request.refused(code, None);
    // librdkafka cannot parse null records.
    for partition in response.responses.iter_mut().flat_map(|topic| &mut topic.partitions) {
        partition.records.get_or_insert_default();
    }
    (response, true)
}
