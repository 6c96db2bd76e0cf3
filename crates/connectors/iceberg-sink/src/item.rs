//! One view of a record's values, with or without schemas, and of the envelope around them.

use crate::schema::Kind;
use bytes::Bytes;
use headwater_connector::{ByteString, Data, Header, Record};
use headwater_formats::json::{JsonCodec, JsonOptions};
use headwater_formats::time::unit_nanos;
use headwater_formats::{FormatError, Schema, SchemaBuilder, Type, Value};
use std::borrow::Cow;
use std::sync::LazyLock;

pub(crate) const KAFKA_COLUMN: &str = "_kafka";
/// The fields of `_kafka` that only a topic's table has.
pub(crate) const GENERATION: &str = "generation";
/// A recreated topic starts at a multiple of it. The generations between are those of single partitions.
pub(crate) const GENERATIONS_PER_TOPIC: i64 = 1000;
pub(crate) const KIND: &str = "kind";
/// The JSON of a key that has a schema, after a struct's short name. Unlike the key's bytes, it outlives a schema id.
pub(crate) const CANONICAL_KEY: &str = "canonical_key";

/// The settings that turn records into rows.
#[derive(Clone, Copy, Default)]
pub(crate) struct Rules {
    pub evolves: bool,
    pub forces_optional: bool,
    /// Databricks has no type `time`, so such a column is a `long` of microseconds.
    pub avoids_time: bool,
    pub ignores_case: bool,
    pub uses_defaults: bool,
    pub has_envelope: bool,
    /// The module `exact` makes the rows.
    pub is_exact: bool,
    /// The table lacks [`PROPERTY`](crate::exact::PROPERTY). Its layout sets this.
    pub converts: bool,
}

impl Rules {
    /// The type that a new column gets in place of `kind`.
    pub fn allowed(self, kind: Kind) -> Kind {
        if kind == Kind::Time && self.avoids_time { Kind::Long } else { kind }
    }

    #[inline]
    pub fn is_same(self, left: &str, right: &str) -> bool {
        left == right || self.ignores_case && is_same_in_any_case(left, right)
    }
}

pub(crate) fn is_same_in_any_case(left: &str, right: &str) -> bool {
    left.chars().flat_map(char::to_lowercase).eq(right.chars().flat_map(char::to_lowercase))
}

#[derive(Clone, Copy)]
pub(crate) enum Item<'a> {
    Value(Option<&'a Schema>, &'a Value),
    /// A whole row of the layout `envelope`.
    Envelope(&'a Record, Option<TopicRow>),
    /// The column `_kafka`.
    Kafka(&'a Record, Option<TopicRow>),
}

/// The further parts of a row in a topic's table. A user's connector writes none of them.
#[derive(Clone, Copy)]
pub(crate) struct TopicRow {
    pub generation: i64,
    /// The decoded key gets columns.
    pub has_key: bool,
}

/// The schemas of `partition`, `timestamp` and `headers`.
static KAFKA: LazyLock<Result<[Schema; 3], FormatError>> = LazyLock::new(|| {
    let of = |kind| SchemaBuilder::new(kind).optional();
    let header = of(Type::Struct).field("key", of(Type::String).build()?);
    let header = header.field("value", of(Type::Bytes).build()?).build()?;
    let time = SchemaBuilder::timestamp().optional().build()?;
    Ok([of(Type::Int32).build()?, time, SchemaBuilder::array(header).optional().build()?])
});

impl<'a> Item<'a> {
    pub fn row(record: &'a Record, rules: Rules) -> Self {
        if rules.has_envelope { Self::Envelope(record, None) } else { Self::of(&record.value) }
    }

    /// The same row without its decoded key, if it has one. A key that fits no column must not cost the row.
    pub fn without_key(self) -> Option<Self> {
        let Self::Envelope(record, Some(topic)) = self else { return None };
        topic.has_key.then_some(Self::Envelope(record, Some(TopicRow { has_key: false, ..topic })))
    }

    pub fn of(data: &'a Data) -> Self {
        Self::Value(data.schema.as_ref(), &data.value)
    }

    pub fn schema(self) -> Option<&'a Schema> {
        match self {
            Self::Value(schema, _) => schema,
            Self::Envelope(record, _) => record.value.schema.as_ref(),
            Self::Kafka(..) => None,
        }
    }

    /// Drops a schema that does not describe the value. A converter with `keep.all.values` gives such values.
    pub fn checked(self) -> Self {
        let Self::Value(Some(schema), value) = self else { return self };
        let is_described = match (value, schema.kind()) {
            (Value::Decimal(_), kind) => kind == Type::Bytes || unit_nanos(schema).is_some(),
            (Value::Boolean(_), kind) => kind == Type::Boolean,
            (Value::Int64(_), kind) => kind == Type::Int64,
            (Value::Float64(_), kind) => kind == Type::Float64,
            (Value::String(_), kind) => kind == Type::String,
            (Value::Array(_), kind) => kind == Type::Array,
            (Value::Map(_), kind) => kind == Type::Map,
            _ => true,
        };
        Self::Value(is_described.then_some(schema), value)
    }

    pub fn is_null(self) -> bool {
        matches!(self, Self::Value(_, Value::Null))
    }

    /// The schema of a null, an empty list or an empty map. Only the schema tells their fields.
    pub fn schema_if_empty(self) -> Option<&'a Schema> {
        match self {
            Self::Value(schema, Value::Null) => schema,
            Self::Value(schema, Value::Array(items)) if items.is_empty() => schema,
            Self::Value(schema, Value::Map(entries)) if entries.is_empty() => schema,
            _ => None,
        }
    }

    pub fn has_fields(self) -> bool {
        !matches!(self, Self::Value(_, it) if !matches!(it, Value::Struct(_) | Value::Map(_)))
    }

    /// Whether this is a struct, or a map whose keys are all text.
    pub fn has_named_fields(self) -> bool {
        match self {
            Self::Value(_, Value::Map(entries)) => entries.iter().all(|it| it.0.as_str().is_some()),
            _ => self.has_fields(),
        }
    }

    /// Visits the fields of a struct, or the entries of a map.
    pub fn each_field(
        self,
        rules: Rules,
        visit: &mut impl FnMut(&str, Item<'_>) -> Result<(), FormatError>,
    ) -> Result<(), FormatError> {
        match self {
            Self::Value(Some(schema), Value::Struct(values)) => {
                schema.fields().zip(values).try_for_each(|(field, value)| {
                    let schema = field.schema();
                    let fills = || rules.uses_defaults || !schema.is_optional();
                    let default = || schema.default_value().filter(|_| fills());
                    let value = if value.is_null() { default().unwrap_or(value) } else { value };
                    visit(field.name(), Item::Value(Some(&schema), value))
                })?;
                let undeclared = values.get(schema.fields().len());
                undeclared.map_or(Ok(()), |it| Item::Value(None, it).each_field(rules, visit))
            }
            Self::Value(schema, Value::Map(entries)) => {
                let schema = schema.and_then(Schema::value_schema);
                entries.iter().try_for_each(|(key, value)| {
                    let name =
                        key.as_str().ok_or_else(|| FormatError::value("a key is no text"))?;
                    visit(name, Item::Value(schema.as_deref(), value))
                })
            }
            Self::Value(_, value) => Err(FormatError::value(format_args!(
                "a struct or a map is needed, but the value is of the type {}",
                value.type_name()
            ))),
            Self::Envelope(record, topic) => {
                match Item::of(&record.value) {
                    value if value.has_fields() => value.each_field(rules, visit)?,
                    value if value.is_null() => {}
                    value => visit("value", value)?,
                }
                visit(KAFKA_COLUMN, Item::Kafka(record, topic))
            }
            Self::Kafka(record, topic) => {
                let [int, time, list] = KAFKA.as_ref().map_err(Clone::clone)?;
                let origin = record.origin.as_ref();
                visit("partition", Item::Value(Some(int), &origin.map(|it| it.partition).into()))?;
                visit("offset", Item::Value(None, &origin.map(|it| it.offset).into()))?;
                let timestamp = record.timestamp.map_or(Value::Null, Value::Timestamp);
                visit("timestamp", Item::Value(Some(time), &timestamp))?;
                visit("key", Item::of(&record.key))?;
                let headers = record.headers.iter().map(header).collect::<Result<_, _>>()?;
                visit("headers", Item::Value(Some(list), &Value::Array(headers)))?;
                let Some(topic) = topic else { return Ok(()) };
                visit(GENERATION, Item::Value(None, &topic.generation.into()))?;
                let is_tombstone = record.value.value.is_null() && !record.has_value_bytes;
                let kind = if is_tombstone { "tombstone" } else { "value" };
                visit(KIND, Item::Value(None, &ByteString::from_static(kind).into()))?;
                let key = canonical(&record.decoded_key);
                key.map_or(Ok(()), |it| visit(CANONICAL_KEY, Item::Value(None, &it)))
            }
        }
    }

    /// The text of the field at `path`, unless that is missing or null.
    pub fn text_at(self, path: &[String], rules: Rules) -> Result<Option<String>, FormatError> {
        let mut found = None;
        match (path.split_first(), self) {
            (None, Self::Value(schema, value)) if !value.is_null() => {
                found = Some(text(schema, value)?.into_owned());
            }
            (Some((first, rest)), _) if self.has_fields() => {
                self.each_field(rules, &mut |name, item| {
                    if name == first {
                        found = item.text_at(rest, rules)?;
                    }
                    Ok(())
                })?;
            }
            _ => {}
        }
        Ok(found)
    }
}

fn canonical(key: &Data) -> Option<Value> {
    const USUAL_BYTES: usize = 64;
    let schema = key.schema.as_ref().filter(|_| !key.value.is_null())?;
    let mut json = Vec::with_capacity(USUAL_BYTES);
    // Keys of two types may have the same fields. Debezium's namespace changes with its topic prefix.
    let name = schema.name().filter(|_| schema.kind() == Type::Struct);
    json.extend_from_slice(name.and_then(|it| it.rsplit('.').next()).unwrap_or("").as_bytes());
    crate::exact::put_json(Item::of(key), &mut json).ok()?;
    Some(Bytes::from(json).into())
}

fn header(header: &Header) -> Result<Value, FormatError> {
    let value = match &header.data.value {
        value @ (Value::Null | Value::Bytes(_)) => value.clone(),
        value => Bytes::from(text(header.data.schema.as_ref(), value)?.into_owned()).into(),
    };
    Ok(Value::Struct(vec![header.name.clone().into(), value]))
}

/// A string as it is, and other values as JSON.
pub(crate) fn text<'a>(
    schema: Option<&Schema>,
    value: &'a Value,
) -> Result<Cow<'a, str>, FormatError> {
    match (value, value.as_i64()) {
        (Value::String(text), _) => return Ok(Cow::Borrowed(text)),
        (Value::Decimal(number), _) => return Ok(number.to_string().into()),
        (_, Some(number)) => return Ok(number.to_string().into()),
        _ => {}
    }
    let mut options = JsonOptions::default();
    options.replace_null_with_default = false;
    let with_schema = |it| JsonCodec::new(it, options);
    let mut out = Vec::new();
    let written = schema.map_or_else(JsonCodec::schemaless, with_schema).encode(value, &mut out);
    // The codec refuses undeclared members.
    written.or_else(|_| crate::exact::put_json(Item::Value(schema, value), &mut out))?;
    String::from_utf8(out).map(Cow::Owned).map_err(FormatError::value)
}
