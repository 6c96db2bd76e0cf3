//! The address of a listener or of a peer.

use axum::http::Uri;
use std::fmt;
use std::net::IpAddr;

/// A scheme, a host and a port. It is displayed as a URL without a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// `http` or `https`.
    pub scheme: &'static str,
    /// A name or an address. An IPv6 address has no brackets.
    pub host: String,
    /// The port.
    pub port: u16,
}

impl Endpoint {
    pub(crate) fn loopback(port: u16) -> Endpoint {
        Endpoint { scheme: "http", host: "127.0.0.1".to_owned(), port }
    }

    /// Reads `SCHEME://HOST:PORT`. An empty host stands for all interfaces.
    pub(crate) fn parse(url: &str) -> Option<Endpoint> {
        let uri: Uri = url.replacen("://:", "://0.0.0.0:", 1).parse().ok()?;
        let given = uri.scheme_str()?;
        let scheme = ["http", "https"].into_iter().find(|one| one.eq_ignore_ascii_case(given))?;
        let host = uri.host()?;
        let port = uri.authority()?.as_str().strip_prefix(host)?.strip_prefix(':')?.parse().ok()?;
        let host = host.trim_matches(['[', ']']).to_ascii_lowercase();
        (uri.path() == "/" && uri.query().is_none()).then_some(Endpoint { scheme, host, port })
    }

    /// The same endpoint as a client on this machine names it.
    #[must_use]
    pub fn reachable(&self) -> Endpoint {
        let host = if self.is_wildcard() { "localhost" } else { &self.host };
        Endpoint { host: host.to_owned(), ..*self }
    }

    pub(crate) fn uses_tls(&self) -> bool {
        self.scheme == "https"
    }

    pub(crate) fn is_loopback(&self) -> bool {
        self.host == "localhost" || self.host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    }

    pub(crate) fn is_wildcard(&self) -> bool {
        self.host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified())
    }

    /// `HOST:PORT`.
    pub(crate) fn authority(&self) -> String {
        let Endpoint { host, port, .. } = self;
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}://{}", self.scheme, self.authority())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_names_scheme_host_and_port_and_nothing_else() {
        let shown = |url| Endpoint::parse(url).map(|endpoint| endpoint.to_string());
        assert_eq!(shown("HTTPS://Host:8081/").unwrap(), "https://host:8081");
        assert_eq!(shown("http://[::1]:0").unwrap(), "http://[::1]:0");
        assert_eq!(shown("http://:80").unwrap(), "http://0.0.0.0:80");
        for url in ["", "h:1", "http://h", "http://h:65536", "http://a:b@h:1", "http://h:1/a"] {
            assert_eq!(shown(url), None, "{url}");
        }
    }
}
