//! A persistent query as the catalog stores it, and the topology that it stands for.
//!
//! The record holds all that the topology depends on. Its serde names stay.

use crate::data::{Row, decode};
use crate::key_check::Partitioner;
use crate::relation::{Context, Stored};
use crate::select::{Projection, Select, drops_key};
use crate::source::columns_text;
use crate::view::{self, View};
use crate::write::write;
use crate::{Runtime, Settings, Source, shortcut};
use headwater_formats::Value;
use headwater_sql_formats::{FormatSpec, Part};
use headwater_sql_syntax::{
    self as ast, Column, Identifier, Role, SqlError, Statement, Types, parse_statement,
};
use headwater_streams::Topology;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A query that runs until a statement ends it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Query {
    /// Upper-case letters, digits, `_` and `-`. `CREATE OR REPLACE` keeps it.
    pub id: String,
    /// The statement that made it.
    pub kind: QueryKind,
    /// The statement, with its variables and named types replaced.
    pub sql: String,
    /// The settings of the statement that concern the query.
    pub settings: Settings,
    /// The sources after `FROM` and `JOIN`, as they were at the time.
    pub sources: Vec<Source>,
    /// The stream or table of the results, as it was at the time.
    pub sink: Source,
    /// The count of partitions of each source's topic, as it was at the creation or the last reset.
    pub partitions: BTreeMap<String, i32>,
    /// Whether `PAUSE` has stopped it.
    pub paused: bool,
    /// The plan of a view. Any other query is planned again from its text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub view: Option<View>,
}

/// The origin of a persistent query.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum QueryKind {
    /// `CREATE .. AS SELECT`.
    Create,
    /// `INSERT INTO .. SELECT`.
    Insert,
    /// `CREATE SOURCE TABLE`. The query fills a store, and writes no topic of results.
    SourceTable,
}

impl Query {
    /// The operators of the query. The same query always gives the same stores and internal topics.
    ///
    /// # Errors
    /// The query calls a function that the runtime lacks, or its record is inconsistent.
    pub fn topology(&self, application_id: &str, runtime: &Runtime) -> Result<Topology, SqlError> {
        let mut topology = Topology::new(application_id);
        self.build(&Context::of(self, runtime), &mut topology)?;
        Ok(topology)
    }

    /// The same topology for tasks that read real partitions. It warns of a key that is not where the plan assumes.
    ///
    /// # Errors
    /// As [`topology`](Self::topology).
    pub fn checked_topology(
        &self,
        application_id: &str,
        runtime: &Runtime,
        partitioner: Partitioner,
    ) -> Result<Topology, SqlError> {
        let (mut cx, mut topology) = (Context::of(self, runtime), Topology::new(application_id));
        cx.sources.partitioner = Some(partitioner);
        self.build(&cx, &mut topology)?;
        Ok(topology)
    }

    /// The store that holds the rows of the query's table.
    ///
    /// # Errors
    /// The query makes a stream, or it has no [`topology`](Self::topology).
    pub fn table_store(&self, runtime: &Runtime) -> Result<TableStore, SqlError> {
        let stored = self.build(&Context::of(self, runtime), &mut Topology::new(&self.id))?;
        let stored = stored.ok_or_else(|| SqlError::new(format!("{} makes no table", self.id)))?;
        Ok(TableStore {
            name: stored.name.clone(),
            is_routed: stored.is_routed,
            columns: self.sink.columns.clone(),
            value_format: self.sink.value_format.clone(),
            stored,
        })
    }

    /// Whether an aggregate takes a table's doubles back. That of a view is always exact.
    pub(crate) fn sums_doubles(&self, runtime: &Runtime) -> Result<bool, SqlError> {
        if self.view.is_some() || self.sink.kind != ast::SourceKind::Table {
            return Ok(false);
        }
        let cx = Context::of(self, runtime);
        self.build(&cx, &mut Topology::new("plan"))?;
        Ok(cx.sums_doubles.get())
    }

    /// Whether a schema may give a time its unit, and a key of a source or of the sink holds a time.
    pub(crate) fn keys_depend_on_units(&self) -> bool {
        let has_times = |it: &Source, part| it.with_layout(part, |layout| layout.has_times());
        let has_units =
            |it: &Source, part| it.format(part).format.has_registry() && has_times(it, part);
        self.sources.iter().any(|it| has_units(it, Part::Key) || has_units(it, Part::Value))
            && self.sources.iter().chain([&self.sink]).any(|it| has_times(it, Part::Key))
    }

    /// The source topics in which a misplaced key would change the results.
    pub(crate) fn topics_read_in_place(&self, runtime: &Runtime) -> Result<Vec<String>, SqlError> {
        let cx = Context::of(self, runtime);
        self.build(&cx, &mut Topology::new("plan"))?;
        Ok(cx.sources.assumptions.topics())
    }

    fn build(&self, cx: &Context<'_>, topology: &mut Topology) -> Result<Option<Stored>, SqlError> {
        if let Some(view) = &self.view {
            return view::build(cx, self, view, topology).map(Some);
        }
        let query = self.select()?;
        let select = Select { query: &query, sources: &self.sources, partitions: &self.partitions };
        let projection = build_into(cx, select, &self.sink, topology)?;
        if self.kind != QueryKind::SourceTable {
            write(cx, &projection.rows, &self.sink, drops_key(&query))?;
            shortcut::add(cx, select, &projection, &self.sink, topology)?;
        }
        Ok(projection.store)
    }

    pub(crate) fn select(&self) -> Result<Box<ast::Query>, SqlError> {
        let all_rows = format!("SELECT * FROM {}", Identifier(&self.sink.name));
        let text = if self.kind == QueryKind::SourceTable { &all_rows } else { &self.sql };
        match parse_statement(text, &Types::new())? {
            Statement::Query(query)
            | Statement::InsertInto { query, .. }
            | Statement::CreateAs(ast::CreateAs { query, .. })
                if query.joins.len() + 1 == self.sources.len() && self.view.is_none() =>
            {
                Ok(query)
            }
            _ => Err(SqlError::new(format!("the record of {} holds no matching SELECT", self.id))),
        }
    }
}

/// Builds a `SELECT` whose result must have the form of `sink`.
pub(crate) fn build_into(
    cx: &Context<'_>,
    select: Select<'_>,
    sink: &Source,
    topology: &mut Topology,
) -> Result<Projection, SqlError> {
    let mut selected = select.build(cx, topology)?;
    let keys = selected.take_keys(cx, select.query)?;
    selected.fit_constants(cx, &sink.part(Part::Value));
    let projection = selected.project(cx)?;
    let columns = [keys.as_slice(), &projection.columns].concat();
    let (relation, title) = (&selected.relation, sink.title());
    let is_same =
        |(ours, theirs): (&Column, &Column)| (&ours.name, &ours.ty) == (&theirs.name, &theirs.ty);
    let reason = if relation.kind != sink.kind {
        format!(
            "the result is a {}, so it cannot go to {title}",
            crate::source::noun(relation.kind)
        )
    } else if (keys.len(), columns.len()) != (sink.keys_count(), sink.columns.len())
        || !columns.iter().zip(&sink.columns).all(is_same)
    {
        let (ours, theirs) = (columns_text(&columns), columns_text(&sink.columns));
        format!("the result has the columns ({ours}), but {title} has ({theirs})")
    } else if relation.window != sink.window {
        format!("the keys of the result and of {title} have different windows")
    } else {
        return Ok(projection);
    };
    Err(select.query.from.name.error(reason))
}

/// The store from which pull queries read a table.
#[derive(Clone)]
pub struct TableStore {
    /// The name of the store in the query's topology.
    pub name: String,
    /// Whether murmur2 of [`key`](Self::key) gives the partition. If not, a reader asks them all.
    pub is_routed: bool,
    columns: Vec<Column>,
    value_format: FormatSpec,
    stored: Stored,
}

impl TableStore {
    /// The stored bytes of a key, without a window. Each value has the type of its key column.
    pub fn key(&self, values: &[Value]) -> Vec<u8> {
        (self.stored.key)(values)
    }

    /// An entry of the store as a row of the table's [`Scope`](crate::Scope::of). `key` has no window.
    /// An entry that `HAVING` rejects gives `None`. `ROWPARTITION` and `ROWOFFSET` are `NULL`.
    ///
    /// # Errors
    /// The entry is damaged.
    pub fn row(
        &self,
        key: &[u8],
        window: Option<(i64, i64)>,
        value: &[u8],
        timestamp: i64,
    ) -> Result<Option<Vec<Value>>, SqlError> {
        let found = (self.stored.row)(key, window, value).map_err(SqlError::new)?;
        let Some(Row(values)) = found else { return Ok(None) };
        let mut row = decode(key).map_err(|error| SqlError::new(error.to_string()))?;
        row.extend(values);
        // CREATE OR REPLACE may have added columns since the row was stored.
        row.resize(self.columns.len(), Value::Null);
        // A pull query must give the values that the table's topic holds.
        let values = row.iter_mut().zip(&self.columns).filter(|(_, it)| it.role == Role::Value);
        values.for_each(|(value, column)| self.value_format.fill_nulls(value, &column.ty));
        row.extend([timestamp.into(), Value::Null, Value::Null]);
        row.extend(window.into_iter().flat_map(|(start, end)| [start.into(), end.into()]));
        Ok(Some(row))
    }
}
