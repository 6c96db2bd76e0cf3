//! A client's settings under the Java client's config names.

use super::{ClientConfig, ConfigError, parse_bootstrap};
use headwater_protocol::wire::Str;
use std::str::FromStr;
use std::time::Duration;

/// Parses a value into the config, or returns a description of the valid values.
pub type SetClient = fn(&mut ClientConfig, &str) -> Result<(), &'static str>;

/// The settings that all kinds of client share, each with its setter.
pub const CLIENT_SETTINGS: &[(&str, SetClient)] = &[
    ("bootstrap.servers", |config, value| {
        config.bootstrap = parse_bootstrap(value).map_err(|_| "HOST:PORT,...")?;
        Ok(())
    }),
    ("client.id", |config, value| {
        config.connection.client_id = Some(Str::from(value));
        Ok(())
    }),
    ("request.timeout.ms", |config, value| millis(value).map(|time| config.request_timeout = time)),
    ("default.api.timeout.ms", |config, value| {
        millis(value).map(|time| config.call_timeout = time)
    }),
    ("socket.connection.setup.timeout.ms", |config, value| {
        millis(value).map(|time| config.connect_timeout = time)
    }),
    ("socket.connection.setup.timeout.max.ms", |config, value| {
        millis(value).map(|time| config.connect_timeout_max = time)
    }),
    ("connections.max.idle.ms", |config, value| {
        config.connection.idle_ms_max = idle_ms(value)?;
        Ok(())
    }),
    ("metadata.cluster.check.enable", |config, value| {
        config.checks_brokers = value.to_ascii_lowercase().parse().map_err(|_| "true or false")?;
        Ok(())
    }),
    ("reconnect.backoff.ms", |config, value| {
        number(value).map(|ms| config.reconnect_backoff.initial_ms = ms)
    }),
    ("reconnect.backoff.max.ms", |config, value| {
        number(value).map(|ms| config.reconnect_backoff.max_ms = ms)
    }),
    ("retry.backoff.ms", |config, value| number(value).map(|ms| config.backoff.initial_ms = ms)),
    ("retry.backoff.max.ms", |config, value| number(value).map(|ms| config.backoff.max_ms = ms)),
];

/// Java client settings that have no effect here. Each is paired with the value that matches this client's fixed
/// behaviour; any other value causes a warning.
const IGNORED_SETTINGS: &[(&str, &str)] = &[
    ("bootstrap.resolve.timeout.ms", ""),
    ("client.dns.lookup", "use_all_dns_ips"),
    ("enable.metrics.push", "false"),
    ("metadata.recovery.rebootstrap.trigger.ms", ""),
    ("metadata.recovery.strategy", "rebootstrap"),
    ("metric.reporters", ""),
    ("metrics.num.samples", ""),
    ("metrics.recording.level", ""),
    ("metrics.sample.window.ms", ""),
    ("receive.buffer.bytes", "-1"),
    ("security.providers", ""),
    ("send.buffer.bytes", "-1"),
];

const PLAINTEXT: &str =
    "this config is for PLAINTEXT connections; the client's own from_properties takes TLS and SASL";

/// Handles a setting that all Java clients have but that has no effect here. Most are ignored with a warning. Security
/// settings and `config.providers` are rejected, so that users do not rely on them. Returns `None` for any other
/// setting.
pub fn setting_without_effect(name: &str, value: &str) -> Option<Result<(), ConfigError>> {
    let refused = |missing| Some(Err(ConfigError::not_supported(name, missing)));
    match name {
        "security.protocol" if value.eq_ignore_ascii_case("PLAINTEXT") => Some(Ok(())),
        "security.protocol" => refused(PLAINTEXT),
        _ if name.starts_with("ssl.") || name.starts_with("sasl.") => refused(PLAINTEXT),
        "config.providers" => refused("values stand in the file itself"),
        _ => {
            let (_, so_anyway) = IGNORED_SETTINGS.iter().find(|(known, _)| *known == name)?;
            if !value.eq_ignore_ascii_case(so_anyway) {
                warn_without_effect(name);
            }
            Some(Ok(()))
        }
    }
}

/// Warns that a setting is accepted but has no effect, so that users do not rely on it. The core logs this rather than
/// a shell, because only the parser sees the setting.
pub fn warn_without_effect(name: &str) {
    #[cfg(feature = "net")]
    tracing::warn!(setting = name, "this setting has no effect");
    #[cfg(not(feature = "net"))]
    let _ = name;
}

/// Whether the reconnect backoff is constant. As in Java, it is if `reconnect.backoff.ms` is set without
/// `reconnect.backoff.max.ms`.
pub fn reconnects_evenly<K: AsRef<str>, V>(properties: &[(K, V)]) -> bool {
    let has = |wanted| properties.iter().any(|(name, _)| name.as_ref() == wanted);
    has("reconnect.backoff.ms") && !has("reconnect.backoff.max.ms")
}

/// Parses `connections.max.idle.ms`. As in the Java client, a negative value disables the idle timeout.
///
/// # Errors
/// The value is not a number. The error describes the valid values.
pub fn idle_ms(value: &str) -> Result<u64, &'static str> {
    let ms: i64 = number(value)?;
    Ok(u64::try_from(ms).unwrap_or(u64::MAX))
}

impl ClientConfig {
    /// Builds a config from settings with the names of Java's admin client.
    ///
    /// ```
    /// use headwater_client::ClientConfig;
    ///
    /// let file = [("bootstrap.servers", "localhost:9092"), ("request.timeout.ms", "5000")];
    /// let config = ClientConfig::from_properties(file)?;
    /// assert_eq!(config.request_timeout.as_millis(), 5000);
    ///
    /// let slip = ClientConfig::from_properties([("bootstrap.server", "localhost:9092")]);
    /// let text = "there is no setting bootstrap.server; did you mean bootstrap.servers?";
    /// assert_eq!(slip.unwrap_err().to_string(), text);
    /// # Ok::<(), headwater_client::ConfigError>(())
    /// ```
    ///
    /// # Errors
    /// The first setting that is unknown, is not supported, or has an invalid value.
    pub fn from_properties<K: AsRef<str>, V: AsRef<str>>(
        properties: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Self, ConfigError> {
        let properties: Vec<(K, V)> = properties.into_iter().collect();
        let mut config = Self::new(Vec::new());
        for (name, value) in &properties {
            config.set(name.as_ref(), value.as_ref().trim())?;
        }
        if reconnects_evenly(&properties) {
            config.reconnect_backoff.max_ms = config.reconnect_backoff.initial_ms;
        }
        // As in the Java client, raise the call timeout to `request.timeout.ms` if it is lower. If it was set
        // explicitly, fail instead.
        if config.call_timeout < config.request_timeout {
            if properties.iter().any(|(name, _)| name.as_ref() == "default.api.timeout.ms") {
                let what = "default.api.timeout.ms must not be less than request.timeout.ms";
                return Err(ConfigError::Conflict { what });
            }
            config.call_timeout = config.request_timeout;
        }
        Ok(config)
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), ConfigError> {
        let wrong = |expected| ConfigError::value(name, value, expected);
        if let Some((_, set)) = CLIENT_SETTINGS.iter().find(|(known, _)| *known == name) {
            return set(self, value).map_err(wrong);
        }
        match name {
            "retries" => {
                let retries: u32 = number(value).map_err(wrong)?;
                self.attempts_max = retries.saturating_add(1);
                Ok(())
            }
            // This setting has no effect, because admin calls fetch metadata on demand.
            "metadata.max.age.ms" => {
                warn_without_effect(name);
                Ok(())
            }
            "bootstrap.controllers" => {
                Err(ConfigError::not_supported(name, "controllers are reached through brokers"))
            }
            _ => setting_without_effect(name, value).unwrap_or_else(|| {
                let known = CLIENT_SETTINGS.iter().map(|(known, _)| *known);
                Err(ConfigError::unknown(name, known.chain(["retries", "security.protocol"])))
            }),
        }
    }
}

/// Parses the text of a `.properties` file, and passes its entries to [`ClientConfig::from_properties`].
impl FromStr for ClientConfig {
    type Err = ConfigError;

    fn from_str(text: &str) -> Result<Self, ConfigError> {
        Self::from_properties(headwater_types::properties::pairs(text)?)
    }
}

fn number<N: FromStr>(value: &str) -> Result<N, &'static str> {
    value.parse().map_err(|_| "a number")
}

fn millis(value: &str) -> Result<Duration, &'static str> {
    number(value).map(Duration::from_millis)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::BackoffPolicy;

    /// `AdminClientConfig.configNames()` of Apache Kafka 4.4.0, less `ssl.*` and `sasl.*`.
    const JAVA_4_4: &str = "
        bootstrap.resolve.timeout.ms metadata.cluster.check.enable
        bootstrap.controllers bootstrap.servers client.dns.lookup client.id config.providers
        connections.max.idle.ms default.api.timeout.ms enable.metrics.push metadata.max.age.ms
        metadata.recovery.rebootstrap.trigger.ms metadata.recovery.strategy metric.reporters
        metrics.num.samples metrics.recording.level metrics.sample.window.ms receive.buffer.bytes
        reconnect.backoff.max.ms reconnect.backoff.ms request.timeout.ms retries
        retry.backoff.max.ms retry.backoff.ms security.protocol security.providers send.buffer.bytes
        socket.connection.setup.timeout.max.ms socket.connection.setup.timeout.ms";

    #[test]
    fn every_name_of_javas_client_is_known() {
        for name in JAVA_4_4.split_whitespace() {
            let outcome = ClientConfig::from_properties([(name, "1")]);
            assert!(!matches!(outcome, Err(ConfigError::Unknown { .. })), "{name}");
        }
    }

    #[test]
    fn connection_settings_have_the_same_meaning_as_in_java() {
        let config: ClientConfig = "connections.max.idle.ms=240000\nreconnect.backoff.ms=7\n\
             reconnect.backoff.max.ms=70\nsocket.connection.setup.timeout.max.ms=99"
            .parse()
            .unwrap();
        assert_eq!(config.connection.idle_ms_max, 240_000);
        assert_eq!(config.reconnect_backoff, BackoffPolicy { initial_ms: 7, max_ms: 70 });
        assert_eq!(config.connect_timeout_max, Duration::from_millis(99));
        assert_eq!(config.backoff, BackoffPolicy::default(), "that is for requests");
        assert_eq!(ClientConfig::new(Vec::new()).connection.idle_ms_max, 300_000);
        assert_eq!(idle_ms("-1"), Ok(u64::MAX));
    }

    #[test]
    fn dependent_settings_get_the_same_defaults_as_in_java() {
        let read = |text: &str| text.parse::<ClientConfig>();
        let even = read("reconnect.backoff.ms=5000").unwrap().reconnect_backoff;
        assert_eq!(even, BackoffPolicy { initial_ms: 5_000, max_ms: 5_000 });
        let growing = read("reconnect.backoff.max.ms=5000").unwrap().reconnect_backoff;
        assert_eq!(growing, BackoffPolicy { initial_ms: 50, max_ms: 5_000 });
        let patient = read("request.timeout.ms=90000").unwrap();
        assert_eq!(patient.call_timeout, Duration::from_secs(90));
        let both = read("request.timeout.ms=90000\ndefault.api.timeout.ms=80000").unwrap_err();
        assert!(matches!(both, ConfigError::Conflict { .. }), "{both}");
    }

    #[test]
    fn a_properties_file_is_parsed_and_errors_hide_secrets() {
        let config: ClientConfig = "retries=3\nbootstrap.servers: a:1,b:2\n".parse().unwrap();
        assert_eq!((config.attempts_max, config.bootstrap.len()), (4, 2));
        let error = "sasl.jaas.config=secret".parse::<ClientConfig>().unwrap_err();
        assert!(!error.to_string().contains("secret"), "{error}");
    }
}
