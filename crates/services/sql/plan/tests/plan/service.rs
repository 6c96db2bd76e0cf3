//! A catalogue, topics and a registry in memory.

use headwater_sql_formats::{MemoryRegistry, Registry};
use headwater_sql_plan::*;
use headwater_sql_syntax::{Name, SqlError, Statement, parse_statement};
use headwater_streams::TestDriver;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

pub const TRIPS: &str = "CREATE STREAM trips (rider STRING KEY, km INT, town STRING) \
    WITH (kafka_topic='trips', value_format='json', partitions=3)";
pub const BIKES: &str = "CREATE TABLE bikes (id STRING PRIMARY KEY, charge INT) \
    WITH (kafka_topic='bikes', value_format='json', partitions=3)";

pub struct Service {
    pub catalog: Catalog,
    pub settings: Settings,
    pub topics: BTreeMap<String, TopicInfo>,
    pub runtime: Runtime,
    pub problems: Arc<Mutex<Vec<Problem>>>,
    sequence: u64,
}

impl Service {
    pub fn with(statements: &[&str]) -> Self {
        let problems = Arc::<Mutex<Vec<Problem>>>::default();
        let log = problems.clone();
        let registry: Arc<dyn Registry> = Arc::new(MemoryRegistry::default());
        let runtime = Runtime {
            functions: Arc::default(),
            registry,
            log: Arc::new(move |problem| log.lock().unwrap().push(problem)),
            cached: false,
        };
        let (catalog, settings, topics) = Default::default();
        let mut service = Self { catalog, settings, topics, runtime, problems, sequence: 0 };
        for statement in statements {
            service.run(statement);
        }
        service
    }

    pub fn environment(&self) -> Environment<'_> {
        Environment {
            functions: self.runtime.functions.clone(),
            registry: self.runtime.registry.clone(),
            settings: &self.settings,
            topics: &self.topics,
            sequence: self.sequence,
            now_ms: 77,
        }
    }

    fn plan(&self, text: &str) -> Result<Decision, SqlError> {
        let statement = parse_statement(text, self.catalog.types()).unwrap();
        let named = topics_named(&statement, &self.catalog, &self.settings);
        let mut topics = self.topics.clone();
        topics.retain(|topic, _| named.contains(topic));
        plan(&statement, &self.catalog, &Environment { topics: &topics, ..self.environment() })
    }

    pub fn run(&mut self, text: &str) -> Decision {
        let decision = self.plan(text).unwrap_or_else(|error| panic!("{text}: {error}"));
        self.carry_out(&decision);
        decision
    }

    pub fn carry_out(&mut self, decision: &Decision) {
        for NewTopic { name, partitions, .. } in &decision.create_topics {
            self.topics.insert(name.clone(), TopicInfo { partitions: *partitions, replicas: 1 });
        }
        for schema in &decision.schemas {
            schema.register(&*self.runtime.registry).unwrap();
        }
        for change in &decision.changes {
            self.catalog.apply(&change.key, change.value.as_deref());
        }
        self.sequence += 1;
    }

    /// Each statement is refused, and its error holds the given words.
    pub fn refuses(&self, cases: &[(&str, &str)]) {
        for (text, words) in cases {
            let error =
                self.plan(text).err().unwrap_or_else(|| panic!("{text} passed")).to_string();
            assert!(error.contains(words), "{text}: {error}");
        }
    }

    /// Runs a statement, and gives its query.
    pub fn query(&mut self, text: &str) -> Query {
        let id = self.run(text).query_id.unwrap();
        self.catalog.query(&Name::new(id)).unwrap().clone()
    }

    pub fn start(&mut self, text: &str) -> TestDriver {
        TestDriver::new(&self.query(text).topology("app", &self.runtime).unwrap()).unwrap()
    }

    pub fn push(&self, text: &str) -> (TestDriver, Arc<Mutex<Vec<PushRow>>>) {
        let Ok(Statement::Query(query)) = parse_statement(text, self.catalog.types()) else {
            panic!("{text} is no query")
        };
        let rows = Arc::<Mutex<Vec<PushRow>>>::default();
        let taken = rows.clone();
        let take = Arc::new(move |row| taken.lock().unwrap().push(row));
        let push = Push::plan(&query, &self.catalog, &self.environment()).unwrap();
        (TestDriver::new(&push.topology("app", &self.runtime, take).unwrap()).unwrap(), rows)
    }

    pub fn columns(&self, source: &str) -> String {
        let columns = &self.catalog.source(&Name::new(source)).unwrap().columns;
        Vec::from_iter(columns.iter().map(ToString::to_string)).join(", ").replace('`', "")
    }

    pub fn problem_kinds(&self) -> Vec<ProblemKind> {
        self.problems.lock().unwrap().drain(..).map(|problem| problem.kind).collect()
    }
}

/// The new records of a topic, each as `key value`.
pub fn lines(driver: &mut TestDriver, topic: &str) -> Vec<String> {
    let records = driver.read::<Option<String>, Option<String>>(topic).unwrap();
    let text = |part: Option<String>| part.unwrap_or("-".to_owned());
    records.into_iter().map(|it| format!("{} {}", text(it.key), text(it.value))).collect()
}
