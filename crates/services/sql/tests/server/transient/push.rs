//! Push queries over a backlog: the record cache, the order of time, and dropped rows.

use crate::support::*;
use headwater_client::admin::{DeleteRecords, PartitionKey};
use headwater_harness::wait::until_equal;
use headwater_producer::{Producer, Record, TransactionalProducer};
use serde_json::{Value as Json, json};

/// Starts a query at the first record, and skips the header.
async fn open(client: &Client, sql: &str, mut properties: Json) -> Answer {
    properties["auto.offset.reset"] = "earliest".into();
    let request = json!({"sql": sql, "properties": properties});
    let mut answer = client.open("/query-stream", request).await;
    answer.json().await;
    answer
}

fn order(partition: i32, time: i64) -> Record<'static> {
    Record::to("orders").value(r#"{"city": "Ulm"}"#).partition(partition).timestamp_ms(time)
}

async fn await_metric(client: &Client, line: &str) {
    let page = async || client.send("GET", "/metrics", String::new()).await.1;
    until_equal(true, async || page().await.lines().any(|it| it == line)).await;
}

#[tokio::test]
async fn the_record_cache_merges_the_updates_of_a_key() {
    let cluster = Cluster::start();
    let settings = [("ksql.streams.statestore.cache.max.bytes", "10000000")];
    let (_server, client) = cluster.server("a", &settings).await;
    client.run(&ORDERS.replace("partitions=4", "partitions=1")).await;
    client.order(&["a", "a", "a", "b", "b"]).await;
    let sql = "SELECT city, COUNT(*) FROM orders GROUP BY city EMIT CHANGES LIMIT 2;";
    for (properties, rows) in [
        (json!({}), r#"["a",3]["b",2]"#),
        (json!({"cache.max.bytes.buffering": "much"}), r#"["a",3]["b",2]"#),
        (json!({"ksql.streams.cache.max.bytes.buffering": 0}), r#"["a",1]["a",2]"#),
    ] {
        assert_eq!(open(&client, sql, properties).await.rest().await, rows);
    }
}

#[tokio::test]
async fn a_skewed_backlog_loses_no_row_and_a_late_row_is_counted() {
    let cluster = Cluster::start();
    let (_server, client) = cluster.server("a", &[]).await;
    client.run(ORDERS).await;
    let producer = Producer::from_properties(cluster.properties.clone()).unwrap();
    let start = jiff::Timestamp::now().as_second() * 1000 - 60_000;
    for ms in 0..=6000 {
        let partition = [0, 0, 0, 1, 1, 2][ms as usize % 6];
        drop(producer.send(order(partition, start + ms)).await.unwrap());
    }
    producer.flush().await;
    let sql = "SELECT city, COUNT(*) FROM orders \
               WINDOW TUMBLING (SIZE 1 SECOND, GRACE PERIOD 0 SECONDS) GROUP BY city EMIT FINAL;";
    let mut answers = Vec::new();
    for bytes in [0, 1 << 20] {
        let mut answer = open(&client, sql, json!({"cache.max.bytes.buffering": bytes})).await;
        for _ in 0..6 {
            assert_eq!(answer.json().await, json!(["Ulm", 1000]));
        }
        answers.push(answer);
    }
    cluster.write(order(3, start)).await;
    await_metric(&client, "headwater_sql_push_rows_late_total 2").await;
}

#[tokio::test]
async fn rows_that_are_deleted_before_they_are_read_are_counted() {
    let cluster = Cluster::start();
    let (_server, client) = cluster.server("a", &[]).await;
    client.run(ORDERS).await;
    let sql = "SELECT ROWOFFSET FROM orders EMIT CHANGES;";
    let mut answer = open(&client, sql, json!({})).await;
    // The open transaction keeps the query from reading the row.
    let mut properties = cluster.properties.clone();
    properties.push(("transactional.id".into(), "shop".into()));
    let mut producer = TransactionalProducer::from_properties(properties).await.unwrap();
    let (transaction, now) = (producer.begin(), jiff::Timestamp::now().as_millisecond());
    transaction.send(order(0, now)).await.unwrap().await.unwrap();
    let before = [(PartitionKey::new("orders", 0), None)].into();
    let deleted = cluster.admin().delete_records(DeleteRecords { before, timeout_ms: 0 }).await;
    assert!(deleted.values().all(Result::is_ok));
    drop(transaction.send(order(0, now)).await.unwrap());
    transaction.commit().await.unwrap();
    assert_eq!(answer.json().await, json!([1]));
    await_metric(&client, "headwater_sql_push_rows_skipped_total 1").await;
}

#[tokio::test]
async fn an_outer_join_waits_for_the_partner_of_an_out_of_order_row() {
    let cluster = Cluster::start();
    let (_server, client) = cluster.server("a", &[]).await;
    let now = jiff::Timestamp::now().as_millisecond();
    for (name, time) in [("a", now), ("b", now + 1)] {
        let script = format!(
            "CREATE STREAM {name} (id INT KEY, n INT) WITH (kafka_topic='{name}', value_format='json', partitions=1);
             INSERT INTO {name} (ROWTIME, id, n) VALUES ({time}, 1, 1);
             INSERT INTO {name} (ROWTIME, id, n) VALUES ({}, 2, 2);",
            time - 5000
        );
        client.run(&script).await;
    }
    let sql = "SELECT a.n, b.n FROM a LEFT JOIN b WITHIN 1 SECOND GRACE PERIOD 10 SECONDS \
               ON a.id = b.id EMIT CHANGES LIMIT 2;";
    assert_eq!(open(&client, sql, json!({})).await.rest().await, "[1,1][2,2]");
}
