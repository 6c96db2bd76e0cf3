//! Writes a case's input, and compares its results with the batch computation.

use super::batch::{self, Output};
use super::case::{Case, Row};
use headwater_client::admin::{ListOffsets, OffsetSpec, PartitionKey};
use headwater_client::{AdminClient, Client};
use headwater_consumer::internal::core::FetchOffsets;
use headwater_consumer::{Consumer, Isolation, Settings, StartAt};
use headwater_producer::{Header, Producer, ProducerConfig, Record};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

pub const RESULTS: &str = "RESULTS";

pub struct Topics {
    case: Case,
    client: Client,
    producer: Producer,
    /// A header, because a query drops the columns that it does not need.
    padding: Vec<u8>,
}

impl Topics {
    pub fn new(case: Case, client: Client, padding_bytes: usize) -> Self {
        let producer = Producer::on(client.clone(), ProducerConfig::new("")).unwrap();
        Self { case, client, producer, padding: vec![0; padding_bytes] }
    }

    /// Rows of different partitions arrive in any order.
    pub async fn write(&self, rows: &[Row]) {
        let headers = [Header { key: b"padding", value: Some(&self.padding) }];
        let mut deliveries = Vec::new();
        for row in rows {
            let key = row.key.to_string();
            let value = json!({"ID": row.id, "K": key, "G": row.group()}).to_string();
            let record = Record::to(["l", "r"][row.side]).key(&key).value(&value);
            let record = Record { partition: row.partition, headers: &headers, ..record };
            deliveries.push(self.producer.send(record.timestamp_ms(row.time)).await.unwrap());
        }
        for delivery in deliveries {
            delivery.await.unwrap();
        }
    }

    /// Whether the group has committed all records of these topics.
    pub async fn are_consumed(&self, group: &str, topics: &[String]) -> bool {
        let partitions = Vec::from_iter(topics.iter().flat_map(|it| self.partitions(it)));
        let call = FetchOffsets { group: group.into(), partitions: partitions.clone() };
        let committed = self.client.run(call).await.into_values();
        let committed: Option<Vec<_>> = committed.map(|it| Some(it.ok()??.offset)).collect();
        committed.is_some() && committed == self.ends(partitions).await
    }

    /// How often each result is too many (positive) or missing (negative).
    pub async fn differences(&self, rows: &[Row]) -> BTreeMap<Output, i32> {
        let (expected, mut counts) =
            (batch::results(&self.case, rows), BTreeMap::<Output, i32>::new());
        for (results, step) in [(self.results().await, 1), (expected, -1)] {
            results.into_iter().for_each(|it| *counts.entry(it).or_default() += step);
        }
        counts.retain(|_, count| *count != 0);
        counts
    }

    async fn results(&self) -> Vec<Output> {
        let settings = Settings { isolation: Isolation::ReadCommitted, ..Default::default() };
        let mut reader = Consumer::on(self.client.clone(), settings);
        reader.assign((0..self.case.partitions).map(|it| ((RESULTS, it), StartAt::Offset(0))));
        let (ends, mut results) =
            (self.ends(self.partitions(RESULTS)).await.unwrap(), BTreeMap::new());
        while reader.assignment().values().zip(&ends).any(|(next, end)| *next < Some(*end)) {
            // A transaction marker moves the position, but gives no record.
            let next = tokio::time::timeout(Duration::from_millis(50), reader.poll_one());
            let Ok(record) = next.await.map(Result::unwrap) else { continue };
            let value = record.value_as::<Option<String>>().unwrap();
            let row = value.map(|text| serde_json::from_str::<Value>(&text).unwrap());
            let number = if self.case.has_updates() { 0 } else { results.len() };
            let row = row.map(|row| ["A", "B", "C"].map(|name| row[name].as_i64()));
            results.insert((record.key_as::<Vec<u8>>().unwrap(), number), row);
        }
        results.into_values().flatten().collect()
    }

    fn partitions(&self, topic: &str) -> Vec<PartitionKey> {
        (0..self.case.partitions).map(|it| PartitionKey::new(topic, it)).collect()
    }

    async fn ends(&self, partitions: Vec<PartitionKey>) -> Option<Vec<i64>> {
        let partitions = partitions.into_iter().map(|it| (it, OffsetSpec::Latest)).collect();
        let admin = AdminClient::on(self.client.clone());
        let listed = admin.list_offsets(ListOffsets { partitions, ..Default::default() }).await;
        listed.into_values().map(|it| it.ok()?.offset).collect()
    }
}
