//! Configs, modes and aliases.

use super::{Rig, avro, with};
use serde_json::json;

#[test]
fn the_nearest_config_counts() {
    let mut rig = Rig::new();
    let level = |name: &str| json!({"compatibilityLevel": name});
    assert_eq!(rig.ok("GET /config"), level("BACKWARD"));
    assert_eq!(
        rig.send("PUT /config", json!({"compatibility": "full"})),
        json!({"compatibility": "FULL"})
    );
    assert_eq!(rig.ok("GET /config/s?defaultToGlobal=true"), level("FULL"));
    assert_eq!(rig.ok("GET /config/:.dev:s?defaultToGlobal=true"), level("BACKWARD"));
    rig.send("PUT /contexts/dev/config", json!({"compatibility": "NONE"}));
    assert_eq!(rig.ok("GET /config/:.dev:s?defaultToGlobal=true"), level("NONE"));
    rig.send("PUT /config/s", json!({"compatibility": "FORWARD"}));
    rig.send("PUT /config/s", json!({"normalize": true, "alias": null}));
    assert_eq!(rig.ok("DELETE /config/s"), with(level("FORWARD"), json!({"normalize": true})));
    for body in [json!({"compatibility": "SIDEWAYS"}), json!({"compatability": "FULL"})] {
        assert_eq!(rig.refuses("PUT /config", body), 42203);
    }
    let mut rig = rig.survives_compaction();
    assert_eq!(rig.ok("DELETE /config"), level("FULL"));
    assert_eq!(rig.ok("GET /config"), level("BACKWARD"));
}

#[test]
fn a_read_only_registry_still_answers_a_known_registration() {
    let mut rig = Rig::new();
    rig.register("s", avro(&["a"]));
    rig.send("PUT /mode", json!({"mode": "READONLY"}));
    assert_eq!(rig.register("s", avro(&["a"])), 1);
    assert_eq!(rig.refuses("POST /subjects/s/versions", avro(&[])), 42205);
    assert_eq!(rig.code("DELETE /subjects/s"), 42205);
    assert_eq!(rig.refuses("PUT /config", json!({"compatibility": "NONE"})), 42205);
    rig.send("PUT /mode/s", json!({"mode": "READWRITE"}));
    assert_eq!(rig.register("s", avro(&[])), 2);
    rig.send("PUT /mode", json!({"mode": "READONLY_OVERRIDE"}));
    assert_eq!(rig.code("DELETE /subjects/s"), 42205);
    assert_eq!(rig.refuses("PUT /mode", json!({"mode": "OPEN"})), 42204);
    let mut rig = rig.survives_compaction();
    rig.policy.mode_is_mutable = false;
    assert_eq!(rig.refuses("PUT /mode", json!({"mode": "READWRITE"})), 42205);
}

#[test]
fn an_alias_leads_to_its_subject() {
    let mut rig = Rig::new();
    rig.register("long", avro(&["a"]));
    rig.send("PUT /config/short", json!({"alias": "long"}));
    assert_eq!(rig.ok("GET /subjects/short/versions/1")["subject"], "long");
    rig.register("short", avro(&[]));
    assert_eq!(rig.ok("GET /subjects/long/versions"), json!([1, 2]));
}

#[test]
fn schemas_are_listed_with_their_aliases() {
    let mut rig = Rig::new();
    rig.register("long", avro(&["a"]));
    rig.register("other", avro(&["a"]));
    rig.send("PUT /config/short", json!({"alias": "long"}));
    let mut plain = rig.ok("GET /schemas");
    assert_eq!(plain[0].get("aliases"), None);
    plain[0]["aliases"] = json!(["short"]);
    assert_eq!(rig.ok("GET /schemas?aliases=true"), plain);
    assert_eq!(rig.ok("GET /schemas?aliases=true&subjectPrefix=sh"), json!([plain[0]]));
    assert_eq!(rig.ok("GET /schemas?subjectPrefix=sh"), json!([]));
}

#[test]
fn null_clears_a_setting() {
    let mut rig = Rig::new();
    let config = json!({"alias": "a", "compatibilityGroup": "major", "compatibility": "FULL"});
    rig.send("PUT /config/s", config);
    rig.send("PUT /config/s", json!({"alias": null}));
    rig.send("PUT /config/s", json!({"compatibilityGroup": null}));
    assert_eq!(rig.ok("GET /config/s"), json!({"compatibilityLevel": "FULL"}));
    rig.send("PUT /config/s", json!({"compatibility": null, "compatibilityLevel": "NONE"}));
    assert_eq!(rig.ok("GET /config/s"), json!({"compatibilityLevel": "NONE"}));
    rig.send("PUT /config/s", json!({"compatibility": null}));
    assert_eq!(rig.ok("GET /config/s"), json!({"compatibilityLevel": "BACKWARD"}));
    assert_eq!(rig.refuses("PUT /config/s", json!({"alais": null})), 42203);

    rig.send("PUT /mode/s", json!({"mode": "READONLY"}));
    assert_eq!(rig.refuses("PUT /mode/s", json!({})), 42204);
    rig.send("PUT /mode/s", json!({"mode": null}));
    assert_eq!(rig.code("GET /mode/s"), 40409);
}

#[test]
fn a_recursive_delete_removes_the_modes_of_one_context() {
    let mut rig = Rig::new();
    let scopes = ["1", "s", ":.a:", ":.a:s", ":.ab:s"];
    for (line, left) in [
        ("DELETE /mode/:.a:", [true, true, false, true, true]),
        ("DELETE /mode/:.a:?recursive=true", [true, true, false, false, true]),
        ("DELETE /mode?recursive=true", [false, false, true, true, true]),
        ("DELETE /mode/1?recursive=true", [false, true, true, true, true]),
    ] {
        for scope in scopes {
            rig.send(&format!("PUT /mode/{scope}"), json!({"mode": "READONLY"}));
        }
        rig.ok(line);
        let found = scopes.map(|it| rig.call(&format!("GET /mode/{it}"), json!(null)).is_ok());
        assert_eq!(found, left, "{line}");
    }
}

#[test]
fn the_lenient_policy_allows_a_new_optional_json_property() {
    let object = |properties: &str| {
        let text = format!(r#"{{"type":"object","properties":{{{properties}}}}}"#);
        json!({"schemaType": "JSON", "schema": text})
    };
    let wider = object(r#""a":{"type":"string"},"b":{"type":"string"}"#);
    let mut rig = Rig::new();
    rig.register("s", object(r#""a":{"type":"string"}"#));
    assert_eq!(rig.refuses("POST /subjects/s/versions", wider.clone()), 40901);
    assert_eq!(rig.refuses("PUT /config", json!({"compatibilityPolicy": "LOOSE"})), 42203);
    rig.send("PUT /config", json!({"compatibilityPolicy": "lenient"}));
    let mut rig = rig.survives_compaction();
    assert_eq!(rig.ok("GET /config")["compatibilityPolicy"], "LENIENT");
    assert_eq!(rig.register("s", wider), 2);
}
