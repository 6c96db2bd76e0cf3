//! An overflow gives NULL and a warning, unless a setting asks for Java's result.

use headwater_formats::Value;
use headwater_sql_expr::{Scope, bind, to_text};
use headwater_sql_syntax::{Expr, SqlError, SqlType};

use crate::{FUNCTIONS, ROW, check, expr};

struct Wrapping;

impl Scope for Wrapping {
    fn resolve(&self, expr: &Expr) -> Result<Option<(usize, SqlType)>, SqlError> {
        ROW.0.resolve(expr)
    }

    fn setting(&self, name: &str) -> Option<String> {
        (name == "ksql.query.overflow.wraps").then(|| "true".to_owned())
    }
}

fn run(text: &str, scope: &dyn Scope) -> (String, &'static str) {
    let bound = bind(&expr(text), scope, &FUNCTIONS).unwrap();
    let (value, error) = bound.eval_or_null(&ROW.1);
    (to_text(&value, bound.ty().unwrap()), error.and_then(|it| it.warning()).unwrap_or_default())
}

#[test]
fn an_overflow_is_null_and_names_its_cast() {
    let (bigint, decimal) = ("CAST(... AS BIGINT)", "CAST(... AS DECIMAL(");
    for (text, fix, wrapped) in [
        ("2147483647 + seats", bigint, "-2147483642"),
        ("-2147483647 - seats", bigint, "2147483642"),
        ("seats * 1000000000", bigint, "-1589934592"),
        ("-2147483648 / (6 - seats)", bigint, "-2147483648"),
        ("-(-2147483641 - seats)", bigint, "-2147483648"),
        ("ABS(-2147483648)", bigint, "-2147483648"),
        ("CAST(miles AS INT)", bigint, "705032704"),
        ("CAST(ARRAY[miles] AS ARRAY<INT>)", bigint, "[705032704]"),
        ("CAST(2147483648e0 AS INT)", bigint, "2147483647"),
        ("CAST(0e0 / 0 AS INT)", bigint, "0"),
        ("CAST('3000000000' AS INT)", bigint, "null"),
        ("miles * miles", decimal, "6553255926290448384"),
        ("-(-9223372036854775808)", decimal, "-9223372036854775808"),
        ("ABS(-9223372036854775808)", decimal, "-9223372036854775808"),
        ("CAST(1e30 AS BIGINT)", decimal, "9223372036854775807"),
        ("CAST(18446744073709551617.9 AS BIGINT)", decimal, "1"),
        ("ROUND(1e19)", decimal, "9223372036854775807"),
        ("TRUNC(-1e19)", decimal, "-9223372036854775808"),
        ("CAST(fare AS DECIMAL(2, 1))", decimal, "null"),
        ("DATEADD(DAYS, 2147483647, left_on)", "range", "null"),
        ("left_at + miles * INTERVAL '1 year'", "range", "null"),
    ] {
        let (value, warning) = run(text, &ROW.0);
        assert!(value == "null" && warning.contains(fix), "{text}: {value}, {warning}");
        assert_eq!(run(text, &Wrapping).0, wrapped, "{text}");
    }
}

#[test]
fn the_last_number_that_fits_is_no_overflow() {
    check(
        "2147483640 + seats ==> INTEGER 2147483647
         CAST(seats AS BIGINT) * 1000000000 ==> BIGINT 7000000000
         CAST(miles AS DECIMAL(38, 0)) * miles ==> DECIMAL(58, 0) 25000000000000000000
         ABS(-2147483647) ==> INTEGER 2147483647
         CAST(-2147483648.9 AS INT) ==> INTEGER -2147483648
         CAST(2147483647.9e0 AS INT) ==> INTEGER 2147483647",
    );
}

#[test]
fn no_function_hides_the_warning() {
    let (value, warning) = run("IFNULL(ABS(-2147483641 - seats), 1)", &ROW.0);
    assert!(value == "1" && warning.contains("BIGINT"), "{value}, {warning}");
}

#[test]
fn microseconds_as_milliseconds_cause_a_warning() {
    let bound = bind(&expr("FROM_UNIXTIME(miles * 400000)"), &ROW.0, &FUNCTIONS).unwrap();
    let (value, error) = bound.eval_or_null(&ROW.1);
    assert_eq!(value, Value::Timestamp(2_000_000_000_000_000));
    assert!(error.unwrap().warning().unwrap().contains("/ 1000"));
    assert_eq!(run("FROM_UNIXTIME(miles * 400)", &ROW.0).1, "");
}
