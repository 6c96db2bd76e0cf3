//! The connections to a cluster's brokers, and the cached metadata.
//!
//! The client keeps one connection per broker. It connects on first use, and reconnects with backoff after a failure.
//! It prefers the brokers listed in Metadata, and uses the bootstrap addresses at the start and when none of those
//! brokers is reachable.

use super::connection::{Connecting, Connection, Owner, Siblings};
use super::environment;
use super::meter::BrokerMeter;
use super::security::Security;
use super::transport::{TcpTransport, Transport};
use crate::calls::erased::{Erased, ErasedResults, Indexed};
use crate::calls::{self, BoxFuture, Brokers, Peer};
use crate::core::{
    Address, AdminError, Backoff, Broker, CallError, ClientConfig, Cluster, Destination,
    ExpectedBroker, MetadataRequestFor, Operation, Repeats, Route,
};
use headwater_protocol::Request;
use headwater_types::BrokerId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// A client of one cluster. Its futures may be dropped at any time: a request that was already sent may still take
/// effect, and the connections stay usable. Clones share connections and metadata; dropping the last one closes the
/// connections.
#[derive(Clone)]
pub struct Client {
    inner: Arc<Inner>,
}

struct Inner {
    common: Arc<Common>,
    slots: Mutex<BTreeMap<Peer, Arc<Slot>>>,
}

/// The state that a client shares with the clients created from it by `with_own_connections`.
struct Common {
    config: ClientConfig,
    transport: Box<dyn Transport>,
    started: Instant,
    seed: u64,
    cluster: Mutex<Arc<Cluster>>,
    repeats: Mutex<Repeats>,
    /// Brokers to which the last attempt to connect has failed, with the reason.
    unreachable: Mutex<BTreeMap<BrokerId, CallError>>,
    meter: BrokerMeter,
    siblings: Arc<Siblings>,
}

/// Holds one connection. Its lock is held while connecting, so that concurrent callers open only one connection.
struct Slot {
    connecting: tokio::sync::Mutex<ReconnectBackoff>,
    state: Mutex<SlotState>,
}

struct ReconnectBackoff {
    backoff: Backoff,
    not_before: Instant,
}

#[derive(Default)]
struct SlotState {
    /// The connection and its remote address.
    current: Option<(Address, Connection)>,
    /// The number of failed connection attempts; `last_error` has the latest error. A caller that sees this count grow
    /// while waiting for another caller's attempt returns that error instead of trying again.
    failures: u64,
    last_error: Option<CallError>,
}

impl Client {
    /// Creates a client that uses plain TCP. It does not connect yet.
    pub fn new(config: ClientConfig) -> Self {
        Self::with_transport(config, Box::new(TcpTransport))
    }

    /// Creates a client that uses TLS, SASL authentication or both.
    pub fn with_security(config: ClientConfig, security: Security) -> Self {
        Self::with_transport(config, Box::new(security))
    }

    /// The client's TLS and SASL settings, for creating another client of the same cluster.
    pub fn security(&self) -> Security {
        self.inner.common.transport.security_settings().cloned().unwrap_or_default()
    }

    /// A client over a custom transport.
    pub fn with_transport(config: ClientConfig, transport: Box<dyn Transport>) -> Self {
        let seed = config.seed.unwrap_or_else(environment::seed);
        let common = Common {
            meter: BrokerMeter::new(config.connection.client_id.as_deref().unwrap_or_default()),
            siblings: Arc::default(),
            config,
            transport,
            started: Instant::now(),
            seed,
            cluster: Mutex::new(Arc::default()),
            repeats: Mutex::default(),
            unreachable: Mutex::default(),
        };
        let slots = Mutex::new(BTreeMap::new());
        Self { inner: Arc::new(Inner { common: Arc::new(common), slots }) }
    }

    /// A client that shares this one's metadata cache but has its own connections. A broker answers a connection's
    /// requests in order, so a slow request, such as a long poll or a JoinGroup, would block those sent after it.
    #[must_use]
    pub fn with_own_connections(&self) -> Self {
        let common = Arc::clone(&self.inner.common);
        Self { inner: Arc::new(Inner { common, slots: Mutex::new(BTreeMap::new()) }) }
    }

    /// The transport of the client's connections, with its TLS and SASL settings.
    pub fn transport(&self) -> &dyn Transport {
        self.inner.common.transport.as_ref()
    }

    /// The client's configuration.
    pub fn config(&self) -> &ClientConfig {
        &self.inner.common.config
    }

    /// The currently cached cluster metadata.
    pub fn cluster(&self) -> Arc<Cluster> {
        Arc::clone(&self.inner.common.cluster.lock())
    }

    /// The brokers whose last connection attempt failed, with the error. The client retries as long as a call needs
    /// them, so a waiting program can use this to tell its user why it waits.
    pub fn unreachable_brokers(&self) -> BTreeMap<BrokerId, CallError> {
        self.inner.common.unreachable.lock().clone()
    }

    /// Updates the cached metadata with information from a response, e.g. a leader hint (KIP-951).
    pub fn update_cluster(&self, change: impl FnOnce(&Cluster) -> Option<Cluster>) {
        let mut cluster = self.inner.common.cluster.lock();
        if let Some(next) = change(&cluster) {
            *cluster = Arc::new(next);
        }
    }

    /// Fetches metadata from any broker and caches it.
    ///
    /// Cancel-safe: if dropped early, the cached metadata is unchanged.
    ///
    /// # Errors
    /// When no broker can be reached, or none answers.
    pub async fn refresh(&self, topics: &MetadataRequestFor) -> Result<(), CallError> {
        self.boxed_refresh(topics).await
    }

    /// Asks any broker for the coordinators of `groups`, and caches them.
    ///
    /// Cancel-safe: if dropped early, the coordinators found so far stay cached.
    ///
    /// # Errors
    /// When no broker can be reached, or none answers. A group without a coordinator is not an error here; the cached
    /// metadata shows that it has none.
    pub async fn find_coordinators(&self, groups: &[String]) -> Result<(), CallError> {
        self.boxed_find_coordinators(groups).await
    }

    /// A connection to the broker for `destination`. Fetches metadata if the cache does not identify that broker.
    ///
    /// Cancel-safe.
    ///
    /// # Errors
    /// When there is no such broker, or connecting fails.
    pub async fn connection_to(&self, destination: &Destination) -> Result<Connection, CallError> {
        self.boxed_connection_to(destination).await
    }

    /// Sends one request in the highest version that both sides support, and waits for its response. Does not retry.
    ///
    /// If dropped early, the request may still take effect. Its response is discarded, and other callers still get
    /// theirs.
    ///
    /// # Errors
    /// The first error that occurred.
    pub async fn call<R: Request + Sync>(
        &self,
        destination: &Destination,
        request: &R,
    ) -> Result<R::Response, CallError> {
        let connection = self.connection_to(destination).await?;
        let version = connection.version::<R>()?;
        connection.call(request, version, self.config().request_timeout).await
    }

    /// A connection to the broker that `route` selects.
    ///
    /// Cancel-safe: if dropped early, a connection attempt in progress is abandoned.
    ///
    /// # Errors
    /// When connecting fails.
    pub async fn connection(&self, route: Route) -> Result<Connection, CallError> {
        self.boxed_connection(route).await
    }

    /// Runs an operation with retries, until each of its keys has a result or the client's call timeout expires.
    ///
    /// If dropped early, requests may have been sent, and their outcome is unknown.
    pub async fn run<O: Operation>(
        &self,
        operation: O,
    ) -> BTreeMap<O::Key, Result<O::Value, AdminError>> {
        let operation = Arc::new(Indexed::new(operation));
        operation.typed(self.boxed_run(operation.clone()).await)
    }

    /// Milliseconds since the client was created. The client passes this time to its state machines.
    pub fn now_ms(&self) -> u64 {
        u64::try_from(self.inner.common.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Converts a time on the `now_ms` clock to the runtime's clock.
    pub fn at(&self, ms: u64) -> Instant {
        // Cap a distant deadline, which never expires anyway, so that it cannot overflow.
        self.inner.common.started + Duration::from_millis(ms.min(u64::from(u32::MAX) * 1_000))
    }

    pub(super) fn meter(&self) -> &BrokerMeter {
        &self.inner.common.meter
    }

    async fn open_slot(
        &self,
        slot: &Slot,
        peer: Peer,
        address: &Address,
    ) -> Result<Connection, CallError> {
        let failures_before = slot.state.lock().failures;
        let mut opening = slot.connecting.lock().await;
        if let Some(connection) = slot.live_at(address) {
            return Ok(connection);
        }
        if let Some(error) = slot.failed_since(failures_before) {
            return Err(error);
        }
        tokio::time::sleep_until(opening.not_before).await;
        let id = match peer {
            Peer::Broker(id) => Some(id),
            Peer::Bootstrap(_) => None,
        };
        let config = &self.inner.common.config;
        let transport = self.inner.common.transport.as_ref();
        let connection = config.of_connection();
        let timeout = config.connect_timeout_after(opening.backoff.failures());
        let (stats, siblings) = (self.meter().broker(id), &self.inner.common.siblings);
        let expected = self.expected_at(id, address);
        let owner = Owner { stats: Arc::clone(&stats), siblings: Arc::clone(siblings), expected };
        let mut opened =
            Connection::open_for(owner, transport, address, id, connection, timeout).await;
        if let Ok(connection) = &opened
            && slot.may_lack_login()
            && !transport.security_settings().is_some_and(Security::has_sasl)
            && let Err(error) = connection.check_needs_no_login().await
        {
            opened = Err(error);
        }
        if let Some(id) = id {
            let mut unreachable = self.inner.common.unreachable.lock();
            match &opened {
                Ok(_) => unreachable.remove(&id),
                Err(error) => unreachable.insert(id, error.clone()),
            };
        }
        match opened {
            Ok(connection) => {
                tracing::debug!(broker = %connection.broker(), "connected");
                opening.backoff.succeeded();
                siblings.add(&connection);
                slot.state.lock().current = Some((address.clone(), connection.clone()));
                Ok(connection)
            }
            Err(error) => {
                let wait = Duration::from_millis(opening.backoff.failed());
                opening.not_before = Instant::now() + wait;
                slot.record_failure(error.clone());
                stats.record_failure(&Broker { id, address: address.to_string() }, &error);
                Err(error)
            }
        }
    }

    /// The broker that must respond at `address`. Another one counts as a failure to connect, so the client learns
    /// nothing from a cluster that has taken over the address. A bootstrap server is never checked, because it defines
    /// the cluster, also after a cut-over.
    fn expected_at(&self, id: Option<BrokerId>, address: &Address) -> Option<ExpectedBroker> {
        let config = self.config();
        if !config.checks_brokers || config.bootstrap.contains(address) {
            return None;
        }
        Some(ExpectedBroker { cluster_id: self.cluster().cluster_id()?.into(), id: id? })
    }

    fn slot(&self, peer: Peer) -> Arc<Slot> {
        let mut slots = self.inner.slots.lock();
        let slot = slots.entry(peer).or_insert_with(|| {
            let common = &self.inner.common;
            let backoff = Backoff::new(common.config.reconnect_backoff, common.seed);
            Arc::new(Slot {
                connecting: tokio::sync::Mutex::new(ReconnectBackoff {
                    backoff,
                    not_before: Instant::now(),
                }),
                state: Mutex::default(),
            })
        });
        Arc::clone(slot)
    }
}

/// These functions keep the futures of a client out of the crates that await them. See [`BoxFuture`].
impl Client {
    #[inline(never)]
    fn boxed_refresh<'a>(
        &'a self,
        topics: &'a MetadataRequestFor,
    ) -> BoxFuture<'a, Result<(), CallError>> {
        Box::pin(calls::refresh(self, topics))
    }

    #[inline(never)]
    fn boxed_find_coordinators<'a>(
        &'a self,
        groups: &'a [String],
    ) -> BoxFuture<'a, Result<(), CallError>> {
        Box::pin(calls::find_coordinators(self, groups))
    }

    #[inline(never)]
    fn boxed_connection_to<'a>(&'a self, destination: &'a Destination) -> Connecting<'a> {
        Box::pin(calls::connection_to(self, destination))
    }

    #[inline(never)]
    fn boxed_connection(&self, route: Route) -> Connecting<'_> {
        Box::pin(calls::connection(self, route))
    }

    #[inline(never)]
    fn boxed_open<'a>(
        &'a self,
        slot: &'a Slot,
        peer: Peer,
        address: &'a Address,
    ) -> Connecting<'a> {
        Box::pin(self.open_slot(slot, peer, address))
    }

    #[inline(never)]
    fn boxed_run(&self, operation: Arc<dyn Erased<Connection>>) -> BoxFuture<'_, ErasedResults> {
        Box::pin(calls::run_erased(self, operation))
    }
}

impl Brokers for Client {
    type Link = Connection;

    fn config(&self) -> &ClientConfig {
        self.config()
    }

    fn seed(&self) -> u64 {
        self.inner.common.seed
    }

    fn cluster(&self) -> Arc<Cluster> {
        self.cluster()
    }

    fn update_cluster(&self, change: impl FnOnce(&Cluster) -> Option<Cluster>) {
        self.update_cluster(change);
    }

    fn with_repeats<T>(&self, act: impl FnOnce(&mut Repeats) -> T) -> T {
        act(&mut self.inner.common.repeats.lock())
    }

    /// Forgets the brokers that are no longer in the metadata. Each connection closes when its last user drops it.
    fn forget_gone_brokers(&self) {
        let cluster = self.cluster();
        self.inner.slots.lock().retain(|peer, _| match peer {
            Peer::Broker(id) => cluster.broker(*id).is_some(),
            Peer::Bootstrap(_) => true,
        });
        let mut unreachable = self.inner.common.unreachable.lock();
        unreachable.retain(|id, _| cluster.broker(*id).is_some());
    }

    fn rebootstrap(&self) {
        tracing::info!("told to use the bootstrap servers again");
        *self.inner.common.cluster.lock() = Arc::default();
        self.inner.slots.lock().clear();
    }

    fn connected(&self) -> Option<Connection> {
        let slots = self.inner.slots.lock();
        // Avoid a stalled or throttled connection if there is another.
        slots.values().filter_map(|slot| slot.live()).min_by_key(Connection::load)
    }

    async fn open(&self, peer: Peer, address: &Address) -> Result<Connection, CallError> {
        let slot = self.slot(peer);
        match slot.live_at(address) {
            Some(connection) => Ok(connection),
            None => self.boxed_open(&slot, peer, address).await,
        }
    }

    fn now_ms(&self) -> u64 {
        self.now_ms()
    }

    async fn sleep_until(&self, ms: u64) {
        tokio::time::sleep_until(self.at(ms)).await;
    }
}

impl Slot {
    fn live(&self) -> Option<Connection> {
        self.live_if(|_| true)
    }

    fn live_at(&self, address: &Address) -> Option<Connection> {
        self.live_if(|to| to == address)
    }

    fn live_if(&self, leads_there: impl Fn(&Address) -> bool) -> Option<Connection> {
        let state = self.state.lock();
        let (to, connection) = state.current.as_ref()?;
        (leads_there(to) && !connection.is_closed()).then(|| connection.clone())
    }

    /// Whether the last connection ended in a way that suggests that the listener requires SASL.
    fn may_lack_login(&self) -> bool {
        let state = self.state.lock();
        match &state.current {
            Some((_, connection)) => connection.was_closed_without_response(),
            None => state.last_error.as_ref().is_some_and(CallError::is_authentication),
        }
    }

    fn record_failure(&self, error: CallError) {
        let mut state = self.state.lock();
        state.current = None;
        state.failures += 1;
        state.last_error = Some(error);
    }

    /// The latest error, if another attempt has failed since the failure count was `failures`.
    fn failed_since(&self, failures: u64) -> Option<CallError> {
        let state = self.state.lock();
        if state.failures > failures { state.last_error.clone() } else { None }
    }
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let peers = self.inner.slots.lock().len();
        f.debug_struct("Client")
            .field("bootstrap", &self.inner.common.config.bootstrap)
            .field("peers", &peers)
            .finish_non_exhaustive()
    }
}
