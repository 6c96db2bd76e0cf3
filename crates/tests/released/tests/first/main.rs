//! Programs written against the first release, commit da85eb1: the examples of each crate's documentation as they
//! were then. They never change, because programs of that time work with every later release.
//! Each later release adds a directory, so that all share one test program.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::print_stdout,
    clippy::print_stderr,
    clippy::panic,
    reason = "examples for readers"
)]
#![allow(unused, reason = "an example shows how something is made, not what becomes of it")]
#![allow(deprecated, reason = "what is deprecated still works")]

mod broker;
mod client;
mod consumer;
mod controller;
mod coordinator;
mod group;
mod history;
mod log;
mod metadata;
mod node;
mod producer;
mod protocol;
mod replication;
mod services;
mod simulation;
mod types;
mod v0_1_1;
mod v0_1_3;

/// Settings keep their names.
#[test]
fn every_setting_is_known() {
    let table = headwater_metadata::config::ConfigTable::get();
    let released = concat!(
        include_str!("settings.txt"),
        include_str!("v0_1_2/broker.txt"),
        include_str!("v0_1_3/broker.txt"),
    );
    for line in released.lines() {
        let (kind, name) = line.split_once(' ').unwrap();
        let known = match kind {
            "topic" => table.topic(name),
            "broker" => table.broker(name),
            "group" => table.group(name),
            _ => table.client_metrics(name),
        };
        assert!(known.is_some(), "{line}");
    }
}

/// Probes and scrapers find the routes they ask for.
#[tokio::test(flavor = "multi_thread")]
async fn every_route_is_there() {
    use headwater_broker::{Broker, BrokerOptions};
    use std::io::{Read, Write};

    let settings = headwater_metadata::config::ServerConfig::embedded();
    let mut options = BrokerOptions::ephemeral().unwrap();
    options.server = settings.assignment("metrics.listener=127.0.0.1:0").unwrap().build().unwrap();
    let broker = Broker::start(options).await.unwrap();
    let answer = |route: &str| {
        let mut stream = std::net::TcpStream::connect(broker.metrics_address().unwrap()).unwrap();
        let head = "HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\nConnection: close";
        write!(stream, "{route} {head}\r\n\r\n").unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        (head.split(' ').nth(1).unwrap().to_owned(), body.to_owned())
    };
    // A route may itself answer 404, for a topic that does not exist, but not with these words.
    let missing = answer("GET /nonsense");
    assert_eq!(missing.0, "404");
    for route in ["GET /metrics", "GET /healthz", "GET /readyz", "PUT /log-level", "POST /compact"]
    {
        let (status, body) = answer(route);
        assert!(status != "405" && body != missing.1, "{route}: {status} {body}");
    }
    broker.shutdown().await.unwrap();
}
