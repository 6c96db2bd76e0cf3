//! Reads librdkafka's settings, for the `from_librdkafka` constructors of the producer and the consumer.
//!
//! A constructor takes each setting that it honours or rejects, and translates most to the Java client's names. It must
//! leave no setting that changes its delivery, because the remaining ones only cause a warning.

mod names;

use super::Security;
use crate::core::{ConfigError, warn_without_effect};
use std::collections::BTreeMap;

/// librdkafka's spellings of a boolean.
const BOOLEANS: [(&str, bool); 6] =
    [("true", true), ("t", true), ("1", true), ("false", false), ("f", false), ("0", false)];

/// librdkafka's settings during their translation. It has no `Debug`, because a misplaced value may be a secret.
pub struct LibrdkafkaSettings {
    /// The remaining settings by canonical name, each with the user's name for it and its value.
    given: BTreeMap<&'static str, (String, String)>,
    translated: BTreeMap<&'static str, String>,
}

impl LibrdkafkaSettings {
    /// Checks the names, and translates the settings that all clients share. If a setting is repeated, the last value
    /// wins.
    ///
    /// # Errors
    /// A name is unknown, or a shared setting cannot be honoured.
    pub fn parse<K: AsRef<str>, V: AsRef<str>>(
        settings: impl IntoIterator<Item = (K, V)>,
    ) -> Result<(Self, Security), ConfigError> {
        let (security, others) = Security::split(settings)?;
        let mut given = BTreeMap::new();
        for (name, value) in others {
            let unknown = || ConfigError::unknown(&name, names::all().chain(["security.protocol"]));
            given.insert(
                names::canonical(&name).ok_or_else(unknown)?,
                (name, value.trim().to_owned()),
            );
        }
        let mut settings = Self { given, translated: BTreeMap::new() };
        settings.translate_shared(&security)?;
        Ok((settings, security))
    }

    fn translate_shared(&mut self, security: &Security) -> Result<(), ConfigError> {
        self.require(
            "plugin.library.paths",
            "",
            "the client loads no plugins; use an interceptor",
        )?;
        self.require("topic.blacklist", "", "the client hides no topics; narrow the subscription")?;
        if let Some(servers) = self.text("bootstrap.servers") {
            let servers: Vec<_> = servers.split([',', ' ']).filter(|it| !it.is_empty()).collect();
            self.set("bootstrap.servers", security.without_scheme(&servers.join(",")));
        }
        // Quotas may name the default client id.
        self.set("client.id", "rdkafka");
        self.set("reconnect.backoff.ms", 100);
        self.set("reconnect.backoff.max.ms", 10_000);
        self.copy_text(&["client.id"]);
        self.copy_numbers(&[
            "reconnect.backoff.max.ms",
            "reconnect.backoff.ms",
            "retry.backoff.max.ms",
            "retry.backoff.ms",
            "socket.connection.setup.timeout.ms",
        ])?;
        match self.number("connections.max.idle.ms")? {
            Some(0) => self.set("connections.max.idle.ms", -1),
            Some(ms) => self.set("connections.max.idle.ms", ms),
            None => {}
        }
        let interval = |value: &str| value.parse::<i32>().ok().filter(|&ms| ms >= -1);
        if let Some(ms) =
            self.take("topic.metadata.refresh.interval.ms", "a number or -1", interval)?
        {
            self.set("metadata.max.age.ms", if ms > 0 { ms } else { i32::MAX });
        }
        Ok(())
    }

    /// Takes a setting and parses its value.
    ///
    /// # Errors
    /// `parse` returns `None`. The error has the user's name for the setting.
    pub fn take<T>(
        &mut self,
        name: &str,
        expected: &'static str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<Option<T>, ConfigError> {
        debug_assert_eq!(names::canonical(name), Some(name));
        let Some((name, value)) = self.given.remove(name) else { return Ok(None) };
        parse(&value).map(Some).ok_or_else(|| ConfigError::value(&name, &value, expected))
    }

    /// Takes a setting of any value.
    pub fn text(&mut self, name: &str) -> Option<String> {
        self.given.remove(name).map(|(_, value)| value)
    }

    /// Takes a number.
    ///
    /// # Errors
    /// The value is negative, or is not an `i32`.
    pub fn number(&mut self, name: &str) -> Result<Option<u64>, ConfigError> {
        self.take(name, "a number from 0 to 2147483647", unsigned)
    }

    /// Takes a positive number.
    ///
    /// # Errors
    /// The value is less than 1, or is not an `i32`.
    pub fn positive(&mut self, name: &str) -> Result<Option<u64>, ConfigError> {
        self.take(name, "a number from 1 to 2147483647", |value| {
            unsigned(value).filter(|&it| it > 0)
        })
    }

    /// Takes a boolean.
    ///
    /// # Errors
    /// The value is not a boolean.
    pub fn boolean(&mut self, name: &str) -> Result<Option<bool>, ConfigError> {
        self.take(name, "true or false", boolean)
    }

    /// Takes a setting of which the client supports only one value.
    ///
    /// # Errors
    /// The setting has another value.
    pub fn require(
        &mut self,
        name: &str,
        supported: &str,
        advice: &'static str,
    ) -> Result<(), ConfigError> {
        let Some((name, value)) = self.given.remove(name) else { return Ok(()) };
        let value = boolean(&value).map_or(value, |value| value.to_string());
        match value.eq_ignore_ascii_case(supported) {
            true => Ok(()),
            false => Err(ConfigError::not_supported(&name, advice)),
        }
    }

    /// Sets one of the Java client's settings.
    pub fn set(&mut self, java_name: &'static str, value: impl std::fmt::Display) {
        self.translated.insert(java_name, value.to_string());
    }

    /// Copies settings that are the same in the Java client. An empty value counts as not set.
    pub fn copy_text(&mut self, names: &[&'static str]) {
        for name in names {
            if let Some(value) = self.text(name).filter(|value| !value.is_empty()) {
                self.set(name, value);
            }
        }
    }

    /// Copies numeric settings that are the same in the Java client.
    ///
    /// # Errors
    /// As [`LibrdkafkaSettings::number`].
    pub fn copy_numbers(&mut self, names: &[&'static str]) -> Result<(), ConfigError> {
        for name in names {
            if let Some(value) = self.number(name)? {
                self.set(name, value);
            }
        }
        Ok(())
    }

    /// Warns of the remaining settings, and returns the translation.
    pub fn finish(self) -> BTreeMap<&'static str, String> {
        self.given.values().for_each(|(name, _)| warn_without_effect(name));
        self.translated
    }
}

/// Warns that `from_properties` ignores a setting, and says so if that may change delivery.
pub(super) fn warn_ignored(name: &str) {
    if names::contains(names::RESTRICTED, name) {
        tracing::warn!(
            setting = name,
            "this setting changes delivery in librdkafka, but has no effect here; from_librdkafka checks such settings"
        );
    } else {
        warn_without_effect(name);
    }
}

fn unsigned(value: &str) -> Option<u64> {
    value.parse::<i32>().ok()?.try_into().ok()
}

fn boolean(value: &str) -> Option<bool> {
    BOOLEANS.iter().find(|(word, _)| value.eq_ignore_ascii_case(word)).map(|&(_, value)| value)
}
