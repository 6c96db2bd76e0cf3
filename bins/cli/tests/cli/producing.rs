//! `headwater produce` and `headwater perf produce` against a real broker in this process.

// A test that meets what it does not expect ends there.
#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

use crate::process::run_with_input;
use headwater_broker::{Broker, BrokerOptions};
use headwater_harness::child::{TimeLimited, raise_open_files_limit};
use serde_json::{Value, json};
use std::process::Command;

/// Runs the program with this standard input: exit code, document and standard error.
fn headwater(broker: &Broker, arguments: &[&str], input: &str) -> (i32, Value, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_headwater"));
    command
        .args(arguments)
        .args(["-o", "json"])
        .env("HEADWATER_BOOTSTRAP_SERVER", broker.bootstrap());
    let (code, output, errors) = run_with_input(&mut command, input);
    (code, serde_json::from_str(&output).unwrap_or(Value::Null), errors)
}

/// The records of a partition, as `headwater log dump` shows them.
fn dumped(broker: &Broker, partition: &str) -> Vec<Value> {
    let folder = broker.log_dirs()[0].join(partition);
    let (code, document, errors) =
        headwater(broker, &["log", "dump", folder.to_str().unwrap(), "--records"], "");
    assert_eq!((code, errors.as_str()), (0, ""));
    let files = document["files"].as_array().unwrap();
    let batches = files.iter().flat_map(|file| file["entries"].as_array().unwrap());
    batches.flat_map(|batch| batch["records"].as_array().unwrap().clone()).collect()
}

async fn broker() -> Broker {
    raise_open_files_limit();
    Broker::start(BrokerOptions::ephemeral().unwrap()).await.unwrap()
}

#[tokio::test]
async fn lines_and_json_lines_become_records() {
    let broker = broker().await;
    let arguments = ["produce", "t", "--partition", "0", "-H", "source=test"];
    let (code, document, errors) = headwater(&broker, &arguments, "one\ntwo");
    assert_eq!((code, errors.as_str()), (0, ""));
    let partitions = json!([{ "partition": 0, "records": 2, "first_offset": 0, "last_offset": 1 }]);
    assert_eq!(
        document,
        json!({ "topic": "t", "written": 2, "failed": 0, "partitions": partitions })
    );
    let line = r#"{"key":{"hex":"00ff"},"value":null,"partition":0,"timestamp":7}"#;
    let (code, document, _) =
        headwater(&broker, &["produce", "t", "--json-lines", "--compression", "zstd"], line);
    assert_eq!((code, &document["partitions"][0]["first_offset"]), (0, &json!(2)));
    let (code, _, _) = headwater(&broker, &["produce", "t", "-K", ": "], "k: v\n");
    assert_eq!(code, 0);

    let records = dumped(&broker, "t-0");
    assert_eq!(records[1]["value"], json!("two"));
    assert_eq!(records[1]["headers"], json!([["source", "test"]]));
    assert_eq!(records[2]["key"], json!({ "hex": "00ff" }));
    assert_eq!((&records[2]["value"], &records[2]["timestamp"]), (&Value::Null, &json!(7)));
    assert_eq!((&records[3]["key"], &records[3]["value"]), (&json!("k"), &json!("v")));
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn what_was_not_written_is_reported() {
    let broker = broker().await;
    let (code, document, errors) = headwater(&broker, &["produce", "t", "-p", "9"], "x\ny\n");
    assert_eq!((code, &document["failed"]), (1, &json!(1)), "{errors}");
    assert!(errors.contains("none with the number 9"), "{errors}");
    let (code, document, errors) =
        headwater(&broker, &["produce", "t", "--json-lines"], "{\"value\":\"x\"}\nno\n");
    assert_eq!((code, &document["written"]), (1, &json!(1)), "{errors}");
    assert!(errors.contains("standard input, line 2: "), "{errors}");
    let (code, _, errors) = headwater(&broker, &["produce", "t", "-X", "linger.sm=1"], "");
    assert_eq!(code, 2);
    assert!(errors.contains("did you mean linger.ms?"), "{errors}");
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_measurement_writes_what_it_says() {
    let broker = broker().await;
    let arguments = ["perf", "produce", "bench", "-n", "5000", "-s", "10", "--rate", "50000"];
    let (code, document, errors) = headwater(&broker, &arguments, "");
    assert_eq!((code, errors.as_str()), (0, ""));
    assert_eq!((&document["written"], &document["failed"]), (&json!(5_000), &json!(0)));
    // At that rate they take a tenth of a second.
    assert!(document["seconds"].as_f64().unwrap() >= 0.09);
    assert!(document["latency_ms"]["max"].as_f64().unwrap() > 0.0);
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn records_at_a_pace_are_all_seen_by_their_reader() {
    let broker = broker().await;
    let arguments = ["perf", "end-to-end", "bench", "-n", "200", "--rate", "2000", "--acks", "-1"];
    let (code, document, errors) = headwater(&broker, &arguments, "");
    assert_eq!((code, errors.as_str()), (0, ""));
    assert_eq!(document["records"], json!(200));
    let times = &document["latency_ms"];
    assert!(times["p50"].as_f64().unwrap() > 0.0, "{times}");
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_compacted_topic_is_measured_with_keys() {
    let broker = broker().await;
    let create = ["topic", "create", "table", "--config", "cleanup.policy=compact"];
    assert_eq!(headwater(&broker, &create, "").0, 0);
    let produce = ["perf", "produce", "table", "-n", "100"];
    let one_by_one = ["perf", "end-to-end", "table", "-n", "100"];
    let paced = ["perf", "end-to-end", "table", "-n", "100", "--rate", "2000"];
    for arguments in [&produce[..], &one_by_one, &paced] {
        let (code, _, errors) = headwater(&broker, arguments, "");
        assert!(code != 0 && errors.contains("key"), "{arguments:?}: {errors}");
        let (code, _, errors) = headwater(&broker, &[arguments, &["--keys", "7"]].concat(), "");
        assert_eq!((code, errors.as_str()), (0, ""), "{arguments:?}");
    }
    let arguments = ["consume", "table", "--until-end", "--format", "%k\n"];
    let output = Command::new(env!("CARGO_BIN_EXE_headwater"))
        .args(arguments)
        .env("HEADWATER_BOOTSTRAP_SERVER", broker.bootstrap())
        .finish();
    let text = String::from_utf8(output.stdout).unwrap();
    let keys: std::collections::BTreeSet<&str> = text.lines().collect();
    assert_eq!(keys.len(), 7, "{keys:?}");
    broker.shutdown().await.unwrap();
}
