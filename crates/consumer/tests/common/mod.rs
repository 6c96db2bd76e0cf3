//! Test helpers: an embedded broker, and functions that write records to any broker.

// Each test file uses only some of these helpers.
#![allow(dead_code)]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing)]

use headwater_broker::{Broker, BrokerOptions};
use headwater_client::admin::{CreateTopics, NewTopic};
use headwater_client::{
    Address, AdminClient, CallError, Client, ClientConfig, ConnectFuture, Destination, Streams,
    TcpTransport, Transport, parse_bootstrap,
};
use headwater_harness::wait::soon;
use headwater_protocol::messages::produce::{
    PartitionProduceData, ProduceRequest, TopicProduceData,
};
use headwater_protocol::records::{BatchBuilder, BatchOptions, Codec, NewRecord};
use headwater_protocol::wire::{Records, Str};
use std::time::Duration;
use tokio::io::AsyncReadExt;

/// A transport that closes each connection after it has received `life_bytes` from the broker.
#[derive(Clone, Copy)]
pub struct DisconnectingTransport {
    pub life_bytes: u64,
}

impl Transport for DisconnectingTransport {
    fn connect<'a>(&'a self, address: &'a Address, timeout: Duration) -> ConnectFuture<'a> {
        Box::pin(async move {
            let Streams { reader, writer } = TcpTransport.connect(address, timeout).await?;
            Ok(Streams { reader: Box::new(reader.take(self.life_bytes)), writer })
        })
    }
}

/// A timeout far longer than any operation here needs. A test that reaches it has failed.
pub const PATIENCE: Duration = Duration::from_secs(60);

pub async fn broker() -> Broker {
    Broker::start(BrokerOptions::ephemeral().unwrap()).await.unwrap()
}

pub fn client(bootstrap: &str) -> Client {
    Client::new(ClientConfig::new(parse_bootstrap(bootstrap).unwrap()))
}

pub async fn create(client: &Client, topic: &str, partitions: i32) {
    let new = NewTopic { partitions: Some(partitions), ..Default::default() };
    let call = CreateTopics { topics: [(topic.to_owned(), new)].into(), ..Default::default() };
    let made = AdminClient::on(client.clone()).create_topics(call).await;
    made.into_values().next().unwrap().unwrap();
}

/// The current time, for record timestamps. With older timestamps, retention would delete the records during a test.
fn now_ms() -> i64 {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
    i64::try_from(now.as_millis()).unwrap()
}

/// Writes records whose values are these texts, in one batch.
pub async fn write(client: &Client, topic: &str, partition: i32, values: &[String], codec: Codec) {
    let options = BatchOptions { compression: codec.into(), ..Default::default() };
    let mut builder = BatchBuilder::new(options);
    let timestamp = now_ms();
    for value in values {
        let value = Some(value.as_bytes());
        builder.push(NewRecord { timestamp, key: None, value, headers: &[] }).unwrap();
    }
    write_batch(client, topic, partition, builder.finish().unwrap().into_bytes()).await;
}

pub async fn write_batch(client: &Client, topic: &str, partition: i32, batch: bytes::Bytes) {
    let destination = Destination::Leader { topic: topic.to_owned(), partition };
    let connection = soon(async {
        loop {
            match client.connection_to(&destination).await {
                Ok(connection) => return connection,
                // The leader is not known yet. Retry, because each attempt requests the metadata again.
                Err(CallError::Unroutable(_)) => {}
                Err(error) => panic!("{error}"),
            }
        }
    })
    .await;
    let version = connection.version::<ProduceRequest>().unwrap().min(12);
    let data = PartitionProduceData {
        index: partition,
        records: Some(Records::in_memory(batch)),
        ..Default::default()
    };
    let topic = TopicProduceData {
        name: Str::from(topic),
        partition_data: vec![data],
        ..Default::default()
    };
    let request = ProduceRequest {
        acks: -1,
        timeout_ms: 30_000,
        topic_data: vec![topic],
        ..Default::default()
    };
    soon(async {
        loop {
            let answer = connection.call(&request, version, PATIENCE).await.unwrap();
            match answer.responses[0].partition_responses[0].error_code {
                0 => return,
                // Retry on UNKNOWN_TOPIC_OR_PARTITION, LEADER_NOT_AVAILABLE and NOT_LEADER_OR_FOLLOWER, because a new
                // topic may have no leader yet.
                3 | 5 | 6 => {}
                code => panic!("error {code}"),
            }
        }
    })
    .await;
}

pub fn numbers(range: std::ops::Range<usize>) -> Vec<String> {
    range.map(|number| number.to_string()).collect()
}

pub fn text(record: &headwater_consumer::Record) -> String {
    String::from_utf8(record.value().unwrap().to_vec()).unwrap()
}

/// Polls until at least `count` records have arrived, and returns their values as text.
pub async fn read(consumer: &mut headwater_consumer::Consumer, count: usize) -> Vec<String> {
    let mut values = Vec::new();
    while values.len() < count {
        let batch = soon(consumer.poll_batch()).await.unwrap();
        values.extend(batch.iter().map(text));
    }
    values
}
