//! The bytes after a record's framing, as Confluent's serializers write them.

use super::{CACHED_MAX, ConvertError, Part};
use bytes::Bytes;
use headwater_connector::{Data, Setting, Settings};
use headwater_formats::framing::BodyForm;
use headwater_formats::{Codec, FormatError, ProtobufNulls, Value};
use headwater_registry_client::{ParsedSchema, SchemaType};
use std::collections::BTreeMap;

pub(super) const IGNORES_TRAILING: Setting = Setting::flag(
    "ignore.trailing.bytes",
    "The converter ignores bytes after an Avro key, as Java does. All windows of a key then become one key.",
);

/// The treatment of bytes after an Avro value.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Trailing {
    Ignored,
    /// Two keys that differ only there would become one.
    Refused,
}

impl Trailing {
    pub(super) fn new(settings: &Settings, part: Part) -> Self {
        let is_refused = part == Part::Key && !settings.flag(IGNORES_TRAILING);
        if is_refused { Self::Refused } else { Self::Ignored }
    }
}

pub(super) struct Body {
    codec: Codec,
    form: BodyForm,
}

impl Body {
    pub(super) fn new(
        schema: &ParsedSchema,
        indexes: &[u32],
        nulls: ProtobufNulls,
    ) -> Result<Self, FormatError> {
        let codec = match schema.schema_type() {
            SchemaType::Protobuf => Codec::with_protobuf_nulls(schema, indexes, nulls)?,
            _ => Codec::new(schema)?,
        };
        Ok(Self { codec, form: BodyForm::of(schema) })
    }

    /// Reads Protobuf as `protobuf.precise.types` asks.
    pub(super) fn precise(
        schema: &ParsedSchema,
        indexes: &[u32],
        nulls: ProtobufNulls,
    ) -> Result<Self, FormatError> {
        let codec = Codec::with_precise_protobuf(schema, indexes, nulls)?;
        Ok(Self { codec, form: BodyForm::of(schema) })
    }

    /// Reads as `keep.all.values` asks.
    pub(super) fn keep_all_values(&mut self) {
        headwater_formats::keep_all_values(&mut self.codec);
    }

    pub(super) fn codec(&self) -> &Codec {
        &self.codec
    }

    pub(super) fn encode(&self, value: &Value, out: &mut Vec<u8>) -> Result<(), FormatError> {
        let start = out.len();
        self.codec.encode(value, out).map(|()| self.form.for_record(out, start))
    }

    pub(super) fn decode(&self, body: &Bytes, trailing: Trailing) -> Result<Data, ConvertError> {
        let (value, rest) = self.codec.decode_prefix(&self.form.for_codec(body.clone()))?;
        if rest > 0 && trailing == Trailing::Refused {
            return Err(ConvertError::record(format_args!(
                "{rest} bytes follow the key, and its schema does not describe them: \
                 read such keys with key.converter=ByteArrayConverter"
            )));
        }
        Ok(Data::new(self.codec.schema().clone(), value))
    }
}

/// Adds an entry to a cache of readers. A full cache is emptied first.
pub(super) fn keep<K: Ord, V>(cache: &mut BTreeMap<K, V>, key: K, value: V) -> &V {
    if cache.len() >= CACHED_MAX {
        cache.clear();
    }
    cache.entry(key).or_insert(value)
}
