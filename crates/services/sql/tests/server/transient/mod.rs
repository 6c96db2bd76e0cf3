//! Push queries, `PRINT`, inserts, and the shapes of answers.

mod push;

use crate::support::*;
use headwater_harness::wait::until_equal;
use serde_json::{Value as Json, json};

#[tokio::test]
async fn push_queries_are_bounded_and_end_by_limit_request_or_departure() {
    let cluster = Cluster::start();
    let (_server, client) = cluster.server("a", &[("ksql.max.push.queries", "2")]).await;
    client.run(ORDERS).await;
    client.order(&["early"]).await;
    let sql = "SELECT city, COUNT(*) AS n FROM orders GROUP BY city EMIT CHANGES;";
    let mut counts = client.open("/query-stream", json!({"sql": sql})).await;
    let header = counts.json().await;
    assert_eq!(header["columnTypes"], json!(["STRING", "BIGINT"]));
    let waiting = client.open("/query", json!({"ksql": "PRINT orders;"})).await;
    client.refused("/query", sql, 429, "ksql.max.push.queries").await;
    client.order(&["Ulm", "Ulm"]).await;
    assert_eq!([counts.json().await, counts.json().await], [json!(["Ulm", 1]), json!(["Ulm", 2])]);
    let close = json!({"queryId": header["queryId"]}).to_string();
    assert_eq!(client.send("POST", "/close-query", close).await.0, 200);
    assert_eq!(counts.line().await, None);
    drop(waiting);
    until_equal(json!([]), async || client.run("LIST QUERIES;").await["queries"].take()).await;

    let request = json!({
        "ksql": "SELECT city FROM orders WHERE city = '${city}' EMIT CHANGES LIMIT 1;",
        "streamsProperties": {"ksql.streams.auto.offset.reset": "earliest"},
        "sessionVariables": {"city": "early"},
    });
    let answer: Json =
        serde_json::from_str(&client.open("/query", request).await.rest().await).unwrap();
    assert_eq!(answer[0]["header"]["schema"], "`CITY` STRING");
    assert_eq!(answer[1]["row"]["columns"], json!(["early"]));
    assert!(answer[2]["finalMessage"].is_string());
    let printed = client.post("/query", "PRINT orders FROM BEGINNING LIMIT 3;").await.1;
    assert!(
        printed.contains("format: JSON") && printed.matches("rowtime: 2").count() == 3,
        "{printed}"
    );
}

#[tokio::test]
async fn a_push_query_joins_the_whole_table_and_ends_with_its_topic() {
    let cluster = Cluster::start();
    let (_server, client) = cluster.server("a", &[]).await;
    let cities = "CREATE TABLE cities (name STRING PRIMARY KEY, land STRING) \
                  WITH (kafka_topic='cities', value_format='json', partitions=4); \
                  INSERT INTO cities (ROWTIME, name, land) VALUES (1, 'Ulm', 'BW');";
    client.run(&format!("{ORDERS} {cities}")).await;
    let sql = "SELECT land, o.ROWOFFSET FROM orders o JOIN cities ON city = name EMIT CHANGES;";
    let mut joined = client.open("/query-stream", json!({"sql": sql})).await;
    joined.json().await;
    client.order(&["Ulm"]).await;
    assert_eq!(joined.json().await, json!(["BW", 0]));
    cluster.delete("cities").await;
    assert!(joined.rest().await.contains("cities"));
}

#[tokio::test]
async fn a_repeated_lookup_follows_its_variables_and_its_table() {
    let cluster = Cluster::start();
    let (_server, client) = cluster.server("a", &[]).await;
    let last = "CREATE OR REPLACE TABLE last AS SELECT id, LATEST_BY_OFFSET(city) AS city \
                FROM orders GROUP BY id;";
    client.run(&format!("{ORDERS} {last}")).await;
    // The answer has several parts, so it begins before the lookups end.
    let long = "x".repeat(70_000);
    client.order(&[&long, &long, &long, "Ulm"]).await;
    client
        .expect("SELECT city FROM last WHERE id IN (0, 1, 2);", json!([[long], [long], [long]]))
        .await;
    let lookup = "SELECT * FROM last WHERE id = 3;";
    client.expect(lookup, json!([[3, "Ulm"]])).await;
    for (column, id, row) in [("id", 3, "[3]"), ("city", 3, r#"["Ulm"]"#), ("id", 1, "[1]")] {
        let sql = "SELECT ${column} FROM last WHERE id = ${id};";
        let body = json!({"sql": sql, "sessionVariables": {"column": column, "id": id}});
        let (_, text) = client.send("POST", "/query-stream", body.to_string()).await;
        assert_eq!(text.lines().last(), Some(row));
    }

    client.run("DROP TABLE last DELETE TOPIC;").await;
    client.refused("/query-stream", lookup, 400, "LAST").await;
    let table = "CREATE OR REPLACE TABLE last WITH (kafka_topic='again') AS SELECT id, COUNT(*) AS n \
                 FROM orders GROUP BY id;";
    client.run(&format!("SET 'auto.offset.reset'='earliest'; {table}")).await;
    client.expect(lookup, json!([[3, 1]])).await;
    client.run(&table.replace("AS n", "AS n, AS_VALUE(id) AS more")).await;
    until_equal(true, async || client.post("/query-stream", lookup).await.1.contains("MORE")).await;
}

#[tokio::test]
async fn an_open_request_gets_an_acknowledgement_for_each_row_until_its_target_goes() {
    let cluster = Cluster::start();
    let (_server, client) = cluster.server("a", &[("request.body.timeout.ms", "600000")]).await;
    client.run(ORDERS).await;
    let mut inserts = Inserts::open(&client, "orders").await;
    for seq in 0..2 {
        let answer = inserts.send(json!({"id": seq, "city": "Ulm"})).await;
        assert_eq!(answer, json!({"status": "ok", "seq": seq}));
    }
    client.expect("SELECT id FROM orders ORDER BY id;", json!([[0], [1]])).await;
    client.run("DROP STREAM orders;").await;
    let answer = inserts.send(json!({"id": 2})).await;
    assert!(answer["seq"] == 2 && answer.to_string().contains("dropped"), "{answer}");
}

#[tokio::test]
async fn inserts_stop_at_a_bad_row_and_errors_name_their_statement() {
    let cluster = Cluster::start();
    let (_server, client) = cluster.server("a", &[]).await;
    client.run(ORDERS).await;
    let body =
        "{\"target\": \"orders\"}\n{\"id\": 1, \"city\": \"Ulm\"}\n{\"id\": \"x\"}\n{\"id\": 3}";
    let (_, text) = client.send("POST", "/inserts-stream", body.to_owned()).await;
    let lines: Vec<Json> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let brief: Vec<_> =
        lines.iter().map(|line| format!("{} {}", line["seq"], line["status"])).collect();
    assert_eq!(brief, [r#"0 "ok""#, r#"1 "error""#]);
    client.expect("SELECT id, city FROM orders;", json!([[1, "Ulm"]])).await;

    let (status, text) = client.post("/ksql", "LIST TOPICS;\nDESCRIBE ordres; LIST TABLES;").await;
    let error: Json = serde_json::from_str(&text).unwrap();
    assert_eq!((status, &error["statementText"]), (400, &json!("DESCRIBE ordres;")));
    assert!(text.contains("line 2") && text.contains("ORDERS"), "{text}");
    assert_eq!(
        error["entities"][0]["topics"][1],
        json!({"name": "orders", "replicaInfo": [1, 1, 1, 1]})
    );
    for (path, sql, status, reason) in [
        ("/ksql", "SELECT * FROM orders;", 400, "40002"),
        ("/query", "LIST TABLES;", 400, "/ksql"),
        ("/query", "SELECT nothing FROM orders EMIT CHANGES;", 400, "NOTHING"),
        ("/ksql", "SET 'auto.offset.rest' = 'earliest';", 400, "auto.offset.reset"),
        ("/ksql", "SET 'sasl.jaas.config' = '';", 400, "only the server"),
        (
            "/ksql",
            "SET 'commit.interval.ms' = 'x'; CREATE STREAM never AS SELECT * FROM orders;",
            400,
            "commit",
        ),
        (
            "/ksql",
            "ASSERT TOPIC orders WITH (partitions=3) TIMEOUT 0 SECONDS;",
            417,
            "4 partitions",
        ),
        (
            "/ksql",
            "CREATE STREAM never WITH (kafka_topic='_schemas') AS SELECT * FROM orders;",
            400,
            "read-only",
        ),
        ("/ksql", "RUN SCRIPT 'a.sql';", 400, "client"),
        ("/ksql", "LIST CONNECTORS;", 400, "ksql.connect.url"),
    ] {
        client.refused(path, sql, status, reason).await;
    }
    client.run("ASSERT NOT EXISTS TOPIC NEVER; ASSERT TOPIC orders WITH (partitions=4);").await;
    for (path, part) in [("/status/stream/ORDERS/create", "SUCCESS"), ("/info", "KsqlServerInfo")] {
        assert!(client.send("GET", path, String::new()).await.1.contains(part), "{path}");
    }
    until_equal(200, async || client.send("GET", "/healthcheck", String::new()).await.0).await;
}
