//! Clients that read partitions from the beginning.

use super::desk::{Desk, Role, Workload};
use super::records;
use crate::agenda::Micros;
use crate::invariants::Sight;
use crate::oracle::{Partition, TopicKind};
use headwater_client::core::Answer;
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
const LOOK_EVERY_MS: u64 = 2_000;
/// How long a reader waits after an error, in ms.
const RETRY_MS: u64 = 200;
/// The `max_wait_ms` of a fetch. It is much longer than the delivery of a new record takes.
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
/// The share of fetches, per mille, that are followed on the same connection by a ListOffsets request for the latest
/// offset.
const ENDS_PER_MILLE: u64 = 100;

/// The settings of a reader.
#[derive(Clone, Copy, Debug)]
pub struct ReaderPlan {
    /// The reader's process id in the history.
    pub process: Process,
    /// The share of all partitions that the reader reads, per mille.
    pub share_per_mille: u64,
    /// Whether the reader reads everything once, and then stops.
    pub is_final: bool,
    /// Mean wait between two fetches, in ms.
    pub pause_ms: u64,
}

/// A reader.
#[derive(Debug)]
pub struct Reader {
    plan: ReaderPlan,
    places: BTreeMap<Key, Place>,
    /// The partitions that the reader has already chosen or skipped.
    seen: BTreeSet<Key>,
    /// The fetch in flight, with its partitions.
    fetching: Option<(OperationId, Vec<Key>)>,
    fetching_since: Micros,
    resetting: Option<Key>,
    /// The partition with which the next fetch starts, round robin.
    turn: Key,
    next_look_ms: u64,
}

#[derive(Debug)]
struct Place {
    partition: Partition,
    position: i64,
    /// The high watermark in the last response.
    high_watermark: i64,
    /// The minimum offset that the reader must reach. A new leader's high watermark may lag for a short time.
    floor: i64,
    out_of_range: bool,
    /// Whether the reader has given up on the partition after an error.
    over: bool,
}

const TOKEN_FETCH: u64 = 1;
const TOKEN_RESET: u64 = 2;
const TOKEN_END: u64 = 3;

impl Reader {
    /// A reader that has read nothing yet.
    pub fn new(plan: ReaderPlan) -> Self {
        Self {
            plan,
            places: BTreeMap::new(),
            seen: BTreeSet::new(),
            fetching: None,
            fetching_since: 0,
            resetting: None,
            turn: Key(0),
            next_look_ms: 0,
        }
    }

    /// Starts reading newly created partitions.
    fn look(&mut self, desk: &mut Desk<'_>) {
        let first = self.seen.is_empty();
        if self.plan.is_final && !first {
            return;
        }
        if self.fetching.is_none() && desk.random.per_mille(REREADS_PER_MILLE) {
            // Read everything again, to check that the records read earlier are still there.
            for place in self.places.values_mut() {
                place.position = 0;
            }
            let keys: Vec<Key> = self.places.keys().copied().collect();
            desk.oracle.history().assign(self.plan.process, keys, Start::Beginning);
        }
        let new: Vec<Partition> = desk
            .oracle
            .partitions()
            .filter(|partition| !self.seen.contains(&partition.key))
            .cloned()
            .collect();
        let mut added = false;
        for partition in new {
            self.seen.insert(partition.key);
            if !desk.random.per_mille(self.plan.share_per_mille) {
                continue;
            }
            added = true;
            self.places.insert(
                partition.key,
                Place {
                    partition,
                    position: 0,
                    high_watermark: -1,
                    floor: 0,
                    out_of_range: false,
                    over: false,
                },
            );
        }
        if added {
            // Partitions added later also start at the beginning, but the others keep their positions.
            let start = if first { Start::Beginning } else { Start::Kept };
            let keys: Vec<Key> = self.places.keys().copied().collect();
            desk.oracle.history().assign(self.plan.process, keys, start);
        }
    }

    /// Fetches the next records of some partitions.
    fn fetch(&mut self, desk: &mut Desk<'_>) {
        if self.fetching.is_some() || self.resetting.is_some() {
            return;
        }
        self.places.retain(|_, place| !desk.oracle.is_gone(place.partition.id));
        if let Some(key) =
            self.places.iter().find(|(_, place)| place.out_of_range).map(|(key, _)| *key)
        {
            return self.reset(key, desk);
        }
        let is_final = self.plan.is_final;
        let wanted = |place: &Place| !(place.over || is_final && place.is_at_end());
        let next = self.places.range(self.turn..).chain(self.places.range(..self.turn));
        let Some(next) = next.map(|(_, place)| place).find(|place| wanted(place)) else {
            self.turn = Key(0);
            return;
        };
        desk.turn_to_leader(&next.partition);
        let leader = desk.oracle.leader(next.partition.id, next.partition.index);
        let Some(best) = desk.version::<FetchRequest>().filter(|best| *best >= BY_ID_FROM) else {
            if desk.oracle.is_cluster() {
                // Move on, because this partition's leader may be down while other leaders are up.
                self.turn = Key(next.partition.key.0 + 1);
            }
            return;
        };
        let led = |place: &Place| desk.oracle.leader(place.partition.id, place.partition.index);
        let wanted = |place: &Place| wanted(place) && led(place) == leader;
        let behind = self.places.range(self.turn..).filter(|(_, place)| wanted(place));
        let mut keys: Vec<Key> = behind.take(PARTITIONS_MAX).map(|(key, _)| *key).collect();
        let left = PARTITIONS_MAX - keys.len();
        let before = self.places.iter().filter(|(key, place)| **key < self.turn && wanted(place));
        keys.extend(before.take(left).map(|(key, _)| *key));
        self.turn = keys.last().map_or(Key(0), |key| Key(key.0 + 1));
        if keys.is_empty() {
            return;
        }
        let version = i16::try_from(desk.random.between(BY_ID_FROM as u64, best as u64 + 1));
        let partition_max_bytes = i32::try_from(desk.random.between(100, 60_000)).unwrap_or(1_000);
        let topics = keys.iter().filter_map(|key| self.places.get(key)).map(|place| FetchTopic {
            topic_id: place.partition.id,
            partitions: vec![FetchPartition {
                partition: place.partition.index,
                current_leader_epoch: -1,
                fetch_offset: place.position,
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
        if desk.send(&request, version.unwrap_or(best), TOKEN_FETCH) {
            let operation = desk.oracle.invoke(self.plan.process, Operation::poll());
            if desk.random.per_mille(ENDS_PER_MILLE)
                && let Some(key) = keys.first()
            {
                self.ask_for_end(*key, desk);
            }
            self.fetching = Some((operation, keys));
            self.fetching_since = desk.now();
        }
    }

    /// Requests a partition's latest offset right after a fetch that may wait. The response must not be older than the
    /// fetch's.
    fn ask_for_end(&self, key: Key, desk: &mut Desk<'_>) {
        let Some(place) = self.places.get(&key) else { return };
        desk.turn_to_leader(&place.partition);
        let Some(version) = desk.version::<ListOffsetsRequest>() else { return };
        // Send the leader epoch. A deposed leader has a stale end offset, but rejects a request with a newer epoch.
        let topic = desk.oracle.image().and_then(|image| image.topic(place.partition.id));
        let known = topic.and_then(|topic| {
            topic.partition(headwater_types::PartitionIndex(place.partition.index))
        });
        let epoch = known.map_or(-1, |known| known.leader_epoch.0);
        desk.send(&offset_request(&place.partition, LATEST, epoch), version, TOKEN_END);
    }

    fn end_came(&self, answer: Answer, desk: &mut Desk<'_>) {
        let Some(response) = desk.read::<ListOffsetsResponse>(answer) else { return };
        let Some(topic) = response.topics.first() else { return };
        let Some(partition) = topic.partitions.first().filter(|one| one.error_code == 0) else {
            return;
        };
        // Skip topics that are recreated, because a name does not identify the incarnation.
        let of_name = |place: &&Place| {
            place.partition.topic == *topic.name
                && place.partition.index == partition.partition_index
                && place.partition.kind != TopicKind::Passing
        };
        let Some(place) = self.places.values().find(of_name) else { return };
        let (reader, key) = (self.plan.process, place.partition.key);
        desk.oracle.see(&Sight::HighWatermark { reader, key, offset: partition.offset });
    }

    /// Requests a partition's earliest offset.
    fn reset(&mut self, key: Key, desk: &mut Desk<'_>) {
        let Some(place) = self.places.get(&key) else { return };
        desk.turn_to_leader(&place.partition);
        let Some(version) = desk.version::<ListOffsetsRequest>() else { return };
        if desk.send(&offset_request(&place.partition, EARLIEST, -1), version, TOKEN_RESET) {
            self.resetting = Some(key);
        }
    }

    fn was_reset(&mut self, answer: Answer, desk: &mut Desk<'_>) {
        let Some(key) = self.resetting.take() else { return };
        let Some(response) = desk.read::<ListOffsetsResponse>(answer) else { return };
        let partition = response.topics.first().and_then(|topic| topic.partitions.first());
        let Some(place) = self.places.get_mut(&key) else { return };
        let Some(partition) = partition.filter(|partition| partition.error_code == 0) else {
            return desk.wake_after_ms(RETRY_MS);
        };
        place.out_of_range = false;
        if place.partition.kind == TopicKind::Aging {
            desk.oracle.trimmed(key, partition.offset);
        }
        if partition.offset > place.position || place.partition.kind == TopicKind::Victim {
            place.position = partition.offset;
        }
    }

    fn fetched(&mut self, answer: Answer, desk: &mut Desk<'_>) {
        let Some((operation, keys)) = self.fetching.take() else { return };
        let Some(response) = desk.read::<FetchResponse>(answer) else { return };
        let mut records = Vec::new();
        for topic in response.responses {
            for partition in topic.partitions {
                let key = desk.oracle.partition(topic.topic_id, partition.partition_index);
                let Some(key) = key.map(|known| known.key).filter(|key| keys.contains(key)) else {
                    let what = format!("{} {}", topic.topic_id, partition.partition_index);
                    desk.oracle.violated("nothing comes that was not asked for", what);
                    continue;
                };
                self.take(key, partition, &mut records, desk);
            }
        }
        let outcome =
            Outcome { end: End::Ok, seen: vec![Seen::Polled(records)], rebalanced: Vec::new() };
        desk.oracle.complete(operation, outcome);
    }

    /// Handles one partition of a fetch response.
    fn take(
        &mut self,
        key: Key,
        data: PartitionData,
        records: &mut Vec<Record>,
        desk: &mut Desk<'_>,
    ) {
        let Some(place) = self.places.get_mut(&key) else { return };
        let kind = place.partition.kind;
        let gone = desk.oracle.is_gone(place.partition.id);
        match ErrorCode::from_code(data.error_code) {
            Some(ErrorCode::None) => {}
            Some(ErrorCode::OffsetOutOfRange) => {
                if kind.keeps_its_front() && !gone {
                    let what = format!("{key}: {} is out of range", place.position);
                    desk.oracle.violated("what was committed can be read", what);
                    place.over = true;
                }
                place.out_of_range = true;
                return;
            }
            Some(ErrorCode::UnknownTopicId | ErrorCode::UnknownTopicOrPartition) => {
                if !gone && !desk.oracle.is_cluster() {
                    let what = format!("{key} {}", place.partition.topic);
                    desk.oracle.violated("a topic that was told of stays", what);
                    place.over = true;
                }
                return;
            }
            Some(ErrorCode::KafkaStorageError | ErrorCode::CorruptMessage)
                if kind == TopicKind::Victim =>
            {
                // The damaged records have no other copy.
                place.over |= self.plan.is_final;
                return;
            }
            Some(ErrorCode::NotLeaderOrFollower) if desk.oracle.is_flipped(key) => {
                // One copy was damaged, and the other may be lost with its disk.
                let leader = desk.oracle.leader(place.partition.id, place.partition.index);
                place.over |= self.plan.is_final && leader.is_none();
                return;
            }
            Some(ErrorCode::CorruptMessage) if desk.oracle.may_report_damage() => return,
            Some(ErrorCode::KafkaStorageError | ErrorCode::NotLeaderOrFollower) => return,
            other => {
                let what = format!("{key}: {other:?}");
                desk.oracle.violated("a sound fetch is not refused", what);
                place.over = true;
                return;
            }
        }
        place.high_watermark = data.high_watermark;
        if desk.oracle.is_cluster() {
            let known = desk.oracle.committed_before(key).max(desk.oracle.told_before(key));
            place.floor = if desk.oracle.is_rotten(key) { 0 } else { known };
        } else {
            desk.oracle.see(&Sight::HighWatermark {
                reader: self.plan.process,
                key,
                offset: data.high_watermark,
            });
        }
        desk.oracle.committed(key, data.high_watermark);
        if kind == TopicKind::Aging {
            desk.oracle.trimmed(key, data.log_start_offset);
        }
        let bytes = match data.records.map(headwater_protocol::wire::Records::into_memory) {
            None | Some(None) => return,
            Some(Some(bytes)) => bytes,
        };
        desk.oracle.see(&Sight::Served { key, records: &bytes });
        let fetched = match records::read(bytes, place.position) {
            Ok(fetched) => fetched,
            Err(what) => {
                desk.oracle.violated("every byte served is right", format!("{key}: {what}"));
                place.over = true;
                return;
            }
        };
        if let Some((offset, _)) = fetched.records.first()
            && let Some(told_at) = desk.oracle.told_at(key, *offset)
            && told_at >= self.fetching_since
            && desk.oracle.is_late(told_at)
        {
            let what = format!("{key}: offset {offset}, acknowledged at {told_at} us");
            desk.oracle.violated("a reader is woken by what it waits for", what);
        }
        for (offset, value) in fetched.records {
            if offset >= data.high_watermark {
                let what = format!(
                    "{key}: offset {offset} at a high watermark of {}",
                    data.high_watermark
                );
                desk.oracle.violated("nothing is read that is not committed", what);
            }
            desk.oracle.see(&Sight::Record { key, offset, value });
            if self.plan.is_final {
                desk.oracle.see(&Sight::LastReading { key, offset });
            }
            if desk.oracle.is_rotten(key) {
                continue;
            }
            records.push(Record { key, offset: Offset(offset), value: Value(value) });
        }
        place.position = fetched.next;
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

impl Place {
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

    fn ready(&mut self, desk: &mut Desk<'_>) {
        self.look(desk);
        self.fetch(desk);
    }

    fn answered(&mut self, token: u64, answer: Answer, desk: &mut Desk<'_>) {
        match token {
            TOKEN_FETCH => self.fetched(answer, desk),
            TOKEN_END => return self.end_came(answer, desk),
            _ => self.was_reset(answer, desk),
        }
        let pause_ms = desk.random.between(0, self.plan.pause_ms + 1);
        desk.wake_after_ms(pause_ms);
    }

    fn failed(&mut self, token: u64, desk: &mut Desk<'_>) {
        if token == TOKEN_END {
            return;
        }
        if token == TOKEN_RESET {
            self.resetting = None;
        } else if let Some((operation, _)) = self.fetching.take() {
            // The poll definitely failed: it read nothing, and the positions are unchanged.
            desk.oracle.complete(operation, Outcome::fail());
        }
        desk.wake_after_ms(RETRY_MS);
    }

    fn wake(&mut self, desk: &mut Desk<'_>) {
        if desk.now() / 1_000 >= self.next_look_ms {
            self.look(desk);
            self.next_look_ms = desk.now() / 1_000 + LOOK_EVERY_MS;
        }
        self.fetch(desk);
        if !self.is_done() {
            desk.wake_after_ms(if self.fetching.is_some() { LOOK_EVERY_MS } else { RETRY_MS });
        }
    }

    fn wind_down(&mut self) {}

    fn missing(&self) -> Option<String> {
        if !self.plan.is_final || self.seen.is_empty() {
            return Some("it goes on".to_owned());
        }
        let behind = |(key, place): (&Key, &Place)| {
            let waits = !place.over && !place.is_at_end();
            waits.then(|| format!("{key} at {} of {}", place.position, place.high_watermark))
        };
        let behind: Vec<String> = self.places.iter().filter_map(behind).collect();
        (!behind.is_empty()).then(|| behind.join(", "))
    }
}
