//! `headwater transaction hanging` and `abort`.

use crate::commands::partition::selection::Selection;
use crate::exit::{FAILED, Failures};
use crate::options::Format;
use crate::output::{NOT_EXECUTED, Table, conclude, joined, print};
use crate::remedies::failures_of;
use crate::time::age;
use clap::Args;
use headwater_client::AdminClient;
use headwater_operations::Status;
use headwater_operations::transactions::fence;
use headwater_operations::transactions::hanging::{self, Options, Report, Row};
use headwater_types::ProducerId;
use std::io::{self, Write};

const LIVE_ONES: &str =
    "`headwater transaction describe` shows live transactions. --transactional-id aborts one.";

/// Finds hanging transactions.
#[derive(Debug, Args)]
pub struct Hanging {
    #[command(flatten)]
    selection: Selection,
}

/// Aborts hanging transactions.
#[derive(Debug, Args)]
pub struct Abort {
    #[command(flatten)]
    selection: Selection,

    /// Abort the open transaction of this id instead, and fence its producer
    #[arg(long, value_name = "ID", conflicts_with_all = ["topics", "producer_id", "force"])]
    transactional_id: Option<String>,

    /// Only the transactions of this producer
    #[arg(long, value_name = "NUMBER")]
    producer_id: Option<i64>,

    /// Also abort for a producer that no coordinator lists and that has written in the last 15 minutes
    #[arg(long)]
    force: bool,

    /// Carry the plan out; without this nothing changes
    #[arg(long)]
    execute: bool,
}

impl Hanging {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let report = hanging::find(admin, &self.selection.into()).await?;
        conclude(format, failures_of(&report.errors), &report, table)?;
        if report.transactions.is_empty() { Ok(()) } else { Err(Failures::Told(FAILED)) }
    }
}

impl Abort {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        if let Some(id) = &self.transactional_id {
            let plan = fence::plan(admin, id).await?;
            let report =
                if self.execute { plan.execute(admin).await? } else { plan.report().clone() };
            return print(format, &report, table_of_id);
        }
        let options = Options { producer: self.producer_id.map(ProducerId), force: self.force };
        let plan = hanging::plan(admin, &self.selection.into(), &options).await?;
        let report = if self.execute { plan.execute(admin).await? } else { plan.report().clone() };
        conclude(format, failures_of(&report.errors), &report, |report, out| {
            table(report, out)?;
            match self.execute {
                _ if report.transactions.is_empty() => writeln!(out, "{LIVE_ONES}"),
                true => Ok(()),
                false => writeln!(out, "\n{NOT_EXECUTED}"),
            }
        })
    }
}

fn table_of_id(report: &fence::Report, out: &mut dyn Write) -> io::Result<()> {
    let mut table = Table::new(["ID", "STATE", ">PRODUCER", "PARTITIONS", "STATUS"]);
    table.row([
        report.transactional_id.clone(),
        report.state.clone(),
        report.producer_id.to_string(),
        joined(&report.partitions),
        report.status.to_string(),
    ]);
    table.write(out)?;
    match report.status {
        Status::Planned => writeln!(out, "\n{NOT_EXECUTED}"),
        Status::Spared => writeln!(out, "\nThe id has no transaction that could be aborted."),
        _ => Ok(()),
    }
}

fn table(report: &Report, out: &mut dyn Write) -> io::Result<()> {
    if report.transactions.is_empty() {
        return if report.errors.is_empty() {
            writeln!(out, "No transaction hangs.")
        } else {
            Ok(())
        };
    }
    let mut table = Table::new([
        "TOPIC",
        ">PARTITION",
        ">PRODUCER",
        "ID",
        ">OPEN-FROM",
        ">SILENT",
        ">BLOCKED",
        "STATUS",
    ]);
    for Row { producer, transactional_id, blocked_offsets, status, .. } in &report.transactions {
        table.row([
            producer.topic.clone(),
            producer.partition.to_string(),
            producer.producer_id.to_string(),
            joined(transactional_id),
            joined(producer.start_offset),
            age(producer.last_timestamp_ms),
            joined(blocked_offsets),
            status.to_string(),
        ]);
    }
    table.write(out)
}
