//! The services still answer their released routes.

use super::{lines_of, properties};
use headwater_broker::testing::TestBroker;
use headwater_connect::{Worker, WorkerConfig};
use headwater_console::{Console, ConsoleConfig};
use headwater_registry::{Registry, RegistryConfig};
use headwater_rest::{RestConfig, RestProxy};
use headwater_sql::{SqlConfig, SqlServer};
use std::io::{Read, Write};
use std::time::Duration;

/// Sends a malformed body, so that a handler has little to do. Returns the status and the body.
fn ask(url: &str, method: &str, path: &str) -> (String, String) {
    let host = url.trim_start_matches("http://");
    let mut stream = std::net::TcpStream::connect(host).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(180))).unwrap();
    let headers = "Content-Type: application/json\r\nContent-Length: 1\r\nConnection: close";
    let request = format!("{method} {path} HTTP/1.1\r\nHost: {host}\r\n{headers}\r\n\r\n!");
    stream.write_all(request.as_bytes()).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    (head.split(' ').nth(1).unwrap().to_owned(), body.to_owned())
}

fn assert_routes(service: &str, url: &str) {
    let probes = ["/healthz GET", "/readyz GET", "/metrics GET"];
    for line in lines_of(service, released!("routes.txt")).into_iter().chain(probes) {
        let (path, methods) = line.split_once(' ').unwrap();
        for method in methods.split(' ') {
            // A route may itself answer 404, but not with these words.
            let missing = ask(url, method, "/api/nonsense");
            assert!(
                missing.0 == "404" && !missing.1.contains("nonsense"),
                "{service}: {missing:?}"
            );
            let answer = ask(url, method, path);
            // Connect answers a malformed body with 500.
            let refuses_body =
                service == "connect" && answer.1.contains("The body of the request is unusable");
            assert!(answer.0 != "500" || refuses_body, "{service} {method} {path}: {answer:?}");
            // The console answers an unknown path with its page.
            let is_page = probes.contains(&line) && answer.1.contains("<html");
            assert!(
                !["401", "405"].contains(&answer.0.as_str()) && !is_page && answer != missing,
                "{service} {method} {path}: {answer:?}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_route_is_there() {
    let broker = TestBroker::start_with([("group.initial.rebalance.delay.ms", "0")]);
    let brokers = format!("bootstrap.servers={}", broker.bootstrap());
    let settings = |pairs: &str| properties(&format!("listeners=http://127.0.0.1:0 {pairs}"));

    // These limits outlast the stalls of a busy machine.
    let limits = "kafkastore.timeout.ms=60000 kafkagroup.session.timeout.ms=60000";
    let config =
        RegistryConfig::from_properties(settings(&format!("kafkastore.{brokers} {limits}")));
    let registry = Registry::start(config.unwrap()).await.unwrap();
    assert_routes("registry", &registry.url());
    registry.shutdown().await;

    let directory = tempfile::tempdir().unwrap();
    let with_path = |name: &str| {
        let mut settings = settings(&brokers);
        settings.insert(name.to_owned(), directory.path().join(name).display().to_string());
        settings
    };
    let config = WorkerConfig::from_properties(with_path("offset.storage.file.filename"));
    let worker = Worker::new(config.unwrap()).start().await.unwrap();
    assert_routes("connect", &worker.url());
    worker.shutdown().await;

    let config = SqlConfig::from_properties(with_path("ksql.streams.state.dir"));
    let sql = SqlServer::start(config.unwrap()).await.unwrap();
    assert_routes("sql", &sql.url());
    sql.shutdown().await;

    let config = RestConfig::from_properties(settings(&brokers));
    let rest = RestProxy::start(config.unwrap()).await.unwrap();
    assert_routes("rest", &rest.url());
    rest.shutdown().await;

    let config = ConsoleConfig::from_properties(settings(&brokers));
    let console = Console::bind(config.unwrap()).await.unwrap();
    let url = console.url().to_owned();
    tokio::spawn(console.serve(std::future::pending()));
    assert_routes("console", &url);
}
