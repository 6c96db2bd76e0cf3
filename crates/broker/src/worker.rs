//! Runs a worker thread: a single-threaded tokio runtime that serves its connections and passes their requests to the
//! node's `Worker`.

mod state;

pub(crate) use state::{Wakes, WorkerState, resume_inline};

use crate::connection::serve;
use crate::connection_memory::ConnectionCharge;
use crate::connection_quotas::ConnectionSlot;
use crate::mailbox::{Mailbox, Message};
use crate::security::{Session, handshake};
use crate::shared::{RefusalReason, Shared};
use headwater_node::{ConnectionId, Node, Now, RequestContext, Worker};
use headwater_security::tls::ListenerTls;
use parking_lot::{Mutex, MutexGuard};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::runtime::LocalOptions;
use tokio::sync::Notify;

/// How often connections check whether they have been idle or slow for too long.
const SWEEP_EVERY: Duration = Duration::from_secs(5);
/// The minimum interval between two checks for idle or slow connections, however short `connections.max.idle.ms` is.
const SWEEP_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// How often a worker looks for logins whose token or old password has run out.
const EXPIRE_LOGINS_EVERY: Duration = Duration::from_secs(1);
/// How long a stopping broker waits for ready responses to be sent.
const STOP_TIME_MAX: Duration = Duration::from_secs(5);
/// How long a TLS handshake may take, unless `connections.max.idle.ms` is less.
const HANDSHAKE_TIME_MAX_MS: u64 = 30_000;

/// The state that the tasks of one worker thread share. Other threads lock `state` too.
pub(crate) struct WorkerShell {
    pub shared: Arc<Shared>,
    pub index: usize,
    pub frame_bytes_max: usize,
    pub idle_max_ms: u64,
    state: Arc<Mutex<WorkerState>>,
    /// Notified when a connection has work other than socket I/O.
    wakeups: RefCell<BTreeMap<ConnectionId, Arc<Notify>>>,
    stopping: Cell<bool>,
    drained: Notify,
}

/// The body of a worker thread. Runs until it receives `Message::Stop`.
pub(crate) fn run(shared: Arc<Shared>, index: u16) -> std::io::Result<()> {
    let _ends = shared.mailboxes.get(usize::from(index)).map(|mine| MailboxGuard(Arc::clone(mine)));
    let Some(state) = shared.workers.get(usize::from(index)).map(Arc::clone) else { return Ok(()) };
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_io().enable_time().build_local(LocalOptions::default())?;
    shared.idleness.watch(runtime.metrics());
    let settings = shared.node.network_settings();
    let shell = Rc::new(WorkerShell {
        index: usize::from(index),
        state,
        wakeups: RefCell::default(),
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
            () = expire_logins(&shell), if shell.shared.logins.all().next().is_some() => {}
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
                Message::Resume(ticket, wake) => shell.lock().resume(&shell.shared, ticket, wake),
                Message::Recheck => {
                    shell.lock().deadline_changed.notify_one();
                    shell.wake_all_connections();
                    shell.end_logins(Worker::expire_logins);
                }
                Message::ReviewLogins => shell.end_logins(Worker::review_logins),
                Message::Stop => shell.stopping.set(true),
            }
        }
        shell.lock().end_round(&shell.shared);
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
    let deadline_changed = Arc::clone(&shell.lock().deadline_changed);
    loop {
        let next = {
            let state = &mut *shell.lock();
            let next = state.requests.next_deadline();
            state.timer_ms = next.unwrap_or(u64::MAX);
            next
        };
        let changed = deadline_changed.notified();
        match next {
            None => changed.await,
            Some(deadline_ms) => {
                let at = tokio::time::Instant::from_std(shell.shared.clock.instant_at(deadline_ms));
                tokio::select! {
                    () = tokio::time::sleep_until(at) => shell.lock().expire(&shell.shared),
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

async fn expire_logins(shell: &WorkerShell) {
    loop {
        tokio::time::sleep(EXPIRE_LOGINS_EVERY).await;
        shell.end_logins(Worker::expire_logins);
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
        let id =
            self.lock().requests.connect(|id| RequestContext::anonymous(id, listener, peer.ip()));
        let guarded =
            self.lock().requests.connection(id).map(|new| self.shared.logins.require_login(new));
        if let Some(Err(error)) = guarded {
            tracing::warn!(%error, "the system gives no random numbers for a login");
            return self.remove_connection(id);
        }
        self.wakeups.borrow_mut().insert(id, Arc::default());
        let shell = Rc::clone(self);
        tokio::task::spawn_local(async move {
            serve(shell, id, stream, tls, peer.ip()).await;
            drop(slot);
        });
    }

    /// Counts a new connection in the memory budget.
    pub fn charge(
        &self,
        id: ConnectionId,
        peer: IpAddr,
        has_tls: bool,
    ) -> Option<ConnectionCharge<'_>> {
        let memory = self.shared.connection_memory.as_deref()?;
        Some(memory.open(peer, has_tls, self.wakeup(id)?, self.shared.clock.elapsed_ms()))
    }

    /// Completes the TLS handshake of a new connection, and sets the connection's principal from the client's
    /// certificate.
    pub async fn accept_tls(
        &self,
        id: ConnectionId,
        stream: TcpStream,
        tls: Arc<ListenerTls>,
        peer: IpAddr,
        charge: Option<&ConnectionCharge<'_>>,
    ) -> Option<(TcpStream, Box<Session>)> {
        let wakeup = self.wakeup(id)?;
        let stop = async {
            while !self.is_stopping() && !charge.is_some_and(ConnectionCharge::is_evicted) {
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
        if self.lock().requests.connection(id)?.login_frame_bytes_max().is_none() {
            let principal = tls.principal(session.peer_certificates()).inspect_err(|error| {
                self.shared.report_refused(
                    peer,
                    &RefusalReason {
                        kind: "certificates without a user",
                        reason: error.to_string(),
                    },
                );
            });
            self.lock().requests.connection(id)?.context.principal =
                principal.ok()?.as_str().into();
        }
        Some((stream, Box::new(Session::new(session))))
    }

    pub fn lock(&self) -> MutexGuard<'_, WorkerState> {
        self.state.lock()
    }

    /// Runs a review of the logins, and wakes the connections that must close.
    fn end_logins(&self, review: fn(&mut Worker, &Node, Now) -> Vec<ConnectionId>) {
        let ended = review(&mut self.lock().requests, &self.shared.node, self.shared.clock.now());
        for wakeup in ended.into_iter().filter_map(|id| self.wakeup(id)) {
            wakeup.notify_one();
        }
    }

    fn wake_all_connections(&self) {
        for wakeup in self.wakeups.borrow().values() {
            wakeup.notify_one();
        }
    }

    pub fn wakeup(&self, id: ConnectionId) -> Option<Arc<Notify>> {
        self.wakeups.borrow().get(&id).cloned()
    }

    pub fn is_stopping(&self) -> bool {
        self.stopping.get()
    }

    /// Removes the state of a connection whose task is ending.
    pub fn remove_connection(&self, id: ConnectionId) {
        self.lock().disconnect(&self.shared, id);
        self.wakeups.borrow_mut().remove(&id);
        self.connection_gone();
        self.drained.notify_one();
    }

    fn connection_gone(&self) {
        if let Some(load) = self.shared.loads.get(self.index) {
            load.fetch_sub(1, Ordering::Relaxed);
        }
    }
}
