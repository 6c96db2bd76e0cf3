//! Handles a follower's Fetch request: the follower reports its log end offsets, and receives the records after them.
//!
//! A client that only claims to be a replica is rejected, and its reported offsets are ignored.

use super::WAIT_MAX_MS;
use super::response::{FetchRefusal, partition_data, push};
use crate::authorizer::{Operation, Resource};
use crate::call::{Call, HandlerResult};
use crate::clients::fetch_session::FetchKey;
use crate::error::code_of;
use crate::outbox::Wake;
use crate::parked::{Parked, Progress};
use crate::partition::{
    Isolation, Partition, PartitionError, PartitionRead, ReplicaRead, ReplicaUpdate,
    ResponseCapacity,
};
use crate::replica_fetch::{self, ReplicaIdentity};
use crate::replication::replica_session::{ReplicaSession, Urgency};
use headwater_log::ReadError;
use headwater_metadata::version;
use headwater_protocol::messages::fetch::{
    FetchPartition, FetchRequest, FetchResponse, PartitionData,
};
use headwater_protocol::wire::Str;
use headwater_replication::{FollowerFetch, FollowerRun, LogPosition};
use headwater_types::{
    EndOffset, ErrorCode, LeaderEpoch, Now, Offset, PartitionIndex, TopicPartition,
};
use std::collections::VecDeque;
use std::sync::Arc;

pub(super) fn handle(call: &mut Call<'_>, request: &FetchRequest) -> HandlerResult<FetchResponse> {
    if !call.allows(Operation::ClusterAction, Resource::Cluster) {
        return match request.session_epoch > 0 {
            true => HandlerResult::Now(session_refused()),
            false => refuse_all(call, request, |_| ErrorCode::TopicAuthorizationFailed),
        };
    }
    call.exempt_from_time_quota();
    let Some(run) = sender(call, request) else { return refuse_all(call, request, not_a_replica) };
    call.is_of_broker = true;
    let sessions = &call.node.replication.sessions;
    let session = match sessions.begin(run, request.session_id, request.session_epoch, call.now) {
        Ok(session) => session,
        Err(error) => {
            return HandlerResult::Now(FetchResponse {
                error_code: error.code(),
                ..Default::default()
            });
        }
    };
    for topic in &request.forgotten_topics_data {
        let held =
            topic.partitions.iter().filter_map(|at| call.view.partition(topic.topic_id, *at));
        held.for_each(|partition| partition.leave_session(&session));
    }
    let bytes_max = request.max_bytes.min(call.view.settings.fetch_max_bytes);
    let mut fetch = Fetch {
        response: FetchResponse { session_id: session.id, ..FetchResponse::default() },
        bytes_max: usize::try_from(bytes_max).unwrap_or(0),
        session,
    };
    for topic in &request.topics {
        for named in &topic.partitions {
            let partition = PartitionIndex(named.partition);
            fetch.report_position(
                call,
                run,
                TopicPartition { topic: topic.topic_id, partition },
                named,
            );
        }
    }
    let wait_ms = i64::from(request.max_wait_ms).min(WAIT_MAX_MS);
    if wait_ms <= 0 || !fetch.response.responses.is_empty() || !fetch.park(call) {
        return HandlerResult::Now(fetch.respond(call));
    }
    HandlerResult::Later {
        parked: Box::new(fetch),
        deadline_ms: Some(call.now.deadline_after(wait_ms)),
    }
}

/// Identifies the follower that sent the fetch. Returns `None` unless it is another broker, and its broker epoch is the
/// registered one.
fn sender(call: &Call<'_>, request: &FetchRequest) -> Option<FollowerRun> {
    let id = ReplicaIdentity::read_from(request)?;
    (id.broker != call.node.me() && id.is_registered(&call.view.image)).then(|| FollowerRun {
        replica: id.broker,
        broker_epoch: id.epoch,
        fetch_number: replica_fetch::number(request),
    })
}

/// Kafka's error for a fetch from a broker that is not a known replica. The error is retriable, because the sender may
/// be a new replica that this broker's metadata does not list yet.
fn not_a_replica(named: &FetchPartition) -> ErrorCode {
    match LeaderEpoch(named.current_leader_epoch) {
        LeaderEpoch::NONE => ErrorCode::NotLeaderOrFollower,
        _ => ErrorCode::UnknownLeaderEpoch,
    }
}

/// A FETCH_SESSION_ID_NOT_FOUND response. The follower then sends a full fetch, whose response can carry an error for
/// each partition.
fn session_refused() -> FetchResponse {
    FetchResponse {
        error_code: ErrorCode::FetchSessionIdNotFound.code(),
        ..FetchResponse::default()
    }
}

fn refuse_all(
    call: &mut Call<'_>,
    request: &FetchRequest,
    error_for: fn(&FetchPartition) -> ErrorCode,
) -> HandlerResult<FetchResponse> {
    let mut response = FetchResponse::default();
    for topic in &request.topics {
        for named in &topic.partitions {
            let (topic_id, topic_name) = (topic.topic_id, topic.topic.clone());
            let key = FetchKey { topic_id, topic_name, partition: named.partition };
            push(&mut response.responses, &key, data(call, Err(error_for(named).into())));
        }
    }
    HandlerResult::Now(response)
}

fn data(call: &mut Call<'_>, result: Result<PartitionRead, FetchRefusal>) -> PartitionData {
    partition_data(call, result, Isolation::ReadUncommitted)
}

impl From<PartitionError> for FetchRefusal {
    fn from(error: PartitionError) -> Self {
        let log_start = match &error {
            PartitionError::Read(ReadError::OutOfRange { start, .. }) => Some(*start),
            _ => None,
        };
        Self { error: code_of(&error), log_start }
    }
}

/// A follower fetch whose response is being built.
struct Fetch {
    session: Arc<ReplicaSession>,
    bytes_max: usize,
    response: FetchResponse,
}

impl Fetch {
    /// Reports the follower's log offsets to the partition leader. Any resulting error or log divergence is added to
    /// the response.
    fn report_position(
        &mut self,
        call: &mut Call<'_>,
        run: FollowerRun,
        id: TopicPartition,
        named: &FetchPartition,
    ) {
        let log = LogPosition {
            log_start: Offset(named.log_start_offset.max(0)),
            log_end: EndOffset(named.fetch_offset),
            durable_end: replica_fetch::durable_end(named).unwrap_or_default(),
            latest_epoch: LeaderEpoch(named.last_fetched_epoch),
            syncs: replica_fetch::syncs(named),
            is_full: replica_fetch::is_full(named),
            is_damaged: replica_fetch::is_damaged(named),
        };
        let read = ReplicaRead {
            partition: id,
            fetch: FollowerFetch { epoch: LeaderEpoch(named.current_leader_epoch), log },
            high_watermark: EndOffset(named.high_watermark),
            refuses_truncation: replica_fetch::refuses_truncation(named),
            commit_urgency: match call.view.settings.selects_replica_by_rack {
                true => Urgency::Now,
                false => Urgency::Later,
            },
            bytes_max: usize::try_from(named.partition_max_bytes).unwrap_or(0).min(self.bytes_max),
        };
        let joined = self.find(call, id).and_then(|partition| {
            Ok(partition.join_session(&self.session, run, read, call.now, call.out)?)
        });
        if let Some(result) = joined.transpose() {
            if let Some(partition) = call.view.partitions.get(&id) {
                partition.leave_session(&self.session);
            }
            self.add_to_response(id, data(call, result));
        }
    }

    fn find(&self, call: &Call<'_>, id: TopicPartition) -> Result<Arc<Partition>, FetchRefusal> {
        let topic = call.view.image.topic(id.topic).ok_or(ErrorCode::UnknownTopicId)?;
        let image = topic.partition(id.partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let held = call.view.partitions.get(&id).ok_or(ErrorCode::NotLeaderOrFollower)?;
        match image.replicas.contains(&self.session.run.replica) {
            true => Ok(Arc::clone(held)),
            false => Err(ErrorCode::UnknownLeaderEpoch.into()),
        }
    }

    fn add_to_response(&mut self, id: TopicPartition, data: PartitionData) {
        let key =
            FetchKey { topic_id: id.topic, topic_name: Str::new(), partition: id.partition.0 };
        push(&mut self.response.responses, &key, data);
    }

    /// Tries to park the fetch, and returns whether it is parked.
    fn park(&self, call: &mut Call<'_>) -> bool {
        call.ticket().is_some_and(|ticket| self.session.updates.park(ticket))
    }

    fn respond(&mut self, call: &mut Call<'_>) -> FetchResponse {
        let mut queue = self.session.updates.take_updates();
        let mut throttled = VecDeque::new();
        let (throttle, rate) = (
            &call.node.replication.leader_throttle,
            call.view.settings.leader_replication_throttled_rate,
        );
        let throttled_bytes = throttle.allowance(rate, call.now);
        let mut capacity = ResponseCapacity {
            bytes: self.bytes_max,
            is_empty: true,
            throttled_bytes,
            move_bytes: None,
        };
        let (moves, follower) = (&call.node.replication.move_throttle, self.session.run.replica);
        while let Some(id) = queue.pop_front() {
            capacity.move_bytes = moves.allowance(&call.view, (id, follower), call.now);
            let held = call.view.partitions.get(&id);
            match held
                .ok_or(PartitionError::NotLeader)
                .and_then(|partition| partition.read_for_replica(&self.session, capacity, call.out))
            {
                Ok(ReplicaUpdate::Read { read, removed, wants_sync, is_throttled, arrived_ms }) => {
                    if capacity.move_bytes.is_some() {
                        moves.take((id, follower), read.records.bytes);
                    }
                    if is_throttled {
                        throttle.take(read.records.bytes);
                        capacity.throttled_bytes = throttle.allowance(rate, call.now);
                    }
                    held.inspect(|partition| partition.count_replicated(read.records.bytes));
                    capacity.bytes = capacity.bytes.saturating_sub(read.records.bytes);
                    capacity.is_empty &= read.records.bytes == 0;
                    let mut data = data(call, Ok(read));
                    replica_fetch::set_removed_markers(&mut data, removed);
                    if wants_sync {
                        replica_fetch::set_wants_sync(&mut data);
                    }
                    if let Some(arrived_ms) = arrived_ms
                        && call.view.image.feature_level(version::FEATURE) >= version::ARRIVALS
                    {
                        // Leave out this clock's jumps since the arrival, because the follower does not know them.
                        let age_ms = call.now.wall_ms.abs_diff(arrived_ms);
                        let wall_ms = call.node.clock.expiry_ms(call.now, age_ms);
                        replica_fetch::set_arrival(
                            &mut data,
                            arrived_ms,
                            Now { wall_ms, ..call.now },
                        );
                    }
                    self.add_to_response(id, data);
                }
                Ok(ReplicaUpdate::Cold) => {}
                Ok(ReplicaUpdate::Throttled) => throttled.push_back(id),
                Ok(ReplicaUpdate::ResponseFull) => {
                    queue.push_front(id);
                    break;
                }
                Err(error) => self.add_to_response(id, data(call, Err(error.into()))),
            }
        }
        if !throttled.is_empty() {
            self.session.updates.requeue(throttled, Urgency::Later);
        }
        self.session.updates.requeue(queue, Urgency::Now);
        std::mem::take(&mut self.response)
    }
}

impl Parked for Fetch {
    type Response = FetchResponse;

    fn resume(&mut self, call: &mut Call<'_>, wake: Wake) -> Progress<FetchResponse> {
        if !call.allows(Operation::ClusterAction, Resource::Cluster) {
            return Progress::Done(session_refused());
        }
        match matches!(wake, Wake::Deadline) || !self.park(call) {
            true => Progress::Done(self.respond(call)),
            false => Progress::Pending,
        }
    }
}
