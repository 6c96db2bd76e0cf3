//! Clients that read partitions from the beginning.

use super::records;
use super::workload::{Role, Workload, WorkloadContext};
use crate::agenda::Micros;
use crate::invariants::Observation;
use crate::oracle::{Partition, TopicKind};
use headwater_client::internal::core::RawResponse;
use headwater_history::{
    End, Key, Operation, OperationId, Outcome, Process, Record, Seen, Start, Value,
};
use headwater_protocol::messages::fetch::{
    FetchPartition, FetchRequest, FetchResponse, FetchTopic, PartitionData,
};
use headwater_protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, Offset};
use std::collections::{BTreeMap, BTreeSet};

/// How often a reader looks for partitions that it does not read yet, in ms.
const DISCOVERY_INTERVAL_MS: u64 = 2_000;
/// How long a reader waits after an error, in ms.
const RETRY_MS: u64 = 200;
/// The `max_wait_ms` of a fetch. It is much longer than a new record needs to reach a waiting reader.
const MAX_WAIT_MS: i32 = 3_000;
/// The probability, per mille, that a reader restarts from the beginning when it checks for new partitions.
const REREADS_PER_MILLE: u64 = 15;
/// The first version of Fetch that names topics by their ids.
const BY_ID_FROM: i16 = 13;
/// The maximum number of partitions in one request.
const PARTITIONS_MAX: usize = 8;
/// The ListOffsets timestamp for the earliest offset.
const EARLIEST: i64 = -2;
/// The ListOffsets timestamp for the latest offset.
const LATEST: i64 = -1;
/// After this many of every 1,000 fetches, the reader requests the latest offset with ListOffsets on the same
/// connection.
const ENDS_PER_MILLE: u64 = 100;

/// The settings of a reader.
#[derive(Clone, Copy, Debug)]
pub struct ReaderPlan {
    /// The reader's process id in the history.
    pub process: Process,
    /// The fraction of all partitions that the reader reads, per mille.
    pub share_per_mille: u64,
    /// Whether the reader reads everything once, and then stops.
    pub is_final: bool,
    /// Mean wait between two fetches, in ms.
    pub pause_ms: u64,
}

/// A simulated consumer that reads partitions from the beginning with raw Fetch requests.
#[derive(Debug)]
pub struct Reader {
    plan: ReaderPlan,
    partitions: BTreeMap<Key, FetchState>,
    /// The partitions that the reader has already chosen or skipped.
    seen: BTreeSet<Key>,
    /// The fetch in flight, with its partitions.
    fetching: Option<(OperationId, Vec<Key>)>,
    fetching_since: Micros,
    resetting: Option<Key>,
    /// The partition with which the next fetch starts, round robin.
    next_partition: Key,
    next_discovery_ms: u64,
}

#[derive(Debug)]
struct FetchState {
    partition: Partition,
    position: i64,
    /// The high watermark in the last response.
    high_watermark: i64,
    /// The minimum offset that the reader must reach. It is separate from `high_watermark`, because a new leader's high
    /// watermark may lag for a short time.
    floor: i64,
    out_of_range: bool,
    /// Whether the reader has given up on the partition after an error.
    is_abandoned: bool,
}

const TOKEN_FETCH: u64 = 1;
const TOKEN_RESET: u64 = 2;
const TOKEN_END: u64 = 3;

impl Reader {
    /// Creates a reader that tracks no partitions yet.
    pub fn new(plan: ReaderPlan) -> Self {
        Self {
            plan,
            partitions: BTreeMap::new(),
            seen: BTreeSet::new(),
            fetching: None,
            fetching_since: 0,
            resetting: None,
            next_partition: Key(0),
            next_discovery_ms: 0,
        }
    }

    /// Starts reading newly created partitions.
    fn discover_partitions(&mut self, context: &mut WorkloadContext<'_>) {
        let first = self.seen.is_empty();
        if self.plan.is_final && !first {
            return;
        }
        if self.fetching.is_none() && context.random.per_mille(REREADS_PER_MILLE) {
            // Read everything again, to check that the records read earlier are still there.
            for state in self.partitions.values_mut() {
                state.position = 0;
            }
            let keys: Vec<Key> = self.partitions.keys().copied().collect();
            context.oracle.history().assign(self.plan.process, keys, Start::Beginning);
        }
        let new: Vec<Partition> = context
            .oracle
            .partitions()
            .filter(|partition| !self.seen.contains(&partition.key))
            .cloned()
            .collect();
        let mut added = false;
        for partition in new {
            self.seen.insert(partition.key);
            if !context.random.per_mille(self.plan.share_per_mille) {
                continue;
            }
            added = true;
            self.partitions.insert(
                partition.key,
                FetchState {
                    partition,
                    position: 0,
                    high_watermark: -1,
                    floor: 0,
                    out_of_range: false,
                    is_abandoned: false,
                },
            );
        }
        if added {
            // Record the new assignment in the history. Newly added partitions start at the beginning, and those
            // already being read keep their positions.
            let start = if first { Start::Beginning } else { Start::Kept };
            let keys: Vec<Key> = self.partitions.keys().copied().collect();
            context.oracle.history().assign(self.plan.process, keys, start);
        }
    }

    /// Fetches the next records of some partitions.
    fn fetch(&mut self, context: &mut WorkloadContext<'_>) {
        if self.fetching.is_some() || self.resetting.is_some() {
            return;
        }
        self.partitions.retain(|_, state| !context.oracle.is_gone(state.partition.id));
        if let Some(key) =
            self.partitions.iter().find(|(_, state)| state.out_of_range).map(|(key, _)| *key)
        {
            return self.reset(key, context);
        }
        let is_final = self.plan.is_final;
        let wanted = |state: &FetchState| !(state.is_abandoned || is_final && state.is_at_end());
        let next = self
            .partitions
            .range(self.next_partition..)
            .chain(self.partitions.range(..self.next_partition));
        let Some(next) = next.map(|(_, state)| state).find(|state| wanted(state)) else {
            self.next_partition = Key(0);
            return;
        };
        context.route_to_leader(&next.partition);
        let leader = context.oracle.leader(next.partition.id, next.partition.index);
        let Some(best) = context.version::<FetchRequest>().filter(|best| *best >= BY_ID_FROM)
        else {
            if context.oracle.is_cluster() {
                // Move on, because this partition's leader may be down while other leaders are up.
                self.next_partition = Key(next.partition.key.0 + 1);
            }
            return;
        };
        let led =
            |state: &FetchState| context.oracle.leader(state.partition.id, state.partition.index);
        let wanted = |state: &FetchState| wanted(state) && led(state) == leader;
        let behind =
            self.partitions.range(self.next_partition..).filter(|(_, state)| wanted(state));
        let mut keys: Vec<Key> = behind.take(PARTITIONS_MAX).map(|(key, _)| *key).collect();
        let left = PARTITIONS_MAX - keys.len();
        let before = self
            .partitions
            .iter()
            .filter(|(key, state)| **key < self.next_partition && wanted(state));
        keys.extend(before.take(left).map(|(key, _)| *key));
        self.next_partition = keys.last().map_or(Key(0), |key| Key(key.0 + 1));
        if keys.is_empty() {
            return;
        }
        let version = i16::try_from(context.random.between(BY_ID_FROM as u64, best as u64 + 1));
        let partition_max_bytes =
            i32::try_from(context.random.between(100, 60_000)).unwrap_or(1_000);
        let topics =
            keys.iter().filter_map(|key| self.partitions.get(key)).map(|state| FetchTopic {
                topic_id: state.partition.id,
                partitions: vec![FetchPartition {
                    partition: state.partition.index,
                    current_leader_epoch: -1,
                    fetch_offset: state.position,
                    last_fetched_epoch: -1,
                    log_start_offset: -1,
                    partition_max_bytes,
                    ..FetchPartition::default()
                }],
                ..FetchTopic::default()
            });
        let request = FetchRequest {
            replica_id: -1,
            max_wait_ms: if is_final { 0 } else { MAX_WAIT_MS },
            min_bytes: 1,
            max_bytes: 1 << 20,
            session_epoch: -1,
            topics: topics.collect(),
            ..FetchRequest::default()
        };
        if context.send(&request, version.unwrap_or(best), TOKEN_FETCH) {
            let operation = context.oracle.invoke(self.plan.process, Operation::poll());
            if context.random.per_mille(ENDS_PER_MILLE)
                && let Some(key) = keys.first()
            {
                self.request_end_offset(*key, context);
            }
            self.fetching = Some((operation, keys));
            self.fetching_since = context.now();
        }
    }

    /// Sends ListOffsets for a partition's latest offset, pipelined behind a fetch that may long-poll. The result must
    /// be at least the high watermark in that fetch's response.
    fn request_end_offset(&self, key: Key, context: &mut WorkloadContext<'_>) {
        let Some(state) = self.partitions.get(&key) else { return };
        context.route_to_leader(&state.partition);
        let Some(version) = context.version::<ListOffsetsRequest>() else { return };
        // Send the current leader epoch, so that a deposed leader rejects the request instead of returning a stale end
        // offset.
        let topic = context.oracle.image().and_then(|image| image.topic(state.partition.id));
        let known = topic.and_then(|topic| {
            topic.partition(headwater_types::PartitionIndex(state.partition.index))
        });
        let epoch = known.map_or(-1, |known| known.leader_epoch.0);
        context.send(&offset_request(&state.partition, LATEST, epoch), version, TOKEN_END);
    }

    fn handle_end_offset(&self, answer: RawResponse, context: &mut WorkloadContext<'_>) {
        let Some(response) = context.read::<ListOffsetsResponse>(answer) else { return };
        let Some(topic) = response.topics.first() else { return };
        let Some(partition) = topic.partitions.first().filter(|one| one.error_code == 0) else {
            return;
        };
        // Skip topics that get deleted and recreated, because the topic name in the response does not distinguish the
        // old topic from the new one.
        let of_name = |state: &&FetchState| {
            state.partition.topic == *topic.name
                && state.partition.index == partition.partition_index
                && state.partition.kind != TopicKind::Passing
        };
        let Some(state) = self.partitions.values().find(of_name) else { return };
        let (reader, key) = (self.plan.process, state.partition.key);
        context.oracle.observe(&Observation::HighWatermark {
            reader,
            key,
            offset: partition.offset,
        });
    }

    /// Requests a partition's earliest offset.
    fn reset(&mut self, key: Key, context: &mut WorkloadContext<'_>) {
        let Some(state) = self.partitions.get(&key) else { return };
        context.route_to_leader(&state.partition);
        let Some(version) = context.version::<ListOffsetsRequest>() else { return };
        if context.send(&offset_request(&state.partition, EARLIEST, -1), version, TOKEN_RESET) {
            self.resetting = Some(key);
        }
    }

    fn handle_reset(&mut self, answer: RawResponse, context: &mut WorkloadContext<'_>) {
        let Some(key) = self.resetting.take() else { return };
        let Some(response) = context.read::<ListOffsetsResponse>(answer) else { return };
        let partition = response.topics.first().and_then(|topic| topic.partitions.first());
        let Some(state) = self.partitions.get_mut(&key) else { return };
        let Some(partition) = partition.filter(|partition| partition.error_code == 0) else {
            return context.wake_after_ms(RETRY_MS);
        };
        state.out_of_range = false;
        if state.partition.kind.has_retention() {
            context.oracle.trimmed(key, partition.offset);
        }
        if partition.offset > state.position || state.partition.kind == TopicKind::Victim {
            state.position = partition.offset;
        }
    }

    fn handle_fetch(&mut self, answer: RawResponse, context: &mut WorkloadContext<'_>) {
        let Some((operation, keys)) = self.fetching.take() else { return };
        let Some(response) = context.read::<FetchResponse>(answer) else { return };
        let mut records = Vec::new();
        for topic in response.responses {
            for partition in topic.partitions {
                let key = context.oracle.partition(topic.topic_id, partition.partition_index);
                let Some(key) = key.map(|known| known.key).filter(|key| keys.contains(key)) else {
                    let what = format!("{} {}", topic.topic_id, partition.partition_index);
                    context.oracle.violated("nothing comes that was not asked for", what);
                    continue;
                };
                self.handle_partition(key, partition, &mut records, context);
            }
        }
        let outcome =
            Outcome { end: End::Ok, seen: vec![Seen::Polled(records)], rebalanced: Vec::new() };
        context.oracle.complete(operation, outcome);
    }

    /// Handles one partition of a fetch response.
    fn handle_partition(
        &mut self,
        key: Key,
        data: PartitionData,
        records: &mut Vec<Record>,
        context: &mut WorkloadContext<'_>,
    ) {
        let Some(state) = self.partitions.get_mut(&key) else { return };
        let kind = state.partition.kind;
        let gone = context.oracle.is_gone(state.partition.id);
        match ErrorCode::from_code(data.error_code) {
            Some(ErrorCode::None) => {}
            Some(ErrorCode::OffsetOutOfRange) => {
                if kind.keeps_its_front() && !gone {
                    let what = format!("{key}: {} is out of range", state.position);
                    context.oracle.violated("what was committed can be read", what);
                    state.is_abandoned = true;
                }
                state.out_of_range = true;
                return;
            }
            Some(ErrorCode::UnknownTopicId | ErrorCode::UnknownTopicOrPartition) => {
                if !gone && !context.oracle.is_cluster() {
                    let what = format!("{key} {}", state.partition.topic);
                    context.oracle.violated("a topic that was told of stays", what);
                    state.is_abandoned = true;
                }
                return;
            }
            Some(ErrorCode::KafkaStorageError | ErrorCode::CorruptMessage)
                if kind == TopicKind::Victim =>
            {
                // The final reader gives up on this partition, because the damaged records have no other copy.
                state.is_abandoned |= self.plan.is_final;
                return;
            }
            Some(ErrorCode::NotLeaderOrFollower) if context.oracle.is_flipped(key) => {
                // The final reader gives up if the partition has no leader: one replica was damaged, and the other may
                // have been lost with its disk.
                let leader = context.oracle.leader(state.partition.id, state.partition.index);
                state.is_abandoned |= self.plan.is_final && leader.is_none();
                return;
            }
            Some(ErrorCode::CorruptMessage) if context.oracle.may_report_damage() => return,
            Some(ErrorCode::KafkaStorageError | ErrorCode::NotLeaderOrFollower) => return,
            other => {
                let what = format!("{key}: {other:?}");
                context.oracle.violated("a sound fetch is not refused", what);
                state.is_abandoned = true;
                return;
            }
        }
        state.high_watermark = data.high_watermark;
        if context.oracle.is_cluster() {
            let known =
                context.oracle.committed_before(key).max(context.oracle.acknowledged_before(key));
            state.floor = if context.oracle.is_rotten(key) { 0 } else { known };
        } else {
            context.oracle.observe(&Observation::HighWatermark {
                reader: self.plan.process,
                key,
                offset: data.high_watermark,
            });
        }
        context.oracle.committed(key, data.high_watermark);
        if kind.has_retention() {
            context.oracle.trimmed(key, data.log_start_offset);
        }
        let bytes = match data.records.map(headwater_protocol::wire::Records::into_memory) {
            None | Some(None) => return,
            Some(Some(bytes)) => bytes,
        };
        context.oracle.observe(&Observation::Served { key, records: &bytes });
        let fetched = match records::read(bytes, state.position) {
            Ok(fetched) => fetched,
            Err(what) => {
                context.oracle.violated("every byte served is right", format!("{key}: {what}"));
                state.is_abandoned = true;
                return;
            }
        };
        if let Some((offset, _)) = fetched.records.first()
            && let Some(told_at) = context.oracle.acknowledged_at(key, *offset)
            && told_at >= self.fetching_since
            && context.oracle.is_late(told_at)
        {
            let what = format!("{key}: offset {offset}, acknowledged at {told_at} us");
            context.oracle.violated("a reader is woken by what it waits for", what);
        }
        for (offset, value) in fetched.records {
            if offset >= data.high_watermark {
                let what = format!(
                    "{key}: offset {offset} at a high watermark of {}",
                    data.high_watermark
                );
                context.oracle.violated("nothing is read that is not committed", what);
            }
            context.oracle.observe(&Observation::Record { key, offset, value });
            if self.plan.is_final {
                context.oracle.observe(&Observation::LastReading { key, offset });
            }
            if context.oracle.is_rotten(key) {
                continue;
            }
            records.push(Record { key, offset: Offset(offset), value: Value(value) });
        }
        state.position = fetched.next;
    }
}

fn offset_request(
    partition: &Partition,
    timestamp: i64,
    current_leader_epoch: i32,
) -> ListOffsetsRequest {
    ListOffsetsRequest {
        replica_id: -1,
        topics: vec![ListOffsetsTopic {
            name: Str::from(partition.topic.as_str()),
            partitions: vec![ListOffsetsPartition {
                partition_index: partition.index,
                current_leader_epoch,
                timestamp,
                ..ListOffsetsPartition::default()
            }],
            ..ListOffsetsTopic::default()
        }],
        timeout_ms: 5_000,
        ..ListOffsetsRequest::default()
    }
}

impl FetchState {
    fn is_at_end(&self) -> bool {
        self.high_watermark >= 0 && self.position >= self.high_watermark.max(self.floor)
    }
}

impl Workload for Reader {
    fn name(&self) -> String {
        let kind = if self.plan.is_final { "final reader" } else { "reader" };
        format!("{kind} {}", self.plan.process.0)
    }

    fn role(&self) -> Role {
        if self.plan.is_final { Role::ReadsAll } else { Role::Follows }
    }

    fn ready(&mut self, context: &mut WorkloadContext<'_>) {
        self.discover_partitions(context);
        self.fetch(context);
    }

    fn answered(&mut self, token: u64, response: RawResponse, context: &mut WorkloadContext<'_>) {
        match token {
            TOKEN_FETCH => self.handle_fetch(response, context),
            TOKEN_END => return self.handle_end_offset(response, context),
            _ => self.handle_reset(response, context),
        }
        let pause_ms = context.random.between(0, self.plan.pause_ms + 1);
        context.wake_after_ms(pause_ms);
    }

    fn failed(&mut self, token: u64, context: &mut WorkloadContext<'_>) {
        if token == TOKEN_END {
            return;
        }
        if token == TOKEN_RESET {
            self.resetting = None;
        } else if let Some((operation, _)) = self.fetching.take() {
            // The poll definitely failed: it read nothing, and the positions are unchanged.
            context.oracle.complete(operation, Outcome::fail());
        }
        context.wake_after_ms(RETRY_MS);
    }

    fn wake(&mut self, context: &mut WorkloadContext<'_>) {
        if context.now() / 1_000 >= self.next_discovery_ms {
            self.discover_partitions(context);
            self.next_discovery_ms = context.now() / 1_000 + DISCOVERY_INTERVAL_MS;
        }
        self.fetch(context);
        if !self.is_done() {
            context.wake_after_ms(if self.fetching.is_some() {
                DISCOVERY_INTERVAL_MS
            } else {
                RETRY_MS
            });
        }
    }

    fn wind_down(&mut self) {}

    fn missing(&self) -> Option<String> {
        if !self.plan.is_final || self.seen.is_empty() {
            return Some("it goes on".to_owned());
        }
        let behind = |(key, state): (&Key, &FetchState)| {
            let waits = !state.is_abandoned && !state.is_at_end();
            waits.then(|| format!("{key} at {} of {}", state.position, state.high_watermark))
        };
        let behind: Vec<String> = self.partitions.iter().filter_map(behind).collect();
        (!behind.is_empty()).then(|| behind.join(", "))
    }
}
