//! Which sources a query repartitions, and the warning of a query that reads a misplaced key in place.

use crate::service::*;
use headwater_sql_plan::Query;
use headwater_streams::internal::{ByteStore, Host, MemoryStore, RawRecord, Route, Task};

const SETTING: &str = "ksql.query.repartition.sources";
const COUNTS: &str = "CREATE TABLE out AS SELECT rider, COUNT(*) FROM trips GROUP BY rider";
const COPY: &str = "CREATE OR REPLACE TABLE out AS SELECT * FROM bikes";
const FILTER: &str = "CREATE STREAM far AS SELECT * FROM trips WHERE km > 9";

/// The repartition topics of a query.
fn moves(service: &Service, query: &Query) -> String {
    let plan = query.topology("q", &service.runtime).unwrap().plan().unwrap();
    let names = plan.topics.iter().filter_map(|it| it.name.strip_suffix("-repartition"));
    Vec::from_iter(names.filter_map(|it| it.strip_prefix("q-"))).join(" ")
}

#[test]
fn a_new_query_moves_rows_only_if_that_can_change_its_results() {
    let source_table = BIKES.replace("TABLE bikes", "SOURCE TABLE out");
    let join = "CREATE STREAM out AS SELECT * FROM trips JOIN bikes ON";
    let by_charge = "CREATE TABLE out AS SELECT charge, COUNT(*) FROM bikes GROUP BY charge";
    for (statement, by_default, in_place) in [
        (FILTER, "results", ""),
        (&format!("{FILTER} PARTITION BY rider"), "results", ""),
        (COUNTS, "source", ""),
        (&COUNTS.replace("rider", "town"), "groups results", "groups results"),
        (COPY, "source", ""),
        (&source_table, "source", ""),
        (by_charge, "source groups results", "groups results"),
        (&format!("{join} rider = id"), "join-1-right join-1-left", ""),
        (&format!("{join} town = id"), "join-1-right join-1-left", "join-1-left"),
    ] {
        for (setting, expected) in [(None, by_default), (Some("false"), in_place)] {
            let mut service = Service::with(&[TRIPS, BIKES]);
            setting.iter().for_each(|value| service.settings.set(SETTING, value));
            let query = service.query(statement);
            assert_eq!(moves(&service, &query), expected, "{statement}");
        }
        let single = [TRIPS, BIKES, statement].map(|it| it.replace("partitions=3", "partitions=1"));
        let mut service = Service::with(&[&single[0], &single[1]]);
        let query = service.query(&single[2]);
        assert_eq!(moves(&service, &query), in_place.replace(" results", ""), "{statement}");
    }
}

#[test]
fn a_query_relies_only_on_keys_that_our_queries_have_hashed() {
    let rekeyed = "CREATE STREAM far AS SELECT town AS rider, km FROM trips PARTITION BY town";
    let counts = COUNTS.replace("trips", "far");
    let existing = rekeyed.replace("far", "far WITH (kafka_topic='bikes')");
    for (writer, expected) in [(rekeyed, ""), (FILTER, ""), (&existing, "source")] {
        let mut service = Service::with(&[TRIPS, BIKES, writer]);
        let query = service.query(&counts);
        assert_eq!(moves(&service, &query), expected, "{writer}");
    }
    let mut service = Service::with(&[TRIPS, rekeyed]);
    service.topics.get_mut("FAR").unwrap().partitions = 4;
    let query = service.query(&counts);
    assert_eq!(moves(&service, &query), "source");
}

#[test]
fn a_filter_repartitions_its_results_only_if_that_can_restore_their_order() {
    let insert = "INSERT INTO far SELECT * FROM trips";
    for (earlier, statement, expected) in [
        (&*TRIPS.replace("trips", "far"), insert, "results"),
        (FILTER, insert, ""),
        (FILTER, "CREATE STREAM out AS SELECT * FROM far WHERE km > 99", ""),
    ] {
        let mut service = Service::with(&[TRIPS, earlier]);
        let query = service.query(statement);
        assert_eq!(moves(&service, &query), expected, "{earlier}; {statement}");
    }
}

#[test]
fn a_replacement_keeps_the_plan_of_its_query_and_a_reset_takes_the_default() {
    let mut service = Service::with(&[BIKES]);
    let mut old = service.query(COPY);
    service.run("ALTER TABLE bikes ADD COLUMN age INT");
    let replaced = service.query(COPY);
    assert_eq!(moves(&service, &replaced), "source");

    old.settings = Default::default();
    let record = serde_json::json!({"version": 1, "object": old}).to_string();
    service.catalog.apply(&format!("query/{}", old.id), Some(record.as_bytes()));
    let replaced = service.query(COPY);
    assert_eq!(replaced.settings, old.settings);
    assert_eq!(moves(&service, &replaced), "");
    let reset = service.query(&format!("RESET QUERY {}", old.id));
    assert_eq!(moves(&service, &reset), "source");
}

struct Stores(Vec<MemoryStore>);

impl Host for Stores {
    fn store(&mut self, store: usize) -> &mut dyn ByteStore {
        &mut self.0[store]
    }

    fn send(&mut self, _: usize, _: Route<'_>, _: RawRecord<'_>) {}
}

fn partition_of(key: &[u8], partitions: i32) -> i32 {
    key.iter().map(|byte| i32::from(*byte)).sum::<i32>() % partitions
}

/// Counts the warnings of a query that reads these keys of the table T in place. Each lies `shift` partitions too far.
fn warnings(format: &str, select: &str, keys: &[&[u8]], shift: i32) -> usize {
    let mut service = Service::with(&[]);
    service.settings.set(SETTING, "false");
    for (kind, name) in [("TABLE", "t"), ("TABLE", "u"), ("STREAM", "s")] {
        let primary = if kind == "TABLE" { "PRIMARY" } else { "" };
        service.run(&format!(
            "CREATE {kind} {name} (k STRUCT<id INT, part STRING> {primary} KEY, n INT)
             WITH (kafka_topic='{name}', key_format='{format}', value_format='json', partitions=7)"
        ));
    }
    let query = service.query(&format!("CREATE {select}"));
    let topology = query.checked_topology("q", &service.runtime, partition_of).unwrap();
    let plan = topology.plan().unwrap();
    let topic = plan.topics.iter().position(|it| it.name == "t").unwrap();
    let part = plan.subtopologies.iter().position(|it| it.sources.contains(&topic)).unwrap();
    for key in keys {
        let mut host = Stores(vec![MemoryStore::default(); plan.stores.len()]);
        let partition = (partition_of(key, 7) + shift) % 7;
        let mut task = Task::new(&plan, part, partition, -1, 0, &mut host).unwrap();
        let record = RawRecord { key: Some(key), value: Some(br#"{"n":1}"#), ..Default::default() };
        task.process(topic, 0, record, &mut host).unwrap();
    }
    let problems = service.problems.lock().unwrap();
    let fix = format!("SET '{SETTING}'='true'; RESET QUERY {};", query.id);
    for problem in problems.iter() {
        assert!(problem.warning.as_ref().is_some_and(|it| it.contains(&fix)), "{problem:?}");
    }
    problems.len()
}

#[test]
fn a_query_that_reads_in_place_warns_once_of_misplaced_keys() {
    let copy = "TABLE out AS SELECT * FROM t";
    let by_keys = "TABLE out AS SELECT t.k, u.n FROM t JOIN u ON t.k = u.k";
    let lookup =
        "STREAM out AS SELECT t.k, t.n FROM s JOIN t ON STRUCT(id := s.n, part := 'a') = t.k";
    let (ours, theirs) = (br#"{"ID":1,"PART":"a"}"#, br#"{"id":1,"part":"a"}"#);
    for select in [copy, by_keys] {
        assert_eq!(warnings("json", select, &[theirs, br#"{"id":22,"part":"\": "}"#], 0), 0);
        assert_eq!(warnings("json", select, &[theirs, theirs], 1), 1);
        for other in [
            &ours[..],
            br#"{"id": 1,"part":"a"}"#,
            br#"{"part":"a","id":1}"#,
            br#"{"id":"1","part":"a"}"#,
        ] {
            assert_eq!(warnings("json", select, &[theirs, other, other], 0), 1);
        }
    }
    assert_eq!(warnings("json", lookup, &[ours], 0), 0);
    assert_eq!(warnings("json", lookup, &[theirs], 0), 1);
    // The ids 1 and 2 are those of the keys of T and of OUT.
    let keys: [&[u8]; 2] = [b"\0\0\0\0\x01\x02\x02\x02\0", b"\0\0\0\0\x02\x02\x02\x02\0"];
    assert_eq!(warnings("avro", copy, &[keys[0], keys[0]], 0), 0);
    assert_eq!(warnings("avro", copy, &keys, 0), 1);
}
