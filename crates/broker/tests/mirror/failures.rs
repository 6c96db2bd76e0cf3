//! Tests that mirroring stops when the source loses records, and that the target keeps the records it has copied.

use crate::mirror::support::{MIRROR, Pair, Settings, UNCOMMITTED, same, start};
use headwater_broker::testing::TestBroker;
use headwater_client::admin::{DeleteTopics, TopicKey};
use headwater_operations::mirror::{self, State};
use headwater_producer::{Producer, Record};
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

/// Checks that a recovery has saved the records that `restore_source` has lost.
async fn check_saved(pair: &Pair) {
    let plan = pair.must("the plan", mirror::plan_recovery(&pair.target.admin, MIRROR, &[])).await;
    pair.target.has(&plan.saved_topics[0], UNCOMMITTED, &[(0, "1"), (1, "2")]).await.unwrap();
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

/// Mirrors three records of `orders`, and then starts the source from a backup that has only the first. The mirror is
/// paused then.
async fn restore_source(source: &mut TestBroker, pair: &Pair, configs: Settings<'_>) {
    pair.source.create_topic("orders", 1, configs).await;
    pair.source.write("orders", 0..1).await;
    pair.create(&[]).await;
    let backup = tempfile::tempdir().unwrap();
    source.stop();
    copy_directory(source.log_dir(), backup.path());
    source.restart();
    // These two share a batch.
    let producer = Producer::from_properties(pair.source.with(&[("linger.ms", "60000")])).unwrap();
    for value in ["1", "2"] {
        drop(producer.send(Record::to("orders").key(value).value(value)).await.unwrap());
    }
    producer.flush().await;
    pair.until_copied("orders").await;
    pair.must("the pause", mirror::pause(&pair.target.admin, MIRROR, &[])).await;

    source.lose_disk();
    copy_directory(backup.path(), source.log_dir());
    source.restart();
}

async fn resume(pair: &Pair) {
    pair.must("the resumption", mirror::resume(&pair.target.admin, MIRROR, &[])).await;
}

#[tokio::test]
async fn a_restored_source_that_has_overwritten_our_records_fails_the_partition() {
    let (mut source, _target, pair) = start();
    restore_source(&mut source, &pair, &[]).await;
    pair.source.write("orders", 100..120).await;
    resume(&pair).await;
    let reason = failure(&pair).await;
    assert!(reason.ends_with("another record than this cluster at offset 2"), "{reason}");
    recover(&pair).await;
    check_saved(&pair).await;
}

#[tokio::test]
async fn a_cut_within_a_batch_saves_the_whole_batch() {
    let (mut source, _target, pair) = start();
    restore_source(&mut source, &pair, &[]).await;
    // The source's epoch ends between our last two records.
    pair.source.write("orders", 100..101).await;
    source.stop();
    source.restart();
    pair.source.write("orders", 101..105).await;
    resume(&pair).await;
    failure(&pair).await;
    let admin = &pair.target.admin;
    let plan = pair.must("the plan", mirror::plan_recovery(admin, MIRROR, &[])).await;
    let report = pair.must("the cut", plan.execute(admin, |_| {})).await;
    assert_eq!((report.cuts[0].offset, report.is_complete), (1, false));
    check_saved(&pair).await;
    // The source's next batch has the epoch of the tail, so only a new copy can take it.
    pair.until_state("orders", State::Failed).await;
    recover(&pair).await;
}

#[tokio::test]
async fn compaction_does_not_hide_that_a_restored_source_has_overwritten_our_records() {
    let (mut source, _target, pair) = start();
    let compacted =
        [("cleanup.policy", "compact"), ("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0")];
    restore_source(&mut source, &pair, &compacted).await;
    pair.until("the compaction", async || {
        pair.source.write("orders", 100..101).await;
        let records = pair.source.records("orders", UNCOMMITTED).await?;
        same(records[1].offset > 2, true)
    })
    .await;
    resume(&pair).await;
    let reason = failure(&pair).await;
    assert!(reason.contains("between the offsets 1 and 2"), "{reason}");
}

#[tokio::test]
async fn a_truncated_source_log_fails_the_partition() {
    let (mut source, _target, pair) = start();
    restore_source(&mut source, &pair, &[]).await;
    resume(&pair).await;
    failure(&pair).await;
    recover(&pair).await;
    assert_eq!(pair.target.ends("orders").await.unwrap(), [1]);
    check_saved(&pair).await;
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
