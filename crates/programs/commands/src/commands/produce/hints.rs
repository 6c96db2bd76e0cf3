//! Notices CSV and JSON documents in input that is read line by line. A hint never changes a record.

use serde::de::IgnoredAny;
use std::collections::BTreeMap;

const CSV: &str = "looks like CSV; --csv writes each row as a JSON object";
const ARRAY: &str = "looks like a JSON array; --json-array writes each element as a record";
const OBJECT: &str = "looks like JSON on several lines; --whole-files writes it as one record";

/// The start of one file.
#[derive(Default)]
pub struct Start {
    lines: usize,
    /// The delimiter of a first line that may be a header, and its count.
    header: Option<(u8, usize)>,
}

impl Start {
    /// The hint after this line. With `needs_json` a header is enough, because the command fails on it.
    pub fn hint(&mut self, name: &str, line: &[u8], needs_json: bool) -> Option<&'static str> {
        let line = line.trim_ascii();
        if self.lines >= 2 || line.is_empty() {
            return None;
        }
        self.lines += 1;
        if self.lines == 2 {
            let (delimiter, count) = self.header?;
            let unquoted = line.split(|byte| *byte == b'"').step_by(2).flatten();
            let is_open = line.iter().filter(|byte| **byte == b'"').count() % 2 == 1;
            let is_row = is_open || unquoted.filter(|byte| **byte == delimiter).count() == count;
            return is_row.then_some(CSV);
        }
        let is_unfinished =
            || serde_json::from_slice::<IgnoredAny>(line).is_err_and(|it| it.is_eof());
        let is_table = || {
            serde_json::from_slice::<Vec<Option<BTreeMap<String, IgnoredAny>>>>(line)
                .is_ok_and(|rows| rows.iter().any(Option::is_some))
        };
        match line.first() {
            Some(b'[') => return (is_unfinished() || is_table()).then_some(ARRAY),
            Some(b'{') => return (line == b"{").then_some(OBJECT),
            _ => {}
        }
        let header = b",;\t".iter().find_map(|&one| Some((one, delimiters(line, one)?)));
        let is_named = [".csv", ".tsv"].iter().any(|it| name.to_ascii_lowercase().ends_with(it));
        let is_certain = is_named || needs_json && header.is_some();
        self.header = header.filter(|_| !is_certain);
        is_certain.then_some(CSV)
    }
}

/// The count of delimiters, if the line has only names between them.
fn delimiters(line: &[u8], delimiter: u8) -> Option<usize> {
    let is_name = |cell: &str| {
        cell.starts_with(char::is_alphabetic)
            && cell.chars().all(|it| it.is_alphanumeric() || "_-. ".contains(it))
    };
    let cells = str::from_utf8(line).ok()?.split(char::from(delimiter));
    let count = cells.clone().count().saturating_sub(1);
    (count > 0 && cells.map(|cell| cell.trim_matches('"')).all(is_name)).then_some(count)
}
