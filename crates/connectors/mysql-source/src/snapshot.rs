//! Sends all rows of the captured tables, as one transaction sees them.

use crate::catalog::{self, Listed};
use crate::cell::Cell;
use crate::column::Definition;
use crate::layout::Layout;
use crate::position::{Place, Position};
use crate::rights::NEEDS_GTIDS;
use crate::settings::Locking;
use crate::tables::Tables;
use crate::task::{BATCH_BYTES_MAX, BATCH_RECORDS_MAX, Provenance, Task};
use crate::values::Origin;
use headwater_connector::{Error, json};
use headwater_debezium::envelope::{Change, Emitter, snapshot_mark};
use headwater_debezium::incremental::Incremental;
use headwater_mysql::{Session, quote_name};

/// An open transaction, and the position of the log that it sees.
pub(crate) struct View {
    session: Session,
    /// The connection that holds writers back.
    lock: Option<Session>,
    tables: Vec<Listed>,
    pub position: Position,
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
    rows: u64,
}

impl View {
    pub(crate) async fn open(task: &Task<'_>, known: &mut Tables) -> Result<Self, Error> {
        let (config, server) = (task.config, &task.server);
        let mut session = config.connect().await?;
        session.query("set session transaction isolation level repeatable read").await?;
        let limit = if server.is_mariadb { "max_statement_time" } else { "max_execution_time" };
        session.query(&format!("set {limit} = 0")).await?;
        let mut lock = if config.needs_lock(server) { Some(lock(task).await?) } else { None };
        // Without a lock, the view may see a few more transactions, whose changes then come twice.
        let mut position = server.end(&mut session).await?;
        session.query("start transaction with consistent snapshot, read only").await?;
        if server.is_mariadb {
            let rows = session.query("show status like 'binlog_snapshot_%'").await?;
            let [file, pos] = rows.as_slice() else {
                return Err(Error::fatal("the server does not tell the position of a snapshot"));
            };
            let place = Place { file: file.text(1).into(), pos: pos.number(1) };
            position = server.at(&mut session, place).await?;
        } else if lock.is_none() && position.gtids.is_none() {
            return Err(Error::fatal(NEEDS_GTIDS));
        }
        // The log has the rows of a prepared transaction before this position, and the view lacks them.
        if session.query("xa recover").await.is_ok_and(|rows| !rows.is_empty()) {
            return Err(Error::transient(
                "the snapshot waits for the prepared XA transactions that XA RECOVER shows",
            ));
        }
        let mut tables = catalog::tables(&mut session, config).await?;
        tables.retain(|it| config.common.is_in_snapshot(&it.name.to_string()));
        for Listed { name, has_transactions, .. } in &tables {
            // From the first query on, the transaction keeps DDL away from a table.
            session.query(&format!("select 1 from {} limit 0", name.quoted())).await?;
            if !has_transactions && config.locking != Locking::Extended {
                task.warn(format!(
                    "{name} has no transactions, so its snapshot may have changes that the stream repeats: set snapshot.locking.mode=extended"
                ));
            }
        }
        if let Some(mut lock) = lock.take_if(|_| config.locking != Locking::Extended) {
            lock.query("unlock tables").await?;
        }
        for table in &tables {
            known.learn(task, &mut session, &table.name).await?;
        }
        Ok(Self { session, lock, tables, position })
    }

    /// The stream will start at `position`.
    pub(crate) async fn send(
        mut self,
        task: &Task<'_>,
        known: &mut Tables,
        position: &Position,
        incremental: &Incremental<Vec<Cell>>,
    ) -> Result<(), Error> {
        let (config, tables) = (task.config, &self.tables);
        let provenance = Provenance::of_snapshot(&self.position.place);
        let micros = provenance.micros;
        let offset = |is_in_snapshot| {
            let mut offset = Position { is_in_snapshot, ..position.clone() }.offset(micros);
            incremental.store(&mut offset);
            offset
        };
        task.store_start(offset(true)).await?;
        let emitter = Emitter::new(&config.common, config.connector)?;
        let mut output = Output { task, emitter, provenance, rows: 0 };
        let estimate: u64 = tables.iter().map(|it| it.rows).sum();
        let show = |done: usize, rows: u64| {
            let table = tables.get(done).map(|it| it.name.to_string());
            let progress = json!({
                "table": table, "tables_done": done, "tables": tables.len(), "rows": rows, "rows_estimate": estimate,
            });
            task.context.progress().set("snapshot", progress);
        };
        let (mut last_of_table, mut batch_bytes) = (None::<(Layout, Held)>, 0);
        for (done, Listed { name, .. }) in tables.iter().enumerate() {
            show(done, output.rows);
            let definition = known.learn(task, &mut self.session, name).await?;
            let mut layout = Layout::new(task, name, definition)?;
            let own = format!(
                "select {} from {}",
                select_list(definition, layout.places()),
                name.quoted()
            );
            let sql = config.common.snapshot_query(&name.to_string()).unwrap_or(&own);
            let mut rows = self.session.select(sql, &[]).await?;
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
                    task.send(std::mem::take(&mut output.emitter.records), offset(true)).await?;
                    show(done, output.rows);
                }
            }
            last_of_table = held.map(|row| (layout, row)).or(last_of_table);
        }
        if let Some((mut layout, row)) = last_of_table {
            output.add(&mut layout, row, true, true)?;
        }
        self.session.query("commit").await?;
        if let Some(lock) = &mut self.lock {
            lock.query("unlock tables").await?;
        }
        show(tables.len(), output.rows);
        task.send(output.emitter.records, offset(false)).await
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
        let source = self.task.source(&self.provenance, &layout.names, mark, 0);
        let values = layout.values(self.task, row.cells, Origin::Query)?;
        self.emitter.change(&layout.table, Change::Read(layout.image(values)), source, None);
        self.rows += 1;
        Ok(())
    }
}

/// Holds back all commits. Hosted servers may refuse that, and the lock then covers the captured tables.
async fn lock(task: &Task<'_>) -> Result<Session, Error> {
    let mut session = task.config.connect().await?;
    match session.query("flush tables with read lock").await {
        Err(fault) if fault.is_denied() => {
            let tables = catalog::tables(&mut session, task.config).await?;
            let list: Vec<_> =
                tables.iter().map(|it| format!("{} read", it.name.quoted())).collect();
            if !list.is_empty() {
                session.query(&format!("lock tables {}", list.join(", "))).await?;
            }
        }
        outcome => drop(outcome?),
    }
    Ok(session)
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
