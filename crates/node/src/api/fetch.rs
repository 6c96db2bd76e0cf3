//! Fetch: records of many partitions, at once or after a wait.
//!
//! The broker responds at once if there is enough data, if it has an error or a hint to report, or if the consumer does
//! not want to wait. Otherwise the request is parked, and wakes whenever the high watermark of one of its partitions
//! moves. It then reads again, except for partitions that were empty and have not moved. A download from tiered storage
//! wakes it too, and never delays the other partitions.
//!
//! Followers replicate with the same request: see [`replica`].

mod replica;

use super::leader_hints::{LeaderHints, node_endpoints};
use super::opening::OPEN_WAIT_MAX_MS;
use crate::authorizer::{Operation, Resource};
use crate::call::{Answer, Call};
use crate::fetch_session::{FetchKey, NO_SESSION, Said, SessionPlan, SessionRequest, Wanted};
use crate::node::Node;
use crate::outbox::Wake;
use crate::parked::{Parked, Progress};
use crate::partition::{Isolation, Partition, PartitionError, PartitionRead, ReadRequest};
use crate::waiting::{Condition, Pending, wait_for};
use headwater_log::ReadSlice;
use headwater_protocol::messages::fetch::{
    AbortedTransaction, EpochEndOffset, FetchRequest, FetchResponse, FetchableTopicResponse,
    LeaderIdAndEpoch, NodeEndpoint, PartitionData,
};
use headwater_protocol::wire::{Records, RecordsPart, Str};
use headwater_types::{
    BrokerId, EndOffset, ErrorCode, LeaderEpoch, Offset, PartitionIndex, Ticket,
};
use std::collections::BTreeSet;
use std::sync::Arc;

/// First version whose clients know KAFKA_STORAGE_ERROR. Older ones get another error that they retry.
const KNOWS_STORAGE_ERROR_FROM: i16 = 6;
/// First version that a follower serves (KIP-392).
const FOLLOWERS_SERVE_FROM: i16 = 11;
/// First version that names topics by id alone.
const BY_ID_FROM: i16 = 13;
/// First version whose errors name the current leader (KIP-951).
const NAMES_LEADER_FROM: i16 = 16;
/// The cap on a fetch's wait time, in ms. Kafka has none; a day keeps a mistaken request from staying parked forever.
const WAIT_MAX_MS: i64 = 86_400_000;
/// How many times a fetch may wait for disk tasks: once for logs to open, and once for their cold data.
const DISK_WAITS_MAX: u8 = 2;
/// The isolation level of consumers that read only committed transactions.
const READ_COMMITTED: i8 = 1;

pub(super) fn handle(call: &mut Call<'_>, request: FetchRequest) -> Answer<FetchResponse> {
    if request.replica_id >= 0 || request.replica_state.replica_id >= 0 {
        return replica::handle(call, &request);
    }
    let quota_bytes = call.fetch_quota();
    let session = SessionRequest {
        principal: &call.context.principal,
        id: request.session_id,
        // An empty response cannot begin a session.
        epoch: if quota_bytes.is_none() && request.session_epoch == 0 {
            -1
        } else {
            request.session_epoch
        },
        by_id: call.api_version >= BY_ID_FROM,
    };
    let forgotten: Vec<_> = request
        .forgotten_topics_data
        .iter()
        .flat_map(|topic| {
            topic.partitions.iter().map(|&partition| FetchKey {
                topic_id: topic.topic_id,
                topic_name: owned(&topic.topic),
                partition,
            })
        })
        .collect();
    let now_ms = call.now.monotonic_ms;
    let mut named = wanted(&request);
    if named.len() > call.view.image.partition_count() {
        name_once(&mut named);
    }
    let plan = call.node.sessions.begin(session, named, &forgotten, now_ms);
    let plan = match plan {
        Ok(plan) => plan,
        Err(error) => {
            return Answer::Now(FetchResponse {
                error_code: error.code(),
                session_id: NO_SESSION,
                ..FetchResponse::default()
            });
        }
    };
    let Some(quota_bytes) = quota_bytes else {
        return Answer::Now(FetchResponse {
            session_id: session_id(&plan),
            ..FetchResponse::default()
        });
    };
    let limits = Limits {
        bytes_min: usize::try_from(request.min_bytes).unwrap_or(0),
        bytes_max: usize::try_from(request.max_bytes)
            .unwrap_or(0)
            .min(quota_bytes)
            .min(usize::try_from(call.view.settings.fetch_max_bytes).unwrap_or(0)),
        isolation: if request.isolation_level == READ_COMMITTED {
            Isolation::ReadCommitted
        } else {
            Isolation::ReadUncommitted
        },
    };
    let selects = call.view.settings.selects_replica_by_rack && !request.rack_id.is_empty();
    let rack = selects.then(|| owned(&request.rack_id));
    let waiting = Waiting { plan, limits, rack, registered: Vec::new(), empty: Vec::new() };
    let wait_ms = i64::from(request.max_wait_ms).clamp(0, WAIT_MAX_MS);
    once_readable(call, waiting, wait_ms, DISK_WAITS_MAX)
}

fn session_id(plan: &SessionPlan) -> i32 {
    match *plan {
        SessionPlan::Full { .. } => NO_SESSION,
        SessionPlan::Created { id, .. } | SessionPlan::Incremental { id, .. } => id,
    }
}

/// Waits at most `disk_waits` times for tasks to open logs and read cold data, and then continues the fetch.
fn once_readable(
    call: &mut Call<'_>,
    waiting: Waiting,
    wait_ms: i64,
    disk_waits: u8,
) -> Answer<FetchResponse> {
    let reading = waiting.read(call, if disk_waits > 0 { Cold::Skip } else { Cold::Read });
    if reading.pending.is_empty() || disk_waits == 0 {
        return answer_or_wait(call, waiting, reading, wait_ms);
    }
    let deadline_ms = call.now.deadline_after(OPEN_WAIT_MAX_MS);
    wait_for(call, reading.pending, OPEN_WAIT_MAX_MS, move |call| {
        let left = if call.now.monotonic_ms < deadline_ms { disk_waits - 1 } else { 0 };
        once_readable(call, waiting, wait_ms, left)
    })
}

/// How a pass over the partitions treats data that was not read since its log was opened.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Cold {
    Skip,
    Read,
}

fn answer_or_wait(
    call: &mut Call<'_>,
    mut waiting: Waiting,
    reading: Reading,
    wait_ms: i64,
) -> Answer<FetchResponse> {
    let wait_ms = match reading.is_all_remote() {
        true => wait_ms.max(call.view.settings.remote_fetch_max_wait_ms),
        false => wait_ms,
    };
    if wait_ms == 0 || reading.answers_at_once(&waiting.limits) {
        return Answer::Now(waiting.answer(call, reading));
    }
    let Some(ticket) = call.ticket() else { return Answer::Now(waiting.answer(call, reading)) };
    waiting.registered = reading.results.into_iter().map(|one| one.partition).collect();
    waiting.registered.iter().flatten().for_each(|partition| partition.wait_for_move(ticket));
    // Read again after registering, so that records committed in between are not missed.
    let reading = waiting.read(call, Cold::Read);
    let reading = waiting.await_downloads(call, reading, ticket);
    if reading.answers_at_once(&waiting.limits) {
        let response = waiting.answer(call, reading);
        waiting.retire(call.node, ticket);
        return Answer::Now(response);
    }
    waiting.empty = reading.into_empty();
    Answer::Later { parked: Box::new(waiting), deadline_ms: Some(call.now.deadline_after(wait_ms)) }
}

/// Copies a name out of the request. A slice would keep the whole receive buffer alive for as long as the fetch waits
/// or its session lives.
fn owned(name: &str) -> Str {
    if name.is_empty() { Str::new() } else { Str::from(name) }
}

fn wanted(request: &FetchRequest) -> Vec<Wanted> {
    let topics = request.topics.iter();
    topics
        .flat_map(|topic| {
            let name = owned(&topic.topic);
            topic.partitions.iter().map(move |partition| Wanted {
                key: FetchKey {
                    topic_id: topic.topic_id,
                    topic_name: name.clone(),
                    partition: partition.partition,
                },
                offset: Offset(partition.fetch_offset),
                bytes_max: partition.partition_max_bytes,
                current_leader_epoch: LeaderEpoch(partition.current_leader_epoch),
                last_fetched_epoch: LeaderEpoch(partition.last_fetched_epoch),
            })
        })
        .collect()
}

/// Keeps only the last entry of each partition, as Kafka does. Called only if the request must contain duplicate or
/// unknown partitions.
fn name_once(wanted: &mut Vec<Wanted>) {
    let mut seen = BTreeSet::new();
    wanted.reverse();
    wanted.retain(|one| seen.insert(one.key.clone()));
    wanted.reverse();
}

#[derive(Clone, Copy)]
struct Limits {
    bytes_min: usize,
    bytes_max: usize,
    isolation: Isolation,
}

/// Why a partition cannot be read.
#[derive(Clone, Copy, Debug)]
struct Refused {
    error: ErrorCode,
    /// Where the log starts, for a follower that has to continue there.
    log_start: Option<Offset>,
}

impl From<ErrorCode> for Refused {
    fn from(error: ErrorCode) -> Self {
        Self { error, log_start: None }
    }
}

/// A fetch that waits, or is about to.
struct Waiting {
    plan: SessionPlan,
    limits: Limits,
    /// The consumer's rack, if this broker selects preferred read replicas by rack.
    rack: Option<Str>,
    /// For each entry of the plan, the partition on which this fetch is registered as a waiter.
    registered: Vec<Option<Arc<Partition>>>,
    /// For each entry of the plan, its result of the last pass if that had no records.
    empty: Vec<Option<PartitionResult>>,
}

/// The outcome for one partition.
struct PartitionResult {
    /// The partition, if it was found.
    partition: Option<Arc<Partition>>,
    result: Result<PartitionRead, Refused>,
    /// The replica that the consumer should read from instead.
    nearer: Option<BrokerId>,
    /// Whether the read has succeeded at an offset that only the remote tier has.
    is_remote: bool,
}

/// The results of one pass over the partitions, in the order of the plan.
struct Reading {
    results: Vec<PartitionResult>,
    bytes: usize,
    /// An error, a divergence or remote records, which are returned at once.
    urgent: bool,
    /// Partitions whose log is still to be opened, or whose cold data was skipped.
    pending: Vec<Pending>,
}

impl Reading {
    fn answers_at_once(&self, limits: &Limits) -> bool {
        self.urgent
            || self.partitions().next().is_none()
            || (self.bytes >= limits.bytes_min.min(limits.bytes_max) && !self.is_all_remote())
    }

    fn is_all_remote(&self) -> bool {
        self.results.iter().all(|one| one.is_remote)
    }

    /// Keeps only the results without records, because the others hold files open. Remote results are dropped too,
    /// because they can change while the high watermark stays.
    fn into_empty(self) -> Vec<Option<PartitionResult>> {
        let is_empty = |one: &PartitionResult| {
            !one.is_remote && one.result.as_ref().is_ok_and(|read| read.records.bytes == 0)
        };
        self.results.into_iter().map(|one| Some(one).filter(is_empty)).collect()
    }

    fn partitions(&self) -> impl Iterator<Item = &Arc<Partition>> {
        self.results.iter().filter_map(|one| one.partition.as_ref())
    }
}

impl Waiting {
    fn wanted(&self) -> &[Wanted] {
        match &self.plan {
            SessionPlan::Full { wanted }
            | SessionPlan::Created { wanted, .. }
            | SessionPlan::Incremental { wanted, .. } => wanted,
        }
    }

    fn read(&self, call: &mut Call<'_>, cold: Cold) -> Reading {
        self.read_except(call, cold, std::iter::empty())
    }

    /// Reads the partitions, but reuses cached results. `empty` has an item for each entry of the plan: a still valid
    /// result without records, or `None`.
    fn read_except(
        &self,
        call: &mut Call<'_>,
        cold: Cold,
        mut empty: impl Iterator<Item = Option<PartitionResult>>,
    ) -> Reading {
        let results = Vec::with_capacity(self.wanted().len());
        let mut reading = Reading { results, bytes: 0, urgent: false, pending: Vec::new() };
        for wanted in self.wanted() {
            if let Some(known) = empty.next().flatten() {
                reading.results.push(known);
                continue;
            }
            let found = find(call, &wanted.key);
            let bytes_max = usize::try_from(wanted.bytes_max)
                .unwrap_or(0)
                .min(self.limits.bytes_max.saturating_sub(reading.bytes));
            // The first partition with data returns at least one batch, or a consumer whose limit is smaller than a
            // batch would never make progress (KIP-74).
            let is_first = reading.bytes == 0;
            let mut nearer = None;
            let result = match &found {
                Ok(partition)
                    if cold == Cold::Skip && partition.is_cold(wanted.offset, bytes_max) =>
                {
                    reading
                        .pending
                        .push((Arc::clone(partition), Condition::Warm(wanted.offset, bytes_max)));
                    // This pass produces no response, but count the bytes so that the tasks do not read beyond the
                    // fetch's limit.
                    reading.bytes += bytes_max;
                    continue;
                }
                Ok(partition) => {
                    let request = ReadRequest {
                        offset: wanted.offset,
                        bytes_max,
                        at_least_one: is_first,
                        isolation: self.limits.isolation,
                        current_epoch: wanted.current_leader_epoch,
                        last_fetched_epoch: wanted.last_fetched_epoch,
                    };
                    let read = if call.api_version < FOLLOWERS_SERVE_FROM {
                        partition.read(&request, call.now)
                    } else {
                        let rack = self.rack.as_deref();
                        let read =
                            partition.read_nearby(&request, rack, &call.view.image, call.now);
                        nearer = read.as_ref().ok().and_then(|(_, replica)| *replica);
                        read.map(|(read, _)| read)
                    };
                    if matches!(read, Err(PartitionError::Opening)) {
                        reading.pending.push((Arc::clone(partition), Condition::Open));
                    }
                    read.map_err(|error| error.code_for_reader().into())
                }
                Err(refused) => Err(*refused),
            };
            let is_remote =
                result.is_ok() && found.as_ref().is_ok_and(|one| one.is_remote(wanted.offset));
            match &result {
                Ok(read) => {
                    reading.urgent |= is_remote && read.records.bytes > 0;
                    reading.bytes += read.records.bytes;
                    reading.urgent |= read.divergence.is_some() || nearer.is_some();
                }
                // As in Kafka, an unknown partition does not end the wait, or a client with stale metadata would fetch
                // in a busy loop.
                Err(refused) => reading.urgent |= found.is_ok() || !is_unknown(refused.error),
            }
            reading.results.push(PartitionResult {
                partition: found.ok(),
                result,
                nearer,
                is_remote,
            });
        }
        reading
    }

    /// Registers a fetch that is about to wait for the downloads that it needs. It reads again if one has ended meanwhile.
    fn await_downloads(&self, call: &mut Call<'_>, reading: Reading, ticket: Ticket) -> Reading {
        if !self.register_downloads(call, &reading, ticket) {
            return reading;
        }
        let reading = self.read(call, Cold::Read);
        self.register_downloads(call, &reading, ticket);
        reading
    }

    /// Registers the fetch for its downloads. Returns whether one has finished since the last read.
    fn register_downloads(&self, call: &mut Call<'_>, reading: &Reading, ticket: Ticket) -> bool {
        let mut has_ended = false;
        if !reading.answers_at_once(&self.limits) {
            for (wanted, one) in self.wanted().iter().zip(&reading.results) {
                if let Some(partition) = one.partition.as_ref().filter(|_| one.is_remote) {
                    has_ended |=
                        !partition.wait_for_remote(wanted.offset, ticket, call.now, call.out);
                }
            }
        }
        has_ended
    }

    fn answer(&self, call: &mut Call<'_>, reading: Reading) -> FetchResponse {
        call.charge_fetch(reading.bytes);
        let mut topics: Vec<FetchableTopicResponse> = Vec::new();
        let mut hints = LeaderHints::default();
        for (wanted, PartitionResult { partition, result, nearer, .. }) in
            self.wanted().iter().zip(reading.results)
        {
            let key = &wanted.key;
            if let Some(partition) = partition {
                let bytes = result.as_ref().map_or(0, |read| read.records.bytes);
                partition.count_answered(bytes, result.is_err());
            }
            let mut data = partition_data(call, result, self.limits.isolation);
            data.preferred_read_replica = nearer.map_or(-1, |replica| replica.0);
            if call.api_version >= NAMES_LEADER_FROM && is_elsewhere(data.error_code) {
                let topic = call.view.image.topic(key.topic_id);
                let (leader_id, leader_epoch) =
                    hints.leader_of(topic.map(|topic| &**topic), key.partition);
                data.current_leader =
                    LeaderIdAndEpoch { leader_id, leader_epoch, ..LeaderIdAndEpoch::default() };
            }
            if self.is_news(call, key, &data) {
                push(&mut topics, key, data);
            }
        }
        FetchResponse {
            session_id: session_id(&self.plan),
            responses: topics,
            node_endpoints: node_endpoints!(NodeEndpoint, hints, call),
            ..FetchResponse::default()
        }
    }

    fn is_news(&self, call: &Call<'_>, key: &FetchKey, data: &PartitionData) -> bool {
        let (id, always) = match self.plan {
            SessionPlan::Full { .. } => return true,
            SessionPlan::Created { id, .. } => (id, true),
            SessionPlan::Incremental { id, .. } => (id, false),
        };
        let said = Said {
            high_watermark: EndOffset(data.high_watermark),
            log_start: Offset(data.log_start_offset),
        };
        let has_records = data.records.as_ref().is_some_and(|records| records.length() > 0);
        let must = data.error_code != ErrorCode::None.code()
            || data.diverging_epoch.epoch >= 0
            || data.preferred_read_replica >= 0;
        call.node.sessions.note(id, key, said, has_records, must) || always
    }
}

impl Parked for Waiting {
    type Response = FetchResponse;

    fn resume(&mut self, call: &mut Call<'_>, wake: Wake) -> Progress<FetchResponse> {
        let (is_over, last) = (matches!(wake, Wake::Deadline), std::mem::take(&mut self.empty));
        let ticket = call.ticket().filter(|_| !is_over);
        // Each partition is registered before it is read, so a move after the read wakes this request again.
        let empty = self.registered.iter().zip(last).map(|(partition, last)| {
            let has_moved = partition.as_ref()?.wait_for_next_move(ticket?);
            last.filter(|_| !has_moved)
        });
        let mut reading = self.read_except(call, Cold::Read, empty);
        if let Some(ticket) = ticket {
            reading = self.await_downloads(call, reading, ticket);
        }
        if is_over || reading.answers_at_once(&self.limits) {
            Progress::Done(self.answer(call, reading))
        } else {
            self.empty = reading.into_empty();
            Progress::Waits
        }
    }

    fn retire(&mut self, _node: &Node, ticket: Ticket) {
        for partition in self.registered.drain(..).flatten() {
            partition.stop_waiting(ticket);
        }
    }
}

/// Adds a partition to a response.
fn push(topics: &mut Vec<FetchableTopicResponse>, key: &FetchKey, mut data: PartitionData) {
    data.partition_index = key.partition;
    match topics.last_mut() {
        Some(last) if last.topic == key.topic_name && last.topic_id == key.topic_id => {
            last.partitions.push(data);
        }
        _ => topics.push(FetchableTopicResponse {
            topic: key.topic_name.clone(),
            topic_id: key.topic_id,
            partitions: vec![data],
            ..FetchableTopicResponse::default()
        }),
    }
}

/// Whether an error sends the reader to another broker.
fn is_elsewhere(error_code: i16) -> bool {
    [ErrorCode::NotLeaderOrFollower, ErrorCode::FencedLeaderEpoch]
        .iter()
        .any(|error| error.code() == error_code)
}

/// Whether the partition does not exist, or is hidden from this client.
fn is_unknown(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::UnknownTopicId
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::TopicAuthorizationFailed
    )
}

fn find(call: &Call<'_>, key: &FetchKey) -> Result<Arc<Partition>, Refused> {
    let by_id = call.api_version >= BY_ID_FROM;
    let may_read = |topic: &str| call.allows(Operation::Read, Resource::Topic(topic));
    let topic = if by_id {
        call.view.image.topic(key.topic_id).ok_or(ErrorCode::UnknownTopicId)?
    } else {
        if !may_read(&key.topic_name) {
            return Err(ErrorCode::TopicAuthorizationFailed.into());
        }
        let topic = call.view.image.topic_named(&key.topic_name);
        topic.ok_or(ErrorCode::UnknownTopicOrPartition)?
    };
    if by_id && !may_read(&topic.name) {
        return Err(ErrorCode::TopicAuthorizationFailed.into());
    }
    topic.partition(PartitionIndex(key.partition)).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let held = call.view.partition(topic.id, key.partition);
    Ok(held.map(Arc::clone).ok_or(ErrorCode::NotLeaderOrFollower)?)
}

fn partition_data(
    call: &mut Call<'_>,
    result: Result<PartitionRead, Refused>,
    isolation: Isolation,
) -> PartitionData {
    let read = match result {
        Ok(read) => read,
        Err(Refused { error, log_start }) => {
            let is_known = error != ErrorCode::KafkaStorageError
                || call.api_version >= KNOWS_STORAGE_ERROR_FROM;
            let error = if is_known { error } else { ErrorCode::NotLeaderOrFollower };
            return PartitionData {
                error_code: error.code(),
                high_watermark: -1,
                last_stable_offset: -1,
                log_start_offset: log_start.map_or(-1, |start| start.0),
                records: Some(Records::default()),
                ..PartitionData::default()
            };
        }
    };
    let parts = read.records.slices.into_iter().map(|slice| match slice {
        ReadSlice::Memory(bytes) => RecordsPart::Memory(bytes),
        ReadSlice::File(slice) => call.file_part(slice),
    });
    let records = Records { parts: parts.collect() };
    let aborted = read.aborted.into_iter().map(|one| AbortedTransaction {
        producer_id: one.producer.0,
        first_offset: one.first.0,
        ..AbortedTransaction::default()
    });
    PartitionData {
        error_code: ErrorCode::None.code(),
        high_watermark: read.high_watermark.0,
        last_stable_offset: read.last_stable.0,
        log_start_offset: read.log_start.0,
        diverging_epoch: read.divergence.map_or_else(EpochEndOffset::default, |divergence| {
            EpochEndOffset {
                epoch: divergence.epoch.0,
                end_offset: divergence.end.0,
                ..EpochEndOffset::default()
            }
        }),
        aborted_transactions: match isolation {
            Isolation::ReadCommitted => Some(aborted.collect()),
            Isolation::ReadUncommitted => None,
        },
        records: Some(records),
        ..PartitionData::default()
    }
}
