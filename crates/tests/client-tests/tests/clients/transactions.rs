//! The transactional producer, in both protocols.

use crate::cuts::{AT_ONCE, cut_everywhere};
use headwater_broker::testing::{Api, TestBroker};
use headwater_client::AdminClient;
use headwater_client::admin::{UpdateFeatures, UpgradeType};
use headwater_client_tests::{Cluster, give_up_after};
use headwater_consumer::{Consumer, ConsumerConfig, StartAt, TopicPartition};
use headwater_harness::wait::soon;
use headwater_harness::wait::until;
use headwater_producer::{
    ConfigError, ErrorCode, GroupMember, PartitionKey, ProduceError, ProducerConfig, Record,
    Transaction, TransactionalConfig, TransactionalProducer,
};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// Sets `transaction.version`, and waits until a broker tells it.
pub async fn set_version(cluster: &Cluster, level: i16) {
    let upgrade_type = if level == 2 { UpgradeType::Upgrade } else { UpgradeType::SafeDowngrade };
    let levels = [("transaction.version".to_owned(), level)].into();
    AdminClient::on(cluster.client())
        .update_features(UpdateFeatures { levels, upgrade_type, validate_only: false })
        .await
        .unwrap();
    until(async || {
        let versions = AdminClient::on(cluster.client()).broker_versions().await.unwrap();
        let feature =
            versions.finalized_features().0.iter().find(|one| one.name == "transaction.version");
        feature.map_or(0, |one| one.max) == level
    })
    .await;
}

fn config(cluster: &Cluster, id: &str) -> TransactionalConfig {
    let producer = ProducerConfig {
        backoff: AT_ONCE,
        reconnect_backoff: AT_ONCE,
        ..ProducerConfig::new(cluster.bootstrap())
    };
    TransactionalConfig::new(producer, id)
}

pub async fn producer(cluster: &Cluster, id: &str) -> TransactionalProducer {
    soon(TransactionalProducer::with_config(config(cluster, id))).await.unwrap()
}

/// Begins a transaction whose record is in both partitions of a topic.
async fn written<'a>(
    producer: &'a mut TransactionalProducer,
    topic: &str,
    value: &str,
) -> Transaction<'a> {
    let transaction = producer.begin();
    for partition in 0..2 {
        soon(transaction.send(Record::to(topic).partition(partition).value(value)).await.unwrap())
            .await
            .unwrap();
    }
    transaction
}

/// The committed values of a partition, up to this one.
pub async fn read_until(cluster: &Cluster, partition: (&str, i32), last: &str) -> Vec<String> {
    let mut consumer =
        Consumer::new(ConsumerConfig::new(&cluster.bootstrap()).unwrap().for_transactions())
            .unwrap();
    consumer.assign([(partition, StartAt::Earliest)]);
    let mut values: Vec<String> = Vec::new();
    while values.last().is_none_or(|value| value != last) {
        values.push(soon(consumer.poll_one()).await.unwrap().value_as().unwrap());
    }
    values
}

pub async fn offset_of(cluster: &Cluster, group: &str, partition: (&str, i32)) -> Option<i64> {
    let consumer =
        Consumer::new(ConsumerConfig::new(&cluster.bootstrap()).unwrap().group(group)).unwrap();
    let committed = consumer.committed([TopicPartition::from(partition)]).await.unwrap();
    committed.into_values().next().unwrap().map(|one| one.offset)
}

async fn in_both_protocols(cluster: &Cluster, test: impl AsyncFn(&str)) {
    for level in [2, 0] {
        set_version(cluster, level).await;
        let name = format!("level-{level}");
        cluster.create_topic(&name, 2).await;
        test(&name).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_committed_records_and_offsets_count() {
    ends_and_fencing(&Cluster::headwater()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Apache Kafka"]
async fn only_committed_records_and_offsets_count_in_apache_kafka() {
    ends_and_fencing(&Cluster::kafka(1)).await;
}

async fn ends_and_fencing(cluster: &Cluster) {
    in_both_protocols(cluster, async |name| {
        ends_of_transactions(cluster, name).await;
        fencing(cluster, name).await;
    })
    .await;
}

async fn ends_of_transactions(cluster: &Cluster, name: &str) {
    let mut producer = producer(cluster, name).await;
    let (member, at) =
        (GroupMember::outside(name), |offset| [(PartitionKey::new(name, 0), offset)].into());
    producer.begin().commit().await.unwrap();
    producer.begin().abort().await.unwrap();

    let transaction = written(&mut producer, name, "committed").await;
    transaction.commit_offsets(&member, at(1)).await.unwrap();
    transaction.commit().await.unwrap();

    let transaction = written(&mut producer, name, "aborted").await;
    transaction.commit_offsets(&member, at(2)).await.unwrap();
    transaction.abort().await.unwrap();
    drop(written(&mut producer, name, "dropped").await);
    std::mem::forget(written(&mut producer, name, "leaked").await);

    let transaction = written(&mut producer, name, "of a stranger").await;
    let mut stranger = member.clone();
    (stranger.member_id, stranger.epoch) = ("nobody".to_owned(), 7);
    assert!(matches!(
        transaction.commit_offsets(&stranger, at(3)).await,
        Err(ProduceError::Abortable { .. })
    ));
    assert!(matches!(
        transaction.send(Record::to(name)).await,
        Err(ProduceError::Abortable { .. })
    ));
    assert!(matches!(transaction.commit().await, Err(ProduceError::Abortable { .. })));

    written(&mut producer, name, "last").await.commit().await.unwrap();
    for partition in 0..2 {
        assert_eq!(read_until(cluster, (name, partition), "last").await, ["committed", "last"]);
    }
    assert_eq!(offset_of(cluster, name, (name, 0)).await, Some(1));
}

async fn fencing(cluster: &Cluster, name: &str) {
    let mut old = producer(cluster, name).await;
    let transaction = written(&mut old, name, "of the old").await;
    let mut new = producer(cluster, name).await;
    let successor = written(&mut new, name, "of the new").await;
    drop(transaction.send(Record::to(name).partition(0).value("late")).await.unwrap());
    assert!(matches!(transaction.commit().await, Err(ProduceError::Fenced { .. })));
    assert!(matches!(old.begin().send(Record::to(name)).await, Err(ProduceError::Fenced { .. })));
    assert!(matches!(old.begin().commit().await, Err(ProduceError::Fenced { .. })));
    successor.commit().await.unwrap();
    assert_eq!(
        read_until(cluster, (name, 0), "of the new").await,
        ["committed", "last", "of the new"]
    );
}

fn broker(cluster: &Cluster) -> &TestBroker {
    let Cluster::Headwater(broker) = cluster else { unreachable!("the test has started ours") };
    broker
}

#[tokio::test]
async fn a_batch_that_fails_aborts_its_transaction_and_the_next_one_works() {
    let cluster = Cluster::headwater();
    in_both_protocols(&cluster, async |name| {
        let mut producer = producer(&cluster, name).await;
        for code in [
            ErrorCode::InvalidRecord,
            ErrorCode::OutOfOrderSequenceNumber,
            ErrorCode::TransactionAbortable,
        ] {
            let transaction = written(&mut producer, name, "torn").await;
            broker(&cluster).refuse(Api::Produce, code, 1);
            drop(transaction.send(Record::to(name).partition(0).value("refused")).await.unwrap());
            let error = transaction.commit().await.unwrap_err();
            assert!(
                matches!(error, ProduceError::Abortable { .. }) && error.error_code() == Some(code),
                "{error}"
            );
        }
        broker(&cluster).refuse(Api::Produce, ErrorCode::ConcurrentTransactions, 2);
        written(&mut producer, name, "whole").await.commit().await.unwrap();
        assert_eq!(read_until(&cluster, (name, 0), "whole").await, ["whole"]);
    })
    .await;
}

#[tokio::test]
async fn a_transaction_that_has_timed_out_is_not_committed() {
    let cluster = Cluster::headwater();
    in_both_protocols(&cluster, async |name| {
        let mut producer = producer(&cluster, name).await;
        let transaction = written(&mut producer, name, "slow").await;
        broker(&cluster).advance(Duration::from_secs(71));
        let admin = AdminClient::on(cluster.client());
        until(async || {
            admin.describe_transactions([name.to_owned()]).await[name].as_ref().unwrap().state
                == "CompleteAbort"
        })
        .await;
        match (name, transaction.commit().await) {
            ("level-2", Err(ProduceError::Abortable { .. })) => {}
            // The first protocol cannot tell a timeout from a successor.
            ("level-0", Err(ProduceError::Fenced { .. })) => {
                producer = self::producer(&cluster, name).await
            }
            other => unreachable!("{other:?}"),
        }
        written(&mut producer, name, "quick").await.commit().await.unwrap();
        assert_eq!(read_until(&cluster, (name, 0), "quick").await, ["quick"]);
    })
    .await;
}

#[tokio::test]
async fn a_producer_follows_the_version_of_its_cluster() {
    let cluster = Cluster::headwater();
    cluster.create_topic("t", 2).await;
    let mut config = config(&cluster, "a");
    config.producer.metadata_max_age = Duration::ZERO;
    let mut producer = TransactionalProducer::with_config(config).await.unwrap();
    let admin = AdminClient::on(cluster.client());
    let epoch =
        async || admin.describe_transactions(["a".to_owned()]).await["a"].as_ref().unwrap().epoch.0;
    for (level, epochs_per_commit) in [(0, 0), (2, 1), (1, 0)] {
        set_version(&cluster, level).await;
        written(&mut producer, "t", "switches").await.commit().await.unwrap();
        let transaction = written(&mut producer, "t", &level.to_string()).await;
        let before = epoch().await;
        transaction.commit().await.unwrap();
        assert_eq!(epoch().await - before, epochs_per_commit, "level {level}");
    }
    assert_eq!(
        read_until(&cluster, ("t", 1), "1").await,
        ["switches", "0", "switches", "2", "switches", "1"]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_may_break_anywhere() {
    let cluster = Cluster::headwater();
    in_both_protocols(&cluster, async |name| {
        let (runs, mut config) = (AtomicUsize::new(0), config(&cluster, name));
        config.producer.linger = Duration::ZERO;
        cut_everywhere(97, async |network| {
            let mut producer =
                TransactionalProducer::with_transport(config.clone(), Box::new(network))
                    .await
                    .unwrap();
            for _ in 0..2 {
                let number = runs.fetch_add(1, Ordering::Relaxed).to_string();
                written(&mut producer, name, &number).await.commit().await.unwrap();
            }
            producer.close().await.unwrap();
        })
        .await;
        let expected: Vec<_> = (0..runs.into_inner()).map(|number| number.to_string()).collect();
        assert_eq!(read_until(&cluster, (name, 1), expected.last().unwrap()).await, expected);
    })
    .await;
}

#[tokio::test]
async fn a_commit_goes_on_if_its_future_is_dropped() {
    let cluster = Cluster::headwater();
    cluster.create_topic("t", 2).await;
    let mut producer = producer(&cluster, "a").await;
    let transaction = producer.begin();
    drop(transaction.send(Record::to("t").partition(0).value("first")).await.unwrap());
    assert_eq!(give_up_after(0, transaction.commit()).await, None);
    written(&mut producer, "t", "second").await.commit().await.unwrap();
    assert_eq!(read_until(&cluster, ("t", 0), "second").await, ["first", "second"]);
}

#[tokio::test]
async fn a_commit_without_an_answer_is_in_doubt() {
    let cluster = Cluster::headwater();
    cluster.create_topic("t", 2).await;
    let mut config = config(&cluster, "a");
    config.producer = config
        .producer
        .request_timeout(Duration::from_secs(10))
        .delivery_timeout(Duration::from_secs(20));
    let mut producer = TransactionalProducer::with_config(config).await.unwrap();
    let transaction = written(&mut producer, "t", "v").await;
    broker(&cluster).pause();
    tokio::time::pause();
    assert!(matches!(transaction.commit().await, Err(ProduceError::CommitInDoubt { .. })));
    assert!(matches!(producer.close().await, Err(ProduceError::CommitInDoubt { .. })));
    broker(&cluster).resume();
}

#[tokio::test]
async fn a_timeout_above_the_maximum_is_refused_at_the_start() {
    let cluster = Cluster::headwater();
    let refused =
        TransactionalProducer::with_config(config(&cluster, "a").timeout(Duration::from_secs(901)))
            .await;
    assert!(
        matches!(refused, Err(ConfigError::NotStarted(cause)) if cause.error_code() == Some(ErrorCode::InvalidTransactionTimeout))
    );
}

/// An API that is refused so often is away for more than twice the patience of [`impatient`], and then comes back.
pub const OUTAGE_REQUESTS: usize = 12;

/// A producer that makes at most five attempts at a request before it reports a timeout.
pub async fn impatient(cluster: &Cluster, id: &str) -> TransactionalProducer {
    let mut config = config(cluster, id);
    config.producer = config
        .producer
        .request_timeout(Duration::from_millis(2_900))
        .delivery_timeout(Duration::from_secs(3));
    (config.producer.backoff.initial_ms, config.producer.backoff.max_ms) = (1_000, 1_000);
    soon(TransactionalProducer::with_config(config)).await.unwrap()
}

#[tokio::test]
async fn a_commit_in_doubt_is_settled_after_the_outage() {
    let cluster = Cluster::headwater();
    cluster.create_topic("t", 2).await;
    let mut producer = impatient(&cluster, "a").await;
    let transaction = written(&mut producer, "t", "first").await;
    broker(&cluster).refuse(Api::EndTxn, ErrorCode::CoordinatorNotAvailable, OUTAGE_REQUESTS);
    assert!(matches!(transaction.commit().await, Err(ProduceError::CommitInDoubt { .. })));
    assert_eq!(give_up_after(0, producer.settle_commit()).await, None);
    assert_eq!(read_until(&cluster, ("t", 0), "first").await, ["first"]);
    let again = producer.begin();
    assert!(matches!(again.send(Record::to("t")).await, Err(ProduceError::CommitInDoubt { .. })));
    assert!(matches!(again.commit().await, Err(ProduceError::CommitInDoubt { .. })));
    soon(producer.settle_commit()).await.unwrap();
    written(&mut producer, "t", "second").await.commit().await.unwrap();
    assert_eq!(read_until(&cluster, ("t", 0), "second").await, ["first", "second"]);
}

#[tokio::test]
async fn a_commit_stays_in_doubt_if_the_producer_is_fenced_in_the_outage() {
    let cluster = Cluster::headwater();
    cluster.create_topic("t", 2).await;
    let mut producer = impatient(&cluster, "a").await;
    let transaction = written(&mut producer, "t", "v").await;
    broker(&cluster).refuse(Api::EndTxn, ErrorCode::CoordinatorNotAvailable, 5);
    broker(&cluster).refuse(Api::EndTxn, ErrorCode::ProducerFenced, 1);
    assert!(matches!(transaction.commit().await, Err(ProduceError::CommitInDoubt { .. })));
    let error = soon(producer.settle_commit()).await.unwrap_err();
    assert!(matches!(error, ProduceError::CommitInDoubt { .. }));
    assert_eq!(error.error_code(), Some(ErrorCode::ProducerFenced));
}

#[tokio::test]
async fn an_outage_in_an_abort_or_before_a_new_epoch_fails_transactions_and_not_the_producer() {
    let outage = async |level, api| {
        let cluster = Cluster::headwater();
        set_version(&cluster, level).await;
        cluster.create_topic("t", 2).await;
        let mut producer = impatient(&cluster, "a").await;
        let transaction = written(&mut producer, "t", "aborted").await;
        broker(&cluster).refuse(api, ErrorCode::CoordinatorNotAvailable, OUTAGE_REQUESTS);
        assert!(matches!(transaction.abort().await, Ok(()) | Err(ProduceError::Abortable { .. })));
        for attempt in 0.. {
            let transaction = producer.begin();
            let sent = transaction.send(Record::to("t").partition(0).value("next")).await;
            match (sent.map(drop), transaction.commit().await) {
                (Ok(()), Ok(())) if attempt > 0 => break,
                (Err(ProduceError::Abortable { .. }), Err(ProduceError::Abortable { .. })) => {}
                other => unreachable!("{other:?}"),
            }
        }
        assert_eq!(read_until(&cluster, ("t", 0), "next").await, ["next"]);
    };
    tokio::join!(outage(2, Api::EndTxn), outage(0, Api::EndTxn), outage(0, Api::InitProducerId));
}

#[tokio::test]
async fn the_position_of_a_consumer_is_committed_with_its_leader_epoch() {
    let cluster = Cluster::headwater();
    cluster.create_topic("t", 2).await;
    let mut producer = producer(&cluster, "a").await;
    written(&mut producer, "t", "v").await.commit().await.unwrap();
    let config = ConsumerConfig::new(&cluster.bootstrap()).unwrap().group("g").for_transactions();
    let (mut consumer, at) = (Consumer::new(config).unwrap(), TopicPartition::new("t", 0));
    consumer.assign([(at.clone(), StartAt::Earliest)]);
    soon(consumer.poll_batch()).await.unwrap();
    let member = consumer.group_member().await.unwrap();
    assert_eq!(member, GroupMember::outside("g"));
    for (offset, epoch) in [(consumer.handle().position(&at).unwrap(), 0), (0, -1)] {
        let transaction = producer.begin();
        let offsets = [(PartitionKey::new("t", 0), offset)].into();
        transaction.commit_offsets(&member, offsets).await.unwrap();
        transaction.commit().await.unwrap();
        let committed = consumer.committed([at.clone()]).await.unwrap();
        let committed = committed[&at].as_ref().unwrap();
        assert_eq!((committed.offset, committed.leader_epoch), (offset, epoch));
    }
}
