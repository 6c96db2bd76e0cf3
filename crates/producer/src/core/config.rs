//! The producer's configuration.

use super::limits::IDEMPOTENT_IN_FLIGHT_MAX;
use headwater_client::internal::core::IDLE_MS_MAX;
use headwater_client::{BackoffPolicy, ConfigError};
use headwater_protocol::records::{Codec, Compression, compress};
use std::sync::Arc;
use std::time::Duration;

/// The `acks` setting, which determines when a broker acknowledges a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Acks {
    /// The broker sends no acknowledgement. Records get no offset, and are lost if the broker does not accept them.
    None,
    /// `acks=1`: the leader acknowledges a batch after appending it to its own log.
    Leader,
    /// The leader acknowledges a batch once every in-sync replica has it.
    #[default]
    All,
}

impl Acks {
    /// The value of `acks` on the wire.
    pub const fn code(self) -> i16 {
        match self {
            Self::None => 0,
            Self::Leader => 1,
            Self::All => -1,
        }
    }
}

/// The producer's configuration. Each field's documentation gives the setting's name in Kafka's Java client;
/// [`ProducerConfig::from_properties`] accepts those names.
///
/// ```
/// use headwater_producer::{Codec, ProducerConfig};
/// use std::time::Duration;
///
/// let config = ProducerConfig::new("localhost:9092")
///     .client_id("web-shop")
///     .linger(Duration::from_millis(20))
///     .compression(Codec::Lz4);
/// config.check()?;
///
/// // Every setting is a field, too.
/// let patient = ProducerConfig { retries: 3, ..config };
/// # assert_eq!((patient.retries, &*patient.client_id), (3, "web-shop"));
/// # Ok::<(), headwater_producer::ConfigError>(())
/// ```
#[derive(Clone, Debug)]
pub struct ProducerConfig {
    /// `bootstrap.servers`: a comma-separated list of `HOST:PORT` addresses for the first connection.
    pub bootstrap_servers: String,
    /// `client.id`: identifies this producer in the brokers' logs and quotas.
    pub client_id: String,
    /// `acks`: when a record counts as written.
    pub acks: Acks,
    /// `enable.idempotence`: retries neither duplicate nor reorder batches. It requires `acks=all`.
    pub idempotence: bool,
    /// `linger.ms`: how long a batch waits for more records before it is sent.
    pub linger: Duration,
    /// `batch.size`: the uncompressed size in bytes at which a batch is full. A larger record gets a batch of its own.
    /// Memory is allocated as records arrive, not up front.
    pub batch_bytes: usize,
    /// `buffer.memory`: bytes of records that may wait for their acknowledgements; `send` waits
    /// while there is no room.
    pub buffer_bytes: usize,
    /// `max.request.size`: the maximum size in bytes of a request, and therefore of a record.
    pub request_bytes_max: usize,
    /// `compression.type`, with `compression.gzip.level` or `compression.zstd.level`.
    pub compression: Compression,
    /// `max.in.flight.requests.per.connection`: the maximum number of unanswered requests per broker. At most 5 with
    /// idempotence. Without it, more than 1 lets a retry reorder records.
    pub in_flight_max: usize,
    /// `retries`: the maximum number of retries for a batch. The delivery timeout also limits them.
    pub retries: u32,
    /// `delivery.timeout.ms`: how long a record may take from `send` to its acknowledgement.
    pub delivery_timeout: Duration,
    /// `request.timeout.ms`: how long a broker may take for an answer.
    pub request_timeout: Duration,
    /// `max.block.ms`: how long `send` waits for buffer space and topic metadata.
    pub block_max: Duration,
    /// `socket.connection.setup.timeout.ms`: how long opening a connection may take.
    pub connect_timeout: Duration,
    /// `socket.connection.setup.timeout.max.ms`: the cap on the connect timeout, which doubles with each consecutive
    /// failure.
    pub connect_timeout_max: Duration,
    /// `metadata.cluster.check.enable`: whether a broker must confirm its cluster id and node id (KIP-1242).
    pub checks_brokers: bool,
    /// `connections.max.idle.ms`: how long a connection may be idle before it is closed;
    /// [`Duration::MAX`] leaves it open.
    pub connection_idle_max: Duration,
    /// `retry.backoff.ms` and `retry.backoff.max.ms`: the backoff between attempts.
    pub backoff: BackoffPolicy,
    /// `reconnect.backoff.ms` and `reconnect.backoff.max.ms`: waits between attempts to connect to a
    /// broker.
    pub reconnect_backoff: BackoffPolicy,
    /// `metadata.max.age.ms`: the interval between periodic metadata refreshes.
    pub metadata_max_age: Duration,
    /// `metadata.max.idle.ms`: how long the producer keeps refreshing the metadata of an idle topic.
    pub metadata_max_idle: Duration,
    /// `partitioner.ignore.keys`: keys do not decide the partition.
    pub ignore_keys: bool,
    /// `partitioner.adaptive.partitioning.enable`: partitions with longer queues get fewer records.
    pub adaptive_partitioning: bool,
    /// `partitioner.availability.timeout.ms`: once a partition's oldest batch has waited this long for its broker,
    /// keyless records go to other partitions if any are available (KIP-794). It has no effect if it is zero (the
    /// default) or adaptive partitioning is off.
    pub availability_timeout: Duration,
    /// `client.rack`: the producer's rack, or an empty string.
    pub rack: String,
    /// `partitioner.rack.aware`: keyless records go to partitions whose leader is in that rack, while one is available.
    pub is_rack_aware: bool,
    /// A custom partitioner, consulted first for records without an explicit partition.
    pub partitioner: Option<Arc<dyn super::CustomPartitioner>>,
    /// `interceptor.classes`: interceptors that see each record and its outcome, called in this order.
    pub interceptors: Vec<Arc<dyn super::ProducerInterceptor>>,
    /// The seed for random choices (partitions, jitter); `None` takes a seed from the system.
    pub seed: Option<u64>,
}

impl ProducerConfig {
    /// The defaults of Kafka's Java client, except for a larger batch size.
    pub fn new(bootstrap_servers: impl Into<String>) -> Self {
        Self {
            bootstrap_servers: bootstrap_servers.into(),
            client_id: "headwater-producer".to_owned(),
            acks: Acks::All,
            idempotence: true,
            linger: Duration::from_millis(5),
            batch_bytes: 128 * 1024,
            buffer_bytes: 32 * 1024 * 1024,
            request_bytes_max: 1024 * 1024,
            compression: Codec::None.into(),
            in_flight_max: IDEMPOTENT_IN_FLIGHT_MAX,
            retries: u32::MAX,
            delivery_timeout: Duration::from_secs(120),
            request_timeout: Duration::from_secs(30),
            block_max: Duration::from_secs(60),
            connect_timeout: Duration::from_secs(10),
            connect_timeout_max: Duration::from_secs(30),
            checks_brokers: true,
            connection_idle_max: Duration::from_millis(IDLE_MS_MAX),
            backoff: BackoffPolicy::default(),
            reconnect_backoff: BackoffPolicy::RECONNECT,
            metadata_max_age: Duration::from_secs(300),
            metadata_max_idle: Duration::from_secs(300),
            ignore_keys: false,
            adaptive_partitioning: true,
            availability_timeout: Duration::ZERO,
            rack: String::new(),
            is_rack_aware: false,
            partitioner: None,
            interceptors: Vec::new(),
            seed: None,
        }
    }

    /// Sets [`client_id`](Self::client_id), the name in the brokers' logs.
    #[must_use]
    pub fn client_id(self, id: impl Into<String>) -> Self {
        Self { client_id: id.into(), ..self }
    }

    /// Sets when a record counts as written. Any value other than [`Acks::All`] disables idempotence.
    #[must_use]
    pub fn acks(self, acks: Acks) -> Self {
        Self { acks, idempotence: self.idempotence && acks == Acks::All, ..self }
    }

    /// Sets how long a batch waits for more records.
    #[must_use]
    pub fn linger(self, linger: Duration) -> Self {
        Self { linger, ..self }
    }

    /// Sets the codec, alone or with a level.
    #[must_use]
    pub fn compression(self, compression: impl Into<Compression>) -> Self {
        Self { compression: compression.into(), ..self }
    }

    /// Sets `buffer.memory`: the maximum total size of the records that are not yet acknowledged.
    #[must_use]
    pub fn buffer_bytes(self, buffer_bytes: usize) -> Self {
        Self { buffer_bytes, ..self }
    }

    /// Sets how long the producer waits for a broker's response.
    #[must_use]
    pub fn request_timeout(self, request_timeout: Duration) -> Self {
        Self { request_timeout, ..self }
    }

    /// Sets how long a record may take from `send` to its acknowledgement.
    #[must_use]
    pub fn delivery_timeout(self, delivery_timeout: Duration) -> Self {
        Self { delivery_timeout, ..self }
    }

    /// Sets how long `send` waits for buffer space and topic metadata.
    #[must_use]
    pub fn block_max(self, block_max: Duration) -> Self {
        Self { block_max, ..self }
    }

    /// Adds an interceptor, which runs after the existing ones.
    #[must_use]
    pub fn interceptor(mut self, interceptor: impl super::ProducerInterceptor) -> Self {
        self.interceptors.push(Arc::new(interceptor));
        self
    }

    /// Checks that the settings are consistent.
    ///
    /// # Errors
    /// The first conflict between settings, or a codec that was not compiled in.
    pub fn check(&self) -> Result<(), ConfigError> {
        let conflict = |what| Err(ConfigError::Conflict { what });
        if self.idempotence && self.acks != Acks::All {
            return conflict("enable.idempotence=true needs acks=all; set it to false for less");
        }
        self.check_in_flight()?;
        if self.idempotence && self.retries == 0 {
            return conflict("enable.idempotence=true needs retries; leave them at their default");
        }
        if self.in_flight_max == 0 {
            return conflict("max.in.flight.requests.per.connection must be at least 1");
        }
        if self.delivery_timeout < self.linger.saturating_add(self.request_timeout) {
            return conflict(
                "delivery.timeout.ms must be at least linger.ms and request.timeout.ms together",
            );
        }
        if self.is_rack_aware && self.rack.trim().is_empty() {
            return conflict("partitioner.rack.aware=true needs client.rack");
        }
        compress(self.compression, b"").map_err(ConfigError::Compression)?;
        Ok(())
    }

    /// Rejects more than five requests in flight with idempotence, because brokers detect duplicates only among a
    /// producer's last five batches.
    pub(super) fn check_in_flight(&self) -> Result<(), ConfigError> {
        if self.idempotence && self.in_flight_max > IDEMPOTENT_IN_FLIGHT_MAX {
            return Err(ConfigError::Conflict {
                what: "more than 5 max.in.flight.requests.per.connection need enable.idempotence=false: \
                       an idempotent producer has 5 at most",
            });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problem(change: impl FnOnce(&mut ProducerConfig)) -> String {
        let mut config = ProducerConfig::new("h:1");
        change(&mut config);
        config.check().map_or_else(|error| error.to_string(), |()| String::new())
    }

    #[test]
    fn conflicting_settings_are_rejected() {
        assert_eq!(problem(|_| {}), "");
        assert!(problem(|config| config.acks = Acks::Leader).contains("acks=all"));
        assert!(problem(|config| config.in_flight_max = 6).contains("5 at most"));
        assert!(problem(|config| config.in_flight_max = 0).contains("at least 1"));
        let short = Duration::from_secs(30);
        assert!(problem(|config| config.delivery_timeout = short).contains("delivery.timeout.ms"));
        assert!(problem(|config| config.retries = 0).contains("needs retries"));
        let level = Compression { codec: Codec::Gzip, level: Some(99) };
        assert!(problem(|config| config.compression = level).contains("level 99"));
    }

    #[test]
    fn weaker_settings_are_allowed_without_idempotence() {
        let fine = problem(|config| {
            config.idempotence = false;
            config.acks = Acks::None;
            config.in_flight_max = 100;
        });
        assert_eq!(fine, "");
    }
}
