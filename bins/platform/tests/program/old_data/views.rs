//! Materialized views with their stored plans: an outer join, subqueries, a top-N, a union, and rows with hashed keys.
//!
//! Record `n` replaces order `n % 16` and customer `n % 6`. So round 1 makes the views retract rows of the release.

use super::sql::{await_progress, await_rows, execute, restored_records, start};
use super::support::*;
use crate::support::Running;
use serde_json::json;
use std::collections::BTreeSet;

const TABLES: &str = "
    CREATE TABLE orders (id INT PRIMARY KEY, customer INT, total INT) WITH (kafka_topic='orders', format='json', partitions=2);
    CREATE TABLE customers (id INT PRIMARY KEY, region INT) WITH (kafka_topic='customers', format='json', partitions=1);";
const VIEWS: [&str; 4] = [
    "spent AS SELECT c.id, c.region, SUM(o.total) AS total
       FROM customers c LEFT JOIN orders o ON o.customer = c.id GROUP BY c.id",
    "above_mean AS SELECT id, total FROM orders WHERE total > (SELECT AVG(total) FROM orders) ORDER BY total LIMIT 2",
    "numbers AS SELECT region AS n FROM customers UNION SELECT total AS n FROM orders",
    "idle AS WITH large AS (SELECT customer FROM orders WHERE total > 1000)
       SELECT region FROM customers c WHERE NOT EXISTS (SELECT 1 FROM large l WHERE l.customer = c.id)",
];
const ORDERS: i64 = 16;
const CUSTOMERS: i64 = 6;

pub async fn write(platform: &Platform) {
    let mut running = start(platform);
    execute(&running.sql(), TABLES);
    for view in VIEWS {
        execute(&running.sql(), &format!("CREATE MATERIALIZED VIEW {view};"));
    }
    run_round(&mut running, 0).await;
    await_progress(&running.broker(), VIEWS.len()).await;
    stop(running);
}

#[tokio::test(flavor = "multi_thread")]
async fn views_continue_from_their_state_files() {
    for platform in Platform::upgraded_since(6, "views") {
        assert_eq!(continue_views(&platform).await, 0, "a task has read its changelog");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn views_continue_from_their_changelogs() {
    for platform in Platform::upgraded_since(6, "views") {
        std::fs::remove_dir_all(platform.path("state")).unwrap();
        assert_ne!(continue_views(&platform).await, 0);
    }
}

/// Returns the number of changelog records that the tasks have restored.
async fn continue_views(platform: &Platform) -> u64 {
    let mut running = start(platform);
    run_round(&mut running, 1).await;
    let log = stop(running);
    assert!(!log.contains("rebuilding the state"), "{log}");
    restored_records(&log)
}

/// The last customer has no orders.
fn customer_of(order: i64) -> i64 {
    order % (CUSTOMERS - 1)
}

fn total(order: i64) -> i64 {
    1 << order
}

fn region(customer: i64) -> i64 {
    customer / 4
}

async fn run_round(running: &mut Running, round: i64) {
    let sql = running.sql();
    let inserts = input(round).map(|n| {
        let order = format!("{}, {}, {}", n % ORDERS, customer_of(n), total(n));
        let customer = format!("{}, {}", n % CUSTOMERS, region(n));
        format!("INSERT INTO orders VALUES ({order}); INSERT INTO customers VALUES ({customer});")
    });
    execute(&sql, &String::from_iter(inserts));

    let end = input(round).end;
    let (orders, customers) = (|| (end - ORDERS).max(0)..end, || end - CUSTOMERS..end);
    let totals_of =
        |n: i64| orders().filter(move |it| customer_of(*it) == n % CUSTOMERS).map(total);
    let spent = |n| json!([n % CUSTOMERS, region(n), totals_of(n).reduce(|sum, it| sum + it)]);
    await_rows(&sql, "spent", customers().map(spent)).await;
    let mean = orders().map(total).sum::<i64>() as f64 / orders().count() as f64;
    let above_mean = orders().filter(|n| total(*n) as f64 > mean).take(2);
    await_rows(&sql, "above_mean", above_mean.map(|n| json!([n % ORDERS, total(n)]))).await;
    let numbers = BTreeSet::from_iter(customers().map(region).chain(orders().map(total)));
    await_rows(&sql, "numbers", numbers.into_iter().map(|n| json!([n]))).await;
    let idle = customers().filter(|n| totals_of(*n).all(|total| total <= 1000));
    await_rows(&sql, "idle", idle.map(|n| json!([region(n)]))).await;
}
