//! The statements that only tests have: `ASSERT VALUES`, `NULL VALUES`, `STREAM` and `TABLE`.
//!
//! Apart from their keywords they read as `INSERT` and `CREATE`, so the server's parser reads them.

use crate::case::short;
use crate::cluster::Written;
use crate::outputs::split_window;
use crate::post::{check_columns, expect};
use crate::same::same;
use crate::session::Session;
use headwater_formats::Value;
use headwater_schemas::json::Json;
use headwater_sql_expr::constant_as;
use headwater_sql_formats::{Part, rest};
use headwater_sql_plan::{Catalog, Source, plan};
use headwater_sql_syntax::{Column, Create, Expr, Name, Piece, SqlType, Statement};
use std::collections::BTreeMap;

pub(crate) enum Assertion {
    Record(NextRecord),
    Source(Create),
}

/// The next record of a stream or table. Only the listed columns are compared.
pub(crate) struct NextRecord {
    target: Name,
    columns: Vec<Name>,
    values: Vec<Expr>,
    is_tombstone: bool,
}

/// For each topic, the index in the cluster's log behind its last asserted record.
pub(crate) type Positions = BTreeMap<String, usize>;

impl Assertion {
    /// Gives `None` for any other statement.
    pub fn parse(piece: Piece<'_>, session: &Session<'_>) -> Result<Option<Self>, String> {
        let Some(rest) = after(piece.text, "ASSERT") else { return Ok(None) };
        let tombstone = after(rest, "NULL").and_then(|rest| after(rest, "VALUES"));
        let text = if let Some(rest) = tombstone {
            let (columns, values) = split_at_key(rest).ok_or("expected KEY (values)")?;
            format!("INSERT INTO {columns} VALUES {values}")
        } else if let Some(rest) = after(rest, "VALUES") {
            format!("INSERT INTO {rest}")
        } else if after(rest, "STREAM").or(after(rest, "TABLE")).is_some() {
            format!("CREATE {rest}")
        } else {
            return Ok(None);
        };
        let piece = Piece { text: &text, start: piece.start };
        let is_tombstone = tombstone.is_some();
        match piece.parse(session.catalog.types(), &session.variables).map_err(|it| it.message)? {
            Statement::InsertValues { target, columns, values } => {
                Ok(Some(Self::Record(NextRecord { target, columns, values, is_tombstone })))
            }
            Statement::Create(create) => Ok(Some(Self::Source(create))),
            _ => Err("an ASSERT cannot have a SELECT".to_owned()),
        }
    }

    pub fn check(self, session: &Session<'_>, positions: &mut Positions) -> Result<(), String> {
        match self {
            Self::Record(record) => record.check(session, positions),
            Self::Source(create) => check_source(create, session),
        }
    }
}

/// The rest of a text that begins with the keyword.
fn after<'a>(text: &'a str, keyword: &str) -> Option<&'a str> {
    let (word, rest) = text.split_at_checked(keyword.len())?;
    let goes_on = rest.starts_with(|it: char| it.is_alphanumeric() || it == '_');
    (word.eq_ignore_ascii_case(keyword) && !goes_on).then(|| rest.trim_start())
}

/// The texts around the keyword in `name (columns) KEY (values)`.
fn split_at_key(text: &str) -> Option<(&str, &str)> {
    text.match_indices([')', ' ', '\t', '\n']).find_map(|(at, _)| {
        let (before, rest) = text.split_at_checked(at + 1)?;
        Some((before, after(rest, "KEY").filter(|it| it.starts_with('('))?))
    })
}

impl NextRecord {
    fn check(self, session: &Session<'_>, positions: &mut Positions) -> Result<(), String> {
        let Self { target, mut columns, values, is_tombstone } = self;
        let source = session.catalog.source(&target).map_err(|error| error.message)?;
        let parts: &[Part] = if is_tombstone { &[Part::Key] } else { &[Part::Key, Part::Value] };
        if columns.is_empty() {
            columns
                .extend(parts.iter().flat_map(|it| source.part(*it)).map(|it| Name::new(it.name)));
        }
        expect("the count of values", Some(columns.len()), values.len())?;

        let position = positions.entry(source.topic.clone()).or_default();
        let mut unread = session.cluster.log.iter().enumerate().skip(*position);
        let next = unread.find(|(_, record)| record.topic == source.topic);
        let (index, record) = next.ok_or_else(|| format!("{target} has no further record"))?;
        *position = index + 1;
        let kind = |is_tombstone| if is_tombstone { "a tombstone" } else { "a row" };
        expect("the record", Some(kind(is_tombstone)), kind(record.value.is_none()))?;

        let row = read(record, source, parts, session)?;
        for (name, value) in columns.iter().zip(&values) {
            let found = row.iter().find(|(column, _)| column.name == name.text);
            let (column, actual) =
                found.ok_or_else(|| format!("the record has no column {name}"))?;
            let expected = constant_as(value, &column.ty, &session.cluster.runtime.functions);
            let expected = expected.map_err(|error| format!("{name}: {}", error.message))?;
            let (expected, actual) = (json(&expected, column)?, json(actual, column)?);
            if !same(&expected, &actual, Some(&column.ty)) {
                let (expected, actual) = (short(expected), short(actual));
                return Err(format!("expected {name} to be {expected}, but found {actual}"));
            }
        }
        Ok(())
    }
}

/// The columns of the parts, the time and the bounds of the window, each with its value.
fn read(
    record: &Written,
    source: &Source,
    parts: &[Part],
    session: &Session<'_>,
) -> Result<Vec<(Column, Value)>, String> {
    let (key, window) = split_window(record.key.as_ref(), source)?;
    let time = |name: &str, ms: i64| (Column::value(name, SqlType::BigInt), Value::from(ms));
    let mut row = vec![time("ROWTIME", record.timestamp)];
    if let Some(window) = window {
        row.extend([time("WINDOWSTART", window.start), time("WINDOWEND", window.end)]);
    }
    for (&part, bytes) in parts.iter().zip([&key, &record.value]) {
        let (columns, mut values) = (source.part(part), Vec::new());
        if let Some(bytes) = bytes {
            source
                .with_layout(part, |layout| layout.reader(&session.cluster.runtime.registry))
                .and_then(|reader| reader.read(bytes, &mut values))
                .map_err(|error| format!("cannot read the record's {part}: {error}"))?;
        }
        values.resize(columns.len(), Value::Null);
        row.extend(columns.into_iter().zip(values));
    }
    Ok(row)
}

fn json(value: &Value, column: &Column) -> Result<Json, String> {
    let mut text = Vec::new();
    rest::write_row(std::slice::from_ref(value), std::slice::from_ref(column), &mut text)
        .map_err(|error| error.to_string())?;
    let row = Json::parse(&String::from_utf8_lossy(&text)).map_err(|error| error.to_string())?;
    Ok(row.as_array().and_then(|row| row.first()).cloned().unwrap_or(Json::Null))
}

/// Compares a stream or table with the one that `create` would make.
fn check_source(mut create: Create, session: &Session<'_>) -> Result<(), String> {
    let name = create.name.clone();
    let actual = session.catalog.source(&name).map_err(|error| error.message)?;
    expect("the type", Some(create.kind), actual.kind)?;
    if !create.columns.is_empty() {
        check_columns(create.columns.clone(), actual)?;
    }
    if create.properties.is_empty() {
        return Ok(());
    }
    // A schema id supplies the columns of its part, and the planner then takes no others.
    let listed =
        [Part::Key, Part::Value].into_iter().filter(|it| actual.format(*it).schema_id.is_none());
    create.columns = listed.flat_map(|part| actual.part(part)).collect();
    let mut catalog = Catalog::default();
    let decision = plan(&Statement::Create(create), &catalog, &session.environment());
    for change in &decision.map_err(|error| error.message)?.changes {
        catalog.apply(&change.key, change.value.as_deref());
    }
    let expected = catalog.source(&name).map_err(|error| error.message)?;
    let text = |it: &dyn std::fmt::Debug| format!("{it:?}");
    expect("the topic", Some(&expected.topic), &actual.topic)?;
    for part in [Part::Key, Part::Value] {
        let (expected, actual) = (expected.format(part), actual.format(part));
        expect(&format!("the {part} format"), Some(expected.format), actual.format)?;
        expect(&format!("the {part} options"), Some(text(expected)), text(actual))?;
    }
    expect("the window", expected.window.map(|_| text(&expected.window)), text(&actual.window))?;
    expect("the timestamp", Some(text(&expected.timestamp)), text(&actual.timestamp))
}
