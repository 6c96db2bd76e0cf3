//! Schemas in all three formats, with their references, configs, modes, deletions and ids.

use super::support::*;
use crate::support::ask;
use serde_json::{Value, json};

const OPTIONS: &str = "--without connect,sql,rest,console --broker-listen 0 --registry-listen 0";

pub async fn write(platform: &Platform) {
    let mut running = platform.start(OPTIONS);
    let registry = running.registry();
    for (subject, schema) in schemas() {
        register(&registry, subject, schema);
    }
    call(&registry, "PUT /config", json!({"compatibility": "FULL"}));
    call(&registry, "PUT /config/history", json!({"compatibility": "NONE"}));
    call(&registry, "PUT /mode/frozen", json!({"mode": "READONLY"}));
    for (id, kind) in [(7, "int"), (8, "string"), (9, "boolean")] {
        assert_eq!(register(&registry, "history", primitive(kind)), id);
    }
    // The highest id is deleted permanently.
    for version in ["1", "3", "3?permanent=true"] {
        call(&registry, &format!("DELETE /subjects/history/versions/{version}"), Value::Null);
    }
    assert_eq!(register(&registry, ":.other:history", primitive("bytes")), 1);
    check(&registry);
    stop(running);
}

#[test]
fn schemas_keep_their_ids_and_rules() {
    for platform in Platform::upgraded("registry") {
        let mut running = platform.start(OPTIONS);
        let registry = running.registry();
        check(&registry);
        assert_eq!(register(&registry, "history", primitive("double")), 10);
        assert_eq!(register(&registry, ":.other:new", primitive("double")), 2);
        stop(running);
    }
}

fn check(registry: &str) {
    for (id, (subject, schema)) in (1..).zip(schemas()) {
        let stored = get(registry, &format!("/schemas/ids/{id}"));
        assert_eq!(stored["schema"], schema["schema"]);
        assert_eq!(stored["references"], schema["references"]);
        assert_eq!(register(registry, subject, schema), id);
    }
    for (path, expected) in [
        ("/subjects/avro-money/versions/1/referencedby", json!([2])),
        ("/subjects/proto-money/versions/1/referencedby", json!([4])),
        ("/subjects/json-money/versions/1/referencedby", json!([6])),
        ("/subjects/history/versions", json!([2])),
        ("/subjects/history/versions?deleted=true", json!([1, 2])),
        ("/schemas/ids/7/schema", json!("int")),
        ("/subjects/:.other:history/versions/1/schema", json!("bytes")),
        ("/config", json!({"compatibilityLevel": "FULL"})),
        ("/config/history", json!({"compatibilityLevel": "NONE"})),
        ("/mode/frozen", json!({"mode": "READONLY"})),
    ] {
        assert_eq!(get(registry, path), expected, "{path}");
    }
    // The default level allows the removal of a field, but FULL does not.
    let no_fields =
        json!({"schema": r#"{"type":"record","name":"Order","fields":[]}"#}).to_string();
    for (request, body, status) in [
        ("POST /subjects/avro-order/versions", &*no_fields, 409),
        ("POST /subjects/frozen/versions", &*no_fields, 422),
        ("DELETE /subjects/proto-money", "", 422),
        ("GET /schemas/ids/9", "", 404),
    ] {
        let answer = ask(registry, request, "", body);
        assert_eq!(answer.0, status, "{request}: {answer:?}");
    }
}

/// Subjects and their schemas, in the order of the ids. Each order refers to the money before it.
fn schemas() -> [(&'static str, Value); 6] {
    let money = |format: &str, text: &str| json!({"schemaType": format, "schema": text});
    let order = |format: &str, text: &str, name: &str, subject: &str| {
        let reference = json!({"name": name, "subject": subject, "version": 1});
        json!({"schemaType": format, "schema": text, "references": [reference]})
    };
    let avro_money =
        r#"{"type":"record","name":"Money","fields":[{"name":"cents","type":"long"}]}"#;
    let avro_order =
        r#"{"type":"record","name":"Order","fields":[{"name":"total","type":"Money"}]}"#;
    let proto_money = "syntax = \"proto3\";\n\nmessage Money {\n  int64 cents = 1;\n}\n";
    let proto_order = "syntax = \"proto3\";\n\nimport \"money.proto\";\n\nmessage Order {\n  Money total = 1;\n}\n";
    let json_order = r#"{"properties":{"total":{"$ref":"money.json"}}}"#;
    [
        ("avro-money", money("AVRO", avro_money)),
        ("avro-order", order("AVRO", avro_order, "Money", "avro-money")),
        ("proto-money", money("PROTOBUF", proto_money)),
        ("proto-order", order("PROTOBUF", proto_order, "money.proto", "proto-money")),
        ("json-money", money("JSON", r#"{"type":"integer"}"#)),
        ("json-order", order("JSON", json_order, "money.json", "json-money")),
    ]
}

fn primitive(kind: &str) -> Value {
    json!({"schema": json!(kind).to_string()})
}

fn register(registry: &str, subject: &str, schema: Value) -> i64 {
    call(registry, &format!("POST /subjects/{subject}/versions"), schema)["id"].as_i64().unwrap()
}
