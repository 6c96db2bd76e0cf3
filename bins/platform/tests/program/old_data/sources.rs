//! Runs source connectors with exactly-once delivery, and compares their topics with the expected rows.

use super::support::*;
use crate::support::Running;
use headwater_harness::wait::until_equal;
use serde_json::{Value, json};

/// The stored configs refer to the variable, because its value differs in each run.
pub fn start_worker(platform: &Platform, variable: &str, value: impl Into<i64>) -> Running {
    let options = format!("{CONNECT} --connect-set exactly.once.source.support=enabled");
    Running::start(platform.command(&options).env(variable, value.into().to_string()))
}

/// Creates the topics, and a connector that writes plain JSON to them.
pub async fn create_source(running: &mut Running, name: &str, topics: &[&str], mut config: Value) {
    for topic in topics {
        create_topic(&running.broker(), topic, &[]).await;
    }
    config["key.converter"] = json!("org.apache.kafka.connect.json.JsonConverter");
    config["value.converter"] = config["key.converter"].clone();
    config["value.converter.schemas.enable"] = json!("false");
    call(&running.connect(), &format!("PUT /connectors/{name}/config"), config);
}

/// Waits until the topic has exactly these rows, in order. `row_of` takes a record's value.
pub async fn await_topic(
    running: &mut Running,
    topic: &str,
    expected: impl IntoIterator<Item = Value>,
    row_of: impl Fn(Value) -> Value,
) {
    let (broker, worker) = (running.broker(), running.connect());
    let rows = async || {
        assert_no_connector_failed(&worker);
        let records = records(&broker, topic).await;
        let values = records.iter().map(|it| serde_json::from_slice(it.value().unwrap()).unwrap());
        Vec::from_iter(values.map(&row_of))
    };
    until_equal(Vec::from_iter(expected), rows).await;
}

/// Parses one JSON value from each line.
pub fn json_lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| line.parse().unwrap()).collect()
}
