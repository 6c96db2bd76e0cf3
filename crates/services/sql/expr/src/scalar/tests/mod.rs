//! Runs tables of expressions. A line is `expression => result`. The result is the value as a
//! text, or `!` and a part of the error.

mod reference;

use crate::{Functions, bind, to_text};
use headwater_formats::Value;
use headwater_sql_syntax::{Column, SqlType, Types, parse_expr};

fn run(functions: &Functions, sql: &str) -> Result<String, String> {
    let expr = parse_expr(sql, &Types::new()).map_err(|error| error.to_string())?;
    let bound = bind(&expr, &Vec::new(), functions).map_err(|error| error.to_string())?;
    match bound.eval(&[]).map_err(|error| error.to_string())? {
        Value::Null => Ok("NULL".into()),
        value => Ok(to_text(&value, bound.ty().unwrap())),
    }
}

fn check(table: &str) {
    let functions = Functions::new();
    let lines = table.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let wrong = lines.filter_map(|line| {
        let (sql, expected) = line.rsplit_once(" =>").unwrap();
        let (found, expected) = (run(&functions, sql), expected.strip_prefix(' ').unwrap_or(""));
        let is_right = match (&found, expected.strip_prefix('!')) {
            (Err(error), Some(part)) => error.contains(part.trim()),
            (found, _) => found.as_deref() == Ok(expected),
        };
        (!is_right).then(|| format!("{line}\n    found {:.200}", format!("{found:?}")))
    });
    let wrong: Vec<_> = wrong.collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn functions_give_their_results() {
    check(include_str!("results.txt"));
}

#[test]
fn patterns_and_urls_give_the_results_of_java() {
    check(include_str!("java.txt"));
}

#[test]
fn bad_input_gets_an_error() {
    check(include_str!("errors.txt"));
}

#[test]
fn a_pattern_may_change_from_row_to_row() {
    let expr = parse_expr("REGEXP_EXTRACT(P, 'ab12')", &Types::new()).unwrap();
    let bound = bind(&expr, &vec![Column::value("P", SqlType::String)], &Functions::new()).unwrap();
    let found = [r"\d+", r"\d+", "(", "b.", r"\d+"].map(|it| bound.eval(&[it.into()]).ok());
    assert_eq!(
        found,
        [Some("12"), Some("12"), None, Some("b1"), Some("12")].map(|it| it.map(Value::from))
    );
}

#[test]
fn each_row_gets_its_own_uuid() {
    let expr = parse_expr("UUID()", &Types::new()).unwrap();
    let bound = bind(&expr, &Vec::new(), &Functions::new()).unwrap();
    assert_ne!(bound.eval(&[]).unwrap(), bound.eval(&[]).unwrap());
}

#[test]
fn no_function_panics_on_extreme_arguments() {
    let samples = |ty: &str| -> &[&str] {
        match ty {
            "INT" => &["-2147483647 - 1", "-1", "0", "2", "2147483647"],
            "BIGINT" => &["-9223372036854775807 - 1", "9223372036854775807"],
            "DOUBLE" => &["LN(-1)", "LN(0)", "1.7e308", "4.9e-324"],
            "DECIMAL" => &["-0.5", "99999999999999999999999999999999999999999.9"],
            "STRING" => &["''", "'é😀'", "'y'"],
            "BYTES" => &["TO_BYTES('', 'hex')", "TO_BYTES('ff00', 'hex')"],
            "BOOLEAN" => &["TRUE"],
            "UNIT" => &["DAYS"],
            "DATE" => &["FROM_DAYS(2147483647)", "FROM_DAYS(-2147483647)"],
            "TIME" => &["PARSE_TIME('23', 'HH')"],
            "TIMESTAMP" => {
                &["FROM_UNIXTIME(9223372036854775807)", "FROM_UNIXTIME(-9223372036854775807)"]
            }
            ty if ty.starts_with("ARRAY") => &["ARRAY['a', NULL]"],
            ty if ty.starts_with("MAP") => &["MAP('a' := 1)"],
            _ => &["'a'", "NULL"],
        }
    };
    let (functions, mut values) = (Functions::new(), 0);
    for function in functions.iter().filter(|it| it.kind() == crate::FunctionKind::Scalar) {
        for signature in function.signatures() {
            let mut calls = vec![Vec::new()];
            for (index, (_, ty, _)) in signature.parameters().enumerate() {
                let samples = samples(&ty).iter().take(if index < 3 { usize::MAX } else { 1 });
                let longer =
                    samples.flat_map(|it| calls.iter().map(|call| [call, &[*it][..]].concat()));
                calls = longer.collect();
            }
            let calls = calls.iter().map(|it| format!("{}({})", function.name(), it.join(", ")));
            for sql in calls {
                match run(&functions, &sql) {
                    Ok(_) => values += 1,
                    Err(error) => assert!(!error.contains("panicked"), "{sql}"),
                }
            }
        }
    }
    assert!(values > 500, "only {values} calls gave a value");
}
