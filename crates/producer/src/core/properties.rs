//! Parses the producer's settings, which have the same names as in Kafka's Java client.

use super::{Acks, ProducerConfig};
use headwater_client::ConfigError;
use headwater_client::internal::core::{
    idle_ms, reconnects_evenly, setting_without_effect, warn_without_effect,
};
use headwater_protocol::records::Codec;
use std::str::FromStr;
use std::time::Duration;

/// Every setting that [`ProducerConfig::set`] accepts, or rejects with a specific reason.
const KEYS: [&str; 34] = [
    "acks",
    "batch.size",
    "bootstrap.servers",
    "buffer.memory",
    "client.id",
    "client.rack",
    "compression.gzip.level",
    "compression.type",
    "compression.zstd.level",
    "connections.max.idle.ms",
    "delivery.timeout.ms",
    "enable.idempotence",
    "linger.ms",
    "max.block.ms",
    "max.in.flight.requests.per.connection",
    "max.request.size",
    "metadata.cluster.check.enable",
    "metadata.max.age.ms",
    "metadata.max.idle.ms",
    "partitioner.adaptive.partitioning.enable",
    "partitioner.availability.timeout.ms",
    "partitioner.class",
    "partitioner.ignore.keys",
    "partitioner.rack.aware",
    "reconnect.backoff.max.ms",
    "reconnect.backoff.ms",
    "request.timeout.ms",
    "retries",
    "retry.backoff.max.ms",
    "retry.backoff.ms",
    "security.protocol",
    "socket.connection.setup.timeout.max.ms",
    "socket.connection.setup.timeout.ms",
    "transactional.id",
];

/// Java client settings that do not apply here. They are accepted so that existing files work unchanged.
const IGNORED_SETTINGS: &[&str] = &[
    "auto.include.jmx.reporter",
    "buffer.memory.allocation.strategy",
    "key.serializer",
    "transaction.timeout.ms",
    "value.serializer",
];

/// Parses the text of a `producer.properties` file, and passes its entries to [`ProducerConfig::from_properties`].
///
/// ```
/// use headwater_producer::ProducerConfig;
///
/// let config: ProducerConfig = "linger.ms = 20\ncompression.type = lz4\n".parse()?;
/// assert_eq!(config.linger.as_millis(), 20);
/// # Ok::<(), headwater_producer::ConfigError>(())
/// ```
impl FromStr for ProducerConfig {
    type Err = ConfigError;

    fn from_str(text: &str) -> Result<Self, ConfigError> {
        Self::from_properties(headwater_types::properties::pairs(text)?)
    }
}

impl ProducerConfig {
    /// Builds a config from settings with the Java client's names, such as those in a `producer.properties` file.
    ///
    /// ```
    /// use headwater_producer::ProducerConfig;
    ///
    /// let file = [("bootstrap.servers", "localhost:9092"), ("linger.ms", "20")];
    /// let config = ProducerConfig::from_properties(file)?;
    /// assert_eq!(config.linger.as_millis(), 20);
    ///
    /// let typo = ProducerConfig::from_properties([("linger.sm", "20")]);
    /// assert_eq!(typo.unwrap_err().to_string(), "there is no setting linger.sm; did you mean linger.ms?");
    /// # Ok::<(), headwater_producer::ConfigError>(())
    /// ```
    ///
    /// # Errors
    /// The first setting that is unknown, unsupported or in conflict with another.
    pub fn from_properties<K: AsRef<str>, V: AsRef<str>>(
        properties: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Self, ConfigError> {
        let mut config = Self::new("");
        let (mut idempotence_given, mut delivery_given) = (false, false);
        let mut properties: Vec<(K, V)> = properties.into_iter().collect();
        // Apply `compression.type` first, because a compression level only takes effect for the selected codec.
        properties.sort_by_key(|(key, _)| key.as_ref() != "compression.type");
        let reconnects_evenly = reconnects_evenly(&properties);
        let request_given = properties.iter().any(|(key, _)| key.as_ref() == "request.timeout.ms");
        for (key, value) in properties {
            idempotence_given |= key.as_ref() == "enable.idempotence";
            delivery_given |= key.as_ref() == "delivery.timeout.ms";
            config.set(key.as_ref(), value.as_ref())?;
        }
        if reconnects_evenly {
            config.reconnect_backoff.max_ms = config.reconnect_backoff.initial_ms;
        }
        // As in Java's client 4.x, check this before other settings turn idempotence off: more than 5 requests in
        // flight need an explicit `enable.idempotence=false`.
        config.check_in_flight()?;
        // As in Java, weaker acks or zero retries disable idempotence unless it is set explicitly.
        if !idempotence_given && (config.acks != Acks::All || config.retries == 0) {
            config.idempotence = false;
        }
        // As in Java, a long request timeout extends the default delivery timeout.
        if !delivery_given {
            let least = config.linger.saturating_add(config.request_timeout);
            config.delivery_timeout = config.delivery_timeout.max(least);
        } else if !request_given && config.delivery_timeout > config.linger {
            // A short delivery timeout shortens the default request timeout. Java's client rejects it instead.
            let most = config.delivery_timeout.saturating_sub(config.linger);
            config.request_timeout = config.request_timeout.min(most);
        }
        config.check()?;
        Ok(config)
    }

    /// Changes one setting by its name in Java's client. A codec's level applies only if `compression.type` already
    /// selects that codec.
    ///
    /// # Errors
    /// The setting is unknown or unsupported, or its value is invalid.
    pub fn set(&mut self, key: &str, value: &str) -> Result<(), ConfigError> {
        let setting = Setting { key, value: value.trim() };
        match key {
            "acks" => {
                self.acks = match setting.value {
                    "0" => Acks::None,
                    "1" => Acks::Leader,
                    "-1" => Acks::All,
                    all if all.eq_ignore_ascii_case("all") => Acks::All,
                    _ => return Err(setting.invalid_value("0, 1 or all")),
                }
            }
            "batch.size" => self.batch_bytes = setting.number()?,
            "bootstrap.servers" => self.bootstrap_servers = setting.value.to_owned(),
            "buffer.memory" => self.buffer_bytes = setting.number()?,
            "client.id" => self.client_id = setting.value.to_owned(),
            "client.rack" => self.rack = setting.value.to_owned(),
            "compression.gzip.level" => self.set_level(Codec::Gzip, setting)?,
            "compression.type" => {
                let codec = Codec::from_name(setting.value)
                    .ok_or_else(|| setting.invalid_value("none, gzip, snappy, lz4 or zstd"))?;
                if codec != self.compression.codec {
                    self.compression = codec.into();
                }
            }
            "compression.zstd.level" => self.set_level(Codec::Zstd, setting)?,
            "compression.lz4.level" => warn_without_effect(key),
            "connections.max.idle.ms" => {
                let ms =
                    idle_ms(setting.value).map_err(|expected| setting.invalid_value(expected))?;
                self.connection_idle_max =
                    if ms == u64::MAX { Duration::MAX } else { Duration::from_millis(ms) };
            }
            "delivery.timeout.ms" => self.delivery_timeout = setting.millis()?,
            "enable.idempotence" => self.idempotence = setting.boolean()?,
            "interceptor.classes" if setting.value.is_empty() => {}
            "interceptor.classes" => {
                return Err(setting.not_supported(
                    "Java's classes cannot be loaded; ProducerConfig::interceptors takes them in Rust",
                ));
            }
            "linger.ms" => self.linger = setting.millis()?,
            "max.block.ms" => self.block_max = setting.millis()?,
            "max.in.flight.requests.per.connection" => self.in_flight_max = setting.number()?,
            "max.request.size" => self.request_bytes_max = setting.number()?,
            "metadata.max.age.ms" => self.metadata_max_age = setting.millis()?,
            "metadata.max.idle.ms" => self.metadata_max_idle = setting.millis()?,
            "partitioner.adaptive.partitioning.enable" => {
                self.adaptive_partitioning = setting.boolean()?;
            }
            "partitioner.availability.timeout.ms" => {
                self.availability_timeout = setting.millis()?
            }
            "metadata.cluster.check.enable" => self.checks_brokers = setting.boolean()?,
            "partitioner.ignore.keys" => self.ignore_keys = setting.boolean()?,
            "partitioner.rack.aware" => self.is_rack_aware = setting.boolean()?,
            "reconnect.backoff.max.ms" => self.reconnect_backoff.max_ms = setting.number()?,
            "reconnect.backoff.ms" => self.reconnect_backoff.initial_ms = setting.number()?,
            "request.timeout.ms" => self.request_timeout = setting.millis()?,
            "retries" => self.retries = setting.number()?,
            "retry.backoff.max.ms" => self.backoff.max_ms = setting.number()?,
            "retry.backoff.ms" => self.backoff.initial_ms = setting.number()?,
            "socket.connection.setup.timeout.max.ms" => {
                self.connect_timeout_max = setting.millis()?;
            }
            "socket.connection.setup.timeout.ms" => self.connect_timeout = setting.millis()?,
            "transactional.id" => {
                return Err(setting.not_supported(
                    "a plain producer has no transactions; TransactionalConfig takes it",
                ));
            }
            "transaction.two.phase.commit.enable" if setting.boolean() == Ok(false) => {}
            "transaction.two.phase.commit.enable" => {
                return Err(setting.not_supported("there is no two-phase commit"));
            }
            "partitioner.class" => {
                return Err(setting.not_supported(
                    "Java's classes cannot be loaded; ProducerConfig::partitioner takes one in Rust",
                ));
            }
            _ if IGNORED_SETTINGS.contains(&key) => {}
            _ => {
                return setting_without_effect(key, setting.value)
                    .unwrap_or_else(|| Err(ConfigError::unknown(key, KEYS)));
            }
        }
        Ok(())
    }

    /// Sets the compression level, but only if `codec` is the selected codec. A properties file may set levels for
    /// several codecs.
    fn set_level(&mut self, codec: Codec, setting: Setting<'_>) -> Result<(), ConfigError> {
        let level = setting.number()?;
        if self.compression.codec == codec {
            self.compression.level = Some(level);
        }
        Ok(())
    }
}

#[derive(Clone, Copy)]
struct Setting<'a> {
    key: &'a str,
    value: &'a str,
}

impl Setting<'_> {
    fn invalid_value(self, expected: &'static str) -> ConfigError {
        ConfigError::value(self.key, self.value, expected)
    }

    fn not_supported(self, missing: &'static str) -> ConfigError {
        ConfigError::not_supported(self.key, missing)
    }

    fn number<N: std::str::FromStr>(self) -> Result<N, ConfigError> {
        self.value.parse().map_err(|_| self.invalid_value("a number"))
    }

    fn millis(self) -> Result<Duration, ConfigError> {
        self.number().map(Duration::from_millis)
    }

    fn boolean(self) -> Result<bool, ConfigError> {
        let value = self.value.to_ascii_lowercase();
        value.parse().map_err(|_| self.invalid_value("true or false"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(key: &str, value: &str) -> String {
        ProducerConfig::from_properties([(key, value)]).unwrap_err().to_string()
    }

    #[test]
    fn a_java_properties_file_is_accepted_unchanged() {
        let config = ProducerConfig::from_properties([
            ("bootstrap.servers", "a:1,b:2"),
            ("key.serializer", "org.apache.kafka.common.serialization.StringSerializer"),
            ("compression.gzip.level", "9"),
            ("compression.type", "gzip"),
            ("compression.zstd.level", "3"),
            ("max.in.flight.requests.per.connection", "1"),
            ("security.protocol", "PLAINTEXT"),
        ])
        .unwrap();
        assert_eq!(config.bootstrap_servers, "a:1,b:2");
        assert_eq!(config.compression.level, Some(9));
        assert_eq!(config.in_flight_max, 1);
        assert!(config.idempotence);
    }

    #[test]
    fn fewer_acks_turn_idempotence_off_unless_it_was_asked_for() {
        let config = ProducerConfig::from_properties([("acks", "1")]).unwrap();
        assert!(!config.idempotence);
        for acks in ["0", "1"] {
            let both = [("acks", acks), ("enable.idempotence", "true")];
            let refused = ProducerConfig::from_properties(both);
            assert!(matches!(refused, Err(ConfigError::Conflict { .. })), "acks={acks}");
        }
        assert!(ProducerConfig::from_properties([("acks", "ALL")]).unwrap().idempotence);
    }

    #[test]
    fn dependent_settings_behave_as_in_java() {
        let taken = |key, value| ProducerConfig::from_properties([(key, value)]);
        assert!(!taken("retries", "0").unwrap().idempotence);
        let many = taken("max.in.flight.requests.per.connection", "10").unwrap_err();
        assert!(many.to_string().contains("5 at most"), "{many}");
        let in_flight = ("max.in.flight.requests.per.connection", "6");
        let refused = ProducerConfig::from_properties([in_flight, ("acks", "1")]);
        assert!(refused.is_err(), "fewer acks are no word about idempotence");
        let told = ProducerConfig::from_properties([in_flight, ("enable.idempotence", "false")]);
        assert_eq!(told.unwrap().in_flight_max, 6);
        let patient = taken("request.timeout.ms", "300000").unwrap();
        assert_eq!(patient.delivery_timeout, Duration::from_millis(300_005));
        assert_eq!(taken("reconnect.backoff.ms", "20").unwrap().reconnect_backoff.max_ms, 20);
        assert!(taken("max.request.size", "50000000").is_ok());
        assert!(!taken("enable.idempotence", "False").unwrap().idempotence);
        assert_eq!(taken("acks", "all").unwrap().bootstrap_servers, "", "nobody guesses where");
        assert!(taken("interceptor.classes", "").is_ok());
        let classes = taken("interceptor.classes", "a.B").unwrap_err().to_string();
        assert!(classes.contains("ProducerConfig::interceptors"), "{classes}");
    }

    #[test]
    fn a_short_delivery_timeout_shortens_only_the_default_request_timeout() {
        let short = ("delivery.timeout.ms", "5000");
        let config = ProducerConfig::from_properties([short]).unwrap();
        assert_eq!(config.request_timeout, Duration::from_millis(4_995));
        assert!(ProducerConfig::from_properties([short, ("request.timeout.ms", "6000")]).is_err());
        assert!(ProducerConfig::from_properties([short, ("linger.ms", "5000")]).is_err());
    }

    #[test]
    fn config_errors_suggest_the_correct_name_or_value() {
        assert_eq!(
            error("batchsize", "1"),
            "there is no setting batchsize; did you mean batch.size?"
        );
        let theirs = "there is no setting message.timeout.ms; did you mean delivery.timeout.ms?";
        assert_eq!(error("message.timeout.ms", "1"), theirs);
        assert!(error("partitioner", "murmur2").ends_with("did you mean partitioner.class?"));
        assert_eq!(error("something.else", "1"), "there is no setting something.else");
        assert_eq!(error("acks", "2"), "acks=2: 0, 1 or all is expected");
        assert_eq!(error("linger.ms", "soon"), "linger.ms=soon: a number is expected");
        assert!(error("transactional.id", "t").contains("not supported"));
        assert!(error("sasl.mechanism", "PLAIN").contains("not supported"));
    }

    #[test]
    fn every_name_of_javas_client_is_known() {
        for name in JAVA_4_4.split_whitespace() {
            let taken = ProducerConfig::new("h:1").set(name, "1");
            assert!(!matches!(taken, Err(ConfigError::Unknown { .. })), "{name}");
        }
    }

    /// `ProducerConfig.configNames()` of Apache Kafka 4.4.0, less `ssl.*` and `sasl.*`.
    const JAVA_4_4: &str = "
        bootstrap.resolve.timeout.ms metadata.cluster.check.enable
        buffer.memory.allocation.strategy client.rack partitioner.rack.aware
        acks batch.size bootstrap.servers buffer.memory client.dns.lookup client.id
        compression.gzip.level compression.lz4.level compression.type compression.zstd.level
        config.providers connections.max.idle.ms delivery.timeout.ms enable.idempotence
        enable.metrics.push interceptor.classes key.serializer linger.ms max.block.ms
        max.in.flight.requests.per.connection max.request.size metadata.max.age.ms
        metadata.max.idle.ms metadata.recovery.rebootstrap.trigger.ms metadata.recovery.strategy
        metric.reporters metrics.num.samples metrics.recording.level metrics.sample.window.ms
        partitioner.adaptive.partitioning.enable partitioner.availability.timeout.ms
        partitioner.class partitioner.ignore.keys receive.buffer.bytes reconnect.backoff.max.ms
        reconnect.backoff.ms request.timeout.ms retries retry.backoff.max.ms retry.backoff.ms
        security.protocol security.providers send.buffer.bytes
        socket.connection.setup.timeout.max.ms socket.connection.setup.timeout.ms
        transaction.timeout.ms transaction.two.phase.commit.enable transactional.id
        value.serializer";

    #[test]
    fn no_listed_setting_is_reported_as_unknown() {
        for key in KEYS {
            let taken = ProducerConfig::new("h:1").set(key, "1");
            assert!(!matches!(taken, Err(ConfigError::Unknown { .. })), "{key}");
        }
    }
}
