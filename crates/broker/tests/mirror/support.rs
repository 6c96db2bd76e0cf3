//! Helpers for mirror tests: clients for the source and target clusters, and wait functions that print the mirror's
//! state when they fail.

use headwater_broker::testing::{TestBroker, TestCluster};
use headwater_client::AdminClient;
use headwater_client::admin::{
    AlterConfigs, AlterGroupOffsets, CommittedOffset, ConfigChange, ConfigOperation,
    ConfigResource, CreateTopics, DescribeConfigs, ListGroupOffsets, ListOffsets, NewTopic,
    OffsetSpec, PartitionKey, TopicDescription,
};
use headwater_consumer::{Consumer, StartAt};
use headwater_harness::wait::try_until;
use headwater_operations::mirror::{self, Finding, MirrorReport, State, StopOptions, StopReport};
use headwater_producer::{Producer, Record, TransactionalProducer};
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::Range;
use std::time::Duration;
use tokio::time::timeout;

/// The mirror name that all tests use.
pub const MIRROR: &str = "old";
pub const COMMITTED: &str = "read_committed";
pub const UNCOMMITTED: &str = "read_uncommitted";

/// The timeout for every wait in these tests. It is no longer than the timers that repeat failed work, so a test
/// does not pass by them.
pub const WAIT_MAX: Duration = Duration::from_secs(60);

const QUICK: [(&str, &str); 6] = [
    ("auto.create.topics.enable", "false"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("log.cleaner.backoff.ms", "50"),
    ("broker.heartbeat.interval.ms", "250"),
];

pub type Settings<'a> = &'a [(&'a str, &'a str)];

/// The result of one check. An error says why the goal is not reached yet.
pub type CheckResult<T> = Result<T, Box<dyn std::error::Error>>;

pub fn same<T: PartialEq + Debug>(found: T, wanted: T) -> CheckResult<()> {
    if found == wanted { Ok(()) } else { Err(format!("found {found:?}, wanted {wanted:?}").into()) }
}

fn owned(settings: Settings<'_>) -> BTreeMap<String, String> {
    settings.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect()
}

pub fn broker(cluster_id: &str, settings: Settings<'_>) -> TestBroker {
    let mut all = vec![("cluster.id", cluster_id)];
    all.extend(QUICK);
    all.extend_from_slice(settings);
    TestBroker::start_with(all)
}

pub fn three_brokers(settings: Settings<'_>) -> TestCluster {
    let mut all = vec![("broker.session.timeout.ms", "3000")];
    all.extend(QUICK);
    all.extend_from_slice(settings);
    TestCluster::start_with(3, all)
}

/// Starts single-broker source and target clusters. No mirror is created yet.
pub fn start() -> (TestBroker, TestBroker, Pair) {
    start_with(&[], &[])
}

pub fn start_with(source: Settings<'_>, target: Settings<'_>) -> (TestBroker, TestBroker, Pair) {
    let (source, target) = (broker("source", source), broker("target", target));
    let pair = Pair::new(source.bootstrap(), target.bootstrap());
    (source, target, pair)
}

/// Writes each number as key and value to partition 0, in its own batch. Returns the offsets.
pub async fn write(producer: &Producer, topic: &str, numbers: Range<i64>) -> Vec<i64> {
    let mut offsets = Vec::new();
    for number in numbers {
        let text = number.to_string();
        let record = Record::to(topic).partition(0).key(&text).value(&text);
        offsets.push(producer.send(record).await.unwrap().await.unwrap().offset.unwrap().0);
    }
    offsets
}

/// A record as a consumer gets it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConsumedRecord {
    partition: i32,
    pub offset: i64,
    timestamp: i64,
    key: Option<Vec<u8>>,
    value: String,
}

/// The clients of one cluster.
pub struct Side {
    pub admin: AdminClient,
    properties: BTreeMap<String, String>,
}

impl Side {
    pub fn new(bootstrap: &str, security: Vec<(String, String)>) -> Self {
        let mut properties = owned(&[("bootstrap.servers", bootstrap)]);
        properties.extend(security);
        Self { admin: AdminClient::from_properties(&properties).unwrap(), properties }
    }

    /// Returns the client properties for connecting to this cluster, extended or overridden by `more`.
    pub fn with(&self, more: Settings<'_>) -> BTreeMap<String, String> {
        self.properties.clone().into_iter().chain(owned(more)).collect()
    }

    pub fn producer(&self, more: Settings<'_>) -> Producer {
        let mut properties = self.with(more);
        properties.insert("linger.ms".to_owned(), "0".to_owned());
        Producer::from_properties(properties).unwrap()
    }

    pub async fn transactional(&self) -> TransactionalProducer {
        let properties = self.with(&[("transactional.id", "teller"), ("linger.ms", "0")]);
        TransactionalProducer::from_properties(properties).await.unwrap()
    }

    pub fn member(&self, group: &str, topic: &str) -> Consumer {
        let properties = self.with(&[("group.id", group), ("auto.offset.reset", "earliest")]);
        let mut consumer = Consumer::from_properties(properties).unwrap();
        consumer.subscribe([topic]).unwrap();
        consumer
    }

    /// Calls [`write`] with a new idempotent producer.
    pub async fn write(&self, topic: &str, numbers: Range<i64>) -> Vec<i64> {
        write(&self.producer(&[]), topic, numbers).await
    }

    pub async fn create_topic(&self, name: &str, partitions: i32, configs: Settings<'_>) {
        let topic = NewTopic {
            partitions: Some(partitions),
            configs: owned(configs),
            ..Default::default()
        };
        let call = CreateTopics { topics: [(name.to_owned(), topic)].into(), ..Default::default() };
        self.admin.create_topics(call).await.remove(name).unwrap().unwrap();
    }

    pub async fn topic(&self, name: &str) -> CheckResult<TopicDescription> {
        Ok(self.admin.describe_topics([name.to_owned()]).await.remove(name).unwrap()?)
    }

    pub async fn leader_epoch(&self, topic: &str) -> CheckResult<i32> {
        Ok(self.topic(topic).await?.partitions[0].leader_epoch.ok_or("no leader epoch")?.0)
    }

    /// The high watermark of each partition.
    pub async fn ends(&self, topic: &str) -> CheckResult<Vec<i64>> {
        let partitions = self.topic(topic).await?.partitions.into_iter();
        let partitions =
            partitions.map(|one| (PartitionKey::new(topic, one.index), OffsetSpec::Latest));
        let call = ListOffsets { partitions: partitions.collect(), ..Default::default() };
        let mut ends = Vec::new();
        for listed in self.admin.list_offsets(call).await.into_values() {
            ends.push(listed?.offset.ok_or("no offset")?);
        }
        Ok(ends)
    }

    pub async fn records(&self, topic: &str, isolation: &str) -> CheckResult<Vec<ConsumedRecord>> {
        let partitions = self.topic(topic).await?.partitions;
        let mut consumer = Consumer::from_properties(self.with(&[("isolation.level", isolation)]))?;
        consumer.assign(partitions.iter().map(|one| ((topic, one.index), StartAt::Earliest)));
        let (mut reading, mut seen) = (consumer.until_end().await?, Vec::new());
        while let Some(batch) = reading.next_batch().await? {
            seen.extend(batch.records().iter().map(|record| ConsumedRecord {
                partition: record.partition(),
                offset: record.offset(),
                timestamp: record.timestamp(),
                key: record.key().map(<[u8]>::to_vec),
                value: String::from_utf8_lossy(record.value().unwrap_or_default()).into_owned(),
            }));
        }
        seen.sort();
        Ok(seen)
    }

    /// Checks that a topic's records have exactly the offsets and values in `wanted`.
    pub async fn has(
        &self,
        topic: &str,
        isolation: &str,
        wanted: &[(i64, &str)],
    ) -> CheckResult<()> {
        let records = self.records(topic, isolation).await?;
        let found: Vec<_> = records.iter().map(|one| (one.offset, one.value.as_str())).collect();
        same(found, wanted.to_vec())
    }

    pub async fn config(&self, topic: &str, name: &str) -> CheckResult<String> {
        let resources = [(ConfigResource::topic(topic), None)].into();
        let call = DescribeConfigs { resources, ..Default::default() };
        let entries = self.admin.describe_configs(call).await.into_values().next().unwrap()?;
        let entry = entries.into_iter().find(|entry| entry.name == name);
        Ok(entry.and_then(|entry| entry.value).ok_or("no such config")?)
    }

    pub async fn alter_config(&self, topic: &str, name: &str, operation: ConfigOperation) {
        let change = ConfigChange { name: name.to_owned(), operation };
        let resources = [(ConfigResource::topic(topic), vec![change])].into();
        let call = AlterConfigs { resources, validate_only: false };
        self.admin.alter_configs(call).await.into_values().next().unwrap().unwrap();
    }

    /// Sets the group's committed offset for partition 0 of `topic`.
    pub async fn commit(&self, group: &str, topic: &str, offset: CommittedOffset) {
        let offsets = [(PartitionKey::new(topic, 0), offset)].into();
        let call = AlterGroupOffsets { group: group.to_owned(), offsets };
        self.admin.alter_group_offsets(call).await.into_values().next().unwrap().unwrap();
    }

    pub async fn committed(&self, group: &str, topic: &str) -> CheckResult<CommittedOffset> {
        let call = ListGroupOffsets { groups: vec![group.to_owned()], require_stable: false };
        let mut offsets = self.admin.list_group_offsets(call).await.remove(group).unwrap()?;
        Ok(offsets.remove(&PartitionKey::new(topic, 0)).ok_or("no committed offset")?)
    }
}

pub struct Pair {
    pub source: Side,
    pub target: Side,
}

impl Pair {
    pub fn new(source: &str, target: &str) -> Self {
        Self { source: Side::new(source, Vec::new()), target: Side::new(target, Vec::new()) }
    }

    pub async fn create(&self, more: Settings<'_>) {
        let mut settings = self.source.with(more);
        settings.insert("mirror.sync.interval.ms".to_owned(), "100".to_owned());
        settings.entry("mirror.cutover.quiet.ms".to_owned()).or_insert_with(|| "200".to_owned());
        self.must("the mirror's creation", mirror::create(&self.target.admin, MIRROR, &settings))
            .await;
    }

    /// Creates a source topic with one partition and `count` records, creates the mirror, and waits until the records
    /// are mirrored.
    pub async fn mirror_topic(&self, topic: &str, count: i64) {
        self.source.create_topic(topic, 1, &[]).await;
        self.source.write(topic, 0..count).await;
        self.create(&[]).await;
        self.until_copied(topic).await;
    }

    pub async fn describe(&self) -> CheckResult<MirrorReport> {
        Ok(mirror::describe(&self.target.admin, MIRROR).await?)
    }

    async fn fail<T>(&self, goal: &str, reason: &str) -> T {
        let description = timeout(WAIT_MAX, self.describe()).await;
        panic!("the test has waited in vain for {goal}: {reason}\nthe mirror: {description:#?}")
    }

    /// Awaits `step` and returns its value. On an error or a timeout, fails the test and prints `goal` and the mirror's
    /// status.
    pub async fn must<T, E: Debug>(
        &self,
        goal: &str,
        step: impl Future<Output = Result<T, E>>,
    ) -> T {
        match timeout(WAIT_MAX, step).await {
            Ok(Ok(value)) => value,
            Ok(Err(error)) => self.fail(goal, &format!("{error:?}")).await,
            Err(_) => self.fail(goal, "no answer").await,
        }
    }

    /// Polls `check` until it succeeds.
    pub async fn until<T>(&self, goal: &str, check: impl AsyncFn() -> CheckResult<T>) -> T {
        match try_until(WAIT_MAX, check).await {
            Ok(value) => value,
            Err(reason) => self.fail(goal, &reason).await,
        }
    }

    pub async fn until_ends_match(&self, topic: &str) {
        self.until(&format!("the ends of {topic}"), async || {
            same(self.target.ends(topic).await?, self.source.ends(topic).await?)
        })
        .await;
    }

    /// Waits until the source and target clusters return the same records, at both isolation levels.
    pub async fn until_copied(&self, topic: &str) {
        self.until_ends_match(topic).await;
        for isolation in [UNCOMMITTED, COMMITTED] {
            self.until(&format!("the records of {topic} with {isolation}"), async || {
                let ours = self.target.records(topic, isolation).await?;
                same(ours, self.source.records(topic, isolation).await?)
            })
            .await;
        }
    }

    pub async fn until_state(&self, topic: &str, state: State) {
        self.until(&format!("the state of {topic}"), async || {
            let report = self.describe().await?;
            same(
                report.topics.iter().find(|one| one.name == topic).map(|one| one.state),
                Some(state),
            )
        })
        .await;
    }

    pub async fn until_finding(&self, kind: &str) -> Finding {
        self.until(&format!("a finding of the kind {kind}"), async || {
            let mut findings = self.describe().await?.findings.into_iter();
            Ok(findings.find(|one| one.kind == kind).ok_or("there is none")?)
        })
        .await
    }

    /// Stops the mirror for a cut-over, with the options that `choose` sets. Returns the report even if the stop did
    /// not complete.
    pub async fn try_stop(&self, choose: impl FnOnce(&mut StopOptions)) -> StopReport {
        let (admin, mut options) = (&self.target.admin, StopOptions::default());
        choose(&mut options);
        let plan =
            self.must("the plan of the stop", mirror::plan_stop(admin, MIRROR, options)).await;
        self.must("the stop", plan.execute(admin, |_| {})).await
    }

    pub async fn stop_with(&self, choose: impl FnOnce(&mut StopOptions)) -> StopReport {
        let report = self.try_stop(choose).await;
        assert!(report.is_complete, "the stop is not complete: {report:#?}");
        report
    }

    pub async fn stop(&self) -> StopReport {
        self.stop_with(|_| {}).await
    }

    /// Writes records to the target, and returns their offsets.
    pub async fn write_to_target(&self, topic: &str, numbers: Range<i64>) -> Vec<i64> {
        let writing = async { CheckResult::Ok(self.target.write(topic, numbers).await) };
        self.must(&format!("a write to {topic}"), writing).await
    }
}
