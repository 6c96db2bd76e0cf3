//! Tests that a mirror copies the start offsets of share groups from the source.

use crate::mirror::support::{CheckResult, Pair, Side, same, start};
use headwater_client::admin::{CommittedOffset, PartitionKey, UpdateFeatures, UpgradeType};
use headwater_consumer::ShareConsumer;
use headwater_protocol::extension::mirror::finding;

fn key() -> PartitionKey {
    PartitionKey::new("jobs", 0)
}

async fn set_start(side: &Side, group: &str, start: i64) {
    let mut outcomes = side.admin.alter_share_group_offsets(group, [(key(), start)]).await;
    outcomes.remove(&key()).unwrap().unwrap();
}

async fn start_of(side: &Side, group: &str) -> CheckResult<i64> {
    let mut groups = side.admin.list_share_group_offsets([group.to_owned()]).await;
    let offset = groups.remove(group).unwrap()?.remove(&key()).ok_or("no state")??;
    Ok(offset.start.ok_or("no start")?)
}

/// Starts a consumer in the share group `workers`, and accepts records until it has received offset `last`. Returns the
/// consumer and the first offset that it received.
async fn work(pair: &Pair, side: &Side, last: i64) -> (ShareConsumer, i64) {
    let mut worker = ShareConsumer::from_properties(side.with(&[("group.id", "workers")])).unwrap();
    worker.subscribe(["jobs"]);
    let mut offsets = Vec::new();
    while !offsets.contains(&last) {
        offsets.extend(pair.must("a job", worker.poll()).await.iter().map(|job| job.offset()));
    }
    worker.commit().await.into_result().unwrap();
    (worker, offsets[0])
}

#[tokio::test]
async fn start_offsets_are_copied_up_to_our_high_watermark() {
    let (_source, _target, pair) = start();
    pair.mirror_topic("jobs", 5).await;
    set_start(&pair.source, "workers", 7).await;
    let ours = async || start_of(&pair.target, "workers").await;
    pair.until("the limited start", async || same(ours().await?, 5)).await;
    pair.source.write("jobs", 5..9).await;
    pair.until("the whole start", async || same(ours().await?, 7)).await;
    set_start(&pair.source, "workers", 2).await;
    pair.until("the reset", async || same(ours().await?, 2)).await;
}

#[tokio::test]
async fn members_at_the_source_block_a_stop_and_the_group_then_continues_here() {
    let (_source, _target, pair) = start();
    pair.mirror_topic("jobs", 3).await;
    set_start(&pair.source, "workers", 0).await;
    let (worker, _) = work(&pair, &pair.source, 2).await;
    assert!(pair.until_finding(finding::ACTIVE_GROUP).await.is_blocker);
    worker.close().await.into_result().unwrap();
    pair.source.write("jobs", 3..5).await;
    pair.stop().await;
    assert_eq!(work(&pair, &pair.target, 4).await.1, 3);
}

#[tokio::test]
async fn a_group_that_has_not_begun_a_partition_gets_what_is_written_after_the_cut_over() {
    let (_source, _target, pair) = start();
    pair.mirror_topic("jobs", 3).await;
    set_start(&pair.source, "workers", -1).await;
    pair.source.write("jobs", 3..5).await;
    pair.stop().await;
    assert_eq!(start_of(&pair.target, "workers").await.unwrap(), 5);
    pair.target.write("jobs", 5..7).await;
    assert_eq!(work(&pair, &pair.target, 6).await.1, 5);
}

#[tokio::test]
async fn a_share_group_that_has_fetched_locally_keeps_its_start_offset() {
    let (_source, _target, pair) = start();
    pair.mirror_topic("jobs", 3).await;
    set_start(&pair.target, "workers", 0).await;
    work(&pair, &pair.target, 2).await.0.close().await.into_result().unwrap();
    set_start(&pair.source, "workers", 1).await;
    assert!(!pair.until_finding(finding::LOCAL_GROUP).await.is_blocker);
    pair.stop().await;
    assert_eq!(start_of(&pair.target, "workers").await.unwrap(), 3);
}

#[tokio::test]
async fn a_local_group_of_another_type_does_not_block_a_stop() {
    let (_source, _target, pair) = start();
    pair.mirror_topic("jobs", 3).await;
    pair.target.commit("workers", "jobs", CommittedOffset::new(2)).await;
    set_start(&pair.source, "workers", 1).await;
    assert_eq!(pair.until_finding(finding::LOCAL_GROUP).await.subject, "workers");
    pair.stop().await;
}

#[tokio::test]
async fn a_cluster_without_share_groups_skips_them_with_a_note() {
    let (_source, _target, pair) = start();
    let levels = [("share.version".to_owned(), 0)].into();
    let call =
        UpdateFeatures { levels, upgrade_type: UpgradeType::SafeDowngrade, validate_only: false };
    pair.target.admin.update_features(call).await.unwrap();
    pair.mirror_topic("jobs", 3).await;
    set_start(&pair.source, "workers", 1).await;
    assert_eq!(pair.until_finding(finding::UNSUPPORTED).await.subject, "workers");
    pair.stop().await;
}
