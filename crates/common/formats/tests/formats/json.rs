//! Plain JSON and Connect's envelope.

use bytes::Bytes;
use headwater_formats::json::{DecimalFormat, EnvelopeReader, JsonCodec, JsonOptions};
use headwater_formats::limits::VALUE_DEPTH_MAX;
use headwater_formats::{FormatError, Schema, SchemaBuilder, Type, Value};
use proptest::prelude::*;

fn scalar(kind: Type) -> Schema {
    SchemaBuilder::new(kind).build().unwrap()
}

fn codec(schema: &Schema) -> JsonCodec {
    JsonCodec::new(schema, JsonOptions::default())
}

fn decode(codec: &JsonCodec, text: &str) -> Result<Value, FormatError> {
    codec.decode(&Bytes::copy_from_slice(text.as_bytes()))
}

fn encode(codec: &JsonCodec, value: &Value) -> String {
    let mut out = Vec::new();
    codec.encode(value, &mut out).unwrap();
    String::from_utf8(out).unwrap()
}

#[test]
fn envelopes_have_the_bytes_of_javas_converter() {
    let mut differences = Vec::new();
    for line in include_str!("../json-converter/cases.tsv").lines() {
        let [format, replace, input, java] = line.split('\t').collect::<Vec<_>>()[..] else {
            panic!("a case has four columns: {line}");
        };
        let mut options = JsonOptions::default();
        options.replace_null_with_default = replace == "true";
        if format == "NUMERIC" {
            options.decimal_format = DecimalFormat::Numeric;
        }
        let mut out = Vec::new();
        let result =
            EnvelopeReader::new(options).decode(&input.into()).and_then(|(schema, value)| {
                let codec =
                    schema.map_or_else(JsonCodec::schemaless, |it| JsonCodec::new(&it, options));
                codec.encode_envelope(&value, &mut out)
            });
        let ours = if result.is_ok() { str::from_utf8(&out).unwrap() } else { "refused" };
        if ours != java {
            differences.push(format!("{input}\n  Java: {java}\n  ours: {ours} {result:?}"));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
fn the_envelope_reader_follows_changing_schemas() {
    let mut reader = EnvelopeReader::new(JsonOptions::default());
    for (name, expected) in [
        ("int8", Value::Int8(1)),
        ("int8", Value::Int8(1)),
        ("int16", Value::Int16(1)),
        ("int8", Value::Int8(1)),
    ] {
        let record = format!(r#"{{"schema": {{"type":"{name}"}}, "payload":1}}"#);
        let (schema, value) = reader.decode(&record.into()).unwrap();
        assert_eq!((schema.unwrap().kind().as_str(), value), (name, expected));
    }
}

#[test]
fn floats_that_json_lacks_are_strings() {
    let doubles = codec(&SchemaBuilder::array(scalar(Type::Float64)).build().unwrap());
    let text = r#"["NaN","Infinity","-Infinity",-0.0]"#;
    assert_eq!(encode(&doubles, &decode(&doubles, text).unwrap()), text);
}

#[test]
fn a_value_that_would_change_is_refused_with_its_path() {
    let item = SchemaBuilder::new(Type::Struct).field("count", scalar(Type::Int8)).build().unwrap();
    let items = SchemaBuilder::array(item).build().unwrap();
    let order = codec(&SchemaBuilder::new(Type::Struct).field("items", items).build().unwrap());
    for (count, reason) in [
        ("128", "the number does not fit int8"),
        ("1.5", "the number does not fit int8"),
        ("1e999999999", "the number does not fit int8"),
        ("1e-999", "the number does not fit int8"),
        ("\"1\"", "expected int8, found string"),
        ("null", "expected int8, found null"),
    ] {
        let text = format!(r#"{{"items":[{{"count":1}},{{"count":{count}}}]}}"#);
        let error = decode(&order, &text).unwrap_err();
        assert_eq!(error.to_string(), format!("items[1].count: {reason}"));
    }
    let mut out = b"kept".to_vec();
    let value = Value::Struct(vec![Value::Array(vec![Value::Struct(vec![true.into()])])]);
    let error = order.encode(&value, &mut out).unwrap_err();
    assert_eq!(error.to_string(), "items[0].count: expected int8, found boolean");
    assert_eq!(out, b"kept");
}

#[test]
fn numbers_without_a_schema_keep_their_digits() {
    let any = JsonCodec::schemaless();
    let text = "[1,1.5,18446744073709551616,0.12345678901234567890123,1E+400,1E-400]";
    let value = decode(&any, text).unwrap();
    let Value::Array(items) = &value else { panic!("{value:?}") };
    let types: Vec<_> = items.iter().map(Value::type_name).collect();
    assert_eq!(types, ["int64", "float64", "decimal", "decimal", "decimal", "decimal"]);
    assert_eq!(encode(&any, &value), text);
    assert_eq!(decode(&any, " ").unwrap(), Value::Null);
}

#[test]
fn half_of_a_surrogate_pair_is_marked_and_the_record_stays_readable() {
    let value = decode(&codec(&scalar(Type::String)), r#""cut \ud83d""#).unwrap();
    assert_eq!(value, Value::from("cut \u{fffd}"));
}

#[test]
fn broken_json_is_refused() {
    let texts = [
        "[1,]",
        "[1 2]",
        "{\"a\"}",
        "{a:1}",
        "tru",
        "-",
        "1.",
        "1e",
        "\"a",
        "\"\n\"",
        "\"\\x\"",
        "\"\\u12\"",
        "1 1",
        "[}",
        "NaN",
    ];
    for text in texts {
        let error = decode(&JsonCodec::schemaless(), text).unwrap_err();
        assert!(error.reason().starts_with("invalid JSON"), "{text}: {error}");
    }
    assert!(JsonCodec::schemaless().decode(&Bytes::from_static(b"\"\xff\"")).is_err());
}

#[test]
fn depth_is_bounded_for_reading_skipping_and_writing() {
    let nested = |depth| "[".repeat(depth) + &"]".repeat(depth);
    let any = JsonCodec::schemaless();
    let deepest = decode(&any, &nested(VALUE_DEPTH_MAX)).unwrap();
    assert_eq!(encode(&any, &deepest), nested(VALUE_DEPTH_MAX));
    assert!(any.encode(&Value::Array(vec![deepest]), &mut Vec::new()).is_err());
    for depth in [VALUE_DEPTH_MAX + 1, 1_000_000] {
        assert!(decode(&any, &nested(depth)).unwrap_err().reason().contains("levels deep"));
        let unknown = format!("{{\"a\":{}}}", nested(depth));
        let error = decode(&codec(&scalar(Type::Struct)), &unknown).unwrap_err();
        assert!(error.reason().contains("levels deep"));
    }
}

#[test]
fn a_recursive_type_works_plain_and_is_refused_in_the_envelope() {
    let next = SchemaBuilder::reference(0).optional().build().unwrap();
    let node = SchemaBuilder::new(Type::Struct).field("next", next).build().unwrap();
    let list = codec(&node.clone().with_definitions(vec![node]).unwrap());
    let text = "{\"next\":".repeat(VALUE_DEPTH_MAX) + "null" + &"}".repeat(VALUE_DEPTH_MAX);
    let value = decode(&list, &text).unwrap();
    assert_eq!(encode(&list, &value), text);
    let error = list.encode_envelope(&value, &mut Vec::new()).unwrap_err();
    assert!(error.reason().contains("recursive"));
}

#[test]
fn missing_fields_cannot_make_a_short_record_huge() {
    let optional = SchemaBuilder::new(Type::Int8).optional().build().unwrap();
    let add = |wide: SchemaBuilder, index: i32| wide.field(index.to_string(), optional.clone());
    let wide = (0..2_000).fold(SchemaBuilder::new(Type::Struct), add).build().unwrap();
    let rows = codec(&SchemaBuilder::array(wide).build().unwrap());
    assert!(decode(&rows, "[{},{}]").is_ok());
    let error = decode(&rows, &format!("[{}{{}}]", "{},".repeat(5_000))).unwrap_err();
    assert!(error.reason().contains("too many fields"), "{error}");
}

proptest! {
    #[test]
    fn serde_json_agrees_on_strings_and_doubles(text in any::<String>(), tail in "[\\x00-\\x22\\\\]{0,3}", number in prop::num::f64::NORMAL) {
        let (any, text) = (JsonCodec::schemaless(), text + &tail);
        let value = Value::Array(vec![text.as_str().into(), number.into()]);
        let ours = encode(&any, &value);
        prop_assert_eq!(&serde_json::from_str::<(String, f64)>(&ours).unwrap().0, &text);
        prop_assert_eq!(&decode(&any, &ours).unwrap(), &value);
        prop_assert_eq!(decode(&any, &serde_json::to_string(&(text, number)).unwrap()).unwrap(), value);
    }
}
