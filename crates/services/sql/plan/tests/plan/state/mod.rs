//! Joins and aggregations, with and without restarts.
//!
//! A script has one line for each input: `topic key=value @time`, then `->` and the results with `|`
//! between them. Keys and values are DELIMITED, `~` is null, and a window follows its key in brackets.

mod batch;
mod groups;
mod joins;
mod partitions;
mod reports;

use crate::service::Service;
use headwater_sql_plan::{NewRecord, Query, Runtime, Windowing};
use headwater_streams::{Record, TestDriver};

type Bytes = Option<Vec<u8>>;

/// The outcome of some statements.
struct Planned {
    query: Query,
    runtime: Runtime,
    inserted: Vec<NewRecord>,
    service: Service,
}

/// Runs statements. `%l`, `%r` and `%x` stand for the usual properties of the topic of that name.
fn run_all(sql: &str) -> (Service, Vec<NewRecord>) {
    let (mut service, mut inserted) = (Service::with(&[]), Vec::new());
    let sql = ["l", "r", "x"].iter().fold(sql.to_owned(), |sql, topic| {
        sql.replace(
            &format!("%{topic}"),
            &format!("kafka_topic='{topic}', format='delimited', partitions=5"),
        )
    });
    for text in sql.split_terminator(';') {
        let rows = service.run(text).records;
        inserted.extend(rows.iter().map(|row| row.encode(&service.runtime.registry).unwrap()));
    }
    (service, inserted)
}

/// Runs statements, of which one starts a query into the topic `OUT`.
fn plan_all(sql: &str) -> Planned {
    let (service, inserted) = run_all(sql);
    let query = service.catalog.queries().next().unwrap().clone();
    Planned { query, runtime: service.runtime.clone(), inserted, service }
}

impl Planned {
    fn driver(&self) -> TestDriver {
        TestDriver::new(&self.query.topology("q", &self.runtime).unwrap()).unwrap()
    }

    /// Sends the input of each line, and compares the results.
    fn play(&self, driver: &mut TestDriver, script: &str) {
        for line in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let (input, expected) = line.split_once("->").unwrap_or((line, ""));
            let (topic, rest) = input.split_once(' ').unwrap();
            let ((key, value), time) = rest
                .split_once(" @")
                .map(|(pair, time)| (pair.split_once('=').unwrap(), time))
                .unwrap();
            driver.send(topic, bytes(key), bytes(value), time.trim().parse().unwrap()).unwrap();
            let results = driver.read("OUT").unwrap().into_iter().map(|record| self.text(record));
            assert_eq!(Vec::from_iter(results).join(" | "), expected.trim(), "after {input}");
        }
    }

    fn text(&self, Record { key, value, timestamp, .. }: Record<Bytes, Bytes>) -> String {
        let mut key = key.unwrap_or(b"~".into());
        let mut time = || i64::from_be_bytes(key.split_off(key.len() - 8).try_into().unwrap());
        let window = match self.query.sink.window {
            None => String::new(),
            Some(Windowing::Session) => format!("[{},{}]", time(), time()),
            Some(_) => format!("[{}]", time()),
        };
        let [key, value] =
            [key, value.unwrap_or(b"~".into())].map(|it| String::from_utf8(it).unwrap());
        format!("{key}{window}={value} @{timestamp}")
    }
}

fn bytes(text: &str) -> Bytes {
    let mut parts = text.split(['[', ']']);
    let text = parts.next().unwrap();
    let start = parts.next().map(|start| start.parse::<i64>().unwrap().to_be_bytes());
    (text != "~").then(|| [text.as_bytes(), start.as_slice().as_flattened()].concat())
}

/// Plays the script without a cache, and again with a cache and a restart after each input.
#[track_caller]
fn check(sql: &str, script: &str) {
    let mut planned = plan_all(sql);
    planned.play(&mut planned.driver(), script);
    planned.runtime.cached = true;
    let mut driver = planned.driver();
    for line in script.lines() {
        planned.play(&mut driver, line);
        driver.restart().unwrap();
    }
    assert_eq!(planned.service.problem_kinds(), []);
}

/// Each statement must be refused with its words.
#[track_caller]
fn check_refusals(sources: &str, cases: &[(String, &str)]) {
    let cases = Vec::from_iter(cases.iter().map(|(statement, words)| (statement.as_str(), *words)));
    run_all(sources).0.refuses(&cases);
}

/// The names of a query's stores and internal topics.
fn internal_names(sql: &str) -> Vec<String> {
    names_of(&plan_all(sql))
}

/// The same for a stored query that reads its sources in place.
fn names_in_place(sql: &str) -> Vec<String> {
    let mut planned = plan_all(sql);
    planned.query.settings.unset("ksql.query.repartition.sources.topics");
    names_of(&planned)
}

fn names_of(planned: &Planned) -> Vec<String> {
    let plan = planned.query.topology("q", &planned.runtime).unwrap().plan().unwrap();
    let names = plan.topics.iter().filter_map(|topic| topic.name.strip_prefix("q-"));
    let mut names = Vec::from_iter(names.map(str::to_owned));
    names.sort();
    names
}
