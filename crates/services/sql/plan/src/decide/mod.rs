//! Decides what a statement does. All checks come first, and the caller carries out the decision.

mod create;
mod create_as;
mod create_tables;
mod create_view;
mod insert;
mod partitioning;
mod properties;
mod remove;
mod replace;
mod reset;

pub use create_tables::{Captured, plan_tables};
pub use insert::{Inserter, NewRecord, NewRow};

use crate::runtime::refusal;
use crate::select::relations;
use crate::{Catalog, Change, Query, Runtime, Settings, Source};
use headwater_sql_expr::Functions;
use headwater_sql_formats::{Part, Registry};
use headwater_sql_syntax::{self as ast, Name, SqlError, Statement};
use headwater_streams::Topology;
use properties::Properties;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The id of a query holds so much of its sink's name, because it begins the names of topics.
const NAME_IN_ID_CHARS_MAX: usize = 80;

/// The world in which a statement is planned.
pub struct Environment<'a> {
    /// The functions that expressions may call.
    pub functions: Arc<Functions>,
    /// Planning only reads it.
    pub registry: Arc<dyn Registry>,
    /// The settings of the server, and over them those of the request.
    pub settings: &'a Settings,
    /// At least the existing ones among [`topics_named`].
    pub topics: &'a BTreeMap<String, TopicInfo>,
    /// It ends the id of a new query. No earlier query of the catalog may have had it.
    pub sequence: u64,
    /// Milliseconds since 1970.
    pub now_ms: i64,
}

/// The facts about an existing topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicInfo {
    /// The count of partitions.
    pub partitions: i32,
    /// The replication factor.
    pub replicas: i16,
}

/// The effects of a statement. The caller carries them out in the order of the fields.
#[derive(Clone, Debug, Default)]
pub struct Decision {
    /// The answer for the user.
    pub message: String,
    /// The reasons why a result may be wrong or incomplete, each with its fix.
    pub warnings: Vec<String>,
    /// The persistent query that the statement makes or replaces.
    pub query_id: Option<String>,
    /// The topics that the user must be allowed to read.
    pub reads: Vec<String>,
    /// The topics that the user must be allowed to write.
    pub writes: Vec<String>,
    /// The topics to create.
    pub create_topics: Vec<NewTopic>,
    /// The schemas to register.
    pub schemas: Vec<NewSchema>,
    /// The records of the catalog. All or none of them must be written.
    pub changes: Vec<Change>,
    /// The queries to stop.
    pub stop: Vec<String>,
    /// The queries to start.
    pub start: Vec<String>,
    /// The rows of `INSERT VALUES`.
    pub records: Vec<NewRow>,
    /// The topics to delete.
    pub delete_topics: Vec<String>,
}

/// A topic to create.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewTopic {
    /// The name.
    pub name: String,
    /// The count of partitions. -1 stands for the broker's default.
    pub partitions: i32,
    /// `None` stands for the broker's default.
    pub replicas: Option<i16>,
    /// Whether `replicas` is only that of the query's source, so that a default which is as large may replace it.
    pub inherits_replicas: bool,
    /// The topic's settings.
    pub configs: Vec<(String, String)>,
}

/// The schema of the keys or the values of a new stream or table.
#[derive(Clone, Debug)]
pub struct NewSchema {
    source: Source,
    part: Part,
    /// A query will write with it. Otherwise an existing subject stays as it is.
    is_sink: bool,
}

impl NewSchema {
    /// Registers the schema.
    ///
    /// # Errors
    /// The registry does not answer, or it refuses the schema.
    pub fn register(&self, registry: &dyn Registry) -> Result<(), SqlError> {
        let outcome = self.source.with_layout(self.part, |layout| {
            if self.is_sink {
                layout.register(registry)
            } else {
                layout.register_if_absent(registry)
            }
        });
        outcome.map_err(refusal)
    }

    fn of(source: &Source, is_sink: bool) -> Vec<Self> {
        let parts = [Part::Key, Part::Value].into_iter().filter(|part| {
            source.format(*part).format.has_registry() && !source.part(*part).is_empty()
        });
        parts.map(|part| Self { source: source.clone(), part, is_sink }).collect()
    }
}

/// Decides a statement that changes the catalog or writes rows. The call itself changes nothing.
///
/// # Errors
/// The statement is refused, or the registry does not answer.
pub fn plan(
    statement: &Statement,
    catalog: &Catalog,
    environment: &Environment<'_>,
) -> Result<Decision, SqlError> {
    let planner = Planner { catalog, environment, statement };
    match statement {
        Statement::Create(create) => planner.create(create),
        Statement::CreateAs(create) => planner.create_as(create),
        Statement::CreateTables(_) => {
            Err(SqlError::new("CREATE TABLES needs a server with Connect"))
        }
        Statement::InsertInto { target, properties, query } => {
            planner.insert_into(target, properties, query)
        }
        Statement::InsertValues { target, columns, values } => {
            planner.insert_values(target, columns, values)
        }
        Statement::Alter { kind, name, added } => planner.alter(*kind, name, added),
        Statement::Drop { kind, name, if_exists, delete_topic, is_view } => {
            if *if_exists && catalog.find_source(name) == Ok(None) {
                return Ok(Decision::nothing(format!("There is no stream or table {name}.")));
            }
            if *is_view {
                planner.check_view(name)?;
            }
            planner.drop_source(*kind, name, *delete_topic)
        }
        Statement::CreateType { name, ty, if_not_exists } => {
            match (catalog.types().contains_key(&name.text), if_not_exists) {
                (true, true) => Ok(Decision::nothing(format!("The type {name} exists already."))),
                (true, false) => Err(name.error(format!("the type {name} exists already"))),
                (false, _) => Ok(Decision {
                    changes: vec![Change::ty(&name.text, ty)?],
                    ..Decision::nothing(format!("Created the type {name}."))
                }),
            }
        }
        Statement::DropType { name, if_exists } => planner.drop_type(name, *if_exists),
        Statement::Pause(id) => planner.set_paused(id.as_ref(), true),
        Statement::Resume(id) => planner.set_paused(id.as_ref(), false),
        Statement::ResetQuery { id, .. } => planner.reset(id),
        Statement::Terminate(id) => planner.terminate(id.as_ref()),
        _ => Err(SqlError::new("the statement changes no stream, table, type or query")),
    }
}

/// The topics whose facts the planning of a statement needs.
pub fn topics_named(statement: &Statement, catalog: &Catalog, settings: &Settings) -> Vec<String> {
    let topic_of = |name: &Name| Some(catalog.source(name).ok()?.topic.clone());
    let (query, own) = match statement {
        Statement::Explain(inner) => return topics_named(inner, catalog, settings),
        Statement::ResetQuery { id, .. } => {
            let Ok(query) = catalog.query(id) else { return Vec::new() };
            let topics = query.partitions.keys().chain([&query.sink.topic]);
            return BTreeSet::from_iter(topics).into_iter().cloned().collect();
        }
        Statement::Query(query) => (Some(query), None),
        Statement::Create(create) => (None, Properties(&create.properties).text("KAFKA_TOPIC")),
        Statement::CreateAs(create) => {
            (Some(&create.query), Some(create_as::sink_topic(create, catalog, settings)))
        }
        Statement::InsertInto { target, query, .. } => (Some(query), topic_of(target)),
        Statement::InsertValues { target: name, .. } | Statement::Drop { name, .. } => {
            (None, topic_of(name))
        }
        _ => (None, None),
    };
    let read = query.into_iter().flat_map(|query| query.tables());
    let mut topics = Vec::from_iter(read.filter_map(topic_of).chain(own));
    topics.sort();
    topics.dedup();
    topics
}

struct Planner<'a> {
    catalog: &'a Catalog,
    environment: &'a Environment<'a>,
    statement: &'a Statement,
}

impl Planner<'_> {
    fn new_id(&self, prefix: &str, name: &str) -> String {
        let legal =
            |it: char| if it.is_ascii_alphanumeric() { it.to_ascii_uppercase() } else { '_' };
        let name = String::from_iter(name.chars().take(NAME_IN_ID_CHARS_MAX).map(legal));
        let separator = if name.is_empty() { "" } else { "_" };
        format!("{prefix}{separator}{name}_{}", self.environment.sequence)
    }

    fn check_free(&self, id: &str) -> Result<(), SqlError> {
        let catalog = self.catalog;
        if catalog.is_damaged(crate::catalog::Object::Query, id)
            || catalog.queries().any(|query| query.id == id)
        {
            return Err(SqlError::new(format!("another query has the id {id}")));
        }
        Ok(())
    }

    /// Adds a query to a decision, if its record gives a topology that can run.
    fn start(&self, query: &Query, mut decision: Decision) -> Result<Decision, SqlError> {
        check_topology(&query.topology(&query.id, &self.environment.runtime())?)?;
        decision.changes.push(Change::query(query)?);
        decision.reads = query.partitions.keys().cloned().collect();
        decision.start.extend((!query.paused).then(|| query.id.clone()));
        Ok(Decision { query_id: Some(query.id.clone()), ..decision })
    }
}

impl Decision {
    fn nothing(message: String) -> Self {
        Self { message, ..Self::default() }
    }
}

impl Environment<'_> {
    /// A runtime for a topology that never runs.
    pub(crate) fn runtime(&self) -> Runtime {
        let (functions, registry) = (self.functions.clone(), self.registry.clone());
        Runtime { functions, registry, log: Arc::new(drop), cached: true }
    }

    /// The sources of a query, and the count of partitions of their topics.
    pub(crate) fn inputs(
        &self,
        query: &ast::Query,
        catalog: &Catalog,
    ) -> Result<(Vec<Source>, BTreeMap<String, i32>), SqlError> {
        let (mut sources, mut partitions) = (Vec::new(), BTreeMap::new());
        for ast::Relation { name, .. } in relations(query) {
            let source = catalog.source(name)?;
            partitions.insert(source.topic.clone(), self.topic_of(source, name)?.partitions);
            sources.push(source.clone());
        }
        Ok((sources, partitions))
    }

    fn topic_of(&self, source: &Source, name: &Name) -> Result<TopicInfo, SqlError> {
        self.topics.get(&source.topic).copied().ok_or_else(|| {
            name.error(format!("the topic '{}' of {} does not exist", source.topic, source.title()))
        })
    }
}

pub(crate) fn check_topology(topology: &Topology) -> Result<(), SqlError> {
    topology.plan().map(drop).map_err(|error| SqlError::new(error.to_string()))
}
