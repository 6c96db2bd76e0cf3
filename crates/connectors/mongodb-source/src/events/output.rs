//! Turns a document into a key or a value: JSON text, BSON bytes, or a struct under a schema.

use super::avro;
use super::settings::{CANONICAL_JSON, FORMATTER, SIMPLIFIED_JSON};
use super::shape::{Shape, decimal};
use crate::elements::each_field;
use crate::print::{Mode, Style};
use headwater_connector::{Data, Error, Finding, Setting, Settings};
use headwater_debezium::required;
use headwater_formats::{Logical, Schema, Type, Value};
use headwater_mongodb::server::malformed;
use mongodb::bson::{RawBsonRef, RawDocument};
use std::collections::BTreeMap;

/// The task forgets all inferred schemas when it has so many.
const SCHEMAS_MAX: usize = 64;

pub(super) struct Output {
    style: Style,
    form: Form,
}

enum Form {
    Json(Schema),
    Bson(Schema),
    Given(Schema),
    Inferred(BTreeMap<Shape, Schema>),
}

impl Output {
    pub fn new(
        settings: &Settings,
        format: Setting,
        schema: Setting,
        default_schema: &str,
    ) -> Result<Self, Finding> {
        let plain = |kind| required(kind).map_err(|it| it.to_string());
        let form = match settings.text(format) {
            "json" => plain(Type::String).map(Form::Json),
            "bson" => plain(Type::Bytes).map(Form::Bson),
            _ => avro::parse(settings.get(schema).unwrap_or(default_schema)).map(Form::Given),
        };
        let form = form.map_err(|reason| Finding::new(schema.name, reason))?;
        Ok(Self { form, ..Self::inferring(settings) })
    }

    pub fn inferring(settings: &Settings) -> Self {
        let style = Style::spaced(match settings.text(FORMATTER) {
            CANONICAL_JSON => Mode::Canonical,
            SIMPLIFIED_JSON => Mode::Simplified,
            _ => Mode::Strict,
        });
        Self { style, form: Form::Inferred(BTreeMap::new()) }
    }

    pub fn has_schema(&self) -> bool {
        matches!(self.form, Form::Given(_) | Form::Inferred(_))
    }

    pub fn data(&mut self, document: &RawDocument) -> Result<Data, Error> {
        let schema = match &mut self.form {
            Form::Json(schema) => {
                return Ok(Data::new(schema.clone(), self.style.document(document)?));
            }
            Form::Bson(schema) => return Ok(Data::new(schema.clone(), bytes(document.as_bytes()))),
            Form::Given(schema) => schema.clone(),
            Form::Inferred(known) => {
                let shape = Shape::of(RawBsonRef::Document(document), 0)?;
                let schema = known.get(&shape).cloned().map_or_else(|| shape.root(), Ok)?;
                if known.len() == SCHEMAS_MAX && !known.contains_key(&shape) {
                    known.clear();
                }
                known.entry(shape).or_insert(schema).clone()
            }
        };
        let value = self.value(&schema, "the document", RawBsonRef::Document(document))?;
        Ok(Data::new(schema, value))
    }

    /// The schema bounds the depth. An error names the field, and never shows its value.
    fn value(&self, schema: &Schema, name: &str, value: RawBsonRef<'_>) -> Result<Value, Error> {
        use RawBsonRef as Bson;
        let fitting = match (schema.kind(), value) {
            (_, Bson::Null) if schema.is_optional() => Some(Value::Null),
            (Type::Boolean, Bson::Boolean(value)) => Some(value.into()),
            (Type::String, Bson::String(text)) => Some(text.into()),
            (Type::String, other) => {
                let text = self.style.value(other)?;
                let inner = text.strip_prefix('"').and_then(|it| it.strip_suffix('"'));
                Some(inner.unwrap_or(&text).into())
            }
            (Type::Bytes, Bson::String(text)) => Some(bytes(text.as_bytes())),
            (Type::Bytes, Bson::Binary(binary)) => Some(bytes(binary.bytes)),
            (Type::Bytes, Bson::Document(document)) => Some(bytes(document.as_bytes())),
            (Type::Bytes, Bson::Decimal128(number)) if schema.logical().is_some() => {
                decimal(number).map(Value::Decimal)
            }
            (Type::Array, Bson::Array(items)) => {
                let items = RawDocument::from_bytes(items.as_bytes()).map_err(malformed)?;
                Some(Value::Array(self.entries(schema, name, items, |_, item| item)?))
            }
            (Type::Map, Bson::Document(all)) => {
                Some(Value::Map(self.entries(schema, name, all, |key, item| (key.into(), item))?))
            }
            (Type::Struct, Bson::Document(document)) => Some(self.fields(schema, document)?),
            (_, other) => number(schema, other),
        };
        fitting.ok_or_else(|| {
            Error::fatal(format!(
                "{name} has a BSON {:?} that does not fit the type {}: change the output schema, or convert \
                 the field in the pipeline",
                value.element_type(),
                schema.kind().as_str()
            ))
        })
    }

    fn entries<T>(
        &self,
        schema: &Schema,
        name: &str,
        all: &RawDocument,
        entry: fn(&str, Value) -> T,
    ) -> Result<Vec<T>, Error> {
        let mut entries = Vec::new();
        if let Some(items) = schema.value_schema() {
            each_field(all, |key, item| {
                self.value(&items, name, item).map(|it| entries.push(entry(key, it)))
            })?;
        }
        Ok(entries)
    }

    fn fields(&self, schema: &Schema, document: &RawDocument) -> Result<Value, Error> {
        let mut found = vec![None; schema.fields().len()];
        self.find(schema, "", document, &mut found)?;
        let fill = |(field, found): (headwater_formats::Field<'_>, Option<Value>)| {
            let schema = field.schema();
            let value = found.or_else(|| schema.default_value().cloned());
            value.or(schema.is_optional().then_some(Value::Null)).ok_or_else(|| {
                let name = field.name();
                Error::fatal(format!(
                    "a document lacks {name}: make it optional in the output schema"
                ))
            })
        };
        schema.fields().zip(found).map(fill).collect::<Result<_, _>>().map(Value::Struct)
    }

    /// A name in a given schema may be a path, such as `documentKey._id`.
    fn find(
        &self,
        schema: &Schema,
        prefix: &str,
        document: &RawDocument,
        found: &mut [Option<Value>],
    ) -> Result<(), Error> {
        each_field(document, |name, value| {
            let path = [prefix, name].concat();
            if let Some(field) = schema.field(&path)
                && let Some(place) = found.get_mut(field.index())
            {
                *place = Some(self.value(&field.schema(), &path, value)?);
            }
            let (Form::Given(_), Some(inner)) = (&self.form, value.as_document()) else {
                return Ok(());
            };
            let prefix = path + ".";
            match schema.fields().any(|it| it.name().starts_with(&prefix)) {
                true => self.find(schema, &prefix, inner, found),
                false => Ok(()),
            }
        })
    }
}

fn bytes(bytes: &[u8]) -> Value {
    Value::Bytes(bytes.to_vec().into())
}

/// A whole number must keep its value.
fn number(schema: &Schema, value: RawBsonRef<'_>) -> Option<Value> {
    let whole = match value {
        RawBsonRef::Int32(number) => Some(number.into()),
        RawBsonRef::Int64(number) => Some(number),
        RawBsonRef::DateTime(date) => Some(date.timestamp_millis()),
        RawBsonRef::Timestamp(stamp) => Some(i64::from(stamp.time) * 1000),
        RawBsonRef::Double(number) => Some(number as i64).filter(|it| *it as f64 == number),
        _ => None,
    };
    let real = value.as_f64().or(whole.map(|it| it as f64));
    match schema.kind() {
        Type::Int64 if schema.logical() == Some(Logical::Timestamp) => whole.map(Value::Timestamp),
        Type::Int64 => whole.map(Value::Int64),
        Type::Int32 => whole.and_then(|it| it.try_into().ok()).map(Value::Int32),
        Type::Float64 => real.map(Value::Float64),
        Type::Float32 => real.map(|it| Value::Float32(it as f32)),
        _ => None,
    }
}
