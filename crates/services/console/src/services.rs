//! The way to the registry, to Connect and to SQL. Only the settings name a service; no page can.

use crate::config::{ConfigError, Login, name_in_cluster, plain};
use crate::failure::{Failure, Outcome};
use axum::http::StatusCode;
use headwater_client::internal::http::{
    Authorization, Call, Response, ServiceClient, StreamingResponse,
};
use headwater_http::{ON_BEHALF_OF, Principal, WHOAMI, on_behalf_of};
use headwater_registry_client::RegistryClient;
use headwater_settings::take;
use parking_lot::Mutex;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

const ANSWER_BYTES_MAX: usize = 32 << 20;
const ANSWER_TIME_MAX: Duration = Duration::from_secs(60);
/// A service's answer to `/whoami` counts for this long.
const VERDICT_AGE_MAX: Duration = Duration::from_secs(5);
/// The same if it rejects the question. That seldom changes, and the service may log each rejection.
const REJECTION_AGE_MAX: Duration = Duration::from_secs(60);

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

/// One service.
#[derive(Clone)]
pub(crate) struct Link {
    kind: Kind,
    /// The beginning of its settings, as the user must write them.
    prefix: String,
    /// Without a login of its own, the console passes on that of its user.
    client: ServiceClient,
    /// The user for whom the console sends its requests.
    user: Option<Principal>,
}

/// One user's way to a service.
///
/// The settings cannot tell whether a service applies the user's ACLs. It may be Confluent's, have no login, or have its
/// checks turned off. So the console asks it as whom it sees the console's requests.
pub(crate) struct UserLink {
    plain: Link,
    on_behalf: Link,
    /// Whether the service applies the ACLs, and the time until which that counts.
    verdict: Mutex<Option<(Instant, bool)>>,
}

impl UserLink {
    pub fn new(plain: Link, user: &Principal) -> UserLink {
        let on_behalf = Link { user: Some(user.clone()), ..plain.clone() };
        UserLink { plain, on_behalf, verdict: Mutex::new(None) }
    }

    /// A link that does not name the user.
    pub fn plain(&self) -> &Link {
        &self.plain
    }

    /// A link that names the user, if the service decides on its requests by that user's ACLs.
    pub async fn enforcing(&self) -> Outcome<Option<&Link>> {
        let (link, last) = (&self.on_behalf, *self.verdict.lock());
        if let Some((_, enforces)) = last.filter(|(until, _)| Instant::now() < *until) {
            return Ok(enforces.then_some(link));
        }
        let answer = match link.probe(WHOAMI.path).await {
            // An outage must not stop the decoding with cached schemas where nobody checks them.
            Err(_) if matches!(last, Some((_, false))) => return Ok(None),
            answer => answer?,
        };
        let seen: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        let enforces = answer.status == 200
            && seen.get("enforced") == Some(&Value::Bool(true))
            && seen.get("principal").and_then(Value::as_str)
                == link.user.as_ref().map(Principal::as_str);
        let age =
            if matches!(answer.status, 403 | 404) { REJECTION_AGE_MAX } else { VERDICT_AGE_MAX };
        *self.verdict.lock() = Some((Instant::now() + age, enforces));
        Ok(enforces.then_some(link))
    }
}

impl Link {
    pub fn from_settings(
        kind: Kind,
        cluster: Option<&str>,
        given: &mut BTreeMap<String, String>,
    ) -> Result<Option<Link>, ConfigError> {
        let prefix = kind.prefix();
        let url = given.remove(&format!("{prefix}url")).unwrap_or_default();
        let login = given.remove(&format!("{prefix}basic.auth.user.info"));
        let ssl = take(given, &format!("{prefix}ssl."));
        if url.trim().is_empty() {
            return Ok(None);
        }
        // The server that confirms the user must be the one that gets the request.
        if url.contains(['@', ',']) {
            return Err(plain(format!("{prefix}url must be one URL without a login")));
        }
        let login = login.filter(|login| !login.trim().is_empty());
        if login.as_ref().is_some_and(|login| !login.contains(':')) {
            return Err(plain(format!("{prefix}basic.auth.user.info must be USER:PASSWORD")));
        }
        // Each of these settings asks for TLS, so a misspelt one cannot pass.
        let protocol = (!ssl.is_empty()).then(|| ("security.protocol".to_owned(), "SSL"));
        let ssl =
            ssl.iter().map(|(name, value)| (format!("ssl.{name}"), value.as_str())).chain(protocol);
        let client = ServiceClient::from_settings(&url, ssl)
            .map_err(|error| plain(format!("{prefix}*: {error}")))?;
        let client = client.with_login(login.map(Authorization::basic));
        Ok(Some(Link { kind, prefix: name_in_cluster(cluster, prefix), client, user: None }))
    }

    /// The same service for one user.
    pub fn for_user(&self, login: Option<Login<'_>>) -> Link {
        let theirs = login.map(|Login { user, password, .. }| format!("{user}:{password}"));
        let login = self.client.login.clone().or(theirs.map(Authorization::basic));
        Link { client: self.client.clone().with_login(login), ..self.clone() }
    }

    pub fn registry_client(&self) -> Result<RegistryClient, ConfigError> {
        RegistryClient::over(self.client.clone()).map_err(plain)
    }

    pub fn url(&self) -> &str {
        self.client.url()
    }

    /// Calls the service. An empty answer reads as `null`. Names in `path` must come from [`segment`].
    pub async fn call<T: DeserializeOwned>(
        &self,
        method: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Outcome<T> {
        let answer = self.send(method, path, body).await?;
        if answer.status >= 300 {
            return Err(self.refusal(answer.status, &answer.body));
        }
        let body: &[u8] = if answer.body.is_empty() { b"null" } else { &answer.body };
        serde_json::from_slice(body).map_err(|error| {
            Failure::unavailable(format!(
                "{} sent an unexpected response: {error}",
                self.kind.title()
            ))
        })
    }

    /// Gets a path that only Headwater's services have. It fails only if the service or its proxy says that it is down.
    pub async fn probe(&self, path: &str) -> Outcome<Response> {
        let answer = self.send("GET", path, None).await?;
        match answer.status {
            502..=504 => Err(self.refusal(answer.status, &answer.body)),
            _ => Ok(answer),
        }
    }

    /// Posts a request whose answer comes in pieces. The caller bounds them.
    pub async fn open(&self, path: &str, body: &Value) -> Outcome<StreamingResponse> {
        let call = self.request("POST", path, Some(body));
        let mut answer = self.client.open(call).await.map_err(|it| self.away(it))?;
        if answer.status < 300 {
            return Ok(answer);
        }
        let first = tokio::time::timeout(ANSWER_TIME_MAX, answer.next()).await;
        Err(self
            .refusal(answer.status, &first.ok().and_then(Result::ok).flatten().unwrap_or_default()))
    }

    async fn send(&self, method: &str, path: &str, body: Option<&Value>) -> Outcome<Response> {
        self.client.send(self.request(method, path, body)).await.map_err(|it| self.away(it))
    }

    fn request<'a>(&self, method: &'a str, path: &'a str, body: Option<&Value>) -> Call<'a> {
        let json = || "application/json".to_owned();
        let mut headers = vec![("accept", json()), ("content-type", json())];
        headers.extend(self.user.iter().map(|it| (ON_BEHALF_OF, on_behalf_of(it))));
        let body = body.map(Value::to_string).unwrap_or_default().into_bytes();
        let (timeout, bytes_max) = (ANSWER_TIME_MAX, ANSWER_BYTES_MAX);
        Call { method, headers, body, timeout, bytes_max, ..Call::get(path) }
    }

    pub fn away(&self, error: std::io::Error) -> Failure {
        Failure::unavailable(format!(
            "{} at {} does not answer: {error}",
            self.kind.title(),
            self.url()
        ))
        .remedy(format!("Check that it is running, and check the setting {}url.", self.prefix))
    }

    fn refusal(&self, status: u16, body: &[u8]) -> Failure {
        let answer: Value = serde_json::from_slice(body).unwrap_or_default();
        let general = || format!("{} answered with status {status}", self.kind.title());
        let message =
            answer.get("message").and_then(Value::as_str).map_or_else(general, str::to_owned);
        // A 401 would send the page to the console's own login.
        match StatusCode::from_u16(status) {
            Ok(StatusCode::UNAUTHORIZED) => {
                Failure::forbidden(format!("{} rejected the credentials", self.kind.title()))
                    .remedy(format!(
                        "Set authentication.method=KAFKA there, or set {}basic.auth.user.info.",
                        self.prefix
                    ))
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
