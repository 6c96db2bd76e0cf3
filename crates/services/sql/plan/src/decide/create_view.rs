//! The query and the table of a view.

use super::{Planner, Properties};
use crate::relation::Context;
use crate::view::{self, GeneratedKey, Planned};
use crate::{Query, QueryKind, Source};
use headwater_sql_formats::{Format, FormatSpec, Part};
use headwater_sql_syntax::{Column, CreateAs, Emit, Name, SourceKind, SqlError, SqlType};

/// The name of a generated key, unless a column has it.
const GENERATED_KEY: &str = "ROWKEY";

/// Whether the statement can only be a view. A `WINDOW` needs ksqlDB's planner.
pub(super) fn is_view(create: &CreateAs) -> bool {
    let CreateAs { kind, query, .. } = create;
    let is_top_n =
        *kind == SourceKind::Table && query.limit.is_some() && !query.order_by.is_empty();
    ((create.is_view || is_top_n) && query.window.is_none()) || query.view_construct().is_some()
}

impl Planner<'_> {
    /// Whether the statement is standard SQL on tables, so that it becomes a view if ksqlDB's planner rejects it.
    pub(super) fn may_be_view(&self, CreateAs { kind, query, .. }: &CreateAs) -> bool {
        let is_table = |name| {
            self.catalog
                .source(name)
                .is_ok_and(|it| it.kind == SourceKind::Table && it.window.is_none())
        };
        *kind == SourceKind::Table
            && query.window.is_none()
            && query.partition_by.is_empty()
            && query.emit != Some(Emit::Final)
            && query.joins.iter().all(|join| join.within.is_none())
            && query.tables().into_iter().all(is_table)
    }

    pub(super) fn view_query(
        &self,
        create: &CreateAs,
        running: Option<&Query>,
    ) -> Result<Query, SqlError> {
        let (runtime, mut settings) =
            (self.environment.runtime(), self.environment.settings.kept());
        view::pin_settings(&mut settings);
        let planned = view::plan(
            &create.query,
            self.catalog,
            &Context::persistent(&runtime, &settings).binder,
        )?;
        let partitions = planned.sources.iter().map(|source| {
            Ok((
                source.topic.clone(),
                self.environment.topic_of(source, &Name::new(&source.name))?.partitions,
            ))
        });
        let mut partitions = partitions.collect::<Result<_, SqlError>>()?;
        if let Some(running) = running {
            super::replace::keep_partitioning(running, &mut partitions, &mut settings);
        }
        // Not each format can hold each key.
        let sink =
            match own_key(&planned).map(|count| self.view_sink(create, &planned, Some(count))) {
                Some(Ok(sink)) => sink,
                _ => self.view_sink(create, &planned, None)?,
            };
        Ok(Query {
            id: self.new_id("CTAS", &create.name.text),
            kind: QueryKind::Create,
            sql: sink.sql.clone(),
            settings,
            sources: planned.sources,
            sink,
            partitions,
            paused: false,
            view: Some(planned.view),
        })
    }

    /// Without `keys_count`, the table gets a generated key.
    fn view_sink(
        &self,
        create: &CreateAs,
        planned: &Planned,
        keys_count: Option<usize>,
    ) -> Result<Source, SqlError> {
        let fields = &planned.fields;
        let mut keys = Vec::from_iter(fields.iter().map(|it| Column::key(&it.name, it.ty.clone())));
        let values = keys.split_off(keys_count.unwrap_or(0));
        let values = Vec::from_iter(values.into_iter().map(|it| Column::value(it.name, it.ty)));
        let mut generated_key = None;
        if keys.is_empty() {
            let mut name = GENERATED_KEY.to_owned();
            while fields.iter().any(|field| field.name == name) {
                name.push('_');
            }
            keys.push(Column::key(name, SqlType::String));
            let name_at = |place: &usize| Some(fields.get(*place)?.name.clone());
            let unique =
                planned.unique.as_ref().and_then(|places| places.iter().map(name_at).collect());
            generated_key = Some(GeneratedKey { unique });
        }
        let first =
            planned.sources.first().ok_or_else(|| SqlError::new("the query has no source"))?;
        let named = Properties(&create.properties).format(Part::Key)?;
        let mut key_format = first.key_format.for_sink(named);
        if key_format.format == Format::None && named.is_none() {
            key_format = FormatSpec::new(self.default_key_format()?);
        }
        let times =
            fields.iter().filter_map(|it| Some((it.name.clone(), it.times.clone()?))).collect();
        let sink = self.new_sink(
            create,
            [keys, values],
            [key_format, first.value_format.clone()],
            times,
            None,
        )?;
        Ok(Source { generated_key, ..sink })
    }
}

/// The count of first columns that can be the key. A table lists its key first, and needs a further column.
fn own_key(Planned { fields, unique, is_complete, .. }: &Planned) -> Option<usize> {
    let unique = unique.as_ref().filter(|it| *is_complete && it.iter().copied().eq(0..it.len()))?;
    let mut keys = fields.iter().take(unique.len());
    let is_exact = keys.all(|it| it.ty != SqlType::Double && it.times.is_none());
    (is_exact && (1..fields.len()).contains(&unique.len())).then_some(unique.len())
}

/// The stores of a running view fit only its own plan.
pub(super) fn check_replacement(running: &Query, new: &Query) -> Result<(), SqlError> {
    let columns = |query: &Query| Vec::from_iter(query.sources.iter().map(|it| it.columns.clone()));
    if running.view == new.view && columns(running) == columns(new) {
        return Ok(());
    }
    Err(SqlError::new(format!(
        "the running query {} must keep its plan: TERMINATE it, repeat this statement, and recompute the \
         results with RESET QUERY",
        running.id
    )))
}
