//! Connects the client libraries to the simulated network instead of real sockets. There is one connection for each
//! broker and `Purpose`. It is opened on demand, and reopened with backoff after a failure.

use super::super::{NetworkAction, bytes_of, check_disconnect};
use crate::agenda::{MS, Micros};
use crate::network::{MachineId, PipeId};
use crate::oracle::Oracle;
use headwater_client::internal::calls::{Brokers, Link, Peer};
use headwater_client::internal::core::{
    Backoff, Connection, Event, RawResponse, Repeats, SendOptions,
};
use headwater_client::{
    Address, Broker, BrokerVersions, CallError, ClientConfig, Cluster, ConnectionError, SendError,
};
use headwater_protocol::wire::Reader;
use headwater_protocol::{ApiKey, Message, Request};
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::future::{Future, poll_fn};
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

/// Selects one of several connections to the same broker, so that long polls do not block other requests.
pub type Purpose = u8;

/// The key of a connection: its purpose and its peer.
type SlotKey = (Purpose, Peer);

/// Passes a response to the future that waits for it.
type ResponseCell = Arc<Mutex<Option<Result<RawResponse, ConnectionError>>>>;

/// All connections of one simulated client. The requests of its producer or consumer core are sent through this pool.
#[derive(Clone, Debug)]
pub struct ConnectionPool {
    purpose: Purpose,
    config: Arc<ClientConfig>,
    seed: u64,
    shared: Arc<Mutex<Shared>>,
}

#[derive(Debug)]
struct Shared {
    now: Micros,
    /// The earliest wake-up time requested since the last `set_now`.
    timer_ms: u64,
    cluster: Arc<Cluster>,
    repeats: Repeats,
    slots: BTreeMap<SlotKey, Slot>,
    /// Connections that were requested and have no `PipeId` yet.
    requested: VecDeque<SlotKey>,
    open: BTreeMap<PipeId, OpenConnection>,
    actions: Vec<NetworkAction>,
}

/// The state of the connection for one peer and purpose.
#[derive(Debug)]
struct Slot {
    broker: Broker,
    state: State,
    backoff: Backoff,
    not_before_ms: u64,
    /// The number of failed connection attempts. If it rises while a caller waits, the caller can return `last_error`
    /// instead of making its own attempt.
    failures: u64,
    last_error: Option<CallError>,
}

#[derive(Clone, Debug)]
enum State {
    Idle,
    Requested,
    Opening { pipe: PipeId, until_ms: u64 },
    Negotiating,
    Ready { pipe: PipeId, versions: Arc<BrokerVersions> },
}

#[derive(Debug)]
struct OpenConnection {
    key: SlotKey,
    connection: Connection<ResponseCell>,
}

impl ConnectionPool {
    /// Creates an empty connection pool for one client.
    pub fn new(config: ClientConfig, seed: u64, now: Micros) -> Self {
        let shared = Shared {
            now,
            timer_ms: u64::MAX,
            cluster: Arc::default(),
            repeats: Repeats::default(),
            slots: BTreeMap::new(),
            requested: VecDeque::new(),
            open: BTreeMap::new(),
            actions: Vec::new(),
        };
        let shared = Arc::new(Mutex::new(shared));
        Self { purpose: 0, config: Arc::new(config), seed, shared }
    }

    /// Returns a handle to the same pool that uses the separate connections reserved for `purpose`.
    pub fn for_purpose(&self, purpose: Purpose) -> Self {
        Self { purpose, ..self.clone() }
    }

    /// Sets the simulated time, and clears the wake-up timer. Futures that are still pending rearm the timer when they
    /// are polled.
    pub fn set_now(&self, now: Micros) {
        let mut shared = self.shared.lock();
        shared.now = now;
        shared.timer_ms = u64::MAX;
    }

    /// Requests a wake-up no later than `ms`.
    pub fn wake_at_ms(&self, ms: u64) {
        let mut shared = self.shared.lock();
        shared.timer_ms = shared.timer_ms.min(ms);
    }

    /// The time of the next timer or deadline.
    pub fn wakes_at(&self) -> Option<Micros> {
        let shared = self.shared.lock();
        let openings = shared.slots.values().filter_map(|slot| match slot.state {
            State::Opening { until_ms, .. } => Some(until_ms),
            _ => None,
        });
        let answers = shared.open.values().filter_map(|open| open.connection.deadline_ms());
        let due_ms = openings.chain(answers).fold(shared.timer_ms, u64::min);
        (due_ms < u64::MAX).then(|| due_ms.saturating_mul(MS))
    }

    /// Times out overdue connection attempts and requests.
    pub fn tick(&self, name: &dyn Fn() -> String, oracle: &mut Oracle) {
        let shared = &mut *self.shared.lock();
        let now_ms = shared.now / MS;
        for slot in shared.slots.values_mut() {
            if let State::Opening { pipe, until_ms } = slot.state
                && until_ms <= now_ms
            {
                shared.actions.push(NetworkAction::Close(pipe));
                slot.not_connected(now_ms, "no connection in time");
            }
        }
        for open in shared.open.values_mut() {
            open.connection.tick(now_ms);
        }
        shared.deliver_responses(name, oracle);
    }

    /// Assigns the simulated socket `pipe` to the oldest connection request that has none yet.
    pub fn connecting(&self, pipe: PipeId) {
        let shared = &mut *self.shared.lock();
        let until_ms = shared.now / MS + millis(self.config.connect_timeout);
        let key = shared.requested.pop_front();
        let slot = key.and_then(|key| shared.slots.get_mut(&key));
        match slot.filter(|slot| matches!(slot.state, State::Requested)) {
            Some(slot) => slot.state = State::Opening { pipe, until_ms },
            // The program that requested the connection has ended meanwhile.
            None => shared.actions.push(NetworkAction::Close(pipe)),
        }
    }

    /// Handles an established connection.
    pub fn connected(&self, pipe: PipeId) {
        let shared = &mut *self.shared.lock();
        let opening =
            |slot: &Slot| matches!(slot.state, State::Opening { pipe: asked, .. } if asked == pipe);
        let Some((&key, slot)) = shared.slots.iter_mut().find(|(_, slot)| opening(slot)) else {
            return;
        };
        slot.state = State::Negotiating;
        let connection = Connection::new(self.config.of_connection(), shared.now / MS);
        shared.open.insert(pipe, OpenConnection { key, connection });
    }

    /// Handles received bytes.
    pub fn receive(
        &self,
        pipe: PipeId,
        bytes: &[u8],
        name: &dyn Fn() -> String,
        oracle: &mut Oracle,
    ) {
        let shared = &mut *self.shared.lock();
        if let Some(open) = shared.open.get_mut(&pipe) {
            open.connection.received_bytes(shared.now / MS, bytes);
            shared.deliver_responses(name, oracle);
        }
    }

    /// Handles a connection that was closed or could not be established.
    pub fn closed(&self, pipe: PipeId, name: &dyn Fn() -> String, oracle: &mut Oracle) {
        let shared = &mut *self.shared.lock();
        let now_ms = shared.now / MS;
        for slot in shared.slots.values_mut() {
            if matches!(slot.state, State::Opening { pipe: asked, .. } if asked == pipe) {
                shared.actions.push(NetworkAction::Close(pipe));
                slot.not_connected(now_ms, "refused");
            }
        }
        if let Some(open) = shared.open.get_mut(&pipe) {
            open.connection.close(ConnectionError::ClosedByPeer);
            shared.deliver_responses(name, oracle);
        }
    }

    /// Closes all connections and resets the client, because the program restarts.
    pub fn restart(&mut self, seed: u64) {
        self.seed = seed;
        let shared = &mut *self.shared.lock();
        for slot in shared.slots.values() {
            if let State::Opening { pipe, .. } = slot.state {
                shared.actions.push(NetworkAction::Close(pipe));
            }
        }
        for pipe in std::mem::take(&mut shared.open).into_keys() {
            shared.actions.push(NetworkAction::Close(pipe));
        }
        shared.slots.clear();
        shared.cluster = Arc::default();
    }

    /// Takes the pending network actions.
    pub fn take_actions(&self) -> Vec<NetworkAction> {
        let shared = &mut *self.shared.lock();
        for (&pipe, open) in &mut shared.open {
            if let Some(bytes) = bytes_of(open.connection.take_output()) {
                shared.actions.push(NetworkAction::Send(pipe, bytes));
            }
        }
        std::mem::take(&mut shared.actions)
    }
}

impl Shared {
    /// Delivers responses to the futures that wait for them.
    fn deliver_responses(&mut self, name: &dyn Fn() -> String, oracle: &mut Oracle) {
        let now_ms = self.now / MS;
        let mut over = Vec::new();
        for (&pipe, open) in &mut self.open {
            let mut slot = self.slots.get_mut(&open.key);
            while let Some(event) = open.connection.poll_event() {
                match event {
                    Event::Ready(versions) => {
                        if let Some(slot) = &mut slot {
                            slot.state = State::Ready { pipe, versions };
                            slot.backoff.succeeded();
                        }
                    }
                    Event::Answered { token, answer: response } => {
                        *token.lock() = Some(Ok(response))
                    }
                    Event::Failed { token, error, .. } => *token.lock() = Some(Err(error)),
                    Event::Closed(error) => {
                        check_disconnect(&error, None, name, oracle);
                        over.push(pipe);
                        if let Some(slot) = &mut slot {
                            slot.handle_close(now_ms, pipe, error);
                        }
                    }
                }
            }
        }
        for pipe in over {
            self.open.remove(&pipe);
            self.actions.push(NetworkAction::Close(pipe));
        }
    }

    fn wait_until(&mut self, ms: u64) {
        self.timer_ms = self.timer_ms.min(ms);
    }
}

impl Slot {
    fn not_connected(&mut self, now_ms: u64, reason: &str) {
        let (broker, reason) = (self.broker.clone(), reason.to_owned());
        self.failed(now_ms, CallError::Connect { broker, reason });
    }

    fn failed(&mut self, now_ms: u64, error: CallError) {
        self.state = State::Idle;
        self.not_before_ms = now_ms + self.backoff.failed();
        self.failures += 1;
        self.last_error = Some(error);
    }

    /// Updates the slot after its connection has closed. A close during version negotiation counts as a failed attempt.
    fn handle_close(&mut self, now_ms: u64, pipe: PipeId, cause: ConnectionError) {
        match &self.state {
            State::Ready { pipe: current, .. } if *current == pipe => self.state = State::Idle,
            State::Negotiating => {
                let (broker, api) = (self.broker.clone(), ApiKey::ApiVersions);
                self.failed(now_ms, CallError::Connection { broker, api, cause });
            }
            _ => {}
        }
    }
}

impl Brokers for ConnectionPool {
    type Link = PooledConnection;

    fn config(&self) -> &ClientConfig {
        &self.config
    }

    fn seed(&self) -> u64 {
        self.seed
    }

    fn cluster(&self) -> Arc<Cluster> {
        Arc::clone(&self.shared.lock().cluster)
    }

    fn update_cluster(&self, change: impl FnOnce(&Cluster) -> Option<Cluster>) {
        let mut shared = self.shared.lock();
        if let Some(next) = change(&shared.cluster) {
            shared.cluster = Arc::new(next);
        }
    }

    fn with_repeats<T>(&self, act: impl FnOnce(&mut Repeats) -> T) -> T {
        act(&mut self.shared.lock().repeats)
    }

    fn forget_gone_brokers(&self) {
        let shared = &mut *self.shared.lock();
        let cluster = &shared.cluster;
        shared.slots.retain(|(_, peer), _| match peer {
            Peer::Broker(id) => cluster.broker(*id).is_some(),
            Peer::Bootstrap(_) => true,
        });
    }

    fn rebootstrap(&self) {
        let shared = &mut *self.shared.lock();
        shared.cluster = Arc::default();
        shared.slots.clear();
    }

    fn connected(&self) -> Option<PooledConnection> {
        let shared = self.shared.lock();
        let mut own = shared.slots.iter().filter(|((purpose, _), _)| *purpose == self.purpose);
        own.find_map(|(_, slot)| self.connection(slot))
    }

    fn open(
        &self,
        peer: Peer,
        address: &Address,
    ) -> impl Future<Output = Result<PooledConnection, CallError>> + Send {
        let id = match peer {
            Peer::Broker(id) => Some(id),
            Peer::Bootstrap(_) => None,
        };
        let broker = Broker { id, address: address.to_string() };
        let mut failures = None;
        poll_fn(move |_| self.poll_open(peer, &broker, &mut failures))
    }

    fn now_ms(&self) -> u64 {
        self.shared.lock().now / MS
    }

    fn sleep_until(&self, ms: u64) -> impl Future<Output = ()> + Send {
        poll_fn(move |_| {
            let mut shared = self.shared.lock();
            if shared.now / MS >= ms {
                return Poll::Ready(());
            }
            shared.wait_until(ms);
            Poll::Pending
        })
    }
}

impl ConnectionPool {
    fn connection(&self, slot: &Slot) -> Option<PooledConnection> {
        let State::Ready { pipe, versions } = &slot.state else { return None };
        let (broker, versions) = (slot.broker.clone(), Arc::clone(versions));
        Some(PooledConnection { shared: Arc::clone(&self.shared), pipe: *pipe, broker, versions })
    }

    fn poll_open(
        &self,
        peer: Peer,
        broker: &Broker,
        failures_before: &mut Option<u64>,
    ) -> Poll<Result<PooledConnection, CallError>> {
        let shared = &mut *self.shared.lock();
        let now_ms = shared.now / MS;
        let key = (self.purpose, peer);
        let slot = shared.slots.entry(key).or_insert_with(|| Slot {
            broker: broker.clone(),
            state: State::Idle,
            backoff: Backoff::new(self.config.backoff, self.seed),
            not_before_ms: 0,
            failures: 0,
            last_error: None,
        });
        if let Some(wire) =
            self.connection(slot).filter(|wire| wire.broker.address == broker.address)
        {
            return Poll::Ready(Ok(wire));
        }
        let failures = *failures_before.get_or_insert(slot.failures);
        if slot.failures > failures
            && let Some(error) = slot.last_error.clone()
        {
            return Poll::Ready(Err(error));
        }
        if matches!(slot.state, State::Idle | State::Ready { .. }) {
            if slot.not_before_ms <= now_ms {
                slot.broker = broker.clone();
                slot.state = State::Requested;
                shared.requested.push_back(key);
                shared.actions.push(NetworkAction::Connect(machine_of(broker)));
            } else {
                let not_before_ms = slot.not_before_ms;
                shared.wait_until(not_before_ms);
            }
        }
        Poll::Pending
    }
}

/// A handle to one broker connection in the pool.
#[derive(Clone, Debug)]
pub struct PooledConnection {
    shared: Arc<Mutex<Shared>>,
    pipe: PipeId,
    broker: Broker,
    versions: Arc<BrokerVersions>,
}

impl PooledConnection {
    /// Calls `act` once the connection accepts requests.
    fn when_open<T>(
        &self,
        api: ApiKey,
        mut act: impl FnMut(&mut Connection<ResponseCell>, u64) -> Result<T, SendError>,
    ) -> Poll<Result<T, CallError>> {
        let shared = &mut *self.shared.lock();
        let now_ms = shared.now / MS;
        let failed = |cause| CallError::Send { broker: self.broker.clone(), api, cause };
        let Some(open) = shared.open.get_mut(&self.pipe) else {
            return Poll::Ready(Err(failed(SendError::Closed(ConnectionError::ClosedByPeer))));
        };
        let quiet_until_ms = open.connection.throttled_until_ms();
        if quiet_until_ms > now_ms {
            shared.wait_until(quiet_until_ms);
            return Poll::Pending;
        }
        match act(&mut open.connection, now_ms) {
            // Wait until a response frees an in-flight slot.
            Err(SendError::Full { .. }) => Poll::Pending,
            outcome => Poll::Ready(outcome.map_err(failed)),
        }
    }
}

impl Link for PooledConnection {
    type Pending<R: Request> = Pending<R>;

    fn broker(&self) -> &Broker {
        &self.broker
    }

    fn versions(&self) -> &Arc<BrokerVersions> {
        &self.versions
    }

    fn send<R: Request + Sync>(
        &self,
        request: &R,
        version: i16,
        timeout: Duration,
    ) -> impl Future<Output = Result<Pending<R>, CallError>> + Send {
        let options = SendOptions { version, timeout_ms: millis(timeout) };
        poll_fn(move |_| {
            let cell = ResponseCell::default();
            let sent = self.when_open(R::KEY, |connection, now_ms| {
                connection.send(now_ms, request, options, Arc::clone(&cell))
            });
            let broker = || self.broker.clone();
            sent.map_ok(|()| Pending { broker: broker(), cell, version, request: PhantomData })
        })
    }

    fn send_unanswered<R: Request + Sync>(
        &self,
        request: &R,
        version: i16,
    ) -> impl Future<Output = Result<(), CallError>> + Send {
        poll_fn(move |_| {
            self.when_open(R::KEY, |connection, _| connection.send_unanswered(request, version))
        })
    }

    fn throttled(&self, throttle: Duration) {
        let shared = &mut *self.shared.lock();
        if let Some(open) = shared.open.get_mut(&self.pipe) {
            open.connection.throttled(shared.now / MS, millis(throttle));
        }
    }
}

/// A future for a response.
pub struct Pending<R> {
    broker: Broker,
    cell: ResponseCell,
    version: i16,
    request: PhantomData<fn() -> R>,
}

impl<R: Request> Future for Pending<R> {
    type Output = Result<R::Response, CallError>;

    fn poll(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Some(response) = self.cell.lock().take() else { return Poll::Pending };
        let (broker, api, version) = (self.broker.clone(), R::KEY, self.version);
        Poll::Ready(match response {
            Err(cause) => Err(CallError::Connection { broker, api, cause }),
            Ok(response) => {
                let read = R::Response::decode(&mut Reader::new(response.body), version);
                read.map_err(|error| {
                    let reason = error.to_string();
                    CallError::Decode { broker, api, version, reason }
                })
            }
        })
    }
}

/// Returns the simulated machine that the broker runs on.
fn machine_of(broker: &Broker) -> MachineId {
    let host = broker.address.rsplit_once(':').map_or("", |(host, _)| host);
    MachineId::of_host(host).unwrap_or(MachineId(0))
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
