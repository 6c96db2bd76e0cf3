//! The public API of the async producer.

use super::completion::Delivery;
use super::failures::{ShutdownError, without_broker_message};
use super::queue::Waiter;
use super::shared::{Shared, ThreadOwner, Token, UnderlyingClient};
use crate::core::{self, Draft, ProduceError, ProducerConfig, Record, Refused};
use headwater_client::internal::{BoxFuture, BrokerMeter, RecordWriter, WriteFailure};
use headwater_client::metrics::Metrics;
use headwater_client::{
    Client, ClientConfig, ConfigError, ConnectionConfig, Security, TcpTransport, Transport,
    environment, parse_bootstrap,
};
use headwater_protocol::records::RecordHeader;
use headwater_protocol::wire::Str;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout};

/// A producer. Clones are cheap and share the same producer. Its methods may be called from any thread.
///
/// When the last clone is dropped, accepted records are still sent as long as the runtime lives.
/// [`Producer::shutdown`] waits for them. The producer logs a warning for records that it cannot deliver.
///
/// ```
/// fn can_go_everywhere<T: Clone + Send + Sync + 'static>() {}
/// can_go_everywhere::<headwater_producer::Producer>();
///
/// fn can_be_kept<T: Send + 'static>() {}
/// can_be_kept::<headwater_producer::Delivery>();
/// ```
#[derive(Clone)]
pub struct Producer {
    inner: Arc<Inner>,
}

struct Inner {
    shared: Arc<Shared>,
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.shared.with(|core, _| core.close());
    }
}

/// Why [`Producer::try_send`] did not take a record.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum TrySendError {
    /// The buffer is full, or the topic's metadata is not known yet. [`Producer::send`] would wait.
    #[error("the producer cannot take the record at the moment")]
    NotNow,
    /// The record was rejected, and waiting would not help.
    #[error("{0}")]
    Failed(#[from] ProduceError),
}

/// [`Producer::close`] timed out.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{records} {} not acknowledged when the producer was closed", if *.records == 1 { "record was" } else { "records were" })]
pub struct CloseError {
    /// The number of abandoned records. Some may still have been written.
    pub records: u64,
}

impl Producer {
    /// Starts a producer on the current tokio runtime. It opens no connection until the first record is sent.
    ///
    /// # Errors
    /// The settings are invalid, or there is no tokio runtime.
    pub fn new(config: ProducerConfig) -> Result<Self, ConfigError> {
        Self::with_transport(config, Box::new(TcpTransport))
    }

    /// Creates a producer that uses TLS, SASL or both.
    ///
    /// # Errors
    /// As [`Producer::new`].
    pub fn with_security(config: ProducerConfig, security: Security) -> Result<Self, ConfigError> {
        Self::with_transport(config, Box::new(security))
    }

    /// Creates a producer from client properties, including those of [`Security`].
    ///
    /// # Errors
    /// As [`Security::with_config`] and [`Producer::new`].
    pub fn from_properties<K: AsRef<str>, V: AsRef<str>>(
        properties: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Self, ConfigError> {
        let (security, config) =
            Security::with_config(properties, ProducerConfig::from_properties)?;
        Self::with_security(config, security)
    }

    /// Creates a producer that connects through a custom transport.
    ///
    /// # Errors
    /// As [`Producer::new`].
    pub fn with_transport(
        config: ProducerConfig,
        transport: Box<dyn Transport>,
    ) -> Result<Self, ConfigError> {
        Self::start(config, transport, ThreadOwner::Application)
    }

    pub(super) fn start(
        config: ProducerConfig,
        transport: Box<dyn Transport>,
        threads: ThreadOwner,
    ) -> Result<Self, ConfigError> {
        config.check()?;
        Self::start_with(
            &config.clone(),
            None,
            |seed| core::Producer::new(config, seed),
            transport,
            threads,
        )
    }

    /// Starts the producer's tasks. The closure `core` builds the core from a random seed.
    pub(super) fn start_with(
        config: &ProducerConfig,
        call_timeout: Option<Duration>,
        core: impl FnOnce(u64) -> core::Producer<Token>,
        transport: Box<dyn Transport>,
        threads: ThreadOwner,
    ) -> Result<Self, ConfigError> {
        let runtime = Handle::try_current().map_err(|_| ConfigError::NoRuntime)?;
        let bootstrap = parse_bootstrap(&config.bootstrap_servers)?;
        let seed = config.seed.unwrap_or_else(environment::seed);
        let defaults = ClientConfig::new(bootstrap);
        let client = ClientConfig {
            connection: ConnectionConfig {
                client_id: Some(Str::from(config.client_id.as_str())),
                idle_ms_max: millis(config.connection_idle_max),
                ..ConnectionConfig::default()
            },
            connect_timeout: config.connect_timeout,
            connect_timeout_max: config.connect_timeout_max,
            checks_brokers: config.checks_brokers,
            request_timeout: config.request_timeout,
            backoff: config.backoff,
            reconnect_backoff: config.reconnect_backoff,
            call_timeout: call_timeout.unwrap_or(defaults.call_timeout),
            seed: Some(seed),
            ..defaults
        };
        let client = Client::with_transport(client, transport);
        BrokerMeter::of(&client).log_failures();
        let shared = Shared::start(core(seed), UnderlyingClient::Own(client), runtime, threads);
        Ok(Self { inner: Arc::new(Inner { shared }) })
    }

    /// A producer that shares an existing client's connections and metadata. The client's connection settings override
    /// the producer's.
    ///
    /// # Errors
    /// As [`Producer::new`].
    pub fn on(client: Client, config: ProducerConfig) -> Result<Self, ConfigError> {
        config.check()?;
        let seed = config.seed.unwrap_or_else(environment::seed);
        Self::start_on(client, core::Producer::new(config, seed))
    }

    pub(super) fn start_on(
        client: Client,
        core: core::Producer<Token>,
    ) -> Result<Self, ConfigError> {
        let runtime = Handle::try_current().map_err(|_| ConfigError::NoRuntime)?;
        let shared = Shared::start(
            core,
            UnderlyingClient::Shared(client),
            runtime,
            ThreadOwner::Application,
        );
        Ok(Self { inner: Arc::new(Inner { shared }) })
    }

    /// Queues a record. Waits up to `max.block.ms` for buffer space and topic metadata. On success the record is in a
    /// batch and will be sent, and the [`Delivery`] resolves to its partition and offset.
    ///
    /// Records that are sent one after another to a partition are written in that order.
    ///
    /// Cancel-safe: if dropped early, the record is not accepted.
    ///
    /// # Errors
    /// The record was not accepted.
    pub async fn send(&self, record: Record<'_>) -> Result<Delivery, ProduceError> {
        self.inner.shared.pacer.pace().await;
        if let Some(draft) = self.intercepted(&record) {
            // Boxed, so that this path does not enlarge the future of sends without interceptors.
            return Box::pin(self.send_draft(draft)).await;
        }
        match self.inner.shared.push(&record, None) {
            Ok(delivery) => Ok(delivery),
            Err(refused) => self.wait_and_send(&record, refused).await,
        }
    }

    async fn send_draft(&self, draft: Draft<'_>) -> Result<Delivery, ProduceError> {
        let headers = draft.headers();
        let record = draft.record(&headers);
        let sent = match self.inner.shared.push(&record, None) {
            Ok(delivery) => Ok(delivery),
            Err(refused) => self.wait_and_send(&record, refused).await,
        };
        if let Err(error) = &sent {
            self.inner.shared.notify_interceptors(1, Err(error));
        }
        sent
    }

    /// Runs the interceptors on a record, and returns the possibly modified record. Returns `None` if no interceptors
    /// are configured.
    fn intercepted<'a>(&self, record: &Record<'a>) -> Option<Draft<'a>> {
        let shared = &self.inner.shared;
        if shared.interceptors.is_empty() {
            return None;
        }
        let mut draft = Draft::new(record);
        shared.run_callback(|| {
            shared.interceptors.iter().for_each(|interceptor| interceptor.on_send(&mut draft));
        });
        Some(draft)
    }

    /// Queues a record if that is possible without waiting. Unlike `send`, it cannot yield, so async code that calls it
    /// in a loop must let the producer's tasks run.
    ///
    /// # Errors
    /// The record was not accepted.
    pub fn try_send(&self, record: Record<'_>) -> Result<Delivery, TrySendError> {
        let Some(draft) = self.intercepted(&record) else { return self.try_send_as_is(record) };
        let headers = draft.headers();
        let sent = self.try_send_as_is(draft.record(&headers));
        if let Err(TrySendError::Failed(error)) = &sent {
            self.inner.shared.notify_interceptors(1, Err(error));
        }
        sent
    }

    fn try_send_as_is(&self, record: Record<'_>) -> Result<Delivery, TrySendError> {
        self.inner.shared.push(&record, None).map_err(|refused| match refused {
            Refused::Full => TrySendError::NotNow,
            Refused::NotKnown { problem, .. } => {
                let problem = self.inner.shared.fatal_topic_error(record.topic, problem);
                let problem = problem.or_else(|| self.check_authentication(None).err());
                problem.map_or(TrySendError::NotNow, TrySendError::Failed)
            }
            Refused::Error(error) => TrySendError::Failed(error),
        })
    }

    /// Sends all accepted records without lingering, and waits until they are acknowledged or have failed. Each
    /// record's [`Delivery`] has its outcome.
    ///
    /// Cancel-safe: if dropped early, the records are still sent.
    pub async fn flush(&self) {
        let shared = &self.inner.shared;
        let end = shared.with(|core, _| core.flush());
        shared.wait_for_outcomes(end).await;
    }

    /// Stops accepting records, on all clones, and waits until the accepted ones are acknowledged or have failed.
    ///
    /// If the future is dropped early, the producer stays closed and keeps sending its queued records.
    ///
    /// # Errors
    /// Records were not delivered: the timeout expired first, or they failed at any earlier time and no [`Delivery`]
    /// has returned their error.
    pub async fn shutdown(&self, timeout: Duration) -> Result<(), ShutdownError> {
        let abandoned = self.close(timeout).await.err().map_or(0, |error| error.records);
        self.inner.shared.failures.shutdown_result(abandoned)
    }

    /// Like [`Producer::shutdown`], but succeeds even if records have failed. Prefer `shutdown`.
    ///
    /// If the future is dropped early, the producer stays closed and keeps sending its queued records.
    ///
    /// # Errors
    /// The timeout expired. The remaining records are abandoned, and each [`Delivery`] returns an error.
    pub async fn close(&self, within: Duration) -> Result<(), CloseError> {
        let shared = &self.inner.shared;
        shared.with(|core, _| core.close());
        if timeout(within, self.flush()).await.is_ok() {
            return Ok(());
        }
        match self.force_close() {
            0 => Ok(()),
            records => Err(CloseError { records }),
        }
    }

    /// Closes the producer and fails all unacknowledged records. Returns how many records it failed.
    pub(super) fn force_close(&self) -> u64 {
        self.inner.shared.with(|core, _| core.abandon())
    }

    pub(super) fn shared(&self) -> &Arc<Shared> {
        &self.inner.shared
    }

    /// Keeps the brokers from creating a missing topic for this producer.
    pub fn disable_topic_creation(&self) {
        self.inner.shared.creates_topics.store(false, Ordering::Relaxed);
    }

    /// Turns off the warning about records that closing abandons. It is for callers that will send them again.
    pub fn disable_close_warning(&self) {
        self.inner.shared.failures.disable_close_warning();
    }

    /// The underlying client.
    pub fn client(&self) -> &Client {
        &self.inner.shared.client
    }

    /// How many partitions a topic has.
    ///
    /// Cancel-safe: it changes nothing.
    ///
    /// # Errors
    /// The cluster rejects the producer or the topic, or does not respond within `max.block.ms`.
    pub async fn partitions(&self, topic: &str) -> Result<usize, ProduceError> {
        let shared = &self.inner.shared;
        let started = Instant::now();
        let block_max = shared.read_core(|core| core.config().block_max);
        let (trouble_before, answers_before) =
            (self.last_error(), shared.read_core(core::Producer::metadata_responses));
        loop {
            let mut progress = pin!(shared.progress.notified());
            progress.as_mut().enable();
            if let Some(partitions) = shared.with(|core, _| core.partitions(topic)) {
                return Ok(partitions);
            }
            self.check_authentication(trouble_before.as_ref())?;
            if shared.read_core(core::Producer::metadata_responses) > answers_before
                && let Some(error) =
                    shared.fatal_topic_error(topic, shared.client.cluster().topic_error(topic))
            {
                return Err(error);
            }
            if timeout(block_max.saturating_sub(started.elapsed()), progress).await.is_err() {
                return Err(self.unknown_topic_error(topic, started));
            }
        }
    }

    /// The bytes of buffer memory used by records that are not acknowledged yet.
    pub fn buffered_bytes(&self) -> usize {
        self.inner.shared.read_core(core::Producer::used_bytes)
    }

    /// The producer's metrics, named as in Java's client: records, batches, bytes, errors, and the memory in use. The
    /// names that begin with `broker-` have a value for each broker. See
    /// [`metrics`](headwater_client::metrics) for how to export them.
    ///
    /// ```no_run
    /// # fn example(producer: &headwater_producer::Producer) {
    /// // The body of an answer to Prometheus.
    /// let page = producer.metrics().to_string();
    /// # }
    /// ```
    pub fn metrics(&self) -> Metrics {
        let shared = &self.inner.shared;
        let totals = shared.read_core(|core| {
            let config = core.config();
            shared.metrics.snapshot(&config.client_id, config.buffer_bytes, core.used_bytes())
        });
        totals
            .into_iter()
            .chain(BrokerMeter::of(&shared.client).metrics("producer-node-metrics"))
            .collect()
    }

    /// Retries a record that was not accepted at first, waiting for buffer space or metadata. A permanent error is
    /// returned at once.
    async fn wait_and_send(
        &self,
        record: &Record<'_>,
        refused: Refused,
    ) -> Result<Delivery, ProduceError> {
        if let Refused::Error(error) = refused {
            return Err(error);
        }
        let shared = &self.inner.shared;
        let started = Instant::now();
        let (block_max, limit_bytes) =
            shared.read_core(|core| (core.config().block_max, core.config().buffer_bytes));
        let mut answers_before = None;
        let trouble_before = self.last_error();
        let mut waiter: Option<Waiter> = None;
        loop {
            // Register before calling `push`, so that a notification between a failed `push` and the wait is not
            // missed.
            let mut progress = pin!(shared.progress.notified());
            progress.as_mut().enable();
            match shared.push(record, waiter.as_ref()) {
                Ok(delivery) => return Ok(delivery),
                Err(Refused::Error(error)) => return Err(error),
                Err(Refused::Full) if waiter.is_none() => {
                    waiter = Some(Waiter::enqueue(shared));
                    continue;
                }
                Err(Refused::Full) => {}
                Err(Refused::NotKnown { problem, answers }) => {
                    // Give up this sender's place among those waiting for buffer space, so that the others need not
                    // wait for this topic's metadata.
                    waiter = None;
                    self.check_authentication(trouble_before.as_ref())?;
                    // Ignore an error from old metadata, because the topic may have been created since.
                    let is_new = *answers_before.get_or_insert(answers) < answers;
                    let problem = shared.fatal_topic_error(record.topic, problem);
                    if let Some(error) = problem.filter(|_| is_new) {
                        return Err(error);
                    }
                }
            }
            let left = block_max.saturating_sub(started.elapsed());
            match &waiter {
                Some(waiter) if timeout(left, waiter.wait()).await.is_err() => {
                    let waited_ms = millis(started.elapsed());
                    return Err(ProduceError::Full { limit_bytes, waited_ms });
                }
                None if timeout(left, progress).await.is_err() => {
                    return Err(self.unknown_topic_error(record.topic, started));
                }
                Some(_) | None => {}
            }
        }
    }

    fn last_error(&self) -> Option<Arc<ProduceError>> {
        self.inner.shared.read_core(|core| core.last_error().cloned())
    }

    /// Fails if there is a TLS or login error newer than `before`. An older one may have been fixed.
    fn check_authentication(&self, before: Option<&Arc<ProduceError>>) -> Result<(), ProduceError> {
        let new =
            self.last_error().filter(|now| before.is_none_or(|before| !Arc::ptr_eq(before, now)));
        match new.as_deref() {
            Some(
                error @ (ProduceError::NoMetadata { cause } | ProduceError::NoProducerId { cause }),
            ) if cause.is_authentication() => Err(error.clone()),
            _ => Ok(()),
        }
    }

    fn unknown_topic_error(&self, topic: &str, since: Instant) -> ProduceError {
        ProduceError::UnknownTopic {
            topic: topic.to_owned(),
            waited_ms: millis(since.elapsed()),
            last: self.last_error(),
        }
    }
}

impl RecordWriter for Producer {
    fn write<'a>(
        &'a self,
        topic: &'a str,
        key: Option<&'a [u8]>,
        value: Option<&'a [u8]>,
        headers: &'a [RecordHeader<'a>],
    ) -> Pin<Box<dyn Future<Output = Result<(), String>> + Send + 'a>> {
        let written = self.try_write(topic, key, value, headers);
        Box::pin(async { written.await.map_err(|(_, error)| error) })
    }

    fn try_write<'a>(
        &'a self,
        topic: &'a str,
        key: Option<&'a [u8]>,
        value: Option<&'a [u8]>,
        headers: &'a [RecordHeader<'a>],
    ) -> BoxFuture<'a, Result<(), (WriteFailure, String)>> {
        Box::pin(async move {
            let record = Record { key, value, headers, ..Record::to(topic) };
            let outcome = async { self.send(record).await?.await }.await;
            let failure =
                |error| (write_failure(&error), without_broker_message(&error).to_string());
            outcome.map(drop).map_err(failure)
        })
    }
}

fn write_failure(error: &ProduceError) -> WriteFailure {
    use headwater_client::ErrorCode::{InvalidRecord, MessageTooLarge, RecordListTooLarge};
    match (error, error.error_code()) {
        (ProduceError::RecordTooLarge { .. }, _)
        | (ProduceError::Refused(_), Some(MessageTooLarge | RecordListTooLarge)) => {
            WriteFailure::TooLarge
        }
        (ProduceError::Refused(_), Some(InvalidRecord)) => WriteFailure::Invalid,
        _ => WriteFailure::Other,
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

impl std::fmt::Debug for Producer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Producer")
            .field("buffered_bytes", &self.buffered_bytes())
            .finish_non_exhaustive()
    }
}
