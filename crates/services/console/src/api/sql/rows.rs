//! Reads the answer of `/query`, and gives a page only as much of it as the page can show.
//!
//! The answer is a JSON array with one element on each line. Values stay text, so numbers keep their digits.

use super::run::{Events, SqlEvent};
use super::script::Step;
use super::{SqlColumn, keys, secrets};
use crate::failure::{Failure, Outcome};
use crate::services::Link;
use headwater_sql_syntax::{Column, Statement, Types, parse_columns};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};
use ts_rs::TS;

const BATCH_ROWS_MAX: usize = 1000;
const BATCH_BYTES_MAX: usize = 2 << 20;
const CELL_BYTES_MAX: usize = 4096;
const LINE_BYTES_MAX: usize = 64 << 20;
/// A live query sends at most one batch in this time.
const BATCH_PAUSE: Duration = Duration::from_millis(250);
/// A quiet query sends an empty batch after this time, because a proxy would close a silent connection.
const SILENCE_MAX: Duration = Duration::from_secs(10);

#[derive(Serialize, TS)]
pub(super) struct SqlRow {
    /// Rows with the same id replace each other. The id comes from the key, or else from the row's number.
    id: String,
    cells: Vec<Option<String>>,
    is_deleted: bool,
}

impl SqlRow {
    fn bytes(&self) -> usize {
        self.id.len()
            + self
                .cells
                .iter()
                .map(|it| size_of_val(it) + it.as_ref().map_or(0, String::len))
                .sum::<usize>()
    }
}

/// The rows that wait for the page: the newest of a live query, or by default the first.
#[derive(Default)]
pub(super) struct Batch {
    is_live: bool,
    /// The places of the key's columns.
    key: Vec<usize>,
    /// The rows by their numbers, and the numbers by id.
    rows: BTreeMap<u64, SqlRow>,
    numbers: BTreeMap<String, u64>,
    bytes: usize,
    count: u64,
    /// The batch has dropped a change of a key, so the rows on the page may be stale.
    has_lost_keys: bool,
}

impl Batch {
    pub fn add(&mut self, cells: impl Iterator<Item = Option<String>>, is_deleted: bool) {
        self.count += 1;
        let bytes_max = crate::memory::buffer_bytes(BATCH_BYTES_MAX);
        if !self.is_live && (self.rows.len() >= BATCH_ROWS_MAX || self.bytes >= bytes_max) {
            return;
        }
        let cells: Vec<_> = cells.collect();
        let id = match self.key.as_slice() {
            [] => self.count.to_string(),
            key => digest(key.iter().map(|at| cells.get(*at))),
        };
        let row =
            SqlRow { id, cells: cells.into_iter().map(|it| it.map(cut)).collect(), is_deleted };
        let replaced =
            self.numbers.insert(row.id.clone(), self.count).and_then(|it| self.rows.remove(&it));
        self.bytes = self.bytes + row.bytes() - replaced.map_or(0, |it| it.bytes());
        self.rows.insert(self.count, row);
        while self.is_live
            && self.rows.len() > 1
            && (self.rows.len() > BATCH_ROWS_MAX || self.bytes > bytes_max)
        {
            let Some((_, oldest)) = self.rows.pop_first() else { break };
            self.numbers.remove(&oldest.id);
            self.bytes -= oldest.bytes();
            self.has_lost_keys |= !self.key.is_empty();
        }
    }

    /// Whether a query that is not live has more rows than the page gets.
    fn has_overflown(&self) -> bool {
        !self.is_live && self.count > self.rows.len() as u64
    }

    pub fn take(&mut self) -> SqlEvent {
        (self.numbers, self.bytes) = Default::default();
        let rows = std::mem::take(&mut self.rows).into_values().collect();
        SqlEvent::Rows {
            rows,
            count: self.count,
            replaces_all: std::mem::take(&mut self.has_lost_keys),
        }
    }
}

/// A short id for a key of any size.
fn digest(key: impl Iterator<Item = impl Hash>) -> String {
    let mut hasher = DefaultHasher::new();
    key.for_each(|part| part.hash(&mut hasher));
    format!("{:x}", hasher.finish())
}

fn cut(cell: String) -> String {
    let kept = (0..=CELL_BYTES_MAX).rev().find_map(|end| cell.get(..end));
    match kept.filter(|_| cell.len() > CELL_BYTES_MAX) {
        Some(kept) => format!("{kept}… ({} bytes in all)", cell.len()),
        None => cell,
    }
}

/// Runs a `SELECT` or a `PRINT`. Dropping the future closes the connection, which ends the query in the server.
pub(super) async fn query(
    sql: &Link,
    step: &Step,
    request: &Value,
    events: &Events,
) -> Outcome<()> {
    let (is_live, key) = match &step.parsed {
        Ok(Statement::Query(query)) if query.emit.is_none() => (false, None),
        Ok(Statement::Query(query)) => (true, keys::of(sql, query).await),
        _ => (true, None),
    };
    let batch = Batch { is_live, ..Batch::default() };
    let topic =
        if let Ok(Statement::Print { topic, .. }) = &step.parsed { topic.as_str() } else { "" };
    let is_text = step.starts_with("PRINT");
    let mut reader = Reader { events, batch, key, is_text, topic, last_error: None };
    let outcome = reader.read(sql, request).await;
    events.send(reader.batch.take()).await;
    outcome
}

struct Reader<'a> {
    events: &'a Events,
    batch: Batch,
    key: Option<Vec<String>>,
    /// The answer of `PRINT` is lines of text.
    is_text: bool,
    /// The topic of `PRINT`.
    topic: &'a str,
    /// The error in the last line of text. An earlier line that looks like one belongs to a record.
    last_error: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Element<'a> {
    header: Option<Header>,
    #[serde(borrow)]
    row: Option<Row<'a>>,
    error_message: Option<Message>,
}

#[derive(Deserialize)]
struct Header {
    schema: String,
}

#[derive(Deserialize)]
struct Row<'a> {
    #[serde(borrow)]
    columns: Vec<&'a RawValue>,
    tombstone: Option<bool>,
}

#[derive(Deserialize)]
struct Message {
    message: String,
}

impl Reader<'_> {
    async fn read(&mut self, sql: &Link, request: &Value) -> Outcome<()> {
        let mut answer = sql.open("/query", request).await?;
        if self.is_text {
            let columns =
                vec![SqlColumn { name: "Record".to_owned(), kind: String::new(), is_key: false }];
            self.events.send(SqlEvent::Columns { columns, is_live: true }).await;
        }
        let (mut partial, mut sent) = (Vec::new(), Instant::now());
        while !self.batch.has_overflown() {
            let due = sent + if self.batch.rows.is_empty() { SILENCE_MAX } else { BATCH_PAUSE };
            if self.batch.is_live && Instant::now() >= due {
                self.events.send(self.batch.take()).await;
                sent = Instant::now();
                continue;
            }
            let bytes = tokio::select! {
                biased;
                bytes = answer.next() => bytes.map_err(|error| sql.away(error))?,
                () = sleep_until(due), if self.batch.is_live => continue,
            };
            let Some(bytes) = bytes else {
                self.line(&partial).await?;
                return self.last_error.take().map_or(Ok(()), |it| Err(Failure::bad(it)));
            };
            for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
                partial.extend_from_slice(piece);
                if piece.ends_with(b"\n") {
                    self.line(&std::mem::take(&mut partial)).await?;
                }
            }
            if partial.len() > LINE_BYTES_MAX {
                return Err(Failure::bad(format!("A row has more than {LINE_BYTES_MAX} bytes.")));
            }
            tokio::task::consume_budget().await;
        }
        Ok(())
    }

    async fn line(&mut self, line: &[u8]) -> Outcome<()> {
        let line = String::from_utf8_lossy(line);
        let line = line.trim_end();
        if line.is_empty() {
            return Ok(());
        }
        if self.is_text {
            let element = serde_json::from_str::<Element<'_>>(line).ok();
            self.last_error = element.and_then(|it| it.error_message).map(|it| it.message);
            let shown = secrets::masked_line(self.topic, line).unwrap_or_else(|| line.to_owned());
            self.batch.add([Some(shown)].into_iter(), false);
            return Ok(());
        }
        let malformed = |error: &dyn Display| {
            Failure::unavailable(format!("The SQL server's answer is malformed: {error}"))
        };
        let elements = format!("[{}]", line.trim_matches(['[', ']', ',', ' ']));
        for element in
            serde_json::from_str::<Vec<Element<'_>>>(&elements).map_err(|it| malformed(&it))?
        {
            if let Some(Message { message }) = element.error_message {
                return Err(Failure::bad(message));
            }
            if let Some(Header { schema }) = element.header {
                let columns = parse_columns(&schema, &Types::new()).map_err(|it| malformed(&it))?;
                let place = |name: &String| columns.iter().position(|column| column.name == *name);
                self.batch.key =
                    self.key.iter().flatten().map(place).collect::<Option<_>>().unwrap_or_default();
                let column = |(at, it): (usize, Column)| SqlColumn {
                    name: it.name,
                    kind: it.ty.to_string(),
                    is_key: self.batch.key.contains(&at),
                };
                let columns = columns.into_iter().enumerate().map(column).collect();
                self.events.send(SqlEvent::Columns { columns, is_live: self.batch.is_live }).await;
            }
            if let Some(Row { columns, tombstone }) = element.row {
                self.batch.add(columns.into_iter().map(cell), tombstone == Some(true));
            }
        }
        Ok(())
    }
}

fn cell(value: &RawValue) -> Option<String> {
    match value.get() {
        "null" => None,
        json if json.starts_with('"') => {
            Some(serde_json::from_str(json).unwrap_or_else(|_| json.to_owned()))
        }
        json => Some(json.to_owned()),
    }
}
