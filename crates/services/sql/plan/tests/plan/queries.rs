//! Queries without joins and groups, from records in to records out.

use crate::service::*;
use headwater_formats::Value;
use headwater_formats::framing::SchemaId;
use headwater_sql_formats::{Error, ParsedSchema, Registry};
use headwater_sql_plan::{ProblemKind, PushRow};
use headwater_streams::{DriverError, Failure, Header, InSession, Record};
use std::sync::Arc;

const NOTHING: Option<&str> = None;

#[test]
fn a_query_is_checked_before_it_starts() {
    let stream = |select: &str| format!("CREATE STREAM s AS SELECT {select}");
    Service::with(&[TRIPS, BIKES]).refuses(&[
        (
            &stream("rider, twon FROM trips"),
            "column 34: there is no column TWON. Did you mean TOWN?",
        ),
        (&stream("t.* FROM trips"), "no stream or table named T"),
        (&stream("km FROM trips"), "add TRIPS.RIDER after SELECT"),
        (&stream("rider FROM trips"), "a column besides its key"),
        (&stream("rider, rider AS again FROM trips"), "AS_VALUE"),
        (&stream("*, km FROM trips"), "two columns have the name KM"),
        (&stream("rider, rowtime FROM trips"), "reserved"),
        (&stream("rider, NULL AS n FROM trips"), "has no type"),
        (&stream("rider, km->* FROM trips"), "needs a STRUCT"),
        (&stream("* FROM bikes"), "write CREATE TABLE"),
        (&stream("* FROM bikes PARTITION BY charge"), "needs a stream"),
        (&stream("rider, km FROM trips PARTITION BY km + 1"), "add KM + 1"),
        (&stream("* FROM trips PARTITION BY km, trips.km"), "twice"),
        (&stream("* FROM trips LIMIT 1"), "LIMIT"),
        (&stream("* FROM trips EMIT FINAL"), "EMIT FINAL"),
        (&stream("id, EXPLODE(ARRAY[1]) FROM bikes"), "table function"),
    ]);
}

#[test]
fn columns_get_names() {
    let service = Service::with(&[
        "CREATE STREAM s (x INT, p STRUCT<x INT, y INT>, ksql_col_0 INT) \
         WITH (kafka_topic='s', format='json', partitions=1)",
        "CREATE STREAM named AS SELECT x + 1, p->x, p->y, p->y, 2 FROM s",
        "CREATE STREAM spread AS SELECT p->* FROM s",
    ]);
    let named = service.columns("NAMED").replace(" INTEGER", "");
    assert_eq!(named, "KSQL_COL_1, X_1, Y, Y_1, KSQL_COL_2");
    assert_eq!(service.columns("SPREAD"), "X INTEGER, Y INTEGER");
}

#[test]
fn bad_records_and_failed_expressions_go_to_the_log() {
    let mut service = Service::with(&[TRIPS]);
    let mut driver = service.start("CREATE STREAM s AS SELECT rider, 10 / km AS n, km FROM trips");
    for value in [Some(r#"{"km":5}"#), Some("{"), Some(r#"{"km":0}"#), None] {
        driver.send("trips", "ada", value, 1).unwrap();
    }
    let expected = [r#"ada {"N":2,"KM":5}"#, r#"ada {"N":null,"KM":0}"#, "ada -"];
    assert_eq!(lines(&mut driver, "S"), expected);
    assert_eq!(service.problem_kinds(), [ProblemKind::Read, ProblemKind::Calculate]);

    service.settings.set("ksql.fail.on.deserialization.error", "true");
    let mut strict = service.start("CREATE STREAM strict AS SELECT * FROM trips");
    assert!(strict.send("trips", "ada", "{", 1).is_err());
}

struct Away;

impl Registry for Away {
    fn schema(&self, _: SchemaId) -> Result<Option<ParsedSchema>, Error> {
        Err(Error::Registry("away".into()))
    }
    fn latest(&self, _: &str) -> Result<Option<(i32, ParsedSchema)>, Error> {
        Err(Error::Registry("away".into()))
    }
    fn register(&self, _: &str, _: &ParsedSchema) -> Result<i32, Error> {
        Err(Error::Registry("away".into()))
    }
    fn conflicts(&self, _: &str, _: &ParsedSchema) -> Result<Vec<String>, Error> {
        Ok(Vec::new())
    }
}

#[test]
fn no_record_is_skipped_while_the_registry_is_away() {
    let avro = "CREATE STREAM avro (km INT) WITH (kafka_topic='avro', format='avro', partitions=1)";
    let mut service = Service::with(&[TRIPS, avro]);
    service.settings.set("ksql.fail.on.production.error", "false");
    let reader = service.query("CREATE STREAM r WITH (format='json') AS SELECT * FROM avro");
    let writer = service.query("CREATE STREAM w WITH (value_format='avro') AS SELECT * FROM trips");
    service.runtime.registry = Arc::new(Away);
    for (query, topic, value) in [(reader, "avro", "\0\0\0\0\x01\0"), (writer, "trips", "{}")] {
        let topology = query.topology("app", &service.runtime).unwrap();
        let outcome =
            headwater_streams::TestDriver::new(&topology).unwrap().send(topic, "k", value, 1);
        let Err(DriverError::Task(error)) = outcome else { panic!("{topic}: {outcome:?}") };
        assert_eq!(error.kind(), Failure::Unavailable);
    }
    assert_eq!(service.problem_kinds(), []);
}

#[test]
fn a_filtered_table_deletes_only_rows_that_it_had() {
    let mut service = Service::with(&[BIKES]);
    let mut driver = service.start("CREATE TABLE low AS SELECT * FROM bikes WHERE charge < 20");
    for charge in [90, 10, 80, 70] {
        driver.send("bikes", "b1", format!(r#"{{"charge":{charge}}}"#), 1).unwrap();
        driver.restart().unwrap();
    }
    driver.send("bikes", NOTHING, r#"{"charge":1}"#, 1).unwrap();
    assert_eq!(lines(&mut driver, "LOW"), [r#"b1 {"CHARGE":10}"#, "b1 -"]);
    assert_eq!(service.problem_kinds(), [ProblemKind::Read]);
}

#[test]
fn partition_by_moves_the_old_key_into_the_value() {
    let mut service = Service::with(&[TRIPS]);
    let mut towns = service.start("CREATE STREAM towns AS SELECT * FROM trips PARTITION BY town");
    let mut upper =
        service.start("CREATE STREAM up AS SELECT * FROM trips PARTITION BY UCASE(rider)");
    for driver in [&mut towns, &mut upper] {
        driver.send("trips", "ada", r#"{"km":1,"town":"Kiel"}"#, 1).unwrap();
        driver.send("trips", "ada", NOTHING, 1).unwrap();
    }
    assert_eq!(lines(&mut towns, "TOWNS"), [r#"Kiel {"KM":1,"RIDER":"ada"}"#, "- -"]);
    assert_eq!(lines(&mut upper, "UP"), [r#"ADA {"KM":1,"TOWN":"Kiel","RIDER":"ada"}"#, "ADA -"]);
}

#[test]
fn table_functions_advance_side_by_side_within_a_bound() {
    let mut service = Service::with(&[TRIPS]);
    let mut driver = service.start(
        "CREATE STREAM s AS SELECT rider, EXPLODE(GENERATE_SERIES(1, km)) * 2 a, \
         EXPLODE(ARRAY['x']) b, town FROM trips",
    );
    driver.send("trips", "ada", r#"{"km":2}"#, 1).unwrap();
    let expected = [r#"ada {"A":2,"B":"x","TOWN":null}"#, r#"ada {"A":4,"B":null,"TOWN":null}"#];
    assert_eq!(lines(&mut driver, "S"), expected);
    let huge = format!(r#"{{"km":2000,"town":"{}"}}"#, "x".repeat(100_000));
    driver.send("trips", "ada", huge, 1).unwrap();
    assert!(lines(&mut driver, "S").is_empty());
    assert_eq!(service.problem_kinds(), [ProblemKind::Calculate]);
}

#[test]
fn times_windows_and_headers_pass_through() {
    let mut service = Service::with(&[
        "CREATE STREAM visits (who STRING KEY, tag BYTES HEADER('tag'), day STRING) WITH (kafka_topic='v', \
         value_format='json', partitions=1, window_type='session', timestamp='day', timestamp_format='yyyy-MM-dd')",
    ]);
    let mut driver = service.start(
        "CREATE STREAM s WITH (timestamp='ends') AS \
         SELECT who, tag, rowtime t, rowoffset o, windowend ends FROM visits",
    );
    let key = InSession::new("ada".to_owned(), 3, 8);
    let headers = [Header::new("tag", "a"), Header::new("tag", "b")];
    for value in [r#"{"day":"never"}"#, r#"{"day":"1970-01-02"}"#] {
        let record = Record::new(key.clone(), value, 1).with_headers(headers.clone());
        driver.send_record("v", &record).unwrap();
    }
    let value = r#"{"TAG":"Yg==","T":86400000,"O":1,"ENDS":8}"#.to_owned();
    assert_eq!(driver.read("S").unwrap(), [Record::new(key, value, 8).with_headers(headers)]);
    assert_eq!(service.problem_kinds(), [ProblemKind::Read]);
}

#[test]
fn a_push_query_shows_the_key_of_a_tombstone() {
    let (mut driver, rows) =
        Service::with(&[BIKES]).push("SELECT charge, id FROM bikes EMIT CHANGES");
    driver.send("bikes", "b1", r#"{"charge":4}"#, 1).unwrap();
    driver.send("bikes", "b1", NOTHING, 1).unwrap();
    let row = |charge, tombstone| PushRow { values: vec![charge, "b1".into()], tombstone };
    assert_eq!(*rows.lock().unwrap(), [row(4.into(), false), row(Value::Null, true)]);
}

#[test]
fn a_push_query_skips_a_record_of_a_stream_without_a_value() {
    let (mut driver, rows) = Service::with(&[TRIPS]).push("SELECT km FROM trips EMIT CHANGES");
    driver.send("trips", "ada", NOTHING, 1).unwrap();
    driver.send("trips", NOTHING, "{}", 1).unwrap();
    assert_eq!(*rows.lock().unwrap(), [PushRow { values: vec![Value::Null], tombstone: false }]);
}

#[test]
fn a_small_statement_cannot_grow_without_bound() {
    let items =
        |count, item: &dyn Fn(usize) -> String| Vec::from_iter((0..count).map(item)).join(", ");
    let stream = |select: String| format!("CREATE STREAM s AS SELECT rider, {select} FROM trips");
    let wide = format!("STRUCT<{}>", items(200, &|n| format!("f{n} STRING")));
    let doubled = (0..16).fold("ARRAY[km]".to_owned(), |inner, _| {
        format!("TRANSFORM({inner}, x => STRUCT(a := x, b := x))")
    });
    Service::with(&[TRIPS]).refuses(&[
        (
            &stream(format!("CAST(STRUCT(f0 := REGEXP_EXTRACT('a', town)) AS {wide})->*")),
            "too large to repeat",
        ),
        (
            &stream(format!("CAST(STRUCT(f0 := '{}') AS {wide})->*", "x".repeat(9_000))),
            "too large to repeat",
        ),
        (&stream(items(20, &|n| format!("{doubled} IS NULL AS c{n}"))), "statement are too large"),
    ]);
}

#[test]
fn the_values_of_one_row_are_bounded_together() {
    let mut service = Service::with(&[TRIPS]);
    let copies = Vec::from_iter((0..200).map(|n| format!("town AS t{n}"))).join(", ");
    let (mut driver, rows) = service.push(&format!("SELECT {copies} FROM trips"));
    driver.send("trips", "ada", format!(r#"{{"town":"{}"}}"#, "x".repeat(1 << 20)), 1).unwrap();
    assert_eq!(rows.lock().unwrap()[0].values.iter().filter(|it| !it.is_null()).count(), 128);
    assert_eq!(service.problem_kinds(), [ProblemKind::Calculate]);

    let mut driver = service.start("CREATE STREAM s AS SELECT rider, town, LEN(town) AS n, town AS again, UCASE(rider) AS up FROM trips");
    driver.send("trips", "ada", r#"{"town":"Ulm"}"#, 1).unwrap();
    assert_eq!(lines(&mut driver, "S"), [r#"ada {"TOWN":"Ulm","N":3,"AGAIN":"Ulm","UP":"ADA"}"#]);
}

#[test]
fn a_rounded_number_that_outgrows_its_type_stops_no_query() {
    let marks = "CREATE STREAM marks (m DECIMAL(2, 1)) WITH (kafka_topic='marks', format='json', partitions=1)";
    for (create, expected) in [
        (
            "STREAM s AS SELECT ROUND(m) AS r, ARRAY[CEIL(m)] AS c FROM marks",
            &[r#"- {"R":null,"C":[null]}"#, r#"- {"R":1,"C":[2.0]}"#][..],
        ),
        (
            "TABLE s AS SELECT ROUND(m) AS r, COUNT(*) AS n FROM marks GROUP BY ROUND(m)",
            &[r#"1 {"N":1}"#],
        ),
        (
            "STREAM s AS SELECT CAST(ROUND(m) AS INT) AS r FROM marks",
            &[r#"- {"R":10}"#, r#"- {"R":1}"#],
        ),
    ] {
        let mut service = Service::with(&[marks]);
        let mut driver = service.start(&format!("CREATE {create}"));
        for value in [r#"{"m":9.9}"#, r#"{"m":1.2}"#] {
            driver.send("marks", NOTHING, value, 1).unwrap();
        }
        assert_eq!(lines(&mut driver, "S"), expected);
        assert_eq!(service.problem_kinds().is_empty(), create.contains("CAST"));
    }
}

#[test]
fn an_expression_can_read_the_key() {
    let doors = "CREATE STREAM doors (door STRUCT<floor INT> KEY, n INT) WITH (kafka_topic='doors', format='json', partitions=1)";
    for (rest, value) in [
        ("door->* FROM doors", r#"{"FLOOR":2}"#),
        ("door->floor + n AS sum FROM doors", r#"{"SUM":3}"#),
        ("n FROM doors WHERE door->floor = 2", r#"{"N":1}"#),
    ] {
        let mut driver =
            Service::with(&[doors]).start(&format!("CREATE STREAM s AS SELECT door, {rest}"));
        driver.send("doors", r#"{"FLOOR":2}"#, r#"{"n":1}"#, 1).unwrap();
        assert_eq!(lines(&mut driver, "S"), [format!(r#"{{"FLOOR":2}} {value}"#)]);
    }
}
