//! The built pages, which are part of the program. `web` has their source.

use crate::failure::Failure;
use axum::http::{Method, Uri, header};
use axum::response::{IntoResponse, Response};

const FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/pages.rs"));

/// A page loads nothing from elsewhere, runs no inline script, and stands in no frame. The editor needs inline styles.
const POLICY: &str = "default-src 'self'; style-src 'self' 'unsafe-inline'; img-src 'self' data:; \
                      object-src 'none'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'";

/// Gives a file. Each view has an address, and all of those give the one HTML page.
pub(crate) async fn serve(method: Method, uri: Uri) -> Response {
    let path = uri.path();
    let name = path.strip_prefix("/assets/").unwrap_or("index.html");
    let file = FILES.iter().find(|file| file.0 == name);
    let Some((_, bytes)) = file.filter(|_| method.is_safe() && !path.starts_with("/api/")) else {
        let remedy = "Load the page again: the console may have been upgraded.";
        return Failure::missing("The console has no such address").remedy(remedy).into_response();
    };
    // The name of a script or a style sheet has the hash of its content.
    let lasting = "max-age=31536000, immutable";
    let (kind, cache) = match name.rsplit('.').next() {
        Some("js") => ("text/javascript", lasting),
        Some("css") => ("text/css", lasting),
        Some("svg") => ("image/svg+xml", lasting),
        Some("html") => ("text/html; charset=utf-8", "no-cache"),
        _ => ("text/plain; charset=utf-8", "no-cache"),
    };
    let headers = [
        (header::CONTENT_TYPE, kind),
        (header::CACHE_CONTROL, cache),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::REFERRER_POLICY, "same-origin"),
    ];
    (headers, *bytes).into_response()
}
