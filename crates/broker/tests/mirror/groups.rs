//! Tests which groups hold up a cut-over, and that the others continue at their next record.

use crate::mirror::support::{Pair, Side, start};
use headwater_client::admin::{CommittedOffset, PartitionKey};
use headwater_consumer::{Consumer, GroupMember};
use headwater_operations::mirror::State;
use headwater_protocol::extension::mirror::finding;

/// Mirrors two topics with five records each.
async fn mirror_two(pair: &Pair) {
    pair.source.create_topic("texts", 1, &[]).await;
    pair.source.write("texts", 0..5).await;
    pair.mirror_topic("mails", 5).await;
    pair.until_copied("texts").await;
}

/// Returns a member that has read one record, and has committed nothing.
async fn reader(pair: &Pair, side: &Side, topic: &str) -> Consumer {
    let settings = [
        ("group.id", "notifier"),
        ("auto.offset.reset", "earliest"),
        ("enable.auto.commit", "false"),
    ];
    let mut member = Consumer::from_properties(side.with(&settings)).unwrap();
    member.subscribe([topic]).unwrap();
    pair.must("a record", member.poll_one()).await;
    member
}

#[tokio::test]
async fn a_group_that_moves_topic_by_topic_holds_the_cut_over_until_its_offsets_are_copied() {
    let (_source, _target, pair) = start();
    mirror_two(&pair).await;
    pair.stop_with(|options| options.topics = vec!["mails".to_owned()]).await;
    let mut member = reader(&pair, &pair.target, "mails").await;
    member.commit().await.unwrap();
    pair.source.commit("notifier", "texts", CommittedOffset::new(4)).await;

    let (report, ()) = tokio::join!(pair.stop(), async {
        let found = pair.until_finding(finding::DIFFERENCE).await;
        assert!(found.is_blocker && found.message.contains("texts-0 has 4"), "{found:?}");
        pair.until_state("texts", State::Stopping).await;
        member.close().await.unwrap();
    });
    assert!(report.is_complete);
    for (topic, offset) in [("mails", 1), ("texts", 4)] {
        assert_eq!(pair.target.committed("notifier", topic).await.unwrap().offset, offset);
    }
}

#[tokio::test]
async fn a_member_without_offsets_blocks_its_topic_and_is_reported_after_the_stop() {
    let (_source, _target, pair) = start();
    mirror_two(&pair).await;
    let member = reader(&pair, &pair.source, "mails").await;
    let found = pair.until_finding(finding::ACTIVE_GROUP).await;
    assert_eq!((found.subject.as_str(), found.is_blocker), ("mails", true));
    pair.stop_with(|options| options.topics = vec!["texts".to_owned()]).await;
    member.close().await.unwrap();
    pair.stop().await;

    let _late = reader(&pair, &pair.source, "texts").await;
    assert_eq!(pair.until_finding(finding::FORGOTTEN_CONSUMER).await.subject, "texts");
}

#[tokio::test]
async fn only_a_transaction_with_offsets_in_a_stopping_topic_holds_its_cut_over() {
    let (_source, _target, pair) = start();
    mirror_two(&pair).await;
    for topic in ["mails", "texts"] {
        pair.source.commit("batch", topic, CommittedOffset::new(2)).await;
    }
    let mut producer = pair.source.transactional().await;
    let transaction = producer.begin();
    let offsets = [(PartitionKey::new("texts", 0), 4)].into();
    transaction.commit_offsets(&GroupMember::outside("batch"), offsets).await.unwrap();
    pair.stop_with(|options| options.topics = vec!["mails".to_owned()]).await;

    tokio::join!(pair.stop(), async {
        pair.until_state("texts", State::Stopping).await;
        transaction.commit().await.unwrap();
    });
    assert_eq!(pair.target.committed("batch", "texts").await.unwrap().offset, 4);
}
