//! The SQL server with the other parts, and `sql test`.

use crate::support::*;
use tempfile::TempDir;

#[test]
fn statements_reach_the_embedded_registry_and_worker() {
    let folder = TempDir::new().unwrap();
    std::fs::write(folder.path().join("in"), "").unwrap();
    let line =
        format!("{BROKER} --registry-listen 0 --connect-set file.connectors.allowed.paths=.");
    let mut all = Running::start(program(&folder, &line).env("KSQL_KSQL_SERVICE_ID", "shop_"));
    let sql = all.sql();
    assert!(ask(&sql, "GET /info", "", "").1.contains(r#""ksqlServiceId":"shop_""#));
    let create = "CREATE SOURCE CONNECTOR IF NOT EXISTS lines WITH ('file'='in', 'topic'='lines', \
                  'connector.class'='FileStreamSource', 'db.password'='hush');";
    for (statement, expected) in [
        (
            "CREATE STREAM a (b INT) WITH (kafka_topic='a', partitions=1, value_format='avro');",
            "SUCCESS",
        ),
        (create, "connector_info"),
        (create, "LINES already exists"),
        ("LIST SOURCE CONNECTORS;", r#""className":"FileStreamSource""#),
        ("LIST SINK CONNECTORS;", r#""connectors":[]"#),
        ("DESCRIBE CONNECTOR lines;", "connector_description"),
        ("DROP CONNECTOR lines;", "drop_connector"),
        ("DROP CONNECTOR IF EXISTS lines;", "does not exist"),
    ] {
        let (status, text) = ask(&sql, "POST /ksql", "", &format!(r#"{{"ksql": "{statement}"}}"#));
        assert!(status == 200 && text.contains(expected) && !text.contains("hush"), "{text}");
    }
    assert_eq!(ask(&all.registry(), "GET /subjects", "", "").1, r#"["a-value"]"#);
}

#[test]
fn a_test_file_decides_the_exit_code() {
    let folder = TempDir::new().unwrap();
    for (doubled, code, last) in [(4, 0, "1 passed, 0 failed"), (5, 1, "0 passed, 1 failed")] {
        let file = format!(
            r#"{{"tests": [{{"name": "doubles", "statements": [
                "CREATE STREAM a (n INT) WITH (kafka_topic='a', value_format='json');",
                "CREATE STREAM b AS SELECT n * 2 AS n FROM a;"],
              "inputs": [{{"topic": "a", "value": {{"n": 2}}}}],
              "outputs": [{{"topic": "B", "value": {{"N": {doubled}}}}}]}}]}}"#
        );
        std::fs::write(folder.path().join("t.json"), file).unwrap();
        let said = finish(&mut program(&folder, "sql test t.json"));
        assert!(said.0 == code && said.1.contains(last), "{said:?}");
    }
}

#[test]
fn a_test_takes_the_options_of_ksql_test_runner() {
    let folder = TempDir::new().unwrap();
    for (name, text) in [
        ("s.sql", "CREATE STREAM a (n INT) WITH (kafka_topic='a', value_format='json');"),
        ("i.json", r#"{"inputs": [{"topic": "a", "value": {"n": 2}}]}"#),
        ("o.json", r#"{"outputs": [{"topic": "a", "value": {"n": 2}}]}"#),
    ] {
        std::fs::write(folder.path().join(name), text).unwrap();
    }
    let said = finish(&mut program(&folder, "sql test -s s.sql -i i.json -o o.json"));
    assert!(said.0 == 0 && said.1.contains("1 passed, 0 failed"), "{said:?}");
}
