//! Tests whose statements are in a `.sql` file.

use headwater_sql_test::SeparateFiles;
use std::path::PathBuf;
use std::process::ExitCode;
use tempfile::TempDir;

const ORDERS: &str = include_str!("../files/orders.sql");

fn file(directory: &TempDir, name: &str, text: &str) -> PathBuf {
    let path = directory.path().join(name);
    std::fs::write(&path, text).unwrap();
    path
}

fn run(script: &str) -> String {
    let directory = TempDir::new().unwrap();
    crate::run(&[file(&directory, "t.sql", script)])
}

#[test]
fn right_assertions_pass() {
    assert_eq!(run(ORDERS), "4 passed, 0 failed, 0 skipped\n");
    let from_windows = format!("\u{feff}{ORDERS}").replace('\n', "\r\n");
    assert_eq!(run(&from_windows), "4 passed, 0 failed, 0 skipped\n");
}

#[test]
fn the_manuals_test_passes() {
    let page = include_str!("../../../../../../docs/services/sql.md");
    let blocks = page.split("```sql\n").filter(|block| block.starts_with("--@test"));
    let script: String = blocks.map(|block| block.split("```").next().unwrap()).collect();
    assert_eq!(run(&script), "1 passed, 0 failed, 0 skipped\n");
}

#[test]
fn the_guides_joins_and_views_give_their_results() {
    let pages =
        [include_str!("../../../manual/joins.md"), include_str!("../../../manual/views.md")];
    let blocks = pages.into_iter().flat_map(|page| page.split("```sql\n").skip(1));
    let script: String = blocks.map(|block| block.split("```").next().unwrap()).collect();
    assert_eq!(run(&script), "7 passed, 0 failed, 0 skipped\n");
}

#[test]
fn each_kind_of_wrong_assertion_fails() {
    for (right, wrong, why) in [
        ("(5.3)", "(5.4)", "its totals: line 14: expected TOTAL to be 5.4, but found 5.3"),
        ("(5.3)", "(NULL)", "TOTAL to be null"),
        ("0000002e20", "2e20", "line 16"),
        ("(80, 0.3)", "(81, 0.3)", "ROWTIME to be 81"),
        ("0.1, 70)", "0.1)", "the count of values"),
        ("(1000, 1)", "(2000, 1)", "WINDOWEND"),
        ("(windowend, n)", "(windowend, m)", "no column M"),
        ("KEY ('Jena')", "KEY ('Ulm')", "CITY"),
        ("KEY ('Jena')", "('Jena')", "expected KEY"),
        ("< 2", "< 3", "a tombstone, but found a row"),
        ("latest BIGINT", "latest INT", "the schema"),
        ("'TOTALS'", "'orders'", "the topic"),
        ("'avro'", "'json'", "the value format"),
        ("'avro'", "'avro', timestamp='latest'", "the timestamp"),
        ("ASSERT STREAM", "ASSERT TABLE", "the type"),
        ("SELECT town", "SELECT city", "expected an error"),
        ("error: any", "error: AssertionError", "line 30"),
        ("AssertionError", "any", "no further record"),
        ("error: any", "eror: any", "line 27: expected --@test"),
        ("error: any", "message: cannot be cast", "with the words"),
        ("CREATE STREAM towns", "CREAT STREAM towns", "syntax error"),
        ("ASSERT STREAM orders;", "DROP STREAM ordres;", "in the last statement"),
        ("ASSERT NULL VALUES quiet (city) KEY ('Jena');", "", "no ASSERT covers the last 1"),
        ("--@test: a new", "--@test: empty\n--@test: a new", "empty: it has no statements"),
        (ORDERS, "-- nothing", "no statements"),
    ] {
        let report = run(&ORDERS.replace(right, wrong));
        assert!(report.contains(why) && report.contains(" 1 failed"), "{wrong}: {report}");
    }
}

#[test]
fn a_test_may_have_separate_files() {
    let directory = TempDir::new().unwrap();
    let script = "CREATE STREAM a (n INT) WITH (kafka_topic='a', value_format='json');
        CREATE STREAM b AS SELECT n * 2 AS n FROM a;";
    let statements = &file(&directory, "s.sql", script);
    let inputs = file(&directory, "i.json", r#"{"inputs": [{"topic": "a", "value": {"n": 2}}]}"#);
    let (inputs, right) =
        (Some(inputs.as_path()), r#"{"outputs": [{"topic": "B", "value": {"N": 4}}]}"#);
    for (inputs, outputs, words) in [
        (inputs, right, "1 passed"),
        (None, right, "found no record"),
        (inputs, "{}", "o.json: expected an object with records"),
    ] {
        let (outputs, mut report) = (&file(&directory, "o.json", outputs), Vec::new());
        let code = SeparateFiles { statements, inputs, outputs }.run(&mut report);
        let report = String::from_utf8(report).unwrap();
        assert!(report.contains(words), "{report}");
        assert_eq!(code == ExitCode::SUCCESS, words == "1 passed");
    }
}
