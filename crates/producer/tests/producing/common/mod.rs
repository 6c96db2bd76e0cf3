//! Shared test helpers: a partition reader, and a network without brokers.

#![allow(dead_code, reason = "each test file uses a part of it")]
#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "helpers of tests")]

use headwater_client::{
    Address, Client, ClientConfig, ConnectFuture, Destination, Transport, parse_bootstrap,
};
use headwater_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use headwater_protocol::records::{ReceivedBatches, Record};
use std::io;
use std::time::Duration;

/// The last Fetch version that identifies topics by name instead of by id.
const FETCH_VERSION: i16 = 12;

/// Waits until a partition has at least `count` records, and returns them all in order.
pub async fn records(bootstrap: &str, topic: &str, partition: i32, count: usize) -> Vec<Record> {
    let client = Client::new(ClientConfig::new(parse_bootstrap(bootstrap).unwrap()));
    let leader = Destination::Leader { topic: topic.to_owned(), partition };
    let connection = client.connection_to(&leader).await.unwrap();
    let mut records: Vec<Record> = Vec::new();
    loop {
        let fetch_offset = records.last().map_or(0, |last| last.offset.0 + 1);
        let wanted = FetchPartition {
            partition,
            fetch_offset,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        };
        let request = FetchRequest {
            max_wait_ms: 100,
            min_bytes: 1,
            topics: vec![FetchTopic {
                topic: topic.into(),
                partitions: vec![wanted],
                ..Default::default()
            }],
            ..Default::default()
        };
        let patience = Duration::from_secs(60);
        let response = connection.call(&request, FETCH_VERSION, patience).await.unwrap();
        let answer = &response.responses[0].partitions[0];
        assert_eq!(answer.error_code, 0);
        let bytes = answer.records.clone().and_then(|records| records.into_memory());
        let fetched = ReceivedBatches::parse_fetched(bytes.unwrap_or_default());
        assert_eq!(fetched.damage, None);
        for batch in fetched.batches {
            let batch = batch.validate().unwrap();
            records.extend(batch.records(1 << 24).unwrap().into_iter().map(Result::unwrap));
        }
        // Keep fetching until `count` records have arrived. With durability=fsync, the high watermark advances only
        // shortly after the acks=1 response.
        if records.len() >= count && i64::try_from(records.len()).unwrap() >= answer.high_watermark
        {
            return records;
        }
    }
}

/// Fetches a partition's records, and returns their values as UTF-8 strings.
pub async fn values(bootstrap: &str, topic: &str, partition: i32, count: usize) -> Vec<String> {
    let text = |record: Record| String::from_utf8(record.value.unwrap().to_vec()).unwrap();
    records(bootstrap, topic, partition, count).await.into_iter().map(text).collect()
}

/// A transport that refuses every connection.
pub struct Refusing;

impl Transport for Refusing {
    fn connect<'a>(&'a self, _address: &'a Address, _timeout: Duration) -> ConnectFuture<'a> {
        Box::pin(async { Err(io::ErrorKind::ConnectionRefused.into()) })
    }
}
