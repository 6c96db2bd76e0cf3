//! `headwater topic delete-records`.

use crate::exit::{Failure, Failures};
use crate::options::Format;
use crate::output::{NOT_EXECUTED, Table, conclude};
use crate::remedies::failures_of;
use clap::Args;
use headwater_client::AdminClient;
use headwater_operations::delete_records::{self, Report};
use headwater_operations::groups::TopicPartitions;
use headwater_operations::services::ServiceTopics;
use headwater_operations::trim::{self, TrimError};
use std::io::{self, Write};

/// Empties a topic, or deletes the records before an offset.
#[derive(Debug, Args)]
pub struct DeleteRecords {
    /// The topic's name
    topic: String,

    /// Only these partitions, with commas
    #[arg(long, short, value_name = "NUMBER", value_delimiter = ',')]
    partition: Vec<i32>,

    /// Delete only the records before this offset, which becomes the partition's first; needs --partition
    #[arg(long, value_name = "OFFSET", requires = "partition", allow_negative_numbers = true, value_parser = clap::value_parser!(i64).range(0..))]
    to_offset: Option<i64>,

    /// Also empty a topic in which a service keeps its state
    #[arg(long)]
    force: bool,

    /// Delete the records; without this nothing changes
    #[arg(long)]
    execute: bool,
}

impl DeleteRecords {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        if let Some(kind) = ServiceTopics::default().kind(&self.topic).filter(|_| !self.force) {
            let text = format!("topic {} holds the state of {}", self.topic, kind.service());
            let step = "pass --force to empty it and lose that state";
            let remedy = crate::service_state::with_protection(step, &self.topic, kind);
            return Err(Failure::failed(text).with_remedy(remedy).into());
        }
        let some = (!self.partition.is_empty()).then(|| self.partition.iter().copied().collect());
        let topic = TopicPartitions::new(&self.topic, some);
        let plan = match self.to_offset {
            None => delete_records::plan(admin, &topic).await?,
            Some(offset) => {
                trim::plan(admin, &topic, offset).await.map_err(|error| match error {
                    TrimError::Plan(error) => Failure::from(error),
                    TrimError::BeyondEnd(key, end) => {
                        let text = format!("offset {offset} is beyond the end of {key} at {end}");
                        Failure::failed(text)
                            .with_remedy("leave out --to-offset to delete all records")
                    }
                })?
            }
        };
        let report = if self.execute { plan.execute(admin).await? } else { plan.report().clone() };
        conclude(format, failures_of(&report.errors), &report, |report, out| {
            self.table(report, out)
        })
    }

    fn table(&self, report: &Report, out: &mut dyn Write) -> io::Result<()> {
        if report.partitions.is_empty() {
            return writeln!(out, "There are no records to delete.");
        }
        let mut table = Table::new(["TOPIC", ">PARTITION", ">START", ">NEW-START", "STATUS"]);
        for row in &report.partitions {
            table.row([
                row.topic.clone(),
                row.partition.to_string(),
                row.start.to_string(),
                row.end.to_string(),
                row.status.to_string(),
            ]);
        }
        table.write_outcomes(out)?;
        if self.execute { Ok(()) } else { writeln!(out, "\n{NOT_EXECUTED}") }
    }
}
