//! Expressions from their text to their values.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic, reason = "tests")]

mod aggregates;
mod bounds;
mod conversions;
mod functions;
mod instants;
mod lambdas;
mod operators;
mod overflow;
mod standard;

use std::sync::LazyLock;

use headwater_formats::Value;
use headwater_sql_expr::{Functions, Scope, bind, constant_as, to_text};
use headwater_sql_syntax::{Column, Expr, SqlError, SqlType, Types, parse_expr, parse_type};

static FUNCTIONS: LazyLock<Functions> = LazyLock::new(Functions::new);

/// The name, the type and the value of each column that the tables may use.
const COLUMNS: &[(&str, &str, &str)] = &[
    ("SEATS", "INT", "7"),
    ("MILES", "BIGINT", "5000000000"),
    ("SPEED", "DOUBLE", "2.5"),
    ("FARE", "DECIMAL(5, 2)", "12.50"),
    ("CITY", "STRING", "'Bremen'"),
    ("DUE", "STRING", "'2031-03-05'"),
    ("LEFT_ON", "DATE", "'2031-03-04'"),
    ("LEFT_AT", "TIMESTAMP", "'2031-03-04T05:06:07.089'"),
    ("ROWTIME", "BIGINT", "3600000"),
    ("STOPS", "ARRAY<INT>", "ARRAY[3, 1, 2]"),
    ("GAPS", "ARRAY<INT>", "ARRAY[3, NULL]"),
    ("CREW", "MAP<STRING, INT>", "MAP('cook' := 1, 'pilot' := 2)"),
    ("SHIP", "STRUCT<NAME STRING, TONS INT>", "STRUCT(NAME := 'Elbe')"),
    ("NO_INT", "INT", "NULL"),
    ("NO_TEXT", "STRING", "NULL"),
    ("NO_FLAG", "BOOLEAN", "NULL"),
    ("NO_STOPS", "ARRAY<INT>", "NULL"),
];

static ROW: LazyLock<(Vec<Column>, Vec<Value>)> = LazyLock::new(|| {
    let column =
        |&(name, t, text): &(&str, _, _)| (Column::value(name, ty(t)), value(text, &ty(t)));
    COLUMNS.iter().map(column).unzip()
});

fn expr(text: &str) -> Expr {
    parse_expr(text, &Types::new()).unwrap_or_else(|error| panic!("{text}: {error}"))
}

fn ty(text: &str) -> SqlType {
    parse_type(text, &Types::new()).unwrap()
}

fn value(text: &str, ty: &SqlType) -> Value {
    constant_as(&expr(text), ty, &FUNCTIONS).unwrap()
}

fn shown(value: &Value, ty: &SqlType) -> String {
    format!("{ty} {}", to_text(value, ty))
}

/// `TYPE value`, or `refused: why` from the binder, or `failed: why` from the row.
fn outcome(functions: &Functions, text: &str) -> String {
    outcome_in(&ROW.0, functions, text)
}

fn outcome_in(scope: &dyn Scope, functions: &Functions, text: &str) -> String {
    match bind(&expr(text), scope, functions) {
        Err(error) => format!("refused: {error}"),
        Ok(bound) => match bound.eval(&ROW.1) {
            Ok(value) => shown(&value, bound.ty().unwrap()),
            Err(error) => format!("failed: {error}"),
        },
    }
}

/// Checks lines of the form `input ==> outcome`. An error need only contain the given words.
#[track_caller]
fn check_with(table: &str, run: &dyn Fn(&str) -> String) {
    let mut wrong = Vec::new();
    for line in table.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let (input, expected) = line.split_once(" ==> ").unwrap();
        let found = run(input);
        let agrees = match expected.split_once(": ") {
            Some((kind @ ("refused" | "failed"), words)) => {
                found.starts_with(kind) && found.contains(words)
            }
            _ => found == expected,
        };
        if !agrees {
            wrong.push(format!("{line:.300}\n   found {found:.300}"));
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[track_caller]
fn check(table: &str) {
    check_with(table, &|text| outcome(&FUNCTIONS, text));
}

/// The columns, with the settings of a new query.
struct Standard;

impl Scope for Standard {
    fn resolve(&self, expr: &Expr) -> Result<Option<(usize, SqlType)>, SqlError> {
        ROW.0.resolve(expr)
    }

    fn setting(&self, name: &str) -> Option<String> {
        name.starts_with("ksql.query.standard.").then(|| "true".to_owned())
    }
}

#[track_caller]
fn check_standard(table: &str) {
    check_with(table, &|text| outcome_in(&Standard, &FUNCTIONS, text));
}
