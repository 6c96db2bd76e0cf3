//! Carries out a leader's answer for one partition.

use super::Held;
use crate::outbox::Outbox;
use crate::partition::PartitionError;
use crate::replica_fetch;
use headwater_protocol::messages::fetch::PartitionData;
use headwater_protocol::records::{BatchError, ReceivedBatches, ValidBatch};
use headwater_protocol::wire::Records;
use headwater_replication::{EpochEnd, FetchAnswer, FollowerFetch};
use headwater_types::{EndOffset, ErrorCode, LeaderEpoch, Now, Offset};

/// Why a partition has not got on.
#[derive(Debug, thiserror::Error)]
pub(super) enum FetchError {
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
    Partition(#[from] PartitionError),
}

/// The leader's answer for one partition, with the position that it answers.
pub(super) struct Mention {
    pub partition: Held,
    pub fetch: FollowerFetch,
    pub data: PartitionData,
}

impl Mention {
    /// Appends to the log or cuts it. May block on the disk.
    pub fn carry_out(self, now: Now, out: &mut Outbox) -> Result<(), FetchError> {
        let removed = replica_fetch::removed_markers(&self.data);
        let (answer, batches) = read(self.data)?;
        Ok(self.partition.take_fetched(&self.fetch, answer, batches, removed, now, out)?)
    }
}

fn read(data: PartitionData) -> Result<(FetchAnswer, Vec<ValidBatch>), FetchError> {
    let log_start = Offset(data.log_start_offset);
    match ErrorCode::from_code(data.error_code).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => {}
        ErrorCode::OffsetOutOfRange if log_start.0 >= 0 => {
            return Ok((FetchAnswer::StartsLater { log_start }, Vec::new()));
        }
        error => return Err(FetchError::Refused(error)),
    }
    if data.diverging_epoch.epoch >= 0 || data.diverging_epoch.end_offset >= 0 {
        let diverged = EpochEnd {
            epoch: LeaderEpoch(data.diverging_epoch.epoch),
            end: EndOffset(data.diverging_epoch.end_offset),
        };
        return Ok((FetchAnswer::Diverged(diverged), Vec::new()));
    }
    let high_watermark = EndOffset(data.high_watermark);
    let batches = sound_batches(data.records.unwrap_or_default())?;
    Ok((FetchAnswer::Records { high_watermark, log_start }, batches))
}

/// The batches in front of the first damaged one. The next fetch asks for that one again.
fn sound_batches(records: Records) -> Result<Vec<ValidBatch>, FetchError> {
    let Some(bytes) = records.into_memory().filter(|bytes| !bytes.is_empty()) else {
        return Ok(Vec::new());
    };
    let received = ReceivedBatches::parse_fetched(bytes).batches;
    let mut batches = received.into_iter().map(|batch| batch.validate());
    let first = match batches.next().ok_or(FetchError::Incomplete)? {
        Err(BatchError::Magic { found: 0 | 1, .. }) => return Err(FetchError::OldFormat),
        first => first?,
    };
    Ok([first].into_iter().chain(batches.map_while(Result::ok)).collect())
}
