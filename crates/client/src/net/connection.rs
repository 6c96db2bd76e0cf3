//! Runs one open broker connection. Callers queue requests in the core and wait for the responses, while a background
//! task reads and writes the socket.
//!
//! A caller encodes its request under a short lock. If the request is small and no other write is in progress, the
//! caller also writes it, which saves a task switch. Otherwise the connection's task writes the accumulated requests.
//! No lock is held across an await. Requests in flight and unwritten bytes are both limited; a caller waits at either
//! limit.

mod login;
mod probe;
mod task;

pub(super) use probe::Siblings;

use super::meter::BrokerStats;
use super::security;
use super::transport::{Streams, Transport};
use crate::calls::{BoxFuture, Link};
use crate::core::limits::OUTBOX_BYTES_MAX;
use crate::core::{
    self, Address, Broker, BrokerVersions, CallError, ConnectionConfig, ConnectionError,
    RawResponse, SendError, SendOptions,
};
use bytes::Bytes;
use headwater_protocol::wire::Reader;
use headwater_protocol::{Message, Request};
use headwater_types::BrokerId;
use parking_lot::{Mutex, MutexGuard};
use std::collections::VecDeque;
use std::marker::PhantomData;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;
use task::run_connection;
use tokio::io::AsyncWrite;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// Up to this many bytes, the calling task writes to the socket directly. Larger output is written by the connection's
/// background task.
const INLINE_WRITE_BYTES_MAX: usize = 64 << 10;

pub(super) type Connecting<'a> = BoxFuture<'a, Result<Connection, CallError>>;

type Reply = oneshot::Sender<Result<RawResponse, ConnectionError>>;

/// Delivers a response to its caller, and frees the in-flight slot when dropped.
struct Waiter {
    reply: Reply,
    /// The request's in-flight slot. `None` for a SASL request, which needs no slot and is not counted.
    permit: Option<OwnedSemaphorePermit>,
    sent: Instant,
}

impl Waiter {
    fn new(reply: Reply, permit: Option<OwnedSemaphorePermit>) -> Self {
        Self { reply, permit, sent: Instant::now() }
    }
}

/// The parts of a client to which a connection reports.
pub(super) struct Owner {
    pub stats: Arc<BrokerStats>,
    pub siblings: Arc<Siblings>,
    /// The only broker that may respond, if the owner knows it.
    pub expected: Option<core::ExpectedBroker>,
}

struct State {
    core: core::Connection<Waiter>,
    /// When the connection task's timer fires.
    timer_ms: u64,
    /// The time at which the next SASL login is due. From then on, requests wait until that login has finished.
    /// `u64::MAX` without SASL.
    login_due_ms: u64,
    /// Whether the broker has answered a request after ApiVersions.
    has_responded: bool,
    /// When the broker last sent any bytes.
    received_ms: u64,
    /// Whether a caller's request has failed because the connection broke.
    has_failed_request: bool,
}

/// The socket's write side, used by one writer at a time.
struct WriteSide {
    /// `None` once the connection has ended. Dropping the writer closes the socket.
    writer: Option<Box<dyn AsyncWrite + Send + Unpin>>,
    /// Bytes that the socket has not accepted yet. They are written before the core's next output.
    unwritten: VecDeque<Bytes>,
}

struct Shared {
    state: Mutex<State>,
    /// Lock order: `write_side` before `state`.
    write_side: Mutex<WriteSide>,
    /// Notified when there is output for the connection's task to write.
    write_wanted: Notify,
    /// Notified when the core's queued output has been taken for writing.
    drained: Notify,
    /// Notified when the timer must fire earlier.
    timer: Notify,
    /// Notified when a caller needs a SASL login.
    login_wanted: Notify,
    /// Notified when a login has finished or the connection has closed.
    login_ended: Notify,
    permits: Arc<Semaphore>,
    started: Instant,
    broker: Broker,
    owner: Owner,
}

/// Aborts the task when the last handle is dropped.
struct Task(JoinHandle<()>);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// An open connection to a broker whose API versions are known. Clones share it; when the last one is dropped, the
/// socket is closed.
#[derive(Clone)]
pub struct Connection {
    shared: Arc<Shared>,
    versions: Arc<BrokerVersions>,
    task: Arc<Task>,
}

impl Connection {
    /// Opens a connection and asks the broker for its versions. Over a `Security` with SASL it also logs in, now and
    /// whenever the session is about to end. Must be called within a tokio runtime.
    ///
    /// Cancel-safe: if dropped early, the socket is closed.
    ///
    /// # Errors
    /// [`CallError::Connect`] with the reason for each address, or an error that
    /// [`is_authentication`](CallError::is_authentication).
    pub async fn open(
        transport: &dyn Transport,
        address: &Address,
        id: Option<BrokerId>,
        config: ConnectionConfig,
        connect_timeout: Duration,
    ) -> Result<Self, CallError> {
        let owner = Owner {
            stats: Arc::new(BrokerStats::new(Arc::default())),
            siblings: Arc::default(),
            expected: None,
        };
        Self::open_for(owner, transport, address, id, config, connect_timeout).await
    }

    #[inline(never)]
    pub(super) fn open_for<'a>(
        owner: Owner,
        transport: &'a dyn Transport,
        address: &'a Address,
        id: Option<BrokerId>,
        config: ConnectionConfig,
        connect_timeout: Duration,
    ) -> Connecting<'a> {
        Box::pin(Self::connect(owner, transport, address, id, config, connect_timeout))
    }

    async fn connect(
        owner: Owner,
        transport: &dyn Transport,
        address: &Address,
        id: Option<BrokerId>,
        config: ConnectionConfig,
        connect_timeout: Duration,
    ) -> Result<Self, CallError> {
        let broker = Broker { id, address: address.to_string() };
        let streams = transport.connect(address, connect_timeout).await.map_err(|error| {
            match security::refusal_in(&error) {
                Some(cause) => setup_error(broker.clone(), cause),
                None => CallError::Connect { broker: broker.clone(), reason: error.to_string() },
            }
        })?;
        let security =
            transport.security_settings().filter(|security| security.has_sasl()).cloned();
        let logs_in = security.is_some();
        let Streams { reader, writer } = streams;
        let started = Instant::now();
        let shared = Arc::new(Shared {
            write_side: Mutex::new(WriteSide { writer: Some(writer), unwritten: VecDeque::new() }),
            permits: Arc::new(Semaphore::new(config.in_flight_max)),
            state: Mutex::new(State {
                core: core::Connection::expecting(owner.expected.clone(), config, 0),
                timer_ms: 0,
                login_due_ms: if logs_in { 0 } else { u64::MAX },
                has_responded: false,
                received_ms: 0,
                has_failed_request: false,
            }),
            login_wanted: Notify::new(),
            login_ended: Notify::new(),
            write_wanted: Notify::new(),
            drained: Notify::new(),
            timer: Notify::new(),
            started,
            broker: broker.clone(),
            owner,
        });
        let (ready, negotiated) = oneshot::channel();
        let task = tokio::spawn(run_connection(Arc::clone(&shared), reader, ready, security));
        let task = Arc::new(Task(task));
        let versions = match negotiated.await {
            Ok(Ok(versions)) => versions,
            Ok(Err(error)) => return Err(setup_error(broker, error)),
            Err(_) => return Err(setup_error(broker, ConnectionError::Closed)),
        };
        if logs_in && let Some(error) = shared.wait_for_login().await.core.close_reason() {
            return Err(setup_error(broker, error.clone()));
        }
        Ok(Self { shared, versions, task })
    }

    /// The highest version of a request that both sides know.
    ///
    /// # Errors
    /// The client and the broker have no version of this API in common.
    pub fn version<R: Request>(&self) -> Result<i16, CallError> {
        Link::version::<R>(self)
    }

    /// Queues a request. Waits for queue capacity, but not for the response. Requests are sent in the order in which
    /// these calls return.
    ///
    /// Cancel-safe: if dropped early, nothing is sent.
    ///
    /// # Errors
    /// The connection cannot accept the request. Nothing was sent.
    pub async fn send<R: Request>(
        &self,
        request: &R,
        version: i16,
        timeout: Duration,
    ) -> Result<Pending<R>, CallError> {
        let failed = |cause: SendError| CallError::Send {
            broker: self.shared.broker.clone(),
            api: R::KEY,
            cause,
        };
        self.shared.wait_for_throttle().await;
        let permit = Arc::clone(&self.shared.permits)
            .acquire_owned()
            .await
            .map_err(|_| failed(SendError::Closed(ConnectionError::Closed)))?;
        self.shared.wait_for_capacity().await;
        let (reply, answer) = oneshot::channel();
        let options = SendOptions { version, timeout_ms: millis(timeout) };
        let state = self.shared.wait_for_login().await;
        self.shared
            .enqueue(state, request, options, Waiter::new(reply, Some(permit)))
            .map_err(failed)?;
        Ok(Pending { connection: self.clone(), response: answer, version, request: PhantomData })
    }

    /// Queues a request that has no response: Produce with acks=0. It is sent in order with the others, so a response
    /// to a later request shows that the broker has read it.
    ///
    /// Cancel-safe: if dropped early, nothing is sent.
    ///
    /// # Errors
    /// When the connection cannot take the request; nothing was sent then.
    pub async fn send_unanswered<R: Request>(
        &self,
        request: &R,
        version: i16,
    ) -> Result<(), CallError> {
        self.shared.wait_for_throttle().await;
        self.shared.wait_for_capacity().await;
        let sent = self.shared.wait_for_login().await.core.send_unanswered(request, version);
        sent.map_err(|cause| CallError::Send {
            broker: self.shared.broker.clone(),
            api: R::KEY,
            cause,
        })?;
        self.shared.owner.stats.requests.fetch_add(1, Relaxed);
        self.shared.write_or_wake();
        Ok(())
    }

    /// Sends a request and waits for its answer.
    ///
    /// If dropped early, the request may have been sent; its response is discarded.
    ///
    /// # Errors
    /// When the request was not sent, or no valid response arrived.
    pub async fn call<R: Request>(
        &self,
        request: &R,
        version: i16,
        timeout: Duration,
    ) -> Result<R::Response, CallError> {
        self.send(request, version, timeout).await?.await
    }

    /// Delays later requests by `throttle`, because the broker has throttled the client (KIP-219).
    pub fn throttled(&self, throttle: Duration) {
        let now_ms = self.shared.now_ms();
        self.shared.state.lock().core.throttled(now_ms, millis(throttle));
    }

    /// The sort key for choosing the least loaded connection: whether it is throttled, then the number of requests in
    /// flight.
    pub(super) fn load(&self) -> (bool, usize) {
        let state = self.shared.state.lock();
        (state.core.throttled_until_ms() > self.shared.now_ms(), state.core.in_flight())
    }

    /// Whether the connection is closed.
    pub fn is_closed(&self) -> bool {
        self.shared.state.lock().core.is_closed()
    }

    /// The API versions that the broker supports.
    pub fn versions(&self) -> &Arc<BrokerVersions> {
        &self.versions
    }

    /// The broker at the other end.
    pub fn broker(&self) -> &Broker {
        &self.shared.broker
    }
}

impl Link for Connection {
    type Pending<R: Request> = Pending<R>;

    fn broker(&self) -> &Broker {
        self.broker()
    }

    fn versions(&self) -> &Arc<BrokerVersions> {
        self.versions()
    }

    async fn send<R: Request + Sync>(
        &self,
        request: &R,
        version: i16,
        timeout: Duration,
    ) -> Result<Pending<R>, CallError> {
        self.send(request, version, timeout).await
    }

    async fn send_unanswered<R: Request + Sync>(
        &self,
        request: &R,
        version: i16,
    ) -> Result<(), CallError> {
        self.send_unanswered(request, version).await
    }

    fn throttled(&self, throttle: Duration) {
        self.throttled(throttle);
    }
}

/// Converts a failure during connection setup. An I/O error is reported as a failure to connect.
fn setup_error(broker: Broker, error: ConnectionError) -> CallError {
    match security::detect_tls_alert(error) {
        // An I/O error is retriable, because it is typical of a broker that is down or starting.
        ConnectionError::Io { message } => CallError::Connect { broker, reason: message },
        cause => {
            CallError::Connection { broker, api: headwater_protocol::ApiKey::ApiVersions, cause }
        }
    }
}

/// A pending response. It keeps the connection open.
pub struct Pending<R> {
    connection: Connection,
    response: oneshot::Receiver<Result<RawResponse, ConnectionError>>,
    version: i16,
    request: PhantomData<fn() -> R>,
}

impl<R: Request> Future for Pending<R> {
    type Output = Result<R::Response, CallError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let answer = ready!(Pin::new(&mut self.response).poll(cx));
        let broker = || self.connection.shared.broker.clone();
        let answer = answer.unwrap_or(Err(ConnectionError::Closed));
        let version = self.version;
        Poll::Ready(match answer {
            Ok(answer) => R::Response::decode(&mut Reader::new(answer.body), version)
                .inspect(|response| {
                    if let Ok(ms @ 1..) = u64::try_from(response.throttle_time_ms()) {
                        self.connection.throttled(Duration::from_millis(ms));
                    }
                })
                .map_err(|error| CallError::Decode {
                    broker: broker(),
                    api: R::KEY,
                    version,
                    reason: error.to_string(),
                }),
            Err(cause) => Err(CallError::Connection { broker: broker(), api: R::KEY, cause }),
        })
    }
}

impl Shared {
    fn now_ms(&self) -> u64 {
        millis(self.started.elapsed())
    }

    fn enqueue<R: Request>(
        &self,
        mut state: MutexGuard<'_, State>,
        request: &R,
        options: SendOptions,
        waiter: Waiter,
    ) -> Result<(), SendError> {
        let now_ms = self.now_ms();
        state.core.send(now_ms, request, options, waiter)?;
        self.owner.stats.requests.fetch_add(1, Relaxed);
        let due_ms = now_ms.saturating_add(options.timeout_ms);
        let earlier = due_ms < state.timer_ms;
        drop(state);
        self.write_or_wake();
        if earlier {
            self.timer.notify_one();
        }
        Ok(())
    }

    /// Writes the pending output directly if it is small and the socket accepts it at once. Otherwise wakes the task to
    /// write it.
    fn write_or_wake(&self) {
        let is_written = self.state.lock().core.output_bytes() <= INLINE_WRITE_BYTES_MAX
            && self.write_side.try_lock().is_some_and(|mut write_side| {
                let mut cx = Context::from_waker(Waker::noop());
                write_side.unwritten.is_empty()
                    && matches!(write_side.poll(&mut cx, self), Poll::Ready(Ok(())))
            });
        if !is_written {
            self.write_wanted.notify_one();
        }
    }

    /// Counts a request that failed. The first one also reports the broken connection, before any caller can retry.
    fn record_failed_request(&self, error: &ConnectionError) {
        let Owner { stats, siblings, .. } = &self.owner;
        stats.failed_requests.fetch_add(1, Relaxed);
        if std::mem::replace(&mut self.state.lock().has_failed_request, true) {
            return;
        }
        stats.record_failure(&self.broker, error);
        if let ConnectionError::TimedOut { waited_ms, .. } = error {
            siblings.probe(*waited_ms);
        }
    }

    /// Waits until the throttle time has passed.
    async fn wait_for_throttle(&self) {
        loop {
            let until_ms = self.state.lock().core.throttled_until_ms();
            if until_ms <= self.now_ms() {
                return;
            }
            tokio::time::sleep_until(self.at(until_ms)).await;
        }
    }

    /// Waits until the unwritten output is below its limit.
    async fn wait_for_capacity(&self) {
        loop {
            let mut drained = pin!(self.drained.notified());
            drained.as_mut().enable();
            {
                let state = self.state.lock();
                if state.core.is_closed() || state.core.output_bytes() < OUTBOX_BYTES_MAX {
                    return;
                }
            }
            drained.await;
        }
    }

    fn at(&self, ms: u64) -> Instant {
        self.started + Duration::from_millis(ms)
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connection")
            .field("broker", &self.shared.broker)
            .field("handles", &Arc::strong_count(&self.task))
            .finish_non_exhaustive()
    }
}
