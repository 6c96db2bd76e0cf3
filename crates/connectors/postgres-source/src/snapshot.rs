//! Sends all rows of the captured tables, as one transaction sees them.
//!
//! The snapshot locks only the table that it is reading, so DDL on the others goes ahead. A table that DDL has changed
//! before its turn is read in a newer transaction. The stream then repeats its changes since the snapshot's start.

use crate::catalog::{self, Definition, Listed, Streamed};
use crate::fields::{Cell, malformed};
use crate::layout::Layout;
use crate::pgoutput::Relation;
use crate::position::Position;
use crate::task::{CONNECTOR, Origin, Task};
use crate::types::Types;
use crate::wire::{Answer, Wire, has_state};
use crate::{partitions, rights, slot, watch};
use headwater_connector::{Error, Record, json};
use headwater_debezium::envelope::{Change, Emitter, now_nanos, snapshot_mark};
use headwater_debezium::task::{BATCH_BYTES_MAX, BATCH_RECORDS_MAX};
use headwater_postgres::{quote_name, quote_text};
use std::time::Duration;

/// Opens the transaction in which [`run`] reads.
pub(crate) const BEGIN: &str = "begin read only isolation level repeatable read";
/// One query of the catalog describes so many tables.
pub(crate) const GROUP_TABLES_MAX: usize = 200;
/// The attempts to read a table that DDL keeps changing.
const ATTEMPTS_MAX: usize = 5;
/// The longest wait for the worker. The open transaction keeps the server from vacuuming any table.
const STALL_MAX: Duration = Duration::from_secs(600);
/// A rollback to this savepoint releases a table's lock, and keeps the transaction's view.
const SAVEPOINT: &str = "savepoint unlocked";

struct Snapshot<'a> {
    task: &'a Task<'a>,
    tables: &'a [Listed],
    emitter: Emitter<'a>,
    position: Position,
    origin: Origin,
    tables_done: usize,
    rows: u64,
    rows_estimate: u64,
    batch_bytes: usize,
    last_of_table: Option<(Layout, Held)>,
}

/// A row that waits, because its record must say whether it is the last.
struct Held {
    cells: Vec<Cell>,
    is_first_of_table: bool,
}

/// Reads within the open transaction of `wire`, and ends it. The stream will start at `position`.
pub(crate) async fn run(task: &Task<'_>, wire: &mut Wire, position: Position) -> Result<(), Error> {
    let mut tables = partitions::streamed(wire, task.config).await?;
    tables.retain(|table| task.config.common.is_in_snapshot(&table.full_name()));
    for table in &tables {
        task.start_repair(&table.full_name());
    }
    let (records, micros) = read(task, wire, position, &tables).await?;
    for table in &tables {
        task.end_repair(&table.full_name());
    }
    task.send(records, position, position.offset(micros)).await
}

/// Sends the rows of `tables`, and ends the transaction. Returns the last records and the snapshot's time.
pub(crate) async fn read(
    task: &Task<'_>,
    wire: &mut Wire,
    position: Position,
    tables: &[Listed],
) -> Result<(Vec<Record>, i64), Error> {
    let xid = wire.row("select txid_snapshot_xmax(txid_current_snapshot())").await?.parse(0)?;
    let mut snapshot = Snapshot {
        task,
        tables,
        emitter: Emitter::new(&task.config.common, CONNECTOR)?,
        position,
        origin: Origin { micros: now_nanos() / 1000, xid: Some(xid), remote: None },
        tables_done: 0,
        rows: 0,
        rows_estimate: tables.iter().map(|table| table.rows).sum(),
        batch_bytes: 0,
        last_of_table: None,
    };
    watch::unless_blocking(task, wire.pid, snapshot.read_all(wire)).await?;
    wire.query("commit").await?;
    if let Some((mut layout, row)) = snapshot.last_of_table.take() {
        snapshot.add(&mut layout, row, true, true)?;
    }
    snapshot.show();
    Ok((snapshot.emitter.records, snapshot.origin.micros))
}

impl Snapshot<'_> {
    async fn read_all(&mut self, wire: &mut Wire) -> Result<(), Error> {
        self.prepare(wire).await?;
        for group in self.tables.chunks(GROUP_TABLES_MAX) {
            let oids: Vec<_> = group.iter().map(|table| table.oid).collect();
            let (definitions, types) = define(self.task, wire, &oids).await?;
            for (table, definition) in group.iter().zip(definitions) {
                self.show();
                if lock(wire, table).await? {
                    self.read_table(wire, table, definition, &types).await?;
                } else {
                    let mut own = self.task.config.connect().await?;
                    let (task, pid) = (self.task, own.pid);
                    let work = self.read_changed(&mut own, table);
                    watch::unless_blocking(task, pid, work).await?;
                }
                self.tables_done += 1;
            }
        }
        Ok(())
    }

    /// Follows the first query of a transaction. The rows may be newer than the stream's start.
    async fn prepare(&self, wire: &mut Wire) -> Result<(), Error> {
        self.task.depend_on(slot::server(wire).await?.lsn);
        wire.query(SAVEPOINT).await.map(drop)
    }

    async fn read_changed(&mut self, wire: &mut Wire, old: &Listed) -> Result<(), Error> {
        let (task, name) = (self.task, old.full_name());
        for _ in 0..ATTEMPTS_MAX {
            wire.query(BEGIN).await?;
            let Some(table) = catalog::table(wire, task.config, &name).await? else {
                task.coverage.lock().mark_gap(&name);
                return Ok(());
            };
            self.prepare(wire).await?;
            let (mut definitions, types) = define(task, wire, &[table.oid]).await?;
            if lock(wire, &table).await? {
                let definition = definitions.pop().unwrap_or_default();
                return self.read_table(wire, &table, definition, &types).await;
            }
            wire.query("rollback").await?;
        }
        Err(Error::transient(format!(
            "the snapshot cannot read {name}, because DDL keeps changing it"
        )))
    }

    async fn read_table(
        &mut self,
        wire: &mut Wire,
        table: &Listed,
        definition: Definition,
        types: &Types,
    ) -> Result<(), Error> {
        rights::demand_rows(self.task, table)?;
        let mut layout = layout(self.task, table, definition, types)?;
        let places = select(self.task, wire, table, &layout).await?;
        let mut held = None;
        loop {
            let (row, size) = match wire.answer().await? {
                Answer::Row(row, size) => (row, size),
                Answer::End => break,
                _ => return Err(malformed()),
            };
            let cells = layout.arrange(row, &places);
            if let Some((mut layout, row)) = self.last_of_table.take() {
                self.add(&mut layout, row, true, false)?;
            }
            let is_first_of_table = held.is_none();
            if let Some(row) = held.replace(Held { cells, is_first_of_table }) {
                self.add(&mut layout, row, false, false)?;
            }
            self.send_if_full(size).await?;
        }
        if let Some(row) = held {
            self.last_of_table = Some((layout, row));
        }
        Ok(())
    }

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

    /// A batch has the rows of several small tables, so that the worker creates their topics together.
    async fn send_if_full(&mut self, more_bytes: usize) -> Result<(), Error> {
        self.batch_bytes += more_bytes;
        if self.emitter.records.len() < BATCH_RECORDS_MAX && self.batch_bytes < BATCH_BYTES_MAX {
            return Ok(());
        }
        self.batch_bytes = 0;
        let offset = self.position.snapshot_offset(self.origin.micros);
        let send = self.task.send(std::mem::take(&mut self.emitter.records), self.position, offset);
        unless_stalled(send).await?;
        self.show();
        Ok(())
    }

    fn show(&self) {
        let progress = json!({
            "table": self.tables.get(self.tables_done).map(Listed::full_name), "tables_done": self.tables_done,
            "tables": self.tables.len(), "rows": self.rows, "rows_estimate": self.rows_estimate,
        });
        self.task.context.progress().set("snapshot", progress);
    }
}

/// Waits for the worker while the snapshot's transaction is open.
pub(crate) async fn unless_stalled(
    work: impl Future<Output = Result<(), Error>>,
) -> Result<(), Error> {
    tokio::time::timeout(STALL_MAX, work).await.map_err(|_| {
        Error::transient(format!(
            "the snapshot has ended its transaction after {} minutes without progress, and will start again",
            STALL_MAX.as_secs() / 60
        ))
    })?
}

/// Releases the last table and locks this one. Returns false, without a lock, if DDL has changed the table since the
/// transaction began: a rewritten table looks empty to the transaction, and a name may now mean another column.
///
/// The catalog's tables show the transaction's view, and its functions show the present.
async fn lock(wire: &mut Wire, table: &Listed) -> Result<bool, Error> {
    let Listed { oid, hides_rows, .. } = table;
    let files = match table.is_partitioned {
        true => format!("select relid from pg_partition_tree({oid})"),
        false => format!("select {oid}::oid"),
    };
    let sql = format!(
        "rollback to {SAVEPOINT}; {} select case when exists (select from pg_class \
                where oid = any (array({files})::oid[]) and relkind = 'r' \
                    and relfilenode is distinct from pg_relation_filenode(oid)) then false \
            else row_security_active({oid}::oid) = {hides_rows} and not exists (select from pg_attribute \
                where attrelid = {oid} and attnum > 0 and not attisdropped \
                    and (pg_identify_object_as_address('pg_class'::regclass, attrelid, attnum)).object_names \
                        is distinct from array[{}, {}, attname::text]) end",
        table.lock(),
        quote_text(&table.schema),
        quote_text(&table.name)
    );
    let is_unchanged = match wire.try_query(&sql).await? {
        Ok(rows) => rows.iter().any(|row| row.flag(0)),
        // The table or its schema is gone.
        Err(error) if has_state(&error, "42P01") || has_state(&error, "3F000") => false,
        Err(error) => return Err(error),
    };
    if !is_unchanged {
        wire.query(&format!("rollback to {SAVEPOINT}")).await?;
    }
    Ok(is_unchanged)
}

/// Notes the schema of each table's key, because DDL may change it before the table's next record.
pub(crate) async fn note_keys(task: &Task<'_>, tables: &[Listed]) -> Result<(), Error> {
    for group in tables.chunks(GROUP_TABLES_MAX) {
        let (oids, mut wire) =
            (Vec::from_iter(group.iter().map(|table| table.oid)), task.borrow().await?);
        // A definition waits for a locked table, and the stream must not.
        wire.query("begin read only; set local lock_timeout = '1s'").await?;
        let (definitions, types) = match define(task, &mut wire, &oids).await {
            Err(error) if has_state(&error, "55P03") => {
                tracing::info!(
                    "a table is locked, so the task notes some keys only with their first records"
                );
                continue;
            }
            outcome => outcome?,
        };
        wire.query("commit").await?;
        task.give_back(wire);
        for (table, mut definition) in group.iter().zip(definitions) {
            let name = table.full_name();
            definition.columns.retain(|it| {
                it.key_place.is_some()
                    || !task.config.common.custom_key(&name, &[&it.attribute.name]).is_empty()
            });
            // The table's first record reports an error.
            drop(layout(task, table, definition, &types));
        }
    }
    Ok(())
}

/// The definitions of tables, and the types of their columns.
pub(crate) async fn define(
    task: &Task<'_>,
    wire: &mut Wire,
    oids: &[u32],
) -> Result<(Vec<Definition>, Types), Error> {
    let definitions = catalog::definitions(wire, task.config, oids).await?;
    let columns = definitions.iter().flat_map(|it| &it.columns);
    let types = catalog::types(wire, columns.map(|it| it.attribute.type_oid).collect()).await?;
    Ok((definitions, types))
}

/// The layout of the table as it is now.
pub(crate) fn layout(
    task: &Task<'_>,
    table: &Listed,
    definition: Definition,
    types: &Types,
) -> Result<Layout, Error> {
    let listed = definition.columns.iter().filter(|it| it.streamed != Streamed::Unlisted);
    let columns = listed.map(|known| known.attribute.clone()).collect();
    let (schema, name) = (table.schema.clone(), table.name.clone());
    let relation = Relation { oid: table.oid, schema, name, identity: b'n', columns };
    Layout::new(task, relation, definition, types)
}

/// Starts the query. Returns the place among the table's columns of each column of the answer.
async fn select(
    task: &Task<'_>,
    wire: &mut Wire,
    table: &Listed,
    layout: &Layout,
) -> Result<Vec<Option<usize>>, Error> {
    let wanted: Vec<_> = layout.columns().map(quote_name).collect();
    let own =
        format!("select {} from {} where {}", wanted.join(", "), table.source(), layout.filter());
    wire.start(task.config.common.snapshot_query(&table.full_name()).unwrap_or(&own)).await?;
    let Answer::Columns(answered) = wire.answer().await? else {
        return Err(Error::fatal(format!(
            "the snapshot's query for {} is no SELECT",
            table.full_name()
        )));
    };
    Ok(answered.iter().map(|name| layout.place(name)).collect())
}
