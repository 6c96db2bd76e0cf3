//! The snapshots that signals ask for: the queries behind `headwater_debezium::incremental`.

use crate::cascades;
use crate::catalog;
use crate::cell::Cell;
use crate::changes::Changes;
use crate::column::{Column, Definition, Kind};
use crate::layout::Layout;
use crate::mapped::Mapped;
use crate::name::Name;
use crate::position::Position;
use crate::server;
use crate::session::Spare;
use crate::snapshot::{cells, places, select_list};
use crate::task::{Provenance, Task};
use crate::values::Origin;
use headwater_connector::{Error, Json, json};
use headwater_debezium::envelope::{Change, constant};
use headwater_debezium::incremental::{Chunk, Incremental, MARK, Request, Signal};
use headwater_mysql::{Fault, Row, Session, quote_name};
use std::time::Duration;
use tokio::time::Instant;

/// The pause after a chunk could not be read yet.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// A lock was not granted in time, two transactions have waited for each other, or DDL came between.
const LATER: [u16; 3] = [1205, 1213, 1412];

/// The table whose snapshot runs.
struct Current {
    name: Name,
    definition: Definition,
    layout: Layout,
}

pub(crate) struct Chunks {
    pub incremental: Incremental<Vec<Cell>>,
    current: Option<Current>,
    spare: Spare,
    not_before: Option<Instant>,
    /// The last chunk ends a snapshot of all rows of its table.
    ends_table: bool,
}

impl Chunks {
    pub(crate) fn new(incremental: Incremental<Vec<Cell>>) -> Self {
        Self {
            incremental,
            current: None,
            spare: Spare::default(),
            not_before: None,
            ends_table: false,
        }
    }

    /// Obeys a new row of the table for signals.
    pub(crate) async fn signal(&mut self, task: &Task<'_>, cells: &[Cell]) -> Result<(), Error> {
        let text = |index: usize| match cells.get(index) {
            Some(Cell::Bytes(bytes)) => String::from_utf8_lossy(bytes),
            _ => "".into(),
        };
        match self.incremental.parse(&text(0), &text(1), &text(2)) {
            Some(signal) => self.obey(task, signal).await,
            None => Ok(()),
        }
    }

    async fn obey(&mut self, task: &Task<'_>, signal: Signal) -> Result<(), Error> {
        let tables = catalog::tables(self.spare.get(task).await?, task.config).await?;
        let names = Vec::from_iter(tables.iter().map(|it| it.name.to_string()));
        task.warnings.note_signal(&task.config.common, &signal, &names).await;
        self.incremental.apply(signal, &names);
        Ok(())
    }

    /// DDL has changed a table or a database.
    pub(crate) fn forget(&mut self, name: &Name) {
        if let Some(current) = self.current.take_if(|it| name.covers(&it.name)) {
            self.incremental.discard(&current.name.to_string());
        }
    }

    /// Keeps the held chunk from overwriting a change.
    pub(crate) fn change(
        &mut self,
        task: &Task<'_>,
        table: &Mapped,
        old: Option<&[Cell]>,
        new: Option<&[Cell]>,
    ) {
        let (Some(current), Some(layout)) = (&self.current, &table.layout) else { return };
        let (name, definition) = (&*layout.table.name, &current.definition);
        if !self.incremental.holds(name) {
            return;
        }
        let names =
            |it: &'_ Definition| Vec::from_iter(it.columns.iter().map(|it| it.name.clone()));
        let is_same = table.definition.key == definition.key
            && (table.definition.columns == definition.columns
                || names(&table.definition) == names(definition));
        if !is_same {
            return self.incremental.discard(name);
        }
        let [old_key, new_key] = [old, new].map(|it| it.map(|cells| definition.identity(cells)));
        if let Some(key) = old_key.filter(|it| Some(it) != new_key.as_ref()) {
            self.incremental.remove(name, &key);
        }
        let (Some(key), Some(new)) = (new_key, new) else { return };
        let common = &task.config.common;
        if common.skips("c") || common.skips("u") || common.skips_unchanged {
            self.incremental.replace(name, &key, |row| {
                *row = new.to_vec();
                new.iter().map(Cell::size).sum()
            });
        } else {
            self.incremental.remove(name, &key);
        }
    }

    /// Reads the next chunk if one is due, and adds its records once the stream has reached it. The stream is between
    /// two transactions. Returns whether a chunk is done.
    pub(crate) async fn advance(
        &mut self,
        task: &Task<'_>,
        changes: &mut Changes<'_>,
    ) -> Result<bool, Error> {
        while let Some(signal) = self.incremental.poll(task.context)? {
            self.obey(task, signal).await?;
        }
        if self.incremental.table().is_none() {
            self.current = None;
            return Ok(false);
        }
        if let Some(request) = self.incremental.request()
            && self.not_before.is_none_or(|it| it <= Instant::now())
        {
            // A failed login must not give a table up.
            self.spare.get(task).await?;
            match self.read(task, &request, &changes.position).await {
                Ok(true) => {}
                Err(fault) if !fault.error.is_transient() || fault.is_missing_table() => {
                    self.incremental.skip(fault.error);
                }
                Err(fault) if !LATER.contains(&fault.code) => return Err(fault.error),
                _ => self.not_before = Some(Instant::now() + RETRY_INTERVAL),
            }
        }
        let Some(Current { layout, .. }) = &mut self.current else { return Ok(false) };
        let Some(rows) = self.incremental.release(changes.position.place.rank()) else {
            return Ok(false);
        };
        let provenance = Provenance::of_snapshot(&changes.position.place);
        for cells in rows {
            let source = task.source(&provenance, &layout.names, constant(MARK), 0);
            let values = layout.values(task, cells, Origin::Query)?;
            changes.emitter.change(&layout.table, Change::Read(layout.image(values)), source, None);
        }
        if self.ends_table {
            task.warnings.end_repairs(|table| layout.table.name == table);
        }
        Ok(true)
    }

    /// Returns false if the server does not yet show all that the stream has read.
    async fn read(
        &mut self,
        task: &Task<'_>,
        request: &Request,
        position: &Position,
    ) -> Result<bool, Fault> {
        let session = self.spare.get(task).await?;
        let current = match self.current.take() {
            Some(current)
                if request.cursor.is_some() && current.name.to_string() == request.table =>
            {
                current
            }
            _ => describe(task, session, &request.table).await?,
        };
        let Current { name, definition, layout } = self.current.insert(current);
        // The server logs a commit before it shows it. Where no ids tell, a lock on the rows waits for that commit.
        let lock = match position.gtids.as_ref().filter(|_| !task.server.is_mariadb) {
            Some(read)
                if task.server.end(session).await?.gtids.is_some_and(|it| it.contains(read)) =>
            {
                ""
            }
            Some(_) => return Ok(false),
            None => "lock in share mode",
        };
        session.query("set innodb_lock_wait_timeout = 1").await?;
        session.query("set session transaction isolation level read committed, read only").await?;
        let key = Key(definition.key.iter().filter_map(|it| definition.columns.get(*it)).collect());
        let (marks, table) = (key.list(mark), name.quoted());
        let cursor = |name: &str| request.cursor.as_ref().and_then(|it| it.get(name)).cloned();
        let mut last = cursor("last");
        if last.is_none() {
            let order = key.list(|it| format!("{} desc", quote_name(&it.name)));
            let row = session
                .row(&format!("select {marks} from {table} order by {order} limit 1"))
                .await?;
            last = Some(json!(row.0)).filter(|_| !row.0.is_empty());
        }
        let mut texts = Vec::new();
        let (after, condition) = (cursor("after"), request.condition.as_deref().unwrap_or("true"));
        let from =
            after.as_ref().map_or(Ok("true".to_owned()), |it| key.greater(it, &mut texts))?;
        let past = last.as_ref().map_or(Ok("true".to_owned()), |it| key.greater(it, &mut texts))?;
        // The user's own query may leave columns out, and a lock covers only the tables of its own query.
        let (columns, table) = match task.config.common.snapshot_query(&request.table) {
            Some(query) => {
                let (query, alias) =
                    (query.trim_end().trim_end_matches(';'), quote_name(&name.table));
                (format!("{alias}.*"), format!("({query}\n{lock}) {alias}"))
            }
            None => {
                let places = layout.places().chain(definition.key.iter().copied());
                (select_list(definition, places), table)
            }
        };
        let sql = format!(
            "select {columns}, {marks} from {table} where ({from}) and not ({past}) and ({condition}\n) order by {} limit {} {lock}",
            key.list(|it| quote_name(&it.name)),
            request.rows_max,
        );
        let mut rows = session.select(&sql, &texts).await?;
        let (places, mut chunk, mut after) =
            (places(definition, &rows.names()), Chunk::new(request), Vec::new());
        chunk.has_secret_order =
            key.0.iter().any(|it| task.config.common.withholds(&format!("{name}.{}", it.name)));
        while let Some(mut row) = rows.next().await? {
            if !chunk.is_full() {
                after = row.split_off(row.len().saturating_sub(key.0.len()));
                let cells = cells(definition, &places, row);
                let bytes = cells.iter().map(Cell::size).sum();
                chunk.push(definition.identity(&cells), cells, bytes);
            }
        }
        let cursor = chunk.is_full().then(|| json!({"after": Row::new(after).0, "last": last}));
        if request.condition.is_none() && request.cursor.is_none() {
            task.warnings.start_repairs(|table| table == request.table);
            cascades::check(task, session, name).await?;
        }
        self.ends_table = request.condition.is_none() && cursor.is_none();
        self.incremental.hold(chunk, cursor, server::log_end(session).await?.rank());
        Ok(true)
    }
}

async fn describe(task: &Task<'_>, session: &mut Session, table: &str) -> Result<Current, Fault> {
    let mut names = catalog::tables(session, task.config).await?.into_iter().map(|it| it.name);
    let name = names
        .find(|it| it.to_string() == table)
        .ok_or_else(|| Error::fatal("it is gone or not captured"))?;
    let definition = task.describe(session, &name).await?;
    let is_inexact = |place: &usize| {
        definition
            .columns
            .get(*place)
            .is_none_or(|it| matches!(it.kind, Kind::Float { .. } | Kind::Point | Kind::Geometry))
    };
    if definition.key.is_empty() || definition.key.iter().any(is_inexact) {
        return Err(Error::fatal("it needs a primary key without FLOAT and geometry").into());
    }
    Ok(Current { layout: Layout::new(task, &name, &definition)?, name, definition })
}

/// The columns of a table's key.
struct Key<'a>(Vec<&'a Column>);

impl Key<'_> {
    fn list(&self, item: impl Fn(&Column) -> String) -> String {
        self.0.iter().map(|it| item(it)).collect::<Vec<_>>().join(", ")
    }

    /// The condition for the rows after the key with these marks. It adds a text for each `?`.
    fn greater<'t>(&self, marks: &'t Json, texts: &mut Vec<&'t str>) -> Result<String, Error> {
        let changed = || Error::fatal("its key has changed; send the signal again");
        let marks = marks.as_array().filter(|it| it.len() == self.0.len()).ok_or_else(changed)?;
        let mut cases = Vec::new();
        for count in 1..=marks.len() {
            let mut terms = Vec::new();
            for (column, mark) in self.0.iter().zip(marks).take(count) {
                let mark = mark.as_str().ok_or_else(changed)?;
                // The server compares a number with a text only roughly.
                let value = match column.kind {
                    _ if is_number(column) => {
                        mark.parse::<f64>().map(|_| mark).map_err(|_| changed())?
                    }
                    Kind::Binary { .. } => "unhex(?)",
                    _ => "?",
                };
                texts.extend((!is_number(column)).then_some(mark));
                let sign = if terms.len() + 1 == count { '>' } else { '=' };
                terms.push(format!("{} {sign} {value}", quote_name(&column.name)));
            }
            cases.push(terms.join(" and "));
        }
        Ok(cases.join(" or "))
    }
}

/// The labels of an `ENUM` and a `SET` are sorted by their numbers.
fn is_number(column: &Column) -> bool {
    use Kind::{Bit, Decimal, Double, Enum, Int, Set, Year};
    matches!(column.kind, Int { .. } | Decimal { .. } | Double | Year | Bit(_) | Enum(_) | Set(_))
}

/// The expression that gives a column's value as the text for a cursor.
fn mark(column: &Column) -> String {
    let name = quote_name(&column.name);
    match column.kind {
        Kind::Bit(_) | Kind::Enum(_) | Kind::Set(_) => {
            format!("cast(cast({name} as unsigned) as char)")
        }
        Kind::Binary { .. } => format!("hex({name})"),
        _ => format!("cast({name} as char)"),
    }
}
