//! Turns the records of a source into changes. A table needs a store, because an update takes its old row out.

use super::{Builder, Outcome, Relation, Step, damaged};
use crate::data::{Key, Row, encode};
use crate::view::graph::{ColumnId, ColumnSet, Node};
use crate::{Scope, read};
use headwater_sql_syntax::{SourceKind, SqlError};
use headwater_streams::{Clock, Context, KeyValueStore, Processor};
use std::sync::Arc;

impl Builder<'_> {
    pub(super) fn scan(
        &mut self,
        name: &str,
        node: &Node,
        source: &str,
        label: &str,
    ) -> Result<Relation, SqlError> {
        let (cx, query) = (self.cx, self.query);
        let source = query.sources.iter().find(|it| it.name == source).ok_or_else(damaged)?;
        let (scope, mut used) =
            (Scope::of(source, label), ColumnSet::from_iter(node.columns.iter().cloned()));
        used.extend(node.filter.iter().flat_map(|it| ColumnId::all_in(&it.0)));
        let used = Vec::from_iter(
            scope.fields.iter().map(|it| used.contains(&ColumnId::new(label, &it.name))),
        );
        let (step, scope) = Step::new(cx, scope, &[], node)?;
        let records = read::rows(cx, source, &used, self.topology)?;
        let is_stream = source.kind == SourceKind::Stream;
        let mut rows = records.flat_map_raw("KSTREAM-MAPVALUES", move |key, row, is_skipped| {
            *is_skipped = is_stream && row.is_none();
            [(key, row.and_then(|row| step.apply(row, is_skipped)))]
        });
        let mut store = None;
        if !is_stream {
            // A producer may have put the updates of one key into several partitions.
            if cx.repartitions_sources()? || !cx.read_in_place(&source.topic) {
                rows = rows.repartition_into(name, self.partitions);
            }
            store = Some(self.topology.lookup_store(cx.store(name)));
        }
        let grown: Option<Arc<str>> = (self.partitions == 1).then(|| {
            format!(
                "the topic '{}' has gained partitions: run RESET QUERY {}",
                source.topic, query.id
            )
            .into()
        });
        let stores = store.map(|store| store.id());
        let changes =
            rows.process(name, stores.as_slice(), move || Scan { store, grown: grown.clone() });
        Ok(Relation { branches: vec![changes], scope })
    }
}

struct Scan {
    /// The rows that pass the filter. A stream has none.
    store: Option<KeyValueStore<Key, Row>>,
    /// The error for a second task, if the view has no repartition topics.
    grown: Option<Arc<str>>,
}

impl Processor<Key, Option<Row>> for Scan {
    type Key = Row;
    type Value = i64;

    fn init(&mut self, context: &mut Context<'_, Row, i64>) -> Outcome {
        self.grown
            .as_deref()
            .filter(|_| context.partition() > 0)
            .map_or(Ok(()), |error| Err(error.into()))
    }

    fn process(
        &mut self,
        context: &mut Context<'_, Row, i64>,
        key: Key,
        new: Option<Row>,
    ) -> Outcome {
        let mut old = None;
        if let Some(store) = self.store {
            old = store.get(context, &key)?;
            match (&old, &new) {
                (None, None) => return Ok(()),
                (Some(old), Some(new)) if encode(&old.0) == encode(&new.0) => return Ok(()),
                (_, Some(new)) => store.put(context, &key, new)?,
                (_, None) => store.delete(context, &key)?,
            }
        }
        let changes = new.map(|row| (row, 1)).into_iter().chain(old.map(|row| (row, -1)));
        // The brokers would reject a time in the future, and the view cannot skip a change.
        let time = context.timestamp().min(context.now(Clock::Wall)).max(0);
        Ok(changes
            .into_iter()
            .try_for_each(|(row, count)| context.forward_with(row, count, time, &[]))?)
    }
}
