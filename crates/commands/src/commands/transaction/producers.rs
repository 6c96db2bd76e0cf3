//! `headwater transaction producers`.

use crate::commands::partition::Selection;
use crate::exit::{Failure, Failures};
use crate::layout::Layout;
use crate::options::Format;
use crate::output::{Table, conclude, joined};
use crate::time::age;
use clap::Args;
use headwater_client::AdminClient;
use headwater_client::core::admin::{ActiveProducer, PartitionKey};
use serde::Serialize;

/// Shows producers.
#[derive(Debug, Args)]
pub struct Producers {
    #[command(flatten)]
    selection: Selection,

    /// Only producers with an open transaction
    #[arg(long)]
    open: bool,
}

#[derive(Debug, Serialize)]
struct Report {
    producers: Vec<Row>,
}

/// One producer of one partition.
#[derive(Debug, Serialize)]
pub(super) struct Row {
    pub topic: String,
    pub partition: i32,
    pub producer_id: i64,
    producer_epoch: i32,
    last_sequence: i32,
    /// The producer has chosen it.
    pub last_timestamp_ms: i64,
    coordinator_epoch: Option<i32>,
    /// Of the open transaction.
    pub start_offset: Option<i64>,
}

impl Row {
    pub fn new(key: &PartitionKey, producer: &ActiveProducer) -> Self {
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

/// The producers of partitions. A partition that does not answer is added to `failures`.
pub(super) async fn producers_of(
    admin: &AdminClient,
    partitions: impl IntoIterator<Item = PartitionKey>,
    failures: &mut Vec<Failure>,
) -> Vec<(PartitionKey, ActiveProducer)> {
    let mut all = Vec::new();
    for (key, outcome) in admin.describe_producers(partitions).await {
        match outcome {
            Ok(producers) => all.extend(producers.into_iter().map(|one| (key.clone(), one))),
            Err(error) => failures.push(error.into()),
        }
    }
    all
}

impl Producers {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let keys = self.selection.keys(&Layout::read_without_controller(admin).await?)?;
        let mut failures = Vec::new();
        let all = producers_of(admin, keys, &mut failures).await;
        let shown = all.iter().filter(|(_, one)| !self.open || one.transaction_start.is_some());
        let producers = shown.map(|(key, one)| Row::new(key, one)).collect();
        conclude(format, failures, &Report { producers }, |report, out| {
            let mut table = Table::new([
                "TOPIC",
                ">PARTITION",
                ">PRODUCER",
                ">EPOCH",
                ">SEQUENCE",
                ">SILENT",
                ">OPEN-FROM",
            ]);
            for row in &report.producers {
                table.row([
                    row.topic.clone(),
                    row.partition.to_string(),
                    row.producer_id.to_string(),
                    row.producer_epoch.to_string(),
                    row.last_sequence.to_string(),
                    age(row.last_timestamp_ms),
                    joined(row.start_offset),
                ]);
            }
            table.write(out)
        })
    }
}
