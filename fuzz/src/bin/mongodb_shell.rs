//! The syntax of MongoDB's shell: any text is refused or read, and plain JSON means what it means to a JSON parser.

#![no_main]

// The parser needs nothing of the driver but its `bson`.
extern crate bson;
extern crate self as mongodb;

#[allow(dead_code, reason = "the connector uses the rest")]
#[path = "../../../crates/connectors/mongodb/src/parse.rs"]
mod parse;

use bson::Bson;
use serde_json::Value;

libfuzzer_sys::fuzz_target!(|text: &str| {
    let read = headwater_fuzz::within((1 << 20) + 16_384 * text.len(), || parse::value(text));
    // A `$`, also an escaped one, may start Extended JSON.
    let is_plain = !text.contains('$') && !text.contains("\\u0024");
    match (read, serde_json::from_str(text).ok().filter(|_| is_plain)) {
        (Ok(bson), Some(json)) => assert!(is_same(&bson, &json), "{bson}"),
        (Err(error), Some(_)) => assert!(error.contains("at most"), "{error}"),
        (_, None) => {}
    }
});

fn is_same(bson: &Bson, json: &Value) -> bool {
    match (bson, json) {
        (Bson::Document(own), Value::Object(other)) => {
            own.len() == other.len()
                && own.iter().all(|(name, own)| other.get(name).is_some_and(|it| is_same(own, it)))
        }
        (Bson::Array(own), Value::Array(other)) => {
            own.len() == other.len() && own.iter().zip(other).all(|(own, it)| is_same(own, it))
        }
        (Bson::String(own), _) => json == own,
        (Bson::Boolean(own), _) => json == own,
        (Bson::Int32(own), _) => json.as_f64() == Some(f64::from(*own)),
        (Bson::Int64(own), _) => json == own,
        (Bson::Double(own), _) => json.as_f64() == Some(*own) && !json.is_i64(),
        (Bson::Decimal128(_), _) => json.is_number() && !json.is_i64(),
        (Bson::Null, _) => json.is_null(),
        _ => false,
    }
}
