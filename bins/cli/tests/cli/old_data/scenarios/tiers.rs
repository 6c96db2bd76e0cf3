//! The records of the topic `clicks` are only in the bucket, which is a directory. One of them is aborted.

use super::support::{Node, PORTS, archives};
use serde_json::{Value, json};
use std::path::Path;

const WRITTEN: &str = "0=a,1=b,4=c,";

fn bucket_url(directory: &Path) -> String {
    format!("file://{}/tier-bucket", directory.display())
}

pub fn settings(url: &str) -> [(&str, &str); 6] {
    [
        ("remote.log.storage.system.enable", "true"),
        ("remote.log.storage.url", url),
        ("remote.log.manager.task.interval.ms", "50"),
        ("log.initial.task.delay.ms", "0"),
        ("log.retention.check.interval.ms", "200"),
        ("log.flush.start.offset.checkpoint.interval.ms", "200"),
    ]
}

pub fn write(out: &Path) {
    std::fs::create_dir(out.join("tier-bucket")).unwrap();
    let node = Node::empty(&out.join("tier"), PORTS[0], &settings(&bucket_url(out)));
    let configs = "-c remote.storage.enable=true -c local.retention.bytes=0 -c retention.ms=-1";
    node.printed(&format!("topic create clicks -p 1 {configs} -c file.delete.delay.ms=0"));
    node.produce("clicks", "a\nb\n");
    expect_local_start(&node, 2);
    node.produce_aborted("clicks");
    node.produce("clicks", "c\n");
    expect_local_start(&node, 5);
    node.expect_records("clicks", WRITTEN);
    // The files of a segment go some time after the local start has passed it.
    node.wait_for("tier status", |_| !(0..5).any(|base| has_segment(out, base)));
}

fn has_segment(directory: &Path, base: u64) -> bool {
    directory.join(format!("tier/clicks-0/{base:020}.log")).exists()
}

pub fn expect_local_start(node: &Node, offset: u64) {
    let field = format!("\"local_start\": {offset},");
    node.wait_for("tier status clicks -o json", |status| status.contains(&field));
}

/// Starts this version as the owner of a bucket.
///
/// From format 6 on, the bucket names the owner's address and disks, and an upgrade keeps both. A test cannot, so it
/// gives the heartbeat the new address and no disks.
pub fn upgraded_owner(directory: &Path, bucket: &Path) -> Node {
    let (url, file) = (format!("file://{}", bucket.display()), bucket.join("heartbeat.json"));
    Node::upgraded_after(directory, &settings(&url), |address| {
        if file.exists() {
            let mut heartbeat: Value = std::fs::read_to_string(&file).unwrap().parse().unwrap();
            heartbeat["brokers"][0]["address"] = json!(address);
            heartbeat["brokers"][0]["disks"] = json!([]);
            std::fs::write(&file, heartbeat.to_string()).unwrap();
        }
    })
}

/// Reads the old objects, and adds a segment to their manifest.
fn read_and_upload(mut node: Node) {
    node.expect_records("clicks", WRITTEN);
    let all = "consume clicks -e --from @2020-01-01T00:00 -X isolation.level=read_uncommitted";
    assert_eq!(node.printed(all), "a\nb\naborted\nc\n");
    node.produce("clicks", "d\n");
    expect_local_start(&node, 6);
    node.restart();
    node.expect_records("clicks", &format!("{WRITTEN}5=d,"));
    node.printed("tier verify");
}

#[test]
fn a_tiered_topic_continues_with_its_bucket() {
    for archive in archives() {
        let directory = archive.path().join("tier");
        let has_segment = |base| has_segment(archive.path(), base);
        assert!(!(0..5).any(has_segment) && has_segment(5));
        read_and_upload(upgraded_owner(&directory, &archive.path().join("tier-bucket")));
    }
}

#[test]
fn a_new_cluster_restores_the_topic_from_the_bucket_alone() {
    for archive in archives() {
        let empty = archive.path().join("empty");
        std::fs::create_dir(&empty).unwrap();
        let node = Node::upgraded(&empty, &settings(&bucket_url(archive.path())));
        node.printed("tier restore --take-over --execute");
        read_and_upload(node);
    }
}
