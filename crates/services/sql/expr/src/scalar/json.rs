//! Functions of JSON texts.
//!
//! They check a text once and then work on slices of it. So numbers keep their digits, members
//! keep their order, and no depth of nesting takes stack.

use super::compiled::Compiled;
use super::encoding::BASE64;
use super::map::map_of;
use super::{Result, append, array_of, count};
use crate::{Args, Category, Functions, Scalar, check_bytes, to_text};
use base64::Engine;
use headwater_formats::java::double_text;
use headwater_formats::json::scan;
use headwater_formats::{Decimal, Value};
use headwater_sql_syntax::SqlType;
use serde_json::value::RawValue;
use std::borrow::Cow;

/// The most steps of a path. Each step may read the whole text.
const PATH_STEPS_MAX: usize = 128;

pub(super) fn register(f: &mut Functions) {
    let json = Category::Json;
    f.define(
        "EXTRACTJSONFIELD",
        json,
        "Returns the value at a path such as `$.a.b[0]` or `$[\"a.b\"]`, a string without its quotes.",
    )
    .prepared("(json STRING, path STRING) -> STRING", |call| {
        let path = Compiled::new(call, 1, steps)?;
        Ok(Scalar::new(move |a| path.with(a, |steps| extract(a.str(0)?, steps))))
    });
    f.define("IS_JSON_STRING", json, "Tells whether a text is valid JSON.")
        .scalar("(text STRING?) -> BOOLEAN", |a| Ok(matches!(Json::of(a, 0), Ok(Some(_))).into()));
    f.define("JSON_ARRAY_CONTAINS", json, "Tells whether a JSON array holds a value.").scalar(
        "(json STRING?, value ANY?) -> BOOLEAN",
        |a| {
            let items = Json::of(a, 0).ok().flatten().and_then(Json::items);
            Ok(items.is_some_and(|mut items| items.any(|item| item.is(a.get(1)))).into())
        },
    );
    f.define("JSON_ARRAY_LENGTH", json, "Counts the items of a JSON array.")
        .scalar("(json STRING) -> INT", |a| {
            Ok(Json::of(a, 0)?.and_then(Json::items).map(|items| count(items.count())).into())
        });
    f.define("JSON_ITEMS", json, "Returns the items of a JSON array, each as JSON.").scalar(
        "(json STRING) -> ARRAY<STRING>",
        |a| match Json::of(a, 0)?.and_then(Json::items) {
            Some(items) => array_of(items.map(|item| Ok(item.compact().into()))),
            None => Ok(Value::Null),
        },
    );
    f.define("JSON_KEYS", json, "Returns the keys of a JSON object.").scalar(
        "(json STRING) -> ARRAY<STRING>",
        |a| match records(a, |_| Value::Null)? {
            Value::Map(entries) => Ok(Value::Array(entries.into_iter().map(|it| it.0).collect())),
            _ => Ok(Value::Null),
        },
    );
    f.define("JSON_RECORDS", json, "Returns the members of a JSON object, strings without quotes.")
        .scalar("(json STRING) -> MAP<STRING, STRING>", |a| records(a, |it| it.value()));
    f.define("JSON_CONCAT", json, "Merges JSON objects, or else joins JSON values to one array.")
        .scalar("(first STRING, others STRING...) -> STRING", concat);
    f.define("TO_JSON_STRING", json, "Writes a value as JSON, and NULL as `null`.").prepared(
        "(value ANY?) -> STRING",
        |call| {
            let ty = call.ty(0).cloned().unwrap_or(SqlType::String);
            Ok(Scalar::new(move |a| {
                let mut out = String::new();
                write(a.get(0), &ty, &mut out)?;
                Ok(out.into())
            }))
        },
    );
}

/// One valid JSON value, without space around it.
#[derive(Clone, Copy)]
struct Json<'a>(&'a str);

impl<'a> Json<'a> {
    /// An argument. A blank one gives `None`.
    fn of(a: Args<'a>, index: usize) -> Result<Option<Self>> {
        let text = a.str(index)?;
        let parse = || serde_json::from_str::<&RawValue>(text).map_err(invalid);
        Ok((!text.trim_ascii().is_empty()).then(parse).transpose()?.map(|raw| Self(raw.get())))
    }

    fn items(self) -> Option<impl Iterator<Item = Self>> {
        self.0.starts_with('[').then(|| self.parts())
    }

    fn members(self) -> Option<impl Iterator<Item = (Self, Self)>> {
        let mut parts = self.0.starts_with('{').then(|| self.parts())?;
        Some(std::iter::from_fn(move || Some((parts.next()?, parts.next()?))))
    }

    /// The items of an array, or the keys and values of an object in turns.
    fn parts(self) -> impl Iterator<Item = Self> {
        scan::parts(self.0).map(Self)
    }

    fn compact(self) -> String {
        scan::without_space(self.0).collect()
    }

    /// The content of a string, or the JSON of any other value.
    fn text(self) -> Cow<'a, str> {
        match self.0.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
            None => self.compact().into(),
            Some(plain) if !plain.contains('\\') => plain.into(),
            // Half of a surrogate pair is no character, so such a string keeps its escapes.
            Some(escaped) => {
                serde_json::from_str::<String>(self.0).map_or(escaped.into(), Cow::Owned)
            }
        }
    }

    fn value(self) -> Value {
        self.text().into_owned().into()
    }

    fn is(self, value: &Value) -> bool {
        match value {
            Value::Null => self.0 == "null",
            Value::Boolean(flag) => self.0.parse() == Ok(*flag),
            Value::String(text) => self.0.starts_with('"') && *self.text() == **text,
            Value::Float64(number) => self.0.parse() == Ok(*number),
            Value::Decimal(_) => {
                self.0.parse::<Decimal>().is_ok_and(|it| crate::equal(&it.into(), value))
            }
            _ => value.as_i64().is_some_and(|number| self.0.parse() == Ok(number)),
        }
    }
}

fn invalid(error: serde_json::Error) -> String {
    format!("the text is not JSON at line {}, column {}", error.line(), error.column())
}

fn steps(path: &str) -> std::result::Result<Vec<String>, String> {
    const EXPECTED: &str = "the path is not valid; expected one such as $.name[0] or $[\"a.b\"]";
    let (mut rest, mut steps) = (path.strip_prefix('$').ok_or(EXPECTED)?, Vec::new());
    while !rest.is_empty() {
        let bracket = rest.strip_prefix('.').unwrap_or(rest).strip_prefix('[');
        let quoted = |quote, end| bracket?.strip_prefix(quote)?.split_once(end);
        let plain = || {
            let name = rest.strip_prefix('.')?;
            Some(name.split_at(name.find(['.', '[']).unwrap_or(name.len())))
        };
        let step = quoted('"', "\"]").or_else(|| quoted('\'', "']"));
        let step = step.or_else(|| bracket?.split_once(']')).or_else(plain);
        let (step, after) = step.filter(|(step, _)| !step.is_empty()).ok_or(EXPECTED)?;
        if steps.len() == PATH_STEPS_MAX {
            return Err(format!("a path may have {PATH_STEPS_MAX} steps at most"));
        }
        steps.push(step.to_owned());
        rest = after;
    }
    Ok(steps)
}

/// Unlike the other functions, it ignores text after the first value.
fn extract(text: &str, steps: &[String]) -> Result {
    let first = serde_json::Deserializer::from_str(text).into_iter::<&RawValue>().next();
    let root = first.transpose().map_err(invalid)?.map(|raw| Json(raw.get()));
    let found = root.and_then(|root| {
        steps.iter().try_fold(root, |json, step| match json.items() {
            Some(mut items) => items.nth(step.parse().ok()?),
            None => Some(json.members()?.filter(|(key, _)| key.text() == **step).last()?.1),
        })
    });
    Ok(found.map(Json::value).into())
}

fn records(a: Args<'_>, value: fn(Json<'_>) -> Value) -> Result {
    match Json::of(a, 0)?.and_then(Json::members) {
        Some(members) => map_of(&mut members.map(|(key, it)| (key.value(), value(it)))),
        None => Ok(Value::Null),
    }
}

fn concat(a: Args<'_>) -> Result {
    check_bytes(a.iter().filter_map(Value::as_str).map(str::len).sum())?;
    let all = (0..a.len()).map(|index| Json::of(a, index)).collect::<Result<Option<Vec<_>>>>()?;
    let Some(all) = all else { return Ok(Value::Null) };
    let mut out = String::new();
    if all.iter().all(|json| json.members().is_some()) {
        let members = all.into_iter().filter_map(Json::members).flatten();
        let merged = map_of(&mut members.map(|(key, it)| (key.value(), it.compact().into())))?;
        let entries = if let Value::Map(entries) = &merged { entries.as_slice() } else { &[] };
        list(&mut out, "{", "}", entries.iter(), |(key, value), out| {
            member(key.as_str().unwrap_or_default(), out)?;
            append(out, value.as_str().unwrap_or_default())
        })?;
    } else {
        let items = all.into_iter().flat_map(|json| {
            let alone = json.items().is_none().then_some(json);
            json.items().into_iter().flatten().chain(alone)
        });
        list(&mut out, "[", "]", items, |item, out| append(out, &item.compact()))?;
    }
    Ok(out.into())
}

fn write(value: &Value, ty: &SqlType, out: &mut String) -> Result<()> {
    match (value, ty) {
        (Value::Array(items), SqlType::Array(ty)) => {
            list(out, "[", "]", items.iter(), |item, out| write(item, ty, out))
        }
        (Value::Map(entries), SqlType::Map(key_ty, ty)) => {
            list(out, "{", "}", entries.iter(), |(key, value), out| {
                member(&to_text(key, key_ty), out)?;
                write(value, ty, out)
            })
        }
        (Value::Struct(values), SqlType::Struct(fields)) => {
            list(out, "{", "}", fields.iter().zip(values), |((name, ty), value), out| {
                member(name, out)?;
                write(value, ty, out)
            })
        }
        (Value::String(text), _) => quote(text, out),
        (Value::Bytes(bytes), _) => quote(&BASE64.encode(bytes), out),
        (Value::Time(millis), _) => {
            let seconds = millis / 1000;
            quote(
                &format!("{:02}:{:02}:{:02}", seconds / 3600, seconds / 60 % 60, seconds % 60),
                out,
            )
        }
        (Value::Date(_) | Value::Timestamp(_), _) => quote(&to_text(value, ty), out),
        (Value::Float64(number), _) if !number.is_finite() => quote(&double_text(*number), out),
        _ => append(out, &to_text(value, ty)),
    }
}

fn list<T>(
    out: &mut String,
    open: &str,
    close: &str,
    items: impl Iterator<Item = T>,
    write: impl Fn(T, &mut String) -> Result<()>,
) -> Result<()> {
    append(out, open)?;
    for (index, item) in items.enumerate() {
        append(out, if index == 0 { "" } else { "," })?;
        write(item, out)?;
    }
    append(out, close)
}

fn member(name: &str, out: &mut String) -> Result<()> {
    quote(name, out)?;
    append(out, ":")
}

fn quote(text: &str, out: &mut String) -> Result<()> {
    append(out, &serde_json::to_string(text).map_err(|error| error.to_string())?)
}
