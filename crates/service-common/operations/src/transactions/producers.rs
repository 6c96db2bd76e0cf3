//! The producers that partitions remember.

use crate::layout::Layout;
use crate::{Error, Selection};
use headwater_client::AdminClient;
use headwater_client::admin::{ActiveProducer, PartitionKey};
use serde::Serialize;

/// The producers of some partitions.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// The producers, by partition.
    pub producers: Vec<Row>,
    /// The errors of single items. The rest of the report holds in spite of them.
    #[serde(skip)]
    pub errors: Vec<Error>,
}

/// One producer of one partition.
#[derive(Clone, Debug, Serialize)]
pub struct Row {
    /// The topic's name.
    pub topic: String,
    /// The partition's number.
    pub partition: i32,
    /// The producer's id.
    pub producer_id: i64,
    /// Its epoch.
    pub producer_epoch: i32,
    /// The sequence number of its last record.
    pub last_sequence: i32,
    /// The producer has chosen it.
    pub last_timestamp_ms: i64,
    /// The epoch of the coordinator that wrote its last marker.
    pub coordinator_epoch: Option<i32>,
    /// Of the open transaction.
    pub start_offset: Option<i64>,
}

/// Asks the leaders of some partitions.
///
/// # Errors
/// The cluster does not answer, or a selected partition does not exist.
pub async fn describe(admin: &AdminClient, selection: &Selection) -> Result<Report, Error> {
    let keys = selection.keys(&Layout::read_without_controller(admin).await?)?;
    let mut errors = Vec::new();
    let all = producers_of(admin, keys, &mut errors).await;
    Ok(Report { producers: all.iter().map(|(key, one)| Row::new(key, one)).collect(), errors })
}

impl Row {
    pub(super) fn new(key: &PartitionKey, producer: &ActiveProducer) -> Self {
        Self {
            topic: key.topic.clone(),
            partition: key.partition,
            producer_id: producer.id.0,
            producer_epoch: producer.epoch,
            last_sequence: producer.last_sequence,
            last_timestamp_ms: producer.last_timestamp_ms,
            coordinator_epoch: producer.coordinator_epoch,
            start_offset: producer.transaction_start,
        }
    }
}

/// The producers of partitions. A partition that does not answer is added to `errors`.
pub(super) async fn producers_of(
    admin: &AdminClient,
    partitions: Vec<PartitionKey>,
    errors: &mut Vec<Error>,
) -> Vec<(PartitionKey, ActiveProducer)> {
    let mut all = Vec::new();
    for (key, outcome) in admin.describe_producers(partitions).await {
        match outcome {
            Ok(producers) => all.extend(producers.into_iter().map(|one| (key.clone(), one))),
            Err(error) => errors.push(error.into()),
        }
    }
    all
}
