//! `CREATE TABLES` keeps the rows of a database apart, and the form of their records.

use crate::service::*;
use headwater_sql_plan::{Decision, plan_tables};
use headwater_sql_syntax::{SqlError, Statement, parse_statement};
use serde_json::{Value as Json, json};

fn structure(fields: &[&Json]) -> Json {
    json!({"type": "struct", "fields": fields})
}

fn declare(
    service: &mut Service,
    key: &Json,
    row: &Json,
    is_envelope: bool,
) -> Result<Decision, SqlError> {
    let json = json!({"class": "org.apache.kafka.connect.json.JsonConverter", "has_schemas": true});
    let records = json!({
        "names": ["s", "t"], "topic": "t", "new_topic": {"partitions": 1, "configs": {}}, "primary_key": ["ts"],
        "key": key, "row": row, "is_envelope": is_envelope, "has_deleted_field": false, "padded": [], "differences": [],
    });
    let tables = json!([{"name": "t", "records": records}]);
    let answer = json!({"key_converter": json, "value_converter": json, "tables": tables});
    let statement =
        parse_statement("CREATE OR REPLACE TABLES FROM CONNECTOR c", service.catalog.types());
    let Ok(Statement::CreateTables(create)) = statement else { panic!("{statement:?}") };
    let captured = serde_json::from_value(answer).unwrap();
    let decision = plan_tables(&create, &captured, &service.catalog, &service.environment())?;
    service.carry_out(&decision);
    Ok(decision)
}

#[test]
fn keys_within_one_millisecond_stay_apart() {
    let texts = ["1970-01-01T00:00:00.007001Z", "1970-01-01T00:00:00.007002Z"].map(Json::from);
    for (name, kind, ty, times, first) in [
        (
            "MicroTimestamp",
            "int64",
            "BIGINT",
            [7001, 7002].map(Json::from),
            "1970-01-01 00:00:00.007001",
        ),
        ("MicroTime", "int64", "BIGINT", [7001, 7002].map(Json::from), "00:00:00.007001"),
        ("ZonedTimestamp", "string", "STRING", texts, "1970-01-01 00:00:00.007001"),
    ] {
        let field = |field, name| json!({"field": field, "type": kind, "name": format!("io.debezium.time.{name}")});
        let (ts, seen) = (field("ts", name), field("seen", name));
        let (key, row) = (structure(&[&ts]), structure(&[&ts, &seen]));
        let mut service = Service::with(&[]);
        let warnings = declare(&mut service, &key, &row, false).unwrap().warnings.concat();
        assert!(warnings.contains(&format!("key column TS as {ty},")), "{warnings}");
        let columns = service.columns("T");
        assert!(
            columns.starts_with(&format!("TS {ty}")) && columns.contains("SEEN TIME"),
            "{columns}"
        );
        // Each row's `seen` has only milliseconds, so it is the partner of both keys.
        let mut driver = service.start(&format!(
            "CREATE MATERIALIZED VIEW o WITH (format='json') AS \
             SELECT COUNT(*) AS n, SUM(CASE WHEN ts > '{first}' THEN 1 ELSE 0 END) AS later, \
             (SELECT COUNT(*) FROM t a JOIN t b ON a.seen = b.ts) AS pairs FROM t"
        ));
        for time in times {
            let key = json!({"schema": key, "payload": {"ts": time}}).to_string();
            let value = json!({"schema": row, "payload": {"ts": time, "seen": time}}).to_string();
            driver.send("t", key.as_str(), value.as_str(), 1).unwrap();
        }
        let last = lines(&mut driver, "O").pop().unwrap();
        assert!(last.ends_with(r#"{"N":2,"LATER":1,"PAIRS":4}"#), "{name}: {last}");
    }
}

#[test]
fn a_replacement_keeps_the_form_of_the_records() {
    let [micros, nanos] = ["Micro", "Nano"].map(|unit| {
        json!({"field": "ts", "type": "int64", "name": format!("io.debezium.time.{unit}Timestamp")})
    });
    let (mut service, row) =
        (Service::with(&[]), structure(&[&micros, &json!({"field": "n", "type": "int32"})]));
    let key = structure(&[&micros]);
    for _ in ["created", "replaced"] {
        declare(&mut service, &key, &row, true).unwrap();
    }
    for (key, is_envelope) in [(&key, false), (&micros, true), (&structure(&[&nanos]), true)] {
        let error = declare(&mut service, key, &row, is_envelope).err().unwrap().to_string();
        assert!(error.contains("the form of its records"), "{error}");
    }
}

#[test]
fn a_replacement_warns_of_a_column_that_may_have_a_new_name() {
    let [ts, old, new] = ["ts", "old", "new"].map(|it| json!({"field": it, "type": "int32"}));
    let mut service = Service::with(&[]);
    let mut warnings = |row: &[&Json]| {
        declare(&mut service, &structure(&[&ts]), &structure(row), true).unwrap().warnings.concat()
    };
    assert_eq!(warnings(&[&ts, &old]), "");
    assert!(warnings(&[&ts, &new]).contains("has lost the column OLD and gained NEW"));
    assert_eq!(warnings(&[&ts, &new, &old]), "");
}
