//! The settings of a share consumer.

use crate::core::share::Options;
use crate::net::ConsumerConfig;
use headwater_client::ConfigError;
use std::str::FromStr;
use std::time::Duration;

const ACKNOWLEDGEMENT_MODE: &str = "share.acknowledgement.mode";
const ACQUIRE_MODE: &str = "share.acquire.mode";
const RETRY_DELAY: &str = "share.retry.delay.ms";
const RETRY_DELAY_MAX: &str = "share.retry.delay.max.ms";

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

/// How long the worker loop holds a failed record before it releases it.
#[derive(Clone, Copy, Debug)]
pub(super) struct RetryDelay {
    first: Duration,
    max: Duration,
}

impl RetryDelay {
    /// The default delays are 1, 2, 4 and 8 s, so five delivery attempts outlast a 15 s outage. The maximum is below
    /// Kafka's minimum lock duration.
    const DEFAULT: Self = Self { first: Duration::from_secs(1), max: Duration::from_secs(10) };

    pub fn after(self, delivery_count: u16) -> Duration {
        let factor = 2_u32.saturating_pow(delivery_count.saturating_sub(1).into());
        self.first.saturating_mul(factor).min(self.max.max(self.first))
    }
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
    pub(super) retry_delay: RetryDelay,
}

impl ShareConfig {
    /// The default settings for a member of `group`. `bootstrap` is a comma-separated list of `host:port`.
    ///
    /// # Errors
    /// [`ConfigError::Bootstrap`] if an address is invalid.
    pub fn new(bootstrap: &str, group: impl Into<String>) -> Result<Self, ConfigError> {
        let consumer = ConsumerConfig::new(bootstrap)?.group(group);
        Ok(Self { consumer, options: Options::default(), retry_delay: RetryDelay::DEFAULT })
    }

    /// Parses the Java share consumer's properties, and the two properties of [`ShareConfig::retry_delay`].
    ///
    /// # Errors
    /// The first property that is unknown, has an invalid value, or does not apply to share groups.
    pub fn from_properties<K: AsRef<str>, V: AsRef<str>>(
        properties: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Self, ConfigError> {
        let mut properties: Vec<(K, V)> = properties.into_iter().collect();
        let (mut options, mut retry_delay) = (Options::default(), RetryDelay::DEFAULT);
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
            match (name, value.to_ascii_lowercase().as_str()) {
                (ACKNOWLEDGEMENT_MODE, "implicit") => options.is_explicit = false,
                (ACKNOWLEDGEMENT_MODE, "explicit") => options.is_explicit = true,
                (ACKNOWLEDGEMENT_MODE, _) => return wrong("implicit or explicit"),
                (ACQUIRE_MODE, "batch_optimized") => options.is_strict = false,
                (ACQUIRE_MODE, "record_limit") => options.is_strict = true,
                (ACQUIRE_MODE, _) => return wrong("batch_optimized or record_limit"),
                (RETRY_DELAY, _) => retry_delay.first = duration()?,
                (RETRY_DELAY_MAX, _) => retry_delay.max = duration()?,
                _ => {}
            }
        }
        properties.retain(|(name, _)| !matches!(name.as_ref(), RETRY_DELAY | RETRY_DELAY_MAX));
        let consumer =
            ConsumerConfig::from_properties(properties).map_err(|error| match error {
                // Suggest the nearest share setting for a misspelt name, because the regular consumer's parser had no
                // suggestion.
                ConfigError::Unknown { name, nearest: None } => ConfigError::unknown(
                    &name,
                    [ACKNOWLEDGEMENT_MODE, ACQUIRE_MODE, RETRY_DELAY, RETRY_DELAY_MAX],
                ),
                other => other,
            })?;
        Ok(Self { consumer, options, retry_delay })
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
        self.retry_delay = RetryDelay { first, max };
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
        let entries = headwater_types::properties::parse(text)?;
        Self::from_properties(entries.into_iter().map(|entry| (entry.key, entry.value)))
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
    fn the_retry_delay_doubles_up_to_its_maximum() {
        let delays = |text: &str| {
            let delay = text.parse::<ShareConfig>().unwrap().retry_delay;
            [0, 1, 2, 4, u16::MAX].map(|count| delay.after(count).as_millis())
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
