//! `headwater transaction` and `headwater produce --transactional-id` against a real broker in this process.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]

use crate::process::run_with_input;
use headwater_broker::testing::TestBroker;
use headwater_client::{Client, ClientConfig, Destination, parse_bootstrap};
use headwater_harness::wait::block_until;
use headwater_producer::{BlockingTransactionalProducer, ProducerConfig, Record};
use headwater_protocol::messages::produce::{
    PartitionProduceData, ProduceRequest, TopicProduceData,
};
use headwater_protocol::records::{BatchBuilder, BatchOptions, NewRecord, ProducerStamp};
use headwater_protocol::wire::Records;
use headwater_types::{ProducerEpoch, ProducerId};
use serde_json::{Value, json};
use std::process::Command;
use std::time::Duration;

/// Exit code, standard output and standard error.
fn run(broker: &TestBroker, line: &str, input: &str) -> (i32, String, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_headwater"));
    command.args(line.split(' ')).args(["-b", broker.bootstrap()]);
    run_with_input(&mut command, input)
}

fn report(broker: &TestBroker, line: &str, code: i32) -> Value {
    let (told, output, errors) = run(broker, &format!("{line} -o json"), "");
    assert_eq!(told, code, "{line}: {errors}");
    serde_json::from_str(&output).unwrap()
}

/// The committed values of `t`. A new producer first waits for the markers of `id`.
fn committed(broker: &TestBroker, id: &str) -> String {
    assert_eq!(run(broker, &format!("produce t --transactional-id {id}"), "").0, 0);
    run(broker, "consume t --until-end", "").1
}

#[test]
fn the_input_is_written_whole_or_not_at_all() {
    let broker = TestBroker::start();
    let (code, output, _) = run(&broker, "produce t --transactional-id a -o json", "1\n2\n");
    assert_eq!((code, &serde_json::from_str::<Value>(&output).unwrap()["written"]), (0, &json!(2)));
    let broken = "{\"value\":\"3\"}\n{\"value\":\"4\"}\n{\"value\":\"5\"}\nno JSON\n";
    assert_eq!(run(&broker, "produce t --json-lines -X transactional.id=a", broken).0, 1);
    assert_eq!(committed(&broker, "a"), "1\n2\n");
    let (code, output, _) = run(
        &broker,
        "produce t --json-lines --transactional-id a --transaction-records 2 -o json",
        broken,
    );
    let told: Value = serde_json::from_str(&output).unwrap();
    assert_eq!((code, &told["written"], &told["failed"]), (1, &json!(2), &json!(1)));
    assert_eq!(committed(&broker, "a"), "1\n2\n3\n4\n");
    for wrong in ["--transaction-records 2", "--transactional-id a --acks 1"] {
        assert_eq!(run(&broker, &format!("produce t {wrong}"), "").0, 2, "{wrong}");
    }
}

#[test]
fn the_last_records_are_counted_without_markers() {
    let broker = TestBroker::start();
    run(&broker, "produce t --transactional-id a --transaction-records 1", "1\n2\n3\n");
    let config = ProducerConfig::new(broker.bootstrap());
    let mut producer = BlockingTransactionalProducer::new(config, "a").unwrap();
    producer.wait(async |producer| {
        let transaction = producer.begin();
        transaction.send(Record::to("t").value("aborted")).await.unwrap().await.unwrap();
        transaction.abort().await.unwrap();
    });
    assert_eq!(committed(&broker, "a"), "1\n2\n3\n");
    for (from, last) in [
        ("-1", "3\n"),
        ("-1 --isolation-level read_uncommitted", "aborted\n"),
        ("-1 --read-committed", "3\n"),
        ("-2 --read-committed", "2\n3\n"),
        ("-5 -X isolation.level=read_uncommitted", "1\n2\n3\naborted\n"),
    ] {
        assert_eq!(run(&broker, &format!("consume t -e --from {from}"), "").1, last, "{from}");
    }
}

#[test]
fn the_end_is_at_an_open_transaction_and_the_command_says_so() {
    let broker = TestBroker::start_with([("transaction.partition.verification.enable", "false")]);
    run(&broker, "produce t", "before\n");
    assert_eq!(run(&broker, "consume t -e", ""), (0, "before\n".to_owned(), String::new()));
    hang(&broker, 777);
    run(&broker, "produce t", "after\n");
    for line in ["consume t -e", "consume t -e -g g", "consume t -e --from -1"] {
        let (code, output, errors) = run(&broker, line, "");
        assert_eq!((code, &*output), (0, "before\n"), "{line}: {errors}");
        assert!(
            errors.contains("t-0: an open transaction hides the records from offset 1"),
            "{errors}"
        );
    }
    assert_eq!(run(&broker, "consume t -e --from end", ""), (0, String::new(), String::new()));
    let all = run(&broker, "consume t -e --isolation-level read_uncommitted", "");
    assert_eq!(all, (0, "before\nhangs\nafter\n".to_owned(), String::new()));
    assert_eq!(run(&broker, "consume t -e -X isolation.level=committed", "").0, 2);
}

#[test]
fn a_group_stops_at_an_expired_offset_unless_it_has_a_start() {
    let broker = TestBroker::start();
    run(&broker, "produce t", "read\nlost\n");
    assert_eq!(run(&broker, "consume t -g g -n 1", "").1, "read\n");
    assert_eq!(run(&broker, "topic delete-records t --execute", "").0, 0);
    run(&broker, "produce t", "kept\n");
    let (code, output, errors) = run(&broker, "consume t -g g -e", "");
    assert!(code == 1 && output.is_empty() && errors.contains("--from beginning"), "{errors}");
    assert_eq!(run(&broker, "consume t -g g -e --from beginning", "").1, "kept\n");
}

#[test]
fn a_measurement_commits_one_more_than_it_counts() {
    let broker = TestBroker::start();
    let line = "perf transactions t -n 2 --records 2 --size 1 --transactional-id p";
    assert_eq!(report(&broker, line, 0)["transactions"], 2);
    assert_eq!(committed(&broker, "p"), "x\n".repeat(6));
}

/// Opens a transaction in `t` that no coordinator knows.
fn hang(broker: &TestBroker, producer: i64) {
    let producer =
        Some(ProducerStamp { id: ProducerId(producer), epoch: ProducerEpoch(0), base_sequence: 0 });
    let mut batch =
        BatchBuilder::new(BatchOptions { producer, transactional: true, ..Default::default() });
    let timestamp = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis().try_into().unwrap();
    batch.push(NewRecord { value: Some(b"hangs"), timestamp, ..NewRecord::default() }).unwrap();
    let records = Some(Records::in_memory(batch.finish().unwrap().into_bytes()));
    let partition_data = vec![PartitionProduceData { records, ..Default::default() }];
    let topic_data =
        vec![TopicProduceData { name: "t".into(), partition_data, ..Default::default() }];
    let request = ProduceRequest {
        transactional_id: Some("lost".into()),
        acks: -1,
        timeout_ms: 60_000,
        topic_data,
        ..Default::default()
    };
    let answer =
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(
            async {
                let client =
                    Client::new(ClientConfig::new(parse_bootstrap(broker.bootstrap()).unwrap()));
                let leader = client
                    .connection_to(&Destination::Leader { topic: "t".to_owned(), partition: 0 })
                    .await
                    .unwrap();
                leader.call(&request, 11, Duration::from_secs(60)).await.unwrap()
            },
        );
    assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
}

#[test]
fn only_a_transaction_without_a_coordinator_is_found_and_aborted() {
    let broker = TestBroker::start_with([("transaction.partition.verification.enable", "false")]);
    assert_eq!(run(&broker, "produce t --transactional-id done", "first\n").0, 0);
    assert_eq!(committed(&broker, "done"), "first\n");
    let mut producer =
        BlockingTransactionalProducer::new(ProducerConfig::new(broker.bootstrap()), "live")
            .unwrap();
    producer.wait(async |producer| {
        let transaction = producer.begin();
        transaction.send(Record::to("t").value("live")).await.unwrap().await.unwrap();
        tokio::task::block_in_place(|| inspect_and_repair(&broker));
        transaction.commit().await.unwrap();
    });
    assert_eq!(committed(&broker, "live"), "first\nlive\n");
}

fn inspect_and_repair(broker: &TestBroker) {
    let column = |line: &str, code, field: &str| -> Value {
        let told = report(broker, line, code);
        let rows = told.as_object().unwrap().values().next().unwrap().as_array().unwrap();
        rows.iter().map(|row| row[field].clone()).collect()
    };
    assert_eq!(column("transaction list", 0, "transactional_id"), json!(["done", "live"]));
    for filter in ["--open", "--state ongoing", "--pattern l.*"] {
        assert_eq!(
            column(&format!("transaction list {filter}"), 0, "transactional_id"),
            json!(["live"]),
            "{filter}"
        );
    }
    assert_eq!(column("transaction list --open --older-than 1h", 0, "state"), json!([]));
    assert_eq!(column("transaction describe", 0, "partitions"), json!([["t-0"]]));
    assert_eq!(column("transaction describe done nobody", 1, "state"), json!(["Empty"]));
    assert_eq!(run(broker, "transaction hanging", "").1, "No transaction hangs.\n");

    hang(broker, 777);
    assert_eq!(column("transaction producers t --open", 0, "start_offset"), json!([2, 3]));
    assert_eq!(column("transaction hanging", 1, "producer_id"), json!([777]));
    assert_eq!(column("transaction hanging t -p 0", 1, "blocked_offsets"), json!([1]));
    assert_eq!(column("transaction abort --execute", 1, "status"), json!(["spared"]));
    assert_eq!(column("transaction abort t --force", 0, "status"), json!(["planned"]));
    assert_eq!(column("transaction abort --producer-id 5 --execute", 0, "status"), json!([]));
    assert_eq!(column("transaction abort --force --execute", 0, "status"), json!(["aborted"]));
    assert_eq!(column("transaction producers t --open", 0, "start_offset"), json!([2]));
}

#[test]
fn a_live_transaction_is_aborted_by_its_id() {
    let broker = TestBroker::start();
    let status = |words: &str| {
        report(&broker, &format!("transaction abort --transactional-id {words}"), 0)["status"]
            .take()
    };
    let mut producer =
        BlockingTransactionalProducer::new(ProducerConfig::new(broker.bootstrap()), "live")
            .unwrap();
    assert_eq!(run(&broker, "produce t", "first\n").0, 0);
    producer.wait(async |producer| {
        let transaction = producer.begin();
        transaction.send(Record::to("t").value("live")).await.unwrap().await.unwrap();
        let told = tokio::task::block_in_place(|| {
            ["live", "live --execute", "live --execute"].map(status)
        });
        assert_eq!(told, ["planned", "aborted", "spared"]);
        assert!(transaction.commit().await.is_err());
    });
    assert_eq!(report(&broker, "transaction producers t --open", 0)["producers"], json!([]));
    assert_eq!(committed(&broker, "live"), "first\n");
    let (code, _, errors) = run(&broker, "transaction abort --transactional-id lvie --execute", "");
    assert!(code == 1 && errors.contains("transactional id lvie does not exist"), "{errors}");
}

#[test]
fn idle_ids_are_deleted_and_their_producers_stay_fenced() {
    let broker = TestBroker::start();
    for id in ["job-1", "job-2", "other"] {
        assert_eq!(run(&broker, &format!("produce t --transactional-id {id}"), "").0, 0);
    }
    let statuses = |words: &str, code| -> Value {
        let told = report(&broker, &format!("transaction delete {words}"), code);
        told["transactions"].as_array().unwrap().iter().map(|row| row["status"].clone()).collect()
    };
    let mut producer =
        BlockingTransactionalProducer::new(ProducerConfig::new(broker.bootstrap()), "job-3")
            .unwrap();
    producer.wait(async |producer| {
        let transaction = producer.begin();
        transaction.send(Record::to("t").value("live")).await.unwrap().await.unwrap();
        tokio::task::block_in_place(|| {
            assert_eq!(run(&broker, "transaction delete --idle 1ms --execute", "").0, 2);
            assert_eq!(statuses("job-1 nobody --execute", 1), json!(["spared"]), "it is young");
            let all = "--prefix job- --idle 1ms";
            assert_eq!(statuses(all, 0), json!(["planned", "planned", "spared"]));
            assert_eq!(statuses(&format!("{all} --execute"), 0), json!(["done", "done", "spared"]));
            assert_eq!(statuses("--all --idle 1ms", 0), json!(["spared", "planned"]));
        });
        transaction.commit().await.unwrap();
    });
    let delete = "transaction delete job-3 --idle 1ms --execute";
    block_until(|| run(&broker, delete, "").0 == 0);
    producer.wait(async |producer| {
        let transaction = producer.begin();
        assert!(transaction.send(Record::to("t").value("late")).await.unwrap().await.is_err());
        assert!(transaction.commit().await.is_err());
    });
    assert_eq!(committed(&broker, "job-3"), "live\n");
}
