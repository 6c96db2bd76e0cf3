//! `headwater transaction delete`.

use crate::exit::Failures;
use crate::options::Format;
use crate::output::{NOT_EXECUTED, Table, conclude};
use crate::remedies::failures_of;
use crate::time::{parse_span_ms, span};
use clap::builder::NonEmptyStringValueParser;
use clap::{ArgGroup, Args};
use headwater_client::AdminClient;
use headwater_operations::Status;
use headwater_operations::transactions::delete::{self, Report, Selection};
use std::io::{self, Write};

/// A running producer is idle between two transactions, so the default leaves it alone.
const IDLE_DEFAULT_MS: u64 = 3_600_000;

/// Deletes idle transactional ids.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("selection").required(true)))]
pub struct Delete {
    /// The transactional ids
    #[arg(value_name = "ID", group = "selection")]
    ids: Vec<String>,

    /// All ids that begin with this text
    #[arg(long, value_name = "TEXT", group = "selection", value_parser = NonEmptyStringValueParser::new())]
    prefix: Option<String>,

    /// All ids
    #[arg(long, group = "selection")]
    all: bool,

    /// Only ids that have been unused for this long, by default 1h
    #[arg(long, value_name = "TIME", value_parser = parse_span_ms)]
    idle: Option<u64>,

    /// Delete the ids; without this nothing changes
    #[arg(long)]
    execute: bool,
}

impl Delete {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let selection = match self.prefix {
            Some(prefix) => Selection::Prefix(prefix),
            None if self.all => Selection::Prefix(String::new()),
            None => Selection::Named(self.ids.into_iter().collect()),
        };
        let idle_ms = i64::try_from(self.idle.unwrap_or(IDLE_DEFAULT_MS)).unwrap_or(i64::MAX);
        let plan = delete::plan(admin, selection, idle_ms).await?;
        let report = if self.execute { plan.execute(admin).await } else { plan.report().clone() };
        conclude(format, failures_of(&report.errors), &report, table)
    }
}

fn table(report: &Report, out: &mut dyn Write) -> io::Result<()> {
    if report.transactions.is_empty() && report.errors.is_empty() {
        return writeln!(out, "No transactional id matches.");
    }
    let mut table = Table::new(["ID", "STATE", ">IDLE", "STATUS"]);
    for row in &report.transactions {
        table.row([
            row.transactional_id.clone(),
            row.state.clone(),
            span(row.idle_ms.unsigned_abs() / 1_000),
            row.status.to_string(),
        ]);
    }
    table.write_outcomes(out)?;
    if report.transactions.iter().any(|row| row.status == Status::Planned) {
        writeln!(out, "\n{NOT_EXECUTED}")?;
    }
    Ok(())
}
