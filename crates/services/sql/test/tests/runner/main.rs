//! The runner passes what is right, fails what is wrong, and says why.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test may panic")]

mod ksqldb;
mod scripts;

use std::path::PathBuf;
use std::process::ExitCode;

const ORDERS: &str = include_str!("../files/orders.json");

fn run(files: &[PathBuf]) -> String {
    let mut out = Vec::new();
    let code = headwater_sql_test::run(files, &mut out);
    let report = String::from_utf8(out).unwrap();
    assert_eq!(code == ExitCode::SUCCESS, report.contains(" 0 failed, "), "{report}");
    report
}

fn run_text(text: impl AsRef<[u8]>) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    run(&[file.path().to_owned()]).replace(file.path().to_str().unwrap(), "F")
}

/// Runs one test with a stream `s`, one more statement, and more members.
fn run_one(statement: &str, members: &str) -> String {
    let create = "CREATE STREAM s (n INT) WITH (kafka_topic='s', value_format='AVRO');";
    run_text(format!(
        r#"{{"tests": [{{"name": "t", "statements": ["{create}", "{statement}"] {members}}}]}}"#
    ))
}

#[test]
fn right_expectations_pass() {
    assert_eq!(run_text(ORDERS), "6 passed, 0 failed, 0 skipped\n");
    let from_windows = format!("\u{feff}// A comment\n{ORDERS}").replace('\n', "\r\n");
    assert_eq!(run_text(from_windows), "6 passed, 0 failed, 0 skipped\n");
}

#[test]
fn each_kind_of_wrong_expectation_fails() {
    let last_output = r#"{"topic": "LARGE", "key": 3, "value": {"gross": 22.00, "third": null}}"#;
    let row = r#"{"row": {"columns": ["Bremen"]}}"#;
    for (right, wrong, why) in [
        (r#""LARGE", "key": 2"#, r#""LARGE", "key": 9"#, "expected <key 9,"),
        (r#""LARGE", "key": 2,"#, r#""LARGE","#, "expected <key null,"),
        ("41.00", "41.01", "record 1 of LARGE"),
        ("41.00", "41.0", "record 1 of LARGE"),
        ("0.3333333", "0.33333", "record 1 of LARGE"),
        (r#", "third": null"#, "", "record 2 of LARGE"),
        (r#""THIRD": 0.3333333"#, r#""OTHER": null"#, "record 1 of LARGE"),
        (r#"3}, "timestamp": 70"#, r#"3}, "timestamp": 71"#, "timestamp 71"),
        (
            r#""d2Vi"}]},
        {"topic": "LARGE""#,
            r#""YXBw"}]}, {"topic": "LARGE""#,
            "header via YXBw",
        ),
        (last_output, &format!("{last_output}, {last_output}"), "but found no record"),
        (r#""net": 5.00"#, r#""net": 50.00"#, "2 expected, 3 written"),
        (r#""start": 1000"#, r#""start": 1001"#, "window 1001 to 2000"),
        (r#""end": 2000"#, r#""end": 2001"#, "window 1000 to 2001"),
        (r#""type": "time""#, r#""type": "session""#, "session 1000"),
        ("2,12", "2,13", "record 2 of PER_CITY"),
        (r#""topic": "PER_CITY""#, r#""topic": "per_city""#, "no stream or table has the topic"),
        (r#""name": "LARGE", "type""#, r#""name": "SMALL", "type""#, r#""post", SMALL"#),
        (r#""type": "stream""#, r#""type": "table""#, "expected type to be TABLE"),
        ("THIRD DOUBLE", "THIRD INT", "expected the schema"),
        (r#""KAFKA"}"#, r#""JSON"}"#, "the key format"),
        (r#""KAFKA"}"#, r#""KAFKA", "windowType": "SESSION"}"#, "the window"),
        (r#""valueFormat": "{FORMAT}""#, r#""valueFormat": "KAFKA""#, "the value format"),
        (r#""isSource": false"#, r#""valueFeatures": ["UNWRAP_SINGLES"]"#, "to be unwrapped"),
        (r#""isSource": false"#, r#""isSource": true"#, "isSource"),
        (r#""partitions": 4"#, r#""partitions": 2"#, "partitions to be 2"),
        (r#""partitions": 4"#, r#""valueSchema": {"type": "int"}"#, "the value schema"),
        ("currentStatus", "streams", "response 1"),
        ("CSAS_PAID", "CTAS_PAID", "response 2"),
        ("`N` BIGINT", "`N` INTEGER", "response 4"),
        ("2000, 2, 12]", "2000, 2, 13]", "response 4"),
        (&format!("{row}, "), "", "the answer also has"),
        (row, &format!("{row}, {row}"), "response 5"),
        (r#"["Bremen"]}"#, r#"["Bremen"], "tombstone": true}"#, "response 5"),
        ("Limit Reached", "Query Completed", "response 5"),
        ("TOTAL: 12", "TOTAL: 13", "response 6"),
        ("SELECT town", "SELECT city", "expected an error"),
        (r#""expectedException""#, r#""comment""#, "In: CREATE STREAM towns"),
    ] {
        assert!(ORDERS.contains(right), "{right}");
        let report = run_text(ORDERS.replace(right, wrong));
        assert!(report.starts_with("FAIL F: ") && report.contains(why), "{wrong}: {report}");
    }
}

#[test]
fn a_mistake_of_the_test_does_not_meet_an_expected_error() {
    for (statement, members) in [
        ("LIST TOPICS;", ""),
        ("", r#", "inputs": [{"topic": "unknown"}]"#),
        ("", r#", "inputs": [{"topic": "s", "value": {"n": "one"}}]"#),
        ("", r#", "topics": [{"name": "s", "valueSchema": {"type": "wrong"}}]"#),
    ] {
        let report = run_one(statement, &format!(r#"{members}, "expectedException": {{}}"#));
        assert!(report.ends_with("0 passed, 1 failed, 0 skipped\n"), "{members}: {report}");
    }
}

#[test]
fn a_test_fails_if_it_leaves_something_unchecked() {
    let (copy, wrong) =
        ("CREATE STREAM c AS SELECT n FROM s;", "CREATE STREAM w AS SELECT m FROM s;");
    let second = format!("{copy} CREATE STREAM d AS SELECT n FROM s;");
    let early = format!("{wrong} {copy}");
    let row = r#"[{"topic": "C", "value": {"N": 1}}]"#;
    let run = |statement: &str, members: &str| {
        run_one(
            statement,
            &format!(r#", "inputs": [{{"topic": "s", "value": {{"n": 1}}}}]{members}"#),
        )
    };
    for (statement, members, why) in [
        (copy, &*format!(r#", "output": {row}"#), r#"Did you mean "outputs"?"#),
        (copy, r#", "outputs": [{"topic": "C", "vaule": 1}]"#, r#"Did you mean "value"?"#),
        (copy, r#", "post": {"sources": [{"name": "C", "shema": ""}]}"#, r#"mean "schema"?"#),
        (copy, &format!(r#", "outputs": [], "outputs": {row}"#), r#""outputs" twice"#),
        (copy, r#", "outputs": []"#, "0 expected, 1 written"),
        (copy, "", "0 expected, 1 written"),
        (&second, &format!(r#", "outputs": {row}"#), "record 1 of D"),
        ("SELECT * FROM s;", r#", "responses": [{"admin": {}}]"#, "a SELECT has rows"),
        ("CREAT STREAM c;", r#", "expectedException": {}"#, "syntax error"),
        ("CREAT STREAM c;", r#", "expectedException": {"type": "a.B"}"#, "syntax error"),
        (wrong, r#", "expectedException": {"message": "SELECT m"}"#, "with the words"),
        (&early, r#", "expectedException": {}"#, "in the last statement"),
        (wrong, &format!(r#", "expectedException": {{}}, "outputs": {row}"#), "topic C"),
    ] {
        let report = run(statement, members);
        assert!(report.starts_with("FAIL") && report.contains(why), "{members}: {report}");
    }
    for (statement, members) in [
        (
            "CREATE STREAM c AS SELECT n FROM s WHERE n > 1;",
            r#", "outputs": [], "comment": "none""#,
        ),
        ("CREAT STREAM c;", r#", "expectedException": {"message": "Syntax error"}"#),
        (wrong, r#", "expectedException": {"message": "no column M"}"#),
    ] {
        assert_eq!(run(statement, members), "1 passed, 0 failed, 0 skipped\n");
    }
}

#[test]
fn only_tests_that_are_off_or_need_ksqldb_are_skipped() {
    let (skipped, failed) = ("0 passed, 0 failed, 1 skipped\n", "0 passed, 1 failed, 0 skipped\n");
    let (sorted, of_java) = ("SELECT * FROM s ORDER BY n;", r#"{"type": "io.confluent.Any"}"#);
    assert_eq!(run_one("wrong", r#", "enabled": false"#), skipped);
    assert_eq!(run_one("SELECT test_udf(n) FROM s;", ""), skipped);
    assert_eq!(run_one(sorted, &format!(r#", "expectedError": {of_java}"#)), skipped);
    assert!(run_one(sorted, r#", "expectedError": {}"#).ends_with(failed));
    assert!(run_one("SELECT my_udf(n) FROM s;", "").ends_with(failed));
}

#[test]
fn a_wrong_file_gets_a_clear_error() {
    let deep = "[".repeat(100_000);
    for (text, why) in [
        ("", "it is not JSON"),
        ("{\n  \"tests\": [,]}", "line 2"),
        (&deep, "nested"),
        ("[]", "a list of tests"),
        (r#"{"tests": []}"#, "empty"),
        (r#"{"tests": [7]}"#, "test 1: expected an object"),
        (r#"{"tests": [{"statements": "LIST TYPES;"}]}"#, r#""statements" must be a list"#),
        (r#"{"tests": [{"statements": [""], "inputs": [{}]}]}"#, r#"record 1 of "inputs""#),
    ] {
        let report = run_text(text);
        assert!(report.contains(why) && report.ends_with(" 1 failed, 0 skipped\n"), "{report}");
    }
    assert!(run_text(b"{\n\"\x80").contains("line 2 is not UTF-8"));
    assert!(run(&["no such file".into()]).starts_with("FAIL no such file: "));
}
