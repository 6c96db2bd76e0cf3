//! The converters of one primitive type: texts, bytes, booleans and numbers.

use super::{ConvertError, write_display};
use bytes::Bytes;
use bytestring::ByteString;
use headwater_connector::{Data, Finding, Setting};
use headwater_formats::{Schema, SchemaBuilder, Type, Value, lossy_utf8};

pub(super) const STRING_SETTINGS: &[Setting] =
    &[Setting::text("converter.encoding", "The character set of the texts.")
        .or("UTF-8")
        .one_of(&["UTF-8", "UTF8"])];

/// It holds the optional schema of its type.
pub(super) struct Plain(Schema);

impl Plain {
    pub(super) fn new(kind: Type) -> Result<Self, Finding> {
        let schema = SchemaBuilder::new(kind).optional().build();
        schema.map(Self).map_err(|error| Finding::new("", error))
    }

    pub(super) fn encode(&self, data: &Data, out: &mut Vec<u8>) -> Result<bool, ConvertError> {
        match (self.0.kind(), &data.value) {
            (_, Value::Null) => return Ok(false),
            (Type::String, value) => write_display(data.schema.as_ref(), value, out)?,
            (Type::Bytes, Value::Bytes(bytes)) => out.extend_from_slice(bytes),
            (Type::Boolean, Value::Boolean(value)) => out.push(u8::from(*value)),
            (Type::Int16, Value::Int16(number)) => out.extend(number.to_be_bytes()),
            (Type::Int32, Value::Int32(number)) => out.extend(number.to_be_bytes()),
            (Type::Int64, Value::Int64(number)) => out.extend(number.to_be_bytes()),
            (Type::Float32, Value::Float32(number)) => out.extend(number.to_be_bytes()),
            (Type::Float64, Value::Float64(number)) => out.extend(number.to_be_bytes()),
            (kind, value) => {
                let found = value.type_name();
                let reason = format!("the converter takes only {kind}, and the value is {found}");
                return Err(ConvertError::record(reason));
            }
        }
        Ok(true)
    }

    pub(super) fn decode(&self, bytes: Option<&Bytes>) -> Result<Data, ConvertError> {
        let Some(bytes) = bytes else { return Ok(Data::new(self.0.clone(), Value::Null)) };
        let (kind, all) = (self.0.kind(), &bytes[..]);
        let value: Option<Value> = match (kind, all) {
            (Type::String, _) => Some(lossy_text(bytes).into()),
            (Type::Bytes, _) => Some(bytes.clone().into()),
            (Type::Boolean, [byte @ (0 | 1)]) => Some((*byte == 1).into()),
            (Type::Int16, _) => all.try_into().ok().map(|it| i16::from_be_bytes(it).into()),
            (Type::Int32, _) => all.try_into().ok().map(|it| i32::from_be_bytes(it).into()),
            (Type::Int64, _) => all.try_into().ok().map(|it| i64::from_be_bytes(it).into()),
            (Type::Float32, _) => all.try_into().ok().map(|it| f32::from_be_bytes(it).into()),
            (Type::Float64, _) => all.try_into().ok().map(|it| f64::from_be_bytes(it).into()),
            _ => None,
        };
        value.map(|value| Data::new(self.0.clone(), value)).ok_or_else(|| {
            ConvertError::record(format_args!("these {} bytes are no {kind}", all.len()))
        })
    }
}

/// As in Java, U+FFFD takes the place of bytes that are not UTF-8.
pub(crate) fn lossy_text(bytes: &Bytes) -> ByteString {
    ByteString::try_from(bytes.clone()).unwrap_or_else(|_| lossy_utf8(bytes).into_owned().into())
}
