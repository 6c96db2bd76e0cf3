//! An error names the place, all that could stand there, and the nearest keyword.

use headwater_sql_syntax::{Types, nearest, parse_statement};

/// Each line has a statement, and after ` ~ ` a part of its error.
const REFUSED: &str = "\
SELCT 1 FROM t ~ or ASSERT, but found SELCT. Did you mean SELECT?
SELECT a FORM t ~ line 1, column 10: Expected ',' or FROM, but found FORM. Did you mean FROM?
SELECT a FROM t WERE a > 1 ~ but found WERE. Did you mean WHERE?
SELECT a FROM t EMIT CHANGE ~ column 22: Expected CHANGES or FINAL, but found CHANGE. Did you mean CHANGES?
SELECT 'ö' + FROM t ~ column 14: Expected an expression, but found FROM.
SELECT (a FROM t ~ Expected ')', but found FROM.
SELECT a FROM ~ Expected the name of a stream or table, but found the end.
SELECT a FROM t; SELECT ~ Expected the end, but found SELECT.
SELECT 1.5a FROM t ~ Expected '*' or an expression, but found '1.5a'.
SELECT \u{1b} FROM t ~ but found '\\u{1b}'.
SELECT 'a FROM t ~ column 8: Expected a closing ' for
SELECT /* a FROM t ~ column 8: Expected a closing */ for
SELECT `` FROM t ~ A name may not be empty.
SELECT 9223372036854775808 FROM t ~ too large for a BIGINT
SELECT 2e308 FROM t ~ too large for a DOUBLE
SELECT DECIMAL '1e3' FROM t ~ Expected digits
SELECT a LIKE b ESCAPE 'xy' FROM t ~ exactly one character
SELECT a IN () FROM t ~ Expected an expression, but found ')'.
SELECT f((x, x) => 1) FROM t ~ column 14: The name X occurs twice
SELECT a FROM t PARTITION BY a AND b ~ but found AND.
SELECT a FROM t LIMIT 1.5 ~ Expected a whole number
SELECT a FROM t WINDOW SESSION (1 HUORS) ~ Did you mean HOURS?
SELECT a FROM t WINDOW SESSION (999999999999999 DAYS) ~ The length of time is too large.
SELECT a FROM t WINDOW SESSION (1 DAY, RETENTION 1 DAY, RETENTION 2 DAYS) ~ Expected GRACE,
CREATE STREAM s (end INT) ~ A reserved word needs backticks
CREATE STREAM s (a INT, A INT) ~ column 25: The name A occurs twice
CREATE STREAM s (a VARCHR) ~ The type VARCHR does not exist. Did you mean VARCHAR?
CREATE STREAM s (a DECIMAL) ~ needs a precision and a scale
CREATE STREAM s (a DECIMAL(0, 0)) ~ must be from 1 to 1000
CREATE STREAM s (a DECIMAL(2, 3)) ~ may not be greater than its precision
CREATE STREAM s (a INT PRIMARY KEY) ~ Write KEY.
CREATE TABLE s (a INT KEY) ~ Write PRIMARY KEY.
CREATE STREAM s (a INT) AS SELECT a FROM t ~ Expected WITH or the end, but found AS.
CREATE STREAM s WITH (a=1, A=2) ~ The name A occurs twice
CREATE TYPE bytes AS INT ~ BYTES is a built-in type.
INSERT INTO s (a, b) VALUES (1) ~ which is 2, but found 1.
EXPLAIN EXPLAIN q ~ Expected another statement
PRINT t INTERVAL 0 ~ at least 1
ASSERT SCHEMA ~ Expected SUBJECT or ID, but found the end.";

fn error(text: &str) -> String {
    parse_statement(text, &Types::new()).unwrap_err().to_string()
}

#[test]
fn mistakes_are_explained() {
    for (text, part) in REFUSED.lines().map(|line| line.split_once(" ~ ").unwrap()) {
        assert!(error(text).contains(part), "{text}: {}", error(text));
    }
}

#[test]
fn an_error_does_not_repeat_a_password() {
    for setting in
        ["password 'hunter2'", "password=hunter2", "password=\"hunter2\"", "password='hunter2"]
    {
        let error = error(&format!("CREATE SINK CONNECTOR c WITH ({setting})"));
        assert!(!error.contains("hunter2"), "{error}");
    }
}

#[test]
fn only_a_near_name_is_suggested() {
    let known = ["ORDERS", "ORDER_ID", "Zone"];
    assert_eq!(nearest("ordres", known), Some("ORDERS"));
    assert_eq!(nearest("ZONE", known), Some("Zone"));
    assert_eq!(nearest("cab", known), None);
    let long = "x".repeat(100_000);
    assert_eq!(nearest(&long, [&long]), None);
}
