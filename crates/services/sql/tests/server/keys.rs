//! Keys that another producer has spelled and placed, and the warnings of queries.

use crate::support::*;
use headwater_producer::{Producer, Record, murmur2};
use headwater_registry::{Registry, RegistryConfig};
use serde_json::{Value as Json, json};
use std::time::UNIX_EPOCH;

const IN_PLACE: &str = "SET 'ksql.query.repartition.sources'='false';";

/// A partition, a key, and a value that is `None` in a tombstone.
type Input = (i32, Vec<u8>, Option<Json>);

/// Each record is a millisecond newer than the one before it.
async fn write_backlog(cluster: &Cluster, topic: &str, inputs: Vec<Input>) {
    let producer = Producer::from_properties(cluster.properties.clone()).unwrap();
    let start = UNIX_EPOCH.elapsed().unwrap().as_millis() as i64 - 60_000;
    let mut deliveries = Vec::new();
    for ((partition, key, value), time) in inputs.into_iter().zip(start..) {
        let value = value.map(|it| it.to_string());
        let record = Record::to(topic).key(&key[..]).partition(partition).timestamp_ms(time);
        let record = Record { value: value.as_ref().map(String::as_bytes), ..record };
        deliveries.push(producer.send(record).await.unwrap());
    }
    for delivery in deliveries {
        delivery.await.unwrap();
    }
}

async fn warnings(client: &Client, id: &str) -> Vec<String> {
    let mut answer = client.run(&format!("EXPLAIN {id};")).await;
    serde_json::from_value(answer["queryDescription"]["warnings"].take()).unwrap()
}

#[tokio::test]
async fn results_do_not_depend_on_the_partitions_or_the_spelling_of_keys() {
    let cluster = Cluster::start();
    let (_server, client) = cluster.server("a", &[]).await;
    let on = |topic| format!("WITH (kafka_topic='{topic}', format='json', partitions=3);");
    let columns = "(k STRUCT<shop INT, id INT> PRIMARY KEY, n INT)";
    client.run(&format!("CREATE TABLE stock {columns} {}", on("stock"))).await;
    client.run(&format!("CREATE STREAM orders (item INT) {}", on("orders"))).await;
    // Each item is written three times, in another way and partition. The last time deletes the items from 20 on.
    let spellings = [r#"{"shop":1,"id":?}"#, r#"{ "id": ?, "shop": 1 }"#, r#"{"SHOP":1,"Id":?}"#];
    let mut inputs = Vec::new();
    for (spelling, n) in spellings.into_iter().zip(1..) {
        inputs.extend((0..30).map(|id| {
            let key = spelling.replace('?', &id.to_string()).into_bytes();
            ((id + n) % 3, key, (n < 3 || id < 20).then(|| json!({"n": n})))
        }));
    }
    write_backlog(&cluster, "stock", inputs).await;
    let orders = String::from_iter((0..30).map(|id| format!("INSERT INTO orders VALUES ({id});")));
    client.run(&orders).await;
    client
        .run(&format!(
            "SET 'auto.offset.reset'='earliest';
             CREATE SOURCE TABLE held {columns} {}
             CREATE TABLE copied AS SELECT * FROM stock WHERE n > 1;
             CREATE TABLE totals AS SELECT k->shop, COUNT(*) AS items, SUM(n) AS n FROM stock GROUP BY k->shop;
             CREATE TABLE paired AS SELECT s.k, s.n + c.n AS n FROM stock s JOIN copied c ON s.k = c.k;
             CREATE STREAM found AS SELECT s.k, n FROM orders JOIN stock s ON STRUCT(shop := 1, id := item) = s.k;
             CREATE STREAM history {} {}
             CREATE TABLE versions AS SELECT k, COUNT(*) AS n FROM history GROUP BY k;",
            on("stock"),
            columns.replace("PRIMARY", ""),
            on("stock"),
        ))
        .await;
    let sums = |name: &str| format!("SELECT COUNT(*), SUM(n) FROM {name};");
    for (name, rows, sum) in [
        ("held", 20, 60),
        ("copied", 20, 60),
        ("paired", 20, 120),
        ("found", 20, 60),
        ("versions", 30, 80),
    ] {
        client.expect(&sums(name), json!([[rows, sum]])).await;
    }
    client.expect("SELECT items, n FROM totals;", json!([[20, 60]])).await;

    let insert = |id| format!("INSERT INTO stock VALUES (STRUCT(shop := 1, id := {id}), 5);");
    client.run(&String::from_iter((0..20).map(insert))).await;
    for (name, sum) in [("held", 100), ("copied", 100), ("paired", 200)] {
        client.expect(&sums(name), json!([[20, sum]])).await;
    }
    client.expect("SELECT items, n FROM totals;", json!([[20, 100]])).await;
    let all = client.run("LIST QUERIES EXTENDED;").await;
    let queries = all["queryDescriptions"].as_array().unwrap();
    assert_eq!(Vec::from_iter(queries.iter().map(|it| &it["warnings"])), [&json!([]); 6]);
}

#[tokio::test]
async fn a_filter_writes_each_key_to_the_partition_of_its_hash() {
    let cluster = Cluster::start();
    let (_server, client) = cluster.server("a", &[]).await;
    client.run(&format!("{ORDERS} CREATE STREAM copies AS SELECT * FROM orders;")).await;
    client.run("CREATE STREAM placed AS SELECT id, ROWPARTITION AS p FROM copies;").await;
    let hashed = |id: i64| (murmur2(&id.to_be_bytes()) & i32::MAX) % 4;
    let order = |id: i64| ((hashed(id) + 1) % 4, id.to_be_bytes().to_vec(), Some(json!({})));
    write_backlog(&cluster, "orders", (0..8).map(order).collect()).await;
    let expected = Json::from_iter((0..8).map(|id| json!([id, hashed(id)])));
    client.expect("SELECT id, p FROM placed ORDER BY id;", expected).await;
}

#[tokio::test]
async fn the_newest_record_of_a_key_wins_whatever_its_schema_id() {
    let cluster = Cluster::start();
    let settings = [
        ("kafkastore.bootstrap.servers", &*cluster.properties[0].1),
        ("listeners", "http://127.0.0.1:0"),
        ("kafkastore.timeout.ms", "60000"),
        ("kafkagroup.session.timeout.ms", "60000"),
    ];
    let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let registry =
        Registry::start(RegistryConfig::from_properties(settings.into()).unwrap()).await.unwrap();
    let (_server, client) =
        cluster.server("a", &[("ksql.schema.registry.url", &registry.url())]).await;
    for partitions in [1, 4] {
        let on = format!(
            "WITH (kafka_topic='t{partitions}', key_format='avro', value_format='json', partitions={partitions})"
        );
        for (ty, n) in [("INT", 1), ("BIGINT", 2)] {
            let name = format!("as_{ty}_{partitions}");
            // The query registers the key's schema, and hashes the bytes with its id.
            let mut script = format!(
                "CREATE STREAM in_{name} (id {ty} KEY, n INT) WITH (kafka_topic='in_{name}', format='json', partitions=1);
                 CREATE STREAM {name} {on} AS SELECT * FROM in_{name};"
            );
            script.extend((0..20).map(|id| format!("INSERT INTO in_{name} VALUES ({id}, {n});")));
            client.run(&script).await;
            client.expect(&format!("SELECT COUNT(*) FROM {name};"), json!([[20 * n]])).await;
        }
        client
            .run(&format!(
                "CREATE TABLE t{partitions} (id BIGINT PRIMARY KEY, n INT) {on};
                 CREATE TABLE by_n{partitions} AS SELECT 1 AS k, COUNT(*) AS items, SUM(n) AS n FROM t{partitions} GROUP BY 1;"
            ))
            .await;
        client.expect(&format!("SELECT items, n FROM by_n{partitions};"), json!([[20, 40]])).await;
    }
}

#[tokio::test]
async fn a_warning_shows_on_each_server_until_a_reset() {
    let cluster = Cluster::start();
    let (first, a) = cluster.server("a", &[]).await;
    let counts =
        "CREATE OR REPLACE TABLE per_id AS SELECT id, COUNT(*) AS n FROM orders GROUP BY id;";
    let id = a.create(&format!("{ORDERS} {IN_PLACE} {counts}")).await;
    a.order(&["Ulm"]).await;
    a.expect("SELECT n FROM per_id;", json!([[1]])).await;
    assert_eq!(warnings(&a, &id).await.len(), 0);
    let other = ((murmur2(&[0; 8]) & i32::MAX) % 4 + 1) % 4;
    let misplaced = || Record::to("orders").key(&[0_u8; 8][..]).value("{}").partition(other);
    cluster.write(misplaced()).await;
    a.expect("SELECT n FROM per_id;", json!([[1], [1]])).await;
    let seen = warnings(&a, &id).await;
    assert!(matches!(&seen[..], [only] if only.contains("topic orders")), "{seen:?}");

    // This server has never read the key. The catalog had the warning before the result was committed.
    let (_second, b) = cluster.server("b", &[]).await;
    assert_eq!(warnings(&b, &id).await, seen);
    first.shutdown().await;
    b.run(&format!("PAUSE {id}; RESUME {id};")).await;
    assert_eq!(warnings(&b, &id).await, seen);
    let page = b.send("GET", "/metrics", String::new()).await.1;
    assert!(page.contains(&format!("headwater_sql_query_warnings{{query=\"{id}\"}} 1")), "{page}");

    // The wrong results outlive a replacement.
    b.run(&counts.replace("GROUP BY", "WHERE id >= 0 GROUP BY")).await;
    assert_eq!(warnings(&b, &id).await, seen);
    let (third, c) = cluster.server("c", &[]).await;
    assert_eq!(warnings(&c, &id).await, seen);
    third.shutdown().await;

    b.run(seen[0].split_once("Run ").unwrap().1).await;
    b.expect("SELECT n FROM per_id;", json!([[2]])).await;
    assert_eq!(warnings(&b, &id).await.len(), 0);
}
