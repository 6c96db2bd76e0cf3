//! Sends all rows of the captured tables, as one transaction sees them.

use crate::catalog::{self, Known, Listed};
use crate::fields::{Cell, malformed};
use crate::layout::Layout;
use crate::pgoutput::Relation;
use crate::position::Position;
use crate::task::{BATCH_BYTES_MAX, BATCH_RECORDS_MAX, CONNECTOR, Origin, Task};
use crate::wire::{Answer, Wire};
use headwater_connector::{Error, json};
use headwater_debezium::envelope::{Change, Emitter, now_nanos, snapshot_mark};
use headwater_postgres::quote_name;

/// Opens the transaction in which [`run`] reads.
pub(crate) const BEGIN: &str = "begin read only isolation level repeatable read";

struct Snapshot<'a> {
    task: &'a Task<'a>,
    emitter: Emitter<'a>,
    position: Position,
    origin: Origin,
    rows: u64,
    batch_bytes: usize,
}

/// A row that waits, because its record must say whether it is the last.
struct Held {
    cells: Vec<Cell>,
    is_first_of_table: bool,
}

/// Reads within the open transaction of `wire`, and ends it. The stream will start at `position`.
pub(crate) async fn run(task: &Task<'_>, wire: &mut Wire, position: Position) -> Result<(), Error> {
    let common = &task.config.common;
    let mut tables = catalog::tables(wire, task.config).await?;
    tables.retain(|table| common.is_in_snapshot(&table.full_name()));
    lock(task, wire, &tables).await?;
    let xid = wire.row("select txid_snapshot_xmax(txid_current_snapshot())").await?.parse(0)?;
    let origin = Origin { micros: now_nanos() / 1000, xid: Some(xid), remote: None };
    let emitter = Emitter::new(common, CONNECTOR)?;
    let mut snapshot = Snapshot { task, emitter, position, origin, rows: 0, batch_bytes: 0 };
    let estimate: u64 = tables.iter().map(|table| table.rows).sum();
    let show = |done: usize, rows: u64| {
        let table = tables.get(done).map(Listed::full_name);
        let progress = json!({
            "table": table, "tables_done": done, "tables": tables.len(), "rows": rows, "rows_estimate": estimate,
        });
        task.context.progress().set("snapshot", progress);
    };
    let mut last_of_table: Option<(Layout, Held)> = None;
    for (done, table) in tables.iter().enumerate() {
        show(done, snapshot.rows);
        let known = catalog::columns(wire, table.oid).await?;
        let mut layout = layout(task, wire, table, &known).await?;
        let places = select(task, wire, table, &layout).await?;
        let mut held = None;
        loop {
            let (row, size) = match wire.answer().await? {
                Answer::Row(row, size) => (row, size),
                Answer::End => break,
                _ => return Err(malformed()),
            };
            let cells = layout.arrange(row, &places);
            if let Some((mut layout, row)) = last_of_table.take() {
                snapshot.add(&mut layout, row, true, false)?;
            }
            let is_first_of_table = held.is_none();
            if let Some(row) = held.replace(Held { cells, is_first_of_table }) {
                snapshot.add(&mut layout, row, false, false)?;
            }
            if snapshot.send_if_full(size).await? {
                show(done, snapshot.rows);
            }
        }
        last_of_table = held.map(|row| (layout, row)).or(last_of_table);
    }
    if let Some((mut layout, row)) = last_of_table {
        snapshot.add(&mut layout, row, true, true)?;
    }
    wire.query("commit").await?;
    show(tables.len(), snapshot.rows);
    task.send(snapshot.emitter.records, position.offset(snapshot.origin.micros)).await
}

impl Snapshot<'_> {
    fn add(
        &mut self,
        layout: &mut Layout,
        row: Held,
        ends_table: bool,
        ends_all: bool,
    ) -> Result<(), Error> {
        let mark = snapshot_mark(self.rows == 0, ends_all, row.is_first_of_table, ends_table);
        let source =
            self.task.source(&self.origin, &layout.names, mark, None, self.position.commit);
        let change = Change::Read(layout.read(self.task, row.cells)?);
        self.emitter.change(&layout.table, change, source, None);
        self.rows += 1;
        Ok(())
    }

    async fn send_if_full(&mut self, more_bytes: usize) -> Result<bool, Error> {
        self.batch_bytes += more_bytes;
        if self.emitter.records.len() < BATCH_RECORDS_MAX && self.batch_bytes < BATCH_BYTES_MAX {
            return Ok(false);
        }
        self.batch_bytes = 0;
        let offset = self.position.snapshot_offset(self.origin.micros);
        self.task.send(std::mem::take(&mut self.emitter.records), offset).await.map(|()| true)
    }
}

/// A table that is rewritten looks empty to an older transaction. The locks keep such changes away until the end, and
/// a change that came before its lock starts the snapshot again.
async fn lock(task: &Task<'_>, wire: &mut Wire, tables: &[Listed]) -> Result<(), Error> {
    // `LOCK TABLE` would need the right to read all columns.
    for table in tables.iter().filter(|table| table.may_read) {
        match wire.query(&format!("select from {} limit 0", table.quoted())).await {
            Err(error) if error.to_string().contains("SQLSTATE 42P01") => {
                return Err(Error::transient(error));
            }
            outcome => drop(outcome?),
        }
    }
    let sql = "select n.nspname, c.relname from pg_class c join pg_namespace n on n.oid = c.relnamespace \
        where c.relkind = 'r' and n.nspname !~ '^pg_' and c.relfilenode <> pg_relation_filenode(c.oid)";
    match wire.query(sql).await?.iter().find(|row| task.config.captures(row.text(0), row.text(1))) {
        Some(row) => Err(Error::transient(format!(
            "the table {}.{} was rewritten while the snapshot began",
            row.text(0),
            row.text(1)
        ))),
        None => Ok(()),
    }
}

/// The layout of the table as it is now.
pub(crate) async fn layout(
    task: &Task<'_>,
    wire: &mut Wire,
    table: &Listed,
    known: &[Known],
) -> Result<Layout, Error> {
    let columns: Vec<_> = known.iter().map(|known| known.attribute.clone()).collect();
    let types = catalog::types(wire, &columns).await?;
    let (schema, name) = (table.schema.clone(), table.name.clone());
    let relation = Relation { oid: table.oid, schema, name, identity: b'n', columns };
    Layout::new(task, relation, known, &types)
}

/// Starts the query. Returns the place among the table's columns of each column of the answer.
async fn select(
    task: &Task<'_>,
    wire: &mut Wire,
    table: &Listed,
    layout: &Layout,
) -> Result<Vec<Option<usize>>, Error> {
    let wanted: Vec<_> = layout.columns().map(quote_name).collect();
    let own = format!("select {} from {}", wanted.join(", "), table.quoted());
    wire.start(task.config.common.snapshot_query(&table.full_name()).unwrap_or(&own)).await?;
    let Answer::Columns(answered) = wire.answer().await? else {
        return Err(Error::fatal(format!(
            "the snapshot's query for {} is no SELECT",
            table.full_name()
        )));
    };
    Ok(answered.iter().map(|name| layout.place(name)).collect())
}
