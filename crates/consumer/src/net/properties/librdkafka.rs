//! Builds consumers from librdkafka's settings.

use crate::{Consumer, ConsumerConfig};
use headwater_client::internal::LibrdkafkaSettings;
use headwater_client::{ConfigError, Security};

/// Settings of which the consumer supports only the default: the name, that default, and the advice for other values.
const RESTRICTED: [(&str, &str, &str); 6] = [
    ("allow.auto.create.topics", "false", "consumers create no topics"),
    ("auto.commit.enable", "true", "set enable.auto.commit instead"),
    (
        "enable.auto.offset.store",
        "true",
        "remove it, and use Consumer::work or Consumer::ack_later",
    ),
    ("enable.partition.eof", "false", "remove it, and call Consumer::poll_event"),
    ("group.protocol.type", "consumer", "the consumer joins only consumer groups"),
    ("offset.store.method", "broker", "the consumer commits its offsets to the brokers"),
];

impl Consumer {
    /// Creates a consumer from librdkafka's settings, including those for TLS and SASL. It honours or rejects each
    /// setting that changes delivery, and warns of other settings that have no effect.
    ///
    /// As in librdkafka, by default it reads only committed records, and uses the classic group protocol with the
    /// assignors `range` and `roundrobin`.
    ///
    /// ```no_run
    /// let consumer = headwater_consumer::Consumer::from_librdkafka([
    ///     ("bootstrap.servers", "localhost:9092"),
    ///     ("group.id", "billing"),
    ///     ("auto.offset.reset", "smallest"),
    /// ])?;
    /// # Ok::<(), headwater_consumer::ConfigError>(())
    /// ```
    ///
    /// # Errors
    /// A setting is unknown, invalid or cannot be honoured, or there is no tokio runtime.
    pub fn from_librdkafka<K: AsRef<str>, V: AsRef<str>>(
        settings: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Self, ConfigError> {
        let (config, security) = ConsumerConfig::from_librdkafka(settings)?;
        Self::with_security(config, security)
    }
}

impl ConsumerConfig {
    /// Reads librdkafka's settings like [`Consumer::from_librdkafka`], and returns the arguments for `with_security`.
    /// Use it for a blocking consumer, or to add an interceptor or a source of OAuth tokens.
    ///
    /// # Errors
    /// A setting is unknown, invalid or cannot be honoured.
    pub fn from_librdkafka<K: AsRef<str>, V: AsRef<str>>(
        settings: impl IntoIterator<Item = (K, V)>,
    ) -> Result<(Self, Security), ConfigError> {
        let (mut settings, security) = LibrdkafkaSettings::parse(settings)?;
        for (name, supported, advice) in RESTRICTED {
            settings.require(name, supported, advice)?;
        }
        translate_group(&mut settings)?;
        translate_fetches(&mut settings)?;
        let prefetch_kilobytes = settings.positive("queued.max.messages.kbytes")?;
        let response_bytes = settings.positive("receive.message.max.bytes")?;
        let mut config = Self::from_properties(settings.finish())?;
        let size = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
        if let Some(kilobytes) = prefetch_kilobytes {
            config.settings.prefetch_bytes = size(kilobytes * 1_024);
        }
        if let Some(bytes) = response_bytes {
            // Only raise the limit, because a response above it would stall its partitions.
            let limit = &mut config.client.connection.response_bytes_max;
            *limit = size(bytes).max(*limit);
        }
        Ok((config, security))
    }
}

fn translate_group(settings: &mut LibrdkafkaSettings) -> Result<(), ConfigError> {
    let protocol = settings.text("group.protocol").unwrap_or_else(|| "classic".to_owned());
    if protocol.eq_ignore_ascii_case("classic") {
        settings.set("partition.assignment.strategy", "range,roundrobin");
    }
    settings.set("group.protocol", protocol);
    settings.copy_text(&[
        "group.id",
        "group.instance.id",
        "group.remote.assignor",
        "partition.assignment.strategy",
    ]);
    settings.copy_numbers(&["heartbeat.interval.ms", "session.timeout.ms"])?;
    // An interval of 0 turns off only librdkafka's periodic commits, and has no equivalent here.
    for name in ["auto.commit.interval.ms", "max.poll.interval.ms"] {
        if let Some(ms) = settings.positive(name)? {
            settings.set(name, ms);
        }
    }
    if let Some(enabled) = settings.boolean("enable.auto.commit")? {
        settings.set("enable.auto.commit", enabled);
    }
    Ok(())
}

fn translate_fetches(settings: &mut LibrdkafkaSettings) -> Result<(), ConfigError> {
    let java_reset = |value: &str| match value.to_ascii_lowercase().as_str() {
        "smallest" | "earliest" | "beginning" => Some("earliest"),
        "largest" | "latest" | "end" => Some("latest"),
        "error" => Some("none"),
        _ => None,
    };
    if let Some(reset) =
        settings.take("auto.offset.reset", "earliest, latest or error", java_reset)?
    {
        settings.set("auto.offset.reset", reset);
    }
    let isolation = settings.text("isolation.level");
    settings.set(
        "isolation.level",
        isolation.as_deref().unwrap_or("read_committed").to_ascii_lowercase(),
    );
    settings.copy_text(&["client.rack"]);
    settings.copy_numbers(&["fetch.max.bytes", "fetch.min.bytes", "max.partition.fetch.bytes"])?;
    if let Some(ms) = settings.number("fetch.wait.max.ms")? {
        settings.set("fetch.max.wait.ms", ms);
    }
    if let Some(ms) = settings.positive("socket.timeout.ms")? {
        settings.set("request.timeout.ms", ms);
    }
    // The consumer always verifies checksums.
    settings.boolean("check.crcs").map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::{Assignor, GroupProtocol, Isolation, OffsetReset, Settings};

    fn pairs(text: &str) -> impl Iterator<Item = (&str, &str)> {
        text.split_whitespace().map(|pair| pair.split_once('=').unwrap())
    }

    fn read(text: &str) -> Settings {
        ConsumerConfig::from_librdkafka(pairs(text)).unwrap().0.settings
    }

    #[test]
    fn delivery_has_the_defaults_of_librdkafka() {
        let settings = read("group.id=g acks=1 debug=all enable.partition.eof=0");
        assert_eq!(
            (settings.isolation, settings.offset_reset),
            (Isolation::ReadCommitted, OffsetReset::Latest)
        );
        let group = settings.group.unwrap();
        assert_eq!(group.protocol, GroupProtocol::Classic);
        assert_eq!(group.assignors, [Assignor::Range, Assignor::RoundRobin]);
    }

    #[test]
    fn aliases_units_and_special_values_keep_their_meaning() {
        let settings = read(
            "group.id=g group.protocol=consumer topic.auto.offset.reset=Smallest enable.auto.commit=f
             fetch.message.max.bytes=7 fetch.wait.max.ms=8 queued.max.messages.kbytes=2",
        );
        assert_eq!((settings.offset_reset, settings.auto_commit_ms), (OffsetReset::Earliest, None));
        assert_eq!((settings.partition_fetch_bytes, settings.fetch_max_wait_ms), (7, 8));
        assert_eq!(settings.prefetch_bytes, 2_048);
        assert_eq!(settings.group.unwrap().protocol, GroupProtocol::Consumer);
        assert_eq!(read("auto.offset.reset=error").offset_reset, OffsetReset::None);
    }

    #[test]
    fn a_setting_that_cannot_be_honoured_is_rejected_by_name() {
        let rejected = "enable.auto.offset.store=false enable.partition.eof=true auto.commit.enable=false
            auto.commit.interval.ms=0 offset.store.method=file allow.auto.create.topics=true topic.blacklist=x
            group.protocol.type=connect topic.enable.auto.commit=false isolation.level= max.poll.records=1";
        for (name, value) in pairs(rejected) {
            let error = ConsumerConfig::from_librdkafka([(name, value)]).unwrap_err();
            assert!(error.to_string().contains(name), "{name}: {error}");
        }
    }
}
