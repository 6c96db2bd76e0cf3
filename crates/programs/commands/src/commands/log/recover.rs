//! `headwater log recover`.

use super::watcher::Watcher;
use crate::exit::{Failure, Failures};
use crate::options::Format;
use crate::output::{Table, conclude};
use crate::progress::shown_bytes;
use clap::Args;
use headwater_offline::recover::{self, Report};
use std::path::PathBuf;

/// Does what an unclean start would do, without a broker.
///
/// Torn tails are cut, indexes, snapshots and epochs are rebuilt, and the directory is left as by a
/// clean stop: Apache Kafka's tools read it, and the next start has nothing to recover. The broker
/// must be stopped.
#[derive(Debug, Args)]
pub struct Recover {
    /// A broker's log directory
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,
}

impl Recover {
    pub fn run(self, format: Format) -> Result<(), Failures> {
        let report = recover::run(&self.paths, &mut Watcher::new("recovering"))?;
        conclude(format, report.errors.iter().map(Failure::from).collect(), &report, table)
    }
}

fn table(report: &Report, out: &mut dyn std::io::Write) -> std::io::Result<()> {
    for folder in &report.folders {
        let how = if folder.was_clean { "was stopped cleanly" } else { "was not stopped cleanly" };
        writeln!(out, "{}: {how}", crate::output::printable(&folder.path))?;
        let mut table = Table::new(["PARTITION", ">START", ">END", ">CHECKED", ">CUT"]).indented(2);
        for row in &folder.partitions {
            table.row([
                row.partition.clone(),
                row.start_offset.to_string(),
                row.end_offset.to_string(),
                shown_bytes(row.checked_bytes),
                shown_bytes(row.cut_bytes),
            ]);
        }
        table.write(out)?;
    }
    Ok(())
}
