//! `headwater log repair`.

use super::watcher::Watcher;
use crate::exit::{Failure, Failures};
use crate::options::Format;
use crate::output::{conclude, counted, printable};
use clap::Args;
use headwater_offline::repair::{self, Options, Report};
use std::io::{self, Write};
use std::path::PathBuf;

/// Removes corrupt data from logs, and rebuilds the files that are derived from them.
///
/// Without --execute it only says what it would do. Damaged bytes are kept next to their segment as
/// SEGMENT.log.damaged-POSITION; a batch that is whole is never lost. The broker must be stopped.
#[derive(Debug, Args)]
pub struct Repair {
    /// Log directories, or directories of partitions
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,

    /// Give up records also if another replica in the running cluster may have them
    #[arg(long)]
    force: bool,

    /// Also give up all records before this offset; PATH must be one partition's directory
    #[arg(long, value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    start_offset: Option<i64>,

    /// Do it
    #[arg(long)]
    execute: bool,
}

impl Repair {
    pub fn run(self, format: Format) -> Result<(), Failures> {
        let options = Options { force: self.force, start_offset: self.start_offset };
        let plan = repair::plan(&self.paths, &options)?;
        let report = match self.execute {
            true => plan.execute(&mut Watcher::new("checking")),
            false => plan.preview(&mut Watcher::new("checking")),
        };
        let mut failures: Vec<_> = report.errors.iter().map(Failure::from).collect();
        let left = report.partitions.iter().map(|row| row.left.len()).sum::<usize>();
        let nothing_done = report.partitions.is_empty() && !failures.is_empty();
        if left > 0 {
            failures.push(Failure::failed(format!(
                "{} cannot be repaired here",
                counted(left, "finding")
            )));
        }
        if nothing_done {
            return Failures::check(failures);
        }
        conclude(format, failures, &report, table)
    }
}

fn table(report: &Report, out: &mut dyn Write) -> io::Result<()> {
    let mut steps = 0;
    let rows = report.partitions.iter();
    for row in rows.filter(|row| !row.steps.is_empty() || !row.left.is_empty()) {
        writeln!(out, "{}", printable(&row.folder))?;
        for step in &row.steps {
            writeln!(out, "  {}", printable(step))?;
        }
        for left in &row.left {
            writeln!(out, "  cannot be repaired here: {}", printable(left))?;
        }
        steps += row.steps.len();
    }
    match (steps, report.executed) {
        _ if !report.errors.is_empty() => Ok(()),
        (0, _) => writeln!(out, "there is nothing to repair"),
        (_, true) => writeln!(out, "done"),
        (_, false) => writeln!(out, "nothing was done; --execute does it"),
    }
}
