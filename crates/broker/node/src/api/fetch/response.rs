//! Builds a Fetch response from the results of its partitions.

use super::read_partition::PartitionResult;
use crate::api::leader_hints::{LeaderHints, node_endpoints};
use crate::call::Call;
use crate::clients::fetch_session::FetchKey;
use crate::partition::{Isolation, PartitionRead};
use headwater_log::ReadSlice;
use headwater_protocol::messages::fetch::{
    AbortedTransaction, EpochEndOffset, FetchResponse, FetchableTopicResponse, LeaderIdAndEpoch,
    NodeEndpoint, PartitionData,
};
use headwater_protocol::wire::{Records, RecordsPart, SEGMENT_BYTES_MIN};
use headwater_types::{ErrorCode, Offset};

/// First version whose clients know KAFKA_STORAGE_ERROR. Older ones get another error that they retry.
const KNOWS_STORAGE_ERROR_FROM: i16 = 6;
/// First version whose errors name the current leader (KIP-951).
const LEADER_HINT_FROM: i16 = 16;
/// About the encoded size of a partition without its records.
const PARTITION_HEADER_BYTES: usize = 48;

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

/// A consumer's response that is being built.
pub(super) struct ResponseBuilder {
    isolation: Isolation,
    topics: Vec<FetchableTopicResponse>,
    hints: LeaderHints,
    bytes: usize,
}

impl ResponseBuilder {
    pub fn new(isolation: Isolation) -> Self {
        Self { isolation, topics: Vec::new(), hints: LeaderHints::default(), bytes: 0 }
    }

    #[inline(always)] // Saves a copy of the large result.
    pub fn add(&mut self, call: &mut Call<'_>, key: &FetchKey, one: PartitionResult) {
        self.bytes += one.bytes();
        if let Some(partition) = &one.partition {
            partition.count_answered(one.bytes(), one.result.is_err());
        }
        let mut data = partition_data(call, one.result, self.isolation);
        data.preferred_read_replica = one.status.preferred_replica.map_or(-1, |replica| replica.0);
        if call.api_version >= LEADER_HINT_FROM && needs_leader_hint(data.error_code) {
            let topic = call.view.image.topic(key.topic_id);
            let (leader_id, leader_epoch) =
                self.hints.leader_of(topic.map(|topic| &**topic), key.partition);
            data.current_leader =
                LeaderIdAndEpoch { leader_id, leader_epoch, ..LeaderIdAndEpoch::default() };
        }
        push(&mut self.topics, key, data);
    }

    /// Returns the response, and charges its bytes to the consumer's quota.
    #[inline]
    pub fn finish(self, call: &mut Call<'_>, session_id: i32) -> FetchResponse {
        let Self { topics, hints, bytes, .. } = self;
        call.charge_fetch(bytes);
        FetchResponse {
            session_id,
            responses: topics,
            node_endpoints: node_endpoints!(NodeEndpoint, hints, call),
            ..FetchResponse::default()
        }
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
    call.response_bytes += PARTITION_HEADER_BYTES;
    let parts = read.records.slices.into_iter().map(|slice| match slice {
        ReadSlice::Memory(bytes) => {
            call.response_bytes += if bytes.len() < SEGMENT_BYTES_MIN { bytes.len() } else { 0 };
            RecordsPart::Memory(bytes)
        }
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
