//! Converts share state operations and their results to and from the messages of the five share coordinator APIs.

use crate::peers::{PeerRequest, PeerResponse};
use headwater_protocol::Request;
use headwater_protocol::extension::share::{
    add_fence, find_fence, is_marked_as_first, mark_as_first,
};
use headwater_protocol::messages::{
    delete_share_group_state as delete, initialize_share_group_state as initialize,
    read_share_group_state as read, read_share_group_state_summary as summary,
    write_share_group_state as write,
};
use headwater_protocol::wire::Str;
use headwater_share::{DeliveryState, ShareState, StateBatch, StateOp, StateResult, StateWrite};
use headwater_types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicPartition};

/// An operation parsed from a request, or the reason why it is invalid.
type Parsed = (TopicPartition, Result<StateOp, ErrorCode>);

/// A request to a share coordinator.
pub(crate) trait StateApi: Request {
    /// Builds the request for `ops`, which all belong to this API.
    fn of_ops(group: &str, ops: &[(TopicPartition, &StateOp)]) -> Self;
    /// Returns the request's group id and operations.
    fn into_ops(self) -> (Str, Vec<Parsed>);
    /// Builds a response from each partition's result.
    fn response(results: Vec<(TopicPartition, StateResult)>) -> Self::Response;
    /// The results in a response.
    fn results(response: &Self::Response) -> Vec<(TopicPartition, StateResult)>;
}

/// Builds the share coordinator request for `ops`, which must all be the same `StateOp` variant as `kind`.
pub(super) fn request(
    group: &str,
    kind: &StateOp,
    ops: &[(TopicPartition, &StateOp)],
) -> PeerRequest {
    match kind {
        StateOp::Initialize { .. } => {
            PeerRequest::InitializeShareGroupState(StateApi::of_ops(group, ops))
        }
        StateOp::Read(_) => PeerRequest::ReadShareGroupState(StateApi::of_ops(group, ops)),
        StateOp::Write(_) => PeerRequest::WriteShareGroupState(StateApi::of_ops(group, ops)),
        StateOp::Delete { .. } => PeerRequest::DeleteShareGroupState(StateApi::of_ops(group, ops)),
        StateOp::Summary => PeerRequest::ReadShareGroupStateSummary(StateApi::of_ops(group, ops)),
    }
}

/// The results in a share coordinator's response.
pub(super) fn results(response: &PeerResponse) -> Vec<(TopicPartition, StateResult)> {
    match response {
        PeerResponse::InitializeShareGroupState(it) => {
            initialize::InitializeShareGroupStateRequest::results(it)
        }
        PeerResponse::ReadShareGroupState(it) => read::ReadShareGroupStateRequest::results(it),
        PeerResponse::WriteShareGroupState(it) => write::WriteShareGroupStateRequest::results(it),
        PeerResponse::DeleteShareGroupState(it) => {
            delete::DeleteShareGroupStateRequest::results(it)
        }
        PeerResponse::ReadShareGroupStateSummary(it) => {
            summary::ReadShareGroupStateSummaryRequest::results(it)
        }
        _ => Vec::new(),
    }
}

impl PeerResponse {
    /// Whether this response rejects a share group request because the requesting broker lacks CLUSTER_ACTION.
    pub fn denies_share_request(&self) -> bool {
        let denied = ErrorCode::ClusterAuthorizationFailed;
        match self {
            Self::DescribeShareGroupOffsets(response) => {
                response.groups.iter().any(|group| group.error_code == denied.code())
            }
            _ => results(self).iter().any(|(_, result)| *result == Err(denied)),
        }
    }
}

/// The API-specific fields of a partition in a request.
trait Item {
    fn set_op(&mut self, _: &StateOp) {}
    fn op(&self) -> Result<StateOp, ErrorCode>;
}

/// The API-specific fields of a partition in a response.
trait Outcome {
    fn set_state(&mut self, _: Option<&ShareState>) {}
    fn state(&self) -> StateResult {
        Ok(None)
    }
}

/// Implements `StateApi` for one share group state API. All five have the same structure: a group, its topics and their
/// partitions.
macro_rules! state_api {
    ($api:ident: $request:ident, $topic:ident, $response:ident, $result:ident) => {
        impl StateApi for $api::$request {
            fn of_ops(group: &str, ops: &[(TopicPartition, &StateOp)]) -> Self {
                let topics = ops.chunk_by(|a, b| a.0.topic == b.0.topic).map(|ops| {
                    let mut topic = $api::$topic::default();
                    for (id, op) in ops {
                        let partition = id.partition.0;
                        let mut item = $api::PartitionData { partition, ..Default::default() };
                        item.set_op(op);
                        topic.topic_id = id.topic;
                        topic.partitions.push(item);
                    }
                    topic
                });
                Self { group_id: group.into(), topics: topics.collect(), ..Default::default() }
            }

            fn into_ops(self) -> (Str, Vec<Parsed>) {
                let mut ops = Vec::new();
                for topic in &self.topics {
                    for item in &topic.partitions {
                        let partition = PartitionIndex(item.partition);
                        ops.push((TopicPartition { topic: topic.topic_id, partition }, item.op()));
                    }
                }
                (self.group_id, ops)
            }

            fn response(results: Vec<(TopicPartition, StateResult)>) -> $api::$response {
                let topics = results.chunk_by(|a, b| a.0.topic == b.0.topic).map(|results| {
                    let mut topic = $api::$result::default();
                    for (id, result) in results {
                        let mut outcome = $api::PartitionResult {
                            partition: id.partition.0,
                            error_code: result.as_ref().err().map_or(0, |error| error.code()),
                            ..Default::default()
                        };
                        outcome.set_state(result.as_ref().ok().and_then(Option::as_ref));
                        topic.topic_id = id.topic;
                        topic.partitions.push(outcome);
                    }
                    topic
                });
                $api::$response { results: topics.collect(), ..Default::default() }
            }

            fn results(response: &$api::$response) -> Vec<(TopicPartition, StateResult)> {
                let mut results = Vec::new();
                for topic in &response.results {
                    for outcome in &topic.partitions {
                        let partition = PartitionIndex(outcome.partition);
                        let result = match ErrorCode::from_code(outcome.error_code) {
                            Some(ErrorCode::None) => outcome.state(),
                            error => Err(error.unwrap_or(ErrorCode::UnknownServerError)),
                        };
                        results.push((TopicPartition { topic: topic.topic_id, partition }, result));
                    }
                }
                results
            }
        }
    };
}

state_api!(initialize: InitializeShareGroupStateRequest, InitializeStateData,
    InitializeShareGroupStateResponse, InitializeStateResult);
state_api!(read: ReadShareGroupStateRequest, ReadStateData,
    ReadShareGroupStateResponse, ReadStateResult);
state_api!(write: WriteShareGroupStateRequest, WriteStateData,
    WriteShareGroupStateResponse, WriteStateResult);
state_api!(delete: DeleteShareGroupStateRequest, DeleteStateData,
    DeleteShareGroupStateResponse, DeleteStateResult);
state_api!(summary: ReadShareGroupStateSummaryRequest, ReadStateSummaryData,
    ReadShareGroupStateSummaryResponse, ReadStateSummaryResult);

fn batch(first: i64, last: i64, state: i8, delivery_count: i16) -> Result<StateBatch, ErrorCode> {
    let state = DeliveryState::from_code(state).ok_or(ErrorCode::InvalidRequest)?;
    Ok(StateBatch { first: Offset(first), last: Offset(last), state, delivery_count })
}

impl Item for initialize::PartitionData {
    fn set_op(&mut self, op: &StateOp) {
        if let StateOp::Initialize { state_epoch, start, fence, is_first } = op {
            if *is_first {
                mark_as_first(&mut self.unknown_tagged_fields);
            }
            add_fence(&mut self.unknown_tagged_fields, *fence);
            (self.state_epoch, self.start_offset) = (*state_epoch, start.0);
        }
    }

    fn op(&self) -> Result<StateOp, ErrorCode> {
        Ok(StateOp::Initialize {
            state_epoch: self.state_epoch,
            start: Offset(self.start_offset),
            fence: find_fence(&self.unknown_tagged_fields),
            is_first: is_marked_as_first(&self.unknown_tagged_fields),
        })
    }
}

impl Item for read::PartitionData {
    fn set_op(&mut self, op: &StateOp) {
        if let StateOp::Read(epoch) = op {
            self.leader_epoch = epoch.0;
        }
    }

    fn op(&self) -> Result<StateOp, ErrorCode> {
        Ok(StateOp::Read(LeaderEpoch(self.leader_epoch)))
    }
}

/// The request omits the delivery complete count, because the coordinator computes it.
impl Item for write::PartitionData {
    fn set_op(&mut self, op: &StateOp) {
        let StateOp::Write(new) = op else { return };
        (self.state_epoch, self.leader_epoch) = (new.state_epoch, new.leader_epoch.0);
        self.start_offset = new.start.0;
        self.state_batches.extend(new.batches.iter().map(|batch| write::StateBatch {
            first_offset: batch.first.0,
            last_offset: batch.last.0,
            delivery_state: batch.state.code(),
            delivery_count: batch.delivery_count,
            ..Default::default()
        }));
    }

    fn op(&self) -> Result<StateOp, ErrorCode> {
        let batches = self
            .state_batches
            .iter()
            .map(|it| batch(it.first_offset, it.last_offset, it.delivery_state, it.delivery_count));
        Ok(StateOp::Write(StateWrite {
            state_epoch: self.state_epoch,
            leader_epoch: LeaderEpoch(self.leader_epoch),
            start: Offset(self.start_offset),
            batches: batches.collect::<Result<_, _>>()?,
        }))
    }
}

impl Item for delete::PartitionData {
    fn set_op(&mut self, op: &StateOp) {
        if let StateOp::Delete { fence } = op {
            add_fence(&mut self.unknown_tagged_fields, *fence);
        }
    }

    fn op(&self) -> Result<StateOp, ErrorCode> {
        Ok(StateOp::Delete { fence: find_fence(&self.unknown_tagged_fields) })
    }
}

impl Item for summary::PartitionData {
    fn op(&self) -> Result<StateOp, ErrorCode> {
        Ok(StateOp::Summary)
    }
}

impl Outcome for initialize::PartitionResult {}
impl Outcome for write::PartitionResult {}
impl Outcome for delete::PartitionResult {}

impl Outcome for read::PartitionResult {
    fn set_state(&mut self, state: Option<&ShareState>) {
        self.start_offset = -1;
        let Some(state) = state else { return };
        (self.state_epoch, self.start_offset) = (state.state_epoch, state.start.0);
        self.state_batches.extend(state.batches.iter().map(|batch| read::StateBatch {
            first_offset: batch.first.0,
            last_offset: batch.last.0,
            delivery_state: batch.state.code(),
            delivery_count: batch.delivery_count,
            ..Default::default()
        }));
    }

    /// Converts the response to a share state. The leader epoch is `NONE` and the delivery complete count is 0, because
    /// the response carries neither.
    fn state(&self) -> StateResult {
        let batches = self
            .state_batches
            .iter()
            .map(|it| batch(it.first_offset, it.last_offset, it.delivery_state, it.delivery_count));
        Ok(Some(ShareState {
            state_epoch: self.state_epoch,
            leader_epoch: LeaderEpoch::NONE,
            start: Offset(self.start_offset),
            delivery_complete_count: 0,
            batches: batches.collect::<Result<_, _>>()?,
        }))
    }
}

/// As in Kafka, a missing share state is encoded with both epochs 0, and with -1 as the start offset and the delivery
/// complete count.
impl Outcome for summary::PartitionResult {
    fn set_state(&mut self, state: Option<&ShareState>) {
        self.start_offset = -1;
        let Some(state) = state else { return };
        (self.state_epoch, self.leader_epoch) = (state.state_epoch, state.leader_epoch.0);
        self.start_offset = state.start.0;
        self.delivery_complete_count = state.delivery_complete_count;
    }

    fn state(&self) -> StateResult {
        let is_missing =
            self.state_epoch == 0 && self.start_offset < 0 && self.delivery_complete_count < 0;
        Ok((!is_missing).then(|| ShareState {
            state_epoch: self.state_epoch,
            leader_epoch: LeaderEpoch(self.leader_epoch),
            start: Offset(self.start_offset),
            delivery_complete_count: self.delivery_complete_count.max(0),
            batches: Vec::new(),
        }))
    }
}
