//! A sink's offsets after a recreated topic, a restore, retention and a reset of its group.

use super::{Rig, Running, TaskEventKind, admin, create, until};
use headwater_client::admin::{
    AlterGroupOffsets, CommittedOffset, DeleteGroups, DeleteRecords, DeleteTopics, PartitionKey,
    TopicKey,
};
use headwater_connector::StartReason::{self, Continued, OtherCluster, Recreated, Reset, Restored};
use headwater_operations::iceberg::MARKER;
use std::ops::Range;
use std::path::Path;

/// With `latest`, the consumer's own reset would skip records.
const WORKER: &str = "consumer.auto.offset.reset=latest";
const GROUP_ONLY: &str = "connector.class=Table topics=in errors.retry.delay.max.ms=50";
const OWN: &str = "connector.class=Table topics=in errors.retry.delay.max.ms=50 own.positions=true";

impl Rig {
    /// Starts a task on the empty topic `in`, and waits until it has committed the numbers below `count`.
    async fn after(config: &str, count: i64) -> (Self, Running) {
        let rig = Self::with_input(WORKER, 1).await;
        let task = rig.spawn(0, config);
        rig.until_reason(Continued).await;
        rig.feed(0..count).await;
        rig.until_committed(count).await;
        (rig, task)
    }

    async fn until_reason(&self, reason: StartReason) {
        until("the start", async || self.table.content.lock().reasons.last() == Some(&reason))
            .await;
    }

    /// Waits for the last number, and compares all rows.
    async fn until_rows(&self, ranges: &[Range<i64>]) {
        let mut wanted: Vec<_> = ranges.iter().cloned().flatten().collect();
        let last = *wanted.last().unwrap();
        until("the rows", async || {
            self.rows().contains(&last) && self.rows().len() >= wanted.len()
        })
        .await;
        wanted.sort_unstable();
        assert_eq!(self.rows(), wanted);
    }

    async fn recreate(&self) {
        let topics = vec![TopicKey::Name("in".into())];
        let deleted =
            admin(&self.broker).delete_topics(DeleteTopics { topics, timeout_ms: 0 }).await;
        assert!(deleted.values().all(Result::is_ok));
        create(&self.broker, "in", 1, "").await;
    }

    pub async fn expire(&self) {
        let before = [(PartitionKey::new("in", 0), None)].into();
        let deleted =
            admin(&self.broker).delete_records(DeleteRecords { before, timeout_ms: 0 }).await;
        assert!(deleted.values().all(Result::is_ok));
    }
}

impl Running {
    /// Afterwards no fetch is under way. The task pauses its partitions between two ticks.
    async fn pause(&mut self, rig: &Rig) {
        self.handle.pause();
        while self.next().await != TaskEventKind::Paused {}
        let ticks = rig.table.content.lock().ticks;
        until("two ticks", async || rig.table.content.lock().ticks >= ticks + 2).await;
        rig.broker.cut_connections();
    }

    fn warnings(&self) -> String {
        self.handle.details()["offset_warnings"].to_string()
    }
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        match entry.file_type().unwrap().is_dir() {
            true => copy(&entry.path(), &to.join(entry.file_name())),
            false => drop(std::fs::copy(entry.path(), to.join(entry.file_name())).unwrap()),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_is_recreated_under_a_busy_sink_is_read_from_its_start() {
    for config in [GROUP_ONLY, OWN, &format!("{GROUP_ONLY} own.offsets=true")] {
        let (rig, task) = Rig::after(config, 19).await;
        let (gate, puts) = (rig.table.gate.lock().await, rig.table.content.lock().puts);
        rig.feed([19]).await;
        until("the put", async || rig.table.content.lock().puts > puts).await;
        rig.recreate().await;
        rig.feed(100..150).await;
        drop(gate);
        rig.until_rows(&[0..20, 100..150]).await;
        assert!(rig.table.content.lock().reasons.contains(&Recreated));
        assert!(task.warnings().contains("created again"), "{}", task.warnings());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_sink_of_a_topics_table_reads_no_other_topic_of_that_name() {
    let rig = Rig::with_input(&format!("{WORKER} iceberg.catalog.uri=http://127.0.0.1:1"), 1).await;
    let topics = admin(&rig.broker).list_topics().await.unwrap();
    let id = topics.iter().find(|it| it.name == "in").unwrap().id;
    let task = rig.spawn(0, &format!("{GROUP_ONLY} {MARKER}={id}"));
    rig.until_reason(Continued).await;
    rig.feed(0..5).await;
    rig.until_committed(5).await;
    rig.recreate().await;
    rig.feed(100..105).await;
    task.until("last_error", |it| it.to_string().contains("a new topic")).await;
    assert_eq!(rig.rows(), [0, 1, 2, 3, 4]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sink_flushes_its_buffer_before_it_reads_a_recreated_topic() {
    let (rig, task) = Rig::after(GROUP_ONLY, 5).await;
    rig.table.content.lock().holds = true;
    rig.feed(5..10).await;
    task.until("records", |it| it == 10).await;
    rig.recreate().await;
    rig.feed(100..150).await;
    task.until("records", |it| it.as_i64() >= Some(60)).await;
    task.handle.stop().await;
    rig.until_rows(&[0..10, 100..150]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_cluster_is_read_from_its_backup_on() {
    for (config, is_stopped, refill) in
        [(GROUP_ONLY, false, 150), (OWN, false, 105), (OWN, true, 150)]
    {
        let (mut rig, mut task) = Rig::after(config, 10).await;
        let backup = tempfile::tempdir().unwrap();
        if is_stopped {
            task.handle.stop().await;
        }
        rig.broker.stop();
        copy(rig.broker.log_dir(), backup.path());
        rig.broker.restart();
        if is_stopped {
            task = rig.spawn(0, config);
        }
        rig.feed(10..30).await;
        rig.until_committed(30).await;
        if is_stopped {
            task.handle.stop().await
        } else {
            task.pause(&rig).await
        }
        rig.broker.lose_disk();
        copy(backup.path(), rig.broker.log_dir());
        rig.broker.restart();
        rig.feed(100..refill).await;
        if is_stopped {
            task = rig.spawn(0, config)
        } else {
            task.handle.resume()
        }
        rig.until_reason(Restored).await;
        until("the first new record", async || rig.rows().contains(&100)).await;
        rig.until_committed(refill - 90).await;
        let mut rows = rig.rows();
        if config == GROUP_ONLY {
            rows.dedup();
        }
        assert_eq!(rows, Vec::from_iter((0..30).chain(100..refill)));
        assert!(task.warnings().contains("restored"), "{}", task.warnings());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sink_follows_a_reset_a_deletion_and_a_change_of_its_group() {
    let (rig, task) = Rig::after(OWN, 20).await;
    let earliest = format!("{OWN} consumer.override.auto.offset.reset=earliest");
    let replay = async |config: &str, from: i64| {
        rig.table.content.lock().rows.clear();
        let task = rig.spawn(0, config);
        rig.until_rows(&[from..10, 10..20]).await;
        rig.until_reason(Reset).await;
        assert!(task.warnings().contains("reset"), "{}", task.warnings());
        task.handle.stop().await;
    };
    task.handle.stop().await;
    let offsets = [(PartitionKey::new("in", 0), CommittedOffset::new(5))].into();
    let reset = AlterGroupOffsets { group: "connect-c".into(), offsets };
    assert!(admin(&rig.broker).alter_group_offsets(reset).await.values().all(Result::is_ok));
    // The first run fails before it has stored the reset.
    rig.table.content.lock().fails_to_resume = true;
    replay(OWN, 5).await;
    let deletion = DeleteGroups { groups: vec!["connect-c".into()] };
    assert!(admin(&rig.broker).delete_groups(deletion).await.values().all(Result::is_ok));
    replay(&earliest, 0).await;
    replay(&format!("{earliest} consumer.override.group.id=other"), 0).await;
    assert_eq!(rig.table.content.lock().readers.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn another_clusters_position_is_not_used() {
    let (first, task) = Rig::after(OWN, 20).await;
    task.handle.stop().await;
    let second = Rig::with_input("", 1).await;
    second.feed(100..150).await;
    second.table.content.lock().positions = first.table.content.lock().positions.clone();
    let _task = second.spawn(0, OWN);
    second.until_rows(&[100..110, 110..150]).await;
    second.until_reason(OtherCluster).await;
    assert!(first.table.content.lock().readers.is_disjoint(&second.table.content.lock().readers));
}

#[tokio::test(flavor = "multi_thread")]
async fn skipped_records_neither_repeat_nor_count_as_expired() {
    let config = format!("{OWN} errors.tolerance=all errors.deadletterqueue.topic.name=dead");
    let (rig, mut task) = Rig::after(&config, 1).await;
    rig.feed(["{", "{"]).await;
    rig.until_committed(3).await;
    for starts in [2, 3] {
        task.handle.stop().await;
        if starts == 3 {
            rig.expire().await;
            rig.feed(1..21).await;
        }
        task = rig.spawn(0, &config);
        until("the start", async || rig.table.content.lock().reasons.len() == starts).await;
        if starts == 2 {
            assert_eq!(rig.table.content.lock().positions.values().next().unwrap().next, 3);
        }
    }
    rig.until_rows(&[0..1, 1..21]).await;
    assert_eq!((rig.read("dead").await.len(), task.warnings()), (2, "null".to_owned()));
}

#[tokio::test(flavor = "multi_thread")]
async fn records_that_expire_unread_are_reported() {
    let (rig, mut task) = Rig::after(GROUP_ONLY, 5).await;
    task.pause(&rig).await;
    rig.feed(5..12).await;
    rig.expire().await;
    rig.feed(12..20).await;
    task.handle.resume();
    rig.until_rows(&[0..5, 12..20]).await;
    assert!(task.warnings().contains("offsets from 5 to 11 were removed"), "{}", task.warnings());
    assert_eq!(rig.metric("headwater_connect_task_expired_records_total"), Some(7));
    task.handle.stop().await;
    rig.feed([20]).await;
    rig.expire().await;
    let strict = format!("{GROUP_ONLY} consumer.override.auto.offset.reset=none");
    assert!(rig.spawn(0, &strict).failure().await.contains("auto.offset.reset is none"));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_offset_of_the_first_release_continues_and_gets_a_checkpoint() {
    let rig = Rig::with_input("", 1).await;
    rig.feed(0..50).await;
    let offsets = [(PartitionKey::new("in", 0), CommittedOffset::new(10))].into();
    let commit = AlterGroupOffsets { group: "connect-c".into(), offsets };
    assert!(admin(&rig.broker).alter_group_offsets(commit).await.values().all(Result::is_ok));
    let topics = admin(&rig.broker).describe_topics(["in".to_owned()]).await;
    let mut old = headwater_connector::SinkPosition::new(20, None);
    old.topic_id = Some(topics["in"].as_ref().unwrap().id.to_string());
    rig.table.content.lock().positions.insert(("in".into(), 0), old);
    let _task = rig.spawn(0, OWN);
    rig.until_committed(50).await;
    let content = rig.table.content.lock();
    assert_eq!((&content.rows, &content.reasons), (&Vec::from_iter(20..50), &vec![Continued]));
    assert!(content.positions.values().all(|it| it.next == 50 && it.checkpoint.is_some()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_replicas_expose_a_leader_of_an_earlier_epoch() {
    use crate::task::positions::{has_newer_leader, refresh};
    let broker = headwater_broker::testing::TestBroker::start();
    create(&broker, "in", 1, "").await;
    let admin = admin(&broker);
    let client = admin.client();
    until("the topic", async || {
        refresh(client, headwater_client::MetadataRequestFor::AllTopics).await.unwrap();
        client.cluster().leader("in", 0).is_some()
    })
    .await;
    let mut known = client.cluster().topic("in").unwrap().partitions[&0].clone();
    assert!(!has_newer_leader(client, "in", &known).await);
    known.leader_epoch.0 -= 1;
    until("the epoch", async || has_newer_leader(client, "in", &known).await).await;
}
