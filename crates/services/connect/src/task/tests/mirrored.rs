//! Tasks that continue on mirrored topics.

#[path = "../../../../../service-common/operations/tests/shared/mirror.rs"]
mod mirror;

use super::{Rig, admin, until};
use headwater_broker::testing::TestBroker;
use headwater_connector::StartReason::{Continued, Restored};
use mirror::{create_mirror, cut_over, force_stop, pause_at};

/// A cluster whose sink has read 10 of 20 records, and a broker that mirrors it.
async fn mirrored_sink(config: &str) -> (Rig, TestBroker) {
    let first = Rig::with_input("", 1).await;
    let task = first.spawn(0, config);
    first.feed(0..10).await;
    first.until_committed(10).await;
    task.handle.stop().await;
    first.feed(10..20).await;
    let target = TestBroker::start();
    create_mirror(first.broker.bootstrap(), &admin(&target)).await;
    (first, target)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sink_keeps_its_reader_and_its_position() {
    let config = "connector.class=Table topics=in own.positions=true";
    let (first, target) = mirrored_sink(config).await;
    cut_over(&admin(&target)).await;

    let second = Rig::on(target, "").await;
    second.table.content.lock().positions = first.table.content.lock().positions.clone();
    // The second start finds the marks that the first has committed here.
    for end in [30, 40] {
        second.feed(end - 10..end).await;
        let task = second.spawn(0, config);
        second.until_committed(end).await;
        task.handle.stop().await;
    }
    assert_eq!(second.rows(), Vec::from_iter(10..40));
    let (old, new) = (first.table.content.lock(), second.table.content.lock());
    assert_eq!((&new.readers, &new.reasons), (&old.readers, &vec![Continued; 2]));
}

/// The standby has 20 of 30 records, and the group's offset from the time when the sink had 10.
#[tokio::test(flavor = "multi_thread")]
async fn a_sink_rewinds_to_the_end_of_the_copy_after_a_forced_stop() {
    let config = "connector.class=Table topics=in own.positions=true";
    let (first, target) = mirrored_sink(config).await;
    let standby = admin(&target);
    let second = Rig::on(target, "").await;
    second.until_committed(10).await;
    pause_at(&standby, "in", 20).await;
    force_stop(&standby).await;
    let task = first.spawn(0, config);
    first.feed(20..30).await;
    first.until_committed(30).await;
    task.handle.stop().await;

    second.feed(100..150).await;
    second.table.content.lock().positions = first.table.content.lock().positions.clone();
    let task = second.spawn(0, config);
    second.until_committed(70).await;
    assert_eq!(second.rows(), Vec::from_iter(100..150));
    assert_eq!(second.table.content.lock().reasons, [Restored]);
    assert_eq!(second.metric("headwater_connect_task_rewinds_total"), Some(1));
    let warnings = task.handle.details()["offset_warnings"].to_string();
    assert!(warnings.contains("continues at offset 20, because the log has lost"), "{warnings}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_continues_only_after_the_cut_over() {
    let config = "connector.class=Numbers count=100 errors.retry.delay.max.ms=50";
    let first = Rig::new("").await;
    first.numbers.limit.send_replace(40);
    let task = first.spawn(0, config);
    until("the offsets", async || first.stored(config, "next").await == 40).await;
    task.handle.stop().await;
    let target = TestBroker::start();
    create_mirror(first.broker.bootstrap(), &admin(&target)).await;

    let second = Rig::on(target, "").await;
    let task = second.spawn(0, config);
    task.until("last_error", |it| it.to_string().contains("headwater mirror stop old")).await;
    cut_over(&admin(&second.broker)).await;
    until("the end", async || second.stored(config, "next").await == 100).await;
    assert_eq!(second.numbers_in("numbers").await, Vec::from_iter(0..100));
}
