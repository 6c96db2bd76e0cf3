//! `headwater group delete-offsets`.

use crate::exit::{Failure, Failures};
use crate::options::Format;
use crate::output::{JsonError, Table, conclude, noted};
use crate::service_state::guard_groups;
use clap::Args;
use headwater_client::AdminClient;
use headwater_operations::groups::{StoredOffsets, TopicPartitions};
use serde::Serialize;

/// Deletes offsets.
#[derive(Debug, Args)]
pub struct DeleteOffsets {
    /// The group
    group: String,

    /// A topic, or some of its partitions as orders:0,2; may be given several times
    #[arg(long = "topic", required = true, value_name = "TOPIC[:PARTITION,...]")]
    topics: Vec<TopicPartitions>,

    /// Do not ask, even if a service keeps its state in the group
    #[arg(long)]
    force: bool,
}

#[derive(Debug, Serialize)]
struct Report {
    group: String,
    partitions: Vec<Row>,
}

#[derive(Debug, Serialize)]
struct Row {
    topic: String,
    partition: i32,
    deleted: bool,
    error: Option<JsonError>,
}

impl DeleteOffsets {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        if !self.force {
            guard_groups(admin, std::slice::from_ref(&self.group), "Delete the offsets?").await?;
        }
        let stored = StoredOffsets::read(admin, &self.group).await?;
        let mut failures = Vec::new();
        for topic in &self.topics {
            if !stored.partitions.keys().any(|key| topic.contains(key)) {
                let text = format!("group {} has no offsets in topic {}", self.group, topic.topic);
                failures.push(Failure::failed(text));
            }
        }
        let outcomes =
            stored.delete(admin, |key| self.topics.iter().any(|topic| topic.contains(key))).await?;
        let mut report = Report { group: self.group, partitions: Vec::new() };
        for (key, outcome) in outcomes {
            let error = outcome.err().map(|error| noted(&mut failures, error));
            let (topic, partition) = (key.topic, key.partition);
            report.partitions.push(Row { topic, partition, deleted: error.is_none(), error });
        }
        conclude(format, failures, &report, |report, out| {
            let mut table = Table::new(["TOPIC", ">PARTITION", "STATUS"]);
            for row in &report.partitions {
                let status = if row.deleted { "deleted" } else { "failed" };
                table.row([row.topic.clone(), row.partition.to_string(), status.to_owned()]);
            }
            table.write_outcomes(out)
        })
    }
}
