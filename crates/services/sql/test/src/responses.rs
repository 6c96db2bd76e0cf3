//! Compares the answers to a test's statements with its `responses`.
//!
//! The list has an entry for each statement that has an answer, and may end after the last one with rows. Each
//! `queryProto` stands apart: the first belongs to the first query, and so on.

use crate::case::{list, short};
use crate::protobuf_text;
use crate::queries::Rows;
use crate::same::same;
use headwater_schemas::json::Json;
use headwater_sql_plan::pull::{Answer, Form};

pub(crate) enum Response {
    /// The JSON of `/ksql`.
    Admin(serde_json::Value),
    Query(Rows),
}

pub(crate) fn check(expected: &[Json], actual: &[Response]) -> Result<(), String> {
    let mut queries = actual.iter().filter(|it| matches!(it, Response::Query(_)));
    let mut all = actual.iter();
    for (expected, number) in expected.iter().zip(1..) {
        let Some([(kind, content)]) = expected.as_object() else {
            return Err(format!(r#"response {number} needs one member: "admin" or "query""#));
        };
        let next = if kind == "queryProto" { queries.next() } else { all.next() };
        let checked = match (kind.as_str(), next) {
            ("admin", Some(Response::Admin(entity))) => {
                parse(&entity.to_string()).and_then(|it| check_members(content, &it))
            }
            ("query", Some(Response::Query(rows))) => {
                check_rows(list(expected, kind)?, rows, Form::Query)
            }
            ("queryProto", Some(Response::Query(rows))) => {
                check_rows(list(expected, kind)?, rows, Form::Protobuf)
            }
            (_, Some(Response::Admin(_))) => {
                Err(format!(r#"expected "{kind}", but found "admin""#))
            }
            (_, Some(Response::Query(_))) => {
                Err(format!(r#"expected "{kind}", but found "query""#))
            }
            (_, None) => Err("no statement is left that has an answer".to_owned()),
        };
        checked.map_err(|why| format!("response {number}: {why}"))?;
    }
    let has_rows = |it: &Response| matches!(it, Response::Query(rows) if !rows.rows.is_empty());
    if all.any(has_rows) && !expected.iter().any(|it| it.get("queryProto").is_some()) {
        return Err(r#"a SELECT has rows, but "responses" has no entry for it"#.to_owned());
    }
    Ok(())
}

/// Each expected element must match another element of the answer, in any order.
fn check_rows(expected: &[Json], rows: &Rows, form: Form) -> Result<(), String> {
    let answer = Answer::new(form, &rows.columns).map_err(|error| error.to_string())?;
    let mut texts = vec![answer.header(&rows.id)];
    for row in &rows.rows {
        let text =
            if row.tombstone { answer.tombstone(&row.values) } else { answer.row(&row.values) };
        texts.push(text.map_err(|error| error.to_string())?);
    }
    texts.extend(rows.ending.and_then(|ending| answer.ending(ending)));
    let mut left = texts.iter().map(|text| parse(text)).collect::<Result<Vec<_>, _>>()?;

    for expected in expected {
        let is_match = |actual: &Json| match (expected.get("row"), actual.get("row")) {
            (Some(Json::String(text)), Some(row)) => {
                protobuf_text::is_row(text, row, &rows.columns)
            }
            (Some(expected), Some(actual)) => is_row(expected, actual, rows),
            _ => has_members(expected, actual),
        };
        let Some(place) = left.iter().position(is_match) else {
            return Err(format!(
                "expected {}, but found {}",
                short(expected),
                short(Json::Array(left))
            ));
        };
        left.remove(place);
    }
    left.first().map_or(Ok(()), |more| Err(format!("the answer also has {}", short(more))))
}

fn is_row(expected: &Json, actual: &Json, rows: &Rows) -> bool {
    let tombstone = |row: &Json| row.get("tombstone").and_then(Json::as_bool).unwrap_or(false);
    let (Ok(expected_values), Ok(values)) = (list(expected, "columns"), list(actual, "columns"))
    else {
        return false;
    };
    let mut columns = expected_values.iter().zip(values).zip(&rows.columns);
    tombstone(expected) == tombstone(actual)
        && expected_values.len() == values.len()
        && columns.all(|((expected, actual), column)| same(expected, actual, Some(&column.ty)))
}

fn check_members(expected: &Json, actual: &Json) -> Result<(), String> {
    if has_members(expected, actual) {
        return Ok(());
    }
    Err(format!("expected {}, but found {}", short(expected), short(actual)))
}

/// Whether `actual` has all members that `expected` lists. `name|starts_with` asks for a prefix.
fn has_members(expected: &Json, actual: &Json) -> bool {
    match (expected, actual) {
        (Json::Object(members), Json::Object(_)) => members.iter().all(|(name, expected)| {
            let Some(name) = name.strip_suffix("|starts_with") else {
                return has_members(expected, actual.get(name).unwrap_or(&Json::Null));
            };
            let texts = actual.get(name).and_then(Json::as_str).zip(expected.as_str());
            texts.is_some_and(|(text, start)| text.starts_with(start))
        }),
        (Json::Array(expected), Json::Array(actual)) => {
            expected.len() == actual.len()
                && expected.iter().zip(actual).all(|(e, a)| has_members(e, a))
        }
        _ => same(expected, actual, None),
    }
}

fn parse(text: &str) -> Result<Json, String> {
    Json::parse(text).map_err(|error| format!("the answer is not JSON: {error}"))
}
