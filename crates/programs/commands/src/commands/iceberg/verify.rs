//! `headwater iceberg verify`: a worker compares a table with its topic, and fills or accepts its gaps.

use super::answer::Request;
use super::cell;
use crate::commands::connector::worker::Worker;
use crate::exit::{Failure, Failures};
use crate::options::Global;
use crate::output::{NOT_EXECUTED, Table, conclude, counted};
use clap::{ArgGroup, Args};
use headwater_operations::iceberg::gaps::{Gap, VerifyOptions, VerifyReport};
use std::io::{self, Write};

/// The text shows so many gaps, and so many damaged files. The JSON has all.
const ROWS_SHOWN_MAX: usize = 20;

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("repair").multiple(true))]
pub(super) struct Verify {
    /// The table's topic
    topic: String,
    /// Append the records of open gaps that the topic still has; damaged files leave the table
    #[arg(long, group = "repair")]
    fill: bool,
    /// Accept the remaining gaps, which ends their warnings; damaged files leave the table
    #[arg(long, group = "repair")]
    accept: bool,
    /// Carry out --fill or --accept; without this no row changes
    #[arg(long, requires = "repair")]
    execute: bool,
}

impl Verify {
    pub async fn run(self, global: &Global, worker: &Worker<'_>) -> Result<(), Failures> {
        let mut options = VerifyOptions::default();
        (options.fill, options.accept) = (self.fill && self.execute, self.accept && self.execute);
        let request = Request { topic: &self.topic, action: "verify-table", label: "verifying" };
        let report = request.send(worker, options).await?.map_err(|error| {
            Failure::failed(error)
                .with_remedy("fix it and repeat the command; no record is written twice")
        })?;
        conclude(global.output, self.failures(&report), &report, |it, out| self.write(it, out))
    }

    fn failures(&self, report: &VerifyReport) -> Vec<Failure> {
        let (topic, mut failures) = (&self.topic, Vec::new());
        let failed = |count: usize, noun| {
            Failure::failed(format!("the table of topic {topic} has {}", counted(count, noun)))
        };
        let command = |flag| format!("`headwater iceberg verify {topic} --{flag} --execute`");
        if !self.execute && !report.damaged.is_empty() {
            failures.push(failed(report.damaged.len(), "damaged file").with_remedy(format!(
                "restore the files from a backup, or run {}; it takes them out of the table, and \
                 appends the records that the topic still has",
                command("fill")
            )));
        }
        let open = Vec::from_iter(report.gaps.iter().filter(|it| !it.is_accepted));
        if !open.is_empty() {
            let accept = command("accept");
            let remedy = if self.fill && self.execute && report.fillable > 0 {
                format!(
                    "these records do not fit the table; `headwater iceberg replay {topic}` gives the reasons \
                     for dead letters, and {accept} accepts the loss"
                )
            } else if open.iter().any(|it| it.reason == "dead_letter") {
                format!(
                    "`headwater iceberg replay {topic}` tries the dead letters again, {} appends \
                     other records that the topic still has, and {accept} accepts the loss",
                    command("fill")
                )
            } else if report.fillable > 0 {
                format!("{} appends the records that the topic still has", command("fill"))
            } else {
                format!("the topic no longer has these records; {accept} accepts their loss")
            };
            failures.push(failed(open.len(), "gap").with_remedy(remedy));
        }
        failures
    }

    fn write(&self, report: &VerifyReport, out: &mut dyn Write) -> io::Result<()> {
        let (rows, files) = (counted(report.rows, "row"), counted(report.files, "file"));
        let records = counted(report.records, "record");
        writeln!(out, "Checked {rows} in {files}, and {records} of the topic.")?;
        if self.fill && self.execute {
            writeln!(out, "Appended {}.", counted(report.filled, "record"))?;
        }
        if report.duplicates > 0 {
            let repeated = counted(report.duplicates, "row");
            writeln!(out, "The table repeats {repeated}, as after a reset of its offsets.")?;
        }
        if report.unread > 0 {
            writeln!(out, "The sink has yet to write {}.", counted(report.unread, "offset"))?;
        }
        if report.gaps.is_empty() && report.damaged.is_empty() {
            let state = if report.unread > 0 { "has no gaps" } else { "is complete" };
            return writeln!(out, "The table {state}.");
        }
        write_damaged(report, out)?;
        if self.execute && !report.damaged.is_empty() {
            writeln!(out, "The table no longer has these files.")?;
        }
        write_gaps(&report.gaps, out)?;
        if report.fillable > 0 {
            writeln!(out, "The topic still has {} of the missing records.", report.fillable)?;
        }
        if (self.fill || self.accept) && !self.execute {
            writeln!(out, "\nThe plan: {}.\n{NOT_EXECUTED}", self.plan(report))?;
        }
        Ok(())
    }

    fn plan(&self, report: &VerifyReport) -> String {
        let rows = report.damaged.iter().fold(0_u64, |sum, it| sum.saturating_add(it.rows));
        let (files, rows) = (counted(report.damaged.len(), "damaged file"), counted(rows, "row"));
        let steps = [
            (!report.damaged.is_empty())
                .then(|| format!("take {files} with {rows} out of the table for good")),
            self.fill.then(|| "append the missing records that the topic still has".to_owned()),
            self.accept.then(|| "accept all gaps that remain".to_owned()),
        ];
        Vec::from_iter(steps.into_iter().flatten()).join(", then ")
    }
}

fn write_damaged(report: &VerifyReport, out: &mut dyn Write) -> io::Result<()> {
    let rows = report.damaged.iter().map(|it| {
        let [file, reason] = [&it.location, &it.reason].map(|it| it.replace(char::is_control, " "));
        vec![file, it.rows.to_string(), reason]
    });
    write_first(Table::new(["DAMAGED-FILE", ">ROWS", "ERROR"]), rows, out)
}

/// The gaps that need attention come first.
fn write_gaps(gaps: &[Gap], out: &mut dyn Write) -> io::Result<()> {
    let mut gaps = Vec::from_iter(gaps);
    gaps.sort_by_key(|it| it.is_accepted);
    let rows = gaps.iter().map(|it| {
        let bound = if it.is_merged { "<=" } else { "" };
        vec![
            it.generation.to_string(),
            it.partition.to_string(),
            it.start.to_string(),
            cell(it.end.map(|end| end.saturating_sub(1))),
            cell(it.end.map(|end| format!("{bound}{}", end.saturating_sub(it.start)))),
            it.reason.clone(),
            if it.is_accepted { "accepted" } else { "open" }.to_owned(),
        ]
    });
    let headings = [">GENERATION", ">PARTITION", ">FIRST", ">LAST", ">OFFSETS", "REASON", "STATUS"];
    write_first(Table::new(headings), rows, out)
}

fn write_first(
    mut table: Table,
    rows: impl ExactSizeIterator<Item = Vec<String>>,
    out: &mut dyn Write,
) -> io::Result<()> {
    let count = rows.len();
    if count == 0 {
        return Ok(());
    }
    rows.take(ROWS_SHOWN_MAX).for_each(|row| table.row(row));
    writeln!(out)?;
    table.write(out)?;
    match count.saturating_sub(ROWS_SHOWN_MAX) {
        0 => Ok(()),
        more => writeln!(out, "and {more} more; `-o json` shows all"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn gap(start: i64, reason: &str, is_accepted: bool) -> Value {
        json!({"generation": 0, "partition": 1, "start": start, "end": start + 10, "reason": reason,
            "is_merged": false, "is_accepted": is_accepted})
    }

    /// The text, and the count of failures.
    fn outcome(flags: &str, gaps: &[Value], damaged_count: usize) -> (String, usize) {
        let file = json!({"location": "file:///a.parquet", "rows": 7, "reason": "it is\nmissing"});
        let report = json!({"files": 2, "rows": 90, "records": 80, "filled": 0, "fillable": 0,
            "gaps": gaps, "damaged": vec![file; damaged_count]});
        let report: VerifyReport = serde_json::from_value(report).unwrap();
        let [fill, accept, execute] = ["fill", "accept", "execute"].map(|it| flags.contains(it));
        let (verify, mut out) = (Verify { topic: "t".into(), fill, accept, execute }, Vec::new());
        verify.write(&report, &mut out).unwrap();
        (String::from_utf8(out).unwrap(), verify.failures(&report).len())
    }

    #[test]
    fn only_open_gaps_and_damaged_files_in_the_table_are_failures() {
        let complete =
            "Checked 90 rows in 2 files, and 80 records of the topic.\nThe table is complete.\n";
        assert_eq!(outcome("", &[], 0), (complete.to_owned(), 0));
        assert_eq!(outcome("", &[gap(0, "retention", true)], 0).1, 0);
        assert_eq!(outcome("", &[gap(0, "retention", false)], 1).1, 2);
        assert_eq!(outcome("fill", &[], 1).1, 1);
        assert_eq!(outcome("fill execute", &[], 1).1, 0);
        assert_eq!(outcome("fill execute", &[gap(0, "damaged_file", false)], 1).1, 1);
    }

    #[test]
    fn a_table_with_unread_records_is_not_called_complete() {
        let report = serde_json::from_value(json!({"unread": 8, "duplicates": 1})).unwrap();
        let verify = Verify { topic: "t".into(), fill: false, accept: false, execute: false };
        let mut out = Vec::new();
        verify.write(&report, &mut out).unwrap();
        let text = String::from_utf8(out).unwrap();
        assert!(text.contains("repeats 1 row,"), "{text}");
        assert!(text.ends_with("yet to write 8 offsets.\nThe table has no gaps.\n"), "{text}");
    }

    #[test]
    fn a_plan_names_the_rows_that_would_leave_the_table() {
        let (text, _) = outcome("accept", &[], 2);
        let plan = "take 2 damaged files with 14 rows out of the table for good, then accept all";
        assert!(text.contains(plan) && text.trim_end().ends_with(NOT_EXECUTED), "{text}");
    }

    #[test]
    fn the_text_is_bounded_and_shows_open_gaps_first() {
        let mut gaps = vec![gap(0, "compaction", true); 999];
        gaps.push(gap(500, "retention", false));
        let (text, _) = outcome("", &gaps, 1000);
        assert_eq!(text.lines().count(), 1 + 2 * (ROWS_SHOWN_MAX + 3), "{text}");
        let first = text.lines().skip_while(|it| !it.contains("GENERATION")).nth(1).unwrap();
        let cells = Vec::from_iter(first.split_whitespace());
        assert_eq!(cells, ["0", "1", "500", "509", "10", "retention", "open"]);
    }
}
