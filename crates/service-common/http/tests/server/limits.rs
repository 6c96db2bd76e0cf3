//! The limits on size, time and connections.

use crate::support::*;
use tokio::io::AsyncWriteExt;

fn chunked(bytes: usize) -> String {
    let head = head("POST /length", &["transfer-encoding: chunked"]);
    format!("{head}1\r\nx\r\n{:x}\r\n{}\r\n0\r\n\r\n", bytes - 1, "x".repeat(bytes - 1))
}

#[tokio::test]
async fn a_body_has_a_limit_and_its_sender_gets_the_answer() {
    let (server, _clock) = (start("max.request.body.size=1000").await, stop_clock());
    let refused = (413, "<The body is longer than 1000 bytes (max.request.body.size)>");
    for (bytes, expected) in [(1000, (200, "1000")), (1001, refused), (20 << 20, refused)] {
        assert_eq!(server.post("/length", bytes).await.brief(), expected);
        assert_eq!(Answer::read(server.send(chunked(bytes)).await).await.brief(), expected);
    }
    let claim = ["content-length: 9999999999999", "expect: 100-continue"];
    assert_eq!(server.ask("POST /length", &claim).await.brief(), refused);
}

#[tokio::test]
async fn a_body_of_eleven_megabytes_reaches_the_service_by_default() {
    assert_eq!(start("").await.post("/length", 11_000_000).await.brief(), (200, "11000000"));
}

#[tokio::test]
async fn large_bodies_share_a_budget_and_small_ones_pass() {
    let server = start("max.request.body.size=100000\nmax.buffered.body.size=100000").await;
    let _clock = stop_clock();
    let _claims = server.send(head("POST /length", &["content-length: 100000"])).await;
    let holding = server.send(with_body("/wait", 100_000)).await;
    server.gate.entered.notified().await;
    assert_eq!(server.post("/length", 50_000).await.status, 503);
    assert_eq!(server.post("/length", 1000).await.status, 200);
    server.gate.open.notify_one();
    assert_eq!(Answer::read(holding).await.status, 200);
    assert_eq!(server.post("/length", 100_000).await.status, 200);
}

#[tokio::test]
async fn a_long_or_malformed_request_is_refused() {
    let (server, _clock) = (start("max.request.header.size=8192").await, stop_clock());
    for (bytes, status) in [(8000, 200), (8200, 431), (10 << 20, 431)] {
        let header = format!("a: {}", "x".repeat(bytes));
        assert_eq!(server.ask("GET /", &[&header]).await.status, status, "{bytes}");
    }
    assert_eq!(Answer::read(server.send("\0\0\0\x10no http\r\n\r\n").await).await.status, 400);
    let torn = head("POST /length", &["transfer-encoding: chunked"]) + "no number\r\n";
    assert_eq!(Answer::read(server.send(torn).await).await.status, 400);
}

#[tokio::test]
async fn head_body_and_handler_have_time_limits() {
    let server = start("idle.timeout.ms=200").await;
    for begun in ["", "GET / HTTP/1.1\r\nhost: loc"] {
        assert_eq!(Answer::read(server.send(begun).await).await.status, 0);
    }
    let server = start("request.body.timeout.ms=50\nrequest.handler.timeout.ms=50").await;
    assert_eq!(server.ask("POST /length", &["content-length: 5"]).await.status, 408);
    for request in ["GET /wait", "POST /wait"] {
        assert_eq!(server.ask(request, &[]).await.status, 504);
    }
}

#[tokio::test]
async fn a_client_that_does_not_read_loses_its_place() {
    let server = start("server.connection.limit=1\nidle.timeout.ms=1000").await;
    let _clock = stop_clock();
    let mut deaf = server.send(head("GET /endless", &[])).await;
    read_until(&mut deaf, "200 OK").await;
    let next = server.send(head("GET /healthz", &[])).await;
    tokio::time::resume();
    assert_eq!(Answer::read(next).await.status, 200);
}

#[tokio::test]
async fn a_connection_above_the_limit_waits_for_a_place() {
    let server = start("server.connection.limit=1").await;
    let mut first = server.send("").await;
    let second = server.send(head("GET /healthz", &[])).await;
    for _ in 0..3 {
        first.write_all(b"GET /healthz HTTP/1.1\r\n\r\n").await.unwrap();
        read_until(&mut first, "ok\n").await;
    }
    assert!(second.try_read(&mut [0]).is_err(), "the second client has no answer yet");
    drop(first);
    assert_eq!(Answer::read(second).await.status, 200);
}
