//! The resource limits of a whole Produce request. It may hold very many batches, so per-batch limits are not enough.

use headwater_log::RecordProblem;
use headwater_protocol::messages::produce::{BatchIndexAndErrorMessage, ProduceRequest};
use headwater_protocol::records::decompressed_bytes;
use headwater_protocol::wire::Str;

/// Once a request's batches have decompressed to this many bytes, its remaining batches are rejected. The batch that
/// crosses this limit is bounded by the log's own limit.
pub(super) const DECOMPRESSED_BYTES_MAX: u64 = 256 << 20;

/// The maximum number of per-record errors in a response.
pub(super) const RECORD_ERRORS_MAX: usize = 1000;

/// Tracks a Produce request's resource usage against its limits, within one stage. Do not keep it while the request is
/// parked: the counter of decompressed bytes is per thread, so other requests would add to it.
pub(super) struct ProduceBounds {
    /// This thread's count of decompressed bytes when the stage began.
    decompressed_before: u64,
    record_errors_left: usize,
}

impl ProduceBounds {
    pub fn start() -> Self {
        Self { decompressed_before: decompressed_bytes(), record_errors_left: RECORD_ERRORS_MAX }
    }

    /// Whether the request has reached its limit of decompressed bytes.
    pub fn is_spent(&self) -> bool {
        decompressed_bytes().wrapping_sub(self.decompressed_before) >= DECOMPRESSED_BYTES_MAX
    }

    /// The errors of the rejected records, as many as the response still has room for.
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

/// Whether a request names a partition more than once. Headwater rejects such a request, whereas Apache Kafka appends
/// the partition's last batch and silently drops the others.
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
