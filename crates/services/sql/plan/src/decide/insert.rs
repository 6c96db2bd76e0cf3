//! Single rows that a user writes to a stream or a table.

use super::{Decision, Planner};
use crate::Source;
use crate::runtime::refusal;
use crate::scope::ROWTIME;
use crate::source::checked_time;
use bytes::Bytes;
use headwater_formats::Value;
use headwater_sql_expr::constant_as;
use headwater_sql_formats::{Part, Registry, RowWriter};
use headwater_sql_syntax::{Column, Expr, Name, SourceKind, SqlError, SqlType};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The row of an `INSERT VALUES`.
#[derive(Clone, Debug)]
pub struct NewRow {
    target: Source,
    row: Vec<Value>,
    timestamp: i64,
}

/// A record to produce. Murmur2 of the key gives its partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewRecord {
    /// The topic.
    pub topic: String,
    /// The key.
    pub key: Option<Bytes>,
    /// The value.
    pub value: Option<Bytes>,
    /// Milliseconds since 1970.
    pub timestamp: i64,
}

/// Makes records of rows for one stream or table.
pub struct Inserter {
    target: Source,
    columns: Vec<Column>,
    keys: RowWriter,
    values: RowWriter,
}

impl NewRow {
    /// The record. The call may register a schema.
    ///
    /// # Errors
    /// The row does not fit the target's schema, or the registry does not answer.
    pub fn encode(&self, registry: &Arc<dyn Registry>) -> Result<NewRecord, SqlError> {
        Inserter::new(&self.target, registry)?.record(&self.row, self.timestamp)
    }
}

impl Inserter {
    /// An inserter for the target.
    ///
    /// # Errors
    /// The target is read-only, or its keys have windows.
    pub fn new(target: &Source, registry: &Arc<dyn Registry>) -> Result<Self, SqlError> {
        let writer = |part| target.with_layout(part, |layout| layout.insert_writer(registry));
        Ok(Self {
            columns: insertable(target)?,
            keys: writer(Part::Key).map_err(refusal)?,
            values: writer(Part::Value).map_err(refusal)?,
            target: target.clone(),
        })
    }

    /// The columns of a row: the keys, and then the values.
    pub fn columns(&self) -> &[Column] {
        &self.columns
    }

    /// The record of a row.
    ///
    /// # Errors
    /// The row does not fit, a table's key is `NULL`, or the registry does not answer.
    pub fn record(&self, row: &[Value], timestamp: i64) -> Result<NewRecord, SqlError> {
        let parts = row.split_at_checked(self.target.keys_count());
        let (key, value) = parts.filter(|_| row.len() == self.columns.len()).ok_or_else(|| {
            SqlError::new(format!("a row needs {} values, not {}", self.columns.len(), row.len()))
        })?;
        check_key(&self.target, row)?;
        Ok(NewRecord {
            topic: self.target.topic.clone(),
            key: self.keys.to_bytes(key).map_err(refusal)?,
            value: self.values.to_bytes(value).map_err(refusal)?,
            timestamp: checked_time(timestamp).map_err(SqlError::new)?,
        })
    }
}

impl Planner<'_> {
    pub(super) fn insert_values(
        &self,
        name: &Name,
        named: &[Name],
        values: &[Expr],
    ) -> Result<Decision, SqlError> {
        let (environment, target) = (self.environment, self.catalog.source(name)?);
        let mut columns = insertable(target).map_err(|error| error.or_at(name.position))?;
        let all = Vec::from_iter(columns.iter().map(|column| Name::new(&column.name)));
        let named = if named.is_empty() { all.as_slice() } else { named };
        if named.len() != values.len() {
            let (needed, found) = (named.len(), values.len());
            return Err(name.error(format!("{name} needs {needed} values, not {found}")));
        }
        columns.push(Column::value(ROWTIME, SqlType::BigInt));
        let (mut row, mut seen) = (vec![Value::Null; columns.len()], BTreeSet::new());
        for (column, value) in named.iter().zip(values) {
            let found = columns.iter().zip(&mut row).find(|(it, _)| it.name == column.text);
            let Some((Column { ty, .. }, place)) = found else {
                let error =
                    column.error(format!("{name} has no column {column} that takes a value"));
                return Err(error.suggest(&column.text, columns.iter().map(|it| &it.name)));
            };
            if !seen.insert(&column.text) {
                return Err(column.error(format!("the column {column} occurs twice")));
            }
            *place = constant_as(value, ty, &environment.functions).map_err(|error| {
                let message = format!("the value for {column} is not valid: {}", error.message);
                SqlError { message, ..error }.or_at(value.position)
            })?;
        }
        let timestamp = row.pop().and_then(|time| time.as_i64()).unwrap_or(environment.now_ms);
        checked_time(timestamp).map_err(|reason| name.error(reason))?;
        check_key(target, &row).map_err(|error| error.or_at(name.position))?;
        environment.topic_of(target, name)?;
        Ok(Decision {
            writes: vec![target.topic.clone()],
            records: vec![NewRow { target: target.clone(), row, timestamp }],
            ..Decision::nothing(format!("Inserted a row into {name}."))
        })
    }
}

pub(super) fn check_writable(target: &Source) -> Result<(), SqlError> {
    if target.read_only {
        return Err(SqlError::new(format!("{} is a read-only SOURCE", target.title())));
    }
    Ok(())
}

/// The columns that take a value.
fn insertable(target: &Source) -> Result<Vec<Column>, SqlError> {
    check_writable(target)?;
    if target.generated_key.is_some() {
        return Err(SqlError::new(format!("only its query writes the keys of {}", target.title())));
    }
    if target.window.is_some() {
        return Err(SqlError::new(format!("{} has windows, so it takes no rows", target.title())));
    }
    Ok([target.part(Part::Key), target.part(Part::Value)].concat())
}

fn check_key(target: &Source, row: &[Value]) -> Result<(), SqlError> {
    if target.kind == SourceKind::Table && row.iter().take(target.keys_count()).all(Value::is_null)
    {
        return Err(SqlError::new(format!("a row of {} needs a key", target.title())));
    }
    Ok(())
}
