//! The life of persistent queries, on one server and on two.

use crate::support::*;
use headwater_client::internal::http::Call;
use headwater_harness::wait::until_equal;
use headwater_sql::Value;
use serde_json::json;
use std::time::UNIX_EPOCH;

const HOUR_MS: u64 = 3_600_000;

#[tokio::test]
async fn a_windowed_count_outlives_a_restart_and_leaves_nothing_behind() {
    let cluster = Cluster::start();
    let (server, client) = cluster.server("a", &[]).await;
    client.run(ORDERS).await;
    // The broker would delete records that are much older.
    let hour = UNIX_EPOCH.elapsed().unwrap().as_secs() / 3_600 * HOUR_MS;
    let order = |ms: u64| {
        format!(
            "INSERT INTO orders (ROWTIME, id, city, total) VALUES ({}, 1, 'Bremen', 2.5);",
            hour + ms
        )
    };
    // A new query leaves out the older records of a stream.
    client.run(&order(5)).await;
    let id = client
        .create(
            "CREATE TABLE per_city AS SELECT city, COUNT(*) AS n, SUM(total) AS total
             FROM orders WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY city EMIT CHANGES;",
        )
        .await;
    client.run(&(order(10) + &order(20))).await;
    let pull = "SELECT * FROM per_city WHERE city = 'Bremen';";
    client.expect(pull, json!([["Bremen", hour, hour + HOUR_MS, 2, 5.0]])).await;
    client.run(&format!("PAUSE {id}; {}", order(30))).await;
    client.refused("/query", pull, 400, "paused").await;
    server.shutdown().await;
    std::fs::File::open(cluster.state("a")).unwrap().try_lock().unwrap();

    let (_server, client) = cluster.server("a", &[]).await;
    client.await_state(&id, "PAUSED", "").await;
    client.run(&format!("RESUME {id};")).await;
    client
        .expect("SELECT * FROM per_city;", json!([["Bremen", hour, hour + HOUR_MS, 3, 7.5]]))
        .await;
    let state = cluster.state("a");
    let traces =
        async || (cluster.topics("PER_CITY").await.len(), state.read_dir().unwrap().count());
    assert_eq!(traces().await, (3, 1));
    client.run("DROP TABLE per_city DELETE TOPIC;").await;
    until_equal((0, 0), traces).await;
}

#[tokio::test]
async fn two_servers_share_a_table_and_agree_on_conflicting_statements() {
    let cluster = Cluster::start();
    let ((first, a), (_second, b)) =
        tokio::join!(cluster.server("a", &[]), cluster.server("b", &[]));
    for round in 0..4 {
        let create = |ty| format!("CREATE TYPE t{round} AS {ty};");
        let (int, text) = (create("INT"), create("STRING"));
        let (one, other) = tokio::join!(a.post("/ksql", &int), b.post("/ksql", &text));
        let winner = match (one.0, other.0) {
            (200, 400) => "INTEGER",
            (400, 200) => "STRING",
            _ => panic!("{one:?} {other:?}"),
        };
        for client in [&a, &b] {
            until_equal(json!(winner), async || {
                client.run("LIST TYPES;").await["types"][format!("T{round}")]["type"].take()
            })
            .await;
        }
    }
    a.run(ORDERS).await;
    b.run(PER_CITY).await;
    let cities = ["a", "b", "c", "d", "e", "f", "g", "h"];
    a.order(&cities).await;
    // Each server has some partitions of the table when it has asked the other one.
    let all = "SELECT city, n FROM per_city ORDER BY city;";
    let counts = |count| cities.iter().map(|city| json!([city, count])).collect();
    for (client, other) in [(&a, &b), (&b, &a)] {
        let answers = async || {
            let page = other.send("GET", "/metrics", String::new()).await.1;
            let lines =
                page.lines().filter(|it| it.contains("requests_total") && it.contains("\"2"));
            lines.map(|it| it.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum::<u64>()
        };
        let has_asked = async || {
            let before = answers().await;
            client.expect(all, counts(1)).await;
            answers().await > before + 1
        };
        until_equal(true, has_asked).await;
        for city in cities {
            client
                .expect(&format!("SELECT n FROM per_city WHERE city = '{city}';"), json!([[1]]))
                .await;
        }
    }
    // A server of a copied cluster gets neither rows nor statistics.
    let read = json!({"sql": "SELECT * FROM per_city;", "partition": 0, "from": ""}).to_string();
    for (method, path, body) in [("POST", "rows", read), ("GET", "statistics", String::new())] {
        let url = format!("{}/headwater/1/{path}", a.url);
        let headers = [("x-forward", "true"), ("headwater-sender", "copy.invalid:80")];
        let headers = headers.map(|(name, value)| (name, value.to_owned())).into();
        let call =
            Call { method, headers, body: body.into(), timeout: PATIENCE, ..Call::get(&url) };
        let answer = call.send().await.unwrap();
        let text = String::from_utf8_lossy(&answer.body);
        assert!(answer.status == 503 && text.contains("the asking server"), "{text}");
    }
    first.shutdown().await;
    b.order(&cities).await;
    b.expect(all, counts(2)).await;
}

#[tokio::test]
async fn a_program_adds_a_function() {
    let cluster = Cluster::start();
    let twice = |arguments: &[Value]| match arguments {
        [Value::Float64(net)] => Ok(Value::Float64(net * 2.0)),
        _ => Err("no number".to_owned()),
    };
    let with = |signature| cluster.config("a", &[]).function("TWICE", signature, "Doubles.", twice);
    assert!(with("(DOUBLE").is_err());
    let (_server, client) = start(with("(net DOUBLE) -> DOUBLE").unwrap()).await;
    client
        .run(&format!(
            "{ORDERS} CREATE STREAM doubled AS SELECT id, TWICE(total) AS t FROM orders;"
        ))
        .await;
    client.order(&["Ulm"]).await;
    client.expect("SELECT * FROM doubled;", json!([[0, 5.0]])).await;
}

#[tokio::test]
async fn a_replaced_query_keeps_its_state_and_a_source_table_answers_many_keys() {
    let cluster = Cluster::start();
    let (_server, client) = cluster.server("a", &[]).await;
    let counts = "TABLE counts AS SELECT id, COUNT(*) AS n FROM orders";
    let id =
        client.create(&format!("{ORDERS} CREATE {counts} WHERE city <> 'x' GROUP BY id;")).await;
    client.order(&["Ulm"; 9]).await;
    client.expect("SELECT SUM(n) FROM counts;", json!([[9]])).await;
    let replaced = client
        .create(&format!("CREATE OR REPLACE {counts} WHERE city <> 'Ulm' GROUP BY id;"))
        .await;
    assert_eq!(replaced, id);
    client.order(&["Ulm", "x"]).await;
    client.expect("SELECT id FROM counts WHERE n > 1;", json!([[1]])).await;

    client.run("CREATE SOURCE TABLE last (id BIGINT PRIMARY KEY, city STRING) WITH (kafka_topic='orders', value_format='json');").await;
    let many = "SELECT COUNT(*) FROM last WHERE id IN (0, 1, 2, 3, 4, 5, 6, 7, 8, 9);";
    client.expect(many, json!([[9]])).await;
}

#[tokio::test]
async fn a_healthy_server_that_is_evicted_joins_again_and_counts_each_row_once() {
    for protocol in ["streams", "classic"] {
        let (cluster, protocol) = (Cluster::start(), ("ksql.streams.group.protocol", protocol));
        let probed = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", probed.local_addr().unwrap());
        let (_first, a) =
            cluster.server("a", &[protocol, ("ksql.advertised.listener", &url)]).await;
        let (_second, b) = cluster.server("b", &[protocol]).await;
        let id = a.create(&format!("{ORDERS} {PER_CITY}")).await;
        let (cities, mut count) = (["a", "b", "c", "d", "e", "f", "g", "h"], 0);
        let mut order_and_get = async |client: &Client, path: &str| {
            b.order(&cities).await;
            count += cities.len();
            client.send("GET", path, String::new()).await.1
        };
        let reached = "headwater_sql_reachable_peers 1";
        until_equal(true, async || order_and_get(&b, "/metrics").await.contains(reached)).await;
        drop(probed);
        until_equal(false, async || order_and_get(&b, "/metrics").await.contains(reached)).await;

        let mut rows_out = async || {
            let text = order_and_get(&a, "/headwater/1/statistics").await;
            serde_json::from_str::<serde_json::Value>(&text).unwrap()[&id]["rowsOut"].as_u64()
        };
        // The first commit may still precede the eviction.
        for _ in 0..3 {
            let before = rows_out().await;
            until_equal(true, async || rows_out().await > before).await;
        }
        a.expect("SELECT SUM(n) FROM per_city;", json!([[count]])).await;
    }
}

#[tokio::test]
async fn a_server_runs_although_it_cannot_create_its_default_state_directory() {
    let cluster = Cluster::start();
    let file = cluster.folder.path().join("file");
    std::fs::write(&file, "").unwrap();
    let settings = [("ksql.service.id", "failed-disk"), ("ksql.streams.state.dir", "")];
    let (_server, client) =
        start(cluster.config("a", &settings).default_state_dir(Some(file))).await;
    assert_eq!(client.run("LIST QUERIES;").await["queries"], json!([]));
}
