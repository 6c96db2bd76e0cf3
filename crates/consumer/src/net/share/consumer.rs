//! The share consumer's public API: subscribing, polling and acknowledging records.

use super::config::{ShareConfig, WorkerConfig};
use super::engine::{Shared, State, run};
use super::meter::ShareMeter;
use crate::core::limits::CLOSE_MS;
use crate::core::share::{Acknowledgement, Consumer, ShareRecord};
use crate::core::{ConsumerError, TopicPartition, Unreadable};
use crate::net::pacer::Pacer;
use crate::net::shutdown::Deadlines;
use headwater_client::internal::BrokerMeter;
use headwater_client::typed::Deserialize;
use headwater_client::{Client, ConfigError, Security, environment};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::runtime::Handle;
use tracing::Instrument;

/// Reads topics as queues, in a share group (KIP-932). It needs Headwater or Apache Kafka 4.1.
///
/// Any number of members can read the same partition. The broker locks each record for one member, and redelivers it
/// unless it is accepted or rejected before the lock expires. So a record may arrive more than once, and out of order.
/// [`ShareConsumer::work`] runs a handler for each record, and suits most programs. You can also write the poll loop
/// yourself:
///
/// ```no_run
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// use headwater_consumer::{Acknowledgement, ShareConfig, ShareConsumer};
///
/// let config = ShareConfig::new("localhost:9092", "mailers")?.explicit_acknowledgement();
/// let mut consumer = ShareConsumer::new(config)?;
/// consumer.subscribe(["mails"]);
/// loop {
///     for record in consumer.poll().await? {
///         let outcome = match record.value() {
///             Some(_) => Acknowledgement::Accept,
///             None => Acknowledgement::Reject,
///         };
///         consumer.acknowledge(&record, outcome);
///     }
///     if let Err(error) = consumer.commit().await.into_result() {
///         eprintln!("some mails may come again: {error}");
///     }
/// }
/// # }
/// ```
///
/// By default acknowledgement is implicit: the next poll or commit accepts each record that was not
/// accepted, released or rejected by hand.
///
/// Dropping a consumer never blocks. It closes in the background, as long as the runtime runs.
pub struct ShareConsumer {
    pub(super) shared: Arc<Shared>,
    pub(super) records_max: usize,
    pub(super) worker: WorkerConfig,
    pacer: Pacer,
}

/// A delivered record with its deserialized key and value.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TypedShareRecord<K, V> {
    /// The key.
    pub key: K,
    /// The value.
    pub value: V,
    /// The raw record, for reading its metadata and acknowledging it.
    pub record: ShareRecord,
}

type Typed<K, V> = Result<TypedShareRecord<K, V>, Unreadable>;

/// Tells for each partition whether the broker confirmed all acknowledgements since the last commit.
///
/// A confirmed acceptance is durable. After an error the records may be delivered again.
#[derive(Clone, Debug)]
#[must_use = "acknowledgements may have failed"]
pub struct ShareCommit(BTreeMap<TopicPartition, Result<(), ConsumerError>>);

impl ShareCommit {
    /// Each partition that had acknowledgements, with its first error if there was one.
    pub fn partitions(
        &self,
    ) -> impl Iterator<Item = (&TopicPartition, Result<(), &ConsumerError>)> {
        self.0.iter().map(|(partition, outcome)| (partition, outcome.as_ref().copied()))
    }

    /// Succeeds if the acknowledgements for all partitions were confirmed.
    ///
    /// # Errors
    /// The error of the first partition that failed.
    pub fn into_result(self) -> Result<(), ConsumerError> {
        self.0.into_values().collect()
    }
}

impl ShareConsumer {
    /// Creates a share consumer in the current tokio runtime. It has no subscription and no connections yet.
    ///
    /// # Errors
    /// The settings are invalid, or there is no tokio runtime.
    pub fn new(config: ShareConfig) -> Result<Self, ConfigError> {
        Self::with_security(config, Security::default())
    }

    /// Creates a share consumer that uses TLS, SASL or both.
    ///
    /// # Errors
    /// As [`ShareConsumer::new`].
    pub fn with_security(config: ShareConfig, security: Security) -> Result<Self, ConfigError> {
        let ShareConfig { consumer: config, options, worker } = config;
        config.check()?;
        let mut settings = config.settings;
        let Some(group) = settings.group.take() else {
            return Err(ConfigError::value("group.id", "", "a name"));
        };
        Handle::try_current().map_err(|_| ConfigError::NoRuntime)?;
        let client = Client::with_security(config.client, security);
        BrokerMeter::of(&client).log_failures();
        settings.seed = environment::seed();
        let records_max = settings.poll_records_max;
        let core = Consumer::new(&group.id, settings, options, client.now_ms());
        let shared = Arc::new(Shared::new(client, core));
        let span = tracing::debug_span!("share_consumer", group = group.id.as_str());
        tokio::spawn(run(Arc::clone(&shared)).instrument(span));
        Ok(Self { shared, records_max, worker, pacer: Pacer::default() })
    }

    /// Creates a consumer from client properties, including those of [`Security`].
    ///
    /// # Errors
    /// As [`Security::with_config`] and [`ShareConsumer::new`].
    pub fn from_properties<K: AsRef<str>, V: AsRef<str>>(
        properties: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Self, ConfigError> {
        let (security, config) = Security::with_config(properties, ShareConfig::from_properties)?;
        Self::with_security(config, security)
    }

    /// Replaces the subscription. With an empty list the consumer leaves its group. Records already delivered to the
    /// application can still be acknowledged.
    pub fn subscribe(&mut self, topics: impl IntoIterator<Item = impl Into<String>>) {
        let topics: Vec<String> = topics.into_iter().map(Into::into).collect();
        self.shared.change(|core, now_ms| core.subscribe(now_ms, topics));
    }

    /// Waits for records: at least one, and at most `max.poll.records`.
    ///
    /// Cancel-safe: the next poll returns the records that a dropped one requested. In implicit mode a poll accepts the
    /// earlier records as soon as it begins.
    ///
    /// # Errors
    /// A non-retriable error, a cluster that has never responded, or [`ConsumerError::BatchReleased`]. The consumer can
    /// be polled again. Lost connections and leader changes are not errors here.
    pub async fn poll(&mut self) -> Result<Vec<ShareRecord>, ConsumerError> {
        self.shared.change(|core, _| core.accept_taken());
        self.pacer.cancel();
        poll_fn(|cx| self.poll_records(cx)).await
    }

    /// As [`ShareConsumer::poll`], with every key read as a `K` and every value as a `V`.
    ///
    /// A record that cannot be deserialized is returned as an [`Unreadable`] among the others. It is released, and so
    /// redelivered until it reaches the group's delivery limit. To reject it at once, use
    /// [`Record::value_as`](crate::Record::value_as) after a plain poll. If the schema registry is unavailable, the
    /// record is redelivered only when its lock expires.
    ///
    /// # Errors
    /// As [`ShareConsumer::poll`].
    pub async fn poll_as<K, V>(&mut self) -> Result<Vec<Typed<K, V>>, ConsumerError>
    where
        K: for<'a> Deserialize<'a>,
        V: for<'a> Deserialize<'a>,
    {
        let records = self.poll().await?;
        let read = |record: ShareRecord| {
            let parts = record.key_as::<K>().and_then(|key| Ok((key, record.value_as::<V>()?)));
            match &parts {
                Ok(_) => {}
                // The schema registry is unavailable, so keep the record locked. If it were released, redeliveries
                // would quickly use up its delivery attempts.
                Err(error) if error.cause.is_unavailable() => {
                    self.shared.change(|core, _| core.exempt(&record));
                }
                Err(_) => self.acknowledge(&record, Acknowledgement::Release),
            }
            parts.map(|(key, value)| TypedShareRecord { key, value, record })
        };
        Ok(records.into_iter().map(read).collect())
    }

    /// Acknowledges a record. The acknowledgement is sent in the background, and [`ShareConsumer::commit`] reports
    /// whether the broker confirmed it.
    pub fn acknowledge(&self, record: &ShareRecord, acknowledgement: Acknowledgement) {
        self.shared.change(|core, _| core.acknowledge(record, acknowledgement));
    }

    /// Waits until every acknowledgement so far is confirmed or has failed.
    ///
    /// Cancel-safe: the next commit returns the outcomes that a dropped one would have returned.
    pub async fn commit(&mut self) -> ShareCommit {
        self.shared.change(|core, _| core.accept_taken());
        self.outcomes(|state| state.core.is_settled()).await
    }

    /// Sends the pending acknowledgements, releases all other records and leaves the group, within `timeout`.
    ///
    /// It accepts no record implicitly. In implicit mode, commit first if the last records have been processed.
    ///
    /// # Errors
    /// [`ConsumerError::ShutdownTimedOut`] if a broker has not responded in time, or the error of an acknowledgement
    /// since the last commit. Records whose acknowledgements were not confirmed may be delivered again.
    pub async fn shutdown(self, timeout: Duration) -> Result<(), ConsumerError> {
        self.begin_close(timeout);
        let outcomes = self.outcomes(|_| false).await;
        if self.shared.state.lock().core.has_close_timed_out() {
            return Err(ConsumerError::ShutdownTimedOut { unfinished: 0 });
        }
        outcomes.into_result()
    }

    /// As [`ShareConsumer::shutdown`], with a timeout of 30 seconds and an outcome for each partition.
    pub async fn close(self) -> ShareCommit {
        self.begin_close(Duration::from_millis(CLOSE_MS));
        self.outcomes(|_| false).await
    }

    /// A reader of this consumer's metrics.
    pub fn meter(&self) -> ShareMeter {
        ShareMeter { shared: Arc::clone(&self.shared) }
    }

    fn poll_records(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Vec<ShareRecord>, ConsumerError>> {
        let now_ms = self.shared.client.now_ms();
        let mut state = self.shared.state.lock();
        if state.core.has_something() {
            ready!(self.pacer.poll_yield(cx, now_ms));
        }
        let records = state.core.take(now_ms, self.records_max)?;
        self.shared.changed.notify_one();
        if records.is_empty() {
            self.pacer.reset();
            state.reader = Some(cx.waker().clone());
            return Poll::Pending;
        }
        state.counts.record_consumed(&records);
        Poll::Ready(Ok(records))
    }

    fn begin_close(&self, timeout: Duration) {
        let count = self.shared.change(|core, now_ms| {
            let count = core.unaccepted();
            core.close_by(Deadlines::new(now_ms, timeout).end_ms);
            count
        });
        if count > 0 {
            tracing::warn!(
                count,
                "the last polled records were not committed, so they are released"
            );
        }
    }

    /// Waits until `is_ready` holds or the consumer's task has ended, and then takes the acknowledgement outcomes.
    async fn outcomes(&self, is_ready: fn(&State) -> bool) -> ShareCommit {
        poll_fn(|cx| {
            let mut state = self.shared.state.lock();
            if state.is_finished {
                state.flush(&self.shared.client);
            } else if !is_ready(&state) {
                state.committer = Some(cx.waker().clone());
                return Poll::Pending;
            }
            Poll::Ready(ShareCommit(std::mem::take(&mut state.outcomes)))
        })
        .await
    }
}

impl Drop for ShareConsumer {
    fn drop(&mut self) {
        self.begin_close(Duration::from_millis(CLOSE_MS));
    }
}

impl std::fmt::Debug for ShareConsumer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ShareConsumer").finish_non_exhaustive()
    }
}
