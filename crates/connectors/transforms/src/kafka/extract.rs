//! `ExtractField` and `ValueToKey`, which make a key or a value from fields.

use super::FLAT_NAMES;
use crate::cache::Plans;
use crate::data::{self, Row, Side, at, entries, entry, take, with_fields};
use crate::error::Result;
use crate::plugin::{Built, Transform, WITH_DEFAULTS, names};
use headwater_connector::formats::{Schema, SchemaBuilder, Type, Value};
use headwater_connector::{ByteString, Data, Finding, Kind, Record, Setting, Settings};

const FIELD: Setting = Setting::text("field", "The field to extract.").required();
const SYNTAX: Setting =
    Setting::text("field.syntax.version", "With V2, dots part the steps to a nested field.")
        .one_of(&["V1", "V2"])
        .or("V1");
const FIELDS: Setting = Setting::new("fields", Kind::List, "The fields of the key.").required();
pub(crate) const FIELD_SETTINGS: &[Setting] = &[FIELD, SYNTAX, WITH_DEFAULTS];
pub(crate) const KEY_SETTINGS: &[Setting] = &[FIELDS, WITH_DEFAULTS, FLAT_NAMES];

struct ExtractField {
    side: Side,
    path: Vec<String>,
    with_defaults: bool,
    plans: Plans<(Vec<(Row, usize)>, Schema)>,
}

pub(crate) fn field(settings: &Settings, side: Side) -> Built {
    let path = match (settings.text(SYNTAX), settings.text(FIELD)) {
        ("V2", path) => steps(path).ok_or_else(|| Finding::new(FIELD.name, "a ` is not closed"))?,
        (_, name) => vec![name.to_owned()],
    };
    let with_defaults = settings.flag(WITH_DEFAULTS);
    Ok(Box::new(ExtractField { side, path, with_defaults, plans: Plans::default() }))
}

/// Splits a path at its dots. A step between backticks may hold dots.
fn steps(mut path: &str) -> Option<Vec<String>> {
    let mut steps = Vec::new();
    while !path.is_empty() {
        let (step, rest) = match path.strip_prefix('`') {
            None => {
                path.split_once('.').map_or((path.to_owned(), ""), |it| (it.0.to_owned(), it.1))
            }
            Some(quoted) => {
                let mut splits = quoted.match_indices('`').filter_map(|(index, _)| {
                    Some((quoted.get(..index)?, quoted.get(index + 1..)?))
                });
                let (step, rest) = splits.find(|(step, rest)| {
                    !step.ends_with('\\') && (rest.is_empty() || rest.starts_with('.'))
                })?;
                (step.replace("\\`.", "`."), rest.strip_prefix('.').unwrap_or(rest))
            }
        };
        steps.push(step);
        path = rest;
    }
    Some(steps)
}

impl Transform for ExtractField {
    fn apply(&mut self, record: &mut Record) -> Result<bool> {
        let Data { schema, value, .. } = self.side.of(record);
        let Some(schema) = schema else {
            for name in &self.path {
                if !value.is_null() {
                    let entries = entries(value)?;
                    let found = entries.iter_mut().rfind(|(key, _)| key.as_str() == Some(name));
                    *value = found.map(|(_, value)| std::mem::take(value)).unwrap_or_default();
                }
            }
            return Ok(true);
        };
        let (steps, inner) = self.plans.get(schema, || {
            let (mut steps, mut schema) = (Vec::new(), schema.clone());
            for name in &self.path {
                let field = data::field(&schema, name)?;
                steps.push((Row::new(&schema, self.with_defaults)?, field.index()));
                schema = field.schema().into_owned();
            }
            Ok((steps, schema))
        })?;
        for (row, index) in steps {
            if !value.is_null() {
                *value = take(row.open(value)?, *index);
            }
        }
        *schema = inner.clone();
        Ok(true)
    }
}

struct ValueToKey {
    fields: Vec<ByteString>,
    with_defaults: bool,
    plans: Plans<KeyPlan>,
}

struct KeyPlan {
    row: Row,
    positions: Vec<usize>,
    key: Row,
    schema: Schema,
}

pub(crate) fn key(settings: &Settings) -> Built {
    let (fields, with_defaults) = (names(settings, FIELDS)?, settings.flag(WITH_DEFAULTS));
    Ok(Box::new(ValueToKey { fields, with_defaults, plans: Plans::default() }))
}

impl Transform for ValueToKey {
    fn apply(&mut self, record: &mut Record) -> Result<bool> {
        let Data { schema, value, .. } = &mut record.value;
        let Some(schema) = schema else {
            let entries = entries(value)?;
            let copy = |name: &ByteString| (name.clone().into(), entry(entries, name).clone());
            record.key = Data::schemaless(Value::Map(self.fields.iter().map(copy).collect()));
            return Ok(true);
        };
        let plan = self.plans.get(schema, || {
            let fields = self.fields.iter().map(|name| data::field(schema, name));
            let fields = fields.collect::<Result<Vec<_>>>()?;
            let positions = fields.iter().map(|field| field.index()).collect();
            let key = with_fields(SchemaBuilder::new(Type::Struct), fields).build()?;
            let row = Row::new(schema, false)?;
            Ok(KeyPlan { row, positions, key: Row::new(&key, self.with_defaults)?, schema: key })
        })?;
        let values = plan.row.open(value)?;
        let mut key =
            Value::Struct(plan.positions.iter().map(|it| at(values, *it).clone()).collect());
        plan.key.open(&mut key)?;
        record.key = Data::new(plan.schema.clone(), key);
        Ok(true)
    }
}
