//! Provides a simulated process with connections, a wall clock and random seeds in place of the operating system.
//!
//! The process's tasks use [`System`] through `headwater_client::environment`. The host delivers network events to it,
//! and collects the tasks' network actions.

use crate::agenda::Micros;
use crate::client::NetworkAction;
use crate::machine::Clock;
use crate::network::{MachineId, PipeId};
use crate::random::Random;
use bytes::{Buf, Bytes, BytesMut};
use headwater_client::environment::Environment;
use headwater_client::{Address, ConnectFuture, Streams, Transport};
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;

/// The environment of one process. Clones share the same state.
#[derive(Clone)]
pub struct System(Arc<Mutex<State>>);

struct State {
    now: Micros,
    seeds: Random,
    machines: usize,
    /// The callers whose requested connections have no `PipeId` yet, in request order.
    requested: VecDeque<oneshot::Sender<Socket>>,
    opening: BTreeMap<PipeId, oneshot::Sender<Socket>>,
    open: BTreeMap<PipeId, Inbox>,
    actions: Vec<NetworkAction>,
}

/// The bytes that have arrived and were not read yet.
#[derive(Default)]
struct Inbox {
    bytes: BytesMut,
    has_ended: bool,
    reader: Option<Waker>,
}

impl System {
    /// Creates an environment that reaches the first `machines` machines.
    pub fn new(seeds: Random, machines: usize) -> Self {
        Self(Arc::new(Mutex::new(State {
            now: 0,
            seeds,
            machines,
            requested: VecDeque::new(),
            opening: BTreeMap::new(),
            open: BTreeMap::new(),
            actions: Vec::new(),
        })))
    }

    pub(super) fn set_now(&self, now: Micros) {
        self.0.lock().now = now;
    }

    /// Assigns `pipe` to this process's oldest pending connection attempt. Returns false if there is none.
    pub fn connecting(&self, pipe: PipeId) -> bool {
        let mut state = self.0.lock();
        let caller = state.requested.pop_front();
        caller.map(|caller| state.opening.insert(pipe, caller)).is_some()
    }

    /// Handles an established connection.
    pub fn connected(&self, pipe: PipeId) {
        let mut state = self.0.lock();
        let Some(caller) = state.opening.remove(&pipe) else { return };
        state.open.insert(pipe, Inbox::default());
        // Unlock first. If the caller has given up, the failed send drops the socket, whose destructor takes the lock.
        drop(state);
        let _ = caller.send(Socket { pipe, system: self.clone() });
    }

    /// Handles bytes received on a connection.
    pub fn receive(&self, pipe: PipeId, bytes: &[u8]) {
        self.wake_reader(pipe, |inbox| inbox.bytes.extend_from_slice(bytes));
    }

    /// Handles a connection that was closed or refused.
    pub fn closed(&self, pipe: PipeId) {
        self.wake_reader(pipe, |inbox| inbox.has_ended = true);
        let mut state = self.0.lock();
        if state.opening.remove(&pipe).is_some() {
            state.actions.push(NetworkAction::Close(pipe));
        }
    }

    fn wake_reader(&self, pipe: PipeId, change: impl FnOnce(&mut Inbox)) {
        let reader = self.0.lock().open.get_mut(&pipe).and_then(|inbox| {
            change(inbox);
            inbox.reader.take()
        });
        reader.into_iter().for_each(Waker::wake);
    }

    /// Takes the network actions since the last call. Connection attempts whose caller has given up are closed.
    pub fn take_actions(&self) -> Vec<NetworkAction> {
        let State { opening, actions, .. } = &mut *self.0.lock();
        opening.retain(|pipe, caller| {
            actions.extend(caller.is_closed().then_some(NetworkAction::Close(*pipe)));
            !caller.is_closed()
        });
        std::mem::take(actions)
    }

    /// The network actions that close all connections, as the kernel does when a process ends.
    pub fn close_all(&self) -> Vec<NetworkAction> {
        let state = self.0.lock();
        state.opening.keys().chain(state.open.keys()).copied().map(NetworkAction::Close).collect()
    }
}

impl Environment for System {
    fn wall_time(&self) -> Duration {
        let wall_ms = Clock::default().now(self.0.lock().now).wall_ms;
        Duration::from_millis(wall_ms.unsigned_abs())
    }

    fn seed(&self) -> u64 {
        self.0.lock().seeds.draw()
    }
}

impl Transport for System {
    /// Connects to the first broker if the address is unknown, so that a program can keep using `localhost:9092`.
    fn connect<'a>(&'a self, address: &'a Address, timeout: Duration) -> ConnectFuture<'a> {
        Box::pin(async move {
            let (caller, socket) = oneshot::channel();
            {
                let mut state = self.0.lock();
                let machine = MachineId::of_host(&address.host).filter(|id| id.0 < state.machines);
                state.requested.push_back(caller);
                state.actions.push(NetworkAction::Connect(machine.unwrap_or(MachineId(0))));
            }
            let socket = tokio::time::timeout(timeout, socket).await?;
            let socket = socket.map_err(|_| io::ErrorKind::ConnectionRefused)?;
            let (reader, writer) = tokio::io::split(socket);
            Ok(Streams { reader: Box::new(reader), writer: Box::new(writer) })
        })
    }
}

/// One open connection. A write never waits, because the simulated network has no flow control.
struct Socket {
    pipe: PipeId,
    system: System,
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut state = self.system.0.lock();
        let inbox = state.open.get_mut(&self.pipe).ok_or(io::ErrorKind::NotConnected)?;
        if inbox.bytes.is_empty() && !inbox.has_ended {
            inbox.reader = Some(context.waker().clone());
            return Poll::Pending;
        }
        let count = inbox.bytes.len().min(buffer.remaining());
        inbox.bytes.copy_to_slice(buffer.initialize_unfilled_to(count));
        buffer.advance(count);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let mut state = self.system.0.lock();
        if state.open.get(&self.pipe).is_none_or(|inbox| inbox.has_ended) {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        state.actions.push(NetworkAction::Send(self.pipe, Bytes::copy_from_slice(bytes)));
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        let mut state = self.system.0.lock();
        let inbox = state.open.remove(&self.pipe);
        state.actions.push(NetworkAction::Close(self.pipe));
        // Unlock before dropping the inbox. It may hold the last reference to a task, whose sockets take the lock when
        // they are dropped.
        drop(state);
        drop(inbox);
    }
}
