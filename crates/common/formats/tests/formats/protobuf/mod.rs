//! Protobuf records: the wire, JSON, and the mapping to Connect's schemas.

mod mapping;
mod reflection;
mod wire;

use bytes::Bytes;
use headwater_formats::{Codec, FormatError, Value};
use headwater_schemas::{ParsedSchema, SchemaType};

fn parse(text: &str) -> ParsedSchema {
    ParsedSchema::parse(SchemaType::Protobuf, text, &[]).unwrap()
}

fn proto3(body: &str) -> Codec {
    Codec::new(&parse(&format!("syntax = 'proto3'; {body}"))).unwrap()
}

fn decode(codec: &Codec, body: &[u8]) -> Result<Value, FormatError> {
    codec.decode(&Bytes::copy_from_slice(body))
}

fn encode(codec: &Codec, value: &Value) -> Result<Vec<u8>, FormatError> {
    let mut out = Vec::new();
    codec.encode(value, &mut out).map(|()| out)
}

fn to_json(codec: &Codec, body: &[u8]) -> Result<String, FormatError> {
    let mut out = Vec::new();
    codec.to_json(&Bytes::copy_from_slice(body), &mut out).map(|()| String::from_utf8(out).unwrap())
}

fn from_json(codec: &Codec, json: &str) -> Result<Vec<u8>, FormatError> {
    let mut out = Vec::new();
    codec.from_json(json.as_bytes(), &mut out).map(|()| out)
}

fn row<const N: usize>(values: [Value; N]) -> Value {
    Value::Struct(values.into())
}
