//! The topics, the registry and the running queries of one test, in memory.
//!
//! All topics share one log. Each query reads it in order, so a test has only one outcome.

use crate::Stop;
use crate::case::{self, Record};
use crate::records;
use bytes::Bytes;
use headwater_sql_expr::Functions;
use headwater_sql_formats::{MemoryRegistry, Part};
use headwater_sql_plan::{Catalog, Query, QueryKind, Runtime, Source, TopicInfo};
use headwater_streams::internal::RawRecord;
use headwater_streams::{DriverError, Failure, Header, TestDriver, Topology};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};

/// Queries that feed each other in a circle would fill the memory.
const RECORDS_MAX: usize = 1_000_000;

pub(crate) struct Cluster {
    pub runtime: Runtime,
    pub registry: Arc<MemoryRegistry>,
    pub topics: BTreeMap<String, TopicInfo>,
    /// The stream or table that gives each topic its formats.
    formats: BTreeMap<String, Source>,
    pub log: Vec<Written>,
    /// The persistent queries, from the oldest.
    queries: Vec<(Query, Running)>,
    /// The first line of the processing log.
    problem: Arc<Mutex<Option<String>>>,
}

/// A record of a topic.
pub(crate) struct Written {
    pub topic: String,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    pub timestamp: i64,
    pub headers: Vec<Header>,
}

impl Written {
    pub fn raw(&self) -> RawRecord<'_> {
        let (key, value) = (self.key.as_deref(), self.value.as_deref());
        RawRecord { key, value, timestamp: self.timestamp, headers: &self.headers }
    }
}

impl Cluster {
    pub fn new(functions: &Arc<Functions>) -> Self {
        let registry = Arc::new(MemoryRegistry::default());
        let problem = Arc::new(Mutex::new(None));
        let first = Arc::clone(&problem);
        let runtime = Runtime {
            functions: functions.clone(),
            registry: registry.clone(),
            log: Arc::new(move |it| {
                first.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert(it.message);
            }),
            cached: false,
        };
        let (topics, formats) = (BTreeMap::new(), BTreeMap::new());
        Self { runtime, registry, topics, formats, log: Vec::new(), queries: Vec::new(), problem }
    }

    pub fn first_problem(&self) -> Option<String> {
        self.problem.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The stream or table on a topic. Of several, the oldest counts.
    pub fn source_on(&self, topic: &str) -> Result<&Source, String> {
        self.formats.get(topic).ok_or_else(|| {
            let known: Vec<&str> = self.formats.keys().map(String::as_str).collect();
            format!(
                "no stream or table has the topic {topic}. The topics are: {}",
                known.join(", ")
            )
        })
    }

    /// The topics with records that the persistent queries write.
    pub fn filled_sinks(&self) -> BTreeSet<&str> {
        let sinks = self.queries.iter().filter_map(|(_, running)| running.sink.as_deref());
        sinks.filter(|sink| self.log.iter().any(|record| record.topic == *sink)).collect()
    }

    /// Those of them that no persistent query reads. Only a test's expectations can cover their records.
    pub fn results(&self) -> BTreeSet<&str> {
        let mut sinks = self.filled_sinks();
        for source in self.queries.iter().flat_map(|(_, running)| &running.sources) {
            sinks.remove(source.as_str());
        }
        sinks
    }

    /// Starts, replaces and stops queries, as the catalog says.
    pub fn follow(&mut self, catalog: &Catalog) -> Result<(), Stop> {
        for source in catalog.sources() {
            let has_other = self.formats.get(&source.topic).is_some_and(|old| {
                old.name != source.name && catalog.sources().any(|it| it.name == old.name)
            });
            if !has_other {
                self.formats.insert(source.topic.clone(), source.clone());
            }
        }
        self.queries.retain(|(old, _)| catalog.queries().any(|query| query.id == old.id));
        for query in catalog.queries() {
            let topology = || query.topology(&query.id, &self.runtime).map_err(|it| it.to_string());
            let start = || {
                let sources = query.sources.iter().map(|source| source.topic.clone()).collect();
                let writes = !matches!(query.kind, QueryKind::SourceTable);
                Running::new(&topology()?, sources, writes.then(|| query.sink.topic.clone()))
            };
            let Some((old, running)) = self.queries.iter_mut().find(|(old, _)| old.id == query.id)
            else {
                self.queries.push((query.clone(), start()?));
                continue;
            };
            if old.sql != query.sql || old.sources != query.sources {
                running.driver.upgrade(&topology()?).map_err(|error| error.to_string())?;
            }
            old.clone_from(query);
        }
        Ok(())
    }

    /// Writes an input in the formats of its topic.
    pub fn append(&mut self, input: &Record<'_>) -> Result<(), String> {
        let source = self.source_on(input.topic)?;
        let encode = |part, json: String| {
            source
                .with_layout(part, |layout| records::encode(layout, &self.runtime.registry, &json))
                .map_err(|why| format!("cannot write the {part} {}: {why}", case::short(&json)))
        };
        let mut key = encode(Part::Key, input.key.to_string())?;
        if let (Some(window), Some(key)) = (input.window, &mut key) {
            let end = window.is_session.then(|| window.end.to_be_bytes());
            *key = key
                .iter()
                .copied()
                .chain(end.into_iter().flatten())
                .chain(window.start.to_be_bytes())
                .collect();
        }
        let value = encode(Part::Value, input.value.to_string())?;
        self.log.push(Written {
            topic: input.topic.to_owned(),
            key,
            value,
            timestamp: input.timestamp.unwrap_or(0),
            headers: input.headers.clone().unwrap_or_default(),
        });
        Ok(())
    }

    pub fn delete_topic(&mut self, topic: &str) {
        self.topics.remove(topic);
        for part in [Part::Key, Part::Value] {
            if self.formats.get(topic).is_some_and(|it| it.format(part).format.has_registry()) {
                self.registry.remove(&part.subject(topic));
            }
        }
        // The queries keep their positions in the log.
        self.log.iter_mut().filter(|it| it.topic == topic).for_each(|it| it.topic.clear());
    }

    /// Runs the persistent queries until each has read the whole log.
    pub fn settle(&mut self) -> Result<(), Stop> {
        loop {
            let count = self.log.len();
            for (query, running) in self.queries.iter_mut().filter(|(query, _)| !query.paused) {
                while running.step(&query.id, &mut self.log)? {}
            }
            if self.log.len() == count {
                return Ok(());
            }
        }
    }

    pub fn query(&mut self, id: &str) -> Result<(&Query, &mut TestDriver), String> {
        let query = self.queries.iter_mut().find(|(query, _)| query.id == id);
        let (query, running) = query.ok_or_else(|| format!("the query {id} does not run"))?;
        Ok((query, &mut running.driver))
    }
}

/// A topology, with its place in the log.
pub(crate) struct Running {
    driver: TestDriver,
    sources: Vec<String>,
    sink: Option<String>,
    pub position: usize,
}

impl Running {
    pub fn new(
        topology: &Topology,
        sources: Vec<String>,
        sink: Option<String>,
    ) -> Result<Self, String> {
        if let Some(topic) = sink.as_ref().filter(|sink| sources.contains(sink)) {
            return Err(format!("a test cannot run a query that reads its own results in {topic}"));
        }
        let driver = TestDriver::new(topology).map_err(|error| error.to_string())?;
        Ok(Self { driver, sources, sink, position: 0 })
    }

    /// Reads one record and appends the results. Gives false at the end of the log.
    pub fn step(&mut self, id: &str, log: &mut Vec<Written>) -> Result<bool, Stop> {
        let Some(next) = log.get(self.position) else { return Ok(false) };
        self.position += 1;
        if !self.sources.contains(&next.topic) {
            return Ok(true);
        }
        let record = headwater_streams::Record::new(&next.key, &next.value, next.timestamp);
        match self.driver.send_record(&next.topic, &record.with_headers(next.headers.clone())) {
            Ok(()) => {}
            // A panic and a damaged store are bugs, which no test may expect.
            Err(DriverError::Task(error))
                if !matches!(error.kind(), Failure::Panic | Failure::Store) =>
            {
                return Err(Stop::Refused(format!("the query {id} stopped: {error}")));
            }
            Err(error) => return Err(Stop::Failed(format!("the query {id} broke: {error}"))),
        }
        let Some(topic) = &self.sink else { return Ok(true) };
        let results = self.driver.read::<Option<Bytes>, Option<Bytes>>(topic);
        log.extend(results.map_err(|error| error.to_string())?.into_iter().map(|it| Written {
            topic: topic.clone(),
            key: it.key,
            value: it.value,
            timestamp: it.timestamp,
            headers: it.headers,
        }));
        if log.len() > RECORDS_MAX {
            return Err(Stop::Failed(format!("the queries wrote more than {RECORDS_MAX} records")));
        }
        Ok(true)
    }
}
