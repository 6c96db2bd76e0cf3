//! The offsets of the JDBC source, for a table in each incremental mode and for a query.
//!
//! The test's server has the same rows but another identity, so the source also checks the row that its offset describes.

use super::postgres::{PASSWORD, psql};
use super::sources::*;
use super::support::*;
use crate::support::Running;
use headwater_connector::testing::Server;
use serde_json::json;

/// The topic and the mode of each connector.
const SOURCES: [(&str, &str); 4] = [
    ("id-orders", "incrementing"),
    ("time-orders", "timestamp"),
    ("both-orders", "timestamp+incrementing"),
    ("query", "incrementing"),
];

pub async fn write(platform: &Platform) {
    let server = database_through(0);
    let mut running = start_worker(platform, "PORT", server.port());
    for (topic, mode) in SOURCES {
        let mut config = json!({
            "connector.class": "io.confluent.connect.jdbc.JdbcSourceConnector",
            "connection.url": "jdbc:postgresql://127.0.0.1:${env:PORT}/postgres",
            "connection.user": "postgres", "connection.password": PASSWORD,
            "mode": mode, "incrementing.column.name": "id", "timestamp.column.name": "created",
            "topic.prefix": topic.trim_end_matches("orders"),
        });
        match topic {
            "query" => config["query"] = json!("SELECT id FROM orders"),
            _ => config["table.whitelist"] = json!("orders"),
        }
        create_source(&mut running, topic, &[topic], config).await;
    }
    await_orders(running, &server).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "starts PostgreSQL"]
async fn each_mode_continues_at_its_offset() {
    for platform in Platform::upgraded_since(4, "jdbc") {
        let server = database_through(1);
        await_orders(start_worker(&platform, "PORT", server.port()), &server).await;
    }
}

/// The rows are a microsecond apart, so a rounded timestamp would repeat or skip some.
fn database_through(round: i64) -> Server {
    let (server, last) = (Server::start("postgres", &[]), input(round).end - 1);
    let statements = format!(
        "CREATE TABLE orders (id bigint PRIMARY KEY, created timestamp NOT NULL);
         INSERT INTO orders SELECT n, timestamp '2024-01-01' + n * interval '1 microsecond'
         FROM generate_series(0, {last}) n"
    );
    psql(&server, &statements);
    server
}

async fn await_orders(mut running: Running, server: &Server) {
    let ids = json_lines(&psql(server, "SELECT id FROM orders ORDER BY id"));
    for (topic, _) in SOURCES {
        await_topic(&mut running, topic, ids.clone(), |row| row["id"].clone()).await;
    }
    stop(running);
}
