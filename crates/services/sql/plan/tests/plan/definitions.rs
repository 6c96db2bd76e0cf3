//! Statements that change the catalogue.

use crate::service::*;
use headwater_sql_syntax::Name;

#[test]
fn a_definition_is_checked_before_a_topic_is_made() {
    let with = |columns: &str, more: &str| {
        format!("CREATE STREAM s {columns} WITH (kafka_topic='trips', value_format='json'{more})")
    };
    Service::with(&[TRIPS]).refuses(&[
        (TRIPS, "column 15: the stream TRIPS exists already"),
        (&with("", ""), "lists no columns"),
        (&with("(rowtime INT)", ""), "reserved"),
        (&with("(h INT HEADER('h'))", ""), "must have the type BYTES"),
        (&with("(a INT)", ", partitons=3"), "Did you mean PARTITIONS?"),
        (&with("(a INT)", ", partitions=2"), "the topic 'trips' has 3"),
        (&with("(a INT)", ", replicas=0"), "above 0"),
        (&with("(a INT)", ", format='avro'"), "leave out FORMAT"),
        (&with("(a INT)", ", timestamp='a'"), "not INTEGER"),
        (&with("(a STRING)", ", timestamp='a'"), "needs TIMESTAMP_FORMAT"),
        (&with("(a INT)", ", window_type='hopping'"), "needs WINDOW_SIZE"),
        ("CREATE STREAM s (a INT) WITH (kafka_topic='new', format='json')", "add PARTITIONS"),
        ("CREATE STREAM s (a INT) WITH (kafka_topic='a b', format='json')", "cannot name a topic"),
        ("CREATE STREAM s WITH (kafka_topic='trips', value_format='avro')", "'trips-value'"),
        ("CREATE TABLE t (a INT) WITH (kafka_topic='trips', format='json')", "PRIMARY KEY"),
    ]);
}

#[test]
fn the_count_of_columns_is_bounded() {
    let create = |count: usize| {
        let columns = Vec::from_iter((0..count).map(|number| format!("c{number} INT"))).join(",");
        format!("CREATE STREAM s ({columns}) WITH (kafka_topic='s', format='json', partitions=1)")
    };
    let mut service = Service::with(&[]);
    service.refuses(&[(&create(2_001), "at most 2000 columns")]);
    service.run(&create(2_000));
    service.refuses(&[
        ("CREATE STREAM t AS SELECT *, 1 FROM s", "at most 2000 columns"),
        ("CREATE STREAM t AS SELECT 1 FROM s JOIN s a ON 1 = 1 JOIN s b ON 1 = 1", "4000 columns"),
    ]);
}

#[test]
fn a_sink_takes_its_topic_and_formats_from_its_source() {
    let mut service = Service::with(&[BIKES]);
    let decision =
        service.run("CREATE TABLE low WITH (value_format='avro') AS SELECT * FROM bikes");
    let topic = &decision.create_topics[0];
    assert_eq!((&*topic.name, topic.partitions, topic.replicas), ("LOW", 3, Some(1)));
    assert_eq!(topic.configs, [("cleanup.policy".into(), "compact".into())]);
    assert_eq!(
        [decision.reads, decision.writes, decision.start],
        [["bikes"], ["LOW"], ["CTAS_LOW_1"]]
    );
    service.run("CREATE STREAM again WITH (kafka_topic='LOW', value_format='avro')");
    assert_eq!(service.columns("AGAIN"), "CHARGE INTEGER");
}

#[test]
fn a_source_in_use_cannot_be_dropped() {
    let mut service = Service::with(&[TRIPS, "CREATE STREAM copy AS SELECT * FROM trips"]);
    service.run("INSERT INTO copy WITH (query_id='more') SELECT * FROM trips");
    service.refuses(&[
        ("DROP STREAM trips", "CSAS_COPY_1, MORE"),
        ("DROP STREAM copy", "first: MORE"),
        ("DROP TABLE copy", "is a stream"),
        ("DROP STREAM cpy", "Did you mean COPY?"),
        ("INSERT INTO copy WITH (query_id='more') SELECT * FROM trips", "another query"),
        ("INSERT INTO copy SELECT * FROM copy", "its own results"),
        ("INSERT INTO copy SELECT rider, town, km FROM trips", "the result has the columns"),
    ]);
    assert_eq!(service.run("PAUSE ALL").stop, ["CSAS_COPY_1", "MORE"]);
    assert_eq!(service.run("RESUME more").start, ["MORE"]);
    assert_eq!(Vec::from_iter(service.catalog.queries().map(|it| it.paused)), [true, false]);
    service.run("TERMINATE more");
    let dropped = service.run("DROP STREAM copy DELETE TOPIC");
    assert_eq!([dropped.stop, dropped.delete_topics], [["CSAS_COPY_1"], ["COPY"]]);
    assert!(service.run("DROP STREAM IF EXISTS copy").changes.is_empty());
    assert_eq!((service.catalog.sources().count(), service.catalog.queries().count()), (1, 0));
}

#[test]
fn a_source_table_is_read_only_and_has_a_query() {
    let mut service = Service::with(&[&BIKES.replace("TABLE", "SOURCE TABLE")]);
    assert_eq!(service.catalog.keeper(&Name::new("BIKES")).unwrap().id, "CST_BIKES_0");
    service.refuses(&[
        ("INSERT INTO bikes VALUES ('a', 1)", "read-only"),
        ("ALTER TABLE bikes ADD COLUMN x INT", "cannot be changed"),
        ("DROP TABLE bikes DELETE TOPIC", "cannot be deleted"),
        ("TERMINATE CST_BIKES_0", "when you drop"),
    ]);
    assert!(service.run("TERMINATE ALL").stop.is_empty());
    assert_eq!(service.run("DROP TABLE bikes").stop, ["CST_BIKES_0"]);
}

#[test]
fn a_replacement_keeps_what_the_state_depends_on() {
    let replace = |rest: &str| format!("CREATE OR REPLACE TABLE sums AS SELECT town, {rest}");
    let mut service = Service::with(&[TRIPS, &replace("SUM(km) km FROM trips GROUP BY town")]);
    service.refuses(&[
        (&replace("MAX(km) km FROM trips GROUP BY town"), "aggregate calls"),
        (&replace("SUM(km) total FROM trips GROUP BY town"), "its columns"),
        (&replace("SUM(km) km FROM trips WINDOW SESSION (1 HOUR) GROUP BY town"), "windows"),
        ("ALTER TABLE sums ADD COLUMN x INT", "CREATE OR REPLACE"),
        (&TRIPS.replace("STREAM", "OR REPLACE STREAM").replace("km INT", "km BYTES"), "columns"),
    ]);
    let wider = "SUM(km) km, SUM(km) * 2 twice FROM trips WHERE km > 0 GROUP BY town";
    let decision = service.run(&replace(wider));
    assert_eq!([decision.stop, decision.start], [["CTAS_SUMS_1"]; 2]);
    service.run("ALTER STREAM trips ADD COLUMN fare DOUBLE");
    assert!(service.columns("TRIPS").ends_with("TOWN STRING, FARE DOUBLE"));
    assert_eq!(service.run(&replace(wider)).start, ["CTAS_SUMS_1"]);
}

#[test]
fn insert_values_makes_one_record() {
    let mut service = Service::with(&[TRIPS, BIKES]);
    let mut record = |text| service.run(text).records[0].encode(&service.runtime.registry).unwrap();
    let all = record("INSERT INTO trips VALUES ('ada', 2 + 3, NULL)");
    assert_eq!((&*all.key.unwrap(), all.timestamp), (&b"ada"[..], 77));
    assert_eq!(all.value.unwrap(), r#"{"KM":5,"TOWN":null}"#);
    let some = record("INSERT INTO trips (km, rowtime) VALUES (1, 9)");
    assert_eq!((some.key, some.timestamp), (None, 9));
    service.refuses(&[
        ("INSERT INTO trips VALUES ('ada')", "needs 3 values"),
        ("INSERT INTO trips (km) VALUES ('far')", "the value for KM"),
        ("INSERT INTO trips (twon) VALUES ('x')", "Did you mean TOWN?"),
        ("INSERT INTO trips (rowtime) VALUES (-1)", "negative"),
        ("INSERT INTO bikes (charge) VALUES (1)", "needs a key"),
    ]);
}

#[test]
fn a_source_outlives_the_type_that_it_used() {
    let mut service = Service::with(&["CREATE TYPE spot AS STRUCT<x INT>"]);
    service.refuses(&[("CREATE TYPE spot AS INT", "exists"), ("DROP TYPE sopt", "mean SPOT?")]);
    service.run("CREATE STREAM s (a spot) WITH (kafka_topic='s', format='json', partitions=1)");
    service.run("DROP TYPE spot");
    assert!(service.catalog.types().is_empty());
    assert_eq!(service.columns("S"), "A STRUCT<X INTEGER>");
}
