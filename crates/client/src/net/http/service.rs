//! An HTTP client that calls a service's servers with the configured credentials and TLS settings, and fails over
//! between them. Start at [`ServiceClient`].
//!
//! Errors and `Debug` output in this module must never show a password or a token.

use super::pool::{IDLE_TIME, Pool, send_once};
use super::{Call, Request, Response, StreamingResponse, Target};
use crate::core::ConfigError;
use crate::net::security::Security;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use percent_encoding::percent_decode_str;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;
use std::{fmt, io, mem};

/// The name suffixes of the TLS settings that specify a key store or a trust store.
const STORE_SUFFIXES: [&str; 5] = ["location", "certificates", "chain", "key", "pem"];

/// A client for the servers of one service. Clones share their connections.
///
/// Here the `url` of each [`Call`] is a path, and its `tls` is ignored.
///
/// Only a `GET` and a [repeatable](Call::is_repeatable) call use idle connections and fail over to the next server. Any
/// other call is sent once, on a new connection, because a failure on a reused connection does not show whether the
/// server executed it.
#[derive(Clone)]
pub struct ServiceClient {
    /// If set, overrides the credentials in the URLs.
    pub login: Option<Authorization>,
    /// The service's servers. Never empty.
    servers: Arc<[ServiceUrl]>,
    /// The index of the server that is asked first.
    current: Arc<AtomicUsize>,
    pool: Arc<Pool>,
}

impl ServiceClient {
    /// A client for one server. `https` uses the TLS settings of `tls`, or else trusts the system's certificates.
    pub fn new(server: ServiceUrl, tls: Security) -> Self {
        Self::of(vec![server], tls)
    }

    /// Parses comma-separated URLs and the `ssl.*` settings of Kafka's clients. If the settings name a key store or
    /// trust store, or include `security.protocol`, all URLs must use TLS, and a bare `HOST:PORT` means HTTPS.
    ///
    /// # Errors
    /// A URL is malformed, or the TLS settings cannot be applied. The caller should add the name of its URL setting to
    /// the error.
    pub fn from_settings<K: AsRef<str>, V: AsRef<str>>(
        urls: &str,
        ssl: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Self, ConfigError> {
        let given: Vec<_> = ssl.into_iter().collect();
        let mut ssl: Vec<(&str, &str)> =
            given.iter().map(|(name, value)| (name.as_ref(), value.as_ref())).collect();
        let needs_tls = ssl.iter().any(|(name, value)| {
            *name == "security.protocol"
                || (!value.is_empty() && STORE_SUFFIXES.iter().any(|end| name.ends_with(end)))
        });
        let conflict = |what| ConfigError::Conflict { what };
        let urls = urls.split(',').filter(|url| !url.trim().is_empty());
        let scheme = if needs_tls { "https" } else { "http" };
        let servers: Result<Vec<_>, _> = urls.map(|url| ServiceUrl::read(url, scheme)).collect();
        let servers = servers.map_err(conflict)?;
        if servers.is_empty() {
            return Err(conflict("the URL is missing"));
        }
        if needs_tls && !servers.iter().all(ServiceUrl::is_https) {
            return Err(conflict("a setting asks for TLS, so each URL must begin with https://"));
        }
        ssl.push(("security.protocol", "SSL"));
        let tls = servers.iter().any(ServiceUrl::is_https).then(|| Security::from_properties(ssl));
        Ok(Self::of(servers, tls.transpose()?.unwrap_or_default()))
    }

    fn of(servers: Vec<ServiceUrl>, tls: Security) -> Self {
        let pool = Arc::new(Pool::new(tls, IDLE_TIME));
        Self { login: None, servers: servers.into(), current: Arc::default(), pool }
    }

    /// Replaces the client's credentials.
    #[must_use]
    pub fn with_login(self, login: Option<Authorization>) -> Self {
        Self { login, ..self }
    }

    /// Sets how long a connection may be idle and still be reused.
    #[must_use]
    pub fn with_idle_time(self, time: Duration) -> Self {
        Self { pool: Arc::new(Pool::new(self.pool.tls.clone(), time)), ..self }
    }

    /// Returns the URLs of all servers, without credentials.
    pub fn urls(&self) -> Vec<&str> {
        self.servers.iter().map(|server| server.url.as_str()).collect()
    }

    /// The URL of the server that is asked first.
    pub fn url(&self) -> &str {
        self.servers.get(self.current.load(Relaxed)).map_or("", |server| server.url.as_str())
    }

    /// Advances the current server by `steps`, to spread clients over the servers or to retry at a different one.
    pub fn rotate(&self, steps: usize) {
        self.current.store((self.current.load(Relaxed) + steps) % self.servers.len(), Relaxed);
    }

    /// Tries each server in turn, and returns the first complete response.
    ///
    /// # Errors
    /// The error from the last server tried. An HTTP error status is returned as `Ok`.
    pub async fn send(&self, call: Call<'_>) -> io::Result<Response> {
        let outcome = self.fail_over(call, |_, outcome| outcome).await;
        outcome.map_err(|mut all| all.pop().unwrap_or_else(|| io::ErrorKind::NotFound.into()))
    }

    /// Tries each server in turn, until `read` returns `Ok` for a server's URL and result. A call that is not
    /// repeatable is sent to only one server. The next call starts with the server that succeeded.
    ///
    /// # Errors
    /// The errors of `read`, one for each server that was asked.
    pub async fn fail_over<T, E>(
        &self,
        mut call: Call<'_>,
        mut read: impl FnMut(&str, io::Result<Response>) -> Result<T, E>,
    ) -> Result<T, Vec<E>> {
        call.is_repeatable |= call.method == "GET";
        let body = Bytes::from(mem::take(&mut call.body));
        let (first, count) = (self.current.load(Relaxed), self.servers.len());
        let mut failures = Vec::new();
        for step in 0..if call.is_repeatable { count } else { 1 } {
            let index = (first + step) % count;
            let Some(server) = self.servers.get(index) else { break };
            let outcome = self.send_to(server, &call, body.clone()).await;
            match read(&server.url, outcome) {
                Ok(accepted) => {
                    self.current.store(index, Relaxed);
                    return Ok(accepted);
                }
                Err(failure) => failures.push(failure),
            }
        }
        Err(failures)
    }

    /// Like [`Call::open`], but sends the request to the currently selected server.
    ///
    /// # Errors
    /// The response headers did not arrive in time.
    pub async fn open(&self, mut call: Call<'_>) -> io::Result<StreamingResponse> {
        let server = self.servers.get(self.current.load(Relaxed)).ok_or(io::ErrorKind::NotFound)?;
        let body = mem::take(&mut call.body).into();
        let request = self.request(server, &call, body)?;
        call.read_headers(send_once(Some(&self.pool.tls), request)).await
    }

    async fn send_to(
        &self,
        server: &ServiceUrl,
        call: &Call<'_>,
        body: Bytes,
    ) -> io::Result<Response> {
        let request = self.request(server, call, body)?;
        if !call.is_repeatable {
            return call.read_response(send_once(Some(&self.pool.tls), request)).await;
        }
        let authority = request.uri().authority().cloned();
        // Close the idle connections after an error. If the host is down, each would cost another timeout.
        call.read_response(self.pool.send(request))
            .await
            .inspect_err(|_| self.pool.clear(authority.as_ref()))
    }

    fn request(&self, server: &ServiceUrl, call: &Call<'_>, body: Bytes) -> io::Result<Request> {
        let login = self.login.as_ref().or(server.login.as_ref());
        call.request(&format!("{}{}", server.url, call.url), login, body)
    }
}

impl fmt::Debug for ServiceClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ServiceClient").field(&self.urls()).finish()
    }
}

/// A server's URL, with any embedded credentials moved to a separate field.
#[derive(Clone, Debug)]
pub struct ServiceUrl {
    /// The server's URL, with a scheme and without credentials or a trailing slash.
    pub url: String,
    /// The credentials from the URL. They are sent only to this server.
    pub login: Option<Authorization>,
}

impl ServiceUrl {
    /// Reads `[SCHEME://][USER:PASSWORD@]HOST[:PORT][/PATH]`. The default scheme is `http`.
    ///
    /// # Errors
    /// The URL is malformed. The error does not quote it, because a malformed URL may hold a password anywhere.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        Self::read(text, "http")
    }

    fn read(text: &str, default_scheme: &str) -> Result<Self, &'static str> {
        let text = text.trim();
        let (scheme, rest) = text.split_once("://").unwrap_or((default_scheme, text));
        // Split at the last `@`, because users often do not percent-encode their passwords.
        let (login, rest) = rest.rsplit_once('@').map_or((None, rest), |it| (Some(it.0), it.1));
        let url = format!("{}://{}", scheme.to_ascii_lowercase(), rest.trim_end_matches('/'));
        let is_plain = |byte: u8| byte.is_ascii_graphic() && !b"?#\"\\".contains(&byte);
        if !url.bytes().all(is_plain) || Target::parse(&url).is_err() {
            return Err("the address must be HOST:PORT, or a URL like https://HOST:PORT/PATH");
        }
        let login = login.map(|it| Authorization::basic(Vec::from_iter(percent_decode_str(it))));
        Ok(Self { url, login })
    }

    /// Whether requests are encrypted.
    pub fn is_https(&self) -> bool {
        self.url.starts_with("https:")
    }
}

/// The value of the header `Authorization`.
#[derive(Clone, PartialEq)]
pub struct Authorization(pub String);

impl Authorization {
    /// Builds the header value for HTTP Basic authentication from `USER:PASSWORD`.
    pub fn basic(user_and_password: impl AsRef<[u8]>) -> Self {
        Self(format!("Basic {}", BASE64_STANDARD.encode(user_and_password)))
    }

    /// Builds the header value for an OAuth bearer token.
    pub fn bearer(token: &str) -> Self {
        Self(format!("Bearer {token}"))
    }
}

impl fmt::Debug for Authorization {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}
