//! Requests to a node's port for operators, its `metrics.listener`.

use crate::exit::Failure;
use http_body_util::{BodyExt, Limited};
use hyper::StatusCode;
use hyper::http::request::Builder;
use hyper_util::rt::TokioIo;
use std::time::Duration;
use tokio::net::TcpStream;

/// The default of `metrics.listener`.
pub const DEFAULT_ADDRESS: &str = "127.0.0.1:9404";

/// Bytes of an answer that are read: it is a line or two.
const ANSWER_BYTES_MAX: usize = 64 * 1024;

/// Sends one request, and gives the text of the answer.
///
/// # Errors
/// The node has refused, or has not answered in time.
pub async fn ask(
    address: &str,
    request: Builder,
    body: &str,
    timeout: Duration,
) -> Result<String, Failure> {
    let answer = tokio::time::timeout(timeout, exchange(address, request, body)).await;
    match answer.unwrap_or_else(|_| Err("timed out".into())) {
        Ok((StatusCode::OK, text)) => Ok(text),
        Ok((status, text)) if text.is_empty() => {
            Err(Failure::failed(format!("{address} answers {status}")))
        }
        Ok((_, text)) => Err(Failure::failed(text)),
        Err(error) => Err(Failure::unreachable(format!("no answer from {address}: {error}"))
            .with_remedy(
                "run it beside the node, and name the node's `metrics.listener` with --metrics",
            )),
    }
}

async fn exchange(
    address: &str,
    request: Builder,
    body: &str,
) -> Result<(StatusCode, String), Box<dyn std::error::Error + Send + Sync>> {
    let request = request.header(hyper::header::HOST, address).body(body.to_owned())?;
    let stream = TokioIo::new(TcpStream::connect(address).await?);
    let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await?;
    tokio::spawn(connection);
    let (head, body) = sender.send_request(request).await?.into_parts();
    let body = Limited::new(body, ANSWER_BYTES_MAX).collect().await?.to_bytes();
    Ok((head.status, String::from_utf8_lossy(&body).trim().to_owned()))
}
