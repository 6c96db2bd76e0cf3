//! Turns the key and the value of a record into BSON, with the types that the original gives them.

use headwater_connector::formats::java::sort_as_hash_map;
use headwater_connector::formats::{Decimal, Schema, Value};
use headwater_connector::{Data, Record};
use headwater_mongodb::parse::{self, DEPTH_MAX};
use mongodb::bson::spec::BinarySubtype;
use mongodb::bson::{Binary, Bson, DateTime, Document, RawBsonRef, RawDocument};

pub(crate) const ID: &str = "_id";
const DAY_MS: i64 = 86_400_000;

/// The treatment of null in an optional field that has a default.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Nulls {
    Default,
    Keep,
}

/// A record as documents. The key is converted on its first use, because an unused key need not be a document.
pub(crate) struct Parts<'a> {
    data: &'a Data,
    key_nulls: Nulls,
    key: Option<Document>,
    /// A tombstone has none.
    pub value: Option<Document>,
}

impl<'a> Parts<'a> {
    pub fn new(record: &'a Record, key_nulls: Nulls, nulls: Nulls) -> Result<Self, String> {
        let value = (!record.value.value.is_null()).then(|| document(&record.value, nulls));
        let value = value.transpose().map_err(|it| format!("the value is not a document: {it}"))?;
        Ok(Self { data: &record.key, key_nulls, key: None, value })
    }

    pub fn has_key(&self) -> bool {
        !self.data.value.is_null()
    }

    pub fn key(&mut self) -> Result<&mut Document, String> {
        let key = match self.key.take() {
            Some(key) => key,
            None if !self.has_key() => return Err("the record has no key".to_owned()),
            None => document(self.data, self.key_nulls)
                .map_err(|it| format!("the key is not a document: {it}"))?,
        };
        Ok(self.key.insert(key))
    }

    pub fn value(&mut self) -> Result<&mut Document, String> {
        self.value.as_mut().ok_or_else(|| "the record has no value".to_owned())
    }
}

fn document(data: &Data, nulls: Nulls) -> Result<Document, String> {
    match &data.value {
        Value::String(text) => parse::document(text),
        Value::Bytes(bytes) => {
            let raw = RawDocument::from_bytes(&bytes[..]).ok().filter(|it| is_shallow(it, 0));
            let read = raw.and_then(|it| Document::try_from(it).ok());
            read.ok_or_else(|| format!("its bytes are not BSON of at most {DEPTH_MAX} levels"))
        }
        other => match bson(other, data.schema.as_ref(), nulls)? {
            Bson::Document(document) => Ok(document),
            _ => {
                Err(format!("its type is {}; the transform HoistField wraps it", other.type_name()))
            }
        },
    }
}

/// The library recurses without a limit.
fn is_shallow(document: &RawDocument, depth: usize) -> bool {
    let has_shallow = |value| match value {
        RawBsonRef::Document(inner) => is_shallow(inner, depth + 1),
        RawBsonRef::JavaScriptCodeWithScope(code) => is_shallow(code.scope, depth + 1),
        RawBsonRef::Array(items) => {
            RawDocument::from_bytes(items.as_bytes()).is_ok_and(|it| is_shallow(it, depth + 1))
        }
        _ => true,
    };
    depth < DEPTH_MAX && document.iter().all(|field| field.is_ok_and(|it| has_shallow(it.1)))
}

fn bson(value: &Value, schema: Option<&Schema>, nulls: Nulls) -> Result<Bson, String> {
    let date = |millis: i64| Bson::DateTime(DateTime::from_millis(millis));
    let inner = schema.and_then(Schema::value_schema);
    Ok(match value {
        Value::Null => Bson::Null,
        Value::Boolean(it) => Bson::Boolean(*it),
        Value::Int8(it) => Bson::Int32((*it).into()),
        Value::Int16(it) => Bson::Int32((*it).into()),
        Value::Int32(it) => Bson::Int32(*it),
        Value::Int64(it) => Bson::Int64(*it),
        Value::Float32(it) => Bson::Double((*it).into()),
        Value::Float64(it) => Bson::Double(*it),
        Value::String(it) => Bson::String(it.to_string()),
        Value::Bytes(it) => Binary { subtype: BinarySubtype::Generic, bytes: it.to_vec() }.into(),
        Value::Decimal(it) => decimal(it)?,
        Value::Date(days) => date(i64::from(*days) * DAY_MS),
        Value::Time(millis) => date((*millis).into()),
        Value::Timestamp(millis) => date(*millis),
        Value::Array(items) => {
            let items = items.iter().map(|it| bson(it, inner.as_deref(), nulls));
            Bson::Array(items.collect::<Result<_, _>>()?)
        }
        Value::Map(entries) => map(entries, inner.as_deref(), nulls)?.into(),
        Value::Struct(values) => {
            let mut document = Document::new();
            for (field, value) in schema.ok_or("a struct has no schema")?.fields().zip(values) {
                let schema = field.schema();
                let fills = nulls == Nulls::Default || !schema.is_optional();
                let default = schema.default_value().filter(|_| value.is_null() && fills);
                document
                    .insert(field.name(), bson(default.unwrap_or(value), Some(&schema), nulls)?);
            }
            document.into()
        }
        other => return Err(format!("BSON has no type for {}", other.type_name())),
    })
}

fn decimal(number: &Decimal) -> Result<Bson, String> {
    let text = number
        .unscaled()
        .map_or_else(|| number.to_string(), |it| format!("{it}E{}", -number.scale()));
    text.parse()
        .map(Bson::Decimal128)
        .map_err(|_| "a decimal does not fit the 34 digits of Decimal128".to_owned())
}

/// The fields get the order of Java's `HashMap`, because the same fields in another order are another `_id`.
fn map(
    entries: &[(Value, Value)],
    schema: Option<&Schema>,
    nulls: Nulls,
) -> Result<Document, String> {
    let mut fields = Vec::with_capacity(entries.len());
    for (name, value) in entries {
        let name = name.as_str().ok_or("a map has a key that is not a string")?;
        fields.push((name.to_owned(), bson(value, schema, nulls)?));
    }
    sort_as_hash_map(&mut fields);
    Ok(fields.into_iter().collect())
}

/// Visits a document, or each document in an array at any depth.
pub(crate) fn each_document(value: &mut Bson, visit: &mut dyn FnMut(&mut Document)) {
    match value {
        Bson::Document(document) => visit(document),
        Bson::Array(items) => items.iter_mut().for_each(|it| each_document(it, visit)),
        _ => {}
    }
}

/// Keeps the fields that `keeps` accepts, in their order.
pub(crate) fn retain(document: &mut Document, mut keeps: impl FnMut(&str, &mut Bson) -> bool) {
    let fields = std::mem::take(document).into_iter();
    *document = fields
        .filter_map(|(name, mut value)| keeps(&name, &mut value).then_some((name, value)))
        .collect();
}

pub(crate) fn remove_nulls(document: &mut Document) {
    retain(document, |_, value| {
        each_document(value, &mut remove_nulls);
        *value != Bson::Null
    });
}
