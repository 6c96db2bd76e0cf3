//! Keeps the pages of other sites away, unless the settings allow them. `headwater_security::browsers` recognises them.

use crate::endpoint::Endpoint;
use crate::settings::SettingsError;
use axum::http::{HeaderMap, HeaderValue, Method, header};
use headwater_security::browsers::{is_at_host, is_own_page, names_server};
use headwater_settings::{Setting, Settings, text};

headwater_settings::table! {
    SETTINGS:
    ORIGINS = text("access.control.allow.origin");
    HOSTS = text("access.control.allow.hosts");
    // These two have Jetty's defaults.
    METHODS = text("access.control.allow.methods").or("GET,POST,HEAD");
    HEADERS = text("access.control.allow.headers").or("X-Requested-With,Content-Type,Accept,Origin");
}
/// It belongs to the service.
pub(crate) const HOST_NAME: Setting = text("host.name");

/// A browser may keep the answer to a preflight request for this many seconds.
const PREFLIGHT_AGE_S: u32 = 1800;

#[derive(Clone, Debug, Default)]
pub(crate) struct Browsers {
    origins: Vec<String>,
    methods: Vec<String>,
    /// The headers of the answer to a preflight request.
    pub preflight: HeaderMap,
    /// The names of this server, besides `localhost` and addresses.
    hosts: Vec<String>,
    /// The user has listed names, so every listener checks them.
    lists_hosts: bool,
}

impl Browsers {
    pub fn parse(given: &Settings, listeners: &[Endpoint]) -> Result<Browsers, SettingsError> {
        let methods = given.text(METHODS).to_ascii_uppercase();
        let headers = given.text(HEADERS);
        let mut preflight = HeaderMap::new();
        preflight.insert(header::ACCESS_CONTROL_MAX_AGE, PREFLIGHT_AGE_S.into());
        for (setting, name, text) in [
            (METHODS, header::ACCESS_CONTROL_ALLOW_METHODS, methods.as_str()),
            (HEADERS, header::ACCESS_CONTROL_ALLOW_HEADERS, headers),
        ] {
            let unfit = |_| SettingsError(format!("{setting} does not fit into a header"));
            preflight.insert(name, HeaderValue::from_str(text).map_err(unfit)?);
        }
        let mut hosts = given.list(HOSTS);
        let lists_hosts = !hosts.is_empty();
        hosts.extend(given.get(HOST_NAME));
        hosts.extend(listeners.iter().map(|listener| listener.host.as_str()));
        let plain = |origin: &str| origin.trim_end_matches('/').to_ascii_lowercase();
        Ok(Browsers {
            origins: given.list(ORIGINS).into_iter().map(plain).collect(),
            methods: methods.split(',').map(|method| method.trim().to_owned()).collect(),
            preflight,
            hosts: hosts.into_iter().map(str::to_owned).collect(),
            lists_hosts,
        })
    }

    /// Accepts the address of a reverse proxy as the server's own, whichever `Host` the proxy sends.
    pub fn add_public_origin(&mut self, origin: &str, host: &str) {
        self.origins.push(origin.to_owned());
        self.hosts.push(host.to_owned());
    }

    /// Whether the request names this server. With TLS the browser has checked the name itself.
    pub fn accepts_host(&self, listener: &Endpoint, headers: &HeaderMap) -> bool {
        let Some(host) = headers.get(header::HOST) else { return true };
        if !self.lists_hosts && (listener.uses_tls() || !listener.is_loopback()) {
            return true;
        }
        names_server(host.as_bytes(), |name| {
            self.hosts.iter().any(|own| own == "*" || own.eq_ignore_ascii_case(name))
        })
    }

    /// Whether the request changes nothing, or comes from no page, from a page of this server or from an allowed one.
    pub fn accepts_sender(&self, method: &Method, headers: &HeaderMap) -> bool {
        method.is_safe()
            || is_own(headers)
            || (self.allowed_origin(headers).is_some()
                && self.methods.iter().any(|one| one == "*" || one == method.as_str()))
    }

    /// The value of `Access-Control-Allow-Origin`, if the settings allow the page that sent the request.
    pub fn allowed_origin(&self, headers: &HeaderMap) -> Option<HeaderValue> {
        let value = headers.get(header::ORIGIN)?;
        let origin = value.to_str().ok()?;
        let fits = |pattern: &String| match pattern.split_once('*') {
            Some(("", "")) => false,
            Some((front, back)) => {
                origin.strip_prefix(front).is_some_and(|rest| rest.ends_with(back))
            }
            None => pattern == origin,
        };
        match self.origins.iter().any(fits) {
            true => Some(value.clone()),
            false => {
                self.origins.iter().any(|one| one == "*").then(|| HeaderValue::from_static("*"))
            }
        }
    }

    /// Adds the headers that let an allowed page read an answer. `*` does not extend to the browser's logins.
    pub fn mark(&self, origin: Option<HeaderValue>, answer: &mut HeaderMap) {
        answer.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        if !self.origins.is_empty() {
            answer.append(header::VARY, HeaderValue::from_static("Origin"));
        }
        let Some(origin) = origin else { return };
        if origin != "*" {
            let yes = HeaderValue::from_static("true");
            answer.insert(header::ACCESS_CONTROL_ALLOW_CREDENTIALS, yes);
        }
        answer.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    }
}

/// Whether a browser has sent the request without naming its page. It does so for a `GET` over plain HTTP to another
/// machine, as for an image. Some other clients send one of these two headers.
pub(crate) fn hides_page(headers: &HeaderMap) -> bool {
    let page = headers.get(header::REFERER).zip(headers.get(header::HOST));
    headers.get_all(header::USER_AGENT).iter().any(|it| it.as_bytes().starts_with(b"Mozilla/"))
        && headers.contains_key(header::ACCEPT_LANGUAGE)
        && !headers.contains_key("sec-fetch-site")
        && !headers.contains_key(header::ORIGIN)
        && !page.is_some_and(|(page, host)| is_at_host(page.as_bytes(), host.as_bytes()))
}

/// Whether the request comes from no page, or from a page of this server.
pub(crate) fn is_own(headers: &HeaderMap) -> bool {
    is_own_page(|name| headers.get(name).map(HeaderValue::as_bytes))
}
