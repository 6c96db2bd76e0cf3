//! The requests of ksqlDB's shell, Java client and migration tool.

use crate::support::*;
use headwater_harness::wait::until_equal;
use headwater_http::testing::OpenPost;
use headwater_producer::Record;
use serde_json::{Value as Json, json};

#[tokio::test]
async fn tools_learn_about_the_service_and_its_settings() {
    let cluster = Cluster::start();
    let settings = [
        ("ksql.properties.overrides.denylist", "ksql.streams.max.task.idle.ms"),
        ("ksql.hidden.topics", "^default_.*$"),
    ];
    let (_server, client) = cluster.server("a", &settings).await;
    let get = async |path: &str| {
        serde_json::from_str::<Json>(&client.send("GET", path, String::new()).await.1).unwrap()
    };
    assert_eq!(get("/is_valid_property/auto.offset.reset").await, true);
    assert_eq!(get("/is_valid_property/max.task.idle.ms").await["error_code"], 40001);
    let id = get("/v1/metadata/id").await;
    assert_eq!(id["scope"]["clusters"]["ksql-cluster"], "default_");
    assert_eq!(get("/v1/metadata").await["clusterId"], id);
    let address = &client.url["http://".len()..];
    assert_eq!(get("/clusterStatus").await["clusterStatus"][address]["hostAlive"], true);
    assert_eq!(client.run("LIST TOPICS;").await["topics"], json!([]));

    assert_eq!(client.run("SET 'ksql.streams.commit.interval.ms' = '5';").await, Json::Null);
    let warning = client.run("SET 'ksql.query.pull.table.scan.enable' = 'true';").await;
    assert!(warning["message"].to_string().contains("scan.enabled?"), "{warning}");
    let text = client.post("/ksql", "SET 'colour' = 'red'; LIST TABLES;").await.1;
    let [tables]: [Json; 1] = serde_json::from_str(&text).unwrap();
    assert_eq!(tables["warnings"][0]["message"], "The setting colour has no effect in a request.");
    let request = json!({"ksql": "DEFINE a = 'b';", "streamsProperties": {"colour": "red"}});
    assert_eq!(client.send("POST", "/ksql", request.to_string()).await, (200, "[]".into()));
    client.run(&format!("SET 'processing.guarantee' = 'exactly_once'; {ORDERS} {PER_CITY}")).await;

    let (_other, peer) = cluster.server("b", &[]).await;
    let address = &peer.url["http://".len()..];
    until_equal(json!(true), async || {
        get("/clusterStatus").await["clusterStatus"][address]["hostAlive"].clone()
    })
    .await;
}

#[tokio::test]
async fn inserts_may_pause_between_rows_but_not_within_one() {
    let cluster = Cluster::start();
    let (_server, client) = cluster.server("a", &[("request.body.timeout.ms", "5000")]).await;
    client.run(ORDERS).await;
    let mut quiet = Inserts::open(&client, "`ORDERS`").await;
    let mut stalled = OpenPost::begin(&client.url, "/inserts-stream", &[]).await;
    stalled.write(r#"{"target": "orders"} {"id": "#).await;
    assert!(stalled.read_until("}\n").await.contains("request.body.timeout.ms"));
    assert_eq!(quiet.send(json!({"`ID`": 1, "`CITY`": "Ulm"})).await["status"], "ok");
    client.expect("SELECT id, city FROM orders;", json!([[1, "Ulm"]])).await;

    let (_server, client) =
        cluster.server("b", &[("ksql.idle.connection.timeout.seconds", "1")]).await;
    let mut idle = OpenPost::begin(&client.url, "/inserts-stream", &[]).await;
    idle.write(r#"{"target": "orders"}"#).await;
    assert!(idle.read_until("}\n").await.contains("ksql.idle.connection.timeout.seconds"));
}

#[tokio::test]
async fn a_quoted_boolean_is_a_bad_record_only_if_a_setting_says_so() {
    let cluster = Cluster::start();
    let (_server, client) = cluster.server("a", &[]).await;
    let script = "CREATE STREAM lamps (lit BOOLEAN) WITH (kafka_topic='lamps', value_format='json', partitions=1);
                  CREATE STREAM lenient AS SELECT * FROM lamps;
                  SET 'ksql.json.strict.booleans' = 'true';
                  CREATE STREAM checked AS SELECT * FROM lamps;";
    client.run(script).await;
    for value in [r#"{"lit": "true"}"#, r#"{"lit": false}"#] {
        cluster.write(Record::to("lamps").value(value)).await;
    }
    client.expect("SELECT * FROM checked;", json!([[false]])).await;
    client.expect("SELECT * FROM lenient;", json!([[true], [false]])).await;
    client.expect("SELECT * FROM lamps;", json!([[true], [false]])).await;
}
