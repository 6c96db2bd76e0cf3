//! Feeds any bytes to the schema parsers and to the codecs. The fuzz targets `schema_texts` and
//! `schema_records` run these functions too.

use bytes::Bytes;
use headwater_formats::json::{EnvelopeReader, JsonCodec, JsonOptions};
use headwater_formats::{Codec, FormatError, framing, schema_text};
use headwater_schemas::json::Json;
use headwater_schemas::{ParsedSchema, SchemaType};
use std::sync::LazyLock;

const AVRO: &str = r#"{"type":"record","name":"Order","namespace":"shop","fields":[
{"name":"id","type":"long"},{"name":"paid","type":"boolean","default":false},
{"name":"note","type":["null","string"],"default":null},{"name":"raw","type":"bytes"},
{"name":"total","type":{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}},
{"name":"day","type":{"type":"int","logicalType":"date"}},{"name":"rate","type":"double"},
{"name":"state","type":{"type":"enum","name":"State","symbols":["NEW","DONE"]}},
{"name":"either","type":["int","float",{"type":"fixed","name":"Two","size":2}]},
{"name":"tags","type":{"type":"map","values":{"type":"array","items":"string"}}},
{"name":"next","type":["null","Order"]}]}"#;

const PROTOBUF: &str = r#"syntax = "proto3"; package shop;
import "google/protobuf/timestamp.proto"; import "google/protobuf/wrappers.proto";
message Order { int64 id = 1; bool paid = 2; optional string note = 3; bytes raw = 4;
  repeated sint32 counts = 5; double rate = 6; State state = 7; map<string, Item> items = 8;
  oneof either { fixed32 number = 9; string word = 10; } Order next = 11; reserved 12;
  google.protobuf.Timestamp at = 13; google.protobuf.StringValue wrapped = 14 [deprecated = true];
  message Item { uint64 size = 1; repeated string tags = 2; } enum State { NEW = 0; DONE = 1; } }"#;

const JSON_SCHEMA: &str = r##"{"title":"Order","type":"object","required":["id"],"properties":{
"id":{"type":"integer","minimum":0},"paid":{"type":"boolean","default":false},
"note":{"type":["string","null"],"pattern":"^[a-z]*$"},"raw":{"type":"string","connect.type":"bytes"},
"total":{"type":"number","title":"org.apache.kafka.connect.data.Decimal","connect.type":"bytes",
"connect.parameters":{"scale":"2"}},"state":{"enum":["NEW","DONE"]},"any":{},
"either":{"oneOf":[{"type":"number"},{"$ref":"#/definitions/item"}]},
"tags":{"type":"object","additionalProperties":{"type":"array","items":{"type":"string"}}},
"next":{"$ref":"#"}},"definitions":{"item":{"allOf":[{"properties":{"a":{"const":1}}},{}]}}}"##;

/// A valid schema of each kind.
pub const SCHEMAS: [(SchemaType, &str); 3] =
    [(SchemaType::Avro, AVRO), (SchemaType::Protobuf, PROTOBUF), (SchemaType::Json, JSON_SCHEMA)];

/// The parsed [`SCHEMAS`] and their codecs.
pub static CODECS: LazyLock<[(ParsedSchema, Codec); 3]> = LazyLock::new(|| {
    SCHEMAS.map(|(kind, text)| {
        let parsed = ParsedSchema::parse(kind, text, &[]).unwrap();
        let codec = Codec::new(&parsed).unwrap();
        (parsed, codec)
    })
});

/// The bytes that [`schema`] or [`record`] may allocate for `input`, freed or not.
pub fn allowed_bytes(input: &[u8]) -> usize {
    (64 << 20) + 8192 * input.len()
}

/// Takes a text as a schema of the kind that `choice` picks. Returns whether it is one.
pub fn schema(choice: u8, text: &str) -> bool {
    let (known, _) = &CODECS[usize::from(choice) % CODECS.len()];
    let kind = known.schema_type();
    let Ok(parsed) = ParsedSchema::parse(kind, text, &[]) else { return false };
    let _ = (parsed.name(), parsed.field_names(), parsed.differences(known));
    let _ = (known.differences(&parsed), parsed.differences(&parsed));
    let _ = ["serialized", "ignore_extensions", "resolved"].map(|format| parsed.formatted(format));
    let normalized = parsed.normalized();
    if parsed.validate().is_ok() {
        // A registry stores one of these texts, and must load it at its next start.
        for stored in [parsed.canonical(), &normalized] {
            let loaded = ParsedSchema::parse(kind, stored, &[]);
            assert!(loaded.is_ok(), "{stored}: {:?}", loaded.err());
        }
    }
    if let Ok(codec) = Codec::new(&parsed) {
        assert_eq!(codec.schema(), Codec::new(&parsed).unwrap().schema());
        let _ = SCHEMAS.map(|(kind, _)| schema_text(codec.schema(), kind));
        for body in [&[][..], &[0; 32], &[2; 32], b"{}"] {
            body_of(&codec, &Bytes::from_static(body));
        }
    }
    true
}

/// Takes bytes as a body, as JSON for people, as an envelope and as framing. Returns whether they
/// are a body of the schema that `choice` picks.
pub fn record(choice: u8, bytes: &[u8]) -> bool {
    let (_, codec) = &CODECS[usize::from(choice) % CODECS.len()];
    let bytes = Bytes::copy_from_slice(bytes);
    let _ = (framing::read(&bytes), framing::read_indexes(&bytes));
    if let Ok(body) = written(|out| codec.from_json(&bytes, out)) {
        written(|out| codec.to_json(&body, out)).expect("a written body can be printed");
    }
    let plain = JsonCodec::schemaless();
    if let Ok(value) = plain.decode(&bytes) {
        plain.decode(&written(|out| plain.encode(&value, out)).unwrap()).unwrap();
    }
    let options = JsonOptions::default();
    if let Ok((Some(schema), value)) = EnvelopeReader::new(options).decode(&bytes) {
        schema.check(&value).expect("a value that was read fits its schema");
        let _ = written(|out| JsonCodec::new(&schema, options).encode_envelope(&value, out));
    }
    body_of(codec, &bytes)
}

fn body_of(codec: &Codec, body: &Bytes) -> bool {
    if let Ok(json) = written(|out| codec.to_json(body, out)) {
        assert!(!json.contains(&b'\n'));
        if let Ok(again) = written(|out| codec.from_json(&json, out)) {
            let printed = written(|out| codec.to_json(&again, out)).unwrap();
            assert_eq!(sorted(&printed), sorted(&json));
        }
    }
    let Ok(value) = codec.decode(body) else { return false };
    codec.schema().check(&value).expect("a value that was read fits its schema");
    if let Ok(again) = written(|out| codec.encode(&value, out)) {
        codec.decode(&again).expect("a written body can be read");
    }
    true
}

/// The entries of a Protobuf map have no order.
fn sorted(json: &[u8]) -> Option<Json> {
    let mut tree = Json::parse(str::from_utf8(json).unwrap()).ok()?;
    tree.sort_keys();
    Some(tree)
}

/// The bytes that `write` appends.
pub fn written(
    write: impl FnOnce(&mut Vec<u8>) -> Result<(), FormatError>,
) -> Result<Bytes, FormatError> {
    let mut out = Vec::new();
    write(&mut out).map(|()| out.into())
}
