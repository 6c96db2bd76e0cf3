//! TLS and access control for the admin port.

use headwater_metadata::config::ServerConfig;
use headwater_security::browsers::{is_own_page, names_server};
use headwater_security::{Principal, Secret};
use hyper::header::{HOST, HeaderValue};
use hyper::{HeaderMap, Method, StatusCode};
use std::net::IpAddr;

/// The listener name of the metrics port, as in `listener.name.metrics.ssl.*`. It cannot clash with a Kafka listener,
/// whose name is upper case.
pub(crate) const LISTENER: &str = "metrics";

const TLS: &str = "metrics.ssl.enable";
const TOKEN: &str = "metrics.changes.token";
const REMOTE: &str = "metrics.remote.changes";
const PRINCIPALS: &str = "metrics.changes.principals";

const LOCAL_ONLY: &str = "only clients on the broker's machine may change something \
                              (set metrics.changes.token, and remove metrics.remote.changes=false)\n";
const FOREIGN_HOST: &str =
    "the Host header does not name this node: use its address, its advertised host or localhost\n";
const FOREIGN_PAGE: &str = "a page of another site may change nothing\n";
const NEEDS_CREDENTIALS: &str = "a change needs the token of metrics.changes.token, or the certificate of one of \
                           metrics.changes.principals\n";

pub(crate) fn uses_tls(server: &ServerConfig) -> bool {
    server.metrics_listener.is_some()
        && server.setting(TLS).is_some_and(|text| !text.eq_ignore_ascii_case("false"))
}

/// The `ssl.client.auth` value for the admin port. The node-wide value does not apply, because health probes have no
/// client certificate.
pub(crate) fn client_auth(server: &ServerConfig) -> Option<String> {
    let own = server.listener_settings(LISTENER).own("ssl.client.auth");
    own.or_else(|| server.setting(PRINCIPALS).map(|_| "requested".to_owned()))
}

/// Rejects access settings of the admin port that would not protect it as intended, such as an empty token.
pub(crate) fn check(server: &ServerConfig) -> Result<(), String> {
    if server.setting(TOKEN).is_some_and(|token| token.is_empty() || token.starts_with("${")) {
        return Err(format!(
            "{TOKEN} is empty, or refers to a provider that config.providers does not list"
        ));
    }
    let Some(list) = server.setting(PRINCIPALS).filter(|_| server.metrics_listener.is_some())
    else {
        return Ok(());
    };
    if let Some(entry) = entries(&list).find(|entry| Principal::parse(entry).is_none()) {
        return Err(format!("{PRINCIPALS}: write {entry} as User:{entry}"));
    }
    let settings = server.listener_settings(LISTENER);
    let is_set = |name| settings.get(name).is_some_and(|text| !text.is_empty());
    match uses_tls(server)
        && (is_set("ssl.truststore.location") || is_set("ssl.truststore.certificates"))
    {
        true => Ok(()),
        false => Err(format!("{PRINCIPALS} needs {TLS}=true and ssl.truststore.location")),
    }
}

/// Returns a warning if the admin port accepts remote changes insecurely: its token is sent unencrypted, or it has no
/// authentication although a Kafka listener uses TLS or SASL.
pub(crate) fn warning(server: &ServerConfig) -> Option<String> {
    let host = &server.metrics_listener.as_ref()?.host;
    if !allows_remote_changes(server) || is_loopback(host) {
        return None;
    }
    let is_closed = server
        .listeners
        .iter()
        .any(|one| one.security_protocol.uses_tls() || one.security_protocol.uses_sasl());
    match (server.setting(TOKEN), server.setting(PRINCIPALS)) {
        (Some(_), _) if !uses_tls(server) => {
            Some(format!("{TOKEN} crosses the network unencrypted: set {TLS}=true"))
        }
        (None, None) if is_closed => Some(format!(
            "every client of metrics.listener may change the log level and start compactions: set {TOKEN}"
        )),
        _ => None,
    }
}

/// Without the setting, other machines may make changes only if those need credentials.
fn allows_remote_changes(server: &ServerConfig) -> bool {
    match server.setting(REMOTE) {
        Some(_) => server.metrics_remote_changes,
        None => server.setting(TOKEN).is_some() || server.setting(PRINCIPALS).is_some(),
    }
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

fn entries(list: &str) -> impl Iterator<Item = &str> {
    list.split(';').map(str::trim).filter(|entry| !entry.is_empty())
}

/// The client of a connection to the admin port.
pub(super) struct Caller {
    pub address: IpAddr,
    /// The principal from its client certificate.
    pub principal: Option<Principal>,
}

impl Caller {
    /// Returns the reason for a rejection if the request may come from a page of another site.
    ///
    /// As in the services, the name matters only on loopback and without TLS, so probes may use any name of a pod. A
    /// local change is checked on every listener, because its address may be its only credential.
    pub fn browser_refusal(
        &self,
        server: &ServerConfig,
        method: &Method,
        headers: &HeaderMap,
    ) -> Option<&'static str> {
        let own_host = server.metrics_listener.as_ref().map_or("", |listener| &listener.host);
        let is_local_change = !method.is_safe() && self.is_local();
        let is_own = |name: &str| {
            let advertised = server.advertised_listeners.iter().map(|one| one.host.as_str());
            advertised.chain([own_host]).any(|own| own.eq_ignore_ascii_case(name))
        };
        if (is_loopback(own_host) || is_local_change)
            && !uses_tls(server)
            && headers.get(HOST).is_some_and(|host| !names_server(host.as_bytes(), is_own))
        {
            return Some(FOREIGN_HOST);
        }
        if !method.is_safe() && !is_own_page(|name| headers.get(name).map(HeaderValue::as_bytes)) {
            return Some(FOREIGN_PAGE);
        }
        None
    }

    /// A dual-stack socket reports an IPv4 client with an IPv4-mapped IPv6 address.
    fn is_local(&self) -> bool {
        self.address.to_canonical().is_loopback()
    }

    /// Returns the error response if this caller may not make changes. `authorization` is the `Authorization` header.
    pub fn refusal(
        &self,
        server: &ServerConfig,
        authorization: Option<&str>,
    ) -> Option<(StatusCode, &'static str)> {
        if !allows_remote_changes(server) && !self.is_local() {
            return Some((StatusCode::FORBIDDEN, LOCAL_ONLY));
        }
        let (token, principals) =
            (server.setting(TOKEN).map(Secret::from), server.setting(PRINCIPALS));
        let is_open = token.is_none() && principals.is_none();
        let has_token = authorization.and_then(|header| header.split_once(' ')).is_some_and(
            |(scheme, shown)| {
                scheme.eq_ignore_ascii_case("Bearer") && token == Some(Secret::from(shown.trim()))
            },
        );
        let is_listed = principals
            .zip(self.principal.as_ref())
            .is_some_and(|(list, own)| entries(&list).any(|one| one == own.as_str()));
        (!is_open && !has_token && !is_listed)
            .then_some((StatusCode::UNAUTHORIZED, NEEDS_CREDENTIALS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_can_be_restricted_to_local_clients() {
        let server =
            |remote| ServerConfig::builder().set("metrics.remote.changes", remote).build().unwrap();
        for (peer, is_here) in [
            ("127.0.0.1", true),
            ("::1", true),
            ("::ffff:127.0.0.1", true),
            ("192.0.2.1", false),
            ("2001:db8::1", false),
        ] {
            let caller = Caller { address: peer.parse().unwrap(), principal: None };
            assert_eq!(caller.refusal(&server("false"), None).is_none(), is_here, "{peer}");
            assert_eq!(caller.refusal(&server("true"), None), None, "{peer}");
            let by_default = caller.refusal(&ServerConfig::default(), None);
            assert_eq!(by_default.is_none(), is_here, "{peer}");
        }
    }

    #[test]
    fn a_token_allows_remote_changes_unless_they_are_turned_off() {
        let caller = Caller { address: "192.0.2.1".parse().unwrap(), principal: None };
        let status = |server: ServerConfig, header| caller.refusal(&server, header).map(|it| it.0);
        let with_token = || ServerConfig::builder().set(TOKEN, "sesame");
        assert_eq!(status(with_token().build().unwrap(), Some("Bearer sesame")), None);
        assert_eq!(status(with_token().build().unwrap(), None), Some(StatusCode::UNAUTHORIZED));
        let closed = with_token().set(REMOTE, "false").build().unwrap();
        assert_eq!(status(closed, Some("Bearer sesame")), Some(StatusCode::FORBIDDEN));
    }

    #[test]
    fn pages_of_other_sites_are_rejected_and_probes_are_not() {
        let (local, all, here, there) = ("127.0.0.1:1", "0.0.0.0:1", "127.0.0.1", "192.0.2.1");
        let (get, put, other) = (&Method::GET, &Method::PUT, Some("http://other.example"));
        for (listener, peer, method, host, origin, expected) in [
            (local, here, get, "localhost:1", other, None),
            (local, here, put, "[::1]:1", None, None),
            (local, here, put, "Kafka-1.example:1", None, None),
            (local, here, get, "other.example", None, Some(FOREIGN_HOST)),
            (local, here, put, "127.0.0.1:1", other, Some(FOREIGN_PAGE)),
            (all, there, get, "pod-0.service:1", None, None),
            // A sidecar forwards a probe from loopback.
            (all, here, get, "pod-0.service:1", None, None),
            (all, here, put, "other.example", other, Some(FOREIGN_HOST)),
            (all, there, put, "pod-0.service:1", None, None),
            (all, there, put, "pod-0.service:1", other, Some(FOREIGN_PAGE)),
        ] {
            let server = ServerConfig::builder()
                .set("metrics.listener", listener)
                .set("advertised.listeners", "PLAINTEXT://kafka-1.example:9092");
            let mut headers = HeaderMap::from_iter([(HOST, HeaderValue::from_static(host))]);
            headers.extend(origin.map(|it| (hyper::header::ORIGIN, HeaderValue::from_static(it))));
            let caller = Caller { address: peer.parse().unwrap(), principal: None };
            let refusal = caller.browser_refusal(&server.build().unwrap(), method, &headers);
            assert_eq!(refusal, expected, "{listener} {peer} {method} {host}");
        }
    }
}
