//! Handles the source's responses: appends, backs off, requests a higher epoch, or fails a partition.

use super::{
    BACKOFF_MS_FIRST, CONFIRMATIONS, CallKind, CallResponse, Fetcher, InFlightCall, Logs,
    Partition, QUIET_ERRORS_MAX, READ_REPLICA_MS, SourceOffsets, Validation, WAIT_MS_MAX,
};
use crate::sync::Depth;
use bytes::Bytes;
use headwater_node::{LastBatch, MirrorFetchData, MirrorPosition};
use headwater_protocol::messages::fetch::{FetchResponse, PartitionData};
use headwater_protocol::messages::list_offsets::ListOffsetsResponse;
use headwater_protocol::messages::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderEpochResponse,
};
use headwater_protocol::wire::Records;
use headwater_types::{
    BrokerId, EndOffset, ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition,
};
use std::collections::{BTreeMap, BTreeSet};

const GAP_ADVICE: &str = ". If compaction has removed its last records, write one more there";

/// The context for handling one partition of a response.
struct PartitionHandler<'a, L> {
    key: TopicPartition,
    /// The log position that the request was built from.
    at: MirrorPosition,
    /// Whether the response comes from a preferred read replica, not from the leader.
    is_from_follower: bool,
    state: &'a mut Partition,
    logs: &'a mut L,
    now_ms: u64,
}

/// Properties of a Fetch response as a whole.
#[derive(Clone, Copy)]
struct FetchSummary {
    kind: CallKind,
    broker: BrokerId,
    bytes: usize,
    is_throttled: bool,
    /// Whether the response is so large that it may have had no room for some partitions.
    is_crowded: bool,
}

impl Fetcher {
    /// Handles a response, and returns the size of its records in bytes.
    pub fn handle_response(
        &mut self,
        requested: &InFlightCall,
        answer: CallResponse,
        logs: &mut impl Logs,
        now_ms: u64,
    ) -> u64 {
        match answer {
            CallResponse::Fetch(response) => {
                return self.handle_fetch(requested, response, logs, now_ms) as u64;
            }
            CallResponse::Epochs(response) => {
                self.handle_epoch_end_offsets(requested, &response, logs, now_ms)
            }
            CallResponse::Range { earliest, latest } => {
                let [starts, ends] = [earliest, latest].map(|one| self.offsets_in(&one));
                for key in requested.partitions.keys() {
                    let Some(mut one) = self.handler_for(requested, *key, logs, now_ms) else {
                        continue;
                    };
                    one.state.is_out_of_range = false;
                    match (starts.get(key), ends.get(key)) {
                        (Some(Ok(start)), Some(Ok(end))) => {
                            one.handle_out_of_range(Offset(*start), EndOffset(*end));
                        }
                        (Some(Err(code)), _) | (_, Some(Err(code))) => {
                            one.state.handle_error(*code, now_ms)
                        }
                        _ => one.state.back_off("the source names no offsets".into(), now_ms),
                    }
                }
            }
        }
        0
    }

    /// Returns `None` if the response is stale: the partition is no longer fetched, has failed, has a new leader, or
    /// must be validated again.
    fn handler_for<'a, L>(
        &'a mut self,
        requested: &InFlightCall,
        key: TopicPartition,
        logs: &'a mut L,
        now_ms: u64,
    ) -> Option<PartitionHandler<'a, L>> {
        let (&(at, leader), state) =
            (requested.partitions.get(&key)?, self.partitions.get_mut(&key)?);
        let is_current = state.leader == Some(leader)
            && state.failure.is_none()
            && state.validation != Validation::Due;
        let is_from_follower = requested.broker != leader.id;
        is_current.then_some(PartitionHandler { key, at, is_from_follower, state, logs, now_ms })
    }

    fn handle_fetch(
        &mut self,
        requested: &InFlightCall,
        response: FetchResponse,
        logs: &mut impl Logs,
        now_ms: u64,
    ) -> usize {
        let InFlightCall { kind, broker, is_incremental, .. } = *requested;
        let error = ErrorCode::from_code(response.error_code);
        let mut reported = BTreeMap::new();
        if let Some(session) = self.sessions.get_mut(&broker).filter(|_| kind == CallKind::Records)
        {
            match error {
                Some(ErrorCode::None) => session.requests.handle_response(response.session_id),
                _ => session.requests.handle_error(error),
            }
            reported = std::mem::take(&mut session.reported);
            reported.retain(|key, _| is_incremental && requested.partitions.contains_key(key));
        }
        if error != Some(ErrorCode::None) {
            // A lost session is no problem: the next fetch is a full one.
            for key in requested.partitions.keys().filter(|_| !is_incremental) {
                if let Some(one) = self.handler_for(requested, *key, logs, now_ms) {
                    one.state.handle_error(response.error_code, now_ms);
                }
            }
            return 0;
        }
        let all = response.responses.iter().flat_map(|topic| &topic.partitions);
        let bytes = all.filter_map(|data| data.records.as_ref()).map(Records::length).sum();
        let is_throttled = response.throttle_time_ms > 0;
        let is_crowded = bytes > requested.bytes_max / 2;
        let summary = FetchSummary { kind, broker, bytes, is_throttled, is_crowded };
        let mut listed = BTreeSet::new();
        for topic in response.responses {
            let id = if topic.topic_id.is_zero() {
                self.by_name.get(&*topic.topic)
            } else {
                self.by_source_id.get(&topic.topic_id)
            };
            let Some(&id) = id else { continue };
            for data in topic.partitions {
                let key = key(id, data.partition_index);
                listed.insert(key);
                match offsets_of(&data) {
                    Some(offsets) => reported.insert(key, offsets),
                    None => reported.remove(&key),
                };
                if let Some(mut one) = self.handler_for(requested, key, logs, now_ms) {
                    one.handle_fetch(data, summary);
                }
            }
        }
        // A throttled response leaves out changed partitions too.
        for (key, offsets) in reported.iter().filter(|_| !is_throttled) {
            if !listed.contains(key)
                && let Some(mut one) = self.handler_for(requested, *key, logs, now_ms)
            {
                one.handle_records(Bytes::new(), *offsets, summary);
            }
        }
        if let Some(session) = self.sessions.get_mut(&broker).filter(|_| kind == CallKind::Records)
        {
            // A partition may be left out although its last response had no offsets. A full fetch gets them.
            let is_known = |key| listed.contains(key) || reported.contains_key(key);
            if is_incremental && !is_throttled && !requested.partitions.keys().all(is_known) {
                session.requests.handle_error(None);
            }
            session.reported = reported;
        }
        bytes
    }

    fn handle_epoch_end_offsets(
        &mut self,
        requested: &InFlightCall,
        response: &OffsetForLeaderEpochResponse,
        logs: &mut impl Logs,
        now_ms: u64,
    ) {
        let mut ends: BTreeMap<TopicPartition, &EpochEndOffset> = BTreeMap::new();
        for topic in &response.topics {
            if let Some(&id) = self.by_name.get(&*topic.topic) {
                ends.extend(topic.partitions.iter().map(|end| (key(id, end.partition), end)));
            }
        }
        for key in requested.partitions.keys() {
            let Some(mut one) = self.handler_for(requested, *key, logs, now_ms) else { continue };
            match ends.get(key) {
                None => one.state.back_off("the source names no end of our epoch".into(), now_ms),
                Some(end) if end.error_code == ErrorCode::ClusterAuthorizationFailed.code() => {
                    let problem =
                        "a source before Kafka 2.3 must allow ClusterAction on its cluster";
                    one.state.errors = one.state.errors.max(QUIET_ERRORS_MAX);
                    one.state.back_off(problem.to_owned(), now_ms);
                }
                Some(end) if end.error_code != ErrorCode::None.code() => {
                    one.state.handle_error(end.error_code, now_ms);
                }
                Some(end) => {
                    let (epoch, end) = (LeaderEpoch(end.leader_epoch), EndOffset(end.end_offset));
                    one.state.lacks_epochs = epoch.0 < 0 || end.0 < 0;
                    one.state.validation = Validation::ByLastBatch;
                    let has_diverged = end < one.at.log_end || epoch < one.at.latest_epoch;
                    if has_diverged && !one.state.lacks_epochs {
                        one.handle_divergence(end);
                    }
                }
            }
        }
    }

    /// Returns each partition's offset or error code from a ListOffsets response.
    fn offsets_in(
        &self,
        response: &ListOffsetsResponse,
    ) -> BTreeMap<TopicPartition, Result<i64, i16>> {
        let mut offsets = BTreeMap::new();
        for topic in &response.topics {
            let Some(&id) = self.by_name.get(&*topic.name) else { continue };
            for one in &topic.partitions {
                let is_good = one.error_code == ErrorCode::None.code();
                let offset = if is_good { Ok(one.offset) } else { Err(one.error_code) };
                offsets.insert(key(id, one.partition_index), offset);
            }
        }
        offsets
    }
}

impl<L: Logs> PartitionHandler<'_, L> {
    fn handle_fetch(&mut self, data: PartitionData, summary: FetchSummary) {
        let is_out_of_range = data.error_code == ErrorCode::OffsetOutOfRange.code();
        if data.error_code != ErrorCode::None.code() && !is_out_of_range {
            return self.state.handle_error(data.error_code, self.now_ms);
        }
        let Some(offsets) = offsets_of(&data) else {
            if self.is_from_follower {
                // The follower may only lag. The leader must check our epoch now, because it does not when it redirects.
                (self.state.read_replica, self.state.validation) = (None, Validation::ByEpoch);
                let problem = "its preferred read replica lacks our last record";
                self.state.back_off(problem.to_owned(), self.now_ms);
            } else if is_out_of_range {
                self.state.is_out_of_range = true;
            } else {
                self.handle_divergence(EndOffset(data.diverging_epoch.end_offset));
            }
            return;
        };
        let records = data.records.and_then(Records::into_memory).unwrap_or_default();
        let replica = BrokerId(data.preferred_read_replica);
        if replica.0 >= 0 && replica != summary.broker && records.is_empty() {
            self.state.read_replica = Some((replica, self.now_ms + READ_REPLICA_MS));
            if self.is_from_follower {
                self.state.back_off("the source keeps redirecting its fetches".into(), self.now_ms);
            } else if summary.kind == CallKind::Records {
                self.append(records, offsets);
            }
        } else if summary.kind == CallKind::LastBatch {
            self.handle_last_batch(records, offsets, summary);
        } else {
            self.handle_records(records, offsets, summary);
        }
    }

    fn handle_records(&mut self, records: Bytes, mut source: SourceOffsets, summary: FetchSummary) {
        if self.is_from_follower {
            // A follower has its own retention, and learns the high watermark late.
            source =
                SourceOffsets { start: Offset(-1), end: source.end.max(self.state.source_end) };
        }
        let (bytes, from, end) = (records.len(), self.at.log_end, source.end);
        if !self.append(records, source) {
            return;
        }
        self.state.is_confirmed |= source.start <= from.next() && from <= end;
        if self.at.log_end == from && from < end {
            // Never take silence for a gap that compaction has left. A source is also silent while it reads from a slow
            // tier. A gap is filled when the batch after it arrives.
            if summary.had_room(bytes) {
                let mut problem =
                    format!("the source sends no batch at offset {from}, but ends at {end}");
                if self.at.is_compacted {
                    problem += GAP_ADVICE;
                }
                self.state.back_off(problem, self.now_ms);
            }
            return;
        }
        if end < from {
            // The source reports an end offset below ours, which happens while a new leader's high watermark lags. Back
            // off, because Kafka answers such fetches at once.
            self.state.not_before_ms = self.now_ms + BACKOFF_MS_FIRST;
        }
        (self.state.errors, self.state.problem) = (0, None);
    }

    /// Compares the source's batch for our last offset with ours.
    fn handle_last_batch(&mut self, records: Bytes, source: SourceOffsets, summary: FetchSummary) {
        let (bytes, last) = (records.len(), self.at.log_end.0 - 1);
        match self.logs.compare_end(self.key, &self.at, records) {
            Ok(Some(LastBatch::Equal)) => self.state.validation = Validation::Done,
            Ok(Some(LastBatch::Compacted)) => {
                self.state.validation = Validation::ByRecords(Depth::Whole);
            }
            Ok(Some(LastBatch::Tiered)) => {
                self.state.validation = Validation::ByRecords(Depth::Newest);
            }
            Ok(Some(LastBatch::Different)) => {
                let reason =
                    format!("the source has another record than this cluster at offset {last}");
                self.state.failure = Some(reason);
            }
            Ok(None) => {
                if !summary.is_throttled && !summary.is_crowded {
                    self.state.last_batch_misses = self.state.last_batch_misses.saturating_add(1);
                }
                if summary.had_room(bytes) {
                    self.handle_missing_last_batch(source);
                }
            }
            Err(error) => self.state.handle_log_error(error, &self.at, self.now_ms),
        }
    }

    fn handle_missing_last_batch(&mut self, source: SourceOffsets) {
        self.state.last_batch_silences = self.state.last_batch_silences.saturating_add(1);
        let is_repeated = self.state.last_batch_silences >= CONFIRMATIONS;
        if self.at.is_compacted && source.end == self.at.log_end && is_repeated {
            // Compaction may have removed the batch. Nothing is left to copy, so the check can wait for the next one.
            (self.state.errors, self.state.problem) = (0, None);
            self.state.not_before_ms = self.now_ms + WAIT_MS_MAX;
            self.append(Bytes::new(), SourceOffsets { start: Offset(-1), ..source });
            return;
        }
        if source.end < self.at.log_end {
            // The source lacks only our last record, or its high watermark lags. Its epochs tell which.
            self.state.validation = Validation::ByEpoch;
        }
        let last = self.at.log_end.0 - 1;
        let mut problem = format!("the source sends no batch at our last offset {last}");
        if self.at.is_compacted {
            problem += GAP_ADVICE;
        }
        self.state.back_off(problem, self.now_ms);
    }

    /// Appends the records and advances `at`. Returns `false` on an error.
    fn append(&mut self, records: Bytes, source: SourceOffsets) -> bool {
        let state = &mut *self.state;
        (state.last_fetch_ms, state.source_end) = (self.now_ms, source.end);
        state.truncation_confirmations = 0;
        let fetched = MirrorFetchData {
            records,
            source_start: source.start,
            source_end: source.end,
            is_risk_recorded: state.is_risk_recorded,
        };
        match self.logs.append(self.key, &self.at, fetched) {
            Ok(after) => {
                if after.log_end > self.at.log_end {
                    let [_, newer_end] = state.earlier_ends;
                    state.earlier_ends = [newer_end, self.at.log_end];
                }
                self.at = after;
                true
            }
            Err(error) => {
                state.handle_log_error(error, &self.at, self.now_ms);
                false
            }
        }
    }

    /// Handles a source that lacks some or all of our last leader epoch. The last epoch that both logs share ends at
    /// `end`.
    fn handle_divergence(&mut self, end: EndOffset) {
        let MirrorPosition { log_start, log_end, latest_epoch, .. } = self.at;
        if end >= log_end && log_start.as_end() == log_end {
            // Our log is empty, so its latest epoch may be a local one in which no record was written. Fetch again
            // without the epoch.
            self.state.unsure_epoch_at = Some(log_end);
        } else if end >= log_end {
            self.state.failure = Some(format!(
                "the source lacks the records of leader epoch {latest_epoch}, up to our end at {log_end}"
            ));
        } else if self.logs.is_gap(self.key, end) {
            // The logs differ only in the placeholder batches that fill an offset gap. A placeholder inherits the epoch
            // of the batch before it, and that epoch may have ended earlier at the source. Fetch again without
            // `LastFetchedEpoch`.
            self.state.unsure_epoch_at = Some(log_end);
        } else {
            self.state.failure = Some(local_only_message(end, log_end));
        }
    }

    /// Handles OFFSET_OUT_OF_RANGE, once the source has reported its start and end offsets.
    fn handle_out_of_range(&mut self, source_start: Offset, source_end: EndOffset) {
        if source_start.as_end() > self.at.log_end {
            self.append(Bytes::new(), SourceOffsets { start: source_start, end: source_end });
            return;
        }
        if source_start.as_end() == self.at.log_end
            && self.state.validation == Validation::ByLastBatch
        {
            // The source has deleted all that we have, so nothing is left to compare.
            self.state.validation = Validation::Done;
            return;
        }
        // The source seems to have been truncated. Wait for several such responses before acting, because a new
        // leader's high watermark may lag, and an old leader may not know that it was replaced.
        self.state.truncation_confirmations += 1;
        if self.state.truncation_confirmations < CONFIRMATIONS {
            (self.state.awaits_metadata, self.state.not_before_ms) =
                (true, self.now_ms + WAIT_MS_MAX);
        } else if source_end < self.at.log_end {
            self.state.failure = Some(local_only_message(source_end, self.at.log_end));
        } else if self
            .state
            .leader
            .is_some_and(|it| (0..self.at.latest_epoch.0).contains(&it.epoch.0))
        {
            self.handle_divergence(source_end);
        } else {
            // The offset is in range, so the source rejects our epoch. It may have dropped all its epochs.
            (self.state.validation, self.state.truncation_confirmations) = (Validation::ByEpoch, 0);
            self.state.back_off("the source answers OFFSET_OUT_OF_RANGE".into(), self.now_ms);
        }
    }
}

impl FetchSummary {
    /// Whether the response had room for more than a partition's `bytes`: no other partition got records, and the fetch
    /// was not throttled.
    fn had_room(self, bytes: usize) -> bool {
        bytes == self.bytes && !self.is_throttled
    }
}

/// The source's offsets in a response. `None` after an error or a divergence.
fn offsets_of(data: &PartitionData) -> Option<SourceOffsets> {
    let (start, end) = (Offset(data.log_start_offset), EndOffset(data.high_watermark));
    let is_good = data.error_code == ErrorCode::None.code() && data.diverging_epoch.end_offset < 0;
    is_good.then_some(SourceOffsets { start, end })
}

/// Builds the error message for records that this cluster has but the source lacks. The source may have lost them or,
/// in a reverse mirror, never had them.
fn local_only_message(from: EndOffset, log_end: EndOffset) -> String {
    format!(
        "the source lacks the records that this cluster has from offset {from} to its end at {log_end}"
    )
}

fn key(topic: TopicId, index: i32) -> TopicPartition {
    TopicPartition { topic, partition: PartitionIndex(index) }
}
