//! One table or the query: its topic, its partitions, its layout and its position.

use crate::config::Config;
use crate::cursor::{self, Cursor};
use crate::layout::{Column, Layout};
use crate::position::{Origin, Position};
use crate::session::{Identities, Session, reword};
use crate::settings::{BATCH_ROWS, QUALIFY, TOPIC_PREFIX};
use crate::spool::Spool;
use crate::tables::TableId;
use headwater_connector::{Batch, ByteString, Data, Error, Json, Record, SourceContext, json};
use headwater_jdbc::Target;
use std::mem::take;

/// A batch ends at this size.
const BATCH_BYTES_MAX: usize = 1 << 20;

pub(crate) struct Reader<'a> {
    config: &'a Config<'a>,
    /// A query has none.
    pub table: Option<TableId>,
    topic: ByteString,
    layout: Option<Layout>,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(config: &'a Config<'a>, table: Option<TableId>) -> Self {
        let name = table.as_ref().map_or("", |it| &it.name);
        let topic = format!("{}{name}", config.settings.text(TOPIC_PREFIX)).into();
        Self { config, table, topic, layout: None }
    }

    pub(crate) fn name(&self) -> String {
        self.table.as_ref().map_or("the query".to_owned(), |table| format!("the table {table}"))
    }

    /// Adds the name to an error.
    pub(crate) fn explain(&self, error: &Error) -> Error {
        reword(error, format!("{}: {error}", self.name()))
    }

    pub(crate) fn partition(&self) -> Json {
        let mut partition = match &self.table {
            None => json!({"query": "query"}),
            Some(table) if self.config.settings.flag(QUALIFY) => {
                json!({"protocol": "1", "table": table.to_string()})
            }
            Some(table) => json!({"protocol": "1", "table": table.name}),
        };
        // The offsets of the mode `bulk` only end exactly-once transactions, and must not replace a position.
        if let Some(fields) = partition.as_object_mut().filter(|_| self.config.is_bulk()) {
            fields.insert("mode".to_owned(), "bulk".into());
        }
        partition
    }

    /// The stored offset under the newest protocol that has one.
    pub(crate) async fn stored(&self, context: &dyn SourceContext) -> Result<Option<Json>, Error> {
        let old = self.table.as_ref().map(|table| json!({"table": table.name}));
        // With PostgreSQL's driver 42.7.5 and later, some versions of the original also name the database.
        let with_database = match (&self.table, &self.config.url.target) {
            (Some(table), Target::Postgres(target)) => {
                Some(json!({"protocol": "1", "table": format!("{}.{table}", target.database)}))
            }
            _ => None,
        };
        for partition in [self.partition()].into_iter().chain(with_database).chain(old) {
            if let Some(offset) = context.offset(&partition).await?.filter(|it| !it.is_null()) {
                return Ok(Some(offset));
            }
        }
        Ok(None)
    }

    /// It is `None` if the table has been dropped.
    pub(crate) fn origin(&self, identities: &Identities) -> Option<Origin> {
        let table = match &self.table {
            Some(table) => identities.tables.get(table)?.clone(),
            None => String::new(),
        };
        Some(Origin { server: identities.server.clone(), table })
    }

    /// Runs the query without rows, which also checks the permissions.
    pub(crate) async fn describe(
        &mut self,
        session: &mut dyn Session,
    ) -> Result<Vec<Column>, Error> {
        let sql =
            format!("SELECT * FROM {} LIMIT 0", cursor::source(self.config, self.table.as_ref()));
        let columns = session.read(&sql, &mut Spool::default()).await?;
        self.adopt(columns.clone())?;
        Ok(columns)
    }

    fn adopt(&mut self, columns: Vec<Column>) -> Result<(), Error> {
        if self.layout.as_ref().is_none_or(|it| it.columns != columns) {
            let name = self.table.as_ref().map(|it| it.name.as_str());
            self.layout = Some(Layout::new(self.config, name, columns)?);
        }
        Ok(())
    }

    /// Runs a query with the suffix to its end.
    pub(crate) async fn fetch(
        &mut self,
        session: &mut dyn Session,
        sql: &str,
    ) -> Result<Spool, Error> {
        let mut spool = Spool::default();
        self.adopt(session.read(&format!("{sql}\n{}", self.config.suffix), &mut spool).await?)?;
        spool.rewind().await?;
        Ok(spool)
    }

    /// Sends the rows of the last [`fetch`](Self::fetch), and returns the position after them.
    pub(crate) async fn send(
        &self,
        context: &dyn SourceContext,
        mut spool: Spool,
        order: Option<(&Cursor, &Origin)>,
    ) -> Result<Option<Position>, Error> {
        let (Some(layout), times) = (&self.layout, &self.config.times) else { return Ok(None) };
        let names: Vec<_> = layout.columns.iter().map(|it| it.name.clone()).collect();
        let rows_max = self.config.settings.number(BATCH_ROWS) as usize;
        let (mut records, mut bytes, mut rows, mut owes_offset, mut position) =
            (Vec::new(), 0, 0_u64, false, None);
        let mut next = spool.next(names.len()).await?;
        while let Some(row) = next {
            next = spool.next(names.len()).await?;
            records.push(Record::new(self.topic.clone(), Data::NULL, layout.data(times, &row)?));
            bytes += row
                .iter()
                .map(|it| size_of_val(it) + it.as_ref().map_or(0, |it| it.len()))
                .sum::<usize>();
            rows += 1;
            let is_full = records.len() >= rows_max || bytes >= BATCH_BYTES_MAX || next.is_none();
            if !is_full && !owes_offset {
                continue;
            }
            let offset = match (order, &next) {
                (None, _) => Some(json!({"rows": rows})),
                (Some((cursor, _)), Some(next))
                    if cursor.key(&names, next)? == cursor.key(&names, &row)? =>
                {
                    None
                }
                (Some((cursor, origin)), _) => {
                    let anchor = cursor.anchor_of(&names, &row)?;
                    let reached = Position {
                        key: anchor.key,
                        origin: Some(origin.clone()),
                        anchor: Some(anchor),
                    };
                    Some(position.insert(reached).offset(cursor.shape, times))
                }
            };
            // After a batch without an offset, the next batch ends with the last row of that key.
            owes_offset = offset.is_none();
            if is_full || !owes_offset {
                let mut batch = Batch::new(take(&mut records));
                batch.offsets.extend(offset.map(|offset| (self.partition(), offset)));
                context.send(batch).await?;
                bytes = 0;
            }
        }
        Ok(position)
    }
}
