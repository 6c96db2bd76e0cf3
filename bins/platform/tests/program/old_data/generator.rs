//! The offsets of the sample data source. An offset also decides whether the records have Datagen's fields.

use super::sources::*;
use super::support::*;
use crate::support::Running;
use serde_json::{Value, json};

/// The sample, which also names the topic, and the class.
const SOURCES: [(&str, &str); 2] = [
    ("orders", "headwater.GeneratorConnector"),
    ("pageviews", "io.confluent.kafka.connect.datagen.DatagenConnector"),
];

pub async fn write(platform: &Platform) {
    let mut running = start_worker(platform, "COUNT", input(0).end);
    for (topic, class) in SOURCES {
        let config = json!({
            "connector.class": class, "kafka.topic": topic, "quickstart": topic,
            "iterations": "${env:COUNT}", "max.interval": "0",
        });
        create_source(&mut running, topic, &[topic], config).await;
    }
    await_samples(running, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn generators_continue_at_their_offsets() {
    for platform in Platform::upgraded_since(4, "generator") {
        await_samples(start_worker(&platform, "COUNT", input(1).end), 1).await;
    }
}

async fn await_samples(mut running: Running, round: i64) {
    let ids = input_through(round).map(Value::from);
    await_topic(&mut running, "orders", ids, |order| order["order_id"].clone()).await;
    let times = input_through(round).map(|n| json!(10 * n + 1));
    await_topic(&mut running, "pageviews", times, |view| view["viewtime"].clone()).await;
    stop(running);
}
