//! The settings of a share consumer.

use crate::core::RetryDelay;
use crate::core::share::Options;
use crate::net::ConsumerConfig;
use headwater_client::ConfigError;
use std::str::FromStr;
use std::time::Duration;

const ACKNOWLEDGEMENT_MODE: &str = "share.acknowledgement.mode";
const ACQUIRE_MODE: &str = "share.acquire.mode";
const RETRY_DELAY: &str = "share.retry.delay.ms";
const RETRY_DELAY_MAX: &str = "share.retry.delay.max.ms";
const PREFETCH: &str = "share.prefetch.records";
const ISOLATE_FROM: &str = "share.isolate.from.delivery";

/// The worker loop's properties, which Java does not have.
const WORKER_PROPERTIES: [&str; 4] = [RETRY_DELAY, RETRY_DELAY_MAX, PREFETCH, ISOLATE_FROM];

const NO_OFFSETS: &str = "a share consumer acknowledges records, and commits no offsets";
const NO_ASSIGNOR: &str = "share groups have one protocol, and the broker assigns their partitions";

/// Settings of the regular consumer that are rejected here, as in Java's share consumer.
const REFUSED: &[(&str, &str)] = &[
    ("auto.offset.reset", "set share.auto.offset.reset on the group"),
    ("enable.auto.commit", NO_OFFSETS),
    ("group.instance.id", "share groups have no static members"),
    ("group.protocol", NO_ASSIGNOR),
    ("group.remote.assignor", NO_ASSIGNOR),
    ("heartbeat.interval.ms", "set share.heartbeat.interval.ms on the group"),
    ("interceptor.classes", "a share consumer has no interceptors"),
    ("isolation.level", "set share.isolation.level on the group"),
    ("partition.assignment.strategy", NO_ASSIGNOR),
    ("session.timeout.ms", "set share.session.timeout.ms on the group"),
];

/// The settings that only the worker loop uses.
#[derive(Clone, Copy, Debug)]
pub(super) struct WorkerConfig {
    pub retry_delay: RetryDelay,
    pub prefetch: usize,
    pub isolate_from: u16,
}

impl WorkerConfig {
    /// Jobs run alone from their third delivery, because any restart of a worker causes second ones.
    const DEFAULT: Self = Self { retry_delay: RetryDelay::DEFAULT, prefetch: 0, isolate_from: 3 };
}

/// The settings of a [`ShareConsumer`](super::ShareConsumer), with Java's defaults. The common ones
/// have a method, and [`ShareConfig::from_properties`] reads all of them.
///
/// The start offset, the isolation level, the lock's duration and the delivery limit are settings of
/// the group, on the broker.
#[derive(Clone, Debug)]
pub struct ShareConfig {
    pub(super) consumer: ConsumerConfig,
    pub(super) options: Options,
    pub(super) worker: WorkerConfig,
}

impl ShareConfig {
    /// The default settings for a member of `group`. `bootstrap` is a comma-separated list of `host:port`.
    ///
    /// # Errors
    /// [`ConfigError::Bootstrap`] if an address is invalid.
    pub fn new(bootstrap: &str, group: impl Into<String>) -> Result<Self, ConfigError> {
        let consumer = ConsumerConfig::new(bootstrap)?.group(group);
        Ok(Self { consumer, options: Options::default(), worker: WorkerConfig::DEFAULT })
    }

    /// Parses the Java share consumer's properties, and those of [`ShareConfig::retry_delay`],
    /// [`ShareConfig::prefetch`] and [`ShareConfig::isolate_from_delivery`].
    ///
    /// # Errors
    /// The first property that is unknown, has an invalid value, or does not apply to share groups.
    pub fn from_properties<K: AsRef<str>, V: AsRef<str>>(
        properties: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Self, ConfigError> {
        let mut properties: Vec<(K, V)> = properties.into_iter().collect();
        let (mut options, mut worker) = (Options::default(), WorkerConfig::DEFAULT);
        for (name, value) in &properties {
            let (name, value) = (name.as_ref(), value.as_ref().trim());
            if let Some(&(_, instead)) = REFUSED.iter().find(|(refused, _)| *refused == name) {
                return Err(ConfigError::not_supported(name, instead));
            }
            let wrong = |expected| Err(ConfigError::value(name, value, expected));
            let duration = || {
                let ms = value
                    .parse::<u64>()
                    .map_err(|_| ConfigError::value(name, value, "a number of milliseconds"));
                ms.map(Duration::from_millis)
            };
            let count = || {
                let count = value.parse::<u16>();
                count.map_err(|_| ConfigError::value(name, value, "a number from 0 to 65535"))
            };
            match (name, value.to_ascii_lowercase().as_str()) {
                (ACKNOWLEDGEMENT_MODE, "implicit") => options.is_explicit = false,
                (ACKNOWLEDGEMENT_MODE, "explicit") => options.is_explicit = true,
                (ACKNOWLEDGEMENT_MODE, _) => return wrong("implicit or explicit"),
                (ACQUIRE_MODE, "batch_optimized") => options.is_strict = false,
                (ACQUIRE_MODE, "record_limit") => options.is_strict = true,
                (ACQUIRE_MODE, _) => return wrong("batch_optimized or record_limit"),
                (RETRY_DELAY, _) => worker.retry_delay.first = duration()?,
                (RETRY_DELAY_MAX, _) => worker.retry_delay.max = duration()?,
                (PREFETCH, _) => worker.prefetch = count()?.into(),
                (ISOLATE_FROM, _) => worker.isolate_from = count()?,
                _ => {}
            }
        }
        properties.retain(|(name, _)| !WORKER_PROPERTIES.contains(&name.as_ref()));
        let consumer =
            ConsumerConfig::from_properties(properties).map_err(|error| match error {
                // Suggest the nearest share setting for a misspelt name, because the regular consumer's parser had no
                // suggestion.
                ConfigError::Unknown { name, nearest: None } => ConfigError::unknown(
                    &name,
                    [ACKNOWLEDGEMENT_MODE, ACQUIRE_MODE].into_iter().chain(WORKER_PROPERTIES),
                ),
                other => other,
            })?;
        Ok(Self { consumer, options, worker })
    }

    /// Turns off implicit acknowledgement, so that the application must accept each record itself
    /// (`share.acknowledgement.mode=explicit`).
    #[must_use]
    pub fn explicit_acknowledgement(mut self) -> Self {
        self.options.is_explicit = true;
        self
    }

    /// The maximum number of records that one poll returns (`max.poll.records`). The broker may lock more, up to the
    /// end of a batch, and the next poll returns those.
    #[must_use]
    pub fn poll_records_max(mut self, count: usize) -> Self {
        self.consumer = self.consumer.poll_records_max(count);
        self
    }

    /// Asks the broker to lock at most `max.poll.records` records (`share.acquire.mode=record_limit`). Apache Kafka 4.1
    /// does not support this, so with such a broker the consumer logs a warning.
    #[must_use]
    pub fn strict_record_limit(mut self) -> Self {
        self.options.is_strict = true;
        self
    }

    /// How long [`ShareConsumer::work`](super::ShareConsumer::work) holds a failed record before it
    /// releases it. The delay is `first` after the first delivery (`share.retry.delay.ms`, 1 s), and
    /// doubles with each further one up to `max` (`share.retry.delay.max.ms`, 10 s). It is never
    /// shorter than `first`.
    #[must_use]
    pub fn retry_delay(mut self, first: Duration, max: Duration) -> Self {
        self.worker.retry_delay = RetryDelay { first, max };
        self
    }

    /// How many records [`ShareConsumer::work`](super::ShareConsumer::work) fetches beyond its free slots
    /// (`share.prefetch.records`, 0).
    ///
    /// Set it for short jobs, because each fetch downloads whole batches, however few records it locks. No other worker
    /// can take a prefetched record, and a shutdown or a crash uses up one of its deliveries.
    #[must_use]
    pub fn prefetch(mut self, records: usize) -> Self {
        self.worker.prefetch = records;
        self
    }

    /// The delivery count from which [`ShareConsumer::work`](super::ShareConsumer::work) runs a job alone, in case it
    /// crashes the process (`share.isolate.from.delivery`, 3). Keep it below the group's delivery limit. 0 turns
    /// isolation off.
    #[must_use]
    pub fn isolate_from_delivery(mut self, count: u16) -> Self {
        self.worker.isolate_from = count;
        self
    }

    /// How long a broker waits for records (`fetch.max.wait.ms`). The wait is shorter while the
    /// consumer holds new records, because their acknowledgements queue behind the fetch.
    #[must_use]
    pub fn fetch_wait_max(mut self, wait: Duration) -> Self {
        self.consumer = self.consumer.fetch_wait_max(wait);
        self
    }

    /// The client's name in the brokers' logs, metrics and quotas (`client.id`).
    #[must_use]
    pub fn client_id(mut self, id: impl AsRef<str>) -> Self {
        self.consumer = self.consumer.client_id(id);
        self
    }
}

/// Reads the text of a properties file, as [`ShareConfig::from_properties`].
impl FromStr for ShareConfig {
    type Err = ConfigError;

    fn from_str(text: &str) -> Result<Self, ConfigError> {
        Self::from_properties(headwater_types::properties::pairs(text)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn javas_properties_are_read_or_refused_with_a_reason() {
        let text = "share.acknowledgement.mode=EXPLICIT\nshare.acquire.mode=record_limit";
        let options = text.parse::<ShareConfig>().unwrap().options;
        assert_eq!(options, Options { is_explicit: true, is_strict: true, renews: false });
        let error = |text: &str| text.parse::<ShareConfig>().unwrap_err().to_string();
        assert_eq!(
            error("auto.offset.reset=earliest"),
            "auto.offset.reset is not supported: set share.auto.offset.reset on the group"
        );
        assert_eq!(
            error("share.acquire.mode=strict"),
            "share.acquire.mode=strict: batch_optimized or record_limit is expected"
        );
        assert!(error("share.acknowledgment.mode=explicit").contains(ACKNOWLEDGEMENT_MODE));
        assert_eq!(
            error("share.retry.delay.ms=-1"),
            "share.retry.delay.ms=-1: a number of milliseconds is expected"
        );
    }

    #[test]
    fn the_worker_loops_properties_are_read() {
        let text = "share.prefetch.records=200\nshare.isolate.from.delivery=2";
        let worker = text.parse::<ShareConfig>().unwrap().worker;
        assert_eq!((worker.prefetch, worker.isolate_from), (200, 2));
        assert!("share.prefetch.records=-1".parse::<ShareConfig>().is_err());
    }

    #[test]
    fn the_retry_delay_doubles_up_to_its_maximum() {
        let delays = |text: &str| {
            let delay = text.parse::<ShareConfig>().unwrap().worker.retry_delay;
            [0, 1, 2, 4, u16::MAX].map(|count| delay.after(count.into()).as_millis())
        };
        assert_eq!(delays("group.id=g"), [1_000, 1_000, 2_000, 8_000, 10_000]);
        assert_eq!(
            delays("share.retry.delay.ms=5\nshare.retry.delay.max.ms=30"),
            [5, 5, 10, 30, 30]
        );
        assert_eq!(delays("share.retry.delay.ms=60000"), [60_000; 5]);
        assert_eq!(delays("share.retry.delay.ms=0"), [0; 5]);
    }
}
