//! Tests that a failback saves and cuts off only the diverged tail.

use crate::mirror::support::{
    COMMITTED, CheckResult, MIRROR, Pair, Side, UNCOMMITTED, broker, same, start, start_with,
    three_brokers,
};
use headwater_broker::testing::TestBroker;
use headwater_client::EndOffset;
use headwater_client::admin::{
    CommittedOffset, ConfigOperation, CreatePartitions, DeleteRecords, DeleteTopics,
    MorePartitions, PartitionKey, TopicKey,
};
use headwater_consumer::{Consumer, StartAt};
use headwater_operations::mirror::{self, RecoveryPlan, RecoveryReport, State};
use headwater_producer::Record;
use std::ops::Range;

const TOPIC: &str = "orders";

/// Stops the mirror by force. The source keeps running, so later writes there are the lag of a disaster.
async fn fail_over(pair: &Pair) {
    pair.until_copied(TOPIC).await;
    pair.stop_with(|options| options.is_forced = true).await;
}

/// Mirrors two records and fails over. The second pair is for the reverse mirror.
async fn failed_over() -> ([TestBroker; 2], Pair, Pair) {
    let (primary, standby, pair) = start();
    let back = Pair::new(standby.bootstrap(), primary.bootstrap());
    pair.mirror_topic(TOPIC, 2).await;
    fail_over(&pair).await;
    ([primary, standby], pair, back)
}

async fn delete_topic(side: &Side) {
    let topics = vec![TopicKey::Name(TOPIC.to_owned())];
    let deleted = side.admin.delete_topics(DeleteTopics { topics, timeout_ms: 0 }).await;
    deleted.into_values().next().unwrap().unwrap();
}

async fn plan(pair: &Pair) -> RecoveryPlan {
    pair.must("the plan", mirror::plan_recovery(&pair.target.admin, MIRROR, &[])).await
}

async fn execute(pair: &Pair, plan: &RecoveryPlan) -> RecoveryReport {
    let report = pair.must("the recovery", plan.execute(&pair.target.admin, |_| {})).await;
    assert!(report.is_complete, "{report:#?}");
    report
}

async fn reverse(back: &Pair) {
    back.create(&[("mirror.reverse", "true")]).await;
}

/// Reverses the mirror, recovers, and waits until the records are equal.
async fn fail_back(back: &Pair) -> RecoveryReport {
    reverse(back).await;
    let report = execute(back, &plan(back).await).await;
    back.until_copied(TOPIC).await;
    report
}

/// The start offset of the share group `jobs`.
async fn share_start(side: &Side) -> Option<i64> {
    let mut groups = side.admin.list_share_group_offsets(["jobs".to_owned()]).await;
    let mut offsets = groups.remove("jobs").unwrap().unwrap();
    offsets.remove(&PartitionKey::new(TOPIC, 0)).unwrap().unwrap().start
}

fn ranges(cuts: &[mirror::Cut]) -> Vec<(i32, Range<i64>, Option<u64>)> {
    cuts.iter().map(|cut| (cut.partition, cut.offset..cut.end, cut.records)).collect()
}

/// The saved records of the first cut, each as its value followed by the values of its headers.
async fn saved(side: &Side, report: &RecoveryReport) -> CheckResult<Vec<String>> {
    let topic = report.cuts[0].saved_in.as_deref().ok_or("nothing was saved")?;
    let mut consumer = Consumer::from_properties(side.with(&[]))?;
    consumer.assign([((topic, 0), StartAt::Earliest)]);
    let (mut reading, mut seen) = (consumer.until_end().await?, Vec::new());
    while let Some(batch) = reading.next_batch().await? {
        for record in batch.records().iter() {
            let parts = [record.value()].into_iter().chain(record.headers().map(|one| one.value));
            let parts = parts.map(|part| String::from_utf8_lossy(part.unwrap_or_default()));
            seen.push(parts.collect::<Vec<_>>().join(" "));
        }
    }
    Ok(seen)
}

#[tokio::test]
async fn each_failback_saves_its_tail_and_keeps_the_topic() {
    let (primary, standby, pair) = start();
    let back = Pair::new(standby.bootstrap(), primary.bootstrap());
    pair.source.create_topic(TOPIC, 2, &[("min.insync.replicas", "3")]).await;
    pair.source.write(TOPIC, 0..2).await;
    pair.create(&[]).await;
    let id = pair.source.topic(TOPIC).await.unwrap().id;
    for end in [2, 5, 8] {
        fail_over(&pair).await;
        pair.source.write(TOPIC, 100 + end..102 + end).await;
        pair.write_to_target(TOPIC, end..end + 3).await;

        reverse(&back).await;
        let plan = plan(&back).await;
        assert_eq!(ranges(&plan.cuts), [(0, end..end + 2, None)], "{plan:#?}");
        assert_eq!(pair.source.ends(TOPIC).await.unwrap(), [end + 2, 0], "a plan cuts nothing");
        let report = execute(&back, &plan).await;
        assert_eq!(ranges(&report.cuts), [(0, end..end + 2, Some(2))]);
        assert_eq!(report.cuts[0].saved_in, plan.cuts[0].saved_in);
        let lost = [end, end + 1].map(|offset| format!("{} 0 {offset}", 100 + offset));
        assert_eq!(saved(&pair.source, &report).await.unwrap(), lost);
        back.until_copied(TOPIC).await;
        back.stop().await;
        reverse(&pair).await;
    }
    pair.until_copied(TOPIC).await;
    assert_eq!(pair.source.topic(TOPIC).await.unwrap().id, id);
    assert_eq!(pair.source.config(TOPIC, "min.insync.replicas").await.unwrap(), "3");
    assert_eq!(pair.describe().await.unwrap().topics.len(), 1, "no saved tail is mirrored");
    assert_eq!(plan(&back).await.earlier_cuts.len(), 3);
}

#[tokio::test]
async fn a_recovery_is_not_complete_before_the_source_has_answered() {
    let (mut source, _target, pair) = start();
    pair.mirror_topic(TOPIC, 2).await;
    source.kill();
    pair.until_finding("source").await;
    let report = plan(&pair).await.execute(&pair.target.admin, |_| {}).await.unwrap();
    let is_named =
        report.findings.iter().any(|it| it.kind == "not-compared" && it.subject == TOPIC);
    assert!(!report.is_complete && is_named, "{report:#?}");
}

#[tokio::test]
async fn a_partition_that_only_the_old_primary_got_is_saved_and_cut() {
    let (_brokers, pair, back) = failed_over().await;
    let add_partition = async |side: &Side, value: &str| {
        let topics = [(TOPIC.to_owned(), MorePartitions { total: 2, assignment: None })].into();
        let call = CreatePartitions { topics, ..Default::default() };
        side.admin.create_partitions(call).await.remove(TOPIC).unwrap().unwrap();
        let producer = side.producer(&[]);
        producer.send(Record::to(TOPIC).partition(1).value(value)).await.unwrap().await.unwrap();
    };
    add_partition(&pair.source, "lost").await;
    reverse(&back).await;
    let message = back.until_finding("conflict").await.message;
    assert!(
        message.ends_with("and 1 at the source. Add the missing partitions there."),
        "{message}"
    );

    add_partition(&pair.target, "new").await;
    back.until_state(TOPIC, State::Failed).await;
    let report = execute(&back, &plan(&back).await).await;
    assert_eq!(ranges(&report.cuts), [(1, 0..1, Some(1))]);
    assert_eq!(saved(&pair.source, &report).await.unwrap(), ["lost 1 0"]);
}

#[tokio::test]
async fn a_copy_with_another_id_fails_back_again_and_again() {
    let (_brokers, pair, back) = failed_over().await;
    delete_topic(&pair.target).await;
    for end in [2, 3] {
        reverse(&pair).await;
        pair.until_state(TOPIC, State::Mirroring).await;
        fail_over(&pair).await;
        let id = async |side: &Side| side.topic(TOPIC).await.unwrap().id;
        assert_ne!(id(&pair.source).await, id(&pair.target).await);
        pair.source.write(TOPIC, 100..101).await;
        pair.write_to_target(TOPIC, end..end + 1).await;
        let report = fail_back(&back).await;
        assert_eq!(saved(&pair.source, &report).await.unwrap(), [format!("100 0 {end}")]);
        back.stop().await;
    }
}

#[tokio::test]
async fn a_reverse_mirror_leaves_a_topic_alone_that_the_source_has_recreated() {
    let (_brokers, pair, back) = failed_over().await;
    delete_topic(&pair.target).await;
    pair.target.create_topic(TOPIC, 1, &[]).await;
    reverse(&back).await;
    assert_eq!(back.until_finding("conflict").await.subject, TOPIC);
    assert_eq!(pair.source.write(TOPIC, 2..3).await, [2]);
}

#[tokio::test]
async fn groups_go_back_to_the_cut_once_they_have_no_members() {
    let (_brokers, pair, back) = failed_over().await;
    pair.source.write(TOPIC, 102..105).await;
    pair.write_to_target(TOPIC, 2..9).await;
    let at = |offset| CommittedOffset { offset, leader_epoch: None, metadata: "note".to_owned() };
    pair.source.commit("ahead", TOPIC, at(4)).await;
    pair.source.commit("behind", TOPIC, at(1)).await;
    let key = PartitionKey::new(TOPIC, 0);
    let starts = pair.source.admin.alter_share_group_offsets("jobs", [(key, 5)]).await;
    starts.into_values().next().unwrap().unwrap();
    let mut member = pair.source.member("ahead", TOPIC);
    pair.must("a record", member.poll_one()).await;

    reverse(&back).await;
    let plan = plan(&back).await;
    assert_eq!(plan.groups, ["ahead", "jobs"]);
    assert!(plan.findings[0].message.contains("has members"), "{plan:#?}");
    member.close().await.unwrap();
    execute(&back, &plan).await;
    assert_eq!(pair.source.committed("ahead", TOPIC).await.unwrap().offset, 2);
    assert_eq!(pair.source.committed("behind", TOPIC).await.unwrap(), at(1));
    assert_eq!(share_start(&pair.source).await, Some(2));
}

#[tokio::test]
async fn groups_do_not_skip_a_diverged_tail_that_a_forced_stop_keeps() {
    let (primary, standby, pair) = start();
    let back = Pair::new(standby.bootstrap(), primary.bootstrap());
    pair.source.create_topic("equal", 1, &[]).await;
    pair.source.write("equal", 0..2).await;
    pair.mirror_topic(TOPIC, 2).await;
    pair.until_copied("equal").await;
    fail_over(&pair).await;
    pair.source.write(TOPIC, 102..105).await;
    pair.write_to_target(TOPIC, 2..9).await;
    let at = |offset| CommittedOffset { offset, leader_epoch: None, metadata: String::new() };
    let key = PartitionKey::new(TOPIC, 0);
    for (side, offset) in [(&pair.source, 2), (&pair.target, 9)] {
        side.commit("billing", TOPIC, at(offset)).await;
        let starts = side.admin.alter_share_group_offsets("jobs", [(key.clone(), offset)]).await;
        starts.into_values().next().unwrap().unwrap();
    }

    reverse(&back).await;
    // The other topic shows that the mirror has copied offsets twice.
    for offset in [1, 2] {
        pair.target.commit("billing", "equal", at(offset)).await;
        back.until("the offset", async || {
            same(pair.source.committed("billing", "equal").await?.offset, offset)
        })
        .await;
    }
    back.stop_with(|options| options.is_forced = true).await;
    assert_eq!(pair.source.committed("billing", TOPIC).await.unwrap().offset, 2);
    assert_eq!(share_start(&pair.source).await, Some(2));
}

#[tokio::test]
async fn a_transaction_that_only_the_primary_committed_is_saved_whole() {
    let (primary, standby, pair) = start();
    let back = Pair::new(standby.bootstrap(), primary.bootstrap());
    pair.mirror_topic(TOPIC, 1).await;
    let mut teller = pair.source.transactional().await;
    let transaction = teller.begin();
    transaction.send(Record::to(TOPIC).value("1")).await.unwrap().await.unwrap();
    fail_over(&pair).await;
    transaction.send(Record::to(TOPIC).value("2")).await.unwrap().await.unwrap();
    transaction.commit().await.unwrap();
    let transaction = teller.begin();
    transaction.send(Record::to(TOPIC).value("4")).await.unwrap().await.unwrap();
    transaction.abort().await.unwrap();
    pair.until("the marker", async || same(pair.source.ends(TOPIC).await?, vec![6])).await;
    pair.write_to_target(TOPIC, 3..4).await;

    let report = fail_back(&back).await;
    let lost = ["1 0 1 committed", "2 0 2 committed", "4 0 4 aborted"];
    assert_eq!(saved(&pair.source, &report).await.unwrap(), lost);
    pair.source.has(TOPIC, COMMITTED, &[(0, "0"), (3, "3")]).await.unwrap();
}

#[tokio::test]
async fn values_that_the_tail_has_compacted_away_come_back() {
    let (primary, standby, pair) = start_with(&[], &[("log.cleaner.enable", "false")]);
    let back = Pair::new(standby.bootstrap(), primary.bootstrap());
    let compacted =
        [("cleanup.policy", "compact"), ("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0")];
    pair.source.create_topic(TOPIC, 1, &compacted).await;
    pair.source.write(TOPIC, 0..2).await;
    pair.create(&[]).await;
    fail_over(&pair).await;
    pair.until("the compaction", async || {
        pair.source.write(TOPIC, 0..1).await;
        let records = pair.source.records(TOPIC, UNCOMMITTED).await?;
        same(records[0].offset, 1)
    })
    .await;
    pair.write_to_target(TOPIC, 2..3).await;

    let id = pair.source.topic(TOPIC).await.unwrap().id;
    fail_back(&back).await;
    pair.source.has(TOPIC, UNCOMMITTED, &[(0, "0"), (1, "1"), (2, "2")]).await.unwrap();
    assert_eq!(pair.source.topic(TOPIC).await.unwrap().id, id);
}

#[tokio::test]
async fn a_divergence_before_the_log_start_copies_the_partition_again() {
    let (_brokers, pair, back) = failed_over().await;
    pair.source.write(TOPIC, 102..105).await;
    let before = [(PartitionKey::new(TOPIC, 0), Some(EndOffset(4)))].into();
    let deleted = pair.source.admin.delete_records(DeleteRecords { before, timeout_ms: 0 }).await;
    deleted.into_values().next().unwrap().unwrap();
    pair.write_to_target(TOPIC, 2..8).await;

    let report = fail_back(&back).await;
    assert_eq!(ranges(&report.cuts), [(0, 2..5, Some(1))]);
    assert_eq!(saved(&pair.source, &report).await.unwrap(), ["104 0 4"]);
}

#[tokio::test]
async fn a_replica_that_was_down_obeys_the_cut_and_the_tail_survives_a_broker() {
    let (mut primary, standby) = (three_brokers(&[]), broker("standby", &[]));
    let pair = Pair::new(&primary.bootstrap(), standby.bootstrap());
    let back = Pair::new(standby.bootstrap(), &primary.bootstrap());
    pair.mirror_topic(TOPIC, 2).await;
    fail_over(&pair).await;
    pair.source.write(TOPIC, 102..106).await;
    pair.write_to_target(TOPIC, 2..4).await;
    let first = primary.leader(TOPIC, 0).unwrap();
    primary.broker(first).stop();

    let report = fail_back(&back).await;
    back.stop().await;
    primary.start_stopped();
    primary.wait_until_in_sync();
    let wanted = [(0, "0"), (1, "1"), (2, "2"), (3, "3")];
    // Each broker is missing once, so the one that was down leads at some point.
    for node in 1..=3 {
        primary.broker(node).stop();
        back.until("the records", async || pair.source.has(TOPIC, UNCOMMITTED, &wanted).await)
            .await;
        back.until("the tail", async || same(saved(&pair.source, &report).await?.len(), 4)).await;
        primary.start_stopped();
        primary.wait_until_in_sync();
    }
}

#[tokio::test]
async fn a_recreated_topic_is_copied_again_with_its_local_settings() {
    let (_source, _target, pair) = start();
    pair.mirror_topic(TOPIC, 2).await;
    let set = ConfigOperation::Set("3".to_owned());
    pair.target.alter_config(TOPIC, "min.insync.replicas", set).await;
    delete_topic(&pair.source).await;
    pair.source.create_topic(TOPIC, 1, &[]).await;
    pair.source.write(TOPIC, 10..15).await;
    pair.until_state(TOPIC, State::Failed).await;

    let plan = plan(&pair).await;
    assert!(plan.cuts.is_empty() && plan.copies[0].reason.contains("recreated"), "{plan:#?}");
    assert!(execute(&pair, &plan).await.saved_topics.is_empty());
    pair.until_copied(TOPIC).await;
    assert_eq!(pair.target.config(TOPIC, "min.insync.replicas").await.unwrap(), "3");
}
