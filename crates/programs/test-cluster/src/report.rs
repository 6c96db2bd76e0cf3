//! The text that the user gets after a command or a failed start. The log itself is deleted at the end.

use crate::interceptor::Faults;
use std::collections::VecDeque;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::Path;

/// A report shows this many of the newest warnings.
const WARNINGS_MAX: usize = 20;
const WARNING_CHARS_MAX: usize = 500;

/// A killed broker's disk gives this error. Its warnings are noise, because a real crash logs nothing.
const KILLED: &str = "the test has killed the broker";

/// The messages after a command has ended with `code`. A successful run without faults gets none.
pub(crate) fn after_command(code: u8, faults: &Faults, log: &Path) -> Vec<String> {
    let mut lines = Vec::new();
    if code != 0 {
        let failure =
            vec![format!("the command has failed with exit code {code}"), faults.run_text()];
        lines.push([failure, warnings(log)].concat().join("\n"));
    }
    lines.extend(faults.summary());
    if !faults.has_clients() {
        let advice = "does the command read KAFKA_BOOTSTRAP_SERVERS and any credentials, \
            or has it cached its results?";
        lines.push(format!("warning: no Kafka client connected: {advice}"));
    }
    lines
}

/// The log's last warnings, errors and panics under a heading, or nothing. A repeated one appears once.
pub(crate) fn warnings(log: &Path) -> Vec<String> {
    let lines = File::open(log).into_iter().flat_map(|it| BufReader::new(it).split(b'\n'));
    let (mut kept, mut follows_panic) = (VecDeque::new(), false);
    for line in lines.map_while(Result::ok) {
        let line = String::from_utf8_lossy(&line);
        if line.contains(KILLED) {
            continue;
        }
        // A line of the log begins with its time. A panic has two lines of its own.
        let event = line.split_once(' ').map_or("", |(_, rest)| rest.trim_start());
        let is_panic = line.starts_with("thread '");
        let text = if is_panic || follows_panic { &line } else { event };
        if is_panic || follows_panic || event.starts_with("WARN ") || event.starts_with("ERROR ") {
            let text = format!("  {}", text.chars().take(WARNING_CHARS_MAX).collect::<String>());
            kept.retain(|it| *it != text);
            if kept.len() == WARNINGS_MAX {
                kept.pop_front();
            }
            kept.push_back(text);
        }
        follows_panic = is_panic;
    }
    if !kept.is_empty() {
        kept.push_front("the cluster's last warnings:".to_owned());
    }
    kept.into()
}
