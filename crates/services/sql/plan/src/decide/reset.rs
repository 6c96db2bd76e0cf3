//! `RESET QUERY`. The query keeps its id and its statement, and the server gives it new state.

use super::replace::changed_partitioning;
use super::{Decision, NewTopic, Planner};
use crate::runtime::refusal;
use crate::settings::REPARTITION_SOURCES;
use crate::{Catalog, Query, QueryKind, Source};
use headwater_sql_formats::{Error, Part, infer_columns};
use headwater_sql_syntax::{Name, Role, SourceKind, SqlError, Statement, Types, parse_statement};

impl Planner<'_> {
    pub(super) fn reset(&self, id: &Name) -> Result<Decision, SqlError> {
        let mut query = self.catalog.query(id)?.clone();
        for name in changed_partitioning(&query, self.environment.settings) {
            query.settings.copy(self.environment.settings, name);
        }
        if query.view.is_some() {
            crate::view::pin_settings(&mut query.settings);
        }
        for source in &mut query.sources {
            self.refresh_times(source)?;
            let count = self.environment.topic_of(source, id)?.partitions;
            // The old and the new records of a key now lie in different partitions.
            if query.partitions.insert(source.topic.clone(), count) != Some(count) {
                query.settings.set(REPARTITION_SOURCES, "true");
            }
        }
        let mut decision = Decision::nothing(format!("Reset {}.", query.id));
        decision.stop.push(query.id.clone());
        if query.kind != QueryKind::SourceTable {
            query.check_only_writer(self.catalog).map_err(|error| error.or_at(id.position))?;
            decision.writes.push(query.sink.topic.clone());
            decision.create_topics.extend(self.missing_sink(&query, id)?);
        }
        self.decide_partitioning(&mut query, decision.create_topics.first())?;
        self.start(&query, decision)
    }

    /// Gives the columns of a source the logical types that they have now. Release 0.1.2 stored none.
    fn refresh_times(&self, source: &mut Source) -> Result<(), SqlError> {
        let Ok(now) = self.catalog.source(&Name::new(&source.name)) else { return Ok(()) };
        let statement = parse_statement(&now.sql, &Types::new());
        for (part, role) in [(Part::Key, Role::Key), (Part::Value, Role::Value)] {
            let (mut columns, mut times) = (now.part(part), now.format(part).times.clone());
            let is_inferred = matches!(&statement, Ok(Statement::Create(create))
                if create.columns.iter().all(|it| it.role != role));
            if is_inferred && times.is_empty() && !columns.is_empty() {
                let registry = &*self.environment.registry;
                (columns, times) = match infer_columns(registry, &now.topic, part, now.format(part))
                {
                    Err(error @ Error::Registry(_)) => return Err(refusal(error)),
                    found => found.ok().flatten().unwrap_or_default(),
                };
            }
            source.set_times(part, &columns, times);
        }
        Ok(())
    }

    /// A deleted sink comes back as the query's statement describes it.
    fn missing_sink(&self, query: &Query, id: &Name) -> Result<Option<NewTopic>, SqlError> {
        let environment = self.environment;
        let Err(missing) = environment.topic_of(&query.sink, id) else { return Ok(None) };
        let Statement::CreateAs(create) = parse_statement(&query.sql, &Types::new())? else {
            return Err(missing);
        };
        self.sink_to_create(&create, query)
    }
}

impl Query {
    /// A reset deletes all rows in a table's topic.
    ///
    /// # Errors
    /// Another query writes to that topic.
    pub fn check_only_writer(&self, catalog: &Catalog) -> Result<(), SqlError> {
        let topic = &self.sink.topic;
        let mut writers = catalog.queries().filter(|it| it.kind != QueryKind::SourceTable);
        match writers.find(|it| it.id != self.id && it.sink.topic == *topic) {
            Some(other) if self.sink.kind == SourceKind::Table => Err(SqlError::new(format!(
                "a reset would delete the rows that the query {} writes to '{topic}'",
                other.id
            ))),
            _ => Ok(()),
        }
    }
}
