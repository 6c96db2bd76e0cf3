//! Probes, metrics, streamed answers, failing handlers and the stop.

use crate::support::*;
use headwater_harness::wait::until;
use headwater_http::Server;

#[tokio::test]
async fn probes_and_metrics_answer_beside_the_routes() {
    let server = start("").await;
    assert_eq!(server.ask("GET /", &[]).await.brief(), (200, "User:ANONYMOUS"));
    assert_eq!(server.ask("GET /healthz", &[]).await.brief(), (200, "ok\n"));
    assert_eq!(server.ask("GET /readyz", &[]).await.brief(), (503, "still loading\n"));
    let page = server.ask("GET /metrics", &[]).await.body;
    for line in [
        r#"headwater_http_requests_total{service="test",status="200"} 2"#,
        r#"headwater_http_requests_total{service="test",status="503"} 1"#,
        r#"headwater_http_request_duration_seconds_bucket{service="test",le="+Inf"} 3"#,
        "own_metric 7",
    ] {
        assert!(page.lines().any(|one| one == line), "{line} in {page}");
    }
}

#[tokio::test]
async fn a_panic_gets_an_error_and_the_connection_lives_on() {
    let server = start("").await;
    let failing = "GET /panic HTTP/1.1\r\n\r\nPOST /panic HTTP/1.1\r\n\r\n";
    let answers = Answer::read(server.send(failing.to_owned() + &head("GET /", &[])).await).await;
    assert_eq!(answers.status, 500);
    assert_eq!(answers.body.matches("<The server failed").count(), 2);
    assert!(answers.body.ends_with("User:ANONYMOUS"), "{answers:?}");
}

#[tokio::test]
async fn a_change_runs_on_when_its_client_leaves() {
    use tokio::io::AsyncWriteExt;
    let server = start("").await;
    let mut stream = server.send("POST /wait HTTP/1.1\r\n\r\n").await;
    server.gate.entered.notified().await;
    stream.shutdown().await.unwrap();
    assert_eq!(Answer::read(stream).await.status, 0, "the server has dropped the connection");
    server.gate.open.notify_one();
    tokio::time::timeout(PATIENCE, server.gate.passed.notified()).await.unwrap();
}

#[tokio::test]
async fn an_answer_can_stream() {
    let server = start("").await;
    let mut stream = server.send(head("GET /stream", &[])).await;
    for _ in 0..3 {
        server.gate.open.notify_one();
        read_until(&mut stream, "5\r\nchunk\r\n").await;
    }
}

#[tokio::test]
async fn a_stop_closes_idle_connections_and_finishes_requests() {
    let server = start("shutdown.graceful.ms=600000\nidle.timeout.ms=600000").await;
    let silent = server.send("").await;
    let mut idle = server.send("GET /healthz HTTP/1.1\r\n\r\n").await;
    read_until(&mut idle, "ok\n").await;
    let busy = server.send(with_body("/wait", 1)).await;
    server.gate.entered.notified().await;
    server.stop.send(()).unwrap();
    assert_eq!(Answer::read(idle).await.status, 0);
    assert_eq!(Answer::read(silent).await.status, 0);
    assert!(!server.ended.is_finished());
    server.gate.open.notify_one();
    assert_eq!(Answer::read(busy).await.brief(), (200, "passed"));
    tokio::time::timeout(PATIENCE, server.ended).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_stop_has_a_bound_and_leaves_no_handler_behind() {
    let server = start("shutdown.graceful.ms=10").await;
    let _busy = server.send(with_body("/wait", 1)).await;
    server.gate.entered.notified().await;
    server.stop.send(()).unwrap();
    tokio::time::timeout(PATIENCE, server.ended).await.unwrap().unwrap();
    until(async || std::sync::Arc::strong_count(&server.gate) == 1).await;
}

#[tokio::test]
async fn a_port_in_use_is_named() {
    let first = start("").await;
    let error = Server::bind(settings(&format!("port={}", first.url.port)).unwrap()).await;
    let error = error.unwrap_err().to_string();
    assert!(error.contains(&first.url.to_string()) && error.contains("listeners"), "{error}");
}
