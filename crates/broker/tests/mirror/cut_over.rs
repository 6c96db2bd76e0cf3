//! Tests stopping a mirror, with the source cluster up or down, and failing back to the source.

use crate::mirror::support::{
    COMMITTED, CheckResult, MIRROR, Pair, Side, broker, same, start, three_brokers, write,
};
use headwater_client::admin::{DeleteTopics, PartitionKey, TopicKey};
use headwater_operations::mirror::{self, Finding, State, StopOptions};
use headwater_producer::{Record, TransactionalProducer};
use headwater_protocol::extension::mirror::finding;
use std::time::Duration;

/// Starts a cut-over that is expected to stay blocked, and waits until `orders` is in the `Stopping` state.
async fn begin_stop(pair: &Pair) {
    let report = pair.try_stop(|options| options.timeout = Some(Duration::from_millis(300))).await;
    assert!(!report.is_complete, "{report:#?}");
    pair.until_state("orders", State::Stopping).await;
}

/// Writes a record to the source's topic `orders` in a transaction that stays open, and waits until the record is
/// mirrored.
async fn open_transaction(pair: &Pair) -> TransactionalProducer {
    let mut producer = pair.source.transactional().await;
    let transaction = producer.begin();
    transaction.send(Record::to("orders").value("open")).await.unwrap().await.unwrap();
    // Leak the transaction to keep it open, because dropping it would abort it.
    std::mem::forget(transaction);
    pair.until_copied("orders").await;
    producer
}

/// Forces the mirror to stop while `orders` has two records and an open transaction, and checks that the transaction is
/// aborted.
async fn force_stop(pair: &Pair) {
    let report = pair.stop_with(|options| options.is_forced = true).await;
    let aborts =
        report.aborts.iter().map(|one| (one.topic.as_str(), one.partition, one.first_offset));
    assert_eq!(aborts.collect::<Vec<_>>(), [("orders", 0, 2)], "{report:#?}");
}

async fn read_past_the_abort(pair: &Pair) {
    assert_eq!(pair.write_to_target("orders", 4..5).await, [4]);
    let committed = [(0, "0"), (1, "1"), (4, "4")];
    pair.until("the abort", async || pair.target.has("orders", COMMITTED, &committed).await).await;
}

/// Starts mirroring with a topic name conflict: `orders` is copied, but both clusters have their own `_schemas` topic.
async fn mirror_with_conflict(pair: &Pair) {
    pair.source.create_topic("_schemas", 1, &[]).await;
    pair.source.write("_schemas", 0..2).await;
    pair.target.create_topic("_schemas", 1, &[("deletion.protection", "false")]).await;
    pair.source.create_topic("orders", 1, &[]).await;
    // Use short timeouts, because if the source dies while the mirror syncs its metadata, each remaining request waits
    // for the full timeout.
    pair.create(&[("default.api.timeout.ms", "3000"), ("request.timeout.ms", "3000")]).await;
    pair.until_state("orders", State::Mirroring).await;
    pair.until_finding(finding::CONFLICT).await;
}

/// The topic of each name conflict, and whether the conflict blocks the cut-over.
fn conflicts(findings: &[Finding]) -> Vec<(&str, bool)> {
    let found = findings.iter().filter(|one| one.kind == finding::CONFLICT);
    found.map(|one| (one.subject.as_str(), one.is_blocker)).collect()
}

async fn producer_ids(side: &Side, topic: &str) -> Vec<i64> {
    let described = side.admin.describe_producers([PartitionKey::new(topic, 0)]).await;
    described.into_values().next().unwrap().unwrap().iter().map(|one| one.id.0).collect()
}

#[tokio::test]
async fn some_topics_stop_and_then_all_and_each_stop_can_be_repeated() {
    let (_source, _target, pair) = start();
    pair.source.create_topic("payments", 1, &[]).await;
    pair.mirror_topic("orders", 3).await;
    let admin = &pair.target.admin;
    pair.must("a plan", mirror::plan_stop(admin, MIRROR, StopOptions::default())).await;
    assert_eq!(pair.describe().await.unwrap().state, State::Mirroring);

    for offset in 3..5 {
        pair.stop_with(|options| options.topics = vec!["orders".to_owned()]).await;
        assert_eq!(pair.write_to_target("orders", 0..1).await, [offset]);
    }
    pair.until_state("payments", State::Mirroring).await;
    pair.source.write("payments", 0..2).await;
    for offset in 2..4 {
        pair.stop().await;
        assert_eq!(pair.write_to_target("payments", 0..1).await, [offset]);
    }
    assert_eq!(pair.describe().await.unwrap().state, State::Stopped);

    pair.must("the deletion", mirror::delete(admin, MIRROR)).await;
    assert!(mirror::list(admin).await.unwrap().is_empty());
    assert_eq!(pair.write_to_target("orders", 0..1).await, [5]);
}

#[tokio::test]
async fn a_name_conflict_blocks_the_whole_cut_over_until_the_local_topic_is_deleted() {
    let (_source, _target, pair) = start();
    mirror_with_conflict(&pair).await;
    // An unblocked cut-over takes far less than 3 s, so a timeout here shows that the conflict blocks it.
    let report = pair.try_stop(|options| options.timeout = Some(Duration::from_secs(3))).await;
    assert!(!report.is_complete, "{report:#?}");
    assert_eq!(conflicts(&report.findings), [("_schemas", true)]);
    assert_eq!(report.topics[0].state, State::Stopping, "no topic stops alone");

    let topics = vec![TopicKey::Name("_schemas".to_owned())];
    let deleted = pair.target.admin.delete_topics(DeleteTopics { topics, timeout_ms: 0 }).await;
    deleted.into_values().next().unwrap().unwrap();
    pair.stop().await;
    assert_eq!(pair.target.ends("_schemas").await.unwrap(), [2]);
}

#[tokio::test]
async fn a_name_conflict_blocks_neither_chosen_topics_nor_a_mirror_that_excludes_it() {
    let (_source, _target, pair) = start();
    mirror_with_conflict(&pair).await;
    let report = pair.stop_with(|options| options.topics = vec!["orders".to_owned()]).await;
    assert_eq!(conflicts(&report.findings), [("_schemas", false)]);

    let settings = [("topics.exclude".to_owned(), "_schemas".to_owned())].into();
    pair.must("the exclusion", mirror::alter(&pair.target.admin, MIRROR, &settings)).await;
    pair.stop().await;
    assert_eq!(pair.target.ends("_schemas").await.unwrap(), [0]);
}

#[tokio::test]
async fn a_forced_stop_without_the_source_reports_a_topic_name_conflict() {
    let (mut source, _target, pair) = start();
    mirror_with_conflict(&pair).await;
    source.kill();
    pair.until("a pass without the source", async || {
        let findings = pair.describe().await?.findings;
        same(findings.iter().any(|one| one.message.starts_with("The source cannot be read")), true)
    })
    .await;
    let report = pair.stop_with(|options| options.is_forced = true).await;
    assert_eq!(conflicts(&report.findings), [("_schemas", false)]);
}

#[tokio::test]
async fn a_stop_waits_for_a_group_which_then_continues_at_the_next_record() {
    let (_source, _target, pair) = start();
    pair.mirror_topic("orders", 3).await;
    let mut member = pair.source.member("billing", "orders");
    for _ in 0..3 {
        pair.must("a record", member.poll_one()).await;
    }
    member.commit().await.unwrap();
    pair.source.write("orders", 3..5).await;
    assert!(pair.until_finding(finding::ACTIVE_GROUP).await.is_blocker);
    begin_stop(&pair).await;

    member.close().await.unwrap();
    pair.until_state("orders", State::Stopped).await;
    let mut member = pair.target.member("billing", "orders");
    assert_eq!(pair.must("the next record", member.poll_one()).await.offset(), 3);
}

#[tokio::test]
async fn a_stop_waits_for_a_transaction_and_a_producer_waits_for_the_stop() {
    let (_source, _target, pair) = start();
    pair.mirror_topic("orders", 1).await;
    let mut theirs = pair.source.transactional().await;
    let transaction = theirs.begin();
    transaction.send(Record::to("orders").value("theirs")).await.unwrap().await.unwrap();
    begin_stop(&pair).await;
    assert!(pair.until_finding(finding::OPEN_TRANSACTION).await.is_blocker);
    let ours = pair.target.producer(&[]);
    let delivery = ours.send(Record::to("orders").value("ours")).await.unwrap();

    transaction.commit().await.unwrap();
    pair.must("the waiting record", delivery).await;
    let all = [(0, "0"), (1, "theirs"), (3, "ours")];
    pair.until("all records", async || pair.target.has("orders", COMMITTED, &all).await).await;
}

#[tokio::test]
async fn a_local_record_is_never_mistaken_for_a_mirrored_producers_duplicate() {
    let (_source, _target, pair) = start();
    pair.target.create_topic("local", 1, &[]).await;
    let early = pair.target.producer(&[]);
    write(&early, "local", 0..1).await;
    pair.mirror_topic("orders", 3).await;
    assert_eq!(
        producer_ids(&pair.target, "local").await,
        producer_ids(&pair.source, "orders").await
    );
    // Provoke a producer id collision: this new source producer gets the id that the target would have assigned next.
    pair.source.write("orders", 3..4).await;
    pair.stop().await;

    let writing = async { CheckResult::Ok(write(&early, "orders", 4..6).await) };
    assert_eq!(pair.must("the early producer", writing).await, [4, 5]);
    assert_eq!(pair.write_to_target("orders", 6..7).await, [6]);
    assert_eq!(pair.target.ends("orders").await.unwrap(), [7]);
    let ids = producer_ids(&pair.target, "orders").await;
    assert_eq!(ids.iter().filter(|id| **id >= 1 << 40).count(), 1, "{ids:?}");
}

#[tokio::test]
async fn a_write_to_the_source_after_the_cut_over_is_reported() {
    let (_source, _target, pair) = start();
    pair.mirror_topic("orders", 2).await;
    pair.stop().await;
    pair.source.write("orders", 2..3).await;
    assert_eq!(pair.until_finding(finding::FORGOTTEN_PRODUCER).await.subject, "orders");
    assert_eq!(pair.target.ends("orders").await.unwrap(), [2]);
}

#[tokio::test]
async fn a_forced_stop_aborts_an_open_transaction() {
    let (mut source, _target, pair) = start();
    pair.mirror_topic("orders", 2).await;
    let _producer = open_transaction(&pair).await;
    source.kill();
    force_stop(&pair).await;
    read_past_the_abort(&pair).await;
}

#[tokio::test]
async fn a_forced_stop_works_below_min_insync_replicas() {
    let mut source = broker("source", &[]);
    let mut target = three_brokers(&[("min.insync.replicas", "3")]);
    let pair = Pair::new(source.bootstrap(), &target.bootstrap());
    pair.mirror_topic("orders", 2).await;
    let _producer = open_transaction(&pair).await;
    source.kill();
    let follower = target.leader("orders", 0).unwrap() % 3 + 1;
    target.broker(follower).stop();
    pair.until("two replicas in sync", async || {
        same(pair.target.topic("orders").await?.partitions[0].in_sync.len(), 2)
    })
    .await;

    force_stop(&pair).await;
    target.start_stopped();
    target.wait_until_in_sync();
    read_past_the_abort(&pair).await;
}

#[tokio::test]
async fn a_reverse_mirror_fails_back_to_the_source() {
    let (source, target, pair) = start();
    pair.mirror_topic("orders", 2).await;
    pair.stop().await;
    pair.write_to_target("orders", 2..4).await;

    let back = Pair::new(target.bootstrap(), source.bootstrap());
    back.create(&[("mirror.reverse", "true")]).await;
    back.until_copied("orders").await;
    back.stop().await;
    assert_eq!(back.write_to_target("orders", 4..5).await, [4]);
}

#[tokio::test]
async fn a_thousand_partitions_are_cut_over() {
    let (_source, _target, pair) = start();
    pair.source.create_topic("orders", 1_000, &[]).await;
    pair.create(&[]).await;
    let (producer, mut deliveries) = (pair.source.producer(&[]), Vec::new());
    for partition in 0..1_000 {
        let record = Record::to("orders").partition(partition).value("order");
        deliveries.push(producer.send(record).await.unwrap());
    }
    for delivery in deliveries {
        delivery.await.unwrap();
    }
    pair.until_state("orders", State::Mirroring).await;
    pair.stop().await;
    assert_eq!(pair.target.ends("orders").await.unwrap(), [1; 1_000]);
    assert_eq!(pair.write_to_target("orders", 0..1).await, [1]);
}

#[tokio::test]
async fn the_dead_letters_of_a_table_stop_and_resume_with_its_topic() {
    const LETTERS: &str = "orders.iceberg-dlq";
    let (_source, _target, pair) = start();
    for topic in ["orders", LETTERS, "clicks", "clicks.iceberg-dlq"] {
        pair.source.create_topic(topic, 1, &[]).await;
    }
    pair.target.create_topic("clicks.iceberg-dlq", 1, &[]).await;
    pair.source.write("orders", 0..1).await;
    pair.create(&[("topics.include", "orders,clicks")]).await;
    pair.until_copied("orders").await;
    pair.until_state(LETTERS, State::Mirroring).await;
    pair.until_state("clicks", State::Mirroring).await;

    let (orders, mut member) = (["orders".to_owned()], pair.source.member("billing", "orders"));
    pair.must("a record", member.poll_one()).await;
    pair.try_stop(|it| (it.topics, it.timeout) = (orders.to_vec(), Some(Duration::ZERO))).await;
    pair.until_state(LETTERS, State::Stopping).await;
    mirror::resume(&pair.target.admin, MIRROR, &orders).await.unwrap();
    pair.until_state(LETTERS, State::Mirroring).await;

    member.close().await.unwrap();
    pair.stop_with(|it| it.topics = orders.to_vec()).await;
    assert_eq!(pair.write_to_target(LETTERS, 0..1).await, [0]);
    // The target's own dead letters of `clicks` are no conflict.
    pair.stop().await;
}
