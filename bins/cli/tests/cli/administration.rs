//! Features, deletions up to an offset, moves between disks and delegation tokens, against a broker in this process.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]

use crate::desk::Desk;
use headwater_broker::testing::{TestBroker, TestSecurity};
use serde_json::{Value, json};
use tempfile::TempDir;

fn start<'s>(settings: impl IntoIterator<Item = (&'s str, &'s str)>) -> (TestBroker, Desk) {
    let broker = TestBroker::start_with(settings);
    let desk = Desk::at(broker.bootstrap());
    (broker, desk)
}

#[test]
fn the_list_of_features_shows_a_pending_raise_and_one_command_ends_it() {
    let (_broker, desk) = start([("version.raise.delay.ms", "-1")]);
    let listed = || desk.ok("feature list", "");
    let held = listed();
    assert!(
        held.contains("holds headwater.version at 1. It is -1 in the file of broker"),
        "{held}"
    );
    desk.ok("config alter --cluster --set version.raise.delay.ms=-1", "");
    assert!(listed().contains("It is -1 in the cluster's config."));
    desk.ok("config alter --cluster --set version.raise.delay.ms=86400000", "");
    let pending = listed();
    assert!(pending.contains("rises to 8 by itself"), "{pending}");
    let command = pending.split('`').nth(1).unwrap().strip_prefix("headwater ").unwrap();
    assert!(desk.ok(command, "").ends_with(" changed\n"));
    assert!(!listed().contains("headwater feature set"));
}

#[test]
fn a_feature_is_lowered_only_on_request() {
    let (_broker, desk) = start([]);
    let level = || {
        let listed = desk.json("feature list");
        let features = listed["features"].as_array().unwrap();
        features.iter().find(|it| it["name"] == "share.version").unwrap()["level"].clone()
    };
    assert_eq!(desk.json("feature list")["features"], desk.json("cluster describe")["features"]);
    desk.says("feature set share.version=0", "", 1, "--downgrade lowers");
    assert!(
        desk.ok("feature set share.version=0 --downgrade --validate-only", "").contains("valid")
    );
    assert_eq!(level(), 2);
    assert_eq!(
        desk.json("feature set share.version=0 --downgrade"),
        json!({
            "validate_only": false,
            "features": [{ "name": "share.version", "old_level": 2, "level": 0 }],
        })
    );
    assert_eq!(level(), Value::Null);

    desk.says("feature set share.version=1 --downgrade", "", 1, "leave out --downgrade");
    desk.says(
        "feature set share.version=1 transaction.version=9",
        "",
        1,
        "only supports versions 0-2",
    );
    desk.says("feature set share.version=1 shares=0", "", 1, "no feature shares");
    desk.says("feature set share.version=1 share.version=0", "", 2, "named twice");
    for wrong in ["share.version", "share.version=on", "share.version=-1", "=1"] {
        desk.says(&format!("feature set {wrong}"), "", 2, "FEATURE=LEVEL");
    }
    assert_eq!(level(), Value::Null);

    assert!(desk.ok("feature set share.version=1", "").ends_with(" changed\n"));
    assert!(desk.ok("feature set share.version=1", "").ends_with(" unchanged\n"));
    assert_eq!(level(), 1);
}

#[test]
fn records_are_deleted_up_to_an_offset_and_never_beyond_the_end() {
    let (broker, desk) = start([]);
    broker.create_topic("t", 3);
    desk.ok("produce t -p 0", "a\nb\nc\nd\n");
    desk.ok("produce t -p 1", "e\n");
    let left = |partition: i32| desk.ok(&format!("consume t -p {partition} --until-end"), "");
    let row = |status: &str| json!([{ "topic": "t", "partition": 0, "start": 0, "end": 2, "status": status, "error": null }]);
    let trim = "topic delete-records t -p 0 --to-offset";
    assert_eq!(desk.json(&format!("{trim} 2"))["partitions"], row("planned"));
    desk.says(&format!("{trim} 5 --execute"), "", 1, "offset 5 is beyond the end of t-0 at 4");
    desk.says("topic delete-records t -p 0,1 --to-offset 2 --execute", "", 1, "t-1 at 1");
    desk.says("topic delete-records t -p 2 --to-offset 1 --execute", "", 1, "t-2 at 0");
    desk.says("topic delete-records t -p 3 --to-offset 1 --execute", "", 1, "no partition 3");
    desk.says("topic delete-records t --to-offset 1 --execute", "", 2, "--partition");
    // The protocol takes -1 for the end of the log.
    desk.says(&format!("{trim}=-1 --execute"), "", 2, "--to-offset");
    assert_eq!(left(0), "a\nb\nc\nd\n");

    assert_eq!(desk.json(&format!("{trim} 2 --execute"))["partitions"], row("done"));
    for offset in [2, 1] {
        assert_eq!(desk.json(&format!("{trim} {offset} --execute"))["partitions"], json!([]));
    }
    assert_eq!(left(0), "c\nd\n");
    desk.ok(&format!("{trim} 4 --execute"), "");
    assert_eq!((left(0), left(1)), (String::new(), "e\n".to_owned()));
}

/// A broker with two log directories, and the topic `t` with one partition. Its directory comes first in the result.
fn two_disks(disks: &TempDir) -> (TestBroker, Desk, [String; 2]) {
    let mut paths = ["a", "b"].map(|name| disks.path().join(name).display().to_string());
    let (broker, desk) = start([("node.id", "1"), ("log.dirs", paths.join(",").as_str())]);
    broker.create_topic("t", 1);
    desk.ok("produce t", "a\nb\n");
    if replica(&desk, "")["from"] != paths[0] {
        paths.reverse();
    }
    (broker, desk, paths)
}

fn replica(desk: &Desk, options: &str) -> Value {
    let report = desk.json(format!("partition move-disk t --broker 1 {options}").trim_end());
    assert_eq!(report["partitions"].as_array().unwrap().len(), 1, "{report}");
    report["partitions"][0].clone()
}

#[test]
fn a_replica_moves_to_another_disk_with_its_records() {
    let disks = TempDir::new().unwrap();
    let (_broker, desk, [old, new]) = two_disks(&disks);
    let planned = replica(&desk, &format!("-p 0 --to {new}/"));
    assert_eq!((&planned["to"], &planned["status"]), (&json!(new), &json!("planned")));
    assert_eq!(planned["bytes_left"], planned["bytes"]);
    for (wrong, code, words) in [
        ("t --broker 1 --to /nowhere".to_owned(), 1, old.as_str()),
        (format!("t --broker 1 --from /nowhere --to {new}"), 1, "no log directory /nowhere"),
        (format!("t absent --broker 1 --to {new}"), 1, "no online replica of topic absent"),
        (format!("t -p 0,1 --broker 1 --to {new}"), 1, "no online replica of partition t-1"),
        (format!("t --broker 7 --to {new}"), 1, "broker 7 is not in the cluster"),
        ("t --broker 1".to_owned(), 2, "--to"),
    ] {
        desk.says(&format!("partition move-disk {wrong} --execute"), "", code, words);
    }
    let elsewhere = format!("partition move-disk t --broker 1 --from {new} --to {new} --execute");
    assert_eq!(desk.json(&elsewhere)["partitions"], json!([]));
    assert_eq!(replica(&desk, "")["from"], old);

    for from in [&old, &new] {
        let moved = replica(&desk, &format!("--to {new} --execute"));
        assert_eq!((&moved["from"], &moved["status"]), (&json!(from), &json!("done")));
    }
    let now = replica(&desk, "");
    assert_eq!((&now["from"], &now["to"]), (&json!(new), &Value::Null));
    assert_eq!(desk.ok("consume t --until-end", ""), "a\nb\n");

    desk.ok(&format!("config alter --broker 1 --set cordoned.log.dirs={old}"), "");
    let back = format!("partition move-disk t --broker 1 --to {old} --execute");
    desk.says(&back, "", 1, "cordoned.log.dirs");
}

#[test]
fn a_running_move_is_shown_and_can_be_cancelled() {
    let disks = TempDir::new().unwrap();
    let (_broker, desk, [old, new]) = two_disks(&disks);
    desk.ok("produce t", &format!("{}\n", "x".repeat(100_000)).repeat(40));
    desk.ok("config alter --broker 1 --set replica.alter.log.dirs.io.max.bytes.per.second=1", "");
    assert_eq!(replica(&desk, &format!("--to {new} --execute --no-wait"))["status"], "moving");
    let running = replica(&desk, "");
    assert_eq!((&running["to"], &running["status"]), (&json!(new), &json!("moving")));
    assert!(running["bytes_left"].as_u64().unwrap() > 0, "{running}");

    assert_eq!(replica(&desk, &format!("--to {old} --execute"))["status"], "done");
    let now = replica(&desk, "");
    assert_eq!((&now["from"], &now["status"]), (&json!(old), &Value::Null));
}

#[test]
fn a_client_logs_in_with_a_token_until_it_is_expired() {
    let security = TestSecurity::new().user("alice", "a").user("bob", "b");
    let (_broker, desk) = start(security.settings().chain([
        ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256"),
        ("delegation.token.secret.key", "a key for this test"),
    ]));
    for user in ["alice", "bob"] {
        let lines = security.client_properties(user).into_iter().map(|(a, b)| format!("{a}={b}\n"));
        desk.save(user, lines.collect::<String>());
    }
    let by = |user: &str, line: &str| format!("token {line} --command-config {user}");
    let created = desk.json(&by("alice", "create --renewer User:bob --max-lifetime 2h"));
    let (id, hmac) = (created["id"].as_str().unwrap(), created["hmac"].as_str().unwrap());
    let ms = |token: &Value, name: &str| token[name].as_i64().unwrap();
    assert_eq!(created["owner"], "User:alice");
    assert_eq!(ms(&created, "max_expires_ms") - ms(&created, "issued_ms"), 7_200_000);
    assert!(created["jaas_config"].as_str().unwrap().contains(hmac));

    let listed = &desk.json(&by("bob", "list"))["tokens"][0];
    assert_eq!((&listed["id"], &listed["renewers"]), (&json!(id), &json!(["User:bob"])));
    for line in ["list".to_owned(), format!("renew {id}"), format!("expire {id} --after 1h")] {
        for format in ["table", "json"] {
            let out = desk.ok(&by("bob", &format!("{line} -o {format}")), "");
            assert!(out.contains(id) && !out.contains(hmac), "{line}: {out}");
        }
    }
    let renewed = desk.json(&by("bob", &format!("renew {id} --for 30m")));
    assert!(ms(&renewed, "expires_ms") < ms(&created, "issued_ms") + 3_600_000, "{renewed}");
    let delayed = desk.json(&by("bob", &format!("expire {id} --after 2h")));
    assert!(ms(&delayed, "expires_ms") < ms(&created, "issued_ms") + 3_600_000, "{delayed}");
    let (code, _, errors) = desk.run(&by("alice", &format!("renew {hmac}")), "");
    assert!(code == 1 && errors.contains("token list") && !errors.contains(hmac), "{errors}");
    for wrong in ["--owner alice", "--owner User:", "--renewer Group:a", "--max-lifetime 0"] {
        desk.says(&by("alice", &format!("create {wrong}")), "", 2, "invalid value");
    }

    desk.says(
        &by("alice", &format!("create{}", " --renewer User:a".repeat(65))),
        "",
        1,
        "fewer renewers",
    );

    let printed = desk.ok(&by("alice", "create"), "");
    let setting = printed.lines().last().unwrap();
    let login =
        format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\n{setting}");
    desk.save("worker", login);
    desk.ok("topic list --command-config worker", "");
    desk.says(&by("worker", "create"), "", 1, "not with a token");
    let id = printed.lines().nth(1).unwrap().split(' ').next().unwrap();
    desk.says(&by("bob", &format!("expire {id}")), "", 1, "one of its renewers");
    desk.ok(&by("alice", &format!("expire {id}")), "");
    desk.says(&by("alice", &format!("expire {id}")), "", 1, "no token has this id");
    desk.says("topic list --command-config worker", "", 1, "SCRAM-SHA-256");
    desk.says("topic list --command-config worker", "", 1, "may have expired");
}

#[test]
fn tokens_need_a_login() {
    let (_broker, desk) = start([]);
    for line in ["create", "list", "renew a", "expire a"] {
        desk.says(&format!("token {line}"), "", 1, "log in with SASL");
    }
}

#[test]
fn a_producer_with_its_own_address_keeps_the_login_of_the_profile() {
    let security = TestSecurity::new().user("alice", "a");
    let (broker, _) = start(security.settings());
    let (desk, address) = (Desk::new(), broker.bootstrap());
    let lines = security.client_properties("alice").into_iter().map(|(a, b)| format!("{a}={b}\n"));
    desk.save("alice", lines.collect::<String>());
    desk.ok(&format!("profile set own -b {address} --command-config alice"), "");
    desk.ok("profile use own", "");
    let other = format!("{address},{address}");
    desk.ok(&format!("produce t -X bootstrap.servers={other}"), "a\n");
    assert_eq!(desk.ok("consume t -e", ""), "a\n");
    for line in
        [format!("produce t -X brokers={other}"), format!("-X bootstrap.servers={other} produce t")]
    {
        desk.says(&line, "", 3, "SASL");
    }
}
