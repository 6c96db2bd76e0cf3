//! Requests that one server sends on to another.

use crate::support::*;
use axum::http::Request;
use axum::http::request::Parts;
use axum::response::Response;
use bytes::Bytes;
use std::time::Duration;

pub fn parts(path: &str, headers: &[(&str, &str)]) -> Parts {
    let request = headers.iter().fold(Request::put(path), |all, (k, v)| all.header(*k, *v));
    request.body(()).unwrap().into_parts().0
}

pub async fn text(response: Response) -> String {
    let bytes = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
    String::from_utf8(bytes.into()).unwrap()
}

#[tokio::test]
async fn the_peer_gets_the_request_with_the_callers_login() {
    let folder = tempfile::tempdir().unwrap();
    let peer = start(&format!("authentication.users.file={}", file(&folder, "u", "a: b"))).await;
    let url = peer.url.to_string();
    let forward = async |parts| {
        peer.forwarder.forward(&url, &parts, Bytes::from("body"), PATIENCE).await.unwrap()
    };
    let headers = [
        ("authorization", "Basic YTpi"),
        ("host", "follower.example"),
        ("origin", "http://follower.example"),
        ("transfer-encoding", "chunked"),
        ("content-length", "1"),
    ];
    let answer = forward(parts("/echo?a=%2F", &headers)).await;
    assert_eq!(answer.headers()["echo"], "yes");
    assert_eq!(text(answer).await, "PUT /echo?a=%2F b\"body\" true");
    assert_eq!(forward(parts("/echo", &[])).await.status(), 401);
}

#[tokio::test]
async fn an_error_tells_whether_the_request_may_have_arrived() {
    let peer = start("").await;
    let outcome = async |url: &str, parts, time| {
        let error = peer.forwarder.forward(url, &parts, Bytes::new(), time).await.unwrap_err();
        (error.is_unsent(), error.is_timeout())
    };
    let url = peer.url.to_string();
    let again = parts("/", &[("x-forward", "true")]);
    assert_eq!(outcome(&url, again, PATIENCE).await, (true, false));
    let (_clock, time) = (stop_clock(), Duration::from_millis(10));
    let hangs = async {
        peer.gate.entered.notified().await;
        tokio::time::resume();
    };
    assert_eq!(tokio::join!(outcome(&url, parts("/wait", &[]), time), hangs).0, (false, true));

    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let url = format!("http://{}", socket.local_addr().unwrap());
    assert_eq!(outcome(&url, parts("/", &[]), PATIENCE).await, (true, false), "nobody listens");
    let listener = socket.listen(1).unwrap();
    let dies = async { read_until(&mut listener.accept().await.unwrap().0, "\r\n\r\n").await };
    assert_eq!(tokio::join!(outcome(&url, parts("/", &[]), PATIENCE), dies).0, (false, false));
}
