//! A sample record for a schema, as the JSON that the form sends.
//!
//! A sample fills optional fields too, and leaves out the one that would repeat a recursive type. For Avro and Protobuf
//! it is built in binary, so that the codec gives it the same form as each record on the page.

mod avro;
mod json_schema;
mod protobuf;

use bytes::Bytes;
use headwater_formats::Codec;
use headwater_schemas::ParsedSchema;
use serde::Serialize;
use ts_rs::TS;

/// Beyond this depth, or after so many values, a sample has only what its schema requires.
const FULL_DEPTH_MAX: usize = 12;
const FULL_STEPS_MAX: usize = 2_000;
/// Beyond these there is no sample.
const DEPTH_MAX: usize = 60;
const STEPS_MAX: usize = 20_000;
/// The longest string or fixed type in a sample.
const TEXT_BYTES_MAX: usize = 1_024;

#[derive(Serialize, TS)]
pub(super) struct RecordSample {
    text: String,
    /// The reason why the schema rejects the text. A JSON Schema can have rules that no sample meets.
    problem: Option<String>,
}

pub(super) fn of(schema: &ParsedSchema) -> Result<RecordSample, String> {
    let codec = Codec::new(schema).map_err(|error| error.to_string())?;
    let check = |text: String| {
        let problem = codec.from_json(text.as_bytes(), &mut Vec::new()).err();
        RecordSample { problem: problem.map(|it| it.to_string()), text }
    };
    let none = "its records are endless or too large";
    if let Some(schema) = schema.as_json_schema() {
        let mut samples = json_schema::candidates(schema).map(check);
        let first = samples.next().ok_or(none)?;
        let valid = first.problem.as_ref().and_then(|_| samples.find(|it| it.problem.is_none()));
        return Ok(valid.unwrap_or(first));
    }
    let body = schema.as_avro().and_then(avro::body);
    let body = body.or_else(|| protobuf::body(schema.as_protobuf()?)).ok_or(none)?;
    let mut json = Vec::new();
    codec.to_json(&Bytes::from(body), &mut json).map_err(|error| error.to_string())?;
    Ok(check(String::from_utf8_lossy(&json).into_owned()))
}

/// The state of a walk through a schema.
struct Walk<T> {
    /// The types around the current value.
    path: Vec<T>,
    steps: usize,
}

impl<T: PartialEq> Walk<T> {
    fn new() -> Walk<T> {
        Walk { path: Vec::new(), steps: 0 }
    }

    /// Counts a value. It gives `None` if the sample is too large.
    fn step(&mut self) -> Option<()> {
        self.steps += 1;
        (self.steps <= STEPS_MAX).then_some(())
    }

    /// Counts a long text or list as several values.
    fn spend(&mut self, length: usize) {
        self.steps += length / 16;
    }

    /// Builds the value of a type, unless that type is already around it.
    fn within<V>(&mut self, id: T, build: impl FnOnce(&mut Self) -> Option<V>) -> Option<V> {
        self.step()?;
        if self.path.len() >= DEPTH_MAX || self.path.contains(&id) {
            return None;
        }
        self.path.push(id);
        let value = build(self);
        self.path.pop();
        value
    }

    /// Whether the sample has room for optional parts.
    fn has_room(&self) -> bool {
        self.path.len() < FULL_DEPTH_MAX && self.steps < FULL_STEPS_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_schemas::SchemaType::{self, Avro, Json, Protobuf};
    use serde_json::{Value, json};

    fn sample(kind: SchemaType, text: &str) -> Result<RecordSample, String> {
        of(&ParsedSchema::parse(kind, text, &[]).unwrap())
    }

    /// A sample that encodes.
    fn valid(kind: SchemaType, text: &str) -> Value {
        let RecordSample { text, problem } = sample(kind, text).unwrap();
        assert_eq!(problem, None, "{text}");
        serde_json::from_str(&text).unwrap()
    }

    #[test]
    fn an_avro_sample_encodes() {
        let node = valid(
            Avro,
            r#"{"type":"record","name":"Node","fields":[
                {"name":"note","type":["null","string"]},
                {"name":"next","type":["Node","null"]},
                {"name":"children","type":{"type":"array","items":"Node"}},
                {"name":"scores","type":{"type":"map","values":["float","double","boolean"]}},
                {"name":"kind","type":{"type":"enum","name":"Kind","symbols":["LEAF"]}},
                {"name":"hash","type":{"type":"fixed","name":"Hash","size":3}},
                {"name":"id","type":{"type":"string","logicalType":"uuid"}},
                {"name":"day","type":{"type":"int","logicalType":"date"}},
                {"name":"price","type":{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}}]}"#,
        );
        let found =
            json!([node["note"], node["next"], node["children"], node["kind"], node["day"]]);
        assert_eq!(found, json!(["string", null, [], "LEAF", "1970-01-01"]));
        let endless = r#"{"type":"record","name":"A","fields":[{"name":"a","type":"A"}]}"#;
        assert!(sample(Avro, endless).is_err());
    }

    #[test]
    fn a_protobuf_sample_encodes() {
        let node = valid(
            Protobuf,
            r#"syntax = "proto3";
            import "google/protobuf/any.proto";
            import "google/protobuf/struct.proto";
            import "google/protobuf/timestamp.proto";
            message Node {
                string name = 1; Node next = 2; repeated Node children = 3; map<string, int32> scores = 4;
                oneof choice { Node other = 5; bool flag = 6; string text = 7; }
                google.protobuf.Any any = 8; google.protobuf.Struct more = 9; google.protobuf.Timestamp at = 10;
            }"#,
        );
        let found =
            json!([node["name"], node["children"], node["scores"], node["flag"], node["text"]]);
        assert_eq!(found, json!(["string", [], {"string": 0}, false, null]));
        let required = "syntax = \"proto2\"; message A { required int32 id = 1; }";
        assert_eq!(valid(Protobuf, required), json!({"id": 0}));
    }

    #[test]
    fn a_json_schema_sample_meets_its_rules() {
        let schema = json!({
            "type": "object",
            "required": ["sku", "count", "next", "tags", "mail", "base"],
            "properties": {
                "sku": {"type": "string", "pattern": r"^[A-Z]{2}-\d+$"},
                "count": {"type": "integer", "exclusiveMinimum": 10, "multipleOf": 4},
                "next": {"oneOf": [{"type": "null"}, {"$ref": "#"}]},
                "tags": {"type": "array", "minItems": 2, "items": {"type": "string", "maxLength": 3}},
                "mail": {"type": ["null", "string"], "format": "email"},
                "base": {"allOf": [{"properties": {"a": {"const": 1}}}, {"properties": {"b": {"enum": ["x"]}}}]},
            },
        });
        let node = valid(Json, &schema.to_string());
        let found =
            json!([node["sku"], node["count"], node["tags"], node["base"], node["next"]["next"]]);
        assert_eq!(found, json!(["AA-0", 12, ["str", "str"], {"a": 1, "b": "x"}, null]));
        assert_eq!(valid(Json, r#"{"type":"integer","default":"wrong"}"#), json!(0));
        let unmet = sample(Json, r#"{"type":"string","not":{"type":"string"}}"#).unwrap();
        assert!(unmet.problem.is_some());
    }

    #[test]
    fn a_schema_that_doubles_at_each_level_has_a_small_sample() {
        let level = |at: usize| format!("message M{at} {{ M{0} a = 1; M{0} b = 2; }}", at + 1);
        let levels: String = (0..16).map(level).collect();
        let text = format!("syntax = \"proto3\"; {levels} message M16 {{}}");
        assert!(valid(Protobuf, &text).to_string().len() < 100_000);
    }

    #[test]
    fn a_long_name_counts_each_time_that_it_occurs() {
        let field = json!({"name": "n".repeat(1_000), "type": "int"});
        let mut schema = json!({"type": "record", "name": "R0", "fields": [field]});
        for level in 1..10 {
            let again = json!({"name": "b", "type": format!("R{}", level - 1)});
            let fields = json!([{"name": "a", "type": schema}, again]);
            schema = json!({"type": "record", "name": format!("R{level}"), "fields": fields});
        }
        assert!(sample(Avro, &schema.to_string()).err().unwrap().contains("too large"));
    }
}
