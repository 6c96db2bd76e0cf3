//! Tests that the store changes its owner only on request, and that a former owner can take it back.

use super::support::until;
use crate::mirror::support::{Side, UNCOMMITTED, same};
use crate::tier::backups::{ALL_REMOTE, copy, delete_topic, objects, restore, with_backup};
use crate::tier::bucket::{Bucket, State};
use crate::tier::support::{TOPIC, numbered, start, until_positive};
use headwater_broker::testing::TestBroker;
use headwater_consumer::StartAt;
use headwater_operations::tier::{self, ResumeOptions, Resumed};
use headwater_operations::{Error, cluster::health};

/// Uploads the records 0..20, and leaves 20..23 in the active segment.
async fn with_local_records() -> (Bucket, TestBroker, Side) {
    let (bucket, broker, side) = start(&ALL_REMOTE).await;
    side.write(TOPIC, 0..20).await;
    side.until_local_start(20).await;
    side.set("local.retention.bytes", "-2").await;
    side.write(TOPIC, 20..23).await;
    (bucket, broker, side)
}

async fn take_by_force(bucket: &Bucket) -> (TestBroker, Side) {
    let broker = bucket.broker("second");
    let side = Side::new(broker.bootstrap(), Vec::new());
    let mut plan = tier::plan_restore(&side.admin, &[]).await.unwrap();
    plan.force();
    plan.execute(&side.admin, true, None).await.unwrap();
    (broker, side)
}

const TAKE_OVER: ResumeOptions =
    ResumeOptions { takes_over: true, force: false, accepts_losses: false };

async fn resume_by_force(side: &Side, takes_over: bool) -> Resumed {
    let options = ResumeOptions { takes_over, force: true, accepts_losses: false };
    tier::resume(&side.admin, options).await.unwrap()
}

#[tokio::test]
async fn no_command_takes_the_store_from_an_idle_owner() {
    let (bucket, owner, side, backup) = with_backup().await;
    let before = objects(&bucket, "topics/");
    let (mut copied, new) = (bucket.broker("first"), bucket.broker("second"));
    let (copied, new) =
        (restore(&mut copied, backup.path()), Side::new(new.bootstrap(), Vec::new()));
    let plan = tier::plan_restore(&new.admin, &[]).await.unwrap();
    for refused in [
        plan.execute(&new.admin, true, None).await.map(drop),
        tier::resume(&copied.admin, ResumeOptions::default()).await.map(drop),
        tier::resume(&copied.admin, TAKE_OVER).await.map(drop),
    ] {
        let Err(Error::StoreInUse(named)) = refused else { panic!("{refused:?}") };
        let address = owner.bootstrap();
        assert_eq!(named, format!("cluster 'first' (brokers at {address}; tiered topics {TOPIC})"));
    }
    assert!(objects(&bucket, "topics/") == before);
    side.fill(60..100).await;
}

#[tokio::test]
async fn a_former_owner_takes_the_store_back_and_keeps_both_clusters_records() {
    let (bucket, mut broker, side) = with_local_records().await;
    let (_taker, other) = take_by_force(&bucket).await;
    other.set("local.retention.bytes", "0").await;
    assert_eq!(other.write(TOPIC, 120..130).await, Vec::from_iter(20..30));
    other.until_local_start(30).await;

    broker.restart();
    side.until_status("`headwater tier resume --take-over`").await;
    side.expect(&numbered(0..23)).await;
    let plan = tier::plan_restore(&side.admin, &[]).await.unwrap();
    assert!(matches!(plan.execute(&side.admin, true, None).await, Err(Error::StoreUnusable(_))));
    assert!(matches!(tier::resume(&side.admin, TAKE_OVER).await, Err(Error::StoreInUse(_))));

    assert!(resume_by_force(&side, true).await.takes_back);
    assert!(!resume_by_force(&side, true).await.changed);
    side.set("local.retention.bytes", "0").await;
    side.fill(23..60).await;
    side.expect(&numbered(0..60)).await;
    other.until_status("has taken the store over").await;
    tier::restore_cut(&side.admin, TOPIC, 0, "saved", drop).await.unwrap();
    let read = async || side.read_topic("saved", StartAt::Earliest, UNCOMMITTED).await;
    let wanted = Vec::from_iter((20..30).map(|offset| (offset, (100 + offset).to_string())));
    assert_eq!(until("the cut records", read).await, wanted);
}

#[tokio::test]
async fn a_former_owner_keeps_its_local_records_of_a_topic_that_the_taker_has_deleted() {
    let (bucket, _broker, side) = with_local_records().await;
    let (_taker, other) = take_by_force(&bucket).await;
    delete_topic(&other).await;
    until("the deletion", async || same(bucket.keys("topics/", ""), Vec::new())).await;
    let warnings = resume_by_force(&side, true).await.warnings;
    assert!(warnings.concat().contains("lost the uploaded records of clicks-0"), "{warnings:?}");
    side.set("local.retention.bytes", "0").await;
    side.fill(23..60).await;
    side.expect(&numbered(20..60)).await;
}

#[tokio::test]
async fn a_copy_of_a_stopped_cluster_changes_nothing_but_a_moved_cluster_goes_on() {
    let (bucket, mut original, _) = with_local_records().await;
    let mut second = bucket.broker("first");
    second.kill();
    original.stop();
    let before = objects(&bucket, "");
    copy(original.log_dir(), second.log_dir());
    second.restart();
    let side = Side::new(second.bootstrap(), Vec::new());
    side.set("retention.bytes", "0").await;
    side.until_status("this cluster is a copy").await;
    let options = health::Options { brokers_only: true, ..Default::default() };
    let findings = health::check(&side.admin, &options).await.unwrap().findings;
    assert!(findings.iter().any(|it| it.kind == "tier_outdated"), "{findings:?}");
    second.stop();
    assert!(objects(&bucket, "") == before);

    // The original's own files move to the other address.
    std::fs::remove_dir_all(second.log_dir()).unwrap();
    std::fs::rename(original.log_dir(), second.log_dir()).unwrap();
    std::fs::create_dir(original.log_dir()).unwrap();
    // A full bucket would silence a running original too.
    bucket.set(State::Full);
    second.restart();
    until("two test writes", async || same(bucket.refused_tests() >= 2, true)).await;
    side.until_status("it only reads the store").await;
    bucket.set(State::Up);
    side.set("local.retention.bytes", "0").await;
    side.fill(23..60).await;
    side.expect(&numbered(0..60)).await;
}

#[tokio::test]
async fn the_age_of_unsaved_records_is_shown_and_limited() {
    let (_bucket, mut broker, side) = with_local_records().await;
    let state = async || {
        let partition = tier::status(&side.admin, &[]).await.ok()?.partitions.pop()?;
        Some((
            partition.remote_end?,
            partition.pending_bytes,
            partition.unsaved_age_ms.map(|ms| ms / 600_000),
        ))
    };
    broker.advance(std::time::Duration::from_secs(600));
    until("the age", async || same(state().await, Some((20, 0, Some(1))))).await;
    until_positive(&broker, "oldest_unsaved_seconds").await;
    broker.set("remote.log.segment.max.upload.interval.ms", "500000");
    broker.restart();
    until("the upload", async || same(state().await, Some((23, 0, None)))).await;
}
