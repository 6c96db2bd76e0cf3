//! Rows that the broker rejects, and inserts into a recreated topic.

use crate::support::*;
use headwater_client::admin::{CreateTopics, ListOffsets, NewTopic, OffsetSpec, PartitionKey};
use headwater_harness::wait::until_equal;
use headwater_producer::Record;
use serde_json::json;

#[tokio::test]
async fn a_rejected_row_stops_its_query_until_the_query_may_skip_it() {
    let cluster = Cluster::start();
    let (_server, client) = cluster.server("a", &[]).await;
    client.run("CREATE STREAM readings (id STRING KEY, ts BIGINT) WITH (kafka_topic='readings', value_format='json', partitions=1, timestamp='ts');").await;
    let create =
        "CREATE OR REPLACE TABLE counts AS SELECT id, COUNT(*) AS n FROM readings GROUP BY id;";
    let id = client.create(create).await;
    let write = async |ts: i64| {
        cluster.write(Record::to("readings").key("a").value(&json!({"ts": ts}).to_string())).await;
    };
    write(1).await;
    client.expect("SELECT * FROM counts;", json!([["a", 1]])).await;
    write(1 << 50).await;
    write(2).await;
    client.await_state(&id, "ERROR", "offset 1 of readings-0").await;
    let (_, answer) = client.post("/query-stream", "SELECT * FROM counts;").await;
    assert!(answer.contains("ksql.fail.on.production.error"), "{answer}");
    let log = "SELECT message->type FROM ksql_processing_log WHERE message->productionError->errorMessage LIKE '%offset 1 of readings-0%' LIMIT 1;";
    client.expect(log, json!([[2]])).await;

    client.run(&format!("SET 'ksql.fail.on.production.error'='false'; {create}")).await;
    client.expect("SELECT * FROM counts;", json!([["a", 2]])).await;
}

#[tokio::test]
async fn an_insert_finds_its_partition_after_another_server_has_recreated_the_topic() {
    let cluster = Cluster::start();
    let ((_a, writer), (_b, other)) =
        (cluster.server("a", &[]).await, cluster.server("b", &[]).await);
    for count in [1, 4, 1] {
        other.run(&format!("CREATE STREAM visits (id STRING KEY, v INT) WITH (kafka_topic='visits', value_format='json', partitions={count});")).await;
        writer.run("INSERT INTO visits VALUES ('a0', 1);").await;
        let partition = (headwater_producer::murmur2(b"a0") & i32::MAX) % count;
        let partitions = [(PartitionKey::new("visits", partition), OffsetSpec::Latest)].into();
        let ends =
            cluster.admin().list_offsets(ListOffsets { partitions, ..Default::default() }).await;
        assert_eq!(ends.into_values().next().unwrap().unwrap().offset, Some(1));
        other.run("DROP STREAM visits DELETE TOPIC;").await;
    }
}

#[tokio::test]
async fn a_stream_stays_if_its_topic_is_protected() {
    let cluster = Cluster::start();
    let (_server, client) = cluster.server("a", &[]).await;
    let configs = [("deletion.protection".to_owned(), "true".to_owned())].into();
    let topics = [("kept".to_owned(), NewTopic { configs, ..Default::default() })].into();
    let created =
        cluster.admin().create_topics(CreateTopics { topics, ..Default::default() }).await;
    assert!(created.values().all(Result::is_ok), "{created:?}");
    client.run("CREATE STREAM kept (v INT) WITH (kafka_topic='kept', value_format='json');").await;
    client.refused("/ksql", "DROP STREAM kept DELETE TOPIC;", 400, "deletion.protection").await;
    client.run("DROP STREAM kept;").await;
}

#[tokio::test]
async fn a_dropped_topic_stays_deleted_after_an_insert() {
    let cluster = Cluster::start();
    let (_server, client) = cluster.server("a", &[]).await;
    let fill = |name: &str| {
        format!(
            "CREATE STREAM {name} (v INT) WITH (kafka_topic='{name}', value_format='json', partitions=2); \
             INSERT INTO {name} VALUES (1);"
        )
    };
    client.run(&fill("dropped")).await;
    client.run("DROP STREAM dropped DELETE TOPIC;").await;
    // A new topic makes the producer refresh the metadata of all its topics.
    client.run(&fill("later")).await;
    until_equal(0, async || cluster.topics("dropped").await.len()).await;
}
