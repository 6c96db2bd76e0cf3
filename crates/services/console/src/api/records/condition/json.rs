//! Finds the fields of a condition in JSON, and reads them as values of SQL. Numbers keep their digits.

use super::object::Member;
use headwater_formats::json::scan::{Scanner, parts};
use headwater_formats::{FormatError, Logical, Schema, Type, Value};
use headwater_sql_expr::cast;
use headwater_sql_syntax::SqlType;
use std::borrow::Cow;

/// The type of decimals, and of numbers that a text holds or that 64 bits cannot.
pub(super) const EXACT: SqlType = SqlType::Decimal { precision: 76, scale: 30 };
/// An object with more fields, or a value at a greater depth, counts as text.
const FIELDS_MAX: usize = 256;
const DEPTH_MAX: usize = 8;

pub(super) enum Step {
    /// `->name`. The parser has put a name without quotes in upper case, and such a name fits any case.
    Field(String),
    /// `['name']`.
    Key(String),
    /// `[1]`, which is 0 here.
    Item(usize),
}

fn fits(name: &str, key: &str) -> bool {
    match key.is_ascii() {
        _ if name == key => true,
        true => name.bytes().eq(key.bytes().map(|it| it.to_ascii_uppercase())),
        false => name.chars().eq(key.chars().flat_map(char::to_uppercase)),
    }
}

/// The text of a valid JSON string.
fn unquote(json: &str) -> Result<Cow<'_, str>, FormatError> {
    match json.strip_prefix('"').and_then(|it| it.strip_suffix('"')) {
        Some(text) if !text.contains('\\') => Ok(text.into()),
        _ => Scanner::new(json).string(),
    }
}

/// The keys and the texts of an object's members, or the items of an array with empty keys. The JSON must be valid.
fn members(json: &str) -> impl Iterator<Item = Result<(Cow<'_, str>, &str), FormatError>> {
    let mut parts = parts(json);
    std::iter::from_fn(move || {
        let key = if json.starts_with('{') { unquote(parts.next()?) } else { Ok("".into()) };
        let text = parts.next()?;
        Some(key.map(|key| (key, text)))
    })
}

/// The text at a path. Null counts as missing.
pub(super) fn find<'a>(json: &'a str, path: &[Step]) -> Result<Option<&'a str>, FormatError> {
    let json = json.trim();
    find_among(json, members(json), path)
}

/// As [`find`], in an object whose members are known.
pub(super) fn find_in_object<'a>(
    json: &'a str,
    members: &[Member<'a>],
    path: &[Step],
) -> Result<Option<&'a str>, FormatError> {
    find_among(json.trim(), members.iter().map(|(key, text)| Ok((unquote(key)?, *text))), path)
}

fn find_among<'a>(
    json: &'a str,
    members: impl Iterator<Item = Result<(Cow<'a, str>, &'a str), FormatError>>,
    path: &[Step],
) -> Result<Option<&'a str>, FormatError> {
    let Some((step, rest)) = path.split_first() else {
        return Ok((json != "null").then_some(json));
    };
    for (index, member) in members.enumerate() {
        let (key, text) = member?;
        let is_it = match step {
            Step::Field(name) => fits(name, &key),
            Step::Key(name) => *name == key,
            Step::Item(wanted) => *wanted == index && json.starts_with('['),
        };
        if is_it {
            return find(text, rest);
        }
    }
    Ok(None)
}

/// The type at a path, if the JSON of a schema's records has a string for it.
pub(super) fn declared(schema: &Schema, path: &[Step], json: &str) -> Option<SqlType> {
    let Some((step, rest)) = path.split_first() else {
        return match (schema.logical(), schema.kind()) {
            (Some(Logical::Decimal { .. }), _) => Some(EXACT),
            (Some(Logical::Timestamp), _) => Some(SqlType::Timestamp),
            (Some(Logical::Date), _) => Some(SqlType::Date),
            (Some(Logical::Time), _) => Some(SqlType::Time),
            (_, Type::Bytes) => Some(SqlType::Bytes),
            // Protobuf has a string for each 64-bit number. Avro has one for a time in microseconds.
            (_, Type::Int64) => match json.trim_matches('"') {
                text if text.parse::<i64>().is_ok() => Some(SqlType::BigInt),
                text => text.parse::<u64>().ok().map(|_| EXACT),
            },
            _ => None,
        };
    };
    let field = match step {
        Step::Field(name) | Step::Key(name) => schema.fields().find(|it| fits(name, it.name())),
        Step::Item(_) => None,
    };
    declared(&*field.map(|it| it.schema()).or_else(|| schema.value_schema())?, rest, json)
}

/// The type that a JSON text suggests. Null has none.
pub(super) fn type_of(json: &str, depth: usize) -> Option<SqlType> {
    let inner = |text| type_of(text, depth + 1);
    Some(match json.as_bytes().first()? {
        b'n' => return None,
        b't' | b'f' => SqlType::Boolean,
        b'[' if depth < DEPTH_MAX => {
            let items = members(json).flatten().filter_map(|(_, text)| inner(text));
            SqlType::array(items.reduce(merge).unwrap_or(SqlType::String))
        }
        b'{' if depth < DEPTH_MAX => {
            let fields = members(json).flatten();
            with_fields(
                Vec::new(),
                fields.filter_map(|(key, text)| Some((key.to_uppercase(), inner(text)?))),
            )
        }
        b'"' | b'[' | b'{' => SqlType::String,
        _ if json.parse::<i64>().is_ok() => SqlType::BigInt,
        _ if json.contains(['.', 'e', 'E']) => SqlType::Double,
        _ => EXACT,
    })
}

/// A type that can read the values of both.
fn merge(one: SqlType, other: SqlType) -> SqlType {
    match (one, other) {
        (one, other) if one == other => one,
        (one, other) if one.is_number() && other.is_number() => EXACT,
        (SqlType::Array(one), SqlType::Array(other)) => SqlType::array(merge(*one, *other)),
        (SqlType::Struct(one), SqlType::Struct(other)) => with_fields(one, other.into_iter()),
        _ => SqlType::String,
    }
}

fn with_fields(
    mut fields: Vec<(String, SqlType)>,
    more: impl Iterator<Item = (String, SqlType)>,
) -> SqlType {
    for (name, ty) in more {
        match fields.iter_mut().find(|(known, _)| *known == name) {
            Some((_, known)) => *known = merge(known.clone(), ty),
            None => fields.push((name, ty)),
        }
        if fields.len() > FIELDS_MAX {
            return SqlType::String;
        }
    }
    SqlType::Struct(fields)
}

/// Reads a JSON text as a type. Any JSON can be a `STRING`.
pub(super) fn read(json: &str, ty: &SqlType) -> Result<Value, String> {
    let each = || members(json).map(|member| member.map_err(|error| error.to_string()));
    match ty {
        _ if json == "null" => Ok(Value::Null),
        SqlType::Array(item) => {
            each().map(|it| read(it?.1, item)).collect::<Result<_, _>>().map(Value::Array)
        }
        SqlType::Map(_, item) => {
            let entry =
                |(key, text): (Cow<'_, str>, _)| Ok((key.as_ref().into(), read(text, item)?));
            each().map(|it| it.and_then(entry)).collect::<Result<_, _>>().map(Value::Map)
        }
        SqlType::Struct(fields) => {
            let mut values = vec![Value::Null; fields.len()];
            for member in each() {
                let (key, text) = member?;
                if let Some(((_, ty), value)) =
                    fields.iter().zip(&mut values).find(|it| fits(&it.0.0, &key))
                {
                    *value = read(text, ty)?;
                }
            }
            Ok(Value::Struct(values))
        }
        _ if json.starts_with('"') => read_text(&unquote(json).map_err(|it| it.to_string())?, ty),
        _ => read_text(json, ty),
    }
}

pub(super) fn read_text(text: &str, ty: &SqlType) -> Result<Value, String> {
    let quick = match ty {
        SqlType::String => Some(text.into()),
        SqlType::BigInt => text.parse().ok().map(Value::Int64),
        SqlType::Double => text.parse().ok().map(Value::Float64),
        _ => None,
    };
    quick.map_or_else(|| cast(&text.into(), &SqlType::String, ty).map_err(|it| it.to_string()), Ok)
}
