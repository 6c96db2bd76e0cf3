//! JSON as Kafka Connect's `JsonConverter` reads and writes it: plain, or in the envelope
//! `{"schema":..,"payload":..}`.
//!
//! The bytes are those of Java 19 and later. Older versions print a few doubles with more digits.
//! The reader is stricter than Java's in one way: Java turns a value of the wrong type into 0 or
//! `false`, and cuts a number that is too large. This reader refuses such a record.
//!
//! Half of a surrogate pair is no character, and is read as U+FFFD. Java takes such a record too, and
//! an error would cost a query the whole record. The reader logs a warning through `tracing`.
//!
//! ```
//! use headwater_formats::json::{JsonCodec, JsonOptions};
//! use headwater_formats::{SchemaBuilder, Type, Value};
//!
//! let id = SchemaBuilder::new(Type::Int64).build()?;
//! let order = SchemaBuilder::new(Type::Struct).field("id", id).build()?;
//! let codec = JsonCodec::new(&order, JsonOptions::default());
//! let value = codec.decode(&r#"{ "id": 7, "other": [] }"#.into())?;
//! assert_eq!(value, Value::Struct(vec![Value::Int64(7)]));
//! let mut out = Vec::new();
//! codec.encode(&value, &mut out)?;
//! assert_eq!(out, br#"{"id":7}"#);
//! # Ok::<(), headwater_formats::FormatError>(())
//! ```

mod envelope;
mod normalize;
#[cfg_attr(
    not(all(feature = "avro", feature = "json-schema", feature = "protobuf")),
    allow(dead_code, reason = "each format uses a part")
)]
pub(crate) mod number;
pub(crate) mod plan;
pub mod print;
#[cfg_attr(
    not(all(feature = "avro", feature = "json-schema", feature = "protobuf")),
    allow(dead_code, reason = "each format uses a part")
)]
pub(crate) mod raw;
mod read;
pub mod scan;
pub(crate) mod surrogates;
pub(crate) mod template;
mod write;

pub use envelope::EnvelopeReader;
pub use normalize::normalize;
pub(crate) use read::Keep;
#[cfg(feature = "protobuf")]
pub(crate) use read::decode_base64;

use crate::codec::all_or_nothing;
use crate::limits::{JSON_DEFAULT_FILLED_BASE_MAX, JSON_FILLED_BASE_MAX};
use crate::{FormatError, Schema, Value};
use bytes::Bytes;
use bytestring::ByteString;
use plan::{Dialect, Plan};
use scan::StrictScanner;
use std::sync::OnceLock;

/// The settings of Java's `JsonConverter`. The defaults are Java's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JsonOptions {
    /// `decimal.format`. It only counts for writing: the reader takes both forms.
    pub decimal_format: DecimalFormat,
    /// `replace.null.with.default`. If it is off, null stays null where the schema allows it.
    pub replace_null_with_default: bool,
    /// The reader gives a missing field its default, even if null stays null.
    pub fills_missing: bool,
    /// Debezium's `source.snapshot` gets its default, even if other nulls stay.
    pub fills_snapshot_mark: bool,
}

impl Default for JsonOptions {
    fn default() -> Self {
        Self {
            decimal_format: DecimalFormat::Base64,
            replace_null_with_default: true,
            fills_missing: false,
            fills_snapshot_mark: false,
        }
    }
}

/// The form of a decimal in JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DecimalFormat {
    /// A string: the unscaled number in two's complement, in Base64.
    Base64,
    /// A number with all its digits.
    Numeric,
}

/// Reads and writes JSON under one schema, or without a schema. It resolves the schema once.
pub struct JsonCodec {
    schema: Option<Schema>,
    plan: Plan,
    /// The schema as the envelope spells it.
    envelope: OnceLock<Result<Vec<u8>, FormatError>>,
}

impl JsonCodec {
    /// The codec for values of `schema`. The reader skips the keys that a struct does not have.
    pub fn new(schema: &Schema, options: JsonOptions) -> Self {
        Self::with_dialect(Some(schema), options, Dialect::Connect)
    }

    /// The codec for values without a schema.
    ///
    /// An object is a [`Value::Map`]. A number is a [`Value::Int64`] or a [`Value::Float64`]. If it
    /// has too many digits for those, it is a [`Value::Decimal`]. The writer refuses a
    /// [`Value::Struct`], because only a schema has the names of its fields.
    pub fn schemaless() -> Self {
        Self::with_dialect(None, JsonOptions::default(), Dialect::Connect)
    }

    pub(crate) fn with_dialect(
        schema: Option<&Schema>,
        options: JsonOptions,
        dialect: Dialect,
    ) -> Self {
        let plan = Plan::new(schema, options, dialect);
        Self { schema: schema.cloned(), plan, envelope: OnceLock::new() }
    }

    /// The schema of the values.
    pub fn schema(&self) -> Option<&Schema> {
        self.schema.as_ref()
    }

    /// Reads one JSON value. Strings without escapes share the buffer of `json`.
    ///
    /// # Errors
    ///
    /// The text is not JSON, or it does not follow the schema.
    pub fn decode(&self, json: &Bytes) -> Result<Value, FormatError> {
        self.decode_keeping(json, Keep::Declared)
    }

    pub(crate) fn decode_keeping(&self, json: &Bytes, keep: Keep) -> Result<Value, FormatError> {
        read::document(&self.plan, &utf8(json)?, JSON_FILLED_BASE_MAX, keep)
    }

    /// Appends `value` as JSON. A failure leaves `out` as it was.
    ///
    /// # Errors
    ///
    /// The value does not fit the schema.
    pub fn encode(&self, value: &Value, out: &mut Vec<u8>) -> Result<(), FormatError> {
        all_or_nothing(out, |out| write::document(&self.plan, value, out))
    }

    /// Appends `{"schema":..,"payload":..}`, which an [`EnvelopeReader`] reads. A failure leaves
    /// `out` as it was.
    ///
    /// # Errors
    ///
    /// The value does not fit the schema, or the schema is recursive or too long.
    pub fn encode_envelope(&self, value: &Value, out: &mut Vec<u8>) -> Result<(), FormatError> {
        all_or_nothing(out, |out| {
            out.extend_from_slice(self.head()?);
            write::document(&self.plan, value, out)?;
            out.push(b'}');
            Ok(())
        })
    }

    /// The envelope up to its payload.
    fn head(&self) -> Result<&[u8], FormatError> {
        let head = self.envelope.get_or_init(|| envelope::head(self.schema(), self.plan.options));
        head.as_deref().map_err(Clone::clone)
    }

    /// Reads the default of a schema from its text.
    pub(crate) fn decode_default(&self, text: String) -> Result<Value, FormatError> {
        read::document(&self.plan, &text.into(), JSON_DEFAULT_FILLED_BASE_MAX, Keep::Declared)
    }

    /// The work that making this codec took, in about the work for one field.
    #[cfg(feature = "json-schema")]
    pub(crate) fn cost(&self) -> usize {
        let parts = self.plan.shapes.iter().flat_map(|shape| &shape.parts);
        parts.map(|part| 1 + part.key.len() / 64).sum()
    }
}

impl std::fmt::Debug for JsonCodec {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("JsonCodec").field(&self.schema).field(&self.plan.options).finish()
    }
}

fn utf8(json: &Bytes) -> Result<ByteString, FormatError> {
    ByteString::try_from(json.clone()).map_err(|error| scan::not_utf8(&error))
}

/// Appends one JSON value without its white space. All else stays as it was written.
pub fn compact(json: &[u8], out: &mut Vec<u8>) -> Result<(), FormatError> {
    let text = std::str::from_utf8(json).map_err(|error| scan::not_utf8(&error))?;
    let mut scanner = StrictScanner::new(text);
    let value = scanner.skip(0)?;
    scanner.end()?;
    append_compact(value, out);
    Ok(())
}

/// As [`compact`], for JSON that is known to be valid.
pub fn append_compact(json: &str, out: &mut Vec<u8>) {
    out.reserve(json.len());
    scan::without_space(json).for_each(|piece| out.extend_from_slice(piece.as_bytes()));
}
