//! TLS and access control for the admin port.

use headwater_metadata::config::ServerConfig;
use headwater_security::{Principal, Secret};
use hyper::StatusCode;
use std::net::IpAddr;

/// The listener name of the metrics port, as in `listener.name.metrics.ssl.*`. It cannot clash with a Kafka listener,
/// whose name is upper case.
pub(crate) const LISTENER: &str = "metrics";

const TLS: &str = "metrics.ssl.enable";
const TOKEN: &str = "metrics.changes.token";
const PRINCIPALS: &str = "metrics.changes.principals";

const LOCAL_ONLY: &str = "only clients on the broker's machine may change something \
                              (metrics.remote.changes=true allows it to all)\n";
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
    if !server.metrics_remote_changes
        || host == "localhost"
        || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    {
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
    /// Returns the error response if this caller may not make changes. `authorization` is the `Authorization` header.
    pub fn refusal(
        &self,
        server: &ServerConfig,
        authorization: Option<&str>,
    ) -> Option<(StatusCode, &'static str)> {
        // Canonicalize the address before the loopback check, because a dual-stack socket reports an IPv4 client with
        // an IPv4-mapped IPv6 address.
        if !server.metrics_remote_changes && !self.address.to_canonical().is_loopback() {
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
        }
    }
}
