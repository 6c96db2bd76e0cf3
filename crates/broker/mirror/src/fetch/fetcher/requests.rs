//! Chooses and builds the next request to a leader in the source cluster.

use super::{
    BACKOFF_MS_FIRST, CONFIRMATIONS, Call, CallKind, Fetcher, InFlightCall, Leader, Logs, Next,
    Partition, Topic, Validation, WAIT_MS_MAX, WAIT_MS_MIN,
};
use headwater_consumer::internal::{FetchParams, Session};
use headwater_node::MirrorPosition;
use headwater_protocol::messages::fetch::FetchRequest;
use headwater_protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use headwater_protocol::messages::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use headwater_protocol::wire::Str;
use headwater_types::{BrokerId, LeaderEpoch, TopicPartition};
use std::collections::BTreeMap;
use std::sync::Arc;

const RESPONSE_BYTES_MAX: i32 = 16 << 20;
/// The bounds on a partition's fetch size, which is otherwise `RESPONSE_BYTES_MAX` divided by the number of fetched
/// partitions.
const PARTITION_BYTES_MIN: i32 = 1 << 20;
const PARTITION_BYTES_MAX: i32 = 4 << 20;
/// The first fetch size for our last batch. It is small because the records after that batch are dropped.
const LAST_BATCH_BYTES_FIRST: i32 = 16 << 10;
/// Fetch version 12 is both the first that has `LastFetchedEpoch`, and the last that identifies topics by name.
const LAST_EPOCH_FROM: i16 = 12;
const NAMES_UNTIL: i16 = 12;
/// The replica id of a consumer.
const CONSUMER: i32 = -1;
/// The session epoch of a fetch without a session.
const NO_SESSION_EPOCH: i32 = -1;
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
    /// The partition's own limit on its fetch size.
    bytes_max: i32,
    requested_seq: u64,
}

impl Fetcher {
    /// Chooses the next request to a source broker whose highest Fetch version is `version`. A fetch requests at most
    /// `bytes_max`.
    pub fn next_call(
        &mut self,
        broker: BrokerId,
        version: i16,
        bytes_max: i32,
        logs: &mut impl Logs,
        now_ms: u64,
    ) -> Next {
        let (mut ready, mut wait_ms) = (Vec::new(), WAIT_MS_MAX);
        for (&key, state) in &mut self.partitions {
            let Some(leader) = state.leader.filter(|_| state.broker() == Some(broker)) else {
                continue;
            };
            if state.failure.is_some()
                || state.missed.is_some()
                || state.awaits_metadata
                || matches!(state.validation, Validation::ByRecords(_) | Validation::Comparing(_))
            {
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
        // A last batch comes at once, unless the source reads it from a slow tier or compaction has removed it.
        if kind == CallKind::LastBatch && ready.iter().any(|one| !one.at.is_compacted) {
            wait_ms = WAIT_MS_MAX;
        }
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
            CallKind::Records | CallKind::LastBatch => {
                self.fetch(broker, kind, &ready, version, bytes_max, wait_ms)
            }
        };
        let is_incremental = matches!(&call, Call::Fetch(request, _) if request.session_epoch > 0);
        let partitions = ready.iter().map(|one| (one.key, (one.at, one.leader))).collect();
        let bytes_max = usize::try_from(bytes_max.min(RESPONSE_BYTES_MAX)).unwrap_or(0);
        Next::Send(call, InFlightCall { kind, broker, is_incremental, bytes_max, partitions })
    }

    /// Groups consecutive partitions by topic.
    fn by_topic<'a>(
        &'a self,
        ready: &'a [ReadyPartition],
    ) -> impl Iterator<Item = (&'a Topic, &'a [ReadyPartition])> {
        let runs = ready.chunk_by(|one, next| one.key.topic == next.key.topic);
        runs.filter_map(move |run| Some((self.topics.get(&run.first()?.key.topic)?, run)))
    }

    fn fetch(
        &mut self,
        broker: BrokerId,
        kind: CallKind,
        ready: &[ReadyPartition],
        version: i16,
        bytes_max: i32,
        wait_ms: u64,
    ) -> Call {
        let lacks_ids = self.topics.values().any(|topic| topic.source_id.is_zero());
        let version = if lacks_ids { version.min(NAMES_UNTIL) } else { version };
        let share = RESPONSE_BYTES_MAX / i32::try_from(ready.len().max(1)).unwrap_or(i32::MAX);
        let is_check = kind == CallKind::LastBatch;
        let sends_epoch = version >= LAST_EPOCH_FROM;
        let mut params = BTreeMap::new();
        for (topic, run) in self.by_topic(ready) {
            params.extend(run.iter().map(|one| {
                let params = FetchParams {
                    topic_id: topic.source_id,
                    offset: one.at.log_end.0 - i64::from(is_check),
                    leader_epoch: one.current_epoch.0,
                    last_epoch: if sends_epoch { one.last_epoch.0 } else { -1 },
                    bytes_max: share.max(PARTITION_BYTES_MIN).min(one.bytes_max),
                    generation: 0,
                    from_follower: false,
                };
                let (topic, partition) = (Arc::clone(&topic.name), one.key.partition.0);
                (headwater_consumer::TopicPartition { topic, partition }, params)
            }));
        }
        let mut listed = if is_check {
            Session::default().request(params)
        } else {
            self.sessions.entry(broker).or_default().requests.request(params)
        };
        if is_check {
            listed.session_epoch = NO_SESSION_EPOCH;
        }
        // The default field values make this a consumer's fetch with `read_uncommitted`.
        let request = FetchRequest {
            max_wait_ms: i32::try_from(wait_ms.max(WAIT_MS_MIN)).unwrap_or(0),
            min_bytes: 1,
            max_bytes: bytes_max.min(RESPONSE_BYTES_MAX),
            session_id: listed.session_id,
            session_epoch: listed.session_epoch,
            topics: listed.topics,
            forgotten_topics_data: listed.forgotten,
            ..FetchRequest::default()
        };
        Call::Fetch(Box::new(request), version)
    }

    fn epochs_request(&self, ready: &[ReadyPartition]) -> OffsetForLeaderEpochRequest {
        let partition = |one: &ReadyPartition| OffsetForLeaderPartition {
            partition: one.key.partition.0,
            current_leader_epoch: one.current_epoch.0,
            leader_epoch: one.at.latest_epoch.0,
            ..OffsetForLeaderPartition::default()
        };
        let topics = self.by_topic(ready).map(|(topic, run)| OffsetForLeaderTopic {
            topic: Str::from(&*topic.name),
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
            name: Str::from(&*topic.name),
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
        if let Some(start) = self.skip_to {
            match logs.skip(key, &at, start, self.is_confirmed) {
                Ok(()) => (self.skip_to, self.errors, self.problem) = (None, 0, None),
                Err(error) => self.handle_log_error(error, &at, now_ms),
            }
            return None;
        }
        // Backpressure while catching up: wait until our high watermark is at most two appends behind, so that our disk
        // and followers keep up.
        let [older_end, _] = self.earlier_ends;
        if at.log_end < self.source_end && at.high_watermark < older_end {
            (self.not_before_ms, self.last_fetch_ms) = (now_ms + WAIT_MS_MIN, now_ms);
            return None;
        }
        let is_unsure = self.unsure_epoch_at == Some(at.log_end);
        let omits_epoch = is_unsure || self.lacks_epochs;
        let last_epoch = if omits_epoch { LeaderEpoch::NONE } else { at.latest_epoch };
        let is_empty = at.log_start.as_end() == at.log_end;
        if self.validation == Validation::Due {
            if is_empty && at.lacks_manifest && at.log_end.0 > 0 {
                self.back_off("its manifest is not loaded from tiered storage".into(), now_ms);
                return None;
            }
            (self.last_batch_misses, self.last_batch_silences) = (0, 0);
        }
        self.validation = match self.validation {
            Validation::Due | Validation::ByEpoch
                if is_unsure || at.latest_epoch == LeaderEpoch::NONE =>
            {
                Validation::ByLastBatch
            }
            Validation::Due if version < LAST_EPOCH_FROM || self.lacks_epochs => {
                Validation::ByEpoch
            }
            Validation::Due => Validation::ByLastBatch,
            other => other,
        };
        if self.validation == Validation::ByLastBatch && logs.start(key) == Some(at.log_end.next())
        {
            self.validation = Validation::Done;
        }
        let kind = match self.validation {
            _ if self.is_out_of_range => CallKind::Range,
            Validation::ByEpoch => CallKind::EpochEnd,
            Validation::ByLastBatch => CallKind::LastBatch,
            Validation::Done => CallKind::Records,
            Validation::Due | Validation::ByRecords(_) | Validation::Comparing(_) => return None,
        };
        // Only the leader's answers about epochs and offsets count.
        let is_leader_due = |(_, until_ms): &mut (BrokerId, u64)| {
            *until_ms <= now_ms || matches!(kind, CallKind::Range | CallKind::EpochEnd)
        };
        if self.read_replica.take_if(is_leader_due).is_some() {
            return None;
        }
        // Omit the current leader epoch if an old source keeps rejecting it. Before Kafka 2.4, Metadata returns a stale
        // epoch during a whole reassignment (KAFKA-9212).
        let is_stale = version < LAST_EPOCH_FROM && self.fenced_errors >= CONFIRMATIONS;
        let current_epoch = if is_stale { LeaderEpoch::NONE } else { leader.epoch };
        let growth = 4_i32.saturating_pow(self.last_batch_misses);
        let bytes_max = match kind {
            CallKind::LastBatch => {
                LAST_BATCH_BYTES_FIRST.saturating_mul(growth).min(PARTITION_BYTES_MAX)
            }
            _ => PARTITION_BYTES_MAX,
        };
        let requested_seq = self.requested_seq;
        Some(ReadyPartition {
            key,
            at,
            leader,
            kind,
            current_epoch,
            last_epoch,
            bytes_max,
            requested_seq,
        })
    }
}
