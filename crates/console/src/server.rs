//! The start and the stop of a console.

use crate::callers::Callers;
use crate::config::{ConfigError, ConsoleConfig, plain};
use crate::failure::Failure;
use crate::logins::Logins;
use crate::session::SERVICE;
use axum::response::IntoResponse;
use headwater_http::{Server, Service};
use std::fmt;
use std::sync::Arc;

/// A console that has its ports. It needs no broker and no service to start, so that it can show a cluster that is down.
pub struct Console {
    server: Server,
    url: String,
    shared: Arc<Shared>,
}

pub(crate) struct Shared {
    pub config: Arc<ConsoleConfig>,
    /// `None` if people log in with the form.
    pub callers: Option<Callers>,
    pub logins: Logins,
}

impl Console {
    /// Takes the ports.
    ///
    /// # Errors
    /// A port is in use, or a file of the settings has become unusable.
    pub async fn bind(config: ConsoleConfig) -> Result<Console, ConfigError> {
        let config = Arc::new(config);
        let callers = (!config.has_login).then(|| Callers::new(&config)).transpose()?;
        let server = Server::bind(config.http.clone()).await.map_err(plain)?;
        let first =
            server.urls().first().ok_or_else(|| plain("the console has no listener"))?.reachable();
        let shared = Arc::new(Shared { config, callers, logins: Logins::new(first.port) });
        Ok(Console { url: first.to_string(), server, shared })
    }

    /// The address for a browser on this machine.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Serves until `stop` ends.
    pub async fn serve(self, stop: impl Future<Output = ()>) {
        let Console { server, shared, .. } = self;
        let router = crate::api::calls(None).router.fallback(crate::pages::serve);
        // Each live view holds a request open, and a browser opens only six connections of HTTP/1.1.
        let service = Service::new(SERVICE, router.with_state(Arc::clone(&shared)))
            .with_http2()
            .with_estimate(crate::memory::estimate)
            .errors(|status, message| Failure::new(status, message).into_response());
        let until_stop = async {
            let prepare = async {
                if let Some(callers) = &shared.callers {
                    callers.authorizer.clone().prepare().await;
                }
                std::future::pending().await
            };
            tokio::select! { () = stop => {}, () = prepare => {} }
            shared.logins.end_all();
            shared.callers.iter().for_each(Callers::end_all);
        };
        server.serve(service, until_stop).await;
    }
}

impl fmt::Debug for Console {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Console").field("url", &self.url).finish_non_exhaustive()
    }
}
