//! Tests that mirroring stops when the source loses records, and that the target keeps the records it has copied.

use crate::support::{MIRROR, Pair, UNCOMMITTED, start};
use headwater_client::admin::{DeleteTopics, TopicKey};
use headwater_operations::mirror::{self, State};
use headwater_protocol::extension::mirror::finding;
use std::path::Path;

/// Waits until mirroring of `orders` has failed, checks that the target still has its three records, and returns the
/// failure reason.
async fn failure(pair: &Pair) -> String {
    pair.until_state("orders", State::Failed).await;
    let kept = [(0, "0"), (1, "1"), (2, "2")];
    pair.must("the kept copy", pair.target.has("orders", UNCOMMITTED, &kept)).await;
    let report = pair.describe().await.unwrap();
    let reason = report.topics[0].partitions.iter().find_map(|one| one.failure.clone());
    reason.unwrap_or_else(|| panic!("no reason is given: {report:#?}"))
}

async fn recover(pair: &Pair) {
    pair.must("the recovery", mirror::recover(&pair.target.admin, MIRROR, &[])).await;
    pair.until_state("orders", State::Mirroring).await;
    pair.until_copied("orders").await;
}

fn copy_directory(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        if entry.file_type().unwrap().is_dir() {
            copy_directory(&entry.path(), &to.join(entry.file_name()));
        } else {
            std::fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
        }
    }
}

#[tokio::test]
async fn a_truncated_source_log_fails_the_partition() {
    let (mut source, _target, pair) = start();
    pair.mirror_topic("orders", 1).await;
    let backup = tempfile::tempdir().unwrap();
    source.stop();
    copy_directory(source.log_dir(), backup.path());
    source.restart();
    pair.source.write("orders", 1..3).await;
    pair.until_copied("orders").await;

    source.lose_disk();
    copy_directory(backup.path(), source.log_dir());
    source.restart();
    failure(&pair).await;
    recover(&pair).await;
    assert_eq!(pair.target.ends("orders").await.unwrap(), [1]);
}

#[tokio::test]
async fn a_recreated_topic_fails() {
    let (_source, _target, pair) = start();
    pair.mirror_topic("orders", 3).await;
    let topics = vec![TopicKey::Name("orders".to_owned())];
    let deleted = pair.source.admin.delete_topics(DeleteTopics { topics, timeout_ms: 0 }).await;
    deleted.into_values().next().unwrap().unwrap();
    pair.source.create_topic("orders", 1, &[]).await;
    pair.source.write("orders", 10..15).await;

    failure(&pair).await;
    recover(&pair).await;
    assert_eq!(pair.target.ends("orders").await.unwrap(), [5]);
}

#[tokio::test]
async fn another_cluster_at_the_address_fails_all_topics() {
    let (mut source, target, pair) = start();
    pair.mirror_topic("orders", 3).await;
    source.lose_disk();
    source.set("cluster.id", "stranger");
    source.restart();
    let pair = Pair::new(source.bootstrap(), target.bootstrap());
    pair.source.create_topic("orders", 1, &[]).await;
    pair.source.write("orders", 10..15).await;

    let reason = failure(&pair).await;
    assert!(reason.contains("cluster"), "{reason}");
}

#[tokio::test]
async fn an_unreachable_source_is_reported_and_retried() {
    let (mut source, _target, pair) = start();
    pair.mirror_topic("orders", 1).await;
    source.kill();
    assert!(pair.until_finding(finding::SOURCE).await.is_blocker);
    source.restart();
    pair.source.write("orders", 1..3).await;
    pair.until_copied("orders").await;
    pair.until_state("orders", State::Mirroring).await;
}
