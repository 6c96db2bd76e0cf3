//! The settings of a server, under the names of Confluent's rest-utils.
//!
//! A protecting setting that the server cannot honour is an error, and so is an unprotected listener that other
//! machines can reach.

use crate::access::{self, AuthorizationSettings};
use crate::browsers::{self, Browsers};
use crate::endpoint::Endpoint;
use crate::limits::{self, Limits};
use crate::login::{self, Login};
use crate::tls::{self, Tls};
use headwater_settings::{Properties, Setting, Settings, check, number, text};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const MAY_PROTECT: &str = "it may protect the server, so remove it only if you do not need it";

const fn refused(name: &'static str) -> Setting {
    Setting::refused(name, MAY_PROTECT).or("false")
}

headwater_settings::table! {
    OWN:
    LISTENERS = text("listeners");
    // It is checked only if it counts.
    PORT = text("port");
    // These protect a server of Confluent's in a way that this one lacks.
    OF_ONE_LISTENER = refused("listener.name.*");
    _ = refused("confluent.schema.registry.authorizer.class");
    _ = refused("csrf.prevention.enable");
    _ = refused("dos.filter.enabled");
    _ = refused("enable.fips");
    _ = refused("network.traffic.rate.limit.enable");
    _ = refused("proxy.protocol.enabled");
    _ = refused("reject.options.request");
    _ = refused("resource.extension.class");
    _ = refused("resource.extension.classes");
    _ = refused("response.http.headers.config");
    _ = refused("rest.extension.classes");
    _ = refused("rest.servlet.initializor.classes");
    _ = refused("schema.registry.resource.extension.class");
    _ = refused("sni.check.enabled");
    _ = refused("ssl.spire.enabled");
    _ = refused("websocket.servlet.initializor.classes");
    // These tune Jetty or the JVM, or ask for something that the server always does.
    _ = Setting::ignored("compression.enable");
    _ = Setting::ignored("debug");
    _ = Setting::ignored("http2.enabled");
    _ = Setting::ignored("metrics.jmx.prefix");
    _ = Setting::ignored("metrics.num.samples");
    _ = Setting::ignored("metrics.sample.window.ms");
    _ = Setting::ignored("metrics.tag.map");
    _ = Setting::ignored("nosniff.prevention.enable");
    _ = Setting::ignored("request.logger.name");
    _ = Setting::ignored("request.queue.capacity");
    _ = Setting::ignored("request.queue.capacity.growby");
    _ = Setting::ignored("request.queue.capacity.init");
    _ = Setting::ignored("response.mediatype.default");
    _ = Setting::ignored("response.mediatype.preferred");
    _ = Setting::ignored("ssl.keymanager.algorithm");
    _ = Setting::ignored("ssl.keystore.reload");
    _ = Setting::ignored("ssl.protocol");
    _ = Setting::ignored("ssl.trustmanager.algorithm");
    _ = Setting::ignored("suppress.stack.trace.response");
    _ = Setting::ignored("thread.pool.max");
    _ = Setting::ignored("thread.pool.min");
}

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
        parse(properties, default_port, "let everybody in with authentication.method=OPEN")
    }

    /// Whether a setting belongs to the HTTP server.
    pub fn knows(name: &str) -> bool {
        table().iter().any(|setting| setting.has_name(name))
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

    /// Whether the password or token of an admitted request is still valid. A stream asks every few seconds.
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

    /// Also accepts requests for `host`, and changes from the pages of `origin`, which must be in lower case.
    #[must_use]
    pub fn with_public_origin(mut self, origin: &str, host: &str) -> HttpSettings {
        self.browsers.add_public_origin(origin, host);
        self
    }

    /// The listeners as the settings name them. A port may be 0.
    pub fn listeners(&self) -> &[Endpoint] {
        &self.listeners
    }
}

/// The settings of the HTTP server.
pub fn table() -> Vec<Setting> {
    [OWN, access::SETTINGS, browsers::SETTINGS, limits::SETTINGS, login::SETTINGS, tls::SETTINGS]
        .concat()
}

/// [`HttpSettings::from_properties`]. The error about an exposed listener ends with `last_advice`.
pub fn parse(
    properties: &Properties,
    default_port: u16,
    last_advice: &str,
) -> Result<HttpSettings, SettingsError> {
    // Even an empty value may protect a listener, as that of `authentication.roles` does.
    if let Some(name) = properties.keys().find(|name| OF_ONE_LISTENER.has_name(name)) {
        return Err(SettingsError(format!("{name}: it cannot be honoured: {MAY_PROTECT}")));
    }
    let known = [table(), vec![browsers::HOST_NAME]].concat();
    let given = &check(&known, properties).map_err(SettingsError)?;
    let listeners = listeners(given, default_port)?;
    let login = Login::parse(given)?.map(Arc::new);
    let tls = Tls::parse(given, &listeners)?.map(Arc::new);
    let needs_certificate = tls.as_ref().is_some_and(|tls| tls.requires_certificate);
    let is_exposed =
        |one: &&Endpoint| !(one.is_loopback() || (one.uses_tls() && needs_certificate));
    if let Some(exposed) = listeners.iter().find(is_exposed)
        && login.is_none()
        && given.get(login::METHOD) != Some("OPEN")
    {
        return Err(SettingsError(format!(
            "other machines can reach the listener {exposed}, and it asks for no login: set \
             authentication.method=KAFKA, or set authentication.method=BASIC and authentication.users.file, or use \
             https with ssl.client.authentication=REQUIRED, or {last_advice}"
        )));
    }
    let (limits, browsers) = (Limits::parse(given)?, Browsers::parse(given, &listeners)?);
    let authorization = AuthorizationSettings::parse(given)?;
    Ok(HttpSettings { listeners, limits, browsers, login, authorization, tls })
}

/// The value of `idle.timeout.ms`.
pub fn idle_time(settings: &HttpSettings) -> Duration {
    settings.limits.idle
}

fn listeners(given: &Settings, default_port: u16) -> Result<Vec<Endpoint>, SettingsError> {
    let urls = given.list(LISTENERS);
    if urls.is_empty() {
        let checked = check(&[number(PORT.name, 0, u16::MAX.into())], given.given());
        let port = checked.map_err(SettingsError)?.value(PORT).unwrap_or(default_port);
        return Ok(vec![Endpoint::loopback(port)]);
    }
    let parse = |url: &str| {
        Endpoint::parse(url).ok_or_else(|| {
            // The text before an `@` may be a password.
            let url = url.rsplit('@').next().unwrap_or_default();
            SettingsError(format!(
                "listeners: {url:?} is no listener: write http://HOST:PORT or https://HOST:PORT"
            ))
        })
    };
    urls.into_iter().map(parse).collect()
}
