//! HTTP/2 without TLS has the same guards as HTTP/1.1.

use crate::support::*;
use axum::http::Request;
use bytes::Bytes;
use http_body_util::Full;
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper_util::rt::{TokioExecutor, TokioIo};

async fn connect(server: &Running) -> SendRequest<Full<Bytes>> {
    let stream = TokioIo::new(server.send("").await);
    let (sender, connection) = handshake(TokioExecutor::new(), stream).await.unwrap();
    tokio::spawn(connection);
    sender
}

/// The host of the URL only goes into the request.
async fn post(mut client: SendRequest<Full<Bytes>>, url: &str, body: &'static str) -> u16 {
    let request = Request::post(url).body(body.into()).unwrap();
    client.send_request(request).await.unwrap().status().as_u16()
}

#[tokio::test]
async fn the_limits_and_the_check_of_the_host_apply() {
    let server = start("max.request.body.size=4\nserver.connection.limit=2").await;
    let client = connect(&server).await;
    for (url, body, status) in [
        ("http://localhost/length", "four", 200),
        ("http://localhost/length", "five!", 413),
        ("http://rebound.invalid/length", "", 403),
    ] {
        // The place of the last request returns a moment after its answer.
        eventually(async || post(client.clone(), url, body).await == status).await;
    }
    let waits = eventually(async || post(client.clone(), "http://localhost/wait", "").await == 200);
    let meanwhile = async {
        server.gate.entered.notified().await;
        assert_eq!(post(client.clone(), "http://localhost/length", "").await, 503);
        server.gate.open.notify_one();
    };
    tokio::join!(waits, meanwhile);
}
