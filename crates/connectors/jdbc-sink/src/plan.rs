//! Keeps the columns and the prepared statements for each table and pair of schemas.

use crate::catalogue;
use crate::change::{Change, source_field, table_name};
use crate::config::{Config, KeyMode, Mode};
use crate::layout::{self, Column, Failure};
use crate::sql;
use headwater_connector::{ByteString, Error, Record};
use headwater_formats::Schema;
use headwater_postgres::classify;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Statement};

/// The age at which plans are made anew, so that they follow a person's changes of a table.
const AGE_MAX: Duration = Duration::from_secs(60);
/// The count of plans for one topic.
const PLANS_MAX: usize = 256;

/// The way of one kind of record into its table.
pub(crate) struct Plan {
    /// A truncation has none.
    pub columns: Vec<Column>,
    pub statement: Statement,
    /// The statement for rows with Debezium's placeholder.
    pub keeping: Option<Statement>,
    /// A later row of the same key makes an earlier one needless.
    pub last_wins: bool,
}

struct Entry {
    /// It is only kept if the record's `source` is a part of it.
    table: Option<String>,
    is_truncation: bool,
    key: Option<Schema>,
    row: Option<Schema>,
    plan: Arc<Plan>,
}

#[derive(Default)]
pub(crate) struct Plans {
    by_topic: BTreeMap<ByteString, Vec<Entry>>,
    oldest: Option<Instant>,
}

impl Plans {
    pub fn forget_old(&mut self) {
        if self.oldest.is_some_and(|oldest| oldest.elapsed() > AGE_MAX) {
            *self = Self::default();
        }
    }

    /// The plan for a record, or `None` if there is nothing to do. It may run DDL, so no transaction must be open.
    pub async fn get(
        &mut self,
        client: &Client,
        config: &Config,
        record: &Record,
        change: &Change<'_>,
    ) -> Result<Option<Arc<Plan>>, Failure> {
        let has_source = config.table_format.contains("${source.");
        let (row, is_truncation) = match change {
            Change::Nothing => return Ok(None),
            // A tombstone names no table. The delete event before it has done its work.
            Change::Delete if has_source && config.is_debezium && record.value.value.is_null() => {
                return Ok(None);
            }
            Change::Write(row, _) => (Some(&**row), false),
            Change::Delete => (None, false),
            Change::Truncate => (None, true),
        };
        let name = || table_name(config, &record.topic, |name| source_field(record, name));
        let table = has_source.then(name).transpose()?;
        let key = record.key.schema.as_ref().filter(|_| config.key_mode == KeyMode::RecordKey);
        let is_it = |entry: &&Entry| {
            (entry.is_truncation, &entry.table) == (is_truncation, &table)
                && (entry.row.as_ref(), entry.key.as_ref()) == (row, key)
        };
        if let Some(entry) =
            self.by_topic.get(&record.topic).and_then(|all| all.iter().rfind(is_it))
        {
            return Ok(Some(Arc::clone(&entry.plan)));
        }
        let columns = match change {
            Change::Truncate => Vec::new(),
            _ => layout::columns(config, &record.topic, key, row)?,
        };
        let made = make(client, config, &record.topic, name()?, columns, change).await?;
        let Some(plan) = made.map(Arc::new) else { return Ok(None) };
        self.oldest.get_or_insert_with(Instant::now);
        let entries = self.by_topic.entry(record.topic.clone()).or_default();
        if entries.len() == PLANS_MAX {
            entries.remove(0);
        }
        let (key, row) = (key.cloned(), row.cloned());
        entries.push(Entry { table, is_truncation, key, row, plan: Arc::clone(&plan) });
        Ok(Some(plan))
    }
}

async fn make(
    client: &Client,
    config: &Config,
    topic: &str,
    table: String,
    mut columns: Vec<Column>,
    change: &Change<'_>,
) -> Result<Option<Plan>, Failure> {
    let is_write = matches!(change, Change::Write(..));
    let (table, exists) = catalogue::locate(client, config, topic, &table).await?;
    match (exists, config.creates) {
        (true, _) => {}
        (false, false) => return Err(Error::fatal(catalogue::missing(config, &table)).into()),
        (false, true) if is_write => catalogue::create(client, config, &table, &columns).await?,
        (false, true) => return Ok(None),
    }
    catalogue::fit(client, config, &table, &mut columns).await?;
    let text = match change {
        Change::Write(..) => sql::write(&table, &columns, config.mode, false),
        Change::Truncate => format!("TRUNCATE {table}"),
        _ => sql::delete(&table, &columns),
    };
    let statement = client.prepare(&text).await.map_err(|error| explain(&error))?;
    let changes_rows = is_write && config.mode != Mode::Insert;
    let mut keeping = None;
    if changes_rows {
        let text = sql::write(&table, &columns, config.mode, true);
        keeping = Some(client.prepare(&text).await.map_err(|error| explain(&error))?);
    }
    let last_wins = changes_rows || matches!(change, Change::Delete);
    Ok(Some(Plan { columns, statement, keeping, last_wins }))
}

/// The error of a statement that writes rows.
pub(crate) fn explain(error: &tokio_postgres::Error) -> Error {
    let general = classify(error);
    if error.code() == Some(&SqlState::INVALID_COLUMN_REFERENCE) {
        return Error::fatal(format_args!(
            "{general}: give the table a primary key of the key's fields"
        ));
    }
    general
}
