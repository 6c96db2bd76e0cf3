//! `ExtractField` and `ValueToKey`, which make a key or a value from fields.

use crate::cache::Plans;
use crate::data::{self, Row, Side, at, entries, entry, take};
use crate::error::{Result, failure};
use crate::plugin::{Built, Transform, WITH_DEFAULTS, names};
use headwater_connector::formats::{Schema, SchemaBuilder, Type, Value};
use headwater_connector::{ByteString, Data, Finding, Kind, Record, Setting, Settings, Syntax};

const FIELD: Setting = Setting::text("field", "The field to extract.").required().of(Syntax::Name);
const SYNTAX: Setting =
    Setting::text("field.syntax.version", "With V2, dots part the steps to a nested field.")
        .one_of(&["V1", "V2"])
        .or("V1");
const FIELDS: Setting =
    Setting::new("fields", Kind::List, "The fields of the key.").required().of(Syntax::Name);
pub(crate) const FIELD_SETTINGS: &[Setting] = &[FIELD, SYNTAX, WITH_DEFAULTS];
pub(crate) const KEY_SETTINGS: &[Setting] = &[FIELDS, WITH_DEFAULTS, SYNTAX];

struct ExtractField {
    side: Side,
    path: Vec<String>,
    with_defaults: bool,
    plans: Plans<(Vec<(Row, usize)>, Schema)>,
}

pub(crate) fn field(settings: &Settings, side: Side) -> Built {
    let path = path(settings, FIELD, settings.text(FIELD))?;
    let with_defaults = settings.flag(WITH_DEFAULTS);
    Ok(Box::new(ExtractField { side, path, with_defaults, plans: Plans::default() }))
}

/// The steps to a field that `setting` names.
fn path(settings: &Settings, setting: Setting, name: &str) -> Result<Vec<String>, Finding> {
    match settings.text(SYNTAX) {
        "V2" => steps(name).ok_or_else(|| Finding::new(setting.name, "a ` is not closed")),
        _ => Ok(vec![name.to_owned()]),
    }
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
    /// Each field of the key, with its path in the value.
    fields: Vec<(ByteString, Vec<String>)>,
    with_defaults: bool,
    plans: Plans<KeyPlan>,
}

struct KeyPlan {
    row: Row,
    fields: Vec<KeyField>,
    schema: Schema,
}

struct KeyField {
    name: ByteString,
    /// Each step's position in its struct, and the value that replaces null there.
    steps: Vec<(usize, Value)>,
    is_optional: bool,
}

pub(crate) fn key(settings: &Settings) -> Built {
    let mut fields = Vec::new();
    for name in names(settings, FIELDS)? {
        let path = path(settings, FIELDS, &name)?;
        fields.push((name, path));
    }
    let with_defaults = settings.flag(WITH_DEFAULTS);
    Ok(Box::new(ValueToKey { fields, with_defaults, plans: Plans::default() }))
}

impl Transform for ValueToKey {
    fn apply(&mut self, record: &mut Record) -> Result<bool> {
        let Data { schema, value, .. } = &mut record.value;
        let Some(schema) = schema else {
            entries(value)?;
            let copy = |(name, path): &(ByteString, Vec<String>)| {
                Ok((name.clone().into(), nested_entry(value, path)?.clone()))
            };
            let key = self.fields.iter().map(copy).collect::<Result<_>>()?;
            record.key = Data::schemaless(Value::Map(key));
            return Ok(true);
        };
        let plan =
            self.plans.get(schema, || KeyPlan::new(schema, &self.fields, self.with_defaults))?;
        plan.row.open(value)?;
        let key = plan.fields.iter().map(|field| field.copy(value)).collect::<Result<_>>()?;
        record.key = Data::new(plan.schema.clone(), Value::Struct(key));
        Ok(true)
    }
}

fn nested_entry<'a>(mut value: &'a Value, path: &[String]) -> Result<&'a Value> {
    for name in path {
        value = match value {
            Value::Map(entries) => entry(entries, name),
            Value::Null => break,
            other => return Err(failure!("expected an object, found {}", other.type_name())),
        };
    }
    Ok(value)
}

impl KeyPlan {
    fn new(
        value: &Schema,
        paths: &[(ByteString, Vec<String>)],
        with_defaults: bool,
    ) -> Result<Self> {
        let (mut key, mut fields) = (SchemaBuilder::new(Type::Struct), Vec::new());
        for (name, path) in paths {
            let (mut schema, mut steps) = (value.clone(), Vec::new());
            for step in path {
                let field = data::field(&schema, step)?;
                let (index, inner) = (field.index(), field.schema().into_owned());
                // As in Java, `replace.null.with.default` counts only for the last step.
                let keeps_null =
                    !with_defaults && inner.is_optional() && steps.len() + 1 == path.len();
                let default = inner.default_value().filter(|_| !keeps_null);
                steps.push((index, default.cloned().unwrap_or_default()));
                schema = inner;
            }
            fields.push(KeyField { name: name.clone(), steps, is_optional: schema.is_optional() });
            key = key.field(&**name, schema);
        }
        Ok(Self { row: Row::new(value, false)?, fields, schema: key.build()? })
    }
}

impl KeyField {
    fn copy<'a>(&'a self, mut value: &'a Value) -> Result<Value> {
        for (index, default) in &self.steps {
            value = match value {
                Value::Struct(values) => {
                    Some(at(values, *index)).filter(|it| !it.is_null()).unwrap_or(default)
                }
                Value::Null if self.is_optional => break,
                other => {
                    return Err(failure!(
                        "{} needs a struct, found {}",
                        &*self.name,
                        other.type_name()
                    ));
                }
            };
        }
        Ok(value.clone())
    }
}
