//! The budget of the store.

use super::*;

#[test]
fn a_registry_above_its_budget_rejects_only_growth_and_deletions_free_all_bytes() {
    let mut rig = Rig::new();
    let (full, none) = (json!({"compatibility": "FULL"}), json!({"compatibility": "NONE"}));
    let writable = json!({"mode": "READWRITE"});
    rig.call("POST /subjects/a/versions", avro(&["x"])).unwrap();
    rig.call("POST /subjects/b/versions", holder("a", 1)).unwrap();
    rig.call("PUT /config/a", full.clone()).unwrap();
    rig.policy.budget = MemoryBudget::new("schemas", Some(1_000));

    for (line, body) in [
        ("POST /subjects/a/versions", avro(&["x", "y?"])),
        ("POST /subjects/c/versions", avro(&["x"])),
        ("PUT /config/c", full),
        ("PUT /mode/c", writable.clone()),
    ] {
        let (code, message) = rig.call(line, body).unwrap_err();
        assert!(code == 42205 && message.contains("would need more than"), "{line}: {message}");
    }
    rig.call("POST /subjects/a/versions", avro(&["x"])).unwrap();
    rig.call("PUT /config/a", none).unwrap();
    rig.call("PUT /mode/a", writable).unwrap();

    rig.ok("DELETE /config/a");
    rig.ok("DELETE /mode/a");
    for subject in ["b", "a"] {
        rig.ok(&format!("DELETE /subjects/{subject}"));
        rig.ok(&format!("DELETE /subjects/{subject}?permanent=true"));
    }
    let mut empty = Rig::new();
    empty.append(r#"{"keytype":"CONTEXT","context":"."}"#, Some("{}")).unwrap();
    assert_eq!(rig.store.bytes, empty.store.bytes);
}
