//! Handles the source's responses: appends, backs off, requests a higher epoch, or fails a partition.

use super::{
    BACKOFF_MS_FIRST, CONFIRMATIONS, CallKind, CallResponse, Fetcher, Gap, InFlightCall, Logs,
    Partition, QUIET_ERRORS_MAX, WAIT_MS_MAX, WAIT_MS_MIN,
};
use crate::epochs::EPOCH_HEADROOM;
use bytes::Bytes;
use headwater_node::internal::{MirrorError, MirrorFetchData, MirrorPosition};
use headwater_protocol::messages::fetch::{FetchResponse, PartitionData};
use headwater_protocol::messages::list_offsets::ListOffsetsResponse;
use headwater_protocol::messages::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderEpochResponse,
};
use headwater_protocol::wire::Records;
use headwater_types::{
    EndOffset, ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition,
};
use std::collections::BTreeMap;

/// The context for handling one partition of a response.
struct PartitionHandler<'a, L> {
    key: TopicPartition,
    /// The log position that the request was built from.
    at: MirrorPosition,
    state: &'a mut Partition,
    logs: &'a mut L,
    now_ms: u64,
}

/// Properties of a Fetch response as a whole.
#[derive(Clone, Copy)]
struct FetchSummary {
    kind: CallKind,
    call_seq: u64,
    bytes: usize,
    is_throttled: bool,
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

    /// Returns `None` if the response is stale: the partition is no longer fetched, has failed, or has a new leader.
    fn handler_for<'a, L>(
        &'a mut self,
        requested: &InFlightCall,
        key: TopicPartition,
        logs: &'a mut L,
        now_ms: u64,
    ) -> Option<PartitionHandler<'a, L>> {
        let (&(at, leader), state) =
            (requested.partitions.get(&key)?, self.partitions.get_mut(&key)?);
        let is_current = state.leader == Some(leader) && state.failure.is_none();
        is_current.then_some(PartitionHandler { key, at, state, logs, now_ms })
    }

    fn handle_fetch(
        &mut self,
        requested: &InFlightCall,
        response: FetchResponse,
        logs: &mut impl Logs,
        now_ms: u64,
    ) -> usize {
        if response.error_code != ErrorCode::None.code() {
            for key in requested.partitions.keys() {
                if let Some(one) = self.handler_for(requested, *key, logs, now_ms) {
                    one.state.handle_error(response.error_code, now_ms);
                }
            }
            return 0;
        }
        let all = response.responses.iter().flat_map(|topic| &topic.partitions);
        let bytes = all.filter_map(|data| data.records.as_ref()).map(Records::length).sum();
        let is_throttled = response.throttle_time_ms > 0;
        let summary =
            FetchSummary { kind: requested.kind, call_seq: self.call_seq, bytes, is_throttled };
        for topic in response.responses {
            let id = if topic.topic_id.is_zero() {
                self.by_name.get(&*topic.topic)
            } else {
                self.by_source_id.get(&topic.topic_id)
            };
            let Some(&id) = id else { continue };
            for data in topic.partitions {
                if let Some(mut one) =
                    self.handler_for(requested, key(id, data.partition_index), logs, now_ms)
                {
                    one.handle_fetch(data, summary);
                }
            }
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
                    one.state.is_validated = true;
                    let (epoch, end) = (LeaderEpoch(end.leader_epoch), EndOffset(end.end_offset));
                    // If the response's epoch or end offset is undefined (-1), do not treat the logs as diverged.
                    let is_defined = epoch.0 >= 0 && end.0 >= 0;
                    if is_defined && (end < one.at.log_end || epoch < one.at.latest_epoch) {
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
        if data.error_code == ErrorCode::OffsetOutOfRange.code() {
            self.state.is_out_of_range = true;
            return;
        }
        if data.error_code != ErrorCode::None.code() {
            return self.state.handle_error(data.error_code, self.now_ms);
        }
        if data.diverging_epoch.end_offset >= 0 {
            return self.handle_divergence(EndOffset(data.diverging_epoch.end_offset));
        }
        let records = data.records.and_then(Records::into_memory).unwrap_or_default();
        let (bytes, from) = (records.len(), self.at.log_end);
        let (source_start, source_end) =
            (Offset(data.log_start_offset), EndOffset(data.high_watermark));
        let fetched = MirrorFetchData { records, source_start, source_end, fills_gap: false };
        let gap = self.state.gap.take();
        if !self.append(fetched) {
            return;
        }
        // The response had room for this partition's records if no other partition returned any and the fetch was not
        // throttled.
        let had_room = bytes == summary.bytes && !summary.is_throttled;
        if self.at.log_end > from {
            self.state.served_seq = summary.call_seq;
        } else if from < source_end && self.at.is_compacted {
            let is_proof = match summary.kind {
                CallKind::GapCheck => had_room && bytes == 0,
                CallKind::GapCheckOf(_) => had_room,
                _ => false,
            };
            let mut gap =
                gap.unwrap_or(Gap { from, to: source_end, confirmations: 0, is_alone: false });
            gap.to = if gap.confirmations > 0 { gap.to.min(source_end) } else { source_end };
            gap.confirmations = if is_proof { gap.confirmations + 1 } else { 0 };
            gap.is_alone |= summary.kind == CallKind::GapCheck && bytes > 0;
            if gap.confirmations < CONFIRMATIONS {
                self.state.gap = Some(gap);
            } else {
                let (records, source_end) = (Bytes::new(), gap.to);
                if !self.append(MirrorFetchData {
                    records,
                    source_start,
                    source_end,
                    fills_gap: true,
                }) {
                    return;
                }
            }
        } else if from < source_end && had_room {
            let problem =
                format!("the source sends no batch at offset {from}, but ends at {source_end}");
            return self.state.back_off(problem, self.now_ms);
        } else if source_end < from {
            // The source reports an end offset below ours, which happens while a new leader's high watermark lags. Back
            // off, because Kafka answers such fetches at once.
            self.state.not_before_ms = self.now_ms + BACKOFF_MS_FIRST;
        }
        (self.state.errors, self.state.problem) = (0, None);
    }

    /// Appends the records and advances `at`. Returns `false` on an error.
    fn append(&mut self, fetched: MirrorFetchData) -> bool {
        let state = &mut *self.state;
        (state.last_fetch_ms, state.source_end) = (self.now_ms, fetched.source_end);
        state.truncation_confirmations = 0;
        match self.logs.append(self.key, &self.at, fetched) {
            Ok(after) => {
                if after.log_end > self.at.log_end {
                    let [_, newer_end] = state.earlier_ends;
                    state.earlier_ends = [newer_end, self.at.log_end];
                }
                self.at = after;
                return true;
            }
            Err(MirrorError::Stale) => state.not_before_ms = self.now_ms + WAIT_MS_MIN,
            Err(MirrorError::NeedsEpoch(epoch)) => {
                let needed = LeaderEpoch(epoch.0.saturating_add(EPOCH_HEADROOM));
                state.needed_epoch = state.needed_epoch.max(Some(needed));
                state.back_off(format!("our leader epoch is still below {epoch}"), self.now_ms);
            }
            Err(MirrorError::Retry(reason)) => {
                state.back_off(format!("its records cannot be appended: {reason}"), self.now_ms);
            }
            Err(MirrorError::Failed(reason)) => state.failure = Some(reason),
        }
        false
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
            let records = Bytes::new();
            self.append(MirrorFetchData { records, source_start, source_end, fills_gap: false });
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
        } else {
            self.handle_divergence(source_end);
        }
    }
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
