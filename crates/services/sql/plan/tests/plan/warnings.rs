//! A query warns about overflows, lost columns and times in another unit, and keeps the units that it knows.

use crate::service::*;
use headwater_sql_formats::{ParsedSchema, SchemaType};
use headwater_sql_plan::Query;
use headwater_streams::TestDriver;
use serde_json::json;

const ORDERS: &str = "CREATE STREAM s (k STRING KEY, total INT, note STRING, at TIMESTAMP) \
    WITH (kafka_topic='s', value_format='json', partitions=1)";

/// The first query has a shortcut, and the second has none.
const QUERIES: [&str; 2] = [
    "CREATE STREAM o AS SELECT k, total, at FROM s",
    "CREATE TABLE o AS SELECT k, SUM(total) AS total, MAX(at) AS at FROM s GROUP BY k",
];

/// 2031-03-04T05:06:07.089123Z.
const MICROS: i64 = 1_930_367_167_089_123;

fn warnings(service: &Service) -> Vec<String> {
    service.problems.lock().unwrap().drain(..).filter_map(|problem| problem.warning).collect()
}

/// The warnings of both queries about JSON records.
fn warnings_of(records: &[&str]) -> String {
    let [first, second] = QUERIES.map(|query| {
        let mut service = Service::with(&[ORDERS]);
        let mut driver = service.start(query);
        records.iter().for_each(|json| driver.send("s", "a", *json, 1).unwrap());
        warnings(&service).join("\n")
    });
    assert_eq!(first, second);
    first
}

fn envelope(payload: &str) -> String {
    format!(r#"{{"schema":{{"type":"struct","fields":[]}},"payload":{payload}}}"#)
}

/// Registers an Avro record of longs, and gives its id. A field may have a logical type after a colon.
fn register(service: &Service, fields: &[&str]) -> i32 {
    let field = |field: &&str| {
        let (name, logical) = field.split_once(':').unwrap_or((field, "plain"));
        format!(r#"{{"name":"{name}","type":{{"type":"long","connect.name":"{logical}"}}}}"#)
    };
    let fields = Vec::from_iter(fields.iter().map(field)).join(",");
    let text = format!(r#"{{"type":"record","name":"Row","fields":[{fields}]}}"#);
    let schema = ParsedSchema::parse(SchemaType::Avro, &text, &[]).unwrap();
    service.runtime.registry.register("s-value", &schema).unwrap()
}

fn send_avro(driver: &mut TestDriver, id: i32, numbers: &[i64]) {
    driver.send("s", "a", avro(id, numbers), 1).unwrap();
}

fn avro(id: i32, numbers: &[i64]) -> Vec<u8> {
    let mut bytes = [&[0][..], &id.to_be_bytes()].concat();
    for number in numbers {
        let mut rest = number << 1;
        while rest >= 0x80 {
            bytes.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        bytes.push(rest as u8);
    }
    bytes
}

#[test]
fn an_overflow_warns_in_the_select_and_in_the_where() {
    for (rest, results, wrapped) in [
        ("total * 1000 AS ms FROM s", &[r#"a {"MS":null}"#][..], r#"a {"MS":-1294967296}"#),
        ("total FROM s WHERE total * 1000 < 0", &[], r#"a {"TOTAL":3000000}"#),
    ] {
        for wraps in [false, true] {
            let mut service = Service::with(&[ORDERS]);
            service.settings.set("ksql.query.overflow.wraps", &wraps.to_string());
            let mut driver = service.start(&format!("CREATE STREAM o AS SELECT k, {rest}"));
            driver.send("s", "a", r#"{"total":3000000}"#, 1).unwrap();
            let (found, warning) = (lines(&mut driver, "O"), warnings(&service).concat());
            if wraps {
                assert_eq!((found, &*warning), (vec![wrapped.to_owned()], ""));
            } else {
                assert_eq!(found, results);
                assert!(
                    warning.contains("TOTAL * 1000") && warning.contains("AS BIGINT"),
                    "{warning}"
                );
            }
        }
    }
}

#[test]
fn a_decimal_that_rounds_beyond_its_type_warns() {
    let mut service = Service::with(&[ORDERS]);
    let query = "CREATE STREAM o AS SELECT k, CEIL(CAST(note AS DECIMAL(2, 1))) AS up FROM s";
    let mut driver = service.start(query);
    driver.send("s", "a", r#"{"note":"9.5"}"#, 1).unwrap();
    assert_eq!(lines(&mut driver, "O"), [r#"a {"UP":null}"#]);
    assert!(warnings(&service).concat().contains("CAST"));
}

const PRICES: &str = "CREATE TABLE s (k STRUCT<id INT> PRIMARY KEY, n INT, price DECIMAL(10, 2)) \
    WITH (kafka_topic='s', format='json', partitions=1)";

#[test]
fn a_new_query_rounds_a_quotient_half_up() {
    let mut service = Service::with(&[ORDERS]);
    let mut driver = service.start(
        "CREATE STREAM o WITH (value_format='delimited') AS SELECT k, \
         CAST(total / 3.0 AS STRING), CAST(total / -3.0 AS STRING), CAST(total / 128.0 AS STRING) FROM s",
    );
    for total in [1, -1, 2] {
        driver.send("s", "a", format!(r#"{{"total":{total}}}"#), 1).unwrap();
    }
    let expected = [
        "a 0.333333,-0.333333,0.007813",
        "a \"-0.333333\",0.333333,-0.007813",
        "a 0.666667,-0.666667,0.015625",
    ];
    assert_eq!(lines(&mut driver, "O"), expected);
    assert_eq!(warnings(&service).concat(), "");
}

#[test]
fn a_stored_query_keeps_its_division_and_warns() {
    let mut service = Service::with(&[ORDERS]);
    let new = service.query(
        "CREATE TABLE o WITH (value_format='delimited') AS \
         SELECT k, CAST(SUM(total / 3.0) AS STRING) FROM s GROUP BY k",
    );
    let old = Query { settings: Default::default(), ..new.clone() };
    for (query, sum, warns) in [(new, "a 1.333333", false), (old, "a 1.000000", true)] {
        let mut driver =
            TestDriver::new(&query.topology("app", &service.runtime).unwrap()).unwrap();
        driver.send("s", "a", r#"{"total":3}"#, 1).unwrap();
        driver.send("s", "a", r#"{"total":1}"#, 1).unwrap();
        assert_eq!(lines(&mut driver, "O").last().unwrap(), sum);
        assert_eq!(warnings(&service).concat().contains("is not exact"), warns);
    }
}

#[test]
fn a_failed_argument_of_an_aggregate_warns_unless_a_function_handles_it() {
    // As in ksqlDB, `IFNULL` gets NULL from a failed call, but a failed operator fails it too.
    for (argument, warns) in
        [("6 / total", true), ("IFNULL(6 / total, 0)", true), ("IFNULL(ABS(6 / total), 0)", false)]
    {
        let mut service = Service::with(&[ORDERS]);
        let mut driver = service
            .start(&format!("CREATE TABLE o AS SELECT k, SUM({argument}) AS n FROM s GROUP BY k"));
        driver.send("s", "a", r#"{"total":0}"#, 1).unwrap();
        driver.send("s", "a", r#"{"total":2}"#, 1).unwrap();
        assert_eq!(lines(&mut driver, "O").last().unwrap(), r#"a {"N":3}"#);
        assert_eq!(warnings(&service).concat().contains("Use CASE"), warns, "{argument}");
    }
}

#[test]
fn a_skipped_record_warns_with_its_column_and_the_fix() {
    let id = r#"{"id":1}"#;
    for (key, value, cause, fix) in [
        (id, r#"{"price":1.0049}"#, "the column PRICE,", "RESET QUERY"),
        (id, r#"{"price":123456789}"#, "the column PRICE,", "RESET QUERY"),
        (id, r#"{"n":3000000000}"#, "the column N,", "RESET QUERY"),
        (r#"{"id":3000000000}"#, "{}", "the column K,", "BIGINT"),
        (id, "{torn", "whose value it cannot read", "format"),
        ("null", "{}", "no key", "STREAM"),
    ] {
        let mut service = Service::with(&[PRICES]);
        let mut driver = service.start("CREATE TABLE o AS SELECT * FROM s");
        driver.send("s", key, value, 1).unwrap();
        let warning = warnings(&service).concat();
        assert!(["topic 's'", cause, fix].iter().all(|it| warning.contains(*it)), "{warning}");
    }
}

#[test]
fn change_events_without_the_columns_name_the_transform() {
    let event = r#"{"before":null,"after":{"total":1},"op":"c"}"#;
    assert!(warnings_of(&[event; 3]).contains("ExtractNewRecordState"));
}

#[test]
fn both_ways_read_the_payload_of_an_envelope() {
    for query in QUERIES {
        let mut service = Service::with(&[ORDERS]);
        let mut driver = service.start(query);
        driver.send("s", "a", envelope(r#"{"total":7,"at":5}"#), 1).unwrap();
        assert_eq!(lines(&mut driver, "O"), [r#"a {"TOTAL":7,"AT":5}"#]);
    }
}

#[test]
fn a_renamed_json_field_warns_once() {
    let (old, new) = (r#"{"total":1,"note":"a","x":1}"#, r#"{"amount":1,"note":"a","x":1}"#);
    for records in [
        &[old, old, old, new, new, new, new, new][..],
        &[&[old; 9][..], &[new; 3]].concat(),
        &[&envelope(old), &envelope(new), &envelope(new)],
    ] {
        let warning = warnings_of(records);
        assert!(
            warning.contains("no field for TOTAL,") && warning.lines().count() == 1,
            "{warning}"
        );
    }
    assert!(warnings_of(&[r#"{"after":{"total":1}}"#; 3]).contains("no field for TOTAL, AT,"));
}

#[test]
fn ordinary_json_causes_no_warning() {
    let (full, sparse) = (r#"{"total":1,"note":"a"}"#, r#"{"note":"a"}"#);
    let (other, unused) = (r#"{"note":"a","x":1}"#, r#"{"total":1,"remark":"a"}"#);
    for records in [
        &[full, full, full, sparse, sparse, sparse, other, other, other][..],
        &[full, full, full, other, other, full, other, other, other],
        &[other, other, other, other, full, full],
        &[full, full, full, unused, unused, unused],
        // A source repeats a record from before the column.
        &[&envelope(sparse), &envelope(full), &envelope(sparse), &envelope(full)],
    ] {
        assert_eq!(warnings_of(records), "", "{records:?}");
    }
}

#[test]
fn a_field_that_leaves_the_schema_of_an_envelope_warns() {
    let declared =
        |payload| envelope(payload).replace("[]", r#"[{"field":"total","type":"int32"}]"#);
    let (full, sparse) = (r#"{"total":1,"note":"a"}"#, r#"{"note":"a"}"#);
    assert_eq!(warnings_of(&[&declared(full), &declared(sparse)]), "");
    assert!(warnings_of(&[&declared(full), &envelope(sparse)]).contains("no field for TOTAL,"));
}

#[test]
fn microseconds_without_a_schema_warn() {
    let warning = warnings_of(&[&format!(r#"{{"at":{MICROS}}}"#)]);
    assert!(warning.contains("FROM_UNIXTIME(AT / 1000)"), "{warning}");
    assert_eq!(warnings_of(&[r#"{"at":253402300799999}"#]), "");
}

#[test]
fn an_avro_column_warns_if_the_latest_schema_has_lost_it() {
    for (versions, warns) in [
        (&[&["n", "total"][..], &["n", "amount"]][..], true),
        (&[&["n", "amount"][..]][..], true),
        (&[&["n", "total"][..], &["n"]][..], true),
        (&[&["n", "x"][..], &["n", "x", "total"]][..], false),
        (&[&["n"][..]][..], false),
        (&[&["n", "total"][..], &["count", "total"]][..], false),
    ] {
        let mut service = Service::with(&[]);
        let ids = Vec::from_iter(versions.iter().map(|fields| register(&service, fields)));
        service.run(
            "CREATE STREAM s (k STRING KEY, n BIGINT, total BIGINT) \
             WITH (kafka_topic='s', value_format='avro', partitions=1)",
        );
        let mut driver = service.start("CREATE STREAM o AS SELECT k, total FROM s");
        for (id, fields) in ids.into_iter().zip(versions) {
            send_avro(&mut driver, id, &vec![1; fields.len()]);
        }
        let warning = warnings(&service).concat();
        assert_eq!(
            (warning.contains("for TOTAL,"), warning.is_empty()),
            (warns, !warns),
            "{versions:?}"
        );
    }
}

/// A stream whose inferred columns are `AT`, in microseconds, and `N`.
fn with_micros(more: &str) -> (Service, i32) {
    let mut service = Service::with(&[]);
    let id = register(&service, &["at:io.debezium.time.MicroTimestamp", "n"]);
    service.run(&format!(
        "CREATE STREAM s (k STRING KEY) WITH (kafka_topic='s', value_format='avro', partitions=1{more})"
    ));
    assert_eq!(service.columns("S"), "K STRING KEY, AT BIGINT, N BIGINT");
    (service, id)
}

#[test]
fn expressions_and_the_clock_use_the_unit_of_an_inferred_column() {
    let (mut service, id) = with_micros(", timestamp='at'");
    let mut driver = service.start(
        "CREATE STREAM o WITH (value_format='delimited') AS SELECT k, ROWTIME AS t, \
         CAST(at AS TIMESTAMP), FROM_UNIXTIME(at), FROM_UNIXTIME(at / 1000), at + INTERVAL '1 ms', \
         DATE_TRUNC('second', at), EXTRACT(YEAR FROM at), FORMAT_TIMESTAMP(at, 'HH:mm'), at FROM s",
    );
    send_avro(&mut driver, id, &[MICROS, 1]);
    let ms = MICROS / 1000;
    let expected = format!("a {ms},{ms},{ms},{ms},{},{},2031,05:06,{MICROS}", ms + 1, ms - 89);
    assert_eq!((lines(&mut driver, "O"), warnings(&service)), (vec![expected], vec![]));
    service
        .refuses(&[("CREATE STREAM p AS SELECT k, CAST(n AS TIMESTAMP) FROM s", "cannot convert")]);
}

#[test]
fn aggregates_use_the_unit_of_an_inferred_column() {
    let (mut service, id) = with_micros("");
    let mut driver = service.start(
        "CREATE TABLE o WITH (value_format='delimited') AS \
         SELECT k, MAX(CAST(at AS TIMESTAMP)), FROM_UNIXTIME(MIN(at)) FROM s GROUP BY k",
    );
    send_avro(&mut driver, id, &[MICROS, 1]);
    assert_eq!(lines(&mut driver, "O"), [format!("a {0},{0}", MICROS / 1000)]);
}

#[test]
fn a_stored_query_compares_bare_numbers_until_a_reset() {
    for (kind, select, before, after) in [
        ("STREAM", "k, ms FROM s WHERE at > ms", "a 7", ""),
        (
            "TABLE",
            "COALESCE(ms, at) AS t, COUNT(*) FROM s GROUP BY COALESCE(ms, at)",
            "7 1",
            "7000 1",
        ),
        ("STREAM", "k, CAST(GREATEST(at, at) AS TIMESTAMP) AS t FROM s", "a 7", "a 7"),
        (
            "STREAM",
            "a.k, b.ms FROM s a JOIN s b WITHIN 1 HOUR ON a.ms = b.at PARTITION BY a.k",
            "",
            "a 7",
        ),
        ("STREAM", "a.ms, b.k FROM s a JOIN s b WITHIN 1 HOUR ON a.ms = b.at", "", "7 a"),
        ("STREAM", "b.at, a.ms FROM s a JOIN s b WITHIN 1 HOUR ON b.at = a.ms", "", "7 7000"),
        ("STREAM", "b.at, a.k FROM s a JOIN s b WITHIN 1 HOUR ON a.ms = b.at", "", "7000 a"),
        (
            "STREAM",
            "a.ms, b.k FROM s a RIGHT JOIN s b WITHIN 1 HOUR GRACE PERIOD 1 HOUR ON a.ms = b.at",
            "",
            "7 a",
        ),
        (
            "STREAM",
            "a.ms, c.k FROM s a JOIN s b WITHIN 1 HOUR ON a.ms = b.at JOIN s c WITHIN 1 HOUR ON b.at = c.at",
            "",
            "7 a",
        ),
        (
            "STREAM",
            "b.ms AS y, c.k, a.ms AS x FROM s a JOIN s b WITHIN 1 HOUR ON a.ms = b.ms JOIN s c WITHIN 1 HOUR ON b.ms = c.at",
            "",
            "7 7,a",
        ),
    ] {
        let mut service = Service::with(&[]);
        let fields = ["at:io.debezium.time.MicroTimestamp", "ms:io.debezium.time.Timestamp"];
        let id = register(&service, &fields);
        service.run("CREATE STREAM s (k STRING KEY) WITH (kafka_topic='s', value_format='avro', partitions=1)");
        let outcome = |service: &Service, query: &Query| {
            let mut driver =
                TestDriver::new(&query.topology("app", &service.runtime).unwrap()).unwrap();
            send_avro(&mut driver, id, &[7_000, 7]);
            lines(&mut driver, "O").concat()
        };
        let sql =
            format!("CREATE OR REPLACE {kind} o WITH (format='delimited') AS SELECT {select}");
        let mut old = service.query(&sql);
        assert_eq!(outcome(&service, &old), after, "{select}");

        old.settings.unset("ksql.query.compares.times");
        old.settings.unset("ksql.query.standard.nulls");
        let record = json!({"version": 1, "object": old}).to_string();
        service.catalog.apply(&format!("query/{}", old.id), Some(record.as_bytes()));
        assert_eq!(outcome(&service, &old), before, "{select}");
        if !select.contains("JOIN") {
            let replaced = service.query(&sql);
            assert_eq!(outcome(&service, &replaced), before, "{select}");
        }
        let reset = service.query(&format!("RESET QUERY {}", old.id));
        assert_eq!(outcome(&service, &reset), after, "{select}");
    }
}

#[test]
fn a_join_and_a_choice_convert_the_units_of_inferred_columns() {
    for on in ["a.at = b.ms", "a.ms = b.at"] {
        let mut service = Service::with(&[]);
        let fields = ["at:io.debezium.time.MicroTimestamp", "ms:io.debezium.time.Timestamp"];
        let id = register(&service, &fields);
        service.run("CREATE STREAM s (k STRING KEY) WITH (kafka_topic='s', value_format='avro', partitions=1)");
        let mut driver = service.start(&format!(
            "CREATE STREAM o WITH (format='delimited') AS SELECT a.k, CAST(LEAST(a.ms, b.at) AS TIMESTAMP) \
             FROM s a JOIN s b WITHIN 1 HOUR ON {on} PARTITION BY a.k"
        ));
        for row in [[7_001, 7], [8, 8], [9_000, 9]] {
            send_avro(&mut driver, id, &row);
        }
        assert_eq!(lines(&mut driver, "O"), ["a 9"], "{on}");
    }
}

#[test]
fn a_result_keeps_the_logical_type_of_a_time_that_it_passes_on() {
    let (mut service, _) = with_micros("");
    for (kind, name, rest, in_key, in_value) in [
        ("STREAM", "A", "k, at AS seen, at + 1 AS later, COALESCE(at, n) AS mixed FROM s", 0, 1),
        ("STREAM", "B", "at, n FROM s PARTITION BY at", 1, 0),
        (
            "TABLE",
            "C",
            "at, MIN(at) AS low, MAX(at) AS high, COUNT(at) AS n FROM s GROUP BY at",
            1,
            2,
        ),
        ("STREAM", "D", "* FROM a", 0, 1),
    ] {
        service.run(&format!("CREATE {kind} {name} WITH (format='avro') AS SELECT {rest}"));
        let count = |part| {
            let latest = service.runtime.registry.latest(&format!("{name}-{part}")).unwrap();
            latest.unwrap().1.canonical().matches("io.debezium.time.MicroTimestamp").count()
        };
        assert_eq!((count("key"), count("value")), (in_key, in_value), "{rest}");
    }
}

#[test]
fn a_replaced_query_keeps_the_schema_of_its_plain_columns() {
    let (mut service, _) = with_micros("");
    service.run("CREATE STREAM o AS SELECT k, n AS old FROM s");
    let query =
        service.query("CREATE OR REPLACE STREAM o AS SELECT k, at AS old, at AS new FROM s");
    assert_eq!(Vec::from_iter(query.sink.value_format.times.keys()), ["NEW"]);
}

#[test]
fn an_existing_topic_keeps_the_schema_of_its_keys() {
    let (mut service, _) = with_micros("");
    let mut key_schema = |name: &str, topic: &str, key: &str| {
        service.run(&format!(
            "CREATE STREAM {name} WITH (kafka_topic='{topic}', format='avro') AS \
             SELECT {key} AS at, n FROM s PARTITION BY {key}"
        ));
        service.runtime.registry.latest(&format!("{topic}-key")).unwrap().unwrap().0
    };
    assert_eq!(key_schema("a", "plain", "at + 0"), key_schema("b", "plain", "at"));
    assert_eq!(key_schema("c", "marked", "at"), key_schema("d", "marked", "at"));
}

#[test]
fn a_stored_query_keeps_the_times_in_its_keys_until_a_reset() {
    let mut service = Service::with(&[]);
    let id = register(&service, &["at:io.debezium.time.MicroTimestamp"]);
    service.run(
        "CREATE STREAM s (at TIMESTAMP) WITH (kafka_topic='s', value_format='avro', partitions=1)",
    );
    let sql = "TABLE o WITH (format='delimited') AS SELECT at, COUNT(*) FROM s GROUP BY at";
    let new = service.query(&format!("CREATE {sql}"));
    let outcome = |service: &Service, query: &Query| {
        let mut driver =
            TestDriver::new(&query.topology("app", &service.runtime).unwrap()).unwrap();
        send_avro(&mut driver, id, &[MICROS]);
        (lines(&mut driver, "O").concat(), warnings(service).concat().contains("RESET QUERY"))
    };
    let converted = (format!("{} 1", MICROS / 1000), false);
    assert_eq!(outcome(&service, &new), converted);

    // A query of release 0.1.2 lacks the planner's settings.
    let old = Query { settings: Default::default(), ..new };
    let record = format!(r#"{{"version":1,"object":{}}}"#, serde_json::to_string(&old).unwrap());
    service.catalog.apply(&format!("query/{}", old.id), Some(record.as_bytes()));
    let replaced = service.query(&format!("CREATE OR REPLACE {sql}"));
    for query in [&old, &replaced] {
        assert_eq!(outcome(&service, query), (format!("{MICROS} 1"), true));
    }
    let reset = service.query(&format!("RESET QUERY {}", old.id));
    assert_eq!(outcome(&service, &reset), converted);
}

#[test]
fn a_reset_finds_the_units_of_inferred_columns_and_a_replacement_keeps_them() {
    let (mut service, id) = with_micros("");
    let new = service.query(
        "CREATE STREAM o WITH (value_format='delimited') AS SELECT k, FROM_UNIXTIME(at) FROM s",
    );
    // Release 0.1.2 stored no units, neither with the stream nor with the query.
    let mut old = new.clone();
    old.sources[0].value_format.times.clear();
    for (key, object) in
        [("source/S".to_owned(), json!(old.sources[0])), (format!("query/{}", old.id), json!(old))]
    {
        let record = json!({"version": 1, "object": object}).to_string();
        service.catalog.apply(&key, Some(record.as_bytes()));
    }
    assert!(service.catalog.sources().all(|it| it.value_format.times.is_empty()));
    let replace = "CREATE OR REPLACE STREAM o WITH (value_format='delimited') AS \
                   SELECT k, FROM_UNIXTIME(at) FROM s WHERE n > 0";
    for statement in [&*format!("RESET QUERY {}", old.id), replace] {
        let mut driver = service.start(statement);
        send_avro(&mut driver, id, &[MICROS, 1]);
        assert_eq!(lines(&mut driver, "O"), [format!("a {}", MICROS / 1000)], "{statement}");
    }
}

#[test]
fn a_replaced_query_converts_its_first_time_column() {
    let mut service = Service::with(&[]);
    let id = register(&service, &["n", "at:io.debezium.time.MicroTimestamp"]);
    service.run(
        "CREATE STREAM s (n BIGINT) WITH (kafka_topic='s', value_format='avro', partitions=1)",
    );
    let select = |more| {
        format!(
            "CREATE OR REPLACE STREAM o WITH (format='delimited') AS \
             SELECT FROM_UNIXTIME(n) AS t, n{more} FROM s PARTITION BY FROM_UNIXTIME(n)"
        )
    };
    service.run(&select(""));
    service.run("ALTER STREAM s ADD COLUMN at TIMESTAMP");
    let mut driver = service.start(&select(", at"));
    send_avro(&mut driver, id, &[7, MICROS]);
    assert_eq!(lines(&mut driver, "O"), [format!("7 7,{}", MICROS / 1000)]);
}

#[test]
fn a_rounded_time_in_the_key_of_a_table_warns() {
    let field = r#"[{"field":"at","type":"int64","name":"io.debezium.time.MicroTimestamp"}]"#;
    for format in ["avro", "json"] {
        let mut service = Service::with(&[]);
        let id = register(&service, &["at:io.debezium.time.MicroTimestamp"]);
        service.run(&format!(
            "CREATE TABLE s (k STRUCT<at TIMESTAMP> PRIMARY KEY, n INT) \
             WITH (kafka_topic='s', key_format='{format}', value_format='json', partitions=1)"
        ));
        let mut driver = service.start("CREATE TABLE o AS SELECT * FROM s");
        for (micros, warns) in [(MICROS - 123, false), (MICROS, true)] {
            let key = match format {
                "avro" => avro(id, &[micros]),
                _ => envelope(&format!(r#"{{"at":{micros}}}"#)).replace("[]", field).into_bytes(),
            };
            driver.send("s", key, r#"{"n":1}"#, 1).unwrap();
            assert_eq!(warnings(&service).concat().contains("as BIGINT"), warns, "{format}");
        }
    }
}

#[test]
fn a_rounded_text_in_the_key_of_a_table_warns() {
    let field = r#"[{"field":"at","type":"string","name":"io.debezium.time.ZonedTimestamp"}]"#;
    for has_schema in [true, false] {
        let mut service = Service::with(&[]);
        service.run(
            "CREATE TABLE s (k STRUCT<at TIMESTAMP> PRIMARY KEY, n INT) \
             WITH (kafka_topic='s', format='json', partitions=1)",
        );
        let mut driver = service.start("CREATE TABLE o AS SELECT * FROM s");
        for (fraction, warns) in [("", false), (".123000", false), (".123001", true)] {
            let key = format!(r#"{{"at":"2026-01-31T10:00:00{fraction}Z"}}"#);
            let key = if has_schema { envelope(&key).replace("[]", field) } else { key };
            driver.send("s", key, r#"{"n":1}"#, 1).unwrap();
            assert_eq!(warnings(&service).concat().contains("as STRING"), warns, "{fraction}");
        }
    }
}
