//! Draws sequences of the consumer's public calls, and compares the records that handlers have finished with the
//! offsets that the brokers have committed.
//!
//! To run other seeds, set an environment variable such as `CONSUMER_SEEDS=100..200`.

#![allow(clippy::unwrap_used, reason = "helpers of tests")]

mod failover;
mod fairness;
#[path = "../../../../tests/client-tests/src/gate.rs"]
mod gate;
mod ledger;
mod member;
mod uneven;
mod worker;

use headwater_consumer::{Consumer, ConsumerConfig, GroupProtocol, TopicPartition};
use headwater_producer::{Producer, ProducerConfig, Record};
use headwater_simulation::{Cluster, ProgramResult};
use ledger::Ledger;
use member::{Member, Mode};
use tokio::time::{Duration, sleep};

/// The name of the topic and of the group.
const NAME: &str = "orders";
const PARTITIONS: i32 = 3;
/// The number of records in each partition.
const RECORDS: i64 = 120;
/// A record's key is its offset modulo this.
const KEYS: i64 = 4;

#[test]
fn no_commit_passes_an_unfinished_record() {
    run(Cluster::new(3).seeds(seeds()).without_comparison(), Mode::Rough, None);
}

#[test]
fn graceful_stops_and_rebalances_repeat_nothing() {
    for protocol in [Some(GroupProtocol::Consumer), Some(GroupProtocol::Classic), None] {
        run(Cluster::new(1).calm().seeds(seeds()), Mode::Graceful, protocol);
    }
}

#[test]
fn an_unsubscribe_during_a_cooperative_rebalance_repeats_nothing() {
    let cluster = Cluster::new(1).calm().seed(15).without_comparison();
    run(cluster, Mode::Graceful, Some(GroupProtocol::Classic));
}

#[test]
fn a_shutdown_during_a_revocation_succeeds() {
    let cluster = Cluster::new(1).calm().seed(28).without_comparison();
    run(cluster, Mode::Graceful, Some(GroupProtocol::Classic));
}

#[test]
fn a_commit_that_a_join_overtakes_is_retried() {
    let cluster = Cluster::new(1).calm().seed(30).without_comparison();
    run(cluster, Mode::Graceful, Some(GroupProtocol::Classic));
}

fn seeds() -> std::ops::Range<u64> {
    let seeds = std::env::var("CONSUMER_SEEDS").unwrap_or("0..1".to_owned());
    let (first, end) = seeds.split_once("..").unwrap();
    first.parse().unwrap()..end.parse().unwrap()
}

fn with_short_sessions(cluster: Cluster) -> Cluster {
    cluster
        .set("num.partitions", &PARTITIONS.to_string())
        .set("group.initial.rebalance.delay.ms", "0")
        .set("group.consumer.min.session.timeout.ms", "6000")
        .set("group.consumer.session.timeout.ms", "6000")
        .set("group.consumer.min.heartbeat.interval.ms", "500")
        .set("group.consumer.heartbeat.interval.ms", "500")
}

/// Without a `protocol`, each member draws its own.
fn run(cluster: Cluster, mode: Mode, protocol: Option<GroupProtocol>) {
    let report = with_short_sessions(cluster).run(move |scenario| {
        let ledger = Ledger::new(mode);
        scenario.program("source", source);
        for name in ["a", "b", "c"] {
            let ledger = ledger.clone();
            scenario.service(name, async move |bootstrap| {
                loop {
                    Member::new(name, &bootstrap, mode, &ledger).run(protocol).await;
                }
            });
        }
        scenario.program("audit", async move |bootstrap| audit(&bootstrap, &ledger).await);
    });
    report.assert_ok();
}

async fn source(bootstrap: String) -> ProgramResult {
    let producer = Producer::new(ProducerConfig::new(&bootstrap))?;
    let mut deliveries = Vec::new();
    for offset in 0..RECORDS {
        for partition in 0..PARTITIONS {
            let (key, value) = ((offset % KEYS).to_string(), format!("{partition} {offset}"));
            let record = Record::to(NAME).partition(partition).key(&key).value(&value);
            deliveries.push(producer.send(record).await?);
        }
        if offset % 10 == 9 {
            sleep(Duration::from_secs(2)).await;
        }
    }
    for delivery in deliveries {
        delivery.await?;
    }
    Ok(())
}

/// Checks the committed offsets until they cover all records.
async fn audit(bootstrap: &str, ledger: &Ledger) -> ProgramResult {
    let observer = Consumer::new(ConsumerConfig::new(bootstrap)?.group(NAME))?;
    let mut open: Vec<_> = (0..PARTITIONS).map(|it| TopicPartition::new(NAME, it)).collect();
    let all = open.clone();
    while !open.is_empty() {
        sleep(Duration::from_millis(50)).await;
        for (partition, committed) in observer.committed(all.clone()).await.unwrap_or_default() {
            let offset = committed.map_or(0, |it| it.offset);
            ledger.check_commit(partition.partition, offset)?;
            open.retain(|it| *it != partition || offset < RECORDS);
        }
    }
    Ok(ledger.check_repeats()?)
}
