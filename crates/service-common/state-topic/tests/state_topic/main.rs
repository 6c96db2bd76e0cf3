//! State topics on embedded brokers and on Apache Kafka.

#![cfg(test)]

mod following;
mod kafka;
mod opening;
mod protection;
mod writing;

use headwater_client::AdminClient;
use headwater_client::admin::{AlterConfigs, ConfigChange, ConfigOperation, ConfigResource};
use headwater_harness::wait::soon;
use headwater_producer::{ProducerConfig, TransactionalProducer};
use headwater_state_topic::{
    Bytes, Connect, Entry, Error, Fencing, State, StateTopic, TopicSpec, Writer,
};
use std::time::Duration;

const TOPIC: &str = "_state";
const PROTECTION: &str = "deletion.protection";

/// All applied records as `key=value`, or `key` for a tombstone.
#[derive(Default)]
struct Journal(Vec<String>);

impl State for Journal {
    fn apply(&mut self, record: &Entry<'_>) {
        let parts = [record.key, record.value].into_iter().flatten();
        self.0.push(parts.map(String::from_utf8_lossy).collect::<Vec<_>>().join("="));
    }
}

type Topic = StateTopic<Journal>;

fn spec() -> TopicSpec {
    named(TOPIC)
}

fn deletable() -> TopicSpec {
    spec().config(PROTECTION, "false")
}

fn named(name: &str) -> TopicSpec {
    TopicSpec::new(name).timeout(Duration::from_secs(300))
}

/// A stall of the machine looks like an outage, so the test may have to ask again.
async fn has_no_transaction_topic(topic: &Topic) -> bool {
    let error = topic.writer(Fencing::transactional_id("writer")).await.unwrap_err();
    let is_missing = matches!(error, Error::NoTransactionTopic) && error.is_unavailable_here();
    assert!(is_missing || error.is_timeout(), "{error}");
    is_missing
}

async fn try_open(bootstrap: &str, spec: TopicSpec) -> Result<Topic, Error> {
    soon(StateTopic::open(Connect::new(bootstrap).unwrap(), spec, Journal::default())).await
}

async fn open(bootstrap: &str, spec: TopicSpec) -> Topic {
    try_open(bootstrap, spec).await.unwrap()
}

async fn fenced(topic: &Topic) -> Writer {
    topic.writer(Fencing::transactional_id("writer")).await.unwrap()
}

/// Records from their form in the [`Journal`].
fn records(texts: &[&str]) -> Vec<(Bytes, Option<Bytes>)> {
    let bytes = |text: &str| Bytes::from(text.to_owned());
    let record = |text: &&str| match text.split_once('=') {
        Some((key, value)) => (bytes(key), Some(bytes(value))),
        None => (bytes(text), None),
    };
    texts.iter().map(record).collect()
}

fn journal(topic: &Topic) -> Vec<String> {
    topic.read(|journal| journal.0.clone())
}

fn admin(bootstrap: &str) -> AdminClient {
    AdminClient::on(Connect::new(bootstrap).unwrap().client())
}

async fn set_config(bootstrap: &str, name: &str, value: &str) {
    let change = ConfigChange { name: name.into(), operation: ConfigOperation::Set(value.into()) };
    let resources = [(ConfigResource::topic(TOPIC), vec![change])].into();
    let call = AlterConfigs { resources, validate_only: false };
    assert!(admin(bootstrap).alter_configs(call).await.values().all(Result::is_ok));
}

async fn transactional(bootstrap: &str, id: &str) -> TransactionalProducer {
    TransactionalProducer::new(ProducerConfig::new(bootstrap), id).await.unwrap()
}
