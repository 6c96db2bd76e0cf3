//! Tests that the store loses no record to a backup, to a wrong URL, or to being full.

use super::support::until;
use crate::mirror::support::{Side, UNCOMMITTED, same};
use crate::tier::bucket::{Bucket, State};
use crate::tier::support::{TIERED, TOPIC, metric, numbered, start};
use headwater_broker::testing::TestBroker;
use headwater_client::admin::{
    CreatePartitions, DeleteTopics, MorePartitions, OffsetSpec, TopicKey,
};
use headwater_consumer::StartAt;
use headwater_operations::tier;
use headwater_producer::Record;
use std::fs;
use std::path::Path;
use std::process::Command;

pub const ALL_REMOTE: [(&str, &str); 1] = [("local.retention.bytes", "0")];

pub fn copy(from: &Path, to: &Path) {
    fs::remove_dir_all(to).unwrap();
    assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}

/// Uploads the records 0..20, takes a backup, and uploads the records 20..60.
pub async fn with_backup() -> (Bucket, TestBroker, Side, tempfile::TempDir) {
    let (bucket, mut broker, side) = start(&ALL_REMOTE).await;
    side.write(TOPIC, 0..20).await;
    side.until_local_start(20).await;
    broker.stop();
    let backup = tempfile::tempdir().unwrap();
    copy(broker.log_dir(), backup.path());
    broker.restart();
    side.write(TOPIC, 20..60).await;
    side.until_local_start(60).await;
    (bucket, broker, side, backup)
}

pub fn restore(broker: &mut TestBroker, backup: &Path) -> Side {
    broker.kill();
    copy(backup, broker.log_dir());
    broker.restart();
    Side::new(broker.bootstrap(), Vec::new())
}

pub fn objects(bucket: &Bucket, dir: &str) -> Vec<(String, Vec<u8>)> {
    let read = |key: String| (key.clone(), fs::read(bucket.path(key)).unwrap());
    bucket.keys(dir, "").into_iter().map(read).collect()
}

pub async fn delete_topic(side: &Side) {
    let topics = vec![TopicKey::Name(TOPIC.to_owned())];
    let deleted = side.admin.delete_topics(DeleteTopics { topics, timeout_ms: 30_000 }).await;
    deleted.into_values().next().unwrap().unwrap();
}

#[tokio::test]
async fn a_restored_backup_takes_no_writes_until_it_resumes_behind_the_store() {
    let (bucket, mut broker, _, backup) = with_backup().await;
    // The second restore of the same backup must not reuse the first one's epochs.
    for end in [60, 70] {
        broker.kill();
        let before = objects(&bucket, "topics/");
        let side = restore(&mut broker, backup.path());
        let operator = Side::new(broker.bootstrap(), Vec::new());
        let resume = async {
            operator.until_status(&format!("Its log ends at 20, and the store at {end}")).await;
            operator.expect(&numbered(0..20)).await;
            assert_eq!(metric(&broker, "needs_resume").await.unwrap(), 1);
            assert!(objects(&bucket, "topics/") == before);
            tier::resume(&operator.admin, tier::ResumeOptions::default()).await.unwrap();
        };
        let (offsets, ()) = tokio::join!(side.write(TOPIC, end..end + 10), resume);
        assert_eq!(offsets, Vec::from_iter(end..end + 10));
        side.until_local_start(end + 10).await;
        side.expect(&numbered(0..end + 10)).await;
    }
}

#[tokio::test]
async fn a_backup_with_a_lower_retention_deletes_nothing_until_that_is_raised_or_accepted() {
    for (config, low) in [("retention.bytes", "3000"), ("retention.ms", "86400000")] {
        let (bucket, mut broker, side) = start(&[ALL_REMOTE[0], (config, low)]).await;
        side.write(TOPIC, 0..10).await;
        side.until_local_start(10).await;
        broker.stop();
        let backup = tempfile::tempdir().unwrap();
        copy(broker.log_dir(), backup.path());
        broker.restart();
        side.set(config, "-1").await;
        side.write(TOPIC, 10..100).await;
        side.until_local_start(100).await;

        let side = restore(&mut broker, backup.path());
        let before = objects(&bucket, "topics/");
        side.until_status("Its log ends at 10").await;
        let forced = tier::ResumeOptions { force: true, ..Default::default() };
        let losses = tier::plan_resume(&side.admin, forced).await.unwrap().losses;
        let [loss] = losses.as_slice() else { panic!("{losses:?}") };
        assert_eq!((&*loss.topic, &*loss.config, loss.keeping_value), (TOPIC, config, -1));
        assert_eq!(loss.bytes_at_once > 0, config == "retention.bytes");
        let refusal = tier::resume(&side.admin, forced).await.unwrap_err().to_string();
        assert!(refusal.contains(&format!("{config}={low}")), "{refusal}");
        assert!(objects(&bucket, "topics/") == before);

        if config == "retention.ms" {
            let accepting = tier::ResumeOptions { accepts_losses: true, ..forced };
            assert_eq!(tier::resume(&side.admin, accepting).await.unwrap().losses, losses);
        } else {
            side.set(config, "-1").await;
            assert_eq!(tier::resume(&side.admin, forced).await.unwrap().losses, []);
        }
        side.expect(&numbered(0..100)).await;
    }
}

#[tokio::test]
async fn a_backup_resumes_the_partitions_that_were_added_after_it() {
    let (_bucket, mut broker, side, backup) = with_backup().await;
    let topics = [(TOPIC.to_owned(), MorePartitions { total: 2, assignment: None })].into();
    let call = CreatePartitions { topics, ..Default::default() };
    side.admin.create_partitions(call).await.remove(TOPIC).unwrap().unwrap();
    let producer = side.producer(&[]);
    producer.send(Record::to(TOPIC).partition(1).value("new")).await.unwrap().await.unwrap();
    until("the upload", async || {
        let status = tier::status(&side.admin, &[]).await?;
        same(status.partitions.last().and_then(|it| it.remote_end), Some(1))
    })
    .await;

    let side = restore(&mut broker, backup.path());
    tier::resume(&side.admin, tier::ResumeOptions::default()).await.unwrap();
    assert_eq!(side.ends(TOPIC).await.unwrap(), [60, 1]);
}

#[tokio::test]
async fn a_copy_beside_a_running_cluster_deletes_nothing() {
    let (bucket, _broker, side, backup) = with_backup().await;
    let (before, mut second) = (objects(&bucket, "topics/"), bucket.broker("first"));
    let other = restore(&mut second, backup.path());
    other.set("retention.bytes", "0").await;
    other.until_status("Its log ends at 20").await;
    delete_topic(&other).await;
    // The original renews the generation many times meanwhile, and the copy runs as many checks.
    side.fill(60..120).await;
    other.until_status("`headwater tier resume`").await;
    let after = bucket.keys("topics/", "");
    assert!(before.iter().all(|(key, _)| after.contains(key)));
    side.expect(&numbered(0..120)).await;
}

#[tokio::test]
async fn records_that_a_backup_took_during_an_outage_are_saved_when_it_resumes() {
    let (bucket, mut broker, _, backup) = with_backup().await;
    bucket.set(State::Down);
    let side = restore(&mut broker, backup.path());
    assert_eq!(side.write(TOPIC, 1_020..1_070).await, Vec::from_iter(20..70));
    bucket.set(State::Up);
    side.until_status("Its log ends at 70").await;
    tier::resume(&side.admin, tier::ResumeOptions::default()).await.unwrap();
    assert_eq!(side.write(TOPIC, 60..61).await, [60]);
    side.expect(&numbered(0..61)).await;

    let dirs = fs::read_dir(broker.log_dir()).unwrap().map(|entry| entry.unwrap().path());
    let saved = dirs.filter(|dir| dir.to_string_lossy().ends_with("-cut"));
    let files = saved.flat_map(|dir| fs::read_dir(dir).unwrap());
    let bytes: Vec<u8> = files.flat_map(|file| fs::read(file.unwrap().path()).unwrap()).collect();
    let text = String::from_utf8_lossy(&bytes);
    assert!((1_020..1_070).all(|value| text.contains(&value.to_string())));
}

#[tokio::test]
async fn a_full_store_is_read_and_emptied_after_a_restart() {
    let (bucket, mut broker, side) = start(&ALL_REMOTE).await;
    side.write(TOPIC, 0..60).await;
    side.until_local_start(60).await;
    bucket.set(State::Full);
    broker.restart();
    side.expect(&numbered(0..60)).await;
    side.until_status("The bucket is full.").await;

    let first = bucket.keys("topics/", ".log").remove(0);
    side.set("retention.bytes", "1").await;
    until("retention", async || same(bucket.path(&first).exists(), false)).await;
    side.set("retention.bytes", "-1").await;
    broker.restart();
    let earliest = until("the start", async || side.offset(OffsetSpec::Earliest).await);
    let start = earliest.await.unwrap();
    assert!(start > 0);
    assert_eq!(side.read(StartAt::Offset(start), UNCOMMITTED).await.unwrap(), numbered(start..60));

    delete_topic(&side).await;
    until("the deletion", async || same(bucket.keys("topics/", ""), Vec::new())).await;
}

#[tokio::test]
async fn a_mistyped_prefix_stays_empty() {
    let (bucket, mut broker, side) = start(&[]).await;
    side.fill(0..40).await;
    let wrong = Bucket::create();
    broker.set("remote.log.storage.url", wrong.url());
    broker.restart();
    side.create_topic("second", 1, &TIERED).await;
    side.write("second", 0..60).await;
    side.write(TOPIC, 40..80).await;
    side.until_status("this is not the store that the cluster has used").await;
    assert!(tier::resume(&side.admin, tier::ResumeOptions::default()).await.is_err());
    assert_eq!(objects(&wrong, ""), Vec::new());

    broker.set("remote.log.storage.url", bucket.url());
    broker.restart();
    side.until_local_start(50).await;
    side.expect(&numbered(0..80)).await;
}
