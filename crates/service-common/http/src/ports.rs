//! Keeps a service's ports open while the service is down, so that probes and clients learn the reason.
//!
//! A service binds its own server. Within [`Ports::lend`], the first bind leaves its sockets here, and later binds get
//! them back. So a port is known before its service is up, and no other program can take it between two starts.

use crate::endpoint::Endpoint;
use crate::server::Server;
use crate::service::Service;
use crate::settings::HttpSettings;
use axum::Router;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use std::fmt;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::sync::watch;

tokio::task_local! {
    static LENT: Ports;
}

pub(crate) type Sockets = Vec<Arc<TcpListener>>;

/// The ports of one service, over all of its starts. Clones share them.
#[derive(Clone)]
pub struct Ports {
    state: watch::Sender<State>,
    metrics: Arc<dyn Fn(&mut String) + Send + Sync>,
}

#[derive(Default)]
struct State {
    /// The settings of the last bind, and a socket for each of their listeners.
    bound: Option<(HttpSettings, Sockets)>,
    /// The service's own servers that accept connections.
    servers: usize,
    /// Whether [`Ports::stand_by`] accepts connections.
    stands_by: bool,
}

impl State {
    fn needs_standby(&self) -> bool {
        self.bound.is_some() && self.servers == 0
    }
}

/// The service's own server accepts connections until this is dropped.
pub(crate) struct Serving(watch::Sender<State>);

impl Drop for Serving {
    fn drop(&mut self) {
        self.0.send_modify(|state| state.servers -= 1);
    }
}

impl Ports {
    /// `metrics` appends lines to `/metrics`, whether the service is up or down.
    pub fn new(metrics: impl Fn(&mut String) + Send + Sync + 'static) -> Ports {
        Ports { state: watch::Sender::default(), metrics: Arc::new(metrics) }
    }

    /// Runs the start of the service. It must bind one server in this task, with the same listeners each time.
    pub async fn lend<T>(&self, start: impl Future<Output = T>) -> T {
        LENT.scope(self.clone(), start).await
    }

    /// Whether a start has got its ports.
    pub fn are_bound(&self) -> bool {
        self.state.borrow().bound.is_some()
    }

    /// Waits until a start has got its ports, and gives the first listener.
    pub async fn first(&self) -> Endpoint {
        self.wait_for(|state| state.bound.as_ref()?.0.listeners.first().cloned()).await
    }

    /// Waits until each new connection reaches the service itself.
    pub async fn handed_over(&self) {
        self.wait_for(|state| (state.servers > 0 && !state.stands_by).then_some(())).await;
    }

    /// Answers with 503 and the `reason` whenever the service does not serve. It never ends.
    pub async fn stand_by(
        &self,
        name: &'static str,
        reason: impl Fn() -> String + Clone + Send + Sync + 'static,
    ) {
        loop {
            self.wait_for(|state| state.needs_standby().then_some(())).await;
            let mut bound = None;
            self.state.send_modify(|state| {
                state.stands_by = state.needs_standby();
                bound = state.bound.clone().filter(|_| state.stands_by);
            });
            let Some((settings, sockets)) = bound else { continue };
            let (of_request, of_probe) = (reason.clone(), reason.clone());
            let unavailable =
                move || std::future::ready(error(StatusCode::SERVICE_UNAVAILABLE, &of_request()));
            let service = Service::new(name, Router::new().fallback(unavailable))
                .errors(error)
                .ready(move || Err(of_probe()));
            let server = Server { settings, sockets, ports: None };
            let is_needless = self.wait_for(|state| (!state.needs_standby()).then_some(()));
            let connections = server.accept_until(self.with_metrics(service), is_needless).await;
            self.state.send_modify(|state| state.stands_by = false);
            connections.close().await;
        }
    }

    /// Lets the ports close with the service's own server.
    pub fn release(&self) {
        self.state.send_modify(|state| (state.bound, state.stands_by) = (None, false));
    }

    /// The ports of the service that starts in this task.
    pub(crate) fn lent() -> Option<Ports> {
        LENT.try_with(Ports::clone).ok()
    }

    pub(crate) fn sockets(&self) -> Sockets {
        self.state.borrow().bound.as_ref().map(|(_, sockets)| sockets.clone()).unwrap_or_default()
    }

    pub(crate) fn hold(&self, settings: HttpSettings, sockets: Sockets) {
        self.state.send_modify(|state| state.bound = Some((settings, sockets)));
    }

    pub(crate) fn serving(&self) -> Serving {
        self.state.send_modify(|state| state.servers += 1);
        Serving(self.state.clone())
    }

    pub(crate) fn with_metrics(&self, service: Service) -> Service {
        let (own, more) = (service.metrics, Arc::clone(&self.metrics));
        let both = move |page: &mut String| {
            own(page);
            more(page);
        };
        Service { metrics: Box::new(both), ..service }
    }

    async fn wait_for<T>(&self, found: impl Fn(&State) -> Option<T>) -> T {
        let mut states = self.state.subscribe();
        loop {
            if let Some(found) = found(&states.borrow_and_update()) {
                return found;
            }
            // `self` has the sender, so this cannot fail.
            let _ = states.changed().await;
        }
    }
}

/// The clients of all services understand this form.
fn error(status: StatusCode, message: &str) -> Response {
    let body = serde_json::json!({"error_code": status.as_u16(), "message": message});
    (status, [(header::CONTENT_TYPE, "application/json")], body.to_string()).into_response()
}

impl fmt::Debug for Ports {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Ports").finish_non_exhaustive()
    }
}
