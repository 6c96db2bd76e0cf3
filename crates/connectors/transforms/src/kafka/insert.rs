//! `InsertField`, which adds fields, and `HoistField`, which wraps a value in one.

use crate::cache::Plans;
use crate::data::{Row, Side, entries, like, put, with_fields};
use crate::error::{Result, failure};
use crate::plugin::{Built, Transform, WITH_DEFAULTS, maybe_empty};
use headwater_connector::formats::{Schema, SchemaBuilder, Type, Value};
use headwater_connector::{ByteString, Data, Finding, Record, Setting, Settings, Syntax};

const TOPIC: Setting =
    Setting::text("topic.field", "The topic's field. End it with ! to require it.")
        .of(Syntax::Name);
const PARTITION: Setting =
    Setting::text("partition.field", "The partition's field.").of(Syntax::Name);
const OFFSET: Setting =
    Setting::text("offset.field", "The offset's field, in a sink.").of(Syntax::Name);
const TIMESTAMP: Setting =
    Setting::text("timestamp.field", "The timestamp's field.").of(Syntax::Name);
const STATIC: Setting =
    Setting::text("static.field", "The field of `static.value`.").of(Syntax::Name);
const VALUE: Setting = Setting::text("static.value", "A text for each record.").of(Syntax::Literal);
const FIELD: Setting =
    Setting::text("field", "The field that gets the value.").required().of(Syntax::Name);
pub(crate) const SETTINGS: &[Setting] =
    &[TOPIC, PARTITION, OFFSET, TIMESTAMP, STATIC, VALUE, WITH_DEFAULTS];
pub(crate) const HOIST: &[Setting] = &[FIELD];

enum Content {
    Topic,
    Partition,
    Offset,
    Timestamp,
    Static(ByteString),
}

struct InsertField {
    side: Side,
    fields: Vec<(ByteString, Content, Schema)>,
    with_defaults: bool,
    plans: Plans<(Row, Schema)>,
}

pub(crate) fn build(settings: &Settings, side: Side) -> Built {
    let text = maybe_empty(settings, VALUE);
    if settings.get(STATIC).is_some() && text.is_none() {
        return Err(Finding::new(VALUE.name, "`static.field` requires it"));
    }
    let all = [
        (TOPIC, Content::Topic, SchemaBuilder::new(Type::String)),
        (PARTITION, Content::Partition, SchemaBuilder::new(Type::Int32)),
        (OFFSET, Content::Offset, SchemaBuilder::new(Type::Int64)),
        (TIMESTAMP, Content::Timestamp, SchemaBuilder::timestamp()),
        (
            STATIC,
            Content::Static(text.unwrap_or_default().into()),
            SchemaBuilder::new(Type::String),
        ),
    ];
    let mut fields = Vec::new();
    for (setting, content, schema) in all {
        let Some(name) = settings.get(setting) else { continue };
        let schema = schema.set_optional(!name.ends_with('!')).build();
        let schema = schema.map_err(|error| Finding::new(setting.name, error))?;
        fields.push((name.strip_suffix(['!', '?']).unwrap_or(name).into(), content, schema));
    }
    if fields.is_empty() {
        return Err(Finding::new(STATIC.name, "the transform has no field to insert"));
    }
    let with_defaults = settings.flag(WITH_DEFAULTS);
    Ok(Box::new(InsertField { side, fields, with_defaults, plans: Plans::default() }))
}

impl Transform for InsertField {
    fn apply(&mut self, record: &mut Record) -> Result<bool> {
        let Record { topic, partition, key, value, timestamp, origin, .. } = record;
        let Data { schema, value, .. } = if self.side == Side::Key { key } else { value };
        let has_schema = schema.is_some();
        let value_of = |content: &Content| -> Result<Value> {
            Ok(match content {
                Content::Topic => topic.clone().into(),
                Content::Partition => (*partition).into(),
                Content::Offset => {
                    let origin = origin.as_ref();
                    origin
                        .ok_or_else(|| failure!("only a sink's record has an offset"))?
                        .offset
                        .into()
                }
                Content::Timestamp if has_schema => timestamp.map(Value::Timestamp).into(),
                Content::Timestamp => (*timestamp).into(),
                Content::Static(text) => text.clone().into(),
            })
        };
        match schema {
            _ if value.is_null() => {}
            None => {
                let entries = entries(value)?;
                for (name, content, _) in &self.fields {
                    match value_of(content)? {
                        Value::Null => {}
                        value => put(entries, name, value),
                    }
                }
            }
            Some(schema) => {
                let (row, wider) = self.plans.get(schema, || {
                    let mut wider = with_fields(like(schema, Type::Struct), schema.fields());
                    for (name, _, schema) in &self.fields {
                        wider = wider.field(&**name, schema.clone());
                    }
                    Ok((Row::new(schema, self.with_defaults)?, wider.build()?))
                })?;
                let values = row.open(value)?;
                values.reserve_exact(self.fields.len());
                for (_, content, _) in &self.fields {
                    values.push(value_of(content)?);
                }
                *schema = wider.clone();
            }
        }
        Ok(true)
    }
}

struct HoistField {
    side: Side,
    name: ByteString,
    plans: Plans<Schema>,
}

pub(crate) fn hoist(settings: &Settings, side: Side) -> Built {
    Ok(Box::new(HoistField { side, name: settings.text(FIELD).into(), plans: Plans::default() }))
}

impl Transform for HoistField {
    fn apply(&mut self, record: &mut Record) -> Result<bool> {
        let Data { schema, value, .. } = self.side.of(record);
        let inner = std::mem::take(value);
        *value = match schema {
            None => Value::Map(vec![(self.name.clone().into(), inner)]),
            Some(schema) => {
                let outer = || SchemaBuilder::new(Type::Struct).field(&*self.name, schema.clone());
                *schema = self.plans.get(schema, || Ok(outer().build()?))?.clone();
                Value::Struct(vec![inner])
            }
        };
        Ok(true)
    }
}
