//! The settings of a server, under the names of Confluent's rest-utils.
//!
//! A protecting setting that the server cannot honour is an error, and so is an unprotected listener that other
//! machines can reach.

use crate::access::{self, AuthorizationSettings};
use crate::browsers::{self, Browsers};
use crate::endpoint::Endpoint;
use crate::kafka_login;
use crate::limits::{self, Limits};
use crate::login::{self, Login};
use crate::tls::{self, Tls};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// These settings protect a server of Confluent's in a way that this one lacks. They may be empty or `false`.
const REFUSED: [&str; 16] = [
    "confluent.schema.registry.authorizer.class",
    "csrf.prevention.enable",
    "dos.filter.enabled",
    "enable.fips",
    "network.traffic.rate.limit.enable",
    "proxy.protocol.enabled",
    "reject.options.request",
    "resource.extension.class",
    "resource.extension.classes",
    "response.http.headers.config",
    "rest.extension.classes",
    "rest.servlet.initializor.classes",
    "schema.registry.resource.extension.class",
    "sni.check.enabled",
    "ssl.spire.enabled",
    "websocket.servlet.initializor.classes",
];
/// Settings of a single named listener. They are refused, too.
const OF_ONE_LISTENER: &str = "listener.name.";

/// These settings tune Jetty or the JVM, or ask for something that the server always does.
const WITHOUT_EFFECT: [&str; 21] = [
    "compression.enable",
    "debug",
    "http2.enabled",
    "metrics.jmx.prefix",
    "metrics.num.samples",
    "metrics.sample.window.ms",
    "metrics.tag.map",
    "nosniff.prevention.enable",
    "request.logger.name",
    "request.queue.capacity",
    "request.queue.capacity.growby",
    "request.queue.capacity.init",
    "response.mediatype.default",
    "response.mediatype.preferred",
    "ssl.keymanager.algorithm",
    "ssl.keystore.reload",
    "ssl.protocol",
    "ssl.trustmanager.algorithm",
    "suppress.stack.trace.response",
    "thread.pool.max",
    "thread.pool.min",
];

const OWN: [&str; 9] = [
    "listeners",
    "port",
    limits::HEAD_BYTES,
    limits::BODY_BYTES,
    limits::BODIES_BYTES,
    limits::IDLE,
    limits::BODY_TIME,
    limits::HANDLER_TIME,
    limits::STOP_TIME,
];

/// A server cannot start with these settings. The text names the setting and the fix, and holds no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SettingsError(pub(crate) String);

/// The checked settings of a [`Server`](crate::Server).
#[derive(Clone, Debug)]
pub struct HttpSettings {
    /// Never empty.
    pub(crate) listeners: Vec<Endpoint>,
    pub(crate) limits: Limits,
    pub(crate) browsers: Browsers,
    pub(crate) login: Option<Arc<Login>>,
    pub(crate) authorization: AuthorizationSettings,
    /// Present if a listener uses TLS.
    pub(crate) tls: Option<Arc<Tls>>,
}

impl HttpSettings {
    /// Takes the settings that it [knows](Self::knows) and `host.name`, and reads the files that they name.
    /// Without `listeners` and `port` the server listens on 127.0.0.1 at `default_port`.
    ///
    /// # Errors
    /// A value or a file is unusable, a protecting setting cannot be honoured, or other machines could use a
    /// listener without a login and `authentication.method` is not `OPEN`.
    pub fn from_properties(
        properties: &BTreeMap<String, String>,
        default_port: u16,
    ) -> Result<HttpSettings, SettingsError> {
        let given = Given(properties);
        refuse_protections(given)?;
        let listeners = listeners(given, default_port)?;
        let login = Login::parse(given)?.map(Arc::new);
        let tls = Tls::parse(given, &listeners)?.map(Arc::new);
        let needs_certificate = tls.as_ref().is_some_and(|tls| tls.requires_certificate);
        let is_exposed =
            |one: &&Endpoint| !(one.is_loopback() || (one.uses_tls() && needs_certificate));
        if let Some(exposed) = listeners.iter().find(is_exposed)
            && login.is_none()
            && !login::is_open(given)
        {
            return Err(SettingsError(format!(
                "other machines can reach the listener {exposed}, and it asks for no login: set \
                 authentication.method=KAFKA, or set authentication.method=BASIC and authentication.users.file, or use https with \
                 ssl.client.authentication=REQUIRED, or let everybody in with authentication.method=OPEN"
            )));
        }
        let (limits, browsers) = (Limits::parse(given)?, Browsers::parse(given, &listeners)?);
        let authorization = AuthorizationSettings::parse(given)?;
        Ok(HttpSettings { listeners, limits, browsers, login, authorization, tls })
    }

    /// Whether a setting belongs to the HTTP server.
    pub fn knows(name: &str) -> bool {
        let lists: [&[&str]; 8] = [
            &OWN,
            &access::SETTINGS,
            &limits::CONNECTIONS,
            &browsers::SETTINGS,
            &login::SETTINGS,
            &tls::SETTINGS,
            &REFUSED,
            &WITHOUT_EFFECT,
        ];
        lists.iter().any(|list| list.contains(&name))
            || [OF_ONE_LISTENER, kafka_login::PREFIX].iter().any(|it| name.starts_with(it))
    }

    /// The defaults, with a free port on 127.0.0.1.
    pub fn loopback() -> HttpSettings {
        HttpSettings {
            listeners: vec![Endpoint::loopback(0)],
            limits: Limits::DEFAULT,
            browsers: Browsers::default(),
            login: None,
            authorization: AuthorizationSettings::default(),
            tls: None,
        }
    }

    /// Whether the server learns the names of callers, by their passwords or their certificates.
    pub fn names_callers(&self) -> bool {
        self.login.is_some() || self.tls.as_ref().is_some_and(|tls| tls.asks_for_certificate)
    }

    /// Whether the password or token of an admitted request is still valid. A stream asks every few seconds.
    #[doc(hidden)]
    pub async fn still_admits(&self, headers: &axum::http::HeaderMap) -> bool {
        let header = headers.get(axum::http::header::AUTHORIZATION);
        let Some((login, header)) = self.login.as_ref().zip(header) else { return true };
        login.still_admits(header).await
    }

    /// Whether a request comes from no page, from a page of this server, or from an allowed one. The server checks this
    /// for each change. A handler needs it only for a `GET` that changes something.
    pub fn allows_sender(&self, headers: &axum::http::HeaderMap) -> bool {
        (browsers::is_own(headers) && !browsers::hides_page(headers))
            || self.browsers.allowed_origin(headers).is_some()
    }

    /// The listeners as the settings name them. A port may be 0.
    pub fn listeners(&self) -> &[Endpoint] {
        &self.listeners
    }
}

fn refuse_protections(given: Given<'_>) -> Result<(), SettingsError> {
    let is_refused = |name: &&String| {
        let is_on = |value: &str| !value.eq_ignore_ascii_case("false");
        name.starts_with(OF_ONE_LISTENER)
            || (REFUSED.contains(&name.as_str()) && given.get(name).is_some_and(is_on))
    };
    let refused: Vec<&str> = given.0.keys().filter(is_refused).map(String::as_str).collect();
    if refused.is_empty() {
        return Ok(());
    }
    Err(SettingsError(format!(
        "Headwater cannot honour {}. Such a setting may protect the server, so remove it only if you \
         do not need it",
        refused.join(", ")
    )))
}

fn listeners(given: Given<'_>, default_port: u16) -> Result<Vec<Endpoint>, SettingsError> {
    let urls = given.list("listeners");
    if urls.is_empty() {
        let port = given.number("port", 0..=u16::MAX)?.unwrap_or(default_port);
        return Ok(vec![Endpoint::loopback(port)]);
    }
    let parse = |url: &String| {
        Endpoint::parse(url).ok_or_else(|| {
            // The text before an `@` may be a password.
            let url = url.rsplit('@').next().unwrap_or_default();
            SettingsError(format!(
                "listeners: {url:?} is no listener: write http://HOST:PORT or https://HOST:PORT"
            ))
        })
    };
    urls.iter().map(parse).collect()
}

/// The properties as the user gave them.
#[derive(Clone, Copy)]
pub(crate) struct Given<'a>(pub &'a BTreeMap<String, String>);

impl<'a> Given<'a> {
    /// An empty value counts as none.
    pub fn get(self, name: &str) -> Option<&'a str> {
        self.0.get(name).map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    pub fn list(self, name: &str) -> Vec<String> {
        let items = self.get(name).unwrap_or_default().split(',').map(str::trim);
        items.filter(|item| !item.is_empty()).map(str::to_owned).collect()
    }

    pub fn number<T: std::str::FromStr + PartialOrd + std::fmt::Display>(
        self,
        name: &str,
        range: RangeInclusive<T>,
    ) -> Result<Option<T>, SettingsError> {
        let Some(text) = self.get(name) else { return Ok(None) };
        text.parse().ok().filter(|number| range.contains(number)).map(Some).ok_or_else(|| {
            let (least, most) = (range.start(), range.end());
            SettingsError(format!("{name}={text}: set it to a whole number from {least} to {most}"))
        })
    }
}
