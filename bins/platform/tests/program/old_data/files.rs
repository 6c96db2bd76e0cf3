//! A worker's configs, target states and offsets. A source and a sink copy a file through a topic.

use super::support::*;
use crate::support::Running;
use headwater_harness::wait::until_equal;
use serde_json::{Value, json};

const DISTRIBUTED: &str = "exactly.once.source.support=enabled";
const STANDALONE: &str = "offset.storage.file.filename=offsets";

pub async fn write_distributed(platform: &Platform) {
    let mut running = start(platform, DISTRIBUTED, 0);
    let worker = running.connect();
    create(&worker, &["out", "paused", "deleted"]);
    await_copy(platform, &worker, "out", 0).await;
    await_copy(platform, &worker, "paused", 0).await;
    call(&worker, "DELETE /connectors/deleted", Value::Null);
    call(&worker, "PUT /connectors/paused/pause", Value::Null);
    await_pause(&worker).await;
    stop(running);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_distributed_worker_keeps_its_connectors_and_offsets() {
    for platform in Platform::upgraded("distributed") {
        let mut running = start(&platform, DISTRIBUTED, 1);
        let worker = running.connect();
        await_copy(&platform, &worker, "out", 1).await;
        assert_eq!(get(&worker, "/connectors"), json!(["in", "out", "paused"]));
        assert_eq!(get(&worker, "/connectors/out/config"), sink("out"));
        await_pause(&worker).await;
        assert_eq!(std::fs::read_to_string(platform.path("paused")).unwrap(), lines(0));
        call(&worker, "PUT /connectors/paused/resume", Value::Null);
        await_copy(&platform, &worker, "paused", 1).await;
        stop(running);
    }
}

pub async fn write_standalone(platform: &Platform) {
    copy_standalone(platform, 0).await;
    assert!(platform.path("offsets").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standalone_worker_reads_its_offset_file() {
    for platform in Platform::upgraded("standalone") {
        copy_standalone(&platform, 1).await;
    }
}

/// A standalone worker stores no configs, so each round creates the connectors.
async fn copy_standalone(platform: &Platform, round: i64) {
    let mut running = start(platform, STANDALONE, round);
    create(&running.connect(), &["out"]);
    await_copy(platform, &running.connect(), "out", round).await;
    stop(running);
}

fn start(platform: &Platform, mode: &str, round: i64) -> Running {
    std::fs::write(platform.path("in"), lines(round)).unwrap();
    platform.start(&format!(
        "{CONNECT} --connect-set file.connectors.allowed.paths=. --connect-set {mode}"
    ))
}

fn lines(round: i64) -> String {
    input_through(round).map(|n| format!("line {n}\n")).collect()
}

fn create(worker: &str, sinks: &[&str]) {
    let source = json!({"connector.class": "FileStreamSource", "file": "in", "topic": "lines"});
    call(worker, "PUT /connectors/in/config", source);
    for name in sinks {
        call(worker, &format!("PUT /connectors/{name}/config"), sink(name));
    }
}

fn sink(name: &str) -> Value {
    json!({"connector.class": "FileStreamSink", "name": name, "file": name, "topics": "lines"})
}

async fn await_copy(platform: &Platform, worker: &str, sink: &str, round: i64) {
    let copy = async || {
        assert_no_connector_failed(worker);
        std::fs::read_to_string(platform.path(sink)).unwrap_or_default()
    };
    until_equal(lines(round), copy).await;
}

async fn await_pause(worker: &str) {
    let state = async || get(worker, "/connectors/paused/status")["tasks"][0]["state"].clone();
    until_equal(json!("PAUSED"), state).await;
}
