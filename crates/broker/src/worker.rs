//! Runs a worker thread: a single-threaded tokio runtime that serves its connections and passes their requests to the
//! node's `Worker`.

use crate::connection::serve;
use crate::connection_quotas::ConnectionSlot;
use crate::faults::InjectedFaults;
use crate::frame_budget::FrameBudget;
use crate::latency::RequestTimestamps;
use crate::logins::LOGIN_FRAME_BYTES_MAX;
use crate::mailbox::{Mailbox, Message};
use crate::receive::{ReceiveError, Received, Receiver};
use crate::security::{Session, handshake};
use crate::shared::{RefusalReason, Shared};
use crate::testing::intercept::Interception;
use bytes::{Bytes, BytesMut};
use headwater_node::internal::Wake;
use headwater_node::{
    ConnectionId, FrameError, Outbox, Reply, RequestContext, Ticket, Worker, WorkerId,
};
use headwater_security::tls::ListenerTls;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio::runtime::LocalOptions;
use tokio::sync::Notify;

/// How often connections check whether they have been idle or slow for too long.
const SWEEP_EVERY: Duration = Duration::from_secs(5);
/// The minimum interval between two checks for idle or slow connections, however short `connections.max.idle.ms` is.
const SWEEP_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// How long a stopping broker waits for ready responses to be sent.
const STOP_TIME_MAX: Duration = Duration::from_secs(5);
/// How long a TLS handshake may take, unless `connections.max.idle.ms` is less.
const HANDSHAKE_TIME_MAX_MS: u64 = 30_000;

/// The state that the tasks of one worker thread share.
pub(crate) struct WorkerShell {
    shared: Arc<Shared>,
    index: usize,
    worker: RefCell<Worker>,
    out: RefCell<Outbox>,
    /// Notified when a connection has work other than socket I/O.
    wakeups: RefCell<BTreeMap<ConnectionId, Rc<Notify>>>,
    /// The read buffer that all of this worker's connections share.
    buffer: RefCell<BytesMut>,
    /// When the timer for request deadlines fires, in monotonic ms. This may be before the earliest deadline, but never
    /// after it.
    timer_ms: Cell<u64>,
    deadline_changed: Notify,
    stopping: Cell<bool>,
    drained: Notify,
    frame_bytes_max: usize,
    idle_max_ms: u64,
}

/// The body of a worker thread. Runs until it receives `Message::Stop`.
pub(crate) fn run(shared: Arc<Shared>, index: u16) -> std::io::Result<()> {
    let _ends = shared.mailboxes.get(usize::from(index)).map(|mine| MailboxGuard(Arc::clone(mine)));
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_io().enable_time().build_local(LocalOptions::default())?;
    shared.idleness.watch(runtime.metrics());
    let settings = shared.node.network_settings();
    let shell = Rc::new(WorkerShell {
        index: usize::from(index),
        worker: RefCell::new(Worker::new(WorkerId(index))),
        out: RefCell::default(),
        wakeups: RefCell::default(),
        buffer: RefCell::default(),
        timer_ms: Cell::new(u64::MAX),
        deadline_changed: Notify::new(),
        stopping: Cell::new(false),
        drained: Notify::new(),
        frame_bytes_max: settings.request_bytes_max,
        idle_max_ms: settings.idle_max_ms,
        shared,
    });
    // Run these loops directly rather than as spawned tasks, so that a panic in one ends the thread and stops the
    // broker.
    runtime.block_on(async {
        tokio::select! {
            () = receive_messages(Rc::clone(&shell)) => {}
            () = expire_deadlines(Rc::clone(&shell)) => {}
            () = sweep(Rc::clone(&shell)) => {}
        }
    });
    Ok(())
}

/// Ensures that a worker gets no new connections after it exits, for whatever reason.
struct MailboxGuard(Arc<Mailbox>);

impl Drop for MailboxGuard {
    fn drop(&mut self) {
        self.0.end();
    }
}

async fn receive_messages(shell: Rc<WorkerShell>) {
    let Some(mailbox) = shell.shared.mailboxes.get(shell.index).map(Arc::clone) else { return };
    let mut messages = Vec::new();
    loop {
        mailbox.receive(&mut messages).await;
        for message in messages.drain(..) {
            match message {
                Message::Accepted { stream, listener, peer, slot } => {
                    shell.accept(stream, listener, peer, slot);
                }
                Message::Resume(ticket, wake) => shell.resume(ticket, wake),
                Message::Recheck => {
                    shell.deadline_changed.notify_one();
                    shell.wake_all_connections();
                }
                Message::Stop => shell.stopping.set(true),
            }
        }
        shell.end_round();
        if shell.stopping.get() {
            shell.wake_all_connections();
            let drained = async {
                while !shell.wakeups.borrow().is_empty() {
                    shell.drained.notified().await;
                }
            };
            if tokio::time::timeout(STOP_TIME_MAX, drained).await.is_err() {
                tracing::warn!("some connections did not take their last answers in time");
            }
            return;
        }
    }
}

async fn expire_deadlines(shell: Rc<WorkerShell>) {
    loop {
        let next = shell.worker.borrow().next_deadline();
        shell.timer_ms.set(next.unwrap_or(u64::MAX));
        let changed = shell.deadline_changed.notified();
        match next {
            None => changed.await,
            Some(deadline_ms) => {
                let at = tokio::time::Instant::from_std(shell.shared.clock.instant_at(deadline_ms));
                tokio::select! {
                    () = tokio::time::sleep_until(at) => shell.expire(),
                    () = changed => {}
                }
            }
        }
    }
}

async fn sweep(shell: Rc<WorkerShell>) {
    let every =
        SWEEP_EVERY.min(Duration::from_millis(shell.idle_max_ms / 4).max(SWEEP_INTERVAL_MIN));
    let mut turns = tokio::time::interval(every);
    loop {
        turns.tick().await;
        shell.wake_all_connections();
    }
}

impl WorkerShell {
    fn accept(
        self: &Rc<Self>,
        stream: std::net::TcpStream,
        listener: Arc<str>,
        peer: std::net::SocketAddr,
        slot: ConnectionSlot,
    ) {
        let stream = match TcpStream::from_std(stream) {
            Ok(stream) => stream,
            Err(error) => {
                tracing::warn!(%error, "an accepted connection could not be registered");
                self.connection_gone();
                return;
            }
        };
        let tls = self.shared.certificates.of(&listener).map(|current| current.get());
        let id = self
            .worker
            .borrow_mut()
            .connect(|id| RequestContext::anonymous(id, listener, peer.ip()));
        let guarded = self
            .worker
            .borrow_mut()
            .connection(id)
            .map(|new| self.shared.logins.require_login(new));
        if let Some(Err(error)) = guarded {
            tracing::warn!(%error, "the system gives no random numbers for a login");
            return self.remove_connection(id);
        }
        self.wakeups.borrow_mut().insert(id, Rc::new(Notify::new()));
        let shell = Rc::clone(self);
        tokio::task::spawn_local(async move {
            serve(shell, id, stream, tls, peer.ip()).await;
            drop(slot);
        });
    }

    /// Completes the TLS handshake of a new connection, and sets the connection's principal from the client's
    /// certificate.
    pub async fn accept_tls(
        &self,
        id: ConnectionId,
        stream: TcpStream,
        tls: Arc<ListenerTls>,
        peer: IpAddr,
    ) -> Option<(TcpStream, Box<Session>)> {
        let wakeup = self.wakeup(id)?;
        let stop = async {
            while !self.is_stopping() {
                wakeup.notified().await;
            }
        };
        let time_max = Duration::from_millis(self.idle_max_ms.min(HANDSHAKE_TIME_MAX_MS));
        let (stream, session) = tokio::select! {
            secured = handshake(&self.shared, &tls, stream, peer, time_max) => secured?.into_inner(),
            () = stop => return None,
        };
        // Take the principal from the certificate only if no SASL login is pending. On SASL_SSL, the login determines
        // the principal.
        if self.login_frame_bytes_max(id).is_none() {
            let principal = tls.principal(session.peer_certificates()).inspect_err(|error| {
                self.report_refused(
                    peer,
                    &RefusalReason {
                        kind: "certificates without a user",
                        reason: error.to_string(),
                    },
                );
            });
            self.worker.borrow_mut().connection(id)?.context.principal =
                principal.ok()?.as_str().into();
        }
        Some((stream, Box::new(Session::new(session))))
    }

    /// Hands one frame to the node, unless a test has injected its response.
    pub fn handle(
        &self,
        id: ConnectionId,
        frame: Bytes,
        injected: Option<Reply>,
    ) -> Result<(), FrameError> {
        let now = self.shared.clock.now();
        let mut worker = self.worker.borrow_mut();
        if let Some(refusal) = injected {
            return worker.respond(id, refusal);
        }
        let begun = worker.has_quotas().then(Instant::now);
        let handled =
            worker.handle_frame(&self.shared.node, id, frame, now, &mut self.out.borrow_mut());
        if let Some(begun) = begun {
            worker.charge_time(id, begun.elapsed(), now);
        }
        self.advance_timer(&worker);
        handled
    }

    /// Moves the request deadline timer if the next deadline is earlier. It is not moved for a later one, because most
    /// requests complete before their deadline and each new timer costs system calls.
    fn advance_timer(&self, worker: &Worker) {
        if let Some(due_ms) = worker.next_deadline().filter(|due_ms| *due_ms < self.timer_ms.get())
        {
            self.timer_ms.set(due_ms);
            self.deadline_changed.notify_one();
        }
    }

    /// Finishes a batch of handled requests: starts the fsyncs for their writes, and runs the follow-up work that they
    /// queued in the outbox.
    pub fn end_round(&self) {
        let own = self.deliver(u16::try_from(self.index).ok());
        if !own.is_empty() {
            own.into_iter().for_each(|(ticket, wake)| self.resume(ticket, wake));
            // Send any further wake-ups through the mailbox, so that resumed requests cannot starve other connections.
            self.deliver(None);
        }
    }

    /// Tells the node that a batch of requests is handled, and runs the work queued in the outbox. Returns the wake-ups
    /// for the parked requests of `worker`.
    fn deliver(&self, worker: Option<u16>) -> Vec<(Ticket, Wake)> {
        let ended = catch_unwind(AssertUnwindSafe(|| {
            let mut out = self.out.borrow_mut();
            self.shared.node.end_round(&mut out);
            self.shared.deliver_on(worker, &mut out)
        }));
        ended.unwrap_or_else(|_| {
            // Stop the broker, because the panic may have skipped required work, such as starting a disk sync.
            self.shared.set_fatal_error("a round of requests could not be ended");
            Vec::new()
        })
    }

    /// Resumes a request. A panic closes only that request's connection.
    fn resume(&self, ticket: Ticket, wake: Wake) {
        let now = self.shared.clock.now();
        let waits = self.worker.borrow().connection_of(ticket);
        let begun = self.worker.borrow().has_quotas().then(Instant::now);
        let resumed = catch_unwind(AssertUnwindSafe(|| {
            self.worker.borrow_mut().handle_wake(
                &self.shared.node,
                ticket,
                wake,
                now,
                &mut self.out.borrow_mut(),
            )
        }));
        if let Some((begun, id)) = begun.zip(waits) {
            self.worker.borrow().charge_time(id, begun.elapsed(), now);
        }
        self.advance_timer(&self.worker.borrow());
        match (resumed, waits) {
            (Ok(ready), _) => {
                if let Some(id) = ready {
                    self.wake_connection(id);
                }
            }
            (Err(_), Some(id)) => {
                tracing::error!(connection = id.0, "a request panicked when it was resumed");
                self.worker.borrow_mut().abandon(id, ticket);
                self.wake_connection(id);
            }
            (Err(_), None) => self.shared.set_fatal_error("a wake of no request panicked"),
        }
    }

    fn expire(&self) {
        let now = self.shared.clock.now();
        loop {
            // Avoid `while let`, because it would keep the worker borrowed during the loop's body.
            let expired = self.worker.borrow_mut().pop_expired(now);
            let Some(ticket) = expired else { break };
            self.resume(ticket, Wake::Deadline);
        }
        self.end_round();
    }

    fn wake_connection(&self, id: ConnectionId) {
        if let Some(wakeup) = self.wakeups.borrow().get(&id) {
            wakeup.notify_one();
        }
    }

    fn wake_all_connections(&self) {
        for wakeup in self.wakeups.borrow().values() {
            wakeup.notify_one();
        }
    }

    pub fn wakeup(&self, id: ConnectionId) -> Option<Rc<Notify>> {
        self.wakeups.borrow().get(&id).cloned()
    }

    /// Passes the responses that are next in order to `take`. Returns how many requests remain, and whether the node
    /// wants the connection closed because a request cannot be answered.
    pub fn take_responses(&self, id: ConnectionId, take: impl FnMut(Reply)) -> (usize, bool) {
        let mut worker = self.worker.borrow_mut();
        let Some(connection) = worker.connection(id) else { return (0, false) };
        std::iter::from_fn(|| connection.pop_ready()).for_each(take);
        (connection.in_flight(), connection.is_closing())
    }

    /// Whether another request may be read.
    pub fn has_capacity(&self, id: ConnectionId) -> bool {
        self.worker.borrow_mut().connection(id).is_some_and(|connection| connection.has_room())
    }

    /// Whether this request may start now, or must wait for earlier requests on its connection.
    pub fn may_begin(&self, id: ConnectionId, frame: &[u8]) -> bool {
        let mut worker = self.worker.borrow_mut();
        worker.connection(id).is_some_and(|connection| connection.may_begin(frame))
    }

    /// Returns the frame size limit for a connection that has not completed SASL authentication, or `None` if no login
    /// is pending.
    pub fn login_frame_bytes_max(&self, id: ConnectionId) -> Option<usize> {
        Some(
            self.worker
                .borrow_mut()
                .connection(id)?
                .login_frame_bytes_max()?
                .min(LOGIN_FRAME_BYTES_MAX),
        )
    }

    /// The reason why a closing connection's login failed, if it did.
    pub fn login_refusal_reason(&self, id: ConnectionId) -> Option<RefusalReason> {
        let reason = self.worker.borrow_mut().connection(id)?.login_failure()?;
        Some(RefusalReason { kind: "failed logins", reason })
    }

    pub fn in_flight(&self, id: ConnectionId) -> usize {
        self.worker.borrow_mut().connection(id).map_or(0, |connection| connection.in_flight())
    }

    /// Reads once from a socket into the worker's shared buffer. If set, `login_frame_bytes_max` overrides the normal
    /// frame size limit.
    pub fn read(
        &self,
        login_frame_bytes_max: Option<usize>,
        receiver: &mut Receiver,
        stream: &TcpStream,
        tls: Option<&mut Session>,
        frames: &mut Vec<Bytes>,
    ) -> Result<Received, ReceiveError> {
        let frame_bytes_max = login_frame_bytes_max.unwrap_or(self.frame_bytes_max);
        receiver.read(stream, tls, &mut self.buffer.borrow_mut(), frame_bytes_max, frames)
    }

    pub fn budget(&self) -> &FrameBudget {
        &self.shared.budget
    }

    pub fn faults(&self) -> &InjectedFaults {
        &self.shared.faults
    }

    /// Returns the fault that a test has injected for this request.
    pub fn intercept(&self, frame: &Bytes) -> Option<Interception> {
        self.shared.faults.intercept(&self.shared.node, frame)
    }

    /// Logs why a connection was rejected or closed.
    pub fn report_refused(&self, peer: IpAddr, refusal_reason: &RefusalReason) {
        self.shared.report_refused(peer, refusal_reason);
    }

    /// Records the latencies of requests whose responses have just been sent.
    pub fn record_latencies(&self, answered: impl Iterator<Item = RequestTimestamps>, now_us: u64) {
        if let Some(latencies) = self.shared.latencies.get(self.index) {
            answered.for_each(|request| latencies.record(request, now_us));
        }
    }

    /// Counts a request as waiting for its response.
    pub fn begin_wait(&self, api_key: i16) {
        if let Some(latencies) = self.shared.latencies.get(self.index) {
            latencies.begin_wait(api_key);
        }
    }

    /// Stops counting a request as waiting.
    pub fn end_wait(&self, api_key: i16) {
        if let Some(latencies) = self.shared.latencies.get(self.index) {
            latencies.end_wait(api_key);
        }
    }

    /// The real time elapsed since the broker started, in ms. Connection timeouts use it.
    pub fn elapsed_ms(&self) -> u64 {
        self.shared.clock.elapsed_ms()
    }

    /// Like `elapsed_ms`, in microseconds.
    pub fn elapsed_us(&self) -> u64 {
        self.shared.clock.elapsed_us()
    }

    pub fn idle_max_ms(&self) -> u64 {
        self.idle_max_ms
    }

    pub fn is_stopping(&self) -> bool {
        self.stopping.get()
    }

    /// Removes the state of a connection whose task is ending.
    pub fn remove_connection(&self, id: ConnectionId) {
        self.worker.borrow_mut().disconnect_into(&self.shared.node, id, &mut self.out.borrow_mut());
        self.wakeups.borrow_mut().remove(&id);
        let has_work = !self.out.borrow().is_empty();
        if has_work {
            self.end_round();
        }
        self.connection_gone();
        self.drained.notify_one();
    }

    fn connection_gone(&self) {
        if let Some(load) = self.shared.loads.get(self.index) {
            load.fetch_sub(1, Ordering::Relaxed);
        }
    }
}
