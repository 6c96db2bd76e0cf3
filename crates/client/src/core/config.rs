//! The client's configuration.

use super::address::Address;
use super::connection::ConnectionConfig;
use super::retry::BackoffPolicy;
use headwater_protocol::wire::Str;
use std::time::Duration;

/// A client's bootstrap servers, timeouts and retry limits.
///
/// ```
/// use headwater_client::{ClientConfig, parse_bootstrap};
/// use std::time::Duration;
///
/// let config = ClientConfig::new(parse_bootstrap("localhost:9092")?)
///     .client_id("topic-janitor")
///     .request_timeout(Duration::from_secs(5));
/// # assert_eq!(config.request_timeout.as_secs(), 5);
/// # Ok::<(), headwater_client::AddressError>(())
/// ```
#[derive(Clone, Debug)]
pub struct ClientConfig {
    /// The bootstrap servers. Any one broker of the cluster is enough.
    pub bootstrap: Vec<Address>,
    /// The client's identity and the limits of each connection.
    pub connection: ConnectionConfig,
    /// How long opening a connection to one address may take.
    pub connect_timeout: Duration,
    /// The upper bound on the connect timeout. Each consecutive failure doubles the timeout, because the network may be
    /// slower than expected.
    pub connect_timeout_max: Duration,
    /// How long one request may take.
    pub request_timeout: Duration,
    /// How long a call may take with all its requests and retries.
    pub call_timeout: Duration,
    /// The maximum number of attempts for each item of a call while the item's broker is unreachable or drops the
    /// connection. This limit does not apply to retriable error responses, which are retried until the call times out.
    pub attempts_max: u32,
    /// The maximum number of attempts while no bootstrap address is reachable. With 1, the call fails without a retry.
    pub bootstrap_attempts_max: u32,
    /// The maximum number of attempts while a topic is reported as unknown.
    pub unknown_attempts_max: u32,
    /// The backoff between attempts.
    pub backoff: BackoffPolicy,
    /// The backoff between attempts to connect to a broker.
    pub reconnect_backoff: BackoffPolicy,
    /// `metadata.cluster.check.enable`: whether a broker must confirm the cluster id and node id that the metadata gives
    /// for its address (KIP-1242). Bootstrap servers, and brokers before Kafka 4.4, are not checked.
    pub checks_brokers: bool,
    /// The seed for backoff jitter. With `None` a random seed is used.
    pub seed: Option<u64>,
}

impl ClientConfig {
    /// Kafka's defaults, with these bootstrap servers.
    pub fn new(bootstrap: Vec<Address>) -> Self {
        Self {
            bootstrap,
            connection: ConnectionConfig {
                idle_ms_max: super::limits::ADMIN_IDLE_MS_MAX,
                ..ConnectionConfig::default()
            },
            connect_timeout: Duration::from_secs(10),
            connect_timeout_max: Duration::from_secs(30),
            request_timeout: Duration::from_secs(30),
            call_timeout: Duration::from_secs(60),
            attempts_max: u32::MAX,
            bootstrap_attempts_max: u32::MAX,
            unknown_attempts_max: 4,
            backoff: BackoffPolicy::default(),
            reconnect_backoff: BackoffPolicy::RECONNECT,
            checks_brokers: true,
            seed: None,
        }
    }
    /// Sets `client.id`, which brokers use in their logs and for quotas.
    #[must_use]
    pub fn client_id(mut self, id: impl Into<String>) -> Self {
        self.connection.client_id = Some(Str::from(id.into()));
        self
    }

    /// How long one request may take.
    #[must_use]
    pub fn request_timeout(self, timeout: Duration) -> Self {
        Self { request_timeout: timeout, ..self }
    }

    /// How long a call may take with all its requests and retries.
    #[must_use]
    pub fn call_timeout(self, timeout: Duration) -> Self {
        Self { call_timeout: timeout, ..self }
    }

    /// The settings for a new connection, with the ApiVersions timeout capped at the request timeout. Otherwise a
    /// frozen broker, which still accepts connections, would block the client for longer than the request timeout.
    pub fn of_connection(&self) -> ConnectionConfig {
        let request_ms = u64::try_from(self.request_timeout.as_millis()).unwrap_or(u64::MAX);
        let negotiation_timeout_ms = self.connection.negotiation_timeout_ms.min(request_ms);
        ConnectionConfig { negotiation_timeout_ms, ..self.connection.clone() }
    }

    /// The connect timeout after this many consecutive failures.
    #[cfg(feature = "net")]
    pub(crate) fn connect_timeout_after(&self, failures: u32) -> Duration {
        let longer = self.connect_timeout.saturating_mul(1 << failures.min(16));
        longer.min(self.connect_timeout_max).max(self.connect_timeout)
    }
}
