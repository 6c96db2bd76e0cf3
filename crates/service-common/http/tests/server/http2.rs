//! HTTP/2 without TLS has the same guards as HTTP/1.1.

use crate::support::*;
use axum::body::Body;
use axum::http::Request;
use headwater_harness::wait::until;
use http_body_util::BodyExt;
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::time::{Duration, Instant};

async fn connect(server: &Running) -> SendRequest<Body> {
    let stream = TokioIo::new(server.send("").await);
    let (sender, connection) = handshake(TokioExecutor::new(), stream).await.unwrap();
    tokio::spawn(connection);
    sender
}

/// The host of the URL only goes into the request.
async fn post(mut client: SendRequest<Body>, url: &str, body: &'static str) -> u16 {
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
        until(async || post(client.clone(), url, body).await == status).await;
    }
    let waits = until(async || post(client.clone(), "http://localhost/wait", "").await == 200);
    let meanwhile = async {
        server.gate.entered.notified().await;
        assert_eq!(post(client.clone(), "http://localhost/length", "").await, 503);
        server.gate.open.notify_one();
    };
    tokio::join!(waits, meanwhile);
}

#[tokio::test]
async fn a_rejection_waits_a_limited_time_for_the_end_of_the_body() {
    let server = start("max.request.body.size=4").await;
    for (url, status) in [("http://rebound.invalid/length", 403), ("http://localhost/length", 413)]
    {
        let (parts, mut sent) = tokio::sync::mpsc::unbounded_channel::<Result<_, axum::Error>>();
        let body = Body::from_stream(futures_util::stream::poll_fn(move |it| sent.poll_recv(it)));
        parts.send(Ok("a body that never ends")).unwrap();
        let (mut client, began) = (connect(&server).await, Instant::now());
        let response = client.send_request(Request::post(url).body(body).unwrap());
        let response = tokio::time::timeout(PATIENCE, response).await.unwrap().unwrap();
        assert_eq!(response.status().as_u16(), status);
        assert!(began.elapsed() >= Duration::from_secs(2), "{status} did not wait for the body");
    }
}

#[tokio::test]
async fn a_body_in_pieces_gets_its_answers_and_its_last_error() {
    let server = start("max.request.body.size=10\nrequest.body.timeout.ms=600000").await;
    let (objects, mut sent) = tokio::sync::mpsc::unbounded_channel::<Result<_, axum::Error>>();
    let body = Body::from_stream(futures_util::stream::poll_fn(move |it| sent.poll_recv(it)));
    let request = Request::post("http://localhost/pieces").body(body).unwrap();
    objects.send(Ok("[1][")).unwrap();
    let mut answer = connect(&server).await.send_request(request).await.unwrap().into_body();
    let too_long = "«413 The body is longer than 10 bytes (max.request.body.size)»";
    for (expected, next) in [("«[1]»", "2]"), ("«[2]»", "[3, 4, 5, 6]"), (too_long, "")] {
        let frame = tokio::time::timeout(PATIENCE, answer.frame()).await.unwrap();
        assert_eq!(frame.unwrap().unwrap().into_data().unwrap(), expected);
        // The server closes the body after the error.
        let _ = objects.send(Ok(next));
    }
}
