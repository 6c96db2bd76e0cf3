//! Connect's envelope, in which each record carries its schema.

use super::scan::{Scanner, Token};
use super::{JsonCodec, JsonOptions, print, read, utf8};
use crate::limits::{
    ENVELOPE_CACHE_BYTES_MAX, JSON_FILLED_BASE_MAX, SCHEMA_DEPTH_MAX, SCHEMA_TEXT_BYTES_MAX,
};
use crate::{FormatError, Schema, SchemaBuilder, Type, Value};
use bytes::Bytes;
use headwater_schemas::json::Json;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The envelope's names of the types.
const TYPES: [(&str, Type); 12] = [
    ("int8", Type::Int8),
    ("int16", Type::Int16),
    ("int32", Type::Int32),
    ("int64", Type::Int64),
    ("float", Type::Float32),
    ("double", Type::Float64),
    ("boolean", Type::Boolean),
    ("string", Type::String),
    ("bytes", Type::Bytes),
    ("array", Type::Array),
    ("map", Type::Map),
    ("struct", Type::Struct),
];

/// Reads records of the form `{"schema":..,"payload":..}`.
///
/// It remembers the schemas that it has met. If a record has the schema of the record before it,
/// the schema costs one comparison of bytes.
#[derive(Debug)]
pub struct EnvelopeReader {
    options: JsonOptions,
    last: Option<(Arc<str>, Arc<JsonCodec>)>,
    known: BTreeMap<Arc<str>, Arc<JsonCodec>>,
    known_bytes: usize,
}

impl EnvelopeReader {
    /// A reader that knows no schema yet.
    pub fn new(options: JsonOptions) -> Self {
        Self { options, last: None, known: BTreeMap::new(), known_bytes: 0 }
    }

    /// Reads one record. The schema is `None` if the record has `"schema":null`.
    ///
    /// # Errors
    ///
    /// The text is not an envelope, its schema is invalid, or its payload does not follow it.
    pub fn decode(&mut self, json: &Bytes) -> Result<(Option<Schema>, Value), FormatError> {
        let text = utf8(json)?;
        let mut scanner = Scanner::new(&text);
        let (mut codec, mut payload, mut early_payload) = (None, None, None);
        let mut more = scanner.peek()? == Token::Object && scanner.open(b'}', 0)?;
        while more {
            let first_payload = payload.is_none() && early_payload.is_none();
            match (&*scanner.key()?, &codec) {
                ("schema", None) => codec = Some(self.codec(&mut scanner)?),
                ("payload", Some(codec)) if first_payload => {
                    payload =
                        Some(read::value(&codec.plan, &text, &mut scanner, JSON_FILLED_BASE_MAX)?);
                }
                ("payload", None) if first_payload => early_payload = Some(scanner.skip(0)?),
                _ => return Err(not_an_envelope()),
            }
            more = scanner.more(b'}')?;
        }
        let codec = codec.ok_or_else(not_an_envelope)?;
        scanner.end()?;
        let value = match early_payload {
            Some(early) => read::document(
                &codec.plan,
                &text.slice_ref(early),
                JSON_FILLED_BASE_MAX,
                read::Keep::Declared,
            )?,
            None => payload.ok_or_else(not_an_envelope)?,
        };
        Ok((codec.schema.clone(), value))
    }

    fn codec(&mut self, scanner: &mut Scanner<'_>) -> Result<Arc<JsonCodec>, FormatError> {
        scanner.peek()?;
        if let Some((text, codec)) = &self.last
            && scanner.take(text.as_bytes())
        {
            return Ok(codec.clone());
        }
        let text = scanner.skip(0)?;
        let (text, codec) = match self.known.get_key_value(text) {
            Some((text, codec)) => (text.clone(), codec.clone()),
            None => self.learn(text)?,
        };
        self.last = Some((text, codec.clone()));
        Ok(codec)
    }

    fn learn(&mut self, text: &str) -> Result<(Arc<str>, Arc<JsonCodec>), FormatError> {
        let codec = Arc::new(match Json::parse(text)? {
            Json::Null => JsonCodec::schemaless(),
            json => JsonCodec::new(&parse(&json, self.options)?, self.options),
        });
        self.known_bytes += text.len();
        if self.known_bytes > ENVELOPE_CACHE_BYTES_MAX {
            self.known.clear();
            self.known_bytes = text.len();
        }
        let text = Arc::<str>::from(text);
        self.known.insert(text.clone(), codec.clone());
        Ok((text, codec))
    }
}

fn not_an_envelope() -> FormatError {
    FormatError::data(
        "the record must have the keys `schema` and `payload`, and no others. \
         For plain JSON, set schemas.enable=false",
    )
}

fn parse(json: &Json, options: JsonOptions) -> Result<Schema, FormatError> {
    let lacks = |key: &str| FormatError::schema(format_args!("the schema has no valid `{key}`"));
    let text = |key: &str| json.get(key).and_then(Json::as_str);
    let part = |key: &str| parse(json.get(key).ok_or_else(|| lacks(key))?, options);
    let kind = TYPES.iter().find(|(name, _)| Some(*name) == text("type"));
    let mut builder = match kind.ok_or_else(|| lacks("type"))?.1 {
        Type::Array => SchemaBuilder::array(part("items")?),
        Type::Map => SchemaBuilder::map(part("keys")?, part("values")?),
        Type::Struct => {
            let mut builder = SchemaBuilder::new(Type::Struct);
            for field in
                json.get("fields").and_then(Json::as_array).ok_or_else(|| lacks("fields"))?
            {
                let name =
                    field.get("field").and_then(Json::as_str).ok_or_else(|| lacks("field"))?;
                builder =
                    builder.field(name, parse(field, options).map_err(|it| it.in_field(name))?);
            }
            builder
        }
        scalar => SchemaBuilder::new(scalar),
    };
    builder = builder.set_optional(json.get("optional") == Some(&Json::Bool(true)));
    if let Some(name) = text("name") {
        builder = builder.name(name);
    }
    if let Some(version) = json.get("version").and_then(|it| it.as_i64()?.try_into().ok()) {
        builder = builder.version(version);
    }
    if let Some(doc) = text("doc") {
        builder = builder.doc(doc);
    }
    for (name, value) in json.get("parameters").and_then(Json::as_object).unwrap_or_default() {
        builder = builder.parameter(name, value.as_str().ok_or_else(|| lacks("parameters"))?);
    }
    let schema = builder.build()?;
    let Some(default) = json.get("default") else { return Ok(schema) };
    let default = JsonCodec::new(&schema, options).decode_default(default.to_string());
    let refuse = |error| FormatError::schema(format_args!("invalid default: {error}"));
    schema.to_builder().default_value(default.map_err(refuse)?).build()
}

/// The bytes of a record before its payload.
pub(super) fn head(schema: Option<&Schema>, options: JsonOptions) -> Result<Vec<u8>, FormatError> {
    let mut out = b"{\"schema\":".to_vec();
    match schema {
        Some(schema) => write(schema, None, options, 0, &mut out)?,
        None => out.extend(b"null"),
    }
    out.extend(b",\"payload\":");
    Ok(out)
}

fn write(
    schema: &Schema,
    field: Option<&str>,
    options: JsonOptions,
    depth: usize,
    out: &mut Vec<u8>,
) -> Result<(), FormatError> {
    if depth > SCHEMA_DEPTH_MAX || out.len() > SCHEMA_TEXT_BYTES_MAX {
        return Err(FormatError::schema("the schema is recursive or too large for the envelope"));
    }
    let member = |key: &str, out: &mut Vec<u8>| {
        out.extend((out.last() != Some(&b'{')).then_some(b','));
        print::string(key, out);
        out.push(b':');
    };
    let text = |key: &str, value: Option<&str>, out: &mut Vec<u8>| {
        if let Some(value) = value {
            member(key, out);
            print::string(value, out);
        }
    };
    out.push(b'{');
    text("type", TYPES.iter().find(|(_, kind)| *kind == schema.kind()).map(|it| it.0), out);
    if schema.kind() == Type::Struct {
        member("fields", out);
        out.push(b'[');
        for field in schema.fields() {
            out.extend((field.index() > 0).then_some(b','));
            write(&field.schema(), Some(field.name()), options, depth + 1, out)?;
        }
        out.push(b']');
    } else {
        let keys: &[&str] =
            if schema.kind() == Type::Map { &["keys", "values"] } else { &["items"] };
        for (key, part) in keys.iter().zip(schema.parts()) {
            member(key, out);
            write(&part.schema(), None, options, depth + 1, out)?;
        }
    }
    member("optional", out);
    print::boolean(schema.is_optional(), out);
    text("name", schema.name(), out);
    if let Some(version) = schema.version() {
        member("version", out);
        print::integer(version.into(), out);
    }
    text("doc", schema.doc(), out);
    if !schema.parameters().is_empty() {
        member("parameters", out);
        out.push(b'{');
        schema.parameters().iter().for_each(|(name, value)| text(name, Some(value), out));
        out.push(b'}');
    }
    if let Some(default) = schema.default_value() {
        member("default", out);
        JsonCodec::new(schema, options).encode(default, out)?;
    }
    text("field", field, out);
    out.push(b'}');
    Ok(())
}
