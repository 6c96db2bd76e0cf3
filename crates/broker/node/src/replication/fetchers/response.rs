//! Applies a leader's fetch response.

use super::PartitionRef;
use crate::outbox::Outbox;
use crate::partition::{FetchedData, FollowError, PendingTruncation, truncate_all};
use crate::replica_fetch;
use headwater_protocol::messages::fetch::PartitionData;
use headwater_protocol::records::{BatchError, ReceivedBatches, ValidBatch};
use headwater_protocol::wire::Records;
use headwater_replication::{EpochEnd, FollowerFetch, LeaderResponse};
use headwater_types::{EndOffset, ErrorCode, LeaderEpoch, Now, Offset};

/// Why a partition made no progress.
#[derive(Debug, thiserror::Error)]
enum FetchError {
    #[error("the leader answers {}", .0.name())]
    Refused(ErrorCode),
    #[error("the leader's next batch cannot be copied: {0}")]
    Batch(#[from] BatchError),
    #[error(
        "the leader's log has messages from before Kafka 0.11, which cannot be replicated: let retention \
         remove them, delete them, or have the topic compacted"
    )]
    OldFormat,
    #[error("the leader's answer ends within its first batch")]
    Incomplete,
    #[error(transparent)]
    Follow(#[from] FollowError),
}

/// The leader's response for one partition, with the fetch position that it refers to.
pub(super) struct PartitionResponse {
    pub partition: PartitionRef,
    pub fetch: FollowerFetch,
    pub data: PartitionData,
}

/// The result of one partition's response.
pub(super) struct Outcome {
    pub partition: PartitionRef,
    /// The size of the response's records.
    pub bytes: usize,
    pub problem: Option<String>,
}

/// Appends to the logs or truncates them, and returns the outcome for each. May block on the disk.
pub(super) fn apply_responses(
    partition_responses: Vec<PartitionResponse>,
    now: Now,
    out: &mut Outbox,
) -> Vec<Outcome> {
    let (mut outcomes, mut truncations) =
        (Vec::with_capacity(partition_responses.len()), Vec::new());
    for response in partition_responses {
        let partition = PartitionRef::clone(&response.partition);
        let bytes = response.data.records.as_ref().map_or(0, Records::length);
        match response.apply(now, out) {
            Ok(Some(truncation)) => truncations.push(truncation),
            applied => {
                let problem = applied.err().map(|error| error.to_string());
                outcomes.push(Outcome { partition, bytes, problem });
            }
        }
    }
    if !truncations.is_empty() {
        let problem = truncate_all(&mut truncations, now).err().map(|error| error.to_string());
        for PendingTruncation { partition, .. } in truncations {
            outcomes.push(Outcome { partition, bytes: 0, problem: problem.clone() });
        }
    }
    outcomes
}

impl PartitionResponse {
    fn apply(self, now: Now, out: &mut Outbox) -> Result<Option<PendingTruncation>, FetchError> {
        let removed = replica_fetch::removed_markers(&self.data);
        let wants_sync = replica_fetch::wants_sync(&self.data);
        let arrived_ms = replica_fetch::arrived_ms(&self.data, now);
        let (response, batches) = read(self.data)?;
        let fetched = FetchedData { response, batches, removed, wants_sync, arrived_ms };
        Ok(self.partition.apply_fetched(&self.fetch, fetched, now, out)?)
    }
}

fn read(data: PartitionData) -> Result<(LeaderResponse, Vec<ValidBatch>), FetchError> {
    let log_start = Offset(data.log_start_offset);
    match ErrorCode::from_code(data.error_code).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => {}
        ErrorCode::OffsetOutOfRange if log_start.0 >= 0 => {
            return Ok((LeaderResponse::StartsLater { log_start }, Vec::new()));
        }
        error => return Err(FetchError::Refused(error)),
    }
    if data.diverging_epoch.epoch >= 0 || data.diverging_epoch.end_offset >= 0 {
        let diverged = EpochEnd {
            epoch: LeaderEpoch(data.diverging_epoch.epoch),
            end: EndOffset(data.diverging_epoch.end_offset),
        };
        return Ok((LeaderResponse::Diverged(diverged), Vec::new()));
    }
    let high_watermark = EndOffset(data.high_watermark);
    let batches = intact_batches(data.records.unwrap_or_default())?;
    Ok((LeaderResponse::Records { high_watermark, log_start }, batches))
}

/// Returns the fetched batches that precede the first corrupt batch. The next fetch requests the corrupt batch again.
fn intact_batches(records: Records) -> Result<Vec<ValidBatch>, FetchError> {
    let Some(bytes) = records.into_memory().filter(|bytes| !bytes.is_empty()) else {
        return Ok(Vec::new());
    };
    let received = ReceivedBatches::parse_fetched(bytes).batches;
    let mut batches = received.into_iter().map(|batch| batch.validate());
    let first = match batches.next().ok_or(FetchError::Incomplete)? {
        Err(BatchError::Magic { found: 0 | 1, .. }) => return Err(FetchError::OldFormat),
        first => first?,
    };
    let mut intact = Vec::with_capacity(1 + batches.len());
    intact.push(first);
    intact.extend(batches.map_while(Result::ok));
    Ok(intact)
}
