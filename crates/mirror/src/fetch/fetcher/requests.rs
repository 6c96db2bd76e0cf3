//! Chooses and builds the next request to a leader in the source cluster.

use super::{
    BACKOFF_MS_FIRST, CONFIRMATIONS, Call, CallKind, Fetcher, InFlightCall, Leader, Logs, Next,
    Partition, Topic, WAIT_MS_MAX, WAIT_MS_MIN,
};
use headwater_node::internal::MirrorPosition;
use headwater_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use headwater_protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use headwater_protocol::messages::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use headwater_types::{BrokerId, LeaderEpoch, TopicPartition};

const RESPONSE_BYTES_MAX: i32 = 16 << 20;
/// The bounds on a partition's fetch size, which is otherwise `RESPONSE_BYTES_MAX` divided by the number of fetched
/// partitions.
const PARTITION_BYTES_MIN: i32 = 1 << 20;
const PARTITION_BYTES_MAX: i32 = 4 << 20;
/// Fetch version 12 is both the first that has `LastFetchedEpoch`, and the last that identifies topics by name.
const LAST_EPOCH_FROM: i16 = 12;
const NAMES_UNTIL: i16 = 12;
/// The replica id of a consumer.
const CONSUMER: i32 = -1;
/// The special ListOffsets timestamps for the earliest and the latest offset.
const EARLIEST: i64 = -2;
const LATEST: i64 = -1;

/// A partition that can be included in a request now.
struct ReadyPartition {
    key: TopicPartition,
    at: MirrorPosition,
    leader: Leader,
    kind: CallKind,
    current_epoch: LeaderEpoch,
    last_epoch: LeaderEpoch,
    requested_seq: u64,
    served_seq: u64,
}

impl Fetcher {
    /// Chooses the next request to a source leader whose highest Fetch version is `version`. A fetch requests at most
    /// `bytes_max`.
    pub fn next_call(
        &mut self,
        leader: BrokerId,
        version: i16,
        bytes_max: i32,
        logs: &mut impl Logs,
        now_ms: u64,
    ) -> Next {
        let (mut ready, mut wait_ms) = (Vec::new(), WAIT_MS_MAX);
        for (&key, state) in &mut self.partitions {
            let Some(leader) = state.leader.filter(|own| own.id == leader) else { continue };
            if state.failure.is_some() || state.awaits_metadata {
                continue;
            }
            match state.ready(key, leader, version, logs, now_ms) {
                Some(one) => ready.push(one),
                None => wait_ms = wait_ms.min(state.not_before_ms.saturating_sub(now_ms)),
            }
        }
        // Send the kind of call that the longest-waiting partition needs, so that no kind starves.
        let Some(kind) = ready.iter().min_by_key(|one| one.requested_seq).map(|one| one.kind)
        else {
            return Next::Wait(wait_ms);
        };
        if ready.iter().any(|one| one.kind != CallKind::Records) {
            wait_ms = WAIT_MS_MIN;
        }
        ready.retain(|one| one.kind == kind);
        self.call_seq += 1;
        for one in &ready {
            if let Some(state) = self.partitions.get_mut(&one.key) {
                state.requested_seq = self.call_seq;
            }
        }
        let call = match kind {
            CallKind::EpochEnd => Call::Epochs(self.epochs_request(&ready)),
            CallKind::Range => Call::Range {
                earliest: self.offsets_request(&ready, EARLIEST),
                latest: self.offsets_request(&ready, LATEST),
            },
            // A gap check of one partition ignores `bytes_max`. With a small limit, an already copied batch could fill
            // the response and hide a new batch after it.
            CallKind::GapCheckOf(_) => self.fetch(&ready, version, RESPONSE_BYTES_MAX, wait_ms),
            CallKind::Records | CallKind::GapCheck => {
                // The source fills the response in order, so the partitions that it has just served go last.
                ready.sort_by_key(|one| one.served_seq);
                self.fetch(&ready, version, bytes_max, wait_ms)
            }
        };
        let partitions = ready.iter().map(|one| (one.key, (one.at, one.leader))).collect();
        Next::Send(call, InFlightCall { kind, partitions })
    }

    /// Groups consecutive partitions by topic.
    fn by_topic<'a>(
        &'a self,
        ready: &'a [ReadyPartition],
    ) -> impl Iterator<Item = (&'a Topic, &'a [ReadyPartition])> {
        let runs = ready.chunk_by(|one, next| one.key.topic == next.key.topic);
        runs.filter_map(move |run| Some((self.topics.get(&run.first()?.key.topic)?, run)))
    }

    fn fetch(&self, ready: &[ReadyPartition], version: i16, bytes_max: i32, wait_ms: u64) -> Call {
        let lacks_ids = self.by_topic(ready).any(|(topic, _)| topic.source_id.is_zero());
        let version = if lacks_ids { version.min(NAMES_UNTIL) } else { version };
        let share = RESPONSE_BYTES_MAX / i32::try_from(ready.len().max(1)).unwrap_or(i32::MAX);
        let partition = |one: &ReadyPartition| FetchPartition {
            partition: one.key.partition.0,
            current_leader_epoch: one.current_epoch.0,
            fetch_offset: one.at.log_end.0,
            last_fetched_epoch: if version >= LAST_EPOCH_FROM { one.last_epoch.0 } else { -1 },
            partition_max_bytes: share.clamp(PARTITION_BYTES_MIN, PARTITION_BYTES_MAX),
            ..FetchPartition::default()
        };
        let topics = self.by_topic(ready).map(|(topic, run)| FetchTopic {
            topic: topic.name.clone(),
            topic_id: topic.source_id,
            partitions: run.iter().map(partition).collect(),
            ..FetchTopic::default()
        });
        // The default field values make this a consumer's fetch, with no fetch session and with `read_uncommitted`.
        let request = FetchRequest {
            max_wait_ms: i32::try_from(wait_ms.max(WAIT_MS_MIN)).unwrap_or(0),
            min_bytes: 1,
            max_bytes: bytes_max.min(RESPONSE_BYTES_MAX),
            topics: topics.collect(),
            ..FetchRequest::default()
        };
        Call::Fetch(Box::new(request), version)
    }

    fn epochs_request(&self, ready: &[ReadyPartition]) -> OffsetForLeaderEpochRequest {
        let partition = |one: &ReadyPartition| OffsetForLeaderPartition {
            partition: one.key.partition.0,
            current_leader_epoch: one.current_epoch.0,
            leader_epoch: one.last_epoch.0,
            ..OffsetForLeaderPartition::default()
        };
        let topics = self.by_topic(ready).map(|(topic, run)| OffsetForLeaderTopic {
            topic: topic.name.clone(),
            partitions: run.iter().map(partition).collect(),
            ..OffsetForLeaderTopic::default()
        });
        let topics = topics.collect();
        OffsetForLeaderEpochRequest { replica_id: CONSUMER, topics, ..Default::default() }
    }

    fn offsets_request(&self, ready: &[ReadyPartition], timestamp: i64) -> ListOffsetsRequest {
        let partition = |one: &ReadyPartition| ListOffsetsPartition {
            partition_index: one.key.partition.0,
            current_leader_epoch: one.current_epoch.0,
            timestamp,
            ..ListOffsetsPartition::default()
        };
        let topics = self.by_topic(ready).map(|(topic, run)| ListOffsetsTopic {
            name: topic.name.clone(),
            partitions: run.iter().map(partition).collect(),
            ..ListOffsetsTopic::default()
        });
        ListOffsetsRequest { replica_id: CONSUMER, topics: topics.collect(), ..Default::default() }
    }
}

impl Partition {
    /// Chooses the partition's next request and the epochs to send in it. Returns `None` if the partition must wait
    /// until `not_before_ms`.
    fn ready(
        &mut self,
        key: TopicPartition,
        leader: Leader,
        version: i16,
        logs: &mut impl Logs,
        now_ms: u64,
    ) -> Option<ReadyPartition> {
        if self.not_before_ms > now_ms {
            return None;
        }
        let Some(at) = logs.position(key) else {
            self.not_before_ms = now_ms + BACKOFF_MS_FIRST;
            return None;
        };
        // Backpressure while catching up: wait until our high watermark is at most two appends behind, so that our disk
        // and followers keep up.
        let [older_end, _] = self.earlier_ends;
        if at.log_end < self.source_end && at.high_watermark < older_end {
            (self.not_before_ms, self.last_fetch_ms) = (now_ms + WAIT_MS_MIN, now_ms);
            return None;
        }
        let is_unsure = self.unsure_epoch_at == Some(at.log_end);
        let last_epoch = if is_unsure { LeaderEpoch::NONE } else { at.latest_epoch };
        // A log without a leader epoch needs no validation against the source.
        self.is_validated |= last_epoch == LeaderEpoch::NONE;
        self.gap = self.gap.filter(|gap| gap.from == at.log_end);
        let kind = match self.gap {
            _ if self.is_out_of_range => CallKind::Range,
            _ if version < LAST_EPOCH_FROM && !self.is_validated => CallKind::EpochEnd,
            Some(gap) if gap.is_alone => CallKind::GapCheckOf(key),
            Some(_) => CallKind::GapCheck,
            None => CallKind::Records,
        };
        // Omit the current leader epoch if an old source keeps rejecting it. Before Kafka 2.4, Metadata returns a stale
        // epoch during a whole reassignment (KAFKA-9212).
        let is_stale = version < LAST_EPOCH_FROM && self.fenced_errors >= CONFIRMATIONS;
        let current_epoch = if is_stale { LeaderEpoch::NONE } else { leader.epoch };
        let (asked_turn, served_turn) = (self.requested_seq, self.served_seq);
        Some(ReadyPartition {
            key,
            at,
            leader,
            kind,
            current_epoch,
            last_epoch,
            requested_seq: asked_turn,
            served_seq: served_turn,
        })
    }
}
