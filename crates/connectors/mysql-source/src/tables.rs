//! Finds the columns of the tables in the log.
//!
//! With `binlog_row_metadata=FULL` the log has them. Otherwise they come from the catalogue, which may be newer than a
//! change. The connector then reads ahead in the log for DDL between the two, because a renamed or moved column would
//! give wrong records, or escape its mask.

use crate::catalog::{self, Name};
use crate::cell::Cell;
use crate::column::Definition;
use crate::event::Event;
use crate::input::{Input, bit};
use crate::layout::Layout;
use crate::log::{Log, ended};
use crate::position::Place;
use crate::server;
use crate::session::Spare;
use crate::statement::Statement;
use crate::table_map::{self, Storage, TableMap};
use crate::task::Task;
use bytes::Bytes;
use headwater_connector::Error;
use headwater_mysql::{Session, within};
use std::collections::BTreeMap;

/// The connector keeps no more descriptions of tables between two transactions.
const MAPPED_MAX: usize = 10_000;

/// A table whose rows the connector reads.
pub(crate) struct Mapped {
    pub name: Name,
    pub definition: Definition,
    storages: Vec<Storage>,
    /// A table that only brings signals has none.
    pub layout: Option<Layout>,
    pub is_channel: bool,
}

impl Mapped {
    /// Reads one image of a row.
    pub(crate) fn cells(&self, input: &mut Input<'_>, event: &Bytes) -> Result<Vec<Cell>, Error> {
        let nulls = input.take(self.storages.len().div_ceil(8))?;
        let mut cells = Vec::with_capacity(self.storages.len());
        for (storage, column) in self.storages.iter().zip(&self.definition.columns) {
            cells.push(match bit(nulls, cells.len()) {
                true => Cell::Null,
                false => Cell::of_log(*storage, &column.kind, input, event)?,
            });
        }
        Ok(cells)
    }
}

#[derive(Default)]
pub(crate) struct Tables {
    /// The catalogue's answers, each with the rank of the log's end after it.
    known: BTreeMap<Name, (Definition, u128)>,
    /// By the bytes of the event. A table that the connector does not read has none.
    mapped: BTreeMap<Bytes, Option<Box<Mapped>>>,
    /// The events of the current transaction, by the number of their table.
    numbers: BTreeMap<u64, Bytes>,
    /// The DDL up to `scanned` that may have changed columns, with its rank and its table in small letters.
    later_ddl: Vec<(u128, Name)>,
    scanned: Place,
}

impl Tables {
    /// Asks the catalogue, unless it has been asked since the table's last DDL.
    pub(crate) async fn learn(
        &mut self,
        task: &Task<'_>,
        session: &mut Session,
        name: &Name,
    ) -> Result<&Definition, Error> {
        let known = match self.known.remove(name) {
            Some(known) => known,
            None => {
                let definition =
                    catalog::define(session, &task.server, &task.charsets, name).await?;
                (definition, server::log_end(session).await?.rank())
            }
        };
        Ok(&self.known.entry(name.clone()).or_insert(known).0)
    }

    /// Drops all that DDL on `name`, which ends at `place`, makes stale.
    pub(crate) fn forget(&mut self, name: &Name, place: &Place) {
        let (name, rank) = (name.lowercase(), place.rank());
        self.known.retain(|own, (_, read_at)| *read_at >= rank || !covers(&name, own));
        // A table that was in doubt has no description, and the DDL may end that doubt.
        self.mapped.retain(|_, it| it.as_ref().is_some_and(|it| !covers(&name, &it.name)));
        self.later_ddl.retain(|(at, _)| *at > rank);
    }

    pub(crate) fn end_transaction(&mut self) {
        self.numbers.clear();
        if self.mapped.len() > MAPPED_MAX {
            self.mapped.clear();
        }
    }

    /// The outer `None` means that no event has described the table.
    pub(crate) fn get(&mut self, number: u64) -> Option<Option<&mut Mapped>> {
        self.mapped.get_mut(self.numbers.get(&number)?).map(Option::as_deref_mut)
    }

    /// Takes the description of a table, which ends at `place`.
    pub(crate) async fn map(
        &mut self,
        task: &Task<'_>,
        spare: &mut Spare,
        (number, event): (u64, Bytes),
        place: &Place,
    ) -> Result<(), Error> {
        self.numbers.insert(number, event.clone());
        if self.mapped.contains_key(&event) {
            return Ok(());
        }
        let mut input = Input(&event);
        let name = table_map::name(&mut input)?;
        if !task.config.reads(&name) {
            self.mapped.insert(event, None);
            return Ok(());
        }
        let Some(map) = TableMap::read(input, task.server.is_mariadb)? else {
            let fact = format!(
                "{name} has a compressed column, a time in the format before MySQL 5.6, or an unknown type"
            );
            task.unreadable(place, &fact, "change that column, or exclude the table")?;
            self.mapped.insert(event, None);
            return Ok(());
        };
        let now = self.learn(task, spare.get(task.config).await?, &name).await?;
        let definition =
            if map.is_full() { Some(map.define(now, &task.charsets)) } else { map.borrow(now) };
        let is_sure =
            map.is_full() || (definition.is_some() && self.is_sure(task, &name, place).await?);
        let mapped = match definition.filter(|_| is_sure) {
            Some(definition) => Some(Box::new(Mapped {
                layout: task
                    .config
                    .captures(&name)
                    .then(|| Layout::new(task, &name, &definition))
                    .transpose()?,
                is_channel: task.config.signals.is_channel(&name.to_string()),
                storages: map.columns.iter().map(|it| it.storage).collect(),
                name,
                definition,
            })),
            None => {
                let fact = format!(
                    "the log does not name the columns of {name}, and the catalogue has changed since or hides them from the user"
                );
                task.unreadable(place, &fact, "set binlog_row_metadata=FULL").map(|()| None)?
            }
        };
        self.mapped.insert(event, mapped);
        Ok(())
    }

    /// Whether no DDL has changed the table's columns between `place` and the catalogue's answer.
    async fn is_sure(
        &mut self,
        task: &Task<'_>,
        name: &Name,
        place: &Place,
    ) -> Result<bool, Error> {
        let (config, read_at) = (task.config, self.known.get(name).map_or(0, |it| it.1));
        let start = if self.scanned.rank() > place.rank() { &self.scanned } else { place };
        if start.rank() < read_at {
            let mut log = Log::peek(config, &task.server, start).await?;
            while log.place.rank() < read_at {
                let next =
                    within(config.query_timeout, async { Ok(log.next(&task.charsets).await) });
                if let Event::Query(query) = next.await??.ok_or_else(ended)?.event
                    && let Statement::Ddl { names, keeps_columns: false } = query.statement
                {
                    self.later_ddl
                        .extend(names.iter().map(|it| (log.place.rank(), it.lowercase())));
                }
            }
            self.scanned = log.place;
        }
        let between = place.rank() + 1..=read_at;
        Ok(!self.later_ddl.iter().any(|(at, ddl)| between.contains(at) && covers(ddl, name)))
    }
}

/// Whether DDL on a table or a database, in small letters, may concern `name`.
pub(crate) fn covers(ddl: &Name, name: &Name) -> bool {
    let name = name.lowercase();
    ddl.database == name.database && (ddl.table.is_empty() || ddl.table == name.table)
}
