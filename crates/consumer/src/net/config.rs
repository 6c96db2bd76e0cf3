//! How to reach the cluster and how to read from it.

use super::properties;
use crate::core::{
    ConsumerInterceptor, GroupProtocol, GroupSettings, Isolation, OffsetReset, Settings,
};
use headwater_client::{AddressError, ClientConfig, ConfigError, parse_bootstrap};
use headwater_protocol::wire::Str;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

/// How a consumer finds its cluster, and how it reads. Every setting has the Java client's meaning
/// and default; the most used ones have a method, all are fields of the two parts.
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
    /// Connections: where, how long, how often.
    pub client: ClientConfig,
    /// Reading, and the group.
    pub settings: Settings,
    /// What was said of a group before it was named.
    pub(super) nameless: Option<GroupSettings>,
}

/// Reads the text of a `consumer.properties`, as [`ConsumerConfig::from_properties`].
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
        let entries = headwater_types::properties::parse(text)?;
        Self::from_properties(entries.into_iter().map(|entry| (entry.key, entry.value)))
    }
}

impl ConsumerConfig {
    /// The defaults, for a cluster that is found at `host:port`, several with commas.
    ///
    /// # Errors
    /// [`ConfigError::Bootstrap`] where that is no address.
    pub fn new(bootstrap: &str) -> Result<Self, ConfigError> {
        Ok(Self {
            // A consumer keeps idle connections longer than an admin client.
            client: ClientConfig {
                connection: Default::default(),
                ..ClientConfig::new(parse_bootstrap(bootstrap)?)
            },
            settings: Settings::default(),
            nameless: None,
        })
    }

    /// Reads Java's names and values, as in a `consumer.properties`. What only makes sense in a JVM
    /// (deserializers, JMX) is passed over. Without `group.protocol`, settings that only
    /// the classic protocol knows, like `partition.assignment.strategy`, choose that one.
    ///
    /// # Errors
    /// The first property that is unknown or has no such value.
    pub fn from_properties<K: AsRef<str>, V: AsRef<str>>(
        properties: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Self, ConfigError> {
        properties::read(properties)
    }

    /// Has somebody see records and commits (`interceptor.classes`).
    #[must_use]
    pub fn interceptor(mut self, interceptor: impl ConsumerInterceptor) -> Self {
        self.settings.interceptors.push(Arc::new(interceptor));
        self
    }

    /// Makes the consumer a member of a group, or lets it keep its offsets there (`group.id`).
    #[must_use]
    pub fn group(mut self, id: impl Into<String>) -> Self {
        let id = id.into();
        match &mut self.settings.group {
            Some(group) => group.id = id,
            none => {
                let said = self.nameless.take().unwrap_or_else(|| GroupSettings::new(""));
                *none = Some(GroupSettings { id, ..said });
            }
        }
        self
    }

    /// The group's settings, also while it has no name: then they wait for one.
    pub(super) fn group_settings(&mut self) -> &mut GroupSettings {
        match &mut self.settings.group {
            Some(group) => group,
            None => self.nameless.get_or_insert_with(|| GroupSettings::new("")),
        }
    }

    /// Shares partitions by this protocol (`group.protocol`). Without a group it means nothing, as the
    /// other settings of groups.
    #[must_use]
    pub fn group_protocol(mut self, protocol: GroupProtocol) -> Self {
        self.group_settings().protocol = protocol;
        self
    }

    /// Makes this a static member (`group.instance.id`): one that comes back under the same name within
    /// the session timeout has its partitions again, and the others notice nothing. Each member needs a
    /// name of its own.
    #[must_use]
    pub fn group_instance_id(mut self, id: impl Into<String>) -> Self {
        self.group_settings().instance_id = Some(id.into());
        self
    }

    /// After such a silence the group takes the member for gone (`session.timeout.ms`). Only the classic
    /// protocol lets members say that; with the new one it is the group's own config.
    #[must_use]
    pub fn session_timeout(mut self, timeout: Duration) -> Self {
        self.group_settings().session_timeout_ms = as_i32(timeout.as_millis());
        self
    }

    /// How often a member of the classic protocol says that it is there (`heartbeat.interval.ms`): several
    /// times within the session timeout.
    #[must_use]
    pub fn heartbeat_interval(mut self, interval: Duration) -> Self {
        let interval_ms = u64::try_from(interval.as_millis()).unwrap_or(u64::MAX);
        self.group_settings().heartbeat_interval_ms = interval_ms;
        self
    }

    /// An application that asks for no records so long leaves the group (`max.poll.interval.ms`).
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

    /// A broker answers when it has so many bytes of records (`fetch.min.bytes`), or after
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

    /// Bytes of records in one answer (`fetch.max.bytes`); a single batch may be larger.
    #[must_use]
    pub fn fetch_max_bytes(mut self, bytes: usize) -> Self {
        self.settings.fetch_max_bytes = as_i32(bytes);
        self
    }

    /// The same for each partition in it (`max.partition.fetch.bytes`).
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

    /// Which records of transactions are read (`isolation.level`).
    #[must_use]
    pub fn isolation(mut self, isolation: Isolation) -> Self {
        self.settings.isolation = isolation;
        self
    }

    /// Commits what is done that often by itself (`auto.commit.interval.ms`), or never
    /// (`enable.auto.commit=false`).
    #[must_use]
    pub fn auto_commit(mut self, every: Option<Duration>) -> Self {
        self.settings.auto_commit_ms =
            every.map(|every| u64::try_from(every.as_millis()).unwrap_or(u64::MAX).max(1));
        self
    }

    /// Sets the consumer up for transactions that commit its offsets: it reads only committed records, and commits nothing
    /// by itself.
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

    /// Gives at most so many records at a time (`max.poll.records`).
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

/// What is more than the protocol can say means as much as it can.
fn as_i32(value: impl TryInto<i32>) -> i32 {
    value.try_into().unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_said_of_a_group_counts_before_it_is_named_and_after() {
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
