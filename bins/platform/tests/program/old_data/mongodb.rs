//! The offsets of both MongoDB sources.
//!
//! An offset is valid only for its replica set and oplog. So the archive has a dump of both, from `mongodb.py`.

use super::sources::*;
use super::support::*;
use crate::support::Running;
use headwater_connector::testing::Server;
use serde_json::{Value, json};
use std::ops::Range;
use std::process::Command;

const URI: &str = "mongodb://127.0.0.1:${env:PORT}/?replicaSet=rs0";
const DEBEZIUM_TOPIC: &str = "debezium.shop.orders";
const EVENTS_TOPIC: &str = "events.shop.orders";
/// The rest of round 0 comes from the change stream.
const SNAPSHOT_DOCUMENTS: i64 = 6;

pub async fn write(platform: &Platform) {
    let server = Server::start("mongodb", &[]);
    let documents = insert(&server, 0..SNAPSHOT_DOCUMENTS);
    let mut running = start_worker(platform, "PORT", server.port());
    let debezium = json!({
        "connector.class": "io.debezium.connector.mongodb.MongoDbConnector",
        "mongodb.connection.string": URI, "topic.prefix": "debezium",
        "collection.include.list": "shop.orders",
    });
    // The default name of the offset's partition contains the port.
    let events = json!({
        "connector.class": "com.mongodb.kafka.connect.MongoSourceConnector",
        "connection.uri": URI, "topic.prefix": "events", "database": "shop", "collection": "orders",
        "startup.mode": "copy_existing", "offset.partition.name": "orders",
    });
    create_source(&mut running, "debezium", &[DEBEZIUM_TOPIC], debezium).await;
    create_source(&mut running, "events", &[EVENTS_TOPIC], events).await;
    await_documents(&mut running, documents).await;
    await_documents(&mut running, insert(&server, SNAPSHOT_DOCUMENTS..input(0).end)).await;
    stop(running);
    output(script(&server, "dump").arg(platform.path("replica-set.bson")));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "starts MongoDB"]
async fn both_sources_continue_at_their_resume_tokens() {
    for platform in Platform::upgraded_since(4, "mongodb") {
        let server = Server::start("mongodb", &[]);
        server.kill();
        let paths = [platform.path("replica-set.bson"), server_home("mongodb").join("bin/mongod")];
        output(script(&server, "restore").args(paths));
        server.start_again(&[]);
        let documents = insert(&server, input(1));
        let mut running = start_worker(&platform, "PORT", server.port());
        await_documents(&mut running, documents).await;
        stop(running);
    }
}

async fn await_documents(running: &mut Running, documents: Vec<Value>) {
    let parse = |text: &Value| text.as_str().unwrap().parse::<Value>().unwrap();
    await_topic(running, DEBEZIUM_TOPIC, documents.clone(), |it| parse(&it["after"])).await;
    await_topic(running, EVENTS_TOPIC, documents, |it| parse(&it)["fullDocument"].take()).await;
}

/// Returns all documents of the collection.
fn insert(server: &Server, numbers: Range<i64>) -> Vec<Value> {
    json_lines(&output(script(server, "insert").args(numbers.map(|n| format!("order {n:02}")))))
}

fn script(server: &Server, action: &str) -> Command {
    let mut python = Command::new(server_home("mongodb").with_file_name("pymongo/bin/python"));
    python.args(["-c", include_str!("mongodb.py"), &server.port().to_string(), action]);
    python.current_dir(server.folder());
    python
}
