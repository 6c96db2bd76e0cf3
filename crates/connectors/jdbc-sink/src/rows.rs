//! Holds the rows of one call as text, and sends them in their order with few statements.

use crate::change::Change;
use crate::config::Config;
use crate::layout::{Column, Place};
use crate::plan::Plan;
use crate::text::{self, UNAVAILABLE};
use bytes::{BufMut, BytesMut};
use futures_util::FutureExt;
use futures_util::future::maybe_done;
use headwater_connector::Record;
use headwater_formats::Value;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use tokio_postgres::Client;
use tokio_postgres::types::{IsNull, ToSql, Type, to_sql_checked};

/// A statement takes no further row once it has this size.
const STATEMENT_BYTES_MAX: usize = 8 << 20;
/// PostgreSQL takes no message above 1 GiB.
const ROW_BYTES_MAX: usize = 1000 << 20;
/// The count of statements that wait for their answers.
const IN_FLIGHT_MAX: usize = 64;

pub(crate) struct Row {
    /// The record's place in the call.
    pub index: usize,
    plan: Arc<Plan>,
    /// The row has Debezium's placeholder.
    keeps: bool,
    /// The places in [`Rows::cells`]. The key's cells come first.
    start: usize,
    key_end: usize,
    end: usize,
}

#[derive(Default)]
pub(crate) struct Rows {
    pub list: Vec<Row>,
    /// Each cell is an item of an array in PostgreSQL's binary format: a length, or -1 for null, and the text.
    cells: Vec<u8>,
}

impl Rows {
    /// Adds a record's row, or gives the reason to reject it.
    pub fn push(
        &mut self,
        config: &Config,
        index: usize,
        record: &Record,
        change: &Change<'_>,
        plan: Arc<Plan>,
    ) -> Result<(), String> {
        let fields = if let Change::Write(_, fields) = change { *fields } else { &[] };
        let start = self.cells.len();
        let (mut key_end, mut keeps) = (start, false);
        for column in &plan.columns {
            let may_keep = plan.keeping.is_some() && !column.is_key;
            match self.push_cell(config, column, record, fields, may_keep) {
                Ok(is_kept) if self.cells.len() - start <= ROW_BYTES_MAX => keeps |= is_kept,
                outcome => {
                    self.cells.truncate(start);
                    let reason = outcome.err().unwrap_or_else(|| "the row is too large".to_owned());
                    return Err(format!("column {}: {reason}", column.name));
                }
            }
            if column.is_key {
                key_end = self.cells.len();
            }
        }
        self.list.push(Row { index, plan, keeps, start, key_end, end: self.cells.len() });
        Ok(())
    }

    /// Returns whether the cell is the placeholder.
    fn push_cell(
        &mut self,
        config: &Config,
        column: &Column,
        record: &Record,
        fields: &[Value],
        may_keep: bool,
    ) -> Result<bool, String> {
        let origin = record.origin.as_ref();
        let value = match (column.place, &record.key.value) {
            (Place::InRow(place), _) => fields.get(place).unwrap_or(&Value::Null),
            (Place::InKey(place), Value::Struct(key)) => key.get(place).unwrap_or(&Value::Null),
            (Place::InKey(_), _) => return Err("the record has no key".to_owned()),
            (Place::WholeKey, key) => key,
            (Place::Topic, _) => {
                let origin = origin.filter(|_| config.is_debezium);
                &Value::String(origin.map_or(&record.topic, |origin| &origin.topic).clone())
            }
            (Place::Partition, _) => &Value::from(origin.map(|origin| origin.partition)),
            (Place::Offset, _) => &Value::from(origin.map(|origin| origin.offset)),
        };
        let value = match (value, &column.default) {
            (Value::Null, Some(default)) if config.replaces_null || !column.is_optional => default,
            (Value::Null, _) if column.is_key => return Err("the key is null".to_owned()),
            _ => value,
        };
        let start = self.cells.len();
        self.cells.put_i32(-1);
        let is_kept = may_keep && text::is_unavailable(value);
        match value {
            Value::Null => return Ok(false),
            _ if is_kept => self.cells.extend(UNAVAILABLE.as_bytes()),
            _ => text::write(&column.form, value, &mut self.cells)?,
        }
        let length = i32::try_from(self.cells.len() - start - 4).unwrap_or(i32::MAX);
        if let Some(mut head) = self.cells.get_mut(start..start + 4) {
            head.put_i32(length);
        }
        Ok(is_kept)
    }

    /// Writes `rows`, which are a part of the list. It does not wait for one answer before it sends the next statement.
    pub async fn send(
        &self,
        client: &Client,
        mut rows: &[Row],
    ) -> Result<(), tokio_postgres::Error> {
        let mut waiting = VecDeque::new();
        loop {
            while let Some(first) = rows.first().filter(|_| waiting.len() < IN_FLIGHT_MAX) {
                let (run, rest) = rows.split_at(self.run_length(first, rows));
                rows = rest;
                let keeping = first.plan.keeping.as_ref().filter(|_| first.keeps);
                let statement = keeping.unwrap_or(&first.plan.statement);
                let request = client.execute_raw(statement, self.arrays(&first.plan, run));
                let mut request = Box::pin(maybe_done(request));
                // The first poll puts the request into the connection's queue, which fixes the order.
                request.as_mut().now_or_never();
                waiting.push_back(request);
            }
            let Some(mut request) = waiting.pop_front() else { return Ok(()) };
            request.as_mut().await;
            request.as_mut().take_output().transpose()?;
        }
    }

    fn key(&self, row: &Row) -> &[u8] {
        self.cells.get(row.start..row.key_end).unwrap_or_default()
    }

    /// The count of rows from `first` on that one statement can take. It is at least 1.
    fn run_length(&self, first: &Row, rows: &[Row]) -> usize {
        let mut keys = BTreeSet::new();
        let fits = |row: &&Row| {
            Arc::ptr_eq(&row.plan, &first.plan)
                && row.keeps == first.keeps
                && row.start - first.start < STATEMENT_BYTES_MAX
                // A placeholder needs the value that an earlier row of its key has written.
                && (!row.keeps || keys.insert(self.key(row)))
        };
        rows.iter().take_while(fits).count()
    }

    fn arrays(&self, plan: &Plan, run: &[Row]) -> Vec<Texts> {
        let mut keys = BTreeSet::new();
        let is_needed = |row: &&Row| !plan.last_wins || keys.insert(self.key(row));
        let needed: Vec<&Row> = run.iter().rev().filter(is_needed).collect();
        let empty = |_| Texts { count: needed.len(), cells: Vec::new() };
        let mut arrays: Vec<Texts> = plan.columns.iter().map(empty).collect();
        for row in needed.iter().rev() {
            let mut rest = self.cells.get(row.start..row.end).unwrap_or_default();
            for array in &mut arrays {
                let length = rest.first_chunk().map_or(0, |head| i32::from_be_bytes(*head));
                let size = 4 + usize::try_from(length).unwrap_or(0);
                let (cell, after) = rest.split_at_checked(size).unwrap_or_default();
                array.cells.extend_from_slice(cell);
                rest = after;
            }
        }
        arrays
    }
}

/// A parameter of the type `text[]`.
#[derive(Debug)]
struct Texts {
    count: usize,
    cells: Vec<u8>,
}

impl ToSql for Texts {
    fn to_sql(
        &self,
        _: &Type,
        out: &mut BytesMut,
    ) -> Result<IsNull, Box<dyn std::error::Error + Sync + Send>> {
        // The dimensions, whether nulls may occur, the items' type, the length and the first index.
        for number in [1, 1, Type::TEXT.oid(), u32::try_from(self.count)?, 1] {
            out.put_u32(number);
        }
        out.put_slice(&self.cells);
        Ok(IsNull::No)
    }

    fn accepts(kind: &Type) -> bool {
        *kind == Type::TEXT_ARRAY
    }

    to_sql_checked!();
}
