//! The consumer of a sink task. It stays in its group while the sink is slow, paused or restarting.

use super::clients::consumer_error;
use super::creation::missing;
use super::guard::Guard;
use super::positions::{Memory, Positions, refresh};
use super::status::{Reading, Status};
use super::supervisor::Task;
use crate::connector_config::{ConnectorConfig, TOPICS, TOPICS_REGEX};
use futures_util::FutureExt;
use headwater_client::admin::{ListOffsets, OffsetSpec, PartitionKey};
use headwater_client::{AdminClient, Client, MetadataRequestFor};
use headwater_connector::Error;
use headwater_connector::internal::Pattern;
use headwater_consumer::{
    Batch, Consumer, ConsumerError, ConsumerHandle, Isolation, RebalanceListener, Record, StartAt,
    TopicPartition,
};
use headwater_http::{Operation, Resource};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// While a call of the sink takes longer, the feed polls with all partitions paused.
const SLOW_AFTER: Duration = Duration::from_millis(500);

/// The feed adds no further batch to so many bytes of keys and values.
const GATHERED_BYTES: usize = 2 << 20;

/// The feed asks so often for the ends of its partitions.
const ENDS_EVERY: Duration = Duration::from_secs(5);

/// The feed lists all topics at least so often, if it matches `topics.regex` itself.
const TOPICS_EVERY: Duration = Duration::from_secs(30);

/// The pause after a failed listing, and the least pause after any.
const TOPICS_PAUSE: Duration = Duration::from_secs(1);

/// A pattern that matches no topic. The consumer takes no empty list of names.
const NO_TOPIC: &str = "#";

pub(super) type Partitions = BTreeSet<TopicPartition>;

/// The news of the group.
#[derive(Default)]
struct News {
    /// The partitions of this member, and those that it has given up since the last look.
    partitions: Mutex<(Partitions, Partitions)>,
    arrived: Notify,
}

struct Listener(Arc<News>);

impl RebalanceListener for Listener {
    fn assigned(&mut self, consumer: &ConsumerHandle, partitions: &[TopicPartition]) {
        // The sink must open them before their records come. An error says that one has gone again.
        partitions.iter().for_each(|partition| drop(consumer.pause(partition)));
        self.0.partitions.lock().0.extend(partitions.iter().cloned());
        self.0.arrived.notify_one();
    }

    fn revoked(&mut self, _consumer: &ConsumerHandle, partitions: &[TopicPartition]) {
        let (owned, gone) = &mut *self.0.partitions.lock();
        owned.retain(|partition| !partitions.contains(partition));
        gone.extend(partitions.iter().cloned());
        self.0.arrived.notify_one();
    }
}

pub(super) enum Next {
    Records(Vec<Record>),
    /// Partitions have come or gone, or one has no position any more.
    News,
    /// Partitions are about to go, or are lost.
    Leaving,
}

/// Shows the lag in the task's status until it is dropped.
struct Gauge(Arc<Status>);

impl Drop for Gauge {
    fn drop(&mut self) {
        *self.0.reading.lock() = None;
    }
}

pub(super) struct Feed {
    pub consumer: Consumer,
    /// `max.poll.records`. The last batch of a poll may lead beyond it.
    pub records_max: usize,
    news: Arc<News>,
    /// The partitions that are not paused.
    flowing: Partitions,
    pub positions: Positions,
    pub memory: Memory,
    /// The topics of a `topics.regex` that the feed matches itself.
    matching: Option<watch::Receiver<Vec<String>>>,
    /// A fatal error of the consumer, for the next poll.
    failure: Option<Error>,
    gauge: Gauge,
    _watchers: JoinSet<()>,
}

impl Feed {
    pub fn open(task: &Task, config: &ConnectorConfig) -> Result<Self, Error> {
        let client_id = task.client_id("consumer");
        let (mut consumer, settings) = config.clients.consumer(&client_id)?;
        let (mut watchers, mut matching) = (JoinSet::new(), None);
        let news = Arc::new(News::default());
        consumer.on_rebalance(Listener(Arc::clone(&news)));
        let is_guarded = task.guard.is_active();
        let subscribed = match config.common.get(TOPICS_REGEX) {
            Some(pattern) => match (!is_guarded).then(|| consumer.subscribe_pattern(pattern)) {
                // Neither the brokers nor the consumer know look-ahead, or the topics that the author may see.
                None | Some(Err(ConsumerError::Pattern { .. })) => {
                    let pattern = Pattern::whole(pattern).map_err(Error::fatal)?;
                    let age = Duration::from_millis(settings.metadata_age_max_ms);
                    let (names, receiver) = watch::channel(Vec::new());
                    matching = Some(receiver);
                    let (client, guard) = (consumer.client().clone(), task.guard.clone());
                    watchers.spawn(watch_topics(client, guard, pattern, age, names).boxed());
                    consumer.subscribe_pattern(NO_TOPIC)
                }
                Some(subscribed) => subscribed,
            },
            None => consumer.subscribe(config.common.list(TOPICS)),
        };
        subscribed.map_err(|error| consumer_error(&error))?;
        let reading = Reading { consumer: consumer.handle(), client_id, ends: BTreeMap::new() };
        *task.status.reading.lock() = Some(reading);
        let (admin, isolation) = (AdminClient::on(consumer.client().clone()), consumer.isolation());
        let status = Arc::clone(&task.status);
        watchers.spawn(
            watch_ends(Arc::clone(&status), admin.clone(), consumer.handle(), isolation).boxed(),
        );
        let topics = config.common.list(TOPICS).into_iter().map(str::to_owned).collect();
        watchers.spawn(watch_missing(Arc::clone(&status), admin.clone(), topics).boxed());
        let (group, reset) =
            (settings.group.map(|it| it.id).unwrap_or_default(), settings.offset_reset);
        Ok(Self {
            positions: Positions {
                admin,
                consumer: consumer.handle(),
                group,
                reset,
                isolation,
                inherited: None,
                only_topic: None,
            },
            consumer,
            records_max: settings.poll_records_max,
            news,
            flowing: Partitions::new(),
            memory: Memory::default(),
            matching,
            failure: None,
            gauge: Gauge(status),
            _watchers: watchers,
        })
    }

    /// The partitions of this member, and those that it has given up since the last call. A partition may be in both.
    pub fn take_news(&self) -> (Partitions, Partitions) {
        let (owned, gone) = &mut *self.news.partitions.lock();
        (owned.clone(), std::mem::take(gone))
    }

    /// Pauses all partitions but these.
    pub fn flow(&mut self, wanted: &Partitions) {
        if self.flowing != *wanted {
            // An error says that the partition has gone, and the news follows.
            self.flowing.difference(wanted).for_each(|it| drop(self.consumer.pause(it)));
            wanted.difference(&self.flowing).for_each(|it| drop(self.consumer.resume(it)));
            self.flowing.clone_from(wanted);
        }
    }

    /// Cancel-safe.
    pub async fn next(&mut self) -> Result<Next, Error> {
        let mut batch = loop {
            self.failure.take().map_or(Ok(()), Err)?;
            let polled = tokio::select! {
                biased;
                () = self.news.arrived.notified() => return Ok(Next::News),
                Some(names) = next_names(&mut self.matching) => {
                    let subscribed = match names.is_empty() {
                        true => self.consumer.subscribe_pattern(NO_TOPIC),
                        false => self.consumer.subscribe(names),
                    };
                    subscribed.map_err(|error| consumer_error(&error))?;
                    continue;
                }
                polled = self.consumer.poll_until_revoked() => polled,
            };
            match polled {
                Ok(Some(batch)) => break batch,
                Ok(None) => return Ok(Next::Leaving),
                Err(error) => self.note(&error).await,
            }
        };
        let (mut records, mut bytes) = (Vec::new(), 0);
        loop {
            let length = |part: Option<&[u8]>| part.map_or(0, <[u8]>::len);
            bytes += batch.iter().map(|it| length(it.key()) + length(it.value())).sum::<usize>();
            records.extend(batch);
            if bytes >= GATHERED_BYTES.min(crate::memory::prefetch_bytes())
                || records.len() >= self.records_max
            {
                break;
            }
            match self.consumer.poll_until_revoked().now_or_never() {
                Some(Ok(Some(more))) => batch = more,
                Some(Err(error)) => break self.keep(&error),
                Some(Ok(None)) | None => break,
            }
        }
        Ok(Next::Records(records))
    }

    /// Runs `work`, and meanwhile shows the group that this member is alive. It gives no partition up.
    pub async fn during<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        if let Ok(outcome) = timeout(SLOW_AFTER, &mut work).await {
            return outcome;
        }
        self.flow(&Partitions::new());
        loop {
            let polled = tokio::select! {
                outcome = &mut work => return outcome,
                polled = self.consumer.poll_until_revoked() => polled,
            };
            match polled {
                Ok(Some(batch)) => self.put_back(&batch),
                // From now on the group waits for `max.poll.interval.ms` at most.
                Ok(None) => return work.await,
                Err(error) if self.failure.is_none() => self.note(&error).await,
                Err(_) => return work.await,
            }
        }
    }

    /// Stays in the group between two runs, and gives partitions up on demand.
    pub async fn idle(&mut self) -> Infallible {
        self.flow(&Partitions::new());
        while self.failure.is_none() {
            match self.consumer.poll_batch().await {
                Ok(batch) => self.put_back(&batch),
                Err(error) => self.note(&error).await,
            }
        }
        std::future::pending().await
    }

    /// Gives up the partitions that are leaving.
    pub fn let_go(&mut self) {
        self.flow(&Partitions::new());
        match self.consumer.poll_batch().now_or_never() {
            Some(Ok(batch)) => self.put_back(&batch),
            Some(Err(error)) => self.keep(&error),
            None => {}
        }
    }

    /// Whether other members may be reading this member's partitions already.
    pub fn is_lost(&mut self) -> bool {
        matches!(self.consumer.group_member().now_or_never(), Some(Err(ConsumerError::Rebalanced)))
    }

    pub async fn close(self) {
        // Without automatic commits it cannot fail.
        drop(self.consumer.close().await);
    }

    /// All partitions are paused where this is called, so it is only a safeguard.
    fn put_back(&self, batch: &Batch) {
        if let Some(first) = batch.first() {
            drop(self.consumer.pause(batch.source()));
            drop(self.consumer.seek(batch.source(), StartAt::Offset(first.offset())));
        }
    }

    /// The consumer retries a transient error itself.
    fn keep(&mut self, error: &ConsumerError) {
        match error {
            // The run seeks before it lets a partition flow.
            ConsumerError::NoOffset { .. } => {}
            ConsumerError::OffsetOutOfRange { .. } | ConsumerError::TopicRecreated { .. } => {
                self.news.arrived.notify_one();
            }
            ConsumerError::Truncated { partition, end, .. } => {
                self.memory.truncated.insert(partition.clone(), *end);
                self.news.arrived.notify_one();
            }
            _ => match consumer_error(error) {
                error if error.is_transient() => self.gauge.0.note(&error),
                error => self.failure = Some(error),
            },
        }
    }

    async fn note(&mut self, error: &ConsumerError) {
        self.keep(error);
        tokio::task::yield_now().await;
    }
}

async fn next_names(matching: &mut Option<watch::Receiver<Vec<String>>>) -> Option<Vec<String>> {
    let names = matching.as_mut()?;
    names.changed().await.ok()?;
    Some(names.borrow_and_update().clone())
}

/// The consumer reports the errors of this client, so a failed listing is only repeated.
async fn watch_topics(
    client: Client,
    guard: Guard,
    pattern: Pattern,
    metadata_age: Duration,
    names: watch::Sender<Vec<String>>,
) {
    loop {
        let listed = refresh(&client, MetadataRequestFor::AllTopics).await;
        let Ok(permissions) = listed.and(guard.permissions().await) else {
            sleep(TOPICS_PAUSE).await;
            continue;
        };
        let cluster = client.cluster();
        let topics = cluster.topics().filter(|it| !it.internal && pattern.matches(&it.name));
        let mut now: Vec<_> = topics.map(|it| it.name.clone()).collect();
        if let Some(permissions) = permissions {
            now.retain(|name| permissions.allows(Operation::Describe, Resource::Topic(name)));
        }
        if *names.borrow() != now {
            names.send_replace(now);
        }
        sleep(metadata_age.clamp(TOPICS_PAUSE, TOPICS_EVERY)).await;
    }
}

/// A sink may precede its topics, but a misspelt name looks the same. So its status names them until they exist.
async fn watch_missing(status: Arc<Status>, admin: AdminClient, mut topics: Vec<String>) {
    while !topics.is_empty() {
        if let Ok(absent) = missing(&admin, topics.clone()).await {
            topics = absent;
            let mut shown = status.missing_topics.lock();
            if shown.is_some() || !topics.is_empty() {
                *shown = Some(topics.clone());
            }
        }
        sleep(ENDS_EVERY).await;
    }
}

async fn watch_ends(
    status: Arc<Status>,
    admin: AdminClient,
    consumer: ConsumerHandle,
    isolation: Isolation,
) {
    loop {
        sleep(ENDS_EVERY).await;
        let keys = consumer.assignment().into_keys();
        let keys = keys.map(|it| (PartitionKey::new(&*it.topic, it.partition), OffsetSpec::Latest));
        let read_committed = isolation == Isolation::ReadCommitted;
        let call = ListOffsets { partitions: keys.collect(), read_committed, ..Default::default() };
        let listed = admin.list_offsets(call).await.into_iter();
        let listed = listed.filter_map(|(key, end)| Some(((&key).into(), end.ok()?.offset?)));
        if let Some(reading) = &mut *status.reading.lock() {
            reading.ends = listed.collect();
        }
    }
}
