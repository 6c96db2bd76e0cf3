//! Rules for topics and deletion protection, against a broker in this process.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]

use crate::desk::Desk;
use headwater_broker::testing::TestBroker;
use serde_json::json;

#[test]
fn rules_reject_new_violations_and_report_old_ones() {
    let broker = TestBroker::start();
    let desk = Desk::at(broker.bootstrap());
    assert_eq!(desk.ok("rule list", ""), "There are no rules.\n");
    desk.ok("topic create team.old --partitions 4 --config retention.ms=-1", "");
    desk.says("rule set team.* partition=..2", "", 2, "not a topic config");
    desk.ok("rule set team.* partitions=..9 total.partitions=..3 retention.ms=..604800000", "");
    desk.ok("rule set team.* partitions=..2", "");
    let said = "the rule 'team.*:partitions=..2' allows at most 2";
    desk.says("topic create team.new --partitions 3", "", 1, said);
    assert_eq!(
        desk.json("rule list")["violations"],
        json!([
            { "topic": "team.*", "value": "4", "rule": "team.*:total.partitions=..3" },
            { "topic": "team.old", "value": "4", "rule": "team.*:partitions=..2" },
            { "topic": "team.old", "value": "-1", "rule": "team.*:retention.ms=..604800000" },
        ])
    );
    desk.says("rule delete team.* partitions replicas", "", 1, "no dynamic rule replicas");
    let deleted = desk.json("rule delete team.* partitions");
    assert_eq!(deleted, json!({ "rules": ["team.*:partitions=..2"] }));
    desk.ok("rule delete team.*", "");
    desk.ok("topic create team.new --partitions 3", "");
}

#[test]
fn a_static_rule_protects_a_topic_until_a_dynamic_one_replaces_it() {
    let broker = TestBroker::start_with([("topic.rules", "t:deletion.protection=true")]);
    let desk = Desk::at(broker.bootstrap());
    desk.ok("topic create t", "");
    desk.ok("produce t", "a\n");
    desk.ok("rule set u replicas=1", "");
    assert_eq!(
        desk.json("rule list")["rules"],
        json!([
            { "topics": "t", "name": "deletion.protection", "allowed": "true", "source": "static" },
            { "topics": "u", "name": "replicas", "allowed": "1", "source": "dynamic" },
        ])
    );
    desk.says("topic delete t --force", "", 1, "protects topic 't' from deletion");
    desk.says("topic delete-records t --execute", "", 1, "is protected from deletion");
    desk.says("config alter --topic t --set deletion.protection=false", "", 1, "allows true");
    desk.says("rule delete t", "", 1, "lifts a static one");
    desk.ok("rule set t deletion.protection=*", "");
    desk.ok("topic delete-records t --execute", "");
    desk.ok("topic delete t", "");
}
