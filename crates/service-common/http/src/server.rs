//! The listeners: bind, accept and stop.

use crate::body::Bodies;
use crate::budgets::{Reported, Watch};
use crate::connection::{self, Caller};
use crate::endpoint::Endpoint;
use crate::forward::Forwarder;
use crate::limits::{ACCEPT_PAUSE, CONNECTION_BYTES, MEASURE_INTERVAL, RELOAD_INTERVAL};
use crate::memory::Requests;
use crate::metrics::Metrics;
use crate::ports::{Ports, Sockets};
use crate::service::Service;
use crate::settings::HttpSettings;
use crate::waiting::Waiting;
use headwater_security::Principal;
use headwater_settings::{Account, Pool};
use std::io;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;

/// Turns true when the server begins to stop. The server waits for all receivers, and drops the sender when its
/// time is up.
pub(crate) type Stopping = watch::Receiver<bool>;

/// Waits until the server has ended.
pub(crate) async fn cut_off(mut stopping: Stopping) {
    while stopping.changed().await.is_ok() {}
}

/// A listener could not be bound.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {listener}: {cause}{}", remedy(.cause))]
pub struct BindError {
    listener: Endpoint,
    cause: io::Error,
}

fn remedy(cause: &io::Error) -> &'static str {
    match cause.kind() {
        io::ErrorKind::AddrInUse => {
            "; stop the program that has the port, or choose another in the service's listeners, with --listen, or with the platform's flag for the service, such as --registry-listen"
        }
        io::ErrorKind::AddrNotAvailable => "; no interface of this machine has that address",
        io::ErrorKind::PermissionDenied => "; ports below 1024 need privileges",
        _ => "",
    }
}

/// Bound listeners. Clients wait until [`Server::serve`] runs.
#[derive(Debug)]
pub struct Server {
    pub(crate) settings: HttpSettings,
    pub(crate) sockets: Sockets,
    pub(crate) ports: Option<Ports>,
}

/// The state that all connections of a server use.
pub(crate) struct Shared {
    pub settings: HttpSettings,
    pub service: Service,
    pub metrics: Metrics,
    pub bodies: Bodies,
    pub memory: Arc<Requests>,
    pub watch: Watch,
    /// One permit for each connection.
    pub places: Arc<Semaphore>,
}

impl Shared {
    /// The accounts of the service with fresh counts. Under a memory limit, those that all servers share follow.
    pub fn accounts(&self) -> Vec<Account> {
        let mut all: Vec<_> = self.service.budgets.iter().map(Reported::refreshed).collect();
        if let Some(waiting) = Waiting::of_process() {
            all.extend([waiting.account().clone(), self.bodies.account().clone()]);
            all.extend(self.memory.accounts());
        }
        all
    }
}

impl Server {
    /// Binds all listeners.
    ///
    /// # Errors
    /// A port is in use, or this machine lacks an address.
    pub async fn bind(mut settings: HttpSettings) -> Result<Server, BindError> {
        let ports = Ports::lent();
        let mut held = ports.as_ref().map(Ports::sockets).unwrap_or_default().into_iter();
        let mut sockets = Vec::new();
        for listener in &mut settings.listeners {
            let failed = |cause| BindError { listener: listener.clone(), cause };
            // The settings took this name for loopback, so no name service may decide otherwise.
            let host = if listener.host == "localhost" { "127.0.0.1" } else { &listener.host };
            let socket = match held.next() {
                Some(socket) => socket,
                None => Arc::new(TcpListener::bind((host, listener.port)).await.map_err(failed)?),
            };
            listener.port = socket.local_addr().map_err(failed)?.port();
            sockets.push(socket);
        }
        if let Some(ports) = &ports {
            ports.hold(settings.clone(), sockets.clone());
        }
        Ok(Server { settings, sockets, ports })
    }

    /// Takes a socket that was bound outside a runtime. The settings must have its address as their only listener.
    pub fn on(settings: HttpSettings, socket: std::net::TcpListener) -> io::Result<Server> {
        socket.set_nonblocking(true)?;
        let sockets = vec![Arc::new(TcpListener::from_std(socket)?)];
        Ok(Server { settings, sockets, ports: None })
    }

    /// The listeners with their real ports, in the order of the settings. The list is never empty.
    pub fn urls(&self) -> &[Endpoint] {
        &self.settings.listeners
    }

    /// The address that peers should use.
    ///
    /// It is a listener with `scheme`, if there is one. Otherwise a listener that other machines can reach comes
    /// first, and then `http`. The host is `host_name`, else that of the listener, else the name of this machine.
    pub fn advertised(&self, host_name: Option<&str>, scheme: Option<&str>) -> Endpoint {
        let rank = |one: &&Endpoint| {
            let is_wanted = scheme.is_some_and(|scheme| scheme.eq_ignore_ascii_case(one.scheme));
            (!is_wanted, one.is_loopback(), one.uses_tls())
        };
        let best = self.urls().iter().min_by_key(rank);
        let mut endpoint = best.cloned().unwrap_or_else(|| Endpoint::loopback(0));
        match host_name.map(str::trim).filter(|name| !name.is_empty()) {
            Some(name) => endpoint.host = name.trim_matches(['[', ']']).to_owned(),
            None if endpoint.is_wildcard() => {
                endpoint.host = rustix::system::uname().nodename().to_string_lossy().into_owned();
            }
            None => {}
        }
        endpoint
    }

    /// Sends requests on to peers, with this server's certificate and trust store.
    pub fn forwarder(&self) -> Forwarder {
        Forwarder { tls: self.settings.tls.as_ref().map(|tls| tls.current.clone()) }
    }

    /// Serves until `stop` ends. Then it closes the listeners and the idle connections, and gives the requests under
    /// way `shutdown.graceful.ms` to end. Dropping the future ends all connections at once.
    pub async fn serve(self, service: Service, stop: impl Future<Output = ()>) {
        let (serving, service) = match &self.ports {
            Some(ports) => (Some(ports.serving()), ports.with_metrics(service)),
            None => (None, service),
        };
        let connections = self.accept_until(service, stop).await;
        drop(serving);
        connections.close().await;
    }

    pub(crate) async fn accept_until(
        self,
        service: Service,
        stop: impl Future<Output = ()>,
    ) -> Connections {
        let Server { settings, sockets, .. } = self;
        let places = Arc::new(Semaphore::new(settings.limits.connections));
        let (metrics, bodies, watch) = (Metrics::new(), Bodies::new(), Watch::default());
        let memory = Requests::new(&settings.limits);
        let shared = Arc::new(Shared { settings, service, metrics, bodies, memory, watch, places });
        let stopping = watch::Sender::new(false);
        let mut tasks = JoinSet::new();
        for (socket, listener) in sockets.into_iter().zip(&shared.settings.listeners) {
            let listener = Arc::new(listener.clone());
            tasks.spawn(accept(socket, listener, Arc::clone(&shared), stopping.subscribe()));
        }
        if shared.settings.tls.is_some() || shared.settings.login.is_some() {
            tasks.spawn(reload(Arc::clone(&shared)));
        }
        if !shared.service.budgets.is_empty() {
            tasks.spawn(measure(Arc::clone(&shared)));
        }
        if let Some(guard) = &shared.service.guard {
            tasks.spawn(guard.authorizer.clone().prepare());
        }
        stop.await;
        tasks.shutdown().await;
        Connections { shared, stopping }
    }
}

/// The open connections of a server that accepts no more. Dropping this ends them at once.
pub(crate) struct Connections {
    shared: Arc<Shared>,
    stopping: watch::Sender<bool>,
}

impl Connections {
    pub async fn close(self) {
        let Connections { shared, stopping } = self;
        stopping.send_replace(true);
        if tokio::time::timeout(shared.settings.limits.stop_time, stopping.closed()).await.is_err()
        {
            tracing::warn!(service = shared.service.name, "the stop has cut off HTTP requests");
        }
    }
}

async fn accept(
    socket: Arc<TcpListener>,
    listener: Arc<Endpoint>,
    shared: Arc<Shared>,
    stopping: Stopping,
) {
    let anonymous = Principal::anonymous();
    let idle_bytes = match shared.settings.limits.keeps_idle {
        true => 0,
        false => CONNECTION_BYTES * (1 + usize::from(listener.uses_tls())),
    };
    let mut is_failing = false;
    loop {
        let (stream, peer) = match socket.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                if !std::mem::replace(&mut is_failing, true) {
                    tracing::warn!(%listener, %error, "the HTTP server cannot accept connections");
                }
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        is_failing = false;
        // At the limit, further clients wait in the backlog.
        let Ok(place) = Arc::clone(&shared.places).acquire_owned().await else { return };
        let (waiting, address) = (Waiting::of_process(), peer.ip().to_canonical());
        while !shared.settings.limits.keeps_idle && waiting.is_some_and(|it| it.is_busy()) {
            tokio::time::sleep(ACCEPT_PAUSE).await;
        }
        let (usage, evicted) = waiting.map(|it| it.add(address, idle_bytes)).unzip();
        let caller = Caller {
            shared: Arc::clone(&shared),
            listener: Arc::clone(&listener),
            stopping: stopping.clone(),
            principal: anonymous.clone(),
            address,
            has_unread: false.into(),
            place: Arc::new(place),
            usage: usage.unwrap_or_default(),
        };
        let ended = cut_off(stopping.clone());
        tokio::spawn(async {
            tokio::select! {
                biased;
                () = connection::serve(stream, caller) => {}
                () = ended => {}
                Some(_) = async { Some(evicted?.await) } => {}
            }
        });
    }
}

/// Keeps the charges of the stored state current.
async fn measure(shared: Arc<Shared>) {
    let pool = Pool::of_process();
    loop {
        let accounts = shared.accounts();
        if !pool.has_broker() {
            shared.watch.tick(&pool, &accounts);
        }
        tokio::time::sleep(MEASURE_INTERVAL).await;
    }
}

/// Follows the files of certificates and users.
async fn reload(shared: Arc<Shared>) {
    loop {
        tokio::time::sleep(RELOAD_INTERVAL).await;
        let (tls, login) = (shared.settings.tls.clone(), shared.settings.login.clone());
        let reloaded = tokio::task::spawn_blocking(move || {
            tls.inspect(|tls| tls.reload());
            login.inspect(|login| login.reload());
        });
        // The panic hook has reported a panic, and the old state stays in force.
        let _ = reloaded.await;
    }
}
