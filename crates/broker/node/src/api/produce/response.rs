//! Builds a Produce response: each partition's offset or error, and the leader hints.

use super::request::BY_ID_FROM;
use crate::api::leader_hints::{LeaderHints, node_endpoints};
use crate::call::Call;
use crate::error::{RecordsError, code_of};
use headwater_log::Appended;
use headwater_protocol::messages::produce::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse,
    ProduceResponse, TopicProduceResponse,
};
use headwater_protocol::wire::Str;
use headwater_types::ErrorCode;

/// First version whose errors name the current leader (KIP-951).
const LEADER_HINT_FROM: i16 = 10;

/// A partition's error code, with its details.
pub(super) struct ProduceRefusal {
    pub error: ErrorCode,
    pub message: Option<String>,
    pub record_errors: Vec<BatchIndexAndErrorMessage>,
}

impl ProduceRefusal {
    pub fn new(error: ErrorCode, message: impl Into<String>) -> Self {
        Self { message: Some(message.into()), ..error.into() }
    }
}

impl From<RecordsError> for ProduceRefusal {
    fn from(error: RecordsError) -> Self {
        Self::new(code_of(&error), error.to_string())
    }
}

impl From<ErrorCode> for ProduceRefusal {
    fn from(error: ErrorCode) -> Self {
        Self { error, message: None, record_errors: Vec::new() }
    }
}

pub(super) fn appended_response(index: i32, appended: &Appended) -> PartitionProduceResponse {
    PartitionProduceResponse {
        index,
        error_code: ErrorCode::None.code(),
        base_offset: appended.first.0,
        log_append_time_ms: appended.log_append_time.unwrap_or(-1),
        log_start_offset: appended.log_start.0,
        ..PartitionProduceResponse::default()
    }
}

pub(super) fn refused_response(index: i32, refused: ProduceRefusal) -> PartitionProduceResponse {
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

pub(super) fn build(call: &Call<'_>, mut topics: Vec<TopicProduceResponse>) -> ProduceResponse {
    let node_endpoints = match call.api_version >= LEADER_HINT_FROM {
        true => add_leader_hints(call, &mut topics),
        false => Vec::new(),
    };
    ProduceResponse { responses: topics, node_endpoints, ..ProduceResponse::default() }
}

/// Sets `current_leader` for each partition that failed with NOT_LEADER_OR_FOLLOWER. Returns those leaders' endpoints.
fn add_leader_hints(call: &Call<'_>, topics: &mut [TopicProduceResponse]) -> Vec<NodeEndpoint> {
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
