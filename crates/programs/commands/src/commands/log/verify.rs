//! `headwater log verify`.

use super::watcher::Watcher;
use crate::exit::Failures;
use crate::options::Format;
use crate::output::{alarming, counted, print, printable};
use crate::progress::shown_bytes;
use clap::Args;
use headwater_offline::verify::{self, Options, Report, Summary};
use std::io::{self, Write};
use std::path::PathBuf;

/// Exit code where what was found costs no record.
const MINOR: u8 = 1;
/// Exit code where something is damaged.
const DAMAGE: u8 = 2;
/// Exit code where something could not be checked.
const UNKNOWN: u8 = 3;

/// Checks logs for corruption.
///
/// Reads every batch and compares the indexes and snapshots with them. Works while the broker runs
/// and changes nothing.
#[derive(Debug, Args)]
#[command(
    after_help = "Exit codes: 0 nothing is wrong, 1 the findings cost no record, 2 damage, 3 something could not be checked."
)]
pub struct Verify {
    /// Log directories, directories of partitions, or single segments
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,

    /// Also decompress and decode every record
    #[arg(long)]
    deep: bool,

    /// As `--output json`
    #[arg(long)]
    json: bool,

    /// No bar, whoever watches
    #[arg(long)]
    no_progress: bool,
}

impl Verify {
    pub fn run(self, format: Format) -> Result<(), Failures> {
        let format = if self.json { Format::Json } else { format };
        let options = Options { deep: self.deep };
        let report = match self.no_progress {
            true => verify::run(&self.paths, &options, &mut ())?,
            false => verify::run(&self.paths, &options, &mut Watcher::new("checking"))?,
        };
        let printed = print(format, &report, table);
        for error in &report.errors {
            let _ = writeln!(io::stderr(), "headwater: {}", printable(&error.to_string()));
        }
        match exit_code(&report) {
            0 => printed,
            code => Err(Failures::Told(code)),
        }
    }
}

fn exit_code(report: &Report) -> u8 {
    let Summary { minor, damage, .. } = report.summary;
    match (damage, report.errors.len(), minor) {
        (1.., _, _) => DAMAGE,
        (0, 1.., _) => UNKNOWN,
        (0, 0, 1..) => MINOR,
        (0, 0, 0) => 0,
    }
}

fn table(report: &Report, out: &mut dyn Write) -> io::Result<()> {
    for row in report.findings() {
        let severity = format!("{:<6}", row.severity);
        let severity = if row.severity == "damage" { alarming(&severity) } else { severity };
        writeln!(out, "{severity}  {}", printable(&row.text))?;
    }
    let Summary { partitions, segments, batches, records, bytes, minor, damage, .. } =
        &report.summary;
    let (partitions, segments) = (counted(partitions, "partition"), counted(segments, "segment"));
    write!(out, "{partitions}, {segments}, {}", counted(batches, "batch"))?;
    if let Some(records) = records {
        write!(out, ", {}", counted(records, "record"))?;
    }
    write!(out, ", {}: ", shown_bytes(*bytes))?;
    match (minor, damage) {
        (0, 0) => writeln!(out, "nothing is wrong"),
        (minor, 0) => writeln!(out, "{} that cost no record", counted(minor, "finding")),
        (0, damage) => writeln!(out, "{} of damage", counted(damage, "finding")),
        (minor, damage) => {
            let damage = counted(damage, "finding");
            writeln!(out, "{damage} of damage, {minor} without loss of a record")
        }
    }
}
