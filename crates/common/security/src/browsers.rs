//! Recognises the HTTP requests of other sites' pages. A browser lets any page send a `POST` to any address, and a page
//! can point its own name at 127.0.0.1 (DNS rebinding). Other clients send none of the headers that mark a page.

use std::net::IpAddr;

/// Whether a `Host` header names this server: by an address, by `localhost`, or by a name that `is_own` accepts.
pub fn names_server(host: &[u8], is_own: impl Fn(&str) -> bool) -> bool {
    let Ok(host) = str::from_utf8(host) else { return false };
    let name = match host.strip_prefix('[') {
        Some(rest) => rest.split(']').next(),
        None => host.split(':').next(),
    };
    let name = name.unwrap_or_default().trim_end_matches('.');
    // Nobody can rebind an address, or a name below `localhost` (RFC 6761).
    name.parse::<IpAddr>().is_ok()
        || name.rsplit('.').next().is_some_and(|last| last.eq_ignore_ascii_case("localhost"))
        || is_own(name)
}

/// Whether a request comes from no page, or from a page of this server. `header` looks up a header by its name.
pub fn is_own_page<'a>(header: impl Fn(&str) -> Option<&'a [u8]>) -> bool {
    match (header("sec-fetch-site"), header("origin")) {
        (Some(site), _) => matches!(site, b"same-origin" | b"none"),
        (None, Some(origin)) => header("host").is_some_and(|host| is_at_host(origin, host)),
        (None, None) => true,
    }
}

/// Whether a URL has the host and port of a `Host` header.
pub fn is_at_host(url: &[u8], host: &[u8]) -> bool {
    let rest = str::from_utf8(url).ok().and_then(|url| url.split_once("://"));
    let authority = rest.and_then(|(_, rest)| rest.split('/').next());
    authority.is_some_and(|authority| authority.as_bytes().eq_ignore_ascii_case(host))
}
