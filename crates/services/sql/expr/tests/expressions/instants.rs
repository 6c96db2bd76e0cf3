//! Integers and texts that their schema declares as times compare as PostgreSQL's columns do.

use headwater_formats::Value;
use headwater_sql_expr::{Scope, bind, keys_as};
use headwater_sql_syntax::{Column, Expr, ExprKind, SqlError, SqlType};

use crate::{FUNCTIONS, check_with, expr, shown, ty, value};

/// The name, the type, the value, the meaning and the units in a millisecond. Day 21,984 is 2030-03-11.
const COLUMNS: [(&str, &str, &str, &str, i64); 9] = [
    ("DUE", "INT", "21984", "DATE", 1),
    ("NEVER", "INT", "NULL", "DATE", 1),
    ("MILLIS", "BIGINT", "1899417600000", "TIMESTAMP", 1),
    ("MICROS", "BIGINT", "1899417600000001", "TIMESTAMP", 1000),
    ("NANOS", "BIGINT", "1899417600000001000", "TIMESTAMP", 1_000_000),
    ("PAID", "STRING", "'2030-03-11T00:00:00.000001Z'", "TIMESTAMP", 1),
    ("SENT", "STRING", "'2030-03-11T00:00:00Z'", "TIMESTAMP", 1),
    ("ENDLESS", "STRING", "'infinity'", "TIMESTAMP", 1),
    ("OPENS", "BIGINT", "32400000001", "TIME", 1000),
];

struct Inferred;

impl Scope for Inferred {
    fn resolve(&self, expr: &Expr) -> Result<Option<(usize, SqlType)>, SqlError> {
        Vec::from(COLUMNS.map(|it| Column::value(it.0, ty(it.1)))).resolve(expr)
    }

    fn setting(&self, name: &str) -> Option<String> {
        (name == "ksql.query.compares.times").then(|| "true".to_owned())
    }

    fn logical_time(&self, expr: &Expr) -> Option<(SqlType, i64)> {
        let ExprKind::Column { name, .. } = &expr.kind else { return None };
        COLUMNS.iter().find(|it| it.0 == name).map(|it| (ty(it.3), it.4))
    }
}

fn check(table: &str) {
    let row = COLUMNS.map(|it| value(it.2, &ty(it.1)));
    check_with(table, &|text| match bind(&expr(text), &Inferred, &FUNCTIONS) {
        Ok(bound) => shown(&bound.eval(&row).unwrap(), bound.ty().unwrap()),
        Err(error) => format!("refused: {error}"),
    });
}

#[test]
fn a_comparison_uses_the_logical_types() {
    check(
        "due = millis AND millis < micros AND micros = nanos ==> BOOLEAN true
         paid = micros AND paid > sent AND sent = due AND endless > paid ==> BOOLEAN true
         due >= DATE '2030-03-11' AND due < '2030-03-12' ==> BOOLEAN true
         millis = TIMESTAMP '2030-03-11 00:00' AND micros > DATE '2030-03-11' ==> BOOLEAN true
         paid < '2030-03-11 12:00' AND paid = '2030-03-11 02:00:00.000001+02' ==> BOOLEAN true
         micros BETWEEN due AND paid AND NOT micros BETWEEN due AND sent ==> BOOLEAN true
         due IN (DATE '2030-03-10', NULL, '2030-03-11') ==> BOOLEAN true
         due IN (micros, paid) ==> BOOLEAN false
         CASE due WHEN micros THEN 1 WHEN millis THEN 2 END ==> INTEGER 2
         never IS DISTINCT FROM micros ==> BOOLEAN true
         opens > TIME '09:00' AND opens < '09:00:01' ==> BOOLEAN true
         opens > DATE '2030-03-11' ==> refused: not comparable",
    );
}

#[test]
fn a_bare_number_or_another_text_compares_with_the_stored_value() {
    check(
        "due = 21984 AND micros > 1899417600000000 AND due IN ('21984', '2030') ==> BOOLEAN true
         paid <> '' AND paid LIKE '2030-03-11T%' ==> BOOLEAN true",
    );
}

#[test]
fn a_choice_among_times_has_one_unit() {
    check(
        "LEAST(micros, due) ==> BIGINT 1899417600000000
         GREATEST(nanos - 0, due) ==> BIGINT 1899417600000001000
         COALESCE(never, due, millis) ==> BIGINT 1899417600000
         COALESCE(never, due) ==> INTEGER 21984
         COALESCE(never, DATE '2031-01-01') ==> DATE 2031-01-01
         GREATEST(due, sent) ==> TIMESTAMP 2030-03-11T00:00:00.000
         NULLIF(due, millis) ==> BIGINT null
         NULLIF(due, micros) ==> BIGINT 21984
         NULLIF(due, DATE '2030-03-11') ==> INTEGER null
         NULLIF(paid, '2030-03-11') ==> STRING 2030-03-11T00:00:00.000001Z",
    );
}

#[test]
fn a_lookup_finds_the_stored_key() {
    let keys = |column: &str, constant: &str| {
        let (_, ty) = Inferred.resolve(&expr(column)).unwrap().unwrap();
        keys_as(&expr(constant), &ty, Inferred.logical_time(&expr(column)), &FUNCTIONS).unwrap()
    };
    for constant in ["DATE '2030-03-11'", "'2030-03-11'", "21984"] {
        assert_eq!(keys("due", constant), [Value::Int32(21_984)]);
    }
    assert_eq!(keys("due", "TIMESTAMP '2030-03-11 00:01'"), []);
    assert_eq!(keys("micros", "'2030-03-11 00:00:00.000001'"), [1_899_417_600_000_001_i64.into()]);
    for stored in ["2030-03-11T00:00:00Z", "2030-03-11T00:00:00.000000Z"] {
        assert!(keys("sent", "'2030-03-11 01:00+01'").contains(&stored.into()));
    }
}
