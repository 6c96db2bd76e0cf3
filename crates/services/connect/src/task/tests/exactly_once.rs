//! Sources in transactions.

use super::{Rig, until};
use crate::task::IsCurrent;
use headwater_broker::testing::{Api, ErrorCode};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

const WORKER: &str = "exactly.once.source.support=enabled";

/// A task is current while the flag is true.
fn current_while(is_current: bool) -> (Arc<AtomicBool>, IsCurrent) {
    let flag = Arc::new(AtomicBool::new(is_current));
    let read = flag.clone();
    (flag, Arc::new(move || Box::pin(std::future::ready(Ok(read.load(SeqCst))))))
}

#[tokio::test(flavor = "multi_thread")]
async fn each_record_is_there_once_over_errors_stops_and_a_killed_broker() {
    for boundary in ["poll", "interval"] {
        let mut rig = Rig::new(WORKER).await;
        let config = &format!(
            "connector.class=Numbers count=300 offset.every=10 exactly.once.support=required
             transaction.boundary={boundary} errors.retry.delay.max.ms=10"
        );
        rig.numbers.faults.lock().extend([5, 20, 37]);
        rig.numbers.limit.send_replace(75);
        let task = rig.spawn(0, config);
        task.until("restarts", |it| it == 3).await;
        task.until("records", |it| it.as_i64() >= Some(75)).await;
        task.handle.stop().await;
        let stored = rig.stored(config, "next").await;
        assert_eq!(rig.numbers_in("numbers").await, Vec::from_iter(0..stored));

        rig.numbers.limit.send_replace(145);
        let task = rig.spawn(0, config);
        task.until("records", |it| it == 145 - stored).await;
        task.handle.pause();
        // The read waits for the end of the open transaction.
        assert_eq!(rig.numbers_in("numbers").await.len() as i64, rig.stored(config, "next").await);
        task.handle.resume();
        rig.broker.refuse(Api::EndTxn, ErrorCode::CoordinatorNotAvailable, 2);
        rig.numbers.limit.send_replace(225);
        task.until("records", |it| it.as_i64() >= Some(200 - stored)).await;
        rig.broker.kill();
        rig.numbers.limit.send_replace(300);
        rig.broker.restart();
        until("the end", async || rig.stored(config, "next").await == 300).await;
        assert_eq!(rig.numbers_in("numbers").await, Vec::from_iter(0..300));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_zombie_fails_and_does_not_fence_its_successor() {
    let rig = Rig::new(WORKER).await;
    let config = "connector.class=Numbers offset.every=10";
    rig.numbers.limit.send_replace(25);
    let (flag, is_current) = current_while(true);
    let mut zombie = rig.spawn_as(0, config, is_current);
    zombie.until("records", |it| it == 25).await;
    flag.store(false, SeqCst);
    let successor = rig.spawn(0, config);
    successor.until("records", |it| it == 5).await;
    // Either task may meet these errors and restart.
    rig.numbers.faults.lock().extend([25, 26]);
    rig.numbers.limit.send_replace(100);
    let failure = zombie.failure().await;
    assert!(failure.contains("transactional.id"), "{failure}");
    until("the end", async || rig.stored(config, "next").await == 100).await;
    assert_eq!(rig.numbers_in("numbers").await, Vec::from_iter(0..100));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_worker_fences_the_tasks_of_an_old_config() {
    let rig = Rig::new(WORKER).await;
    rig.numbers.limit.send_replace(15);
    let (flag, is_current) = current_while(true);
    let mut old = rig.spawn_as(1, "connector.class=Numbers offset.every=10", is_current);
    old.until("records", |it| it == 15).await;
    flag.store(false, SeqCst);
    rig.runtime.fence("c", 2).await.unwrap();
    rig.numbers.limit.send_replace(100);
    old.failure().await;
    assert_eq!(rig.numbers_in("numbers").await, Vec::from_iter(0..10));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_outlives_an_outage_that_is_longer_than_its_timeouts() {
    // The broker goes away between two transactions, or within one.
    for sent in [20, 25] {
        let mut rig = Rig::new(WORKER).await;
        let config = "connector.class=Numbers offset.every=10 errors.retry.delay.max.ms=50
            producer.override.request.timeout.ms=2000 producer.override.delivery.timeout.ms=2500";
        rig.numbers.limit.send_replace(sent);
        let task = rig.spawn(0, config);
        task.until("records", |it| it.as_i64() >= Some(sent)).await;
        rig.broker.kill();
        rig.numbers.limit.send_replace(100);
        task.until("restarts", |it| it.as_i64() >= Some(1)).await;
        rig.broker.restart();
        until("the end", async || rig.stored(config, "next").await == 100).await;
        assert_eq!(rig.numbers_in("numbers").await, Vec::from_iter(0..100));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_that_starts_after_a_new_config_sends_nothing() {
    let rig = Rig::new(WORKER).await;
    let config = "connector.class=Numbers offset.every=10 errors.retry.delay.max.ms=10";
    let late = rig.spawn_as(1, config, current_while(false).1);
    late.until("restarts", |it| it.as_u64() >= Some(2)).await;
    assert_eq!(late.handle.details()["records"], 0);
    assert!(rig.offsets(config).await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_current_task_outlives_a_stalled_worker() {
    let rig = Rig::new(WORKER).await;
    let config = "connector.class=Numbers offset.every=10 errors.retry.delay.max.ms=10";
    rig.numbers.limit.send_replace(20);
    let task = rig.spawn(0, config);
    until("the first offsets", async || rig.stored(config, "next").await == 20).await;
    // A worker that wakes up before its check starts no producer.
    let late = rig.spawn_as(0, config, current_while(false).1);
    late.until("restarts", |it| it.as_u64() >= Some(2)).await;
    late.handle.stop().await;
    rig.numbers.limit.send_replace(30);
    until("more offsets", async || rig.stored(config, "next").await == 30).await;
    assert_eq!(task.handle.details()["restarts"], 0);
    // A worker that wakes up after its check fences the task.
    for limit in [60, 100] {
        rig.runtime.fence("c", 1).await.unwrap();
        rig.numbers.limit.send_replace(limit);
        until("later offsets", async || rig.stored(config, "next").await == limit).await;
    }
    assert_eq!(rig.numbers_in("numbers").await, Vec::from_iter(0..100));
}
