//! Reads the parts of a Produce request that several stages need.

use crate::call::Call;
use crate::error::{RecordsError, ZSTD_FROM};
use crate::partition::Partition;
use headwater_protocol::messages::produce::{PartitionProduceData, ProduceRequest};
use headwater_protocol::records::{BatchHeader, BatchLimits, Codec, ReceivedBatches, ValidBatch};
use headwater_protocol::wire::{Records, RecordsPart};
use std::sync::Arc;

/// First version that names topics by id alone.
pub(super) const BY_ID_FROM: i16 = 13;

/// How many replicas must have the records before the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Acks {
    /// The client expects no response.
    None,
    /// `acks=1`: respond once the leader has appended the records.
    Leader,
    /// All in-sync replicas have the records.
    All,
}

impl Acks {
    pub fn parse(acks: i16) -> Option<Self> {
        match acks {
            0 => Some(Acks::None),
            1 => Some(Acks::Leader),
            -1 => Some(Acks::All),
            _ => None,
        }
    }
}

/// The partitions of a request that this broker holds, with their data.
pub(super) fn hosted_partitions<'a>(
    call: &'a Call<'_>,
    request: &'a ProduceRequest,
) -> impl Iterator<Item = (&'a Arc<Partition>, &'a PartitionProduceData)> {
    let (view, by_id) = (&*call.view, call.api_version >= BY_ID_FROM);
    request.topic_data.iter().flat_map(move |topic| {
        let id = if by_id { Some(topic.topic_id) } else { view.image.topic_id(&topic.name) };
        let all = topic.partition_data.iter();
        all.filter_map(move |data| Some((view.partition(id?, data.index)?, data)))
    })
}

/// The header of a partition's batch, without any validation.
pub(super) fn header_of(data: &PartitionProduceData) -> Option<BatchHeader> {
    match data.records.as_ref()?.parts.first()? {
        RecordsPart::Memory(bytes) => BatchHeader::parse(bytes).ok(),
        RecordsPart::External { .. } => None,
    }
}

/// Parses and validates a partition's records, which must be exactly one batch in the current format (KIP-98).
pub(super) fn one_batch(
    records: Option<Records>,
    api_version: i16,
) -> Result<ValidBatch, RecordsError> {
    let bytes = records.and_then(Records::into_memory).unwrap_or_default();
    let mut batches = ReceivedBatches::parse(bytes, BatchLimits::NONE)?;
    let batch = match (batches.pop(), batches.len()) {
        (Some(only), 0) => only.validate()?,
        (None, _) => return Err(RecordsError::NoBatch),
        (Some(_), others) => return Err(RecordsError::SeveralBatches { count: others + 1 }),
    };
    match batch.codec() {
        Codec::Zstd if api_version < ZSTD_FROM => Err(RecordsError::ZstdTooEarly),
        _ => Ok(batch),
    }
}
