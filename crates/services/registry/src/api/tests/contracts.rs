//! Metadata and rules.

use super::{Rig, avro, with};
use serde_json::{Value, json};

fn properties(fields: &[&str], properties: Value) -> Value {
    with(avro(fields), json!({"metadata": {"properties": properties}}))
}

#[test]
fn a_new_version_inherits_metadata_and_rules() {
    let mut rig = Rig::new();
    let rules =
        json!({"domainRules": [{"name": "positive", "type": "CEL", "expr": "message.a > 0"}]});
    rig.register(
        "s",
        with(properties(&["a"], json!({"owner": "shop"})), json!({"ruleSet": rules})),
    );
    rig.send("PUT /config/s", json!({"overrideMetadata": {"properties": {"tier": 1}}}));
    let second = rig.send("POST /subjects/s/versions", avro(&[]));
    assert_eq!(second["metadata"], json!({"properties": {"owner": "shop", "tier": "1"}}));
    assert_eq!(second["ruleSet"], rules);
    assert_eq!(rig.register("s", avro(&[])), 2);
    assert_eq!(rig.send("POST /subjects/s", avro(&[]))["id"], 2);
    assert_eq!(rig.register("s", json!({"metadata": {"properties": {"owner": "sales"}}})), 3);
    assert_eq!(rig.ok("GET /subjects/s/metadata?key=owner&value=shop")["version"], 2);
    rig.survives_compaction();
}

#[test]
fn only_versions_of_one_group_are_compared() {
    let mut rig = Rig::new();
    rig.send("PUT /config", json!({"compatibilityGroup": "major"}));
    rig.register("s", properties(&["a"], json!({"major": "1"})));
    assert_eq!(
        rig.refuses("POST /subjects/s/versions", properties(&["b"], json!({"major": "1"}))),
        40901
    );
    assert_eq!(rig.register("s", properties(&["b"], json!({"major": "2"}))), 2);
}

#[test]
fn reserved_names_stay_unused() {
    let mut rig = Rig::new();
    rig.send("PUT /config", json!({"validateFields": true}));
    rig.register("s", properties(&["a"], json!({"confluent:reserved": "b, c"})));
    assert_eq!(rig.refuses("POST /subjects/s/versions", avro(&["a", "c?"])), 40901);
    assert_eq!(
        rig.refuses(
            "POST /subjects/s/versions",
            properties(&[], json!({"confluent:reserved": "b"}))
        ),
        40901
    );
    assert_eq!(rig.register("s", avro(&["a", "d?"])), 2);
}

#[test]
fn version_minus_one_makes_an_old_schema_the_latest_once() {
    let mut rig = Rig::new();
    rig.register("s", avro(&["a?"]));
    rig.register("s", avro(&["b?"]));
    for _ in 0..2 {
        let again =
            rig.send("POST /subjects/s/versions", with(avro(&["a?"]), json!({"version": -1})));
        assert_eq!((&again["id"], &again["version"]), (&json!(3), &json!(3)));
    }
}

#[test]
fn members_with_their_default_make_no_new_schema() {
    let mut rig = Rig::new();
    let rules = |rule_set| with(avro(&[]), json!({"ruleSet": rule_set}));
    let short = json!({"domainRules": [{"name": "a", "type": "CEL", "tags": ["x", "y"]}]});
    let mut long = json!({"migrationRules": [], "encodingRules": null, "domainRules": [
        {"name": "a", "doc": null, "kind": "TRANSFORM", "mode": "WRITEREAD", "type": "CEL",
         "tags": ["y", "x"], "params": {}, "disabled": false},
    ]});
    assert_eq!(rig.register("s", rules(short)), 1);
    assert_eq!(rig.send("POST /subjects/s", rules(long.clone()))["id"], 1);
    assert_eq!(rig.register("s", rules(long.clone())), 1);
    assert_eq!(rig.register("other", rules(long.clone())), 1);
    long["domainRules"][0]["disabled"] = json!(true);
    assert_eq!(rig.register("s", rules(long)), 2);
}

#[test]
fn an_empty_rule_set_removes_the_rules_with_a_new_id() {
    let mut rig = Rig::new();
    let rules = |rule_set| with(avro(&[]), json!({"ruleSet": rule_set}));
    assert_eq!(rig.register("s", avro(&[])), 1);
    assert_eq!(rig.register("s", rules(json!({"domainRules": [{"name": "a", "type": "CEL"}]}))), 2);
    // A lookup and a read-only subject cannot make a new version, so they find the one without rules.
    assert_eq!(rig.send("POST /subjects/s", rules(json!({})))["id"], 1);
    rig.send("PUT /mode/s", json!({"mode": "READONLY"}));
    assert_eq!(rig.register("s", rules(json!({}))), 1);
    rig.ok("DELETE /mode/s");
    for _ in 0..2 {
        assert_eq!(rig.register("s", rules(json!({}))), 3);
    }
    assert_eq!(rig.register("s", avro(&[])), 1);
    assert_eq!(rig.ok("GET /subjects/s/versions"), json!([1, 2, 3]));
}

#[test]
fn a_lookup_prefers_the_version_without_a_number_in_its_metadata() {
    let mut rig = Rig::new();
    rig.register("s", avro(&[]));
    for _ in 0..2 {
        assert_eq!(rig.register("s", with(avro(&[]), json!({"version": 2}))), 2);
    }
    assert_eq!(rig.send("POST /subjects/s", avro(&[]))["version"], 1);
    rig.ok("DELETE /subjects/s/versions/1");
    assert_eq!(rig.send("POST /subjects/s", avro(&[]))["version"], 2);
}

#[test]
fn an_invalid_rule_set_is_rejected() {
    let rule = |more| with(json!({"name": "a", "type": "CEL"}), more);
    let domain = |more| json!({"domainRules": [rule(more)]});
    let mut rig = Rig::new();
    for rules in [
        json!({"migrationRules": [rule(json!({"mode": "READ"}))]}),
        json!({"migrationRules": [rule(json!({}))]}),
        json!({"domainRules": [rule(json!({}))], "encodingRules": [rule(json!({}))]}),
        json!({"domainRules": "a"}),
        json!({"domainRules": [1]}),
        domain(json!({"mode": "UPGRADE"})),
        domain(json!({"kind": "OTHER"})),
        domain(json!({"type": null})),
        domain(json!({"name": "1a"})),
        domain(json!({"name": "a b"})),
        domain(json!({"name": "a".repeat(65)})),
        domain(json!({"mode": "READ", "onFailure": "NONE,ERROR"})),
    ] {
        let body = with(avro(&[]), json!({"ruleSet": rules}));
        assert_eq!(rig.refuses("POST /subjects/s/versions", body), 42210, "{rules}");
        assert_eq!(rig.refuses("PUT /config", json!({"defaultRuleSet": rules})), 42210, "{rules}");
    }
    let valid = json!({
        "migrationRules": [rule(json!({"mode": "UPDOWN", "onFailure": "NONE,ERROR"}))],
        "domainRules": [rule(json!({"name": "b".repeat(64), "kind": "CONDITION", "mode": "READ"}))],
    });
    assert_eq!(rig.register("s", with(avro(&[]), json!({"ruleSet": valid}))), 1);
}

#[test]
fn schemas_are_listed_by_the_type_of_a_rule() {
    let mut rig = Rig::new();
    rig.register("plain", avro(&[]));
    let rules = json!({"ruleSet": {"domainRules": [{"name": "a", "type": "ENCRYPT"}]}});
    rig.register("secret", with(avro(&[]), rules));
    assert_eq!(
        rig.ok("GET /schemas?ruleType=ENCRYPT"),
        rig.ok("GET /schemas?subjectPrefix=secret")
    );
    assert_eq!(rig.ok("GET /schemas?ruleType=CEL"), json!([]));
}
