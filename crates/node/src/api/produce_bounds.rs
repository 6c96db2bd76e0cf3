//! The bounds of one Produce request. It may hold very many batches, so bounds for each batch are not
//! enough.

use headwater_log::RecordProblem;
use headwater_protocol::messages::produce::{BatchIndexAndErrorMessage, ProduceRequest};
use headwater_protocol::records::decompressed_bytes;
use headwater_protocol::wire::Str;

/// Once the batches of a request have decompressed to so many bytes, the broker takes no more of them.
/// The log bounds the batch that passes this.
pub(super) const DECOMPRESSED_BYTES_MAX: u64 = 256 << 20;

/// How many single records a response names.
pub(super) const RECORD_ERRORS_MAX: usize = 1000;

/// What a request has used of its bounds.
pub(super) struct ProduceBounds {
    /// What this thread had decompressed when the request began.
    decompressed_before: u64,
    record_errors_left: usize,
}

impl ProduceBounds {
    pub fn new() -> Self {
        Self { decompressed_before: decompressed_bytes(), record_errors_left: RECORD_ERRORS_MAX }
    }

    /// Whether the batches so far have used all that one request may decompress.
    pub fn is_spent(&self) -> bool {
        decompressed_bytes().wrapping_sub(self.decompressed_before) >= DECOMPRESSED_BYTES_MAX
    }

    /// Names the records that were refused, as long as the response has room for them.
    pub fn record_errors(&mut self, problems: &[RecordProblem]) -> Vec<BatchIndexAndErrorMessage> {
        let named =
            problems.iter().take(self.record_errors_left).map(|record| BatchIndexAndErrorMessage {
                batch_index: record.index,
                batch_index_error_message: Some(Str::from(record.message.as_str())),
                ..BatchIndexAndErrorMessage::default()
            });
        let named: Vec<_> = named.collect();
        self.record_errors_left -= named.len();
        named
    }
}

/// Whether a request names a partition more than once. Apache Kafka appends the last of its batches and
/// loses the others without an error.
pub(super) fn repeats_a_partition(request: &ProduceRequest) -> bool {
    let named: usize = request.topic_data.iter().map(|topic| topic.partition_data.len()).sum();
    if named < 2 {
        return false;
    }
    let mut partitions: Vec<_> = request
        .topic_data
        .iter()
        .flat_map(|topic| {
            let partitions = topic.partition_data.iter();
            partitions.map(|partition| (&*topic.name, topic.topic_id, partition.index))
        })
        .collect();
    partitions.sort_unstable();
    partitions.dedup();
    partitions.len() < named
}
