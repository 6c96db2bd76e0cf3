//! `DropHeaders`, `InsertHeader` and `HeaderFrom`.

use super::FLAT_NAMES;
use crate::cache::Plans;
use crate::data::{Row, Side, at, entries, entry, field, keep, like, with_fields};
use crate::error::Result;
use crate::plugin::{Built, Transform, WITH_DEFAULTS, names};
use headwater_connector::formats::{Decimal, Schema, SchemaBuilder, Type, Value};
use headwater_connector::{
    ByteString, Data, Finding, Header, Kind, Record, Setting, Settings, Syntax,
};

const HEADERS: Setting =
    Setting::new("headers", Kind::List, "The names of the headers.").required().of(Syntax::Name);
const HEADER: Setting =
    Setting::text("header", "The name of the header.").required().of(Syntax::Name);
const LITERAL: Setting =
    Setting::text("value.literal", "The value of the header.").required().of(Syntax::Literal);
const FIELDS: Setting =
    Setting::new("fields", Kind::List, "The field for each header.").required().of(Syntax::Name);
const OPERATION: Setting = Setting::text("operation", "Whether the fields leave the record.")
    .one_of(&["move", "copy"])
    .required();
pub(crate) const DROP: &[Setting] = &[HEADERS];
pub(crate) const INSERT: &[Setting] = &[HEADER, LITERAL];
pub(crate) const FROM: &[Setting] = &[FIELDS, HEADERS, OPERATION, WITH_DEFAULTS, FLAT_NAMES];

struct DropHeaders(Vec<ByteString>);

pub(crate) fn drop(settings: &Settings) -> Built {
    Ok(Box::new(DropHeaders(names(settings, HEADERS)?)))
}

impl Transform for DropHeaders {
    fn apply(&mut self, record: &mut Record) -> Result<bool> {
        record.headers.retain(|header| !self.0.contains(&header.name));
        Ok(true)
    }
}

struct InsertHeader(Header);

pub(crate) fn insert(settings: &Settings) -> Built {
    let data = literal(settings.text(LITERAL)).map_err(|it| Finding::new(LITERAL.name, it.0))?;
    Ok(Box::new(InsertHeader(Header::new(settings.text(HEADER), data))))
}

/// Null, a boolean, or a number of the narrowest type. All else is a string.
fn literal(text: &str) -> Result<Data> {
    let number = text.parse::<Decimal>().ok();
    let whole = number.as_ref().and_then(|it| i64::try_from(it.rescale(0).ok()?.unscaled()?).ok());
    let float = text.parse::<f32>().ok().filter(|it| it.is_finite() && text.contains('.'));
    let (kind, value) = match (text, whole, number.and(float)) {
        ("null", ..) => return Ok(Data::NULL),
        ("true" | "false", ..) => (Type::Boolean, Value::Boolean(text == "true")),
        (_, Some(whole), _) => match (whole.try_into(), whole.try_into(), whole.try_into()) {
            (Ok(number), ..) => (Type::Int8, Value::Int8(number)),
            (_, Ok(number), _) => (Type::Int16, Value::Int16(number)),
            (.., Ok(number)) => (Type::Int32, Value::Int32(number)),
            _ => (Type::Int64, Value::Int64(whole)),
        },
        (.., Some(number)) => (Type::Float32, Value::Float32(number)),
        _ => (Type::String, text.into()),
    };
    Ok(Data::new(SchemaBuilder::new(kind).build()?, value))
}

impl Transform for InsertHeader {
    fn apply(&mut self, record: &mut Record) -> Result<bool> {
        record.headers.push(self.0.clone());
        Ok(true)
    }
}

struct HeaderFrom {
    side: Side,
    fields: Vec<ByteString>,
    headers: Vec<ByteString>,
    moves: bool,
    with_defaults: bool,
    plans: Plans<Plan>,
}

struct Plan {
    row: Row,
    /// The position and the schema of each header's field.
    sources: Vec<(usize, Schema)>,
    kept: Vec<bool>,
    rest: Schema,
}

pub(crate) fn from(settings: &Settings, side: Side) -> Built {
    let (fields, headers) = (names(settings, FIELDS)?, names(settings, HEADERS)?);
    if fields.len() != headers.len() {
        return Err(Finding::new(HEADERS.name, "it needs as many names as `fields`"));
    }
    let (moves, with_defaults) = (settings.text(OPERATION) == "move", settings.flag(WITH_DEFAULTS));
    Ok(Box::new(HeaderFrom {
        side,
        fields,
        headers,
        moves,
        with_defaults,
        plans: Plans::default(),
    }))
}

impl Transform for HeaderFrom {
    fn apply(&mut self, record: &mut Record) -> Result<bool> {
        let Record { key, value, headers, .. } = record;
        let Data { schema, value, .. } = if self.side == Side::Key { key } else { value };
        let is_source = |name: &str| self.fields.iter().any(|field| **field == *name);
        let Some(schema) = schema else {
            let entries = entries(value)?;
            for (name, field) in self.headers.iter().zip(&self.fields) {
                let data = Data::schemaless(entry(entries, field).clone());
                headers.push(Header::new(name.clone(), data));
            }
            entries.retain(|(key, _)| !(self.moves && key.as_str().is_some_and(is_source)));
            return Ok(true);
        };
        let plan = self.plans.get(schema, || {
            let source =
                |name| field(schema, name).map(|it| (it.index(), it.schema().into_owned()));
            let rest = schema.fields().filter(|field| !is_source(field.name()));
            Ok(Plan {
                row: Row::new(schema, self.with_defaults && self.moves)?,
                sources: self.fields.iter().map(|name| source(name)).collect::<Result<_>>()?,
                kept: schema.fields().map(|field| !is_source(field.name())).collect(),
                rest: with_fields(like(schema, Type::Struct), rest).build()?,
            })
        })?;
        let values = plan.row.open(value)?;
        for (name, (index, schema)) in self.headers.iter().zip(&plan.sources) {
            let value = match (at(values, *index), schema.default_value()) {
                (Value::Null, Some(default)) if self.with_defaults => default,
                (value, _) => value,
            };
            headers.push(Header::new(name.clone(), Data::new(schema.clone(), value.clone())));
        }
        if self.moves {
            keep(values, &plan.kept);
            *schema = plan.rest.clone();
        }
        Ok(true)
    }
}
