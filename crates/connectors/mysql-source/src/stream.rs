//! Reads the log, and sends its changes in batches.

use crate::buffer::Buffer;
use crate::changes::Changes;
use crate::chunks::Chunks;
use crate::ddl;
use crate::event::{Event, Operation, Query, Rows};
use crate::gaps::{self, Gaps};
use crate::input::{Input, malformed};
use crate::layout::Layout;
use crate::log::{Entry, Log};
use crate::name::Name;
use crate::position::Position;
use crate::session::Spare;
use crate::settings::is_system;
use crate::sql::{Ddl, Statement};
use crate::store::Carry;
use crate::tables::Tables;
use crate::task::{ROW_PLACE, Task};
use crate::values::Origin;
use futures_util::FutureExt;
use headwater_connector::{Error, Json};
use headwater_debezium::envelope::{Change, now_nanos};
use headwater_debezium::incremental;
use headwater_debezium::task::{BATCH_BYTES_MAX, BATCH_RECORDS_MAX};
use headwater_formats::Value;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The least time between two offsets without records, and the longest wait for an event.
const QUIET_INTERVAL: Duration = Duration::from_secs(1);

struct Stream<'a> {
    task: &'a Task<'a>,
    log: Buffer,
    changes: Changes<'a>,
    tables: Tables,
    chunks: Chunks,
    gaps: Gaps,
    spare: Spare,
    /// The offset of the last batch, and its time.
    sent: Option<(Json, Instant)>,
    batch_bytes: usize,
    next_heartbeat: Instant,
    /// The server's last word was that it has nothing to send.
    is_idle: bool,
}

pub(crate) async fn run(
    task: &Task<'_>,
    log: Log,
    position: Position,
    tables: Tables,
    chunks: Chunks,
    gaps: Gaps,
) -> Result<(), Error> {
    let mut stream = Stream {
        task,
        log: Buffer::new(log),
        changes: Changes::new(task, position)?,
        tables,
        chunks,
        gaps,
        spare: Spare::default(),
        sent: None,
        batch_bytes: 0,
        next_heartbeat: Instant::now(),
        is_idle: true,
    };
    loop {
        let entry = stream.next().await?;
        stream.apply(entry).await?;
        stream.snapshot_chunk().await?;
        if stream.batch_bytes >= BATCH_BYTES_MAX
            || stream.changes.emitter.records.len() >= BATCH_RECORDS_MAX
        {
            stream.flush().await?;
        }
    }
}

impl Stream<'_> {
    /// Sends the records so far before it waits for the server.
    async fn next(&mut self) -> Result<Entry, Error> {
        let (config, charsets) = (self.task.config, &self.task.charsets);
        let wait = config.common.heartbeat.map_or(QUIET_INTERVAL, |it| it.min(QUIET_INTERVAL));
        let mut silence = Duration::ZERO;
        loop {
            let outcome = match self.log.next(charsets).now_or_never() {
                Some(outcome) => Ok(outcome),
                None => {
                    self.flush().await?;
                    if self.snapshot_chunk().await? {
                        continue;
                    }
                    timeout(wait, self.log.next(charsets)).await
                }
            };
            match outcome {
                Ok(Ok(None)) => self.log.scan(self.task).await?,
                Ok(Ok(Some(entry))) => return Ok(entry),
                Ok(Err(error)) => return Err(error),
                Err(_) if silence < config.silence_max => silence += wait,
                Err(_) => {
                    return Err(Error::transient("the server has stopped sending heartbeats"));
                }
            }
        }
    }

    async fn apply(&mut self, entry: Entry) -> Result<(), Error> {
        let task = self.task;
        self.batch_bytes += entry.bytes;
        self.changes.enter(&entry);
        match entry.event {
            Event::Heartbeat => {
                self.is_idle = true;
                if self.changes.group.is_some() {
                    return Ok(());
                }
            }
            // Debezium counts only the events within a compressed transaction.
            Event::Payload => return Ok(()),
            Event::Group { gtid, micros, begins, is_xa } => {
                // A crash of the server may leave a transaction without its end.
                self.rolled_back()?;
                self.is_idle = false;
                self.changes.open(gtid, micros);
                if begins {
                    self.changes.begin(is_xa);
                }
            }
            Event::Query(query) => self.query(&query).await?,
            Event::RowsQuery(sql) if task.config.includes_query => {
                self.changes.provenance.query = sql.into()
            }
            Event::TableMap(number, event) => {
                let at = (&self.changes.event_end, self.changes.position.gtids.as_ref());
                self.tables.map(task, &mut self.spare, (number, event), at).await?;
            }
            Event::Rows(rows) => self.rows(&rows).await?,
            Event::End => self.end(),
            Event::Unreadable(code) => {
                let fact = format!("the log has an incident or an unknown event of type {code}");
                task.unreadable(
                    &self.changes.provenance.place,
                    &fact,
                    "see the server's error log",
                )?;
            }
            Event::Rotate(_) | Event::Format | Event::RowsQuery(_) | Event::Other => {}
        }
        self.changes.leave();
        Ok(())
    }

    fn end(&mut self) {
        self.changes.end();
        self.tables.end_transaction();
    }

    fn rolled_back(&self) -> Result<(), Error> {
        if self.changes.group.as_ref().is_none_or(|it| !it.has_captured_rows) {
            return Ok(());
        }
        let fact = "a transaction with changes of a captured table has no end, or rolls back to an unknown savepoint";
        let fix = "see the server's error log";
        self.task.unreadable(&self.changes.provenance.place, fact, fix)
    }

    async fn query(&mut self, query: &Query) -> Result<(), Error> {
        let (task, config) = (self.task, self.task.config);
        let fold = |name: &Name| task.server.fold(name);
        match &query.statement {
            Statement::Begin { is_xa } => {
                self.changes.provenance.thread = query.thread.into();
                self.changes.begin(*is_xa);
                return Ok(());
            }
            Statement::Rollback { .. } => self.rolled_back()?,
            Statement::Write(names) => match names.iter().find(|it| config.reads(it)) {
                Some(name) => {
                    let fact = format!("the log has a statement in place of the changed rows of {name}");
                    task.unreadable(&self.changes.provenance.place, &fact, "set binlog_format=ROW in all sessions")?;
                }
                None if !names.is_empty() && names.iter().all(|it| is_system(&it.database)) => {}
                None => task.warn(
                    "the log has statements in place of rows, so it lacks the changes that their triggers, views and \
                     functions make: set binlog_format=ROW in all sessions"
                        .to_owned(),
                ),
            },
            Statement::Truncate(name) if config.captures(name) => self.truncate(&fold(name)).await?,
            Statement::Ddl(ddl) => self.ddl(query, ddl, &Vec::from_iter(ddl.names().iter().map(fold))).await?,
            Statement::Commit | Statement::Savepoint(_) | Statement::Truncate(_) | Statement::Other => {}
        }
        if query.statement.ends_transaction() || !self.changes.is_in_transaction() {
            self.end();
        }
        Ok(())
    }

    async fn truncate(&mut self, name: &Name) -> Result<(), Error> {
        let task = self.task;
        self.chunks.incremental.truncate(&name.to_string());
        if task.config.common.skips("t") {
            self.gaps.truncate(task, name);
            return Ok(());
        }
        let definition = match self.tables.definition(task, name) {
            Some(definition) => definition,
            None => task.describe(self.spare.get(task).await?, name).await?,
        };
        let layout = Layout::new(task, name, &definition)?;
        self.changes.step(0, |emitter, from, id| {
            emitter.change(
                &layout.table,
                Change::Truncate,
                task.source(from, &layout.names, Value::Null, 0),
                id,
            );
            Ok(())
        })?;
        Ok(())
    }

    async fn ddl(&mut self, query: &Query, ddl: &Ddl, names: &[Name]) -> Result<(), Error> {
        let (task, config) = (self.task, self.task.config);
        crate::masks::check_renames(config, ddl)?;
        let before = gaps::before(task, &self.tables, names);
        crate::masks::check_table_renames(task, ddl, &before)?;
        self.tables.apply(task, &mut self.spare, ddl, &self.changes.event_end).await?;
        self.gaps.ddl(task, &mut self.spare, (&query.sql, ddl), (&before, &self.tables)).await?;
        names.iter().for_each(|it| self.chunks.forget(it));
        for (table, rows) in self.gaps.outdated.drain(..) {
            task.warnings.repair_values(
                &config.common,
                (&table, rows),
                &mut self.chunks.incremental,
            );
        }
        if names.iter().any(|it| !it.table.is_empty() && config.captures(it)) {
            task.note_table();
        }
        let is_captured = |it: &&Name| {
            if it.table.is_empty() {
                config.captures_database(&it.database)
            } else {
                config.captures(it)
            }
        };
        if let Some(Name { database, table }) =
            names.iter().rfind(is_captured).filter(|_| config.sends_ddl)
        {
            let names =
                [database.as_str().into(), Some(table.as_str()).filter(|it| !it.is_empty()).into()];
            self.changes.step(0, |emitter, from, _| {
                let source = task.source(from, &names, Value::Null, 0);
                emitter.records.push(ddl::record(task, query, database, source)?);
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Whether the connector can read the rows, and must.
    fn admit(&mut self, rows: &Rows) -> Result<bool, Error> {
        let (task, place) = (self.task, &self.changes.provenance.place);
        // A statement may end with an event that has neither rows nor a table.
        if rows.images.is_empty() {
            return Ok(false);
        }
        // An offset that a person has set may lie within a transaction.
        let is_in_transaction = self.changes.is_in_transaction();
        let table =
            self.tables.get(rows.table).filter(|_| is_in_transaction).ok_or_else(malformed)?;
        let (Some(table), Some(group)) = (table, &mut self.changes.group) else { return Ok(false) };
        let name = &table.name;
        self.gaps.note_row(name);
        if group.is_xa && !task.config.sends_prepared {
            return Err(Error::fatal(format!(
                "at {place} an XA transaction changes {name}, and it may still roll back: set \
                 xa.handling.mode=prepare to send such changes in any case, as Debezium does"
            )));
        }
        let (fact, fix) = if rows.operation == Operation::PartialUpdate {
            ("only the changed parts of JSON", "set binlog_row_value_options='' in all sessions")
        } else if !rows.is_whole {
            ("only some columns", "set binlog_row_image=FULL in all sessions")
        } else if rows.column_count == 0 || rows.column_count != table.storages.len() {
            return Err(malformed());
        } else {
            group.has_captured_rows = true;
            return Ok(true);
        };
        task.unreadable(place, &format!("the log has {fact} for a change of {name}"), fix)
            .map(|()| false)
    }

    async fn rows(&mut self, rows: &Rows) -> Result<(), Error> {
        if !self.admit(rows)? {
            return Ok(());
        }
        let (task, mut input, mut index) = (self.task, Input(&rows.images), 0_u64);
        self.tables.check_labels(task, &mut self.spare, (rows.table, &rows.images)).await?;
        let mut template = None;
        while !input.is_empty() {
            let table = self.tables.get(rows.table).flatten().ok_or_else(malformed)?;
            let mut image =
                |has: bool| has.then(|| table.cells(&mut input, &rows.images)).transpose();
            let old = image(rows.operation != Operation::Insert)?.flatten();
            let new = image(rows.operation != Operation::Delete)?.flatten();
            let signal = new.as_ref().filter(|_| table.is_channel && old.is_none()).cloned();
            self.chunks.change(task, table, old.as_deref(), new.as_deref());
            let is_new = self.changes.step(index, |emitter, from, id| {
                let Some(layout) = &mut table.layout else { return Ok(()) };
                // Both rows are read before a key is taken, because either may change the schemas.
                let old = old.map(|it| layout.values(task, it, Origin::Log)).transpose()?;
                let new = new.map(|it| layout.values(task, it, Origin::Log)).transpose()?;
                let change = match (old.map(|it| layout.image(it)), new.map(|it| layout.image(it)))
                {
                    (None, Some(new)) => Change::Create(new),
                    (old, Some(new)) => Change::Update(old, new),
                    (Some(old), None) => Change::Delete(old),
                    // The row belongs to the history of a system-versioned table.
                    (None, None) => return Ok(()),
                };
                let shared = template.get_or_insert_with(|| {
                    emitter.template(task.source(from, &layout.names, Value::Null, 0), ROW_PLACE)
                });
                emitter.change_with(
                    &layout.table,
                    change,
                    (&*shared, Value::Int32(index as i32)),
                    id,
                );
                Ok(())
            })?;
            if let Some(cells) = signal.filter(|_| is_new) {
                self.chunks.signal(task, &cells).await?;
            }
            index += 1;
            if self.changes.emitter.records.len() >= BATCH_RECORDS_MAX {
                self.flush().await?;
            }
        }
        Ok(())
    }

    /// Moves a signal's snapshot on, and returns whether it has finished a chunk.
    async fn snapshot_chunk(&mut self) -> Result<bool, Error> {
        let is_done = self.changes.is_between_transactions()
            && self.chunks.advance(self.task, &mut self.changes).await?;
        if is_done {
            self.flush().await?;
        }
        Ok(is_done)
    }

    /// Sends the records so far. Without records it sends only the offset, so that it stays within the log.
    async fn flush(&mut self) -> Result<(), Error> {
        let (config, progress) = (self.task.config, self.task.context.progress());
        if let Some(interval) =
            config.common.heartbeat.filter(|_| self.next_heartbeat <= Instant::now())
        {
            if let Some(query) = &config.common.heartbeat_query {
                self.spare.get(self.task).await?.query(query).await?;
            }
            self.next_heartbeat = Instant::now() + interval;
            self.changes.emitter.heartbeat()?;
        }
        self.batch_bytes = 0;
        let micros = self.changes.provenance.micros;
        progress.set(
            "lag_ms",
            if self.is_idle { 0 } else { (now_nanos() / 1_000_000 - micros / 1000).max(0) },
        );
        self.task.warnings.follow(&self.chunks.incremental);
        progress.set(incremental::STATUS, self.chunks.incremental.status());
        let records = std::mem::take(&mut self.changes.emitter.records);
        if records.is_empty()
            && self.sent.as_ref().is_some_and(|(_, at)| at.elapsed() < QUIET_INTERVAL)
        {
            return Ok(());
        }
        let mut offset = self.changes.position.offset(micros);
        self.chunks.incremental.store(&mut offset);
        self.gaps.store(self.task, &mut offset);
        self.tables.attach(self.task, &mut offset, Carry::Much).await?;
        if !records.is_empty() || self.sent.as_ref().is_none_or(|(sent, _)| *sent != offset) {
            self.task.send(records, offset.clone()).await?;
            self.sent = Some((offset, Instant::now()));
        }
        Ok(())
    }
}
