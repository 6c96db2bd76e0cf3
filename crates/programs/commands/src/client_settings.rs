//! The settings of a Kafka client from `--command-config`, `-X` and the profile, as Kafka's own tools take them.
//!
//! One file serves every command. So a setting of producers is passed over where nothing is produced. A setting
//! of an application is ignored with a warning. A misspelt one is refused, and so is a protection that cannot be honoured.

use crate::exit::Failure;
use crate::outages::tell;
use headwater_client::internal::core::CLIENT_SETTINGS;
use headwater_client::{ClientConfig, ConfigError, Security};
use headwater_consumer::ConsumerConfig;
use headwater_producer::ProducerConfig;
use std::path::Path;
use std::time::Duration;

/// Settings that a command takes from its own options, and not from the file when it reads records.
const DECIDED_BY_CONSUME: &[&str] =
    &["auto.offset.reset", "enable.auto.commit", "group.id", "isolation.level"];

/// Settings that can contradict each other.
const TIMEOUTS: [&str; 2] = ["default.api.timeout.ms", "request.timeout.ms"];

/// The name of `bootstrap.servers` in older files of librdkafka.
const BROKER_LIST: &str = "metadata.broker.list";

/// Names and values as they were given. A later one counts more. `Debug` hides the values, because some are passwords.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Pairs(pub Vec<(String, String)>);

impl Pairs {
    /// The settings of a `.properties` file, then `more`.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn of(
        file: Option<&Path>,
        more: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, Failure> {
        let mut pairs = file.map(Self::read).transpose()?.unwrap_or_default();
        pairs.0.extend(more);
        Ok(pairs)
    }

    /// The settings of a file for a client in this process, which also looks for its stores beside the file.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn of_own_client(file: Option<&Path>) -> Result<Self, Failure> {
        let Some(file) = file else { return Ok(Self::default()) };
        Ok(Self::read(file)?.with_stores_beside(file))
    }

    /// Looks beside `file` for the stores that are missing in the current directory.
    pub fn with_stores_beside(mut self, file: &Path) -> Self {
        for (name, value) in &mut self.0 {
            *value = crate::store_paths::beside(file, name, value);
        }
        self
    }

    fn read(path: &Path) -> Result<Self, Failure> {
        let text = std::fs::read(path)
            .and_then(|bytes| Ok(headwater_types::text::decode_properties(&bytes)?))
            .map_err(|error| Failure::usage(format!("{}: {error}", path.display())))?;
        Self::parse(&text).map_err(|error| Failure::usage(format!("{}: {error}", path.display())))
    }

    fn parse(text: &str) -> Result<Self, ConfigError> {
        Ok(Self(headwater_types::properties::pairs(text)?))
    }

    /// The value of a setting; of several the last.
    pub fn get(&self, wanted: &str) -> Option<&str> {
        self.0.iter().rfind(|(name, _)| name == wanted).map(|(_, value)| value.trim())
    }

    /// The cluster's address, under Java's name or librdkafka's.
    pub fn bootstrap(&self) -> Option<String> {
        self.get("bootstrap.servers").or_else(|| self.get(BROKER_LIST)).map(str::to_owned)
    }
}

impl std::fmt::Debug for Pairs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.0.iter().map(|(name, _)| name)).finish()
    }
}

/// Settings that were checked.
#[derive(Clone, Debug, Default)]
pub struct ClientSettings {
    /// TLS and the login.
    pub security: Security,
    /// The settings from which `security` was made.
    pub security_settings: Pairs,
    others: Pairs,
}

impl ClientSettings {
    #[cfg(test)]
    pub fn parse(text: &str) -> Result<Self, ConfigError> {
        Self::new(Pairs::parse(text)?)
    }

    /// Checks the settings, and reads the stores that they name.
    ///
    /// # Errors
    /// A setting is misspelt, or this program cannot honour it.
    pub fn new(given: Pairs) -> Result<Self, ConfigError> {
        let of_security = given.0.iter().filter(|(name, _)| Security::reads(name));
        let security_settings = Pairs(of_security.cloned().collect());
        let (security, others) = Security::split(given.0)?;
        let (ignored, settings): (Vec<_>, Vec<_>) = others
            .into_iter()
            // The global options have taken the address.
            .filter(|(name, _)| name != BROKER_LIST && name != "bootstrap.servers")
            .map(|(name, value)| (name, value.trim().to_owned()))
            .partition(|(name, value)| is_harmless(name, value));
        for (name, value) in &settings {
            match ClientConfig::from_properties([(name, value)]) {
                Err(ConfigError::Unknown { .. })
                    if is_of_producers(name, value) || is_of_consumers(name, value) => {}
                // One line alone can only contradict a default. The next lines may change that one.
                Err(ConfigError::Conflict { .. }) => {}
                outcome => drop(outcome?),
            }
        }
        let settings = Self { security, security_settings, others: Pairs(settings) };
        let timeouts = TIMEOUTS.map(|name| Some((name, settings.get(name)?)));
        if let [Some(of_call), Some(of_request)] = timeouts {
            ClientConfig::from_properties([of_call, of_request])?;
        }
        for (name, _) in ignored {
            tell(&format!("warning: the setting {name} is ignored"));
        }
        Ok(settings)
    }

    /// The value of a setting that the file has; of several the last.
    pub fn get(&self, wanted: &str) -> Option<&str> {
        self.others.get(wanted)
    }

    /// How long a command may take, if the file says so.
    pub fn timeout(&self) -> Option<Duration> {
        self.get("default.api.timeout.ms")?.parse().ok().map(Duration::from_millis)
    }

    /// How often an admin call may be attempted, if the file says so.
    pub fn attempts_max(&self) -> Option<u32> {
        self.get("retries")?.parse().ok().map(|retries: u32| retries.saturating_add(1))
    }

    /// Sets up connections. The command's own time stays the limit.
    pub fn apply(&self, config: &mut ClientConfig) {
        let (bootstrap, limit) = (std::mem::take(&mut config.bootstrap), config.call_timeout);
        for (name, value) in &self.others.0 {
            if let Some((_, set)) =
                CLIENT_SETTINGS.iter().find(|(known, _)| *known == name.as_str())
            {
                // It was taken when the file was read.
                let _ = set(config, value);
            }
        }
        if headwater_client::internal::core::reconnects_evenly(&self.others.0) {
            config.reconnect_backoff.max_ms = config.reconnect_backoff.initial_ms;
        }
        config.bootstrap = bootstrap;
        config.call_timeout = limit;
        config.request_timeout = config.request_timeout.min(limit);
    }

    /// Those that a producer takes. The address is the command's, and so is the time for a request unless the
    /// file also has the time for a delivery, which must be longer.
    pub fn of_producer(&self) -> impl Iterator<Item = (&str, &str)> {
        let has_delivery = self.get("delivery.timeout.ms").is_some();
        self.others
            .0
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
            .filter(|(name, value)| is_of_producers(name, value))
            .filter(move |(name, _)| has_delivery || *name != "request.timeout.ms")
    }

    /// Those that a consumer takes, but for what `headwater consume` has options for.
    pub fn of_consumer(&self) -> impl Iterator<Item = (&str, &str)> {
        self.others
            .0
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
            .filter(|(name, value)| is_of_consumers(name, value))
            .filter(|(name, _)| !DECIDED_BY_CONSUME.contains(name))
    }
}

/// Whether no client takes a setting, and the user loses nothing by that.
fn is_harmless(name: &str, value: &str) -> bool {
    if name.starts_with("schema.registry.") {
        return true;
    }
    // Frameworks put a prefix before Kafka's names, as in `producer.security.protocol`.
    let lower = name.to_ascii_lowercase();
    let mut words = lower.split(|letter: char| !letter.is_ascii_alphanumeric());
    let protects = words.any(|word| ["sasl", "security", "ssl", "tls"].contains(&word))
        && !value.eq_ignore_ascii_case("PLAINTEXT");
    let errors = [
        ClientConfig::from_properties([(name, value)]).err(),
        ProducerConfig::new("").set(name, value).err(),
        ConsumerConfig::from_properties([(name, value)]).err(),
    ];
    !protects
        && errors
            .iter()
            .all(|error| matches!(error, Some(ConfigError::Unknown { nearest: None, .. })))
}

fn is_of_producers(name: &str, value: &str) -> bool {
    let taken = ProducerConfig::new("").set(name, value);
    !matches!(taken, Err(ConfigError::Unknown { .. }))
}

fn is_of_consumers(name: &str, value: &str) -> bool {
    let taken = ConsumerConfig::from_properties([(name, value)]);
    !matches!(taken, Err(ConfigError::Unknown { .. }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names<'a>(settings: impl Iterator<Item = (&'a str, &'a str)>) -> Vec<&'a str> {
        settings.map(|(name, _)| name).collect()
    }

    #[test]
    fn each_command_takes_what_is_its_own() {
        let text = "bootstrap.servers=a:1\nclient.id=me\nrequest.timeout.ms=90000\nlinger.ms=7\n\
                    group.id=g\nmax.poll.records=9\nreconnect.backoff.ms=70\n";
        let settings = ClientSettings::parse(text).unwrap();
        let of_both = ["client.id", "reconnect.backoff.ms"];
        assert_eq!(
            names(settings.of_producer()),
            ["client.id", "linger.ms", "reconnect.backoff.ms"]
        );
        let of_consumer = names(settings.of_consumer());
        assert!(of_both.iter().all(|name| of_consumer.contains(name)), "{of_consumer:?}");
        assert!(of_consumer.contains(&"max.poll.records") && !of_consumer.contains(&"group.id"));

        let mut config = ClientConfig::new(Vec::new());
        config.call_timeout = Duration::from_secs(5);
        settings.apply(&mut config);
        assert_eq!(config.connection.client_id.as_deref(), Some("me"));
        assert_eq!(config.reconnect_backoff.max_ms, 70);
        assert_eq!((config.request_timeout, config.bootstrap.len()), (Duration::from_secs(5), 0));
    }

    #[test]
    fn timeouts_are_compared_with_each_other_and_not_with_defaults() {
        let parse = ClientSettings::parse;
        for text in [
            "request.timeout.ms=10000\ndefault.api.timeout.ms=20000\n",
            "default.api.timeout.ms=20000\nrequest.timeout.ms=20000\n",
            "default.api.timeout.ms=20000\n",
        ] {
            assert!(parse(text).is_ok(), "{text}");
        }
        let outcome = parse("default.api.timeout.ms=20000\nrequest.timeout.ms=20001\n");
        assert!(matches!(outcome, Err(ConfigError::Conflict { .. })), "{outcome:?}");
    }

    #[test]
    fn retries_are_attempts_after_the_first() {
        let attempts_max = |text| ClientSettings::parse(text).unwrap().attempts_max();
        assert_eq!(attempts_max("retries=0"), Some(1));
        assert_eq!(attempts_max("retries=4"), Some(5));
        assert_eq!(attempts_max("client.id=me"), None);
    }

    #[test]
    fn what_nobody_takes_or_honours_is_refused() {
        let refused = |text| ClientSettings::parse(text).unwrap_err().to_string();
        assert!(refused("bootstrap.server=a:1").ends_with("did you mean bootstrap.servers?"));
        assert!(refused("sasl.username=alice").contains("PLAINTEXT"));
        assert!(refused("request.timeout.ms=soon").contains("a number is expected"));
        assert!(
            ClientSettings::parse("transactional.id=t").is_ok(),
            "only producers cannot have it"
        );
    }

    #[test]
    fn settings_of_an_application_are_ignored_unless_they_protect_or_are_misspelt() {
        let file = "security.protocol=PLAINTEXT\nssl.endpoint.identification.algorithm=https\n\
                    schema.registry.url=http://registry\napplication.id=billing\n";
        assert_eq!(ClientSettings::parse(file).unwrap().others, Pairs::default());
        for line in [
            "security.protocol=SASL_SSL",
            "securty.protocol=SSL",
            "producer.security.protocol=SSL",
            "KAFKA_SASL_MECHANISM=PLAIN",
            "sasl.jaas.config=x",
            "ssl.truststore.location=x",
            "isolation.levl=read_committed",
            "transactionl.id=a",
        ] {
            assert!(ClientSettings::parse(&format!("{file}{line}")).is_err(), "{line}");
        }
    }
}
