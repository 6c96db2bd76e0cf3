//! Keeps the table and its columns for each pair of schemas.

use crate::catalogue;
use crate::change::{Change, source_field, table_name};
use crate::column_type::ColumnType;
use crate::config::{Config, KeyMode, Mode};
use crate::database::{Database, Failure, TableName};
use crate::layout::{self, Column};
use headwater_connector::{ByteString, Error, Record};
use headwater_formats::Schema;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The age at which plans are rebuilt, so that they follow a person's changes of a table.
const AGE_MAX: Duration = Duration::from_secs(60);
/// The count of plans for one topic.
const PLANS_MAX: usize = 256;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    Write(Mode),
    Delete,
    Truncate,
}

/// The way of one kind of record into its table.
pub(crate) struct Plan {
    pub table: TableName,
    pub action: Action,
    /// The key's columns come first. A truncation has none.
    pub columns: Vec<Column>,
    /// The table's `NOT NULL` columns that get neither a value nor a default in a new row.
    pub unfilled: Vec<ColumnType>,
}

impl Plan {
    /// Whether a row replaces the row of its key, so that an earlier row of that key is needless.
    pub fn last_wins(&self) -> bool {
        !matches!(self.action, Action::Write(Mode::Insert) | Action::Truncate)
    }
}

struct Entry {
    /// It is only kept if the record's `source` is a part of it.
    table: Option<TableName>,
    is_truncation: bool,
    key: Option<Schema>,
    row: Option<Schema>,
    /// The reason for a rejection is kept too, so that such records cost no queries.
    plan: Result<Arc<Plan>, String>,
}

#[derive(Default)]
pub(crate) struct Plans {
    by_topic: BTreeMap<ByteString, Vec<Entry>>,
    oldest: Option<Instant>,
    /// The alterations that the server has refused, and its reasons. They are tried again with the next plans.
    pub refused: BTreeMap<String, String>,
}

impl Plans {
    pub fn forget_old(&mut self) {
        if self.oldest.is_some_and(|oldest| oldest.elapsed() > AGE_MAX) {
            *self = Self::default();
        }
    }

    /// Makes the next plans read their tables again.
    pub fn forget_tables(&mut self) {
        self.by_topic.clear();
    }

    /// The plan for a record, or `None` if there is nothing to do. It may run DDL, so no transaction must be open.
    pub async fn get(
        &mut self,
        database: &mut dyn Database,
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
            return Ok(Some(entry.plan.clone()?));
        }
        let columns = match change {
            Change::Truncate => Vec::new(),
            _ => layout::columns(config, &record.topic, key, row)?,
        };
        let plan = match make(database, config, &record.topic, name()?, columns, change).await {
            Ok(None) => return Ok(None),
            Ok(Some(plan)) => Ok(Arc::new(plan)),
            Err(Failure::Record(reason)) => Err(reason),
            Err(Failure::Breach(breach)) => Err(breach.reason),
            Err(failure) => return Err(failure),
        };
        self.oldest.get_or_insert_with(Instant::now);
        let entries = self.by_topic.entry(record.topic.clone()).or_default();
        if entries.len() == PLANS_MAX {
            entries.remove(0);
        }
        let (key, row) = (key.cloned(), row.cloned());
        entries.push(Entry { table, is_truncation, key, row, plan: plan.clone() });
        Ok(Some(plan?))
    }
}

async fn make(
    database: &mut dyn Database,
    config: &Config,
    topic: &str,
    table: TableName,
    mut columns: Vec<Column>,
    change: &Change<'_>,
) -> Result<Option<Plan>, Failure> {
    let action = match change {
        Change::Write(..) => Action::Write(config.mode),
        Change::Truncate => Action::Truncate,
        _ => Action::Delete,
    };
    let (table, types) = catalogue::locate(database, config, topic, table).await?;
    let types = match (types, action) {
        (Some(types), _) => types,
        _ if !config.creates => return Err(Error::fatal(catalogue::missing(config, &table)).into()),
        (None, Action::Write(_)) => catalogue::create(database, config, &table, &columns).await?,
        (None, _) => return Ok(None),
    };
    let is_upsert = action == Action::Write(Mode::Upsert);
    let key = columns.iter().filter(|column| column.is_key && is_upsert);
    let key: Vec<&str> = key.map(|column| column.name.as_str()).collect();
    database.check_table(&table, &key).await?;
    let mut unfilled = catalogue::fit(database, config, &table, types, &mut columns).await?;
    let inserts = matches!(action, Action::Write(Mode::Insert | Mode::Upsert));
    unfilled.retain(|it| inserts && it.declaration.is_relaxable && !it.declaration.has_default);
    Ok(Some(Plan { table, action, columns, unfilled }))
}
