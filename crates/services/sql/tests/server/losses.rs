//! A query that loses its offsets or its state.

use crate::support::*;
use headwater_client::admin::{
    AlterGroupOffsets, CreateTopics, DeleteGroups, GroupOffsets, GroupState, ListGroupOffsets,
    ListOffsets, NewTopic, OffsetSpec, PartitionKey,
};
use headwater_harness::wait::until_equal;
use serde_json::json;

/// Starts `per_city` with one order. Gives its id when the catalogue has noted its progress.
async fn count_one_order(client: &Client) -> String {
    client.run(&ORDERS.replace("partitions=4", "partitions=1")).await;
    let id = client.create(PER_CITY).await;
    client.order(&["Ulm"]).await;
    client.expect("SELECT * FROM per_city;", json!([["Ulm", 1]])).await;
    let print = "PRINT '_headwater-sql-default__catalog' FROM BEGINNING;";
    let mut records = client.open("/query", json!({"ksql": print})).await;
    // The source and the repartition topic each have an offset.
    while records.line().await.unwrap().matches(r#""partitions":[0]"#).count() < 2 {}
    id
}

/// Waits until the query's group has no member, and gives its name and its offsets.
async fn stopped_group(cluster: &Cluster) -> (String, GroupOffsets) {
    let (admin, mut groups) = (cluster.admin(), Vec::new());
    until_equal(1, async || {
        let listed = admin.list_groups(vec![GroupState::Empty], Vec::new()).await.unwrap();
        groups = listed.into_values().flat_map(Result::unwrap).map(|it| it.group).collect();
        groups.len()
    })
    .await;
    let offsets = admin.list_group_offsets(ListGroupOffsets { groups, require_stable: true }).await;
    offsets.into_iter().map(|(group, offsets)| (group, offsets.unwrap())).next().unwrap()
}

#[tokio::test]
async fn a_query_without_its_offsets_waits_until_somebody_sets_them() {
    let cluster = Cluster::start();
    let (server, client) = cluster.server("a", &[]).await;
    let id = count_one_order(&client).await;
    server.shutdown().await;
    let (group, offsets) = stopped_group(&cluster).await;
    // The brokers delete the group with its last offset.
    let call = DeleteGroups { groups: vec![group.clone()] };
    cluster.admin().delete_groups(call).await.into_values().for_each(Result::unwrap);

    let (_server, client) = cluster.server("a", &[]).await;
    let cure = "--topic orders:0`";
    client.await_state(&id, "ERROR", cure).await;
    client.run(&format!("PAUSE {id};")).await;
    client.refused("/ksql", &format!("RESUME {id};"), 400, cure).await;
    let call = AlterGroupOffsets { group, offsets };
    cluster.admin().alter_group_offsets(call).await.into_values().for_each(Result::unwrap);
    client.run(&format!("RESUME {id};")).await;
    client.order(&["Kiel"]).await;
    let all = "SELECT * FROM per_city ORDER BY city;";
    client.expect(all, json!([["Kiel", 1], ["Ulm", 1]])).await;
}

#[tokio::test]
async fn a_server_commits_the_offsets_of_a_paused_query_again() {
    let cluster = Cluster::start();
    let (server, client) = cluster.server("a", &[]).await;
    let id = count_one_order(&client).await;
    client.run(&format!("PAUSE {id};")).await;
    server.shutdown().await;
    let before = stopped_group(&cluster).await;
    let end_of_commits = async || {
        let partitions = [(PartitionKey::new("__consumer_offsets", 0), OffsetSpec::Latest)].into();
        let ends =
            cluster.admin().list_offsets(ListOffsets { partitions, ..Default::default() }).await;
        ends.into_values().next().unwrap().unwrap().offset.unwrap()
    };
    let end = end_of_commits().await;
    // A server renews at its start. On a busy machine it may give up, and another one tries.
    until_equal(true, async || {
        let (server, client) = cluster.server("a", &[]).await;
        client.await_state(&id, "PAUSED", "").await;
        let is_renewed = until_equal(true, async || end_of_commits().await > end);
        let outcome = tokio::time::timeout(PATIENCE / 10, is_renewed).await;
        server.shutdown().await;
        outcome.is_ok()
    })
    .await;
    assert_eq!(stopped_group(&cluster).await, before);
}

#[tokio::test]
async fn a_query_without_its_changelog_does_not_go_on() {
    let cluster = Cluster::start();
    let (server, client) = cluster.server("a", &[]).await;
    let id = count_one_order(&client).await;
    let changelog = cluster.topics("-changelog").await.pop().unwrap();
    cluster.delete(&changelog).await;
    let reason = format!("lost its state, because the topic {changelog} was deleted");
    client.await_state(&id, "ERROR", &reason).await;
    server.shutdown().await;

    let (_server, client) = cluster.server("a", &[]).await;
    client.await_state(&id, "ERROR", &reason).await;
    client.run(&format!("PAUSE {id};")).await;
    client.refused("/ksql", &format!("RESUME {id};"), 400, &reason).await;
    client.run(&format!("RESET QUERY {id}; RESUME {id};")).await;
    client.expect("SELECT * FROM per_city;", json!([["Ulm", 1]])).await;
    let again = format!("DROP TABLE per_city; SET 'auto.offset.reset'='earliest'; {PER_CITY}");
    client.run(&again).await;
    client.expect("SELECT * FROM per_city;", json!([["Ulm", 1]])).await;
}

#[tokio::test]
async fn a_deleted_sink_stops_its_query_until_somebody_creates_it_and_resumes() {
    let cluster = Cluster::start();
    let (server, client) = cluster.server("a", &[]).await;
    let id = count_one_order(&client).await;
    cluster.delete("PER_CITY").await;
    client.order(&["Ulm"]).await;
    let way_out = "then PAUSE and RESUME";
    client.await_state(&id, "ERROR", way_out).await;
    server.shutdown().await;

    let topics = [("PER_CITY".to_owned(), NewTopic::default())].into();
    let created =
        cluster.admin().create_topics(CreateTopics { topics, ..Default::default() }).await;
    assert!(created.values().all(Result::is_ok), "the topic has come back by itself");
    let (_server, client) = cluster.server("a", &[]).await;
    client.await_state(&id, "ERROR", way_out).await;
    client.run(&format!("PAUSE {id}; RESUME {id};")).await;
    client.await_state(&id, "ERROR", "recreated without compaction").await;
    client.refused("/ksql", &format!("RESET QUERY {id};"), 400, "without compaction").await;
    cluster.delete("PER_CITY").await;
    let configs = [("cleanup.policy".to_owned(), "compact".to_owned())].into();
    let topics = [("PER_CITY".to_owned(), NewTopic { configs, ..Default::default() })].into();
    let created =
        cluster.admin().create_topics(CreateTopics { topics, ..Default::default() }).await;
    assert!(created.values().all(Result::is_ok));
    client.run(&format!("PAUSE {id}; RESUME {id};")).await;
    client.expect("SELECT * FROM per_city;", json!([["Ulm", 2]])).await;
}
