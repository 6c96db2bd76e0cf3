//! Test helpers that write to, read from and administer one tiered topic.

use crate::mirror::support::{CheckResult, Settings, Side, UNCOMMITTED, WAIT_MAX, same};
use crate::tier::bucket::Bucket;
use headwater_broker::testing::TestBroker;
use headwater_client::admin::{
    ConfigOperation, CreateTopics, ListOffsets, NewTopic, OffsetSpec, PartitionKey,
};
use headwater_client::internal::http::Call;
use headwater_consumer::{Consumer, StartAt};
use headwater_harness::wait::try_until;
use headwater_operations::tier;
use headwater_types::BrokerId;
use std::ops::Range;

/// Waits for at most [`WAIT_MAX`].
pub async fn until<T>(goal: &str, check: impl AsyncFn() -> CheckResult<T>) -> T {
    let outcome = try_until(WAIT_MAX, check).await;
    outcome.unwrap_or_else(|reason| panic!("the test has waited in vain for {goal}: {reason}"))
}

pub const TOPIC: &str = "clicks";

/// With these configs a segment holds five batches of [`Side::write`], and fewer than thirty batches stay on local
/// disk.
pub const TIERED: [(&str, &str); 4] = [
    ("remote.storage.enable", "true"),
    ("retention.ms", "-1"),
    ("local.retention.bytes", "1000"),
    ("internal.segment.bytes", "400"),
];

/// Starts one broker and creates an empty tiered topic, with the extra configs in `more`.
pub async fn start(more: Settings<'_>) -> (Bucket, TestBroker, Side) {
    let bucket = Bucket::create();
    let broker = bucket.broker("first");
    let side = Side::new(broker.bootstrap(), Vec::new());
    side.create_tiered(&[], more).await;
    (bucket, broker, side)
}

pub async fn metric(broker: &TestBroker, name: &str) -> CheckResult<u64> {
    let url = format!("http://{}/metrics", broker.metrics_address().unwrap());
    let page = String::from_utf8(Call::get(&url).send().await?.body.to_vec())?;
    let name = format!("headwater_tier_{name} ");
    Ok(page.lines().find_map(|line| line.strip_prefix(&name)).ok_or("no such metric")?.parse()?)
}

pub async fn until_positive(broker: &TestBroker, name: &str) {
    until(name, async || same(metric(broker, name).await? > 0, true)).await;
}

impl Side {
    /// Creates the tiered topic with one partition. If `replicas` is empty, the cluster assigns them.
    pub async fn create_tiered(&self, replicas: &[i32], more: Settings<'_>) {
        let configs = TIERED.iter().chain(more).map(|&(name, text)| (name.into(), text.into()));
        let mut topic = NewTopic { configs: configs.collect(), ..Default::default() };
        if !replicas.is_empty() {
            topic.assignment.insert(0, replicas.iter().copied().map(BrokerId).collect());
        }
        let call =
            CreateTopics { topics: [(TOPIC.to_owned(), topic)].into(), ..Default::default() };
        self.admin.create_topics(call).await.remove(TOPIC).unwrap().unwrap();
    }

    pub async fn set(&self, name: &str, value: &str) {
        self.alter_config(TOPIC, name, ConfigOperation::Set(value.to_owned())).await;
    }

    pub async fn offset(&self, spec: OffsetSpec) -> CheckResult<Option<i64>> {
        let partitions = [(PartitionKey::new(TOPIC, 0), spec)].into();
        let listed =
            self.admin.list_offsets(ListOffsets { partitions, ..Default::default() }).await;
        Ok(listed.into_values().next().unwrap()?.offset)
    }

    /// Waits until the local start offset reaches `least`. The timeout restarts whenever that offset advances, because
    /// uploads are slow on a busy machine.
    pub async fn until_local_start(&self, least: i64) {
        let mut reached = -1;
        while reached < least {
            let before = reached;
            reached = until("the local start", async || {
                match self.offset(OffsetSpec::EarliestLocal).await? {
                    Some(start) if start > before => Ok(start),
                    start => Err(format!("found {start:?}, wanted {least}").into()),
                }
            })
            .await;
        }
    }

    /// Produces `numbers`, and asserts that each record's offset equals its value. Then waits until all but the last
    /// thirty records have been removed from local disk.
    pub async fn fill(&self, numbers: Range<i64>) {
        assert_eq!(self.write(TOPIC, numbers.clone()).await, Vec::from_iter(numbers.clone()));
        self.until_local_start(numbers.end - 30).await;
    }

    /// Reads the offsets and values from `start` to the end.
    pub async fn read(&self, start: StartAt, isolation: &str) -> CheckResult<Vec<(i64, String)>> {
        self.read_topic(TOPIC, start, isolation).await
    }

    pub async fn read_topic(
        &self,
        topic: &str,
        start: StartAt,
        isolation: &str,
    ) -> CheckResult<Vec<(i64, String)>> {
        let settings = [("isolation.level", isolation), ("auto.offset.reset", "none")];
        let mut consumer = Consumer::from_properties(self.with(&settings))?;
        consumer.assign([((topic, 0), start)]);
        let (mut reading, mut seen) = (consumer.until_end().await?, Vec::new());
        while let Some(batch) = reading.next_batch().await? {
            seen.extend(batch.records().iter().map(|record| {
                let value = String::from_utf8_lossy(record.value().unwrap_or_default());
                (record.offset(), value.into_owned())
            }));
        }
        Ok(seen)
    }

    /// Reads the whole topic and asserts that it equals `wanted`. Failed reads are retried, but the first successful
    /// read must match.
    pub async fn expect(&self, wanted: &[(i64, String)]) {
        let read = until("the records", async || self.read(StartAt::Earliest, UNCOMMITTED).await);
        assert_eq!(read.await, wanted);
    }

    /// Waits until `tier status` contains the text.
    pub async fn until_status(&self, text: &str) {
        until("the status", async || {
            let status = serde_json::to_string(&tier::status(&self.admin, &[]).await?)?;
            if status.contains(text) {
                Ok(())
            } else {
                Err(format!("no {text} in {status}").into())
            }
        })
        .await;
    }
}

/// Returns the offsets and values that [`Side::fill`] writes for `numbers`.
pub fn numbered(numbers: Range<i64>) -> Vec<(i64, String)> {
    numbers.map(|number| (number, number.to_string())).collect()
}
