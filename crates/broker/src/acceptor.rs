//! Listeners, and the thread that accepts connections and assigns them to the workers.

use crate::admission_queue::{AdmissionQueue, is_from_broker};
use crate::connection_quotas::ConnectionQuotas;
use crate::listening_socket::ListeningSocket;
use crate::mailbox::Message;
use crate::named_hosts::NamedHosts;
use crate::shared::{RefusalReason, Shared};
use headwater_node::NetworkSettings;
use rustix::process::{Resource, getrlimit};
use socket2::{Domain, Protocol, SockRef, Socket, Type};
use std::io;
use std::net::{SocketAddr, TcpListener, ToSocketAddrs};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use thiserror::Error;
use tokio::sync::{Notify, Semaphore};

/// The backoff while the broker is out of file descriptors, memory or connection slots.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Connection slots reserved beyond `max.connections` for each broker of the cluster: six for its connections to this
/// broker, and six for old connections that it is replacing.
const SLOTS_PER_BROKER: usize = 12;

/// The most connections per listener that wait for a delayed close because their IP address exceeded its quota. Further
/// ones are closed at once.
const DELAYED_CLOSES_MAX: usize = 256;

/// A listener could not be opened.
#[derive(Debug, Error)]
#[error("cannot listen on {address} ({name}): {source}")]
pub struct ListenError {
    /// The listener's name.
    pub name: String,
    /// The address that could not be bound.
    pub address: String,
    /// The operating system's error.
    #[source]
    pub source: io::Error,
}

/// An open listener.
#[derive(Debug)]
pub(crate) struct BoundListener {
    pub name: Arc<str>,
    pub socket: TcpListener,
    pub address: SocketAddr,
}

/// Opens a listener; an empty host means all interfaces, as in Kafka.
pub(crate) fn bind(
    name: &str,
    host: &str,
    port: u16,
    backlog: i32,
) -> Result<BoundListener, ListenError> {
    let failed = |source| ListenError {
        name: name.to_owned(),
        address: if host.contains(':') {
            format!("[{host}]:{port}")
        } else {
            format!("{host}:{port}")
        },
        source,
    };
    let socket = if host.is_empty() {
        // Use a dual-stack socket if the machine has IPv6, and otherwise IPv4 only.
        open(SocketAddr::from(([0u16; 8], port)), backlog)
            .or_else(|_| open(SocketAddr::from(([0u8; 4], port)), backlog))
            .map_err(failed)?
    } else {
        let mut result = Err(io::Error::new(io::ErrorKind::NotFound, "the name has no address"));
        for address in (host, port).to_socket_addrs().map_err(failed)? {
            result = open(address, backlog);
            if result.is_ok() {
                break;
            }
        }
        result.map_err(failed)?
    };
    let address = socket.local_addr().map_err(failed)?;
    Ok(BoundListener { name: Arc::from(name), socket, address })
}

fn open(address: SocketAddr, backlog: i32) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    // Set SO_REUSEADDR, so that a restarted broker can bind its port again at once.
    socket.set_reuse_address(true)?;
    if address.is_ipv6() && address.ip().is_unspecified() {
        socket.set_only_v6(false)?;
    }
    socket.bind(&address.into())?;
    socket.listen(backlog.max(1))?;
    socket.set_nonblocking(true)?;
    Ok(socket.into())
}

/// Accepts connections on one listener until `stop` is notified.
pub(crate) async fn accept(shared: Arc<Shared>, listener: BoundListener, stop: Arc<Notify>) {
    let BoundListener { name, socket, .. } = listener;
    let socket = match tokio::net::TcpListener::from_std(socket) {
        Ok(socket) => ListeningSocket::new(socket),
        Err(error) => {
            tracing::error!(listener = %name, %error, "the listener could not be registered");
            return;
        }
    };
    let mut named_hosts = NamedHosts::default();
    let (mut admission_queue, reserved) =
        (AdmissionQueue::default(), Arc::new(ConnectionQuotas::default()));
    let (own_pace, delayed) =
        (ConnectionQuotas::default(), Arc::new(Semaphore::new(DELAYED_CLOSES_MAX)));
    loop {
        let settings = settings_of(&shared, &name);
        let wait = shared.connection_quotas.accept_delay(settings.connection_creation_rate);
        let own_rate = shared
            .node
            .view()
            .settings
            .max_connection_creation_rate_by_listener
            .get(&*name)
            .copied();
        let wait = own_rate.map_or(wait, |rate| wait.max(own_pace.accept_delay(rate)));
        if !wait.is_zero() {
            tokio::time::sleep(wait).await;
        }
        let accepted = tokio::select! {
            biased;
            () = stop.notified() => return,
            accepted = socket.accept() => accepted,
        };
        match accepted {
            Ok((stream, peer)) => {
                // A dual-stack socket reports an IPv4 client with an IPv4-mapped IPv6 address.
                let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
                if let Err(delay) = shared.node.admit_connection(peer.ip(), shared.clock.now()) {
                    let reason = "its address is above its connection_creation_rate".to_owned();
                    shared
                        .report_refused(peer.ip(), &RefusalReason { kind: "too frequent", reason });
                    close_after(delay, stream, &delayed);
                    continue;
                }
                let view = shared.node.view();
                named_hosts.look_up(&view.settings.max_connections_per_ip_overrides).await;
                let pending = PendingConnection {
                    shared: Arc::clone(&shared),
                    listener: Arc::clone(&name),
                    stream,
                    peer,
                    named_hosts: named_hosts.clone(),
                };
                let must_wait = !admission_queue.is_empty()
                    || shared.connection_quotas.is_full(&settings_of(&shared, &name));
                if must_wait
                    && shared.node.server().listeners.len() == 1
                    && shared.node.server().uses_quorum_network()
                {
                    // Let this connection wait in a separate task and keep accepting, because a connection from another
                    // broker may be next in the listener's backlog.
                    admission_queue.push(
                        pending.wait_unless_broker(admission_queue.turn(), Arc::clone(&reserved)),
                    );
                } else {
                    // Stop accepting until a connection slot is free. Meanwhile, further connections stay in the
                    // listener's backlog, as in Kafka.
                    wait_for_slot(&shared, &name).await;
                    pending.admit();
                }
            }
            Err(error) => {
                let kind = "failed attempts to accept a connection";
                if shared.warning_limiter.should_log(kind, shared.clock.monotonic_ms()) {
                    tracing::warn!(
                        listener = %name,
                        %error,
                        open_files_limit = getrlimit(Resource::Nofile).current,
                        "a connection could not be accepted"
                    );
                }
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Closes a rejected connection after `delay`. Without the delay, the client would reconnect at once (KIP-612).
fn close_after(delay: Duration, stream: tokio::net::TcpStream, permits: &Arc<Semaphore>) {
    if let Ok(permit) = Arc::clone(permits).try_acquire_owned() {
        tokio::spawn(async move {
            tokio::time::sleep(delay).await;
            drop((stream, permit));
        });
    }
}

/// An accepted connection that has no connection slot yet.
struct PendingConnection {
    shared: Arc<Shared>,
    listener: Arc<str>,
    stream: tokio::net::TcpStream,
    peer: SocketAddr,
    named_hosts: NamedHosts,
}

impl PendingConnection {
    fn settings(&self) -> NetworkSettings {
        let mut settings = settings_of(&self.shared, &self.listener);
        self.named_hosts.add_to(&mut settings);
        settings
    }

    fn admit(self) {
        let settings = self.settings();
        assign_to_worker(
            &self.shared,
            &self.listener,
            (self.stream, self.peer),
            &self.shared.connection_quotas,
            &settings,
        );
    }

    /// Admits the connection once it is first in the queue (`turn`) and a slot is free. A connection from another
    /// broker skips the queue and takes a `reserved` slot.
    async fn wait_unless_broker(self, turn: impl Future, reserved: Arc<ConnectionQuotas>) {
        let slot = async {
            let _turn = turn.await;
            wait_for_slot(&self.shared, &self.listener).await;
        };
        tokio::select! {
            () = slot => self.admit(),
            true = is_from_broker(&self.stream) => {
                let connections_max = SLOTS_PER_BROKER * self.shared.node.view().image.brokers().count();
                let settings = NetworkSettings { connections_max, ..self.settings() };
                assign_to_worker(&self.shared, &self.listener, (self.stream, self.peer), &reserved, &settings);
            }
        }
    }
}

/// Returns a listener's connection limits. A separate inter-broker listener is exempt from the broker-wide limits, so
/// clients cannot lock brokers out (KIP-402, KIP-612).
fn settings_of(shared: &Shared, listener: &str) -> NetworkSettings {
    let (server, mut settings) = (shared.node.server(), shared.node.network_settings());
    if server.listeners.len() > 1 && listener == server.inter_broker_listener {
        settings.connections_max = usize::MAX;
        settings.connection_creation_rate = usize::MAX;
    }
    let own_max = settings.connections_max_by_listener.get(listener).copied();
    if let Some(max) =
        own_max.filter(|max| shared.connection_quotas.listener_count(listener) >= *max)
    {
        // This listener has reached its own limit, so the broker's total is at least `max` too. Using `max` as the
        // broker-wide limit therefore makes new connections on this listener wait.
        settings.connections_max = max;
    }
    settings
}

/// Waits until fewer than `max.connections` are open.
async fn wait_for_slot(shared: &Shared, listener: &str) {
    let is_full = || shared.connection_quotas.is_full(&settings_of(shared, listener));
    let kind = "connections that waited for max.connections";
    if is_full() && shared.warning_limiter.should_log(kind, shared.clock.monotonic_ms()) {
        tracing::warn!(
            listener,
            "max.connections are open, so new connections wait until others close"
        );
    }
    while is_full() {
        tokio::time::sleep(ACCEPT_PAUSE).await;
    }
}

/// Assigns a new connection to the worker with the fewest connections.
fn assign_to_worker(
    shared: &Shared,
    name: &Arc<str>,
    (stream, peer): (tokio::net::TcpStream, SocketAddr),
    quotas: &ConnectionQuotas,
    settings: &NetworkSettings,
) {
    let slot = match quotas.acquire(name, peer.ip(), settings) {
        Ok(slot) => slot,
        Err(refusal) => {
            let refusal_reason = RefusalReason { kind: "too many", reason: refusal.to_string() };
            shared.report_refused(peer.ip(), &refusal_reason);
            return;
        }
    };
    let least = shared
        .loads
        .iter()
        .zip(&shared.mailboxes)
        .filter(|(_, mailbox)| !mailbox.has_ended())
        .min_by_key(|(load, _)| load.load(Ordering::Relaxed));
    let Some((load, mailbox)) = least else { return };
    let stream = match configure_socket(&stream, settings).and_then(|()| stream.into_std()) {
        Ok(stream) => stream,
        Err(error) => {
            tracing::debug!(listener = %name, %peer, %error, "gone before it was served");
            return;
        }
    };
    load.fetch_add(1, Ordering::Relaxed);
    mailbox.send([Message::Accepted { stream, listener: Arc::clone(name), peer, slot }]);
}

fn configure_socket(stream: &tokio::net::TcpStream, settings: &NetworkSettings) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let socket = SockRef::from(stream);
    if let Some(bytes) = settings.send_buffer_bytes {
        socket.set_send_buffer_size(bytes)?;
    }
    if let Some(bytes) = settings.receive_buffer_bytes {
        socket.set_recv_buffer_size(bytes)?;
    }
    Ok(())
}
