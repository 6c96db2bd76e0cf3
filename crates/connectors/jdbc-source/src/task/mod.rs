//! The life of a task: it lists its tables, and polls them in turn.

mod incremental;

use crate::config::Config;
use crate::cursor;
use crate::reader::Reader;
use crate::session::{self, Session};
use crate::settings::{POLL_INTERVAL, TABLE_POLL_INTERVAL};
use crate::tables::TableId;
use crate::warnings::Warnings;
use headwater_connector::{Error, SourceContext};
use incremental::Incremental;
use std::collections::BTreeMap;
use tokio::time::{Instant, sleep};

struct Task<'a> {
    config: &'a Config<'a>,
    context: &'a dyn SourceContext,
    session: Box<dyn Session + 'a>,
    warnings: Warnings,
}

pub(crate) async fn run<'a>(
    config: &'a Config<'a>,
    context: &'a dyn SourceContext,
) -> Result<(), Error> {
    let (session, warnings) = (session::open(config).await?, Warnings::new(context.progress()));
    context.progress().set("warning", None::<String>);
    let mut task = Task { config, context, session, warnings };
    let (mut incremental, mut bulk) = (Incremental::default(), BTreeMap::new());
    loop {
        let (tables, listed) = (task.list().await?, Instant::now());
        if config.is_bulk() {
            bulk.retain(|table, _| tables.contains(table));
            for table in tables {
                bulk.entry(table.clone()).or_insert_with(|| Reader::new(config, table));
            }
        } else {
            incremental.assign(&mut task, tables).await?;
        }
        loop {
            for reader in bulk.values_mut() {
                task.copy(reader).await.map_err(|error| reader.explain(&error))?;
            }
            incremental.poll(&mut task).await?;
            context.progress().set("reading", None::<String>);
            sleep(config.duration(POLL_INTERVAL)).await;
            if listed.elapsed() >= config.duration(TABLE_POLL_INTERVAL) {
                break;
            }
        }
    }
}

impl Task<'_> {
    /// This task's tables. `None` stands for the query.
    async fn list(&mut self) -> Result<Vec<Option<TableId>>, Error> {
        if self.config.query.is_some() {
            return Ok(vec![None]);
        }
        let (selection, (task, tasks)) = (&self.config.selection, self.context.task());
        let mut tables = selection.select(self.session.tables().await?)?;
        self.warnings.set("missing", selection.missing(&tables).map(|it| it.message));
        tables.retain(|table| selection.task_of(table, tasks) == task);
        self.context.progress().set("tables", tables.len());
        Ok(tables.into_iter().map(Some).collect())
    }

    /// Sends all rows, as the mode `bulk` does.
    async fn copy(&mut self, reader: &mut Reader<'_>) -> Result<(), Error> {
        let sql = match self.config.query {
            Some(query) => query.to_owned(),
            None => format!("SELECT * FROM {}", cursor::source(self.config, reader.table.as_ref())),
        };
        self.context.progress().set("reading", reader.name());
        let spool = reader.fetch(&mut *self.session, &sql).await?;
        self.context.progress().set("reading", format!("{} rows of {}", spool.rows, reader.name()));
        reader.send(self.context, spool, None).await.map(drop)
    }
}
