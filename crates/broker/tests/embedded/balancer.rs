//! Tests the balancer on real brokers. The tests judge by the files and by Kafka's Metadata API.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]

use crate::embedded::cluster::{WAIT_MAX, wait_until};
use headwater_broker::testing::{TestCluster, TestSecurity};
use headwater_client::admin::PartitionDescription;
use headwater_client::{AdminClient, Destination};
use headwater_consumer::{Consumer, ConsumerConfig, OffsetReset};
use headwater_producer::{Producer, Record};
use headwater_protocol::extension::balancer::BalancerState;
use headwater_protocol::messages::describe_log_dirs::DescribeLogDirsRequest;
use headwater_protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use headwater_types::BrokerId;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

const PARTITIONS: i32 = 12;
const REPLICAS: usize = 36;
const RECORD_BYTES: usize = 100_000;
const BROKER_RESOURCE: i8 = 4;
const HEAL_AFTER: &str = "confluent.balancer.heal.broker.failure.threshold.ms";
const THROTTLE: &str = "confluent.balancer.throttle.bytes.per.second";

/// A secured cluster with a topic `t`, which has two records in each partition.
struct Fixture {
    cluster: TestCluster,
    admin: AdminClient,
    producer: Producer,
    /// Each replica that the metadata has ever shown.
    seen: RefCell<BTreeSet<(i32, BrokerId)>>,
}

impl Fixture {
    async fn start(brokers: usize, settings: &[(&str, &str)]) -> Self {
        let security = TestSecurity::new().user("alice", "secret");
        let common = [("confluent.balancer.enable", "true"), ("balancer.interval.ms", "500")];
        let all = security.settings().chain(common).chain(settings.iter().copied());
        let mut cluster = TestCluster::start_with(brokers, all);
        cluster.broker(1).create_topic("t", PARTITIONS);
        cluster.wait_until_in_sync();
        let mut properties = security.client_properties("alice");
        properties.push(("bootstrap.servers".into(), cluster.bootstrap()));
        let admin = AdminClient::from_properties(properties.clone()).unwrap();
        properties.push(("compression.type".into(), "none".into()));
        let producer = Producer::from_properties(properties).unwrap();
        let fixture = Self { cluster, admin, producer, seen: RefCell::default() };
        fixture.partitions().await;
        fixture.write((0..PARTITIONS).chain(0..PARTITIONS)).await;
        fixture
    }

    async fn write(&self, partitions: impl Iterator<Item = i32>) {
        let (value, mut deliveries) = (vec![7u8; RECORD_BYTES], Vec::new());
        for partition in partitions {
            let record = Record::to("t").partition(partition).value(&value);
            deliveries.push(self.producer.send(record).await.unwrap());
        }
        for delivery in deliveries {
            delivery.await.unwrap();
        }
    }

    async fn partitions(&self) -> Vec<PartitionDescription> {
        let mut described = self.admin.describe_topics(["t".to_owned()]).await;
        let partitions = described.remove("t").unwrap().unwrap().partitions;
        for one in &partitions {
            self.seen.borrow_mut().extend(one.replicas.iter().map(|&id| (one.index, id)));
        }
        partitions
    }

    fn copies(&self) -> usize {
        self.seen.borrow().len() - REPLICAS
    }

    /// Waits until `runner` has nothing to do, and these brokers have equal shares of the records.
    async fn wait_until_even(&mut self, runner: i32, brokers: &[usize]) {
        let dirs: Vec<_> =
            brokers.iter().map(|&id| self.cluster.broker(id).log_dir().to_owned()).collect();
        let share = 2 * REPLICAS / brokers.len();
        let look = async || {
            let is_whole =
                |one: &PartitionDescription| [&one.replicas, &one.in_sync].map(Vec::len) == [3; 2];
            (
                self.partitions().await.iter().all(is_whole),
                records_in(&dirs),
                self.status(runner).await,
            )
        };
        wait_until("an even cluster", look, |(is_whole, records, status)| {
            *is_whole
                && records.iter().all(|count| *count == share)
                && [r#""planned_count":0"#, r#""running_count":0"#]
                    .iter()
                    .all(|part| status.contains(part))
        })
        .await;
    }

    async fn status(&self, runner: i32) -> String {
        let mut request = DescribeLogDirsRequest::default();
        BalancerState::request(&mut request.unknown_tagged_fields);
        let response =
            self.admin.client().call(&Destination::Broker(BrokerId(runner)), &request).await;
        match response.map(|one| BalancerState::find_in(&one.unknown_tagged_fields)) {
            Ok(Some(BalancerState::Running(status))) => status,
            other => format!("{other:?}"),
        }
    }
}

/// Counts the records in each log directory by the sizes of its segments.
fn records_in(dirs: &[PathBuf]) -> Vec<usize> {
    let count = |dir: &PathBuf| {
        let segments = (0..PARTITIONS).map(|index| dir.join(format!("t-{index}/{:020}.log", 0)));
        let bytes: u64 =
            segments.filter_map(|path| path.metadata().ok()).map(|one| one.len()).sum();
        usize::try_from(bytes).unwrap() / RECORD_BYTES
    };
    dirs.iter().map(count).collect()
}

#[tokio::test]
async fn a_fourth_broker_gets_its_share_and_a_rolling_restart_moves_nothing() {
    let mut fixture = Fixture::start(3, &[]).await;
    fixture.cluster.add_broker();
    fixture.wait_until_even(1, &[1, 2, 3, 4]).await;
    assert_eq!(fixture.copies(), REPLICAS / 4);
    for node in 1..=4 {
        fixture.cluster.broker(node).stop();
        let status = async || fixture.status(if node == 1 { 2 } else { 1 }).await;
        wait_until("a round without the broker", status, |one| one.contains(r#""down""#)).await;
        fixture.partitions().await;
        fixture.cluster.broker(node).restart();
        fixture.cluster.wait_until_in_sync();
        fixture.partitions().await;
        let status = async || fixture.status(1).await;
        wait_until("a round with it", status, |one| one.contains(r#""problems":[]"#)).await;
    }
    fixture.wait_until_even(1, &[1, 2, 3, 4]).await;
    assert_eq!(fixture.copies(), REPLICAS / 4);
}

#[tokio::test]
async fn the_replicas_of_a_killed_broker_are_rebuilt() {
    let mut fixture = Fixture::start(4, &[(HEAL_AFTER, "500")]).await;
    fixture.cluster.broker(3).kill();
    fixture.wait_until_even(1, &[1, 2, 4]).await;
}

#[tokio::test]
async fn moves_end_if_the_balancers_node_is_killed() {
    let mut fixture = Fixture::start(3, &[(HEAL_AFTER, "500"), (THROTTLE, "1")]).await;
    fixture.cluster.add_broker();
    let is_moving = |all: &Vec<PartitionDescription>| all.iter().any(|one| one.replicas.len() > 3);
    wait_until("a move", async || fixture.partitions().await, is_moving).await;
    fixture.cluster.broker(1).kill();
    fixture.cluster.wait_until_active();
    let status = async || fixture.status(2).await;
    wait_until("the next runner", status, |one| one.contains(r#""inherited""#)).await;
    let configs = vec![AlterableConfig {
        name: THROTTLE.into(),
        value: Some("-1".into()),
        ..Default::default()
    }];
    let resources = vec![AlterConfigsResource {
        resource_type: BROKER_RESOURCE,
        configs,
        ..Default::default()
    }];
    let request = IncrementalAlterConfigsRequest { resources, ..Default::default() };
    let lift =
        async || fixture.admin.client().call(&Destination::Broker(BrokerId(2)), &request).await;
    wait_until("the new throttle", lift, |one| {
        one.as_ref().is_ok_and(|one| one.responses[0].error_code == 0)
    })
    .await
    .unwrap();
    fixture.wait_until_even(2, &[2, 3, 4]).await;
}

#[tokio::test]
async fn hot_partitions_get_other_leaders_without_a_copy() {
    let fixture = Fixture::start(3, &[]).await;
    let before = fixture.partitions().await;
    let hot: Vec<_> = before
        .iter()
        .filter(|one| one.leader == before[0].leader)
        .map(|one| one.index)
        .take(3)
        .collect();
    let leaders = async || {
        fixture.write(hot.iter().copied()).await;
        let all = fixture.partitions().await.into_iter();
        all.filter(|one| hot.contains(&one.index))
            .filter_map(|one| one.leader)
            .collect::<BTreeSet<_>>()
    };
    wait_until("a leader for each", leaders, |leaders| leaders.len() == hot.len()).await;
    assert_eq!(fixture.copies(), 0);
}

/// Writes numbers to all partitions of `t` with `acks=1`, and returns the acknowledged ones.
async fn write_numbers(bootstrap: String, is_done: Arc<AtomicBool>) -> BTreeSet<String> {
    let weak = [("acks", "1"), ("enable.idempotence", "false"), ("linger.ms", "0")];
    let properties = weak.into_iter().chain([("bootstrap.servers", bootstrap.as_str())]);
    let producer = Producer::from_properties(properties).unwrap();
    let (mut acknowledged, mut numbers) = (BTreeSet::new(), 0_u64..);
    while !is_done.load(Ordering::Relaxed) {
        let mut sent = Vec::new();
        for (partition, number) in (0..PARTITIONS).zip(&mut numbers) {
            let value = number.to_string();
            let record = Record::to("t").partition(partition).value(value.as_str());
            sent.push((producer.send(record).await.unwrap(), value));
        }
        for (delivery, value) in sent {
            delivery.await.unwrap();
            acknowledged.insert(value);
        }
    }
    acknowledged
}

#[tokio::test(flavor = "multi_thread")]
async fn growth_and_a_rolling_restart_lose_no_record_with_acks_1() {
    let settings = [("confluent.balancer.enable", "true"), ("balancer.interval.ms", "500")];
    let mut cluster = TestCluster::start_with(3, settings);
    cluster.broker(1).create_topic("t", PARTITIONS);
    cluster.wait_until_in_sync();
    let is_done = Arc::new(AtomicBool::new(false));
    let writer = tokio::spawn(write_numbers(cluster.bootstrap(), Arc::clone(&is_done)));
    let admin = AdminClient::from_properties([("bootstrap.servers", cluster.bootstrap())]).unwrap();
    let added = [(); 3].map(|()| BrokerId(cluster.add_broker().try_into().unwrap()));
    let partitions = async || {
        admin.describe_topics(["t".to_owned()]).await.remove("t").unwrap().unwrap().partitions
    };
    wait_until("a leader on each new broker", partitions, |all| {
        all.iter().all(|one| one.replicas.len() == 3)
            && added.iter().all(|id| all.iter().any(|one| one.leader == Some(*id)))
    })
    .await;
    for node in 1..=6 {
        cluster.broker(node).restart();
        cluster.wait_until_in_sync();
    }
    is_done.store(true, Ordering::Relaxed);
    let mut missing = writer.await.unwrap();
    assert!(!missing.is_empty());

    let config = ConsumerConfig::new(&cluster.bootstrap()).unwrap().group("check");
    let mut consumer = Consumer::new(config.offset_reset(OffsetReset::Earliest)).unwrap();
    consumer.subscribe(["t"]).unwrap();
    while !missing.is_empty() {
        let records = tokio::time::timeout(WAIT_MAX, consumer.poll_batch()).await;
        for record in records.unwrap_or_else(|_| panic!("lost: {missing:?}")).unwrap() {
            missing.remove(str::from_utf8(record.value().unwrap()).unwrap());
        }
    }
}
