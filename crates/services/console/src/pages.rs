//! The built pages, which are part of the program. `web` has their source.

use crate::config::ConsoleConfig;
use crate::failure::Failure;
use axum::http::{Method, header};
use axum::response::{IntoResponse, Response};

const FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/pages.rs"));

/// A page loads nothing from elsewhere, runs no inline script, and stands in no frame. The editor needs inline styles.
const POLICY: &str = "default-src 'self'; style-src 'self' 'unsafe-inline'; img-src 'self' data:; \
                      object-src 'none'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'";

/// Gives each cluster its HTML page, and all of them the other files.
pub(crate) struct Pages {
    base: String,
    /// The beginning of each cluster's paths, with its page. The default cluster is the first.
    of_clusters: Vec<(Option<String>, String)>,
    /// The page for a name that no cluster has. A console without named clusters has none.
    of_unknown: Option<String>,
}

impl Pages {
    /// `web/src/address.ts` reads the attributes. The checks of the settings admit no character that needs escaping.
    pub fn new(config: &ConsoleConfig) -> Pages {
        let base = config.base();
        let names: Vec<_> = config.clusters.iter().filter_map(|it| it.name.as_deref()).collect();
        let clusters = names.join(" ");
        let html = String::from_utf8_lossy(file("index.html").unwrap_or_default())
            .replace("\"/assets/", &format!("\"{base}/assets/"));
        let page = |cluster: &str, login: &str| {
            let start = format!(
                r#"<html data-base="{base}" data-clusters="{clusters}" data-cluster="{cluster}" data-login="{login}""#
            );
            html.replacen("<html", &start, 1)
        };
        let of_clusters = config.clusters.iter().map(|cluster| {
            let is_sso = !cluster.has_login && config.provider.is_some();
            let name = cluster.name.as_deref().unwrap_or_default();
            (cluster.path(), page(name, if is_sso { "sso" } else { "password" }))
        });
        let of_unknown = (!names.is_empty()).then(|| page("", ""));
        Pages { base: base.to_owned(), of_clusters: of_clusters.collect(), of_unknown }
    }

    /// Each view has an address, and all of those give the HTML page.
    pub fn serve(&self, method: &Method, path: &str) -> Response {
        let path = below(path, &self.base).unwrap_or(path);
        let found = match path.strip_prefix("/assets/") {
            Some(name) => file(name).map(|bytes| (headers(name), bytes).into_response()),
            None => {
                self.page(path).map(|html| (headers("index.html"), html.clone()).into_response())
            }
        };
        found.filter(|_| method.is_safe()).unwrap_or_else(|| {
            let remedy = "Reload the page: the console may have been upgraded.";
            Failure::missing("The console has no such address").remedy(remedy).into_response()
        })
    }

    fn page(&self, path: &str) -> Option<&String> {
        let mut clusters = self.of_clusters.iter();
        let named =
            clusters.find_map(|(prefix, page)| Some((below(path, prefix.as_ref()?)?, page)));
        let (rest, page) = match (named, &self.of_unknown) {
            (Some(named), _) => named,
            (None, Some(page)) if path.starts_with("/clusters/") => (path, page),
            (None, _) => (path, &self.of_clusters.first()?.1),
        };
        (!rest.starts_with("/api/")).then_some(page)
    }
}

/// The rest of a path that begins with the whole segments of `prefix`.
fn below<'a>(path: &'a str, prefix: &str) -> Option<&'a str> {
    path.strip_prefix(prefix).filter(|rest| rest.is_empty() || rest.starts_with('/'))
}

fn file(name: &str) -> Option<&'static [u8]> {
    FILES.iter().find(|file| file.0 == name).map(|file| file.1)
}

fn headers(name: &str) -> [(header::HeaderName, &'static str); 4] {
    // The name of a script or a style sheet has the hash of its content.
    let lasting = "max-age=31536000, immutable";
    let (kind, cache) = match name.rsplit('.').next() {
        Some("js") => ("text/javascript", lasting),
        Some("css") => ("text/css", lasting),
        Some("svg") => ("image/svg+xml", lasting),
        Some("html") => ("text/html; charset=utf-8", "no-cache"),
        _ => ("text/plain; charset=utf-8", "no-cache"),
    };
    [
        (header::CONTENT_TYPE, kind),
        (header::CACHE_CONTROL, cache),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::REFERRER_POLICY, "same-origin"),
    ]
}
