//! Tests the classic and consumer group protocols against both Headwater and Apache Kafka.

use crate::common::{DisconnectingTransport, broker, client, create, numbers, read, text, write};
use headwater_broker::{Broker, BrokerOptions, ServerConfig};
use headwater_client::Client;
use headwater_client_tests::Kafka;
use headwater_consumer::{
    Assignor, Consumer, ConsumerConfig, ConsumerError, ConsumerHandle, GroupProtocol, OffsetReset,
    RebalanceListener, StartAt, TopicPartition,
};
use headwater_harness::wait::soon;
use headwater_protocol::records::Codec;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::sync::watch;

fn config(bootstrap: &str, group: &str, protocol: GroupProtocol) -> ConsumerConfig {
    let config = ConsumerConfig::new(bootstrap).unwrap().group(group).group_protocol(protocol);
    config.offset_reset(OffsetReset::Earliest)
}

/// Tracks the partitions that the members own, and asserts that no partition ever has two owners.
#[derive(Clone, Default)]
struct Owners(Arc<Mutex<BTreeSet<TopicPartition>>>);

impl RebalanceListener for Owners {
    fn assigned(&mut self, _: &ConsumerHandle, partitions: &[TopicPartition]) {
        let mut owned = self.0.lock().unwrap();
        for partition in partitions {
            assert!(owned.insert(partition.clone()), "{partition} has two owners");
        }
    }

    fn revoked(&mut self, _: &ConsumerHandle, partitions: &[TopicPartition]) {
        let mut owned = self.0.lock().unwrap();
        partitions.iter().for_each(|partition| assert!(owned.remove(partition)));
    }
}

/// Checks that every record is read in order, while members join and leave and records are being produced.
async fn members_come_and_go(
    bootstrap: &str,
    topic: &str,
    config: ConsumerConfig,
    life_bytes: u64,
) {
    const PARTITIONS: i32 = 6;
    const EACH: usize = 300;
    let client = client(bootstrap);
    create(&client, topic, PARTITIONS).await;
    let owners = Owners::default();
    let (seen, mut seeing) = watch::channel(vec![BTreeSet::new(); PARTITIONS as usize]);
    let member = |mut stop: watch::Receiver<bool>| {
        let transport = Box::new(DisconnectingTransport { life_bytes });
        let client = Client::with_transport(config.client.clone(), transport);
        let mut consumer = Consumer::on(client, config.settings.clone());
        consumer.on_rebalance(owners.clone());
        consumer.subscribe([topic]).unwrap();
        let seen = seen.clone();
        tokio::spawn(async move {
            loop {
                tokio::select! {
                    batch = consumer.poll_batch() => for record in batch.unwrap() {
                        let partition = usize::try_from(record.partition()).unwrap();
                        let value: usize = text(&record).parse().unwrap();
                        seen.send_if_modified(|seen| seen[partition].insert(value));
                    },
                    _ = stop.wait_for(|stop| *stop) => break,
                }
            }
            match consumer.close().await {
                // Accept `Rebalanced`: a connection may break while the member commits its revoked partitions. The next
                // owner then reads those records again and commits them.
                Ok(()) | Err(ConsumerError::Rebalanced) => {}
                Err(error) => panic!("{error}"),
            }
        })
    };
    let (stop_first, stopping_first) = watch::channel(false);
    let (stop_others, stopping_others) = watch::channel(false);
    let mut members = vec![member(stopping_first)];
    for round in 0..3 {
        for partition in 0..PARTITIONS {
            let values = numbers(round * EACH / 3..(round + 1) * EACH / 3);
            write(&client, topic, partition, &values, Codec::Lz4).await;
        }
        let all = (round + 1) * EACH / 3;
        let is_all = |values: &BTreeSet<usize>| values.len() == all;
        soon(seeing.wait_for(|seen| seen.iter().all(is_all))).await.unwrap();
        match round {
            0 => members.extend([member(stopping_others.clone()), member(stopping_others.clone())]),
            1 => {
                stop_first.send(true).unwrap();
                soon(members.remove(0)).await.unwrap();
            }
            _ => stop_others.send(true).unwrap(),
        }
    }
    for member in members {
        soon(member).await.unwrap();
    }
    // Check that the group has committed every record, so that a new member would read none again.
    let reader = Consumer::new(config.clone()).unwrap();
    let partitions = (0..PARTITIONS).map(|partition| TopicPartition::new(topic, partition));
    let committed = soon(reader.committed(partitions)).await.unwrap();
    let offsets = committed.into_values().map(|offset| offset.unwrap().offset);
    assert_eq!(offsets.collect::<Vec<_>>(), vec![EACH as i64; PARTITIONS as usize]);
}

/// Blocks the thread like a long computation, but without using the CPU.
fn block_for(duration: Duration) {
    let begun = Instant::now();
    while let Some(left) = duration.checked_sub(begun.elapsed()) {
        std::thread::park_timeout(left);
    }
}

/// An application that computes in `block_in_place` for longer than its session timeout stays a member, because another
/// thread sends its heartbeats.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_work_does_not_end_the_membership() {
    let settings = ServerConfig::embedded().set("group.initial.rebalance.delay.ms", "0");
    let mut options = BrokerOptions::from(settings.build().unwrap());
    options.temporary = true;
    let broker = Broker::start(options).await.unwrap();
    let client = client(&broker.bootstrap());
    create(&client, "jobs", 1).await;
    let mut config = config(&broker.bootstrap(), "workers", GroupProtocol::Classic);
    let group = config.settings.group.as_mut().unwrap();
    // Use a session timeout of 10 s, because a busy machine may delay the heartbeats for seconds.
    (group.session_timeout_ms, group.heartbeat_interval_ms) = (10_000, 200);
    let (done, mut doing) = watch::channel(0);
    let work = tokio::spawn(async move {
        let mut consumer = Consumer::new(config).unwrap();
        consumer.subscribe(["jobs"]).unwrap();
        for round in 1..=2 {
            assert_eq!(consumer.poll_one().await.unwrap().offset(), round - 1);
            tokio::task::block_in_place(|| block_for(Duration::from_secs(12)));
            consumer.commit().await.unwrap();
            done.send(round).unwrap();
        }
    });
    for round in 1..=2 {
        write(&client, "jobs", 0, &numbers(round..round + 1), Codec::None).await;
        soon(doing.wait_for(|done| *done as usize == round)).await.unwrap();
    }
    soon(work).await.unwrap();
}

/// A listener that seeks to externally stored offsets, and commits manually.
struct ManualOffsetsListener {
    start: Option<i64>,
    assigned: watch::Sender<usize>,
}

impl RebalanceListener for ManualOffsetsListener {
    fn assigned(&mut self, consumer: &ConsumerHandle, partitions: &[TopicPartition]) {
        for partition in partitions.iter().filter(|_| self.start.is_some()) {
            consumer.seek(partition, StartAt::Offset(self.start.unwrap())).unwrap();
            assert_eq!(consumer.position(partition), self.start);
        }
        self.assigned.send_modify(|count| *count += partitions.len());
    }

    fn revoked(&mut self, consumer: &ConsumerHandle, _: &[TopicPartition]) {
        consumer.commit().in_background();
    }
}

/// Checks that a rebalance listener's seek takes effect before the next record is returned, and that its offset commit
/// completes before another member gets the partition.
async fn listeners_seek_and_commit(bootstrap: &str, protocol: GroupProtocol, topic: &str) {
    let client = client(bootstrap);
    create(&client, topic, 2).await;
    for partition in 0..2 {
        write(&client, topic, partition, &numbers(0..10), Codec::None).await;
    }
    let mut config = config(bootstrap, topic, protocol).auto_commit(None);
    config.settings.group.as_mut().unwrap().heartbeat_interval_ms = 200;
    let member = |start| {
        let (assigned, assigning) = watch::channel(0);
        let mut consumer = Consumer::new(config.clone()).unwrap();
        consumer.on_rebalance(ManualOffsetsListener { start, assigned });
        consumer.subscribe([topic]).unwrap();
        (consumer, assigning)
    };
    let (mut first, _) = member(Some(7));
    let mut values = read(&mut first, 6).await;
    values.sort();
    assert_eq!(values, ["7", "7", "8", "8", "9", "9"]);

    let (mut second, mut assigning) = member(None);
    let reading = tokio::spawn(async move { text(&second.poll_one().await.unwrap()) });
    tokio::select! {
        batch = async { loop { first.poll_batch().await.unwrap(); } } => batch,
        assigned = soon(assigning.wait_for(|count| *count > 0)) => assert!(assigned.is_ok()),
    }
    for partition in 0..2 {
        write(&client, topic, partition, &numbers(10..11), Codec::None).await;
    }
    assert_eq!(soon(reading).await.unwrap(), "10", "it goes on behind what was committed");
}

async fn acks_hold_up_commits(bootstrap: &str, protocol: GroupProtocol, topic: &str) {
    let client = client(bootstrap);
    create(&client, topic, 1).await;
    write(&client, topic, 0, &numbers(0..10), Codec::None).await;
    let config = config(bootstrap, topic, protocol).auto_commit(None);
    let mut consumer = Consumer::new(config.clone()).unwrap();
    consumer.subscribe([topic]).unwrap();
    let batch = soon(consumer.poll_batch()).await.unwrap();
    let mut acks: Vec<_> = batch.iter().map(|record| consumer.ack_later(record)).collect();
    let source = TopicPartition::new(topic, 0);
    let committed = async |consumer: &mut Consumer| {
        soon(consumer.commit()).await.unwrap();
        let committed = soon(consumer.committed([source.clone()])).await.unwrap();
        committed[&source].as_ref().map_or(0, |offset| offset.offset)
    };
    assert_eq!(committed(&mut consumer).await, 0);
    acks.remove(1).done();
    assert_eq!(committed(&mut consumer).await, 0, "the first one is still worked on");
    acks.remove(0).done();
    assert_eq!(committed(&mut consumer).await, 2);
    acks.into_iter().for_each(headwater_consumer::Ack::done);
    assert_eq!(committed(&mut consumer).await, 10);
    soon(consumer.close()).await.unwrap();

    write(&client, topic, 0, &numbers(10..12), Codec::None).await;
    let mut next = Consumer::new(config).unwrap();
    next.subscribe_pattern(&topic.replacen("acks", "a.*s", 1)).unwrap();
    assert_eq!(read(&mut next, 2).await, ["10", "11"], "it goes on where the other one stopped");
    soon(next.close()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Apache Kafka"]
async fn both_group_protocols_work_with_apache_kafka() {
    let kafka = Kafka::start(1);
    groups_of_both_protocols(kafka.bootstrap()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_group_protocols_work_with_our_broker() {
    let broker = broker().await;
    groups_of_both_protocols(&broker.bootstrap()).await;
    broker.shutdown().await.unwrap();
}

async fn groups_of_both_protocols(bootstrap: &str) {
    // Capture the tracing output, which is shown if the test fails. Ignore the error if another test has already
    // installed the subscriber.
    let log = tracing_subscriber::fmt().with_max_level(tracing::Level::TRACE).with_test_writer();
    let _ = log.try_init();
    // Use unique names, because a broker that was already running may have topics and groups from earlier runs.
    let run = std::process::id();
    let by_coordinator = config(bootstrap, &format!("g0-{run}"), GroupProtocol::Consumer);
    members_come_and_go(bootstrap, &format!("t0-{run}"), by_coordinator, u64::MAX).await;
    for (number, assignor) in (1..).zip(Assignor::ALL) {
        let mut config = config(bootstrap, &format!("g{number}-{run}"), GroupProtocol::Classic);
        config.settings.group.as_mut().unwrap().assignors = vec![assignor];
        config.settings.group.as_mut().unwrap().heartbeat_interval_ms = 200;
        members_come_and_go(bootstrap, &format!("t{number}-{run}"), config, u64::MAX).await;
    }
    for protocol in [GroupProtocol::Consumer, GroupProtocol::Classic] {
        let name = format!("brittle-{protocol:?}-{run}");
        let mut config = config(bootstrap, &name, protocol);
        // Fetch one batch at a time, because the test transport closes each connection after 3,500 received bytes.
        config.settings.fetch_max_bytes = 1;
        let group = config.settings.group.as_mut().unwrap();
        group.assignors = vec![Assignor::CooperativeSticky];
        // Keep the session timeout short, because the group waits that long for a member whose first response was lost.
        (group.session_timeout_ms, group.heartbeat_interval_ms) = (6_000, 200);
        members_come_and_go(bootstrap, &name, config, 3_500).await;
    }
    for protocol in [GroupProtocol::Consumer, GroupProtocol::Classic] {
        acks_hold_up_commits(bootstrap, protocol, &format!("acks-{protocol:?}-{run}")).await;
        listeners_seek_and_commit(bootstrap, protocol, &format!("hand-{protocol:?}-{run}")).await;
    }
}
