//! A broker refuses entries that take no effect, and the health check finds stored ones.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]

use crate::desk::Desk;
use headwater_broker::testing::TestBroker;
use serde_json::Value;

fn start(more: &[(&'static str, &'static str)]) -> (TestBroker, Desk) {
    let authorizer = [
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("allow.everyone.if.no.acl.found", "true"),
    ];
    let broker = TestBroker::start_with(authorizer.iter().chain(more).copied());
    let desk = Desk::at(broker.bootstrap());
    (broker, desk)
}

fn finding(desk: &Desk) -> Value {
    let (code, output, errors) = desk.run("cluster health -o json", "");
    assert_eq!(code, 1, "{output} {errors}");
    let health: Value = serde_json::from_str(&output).unwrap();
    let mut findings = health["findings"].as_array().unwrap().iter();
    findings.find(|it| it["kind"] == "ineffective_entries").unwrap().clone()
}

#[test]
fn a_near_miss_is_refused_with_the_right_spelling() {
    let (_broker, desk) = start(&[]);
    desk.ok("topic create t -c cleanup.policy=compact,delete", "");
    for (line, code, said) in [
        ("config alter --cluster --set retention.ms=-1", 1, "write log.retention.ms"),
        ("config alter --topic t --delete log.cleanup.policy", 1, "delete cleanup.policy"),
        ("acl add User:a read topic a,b --deny", 2, "one ACL for each topic"),
        ("acl add User:a read topic app-* --prefix", 2, "write 'app-', without"),
        ("acl add Group:a read topic a", 1, "of the type 'Group'"),
        ("quota set --user * producer_byte_rate=1", 2, "all users"),
        ("quota set --client-id app-* producer_byte_rate=1", 1, "--default-client-id"),
        ("mirror create m --source 127.0.0.1:9 --exclude test-*", 1, "write 'test-.*'"),
    ] {
        desk.says(line, "", code, said);
    }
    desk.ok("cluster health", "");
}

#[test]
fn a_stored_entry_fails_the_health_check_until_its_repair() {
    let (_broker, desk) = start(&[]);
    // The name is a list as soon as no user has it.
    desk.ok("user set a,b --generate", "");
    desk.ok("quota set --user a,b producer_byte_rate=1000000", "");
    desk.ok("cluster health", "");
    desk.ok("user delete a,b", "");
    let subject = finding(&desk)["subjects"][0].as_str().unwrap().to_owned();
    assert!(!finding(&desk)["remedy"].as_str().unwrap().contains('`'));
    desk.ok("cluster health --brokers-only", "");
    desk.ok("cluster health --before-stop 1", "");
    desk.ok(subject.rsplit('`').find_map(|it| it.strip_prefix("headwater ")).unwrap(), "");
    desk.ok("cluster health", "");
}

#[test]
fn the_finding_hides_what_the_caller_may_not_describe() {
    let (_broker, desk) = start(&[("confluent.balancer.exclude.topic.names", "secret*")]);
    assert!(finding(&desk).to_string().contains("'secret*' would match no topic"));
    desk.ok("acl add User:* describe topic secret --prefix --deny", "");
    assert!(!finding(&desk).to_string().contains("secret"));
}
