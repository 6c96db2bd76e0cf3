//! Builds a Fetch response from the results of its partitions.

use super::read_partition::PartitionResult;
use super::read_pass::ReadPass;
use super::{ConsumerFetch, session_id};
use crate::api::leader_hints::{LeaderHints, node_endpoints};
use crate::call::Call;
use crate::clients::fetch_session::{FetchKey, ReportedOffsets, SessionPlan};
use crate::partition::{Isolation, PartitionRead};
use headwater_log::ReadSlice;
use headwater_protocol::messages::fetch::{
    AbortedTransaction, EpochEndOffset, FetchResponse, FetchableTopicResponse, LeaderIdAndEpoch,
    NodeEndpoint, PartitionData,
};
use headwater_protocol::wire::{Records, RecordsPart};
use headwater_types::{EndOffset, ErrorCode, Offset};

/// First version whose clients know KAFKA_STORAGE_ERROR. Older ones get another error that they retry.
const KNOWS_STORAGE_ERROR_FROM: i16 = 6;
/// First version whose errors name the current leader (KIP-951).
const LEADER_HINT_FROM: i16 = 16;

/// Why a partition cannot be read.
#[derive(Clone, Copy, Debug)]
pub(super) struct FetchRefusal {
    pub error: ErrorCode,
    /// The log start offset, for a follower that must resume fetching from there.
    pub log_start: Option<Offset>,
}

impl From<ErrorCode> for FetchRefusal {
    fn from(error: ErrorCode) -> Self {
        Self { error, log_start: None }
    }
}

impl ConsumerFetch {
    /// Builds the response, and charges its bytes to the consumer's quota.
    pub(super) fn respond(&self, call: &mut Call<'_>, pass: ReadPass) -> FetchResponse {
        call.charge_fetch(pass.bytes);
        let mut topics: Vec<FetchableTopicResponse> = Vec::new();
        let mut hints = LeaderHints::default();
        for (requested, PartitionResult { partition, result, preferred_replica, .. }) in
            self.requested().iter().zip(pass.results)
        {
            let key = &requested.key;
            if let Some(partition) = partition {
                let bytes = result.as_ref().map_or(0, |read| read.records.bytes);
                partition.count_answered(bytes, result.is_err());
            }
            let mut data = partition_data(call, result, self.limits.isolation);
            data.preferred_read_replica = preferred_replica.map_or(-1, |replica| replica.0);
            if call.api_version >= LEADER_HINT_FROM && needs_leader_hint(data.error_code) {
                let topic = call.view.image.topic(key.topic_id);
                let (leader_id, leader_epoch) =
                    hints.leader_of(topic.map(|topic| &**topic), key.partition);
                data.current_leader =
                    LeaderIdAndEpoch { leader_id, leader_epoch, ..LeaderIdAndEpoch::default() };
            }
            if self.belongs_in_response(call, key, &data) {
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

    /// Returns whether the response must include this partition, and records its offsets in the fetch session. An
    /// incremental response omits unchanged partitions (KIP-227).
    fn belongs_in_response(&self, call: &Call<'_>, key: &FetchKey, data: &PartitionData) -> bool {
        let (id, always) = match self.plan {
            SessionPlan::Full { .. } => return true,
            SessionPlan::Created { id, .. } => (id, true),
            SessionPlan::Incremental { id, .. } => (id, false),
        };
        let reported = ReportedOffsets {
            high_watermark: EndOffset(data.high_watermark),
            log_start: Offset(data.log_start_offset),
        };
        let has_records = data.records.as_ref().is_some_and(|records| records.length() > 0);
        let must = data.error_code != ErrorCode::None.code()
            || data.diverging_epoch.epoch >= 0
            || data.preferred_read_replica >= 0;
        call.node.clients.fetch_sessions.update_partition(id, key, reported, has_records, must)
            || always
    }
}

/// Adds a partition to a response.
pub(super) fn push(
    topics: &mut Vec<FetchableTopicResponse>,
    key: &FetchKey,
    mut data: PartitionData,
) {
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

/// Whether the error means that the client's leader information is stale, so the response should name the current
/// leader.
fn needs_leader_hint(error_code: i16) -> bool {
    [ErrorCode::NotLeaderOrFollower, ErrorCode::FencedLeaderEpoch]
        .iter()
        .any(|error| error.code() == error_code)
}

pub(super) fn partition_data(
    call: &mut Call<'_>,
    result: Result<PartitionRead, FetchRefusal>,
    isolation: Isolation,
) -> PartitionData {
    let read = match result {
        Ok(read) => read,
        Err(FetchRefusal { error, log_start }) => {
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
