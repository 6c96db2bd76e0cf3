//! Reads the Avro schema in a setting as MongoDB's own connector does.
//!
//! The registry's reader does not fit: a field's name may be a dotted path here, and logical types have no meaning.

use headwater_connector::Json;
use headwater_formats::json::{JsonCodec, JsonOptions};
use headwater_formats::{Schema, SchemaBuilder, Type};
use std::collections::BTreeMap;

pub(super) const DEFAULT_KEY: &str =
    r#"{"type": "record", "name": "keySchema", "fields": [{"name": "_id", "type": "string"}]}"#;

pub(super) const DEFAULT_VALUE: &str = r#"{"type": "record", "name": "ChangeStream", "fields": [
    {"name": "_id", "type": "string"},
    {"name": "operationType", "type": ["string", "null"]},
    {"name": "fullDocumentBeforeChange", "type": ["string", "null"]},
    {"name": "fullDocument", "type": ["string", "null"]},
    {"name": "ns", "type": ["null", {"type": "record", "name": "ns", "fields": [
        {"name": "db", "type": "string"}, {"name": "coll", "type": ["string", "null"]}]}]},
    {"name": "to", "type": ["null", {"type": "record", "name": "to", "fields": [
        {"name": "db", "type": "string"}, {"name": "coll", "type": ["string", "null"]}]}]},
    {"name": "documentKey", "type": ["string", "null"]},
    {"name": "updateDescription", "type": ["null", {"type": "record", "name": "updateDescription", "fields": [
        {"name": "updatedFields", "type": ["string", "null"]},
        {"name": "removedFields", "type": ["null", {"type": "array", "items": "string"}]},
        {"name": "truncatedArrays", "type": ["null", {"type": "array", "items":
            {"type": "record", "name": "truncatedArray", "fields": [
                {"name": "field", "type": "string"}, {"name": "newSize", "type": "int"}]}}]},
        {"name": "disambiguatedPaths", "type": ["string", "null"]}]}]},
    {"name": "clusterTime", "type": ["string", "null"]},
    {"name": "txnNumber", "type": ["long", "null"]},
    {"name": "lsid", "type": ["null", {"type": "record", "name": "lsid", "fields": [
        {"name": "id", "type": "string"}, {"name": "uid", "type": "string"}]}]}]}"#;

pub(super) fn parse(text: &str) -> Result<Schema, String> {
    // The JSON reader bounds the depth.
    let json: Json =
        serde_json::from_str(text).map_err(|error| format!("it is not JSON: {error}"))?;
    let schema = Records::default().schema(&json, "")?;
    (schema.kind() == Type::Struct)
        .then_some(schema)
        .ok_or_else(|| "it must be a record".to_owned())
}

/// The finished records by their full names.
#[derive(Default)]
struct Records(BTreeMap<String, Schema>);

impl Records {
    fn schema(&mut self, json: &Json, namespace: &str) -> Result<Schema, String> {
        let part = |name| json.get(name).unwrap_or(&Json::Null);
        if let Some(union) = json.as_array() {
            return match union.as_slice() {
                [null, other] | [other, null] if null == "null" => {
                    build(self.schema(other, namespace)?.to_builder().optional())
                }
                _ => Err("a union must consist of null and one other type".to_owned()),
            };
        }
        build(match json.as_str().or(part("type").as_str()).unwrap_or_default() {
            "boolean" => SchemaBuilder::new(Type::Boolean),
            "int" => SchemaBuilder::new(Type::Int32),
            "long" => SchemaBuilder::new(Type::Int64),
            "float" => SchemaBuilder::new(Type::Float32),
            "double" => SchemaBuilder::new(Type::Float64),
            "string" => SchemaBuilder::new(Type::String),
            "bytes" => SchemaBuilder::new(Type::Bytes),
            "array" => SchemaBuilder::array(self.schema(part("items"), namespace)?),
            "map" => {
                let keys = build(SchemaBuilder::new(Type::String))?;
                SchemaBuilder::map(keys, self.schema(part("values"), namespace)?)
            }
            "record" => return self.record(json, part("namespace").as_str().unwrap_or(namespace)),
            name => {
                return self.0.get(&full_name(name, namespace)).cloned().ok_or_else(|| {
                    format!("the type '{name}' is unknown, recursive, an enum or fixed")
                });
            }
        })
    }

    fn record(&mut self, json: &Json, namespace: &str) -> Result<Schema, String> {
        let name_of = |it: &Json| it.get("name").and_then(Json::as_str).map(str::to_owned);
        let name = full_name(&name_of(json).ok_or("a record has no name")?, namespace);
        let namespace = name.rsplit_once('.').map_or("", |it| it.0);
        let mut record = SchemaBuilder::new(Type::Struct).name(&name);
        for field in json.get("fields").and_then(Json::as_array).ok_or("a record has no fields")? {
            let name = name_of(field).ok_or("a field has no name")?;
            let mut schema = self.schema(field.get("type").unwrap_or(&Json::Null), namespace)?;
            // The original drops the default of a union.
            if let Some(default) = field.get("default").filter(|_| !schema.is_optional()) {
                let codec = JsonCodec::new(&schema, JsonOptions::default());
                let default = codec.decode(&default.to_string().into());
                let default = default.map_err(|error| format!("the default of {name}: {error}"))?;
                schema = build(schema.to_builder().default_value(default))?;
            }
            record = record.field(name, schema);
        }
        let record = build(record)?;
        self.0.insert(name, record.clone());
        Ok(record)
    }
}

fn full_name(name: &str, namespace: &str) -> String {
    if name.contains('.') || namespace.is_empty() {
        name.to_owned()
    } else {
        format!("{namespace}.{name}")
    }
}

fn build(builder: SchemaBuilder) -> Result<Schema, String> {
    builder.build().map_err(|error| error.to_string())
}
