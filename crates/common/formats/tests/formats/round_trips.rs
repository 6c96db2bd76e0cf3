//! Random schemas and values, through JSON and back in each form. The seeds are fixed.

use crate::garbage::written;
use bytes::Bytes;
use headwater_formats::json::normalize;
use headwater_formats::{Codec, Decimal, JsonForm};
use headwater_schemas::{ParsedSchema, SchemaType};
use headwater_types::SplitMix64;
use prost::Message;
use prost_reflect::{DynamicMessage, SerializeOptions};
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;

const SCHEMAS_COUNT: u64 = 40;
const VALUES_COUNT: usize = 8;
const FORMS: [JsonForm; 3] = [JsonForm::Readable, JsonForm::Standard, JsonForm::Confluent];

struct Random(SplitMix64);

impl Random {
    fn bits(&mut self) -> u64 {
        self.0.draw()
    }

    fn below(&mut self, end: usize) -> usize {
        (self.bits() % end as u64) as usize
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    /// Numbers of every length.
    fn long(&mut self) -> i64 {
        self.bits().cast_signed() >> self.below(64)
    }

    fn double(&mut self) -> f64 {
        let choices = [f64::from_bits(self.bits()), self.long() as f64, self.long() as f64 / 1e3];
        Some(self.pick(&choices)).filter(|number| number.is_finite()).unwrap_or(0.1)
    }

    fn float(&mut self) -> f32 {
        let choices = [f32::from_bits(self.bits() as u32), self.long() as f32];
        Some(self.pick(&choices)).filter(|number| number.is_finite()).unwrap_or(0.1)
    }

    fn text(&mut self) -> String {
        let pieces =
            ["string", "map", "NaN", "12.30", "ü", "😀", "\u{fffd}", "\"", "\\", "\n", "{"];
        (0..self.below(3)).map(|_| self.pick(&pieces)).collect()
    }

    fn keys(&mut self) -> BTreeSet<String> {
        (0..self.below(4)).map(|_| self.text()).collect()
    }
}

fn stored(codec: &Codec, json: &[u8], form: JsonForm) -> Bytes {
    let body = written(|out| codec.from_json_with(json, form, out));
    body.unwrap_or_else(|error| panic!("{form:?} {}: {error}", String::from_utf8_lossy(json)))
}

fn printed(codec: &Codec, body: &Bytes, form: JsonForm) -> Bytes {
    written(|out| codec.to_json_with(body, form, out)).unwrap()
}

fn read(json: &[u8]) -> Value {
    serde_json::from_slice(json).unwrap()
}

fn avro_type(random: &mut Random, depth: usize) -> Value {
    let name = format!("T{}", random.bits());
    match random.below(if depth < 3 { 14 } else { 8 }) {
        0..=3 => {
            json!({ "type": random.pick(&["null", "boolean", "int", "long", "float", "double", "string", "bytes"]) })
        }
        4 => {
            json!({ "type": "bytes", "logicalType": "decimal", "precision": 19, "scale": random.below(5) })
        }
        5 => {
            let (base, logical) = random.pick(&[
                ("int", "date"),
                ("int", "time-millis"),
                ("long", "timestamp-micros"),
            ]);
            json!({ "type": base, "logicalType": logical })
        }
        6 => json!({ "type": "enum", "name": name, "symbols": ["NaN", "map"] }),
        7 => json!({ "type": "fixed", "name": name, "size": 2 }),
        8 => json!({ "type": "array", "items": avro_type(random, depth + 1) }),
        9 => json!({ "type": "map", "values": avro_type(random, depth + 1) }),
        10 => avro_record(random, depth + 1),
        _ => {
            let mut branches: Vec<_> = (0..4).map(|_| avro_type(random, depth + 1)).collect();
            let mut seen = BTreeSet::new();
            branches.retain(|it| {
                it.is_object() && seen.insert(format!("{}{}", it["type"], it["name"]))
            });
            if branches.is_empty() { json!({ "type": "null" }) } else { branches.into() }
        }
    }
}

fn avro_record(random: &mut Random, depth: usize) -> Value {
    let fields: Vec<_> = (0..=random.below(5))
        .map(|index| json!({ "name": format!("f{index}"), "type": avro_type(random, depth) }))
        .collect();
    json!({ "type": "record", "name": format!("T{}", random.bits()), "fields": fields })
}

fn put_long(number: i64, out: &mut Vec<u8>) {
    prost::encoding::encode_varint(((number << 1) ^ (number >> 63)).cast_unsigned(), out);
}

fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    put_long(bytes.len() as i64, out);
    out.extend_from_slice(bytes);
}

/// Writes a random body by Avro's specification, without the codec.
fn avro_body(random: &mut Random, schema: &Value, out: &mut Vec<u8>) {
    if let Some(branches) = schema.as_array() {
        let at = random.below(branches.len());
        put_long(at as i64, out);
        return avro_body(random, &branches[at], out);
    }
    match schema["type"].as_str().unwrap() {
        "null" => {}
        "boolean" => out.push(random.below(2) as u8),
        "int" => put_long((random.long() as i32).into(), out),
        "long" => put_long(random.long(), out),
        "float" => {
            let choices = [random.float(), random.float(), f32::NAN, -0.0];
            out.extend(random.pick(&choices).to_le_bytes());
        }
        "double" => {
            let choices = [random.double(), random.double(), f64::NEG_INFINITY];
            out.extend(random.pick(&choices).to_le_bytes());
        }
        "bytes" if schema["logicalType"] == "decimal" => {
            put_bytes(&Decimal::from(random.long()).to_be_bytes(), out);
        }
        "string" | "bytes" => put_bytes(random.text().as_bytes(), out),
        "enum" => put_long(random.below(2) as i64, out),
        "fixed" => out.extend((random.bits() as u16).to_le_bytes()),
        "record" => {
            for field in schema["fields"].as_array().unwrap() {
                avro_body(random, &field["type"], out);
            }
        }
        collection => {
            let keys = random.keys();
            if !keys.is_empty() {
                put_long(keys.len() as i64, out);
            }
            for key in keys {
                if collection == "map" {
                    put_bytes(key.as_bytes(), out);
                }
                avro_body(random, schema.get("items").unwrap_or(&schema["values"]), out);
            }
            out.push(0);
        }
    }
}

#[test]
fn an_avro_body_comes_back_with_its_bytes() {
    for seed in 0..SCHEMAS_COUNT * 4 {
        let random = &mut Random(SplitMix64::new(seed));
        let schema = avro_record(random, 0);
        let parsed = ParsedSchema::parse(SchemaType::Avro, &schema.to_string(), &[]).unwrap();
        let codec = Codec::new(&parsed).unwrap_or_else(|error| panic!("{schema}: {error}"));
        for _ in 0..VALUES_COUNT {
            let mut body = Vec::new();
            avro_body(random, &schema, &mut body);
            let body = Bytes::from(body);
            for form in FORMS {
                let json = printed(&codec, &body, form);
                assert_eq!(stored(&codec, &json, form), body, "{form:?} {json:?} {schema}");
            }
        }
    }
}

#[test]
fn an_integer_without_a_wrapper_keeps_its_value_in_any_union() {
    for seed in 0..SCHEMAS_COUNT {
        let random = &mut Random(SplitMix64::new(seed));
        let mut branches = ["int", "long", "float", "double"];
        for end in 1..branches.len() {
            branches.swap(end, random.below(end + 1));
        }
        let parsed = ParsedSchema::parse(SchemaType::Avro, &json!(branches).to_string(), &[]);
        let codec = Codec::new(&parsed.unwrap()).unwrap();
        for _ in 0..VALUES_COUNT {
            let number = random.long();
            let body = stored(&codec, number.to_string().as_bytes(), random.pick(&FORMS));
            let mut rest = &body[1..];
            let kept = match branches[usize::from(body[0] / 2)] {
                "float" => f32::from_le_bytes(rest.try_into().unwrap()) as i128,
                "double" => f64::from_le_bytes(rest.try_into().unwrap()) as i128,
                _ => {
                    let zigzag = i128::from(prost::encoding::decode_varint(&mut rest).unwrap());
                    (zigzag >> 1) ^ -(zigzag & 1)
                }
            };
            assert_eq!(kept, i128::from(number), "{branches:?}");
        }
    }
}

const PROTOBUF_TYPES: &str = "int32 sint32 sfixed32 uint32 fixed32 int64 sint64 sfixed64 uint64 fixed64 float double \
    bool string bytes E google.protobuf.Timestamp google.protobuf.Int64Value google.protobuf.Struct Inner Inner \
    google.protobuf.Any google.protobuf.Value google.protobuf.Duration google.protobuf.FieldMask";

/// The key of a map, by the number of its field.
fn key_type(number: usize) -> &'static str {
    ["string", "sint64", "bool"][number % 3]
}

fn map_key(number: usize, text: String) -> String {
    match key_type(number) {
        "sint64" => (text.len() as i64 - 3).to_string(),
        "bool" => text.is_ascii().to_string(),
        _ => text,
    }
}

/// The label and the type of each field.
type Fields = Vec<(&'static str, &'static str)>;

fn protobuf_fields(random: &mut Random) -> Fields {
    let types: Vec<_> = PROTOBUF_TYPES.split_whitespace().collect();
    let labels = ["", "", "optional", "repeated", "map", "oneof"];
    (0..=random.below(8)).map(|_| (random.pick(&labels), random.pick(&types))).collect()
}

fn protobuf_text(name: &str, fields: &Fields) -> String {
    let field = |(&(label, kind), number): (&(&str, &str), usize)| match label {
        "map" => format!("map<{}, {kind}> the_field{number} = {number};", key_type(number)),
        "oneof" => format!("oneof choice{number} {{ {kind} the_field{number} = {number}; }}"),
        _ => format!("{label} {kind} the_field{number} = {number};"),
    };
    format!("message {name} {{ {} }}", fields.iter().zip(1..).map(field).collect::<String>())
}

fn protobuf_message(random: &mut Random, fields: &Fields, inner: &Fields, depth: usize) -> Value {
    let mut members = Map::new();
    for (&(label, kind), number) in fields.iter().zip(1..) {
        if depth > 2 || random.below(4) == 0 {
            continue;
        }
        let (spelling, keys) = (random.pick(&["the_field", "theField"]), random.keys());
        let mut item = || protobuf_value(random, kind, inner, depth);
        let value: Value = match label {
            "map" => keys.into_iter().map(|key| (map_key(number, key), item())).collect(),
            "repeated" => keys.iter().map(|_| item()).collect(),
            _ => item(),
        };
        members.insert(format!("{spelling}{number}"), value);
    }
    members.into()
}

fn protobuf_value(random: &mut Random, kind: &str, inner: &Fields, depth: usize) -> Value {
    match kind {
        "int32" | "sint32" | "sfixed32" => json!(random.long() as i32),
        "uint32" | "fixed32" => json!(random.long() as u32),
        "int64" | "sint64" | "sfixed64" | "google.protobuf.Int64Value" => json!(random.long()),
        "uint64" | "fixed64" => json!(random.long().cast_unsigned().to_string()),
        "float" => json!(format!("{:e}", random.float())),
        "double" => json!(random.double()),
        "bool" => json!(random.below(2) == 0),
        "string" => json!(random.text()),
        "bytes" => json!(random.pick(&["", "AP8=", "AP8", "-_-_"])),
        "E" => json!(random.pick(&[0, 1, -1, 77])),
        "google.protobuf.Timestamp" => {
            json!(random.pick(&["1970-01-01T00:00:00Z", "1969-07-20T21:17:40.000000001+01:00"]))
        }
        "google.protobuf.Any" => {
            json!({ "@type": "type.googleapis.com/Packed", "some_id": random.long() })
        }
        "google.protobuf.Value" => match random.below(3) {
            0 => Value::Null,
            1 => json!(random.text()),
            _ => json!([random.double(), []]),
        },
        "google.protobuf.Duration" => json!(random.pick(&["0s", "-1.5s", "3.000000001s"])),
        "google.protobuf.FieldMask" => json!(random.pick(&["", "a", "a.bC,d"])),
        "google.protobuf.Struct" => {
            json!({ "a": [null, true, random.double(), {}], "b": random.text() })
        }
        _ => protobuf_message(random, inner, inner, depth + 1),
    }
}

#[test]
fn protobuf_agrees_with_prost_reflect_in_both_directions() {
    for seed in 0..SCHEMAS_COUNT {
        let random = &mut Random(SplitMix64::new(seed));
        let (outer, inner) = (protobuf_fields(random), protobuf_fields(random));
        let text = format!(
            "syntax = 'proto3'; {} {} enum E {{ A = 0; B = 1; C = -1; }} \
             message Packed {{ int64 some_id = 1; }}",
            protobuf_text("Outer", &outer),
            protobuf_text("Inner", &inner)
        );
        let parsed = ParsedSchema::parse(SchemaType::Protobuf, &text, &[]).unwrap();
        let codec = Codec::new(&parsed).unwrap();
        let file = parsed.as_protobuf().unwrap().descriptor().unwrap();
        let kind = file.messages().next().unwrap();
        let decoded = |body: &[u8]| DynamicMessage::decode(kind.clone(), body).unwrap();
        let theirs = |json: &[u8]| {
            let mut input = serde_json::Deserializer::from_slice(json);
            decoded(&DynamicMessage::deserialize(kind.clone(), &mut input).unwrap().encode_to_vec())
        };
        for _ in 0..VALUES_COUNT {
            let given = protobuf_message(random, &outer, &inner, 0).to_string();
            let body = stored(&codec, given.as_bytes(), JsonForm::Readable);
            assert_eq!(decoded(&body), theirs(given.as_bytes()), "{given} {text}");
            // prost-reflect reads several spellings, so only its own text shows that ours has the right one.
            let mut reference = serde_json::Serializer::new(Vec::new());
            let options =
                SerializeOptions::new().use_proto_field_name(true).skip_default_fields(false);
            decoded(&body).serialize_with_options(&mut reference, &options).unwrap();
            let readable = printed(&codec, &body, JsonForm::Readable);
            assert_eq!(read(&readable), read(&reference.into_inner()), "{text}");
            for form in FORMS {
                let json = printed(&codec, &body, form);
                assert_eq!(theirs(&json), decoded(&body), "{form:?} {json:?} {text}");
                assert_eq!(stored(&codec, &json, form), body, "{form:?} {json:?} {text}");
            }
        }
    }
}

fn json_schema(random: &mut Random, depth: usize) -> Value {
    match random.below(if depth < 3 { 7 } else { 3 }) {
        0 => json!({ "type": random.pick(&["integer", "number", "boolean"]) }),
        1 => json!({ "type": "string" }),
        2 => json!({ "type": "string", "default": random.text() }),
        3 => json!({ "type": "array", "items": json_schema(random, depth + 1) }),
        4 => json!({ "oneOf": [{ "type": "null" }, json_object(random, depth + 1)] }),
        _ => json_object(random, depth + 1),
    }
}

fn json_object(random: &mut Random, depth: usize) -> Value {
    let properties: Value = (0..=random.below(4))
        .map(|index| (format!("p{index}"), json_schema(random, depth)))
        .collect();
    json!({ "type": "object", "properties": properties })
}

/// A record, and the same with its defaults.
fn json_record(random: &mut Random, schema: &Value) -> (Value, Value) {
    let scalar = match schema["type"].as_str() {
        None => {
            let at = random.below(2);
            return json_record(random, &schema["oneOf"][at]);
        }
        Some("array") => {
            let items = (0..random.below(3)).map(|_| json_record(random, &schema["items"]));
            let (given, filled): (Vec<_>, Vec<_>) = items.unzip();
            return (given.into(), filled.into());
        }
        Some("object") => {
            let (mut given, mut filled) = (Map::new(), Map::new());
            for (name, property) in schema["properties"].as_object().unwrap() {
                if random.below(3) > 0 {
                    let (value, with_defaults) = json_record(random, property);
                    given.insert(name.clone(), value);
                    filled.insert(name.clone(), with_defaults);
                } else if let Some(default) = property.get("default") {
                    filled.insert(name.clone(), default.clone());
                }
            }
            return (given.into(), filled.into());
        }
        Some("integer") => json!(random.long()),
        Some("number") => json!(random.double()),
        Some("boolean") => json!(random.below(2) == 0),
        Some("string") => json!(random.text()),
        Some(_) => Value::Null,
    };
    (scalar.clone(), scalar)
}

#[test]
fn a_json_record_keeps_its_values_and_gains_only_defaults() {
    for seed in 0..SCHEMAS_COUNT {
        let random = &mut Random(SplitMix64::new(seed));
        let schema = json_object(random, 0);
        let parsed = ParsedSchema::parse(SchemaType::Json, &schema.to_string(), &[]).unwrap();
        let codec = Codec::new(&parsed).unwrap();
        for _ in 0..VALUES_COUNT {
            let (given, filled) = json_record(random, &schema);
            let text = format!("{given:#}");
            assert_eq!(read(&written(|out| normalize(text.as_bytes(), out)).unwrap()), given);
            for form in FORMS {
                let body = stored(&codec, text.as_bytes(), form);
                let json = printed(&codec, &body, form);
                let expected = if form == JsonForm::Confluent { &filled } else { &given };
                assert_eq!(&read(&json), expected, "{form:?} {schema}");
                assert_eq!(stored(&codec, &json, form), body, "{form:?} {schema}");
            }
        }
    }
}
