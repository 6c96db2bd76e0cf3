//! The promises of a cluster of three nodes with three replicas. In each test the responsible broker is killed in the
//! middle, and another one is restarted.

use headwater_broker::testing::TestCluster;
use headwater_client::admin::{
    AlterPartitionReassignments, CreatePartitions, CreateTopics, DeleteTopics, ElectLeaders,
    ListTopics, MorePartitions, NewTopic, PartitionKey, TopicKey,
};
use headwater_client::{
    AdminClient, BrokerId, ClientConfig, Destination, Disposition, Operation, parse_bootstrap,
};
use headwater_client_tests::{Cluster, flow};
use headwater_consumer::{
    Consumer, ConsumerConfig, ConsumerHandle, GroupProtocol, OffsetReset, RebalanceListener,
    StartAt, TopicPartition,
};
use headwater_harness::wait::soon;
use headwater_harness::wait::until;
use headwater_producer::{Acks, Codec, Producer, ProducerConfig, Record};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const OFFSETS: &str = "__consumer_offsets";
const HOUR_MS: i64 = 3_600_000;

pub(crate) fn start() -> TestCluster {
    let settings = [
        ("group.initial.rebalance.delay.ms", "0"),
        ("offsets.topic.num.partitions", "1"),
        ("group.consumer.heartbeat.interval.ms", "500"),
        ("group.consumer.min.heartbeat.interval.ms", "500"),
        ("log.cleaner.backoff.ms", "100"),
        ("broker.heartbeat.interval.ms", "500"),
        ("broker.session.timeout.ms", "4000"),
    ];
    TestCluster::start_with(3, settings)
}

pub(crate) fn admin(cluster: &TestCluster) -> AdminClient {
    AdminClient::new(ClientConfig::new(parse_bootstrap(&cluster.bootstrap()).unwrap()))
}

pub(crate) fn producer(cluster: &TestCluster) -> Producer {
    Producer::new(ProducerConfig::new(cluster.bootstrap())).unwrap()
}

pub(crate) async fn create(
    cluster: &TestCluster,
    topic: &str,
    partitions: i32,
    configs: &[(&str, &str)],
) {
    let configs = configs.iter().map(|&(name, value)| (name.into(), value.into())).collect();
    let new = NewTopic { partitions: Some(partitions), configs, ..Default::default() };
    let call = CreateTopics { topics: [(topic.to_owned(), new)].into(), ..Default::default() };
    let created = admin(cluster).create_topics(call).await.remove(topic).unwrap().unwrap();
    assert_eq!(created.replication_factor, Some(3));
    cluster.wait_until_in_sync();
}

/// Kills a node, starts it again once the others have taken over, and restarts another one.
fn strike(cluster: &mut TestCluster, node: usize) {
    cluster.broker(node).kill();
    cluster.wait_until_active();
    for node in [node, node % 3 + 1] {
        cluster.broker(node).restart();
        cluster.wait_until_in_sync();
    }
}

pub(crate) fn strike_leader(cluster: &mut TestCluster, topic: &str) {
    strike(cluster, cluster.leader(topic, 0).unwrap());
}

/// Moves partition 0 to these brokers, and waits until the first one leads it.
async fn assign(cluster: &TestCluster, topic: &str, nodes: &[i32]) {
    let (admin, key) = (admin(cluster), PartitionKey::new(topic, 0));
    let partitions = [(key.clone(), Some(nodes.iter().copied().map(BrokerId).collect()))].into();
    let call = AlterPartitionReassignments { partitions, ..Default::default() };
    admin.alter_partition_reassignments(call).await.remove(&key).unwrap().unwrap();
    cluster.wait_until_in_sync();
    let call = ElectLeaders { partitions: vec![key.clone()], ..Default::default() };
    until(async || admin.elect_leaders(call.clone()).await[&key].is_ok()).await;
    cluster.wait_until_in_sync();
}

/// Writes numbers as values, with seven keys. Gives those that were acknowledged.
pub(crate) async fn write(producer: &Producer, topic: &str, numbers: Range<i64>) -> Vec<i64> {
    let mut deliveries = Vec::new();
    for number in numbers {
        let (key, value) = ((number % 7).to_string(), number.to_string());
        deliveries.push((
            number,
            producer.send(Record::to(topic).key(&key).value(&value)).await.unwrap(),
        ));
    }
    let mut acknowledged = Vec::new();
    for (number, delivery) in deliveries {
        acknowledged.extend(soon(delivery).await.ok().map(|_| number));
    }
    acknowledged
}

/// The numbers in a partition, up to its end.
pub(crate) async fn read(
    cluster: &TestCluster,
    topic: &str,
    partition: i32,
    from: StartAt,
) -> Vec<i64> {
    let config =
        ConsumerConfig::new(&cluster.bootstrap()).unwrap().offset_reset(OffsetReset::Earliest);
    let mut consumer = Consumer::new(config).unwrap();
    consumer.assign([((topic, partition), from)]);
    let mut reading = soon(consumer.until_end()).await.unwrap();
    let mut numbers = Vec::new();
    while let Some(batch) = soon(reading.next_batch()).await.unwrap() {
        for record in batch {
            numbers.push(std::str::from_utf8(record.value().unwrap()).unwrap().parse().unwrap());
        }
    }
    numbers
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_flow_through_failures_and_moves_and_all_replicas_end_alike() {
    let mut cluster = Cluster::Replicated(start());
    flow(&mut cluster, "t", async |cluster| {
        let Cluster::Replicated(nodes) = cluster else { unreachable!() };
        until(async || !read(nodes, "t", 0, StartAt::Earliest).await.is_empty()).await;
        strike_leader(nodes, "t");
        for replicas in [&[1][..], &[2, 3], &[1, 2, 3]] {
            assign(nodes, "t", replicas).await;
        }
        cluster.kill_and_restart().await;
    })
    .await;
    let Cluster::Replicated(mut nodes) = cluster else { unreachable!() };
    nodes.wait_until_in_sync();
    let logs = [1, 2, 3].map(|node| {
        // A stop makes the checks of `headwater log verify`.
        nodes.broker(node).stop();
        let folder = nodes.broker(node).log_dir();
        [0, 1, 2].map(|at| std::fs::read(folder.join(format!("t-{at}/{:020}.log", 0))).unwrap())
    });
    assert!(logs[0] == logs[1] && logs[1] == logs[2], "the replicas differ");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_hangs_is_replaced_in_a_new_epoch() {
    let mut cluster = start();
    create(&cluster, "t", 1, &[]).await;
    let unaware = producer(&cluster);
    write(&unaware, "t", 0..10).await;
    let hanging = cluster.leader("t", 0).unwrap();
    cluster.broker(hanging).pause();
    // This request waits in the old leader's socket, and must not be acknowledged there.
    let stale = unaware.send(Record::to("t").value("20")).await.unwrap();
    cluster.wait_until_active();
    let other = ProducerConfig::new(cluster.broker(hanging % 3 + 1).bootstrap());
    assert_eq!(write(&Producer::new(other).unwrap(), "t", 10..20).await.len(), 10);
    cluster.broker(hanging).resume();
    let offset = soon(stale).await.unwrap().offset.unwrap().0;
    let mut expected = Vec::from_iter(0..20);
    expected.insert(usize::try_from(offset).unwrap(), 20);
    cluster.wait_until_in_sync();
    strike_leader(&mut cluster, "t");
    let topic =
        admin(&cluster).describe_topics(["t".to_owned()]).await.remove("t").unwrap().unwrap();
    assert!(topic.partitions[0].leader_epoch.unwrap().0 >= 2);
    assert_eq!(read(&cluster, "t", 0, StartAt::Earliest).await, expected);
}

/// Creates a topic, then widens or deletes it. Gives its partitions, unless an outcome is unknown.
async fn change_topic(admin: &AdminClient, name: &str, deletes: bool) -> Option<usize> {
    let topics = [(name.to_owned(), NewTopic::default())].into();
    admin.create_topics(CreateTopics { topics, ..Default::default() }).await.remove(name)?.ok()?;
    if deletes {
        let topics = [TopicKey::Name(name.to_owned())].into();
        let mut deleted = admin.delete_topics(DeleteTopics { topics, ..Default::default() }).await;
        return deleted.pop_first()?.1.ok().map(|()| 0);
    }
    let topics = [(name.to_owned(), MorePartitions { total: 2, assignment: None })].into();
    let mut widened =
        admin.create_partitions(CreatePartitions { topics, ..Default::default() }).await;
    widened.remove(name)?.ok().map(|()| 2)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn topics_change_on_all_brokers_or_on_none_and_a_voter_is_replaced() {
    let mut cluster = start();
    let changer = admin(&cluster);
    let controller = usize::try_from(changer.describe_quorum().await.unwrap().leader.0).unwrap();
    let (progress, mut changed) = tokio::sync::watch::channel(0);
    let changing = tokio::spawn(async move {
        let mut expected = BTreeMap::new();
        for number in 0..20 {
            let name = format!("t{number}");
            expected.extend(
                change_topic(&changer, &name, number % 2 == 0).await.map(|count| (name, count)),
            );
            progress.send_replace(number);
        }
        expected
    });
    changed.wait_for(|&number| number >= 3).await.unwrap();
    strike(&mut cluster, controller);
    let expected = soon(changing).await.unwrap();
    cluster.wait_until_in_sync();
    cluster.broker(controller).lose_disk();
    cluster.start_stopped();
    cluster.wait_until_in_sync();
    let (admin, request) = (admin(&cluster), ListTopics.request(&[], 12).unwrap());
    let mut views = Vec::new();
    for node in 1..=3 {
        let topics = admin
            .client()
            .call(&Destination::Broker(BrokerId(node)), &request)
            .await
            .unwrap()
            .topics;
        views.push(BTreeMap::from_iter(
            topics.into_iter().map(|one| (one.name.unwrap().to_string(), one.partitions.len())),
        ));
    }
    assert!(views[0] == views[1] && views[1] == views[2], "{views:?}");
    assert!(!expected.is_empty());
    for (name, partitions) in expected {
        assert_eq!(views[0].get(&name).copied().unwrap_or(0), partitions, "{name}");
    }
}

/// Has each producer write to its topic before, during and after a strike. Gives the acknowledged numbers, and the
/// number behind the last.
async fn write_through_strike(
    cluster: &mut TestCluster,
    producers: Vec<(String, ProducerConfig)>,
) -> Vec<(Vec<i64>, i64)> {
    let (stop, stopped) = tokio::sync::watch::channel(false);
    let mut writers = Vec::new();
    for (topic, _) in &producers {
        assign(cluster, topic, &[1, 2, 3]).await;
    }
    for (topic, config) in producers {
        let (producer, stopped) = (Producer::new(config).unwrap(), stopped.clone());
        let (mut acknowledged, mut end) = (write(&producer, &topic, 0..100).await, 100);
        writers.push(tokio::spawn(async move {
            while !*stopped.borrow() {
                acknowledged.extend(write(&producer, &topic, end..end + 100).await);
                end += 100;
            }
            (acknowledged, end)
        }));
    }
    strike(cluster, 1);
    stop.send_replace(true);
    let mut written = Vec::new();
    for writer in writers {
        written.push(soon(writer).await.unwrap());
    }
    written
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_key_keeps_its_order_without_duplicates_in_every_codec() {
    let mut cluster = start();
    let codecs = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];
    let mut producers = Vec::new();
    for codec in codecs {
        create(&cluster, &format!("{codec:?}"), 2, &[]).await;
        let config = ProducerConfig {
            compression: codec.into(),
            batch_bytes: 160,
            in_flight_max: 5,
            ..ProducerConfig::new(cluster.bootstrap())
        };
        producers.push((format!("{codec:?}"), config));
    }
    for (codec, (acknowledged, end)) in
        codecs.iter().zip(write_through_strike(&mut cluster, producers).await)
    {
        assert_eq!(acknowledged, Vec::from_iter(0..end));
        let mut found = Vec::new();
        for partition in 0..2 {
            found.push(read(&cluster, &format!("{codec:?}"), partition, StartAt::Earliest).await);
        }
        assert_eq!(found.concat().len(), acknowledged.len());
        for key in 0..7 {
            let has_all = |numbers: &Vec<i64>| {
                numbers.iter().copied().filter(|number| number % 7 == key).eq((key..end).step_by(7))
            };
            assert!(found.iter().any(has_all), "{codec:?}, key {key}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_arrive_at_least_once_with_acks_all_and_at_most_once_without_retries() {
    let mut cluster = start();
    let kinds = [(Acks::All, u32::MAX), (Acks::Leader, 0), (Acks::None, 0)];
    let mut producers = Vec::new();
    for (acks, retries) in kinds {
        let topic = format!("{acks:?}");
        create(&cluster, &topic, 1, &[("durability", "replicated")]).await;
        let config = ProducerConfig {
            acks,
            retries,
            idempotence: false,
            ..ProducerConfig::new(cluster.bootstrap())
        };
        // With any acks, a record that a consumer has seen must stay.
        let early = Producer::new(config.clone()).unwrap();
        write(&early, &topic, -1..0).await;
        until(async || read(&cluster, &topic, 0, StartAt::Earliest).await == [-1]).await;
        producers.push((topic, config));
    }
    for ((acks, _), (acknowledged, end)) in
        kinds.iter().zip(write_through_strike(&mut cluster, producers).await)
    {
        let mut found = read(&cluster, &format!("{acks:?}"), 0, StartAt::Earliest).await;
        assert_eq!(found.remove(0), -1);
        found.sort_unstable();
        if *acks == Acks::All {
            found.dedup();
            assert_eq!(found, acknowledged);
        }
        assert!(
            found.is_sorted_by(|one, next| one < next) && found.last() < Some(&end),
            "{acks:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn groups_go_on_from_their_commits_at_another_coordinator() {
    let mut cluster = start();
    create(&cluster, "t", 1, &[]).await;
    for first in [0, 10] {
        write(&producer(&cluster), "t", first..first + 10).await;
        for protocol in [GroupProtocol::Classic, GroupProtocol::Consumer] {
            for every in [None, Some(Duration::from_secs(5))] {
                let config = ConsumerConfig::new(&cluster.bootstrap())
                    .unwrap()
                    .group(format!("{protocol:?}-{every:?}"));
                let config = config
                    .group_protocol(protocol)
                    .auto_commit(every)
                    .offset_reset(OffsetReset::Earliest);
                let mut member = Consumer::new(config).unwrap();
                member.subscribe(["t"]).unwrap();
                for offset in first..first + 10 {
                    assert_eq!(soon(member.poll_one()).await.unwrap().offset(), offset);
                }
                if every.is_none() {
                    member.commit().await.unwrap();
                }
                member.close().await.unwrap();
            }
        }
        if first == 0 {
            strike_leader(&mut cluster, OFFSETS);
        }
    }
}

/// The common notes of a group's members.
#[derive(Default)]
struct Ledger {
    owners: BTreeMap<TopicPartition, usize>,
    /// How often a member got a partition that another one still had.
    conflicts: usize,
    /// Partition and offset of each record that was read.
    read: BTreeSet<(i32, i64)>,
}

struct Owner(usize, Arc<Mutex<Ledger>>);

impl RebalanceListener for Owner {
    fn assigned(&mut self, _: &ConsumerHandle, partitions: &[TopicPartition]) {
        let ledger = &mut *self.1.lock().unwrap();
        for partition in partitions {
            ledger.conflicts +=
                usize::from(ledger.owners.insert(partition.clone(), self.0).is_some());
        }
    }

    fn revoked(&mut self, _: &ConsumerHandle, partitions: &[TopicPartition]) {
        self.1.lock().unwrap().owners.retain(|partition, _| !partitions.contains(partition));
    }
}

async fn read_as_member(config: ConsumerConfig, owner: Owner) {
    let (mut member, ledger) = (Consumer::new(config).unwrap(), Arc::clone(&owner.1));
    member.on_rebalance(owner);
    member.subscribe(["t"]).unwrap();
    loop {
        match member.poll_one().await {
            Ok(record) => {
                ledger.lock().unwrap().read.insert((record.partition(), record.offset()));
            }
            Err(error) => assert_eq!(error.disposition(), Disposition::Retriable, "{error}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_outlive_their_coordinator_and_never_share_a_partition() {
    let mut cluster = start();
    create(&cluster, "t", 3, &[]).await;
    let groups = [GroupProtocol::Classic, GroupProtocol::Consumer]
        .map(|protocol| (protocol, Arc::<Mutex<Ledger>>::default()));
    let mut members = tokio::task::JoinSet::new();
    // The third member joins while the coordinator fails.
    for (joining, numbers) in [(0..2, 0..50), (2..3, 50..100)] {
        for (protocol, ledger) in &groups {
            let config =
                ConsumerConfig::new(&cluster.bootstrap()).unwrap().group(format!("{protocol:?}"));
            let config = config.group_protocol(*protocol).offset_reset(OffsetReset::Earliest);
            for member in joining.clone() {
                members.spawn(read_as_member(config.clone(), Owner(member, Arc::clone(ledger))));
            }
        }
        if joining.start > 0 {
            strike_leader(&mut cluster, OFFSETS);
        }
        let expected = (joining.end, usize::try_from(numbers.end).unwrap());
        write(&producer(&cluster), "t", numbers).await;
        for (protocol, ledger) in &groups {
            until(async || {
                assert!(members.try_join_next().is_none(), "a member has failed");
                let ledger = ledger.lock().unwrap();
                assert_eq!(ledger.conflicts, 0, "{protocol:?}");
                (BTreeSet::from_iter(ledger.owners.values()).len(), ledger.read.len()) == expected
            })
            .await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_replica_answers_alike_after_retention_and_compaction() {
    let mut cluster = start();
    // The timestamps are an hour apart. A topic with its own retention counts event time, so each record has its own
    // segment. Retention keeps the last five, where the policy has it.
    let (segments, kept) = (("segment.ms", "1800000"), (HOUR_MS * 11 / 2).to_string());
    create(&cluster, "aged", 1, &[segments, ("retention.ms", &kept)]).await;
    create(
        &cluster,
        "table",
        1,
        &[
            segments,
            ("retention.ms", &kept),
            ("cleanup.policy", "compact"),
            ("min.cleanable.dirty.ratio", "0"),
        ],
    )
    .await;
    let now_ms =
        i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis()).unwrap();
    let time_of = |number: i64| now_ms - (10 - number) * HOUR_MS;
    let producer = producer(&cluster);
    for number in 0..10 {
        for topic in ["aged", "table"] {
            let (key, value) = ((number % 3).to_string(), number.to_string());
            let record = Record::to(topic).key(&key).value(&value).timestamp_ms(time_of(number));
            soon(producer.send(record).await.unwrap()).await.unwrap();
        }
        if number == 5 {
            strike_leader(&mut cluster, "table");
        }
    }
    for replicas in [[1, 2, 3], [2, 3, 1], [3, 1, 2]] {
        for (topic, first) in [("aged", 5), ("table", 6)] {
            assign(&cluster, topic, &replicas).await;
            until(async || {
                cluster.advance(Duration::ZERO);
                read(&cluster, topic, 0, StartAt::Earliest).await[0] >= first
            })
            .await;
            assert_eq!(
                read(&cluster, topic, 0, StartAt::Earliest).await,
                Vec::from_iter(first..10)
            );
            assert_eq!(read(&cluster, topic, 0, StartAt::Offset(8)).await, [8, 9]);
            assert_eq!(
                read(&cluster, topic, 0, StartAt::Timestamp(time_of(7) - 1)).await,
                [7, 8, 9]
            );
        }
    }
}
