//! `DROP`, `TERMINATE`, `PAUSE` and `RESUME`.

use super::create::check_kind;
use super::{Decision, Planner};
use crate::catalog::{Object, unknown};
use crate::{Change, Query, QueryKind};
use headwater_sql_syntax::{Name, SourceKind, SqlError, Statement, Types, parse_statement};

impl Planner<'_> {
    /// The source's own query ends with it. Other queries that use the source prevent the drop.
    pub(super) fn drop_source(
        &self,
        kind: SourceKind,
        name: &Name,
        delete_topic: bool,
    ) -> Result<Decision, SqlError> {
        let catalog = self.catalog;
        let mut decision = Decision::nothing(format!("Dropped {name}."));
        if delete_topic || !catalog.is_damaged(Object::Source, &name.text) {
            let source = catalog.source(name)?;
            check_kind(source, kind, name)?;
            decision.reads.push(source.topic.clone());
            if delete_topic {
                if source.read_only {
                    return Err(
                        name.error(format!("the topic of a SOURCE {kind} cannot be deleted"))
                    );
                }
                let mut others = catalog.sources().filter(|other| other.name != source.name);
                if let Some(other) = others.find(|other| other.topic == source.topic) {
                    let (topic, other) = (&source.topic, other.title());
                    return Err(name.error(format!("{other} also uses the topic '{topic}'")));
                }
                if self.environment.topics.contains_key(&source.topic) {
                    decision.delete_topics.push(source.topic.clone());
                }
            }
        }
        let inserters = catalog.writers(&name.text).filter(|query| query.kind == QueryKind::Insert);
        let users = Vec::from_iter(catalog.readers(&name.text).chain(inserters).map(|it| &*it.id));
        if !users.is_empty() {
            let users = users.join(", ");
            return Err(name.error(format!("queries use {name}, so TERMINATE them first: {users}")));
        }
        if let Some(owner) = catalog.owner(&name.text) {
            decision.end(owner);
        }
        decision.changes.push(Object::Source.removal(&name.text));
        Ok(decision)
    }

    /// `DROP MATERIALIZED VIEW` deletes the topic, so it must not reach a table that holds the only copy of its rows.
    pub(super) fn check_view(&self, name: &Name) -> Result<(), SqlError> {
        let source = self.catalog.source(name)?;
        let statement = parse_statement(&source.sql, &Types::new());
        if matches!(statement, Ok(Statement::CreateAs(create)) if create.is_view) {
            return Ok(());
        }
        Err(name.error(format!("{name} was not created as a view: write DROP {}", source.kind)))
    }

    pub(super) fn drop_type(&self, name: &Name, if_exists: bool) -> Result<Decision, SqlError> {
        let types = self.catalog.types();
        if types.contains_key(&name.text) || self.catalog.is_damaged(Object::Type, &name.text) {
            let changes = vec![Object::Type.removal(&name.text)];
            Ok(Decision { changes, ..Decision::nothing(format!("Dropped the type {name}.")) })
        } else if if_exists {
            Ok(Decision::nothing(format!("There is no type {name}.")))
        } else {
            Err(unknown("type", name, types))
        }
    }

    pub(super) fn terminate(&self, id: Option<&Name>) -> Result<Decision, SqlError> {
        if let Some(id) = id.filter(|id| self.catalog.is_damaged(Object::Query, &id.text)) {
            return Ok(Decision {
                changes: vec![Object::Query.removal(&id.text)],
                stop: vec![id.text.clone()],
                ..Decision::nothing(format!("Terminated {}.", id.text))
            });
        }
        let mut decision = Decision::default();
        for query in self.chosen(id)? {
            match (query.kind, id) {
                (QueryKind::SourceTable, None) => {}
                (QueryKind::SourceTable, Some(id)) => {
                    let table = query.sink.title();
                    return Err(id.error(format!("the query {id} ends when you drop {table}")));
                }
                _ => decision.end(query),
            }
        }
        Ok(Decision { message: summary("Terminated", &decision.stop), ..decision })
    }

    pub(super) fn set_paused(&self, id: Option<&Name>, paused: bool) -> Result<Decision, SqlError> {
        let (mut decision, mut ids) = (Decision::default(), Vec::new());
        for query in self.chosen(id)?.into_iter().filter(|query| query.paused != paused) {
            let writers = query.sources.iter().filter_map(|it| self.catalog.owner(&it.name));
            for writer in writers.filter(|it| !paused && it.kind == QueryKind::Create) {
                super::replace::check_reader(query, &writer.sink, "")?;
            }
            decision.concerns(query);
            decision.changes.push(Change::query(&Query { paused, ..query.clone() })?);
            ids.push(query.id.clone());
        }
        Ok(if paused {
            Decision { message: summary("Paused", &ids), stop: ids, ..decision }
        } else {
            Decision { message: summary("Resumed", &ids), start: ids, ..decision }
        })
    }

    /// The query with this id, or else all queries.
    fn chosen(&self, id: Option<&Name>) -> Result<Vec<&Query>, SqlError> {
        Ok(match id {
            Some(id) => vec![self.catalog.query(id)?],
            None => self.catalog.queries().collect(),
        })
    }
}

impl Decision {
    fn end(&mut self, query: &Query) {
        self.concerns(query);
        self.changes.push(Object::Query.removal(&query.id));
        self.stop.push(query.id.clone());
    }

    /// A user who stops or starts a query needs the rights that the query needs.
    fn concerns(&mut self, query: &Query) {
        self.reads.extend(query.partitions.keys().cloned());
        self.writes
            .extend((query.kind != QueryKind::SourceTable).then(|| query.sink.topic.clone()));
    }
}

fn summary(verb: &str, ids: &[String]) -> String {
    if ids.is_empty() { format!("{verb} no query.") } else { format!("{verb} {}.", ids.join(", ")) }
}
