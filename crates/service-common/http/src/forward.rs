//! Sends a request on to a peer, usually the leader, and brings its answer back.
//!
//! Each request has a connection of its own. A kept connection could be stale, and the caller could then not learn
//! that its request never left.

use crate::access::{ON_BEHALF_OF, on_behalf_of};
use crate::endpoint::Endpoint;
use crate::limits::FORWARDED_ANSWER_BYTES_MAX;
use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Request, header};
use axum::response::Response;
use bytes::Bytes;
use headwater_security::Principal;
use headwater_security::tls::CurrentTls;
use http_body_util::{BodyExt, Full, Limited};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// Marks a forwarded request. Confluent's registry uses the same header.
const MARK: &str = "x-forward";

/// These headers belong to one connection, or to the checks that the first server has made.
const NOT_FORWARDED: [&str; 12] = [
    "connection",
    "expect",
    "host",
    "keep-alive",
    "origin",
    "proxy-authorization",
    "proxy-connection",
    "sec-fetch-site",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

type Cause = Box<dyn Error + Send + Sync>;

/// Whether a peer has forwarded this request. A client can claim that too, so it must grant nothing.
pub fn is_forwarded(parts: &Parts) -> bool {
    parts.headers.get(MARK).is_some_and(|value| value == "true")
}

/// A forwarded request got no whole answer.
#[derive(Debug, thiserror::Error)]
#[error("cannot forward the request to {peer}: {reason}")]
pub struct ForwardError {
    peer: String,
    reason: String,
    is_timeout: bool,
    is_unsent: bool,
}

impl ForwardError {
    /// Whether the time ran out.
    pub fn is_timeout(&self) -> bool {
        self.is_timeout
    }

    /// Whether the request surely did not reach the peer. Otherwise it may have taken effect.
    pub fn is_unsent(&self) -> bool {
        self.is_unsent
    }
}

/// Sends requests to the peers of a [`Server`](crate::Server).
#[derive(Clone, Debug)]
pub struct Forwarder {
    pub(crate) tls: Option<CurrentTls>,
}

impl Forwarder {
    /// Sends the request to `base_url` (`SCHEME://HOST:PORT`) with its path, its query and its headers. The peer
    /// checks the caller's credentials again. No status of the answer is an error.
    ///
    /// # Errors
    /// No whole answer came within `timeout`. A request that [was forwarded](is_forwarded) before is not sent again,
    /// so peers that disagree about their leader form no loop.
    pub async fn forward(
        &self,
        base_url: &str,
        parts: &Parts,
        body: Bytes,
        timeout: Duration,
    ) -> Result<Response, ForwardError> {
        let mut is_unsent = true;
        let sent = tokio::time::timeout(timeout, self.send(base_url, parts, body, &mut is_unsent));
        let (reason, is_timeout) = match sent.await {
            Ok(Ok(response)) => return Ok(response),
            Ok(Err(error)) => match error.source() {
                Some(cause) => (format!("{error}: {cause}"), false),
                None => (error.to_string(), false),
            },
            Err(_) => (format!("no answer came within {} ms", timeout.as_millis()), true),
        };
        Err(ForwardError { peer: base_url.to_owned(), reason, is_timeout, is_unsent })
    }

    async fn send(
        &self,
        base_url: &str,
        parts: &Parts,
        body: Bytes,
        is_unsent: &mut bool,
    ) -> Result<Response, Cause> {
        if is_forwarded(parts) {
            return Err("another server has forwarded it already".into());
        }
        let peer = Endpoint::parse(base_url).ok_or("the address is not SCHEME://HOST:PORT")?;
        let path = parts.uri.path_and_query().map_or("/", |path| path.as_str());
        let mut request = Request::builder().method(&parts.method).uri(path).body(body.into())?;
        let headers = request.headers_mut();
        *headers = end_to_end(parts.headers.clone());
        headers.remove(header::CONTENT_LENGTH);
        headers.insert(header::HOST, peer.authority().try_into()?);
        headers.insert(MARK, HeaderValue::from_static("true"));
        // A caller without a password must not get the permissions of this server's certificate.
        if let Some(caller) = parts.extensions.get::<Principal>() {
            headers.insert(ON_BEHALF_OF, on_behalf_of(caller).try_into()?);
        }

        let stream = TcpStream::connect((peer.host.as_str(), peer.port)).await?;
        stream.set_nodelay(true)?;
        if !peer.uses_tls() {
            *is_unsent = false;
            return exchange(stream, request).await;
        }
        let tls = self.tls.as_ref().ok_or("the peer uses https, and this server does not")?;
        let mut config = rustls::ClientConfig::clone(&tls.get().client_config());
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        let name = ServerName::try_from(peer.host)?;
        let stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await?;
        *is_unsent = false;
        exchange(stream, request).await
    }
}

async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    request: Request<Full<Bytes>>,
) -> Result<Response, Cause> {
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let answer = async move {
        let (head, body) = sender.send_request(request).await?.into_parts();
        let body = Limited::new(body, FORWARDED_ANSWER_BYTES_MAX).collect().await?.to_bytes();
        let mut response = Response::new(Body::from(body));
        *response.status_mut() = head.status;
        *response.headers_mut() = end_to_end(head.headers);
        Ok(response)
    };
    // The connection gives its errors to the request.
    let carried = async {
        drop(connection.await);
        std::future::pending().await
    };
    tokio::select! {
        biased;
        answer = answer => answer,
        never = carried => never,
    }
}

fn end_to_end(mut headers: HeaderMap) -> HeaderMap {
    let named: Vec<HeaderValue> = headers.get_all(header::CONNECTION).iter().cloned().collect();
    let named = named.iter().flat_map(HeaderValue::to_str).flat_map(|list| list.split(','));
    for name in named.chain(NOT_FORWARDED) {
        headers.remove(name.trim());
    }
    headers
}
