//! `headwater partition elect`.

use super::selection::Selection;
use crate::exit::Failures;
use crate::options::Format;
use crate::output::{NOT_EXECUTED, Table, alarming, conclude, joined};
use crate::remedies::failures_of;
use clap::Args;
use headwater_client::AdminClient;
use headwater_client::admin::ElectionType;
use headwater_operations::elect::{self, Report};
use std::io::{self, Write};

/// Elects leaders.
#[derive(Debug, Args)]
pub struct Elect {
    #[command(flatten)]
    selection: Selection,

    /// Give partitions without a leader any living replica. Records that it lacks are lost
    #[arg(long)]
    unclean: bool,

    /// Carry the plan out; without this nothing changes
    #[arg(long)]
    execute: bool,
}

impl Elect {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let election = if self.unclean { ElectionType::Unclean } else { ElectionType::Preferred };
        let plan = elect::plan(admin, &self.selection.clone().into(), election).await?;
        let report = if self.execute { plan.execute(admin).await } else { plan.report().clone() };
        conclude(format, failures_of(&report.errors), &report, |report, out| {
            self.table(report, out)
        })
    }

    fn table(&self, report: &Report, out: &mut dyn Write) -> io::Result<()> {
        if report.partitions.is_empty() {
            return writeln!(out, "No partition needs an election.");
        }
        let mut table = Table::new(["TOPIC", ">PARTITION", "FROM", "TO", "STATUS"]);
        for row in &report.partitions {
            let (from, to) = (joined(row.leader), joined(&row.candidates));
            table.row([
                row.topic.clone(),
                row.partition.to_string(),
                from,
                to,
                row.status.to_string(),
            ]);
        }
        table.write_outcomes(out)?;
        if self.execute {
            return Ok(());
        }
        if self.unclean {
            writeln!(
                out,
                "\n{}: acknowledged records that the new leader lacks will be lost.",
                alarming("Warning")
            )?;
        }
        writeln!(out, "\n{NOT_EXECUTED}")
    }
}
