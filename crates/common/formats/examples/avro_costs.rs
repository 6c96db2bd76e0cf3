//! Prints the processor time to decode and to encode one Avro record. It needs Linux.
//!
//! With a path as its argument, it also writes the schema and the records to that file.
//! `crates/common/schemas/tests/schemas/avro/java/Costs.java` reads the file and measures Java.

#![allow(clippy::print_stdout, reason = "the figures are the program's output")]

use base64::Engine;
use bytes::Bytes;
use headwater_formats::Codec;
use headwater_schemas::{ParsedSchema, SchemaType};
use std::hint::black_box;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const RECORDS: usize = 1_000;
const PASSES: usize = 1_000;
const ROUNDS: usize = 5;

const ORDER: &str = r#"{"type": "record", "name": "shop.Order", "fields": [
    {"name": "id", "type": "long"},
    {"name": "created", "type": {"type": "long", "logicalType": "timestamp-millis"}},
    {"name": "customer", "type": "string"},
    {"name": "email", "type": ["null", "string"], "default": null},
    {"name": "status", "type": {"type": "enum", "name": "Status", "symbols": ["NEW", "PAID", "SENT"]}},
    {"name": "total", "type": {"type": "bytes", "logicalType": "decimal", "precision": 12, "scale": 2}},
    {"name": "is_gift", "type": "boolean"},
    {"name": "coupon", "type": ["null", "string"], "default": null},
    {"name": "address", "type": {"type": "record", "name": "Address", "fields": [
        {"name": "street", "type": "string"},
        {"name": "city", "type": "string"},
        {"name": "zip", "type": "int"}]}},
    {"name": "items", "type": {"type": "array", "items": {"type": "record", "name": "Item", "fields": [
        {"name": "sku", "type": "string"},
        {"name": "quantity", "type": "int"},
        {"name": "price", "type": "double"}]}}},
    {"name": "labels", "type": {"type": "map", "values": "string"}}]}"#;

fn order(n: usize) -> serde_json::Value {
    let item = |line| serde_json::json!({"sku": format!("SKU-{:06}", n * 7 + line), "quantity": 1 + line, "price": 9.95});
    serde_json::json!({
        "id": 9_000_000 + n * 37,
        "created": 1_790_000_000_000 + n as u64 * 977,
        "customer": format!("customer-{}", n * 7919),
        "email": (!n.is_multiple_of(4)).then(|| format!("user{n}@example.com")),
        "status": (["NEW", "PAID", "SENT"].get(n % 3)),
        "total": format!("{}.95", n * 3),
        "is_gift": n.is_multiple_of(5),
        "coupon": n.is_multiple_of(10).then_some("WELCOME10"),
        "address": {"street": format!("{n} Harbour Street"), "city": "Rotterdam", "zip": 3000 + n},
        "items": (0..=n % 5).map(item).collect::<Vec<_>>(),
        "labels": {"channel": "web"},
    })
}

fn main() -> Result<()> {
    let schema = ParsedSchema::parse(SchemaType::Avro, ORDER, &[])?;
    let codec = Codec::new(&schema)?;
    let (mut bodies, mut file) = (Vec::new(), schema.canonical().to_owned());
    for n in 0..RECORDS {
        let mut body = Vec::new();
        codec.from_json(order(n).to_string().as_bytes(), &mut body)?;
        file.extend(["\n", &base64::engine::general_purpose::STANDARD.encode(&body)]);
        bodies.push(Bytes::from(body));
    }
    if let Some(path) = std::env::args().nth(1) {
        std::fs::write(path, file)?;
    }
    println!("{} bytes a record", bodies.iter().map(Bytes::len).sum::<usize>() / RECORDS);
    let values = bodies.iter().map(|body| Ok(codec.decode(body)?)).collect::<Result<Vec<_>>>()?;
    measure("decode", &bodies, |body| Ok(black_box(codec.decode(body)).map(drop)?))?;
    let mut out = Vec::new();
    measure("encode", &values, |value| {
        out.clear();
        Ok(codec.encode(value, black_box(&mut out))?)
    })
}

fn measure<T>(name: &str, inputs: &[T], mut work: impl FnMut(&T) -> Result<()>) -> Result<()> {
    let mut rounds = [0; ROUNDS];
    for nanos in &mut rounds {
        let start = process_nanos()?;
        (0..PASSES).try_for_each(|_| inputs.iter().try_for_each(&mut work))?;
        *nanos = (process_nanos()? - start) / (PASSES * inputs.len()) as u64;
    }
    rounds.sort_unstable();
    println!("{name}: {rounds:?} ns of processor time a record");
    Ok(())
}

/// The time of the process in user and kernel mode. Linux counts it in hundredths of a second.
fn process_nanos() -> Result<u64> {
    let stat = std::fs::read_to_string("/proc/self/stat")?;
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    fields.skip(11).take(2).map(|ticks| Ok(ticks.parse::<u64>()? * 10_000_000)).sum()
}
