//! The bytes of `_schemas`, as we write them and as other registries have.

use super::{Rig, avro, with};
use serde_json::json;

#[test]
fn records_have_confluents_keys_and_values() {
    let mut rig = Rig::new();
    rig.register("s", json!({"schema": "\"int\""}));
    rig.register(":.dev:j", json!({"schemaType": "JSON", "schema": "{}"}));
    rig.send("PUT /config", json!({"compatibility": "FULL"}));
    rig.send("PUT /mode/s", json!({"mode": "READWRITE"}));
    rig.ok("DELETE /subjects/s");
    rig.ok("DELETE /subjects/s?permanent=true");
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    let lines = rig
        .log
        .iter()
        .map(|(key, value)| format!("{} {}", text(key), value.as_deref().map_or("-".into(), text)));
    assert_eq!(
        lines.collect::<Vec<_>>(),
        [
            r#"{"keytype":"SCHEMA","subject":"s","version":1,"magic":1} {"subject":"s","version":1,"id":1,"schema":"\"int\"","deleted":false}"#,
            r#"{"keytype":"CONTEXT","tenant":"default","context":".dev","magic":0} {"tenant":"default","context":".dev"}"#,
            r#"{"keytype":"SCHEMA","subject":":.dev:j","version":1,"magic":1} {"subject":":.dev:j","version":1,"id":1,"schemaType":"JSON","schema":"{}","deleted":false}"#,
            r#"{"keytype":"CONFIG","subject":null,"magic":0} {"compatibilityLevel":"FULL"}"#,
            r#"{"keytype":"MODE","subject":"s","magic":0} {"subject":"s","mode":"READWRITE"}"#,
            r#"{"keytype":"DELETE_SUBJECT","subject":"s","magic":0} {"subject":"s","version":1}"#,
            r#"{"keytype":"MODE","subject":"s","magic":0} -"#,
            r#"{"keytype":"NOOP","context":".","magic":0} {"format":1,"highestId":1}"#,
            r#"{"keytype":"SCHEMA","subject":"s","version":1,"magic":1} -"#,
        ]
    );
}

fn append_schema(rig: &mut Rig, subject: &str, id: i32, text: &str) -> Result<(), String> {
    let key = format!(r#"{{"subject":"{subject}","version":1,"magic":1,"keytype":"SCHEMA"}}"#);
    let kind = if text.contains("properties") { json!("JSON") } else { json!(null) };
    let value = json!({"subject": subject, "version": 1, "id": id, "schema": text, "schemaType": kind, "ts": 5});
    rig.append(&key, Some(&value.to_string()))
}

#[test]
fn schemas_with_karapaces_sorted_keys_keep_their_ids() {
    let mut rig = Rig::new();
    let sorted = r#"{"fields":[{"name":"x","type":"int"}],"name":"R","type":"record"}"#;
    append_schema(&mut rig, "a", 7, sorted).unwrap();
    append_schema(&mut rig, "j", 8, r#"{"properties":{"a":{},"b":{}},"type":"object"}"#).unwrap();
    assert_eq!(rig.register("a", avro(&["x"])), 7);
    let unsorted = r#"{"type": "object", "properties": {"b": {}, "a": {}}}"#;
    assert_eq!(rig.register("j", json!({"schemaType": "JSON", "schema": unsorted})), 8);
    assert_eq!(rig.ok("GET /schemas/ids/7")["schema"], sorted);
    assert_eq!(rig.log.len(), 2);
    assert_eq!(rig.register("a", avro(&[])), 9);
}

#[test]
fn a_hard_delete_also_removes_a_key_in_another_spelling() {
    let mut rig = Rig::new();
    append_schema(&mut rig, "a", 1, "\"int\"").unwrap();
    rig.ok("DELETE /subjects/a/versions/1");
    rig.ok("DELETE /subjects/a/versions/1?permanent=true");
    assert_eq!(rig.survives_compaction().ok("GET /subjects?deleted=true"), json!([]));
}

#[test]
fn a_damaged_or_contradicting_record_costs_only_itself() {
    let mut rig = Rig::new();
    append_schema(&mut rig, "a", 1, "\"int\"").unwrap();
    append_schema(&mut rig, "same", 1, r#"{"type": "int"}"#).unwrap();
    append_schema(&mut rig, "other", 1, "\"long\"").unwrap_err();
    append_schema(&mut rig, "invalid", 2, "{").unwrap();
    rig.append(r#"{"keytype":"NOOP","magic":0}"#, None).unwrap();
    rig.append("hello", Some("world")).unwrap_err();
    rig.append(r#"{"keytype":"CONFIG","subject":"a","magic":0}"#, Some("{")).unwrap_err();
    assert_eq!(rig.store.skipped, 3);
    assert_eq!(rig.ok("GET /subjects"), json!(["a", "invalid", "same"]));
    assert_eq!(rig.ok("GET /schemas/ids/2")["schema"], "{");
    assert_eq!(rig.refuses("POST /subjects/invalid/versions", avro(&[])), 42201);
}

#[test]
fn the_id_of_an_unreadable_record_is_not_given_again() {
    let mut rig = Rig::new();
    let key = r#"{"keytype":"SCHEMA","subject":"x","version":1,"magic":1}"#;
    let value = r#"{"subject":"x","version":1,"id":41,"schemaType":"XML","schema":"<a/>"}"#;
    rig.append(key, Some(value)).unwrap_err();
    assert_eq!(rig.register("a", avro(&[])), 42);
}

#[test]
fn clear_subject_forgets_only_soft_deleted_versions() {
    let mut rig = Rig::new();
    rig.register("a", avro(&["x"]));
    rig.register("b", avro(&["y"]));
    rig.ok("DELETE /subjects/a");
    rig.append(
        r#"{"keytype":"CLEAR_SUBJECT","subject":null,"magic":0}"#,
        Some(r#"{"subject":null}"#),
    )
    .unwrap();
    assert_eq!(rig.ok("GET /subjects?deleted=true"), json!(["b"]));
}

#[test]
fn the_highest_id_of_a_schema_that_another_registry_removed_is_noted_once() {
    let mut rig = Rig::new();
    append_schema(&mut rig, "a", 7, "\"int\"").unwrap();
    assert_eq!(rig.store.endangered_ids(), []);
    rig.append(r#"{"subject":"a","version":1,"magic":1,"keytype":"SCHEMA"}"#, None).unwrap();
    for note in rig.store.endangered_ids() {
        rig.append(&note.key().encode(), note.value().unwrap().as_deref()).unwrap();
    }
    assert_eq!(rig.store.endangered_ids(), []);
    assert_eq!(rig.compacted().register("b", avro(&[])), 8);
}

#[test]
fn unknown_members_are_listed_and_those_of_a_config_are_kept() {
    let mut rig = Rig::new();
    let key = r#"{"keytype":"CONFIG","subject":"s","magic":0}"#;
    let kept = json!({"aliasForDeks": "d", "compatibilityPolicy": "OTHER"});
    let value = with(kept.clone(), json!({"subject": "s", "ts": 5, "offset": 1, "later": null}));
    rig.append(key, Some(&value.to_string())).unwrap();
    for version in [1, 2] {
        let key = json!({"keytype": "SCHEMA", "subject": "s", "version": version, "magic": 1});
        let value =
            json!({"id": 1, "schema": "\"int\"", "ts": 5, "new": 1, "metadata": {"more": 1}});
        rig.append(&key.to_string(), Some(&value.to_string())).unwrap();
    }
    assert_eq!(
        *rig.store.unsupported,
        ["aliasForDeks", "compatibilityPolicy=OTHER", "metadata.more", "new"]
    );
    rig.send("PUT /config/s", json!({"compatibility": "FULL"}));
    assert_eq!(
        rig.compacted().ok("GET /config/s"),
        with(kept, json!({"compatibilityLevel": "FULL"}))
    );
}

#[test]
fn a_property_that_no_key_decrypts_is_not_served_and_not_lost() {
    let mut rig = Rig::new();
    let key = r#"{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}"#;
    let properties = json!({"__enc__": "true", "owner": "billing", "token": "AAAA"});
    let metadata = json!({"properties": properties, "sensitive": ["token"]});
    let body = with(avro(&[]), json!({"metadata": metadata}));
    rig.append(key, Some(&with(body.clone(), json!({"id": 1})).to_string())).unwrap();
    assert_eq!(rig.ok("GET /schemas/ids/1")["metadata"]["properties"], json!({"owner": "billing"}));
    assert_eq!(rig.refuses("POST /subjects/s/versions", avro(&["a?"])), 42205);
    assert_eq!(rig.refuses("POST /subjects/other/versions", body), 42201);
    rig.ok("DELETE /subjects/s/versions/1");
    let written = rig.log.last().unwrap().1.as_deref().unwrap();
    assert_eq!(serde_json::from_slice::<serde_json::Value>(written).unwrap()["metadata"], metadata);
}
