//! The settings of an application, under the names that Java's Kafka Streams has for them.

use crate::internal::{Plan, TopicKind};
use headwater_client::{Address, Client, ClientConfig, ConfigError, Security, parse_bootstrap};
use headwater_consumer::{ConsumerConfig, GroupSettings, Isolation};
use headwater_producer::{ProducerConfig, TransactionalConfig};
use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeBounds;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

const THREADS_MAX: usize = 1024;
const MEMORY_BYTES_MIN: usize = 8 << 20;

/// The default where results wait for commits: with transactions, or with watermarks.
pub(super) const COMMIT_INTERVAL_MS: u64 = 100;

/// The application sets these for its clients.
const RESERVED: [&str; 4] =
    ["group.id", "enable.auto.commit", "transactional.id", "group.instance.id"];

/// Java's settings that mean nothing here. Types take the place of serdes.
const WITHOUT_EFFECT: [&str; 13] = [
    "acceptable.recovery.lag",
    "default.key.serde",
    "default.value.serde",
    "enable.transactional.statestores",
    "log.summary.interval.ms",
    "max.warmup.replicas",
    "poll.ms",
    "probing.rebalance.interval.ms",
    "rocksdb.config.setter",
    "statestore.uncommitted.max.bytes",
    "task.timeout.ms",
    "topology.description.push.enabled",
    "upgrade.from",
];

/// The settings of an application. [`Streams::new`](super::Streams::new) checks them.
///
/// ```
/// use headwater_streams::StreamsConfig;
///
/// let config = StreamsConfig::new("localhost:9092").threads(2).set("producer.compression.type", "lz4");
/// let from_file: StreamsConfig = "bootstrap.servers=localhost:9092\nnum.stream.threads=2".parse()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct StreamsConfig {
    values: BTreeMap<String, String>,
    security: Option<Arc<Security>>,
    starts: BTreeMap<String, Vec<i64>>,
    creates_sinks: bool,
    has_checked_offsets: bool,
    keeps_history: bool,
    pub(super) memory_target: Option<usize>,
}

impl StreamsConfig {
    /// The defaults: exactly once, one thread, and 256 MiB of memory.
    pub fn new(bootstrap_servers: impl AsRef<str>) -> Self {
        Self::from_properties([("bootstrap.servers", bootstrap_servers)])
    }

    /// Settings by their names in Java.
    pub fn from_properties<K: AsRef<str>, V: AsRef<str>>(
        properties: impl IntoIterator<Item = (K, V)>,
    ) -> Self {
        let values = properties
            .into_iter()
            .map(|(name, value)| (name.as_ref().into(), value.as_ref().into()));
        Self {
            values: values.collect(),
            security: None,
            starts: BTreeMap::new(),
            creates_sinks: true,
            has_checked_offsets: false,
            keeps_history: false,
            memory_target: None,
        }
    }

    /// Any setting of Kafka Streams or of its clients. The prefixes `consumer.`, `producer.` and `topic.` work as in Java.
    #[must_use]
    pub fn set(mut self, name: &str, value: impl fmt::Display) -> Self {
        self.values.insert(name.to_owned(), value.to_string());
        self
    }

    /// `state.dir`. Each copy on a machine needs its own.
    #[must_use]
    pub fn state_dir(self, folder: impl AsRef<Path>) -> Self {
        self.set("state.dir", folder.as_ref().display())
    }

    /// `num.stream.threads`
    #[must_use]
    pub fn threads(self, count: usize) -> Self {
        self.set("num.stream.threads", count)
    }

    /// `memory.max.bytes`: one limit for stores, caches and the clients' buffers.
    #[must_use]
    pub fn memory_bytes(self, bytes: usize) -> Self {
        self.set("memory.max.bytes", bytes)
    }

    /// Turns transactions off. After a crash a record may count twice.
    #[must_use]
    pub fn at_least_once(self) -> Self {
        self.set("processing.guarantee", "at_least_once")
    }

    /// TLS and a login for all connections to brokers, in place of `security.protocol`, `ssl.*` and `sasl.*`.
    #[must_use]
    pub fn security(self, security: Security) -> Self {
        Self { security: Some(Arc::new(security)), ..self }
    }

    /// Sets where the application starts to read a source topic. `offsets` has one offset for each partition, from
    /// partition 0 on.
    ///
    /// A committed offset wins, so a restart continues where the application has stopped. An offset beyond the end
    /// means the end. A deleted offset and a partition beyond the list follow `auto.offset.reset`.
    /// [`Streams::new`](super::Streams::new) rejects a negative offset, and a topic that no stream or table reads.
    /// A global table always reads its whole topic.
    ///
    /// ```
    /// use headwater_streams::StreamsConfig;
    ///
    /// // A batch job has processed the records before these offsets.
    /// let config = StreamsConfig::new("localhost:9092").start_at("orders", vec![1_200, 0, 87]);
    /// ```
    #[must_use]
    pub fn start_at(mut self, topic: &str, offsets: Vec<i64>) -> Self {
        self.starts.insert(topic.to_owned(), offsets);
        self
    }

    /// A missing output topic stops the application, even if the broker would create it.
    #[must_use]
    pub fn require_sinks(self) -> Self {
        Self { creates_sinks: false, ..self }
    }

    /// The caller knows that the group has lost no offsets. So a task without any has a new or recreated source.
    #[must_use]
    pub fn offsets_checked(self) -> Self {
        Self { has_checked_offsets: true, ..self }
    }

    /// The default cache merges only updates within one commit interval of event time, so a backlog gives a table the
    /// history of a live run. A cache size in the settings turns this off.
    #[must_use]
    pub fn keep_history(self) -> Self {
        let sizes = ["statestore.cache.max.bytes", "cache.max.bytes.buffering"];
        Self { keeps_history: sizes.iter().all(|name| self.get(name).is_none()), ..self }
    }

    /// Shrinks buffers and caches to about this size, unless `memory.max.bytes` is set. It never stops an application.
    #[must_use]
    pub fn memory_target(self, bytes: Option<usize>) -> Self {
        Self { memory_target: bytes.filter(|_| self.get("memory.max.bytes").is_none()), ..self }
    }

    /// A new client with these settings, for a program that also creates topics, writes or reads.
    ///
    /// # Errors
    /// A setting cannot work.
    pub fn client(&self) -> Result<Client, ConfigError> {
        let security = match &self.security {
            None => Security::from_properties(&self.values)?,
            Some(security) if self.protections().next().is_none() => Security::clone(security),
            Some(_) => {
                return Err(ConfigError::Conflict {
                    what: "give either a Security, or security.protocol with ssl.* and sasl.*",
                });
            }
        };
        Ok(Client::with_transport(self.parse("headwater-streams")?.client, Box::new(security)))
    }

    /// A misspelt topic would silently start elsewhere.
    pub(super) fn check_starts(&self, plan: &Plan) -> Result<(), ConfigError> {
        let sources = plan.subtopologies.iter().flat_map(|it| &it.sources);
        let sources: Vec<_> = sources.filter_map(|index| plan.topics.get(*index)).collect();
        for (topic, offsets) in &self.starts {
            if !sources.iter().any(|it| it.name == *topic && it.kind == TopicKind::External) {
                return Err(ConfigError::value(
                    "start_at",
                    topic,
                    "a topic of a stream or a table",
                ));
            }
            if let Some(offset) = offsets.iter().find(|offset| **offset < 0) {
                let name = format!("start_at({topic})");
                return Err(ConfigError::value(&name, &offset.to_string(), "an offset from 0"));
            }
        }
        Ok(())
    }

    /// Refuses a cluster or a protection that the shared connections would not give.
    pub(super) fn check_fits(&self, threads: &Self) -> Result<(), ConfigError> {
        let fits = self.get("bootstrap.servers") == threads.get("bootstrap.servers")
            && self.protections().all(|(name, value)| threads.values.get(name) == Some(value))
            && self.security.as_ref().is_none_or(|own| {
                threads.security.as_ref().is_some_and(|theirs| Arc::ptr_eq(own, theirs))
            });
        fits.then_some(()).ok_or(ConfigError::Conflict { what: "an application must have the bootstrap.servers and the security of its threads; clone their config" })
    }

    fn protections(&self) -> impl Iterator<Item = (&String, &String)> {
        self.values.iter().filter(|(name, _)| Security::reads(name))
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(|value| value.trim())
    }

    pub(super) fn parse(&self, application: &str) -> Result<Settings, ConfigError> {
        let mut values = Values { rest: self.values.clone(), known: Vec::new() };
        values.rest.retain(|name, _| !Security::reads(name));
        values.text("application.id");
        values.choice("topology.optimization", &["none"], "none")?;
        values.choice(
            "default.interactive.query.isolation.level",
            &["read_committed"],
            "READ_COMMITTED, because queries see only committed data,",
        )?;
        let exactly_once = values.choice(
            "processing.guarantee",
            &["exactly_once_v2", "at_least_once"],
            "exactly_once_v2 or at_least_once",
        )?;
        let commit_interval_ms = values.natural("commit.interval.ms")?.unwrap_or(if exactly_once {
            COMMIT_INTERVAL_MS
        } else {
            30_000
        });
        let timeout_ms = values
            .natural("producer.transaction.timeout.ms")?
            .or(values.natural("transaction.timeout.ms")?)
            .unwrap_or(10_000);
        if exactly_once && timeout_ms <= commit_interval_ms {
            return Err(ConfigError::Conflict {
                what: "transaction.timeout.ms must be greater than commit.interval.ms",
            });
        }
        let idle_ms: Option<i64> = values.number("max.task.idle.ms", -1.., "a number from -1")?;
        let endpoint = values.text("application.server").map(|text| {
            parse_bootstrap(&text)
                .ok()
                .and_then(|mut all| all.pop())
                .ok_or_else(|| ConfigError::value("application.server", &text, "host:port"))
        });
        let mut settings = Settings {
            exactly_once,
            watermarks: values.choice("watermarks.enable", &["true", "false"], "true or false")?,
            commit_interval_ms,
            transaction_timeout: Duration::from_millis(timeout_ms),
            streams_protocol: values.choice(
                "group.protocol",
                &["streams", "classic"],
                "streams or classic",
            )?,
            threads: values
                .number("num.stream.threads", 1..=THREADS_MAX, "a number from 1 to 1024")?
                .unwrap_or(1),
            memory_bytes: values
                .number("memory.max.bytes", MEMORY_BYTES_MIN.., "a number from 8388608")?
                .unwrap_or(256 << 20),
            cache_bytes: values
                .natural("statestore.cache.max.bytes")?
                .or(values.natural("cache.max.bytes.buffering")?)
                .unwrap_or(10 << 20),
            standbys: values.natural("num.standby.replicas")?.unwrap_or(0),
            replication_factor: values
                .number("replication.factor", -1.., "a number from -1")?
                .filter(|it| *it > 0),
            idle_ms_max: u64::try_from(idle_ms.unwrap_or(0)).ok(),
            buffered_records: values.natural("buffered.records.per.partition")?.unwrap_or(1000),
            purge_interval_ms: values.natural("repartition.purge.interval.ms")?.unwrap_or(30_000),
            save_interval_ms: values.natural("state.checkpoint.interval.ms")?.unwrap_or(30_000),
            cleanup_delay: Duration::from_millis(
                values.natural("state.cleanup.delay.ms")?.unwrap_or(600_000),
            ),
            state_dir: values.text("state.dir").map(PathBuf::from),
            dead_letter_topic: values.text("errors.dead.letter.queue.topic.name"),
            endpoint: endpoint.transpose()?,
            http_listener: values.text("http.listener"),
            http: values.with_prefix("http.").collect(),
            topic_configs: values.with_prefix("topic.").collect(),
            starts: self.starts.clone(),
            creates_sinks: self.creates_sinks,
            has_checked_offsets: self.has_checked_offsets,
            keeps_history: self.keeps_history,
            client: ClientConfig::new(Vec::new()),
            group: GroupSettings::new(application),
            consumer: headwater_consumer::Settings::default(),
            producer: ProducerConfig::new(""),
        };
        let listener = settings.http_listener.as_ref().filter(|it| *it != "none");
        let of_http =
            listener.map(|_| "listener").or(settings.http.keys().next().map(String::as_str));
        if let Some(name) = of_http.filter(|_| !cfg!(feature = "http")) {
            return Err(ConfigError::not_supported(
                &format!("http.{name}"),
                "the program was built without the feature `http`",
            ));
        }
        values.give_to_clients(application, &mut settings)?;
        Ok(settings)
    }
}

/// Reads the text of a properties file.
impl FromStr for StreamsConfig {
    type Err = ConfigError;

    fn from_str(text: &str) -> Result<Self, ConfigError> {
        let pairs = headwater_types::properties::pairs(text.trim_start_matches('\u{feff}'))?;
        Ok(Self::from_properties(pairs))
    }
}

/// It shows no values, because some are secret.
impl fmt::Debug for StreamsConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StreamsConfig").field("names", &self.values.keys()).finish_non_exhaustive()
    }
}

/// Settings that have passed all checks.
pub(super) struct Settings {
    pub exactly_once: bool,
    pub watermarks: bool,
    pub commit_interval_ms: u64,
    pub transaction_timeout: Duration,
    pub streams_protocol: bool,
    pub threads: usize,
    pub memory_bytes: usize,
    pub cache_bytes: usize,
    pub standbys: usize,
    pub replication_factor: Option<i16>,
    pub idle_ms_max: Option<u64>,
    pub buffered_records: usize,
    pub purge_interval_ms: u64,
    pub save_interval_ms: u64,
    pub cleanup_delay: Duration,
    pub state_dir: Option<PathBuf>,
    pub dead_letter_topic: Option<String>,
    pub endpoint: Option<Address>,
    pub http_listener: Option<String>,
    /// The other settings `http.*`, without that prefix.
    pub http: BTreeMap<String, String>,
    pub topic_configs: BTreeMap<String, String>,
    pub starts: BTreeMap<String, Vec<i64>>,
    pub creates_sinks: bool,
    pub has_checked_offsets: bool,
    pub keeps_history: bool,
    pub client: ClientConfig,
    pub group: GroupSettings,
    /// Without a group: the application commits for itself.
    pub consumer: headwater_consumer::Settings,
    pub producer: ProducerConfig,
}

struct Values {
    /// The settings that nobody has read yet.
    rest: BTreeMap<String, String>,
    known: Vec<&'static str>,
}

impl Values {
    fn text(&mut self, name: &'static str) -> Option<String> {
        self.known.push(name);
        self.rest.remove(name).map(|text| text.trim().to_owned()).filter(|text| !text.is_empty())
    }

    fn number<T: FromStr + PartialOrd>(
        &mut self,
        name: &'static str,
        range: impl RangeBounds<T>,
        expected: &'static str,
    ) -> Result<Option<T>, ConfigError> {
        let parse = |text: String| {
            text.parse()
                .ok()
                .filter(|it| range.contains(it))
                .ok_or_else(|| ConfigError::value(name, &text, expected))
        };
        self.text(name).map(parse).transpose()
    }

    fn natural<T: FromStr + PartialOrd>(
        &mut self,
        name: &'static str,
    ) -> Result<Option<T>, ConfigError> {
        self.number(name, .., "a number from 0")
    }

    /// Whether the first of the words is chosen, which is the default.
    fn choice(
        &mut self,
        name: &'static str,
        words: &[&str],
        expected: &'static str,
    ) -> Result<bool, ConfigError> {
        let Some(text) = self.text(name) else { return Ok(true) };
        let place = words.iter().position(|word| word.eq_ignore_ascii_case(&text));
        place.map(|place| place == 0).ok_or_else(|| ConfigError::value(name, &text, expected))
    }

    fn with_prefix(&mut self, prefix: &str) -> std::vec::IntoIter<(String, String)> {
        let mut found = Vec::new();
        self.rest.retain(|name, value| {
            name.strip_prefix(prefix)
                .map(|name| found.push((name.to_owned(), value.clone())))
                .is_none()
        });
        found.into_iter()
    }

    /// A name without a prefix goes to each client that knows it.
    fn give_to_clients(
        mut self,
        application: &str,
        settings: &mut Settings,
    ) -> Result<(), ConfigError> {
        let bootstrap = self
            .text("bootstrap.servers")
            .ok_or(ConfigError::Conflict { what: "bootstrap.servers is missing" })?;
        let with = |more: &[(&str, &str)]| -> BTreeMap<String, String> {
            [("bootstrap.servers", &*bootstrap), ("client.id", application)]
                .iter()
                .chain(more)
                .map(|&(name, value)| (name.into(), value.into()))
                .collect()
        };
        // A partition that is resumed waits for the end of the fetch that is under way.
        let mut consumer = with(&[
            ("auto.offset.reset", "earliest"),
            ("isolation.level", "read_committed"),
            ("max.poll.records", "1000"),
            ("fetch.max.wait.ms", "100"),
        ]);
        let mut producer = with(&[("linger.ms", "100")]);
        let (for_consumer, for_producer) = (
            self.with_prefix("consumer.").chain(self.with_prefix("main.consumer.")),
            self.with_prefix("producer."),
        );
        for (name, value) in
            self.rest.into_iter().filter(|(name, _)| !WITHOUT_EFFECT.contains(&&**name))
        {
            let probe = with(&[(&name, &value)]);
            let nearest = |error| {
                if let Some(ConfigError::Unknown { nearest, .. }) = error {
                    Some(nearest)
                } else {
                    None
                }
            };
            let unknown = [
                nearest(ConsumerConfig::from_properties(&probe).err()),
                nearest(ProducerConfig::from_properties(&probe).err()),
            ];
            if let [Some(one), Some(other)] = unknown {
                return Err(ConfigError::unknown(
                    &name,
                    self.known.into_iter().chain(one).chain(other),
                ));
            }
            for (client, unknown) in [&mut consumer, &mut producer].into_iter().zip(unknown) {
                client.extend(unknown.is_none().then(|| (name.clone(), value.clone())));
            }
        }
        consumer.extend(for_consumer);
        producer.extend(for_producer);
        if let Some(name) = RESERVED
            .iter()
            .find(|name| consumer.contains_key(**name) || producer.contains_key(**name))
        {
            return Err(ConfigError::not_supported(
                name,
                "the application sets it for its clients",
            ));
        }
        consumer.extend([
            ("group.id".into(), application.into()),
            ("group.protocol".into(), "classic".into()),
        ]);
        let consumer = ConsumerConfig::from_properties(consumer)?;
        (settings.client, settings.consumer) = (consumer.client, consumer.settings);
        settings.group =
            settings.consumer.group.take().unwrap_or_else(|| GroupSettings::new(application));
        settings.producer = ProducerConfig::from_properties(producer)?;
        if settings.exactly_once {
            settings.consumer.isolation = Isolation::ReadCommitted;
            TransactionalConfig::new(settings.producer.clone(), application)
                .timeout(settings.transaction_timeout)
                .check()?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Settings, ConfigError> {
        format!("bootstrap.servers=localhost:9092\n{text}").parse::<StreamsConfig>()?.parse("shop")
    }

    #[test]
    fn at_least_once_reads_only_committed_records_by_default() {
        let isolation = |more: &str| {
            parse(&format!("processing.guarantee=at_least_once\n{more}"))
                .unwrap()
                .consumer
                .isolation
        };
        assert_eq!(isolation(""), Isolation::ReadCommitted);
        assert_eq!(isolation("isolation.level=read_uncommitted"), Isolation::ReadUncommitted);
    }

    #[test]
    fn settings_reach_their_clients_and_a_prefix_wins() {
        let settings =
            parse("linger.ms=1\nproducer.linger.ms=2\nsession.timeout.ms=7000\ntopic.segment.ms=9")
                .unwrap();
        assert_eq!(
            (settings.producer.linger.as_millis(), settings.group.session_timeout_ms),
            (2, 7000)
        );
        assert_eq!(settings.topic_configs["segment.ms"], "9");
    }

    #[test]
    fn the_settings_of_kafka_streams_4_4_are_known() {
        let text = "default.interactive.query.isolation.level=READ_COMMITTED\nenable.transactional.statestores=true\n\
            statestore.uncommitted.max.bytes=5\ntopology.description.push.enabled=false\nbootstrap.resolve.timeout.ms=0";
        assert_eq!(parse(text).err().map(|error| error.to_string()), None);
    }

    #[test]
    fn wrong_settings_are_named() {
        for (text, named) in [
            ("num.stream.thread=2", "did you mean num.stream.threads"),
            ("num.stream.threads=0", "from 1"),
            ("memory.max.bytes=1", "from 8388608"),
            ("processing.guarantee=never", "at_least_once"),
            ("commit.interval.ms=10000", "transaction.timeout.ms"),
            ("consumer.group.id=x", "group.id"),
            ("default.interactive.query.isolation.level=READ_UNCOMMITTED", "READ_COMMITTED"),
            ("acks=1", "acks=all"),
        ] {
            let error = parse(text).err().unwrap().to_string();
            assert!(error.contains(named), "{text}: {error}");
        }
    }
}
