//! A source's topic for signals, across restarts and a takeover from Debezium.
#![cfg(test)]

use crate::support::*;
use headwater_client::AdminClient;
use headwater_client::admin::{
    AlterGroupOffsets, CommittedOffset, DeleteTopics, PartitionKey, TopicKey,
};
use headwater_connect::{
    Batch, Connector, Error, Json, Setting, Settings, SignalTopic, Source, SourceContext,
    async_trait, json,
};
use headwater_harness::wait::until_equal;
use headwater_producer::{Producer, ProducerConfig, Record};
use std::time::Duration;

/// Appends each signal's value to its offset's field `seen`. Its first attempt at `c` fails.
struct Listener;

impl Connector for Listener {
    fn classes(&self) -> &'static [&'static str] {
        &["Listener"]
    }

    fn settings(&self) -> &'static [Setting] {
        const TABLE: &[Setting] = &[Setting::text("protocol", "")];
        TABLE
    }
}

#[async_trait]
impl Source for Listener {
    async fn run(&self, settings: &Settings, context: &dyn SourceContext) -> Result<(), Error> {
        let protocol = &settings.given()["protocol"];
        let consumer = properties(&format!("group.id=old security.protocol={protocol}"));
        let (topic, partition) = (SignalTopic::new("signals", consumer), json!({"p": 0}));
        let mut offset = context.offset(&partition).await?.unwrap_or(json!({"seen": ""}));
        let mut pace = tokio::time::interval(Duration::from_millis(10));
        let mut has_failed = false;
        loop {
            match context.poll_signal(&topic, offset["position"].as_str()) {
                Ok(Some(signal)) if signal.value == b"c" && !has_failed => has_failed = true,
                Ok(Some(signal)) => {
                    let seen = offset["seen"].as_str().unwrap().to_owned();
                    let seen = seen + str::from_utf8(&signal.value).unwrap();
                    offset = json!({"seen": seen, "position": signal.position});
                    context
                        .send(Batch::default().offset(partition.clone(), offset.clone()))
                        .await?;
                }
                Err(error) if !error.is_transient() => return Err(error),
                _ => drop(pace.tick().await),
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_signal_arrives_once() {
    let broker = broker();
    let admin = AdminClient::from_properties([("bootstrap.servers", broker.bootstrap())]).unwrap();
    let send = async |values: &str| {
        let producer = Producer::new(ProducerConfig::new(broker.bootstrap())).unwrap();
        for value in values.split(' ') {
            producer.send(Record::to("signals").value(value)).await.unwrap().await.unwrap();
        }
    };
    let commit = async |offset| {
        let offsets = [(PartitionKey::new("signals", 0), CommittedOffset::new(offset))].into();
        let call = AlterGroupOffsets { group: "old".to_owned(), offsets };
        assert!(admin.alter_group_offsets(call).await.values().all(Result::is_ok));
    };
    send("a b").await;
    commit(1).await;
    let worker = worker(&broker, "").with(Listener).start().await.unwrap();
    let seen = async || {
        ask(&worker, "GET /connectors/c/offsets").await["offsets"][0]["offset"]["seen"].clone()
    };
    put(&worker, "c", "connector.class=Listener protocol=PLAINTEXT").await;
    until_equal(Json::from("b"), &seen).await;

    // Another connector moves the shared group while this one is stopped.
    ask(&worker, "PUT /connectors/c/stop").await;
    until_states(&worker, "c", "STOPPED").await;
    send("c d").await;
    commit(4).await;
    ask(&worker, "PUT /connectors/c/resume").await;
    until_equal(Json::from("bcd"), &seen).await;

    ask(&worker, "PUT /connectors/c/stop").await;
    until_states(&worker, "c", "STOPPED").await;
    let call =
        DeleteTopics { topics: vec![TopicKey::Name("signals".to_owned())], ..Default::default() };
    assert!(admin.delete_topics(call).await.values().all(Result::is_ok));
    send("e f g h i").await;
    ask(&worker, "PUT /connectors/c/resume").await;
    until_equal(Json::from("bcdefghi"), &seen).await;

    put(&worker, "bad", "connector.class=Listener protocol=SECURE").await;
    until_states(&worker, "bad", "RUNNING FAILED").await;
    let status = ask(&worker, "GET /connectors/bad/status").await.to_string();
    assert!(status.contains("signal.consumer.security.protocol"), "{status}");
}
