//! A query whose rows go to a callback.

use crate::data::{Key, Row};
use crate::decide::check_topology;
use crate::relation::Context;
use crate::select::Select;
use crate::{Catalog, Environment, Runtime, Settings, Source};
use headwater_formats::Value;
use headwater_sql_syntax::{self as ast, Column, SourceKind, SqlError};
use headwater_streams::Topology;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A checked push query.
#[derive(Clone, Debug)]
pub struct Push {
    /// The columns of the result.
    pub columns: Vec<Column>,
    /// The topics that it reads.
    pub topics: Vec<String>,
    /// `LIMIT`, which the caller applies.
    pub limit: Option<u64>,
    query: ast::Query,
    sources: Vec<Source>,
    partitions: BTreeMap<String, i32>,
    settings: Settings,
}

/// A result of a push query.
#[derive(Clone, Debug, PartialEq)]
pub struct PushRow {
    /// One for each column. A tombstone has only the columns of the key.
    pub values: Vec<Value>,
    /// Whether the key has left a table.
    pub tombstone: bool,
}

type Take = Arc<dyn Fn(PushRow) + Send + Sync>;

impl Push {
    /// Checks a query. It need not say `EMIT CHANGES`.
    ///
    /// # Errors
    /// A name, a type or a clause is wrong, or a topic is missing.
    pub fn plan(
        query: &ast::Query,
        catalog: &Catalog,
        environment: &Environment<'_>,
    ) -> Result<Self, SqlError> {
        let (sources, partitions) = environment.inputs(query, catalog)?;
        let mut push = Self {
            columns: Vec::new(),
            topics: partitions.keys().cloned().collect(),
            limit: query.limit,
            query: query.clone(),
            sources,
            partitions,
            settings: environment.settings.kept(),
        };
        let mut topology = Topology::new("push");
        push.columns = push.build(&environment.runtime(), &mut topology, Arc::new(drop))?;
        check_topology(&topology)?;
        Ok(push)
    }

    /// The operators of the query. They give each result to `take`. A stream's record without a
    /// value gives none.
    ///
    /// # Errors
    /// The query calls a function that the runtime lacks.
    pub fn topology(
        &self,
        application_id: &str,
        runtime: &Runtime,
        take: Arc<dyn Fn(PushRow) + Send + Sync>,
    ) -> Result<Topology, SqlError> {
        let mut topology = Topology::new(application_id);
        self.build(runtime, &mut topology, take)?;
        Ok(topology)
    }

    fn build(
        &self,
        runtime: &Runtime,
        topology: &mut Topology,
        take: Take,
    ) -> Result<Vec<Column>, SqlError> {
        let Self { query, sources, partitions, settings, .. } = self;
        let cx = Context { is_persistent: false, ..Context::persistent(runtime, settings) };
        let selected = Select { query, sources, partitions }.build(&cx, topology)?;
        let (projection, places) = (selected.project(&cx)?, selected.places_in_key());
        let (kind, keys_count) = (selected.relation.kind, selected.relation.keys.len());
        projection.rows.for_each(move |Key { mut values, window }, row| match row {
            Some(Row(values)) => take(PushRow { values, tombstone: false }),
            None if kind == SourceKind::Stream => {}
            None => {
                values.resize(keys_count, Value::Null);
                values
                    .extend(window.into_iter().flat_map(|(start, end)| [start.into(), end.into()]));
                let value = |place: &Option<usize>| values.get((*place)?).cloned();
                let values = places.iter().map(|place| value(place).unwrap_or_default()).collect();
                take(PushRow { values, tombstone: true });
            }
        });
        Ok(projection.columns)
    }
}
