//! One Produce request: batches of several partitions that one broker leads.
//!
//! The core creates the request. The shell encodes and compresses ("seals") its batches outside any lock, sends it, and
//! returns it to the core with the outcome.

use super::batch::{BatchKey, Content};
use super::config::Acks;
use super::producer::TransactionProtocol;
use super::topics::PartitionSlot;
use headwater_protocol::messages::produce::{
    PartitionProduceData, ProduceRequest, TopicProduceData,
};
use headwater_protocol::records::{BatchHeader, ProducerStamp};
use headwater_protocol::wire::{Records, Str};
use headwater_types::{BrokerId, TopicId};

/// The last Produce version that identifies topics by name. Later versions use topic ids.
const LAST_VERSION_WITH_NAMES: i16 = 12;

/// The last Produce version of transaction protocol V1. From the next version on, the broker adds the partitions to the
/// transaction implicitly.
const LAST_VERSION_OF_TRANSACTION_V1: i16 = 11;

/// Batches for one broker. Always return it through [`Producer::handle_response`](super::Producer::handle_response), even after a
/// failure.
#[derive(Debug)]
pub struct Dispatch {
    pub(super) broker: BrokerId,
    pub(super) acks: Acks,
    pub(super) timeout_ms: u64,
    /// When the delivery timeout of its oldest batch ends.
    #[cfg_attr(not(feature = "net"), allow(dead_code, reason = "only the shell needs it"))]
    pub(crate) expires_ms: u64,
    /// The batches to send, sorted by topic so that the request lists each topic once.
    pub(super) batches: Vec<OutgoingBatch>,
    pub(super) sealed: Sealed,
    /// The transactional id and the transaction protocol, if the batches belong to a transaction.
    pub(super) transaction: Option<(Str, TransactionProtocol)>,
}

/// Statistics of a Produce request, collected when its batches are encoded (sealed).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sealed {
    /// The number of batches.
    pub batches: u64,
    /// The number of records.
    pub records: u64,
    /// The number of records that are being retried.
    pub records_again: u64,
    /// Bytes of the batches, compressed.
    pub bytes: u64,
    /// The sum of the batches' queue times, each measured from the batch's first record.
    pub waited_ms: u64,
    /// The longest queue time of any batch.
    pub waited_ms_max: u64,
}

/// One partition's batch within a Produce request.
#[derive(Debug)]
pub(super) struct OutgoingBatch {
    pub slot: PartitionSlot,
    pub key: BatchKey,
    pub topic: Str,
    pub topic_id: TopicId,
    pub partition: i32,
    /// The time since the batch's first record was added, in ms.
    pub waited_ms: u64,
    /// Whether an earlier attempt may have been written.
    #[cfg_attr(
        not(feature = "net"),
        allow(dead_code, reason = "only the shell's warning needs it")
    )]
    pub is_in_doubt: bool,
    pub stamp: Option<ProducerStamp>,
    pub content: Content,
}

impl Dispatch {
    /// The destination broker.
    pub fn broker(&self) -> BrokerId {
        self.broker
    }

    /// Whether the broker sends a response, which it does unless acks=0.
    pub fn is_answered(&self) -> bool {
        self.acks != Acks::None
    }

    /// Compresses the batches, writes their sequence numbers and computes their checksums. This is the only expensive
    /// step in the producer.
    pub fn seal(&mut self) {
        let mut all = Sealed::default();
        for batch in &mut self.batches {
            let content = std::mem::replace(&mut batch.content, Content::InFlight);
            let again = matches!(content, Content::Sealed(_));
            let sealed = match content {
                Content::Records(mut builder) => {
                    builder.set_producer(batch.stamp);
                    builder.finish()
                }
                Content::Sealed(sealed) => match batch.stamp {
                    Some(stamp) if stamp_of(sealed.header()) != stamp => {
                        sealed.with_producer(stamp)
                    }
                    Some(_) | None => Ok(sealed),
                },
                Content::Broken(error) => Err(error),
                Content::InFlight => continue,
            };
            batch.content = match sealed {
                Ok(sealed) => {
                    let records = u64::try_from(sealed.header().records_count).unwrap_or(0);
                    all.batches += 1;
                    all.records += records;
                    all.records_again += if again { records } else { 0 };
                    all.bytes += sealed.size_bytes() as u64;
                    all.waited_ms += batch.waited_ms;
                    all.waited_ms_max = all.waited_ms_max.max(batch.waited_ms);
                    Content::Sealed(sealed)
                }
                Err(error) => Content::Broken(error),
            };
        }
        self.sealed = all;
    }

    /// Statistics of the batches that have been sealed.
    pub fn sealed(&self) -> Sealed {
        self.sealed
    }

    /// Whether the retried batches may be duplicated or reordered.
    #[cfg(feature = "net")]
    pub(crate) fn is_retry_risky(&self, config: &super::ProducerConfig) -> bool {
        !config.idempotence
            && (config.in_flight_max > 1 || self.batches.iter().any(|batch| batch.is_in_doubt))
    }

    /// The highest Produce version that this request can use. Transaction protocol V1 limits the version, and so does a
    /// topic without an id, which must be sent by name.
    pub fn version_max(&self) -> i16 {
        if matches!(self.transaction, Some((_, TransactionProtocol::First))) {
            return LAST_VERSION_OF_TRANSACTION_V1;
        }
        let named = self.batches.iter().any(|batch| batch.topic_id.is_zero());
        if named { LAST_VERSION_WITH_NAMES } else { i16::MAX }
    }

    /// The request. Record bytes are shared, not copied. Call [`Dispatch::seal`] first.
    pub fn request(&self, version: i16) -> ProduceRequest {
        let mut topics: Vec<TopicProduceData> = Vec::new();
        let mut current = None;
        for batch in &self.batches {
            let Content::Sealed(sealed) = &batch.content else { continue };
            if current != Some(batch.slot.topic) {
                current = Some(batch.slot.topic);
                let named = version <= LAST_VERSION_WITH_NAMES;
                topics.push(TopicProduceData {
                    name: if named { batch.topic.clone() } else { Str::new() },
                    topic_id: if named { TopicId::ZERO } else { batch.topic_id },
                    ..Default::default()
                });
            }
            let data = PartitionProduceData {
                index: batch.partition,
                records: Some(Records::in_memory(sealed.bytes().clone())),
                ..Default::default()
            };
            if let Some(topic) = topics.last_mut() {
                topic.partition_data.push(data);
            }
        }
        ProduceRequest {
            transactional_id: self.transaction.as_ref().map(|(id, _)| id.clone()),
            acks: self.acks.code(),
            timeout_ms: i32::try_from(self.timeout_ms).unwrap_or(i32::MAX),
            topic_data: topics,
            ..Default::default()
        }
    }
}

fn stamp_of(header: &BatchHeader) -> ProducerStamp {
    ProducerStamp {
        id: header.producer_id,
        epoch: header.producer_epoch,
        base_sequence: header.base_sequence,
    }
}
