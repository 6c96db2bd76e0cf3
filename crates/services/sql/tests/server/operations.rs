//! The statistics of persistent queries, failover, and the state directory.

use crate::support::*;
use headwater_broker::testing::TestBroker;
use headwater_client::admin::{DeleteRecords, ListTransactions, PartitionKey};
use headwater_harness::wait::until_equal;
use headwater_producer::{Record, TransactionalProducer};
use serde_json::{Value as Json, json};
use std::time::UNIX_EPOCH;

const CITIES: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];
const TOTAL: &str = "SELECT SUM(n) FROM per_city;";

/// It exceeds `PATIENCE`, so no timeout can make a test pass.
const LONG_MS: &str = "600000";

async fn metric(client: &Client, name: &str) -> Option<f64> {
    let page = client.send("GET", "/metrics", String::new()).await.1;
    let line = page.lines().find(|line| line.starts_with(&format!("headwater_sql_{name}")))?;
    line.rsplit(' ').next()?.parse().ok()
}

async fn progress(client: &Client, id: &str, names: &[&str]) -> Json {
    let answer = client.run(&format!("EXPLAIN {id};")).await;
    names.iter().map(|name| answer["queryDescription"]["progress"][name].clone()).collect()
}

#[tokio::test]
async fn half_of_a_surrogate_pair_is_counted_and_its_row_is_kept() {
    let cluster = Cluster::start();
    let (_server, client) = cluster.server("a", &[]).await;
    client.run(&ORDERS.replace("partitions=4", "partitions=1")).await;
    let before = metric(&client, "replaced_surrogates_total").await.unwrap();
    cluster.write(Record::to("orders").value(r#"{"city":"cut \ud83d"}"#)).await;
    client.expect("SELECT city FROM orders;", json!([["cut \u{fffd}"]])).await;
    // Each attempt of the query reads the string again.
    assert!(metric(&client, "replaced_surrogates_total").await.unwrap() > before);
}

#[tokio::test]
async fn invalid_utf8_is_counted_and_its_row_is_kept() {
    let cluster = Cluster::start();
    let (_server, client) = cluster.server("a", &[]).await;
    let create = "CREATE STREAM cities (city VARCHAR) \
                  WITH (kafka_topic='cities', value_format='kafka', partitions=1);";
    client.run(create).await;
    let before = metric(&client, "invalid_utf8_texts_total").await.unwrap();
    cluster.write(Record::to("cities").value(b"cut \xc3".as_slice())).await;
    client.expect("SELECT city FROM cities;", json!([["cut \u{fffd}"]])).await;
    assert!(metric(&client, "invalid_utf8_texts_total").await.unwrap() > before);
}

#[tokio::test]
async fn a_query_accounts_for_each_row_also_over_a_pause() {
    let cluster = Cluster::start();
    let (_server, client) = cluster.server("a", &[]).await;
    client.run(&ORDERS.replace("partitions=4", "partitions=1")).await;
    let window = "WINDOW TUMBLING (SIZE 1 SECOND, GRACE PERIOD 1 SECOND) GROUP";
    let id = client.create(&PER_CITY.replace("GROUP", window)).await;
    let now = UNIX_EPOCH.elapsed().unwrap().as_secs() * 1_000;
    let order =
        |ms, city| format!("INSERT INTO orders (ROWTIME, id, city) VALUES ({ms}, 1, {city});");
    client.run(&(order(now, "'Ulm'") + &order(now - 60_000, "'Ulm'") + &order(now, "NULL"))).await;
    until_equal(json!([now]), async || progress(&client, &id, &["watermark"]).await).await;
    cluster.write(Record::to("orders").value("no JSON")).await;
    let counts = async || progress(&client, &id, &["rowsIn", "rowsOut", "late", "skipped"]).await;
    until_equal(json!([4, 1, 1, 2]), counts).await;

    client.run(&format!("PAUSE {id};")).await;
    until_equal(None, async || metric(&client, "query_lag").await).await;
    client.run(&order(now, "NULL").repeat(5)).await;
    until_equal(true, async || progress(&client, &id, &["lag"]).await[0].as_u64() >= Some(5)).await;
    client.run(&format!("RESUME {id};")).await;
    until_equal(json!([9, 1, 1, 7]), counts).await;
    until_equal(Some(0.0), async || metric(&client, "query_lag").await).await;
    let late = format!("query_late_rows_total{{query=\"{id}\"}}");
    assert_eq!(metric(&client, &late).await, Some(1.0));
    assert_eq!(metric(&client, "query_watermark_seconds").await, Some(now as f64 / 1e3));
    let table = client.run("DESCRIBE per_city EXTENDED;").await;
    let text = table["sourceDescription"]["statistics"].as_str().unwrap();
    assert!(text.starts_with(&format!("{id}: rows in 9, out 1, late 1, skipped 7;")), "{text}");
}

#[tokio::test]
async fn rows_that_retention_deletes_during_a_pause_are_counted() {
    let cluster = Cluster::start();
    let (_server, client) = cluster.server("a", &[]).await;
    client.run(&ORDERS.replace("partitions=4", "partitions=1")).await;
    let id = client.create(PER_CITY).await;
    client.order(&["Ulm"]).await;
    client.expect(TOTAL, json!([[1]])).await;
    client.run(&format!("PAUSE {id};")).await;
    until_equal(None, async || metric(&client, "query_lag").await).await;
    client.order(&CITIES).await;
    let before = [(PartitionKey::new("orders", 0), None)].into();
    let deleted =
        cluster.admin().delete_records(DeleteRecords { before, timeout_ms: 60_000 }).await;
    assert!(deleted.values().all(Result::is_ok));
    client.order(&["Ulm"]).await;
    client.run(&format!("RESUME {id};")).await;
    client.expect(TOTAL, json!([[2]])).await;
    until_equal(Some(8.0), async || metric(&client, "query_missed_rows_total").await).await;
}

#[tokio::test]
async fn a_query_names_the_partition_that_holds_it_back() {
    let cluster = Cluster::start();
    let (_server, client) = cluster.server("a", &[]).await;
    client.run(&format!("{ORDERS} {PER_CITY}")).await;
    let own = [("transactional.id", "open"), ("transaction.timeout.ms", LONG_MS)];
    let properties = cluster.properties.iter().map(|it| (&*it.0, &*it.1)).chain(own);
    let mut producer = TransactionalProducer::from_properties(properties).await.unwrap();
    let transaction = producer.begin();
    let order = |partition| Record::to("orders").value(r#"{"city": "Ulm"}"#).partition(partition);
    transaction.send(order(3)).await.unwrap().await.unwrap();
    cluster.write(order(0)).await;
    let page = async || client.send("GET", "/metrics", String::new()).await.1;
    until_equal(true, async || page().await.contains(r#"partition="orders-3"} 1"#)).await;
    transaction.commit().await.unwrap();
    client.expect(TOTAL, json!([[2]])).await;
    until_equal(None, async || metric(&client, "query_waiting").await).await;
}

#[tokio::test]
async fn each_operator_counts_the_rows_that_it_cannot_use() {
    let cluster = Cluster::start();
    let (_server, client) = cluster.server("a", &[]).await;
    client.run(&ORDERS.replace("partitions=4", "partitions=1")).await;
    client.run("INSERT INTO orders VALUES (0, NULL, 1.0); INSERT INTO orders VALUES (1, 'Ulm', 1.0);
        CREATE TABLE cities (name STRING PRIMARY KEY, size INT) WITH (kafka_topic='cities', value_format='json', partitions=1);
        CREATE SOURCE TABLE last (id BIGINT PRIMARY KEY, city STRING) WITH (kafka_topic='orders', value_format='json');").await;
    cluster.write(Record::to("orders").key(&2_i64.to_be_bytes()[..])).await;
    for (query, skipped) in [
        ("TABLE a AS SELECT city, COUNT(*) FROM last GROUP BY city", 1),
        ("STREAM b AS SELECT * FROM orders JOIN cities ON city = name", 2),
        ("STREAM c AS SELECT * FROM orders WHERE 1 / id > 5", 2),
        ("STREAM d AS SELECT id, EXPLODE(SPLIT(city, ' ')) FROM orders", 1),
    ] {
        let id =
            client.create(&format!("SET 'auto.offset.reset'='earliest'; CREATE {query};")).await;
        let counts = async || (query, progress(&client, &id, &["rowsIn", "skipped"]).await);
        until_equal((query, json!([3, skipped])), counts).await;
    }
    // ksqlDB's Java client expects one sink for each persistent query.
    let table = client.run("DESCRIBE last;").await;
    let query = &table["sourceDescription"]["writeQueries"][0];
    assert_eq!(json!([query["sinks"], query["sinkKafkaTopics"]]), json!([["LAST"], ["orders"]]));
}

fn patient_cluster() -> Cluster {
    let sessions = [
        ("group.streams.max.session.timeout.ms", LONG_MS),
        ("group.streams.session.timeout.ms", LONG_MS),
        ("offsets.topic.num.partitions", "1"),
        ("transaction.state.log.num.partitions", "1"),
    ];
    Cluster::on(TestBroker::start_with(sessions), Vec::new())
}

/// Sends orders until both servers have written results. Gives the number of orders.
async fn share_a_table(a: &Client, b: &Client) -> usize {
    a.run(&format!("{ORDERS} {PER_CITY}")).await;
    let mut count = 0;
    for client in [a, b] {
        until_equal(true, async || {
            a.order(&CITIES).await;
            count += CITIES.len();
            metric(client, "query_rows_out").await > Some(0.0)
        })
        .await;
    }
    count
}

async fn fail_over(protocol: &str) {
    let cluster = patient_cluster();
    let settings = [
        ("ksql.streams.group.protocol", protocol),
        ("ksql.streams.session.timeout.ms", LONG_MS),
        ("ksql.streams.transaction.timeout.ms", LONG_MS),
        // The server dies within a transaction.
        ("ksql.streams.commit.interval.ms", "1000"),
        ("ksql.streams.linger.ms", "0"),
    ];
    let ((first, a), (_second, b)) =
        tokio::join!(cluster.server("a", &settings), cluster.server("b", &settings));
    let mut count = share_a_table(&a, &b).await;
    let sum = async || {
        b.run("LIST QUERIES EXTENDED;").await["queryDescriptions"][0]["progress"]["rowsIn"].take()
    };
    until_equal(json!(count), sum).await;
    until_equal(Some(1.0), async || metric(&b, "reachable_peers").await).await;
    let admin = cluster.admin();
    let open = async || {
        let call = ListTransactions { states: vec!["Ongoing".into()], ..Default::default() };
        admin.list_transactions(call).await.unwrap().into_values().flat_map(Result::unwrap).count()
    };
    until_equal(2, async || {
        b.order(&CITIES).await;
        count += CITIES.len();
        open().await
    })
    .await;

    drop(first);
    b.order(&CITIES).await;
    b.expect(TOTAL, json!([[count + CITIES.len()]])).await;
    until_equal(0, open).await;
}

#[tokio::test]
async fn a_dead_server_leaves_its_streams_group_before_any_timeout() {
    fail_over("streams").await;
}

#[tokio::test]
async fn a_dead_server_leaves_its_classic_group_before_any_timeout() {
    fail_over("classic").await;
}

#[tokio::test]
async fn a_standby_answers_for_an_unreachable_owner_only_if_that_is_enabled() {
    let cluster = Cluster::start();
    // This address accepts connections and never answers, so its server keeps its partitions.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", silent.local_addr().unwrap());
    let standbys = ("ksql.streams.num.standby.replicas", "1");
    let (_first, a) = cluster.server("a", &[standbys, ("ksql.advertised.listener", &url)]).await;
    let reads = "ksql.query.pull.enable.standby.reads";
    let (_second, b) = cluster.server("b", &[standbys, (reads, "true")]).await;
    let count = share_a_table(&a, &b).await;
    b.expect(TOTAL, json!([[count]])).await;
    let strict = json!({"sql": TOTAL, "properties": {reads: false}}).to_string();
    let (_, text) = b.send("POST", "/query-stream", strict).await;
    assert!(text.contains("50300"), "{text}");
    let warnings = b.run("DESCRIBE per_city EXTENDED;").await["warnings"].to_string();
    assert!(warnings.contains("has sent no statistics"), "{warnings}");
}

#[tokio::test]
async fn the_state_goes_to_the_default_directory_unless_a_setting_names_one() {
    let cluster = Cluster::start();
    let default = cluster.folder.path().join("default");
    let service = ("ksql.service.id", "default-directory");
    let unset = ("ksql.streams.state.dir", "");
    for (settings, is_used) in [(&[service][..], false), (&[service, unset], true)] {
        let config = cluster.config("a", settings).default_state_dir(Some(default.clone()));
        start(config).await.0.shutdown().await;
        assert_eq!(default.exists(), is_used);
    }
}
