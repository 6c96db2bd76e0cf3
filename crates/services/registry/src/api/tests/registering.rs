//! Ids, versions, compatibility, references and contexts.

use super::{NOW, Rig, avro, holder, with};
use crate::store::Subject;
use serde_json::json;

#[test]
fn one_schema_has_one_id_in_every_subject_and_spelling() {
    let mut rig = Rig::new();
    assert_eq!(rig.register("a", json!({"schema": r#"{ "type": "string" }"#})), 1);
    assert_eq!(
        rig.register(
            "a",
            json!({"schema": "\"string\"", "id": -1, "version": 0, "references": null})
        ),
        1
    );
    assert_eq!(rig.register("b%2Fc", json!({"schema": "\"string\""})), 1);
    assert_eq!(rig.register("d", avro(&["x"])), 2);
    assert_eq!(rig.log.len(), 3);
    // The GUID is the MD5 of the text.
    let guid = "095d71cf-1255-6b9d-5e33-0ad575b3df5d";
    let expected = json!({"guid": guid, "schemaType": "AVRO", "schema": "\"string\""});
    let first = json!({"subject": "a", "version": 1, "ts": NOW, "deleted": false});
    assert_eq!(rig.ok("GET /schemas/ids/1"), with(expected.clone(), first));
    assert_eq!(rig.ok("GET /schemas/ids/1?subject=b/c")["subject"], "b/c");
    assert_eq!(rig.ok("GET /subjects/a/versions/1")["ts"], NOW);
    assert_eq!(
        rig.send("POST /subjects/a/versions", json!({"schema": "\"string\""})),
        with(expected.clone(), json!({"id": 1, "version": 1}))
    );
    assert_eq!(rig.ok(&format!("GET /schemas/guids/{guid}")), expected);
    assert_eq!(rig.ok("GET /schemas/ids/1/schema"), "string");
    assert_eq!(rig.ok("GET /schemas/ids/1/subjects"), json!(["a", "b/c"]));
    assert_eq!(rig.ok("GET /schemas/ids/2/versions"), json!([{"subject": "d", "version": 1}]));
    assert_eq!(rig.ok("GET /subjects?offset=1&limit=1"), json!(["b/c"]));
    assert_eq!(rig.send("POST /subjects/d", avro(&["x"]))["version"], 1);
    assert_eq!(rig.refuses("POST /subjects/d", avro(&["y"])), 40403);
    assert_eq!(rig.refuses("POST /subjects/e", avro(&["x"])), 40401);
    rig.survives_compaction();
}

#[test]
fn each_level_compares_its_versions_in_its_directions() {
    // The history is {a}, {a, b?}. The candidates break one comparison each.
    let candidates: [&[&str]; 4] = [&["a", "b?", "c"], &["a", "b"], &["b?"], &["a", "b?", "c?"]];
    for (level, expected) in [
        ("NONE", [true, true, true, true]),
        ("BACKWARD", [false, true, true, true]),
        ("BACKWARD_TRANSITIVE", [false, false, true, true]),
        ("FORWARD", [true, true, false, true]),
        ("FULL", [false, true, false, true]),
        ("FULL_TRANSITIVE", [false, false, false, true]),
    ] {
        for (fields, expected) in candidates.iter().zip(expected) {
            let mut rig = Rig::new();
            rig.register("s", avro(&["a"]));
            rig.register("s", avro(&["a", "b?"]));
            rig.send("PUT /config/s", json!({"compatibility": level}));
            let verdict = rig.send("POST /compatibility/subjects/s/versions", avro(fields));
            assert_eq!(verdict, json!({"is_compatible": expected}), "{level} {fields:?}");
            let outcome = rig.call("POST /subjects/s/versions", avro(fields));
            assert_eq!(outcome.map_err(|(code, _)| code).err(), (!expected).then_some(40901));
        }
    }
    let mut rig = Rig::new();
    rig.register("s", avro(&["a"]));
    rig.register("s", avro(&["a?"]));
    for (level, expected) in [("FORWARD", true), ("FORWARD_TRANSITIVE", false)] {
        rig.send("PUT /config", json!({"compatibility": level}));
        assert_eq!(
            rig.send("POST /compatibility/subjects/s/versions", avro(&[]))["is_compatible"],
            expected
        );
    }
}

#[test]
fn a_refusal_names_the_field_and_the_rule() {
    let mut rig = Rig::new();
    rig.register("s", avro(&["a"]));
    let (_, message) = rig.call("POST /subjects/s/versions", avro(&["a", "total"])).unwrap_err();
    for part in ["total", "READER_FIELD_MISSING_DEFAULT_VALUE", "BACKWARD", "version 1"] {
        assert!(message.contains(part), "{message}");
    }
    let line = "POST /compatibility/subjects/s/versions/latest?verbose=true";
    assert!(rig.send(line, avro(&["total"]))["messages"][0].as_str().unwrap().contains("total"));
    assert_eq!(rig.send(line, json!({"schema": "{"}))["is_compatible"], false);
    assert_eq!(rig.refuses("POST /compatibility/subjects/s/versions/2", avro(&[])), 40402);
    assert_eq!(
        rig.send("POST /compatibility/subjects/new/versions/latest", avro(&[]))["is_compatible"],
        true
    );
    let other_type = json!({"schemaType": "JSON", "schema": "{}"});
    assert_eq!(rig.refuses("POST /subjects/s/versions", other_type), 40901);
}

#[test]
fn normalizing_makes_two_orders_one_schema() {
    let json = |text: &str| json!({"schemaType": "JSON", "schema": text});
    let (one, other) =
        (json(r#"{"type":"string","title":"t"}"#), json(r#"{"title":"t","type":"string"}"#));
    let mut rig = Rig::new();
    assert_eq!(rig.register("plain", one.clone()), 1);
    assert_eq!(rig.register("plain", other.clone()), 2);
    let id = rig.send("POST /subjects/a/versions?normalize=true", one.clone())["id"].clone();
    assert_eq!(rig.send("POST /subjects/a/versions?normalize=true", other)["id"], id);
    rig.send("PUT /config/b", json!({"normalize": true}));
    assert_eq!(rig.register("b", one), id);
}

#[test]
fn references_resolve_through_several_schemas() {
    let mut rig = Rig::new();
    rig.register("r", avro(&["x"]));
    assert_eq!(rig.register("h", holder("r", -1)), 2);
    assert_eq!(rig.ok("GET /schemas/ids/2")["references"], holder("r", 1)["references"]);
    let top = json!({"schema": r#"["null","H"]"#, "references": [{"name": "H", "subject": "h", "version": 1}]});
    assert_eq!(rig.register("top", top), 3);
    assert_eq!(rig.ok("GET /subjects/r/versions/1/referencedby"), json!([2]));
    // Java's serializer sends the schema of a generated class, with its references written out.
    let resolved = rig.ok("GET /schemas/ids/2?format=resolved")["schema"].clone();
    assert!(resolved.as_str().unwrap().contains(r#""name":"x""#));
    assert_eq!(rig.send("POST /subjects/h", json!({"schema": resolved}))["id"], 2);
    assert_eq!(rig.register("h", json!({"schema": resolved})), 2);
    // The same text with another reference is another schema.
    rig.register("r", avro(&["x", "y?"]));
    assert_eq!(rig.register("h", holder("r", 2)), 5);
    rig.survives_compaction();
}

#[test]
fn each_context_has_its_own_ids() {
    let mut rig = Rig::new();
    assert_eq!(rig.register("a", avro(&["x"])), 1);
    assert_eq!(rig.register(":.dev:r", avro(&["y"])), 1);
    assert_eq!(rig.send("POST /contexts/.dev/subjects/h/versions", holder("r", 1))["id"], 2);
    assert_eq!(rig.ok("GET /contexts"), json!([".", ".dev"]));
    assert_eq!(rig.ok("GET /subjects"), json!([":.dev:h", ":.dev:r", "a"]));
    assert_eq!(rig.ok("GET /subjects?subjectPrefix=:.:"), json!(["a"]));
    assert_eq!(rig.ok("GET /contexts/:.:/subjects"), json!(["a"]));
    assert_eq!(rig.ok("GET /contexts/dev/subjects"), json!([":.dev:h", ":.dev:r"]));
    for (line, fields) in [
        ("GET /schemas/ids/1", ["x"]),
        ("GET /schemas/ids/1?subject=unknown", ["x"]),
        ("GET /schemas/ids/1?subject=r", ["y"]),
        ("GET /schemas/ids/1?subject=:.dev:", ["y"]),
        ("GET /contexts/.dev/schemas/ids/1", ["y"]),
        ("GET /subjects/r/versions/1", ["y"]),
    ] {
        assert_eq!(rig.ok(line)["schema"], avro(&fields)["schema"], "{line}");
    }
    assert_eq!(rig.code("GET /schemas/ids/2"), 40403);
    assert_eq!(rig.code("DELETE /contexts/.dev"), 42211);
    for line in ["h", "h?permanent=true", "r", "r?permanent=true"] {
        rig.ok(&format!("DELETE /contexts/.dev/subjects/{line}"));
    }
    rig.ok("DELETE /contexts/.dev");
    assert_eq!(rig.ok("GET /contexts"), json!(["."]));
    assert_eq!(rig.survives_compaction().register(":.dev:r", avro(&["z"])), 3);
}

#[test]
fn an_import_keeps_ids_and_overwrites_nothing() {
    let mut rig = Rig::new();
    rig.register("a", avro(&["x"]));
    assert_eq!(rig.refuses("PUT /mode", json!({"mode": "IMPORT"})), 42205);
    rig.send("PUT /mode/b", json!({"mode": "import"}));
    let at =
        |fields, id: i32, version: i32| with(avro(fields), json!({"id": id, "version": version}));
    assert_eq!(rig.register("b", at(&["y"], 100, 5)), 100);
    assert_eq!(rig.register("b", at(&["y"], 100, 5)), 100);
    assert_eq!(rig.register("b", at(&["z"], 50, 2)), 50);
    for body in [at(&["w"], 1, 9), at(&["w"], 60, 5), avro(&["w"])] {
        assert_eq!(rig.refuses("POST /subjects/b/versions", body), 42205);
    }
    assert_eq!(rig.ok("GET /subjects/b/versions"), json!([2, 5]));
    assert_eq!(rig.register("c", avro(&["w"])), 101);
    rig.register("b", at(&["v"], i32::MAX, i32::MAX));
    assert_eq!(rig.refuses("POST /subjects/d/versions", avro(&["u"])), 50001);
    rig.survives_compaction();
}

#[test]
fn an_avro_namespace_may_have_a_hyphen_but_a_name_may_not() {
    let record =
        |name| json!({"schema": json!({"type": "record", "name": name, "fields": []}).to_string()});
    let mut rig = Rig::new();
    assert_eq!(rig.register("a", record("my-db.2024.Value")), 1);
    assert_eq!(rig.refuses("POST /subjects/b/versions", record("db.my-value")), 42201);
}

#[test]
fn a_lookup_finds_a_version_that_was_normalized() {
    let sent = json!({"schemaType": "JSON", "schema": r#"{"type":"array","items":{"minimum":1,"default":1},"$id":"a"}"#});
    let proto = json!({"schemaType": "PROTOBUF", "schema": "syntax='proto3'; message M { bool b = 2; bool a = 1; }"});
    let mut rig = Rig::new();
    for (subject, body) in [("j", sent), ("p", proto)] {
        let id = rig
            .send(&format!("POST /subjects/{subject}/versions?normalize=true"), body.clone())["id"]
            .clone();
        assert_eq!(rig.send(&format!("POST /subjects/{subject}"), body)["id"], id);
    }
}

#[test]
fn a_file_of_comments_is_no_schema() {
    let body = json!({"schemaType": "PROTOBUF", "schema": "// later"});
    assert_eq!(Rig::new().refuses("POST /subjects/a/versions", body), 42201);
}

#[test]
fn numbers_and_truth_values_may_come_in_quotes() {
    let mut rig = Rig::new();
    rig.send("PUT /config/r", json!({"normalize": "true"}));
    assert_eq!(rig.ok("GET /config/r")["normalize"], true);
    rig.send("PUT /mode/r", json!({"mode": "IMPORT"}));
    assert_eq!(rig.register("r", with(avro(&["x"]), json!({"id": "7", "version": "3"}))), 7);
    let mut body = holder("r", 3);
    body["references"][0]["version"] = json!("3");
    assert_eq!(rig.register("h", with(body, json!({"id": null}))), 8);
    assert_eq!(rig.refuses("POST /subjects/r/versions", with(avro(&[]), json!({"id": "x"}))), 400);
}

#[test]
fn a_snapshot_keeps_its_state_and_shares_its_schemas() {
    let mut rig = Rig::new();
    rig.register("a", avro(&["x"]));
    let mut before = Rig { store: rig.store.clone(), ..Rig::new() };
    rig.register("b", avro(&["x"]));
    rig.register("c", avro(&["y"]));
    assert_eq!(before.ok("GET /subjects"), json!(["a"]));
    assert_eq!(before.ok("GET /schemas/ids/1/subjects"), json!(["a"]));
    // A copy of the index would have moved the subject's versions.
    let subject = Subject::new(".", "a");
    assert!(std::ptr::eq(before.store.versions(&subject), rig.store.versions(&subject)));
}

#[test]
fn an_invalid_avro_default_passes_without_validate_new_schemas() {
    let text = r#"{"type":"record","name":"R","fields":[{"name":"a","type":"int","default":"x"}]}"#;
    let (mut rig, body) = (Rig::new(), json!({"schema": text}));
    assert_eq!(rig.refuses("POST /subjects/s/versions", body.clone()), 42201);
    rig.send("PUT /config", json!({"validateNewSchemas": false}));
    let verdict = rig.send("POST /compatibility/subjects/s/versions", body.clone());
    assert_eq!(verdict["is_compatible"], true);
    assert_eq!(rig.register("s", body), 1);
}

#[test]
fn validate_fields_requires_the_import_of_a_protobuf_reference() {
    let file = |text: &str, imports: &[&str]| {
        let each = imports.iter().map(|name| json!({"name": name, "subject": name, "version": 1}));
        let (text, references) = (format!("syntax = 'proto3'; {text}"), each.collect::<Vec<_>>());
        json!({"schemaType": "PROTOBUF", "schema": text, "references": references})
    };
    let mut rig = Rig::new();
    rig.register("a.proto", file("message A {}", &[]));
    rig.register("all.proto", file("import public 'a.proto';", &["a.proto"]));
    let without = file("message B { A a = 1; }", &["a.proto"]);
    rig.register("lenient", without.clone());
    rig.send("PUT /config", json!({"validateFields": true}));
    let (code, message) = rig.call("POST /subjects/b/versions", without).unwrap_err();
    assert!(code == 42201 && message.contains("a.proto"), "{message}");
    rig.register("b", file("import 'a.proto'; message B { A a = 1; }", &["a.proto"]));
    rig.register("c", file("import 'all.proto'; message C { A a = 1; }", &["all.proto"]));
}
