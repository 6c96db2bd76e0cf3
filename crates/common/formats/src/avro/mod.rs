//! Avro's binary encoding, with the types that Confluent's `AvroConverter` gives it in Connect.
//!
//! `plan` resolves a schema once. `decode` and `encode` then work by position. Every reader goes
//! through `wire`, which checks each length and count before anything is allocated for it.

mod clock;
mod decode;
mod encode;
mod from_connect;
mod from_json;
mod plan;
mod resolve;
mod to_connect;
mod to_json;
mod transcode;
pub(crate) mod wire;

pub(crate) use from_connect::schema_text;

use self::plan::Plan;
use self::resolve::Resolution;
use crate::style::JsonForm;
use crate::{FormatError, Schema, Value};
use bytes::Bytes;
use headwater_schemas::ParsedSchema;
use std::borrow::Cow;

/// The names by which Confluent's converter keeps Connect's types in Avro, and Avro's in Connect.
mod names {
    pub const UNION: &str = "io.confluent.connect.avro.Union";
    pub const ENUM: &str = "io.confluent.connect.avro.Enum";
    pub const MAP_ENTRY: &str = "io.confluent.connect.avro.MapEntry";
    pub const UNNAMED: &str = "io.confluent.connect.avro.ConnectDefault";
    pub const RECORD_DOC: &str = "io.confluent.connect.avro.record.doc";
    pub const FIELD_DOC: &str = "io.confluent.connect.avro.field.doc.";
    pub const ENUM_DOC: &str = "io.confluent.connect.avro.enum.doc.";
    pub const ENUM_DEFAULT: &str = "io.confluent.connect.avro.enum.default.";
    /// This parameter says that the default belongs to the field and not to its type.
    pub const FIELD_DEFAULT: &str = "io.confluent.connect.avro.field.default";
    pub const FIXED_SIZE: &str = "connect.fixed.size";
    /// The precision of a decimal that names none.
    pub const USUAL_PRECISION: i32 = 64;
}

/// Reads and writes the bodies of one Avro schema. Like Java, it ignores bytes after the value.
pub(crate) struct AvroCodec {
    plan: Plan,
    schema: Schema,
    /// Present if another schema wrote the bodies that this codec reads.
    resolution: Option<Resolution>,
}

impl AvroCodec {
    pub fn new(schema: &ParsedSchema) -> Result<Self, FormatError> {
        let plan = Plan::new(schema)?;
        Ok(Self { schema: to_connect::schema(&plan)?, plan, resolution: None })
    }

    pub fn resolving(writer: &ParsedSchema, reader: &ParsedSchema) -> Result<Self, FormatError> {
        let mut codec = Self::new(reader)?;
        let writer = Plan::new(writer)?;
        // The canonical text would hide a difference in an import.
        if writer.source().formatted("resolved") != reader.formatted("resolved") {
            codec.resolution = Some(Resolution::new(writer, &codec.plan)?);
        }
        Ok(codec)
    }

    pub fn schema(&self) -> &Schema {
        &self.schema
    }

    pub fn decode(&self, body: &Bytes) -> Result<Value, FormatError> {
        decode::decode(&self.plan, self.plan.root, &*self.for_reader(body)?)
    }

    /// A codec that resolves another schema does not see the bytes after the value.
    pub fn decode_prefix(&self, body: &Bytes) -> Result<(Value, usize), FormatError> {
        decode::decode_prefix(&self.plan, &*self.for_reader(body)?)
    }

    pub fn encode(&self, value: &Value, out: &mut Vec<u8>) -> Result<(), FormatError> {
        encode::encode(&self.plan, value, out)
    }

    pub fn to_json(
        &self,
        body: &Bytes,
        form: JsonForm,
        out: &mut Vec<u8>,
    ) -> Result<(), FormatError> {
        to_json::to_json(&self.plan, &self.for_reader(body)?, form, out)
    }

    #[allow(clippy::wrong_self_convention, reason = "the name mirrors `to_json`")]
    pub fn from_json(
        &self,
        json: &[u8],
        form: JsonForm,
        out: &mut Vec<u8>,
    ) -> Result<(), FormatError> {
        from_json::from_json(&self.plan, json, form, out)
    }

    pub fn transcode(&self, body: &[u8], out: &mut Vec<u8>) -> Result<(), FormatError> {
        let mut input = wire::Input::new(body);
        match &self.resolution {
            Some(resolution) => transcode::transcode(resolution, input, out),
            None => input.copy(self.plan.types(), self.plan.root, 0, out),
        }
    }

    #[inline]
    fn for_reader<'a>(&self, body: &'a Bytes) -> Result<Cow<'a, Bytes>, FormatError> {
        if self.resolution.is_none() {
            return Ok(Cow::Borrowed(body));
        }
        let mut out = Vec::with_capacity(body.len() + body.len() / 4);
        self.transcode(body, &mut out)?;
        Ok(Cow::Owned(out.into()))
    }
}
