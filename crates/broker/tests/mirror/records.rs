//! Tests that a mirror copies records and preserves their offsets.

use crate::mirror::support::{
    COMMITTED, CheckResult, MIRROR, Pair, UNCOMMITTED, broker, same, start, start_with,
    three_brokers, write,
};
use headwater_client::ErrorCode;
use headwater_client::admin::{
    CreatePartitions, DeleteRecords, DeleteTopics, MorePartitions, PartitionKey, TopicKey,
};
use headwater_client::internal::http::Call;
use headwater_operations::mirror::{self, State};
use headwater_producer::Record;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const THROTTLE: &str = "mirror.replication.throttled.rate";

fn three_partitions(topic: &str) -> CreatePartitions {
    let more = MorePartitions { total: 3, assignment: None };
    CreatePartitions { topics: [(topic.to_owned(), more)].into(), ..Default::default() }
}

#[tokio::test]
async fn plain_idempotent_and_transactional_records_are_equal_at_both_isolation_levels() {
    let (_source, _target, pair) = start();
    pair.mirror_topic("orders", 1).await;
    let plain = [("enable.idempotence", "false"), ("compression.type", "gzip")];
    write(&pair.source.producer(&plain), "orders", 1..2).await;
    let mut producer = pair.source.transactional().await;
    for value in ["committed", "aborted"] {
        let transaction = producer.begin();
        transaction.send(Record::to("orders").value(value)).await.unwrap().await.unwrap();
        match value {
            "committed" => transaction.commit().await.unwrap(),
            _ => transaction.abort().await.unwrap(),
        }
    }
    let open = producer.begin();
    open.send(Record::to("orders").value("open")).await.unwrap().await.unwrap();

    pair.until_copied("orders").await;
    let all = [(0, "0"), (1, "1"), (2, "committed"), (4, "aborted"), (6, "open")];
    pair.must("all records", pair.target.has("orders", UNCOMMITTED, &all)).await;
    pair.must("the committed records", pair.target.has("orders", COMMITTED, &all[..3])).await;
    open.commit().await.unwrap();
    let committed = [all[0], all[1], all[2], all[4]];
    pair.until("the last commit", async || pair.target.has("orders", COMMITTED, &committed).await)
        .await;
    let ours = pair.target.topic("orders").await.unwrap();
    assert_eq!(ours.id, pair.source.topic("orders").await.unwrap().id);
}

#[tokio::test]
async fn new_topics_and_partitions_are_copied_unless_they_are_excluded() {
    let (_source, _target, pair) = start();
    pair.create(&[("topics.exclude", "scratch-.*")]).await;
    pair.source.create_topic("scratch-1", 1, &[]).await;
    pair.source.create_topic("orders", 1, &[]).await;
    pair.source.write("orders", 0..2).await;
    pair.until_copied("orders").await;

    let mut outcomes = pair.source.admin.create_partitions(three_partitions("orders")).await;
    outcomes.remove("orders").unwrap().unwrap();
    let producer = pair.source.producer(&[]);
    producer.send(Record::to("orders").partition(2).value("new")).await.unwrap().await.unwrap();
    pair.until_copied("orders").await;
    assert_eq!(pair.target.ends("orders").await.unwrap(), [2, 0, 1]);
    let topics = pair.describe().await.unwrap().topics;
    assert_eq!(topics.iter().map(|one| one.name.as_str()).collect::<Vec<_>>(), ["orders"]);
}

#[tokio::test]
async fn a_mirrored_topic_rejects_every_change() {
    let (_source, _target, pair) = start();
    pair.mirror_topic("orders", 3).await;
    let (admin, refused) = (&pair.target.admin, Some(ErrorCode::PolicyViolation));

    let producer = pair.target.producer(&[]);
    let error = producer.send(Record::to("orders").value("x")).await.unwrap().await.unwrap_err();
    assert_eq!(error.error_code(), refused, "{error}");
    assert!(error.to_string().contains("headwater mirror stop"), "{error}");

    let before = [(PartitionKey::new("orders", 0), None)].into();
    let records = admin.delete_records(DeleteRecords { before, timeout_ms: 0 }).await;
    assert_eq!(records.into_values().next().unwrap().unwrap_err().error_code(), refused);
    let topics = vec![TopicKey::Name("orders".to_owned())];
    let topics = admin.delete_topics(DeleteTopics { topics, timeout_ms: 0 }).await;
    assert_eq!(topics.into_values().next().unwrap().unwrap_err().error_code(), refused);
    let partitions = admin.create_partitions(three_partitions("orders")).await;
    assert_eq!(partitions.into_values().next().unwrap().unwrap_err().error_code(), refused);
    mirror::delete(admin, MIRROR).await.unwrap_err();
    pair.until_copied("orders").await;
}

#[tokio::test]
async fn a_paused_topic_stays_behind_until_it_is_resumed() {
    let (_source, mut target, pair) = start();
    pair.source.create_topic("payments", 1, &[]).await;
    pair.mirror_topic("orders", 2).await;
    let (admin, orders) = (&pair.target.admin, ["orders".to_owned()]);
    pair.must("the pause", mirror::pause(admin, MIRROR, &orders)).await;
    // Restart the target, so that no fetch from before the pause can copy the next records.
    target.restart();
    pair.until_state("orders", State::Paused).await;

    pair.source.write("orders", 2..4).await;
    pair.source.write("payments", 0..2).await;
    pair.until_copied("payments").await;
    assert_eq!(pair.target.ends("orders").await.unwrap(), [2]);
    pair.must("the resumption", mirror::resume(admin, MIRROR, &orders)).await;
    pair.until_copied("orders").await;
}

#[tokio::test]
async fn the_metrics_count_paused_topics() {
    let (_source, target, pair) = start_with(&[], &[("metrics.listener", "127.0.0.1:0")]);
    pair.mirror_topic("orders", 1).await;
    let has_paused = async |count: &str| -> CheckResult<()> {
        let mut stream = TcpStream::connect(target.metrics_address().unwrap()).await?;
        stream
            .write_all(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
            .await?;
        let mut page = String::new();
        stream.read_to_string(&mut page).await?;
        let name = r#"headwater_mirror_paused_topics{mirror="old"} "#;
        same(page.lines().find_map(|line| line.strip_prefix(name)), Some(count))
    };
    pair.must("the pause", mirror::pause(&pair.target.admin, MIRROR, &[])).await;
    pair.until("a paused topic", async || has_paused("1").await).await;
    pair.must("the resumption", mirror::resume(&pair.target.admin, MIRROR, &[])).await;
    pair.until("no paused topic", async || has_paused("0").await).await;
}

#[tokio::test]
async fn a_throttle_holds_records_back_until_it_is_lifted() {
    let (_source, _target, pair) = start();
    pair.source.create_topic("orders", 1, &[]).await;
    let (producer, value) = (pair.source.producer(&[]), "x".repeat(100_000));
    for _ in 0..20 {
        producer.send(Record::to("orders").value(&value)).await.unwrap().await.unwrap();
    }
    // Throttle the mirror to 1,000 bytes per second, so that copying `orders` cannot finish during the test: it would
    // take over half an hour.
    pair.create(&[(THROTTLE, "1000")]).await;
    pair.until("a first record", async || same(pair.target.ends("orders").await?[0] > 0, true))
        .await;
    pair.source.create_topic("later", 1, &[]).await;
    pair.until_ends_match("later").await;
    let end = pair.target.ends("orders").await.unwrap()[0];
    assert!(end < 20, "all {end} records have passed the throttle");

    let lifted = [(THROTTLE.to_owned(), String::new())].into();
    pair.must("the change", mirror::alter(&pair.target.admin, MIRROR, &lifted)).await;
    pair.until_ends_match("orders").await;
}

#[tokio::test]
async fn our_leader_epoch_stays_above_that_of_a_restarted_source() {
    let (mut source, _target, pair) = start();
    pair.mirror_topic("orders", 1).await;
    for number in 1..4 {
        source.restart();
        pair.source.write("orders", number..number + 1).await;
        pair.until_copied("orders").await;
        let ours = pair.target.leader_epoch("orders").await.unwrap();
        let theirs = pair.source.leader_epoch("orders").await.unwrap();
        assert!(ours > theirs, "our epoch is {ours}, and that of the source {theirs}");
    }
}

#[tokio::test]
async fn our_leader_epoch_follows_a_jump_at_the_source() {
    let (_first, second, upper) = start();
    let third = broker("third", &[]);
    let lower = Pair::new(second.bootstrap(), third.bootstrap());
    upper.mirror_topic("orders", 2).await;
    lower.create(&[]).await;
    lower.until_copied("orders").await;
    let before = lower.target.leader_epoch("orders").await.unwrap();

    // Stopping the mirror `upper` raises the second cluster's leader epoch above the third cluster's. The mirror
    // `lower` must then raise the third cluster's epoch too.
    upper.stop().await;
    upper.write_to_target("orders", 2..4).await;
    lower.until_copied("orders").await;
    let theirs = lower.source.leader_epoch("orders").await.unwrap();
    assert!(theirs > before, "the epoch {theirs} has not passed {before}");
    lower
        .until("a higher epoch", async || {
            same(lower.target.leader_epoch("orders").await? > theirs, true)
        })
        .await;
}

#[tokio::test]
async fn a_compacted_topic_without_its_last_records_is_copied_and_cut_over() {
    let (source, _target, pair) = start_with(&[("metrics.listener", "127.0.0.1:0")], &[]);
    pair.source.create_topic("table", 1, &[("cleanup.policy", "compact")]).await;
    pair.source.write("table", 0..3).await;
    pair.source.write("table", 1..2).await;
    let mut producer = pair.source.transactional().await;
    let transaction = producer.begin();
    transaction.send(Record::to("table").key("0").value("aborted")).await.unwrap().await.unwrap();
    transaction.abort().await.unwrap();
    pair.until("the marker", async || same(pair.source.ends("table").await?, vec![6])).await;
    let url = format!("http://{}/compact", source.metrics_address().unwrap());
    let order = Call { body: "table".into(), ..Call::post(&url) };
    assert_eq!(order.send().await.unwrap().status, 200);
    let left = [(0, "0"), (2, "2"), (3, "1")];
    pair.until("the compaction", async || pair.source.has("table", UNCOMMITTED, &left).await).await;

    pair.create(&[]).await;
    pair.until_copied("table").await;
    pair.stop().await;
    assert_eq!(pair.write_to_target("table", 5..6).await, [6]);
}

#[tokio::test]
async fn mirroring_continues_while_each_of_three_brokers_is_killed_in_turn() {
    let (source, mut target) = (broker("source", &[]), three_brokers(&[]));
    let pair = Pair::new(source.bootstrap(), &target.bootstrap());
    pair.source.create_topic("orders", 3, &[]).await;
    pair.create(&[]).await;
    pair.until_ends_match("orders").await;
    let producer = pair.source.producer(&[]);
    let write_to_all = async || {
        for partition in 0..3 {
            let record = Record::to("orders").partition(partition).value("order");
            producer.send(record).await.unwrap().await.unwrap();
        }
    };
    for node in 1..=3 {
        target.wait_until_in_sync();
        write_to_all().await;
        target.broker(node).kill();
        write_to_all().await;
        // New topics must still be mirrored. Broker 1 normally creates them in the target cluster, so another broker
        // must take over when broker 1 is killed.
        let topic = format!("without-{node}");
        pair.source.create_topic(&topic, 1, &[]).await;
        pair.until_copied("orders").await;
        pair.until_ends_match(&topic).await;
        target.start_stopped();
    }
    target.wait_until_in_sync();
    pair.stop().await;
    pair.until_copied("orders").await;
    assert_eq!(pair.write_to_target("orders", 0..1).await, [6]);
}
