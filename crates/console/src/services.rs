//! The way to the registry, to Connect and to SQL. Only the settings name a service; no page can.

use crate::config::{ConfigError, plain, take};
use crate::failure::{Failure, Outcome};
use axum::http::StatusCode;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use headwater_client::Security;
use headwater_client::http::{Call, Streamed};
use headwater_registry_client::RegistryClient;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;

const ANSWER_BYTES_MAX: usize = 32 << 20;
const ANSWER_TIME_MAX: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Kind {
    Registry,
    Connect,
    Sql,
}

impl Kind {
    /// The beginning of its settings.
    pub fn prefix(self) -> &'static str {
        match self {
            Kind::Registry => "schema.registry.",
            Kind::Connect => "connect.",
            Kind::Sql => "sql.",
        }
    }

    pub fn title(self) -> &'static str {
        match self {
            Kind::Registry => "The schema registry",
            Kind::Connect => "Connect",
            Kind::Sql => "The SQL server",
        }
    }
}

/// One service. It has no `Debug`, because it holds a login.
#[derive(Clone)]
pub(crate) struct Link {
    kind: Kind,
    url: String,
    /// `NAME:PASSWORD`. Without a login of its own, the console passes on that of its user.
    login: Option<String>,
    ssl: BTreeMap<String, String>,
    tls: Option<Security>,
}

impl Link {
    pub fn from_settings(
        kind: Kind,
        given: &mut BTreeMap<String, String>,
    ) -> Result<Option<Link>, ConfigError> {
        let prefix = kind.prefix();
        let url = given.remove(&format!("{prefix}url")).unwrap_or_default();
        let login = given.remove(&format!("{prefix}basic.auth.user.info"));
        let ssl = take(given, &format!("{prefix}ssl."));
        let url = url.trim().trim_end_matches('/').to_owned();
        if url.is_empty() {
            return Ok(None);
        }
        let is_https = url.starts_with("https://");
        if url.contains(['@', ',']) || !(is_https || (url.starts_with("http://") && ssl.is_empty()))
        {
            let rule = format!(
                "must be one http://HOST:PORT, or https://HOST:PORT as {prefix}ssl.* needs"
            );
            return Err(plain(format!("{prefix}url {rule}")));
        }
        let tls = ssl.iter().map(|(name, value)| (format!("ssl.{name}"), value.as_str()));
        let tls = tls.chain([("security.protocol".to_owned(), "SSL")]);
        let tls = is_https.then(|| Security::from_properties(tls)).transpose();
        let tls = tls.map_err(|error| plain(format!("{prefix}ssl.*: {error}")))?;
        Ok(Some(Link { kind, url, login, ssl, tls }))
    }

    /// The same service for one user.
    pub fn for_user(&self, login: Option<(&str, &str)>) -> Link {
        let theirs = || login.map(|(user, password)| format!("{user}:{password}"));
        Link { login: self.login.clone().or_else(theirs), ..self.clone() }
    }

    pub fn registry_client(
        &self,
        login: Option<(&str, &str)>,
    ) -> Result<RegistryClient, ConfigError> {
        let mut settings = vec![("schema.registry.url".to_owned(), self.url.clone())];
        settings.extend(
            self.ssl.iter().map(|it| (format!("schema.registry.ssl.{}", it.0), it.1.clone())),
        );
        if let Some(login) = self.for_user(login).login {
            settings.push(("basic.auth.credentials.source".to_owned(), "USER_INFO".to_owned()));
            settings.push(("basic.auth.user.info".to_owned(), login));
        }
        RegistryClient::from_properties(settings)
            .map_err(|it| plain(format!("schema.registry.*: {it}")))
    }

    pub fn url(&self) -> &str {
        &self.url
    }

    /// Calls the service. An empty answer reads as `null`. Names in `path` must come from [`segment`].
    pub async fn call<T: DeserializeOwned>(
        &self,
        method: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Outcome<T> {
        let url = format!("{}{path}", self.url);
        let answer = self.request(method, &url, body).send().await.map_err(|it| self.away(it))?;
        if answer.status >= 300 {
            return Err(self.refusal(answer.status, &answer.body));
        }
        let body: &[u8] = if answer.body.is_empty() { b"null" } else { &answer.body };
        serde_json::from_slice(body).map_err(|error| {
            Failure::unavailable(format!(
                "{} gave an answer of another form: {error}",
                self.kind.title()
            ))
        })
    }

    /// Posts a request whose answer comes in pieces. The caller bounds them.
    pub async fn open(&self, path: &str, body: &Value) -> Outcome<Streamed> {
        let url = format!("{}{path}", self.url);
        let mut answer =
            self.request("POST", &url, Some(body)).open().await.map_err(|it| self.away(it))?;
        if answer.status < 300 {
            return Ok(answer);
        }
        let first = tokio::time::timeout(ANSWER_TIME_MAX, answer.next()).await;
        Err(self
            .refusal(answer.status, &first.ok().and_then(Result::ok).flatten().unwrap_or_default()))
    }

    fn request<'a>(&'a self, method: &'a str, url: &'a str, body: Option<&Value>) -> Call<'a> {
        let json = || "application/json".to_owned();
        let mut headers = vec![("accept", json()), ("content-type", json())];
        headers.extend(
            self.login.iter().map(|it| ("authorization", format!("Basic {}", STANDARD.encode(it)))),
        );
        let body = body.map(Value::to_string).unwrap_or_default().into_bytes();
        let (timeout, bytes_max) = (ANSWER_TIME_MAX, ANSWER_BYTES_MAX);
        Call { method, url, headers, body, tls: self.tls.as_ref(), timeout, bytes_max }
    }

    pub fn away(&self, error: std::io::Error) -> Failure {
        Failure::unavailable(format!(
            "{} at {} does not answer: {error}",
            self.kind.title(),
            self.url
        ))
        .remedy(format!("Check that it runs, and the setting {}url.", self.kind.prefix()))
    }

    fn refusal(&self, status: u16, body: &[u8]) -> Failure {
        let answer: Value = serde_json::from_slice(body).unwrap_or_default();
        let general = || format!("{} answered with status {status}", self.kind.title());
        let message =
            answer.get("message").and_then(Value::as_str).map_or_else(general, str::to_owned);
        // A 401 would send the page to the console's own login.
        match StatusCode::from_u16(status) {
            Ok(StatusCode::UNAUTHORIZED) => {
                Failure::forbidden(format!("{} refuses the login", self.kind.title())).remedy(
                    format!(
                        "Give it the same user, or set {}basic.auth.user.info.",
                        self.kind.prefix()
                    ),
                )
            }
            Ok(status) if status.is_client_error() => Failure::new(status, message),
            _ => Failure::unavailable(message),
        }
    }
}

/// A name as one segment of a path.
pub(crate) fn segment(name: &str) -> Outcome<String> {
    match name {
        "" | "." | ".." => Err(Failure::bad(format!("{name:?} cannot be a name"))),
        _ => Ok(utf8_percent_encode(name, NON_ALPHANUMERIC).to_string()),
    }
}
