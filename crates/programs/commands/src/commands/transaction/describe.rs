//! `headwater transaction describe`.

use crate::exit::Failures;
use crate::options::Format;
use crate::output::{Table, conclude, joined};
use crate::remedies::failures_of;
use crate::time::age;
use clap::Args;
use headwater_client::AdminClient;
use headwater_operations::transactions::{self, OPEN};

/// Describes transactional ids.
#[derive(Debug, Args)]
pub struct Describe {
    /// The transactional ids [default: those with a transaction that is not complete]
    #[arg(value_name = "ID")]
    ids: Vec<String>,
}

impl Describe {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let report = transactions::describe(admin, &self.ids).await?;
        conclude(format, failures_of(&report.errors), &report, |report, out| {
            let mut table = Table::new([
                "ID",
                "STATE",
                ">PRODUCER",
                ">EPOCH",
                ">COORDINATOR",
                ">TIMEOUT",
                ">AGE",
                "PARTITIONS",
            ]);
            for row in &report.transactions {
                table.row([
                    row.transactional_id.clone(),
                    row.state.clone(),
                    row.producer_id.to_string(),
                    row.producer_epoch.to_string(),
                    row.coordinator.to_string(),
                    format!("{}s", f64::from(row.timeout_ms) / 1e3),
                    row.started_ms
                        .filter(|_| OPEN.contains(&&*row.state))
                        .map(age)
                        .unwrap_or_default(),
                    joined(&row.partitions),
                ]);
            }
            table.write(out)
        })
    }
}
