//! Queries with the planner's defaults of 0.1.3: repartitioned sources, standard aggregates, and NULL for an overflow.
//!
//! Each key has records in both partitions, so a query that reads its source in place gets wrong results.

use super::sql::{await_progress, await_rows, execute, restored_records, start};
use super::support::*;
use crate::support::Running;
use headwater_producer::{Producer, ProducerConfig, Record};
use serde_json::json;

const STATEMENTS: [&str; 6] = [
    "CREATE STREAM sales (shop STRING KEY, n BIGINT, amount BIGINT, tip BIGINT)
       WITH (kafka_topic='sales', partitions=2, value_format='json');",
    "CREATE TABLE stock (id STRING PRIMARY KEY, shelf BIGINT, n BIGINT)
       WITH (kafka_topic='stock', partitions=2, value_format='json', timestamp='n');",
    "CREATE TABLE per_shop AS SELECT shop, SUM(amount) AS total, SUM(tip) AS tips FROM sales GROUP BY shop;",
    "CREATE TABLE overall AS SELECT SUM(amount) AS total FROM sales;",
    "CREATE TABLE per_shelf AS
       SELECT shelf, MIN(n) AS low, MAX(n) AS high, COUNT(DISTINCT n % 3) AS kinds FROM stock GROUP BY shelf;",
    "CREATE STREAM computed AS
       SELECT shop, n, CAST(CAST(n AS DECIMAL(10, 2)) / CAST(3 AS DECIMAL(1, 0)) AS STRING) AS third,
              n * 1152921504606846976 AS huge FROM sales;",
];
const QUERIES: usize = 4;
/// The table `stock` has the last record of each of these keys.
const ITEMS: i64 = 8;

pub async fn write(platform: &Platform) {
    let mut running = start(platform);
    for statement in STATEMENTS {
        execute(&running.sql(), statement);
    }
    run_round(&mut running, 0).await;
    // The overflow's warning is one more record of that kind.
    await_progress(&running.broker(), QUERIES + 1).await;
    stop(running);
}

#[tokio::test(flavor = "multi_thread")]
async fn queries_keep_their_plans_and_their_state_files() {
    for platform in Platform::upgraded_since(5, "sql_defaults") {
        assert_eq!(continue_queries(&platform).await, 0, "a task has read its changelog");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn queries_keep_their_plans_and_restore_their_changelogs() {
    for platform in Platform::upgraded_since(5, "sql_defaults") {
        std::fs::remove_dir_all(platform.path("state")).unwrap();
        assert_ne!(continue_queries(&platform).await, 0);
    }
}

/// Returns the number of changelog records that the tasks have restored.
async fn continue_queries(platform: &Platform) -> u64 {
    let mut running = start(platform);
    run_round(&mut running, 1).await;
    let log = stop(running);
    assert!(!log.contains("rebuilding the state"), "{log}");
    restored_records(&log)
}

/// Shop 0 gets no tips.
fn tip(n: i64) -> Option<i64> {
    (n % 3 != 0).then_some(n)
}

async fn run_round(running: &mut Running, round: i64) {
    let producer = Producer::new(ProducerConfig::new(running.broker())).unwrap();
    for n in input(round) {
        let sale = json!({"n": n, "amount": 1 << n, "tip": tip(n)});
        let item = json!({"shelf": n / 10, "n": n});
        for (topic, key, turn, value) in
            [("sales", n % 3, n, sale), ("stock", n % ITEMS, n / ITEMS, item)]
        {
            let (key, value) = (key.to_string(), value.to_string());
            let record = Record::to(topic).partition(i32::from(turn % 2 == 1));
            producer.send(record.key(&key).value(&value)).await.unwrap().await.unwrap();
        }
    }

    let (sql, end) = (running.sql(), input(round).end);
    let per_shop = (0..3).map(|shop| {
        let sales = || (shop..end).step_by(3);
        let tips: Option<i64> = sales().map(tip).sum();
        json!([shop.to_string(), sales().map(|n| 1 << n).sum::<i64>(), tips])
    });
    await_rows(&sql, "per_shop", per_shop).await;
    await_rows(&sql, "overall", [json!([1, (1_i64 << end) - 1])]).await;
    // Round 1 empties shelf 0, and takes the lowest items from shelf 1.
    let items = Vec::from_iter(end - ITEMS..end);
    let per_shelf = items.chunk_by(|a, b| a / 10 == b / 10);
    let per_shelf = per_shelf.map(|it| json!([it[0] / 10, it[0], it.last(), it.len().min(3)]));
    await_rows(&sql, "per_shelf", per_shelf).await;
    let computed = (0..end).map(|n| {
        let third = format!("{:.6}", n as f64 / 3.0);
        json!([(n % 3).to_string(), n, third, n.checked_mul(1 << 60)])
    });
    await_rows(&sql, "computed", computed).await;
}
