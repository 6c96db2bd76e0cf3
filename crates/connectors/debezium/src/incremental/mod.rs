//! Snapshots that a signal asks for, and that run in chunks while changes flow. It does no I/O.
//!
//! A source adds [`SETTINGS`] to its table, and drives one [`Incremental`] from the loop that reads its log:
//!
//! 1. At the start it calls [`Incremental::new`] with the stored offset. It passes **each** offset that it sends
//!    through [`store`](Incremental::store), also those of an initial snapshot, and sends an offset without records
//!    when only that part has changed. It shows [`status`](Incremental::status) under the name [`STATUS`].
//! 2. It reads the inserts into a table that [`Signals::is_channel`] names, even if the lists leave that table out.
//!    The first three columns are id, type and data. It hands them to [`parse`](Incremental::parse), and the result to
//!    [`apply`](Incremental::apply), before it sends an offset past that insert. It leaves out an insert that the stored
//!    offset covers. For signals from a topic it calls [`poll`](Incremental::poll) between two transactions, and at
//!    least once a second while the log is quiet. It hands that result to `apply` too.
//! 3. Between two transactions it asks for a [`request`](Incremental::request). It then **reads no change** until it
//!    has filled a [`Chunk`] in the order of the table's key, has asked the server for the end of its log, and has
//!    handed both to [`hold`](Incremental::hold). That end is the high watermark. The source's own place in the log is
//!    the low one, so nothing is written to the database.
//! 4. It reports each change to [`remove`](Incremental::remove), with the old key and with the new one. The change's
//!    record then stands for the row. If that record is skipped or lacks a value, the source calls
//!    [`replace`](Incremental::replace) instead. A truncation goes to [`truncate`](Incremental::truncate). DDL, and a
//!    change without a key, go to [`discard`](Incremental::discard).
//! 5. Between two transactions, and also right after `hold`, it passes its place in the log to
//!    [`release`](Incremental::release). It sends those rows as `Change::Read` with [`MARK`] in `source.snapshot`, in
//!    one batch and before any later change.
//!
//! **The query of step 3 must see each change that the source has read from the log**, or an old row would overwrite
//! that change. A server may log a commit before it shows it. The source then leaves the request for later.
//!
//! If a table cannot be read for a reason that will not pass, the source calls [`skip`](Incremental::skip).
//!
//! ```
//! use headwater_connector::{Settings, json};
//! use headwater_debezium::incremental::{Chunk, Incremental, SETTINGS, Signals};
//!
//! let signals = Signals::new(&Settings::parse(SETTINGS, &Default::default()).unwrap());
//! let mut snapshots = Incremental::new(&signals, None)?;
//! let signal = snapshots.parse("a", "execute-snapshot", r#"{"data-collections": ["shop.orders"]}"#);
//! snapshots.apply(signal.unwrap(), &["shop.orders".to_owned()]);
//!
//! let request = snapshots.request().unwrap();
//! let mut chunk = Chunk::new(&request);
//! for (key, row) in [("1", "tea"), ("2", "milk")] {
//!     chunk.push(key.into(), row, row.len());
//! }
//! snapshots.hold(chunk, Some(json!({"after": 2})), 700);
//! snapshots.remove("shop.orders", b"1");
//! assert_eq!(snapshots.release(699), None);
//! assert_eq!(snapshots.release(700), Some(vec!["milk"]));
//! assert_eq!(snapshots.request().unwrap().cursor, Some(json!({"after": 2})));
//! # Ok::<(), headwater_connector::Error>(())
//! ```

mod chunk;
mod plan;
mod signal;
#[cfg(test)]
mod tests;
mod topic;

pub use chunk::Chunk;
pub use signal::{SETTINGS, Signal, Signals};
pub(crate) use topic::check_channels;

use headwater_connector::{Error, Json, SourceContext, json};
use plan::{Plan, Wanted};
use signal::Action;
use std::fmt::Display;
use topic::Channel;

/// The value of `source.snapshot`.
pub const MARK: &str = "incremental";
/// The name of the progress in a task's status.
pub const STATUS: &str = "incremental_snapshot";
/// A warning is cut to this length, because it may quote a signal.
const WARNING_CHARS_MAX: usize = 500;

/// The next chunk to read.
#[derive(Clone, Debug, PartialEq)]
pub struct Request {
    /// One of the names that [`Incremental::apply`] got, or a name from the stored offset. The source checks that it
    /// still captures the table.
    pub table: String,
    /// The signal's filter, in the database's own language.
    pub condition: Option<String>,
    /// The cursor after the table's last chunk. The first chunk has none.
    pub cursor: Option<Json>,
    /// The limit for the query. It shrinks while rows are large.
    pub rows_max: usize,
}

/// A chunk that waits for its high watermark.
struct Held<R> {
    chunk: Chunk<R>,
    cursor: Option<Json>,
    watermark: u128,
}

/// The snapshots of one task. `R` is the source's form of a row.
pub struct Incremental<R> {
    plan: Plan,
    held: Option<Held<R>>,
    chunk_size: usize,
    rows_max: usize,
    tables_done: u64,
    warning: Option<String>,
    kafka: Option<Channel>,
    /// The plan has the effect of each signal before this position in the topic.
    position: Option<String>,
    /// The warning is about a topic that cannot be read.
    is_unreachable: bool,
}

impl<R> Incremental<R> {
    /// Goes on with the snapshots of the stored offset. The tables in an offset of Debezium start again.
    ///
    /// # Errors
    /// The offset names snapshots in an unknown form.
    pub fn new(signals: &Signals, offset: Option<&Json>) -> Result<Self, Error> {
        Ok(Self {
            plan: offset.map(Plan::load).transpose()?.unwrap_or_default(),
            held: None,
            chunk_size: signals.chunk_size,
            rows_max: signals.chunk_size,
            tables_done: 0,
            warning: None,
            kafka: signals.kafka.clone(),
            position: offset.and_then(|it| it.get(topic::POSITION)?.as_str()).map(str::to_owned),
            is_unreachable: false,
        })
    }

    /// Adds the unfinished snapshots and the position in the topic for signals to an offset.
    pub fn store(&self, offset: &mut Json) {
        self.plan.store(offset);
        if let (Some(fields), Some(position)) = (offset.as_object_mut(), &self.position) {
            fields.insert(topic::POSITION.to_owned(), position.as_str().into());
        }
    }

    /// The progress and the last warning. It is null until there is one of them.
    pub fn status(&self) -> Json {
        if self.table().is_none() && self.tables_done == 0 && self.warning.is_none() {
            return Json::Null;
        }
        json!({
            "table": self.table(), "rows": self.plan.rows, "paused": self.plan.is_paused,
            "tables_left": self.plan.tables.len(), "tables_done": self.tables_done, "warning": self.warning,
        })
    }

    /// The table whose snapshot runs or is paused.
    pub fn table(&self) -> Option<&str> {
        self.plan.tables.front().map(|wanted| wanted.table.as_str())
    }

    /// Reads a signal. A bad one gives a warning and `None`. Null data is an empty text.
    pub fn parse(&mut self, id: &str, kind: &str, data: &str) -> Option<Signal> {
        Signal::parse(id, kind, data).unwrap_or_else(|fault| {
            self.warn(format_args!("the signal '{id}' is left out: {fault}"));
            None
        })
    }

    /// The next signal from the topic, if the config has one. It does not wait. The caller passes the signal to
    /// [`apply`](Self::apply) before it polls again.
    ///
    /// # Errors
    /// The topic cannot be read until a person acts. An error that may pass gives a warning instead.
    pub fn poll(&mut self, context: &dyn SourceContext) -> Result<Option<Signal>, Error> {
        while let Some(channel) = &self.kafka {
            let record = match context.poll_signal(&channel.topic, self.position.as_deref()) {
                Ok(Some(record)) => record,
                Ok(None) => break,
                Err(error) if error.is_transient() => {
                    self.warn(error);
                    self.is_unreachable = true;
                    break;
                }
                Err(error) => return Err(error),
            };
            // Several connectors may share the topic.
            let is_own = record.key == channel.key.as_bytes();
            if std::mem::take(&mut self.is_unreachable) {
                self.warning = None;
            }
            match (!record.value.is_empty()).then(|| topic::parts(&record.value)) {
                None => {}
                Some(_) if !is_own => {
                    tracing::info!("skipped a signal whose key is not topic.prefix")
                }
                Some(Err(fault)) => self.warn(format_args!("a signal is left out: {fault}")),
                Some(Ok([id, kind, data])) => {
                    if let Some(signal) = self.parse(&id, &kind, &data) {
                        return Ok(Some(Signal { position: Some(record.position), ..signal }));
                    }
                }
            }
            self.position = Some(record.position);
        }
        Ok(None)
    }

    /// Obeys a signal. `captured` has the full names of the tables that the connector's lists allow.
    pub fn apply(&mut self, signal: Signal, captured: &[String]) {
        let Signal { id, action, position } = signal;
        self.position = position.or(self.position.take());
        match action {
            Action::Execute(order) => {
                self.warning = None;
                if let Err(fault) = order.tables(captured).and_then(|new| self.plan.add(new)) {
                    self.warn(format_args!("the signal '{id}' is left out: {fault}"));
                } else if let Some(name) = order.unmatched(captured) {
                    self.warn(format_args!("the signal '{id}' is obeyed in part: {name}"));
                }
            }
            Action::Stop(names) => {
                let stops = |table: &str| names.is_empty() || names.iter().any(|it| it.has(table));
                if self.table().is_some_and(stops) {
                    self.next_table();
                }
                self.plan.tables.retain(|wanted| !stops(&wanted.table));
            }
            Action::Pause => (self.plan.is_paused, self.held) = (true, None),
            Action::Resume => self.plan.is_paused = false,
        }
        self.plan.is_paused &= self.table().is_some();
    }

    /// Adds a snapshot of all rows of a table, which starts after this call. Returns false if too many tables wait.
    pub(crate) fn add(&mut self, table: &str) -> bool {
        self.discard(table);
        self.plan.add(vec![Wanted { table: table.to_owned(), condition: None }]).is_ok()
    }

    /// Whether a snapshot of all rows of the table runs or waits, and is not paused.
    pub(crate) fn will_send(&self, table: &str) -> bool {
        let is_it = |it: &Wanted| it.table == table && it.condition.is_none();
        !self.plan.is_paused && self.plan.tables.iter().any(is_it)
    }

    /// The next chunk, unless one is held, the snapshots are paused, or none is left.
    pub fn request(&self) -> Option<Request> {
        let is_free = self.held.is_none() && !self.plan.is_paused;
        self.plan.tables.front().filter(|_| is_free).map(|wanted| Request {
            table: wanted.table.clone(),
            condition: wanted.condition.clone(),
            cursor: self.plan.cursor.clone(),
            rows_max: self.rows_max,
        })
    }

    /// Takes the answer to the last request.
    ///
    /// The next request gets `cursor`, which is `None` if the table ends with this chunk. A cursor holds the key of the
    /// chunk's last row. It also holds the greatest key at the table's start, so that inserts cannot prolong the
    /// snapshot forever. `watermark` is any number that rises with the place in the log.
    pub fn hold(&mut self, chunk: Chunk<R>, cursor: Option<Json>, watermark: u128) {
        self.rows_max = chunk.next_rows_max().min(self.chunk_size);
        self.held = Some(Held { chunk, cursor, watermark });
    }

    /// Gives up the current table with a warning.
    pub fn skip(&mut self, reason: impl Display) {
        let table = self.table().unwrap_or_default().to_owned();
        self.warn(format_args!("the snapshot of {table} is given up: {reason}"));
        self.next_table();
    }

    /// Whether a chunk of `table` is held. Otherwise the source need not work out the keys of a change.
    pub fn holds(&self, table: &str) -> bool {
        self.held.is_some() && self.table() == Some(table)
    }

    /// Takes a changed row out of the held chunk.
    pub fn remove(&mut self, table: &str, key: &[u8]) -> Option<R> {
        self.chunk(table)?.remove(key)
    }

    /// If the held chunk has the row of `key`, `update` brings it up to date and returns its new size in bytes.
    pub fn replace(&mut self, table: &str, key: &[u8], update: impl FnOnce(&mut R) -> usize) {
        if self.chunk(table).is_some_and(|chunk| !chunk.replace(key, update)) {
            self.held = None;
        }
    }

    /// Takes all rows out of the held chunk, because the log has each row that the table has from now on.
    pub fn truncate(&mut self, table: &str) {
        if let Some(chunk) = self.chunk(table) {
            chunk.clear();
        }
    }

    /// Drops the held chunk of `table`, so that it is read again.
    pub fn discard(&mut self, table: &str) {
        if self.holds(table) {
            self.held = None;
        }
    }

    /// The rows of the held chunk, if the source has read each change up to the watermark. Offsets lie past these rows
    /// from now on, so the source must send them with its next offset.
    pub fn release(&mut self, position: u128) -> Option<Vec<R>> {
        let Held { chunk, cursor, .. } = self.held.take_if(|held| held.watermark <= position)?;
        self.plan.is_cursor_secret = chunk.has_secret_order;
        let rows = chunk.into_rows();
        self.plan.rows = self.plan.rows.saturating_add(rows.len() as u64);
        self.plan.cursor = cursor;
        if self.plan.cursor.is_none() {
            tracing::info!(table = self.table(), "an incremental snapshot has ended");
            self.tables_done += 1;
            self.next_table();
        }
        Some(rows)
    }

    fn chunk(&mut self, table: &str) -> Option<&mut Chunk<R>> {
        let holds = self.holds(table);
        self.held.as_mut().filter(|_| holds).map(|held| &mut held.chunk)
    }

    fn next_table(&mut self) {
        self.plan.tables.pop_front();
        (self.plan.cursor, self.plan.rows) = (None, 0);
        (self.held, self.rows_max) = (None, self.chunk_size);
    }

    fn warn(&mut self, warning: impl Display) {
        let warning: String = warning.to_string().chars().take(WARNING_CHARS_MAX).collect();
        tracing::warn!("{warning}");
        (self.warning, self.is_unreachable) = (Some(warning), false);
    }
}
