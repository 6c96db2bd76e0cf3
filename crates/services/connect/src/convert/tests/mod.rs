//! Tests of the converters, and the values that they share.

mod apicurio;
mod keys;
mod local;
mod nulls;
mod registry;

use super::*;
use headwater_formats::{Schema, SchemaBuilder, Value};

/// Reads `a=1 b=2`.
fn properties(line: &str) -> Properties {
    let pairs = line.split(' ').filter_map(|pair| pair.split_once('='));
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

fn converter(class: &str, settings: &str) -> Converter {
    Converter::new(class, &properties(settings), Part::Value).unwrap()
}

fn refusal(class: &str, settings: &str) -> String {
    Converter::new(class, &properties(settings), Part::Value).err().unwrap()[0].to_string()
}

fn of(kind: Type) -> SchemaBuilder {
    SchemaBuilder::new(kind)
}

fn plain(kind: Type) -> Schema {
    of(kind).build().unwrap()
}

fn record<const N: usize>(name: &str, fields: [(&str, SchemaBuilder); N]) -> SchemaBuilder {
    let add = |all: SchemaBuilder, (name, it): (&str, SchemaBuilder)| {
        all.field(name, it.build().unwrap())
    };
    fields.into_iter().fold(of(Type::Struct).name(name), add)
}

fn data(schema: SchemaBuilder, fields: Vec<Value>) -> Data {
    Data::new(schema.build().unwrap(), Value::Struct(fields))
}

/// It checks that the converter only appends, and that a failure appends nothing.
async fn encode(converter: &mut Converter, data: &Data) -> Result<Option<Bytes>, ConvertError> {
    let mut out = b"kept".to_vec();
    let outcome = converter.encode("t", data, &mut out).await;
    let added = out.strip_prefix(b"kept").unwrap();
    assert!(outcome == Ok(true) || added.is_empty());
    Ok(outcome?.then(|| Bytes::copy_from_slice(added)))
}

async fn round_trip(converter: &mut Converter, data: &Data) -> Data {
    let bytes = encode(converter, data).await.unwrap();
    converter.decode("t", bytes.as_ref()).await.unwrap()
}

fn shown(data: &Data) -> String {
    let mut out = Vec::new();
    write_display(data.schema.as_ref(), &data.value, &mut out).unwrap();
    String::from_utf8(out).unwrap()
}
