//! The settings of a transactional producer.

use super::ProducerConfig;
use headwater_client::ConfigError;
use std::str::FromStr;
use std::time::Duration;

const ID: &str = "transactional.id";
const TIMEOUT: &str = "transaction.timeout.ms";

/// The settings of a transactional producer.
///
/// ```
/// use headwater_producer::TransactionalConfig;
///
/// let file = "bootstrap.servers=localhost:9092\ntransactional.id=billing-1\ntransaction.timeout.ms=10000";
/// let config: TransactionalConfig = file.parse()?;
/// assert_eq!((&*config.transactional_id, config.timeout.as_secs()), ("billing-1", 10));
/// # Ok::<(), headwater_producer::ConfigError>(())
/// ```
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TransactionalConfig {
    /// All other settings. `delivery.timeout.ms` also limits each request to a coordinator, with its retries.
    pub producer: ProducerConfig,
    /// `transactional.id`: a new producer with this id fences the previous one. Give each application instance a unique
    /// id that stays the same across restarts.
    pub transactional_id: String,
    /// `transaction.timeout.ms`: the coordinator aborts a transaction that is open for longer.
    pub timeout: Duration,
}

impl TransactionalConfig {
    /// Creates a config with Kafka's default transaction timeout of one minute.
    pub fn new(producer: ProducerConfig, transactional_id: impl Into<String>) -> Self {
        Self {
            producer,
            transactional_id: transactional_id.into(),
            timeout: Duration::from_secs(60),
        }
    }

    /// Sets how long a transaction may stay open.
    #[must_use]
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Builds a config from settings with the Java client's names.
    ///
    /// # Errors
    /// `transactional.id` is missing, or [`ProducerConfig::from_properties`] rejects the other settings.
    pub fn from_properties<K: AsRef<str>, V: AsRef<str>>(
        properties: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Self, ConfigError> {
        let (own, others): (Vec<_>, Vec<_>) =
            properties.into_iter().partition(|(key, _)| [ID, TIMEOUT].contains(&key.as_ref()));
        let mut config = Self::new(ProducerConfig::from_properties(others)?, "");
        for (key, value) in own {
            let value = value.as_ref().trim();
            if key.as_ref() == ID {
                config.transactional_id = value.to_owned();
            } else {
                let ms =
                    value.parse().map_err(|_| ConfigError::value(TIMEOUT, value, "a number"))?;
                config.timeout = Duration::from_millis(ms);
            }
        }
        config.check()?;
        Ok(config)
    }

    /// Checks that the settings are consistent.
    ///
    /// # Errors
    /// The first invalid or conflicting setting.
    pub fn check(&self) -> Result<(), ConfigError> {
        if i16::try_from(self.transactional_id.len()).unwrap_or(0) == 0 {
            return Err(ConfigError::Conflict {
                what: "transactions need a transactional.id of 1 to 32,767 bytes",
            });
        }
        if !self.producer.idempotence {
            return Err(ConfigError::Conflict {
                what: "transactional.id needs enable.idempotence=true, acks=all and retries",
            });
        }
        if self.timeout_ms() == 0 {
            let value = self.timeout.as_millis().to_string();
            return Err(ConfigError::value(TIMEOUT, &value, "a number from 1 to 2147483647"));
        }
        self.producer.check()
    }

    /// The transaction timeout in milliseconds, as sent to the coordinator, or 0 if it does not fit an `i32`.
    pub(crate) fn timeout_ms(&self) -> i32 {
        i32::try_from(self.timeout.as_millis()).unwrap_or(0)
    }
}

/// Reads the text of a `producer.properties`.
impl FromStr for TransactionalConfig {
    type Err = ConfigError;

    fn from_str(text: &str) -> Result<Self, ConfigError> {
        Self::from_properties(headwater_types::properties::pairs(text)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_incompatible_with_transactions_are_rejected() {
        for (text, named) in [
            ("linger.ms=1", "transactional.id"),
            ("transactional.id=t\nacks=1", "acks=all"),
            ("transactional.id=t\ntransaction.timeout.ms=0", "from 1"),
            ("transactional.id=t\ntransaction.timeout.ms=2147483648", "from 1"),
            ("transactional.id=t\ntransaction.timeout.ms=soon", "a number"),
            ("transactional.id=t\ntransaction.two.phase.commit.enable=true", "two-phase"),
        ] {
            let error = text.parse::<TransactionalConfig>().unwrap_err().to_string();
            assert!(error.contains(named), "{text}: {error}");
        }
        assert!(
            "transactional.id=t\ntransaction.two.phase.commit.enable=false"
                .parse::<TransactionalConfig>()
                .is_ok()
        );
    }
}
