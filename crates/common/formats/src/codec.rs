//! One interface to the formats of a registry. Each format's module does the work.

// Without any format the functions here only return errors.
#![cfg_attr(
    not(any(feature = "avro", feature = "json-schema", feature = "protobuf")),
    allow(unused_variables, clippy::ptr_arg)
)]

#[cfg(feature = "protobuf")]
use crate::protobuf::{ProtobufCodec, ProtobufNulls};
use crate::style::JsonForm;
use crate::{FormatError, Schema, Value};
use bytes::Bytes;
use headwater_schemas::{Import, ParsedSchema, SchemaType};

/// Reads and writes the records of one schema of a registry. It resolves the schema once.
///
/// A *body* is a record's payload without its [`framing`](crate::framing). A method that fails
/// leaves `out` as it was.
pub struct Codec(Format);

enum Format {
    #[cfg(feature = "avro")]
    Avro(Box<crate::avro::AvroCodec>),
    #[cfg(feature = "json-schema")]
    JsonSchema(crate::json_schema::JsonSchemaCodec),
    #[cfg(feature = "protobuf")]
    Protobuf(ProtobufCodec),
}

macro_rules! dispatch {
    ($self:ident, $codec:ident => $call:expr) => {
        match $self.0 {
            #[cfg(feature = "avro")]
            Format::Avro(ref $codec) => $call,
            #[cfg(feature = "json-schema")]
            Format::JsonSchema(ref $codec) => $call,
            #[cfg(feature = "protobuf")]
            Format::Protobuf(ref $codec) => $call,
        }
    };
}

/// Makes the codec read the values of a valid record that Connect's schema cannot describe. They break that schema:
/// - A struct with undeclared members has one more value than fields. It is a map of those members.
/// - A value that its type cannot hold has another type, as if it had no schema.
/// - A count of microseconds is a decimal if it has a fraction.
pub fn keep_all_values(codec: &mut Codec) {
    match codec.0 {
        #[cfg(feature = "avro")]
        Format::Avro(_) => {}
        #[cfg(feature = "json-schema")]
        Format::JsonSchema(ref mut codec) => codec.keeps_all = true,
        #[cfg(feature = "protobuf")]
        Format::Protobuf(ref mut codec) => codec.keep_all_values(),
    }
}

impl Codec {
    /// The codec of `schema`. For Protobuf it takes the first message of the file.
    ///
    /// # Errors
    ///
    /// The schema cannot describe records, or this build lacks its format.
    pub fn new(schema: &ParsedSchema) -> Result<Self, FormatError> {
        match schema.schema_type() {
            #[cfg(feature = "avro")]
            SchemaType::Avro => Ok(Self(Format::Avro(crate::avro::AvroCodec::new(schema)?.into()))),
            #[cfg(feature = "json-schema")]
            SchemaType::Json => {
                crate::json_schema::JsonSchemaCodec::new(schema).map(Format::JsonSchema).map(Self)
            }
            #[cfg(feature = "protobuf")]
            SchemaType::Protobuf => Self::with_indexes(schema, &[]),
            other => Err(not_built(other)),
        }
    }

    /// The codec of the Avro schema `reader` that reads the bodies of `writer`, by Avro's rules for
    /// defaults, promotions, aliases and the order of fields. It writes bodies of `reader`.
    ///
    /// # Errors
    ///
    /// A schema is not Avro, or the reader cannot read the writer's top-level type or lacks one of
    /// its defaults. A mismatch further down fails only the bodies that have such a part.
    #[cfg(feature = "avro")]
    pub fn resolving(writer: &ParsedSchema, reader: &ParsedSchema) -> Result<Self, FormatError> {
        Ok(Self(Format::Avro(crate::avro::AvroCodec::resolving(writer, reader)?.into())))
    }

    /// Appends the reader's body for a body of the writer. See [`resolving`](Self::resolving).
    ///
    /// # Errors
    ///
    /// The codec is not Avro, the body is damaged, or the reader cannot read a part of it.
    #[cfg(feature = "avro")]
    pub fn transcode(&self, body: &[u8], out: &mut Vec<u8>) -> Result<(), FormatError> {
        match &self.0 {
            Format::Avro(codec) => all_or_nothing(out, |out| codec.transcode(body, out)),
            #[allow(unreachable_patterns, reason = "a build may have only this format")]
            _ => Err(FormatError::schema("only Avro has the schema of a reader")),
        }
    }

    /// The codec of the Protobuf message `full_name`.
    ///
    /// # Errors
    ///
    /// The schema is not Protobuf, or it has no such message.
    pub fn with_message(schema: &ParsedSchema, full_name: &str) -> Result<Self, FormatError> {
        #[cfg(feature = "protobuf")]
        if let Some(schema) = schema.as_protobuf() {
            return ProtobufCodec::with_message(schema, full_name).map(Format::Protobuf).map(Self);
        }
        Err(no_messages(schema, &full_name))
    }

    /// The codec of the Protobuf message that a record's message indexes name.
    ///
    /// # Errors
    ///
    /// The schema is not Protobuf, or it has no such message.
    pub fn with_indexes(schema: &ParsedSchema, indexes: &[u32]) -> Result<Self, FormatError> {
        #[cfg(feature = "protobuf")]
        return Self::with_protobuf_nulls(schema, indexes, ProtobufNulls::Zero);
        #[cfg(not(feature = "protobuf"))]
        Err(no_messages(schema, &indexes))
    }

    /// As [`with_indexes`](Self::with_indexes), for records with another form of nulls.
    ///
    /// # Errors
    ///
    /// The schema is not Protobuf, or it has no such message.
    #[cfg(feature = "protobuf")]
    pub fn with_protobuf_nulls(
        schema: &ParsedSchema,
        indexes: &[u32],
        nulls: ProtobufNulls,
    ) -> Result<Self, FormatError> {
        let schema = schema.as_protobuf().ok_or_else(|| no_messages(schema, &indexes))?;
        ProtobufCodec::with_indexes(schema, indexes, nulls, false).map(Format::Protobuf).map(Self)
    }

    /// As [`with_protobuf_nulls`](Self::with_protobuf_nulls), but only for reading. A `Timestamp` or `TimeOfDay` field
    /// is an `int64` of microseconds with the parameter [`AVRO_TIME`](crate::Logical::AVRO_TIME). A `Struct`, `Value` or
    /// `ListValue` field is JSON text. An extension of proto2 is the field `extNUMBER_NAME`.
    ///
    /// # Errors
    ///
    /// The schema is not Protobuf, or it has no such message.
    #[cfg(feature = "protobuf")]
    pub fn with_precise_protobuf(
        schema: &ParsedSchema,
        indexes: &[u32],
        nulls: ProtobufNulls,
    ) -> Result<Self, FormatError> {
        let schema = schema.as_protobuf().ok_or_else(|| no_messages(schema, &indexes))?;
        ProtobufCodec::with_indexes(schema, indexes, nulls, true).map(Format::Protobuf).map(Self)
    }

    /// The schema of the values, as Confluent's converter for the format derives it.
    pub fn schema(&self) -> &Schema {
        dispatch!(self, codec => codec.schema())
    }

    /// Reads a body. Strings and bytes in the value may share the buffer of `body`.
    ///
    /// # Errors
    ///
    /// The body is damaged, or it does not follow the schema.
    pub fn decode(&self, body: &Bytes) -> Result<Value, FormatError> {
        dispatch!(self, codec => codec.decode(body))
    }

    /// As [`decode`](Self::decode), and also returns the count of bytes after the value. Only Avro allows any.
    pub fn decode_prefix(&self, body: &Bytes) -> Result<(Value, usize), FormatError> {
        #[cfg(feature = "avro")]
        #[allow(irrefutable_let_patterns, reason = "a build may have only this format")]
        if let Format::Avro(codec) = &self.0 {
            return codec.decode_prefix(body);
        }
        self.decode(body).map(|value| (value, 0))
    }

    /// Appends the body for `value`.
    ///
    /// # Errors
    ///
    /// The value does not fit [`schema`](Self::schema).
    pub fn encode(&self, value: &Value, out: &mut Vec<u8>) -> Result<(), FormatError> {
        all_or_nothing(out, |out| dispatch!(self, codec => codec.encode(value, out)))
    }

    /// Appends a body as one line of JSON, for people. The JSON loses nothing.
    ///
    /// # Errors
    ///
    /// The body is damaged.
    pub fn to_json(&self, body: &Bytes, out: &mut Vec<u8>) -> Result<(), FormatError> {
        self.to_json_with(body, JsonForm::Readable, out)
    }

    /// Appends the body for JSON in the form that [`to_json`](Self::to_json) writes.
    ///
    /// A float or a double takes the nearest value of a number with a fraction or an exponent. Any
    /// other loss is an error. An Avro union without its wrapper takes the branch that keeps the value best.
    ///
    /// # Errors
    ///
    /// The text is not JSON, or it does not follow the schema.
    pub fn from_json(&self, json: &[u8], out: &mut Vec<u8>) -> Result<(), FormatError> {
        self.from_json_with(json, JsonForm::Readable, out)
    }

    /// As [`to_json`](Self::to_json), but Avro has the JSON encoding of its specification: unions have
    /// wrappers, each character stands for a byte, and logical types do not count.
    ///
    /// # Errors
    ///
    /// The body is damaged.
    pub fn to_standard_json(&self, body: &Bytes, out: &mut Vec<u8>) -> Result<(), FormatError> {
        self.to_json_with(body, JsonForm::Standard, out)
    }

    /// Appends the body for JSON in the form that [`to_standard_json`](Self::to_standard_json) writes.
    ///
    /// # Errors
    ///
    /// The text is not JSON, or it does not follow the schema.
    pub fn from_standard_json(&self, json: &[u8], out: &mut Vec<u8>) -> Result<(), FormatError> {
        self.from_json_with(json, JsonForm::Standard, out)
    }

    /// As [`to_json`](Self::to_json), in any form.
    pub fn to_json_with(
        &self,
        body: &Bytes,
        form: JsonForm,
        out: &mut Vec<u8>,
    ) -> Result<(), FormatError> {
        all_or_nothing(out, |out| dispatch!(self, codec => codec.to_json(body, form, out)))
    }

    /// As [`from_json`](Self::from_json), in any form.
    #[allow(clippy::wrong_self_convention, reason = "the name mirrors `from_json`")]
    pub fn from_json_with(
        &self,
        json: &[u8],
        form: JsonForm,
        out: &mut Vec<u8>,
    ) -> Result<(), FormatError> {
        all_or_nothing(out, |out| dispatch!(self, codec => codec.from_json(json, form, out)))
    }

    /// The message indexes for the framing. Only Protobuf has them.
    pub fn indexes(&self) -> Option<&[u32]> {
        #[cfg(feature = "protobuf")]
        #[allow(irrefutable_let_patterns, reason = "a build may have only this format")]
        if let Format::Protobuf(codec) = &self.0 {
            return Some(codec.indexes());
        }
        None
    }
}

impl std::fmt::Debug for Codec {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Codec").field(self.schema()).finish()
    }
}

/// The text of `schema` in a registry's format, as Confluent's converters for Connect derive it,
/// and the schemas that the text imports.
///
/// # Errors
///
/// The format cannot express the schema, or this build lacks the format.
pub fn schema_text(
    schema: &Schema,
    schema_type: SchemaType,
) -> Result<(String, Vec<Import>), FormatError> {
    match schema_type {
        #[cfg(feature = "avro")]
        SchemaType::Avro => crate::avro::schema_text(schema),
        #[cfg(feature = "json-schema")]
        SchemaType::Json => crate::json_schema::schema_text(schema),
        #[cfg(feature = "protobuf")]
        SchemaType::Protobuf => Ok((ProtobufNulls::Zero.schema_text(schema)?, Vec::new())),
        other => Err(not_built(other)),
    }
}

/// Runs `write`, and takes its bytes back if it fails.
pub(crate) fn all_or_nothing(
    out: &mut Vec<u8>,
    write: impl FnOnce(&mut Vec<u8>) -> Result<(), FormatError>,
) -> Result<(), FormatError> {
    let start = out.len();
    write(out).inspect_err(|_| out.truncate(start))
}

fn not_built(schema_type: SchemaType) -> FormatError {
    FormatError::schema(format_args!("this program was built without the format {schema_type}"))
}

fn no_messages(schema: &ParsedSchema, message: &dyn std::fmt::Debug) -> FormatError {
    match schema.schema_type() {
        SchemaType::Protobuf => not_built(SchemaType::Protobuf),
        other => FormatError::schema(format_args!(
            "the schema has no message {message:?}, because it is {other} and not PROTOBUF"
        )),
    }
}
