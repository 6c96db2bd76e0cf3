//! Rules limit the topics `team.*`, and protect `billing.*`. The topic `own` protects itself.

use super::support::{Node, PORTS, archives_since};
use serde_json::json;
use std::path::Path;

pub fn write(out: &Path) {
    let node = Node::empty(&out.join("topic-rules"), PORTS[0], &[]);
    node.printed("topic create team.older -p 3");
    node.printed("topic create billing.bills -p 1");
    node.printed("topic create own -p 1 -c deletion.protection=true");
    node.produce("billing.bills", "a\n");
    node.printed(
        "rule set team.* partitions=..2 total.partitions=..6 compression.type=lz4|producer",
    );
    node.printed("rule set billing.* deletion.protection=true");
}

#[track_caller]
fn expect_violation(node: &Node, line: &str, reason: &str) {
    let (code, _, errors) = node.run(line, "");
    assert!(code == 1 && errors.contains("POLICY_VIOLATION"), "{line}: {errors}");
    assert!(errors.contains(reason), "{line}: {errors}");
}

#[test]
fn rules_and_protections_still_apply_and_can_be_changed() {
    for archive in archives_since(6) {
        let mut node = Node::upgraded(&archive.path().join("topic-rules"), &[]);
        let violation =
            json!({"topic": "team.older", "value": "3", "rule": "team.*:partitions=..2"});
        assert_eq!(node.json("rule list")["violations"], json!([violation]));
        expect_violation(&node, "topic create team.wide -p 3", "team.*:partitions=..2");
        let gzip = "topic create team.gzip -p 1 -c compression.type=gzip";
        expect_violation(&node, gzip, "team.*:compression.type=lz4|producer");
        expect_violation(&node, "topic delete billing.bills", "billing.*:deletion.protection=true");
        expect_violation(&node, "topic delete own", "deletion.protection");

        node.printed("topic create team.newer -p 2");
        node.produce("billing.bills", "b\n");
        node.printed("rule set billing.bills deletion.protection=*");
        node.restart();
        expect_violation(&node, "topic create team.last -p 2", "team.*:total.partitions=..6");
        node.expect_records("billing.bills", "0=a,1=b,");
        node.printed("topic delete billing.bills");
    }
}
