//! ACLs for subnets, against a broker in this process. The client's address is 127.0.0.1.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]

use crate::desk::Desk;
use headwater_broker::testing::TestBroker;
use serde_json::json;

/// The commands may change ACLs, because the cluster resource has none.
fn start() -> (TestBroker, Desk) {
    let broker = TestBroker::start_with([
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("allow.everyone.if.no.acl.found", "true"),
    ]);
    let desk = Desk::at(broker.bootstrap());
    (broker, desk)
}

#[test]
fn a_subnet_allows_and_denies_its_clients_also_after_a_restart() {
    let (mut broker, desk) = start();
    desk.ok("topic create t", "");
    desk.ok("acl add User:* write topic t --host 10.0.0.0/8 --host ::/0", "");
    desk.says("produce t", "a\n", 1, "TOPIC_AUTHORIZATION_FAILED");
    desk.ok("acl add User:* write topic t --host 127.0.0.0/8", "");
    desk.ok("produce t", "a\n");
    desk.ok("acl add User:ANONYMOUS write topic t --deny --host 127.0.0.0/31", "");
    broker.restart();
    desk.says("produce t", "a\n", 1, "TOPIC_AUTHORIZATION_FAILED");
    let remove = "acl remove User:ANONYMOUS write topic t --deny --host";
    desk.says(&format!("{remove} 127.0.0.1"), "", 1, "no ACL says");
    desk.ok(&format!("{remove} 127.0.0.0/31"), "");
    desk.ok("produce t", "a\n");
}

#[test]
fn a_host_that_matches_nobody_or_is_ambiguous_is_refused() {
    let (_broker, desk) = start();
    for (host, said) in [
        ("10.0.0.0/33", "Invalid CIDR"),
        ("localhost", "do not compare names"),
        ("0.0.0.0", "no client has"),
        ("192.168.1.5/2", "all of 192.0.0.0/2"),
    ] {
        desk.says(&format!("acl add User:a read topic t --host {host}"), "", 2, said);
    }
    let added = desk.json("acl add User:a read topic t --host ::1");
    assert_eq!(added["acls"][0]["host"], "0:0:0:0:0:0:0:1");
    assert_eq!(desk.json("acl remove User:a read topic t --host ::1"), added);
}

#[test]
fn an_explanation_names_each_subnet_with_another_answer() {
    let (_broker, desk) = start();
    desk.ok("acl add User:a read topic t --host 0.0.0.0/0 --host 10.0.0.0/8", "");
    desk.ok(
        "acl add User:a read topic t --deny --host 0.0.0.0/8 --host 10.0.0.0 --host 0.1.0.0/16",
        "",
    );
    let (code, output, _) = desk.run("acl explain User:a read topic t -o json", "");
    let report: serde_json::Value = serde_json::from_str(&output).unwrap();
    let notes = report["notes"].as_array().unwrap().iter();
    let notes: Vec<_> = notes.map(|it| it.as_str().unwrap().split(':').next()).collect();
    let expected = ["But no over IPv6", "But no from 0.0.0.0/8", "But no from 10.0.0.0"];
    assert_eq!((code, json!(notes)), (0, json!(expected)));
    assert_eq!(desk.json("acl explain User:a read topic t --host 10.0.0.1")["allowed"], true);
    desk.ok("acl add User:a read topic t --deny --host 0.0.0.0/0", "");
    assert_eq!(desk.run("acl explain User:a read topic t", "").0, 1);
}
