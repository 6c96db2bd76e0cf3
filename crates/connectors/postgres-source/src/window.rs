//! Keeps the chunks of a signal's snapshot in step with the stream.
//!
//! PostgreSQL logs a commit before other sessions see it, and a synchronous standby can stretch that gap without end.
//! A chunk that is read in the gap has an old row whose change was sent already. So a chunk waits while a transaction
//! that the stream may have passed still holds its lock on the table.

use crate::chunks::{self, Shape, key_bytes, key_texts};
use crate::fields::Cell;
use crate::layout::Layout;
use crate::pgoutput::Old;
use crate::task::{Origin, Task};
use crate::wire::{Wire, has_state};
use crate::{audit, catalog, partitions};
use headwater_connector::{Error, Json};
use headwater_debezium::envelope::{Change, Emitter, constant, now_nanos};
use headwater_debezium::incremental::{MARK, Request, STATUS, Signal};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// The pause before another look at the writers of a table.
const WRITERS_PAUSE: Duration = Duration::from_millis(100);
/// The pause after an error that may pass.
const ERROR_PAUSE: Duration = Duration::from_secs(2);
/// With more transactions between two chunks, the next chunk waits for all writers of the table.
const PASSED_MAX: usize = 1 << 16;

/// The transactions on one table that the stream may have passed, and that were not yet seen to end.
struct Passed {
    table: String,
    oid: u32,
    xids: BTreeSet<u32>,
}

pub(crate) struct Window<'a> {
    task: &'a Task<'a>,
    /// The shape of the last chunk.
    shape: Option<Shape>,
    /// The last chunk ends a snapshot of all rows of its table.
    ends_table: bool,
    passed: Option<Passed>,
    /// The reason for which the next chunk waits, and the time of the next attempt.
    delay: Option<(String, Instant)>,
}

impl<'a> Window<'a> {
    pub(crate) fn new(task: &'a Task<'a>) -> Self {
        let window = Self { task, shape: None, ends_table: false, passed: None, delay: None };
        window.show();
        window
    }

    /// Obeys a row of the signal table.
    pub(crate) async fn obey(&mut self, row: &[Cell]) -> Result<(), Error> {
        let task = self.task;
        let text = |place| row.get(place).and_then(Cell::text).unwrap_or_default();
        let signal = task.incremental.lock().parse(text(0), text(1), text(2));
        self.apply(signal).await
    }

    /// Obeys the next signal from the topic. Returns whether there was one.
    pub(crate) async fn poll(&mut self) -> Result<bool, Error> {
        let signal = self.task.incremental.lock().poll(self.task.context)?;
        let has_signal = signal.is_some();
        self.apply(signal).await.map(|()| has_signal)
    }

    async fn apply(&mut self, signal: Option<Signal>) -> Result<(), Error> {
        let task = self.task;
        if let Some(signal) = signal {
            let mut wire = task.borrow().await?;
            // A snapshot closes only a gap that is known before it starts.
            audit::run(task, &mut wire).await?;
            let captured = partitions::streamed(&mut wire, task.config).await?;
            task.give_back(wire);
            let names: Vec<_> = captured.iter().map(catalog::Listed::full_name).collect();
            task.warnings.note_signal(&task.config.common, &signal, &names).await;
            task.incremental.lock().apply(signal, &names);
            self.delay = None;
        }
        self.show();
        Ok(())
    }

    /// The time until [`read`](Self::read) has work.
    pub(crate) fn due_in(&self) -> Option<Duration> {
        self.task.incremental.lock().request()?;
        Some(self.delay.as_ref().map_or(Duration::ZERO, |(_, at)| *at - Instant::now()))
    }

    /// Reads the next chunk. A table that cannot be read does not stop the stream. Returns whether it was given up.
    pub(crate) async fn read(&mut self) -> Result<bool, Error> {
        let task = self.task;
        let Some(request) = task.incremental.lock().request() else { return Ok(false) };
        let mut wire = task.borrow().await?;
        self.delay = None;
        let outcome = self.attempt(&mut wire, &request).await;
        match &outcome {
            Ok(()) => task.give_back(wire),
            Err(error) if error.is_transient() => {
                self.delay = Some((error.to_string(), Instant::now() + ERROR_PAUSE));
            }
            Err(error) => task.incremental.lock().skip(error),
        }
        self.show();
        Ok(outcome.is_err_and(|error| !error.is_transient()))
    }

    async fn attempt(&mut self, wire: &mut Wire, request: &Request) -> Result<(), Error> {
        let task = self.task;
        let table = catalog::table(wire, task.config, &request.table).await?;
        let table = table.ok_or_else(|| Error::fatal("it is gone, or no longer captured"))?;
        let mut xids = catalog::writers(wire, table.oid).await?;
        // Before a table's first chunk nothing is known, so each writer counts.
        if let Some(passed) = &self.passed
            && (passed.oid, &passed.table) == (table.oid, &request.table)
        {
            xids.retain(|xid| passed.xids.contains(xid));
        }
        let first = xids.first().copied();
        self.passed = Some(Passed { table: request.table.clone(), oid: table.oid, xids });
        if let Some(xid) = first {
            let reason =
                format!("the transaction {xid} has written to the table and has not ended");
            self.delay = Some((reason, Instant::now() + WRITERS_PAUSE));
            return Ok(());
        }
        let read = match chunks::read(task, wire, &table, request, self.shape.take()).await {
            // A condition that writes would fail each time.
            Err(error) if has_state(&error, "25006") => Err(Error::fatal(error)),
            outcome => outcome,
        }?;
        if request.condition.is_none() && request.cursor.is_none() {
            task.start_repair(&request.table);
        }
        self.ends_table = request.condition.is_none() && read.cursor.is_none();
        task.incremental.lock().hold(read.chunk, read.cursor, read.watermark.into());
        self.shape = Some(read.shape);
        Ok(())
    }

    /// Adds the records of a chunk whose watermark is at or before `position`. Returns whether there was such a chunk.
    pub(crate) fn release(
        &mut self,
        position: u64,
        emitter: &mut Emitter<'_>,
    ) -> Result<bool, Error> {
        let task = self.task;
        let Some(Shape { layout, .. }) = &mut self.shape else { return Ok(false) };
        let Some(rows) = task.incremental.lock().release(position.into()) else { return Ok(false) };
        let origin = Origin { micros: now_nanos() / 1000, ..Origin::default() };
        let source = task.source(&origin, &layout.names, constant(MARK), Some(position), position);
        for cells in rows {
            let change = Change::Read(layout.read(task, cells)?);
            emitter.change(&layout.table, change, source.clone(), None);
        }
        if self.ends_table {
            task.end_repair(&layout.table.name);
        }
        self.show();
        Ok(true)
    }

    pub(crate) fn truncate(&mut self, xid: u32, layout: &Layout) {
        self.pass(xid, layout);
        self.task.incremental.lock().truncate(&layout.table.name);
    }

    /// Takes a changed row out of the held chunk. If the change's record may not stand for the row, the row stays and
    /// gets the new values.
    pub(crate) fn change(
        &mut self,
        xid: u32,
        layout: &Layout,
        is_insert: bool,
        old: Option<&Old>,
        new: Option<&[Cell]>,
    ) {
        self.pass(xid, layout);
        let (common, table) = (&self.task.config.common, &*layout.table.name);
        let Some(shape) = &self.shape else { return };
        let mut core = self.task.incremental.lock();
        if !core.holds(table) {
            return;
        }
        let key = |cells: &[Cell]| Some(key_bytes(&key_texts(&shape.key, layout, cells)?));
        let (old_key, new_key) = (old.map(|old| key(&old.cells)), new.map(key));
        if old_key == Some(None) || new_key == Some(None) {
            return core.discard(table);
        }
        let (old_key, new_key) = (old_key.flatten(), new_key.flatten());
        let moves = old_key.is_some() && old_key != new_key;
        if let Some(old_key) = old_key.filter(|_| moves) {
            core.remove(table, &old_key);
        }
        let (Some(new), Some(key)) = (new, new_key) else { return };
        let may_be_skipped = match is_insert {
            true => common.skips("c"),
            false => common.skips("u") || common.skips("c") || common.skips_unchanged,
        };
        if !may_be_skipped && !new.contains(&Cell::Unchanged) {
            core.remove(table, &key);
        } else if let Some(places) = shape.layout.places_of(layout) {
            core.replace(table, &key, |row| update(row, new, &places));
        } else {
            core.discard(table);
        }
    }

    fn pass(&mut self, xid: u32, layout: &Layout) {
        if let Some(passed) = self.passed.as_mut().filter(|it| layout.table.name == it.table) {
            passed.xids.insert(xid);
            self.passed.take_if(|passed| passed.xids.len() > PASSED_MAX);
        }
    }

    fn show(&self) {
        self.task.warnings.follow(&self.task.incremental.lock());
        let mut status = self.task.incremental.lock().status();
        if let (Json::Object(facts), Some((reason, _))) = (&mut status, &self.delay) {
            facts.insert("waiting".to_owned(), reason.as_str().into());
        }
        self.task.context.progress().set(STATUS, status);
    }
}

/// Returns the new size of the row.
fn update(row: &mut [Cell], new: &[Cell], places: &[usize]) -> usize {
    for (cell, place) in new.iter().zip(places) {
        match (cell, row.get_mut(*place)) {
            // A copy does not keep the whole buffer of the socket alive.
            (Cell::Text(text), Some(own)) => *own = Cell::Text((**text).into()),
            (Cell::Null, Some(own)) => *own = Cell::Null,
            _ => {}
        }
    }
    chunks::size(row)
}
