//! GUIDs. Each expected one is the MD5 of the bytes in the comment above it.

use super::{Rig, with};
use serde_json::{Value, json};

fn long(more: Value) -> Value {
    with(json!({"schema": "\"long\""}), more)
}

fn rules(disabled: bool) -> Value {
    let rule = json!({
        "name": "a", "type": "CEL", "params": {"z": "2", "k": "1"}, "expr": "x", "disabled": disabled,
    });
    long(json!({"ruleSet": {"domainRules": [rule]}}))
}

fn owned() -> Value {
    long(json!({"metadata": {"properties": {"owner": "billing"}}}))
}

#[test]
fn metadata_and_rules_get_confluents_guid() {
    for (body, guid) in [
        // `"long"`, 1, `ownerbilling`. Confluent's registry 8.3.1 gave this one.
        (owned(), "2a687c08-b7bc-a036-1c10-a46fcc7c8b7d"),
        // `"long"`, 1, `aTRANSFORMWRITEREADCELk1z2x`
        (rules(false), "c264fabb-1626-db9b-55b1-ca621fc8a009"),
        // The same, and 1
        (rules(true), "01bfa89c-9808-db27-4263-91b2ffc51c6f"),
        // `"long"`, 1
        (long(json!({"ruleSet": {}})), "90f5c5c3-46c9-70d2-4be1-6af76ee17773"),
    ] {
        let mut rig = Rig::new();
        assert_eq!(rig.send("POST /subjects/s/versions", body)["guid"], guid);
        assert_eq!(rig.compacted().ok(&format!("GET /schemas/guids/{guid}"))["schema"], "\"long\"");
    }
}

#[test]
fn the_guids_of_release_0_1_1_stay_readable() {
    for (body, guid) in [
        // `"long"ownerbilling`
        (owned(), "6999278b-902f-ff60-ab07-914514e5b6b0"),
        // `"long"aCELk1z2x`, 0
        (rules(false), "f24f5754-e879-56f7-fd96-066ca40a6713"),
    ] {
        let mut rig = Rig::new();
        let key = r#"{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}"#;
        let value =
            with(body.clone(), json!({"subject": "s", "version": 1, "id": 7, "deleted": false}));
        rig.append(key, Some(&value.to_string())).unwrap();
        let line = format!("GET /schemas/guids/{guid}");
        assert_eq!(rig.ok(&line), with(body.clone(), json!({"guid": guid, "schemaType": "AVRO"})));
        assert_eq!(rig.ok(&format!("{line}/ids")), json!([{"context": ".", "id": 7}]));
        assert_eq!(rig.register("s", body), 7);
        rig.ok("DELETE /subjects/s");
        rig.ok("DELETE /subjects/s?permanent=true");
        assert_eq!(rig.code(&line), 40403);
    }
}

#[test]
fn a_guid_names_its_own_schema_before_one_that_had_it_in_release_0_1_1() {
    let mut rig = Rig::new();
    rig.register("empty", long(json!({"metadata": {}})));
    assert_eq!(rig.register("plain", long(json!({}))), 2);
    // `"long"`
    let found = rig.ok("GET /schemas/guids/e1dd9a1e-f98b-451b-5369-0370b393966b");
    assert_eq!(found.get("metadata"), None);
}

#[test]
fn a_stored_md5_is_the_guid_and_is_written_again() {
    let mut rig = Rig::new();
    let key = r#"{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}"#;
    let value = long(json!({"id": 7, "md5": "AAECAwQFBgcICQoLDA0ODw=="}));
    rig.append(key, Some(&value.to_string())).unwrap();
    let guid = "00010203-0405-0607-0809-0a0b0c0d0e0f";
    let again = rig.send("POST /subjects/other/versions", long(json!({})));
    assert_eq!((&again["id"], &again["guid"]), (&json!(7), &json!(guid)));
    rig.ok("DELETE /subjects/s/versions/1");
    let mut rig = rig.survives_compaction();
    assert_eq!(rig.ok("GET /schemas/ids/7")["guid"], guid);
    rig.ok(&format!("GET /schemas/guids/{guid}"));
}
