//! Spells the header `ETag` as its standard does, because Iceberg's Java client finds it in no other case.
//!
//! hyper writes names in lower case, unless a response has the extension in which hyper keeps the spellings of a request.
//! That type is private, so this file takes it from a request that hyper parses in memory.

use axum::body::Body;
use axum::http::{Extensions, Request};
use axum::response::Response;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use std::convert::Infallible;
use std::sync::OnceLock;
use tokio::io::{join, sink};

const EXAMPLE: &[u8] = b"GET / HTTP/1.1\r\nETag: 0\r\n\r\n";

static SPELLINGS: OnceLock<Extensions> = OnceLock::new();

/// Makes HTTP/1 send the response's header as `ETag`.
pub async fn spell_etag(response: &mut Response) {
    if SPELLINGS.get().is_none() {
        let service = service_fn(|request: Request<Incoming>| {
            SPELLINGS.get_or_init(|| request.extensions().clone());
            async { Ok::<_, Infallible>(Response::new(Body::empty())) }
        });
        let stream = TokioIo::new(join(EXAMPLE, sink()));
        let served =
            http1::Builder::new().preserve_header_case(true).serve_connection(stream, service);
        // The input ends after the request, which may count as an error.
        drop(served.await);
    }
    response.extensions_mut().extend(SPELLINGS.get().cloned().unwrap_or_default());
}
