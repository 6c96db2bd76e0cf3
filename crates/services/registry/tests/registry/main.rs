//! Registries on real brokers, over HTTP.

mod access;
mod cluster;
mod failover;
mod migration;
mod mirrored;
mod restore;
mod settings;
mod topic;

use headwater_broker::testing::TestBroker;
use headwater_client::internal::http::Call;
use headwater_harness::wait::until;
use headwater_registry::{Registry, RegistryConfig, StartError};
use serde_json::{Value, json};
use std::time::{Duration, Instant};

const PATIENCE: Duration = Duration::from_secs(240);

/// A follower waits so long for the newest records. It then answers from those that it has.
const CATCH_UP_TIME: Duration = Duration::from_secs(2);

fn broker() -> TestBroker {
    TestBroker::start_with([("group.initial.rebalance.delay.ms", "0")])
}

fn config(settings: &[(&str, &str)]) -> Result<RegistryConfig, String> {
    let all = [("listeners", "http://127.0.0.1:0")].iter().chain(settings);
    let all = all.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    RegistryConfig::from_properties(all.collect()).map_err(|error| error.to_string())
}

#[cfg(test)]
async fn start(broker: &TestBroker, settings: &[(&str, &str)]) -> Result<Registry, StartError> {
    Registry::start(patient_config(broker.bootstrap(), settings)).await
}

#[cfg(test)]
fn patient_config(bootstrap: &str, settings: &[(&str, &str)]) -> RegistryConfig {
    let own = [
        ("kafkastore.bootstrap.servers", bootstrap),
        ("kafkagroup.heartbeat.interval.ms", "100"),
        // These outlast the stalls of a busy machine.
        ("kafkagroup.session.timeout.ms", "60000"),
        ("kafkagroup.rebalance.timeout.ms", "60000"),
        ("kafkastore.timeout.ms", "60000"),
        ("idle.timeout.ms", "60000"),
    ];
    config(&[&own, settings].concat()).unwrap()
}

/// `line` is a method and a path.
#[cfg(test)]
async fn call(registry: &Registry, line: &str, body: Value) -> (u16, Value) {
    call_with(registry, Vec::new(), line, body).await
}

#[cfg(test)]
async fn call_with(
    registry: &Registry,
    headers: Vec<(&'static str, String)>,
    line: &str,
    body: Value,
) -> (u16, Value) {
    let (method, path) = line.split_once(' ').unwrap();
    let url = registry.url() + path;
    let body = if body.is_null() { Vec::new() } else { body.to_string().into_bytes() };
    let response =
        Call { method, headers, body, timeout: PATIENCE, ..Call::get(&url) }.send().await.unwrap();
    let text = || Value::from(String::from_utf8_lossy(&response.body));
    (response.status, serde_json::from_slice(&response.body).unwrap_or_else(|_| text()))
}

async fn get(registry: &Registry, path: &str) -> (u16, Value) {
    call(registry, &format!("GET {path}"), Value::Null).await
}

fn schema(name: &str) -> Value {
    json!({"schema": format!(r#"{{"type":"record","name":"{name}","fields":[]}}"#)})
}

/// Registers the schema with this name under a subject with the same name.
#[cfg(test)]
async fn register(registry: &Registry, name: &str) -> i64 {
    let (status, answer) =
        call(registry, &format!("POST /subjects/{name}/versions"), schema(name)).await;
    assert_eq!(status, 200, "{answer}");
    answer["id"].as_i64().unwrap()
}

/// A follower shows at once a change that has begun at `began`, unless the machine has stalled since.
#[cfg(test)]
async fn at_once(began: Instant, holds: impl AsyncFn() -> bool) {
    if !holds().await {
        assert!(began.elapsed() >= CATCH_UP_TIME, "the follower has not waited for the change");
        until(holds).await;
    }
}
