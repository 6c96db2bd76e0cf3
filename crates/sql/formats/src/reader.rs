//! Reads the key or the value of a record into the values of its columns.

use crate::convert::Conversion;
use crate::delimited::Delimited;
use crate::json::{Dialect, JsonReader};
use crate::layout::contains;
use crate::{Error, Format, Layout, Registry, derive, kafka};
use bytes::Bytes;
use headwater_formats::framing::{self, BodyForm, SchemaId};
use headwater_formats::{Codec, Schema, Value};
use headwater_schemas::ParsedSchema;
use headwater_sql_syntax::SqlType;
use parking_lot::RwLock;
use std::collections::VecDeque;
use std::sync::Arc;

/// The most schemas whose decoders one reader keeps. The oldest one makes room.
const DECODERS_MAX: usize = 64;

/// Reads the keys or the values of one topic.
pub struct RowReader(Kind);

enum Kind {
    Nothing,
    Json(JsonReader),
    /// JSON behind a schema's id, for columns that the JSON alone decides.
    FramedJson(JsonReader),
    Delimited(Delimited),
    Kafka(SqlType),
    /// Protobuf without a registry.
    Plain(Decoder),
    Framed(Framed),
}

impl Layout<'_> {
    /// The reader. It asks the registry when it meets a schema for the first time.
    ///
    /// # Errors
    ///
    /// The layout does not pass [`check`](Self::check).
    pub fn reader(&self, registry: &Arc<dyn Registry>) -> Result<RowReader, Error> {
        self.check()?;
        let Some(first) = self.columns.first() else { return Ok(RowReader(Kind::Nothing)) };
        let (format, is_bare) = (self.spec.format, self.bare_type().is_some());
        let json = || match self.bare_type() {
            Some(ty) => JsonReader::of_value(ty, Dialect::Record),
            None => JsonReader::of_columns(self.columns, Dialect::Record),
        };
        let target = || self.connect_schema().map_err(Error::statement);
        Ok(RowReader(match format {
            Format::None => Kind::Nothing,
            Format::Json => Kind::Json(json()),
            Format::JsonSr if !self.columns.iter().any(|it| contains(&it.ty, needs_schema)) => {
                Kind::FramedJson(json())
            }
            Format::Delimited => Kind::Delimited(self.delimited()),
            Format::Kafka => Kind::Kafka(first.ty.clone()),
            Format::ProtobufNosr => match self.schema()? {
                Some(schema) => Kind::Plain(Decoder::new(&schema, &[], &target()?, is_bare)?),
                None => Kind::Nothing,
            },
            Format::JsonSr | Format::Avro | Format::Protobuf => Kind::Framed(Framed {
                registry: registry.clone(),
                subject: self.subject(),
                format,
                target: target()?,
                is_bare,
                decoders: RwLock::default(),
            }),
        }))
    }

    pub(crate) fn delimited(&self) -> Delimited {
        Delimited { delimiter: self.spec.delimiter.unwrap_or(','), columns: self.columns.to_vec() }
    }
}

/// Only a JSON Schema tells the branch of a union, and the scale of a decimal in Base64.
fn needs_schema(ty: &SqlType) -> bool {
    match ty {
        SqlType::Decimal { .. } => true,
        SqlType::Struct(fields) => {
            fields.iter().any(|(name, _)| name.to_ascii_uppercase().contains(".ONEOF.FIELD."))
        }
        _ => false,
    }
}

impl RowReader {
    /// Makes the format JSON refuse a string as a BOOLEAN, as ksqlDB does.
    #[must_use]
    pub fn with_strict_booleans(mut self) -> Self {
        if let Kind::Json(json) = &mut self.0 {
            json.has_strict_booleans = true;
        }
        self
    }

    /// Lets the reader save work on the columns at these indexes. They may then read as null.
    pub fn ignore(&mut self, is_unused: &dyn Fn(usize) -> bool) {
        if let Kind::Json(json) | Kind::FramedJson(json) = &mut self.0 {
            json.skip_texts(is_unused);
        }
    }

    /// Appends one value for each column, and returns true. If the bytes say null, it appends
    /// nothing and returns false: such a record equals one without bytes.
    ///
    /// # Errors
    ///
    /// The record is damaged or does not fit the columns ([`Error::Record`]), or the registry gave
    /// no answer. An error leaves `row` as it was.
    pub fn read(&self, bytes: &[u8], row: &mut Vec<Value>) -> Result<bool, Error> {
        let start = row.len();
        self.append(bytes, row).inspect_err(|_| row.truncate(start))
    }

    pub(crate) fn into_json(self) -> Option<JsonReader> {
        if let Kind::Json(json) = self.0 { Some(json) } else { None }
    }

    fn append(&self, bytes: &[u8], row: &mut Vec<Value>) -> Result<bool, Error> {
        let owned = || Bytes::copy_from_slice(bytes);
        match &self.0 {
            Kind::Nothing => {}
            Kind::Json(json) => return Ok(json.read(bytes, row)?),
            Kind::FramedJson(json) => return Ok(json.read(&framing::read(&owned())?.1, row)?),
            Kind::Delimited(delimited) => delimited.read(bytes, row)?,
            Kind::Kafka(ty) => row.push(kafka::read(bytes, ty)?),
            Kind::Plain(decoder) => return decoder.read(owned(), row),
            Kind::Framed(framed) => return framed.read(&owned(), row),
        }
        Ok(true)
    }
}

struct Framed {
    registry: Arc<dyn Registry>,
    subject: String,
    format: Format,
    /// The schema of the columns.
    target: Schema,
    is_bare: bool,
    /// By the schema's id and Protobuf's message indexes.
    decoders: RwLock<VecDeque<(SchemaId, Vec<u32>, Decoder)>>,
}

impl Framed {
    fn read(&self, bytes: &Bytes, row: &mut Vec<Value>) -> Result<bool, Error> {
        let (id, rest) = framing::read(bytes)?;
        let (indexes, body) = match self.format {
            Format::Protobuf => framing::read_indexes(&rest)?,
            _ => (Vec::new(), rest),
        };
        let is_wanted = |it: &&(SchemaId, Vec<u32>, Decoder)| it.0 == id && it.1 == indexes;
        if let Some((_, _, decoder)) = self.decoders.read().iter().rev().find(is_wanted) {
            return decoder.read(body, row);
        }
        // No lock is held here, because the registry may take long.
        let unknown = || Error::Record(format!("the registry has no schema with the id {id}"));
        let schema = self.registry.schema_in(&self.subject, id)?.ok_or_else(unknown)?;
        let (format, found) = (self.format, schema.schema_type());
        if format.schema_type() != Some(found) {
            let reason = format!("expected {format}, but the schema {id} has the type {found}");
            return Err(Error::Record(reason));
        }
        let decoder = Decoder::new(&schema, &indexes, &self.target, self.is_bare)?;
        let outcome = decoder.read(body, row);
        let mut decoders = self.decoders.write();
        if decoders.len() >= DECODERS_MAX {
            decoders.pop_front();
        }
        decoders.push_back((id, indexes, decoder));
        outcome
    }
}

/// Reads the bodies of one schema.
struct Decoder {
    codec: Codec,
    form: BodyForm,
    conversion: Conversion,
    is_bare: bool,
}

impl Decoder {
    fn new(
        schema: &ParsedSchema,
        indexes: &[u32],
        target: &Schema,
        is_bare: bool,
    ) -> Result<Self, Error> {
        let codec = derive::codec_at(schema, indexes)?;
        let conversion = Conversion::new(codec.schema(), target);
        Ok(Self { codec, form: BodyForm::of(schema), conversion, is_bare })
    }

    fn read(&self, body: Bytes, row: &mut Vec<Value>) -> Result<bool, Error> {
        match self.conversion.apply(self.codec.decode(&self.form.for_codec(body))?)? {
            Value::Null => return Ok(false),
            Value::Struct(values) if !self.is_bare => row.extend(values),
            value => row.push(value),
        }
        Ok(true)
    }
}
