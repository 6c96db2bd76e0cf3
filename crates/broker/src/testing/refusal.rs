//! Answers that refuse a request with a code of the test's choice, in the shape of its API.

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
use headwater_types::ErrorCode;

/// The APIs that [`TestBroker::refuse`](super::TestBroker::refuse) can refuse.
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

impl Api {
    /// The API of a request, if it can be refused.
    pub(crate) fn of(frame: &Bytes) -> Option<Self> {
        let header = RequestHeader::decode(&mut Reader::new(frame.clone())).ok()?;
        Some(match ApiKey::from_code(header.api_key)? {
            ApiKey::Produce => Self::Produce,
            ApiKey::Fetch => Self::Fetch,
            ApiKey::ListOffsets => Self::ListOffsets,
            ApiKey::OffsetCommit => Self::OffsetCommit,
            ApiKey::OffsetFetch => Self::OffsetFetch,
            ApiKey::FindCoordinator => Self::FindCoordinator,
            ApiKey::JoinGroup => Self::JoinGroup,
            ApiKey::Heartbeat => Self::Heartbeat,
            ApiKey::LeaveGroup => Self::LeaveGroup,
            ApiKey::SyncGroup => Self::SyncGroup,
            ApiKey::CreateTopics => Self::CreateTopics,
            ApiKey::DeleteTopics => Self::DeleteTopics,
            ApiKey::InitProducerId => Self::InitProducerId,
            ApiKey::ConsumerGroupHeartbeat => Self::ConsumerGroupHeartbeat,
            ApiKey::EndTxn => Self::EndTxn,
            ApiKey::AddOffsetsToTxn => Self::AddOffsetsToTxn,
            _ => return None,
        })
    }
}

/// A request was refused.
pub(crate) struct Refused {
    pub reply: Reply,
    /// Whether the client was told the code; else it asks anew, and is told then.
    pub counts: bool,
}

/// Refuses a request; `None` where it wants no answer, or is none.
pub(crate) fn refuse(api: Api, frame: Bytes, code: ErrorCode) -> Option<Refused> {
    match api {
        // A producer that wants no acknowledgement gets no refusal either.
        Api::Produce => answer(frame, |request: ProduceRequest| {
            (request.acks != 0).then(|| (request.refused(code, None), true))
        }),
        Api::Fetch => answer(frame, |request| Some(fetch(&request, code))),
        // Versions before 6 name topics in a list of their own.
        Api::DeleteTopics => answer(frame, |mut request: DeleteTopicsRequest| {
            let by_name = |name| DeleteTopicState { name: Some(name), ..Default::default() };
            request.topics.extend(request.topic_names.drain(..).map(by_name));
            Some((request.refused(code, None), true))
        }),
        Api::ListOffsets => told::<ListOffsetsRequest>(frame, code),
        Api::OffsetCommit => told::<OffsetCommitRequest>(frame, code),
        Api::OffsetFetch => told::<OffsetFetchRequest>(frame, code),
        Api::FindCoordinator => told::<FindCoordinatorRequest>(frame, code),
        Api::JoinGroup => told::<JoinGroupRequest>(frame, code),
        Api::Heartbeat => told::<HeartbeatRequest>(frame, code),
        Api::LeaveGroup => told::<LeaveGroupRequest>(frame, code),
        Api::SyncGroup => told::<SyncGroupRequest>(frame, code),
        Api::CreateTopics => told::<CreateTopicsRequest>(frame, code),
        Api::EndTxn => told::<EndTxnRequest>(frame, code),
        Api::AddOffsetsToTxn => told::<AddOffsetsToTxnRequest>(frame, code),
        Api::InitProducerId => told::<InitProducerIdRequest>(frame, code),
        Api::ConsumerGroupHeartbeat => told::<ConsumerGroupHeartbeatRequest>(frame, code),
    }
}

/// Answers a request with a response that has the code in it.
fn told<R: Refuse>(frame: Bytes, code: ErrorCode) -> Option<Refused> {
    answer(frame, |request: R| Some((request.refused(code, None), true)))
}

fn answer<R: Refuse>(
    frame: Bytes,
    respond: impl FnOnce(R) -> Option<(R::Response, bool)>,
) -> Option<Refused> {
    let mut reader = Reader::new(frame);
    let header = RequestHeader::decode(&mut reader).ok()?;
    let request = R::decode(&mut reader, header.api_version).ok()?;
    let (response, counts) = respond(request)?;
    let mut writer = Writer::new();
    encode_response::<R>(&mut writer, &response, header.api_version, header.correlation_id).ok()?;
    Some(Refused { reply: Reply::in_memory(writer.finish_frame().ok()?), counts })
}

/// Within a session a request names only what has changed, which may be nothing. So the session is
/// forgotten first, and the client then names everything.
fn fetch(request: &FetchRequest, code: ErrorCode) -> (FetchResponse, bool) {
    if request.session_epoch > 0 {
        let error_code = ErrorCode::FetchSessionIdNotFound.code();
        return (FetchResponse { error_code, ..Default::default() }, false);
    }
    (request.refused(code, None), true)
}
