//! The address at which browsers reach the console. It comes from the settings, because any caller can send
//! `X-Forwarded-*` headers, and many proxies send none.

use super::{ConfigError, PUBLIC_URL, plain};
use axum::http::Uri;

/// A sub-path cannot begin with one of these, because the server could not tell whether a proxy has stripped it.
const RESERVED: [&str; 3] = ["api", "assets", "clusters"];

#[derive(Clone)]
pub(crate) struct PublicUrl {
    /// As a browser writes it: in lower case, and without a default port.
    pub origin: String,
    pub host: String,
    /// Empty, or with a slash at its start and none at its end. It needs no escaping in HTML, cookies and routes.
    pub path: String,
}

impl PublicUrl {
    pub fn parse(text: &str) -> Result<PublicUrl, ConfigError> {
        let url = Self::split(text.trim()).ok_or_else(|| {
            plain(format!(
                "{PUBLIC_URL} must be a URL like https://HOST:PORT/PATH, with only letters, digits and -._~ in its path"
            ))
        })?;
        match url.path.split('/').nth(1).filter(|first| RESERVED.contains(first)) {
            Some(first) => Err(plain(format!("{PUBLIC_URL}: the path cannot begin with /{first}"))),
            None => Ok(url),
        }
    }

    fn split(text: &str) -> Option<PublicUrl> {
        let uri: Uri = text.parse().ok().filter(|_| !text.contains(['@', '?', '#']))?;
        let scheme = uri.scheme_str()?;
        let default_port = match scheme {
            "http" => ":80",
            "https" => ":443",
            _ => return None,
        };
        let authority = uri.authority()?.as_str().to_ascii_lowercase();
        let authority = authority.strip_suffix(default_port).unwrap_or(&authority);
        let host = uri.host().filter(|it| !it.is_empty() && !it.contains('*'))?.to_owned();
        let path = uri.path().trim_end_matches('/').to_owned();
        let is_plain = |name: &str| {
            name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte))
                && !["", ".", ".."].contains(&name)
        };
        let is_plain = path.split('/').skip(1).all(is_plain);
        is_plain.then(|| PublicUrl { origin: format!("{scheme}://{authority}"), host, path })
    }

    /// The whole URL of a path of the console.
    pub fn join(&self, path: &str) -> String {
        format!("{}{}{path}", self.origin, self.path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_is_written_as_browsers_write_it() {
        for (given, expected) in [
            ("https://Tools.Example:443/kafka/ui/", "https://tools.example/kafka/ui/sql"),
            ("http://[::1]:8080", "http://[::1]:8080/sql"),
            ("http://example:443/", "http://example:443/sql"),
        ] {
            assert_eq!(PublicUrl::parse(given).unwrap().join("/sql"), expected);
        }
    }

    #[test]
    fn a_malformed_url_is_rejected() {
        for path in ["/a//b", "/a/../b", "/a;b", "/{a}", "/a%22", "/a?b", "/api", "/clusters/a"] {
            assert!(PublicUrl::parse(&format!("https://example{path}")).is_err(), "{path}");
        }
        for url in ["/kafka", "example", "ftp://example", "https://a:b@example"] {
            assert!(PublicUrl::parse(url).is_err(), "{url}");
        }
    }
}
