//! Tests that a cut-over reports success only if the clusters agree, and that `verify` finds where they differ.

use crate::mirror::support::{COMMITTED, MIRROR, Pair, Side, UNCOMMITTED, same, start};
use headwater_client::admin::{DeleteTopics, TopicKey};
use headwater_operations::mirror::{self, Finding, State, VerifyOptions, VerifyReport};
use headwater_producer::Record;
use headwater_protocol::extension::mirror::finding;
use std::time::Duration;

const REVERSE: [(&str, &str); 1] = [("mirror.reverse", "true")];

async fn verify(pair: &Pair, is_deep: bool) -> VerifyReport {
    let mut options = VerifyOptions::default();
    (options.is_deep, options.wait) = (is_deep, Some(Duration::from_secs(50)));
    pair.must("the comparison", mirror::verify(&pair.target.admin, MIRROR, options, |_, _| {}))
        .await
}

async fn delete_topic(side: &Side, name: &str) {
    let topics = vec![TopicKey::Name(name.to_owned())];
    let deleted = side.admin.delete_topics(DeleteTopics { topics, timeout_ms: 0 }).await;
    deleted.into_values().next().unwrap().unwrap();
}

async fn force(pair: &Pair, topic: &str) {
    pair.stop_with(|options| (options.topics, options.is_forced) = (vec![topic.to_owned()], true))
        .await;
}

/// Starts a cut-over, and expects that it does not finish at once.
async fn begin_stop(pair: &Pair) {
    let report = pair.try_stop(|options| options.timeout = Some(Duration::ZERO)).await;
    assert!(!report.is_complete, "{report:#?}");
}

/// Waits for a blocker whose message has this text.
async fn until_blocker(pair: &Pair, text: &str) -> Finding {
    pair.until(text, async || {
        let mut findings = pair.describe().await?.findings.into_iter();
        Ok(findings
            .find(|one| one.is_blocker && one.message.contains(text))
            .ok_or("no such blocker")?)
    })
    .await
}

async fn accept(pair: &Pair, finding: Finding) {
    pair.must("the acceptance", mirror::accept(&pair.target.admin, MIRROR, &[finding.id.unwrap()]))
        .await;
}

/// Writes records whose bytes depend only on their values.
async fn write_plain(side: &Side, values: &[&str]) {
    let producer = side.producer(&[("enable.idempotence", "false")]);
    for value in values {
        let record = Record::to("orders").partition(0).timestamp_ms(1).value(*value);
        producer.send(record).await.unwrap().await.unwrap();
    }
}

#[tokio::test]
async fn failing_over_and_back_works_repeatedly_without_deleting_a_mirror() {
    let (primary, standby, over) = start();
    let back = Pair::new(standby.bootstrap(), primary.bootstrap());
    over.mirror_topic("orders", 2).await;
    for end in [2, 4, 6] {
        over.stop_with(|options| options.is_forced = true).await;
        over.write_to_target("orders", end..end + 1).await;
        back.create(&REVERSE).await;
        back.stop().await;
        assert_eq!(back.write_to_target("orders", end + 1..end + 2).await, [end + 1]);
        over.create(&REVERSE).await;
        over.until_copied("orders").await;
    }
    assert!(verify(&over, true).await.is_equal);
}

#[tokio::test]
async fn a_repeated_stop_does_not_claim_the_records_that_a_forced_stop_has_lost() {
    let (mut source, _target, pair) = start();
    pair.mirror_topic("orders", 2).await;
    pair.stop_with(|options| options.is_forced = true).await;
    assert!(pair.stop().await.had_stopped, "nothing is missing yet");
    pair.source.write("orders", 2..3).await;
    let report = pair.try_stop(|_| {}).await;
    assert!(!report.is_complete && report.had_stopped, "{report:#?}");

    source.kill();
    assert!(!pair.try_stop(|_| {}).await.is_complete);
    let report = pair.stop_with(|options| options.is_forced = true).await;
    assert!(report.findings.iter().any(|one| one.kind == finding::NOT_COMPARED), "{report:#?}");
}

#[tokio::test]
async fn a_difference_blocks_until_exactly_it_is_accepted() {
    let (_source, mut target, pair) = start();
    pair.source.create_topic("payments", 1, &[]).await;
    pair.mirror_topic("orders", 2).await;
    force(&pair, "orders").await;
    pair.source.write("orders", 2..3).await;
    begin_stop(&pair).await;
    let first = until_blocker(&pair, "ends at offset 3 at the source, and at 2 here").await;
    pair.source.write("orders", 3..4).await;
    let second = until_blocker(&pair, "ends at offset 4").await;

    accept(&pair, first).await;
    target.restart();
    until_blocker(&pair, "ends at offset 4").await;
    pair.must("the resumption", mirror::resume(&pair.target.admin, MIRROR, &[])).await;
    accept(&pair, second).await;
    target.restart();
    let report = pair.stop().await;
    assert!(report.findings.iter().any(|one| one.kind == finding::ACCEPTED), "{report:#?}");
}

#[tokio::test]
async fn other_records_at_equal_offsets_are_found_and_old_ones_need_a_deep_comparison() {
    let (_source, _target, pair) = start();
    pair.source.create_topic("orders", 1, &[("retention.ms", "-1")]).await;
    pair.create(&[]).await;
    pair.until_state("orders", State::Mirroring).await;
    pair.stop().await;
    write_plain(&pair.source, &["same", "theirs"]).await;
    write_plain(&pair.target, &["same", "ours"]).await;
    let newest = verify(&pair, false).await;
    let text = "differs between the offsets 1 and 1";
    assert!(!newest.is_equal && newest.findings[0].message.contains(text), "{newest:#?}");

    for side in [&pair.source, &pair.target] {
        write_plain(side, &["same"; 10]).await;
    }
    assert!(verify(&pair, false).await.is_equal);
    let deep = verify(&pair, true).await;
    assert_eq!((deep.offsets, deep.findings), (12, newest.findings));
}

#[tokio::test]
async fn large_batches_and_a_source_that_is_still_written_compare_as_equal() {
    let (_source, _target, pair) = start();
    pair.source.create_topic("orders", 3, &[]).await;
    let (producer, value) = (pair.source.producer(&[]), "x".repeat(300_000));
    for partition in 0..3 {
        let record = Record::to("orders").partition(partition).value(&value);
        producer.send(record).await.unwrap().await.unwrap();
    }
    pair.create(&[]).await;
    for is_deep in [false, true] {
        let report = tokio::select! {
            report = verify(&pair, is_deep) => report,
            _ = pair.source.write("orders", 0..i64::MAX) => panic!("the producer has ended"),
        };
        assert!(report.is_equal && report.offsets >= 3, "{report:#?}");
    }
}

#[tokio::test]
async fn a_cut_over_waits_for_the_quiet_period_and_says_so() {
    let (_source, _target, pair) = start();
    pair.source.create_topic("orders", 1, &[]).await;
    pair.create(&[("mirror.cutover.quiet.ms", "3600000")]).await;
    begin_stop(&pair).await;
    until_blocker(&pair, "must stay unchanged at the source").await;
    pair.source.write("orders", 0..1).await;
    assert!(pair.until_finding(finding::ACTIVE_PRODUCER).await.is_blocker);

    let settings = [("mirror.cutover.quiet.ms".to_owned(), "0".to_owned())].into();
    pair.must("the change", mirror::alter(&pair.target.admin, MIRROR, &settings)).await;
    pair.stop().await;
    assert_eq!(pair.target.ends("orders").await.unwrap(), [1]);
}

#[tokio::test]
async fn a_hanging_transaction_can_be_accepted_and_the_last_offsets_are_still_copied() {
    let (_source, _target, pair) = start();
    pair.mirror_topic("orders", 2).await;
    let mut producer = pair.source.transactional().await;
    let transaction = producer.begin();
    transaction.send(Record::to("orders").value("open")).await.unwrap().await.unwrap();
    begin_stop(&pair).await;
    let open = until_blocker(&pair, "open transaction of producer").await;
    assert!(open.message.ends_with("from offset 2."), "{open:?}");
    let mut member = pair.source.member("billing", "orders");
    pair.must("a record", member.poll_one()).await;
    member.commit().await.unwrap();
    member.close().await.unwrap();

    accept(&pair, open).await;
    pair.stop().await;
    assert_eq!(pair.target.committed("billing", "orders").await.unwrap().offset, 1);
    assert_eq!(pair.write_to_target("orders", 4..5).await, [4]);
    let committed = [(0, "0"), (1, "1"), (4, "4")];
    pair.until("the abort", async || pair.target.has("orders", COMMITTED, &committed).await).await;
}

#[tokio::test]
async fn topics_that_come_and_go_are_kept_copied_or_reported() {
    const TOPICS: [&str; 3] = ["gone", "replaced", "returns"];
    let (_source, _target, pair) = start();
    for name in TOPICS {
        pair.source.create_topic(name, 1, &[]).await;
        pair.source.write(name, 0..1).await;
    }
    pair.create(&[]).await;
    for name in TOPICS {
        pair.until_copied(name).await;
        delete_topic(&pair.source, name).await;
    }
    for name in TOPICS {
        pair.until_state(name, State::Deleted).await;
    }
    assert!(verify(&pair, false).await.is_equal);

    force(&pair, "replaced").await;
    delete_topic(&pair.target, "replaced").await;
    for name in ["replaced", "returns"] {
        pair.source.create_topic(name, 1, &[]).await;
        pair.source.write(name, 5..8).await;
    }
    pair.until_state("returns", State::Failed).await;
    force(&pair, "returns").await;
    begin_stop(&pair).await;
    until_blocker(&pair, "Topic 'returns' already exists").await;
    delete_topic(&pair.target, "returns").await;
    pair.stop().await;
    for name in ["replaced", "returns"] {
        pair.target.has(name, UNCOMMITTED, &[(0, "5"), (1, "6"), (2, "7")]).await.unwrap();
    }
    pair.target.has("gone", UNCOMMITTED, &[(0, "0")]).await.unwrap();

    pair.source.create_topic("late", 1, &[]).await;
    assert_eq!(pair.until_finding(finding::NEW_TOPIC).await.subject, "late");
    pair.source.create_topic("gone", 1, &[]).await;
    pair.until("both new topics", async || {
        let findings = pair.describe().await?.findings;
        let new = findings.iter().filter(|one| one.kind == finding::NEW_TOPIC);
        same(new.map(|one| one.subject.as_str()).collect(), vec!["gone", "late"])
    })
    .await;
}

#[tokio::test]
async fn a_reverse_mirror_never_takes_over_a_topic_that_the_source_still_mirrors() {
    let (primary, standby, over) = start();
    over.mirror_topic("orders", 1).await;
    let back = Pair::new(standby.bootstrap(), primary.bootstrap());
    let (admin, settings) = (&back.target.admin, back.source.with(&REVERSE));
    let checked = mirror::check(admin, MIRROR, &settings).await.unwrap();
    assert!(
        checked.findings.iter().any(|one| one.is_blocker && one.subject == "orders"),
        "{checked:#?}"
    );
    let error = mirror::create(admin, MIRROR, &settings).await.unwrap_err();
    assert!(error.to_string().contains("still a read-only copy"), "{error}");

    // A mirror that becomes a reverse mirror later is held back too.
    back.create(&[]).await;
    mirror::alter(admin, MIRROR, &settings).await.unwrap();
    until_blocker(&back, "still a read-only copy").await;
    assert_eq!(back.write_to_target("orders", 1..2).await, [1]);
    over.until("the record", async || same(over.target.ends("orders").await?, vec![2])).await;
}
