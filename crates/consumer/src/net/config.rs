//! The consumer's configuration: its connection, fetch and group settings.

use super::properties;
use crate::core::{
    ConsumerInterceptor, GroupProtocol, GroupSettings, Isolation, OffsetReset, Settings,
};
use headwater_client::{AddressError, ClientConfig, ConfigError, parse_bootstrap};
use headwater_protocol::wire::Str;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

/// A consumer's connection and read settings. Each has the Java client's meaning and default. The common ones have a
/// builder method, and all are fields of `client` or `settings`.
///
/// ```
/// use headwater_consumer::{ConsumerConfig, OffsetReset};
///
/// let config = ConsumerConfig::new("localhost:9092")?
///     .group("billing")
///     .offset_reset(OffsetReset::Earliest);
/// let same = ConsumerConfig::from_properties([
///     ("bootstrap.servers", "localhost:9092"),
///     ("group.id", "billing"),
///     ("auto.offset.reset", "earliest"),
/// ])?;
/// assert_eq!(config.settings.group, same.settings.group);
///
/// let slip = ConsumerConfig::from_properties([("gruop.id", "billing")]).unwrap_err();
/// assert_eq!(slip.to_string(), "there is no setting gruop.id; did you mean group.id?");
/// # Ok::<(), headwater_consumer::ConfigError>(())
/// ```
#[derive(Clone, Debug)]
pub struct ConsumerConfig {
    /// Connection settings: addresses, timeouts and retries.
    pub client: ClientConfig,
    /// Fetch and group settings.
    pub settings: Settings,
    /// Group settings that were given before `group.id`.
    pub(super) pending_group: Option<GroupSettings>,
}

/// Parses the text of a `consumer.properties` file, and passes its entries to [`ConsumerConfig::from_properties`].
///
/// ```
/// use headwater_consumer::ConsumerConfig;
///
/// let text = "# Where we are\nbootstrap.servers = localhost:9092\ngroup.id = billing\n";
/// let config: ConsumerConfig = text.parse()?;
/// assert_eq!(config.settings.group.map(|group| group.id).as_deref(), Some("billing"));
/// # Ok::<(), headwater_consumer::ConfigError>(())
/// ```
impl FromStr for ConsumerConfig {
    type Err = ConfigError;

    fn from_str(text: &str) -> Result<Self, ConfigError> {
        Self::from_properties(headwater_types::properties::pairs(text)?)
    }
}

impl ConsumerConfig {
    /// The default settings. `bootstrap` is a comma-separated list of `host:port` addresses.
    ///
    /// # Errors
    /// [`ConfigError::Bootstrap`] if an address is invalid.
    pub fn new(bootstrap: &str) -> Result<Self, ConfigError> {
        Ok(Self {
            // Use the default connection settings instead of the admin client's, because a consumer keeps idle
            // connections open longer.
            client: ClientConfig {
                connection: Default::default(),
                ..ClientConfig::new(parse_bootstrap(bootstrap)?)
            },
            settings: Settings::default(),
            pending_group: None,
        })
    }

    /// Builds a config from the Java client's property names and values, as in a `consumer.properties` file. JVM-only
    /// settings (deserializers, JMX) are ignored. If `group.protocol` is not set, a classic-only setting such as
    /// `partition.assignment.strategy` selects the classic protocol.
    ///
    /// # Errors
    /// The first property that is unknown or has an invalid value.
    pub fn from_properties<K: AsRef<str>, V: AsRef<str>>(
        properties: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Self, ConfigError> {
        properties::read(properties)
    }

    /// Adds an interceptor for records and commits (`interceptor.classes`).
    #[must_use]
    pub fn interceptor(mut self, interceptor: impl ConsumerInterceptor) -> Self {
        self.settings.interceptors.push(Arc::new(interceptor));
        self
    }

    /// Sets `group.id`. A consumer that subscribes joins this group. One with manually assigned partitions uses it only
    /// to store offsets.
    #[must_use]
    pub fn group(mut self, id: impl Into<String>) -> Self {
        let id = id.into();
        match &mut self.settings.group {
            Some(group) => group.id = id,
            none => {
                let said = self.pending_group.take().unwrap_or_else(|| GroupSettings::new(""));
                *none = Some(GroupSettings { id, ..said });
            }
        }
        self
    }

    /// The group's settings. Until `group.id` is set, they are kept in `pending_group`.
    pub(super) fn group_settings(&mut self) -> &mut GroupSettings {
        match &mut self.settings.group {
            Some(group) => group,
            None => self.pending_group.get_or_insert_with(|| GroupSettings::new("")),
        }
    }

    /// Sets the group protocol (`group.protocol`). Like the other group settings, it has no effect without a group.
    #[must_use]
    pub fn group_protocol(mut self, protocol: GroupProtocol) -> Self {
        self.group_settings().protocol = protocol;
        self
    }

    /// Makes this a static member (`group.instance.id`). If it returns with the same id within the session timeout, it
    /// gets its partitions back without a rebalance. Each member needs a unique id.
    #[must_use]
    pub fn group_instance_id(mut self, id: impl Into<String>) -> Self {
        self.group_settings().instance_id = Some(id.into());
        self
    }

    /// The group removes a member after this long without a heartbeat (`session.timeout.ms`). It applies only to the
    /// classic protocol; with KIP-848 it is a group config.
    #[must_use]
    pub fn session_timeout(mut self, timeout: Duration) -> Self {
        self.group_settings().session_timeout_ms = as_i32(timeout.as_millis());
        self
    }

    /// The heartbeat interval in the classic protocol (`heartbeat.interval.ms`). Several heartbeats should fit into the
    /// session timeout.
    #[must_use]
    pub fn heartbeat_interval(mut self, interval: Duration) -> Self {
        let interval_ms = u64::try_from(interval.as_millis()).unwrap_or(u64::MAX);
        self.group_settings().heartbeat_interval_ms = interval_ms;
        self
    }

    /// A consumer that is not polled for this long leaves the group (`max.poll.interval.ms`).
    #[must_use]
    pub fn poll_interval_max(mut self, interval: Duration) -> Self {
        let interval_ms = u64::try_from(interval.as_millis()).unwrap_or(u64::MAX);
        self.settings.poll_interval_max_ms = interval_ms;
        self
    }

    /// The name that the brokers' logs, metrics and quotas know this client by (`client.id`).
    #[must_use]
    pub fn client_id(mut self, id: impl AsRef<str>) -> Self {
        self.client.connection.client_id = Some(Str::from(id.as_ref()));
        self
    }

    /// Sets `fetch.min.bytes`. A broker answers a fetch once it has this many bytes of records, or after
    /// [`ConsumerConfig::fetch_wait_max`].
    #[must_use]
    pub fn fetch_min_bytes(mut self, bytes: usize) -> Self {
        self.settings.fetch_min_bytes = as_i32(bytes);
        self
    }

    /// How long a broker may wait for [`ConsumerConfig::fetch_min_bytes`] (`fetch.max.wait.ms`).
    #[must_use]
    pub fn fetch_wait_max(mut self, wait: Duration) -> Self {
        self.settings.fetch_max_wait_ms = as_i32(wait.as_millis());
        self
    }

    /// The maximum bytes of records in a fetch response (`fetch.max.bytes`); a single batch may be larger.
    #[must_use]
    pub fn fetch_max_bytes(mut self, bytes: usize) -> Self {
        self.settings.fetch_max_bytes = as_i32(bytes);
        self
    }

    /// The maximum bytes per partition in a fetch response (`max.partition.fetch.bytes`).
    #[must_use]
    pub fn partition_fetch_bytes(mut self, bytes: usize) -> Self {
        self.settings.partition_fetch_bytes = as_i32(bytes);
        self
    }

    /// Where to begin without a committed offset (`auto.offset.reset`).
    #[must_use]
    pub fn offset_reset(mut self, reset: OffsetReset) -> Self {
        self.settings.offset_reset = reset;
        self
    }

    /// Sets `isolation.level`, which decides whether the consumer reads records of open and aborted transactions.
    #[must_use]
    pub fn isolation(mut self, isolation: Isolation) -> Self {
        self.settings.isolation = isolation;
        self
    }

    /// Sets the auto-commit interval (`auto.commit.interval.ms`). `None` disables auto-commit
    /// (`enable.auto.commit=false`).
    #[must_use]
    pub fn auto_commit(mut self, every: Option<Duration>) -> Self {
        self.settings.auto_commit_ms =
            every.map(|every| u64::try_from(every.as_millis()).unwrap_or(u64::MAX).max(1));
        self
    }

    /// Configures the consumer for committing its offsets in transactions: it reads only committed records, and
    /// auto-commit is off.
    #[must_use]
    pub fn for_transactions(self) -> Self {
        self.isolation(Isolation::ReadCommitted).auto_commit(None)
    }

    /// Reads from replicas in this rack, where the brokers allow it (`client.rack`).
    #[must_use]
    pub fn rack(mut self, rack: impl Into<String>) -> Self {
        self.settings.rack = Some(rack.into());
        self
    }

    /// The maximum number of records per poll (`max.poll.records`).
    #[must_use]
    pub fn poll_records_max(mut self, count: usize) -> Self {
        self.settings.poll_records_max = count;
        self
    }

    pub(super) fn check(&self) -> Result<(), ConfigError> {
        let settings = &self.settings;
        let wrong = |name, value, expected| Err(ConfigError::value(name, value, expected));
        if self.client.bootstrap.is_empty() {
            return Err(AddressError::Empty.into());
        }
        if settings.poll_records_max == 0 {
            return wrong("max.poll.records", "0", "1 or more");
        }
        let Some(group) = &settings.group else { return Ok(()) };
        if group.id.is_empty() {
            return wrong("group.id", "", "a name");
        }
        if group.protocol == GroupProtocol::Classic && group.assignors.is_empty() {
            return wrong("partition.assignment.strategy", "", "a strategy");
        }
        let session_ms = u64::try_from(group.session_timeout_ms).unwrap_or(0);
        if group.heartbeat_interval_ms >= session_ms {
            let value = group.heartbeat_interval_ms.to_string();
            return wrong("heartbeat.interval.ms", &value, "less than session.timeout.ms");
        }
        Ok(())
    }
}

/// Saturates at `i32::MAX`, the largest value that the protocol can carry.
fn as_i32(value: impl TryInto<i32>) -> i32 {
    value.try_into().unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_settings_apply_before_and_after_the_group_id_is_set() {
        let new = || ConsumerConfig::new("h:1").unwrap();
        let before = new().group_protocol(GroupProtocol::Classic).group("g");
        let after = new().group("g").group_protocol(GroupProtocol::Classic);
        assert_eq!(before.settings.group, after.settings.group);
        assert_eq!(after.settings.group.unwrap().protocol, GroupProtocol::Classic);
        let named = |config: ConsumerConfig| config.settings.group.unwrap();
        let timeout = Duration::from_secs(9);
        assert_eq!(
            named(new().session_timeout(timeout).group_instance_id("i").group("g")),
            named(new().group("g").group_instance_id("i").session_timeout(timeout))
        );
        let read = ConsumerConfig::from_properties([("session.timeout.ms", "9000")]).unwrap();
        let group = read.group("g").settings.group.unwrap();
        assert_eq!((group.session_timeout_ms, group.protocol), (9_000, GroupProtocol::Classic));
    }
}
