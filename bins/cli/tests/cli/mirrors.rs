//! `headwater mirror` between two brokers in this process.

// A test that meets what it does not expect ends there.
#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

use headwater_broker::{Broker, BrokerOptions};
use headwater_harness::child::TimeLimited;
use headwater_harness::wait::block_until;
use serde_json::Value;
use std::process::{Command, Output};

const QUICK: &str = "--config mirror.sync.interval.ms=100 --config mirror.cutover.quiet.ms=200";

async fn start() -> Broker {
    Broker::start(BrokerOptions::ephemeral().unwrap()).await.unwrap()
}

fn run(broker: &Broker, arguments: &str) -> Output {
    Command::new(env!("CARGO_BIN_EXE_headwater"))
        .args(arguments.split(' '))
        .env("HEADWATER_BOOTSTRAP_SERVER", broker.bootstrap())
        .finish()
}

fn printed(broker: &Broker, arguments: &str) -> String {
    let output = run(broker, arguments);
    assert!(output.status.success(), "{arguments}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn json(broker: &Broker, arguments: &str) -> Value {
    serde_json::from_str(&printed(broker, &format!("{arguments} -o json"))).unwrap()
}

fn refused(broker: &Broker, arguments: &str) -> String {
    let output = run(broker, arguments);
    assert_eq!(output.status.code(), Some(1), "{arguments}: {output:?}");
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[tokio::test]
async fn a_mirror_from_the_dry_run_to_its_deletion() {
    let (source, target) = (start().await, start().await);
    printed(&source, "topic create a b taken -p 2");
    printed(&target, "topic create taken");
    let create = format!("mirror create old --source {} {QUICK}", source.bootstrap());
    assert!(refused(&target, &format!("{create} --dry-run")).contains("conflict (taken)"));
    let misnamed = format!("mirror create a/b --source {} --dry-run", source.bootstrap());
    assert!(refused(&target, &misnamed).contains("A mirror's name must"));
    assert_eq!(json(&target, "mirror list")["mirrors"].as_array().unwrap().len(), 0);
    assert!(refused(&source, &create).contains("cannot mirror itself"));
    assert_eq!(json(&target, &format!("{create} --exclude taken"))["partitions"], 4);

    block_until(|| {
        let now = json(&target, "mirror describe old");
        if now["lag"] == 0 && now["topics"].as_array().unwrap().len() == 2 {
            return Ok(());
        }
        Err(format!("{now}"))
    });
    printed(&target, "mirror alter old --config groups.exclude=test-.*");
    assert!(printed(&target, "mirror describe old --partitions").contains("test-.*"));
    assert_eq!(json(&target, "mirror alter old --config groups.exclude=test-.*")["changed"], false);
    assert_eq!(json(&target, "mirror pause old")["changed"], true);
    assert!(printed(&target, "mirror pause old").starts_with("Nothing was changed"));
    assert!(printed(&target, "mirror list").contains("PAUSED"));
    for changed in [true, false] {
        assert_eq!(json(&target, "mirror resume old")["changed"], changed);
    }
    assert_eq!(printed(&target, "mirror recover old --execute"), "No topic has failed.\n");
    assert!(refused(&target, "mirror stop old --topic taken").contains("has no topic taken"));
    assert!(refused(&target, "mirror delete old").contains("Stop mirroring it first"));

    assert!(printed(&target, "mirror stop old").contains("nothing was changed"));
    let plan = printed(&target, "mirror stop old --fence-source");
    assert!(plan.contains("cannot finish unless the source has an authorizer"), "{plan}");
    assert!(refused(&target, "mirror stop old --fence-source --execute").contains("no authorizer"));
    assert_eq!(json(&target, "mirror describe old")["topics"][0]["state"], "MIRRORING");
    let stopped = json(&target, "mirror stop old --topic a --execute");
    assert_eq!(stopped["topics"].as_array().unwrap().len(), 1);
    assert_eq!(stopped["topics"][0]["state"], "STOPPED");

    source.shutdown().await.unwrap();
    assert!(refused(&target, "mirror stop old --wait 200ms --execute").contains("calls it off"));
    for _ in 0..2 {
        assert_eq!(json(&target, "mirror stop old --force --execute")["is_complete"], true);
    }
    printed(&target, "mirror delete old");
    assert!(refused(&target, "mirror describe old").contains("headwater mirror list"));
    target.shutdown().await.unwrap();
}

/// Repeats a command until it prints the text.
fn until_printed(broker: &Broker, arguments: &str, text: &str) -> String {
    block_until(|| {
        let now = printed(broker, arguments);
        if now.contains(text) {
            return Ok(now);
        }
        Err(format!("{arguments} has not printed {text:?}: {now}"))
    })
}

/// A source with the topic `a`, a target, and the command that mirrors it.
async fn start_pair() -> (Broker, Broker, String) {
    let (source, target) = (start().await, start().await);
    printed(&source, "topic create a -p 1");
    let create = format!("mirror create old --source {} {QUICK}", source.bootstrap());
    (source, target, create)
}

#[tokio::test]
async fn a_paused_mirror_and_one_without_its_source_have_only_a_last_known_lag() {
    const STALE: &str = "The lag is unknown. It was 0 offsets at the last contact";
    let (source, target, create) = start_pair().await;
    printed(&target, &create);
    until_printed(&target, "mirror describe old", "There is no lag.");
    assert!(refused(&target, "mirror pause old --topic nope").contains("mirror describe old"));
    printed(&target, "mirror pause old");
    assert!(printed(&target, "mirror describe old").contains(STALE));
    assert!(printed(&target, "mirror list").contains("unknown (was 0)"));
    printed(&target, "mirror resume old");
    until_printed(&target, "mirror describe old", "There is no lag.");

    source.shutdown().await.unwrap();
    until_printed(&target, "mirror stop old --force", STALE);
    assert_eq!(json(&target, "mirror stop old --force --execute")["topics"][0]["lag"], 0);
    target.shutdown().await.unwrap();
}

#[tokio::test]
async fn too_many_replicas_block_a_mirror() {
    let (source, target, create) = start_pair().await;
    let unmatched = run(&target, &format!("{create} --include nope --dry-run"));
    assert!(String::from_utf8(unmatched.stderr).unwrap().contains("no topic of the source"));
    let create = format!("{create} --config mirror.replication.factor=3");
    assert!(refused(&target, &format!("{create} --dry-run")).contains("factor is 3"));
    printed(&target, &create);
    let advice = "mirror alter old --config mirror.replication.factor=";
    let described = until_printed(&target, "mirror describe old", advice);
    assert!(!described.contains("There is no lag"), "{described}");
    printed(&target, &format!("{advice}1"));
    until_printed(&target, "mirror describe old", "There is no lag.");
    source.shutdown().await.unwrap();
    target.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_topic_that_the_source_deletes_is_no_failure_and_names_the_way_out() {
    const STOP: &str = "mirror stop old --topic a --force --execute";
    let (source, target, create) = start_pair().await;
    printed(&target, &create);
    until_printed(&target, "mirror describe old", "There is no lag.");
    printed(&source, "topic delete a");
    let described = until_printed(&target, "mirror describe old", STOP);
    assert!(described.contains("DELETED") && !described.contains("blocker"), "{described}");
    assert_eq!(json(&target, STOP)["topics"][0]["state"], "STOPPED");
    source.shutdown().await.unwrap();
    target.shutdown().await.unwrap();
}

#[tokio::test]
async fn verify_and_a_repeated_stop_fail_until_a_difference_is_accepted() {
    let (source, target, create) = start_pair().await;
    printed(&target, &create);
    assert!(
        printed(&target, "mirror verify old --deep --wait 1m").starts_with("The clusters agree")
    );
    assert!(printed(&target, "mirror stop old --execute").contains("have all records"));
    assert!(printed(&target, "mirror stop old --execute").contains("had already stopped"));
    assert!(refused(&target, &create).contains("has stopped"));

    printed(&source, "topic create late -p 1");
    assert!(refused(&target, "mirror stop old --execute").contains("may lack records"));
    let table = refused(&target, "mirror verify old");
    let report: Value =
        serde_json::from_slice(&run(&target, "mirror verify old -o json").stdout).unwrap();
    let id = report["findings"][0]["id"].as_str().unwrap();
    assert!(table.contains("difference (late)") && table.contains(id), "{table}");
    assert!(refused(&target, "mirror accept old late").contains("hexadecimal"));
    printed(&target, &format!("mirror accept old {id}"));
    assert!(printed(&target, "mirror verify old").contains("except as noted"));
    printed(&target, &format!("mirror accept old {id} --revoke"));
    refused(&target, "mirror verify old");
    source.shutdown().await.unwrap();
    assert!(refused(&target, "mirror verify old").contains("Nothing was compared"));
    target.shutdown().await.unwrap();
}

#[tokio::test]
async fn no_result_hides_a_conflict_or_a_failed_topic() {
    let (source, target, create) = start_pair().await;
    printed(&source, "topic create taken -p 1");
    printed(&target, "topic create taken -p 1");
    assert!(printed(&target, &create).contains("except for 1 topic with a conflict"));
    assert!(refused(&target, "mirror recover old --execute").contains("still has 1 conflict"));
    assert_eq!(json(&target, &create)["changed"], false);
    assert_eq!(json(&target, "mirror resume old")["findings"][0]["subject"], "taken");
    assert_eq!(json(&target, "mirror accept old 38f170cf881e --revoke")["changed"], false);

    printed(&source, "topic delete a");
    printed(&source, "topic create a -p 1");
    let described = until_printed(&target, "mirror describe old", "has 1 FAILED topic.");
    assert!(described.contains("`headwater mirror recover old`"), "{described}");
    assert!(refused(&target, "mirror resume old").contains("1 topic failed again"));
    let stopped = printed(&target, "mirror stop old --force --execute");
    assert!(
        stopped.contains("A topic with a conflict") && stopped.contains("with a failure"),
        "{stopped}"
    );
    assert_eq!(json(&target, "mirror stop old --force --execute")["changed"], false);
    source.shutdown().await.unwrap();
    target.shutdown().await.unwrap();
}
