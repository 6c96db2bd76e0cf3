//! The start and the stop of a console.

use crate::config::{ConfigError, ConsoleConfig, plain};
use crate::failure::Failure;
use crate::logins::Logins;
use crate::session::Session;
use axum::response::IntoResponse;
use headwater_http::{Server, Service};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

const EXPIRY_CHECK_EVERY: Duration = Duration::from_secs(60);

/// A console that has its ports. It needs no broker to start, so that it can show a cluster that is down.
pub struct Console {
    server: Server,
    url: String,
    shared: Arc<Shared>,
}

pub(crate) struct Shared {
    pub config: Arc<ConsoleConfig>,
    /// The one session of a console without a login.
    pub everybody: Option<Arc<Session>>,
    pub logins: Logins,
    /// The cookie's name has the port, because a browser shares cookies between the ports of a host.
    pub cookie: String,
}

impl Console {
    /// Takes the ports.
    ///
    /// # Errors
    /// A port is in use, or a file of the settings has become unusable.
    pub async fn bind(config: ConsoleConfig) -> Result<Console, ConfigError> {
        let config = Arc::new(config);
        let everybody = (!config.has_login).then(|| Session::new(&config, None).map(Arc::new));
        let everybody = everybody.transpose()?;
        let server = Server::bind(config.http.clone()).await.map_err(plain)?;
        let first =
            server.urls().first().ok_or_else(|| plain("the console has no listener"))?.reachable();
        let cookie = format!("headwater-{}", first.port);
        let shared = Arc::new(Shared { config, everybody, logins: Logins::new(), cookie });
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
        let service = Service::new("console", router.with_state(Arc::clone(&shared)))
            .with_http2()
            .errors(|status, message| Failure::new(status, message).into_response());
        let until_stop = async {
            let mut stop = std::pin::pin!(stop);
            while tokio::time::timeout(EXPIRY_CHECK_EVERY, &mut stop).await.is_err() {
                shared.logins.end_expired();
            }
            shared.logins.end_all();
            shared.everybody.iter().for_each(|session| session.end());
        };
        server.serve(service, until_stop).await;
    }
}

impl fmt::Debug for Console {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Console").field("url", &self.url).finish_non_exhaustive()
    }
}
