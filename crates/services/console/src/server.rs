//! The start and the stop of a console, and the way from a path to its cluster.

use crate::callers::Callers;
use crate::config::{ClusterConfig, ConfigError, ConsoleConfig, plain};
use crate::failure::{Failure, Outcome};
use crate::login::{Logins, SingleSignOn};
use crate::pages::Pages;
use crate::session::SERVICE;
use axum::Router;
use axum::http::{Method, Uri};
use axum::response::IntoResponse;
use futures_util::future::join_all;
use headwater_http::{HttpSettings, Server, Service};
use std::fmt;
use std::sync::Arc;

/// A console that has its ports. It needs no broker and no service to start, so that it can show a cluster that is down.
pub struct Console {
    server: Server,
    url: String,
    router: Router,
    clusters: Vec<Arc<Shared>>,
}

/// The state of one cluster. A call reaches no other cluster's.
pub(crate) struct Shared {
    pub config: Arc<ClusterConfig>,
    pub http: HttpSettings,
    /// `None` if people log in with the form, or if the cluster is disabled.
    pub callers: Option<Callers>,
    pub logins: Logins,
    pub sso: Option<Arc<SingleSignOn>>,
}

impl Shared {
    /// Fails if the cluster's settings are wrong. The caller may have no login, so the failure does not quote them.
    pub fn check_enabled(&self) -> Outcome<()> {
        if self.config.error.is_none() {
            return Ok(());
        }
        let message = format!("The settings of the cluster {} are invalid", self.config.id());
        Err(Failure::unavailable(message)
            .remedy("The console's log names the setting. Correct it, and restart the console."))
    }
}

impl Console {
    /// Takes the ports.
    ///
    /// # Errors
    /// A port is in use, or a file of the settings has become unusable.
    pub async fn bind(config: ConsoleConfig) -> Result<Console, ConfigError> {
        let mut identities = Vec::new();
        for cluster in config.clusters.iter().cloned().map(Arc::new) {
            let has_identity = !cluster.has_login && cluster.error.is_none();
            let callers = has_identity.then(|| Callers::new(&cluster, config.provider.clone()));
            identities.push((cluster, callers.transpose()?));
        }
        let server = Server::bind(config.http.clone()).await.map_err(plain)?;
        let first =
            server.urls().first().ok_or_else(|| plain("the console has no listener"))?.reachable();
        let sso = SingleSignOn::new(&config, first.port).map(Arc::new);
        let mut clusters = Vec::new();
        for (index, (cluster, callers)) in identities.into_iter().enumerate() {
            let paths = prefixes(index, &cluster).map(|it| format!("{}{it}/api", config.base()));
            let logins = Logins::new(&config, first.port, cluster.id(), paths.collect());
            let (http, sso) = (config.http.clone(), sso.clone());
            clusters.push(Arc::new(Shared { config: cluster, http, callers, logins, sso }));
        }
        Ok(Console { url: first.to_string(), server, router: router(&config, &clusters), clusters })
    }

    /// The address for a browser on this machine.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Serves until `stop` ends.
    pub async fn serve(self, stop: impl Future<Output = ()>) {
        let Console { server, router, clusters, .. } = self;
        // Each live view holds a request open, and a browser opens only six connections of HTTP/1.1.
        let service = Service::new(SERVICE, router)
            .with_http2()
            .with_estimate(crate::memory::estimate)
            .with_account(crate::memory::SHORT_READINGS.clone(), Vec::new)
            .with_account(crate::memory::LONG_READINGS.clone(), Vec::new)
            .errors(|status, message| Failure::new(status, message).into_response());
        let mut preparations = Vec::new();
        for callers in clusters.iter().filter_map(|it| it.callers.as_ref()) {
            preparations.push(callers.authorizer.clone().prepare());
        }
        let until_stop = async {
            let prepare = async {
                join_all(preparations).await;
                std::future::pending().await
            };
            tokio::select! { () = stop => {}, () = prepare => {} }
            for shared in &clusters {
                shared.logins.end_all();
                shared.callers.iter().for_each(Callers::end_all);
            }
        };
        server.serve(service, until_stop).await;
    }
}

/// The beginnings of a cluster's paths, without the sub-path. The first cluster also has the paths without a name.
fn prefixes(index: usize, cluster: &ClusterConfig) -> impl Iterator<Item = String> + use<> {
    cluster.path().into_iter().chain((index == 0).then(String::new))
}

fn router(config: &ConsoleConfig, clusters: &[Arc<Shared>]) -> Router {
    let mut router = Router::new();
    for (index, shared) in clusters.iter().enumerate() {
        let calls: Router = crate::api::calls(None).router.with_state(Arc::clone(shared));
        for prefix in prefixes(index, &shared.config) {
            router = match prefix.as_str() {
                "" => router.merge(calls.clone()),
                prefix => router.nest(prefix, calls.clone()),
            };
        }
    }
    // A proxy may or may not strip the sub-path.
    if !config.base().is_empty() {
        router = router.clone().nest(config.base(), router);
    }
    let pages = Arc::new(Pages::new(config));
    router.fallback(move |method: Method, uri: Uri| {
        std::future::ready(pages.serve(&method, uri.path()))
    })
}

impl fmt::Debug for Console {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Console").field("url", &self.url).finish_non_exhaustive()
    }
}
