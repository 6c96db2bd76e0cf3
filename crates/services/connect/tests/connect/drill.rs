//! Workers in a copy of a cluster.
#![cfg(test)]

use crate::support::{ask, broker, call, call_with, properties, put, until_states, worker};
use headwater_broker::testing::TestBroker;
use headwater_connect::{
    Connector, Error, Json, RunningWorker, Setting, Settings, Source, SourceContext, async_trait,
};
use headwater_connector::Finding;
use headwater_harness::wait::until_equal;
use headwater_producer::{Producer, Record};
use parking_lot::Mutex;
use serde_json::json;
use std::collections::BTreeSet;
use std::sync::Arc;

const HOST: Setting = Setting::text("host", "The database.");

/// A source that notes each host that it contacts.
#[derive(Clone, Default)]
struct Database(Arc<Mutex<BTreeSet<String>>>);

impl Database {
    fn contacted(&self) -> String {
        Vec::from_iter(self.0.lock().iter().cloned()).join(" ")
    }

    async fn start(&self, broker: &TestBroker) -> RunningWorker {
        worker(broker, "").with(self.clone()).start().await.unwrap()
    }
}

#[async_trait]
impl Connector for Database {
    fn classes(&self) -> &'static [&'static str] {
        &["Database"]
    }

    fn settings(&self) -> &'static [Setting] {
        &[HOST]
    }

    async fn validate(&self, settings: &Settings) -> Vec<Finding> {
        self.0.lock().insert(settings.text(HOST).to_owned());
        Vec::new()
    }
}

#[async_trait]
impl Source for Database {
    async fn run(&self, settings: &Settings, _: &dyn SourceContext) -> Result<(), Error> {
        self.0.lock().insert(settings.text(HOST).to_owned());
        std::future::pending().await
    }
}

fn drill() -> TestBroker {
    let id = headwater_types::drill::cluster_id("original", "test");
    TestBroker::start_with([("group.initial.rebalance.delay.ms", "0"), ("cluster.id", &id)])
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copied_connector_contacts_nothing_until_it_is_resumed() {
    let (broker, database) = (drill(), Database::default());
    database.start(&broker).await.shutdown().await;
    // The original has committed a task, and an earlier drill has released the connector.
    let config = json!({"connector.class": "Database", "host": "production", "name": "copied",
        "task.class": "headwater.SourceTask"});
    let earlier = headwater_types::drill::cluster_id("original", "earlier");
    let producer = Producer::from_properties([("bootstrap.servers", broker.bootstrap())]).unwrap();
    for (key, value) in [
        ("target-state-copied", json!({"state": "STARTED", "headwater.drill.v1": earlier})),
        ("connector-copied", json!({"properties": config})),
        ("task-copied-0", json!({"properties": config})),
        ("commit-copied", json!({"tasks": 1})),
    ] {
        let value = value.to_string();
        producer
            .send(Record::to("connect-configs").key(key).value(&value))
            .await
            .unwrap()
            .await
            .unwrap();
    }

    let first = database.start(&broker).await;
    let status = ask(&first, "GET /connectors/copied/status").await;
    assert_eq!((&status["held"], &status["connector"]["state"]), (&json!(true), &json!("STOPPED")));
    assert!(status["connector"]["trace"].as_str().unwrap().contains("connector resume copied"));
    for action in ["PUT /connectors/copied/pause", "POST /connectors/copied/restart"] {
        ask(&first, action).await;
    }
    let (code, answer) = call(&first, "POST /connectors/copied/verify", Json::Null).await;
    assert!(code == 400 && answer.to_string().contains("drill"), "{answer}");
    put(&first, "copied", "connector.class=Database host=production tasks.max=2").await;
    put(&first, "own", "connector.class=Database host=own").await;
    until_states(&first, "own", "RUNNING RUNNING").await;
    first.shutdown().await;

    let second = database.start(&broker).await;
    until_states(&second, "own", "RUNNING RUNNING").await;
    until_states(&second, "copied", "STOPPED").await;
    assert_eq!(database.contacted(), "own");
    put(&second, "copied", "connector.class=Database host=staging").await;
    ask(&second, "PUT /connectors/copied/resume").await;
    until_equal("own staging", async || database.contacted()).await;
    ask(&second, "PUT /connectors/copied/pause").await;
    until_states(&second, "copied", "PAUSED PAUSED").await;
    second.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standalone_worker_holds_the_connectors_of_its_files() {
    let (broker, database, directory) =
        (drill(), Database::default(), tempfile::tempdir().unwrap());
    let file = directory.path().join("offsets");
    let worker = worker(&broker, &format!("offset.storage.file.filename={}", file.display()))
        .with(database.clone())
        .connector(properties("name=copied connector.class=Database host=production"));
    let worker = worker.start().await.unwrap();
    put(&worker, "own", "connector.class=Database host=own").await;
    until_states(&worker, "own", "RUNNING RUNNING").await;
    until_states(&worker, "copied", "STOPPED").await;
    assert_eq!(database.contacted(), "own");
    ask(&worker, "PUT /connectors/copied/resume").await;
    until_equal("own production", async || database.contacted()).await;
    worker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_refuses_the_changes_that_a_stranger_forwards() {
    let (broker, database) = (broker(), Database::default());
    let leader = database.start(&broker).await;
    put(&leader, "a", "connector.class=Database host=a").await;
    let (mark, line) = (("x-forward", "true".to_owned()), "DELETE /connectors/a");
    let stranger = vec![mark.clone(), ("headwater-sender", "of-a-copy".to_owned())];
    assert_eq!(call_with(&leader, stranger, line, Json::Null).await.0, 409);
    assert_eq!(ask(&leader, "GET /connectors").await, json!(["a"]));
    // A request that names no sender counts as a client's.
    assert_eq!(call_with(&leader, vec![mark], line, Json::Null).await.0, 204);
    leader.shutdown().await;
}
