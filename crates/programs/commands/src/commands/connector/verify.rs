//! `headwater connector verify`. The worker compares, and this command shows its progress and its report.

use super::show::write_rows;
use super::worker::{Worker, items, path_of, text};
use crate::exit::{Failure, Failures};
use crate::options::Format;
use crate::output::{Table, alarming, print, printable};
use crate::progress::Progress;
use crate::time::parse_duration;
use clap::Args;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::time::Duration;

/// The exit codes of the verdicts. The lower ones have their usual meanings.
const DIFFERENT: u8 = 4;
const NOT_JUDGED: u8 = 5;
/// The table names so many keys of a topic. JSON has more.
const KEYS_SHOWN_MAX: usize = 20;

#[derive(Debug, Args)]
pub struct Verify {
    /// The connector
    name: String,

    /// Compare only this table, such as public.orders; repeat it for more
    #[arg(long = "table", value_name = "TABLE")]
    tables: Vec<String>,

    /// How long to wait, each time, for the connector to catch up [default: 5m]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    wait: Option<Duration>,
}

impl Verify {
    pub async fn run(self, worker: &Worker<'_>, format: Format) -> Result<(), Failures> {
        let report = self.follow(worker).await?;
        let printed = print(format, &report, write_report);
        match text(&report, "/verdict").as_str() {
            "equal" => printed,
            "different" => Err(Failures::Told(DIFFERENT)),
            _ => Err(Failures::Told(NOT_JUDGED)),
        }
    }

    async fn follow(&self, worker: &Worker<'_>) -> Result<Value, Failure> {
        let wait_ms = self.wait.map(|it| u64::try_from(it.as_millis()).unwrap_or(u64::MAX));
        let body = json!({"tables": self.tables, "wait_ms": wait_ms});
        let mut lines =
            worker.post_for_lines(&format!("{}/verify", path_of(&self.name)), &body).await?;
        let mut shown: Option<(String, u64, Progress)> = None;
        loop {
            let mut line = lines.next().await?;
            if let Some(report) = line.get_mut("report") {
                return Ok(report.take());
            }
            if line.get("error").is_some() {
                return Err(Failure::failed(text(&line, "/error")));
            }
            let number = |pointer| line.pointer(pointer).and_then(Value::as_u64).unwrap_or(0);
            let (phase, done) = (text(&line, "/progress/phase"), number("/progress/done"));
            shown.take_if(|(last, last_done, _)| *last != phase || *last_done > done);
            let new = || (phase.clone(), 0, bar(&phase, number("/progress/total")));
            let (_, last_done, bar) = shown.get_or_insert_with(new);
            bar.add(done - std::mem::replace(last_done, done));
        }
    }
}

fn bar(phase: &str, total: u64) -> Progress {
    match phase {
        "scanning" if total == 0 => Progress::timed("scanning the tables"),
        "scanning" => Progress::rows("scanning the tables", total),
        "reading" => Progress::records("reading the topics", total),
        "comparing" => Progress::records("comparing", total),
        _ => Progress::timed("waiting for the connector"),
    }
}

fn write_report(report: &Value, out: &mut dyn Write) -> io::Result<()> {
    let topics = items(report, "/topics");
    let headings =
        ["TOPIC", "VERDICT", ">EQUAL", ">MISSING", ">EXTRA", ">DIFFERENT", ">NOT_JUDGED"];
    let columns =
        ["/topic", "/verdict", "/equal", "/missing", "/extra", "/different", "/not_judged"];
    write_rows(Table::new(headings), topics, &columns, out)?;
    for topic in topics.iter().filter(|it| text(it, "/verdict") != "equal") {
        writeln!(out, "\n{}:", printable(&list(topic, "/tables")))?;
        let keys = items(topic, "/keys");
        for key in keys.iter().take(KEYS_SHOWN_MAX) {
            let line = format!("{:<10}  {}", text(key, "/problem"), text(key, "/key"));
            match list(key, "/fields") {
                fields if fields.is_empty() => writeln!(out, "  {}", printable(&line))?,
                fields => writeln!(out, "  {}", printable(&format!("{line} in {fields}")))?,
            }
        }
        if keys.len() > KEYS_SHOWN_MAX {
            writeln!(out, "  ... `-o json` names more keys")?;
        }
        for reason in items(topic, "/reasons") {
            let count = text(reason, "/count");
            let count = if count == "0" { String::new() } else { format!(" ({count})") };
            writeln!(out, "  not judged{count}: {}", printable(&text(reason, "/reason")))?;
        }
        for hint in items(topic, "/hints") {
            writeln!(out, "  note: {}", printable(&text(hint, "")))?;
        }
    }
    match text(report, "/verdict").as_str() {
        "equal" => writeln!(out, "\nThe topics equal their tables."),
        "different" => writeln!(out, "\nThe topics {} from their tables.", alarming("differ")),
        _ if topics.is_empty() => writeln!(out, "\nThe connector captures no table."),
        _ => writeln!(out, "\nNo difference was found, but not everything could be judged."),
    }
}

fn list(json: &Value, pointer: &str) -> String {
    Vec::from_iter(items(json, pointer).iter().map(|it| text(it, ""))).join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_names_keys_fields_and_reasons() {
        let topic = json!({
            "topic": "p.s.t", "tables": ["s.t"], "verdict": "different", "equal": 7, "different": 1,
            "keys": [{"key": "{\"id\":\u{1b}}", "problem": "different", "fields": ["a", "b"]}],
            "reasons": [{"reason": "the row has no key", "count": 2}], "hints": ["a hint"],
        });
        let mut out = Vec::new();
        write_report(&json!({"verdict": "different", "topics": [topic]}), &mut out).unwrap();
        let expected = "s.t:
  different   {\"id\":\\u{1b}} in a, b
  not judged (2): the row has no key
  note: a hint
";
        let out = String::from_utf8(out).unwrap();
        assert!(out.contains(expected), "{out}");
    }
}
