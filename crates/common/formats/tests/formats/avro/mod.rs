//! Avro: values, JSON, Connect's schemas, a reader's schema, and damaged records.

mod bad_input;
mod connect;
mod json;
mod properties;
mod resolution;

use bytes::Bytes;
use headwater_formats::Codec;
use headwater_schemas::{ParsedSchema, SchemaType};

fn parse(text: &str) -> ParsedSchema {
    ParsedSchema::parse(SchemaType::Avro, text, &[]).unwrap()
}

fn codec(text: &str) -> Codec {
    Codec::new(&parse(text)).unwrap()
}

fn record(name: &str, fields: &str) -> String {
    format!(r#"{{"type":"record","name":"{name}","fields":[{fields}]}}"#)
}

fn body(codec: &Codec, json: &str) -> Bytes {
    let mut out = Vec::new();
    codec.from_json(json.as_bytes(), &mut out).unwrap_or_else(|error| panic!("{json}: {error}"));
    out.into()
}

fn shown(codec: &Codec, body: &Bytes) -> String {
    let mut out = Vec::new();
    codec.to_json(body, &mut out).unwrap();
    String::from_utf8(out).unwrap()
}

/// A union of `count` records. The later ones have `fields`, in which `@` is the record before.
fn chain(count: usize, fields: &str) -> String {
    let link = |n: usize| record(&format!("R{n}"), &fields.replace('@', &format!("R{}", n - 1)));
    let links: Vec<_> = [record("R0", "")].into_iter().chain((1..count).map(link)).collect();
    format!("[{}]", links.join(","))
}
