//! Builds producers from librdkafka's settings.

use super::Producer;
use crate::core::{LibrdkafkaPartitioner, ProducerConfig, TransactionalConfig};
use headwater_client::internal::LibrdkafkaSettings;
use headwater_client::{ConfigError, Security};
use std::time::Duration;

// librdkafka's defaults and limits.
const MESSAGE_TIMEOUT_MS: u64 = 300_000;
const REQUEST_TIMEOUT_MS: u64 = 30_000;
const TRANSACTION_TIMEOUT_MS: u64 = 60_000;
const LINGER_MS: u64 = 5;
const LINGER_MAX: Duration = Duration::from_secs(900);

/// The longest timeout that Kafka's settings allow, almost 25 days. It stands in for `message.timeout.ms=0`.
const UNLIMITED_MS: u64 = i32::MAX as u64;

const PARTITIONERS: &str =
    "random, consistent, consistent_random, murmur2, murmur2_random, fnv1a or fnv1a_random";

impl Producer {
    /// Creates a producer from librdkafka's settings, including those for TLS and SASL. It honours or rejects each
    /// setting that changes delivery, and warns of other settings that have no effect.
    ///
    /// As in librdkafka, by default it hashes keys with CRC32, is not idempotent, and gives a record five minutes.
    ///
    /// ```no_run
    /// let producer = headwater_producer::Producer::from_librdkafka([
    ///     ("bootstrap.servers", "localhost:9092"),
    ///     ("enable.idempotence", "true"),
    ///     ("message.timeout.ms", "5000"),
    /// ])?;
    /// # Ok::<(), headwater_producer::ConfigError>(())
    /// ```
    ///
    /// # Errors
    /// A setting is unknown, invalid or cannot be honoured, or there is no tokio runtime.
    pub fn from_librdkafka<K: AsRef<str>, V: AsRef<str>>(
        settings: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Self, ConfigError> {
        let (mut settings, security) = LibrdkafkaSettings::parse(settings)?;
        let creates_topics = settings.boolean("allow.auto.create.topics")?;
        let producer = Self::with_security(translate(settings, None)?, security)?;
        if creates_topics == Some(false) {
            producer.disable_topic_creation();
        }
        Ok(producer)
    }
}

impl ProducerConfig {
    /// Reads librdkafka's settings like [`Producer::from_librdkafka`], and returns the arguments for `with_security`.
    /// Use it for a blocking producer, or to add an interceptor or a source of OAuth tokens.
    ///
    /// # Errors
    /// A setting is unknown, invalid or cannot be honoured.
    pub fn from_librdkafka<K: AsRef<str>, V: AsRef<str>>(
        settings: impl IntoIterator<Item = (K, V)>,
    ) -> Result<(Self, Security), ConfigError> {
        let (settings, security) = LibrdkafkaSettings::parse(settings)?;
        Ok((translate(settings, None)?, security))
    }
}

impl TransactionalConfig {
    /// Like [`ProducerConfig::from_librdkafka`], for settings with a `transactional.id`.
    ///
    /// # Errors
    /// `transactional.id` is missing, or a setting is unknown, invalid or cannot be honoured.
    pub fn from_librdkafka<K: AsRef<str>, V: AsRef<str>>(
        settings: impl IntoIterator<Item = (K, V)>,
    ) -> Result<(Self, Security), ConfigError> {
        let (mut settings, security) = LibrdkafkaSettings::parse(settings)?;
        let id = settings.text("transactional.id").unwrap_or_default();
        let timeout_ms =
            settings.positive("transaction.timeout.ms")?.unwrap_or(TRANSACTION_TIMEOUT_MS);
        let config = Self::new(translate(settings, Some(timeout_ms))?, id)
            .timeout(Duration::from_millis(timeout_ms));
        config.check()?;
        Ok((config, security))
    }
}

fn translate(
    mut settings: LibrdkafkaSettings,
    transaction_timeout_ms: Option<u64>,
) -> Result<ProducerConfig, ConfigError> {
    for (name, supported, advice) in [
        ("allow.auto.create.topics", "true", "only Producer::from_librdkafka can turn it off"),
        (
            "enable.gapless.guarantee",
            "false",
            "the producer continues after a failed batch; use a transaction",
        ),
        ("queuing.strategy", "fifo", "the producer sends records in order"),
    ] {
        settings.require(name, supported, advice)?;
    }
    settings.copy_text(&["transactional.id"]);
    settings.copy_numbers(&["retries"])?;
    if let Some(acks) = settings.text("acks") {
        settings.set("acks", acks);
    }
    let idempotence = settings.boolean("enable.idempotence")?;
    settings.set("enable.idempotence", idempotence.unwrap_or(transaction_timeout_ms.is_some()));
    translate_sizes(&mut settings)?;
    translate_compression(&mut settings)?;
    translate_timeouts(&mut settings, transaction_timeout_ms.unwrap_or(MESSAGE_TIMEOUT_MS))?;
    let partitioner =
        settings.take("partitioner", PARTITIONERS, LibrdkafkaPartitioner::from_name)?;
    let config = ProducerConfig::from_properties(settings.finish())?;
    Ok(ProducerConfig {
        // In librdkafka, the message timeout also limits the wait for metadata.
        block_max: config.block_max.min(config.delivery_timeout),
        ..config.librdkafka_partitioner(partitioner.unwrap_or_default())
    })
}

fn translate_sizes(settings: &mut LibrdkafkaSettings) -> Result<(), ConfigError> {
    settings.copy_numbers(&["batch.size"])?;
    if let Some(requests) = settings.positive("max.in.flight")? {
        settings.set("max.in.flight.requests.per.connection", requests);
    }
    if let Some(bytes) = settings.positive("message.max.bytes")? {
        settings.set("max.request.size", bytes);
        // The default buffer is smaller than librdkafka's, and must hold the largest record.
        settings.set("buffer.memory", bytes.max(ProducerConfig::new("").buffer_bytes as u64));
    }
    if let Some(kilobytes) = settings.positive("queue.buffering.max.kbytes")? {
        settings.set("buffer.memory", kilobytes * 1_024);
    }
    Ok(())
}

fn translate_compression(settings: &mut LibrdkafkaSettings) -> Result<(), ConfigError> {
    let Some(codec) = settings.text("compression.type").map(|it| it.to_ascii_lowercase()) else {
        return Ok(());
    };
    let level_name = match codec.as_str() {
        "inherit" => return Ok(()),
        "gzip" => Some(("compression.gzip.level", 9)),
        "zstd" => Some(("compression.zstd.level", 12)),
        _ => None,
    };
    settings.set("compression.type", codec);
    let parse = |value: &str| value.parse::<i32>().ok().filter(|level| (-1..=12).contains(level));
    if let Some((name, level_max)) = level_name
        && let Some(level @ 0..) =
            settings.take("compression.level", "a number from -1 to 12", parse)?
    {
        settings.set(name, level.clamp(1, level_max));
    }
    Ok(())
}

fn translate_timeouts(
    settings: &mut LibrdkafkaSettings,
    default_timeout_ms: u64,
) -> Result<(), ConfigError> {
    let timeout_ms = match settings.number("message.timeout.ms")? {
        Some(0) => UNLIMITED_MS,
        given => given.unwrap_or(default_timeout_ms),
    };
    let linger_ms = settings.take("linger.ms", "a number from 0 to 900000", whole_millis)?;
    let linger_ms = linger_ms.unwrap_or(LINGER_MS.min(timeout_ms - 1));
    if timeout_ms <= linger_ms {
        return Err(ConfigError::Conflict {
            what: "message.timeout.ms must be greater than linger.ms",
        });
    }
    // As in librdkafka, a request ends at the first of these three timeouts.
    let request_ms = settings.positive("request.timeout.ms")?.unwrap_or(REQUEST_TIMEOUT_MS);
    let socket_ms = settings.positive("socket.timeout.ms")?.unwrap_or(request_ms);
    settings.set("request.timeout.ms", request_ms.min(socket_ms).min(timeout_ms - linger_ms));
    settings.set("delivery.timeout.ms", timeout_ms);
    settings.set("linger.ms", linger_ms);
    Ok(())
}

/// Parses `linger.ms`, which may have a fraction, and rounds it down.
fn whole_millis(value: &str) -> Option<u64> {
    let linger = Duration::try_from_secs_f64(value.parse().ok()?).ok()? / 1_000;
    linger.as_millis().try_into().ok().filter(|_| linger <= LINGER_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Acks, Codec};

    fn pairs(text: &str) -> impl Iterator<Item = (&str, &str)> {
        text.split_whitespace().map(|pair| pair.split_once('=').unwrap())
    }

    fn read(text: &str) -> ProducerConfig {
        ProducerConfig::from_librdkafka(pairs(text)).unwrap().0
    }

    #[test]
    fn delivery_has_the_defaults_of_librdkafka() {
        let config = read("group.id=g enable.auto.offset.store=false statistics.interval.ms=100");
        assert_eq!((config.acks, config.idempotence), (Acks::All, false));
        assert_eq!(config.delivery_timeout.as_secs(), 300);
        let text = "transactional.id=t transaction.timeout.ms=9000";
        let config = TransactionalConfig::from_librdkafka(pairs(text)).unwrap().0;
        assert!(config.producer.idempotence);
        assert_eq!((config.timeout.as_secs(), config.producer.delivery_timeout.as_secs()), (9, 9));
    }

    #[test]
    fn aliases_units_and_special_values_keep_their_meaning() {
        let config = read(
            "metadata.broker.list=plaintext://a:1,b:2, topic.request.required.acks=1 queue.buffering.max.kbytes=2
             queue.buffering.max.ms=7.5 compression.codec=GZIP compression.level=12 connections.max.idle.ms=0
             message.send.max.retries=3 max.in.flight=1 enable.gapless.guarantee=F",
        );
        assert_eq!((&*config.bootstrap_servers, config.acks), ("a:1,b:2", Acks::Leader));
        assert_eq!((config.buffer_bytes, config.linger.as_millis()), (2_048, 7));
        assert_eq!((config.compression.codec, config.compression.level), (Codec::Gzip, Some(9)));
        assert_eq!((config.retries, config.in_flight_max), (3, 1));
        assert_eq!(config.connection_idle_max, Duration::MAX);
        assert_eq!(read("message.max.bytes=100000000").buffer_bytes, 100_000_000);
    }

    #[test]
    fn any_message_timeout_works_alone() {
        for (given, ms) in [(1, 1), (5_000, 5_000), (0, UNLIMITED_MS)] {
            let config = read(&format!("message.timeout.ms={given}"));
            assert_eq!(config.delivery_timeout, Duration::from_millis(ms));
            assert!(config.block_max <= config.delivery_timeout);
        }
    }

    #[test]
    fn a_setting_that_cannot_be_honoured_is_rejected_by_name() {
        let rejected = "enable.gapless.guarantee=true queuing.strategy=lifo transactional.id=t acks=2 acks=
            partitioner=crc allow.auto.create.topics=false plugin.library.paths=x topic.blacklist=x max.block.ms=1
            delivery.timeout.ms=5s message.timeout.ms=-1 queue.buffering.max.ms=NaN linger.ms=300000
            enable.idempotence=yes topic.linger.ms=1 sasl.password=x";
        for (name, value) in pairs(rejected) {
            let error = ProducerConfig::from_librdkafka([(name, value)]).unwrap_err();
            assert!(error.to_string().contains(name), "{name}: {error}");
        }
    }
}
