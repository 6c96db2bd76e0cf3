//! `headwater transaction producers`.

use crate::commands::partition::selection::Selection;
use crate::exit::Failures;
use crate::options::Format;
use crate::output::{Table, conclude, joined};
use crate::remedies::failures_of;
use crate::time::age;
use clap::Args;
use headwater_client::AdminClient;
use headwater_operations::transactions::producers;

/// Shows producers.
#[derive(Debug, Args)]
pub struct Producers {
    #[command(flatten)]
    selection: Selection,

    /// Only producers with an open transaction
    #[arg(long)]
    open: bool,
}

impl Producers {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let mut report = producers::describe(admin, &self.selection.into()).await?;
        report.producers.retain(|row| !self.open || row.start_offset.is_some());
        conclude(format, failures_of(&report.errors), &report, |report, out| {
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
