//! Sends all rows of the captured tables, as one transaction sees them.

use crate::catalog::{self, Listed};
use crate::cell::Cell;
use crate::column::Definition;
use crate::layout::Layout;
use crate::name::Name;
use crate::permissions;
use crate::position::{Place, Position};
use crate::schema::Schema;
use crate::settings::Locking;
use crate::task::{Provenance, Task};
use crate::values::Origin;
use headwater_connector::internal::Template;
use headwater_connector::{Error, Json, Record, json};
use headwater_debezium::envelope::{Change, Emitter, MARK_PLACE, snapshot_mark};
use headwater_debezium::task::{BATCH_BYTES_MAX, BATCH_RECORDS_MAX};
use headwater_formats::Value;
use headwater_mysql::{Fault, Session, quote_name};
use std::collections::BTreeMap;
use std::sync::Arc;

const LOCK_WAIT_TIMEOUT: u16 = 1205;

/// An open transaction, and the position of the log that it sees.
pub(crate) struct View {
    session: Session,
    /// The connection that holds writers back.
    lock: Option<Session>,
    names: Vec<Name>,
    schema: Schema,
    estimates: BTreeMap<Name, u64>,
    pub position: Position,
}

/// The tables that a snapshot or a scan reads.
pub(crate) struct Contents<'a> {
    pub names: &'a [&'a Name],
    pub schema: &'a Schema,
    pub estimates: &'a BTreeMap<Name, u64>,
}

/// A row that waits, because its record must say whether it is the last.
struct Held {
    cells: Vec<Cell>,
    is_first_of_table: bool,
}

struct Output<'a> {
    task: &'a Task<'a>,
    emitter: Emitter<'a>,
    provenance: Provenance,
    /// The rows of a table differ only in the mark of their block `source`.
    template: Option<Arc<Template>>,
    rows: u64,
}

impl View {
    /// `other` reads the catalog, because within a transaction MariaDB omits a table that DDL is waiting for.
    pub(crate) async fn open(task: &Task<'_>, other: &mut Session) -> Result<Self, Error> {
        let (config, server) = (task.config, &task.server);
        let mut session = task.connect().await?;
        session.query("set session transaction isolation level repeatable read").await?;
        server.lift_time_limit(&mut session).await?;
        let estimates = catalog::estimates(other).await?;
        let mut lock = if config.needs_lock(server) { lock(task).await? } else { None };
        // Without a lock, the view may see a few more transactions, whose changes then come twice.
        let mut position = match lock {
            Some(_) => server.end(&mut session).await?,
            None => server.committed_end(config, &mut session).await?,
        };
        session.query("start transaction with consistent snapshot, read only").await?;
        if server.is_mariadb {
            let rows = session.query("show status like 'binlog_snapshot_%'").await?;
            let [file, pos] = rows.as_slice() else {
                return Err(Error::fatal("the server does not tell the position of a snapshot"));
            };
            let place = Place { file: file.text(1).into(), pos: pos.number(1) };
            position = server.at(&mut session, place).await?;
        }
        // The log has the rows of a prepared transaction before this position, and the view lacks them.
        if session.query("xa recover").await.is_ok_and(|rows| !rows.is_empty()) {
            return Err(Error::transient(
                "the snapshot waits for the prepared XA transactions that XA RECOVER shows",
            ));
        }
        let mut tables = catalog::tables(other, config).await?;
        tables.retain(|it| config.common.is_in_snapshot(&it.name.to_string()));
        let names: Vec<_> = tables.iter().map(|it| &it.name).collect();
        permissions::open(&mut session, &names).await?;
        for Listed { name, has_transactions } in &tables {
            if !has_transactions && config.locking != Locking::Extended {
                task.warn(format!(
                    "{name} has no transactions, so its snapshot may have changes that the stream repeats: set snapshot.locking.mode=extended"
                ));
            }
        }
        if let Some(mut lock) = lock.take_if(|_| config.locking != Locking::Extended) {
            lock.query("unlock tables").await?;
        }
        let schema = catalog::define(task, other, &names).await?;
        let names = tables.into_iter().map(|it| it.name).collect();
        Ok(Self { session, lock, names, schema, estimates, position })
    }

    /// Sends the rows with `offset`, but returns the last ones.
    pub(crate) async fn send(
        mut self,
        task: &Task<'_>,
        offset: &Json,
    ) -> Result<Vec<Record>, Error> {
        let names: Vec<_> = self.names.iter().collect();
        let contents = Contents { names: &names, schema: &self.schema, estimates: &self.estimates };
        let records = contents.send(task, &mut self.session, &self.position.place, offset).await?;
        self.session.query("commit").await?;
        if let Some(lock) = &mut self.lock {
            lock.query("unlock tables").await?;
        }
        Ok(records)
    }
}

impl Contents<'_> {
    /// Sends the rows with `offset`, but returns the last ones. A batch may hold the rows of many tables.
    pub(crate) async fn send(
        &self,
        task: &Task<'_>,
        session: &mut Session,
        place: &Place,
        offset: &Json,
    ) -> Result<Vec<Record>, Error> {
        let (config, tables, provenance) =
            (task.config, self.names, Provenance::of_snapshot(place));
        let emitter = Emitter::new(&config.common, config.connector)?;
        let mut output = Output { task, emitter, provenance, template: None, rows: 0 };
        let estimate: u64 = tables.iter().filter_map(|it| self.estimates.get(it)).sum();
        let show = |done: usize, rows: u64| {
            let table = tables.get(done).map(ToString::to_string);
            let progress = json!({
                "table": table, "tables_done": done, "tables": tables.len(), "rows": rows, "rows_estimate": estimate,
            });
            task.context.progress().set("snapshot", progress);
        };
        let (mut last_of_table, mut batch_bytes) = (None::<(Layout, Held)>, 0);
        for (done, name) in tables.iter().enumerate() {
            show(done, output.rows);
            let gone =
                || Error::transient(format!("{name} is gone, or its columns cannot be read"));
            let definition = &self.schema.table(name).ok_or_else(gone)?.resolve(&task.charsets);
            let mut layout = Layout::new(task, name, definition)?;
            let own = format!(
                "select {} from {}",
                select_list(definition, layout.places()),
                name.quoted()
            );
            let sql = config.common.snapshot_query(&name.to_string()).unwrap_or(&own);
            let mut rows = session.select(sql, &[]).await?;
            let (places, mut held) = (places(definition, &rows.names()), None);
            while let Some(row) = rows.next().await? {
                let cells = cells(definition, &places, row);
                batch_bytes += cells.iter().map(Cell::size).sum::<usize>();
                if let Some((mut layout, row)) = last_of_table.take() {
                    output.add(&mut layout, row, true, false)?;
                }
                let is_first_of_table = held.is_none();
                if let Some(row) = held.replace(Held { cells, is_first_of_table }) {
                    output.add(&mut layout, row, false, false)?;
                }
                if output.emitter.records.len() >= BATCH_RECORDS_MAX
                    || batch_bytes >= BATCH_BYTES_MAX
                {
                    batch_bytes = 0;
                    task.send(std::mem::take(&mut output.emitter.records), offset.clone()).await?;
                    show(done, output.rows);
                }
            }
            last_of_table = held.map(|row| (layout, row)).or(last_of_table);
        }
        if let Some((mut layout, row)) = last_of_table {
            output.add(&mut layout, row, true, true)?;
        }
        show(tables.len(), output.rows);
        Ok(output.emitter.records)
    }
}

impl Output<'_> {
    fn add(
        &mut self,
        layout: &mut Layout,
        row: Held,
        ends_table: bool,
        ends_all: bool,
    ) -> Result<(), Error> {
        let mark = snapshot_mark(self.rows == 0, ends_all, row.is_first_of_table, ends_table);
        if row.is_first_of_table {
            self.template = None;
        }
        let template = self.template.get_or_insert_with(|| {
            let source = self.task.source(&self.provenance, &layout.names, Value::Null, 0);
            self.emitter.template(source, MARK_PLACE)
        });
        let values = layout.values(self.task, row.cells, Origin::Query)?;
        let change = Change::Read(layout.image(values));
        self.emitter.change_with(&layout.table, change, (&*template, mark), None);
        self.rows += 1;
        Ok(())
    }
}

/// Holds back all commits, or else those of the captured tables.
///
/// Hosted servers refuse the global lock. It also waits for each running query, and all writers wait behind it. So after
/// one timeout the snapshot does not ask for it again.
async fn lock(task: &Task<'_>) -> Result<Option<Session>, Error> {
    let mut session = task.connect().await?;
    let is_busy = |fault: &Fault| fault.code == LOCK_WAIT_TIMEOUT;
    let was_busy = match session.query("flush tables with read lock").await {
        Err(fault) if fault.is_denied() || is_busy(&fault) => is_busy(&fault),
        outcome => return Ok(outcome.map(|_| Some(session))?),
    };
    let tables = catalog::tables(&mut session, task.config).await?;
    let list: Vec<_> = tables.iter().map(|it| format!("{} read", it.name.quoted())).collect();
    if list.is_empty() {
        return Ok(None);
    }
    match session.query(&format!("lock tables {}", list.join(", "))).await {
        Err(fault)
            if task.config.locking == Locking::Minimal
                && (is_busy(&fault) || (was_busy && fault.is_denied())) =>
        {
            task.warn(format!(
                "the snapshot has started without a lock, so a few changes may come twice: {}",
                fault.error
            ));
            Ok(None)
        }
        outcome => Ok(outcome.map(|_| Some(session))?),
    }
}

pub(crate) fn select_list(definition: &Definition, places: impl Iterator<Item = usize>) -> String {
    let names: Vec<_> =
        places.filter_map(|it| definition.columns.get(it)).map(|it| quote_name(&it.name)).collect();
    if names.is_empty() { "null".to_owned() } else { names.join(", ") }
}

/// The place among the table's columns of each column of an answer.
pub(crate) fn places(definition: &Definition, answered: &[String]) -> Vec<Option<usize>> {
    let place =
        |name: &String| definition.columns.iter().position(|it| it.name.eq_ignore_ascii_case(name));
    answered.iter().map(place).collect()
}

pub(crate) fn cells(
    definition: &Definition,
    places: &[Option<usize>],
    row: Vec<mysql_async::Value>,
) -> Vec<Cell> {
    let mut cells = vec![Cell::Null; definition.columns.len()];
    for (value, place) in row.into_iter().zip(places) {
        if let Some((cell, column)) =
            place.and_then(|it| cells.get_mut(it).zip(definition.columns.get(it)))
        {
            *cell = Cell::of_query(&column.kind, value);
        }
    }
    cells
}
