//! The offsets that the S3 sink keeps in its bucket.

use super::support::*;
use crate::support::Running;
use headwater_connector::testing::Server;
use headwater_harness::wait::until_equal;
use headwater_producer::{Producer, ProducerConfig, Record};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::process::Command;

/// From format 4 on, this metadata ties a file to its commit record.
const HISTORY: &str = "x-amz-meta-headwater-history";

pub async fn write(platform: &Platform) {
    let server = Server::start("s3", &[]);
    let mut running = start(platform, &server, 2);
    produce(&running.broker(), 0).await;
    let sink = json!({
        "connector.class": "io.confluent.connect.s3.S3SinkConnector",
        "store.url": "http://127.0.0.1:${env:PORT}", "s3.bucket.name": "lake", "s3.region": "us-east-1",
        "aws.access.key.id": "connect", "aws.secret.access.key": "connect-secret",
        "topics": "numbers", "flush.size": "${env:FLUSH_SIZE}",
        "format.class": "io.confluent.connect.s3.format.json.JsonFormat",
        "value.converter": "org.apache.kafka.connect.json.JsonConverter",
        "value.converter.schemas.enable": "false",
    });
    call(&running.connect(), "PUT /connectors/sink/config", sink);
    await_files(running, &server, 0).await;
    std::fs::write(platform.path("bucket.json"), json!(objects(&server, "")).to_string()).unwrap();
    let head = ["--head", "-o", "/dev/null", "-w", &format!("%header{{{HISTORY}}}")];
    let history_of = |key: String| (key.clone(), output(curl(&server, &key).args(head)));
    let histories = Value::from_iter(keys(&server).into_iter().map(history_of));
    std::fs::write(platform.path("histories.json"), histories.to_string()).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "starts an S3 server"]
async fn the_sink_continues_at_its_commit_records() {
    for platform in Platform::upgraded("s3") {
        let server = Server::start("s3", &[]);
        let bucket = std::fs::read(platform.path("bucket.json")).unwrap();
        let histories = std::fs::read(platform.path("histories.json"));
        let histories = histories.map_or(Value::Null, |it| serde_json::from_slice(&it).unwrap());
        for (key, text) in serde_json::from_slice::<BTreeMap<String, String>>(&bucket).unwrap() {
            let put = ["-X", "PUT", "-H", "content-type:text/plain", "--data-raw", &text];
            let history = histories[&key].as_str().filter(|id| !id.is_empty());
            output(
                curl(&server, &key).args(put).args(history.map(|id| format!("-H{HISTORY}:{id}"))),
            );
        }
        let run_round = async |round, flush_size| {
            let mut running = start(&platform, &server, flush_size);
            produce(&running.broker(), round).await;
            await_files(running, &server, round).await;
        };
        if histories.is_null() {
            platform.delete_group_of("sink").await;
            // With the old size, repeated records would only replace the old files.
            run_round(1, 3).await;
        } else {
            run_round(1, 2).await;
            // This starts a replay, which replaces the release's files only if the sink has kept their history.
            platform.delete_group_of("sink").await;
            run_round(2, 2).await;
        }
    }
}

fn start(platform: &Platform, server: &Server, flush_size: u16) -> Running {
    let variables = [("PORT", server.port().to_string()), ("FLUSH_SIZE", flush_size.to_string())];
    Running::start(platform.command(&format!("{CONNECT} --set num.partitions=2")).envs(variables))
}

async fn produce(bootstrap: &str, round: i64) {
    let producer = Producer::new(ProducerConfig::new(bootstrap.to_owned())).unwrap();
    for (n, partition) in input(round).zip([0, 1].into_iter().cycle()) {
        let value = n.to_string();
        let record = Record::to("numbers").partition(partition).value(&value);
        producer.send(record).await.unwrap().await.unwrap();
    }
}

async fn await_files(mut running: Running, server: &Server, round: i64) {
    let worker = running.connect();
    let numbers = async || {
        assert_no_connector_failed(&worker);
        let text: String = objects(server, "topics/numbers/").into_values().collect();
        let mut numbers: Vec<i64> = text.lines().map(|line| line.parse().unwrap()).collect();
        numbers.sort_unstable();
        numbers
    };
    until_equal(Vec::from_iter(input_through(round)), numbers).await;
    stop(running);
}

/// The contents of the objects with this prefix, by key.
fn objects(server: &Server, prefix: &str) -> BTreeMap<String, String> {
    let read = |key: &String| (key.clone(), output(&mut curl(server, key)));
    keys(server).iter().filter(|key| key.starts_with(prefix)).map(read).collect()
}

pub fn keys(server: &Server) -> Vec<String> {
    let listing = output(&mut curl(server, ""));
    let keys = listing.split("<Key>").skip(1).map(|rest| rest.split_once("</Key>").unwrap().0);
    keys.map(str::to_owned).collect()
}

pub fn curl(server: &Server, key: &str) -> Command {
    let (port, key) = (server.port(), key.replace('+', "%2B").replace('=', "%3D"));
    let mut curl = Command::new("curl");
    curl.args(["-fsS", "--noproxy", "*", "--aws-sigv4", "aws:amz:us-east-1:s3"]);
    curl.args(["-u", "connect:connect-secret", "-H", "x-amz-content-sha256:UNSIGNED-PAYLOAD"]);
    curl.arg(format!("http://127.0.0.1:{port}/lake/{key}"));
    curl
}
