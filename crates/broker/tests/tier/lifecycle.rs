//! Tests enabling and disabling tiered storage, and restoring topics from the object store.

use super::support::until;
use crate::mirror::support::{Pair, Side, broker, same};
use crate::tier::bucket::Bucket;
use crate::tier::support::{TIERED, TOPIC, metric, numbered, start};
use headwater_client::admin::{DeleteTopics, OffsetSpec, TopicKey};
use headwater_operations::tier;

/// Returns the key prefix of the topic's objects in the store. Asserts that the store has exactly one manifest.
fn topic_prefix(bucket: &Bucket) -> String {
    let manifests = bucket.keys("topics/", "manifest.json");
    assert_eq!(manifests.len(), 1, "{manifests:?}");
    manifests[0].strip_suffix("0/manifest.json").unwrap().to_owned()
}

async fn until_empty(bucket: &Bucket, dir: &str) {
    until("the deletion of the objects", async || same(bucket.keys(dir, ""), Vec::new())).await;
}

#[tokio::test]
async fn a_recreated_topic_has_no_old_records() {
    let (bucket, _broker, side) = start(&[]).await;
    side.write(TOPIC, 100..160).await;
    side.until_local_start(30).await;
    let (old, topics) = (topic_prefix(&bucket), vec![TopicKey::Name(TOPIC.to_owned())]);
    let deleted = side.admin.delete_topics(DeleteTopics { topics, timeout_ms: 0 }).await;
    deleted.into_values().next().unwrap().unwrap();
    side.create_tiered(&[], &[]).await;
    side.fill(0..40).await;
    until_empty(&bucket, &old).await;
    side.expect(&numbered(0..40)).await;
}

#[tokio::test]
async fn tiering_of_an_existing_topic_is_enabled_disabled_and_enabled_again() {
    let bucket = Bucket::create();
    let broker = bucket.broker("first");
    let side = Side::new(broker.bootstrap(), Vec::new());
    side.create_topic(TOPIC, 1, &TIERED[1..]).await;
    side.write(TOPIC, 0..60).await;
    side.set("remote.storage.enable", "true").await;
    side.until_local_start(30).await;
    side.expect(&numbered(0..60)).await;

    let old = topic_prefix(&bucket);
    side.set("remote.log.delete.on.disable", "true").await;
    side.set("remote.storage.enable", "false").await;
    until_empty(&bucket, &old).await;
    let start = side.offset(OffsetSpec::Earliest).await.unwrap().unwrap();
    assert!((30..50).contains(&start), "{start}");
    side.expect(&numbered(start..60)).await;

    side.set("remote.storage.enable", "true").await;
    side.fill(60..120).await;
    assert_ne!(topic_prefix(&bucket), old);
    side.expect(&numbered(start..120)).await;
}

#[tokio::test]
async fn a_new_cluster_restores_a_topic_from_the_bucket_alone() {
    let (bucket, first, side) = start(&[("local.retention.bytes", "0")]).await;
    side.write(TOPIC, 0..60).await;
    side.until_local_start(60).await;
    drop(first);

    let second = bucket.broker("second");
    let side = Side::new(second.bootstrap(), Vec::new());
    let plan = tier::plan_restore(&side.admin, &[]).await.unwrap();
    assert!(plan.execute(&side.admin, false, None).await.is_err(), "it is another's prefix");
    plan.execute(&side.admin, true, None).await.unwrap();
    side.expect(&numbered(0..60)).await;
    assert_eq!(side.config(TOPIC, "local.retention.bytes").await.unwrap(), "0");
    side.fill(60..100).await;
    side.expect(&numbered(0..100)).await;
}

#[tokio::test]
async fn a_restore_does_not_take_over_a_store_whose_owner_changed_after_the_plan() {
    let (bucket, first, side) = start(&[]).await;
    side.fill(0..40).await;
    drop(first);
    let own = |id: &str| {
        let owner = format!(r#"{{"version":1,"cluster_id":"{id}"}}"#);
        std::fs::write(bucket.path("cluster.json"), owner).unwrap();
    };
    own("second");
    let second = bucket.broker("second");
    let side = Side::new(second.bootstrap(), Vec::new());
    let plan = tier::plan_restore(&side.admin, &[]).await.unwrap();
    own("third");
    let error = plan.execute(&side.admin, true, None).await.unwrap_err();
    assert!(error.to_string().contains("belongs to the cluster third"), "{error}");
}

#[tokio::test]
async fn a_mirrored_topic_is_tiered() {
    let bucket = Bucket::create();
    let source = broker("source", &[("metrics.listener", "127.0.0.1:0")]);
    let target = bucket.broker("target");
    let pair = Pair::new(source.bootstrap(), target.bootstrap());
    pair.mirror_topic(TOPIC, 20).await;
    pair.target.set("local.retention.bytes", "0").await;
    pair.target.set("remote.storage.enable", "true").await;
    pair.source.write(TOPIC, 20..40).await;
    pair.target.until_local_start(40).await;
    pair.until_copied(TOPIC).await;

    pair.stop().await;
    assert_eq!(pair.write_to_target(TOPIC, 40..41).await, [40]);
    pair.target.expect(&numbered(0..41)).await;
    let none = metric(&source, "store_up").await.unwrap_err();
    assert_eq!(none.to_string(), "no such metric");
}
