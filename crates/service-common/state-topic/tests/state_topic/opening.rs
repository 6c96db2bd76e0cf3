//! Creating, checking and loading a topic.

use super::*;
use headwater_broker::testing::{TestBroker, TestSecurity};
use headwater_client::EndOffset;
use headwater_client::admin::{DeleteRecords, PartitionKey};
use headwater_harness::wait::until;

#[tokio::test]
async fn instances_that_start_together_create_one_topic_and_load_all_its_partitions() {
    let broker = TestBroker::start();
    let opening = || open(broker.bootstrap(), spec().partitions(5));
    let (first, second) = tokio::join!(opening(), opening());
    let texts: Vec<_> = (0..10_000).map(|number| format!("{number:05}=value")).collect();
    let texts: Vec<_> = texts.iter().map(String::as_str).collect();
    fenced(&first).await.write(records(&texts)).await.unwrap();
    second.catch_up().await.unwrap();
    let began = std::time::Instant::now();
    let third = opening().await;
    println!("10,000 records were loaded in {:?}", began.elapsed());
    for topic in [first, second, third] {
        let mut journal = journal(&topic);
        journal.sort_unstable();
        assert_eq!(journal, texts);
        assert_eq!(topic.lost_records(), 0);
    }
}

#[tokio::test]
async fn an_unsuitable_topic_is_refused_with_its_cure() {
    let broker = TestBroker::start();
    let refusal = async |spec| {
        let error = try_open(broker.bootstrap(), spec).await.unwrap_err();
        assert!(error.is_unsuitable(), "{error}");
        error.to_string()
    };
    assert!(refusal(spec().create(false)).await.contains("headwater topic create _state"));
    for policy in ["delete", "compact,delete"] {
        let named = TopicSpec::new(policy.replace(',', "-")).config("cleanup.policy", policy);
        let text = refusal(named.clone()).await;
        assert!(text.contains("`headwater config alter --topic "), "{text}");
        assert!(text.ends_with(" --set cleanup.policy=compact`"), "{text}");
        open(broker.bootstrap(), named.check(false)).await;
    }
    open(broker.bootstrap(), spec().partitions(2)).await;
    assert!(refusal(spec()).await.contains("must have 1 partition(s), but it has 2"));
    let error = try_open(broker.bootstrap(), TopicSpec::new("no name")).await.unwrap_err();
    assert!(matches!(error, Error::Cluster { .. }), "{error}");
}

#[tokio::test]
async fn a_later_check_finds_a_changed_policy_and_deleted_records() {
    let broker = TestBroker::start();
    let topic = open(broker.bootstrap(), deletable()).await;
    fenced(&topic).await.write(records(&["a=1", "b=2", "c=3"])).await.unwrap();
    topic.check().await.unwrap();
    set_config(broker.bootstrap(), "cleanup.policy", "delete").await;
    until(async || matches!(topic.check().await, Err(Error::DeletesRecords { .. }))).await;

    let before = [(PartitionKey::new(TOPIC, 0), Some(EndOffset(2)))].into();
    let call = DeleteRecords { before, timeout_ms: 0 };
    assert!(admin(broker.bootstrap()).delete_records(call).await.values().all(Result::is_ok));
    set_config(broker.bootstrap(), "cleanup.policy", "compact").await;
    until(async || topic.check().await.is_ok()).await;
    assert_eq!(topic.lost_records(), 2);
    let later = open(broker.bootstrap(), spec()).await;
    assert_eq!((later.lost_records(), journal(&later)), (2, vec!["c=3".to_owned()]));
}

/// Waits until the cleaner has removed the first record of the topic.
pub async fn compaction_loses_no_record(bootstrap: &str, advance: impl Fn()) {
    let spec =
        named("_cleaned").config("segment.ms", "100").config("min.cleanable.dirty.ratio", "0");
    let mut writer = fenced(&open(bootstrap, spec.clone()).await).await;
    writer.write(records(&["a=old"])).await.unwrap();
    until(async || {
        advance();
        writer.write(records(&["a=new"])).await.unwrap();
        let topic = open(bootstrap, spec.clone()).await;
        assert_eq!(topic.lost_records(), 0);
        journal(&topic).iter().all(|text| text == "a=new")
    })
    .await;
}

#[tokio::test]
async fn compaction_does_not_count_as_a_loss() {
    let broker = TestBroker::start_with([("log.cleaner.backoff.ms", "50")]);
    compaction_loses_no_record(broker.bootstrap(), || broker.advance(Duration::from_secs(1))).await;
}

#[tokio::test]
async fn the_properties_carry_a_login() {
    let security = TestSecurity::new().user("alice", "her-secret");
    let broker = TestBroker::start_with(security.settings());
    let mut properties = security.client_properties("alice");
    properties.push(("bootstrap.servers".into(), broker.bootstrap().into()));
    let connection = Connect::from_properties(properties).unwrap();
    assert!(!format!("{connection:?}").contains("her-secret"));
    let topic = StateTopic::open(connection, spec(), Journal::default()).await.unwrap();
    fenced(&topic).await.write(records(&["a=1"])).await.unwrap();
    assert_eq!(journal(&topic), ["a=1"]);
}

#[tokio::test]
async fn a_cluster_that_is_away_fails_the_start() {
    let mut broker = TestBroker::start();
    broker.kill();
    let connection = Connect::from_properties([
        ("bootstrap.servers", broker.bootstrap()),
        ("request.timeout.ms", "200"),
        ("default.api.timeout.ms", "200"),
    ]);
    let opened = StateTopic::open(connection.unwrap(), spec(), Journal::default());
    let error = soon(opened).await.unwrap_err();
    assert!(error.is_timeout(), "{error}");
}
