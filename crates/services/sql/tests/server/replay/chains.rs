//! A query with windows reads the sink of another query, which works through a backlog.

use super::start_ms;
use crate::support::Cluster;
use headwater_harness::wait::until_equal;
use headwater_producer::{Producer, Record};
use serde_json::json;

const ROWS: i64 = 2_000;

/// The rows are in the order of time. Their partitions ignore their keys, as those of another partitioner would.
async fn count_behind(key_column: &str, statement: &str) {
    let cluster = Cluster::start();
    let (_server, client) = cluster.server("a", &[]).await;
    let on_topic = "WITH (kafka_topic='orders', value_format='json', partitions=4)";
    client.run(&format!("CREATE STREAM orders ({key_column} city STRING) {on_topic};")).await;
    let (producer, start) = (Producer::from_properties(cluster.properties.clone()), start_ms());
    let (producer, mut deliveries) = (producer.unwrap(), Vec::new());
    for number in 0..ROWS {
        let (key, value) = (number.to_string(), json!({"city": (number % 20).to_string()}));
        let value = value.to_string();
        let record = Record::to("orders").key(&key).value(&value).partition(number as i32 % 4);
        deliveries.push(producer.send(record.timestamp_ms(start + number * 1_000)).await.unwrap());
    }
    for delivery in deliveries {
        delivery.await.unwrap();
    }
    let id = client
        .create(&format!(
            "SET 'auto.offset.reset'='earliest'; {statement};
             CREATE TABLE counts AS SELECT city, COUNT(*) AS n FROM first
             WINDOW TUMBLING (SIZE 1 MINUTE, RETENTION 1 DAY, GRACE PERIOD 0 SECONDS) GROUP BY city;"
        ))
        .await;
    let progress = async || {
        let answer = client.run(&format!("EXPLAIN {id};")).await;
        let progress = &answer["queryDescription"]["progress"];
        assert_eq!(progress["late"].as_u64().unwrap_or(0), 0);
        json!([progress["rowsIn"], progress["lag"]])
    };
    until_equal(json!([ROWS, 0]), progress).await;
    client.expect("SELECT SUM(n) FROM counts;", json!([[ROWS]])).await;
}

#[tokio::test]
async fn rows_with_a_new_key_stay_in_order() {
    count_behind("id STRING KEY,", "CREATE STREAM first AS SELECT * FROM orders PARTITION BY city")
        .await;
}

#[tokio::test]
async fn rows_without_a_key_stay_in_order() {
    count_behind("", "CREATE STREAM first AS SELECT * FROM orders").await;
}

#[tokio::test]
async fn rows_of_another_partitioner_stay_in_order() {
    let statement = "CREATE STREAM first AS SELECT * FROM orders WHERE city <> ''";
    count_behind("id STRING KEY,", statement).await;
}

/// A timestamp column keeps the query from its shortcut.
#[tokio::test]
async fn rows_of_another_partitioner_stay_in_order_through_the_operators() {
    let statement =
        "CREATE STREAM first WITH (timestamp='t') AS SELECT *, ROWTIME AS t FROM orders";
    count_behind("id STRING KEY,", statement).await;
}

#[tokio::test]
async fn rows_of_another_partitioner_stay_in_order_with_the_setting() {
    let statement =
        "SET 'ksql.query.repartition.results'='true'; CREATE STREAM first AS SELECT * FROM orders";
    count_behind("id STRING KEY,", statement).await;
}

#[tokio::test]
async fn a_join_waits_for_the_query_that_writes_its_table() {
    let cluster = Cluster::start();
    let (_server, client) = cluster.server("a", &[]).await;
    let on = |topic| format!("WITH (kafka_topic='{topic}', value_format='json', partitions=2);");
    let id = client
        .create(&format!(
            "CREATE STREAM names (id INT KEY, name STRING) {} CREATE STREAM orders (id INT KEY, n INT) {}
             CREATE STREAM copied AS SELECT * FROM names;",
            on("names"),
            on("orders")
        ))
        .await;
    client.run(&format!("PAUSE {id};")).await;
    let start = start_ms();
    let join = client
        .create(
            "CREATE TABLE newest AS SELECT id, LATEST_BY_OFFSET(name) AS name FROM copied GROUP BY id;
             CREATE STREAM named AS SELECT o.id, name FROM orders o LEFT JOIN newest t ON o.id = t.id;",
        )
        .await;
    // The paused query must have stopped before the name comes.
    let page = async || client.send("GET", "/metrics", String::new()).await.1;
    until_equal(false, async || page().await.contains(&format!("query_lag{{query=\"{id}\"}}")))
        .await;
    client.run(&format!("INSERT INTO names (ROWTIME, id, name) VALUES ({start}, 1, 'Ada');")).await;
    client.run("INSERT INTO orders VALUES (1, 1);").await;
    let waiting = format!("query_waiting{{query=\"{join}\",partition=\"NEWEST-");
    until_equal(true, async || page().await.contains(&waiting)).await;
    client.run(&format!("RESUME {id};")).await;
    client.expect("SELECT * FROM named;", json!([[1, "Ada"]])).await;
}

#[tokio::test]
async fn a_join_sees_the_history_of_a_table_that_was_computed_from_a_backlog() {
    let cluster = Cluster::start();
    let (_server, client) = cluster.server("a", &[]).await;
    let on = |topic| format!("WITH (kafka_topic='{topic}', value_format='json', partitions=4);");
    let mut script = ["tiers", "orders"]
        .map(|it| format!("CREATE STREAM {it} (customer STRING, round INT) {}", on(it)))
        .concat();
    let mut time = start_ms();
    for (round, topic) in [(1, "tiers"), (1, "orders"), (2, "tiers"), (2, "orders"), (3, "tiers")] {
        for customer in 0..12 {
            time += 1_000;
            script += &format!(
                "INSERT INTO {topic} (ROWTIME, customer, round) VALUES ({time}, 'c{customer}', {round});"
            );
        }
    }
    script += "SET 'auto.offset.reset'='earliest';
        CREATE TABLE newest AS SELECT customer, LATEST_BY_OFFSET(round) AS round FROM tiers GROUP BY customer;
        CREATE STREAM joined AS SELECT o.customer, o.round AS own, t.round AS found
        FROM orders o LEFT JOIN newest t ON o.customer = t.customer;";
    client.run(&script).await;
    let rounds = "SELECT own, found, COUNT(*) FROM joined GROUP BY own, found ORDER BY own;";
    client.expect(rounds, json!([[1, 1, 12], [2, 2, 12]])).await;
}

#[tokio::test]
async fn queries_in_a_cycle_do_not_wait_for_each_other() {
    let cluster = Cluster::start();
    let (_server, client) = cluster.server("a", &[]).await;
    client
        .run(
            "CREATE STREAM a (n INT KEY, m INT) WITH (kafka_topic='a', value_format='json', partitions=2);
             CREATE STREAM b AS SELECT m, n FROM a PARTITION BY m;
             INSERT INTO a SELECT n + 1 AS n, m FROM b WHERE n < 3 PARTITION BY n + 1;
             INSERT INTO a VALUES (0, 7);",
        )
        .await;
    client.expect("SELECT n FROM b WHERE n = 3;", json!([[3]])).await;
}
