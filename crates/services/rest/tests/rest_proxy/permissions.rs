//! The caller's ACLs decide on routes, lists, produce requests and consumer instances.

use crate::secured::*;
use crate::support::*;
use headwater_client::acl::Operation::*;
use headwater_client::acl::Resource;
use headwater_harness::wait::{try_until, until};
use headwater_http::testing::{OpenPost, basic, check_routes};
use headwater_rest::ROUTES;
use serde_json::Value::Null;
use serde_json::{Value, json};

fn one_record(value: i64) -> Value {
    json!({"records": [{"value": value}]})
}

fn first_of(topic: &str) -> Value {
    json!({"partitions": [{"topic": topic, "partition": 0}]})
}

fn offset_in(topic: &str, offset: i64) -> Value {
    json!({"offsets": [{"topic": topic, "partition": 0, "offset": offset}]})
}

#[tokio::test(flavor = "multi_thread")]
async fn each_route_needs_its_permission() {
    let site = Secured::start(&[]).await;
    check_routes(&site.proxy.url(), &site.admin, ROUTES).await;
}

#[tokio::test]
async fn lists_show_only_the_callers_topics_and_groups() {
    let mut site = Secured::start(&[]).await;
    site.fill(0, 0..2).await;
    site.produce("/topics/secret", "json", one_record(7)).await;
    let member = site.instance(json!({})).await;
    site.ok("POST", &format!("{member}/subscription"), json!({"topics": ["t", "secret"]})).await;
    site.fetch(&member, "", 3).await;
    site.ok("POST", &format!("{member}/offsets"), offset_in("t", 0)).await;
    site.ok("POST", &format!("{member}/offsets"), offset_in("secret", -1)).await;
    site.ok("POST", "/consumers/hidden", json!({"name": "a"})).await;
    site.ok("POST", "/consumers/hidden/instances/a/offsets", offset_in("t", 0)).await;
    assert_eq!(site.get("~/consumer-groups/g/lag-summary").await["total_lag"], 2);
    let broker = format!("~/brokers/{}", site.get("/brokers").await["brokers"][0]);

    site.grant(&[(Read, topic("t")), (Describe, group("g")), (Describe, Resource::CLUSTER)]).await;
    site.log_in("ada");
    assert_eq!(site.get("/topics").await, json!(["t"]));
    let id = site.listed("~/consumer-groups/g/consumers", "/consumer_id").await;
    let assignments =
        format!("~/consumer-groups/g/consumers/{}/assignments", id[0].as_str().unwrap());
    let replicas = format!("{broker}/partition-replicas");
    for path in ["~/topics", "~/consumer-groups/g/lags", &assignments, &replicas] {
        assert_eq!(site.listed(path, "/topic_name").await, json!(["t"]), "{path}");
    }
    assert_eq!(site.listed("~/consumer-groups", "/consumer_group_id").await, json!(["g"]));
    assert_eq!(site.get("~/consumer-groups/g/lag-summary").await["total_lag"], 1);
    for path in [
        "~/consumer-groups/g/lags/secret/partitions/0",
        &format!("{assignments}/secret/partitions/0"),
        "~/topics/secret/partitions/-/reassignment",
        "~/topics/secret",
    ] {
        site.denies("GET", path, Null, "DESCRIBE on the topic secret").await;
    }
    // The router would take this for one config, which only the server checks.
    let (_, answer) = site.json("GET", "~/topics/secret/configs//", Null).await;
    assert_eq!(answer["message"], "HTTP 404 Not Found");
    let operations = json!(["READ", "DESCRIBE"]);
    let one = site.get("~/topics/t?include_authorized_operations=true").await;
    assert_eq!(one["authorized_operations"], operations);
    let all = site.listed("~/topics?includeAuthorizedOperations=true", "/authorized_operations");
    assert_eq!(all.await[0], operations);

    assert_eq!(site.listed("~/topics/-/configs", "/topic_name").await, json!([]));
    for path in ["/topics/t", "~/topics/t/configs"] {
        site.denies("GET", path, Null, "DESCRIBE_CONFIGS on the topic t").await;
    }
    site.grant(&[(DescribeConfigs, topic("t"))]).await;
    assert_eq!(site.get("/topics/t").await["name"], "t");
    let owners = site.listed("~/topics/-/configs", "/topic_name").await;
    assert!(owners[0] == "t" && owners.as_array().unwrap().iter().all(|owner| *owner == "t"));
}

#[tokio::test]
async fn creating_and_deleting_a_topic_need_their_permissions() {
    let mut site = Secured::start(&[]).await;
    site.grant(&[(Write, topic("new")), (Write, topic("t"))]).await;
    site.log_in("ada");
    site.denies("POST", "~/topics", json!({"topic_name": "new"}), "CREATE on the topic new").await;
    assert_denial(
        site.produce("/topics/new", "json", one_record(1)).await,
        "CREATE on the topic new",
    );
    assert_eq!(site.get("/topics").await, json!(["t"]));
    site.denies("DELETE", "~/topics/t", Null, "DELETE on the topic t").await;

    site.grant(&[(Create, topic("new")), (Delete, topic("new"))]).await;
    // The second round meets a producer that knows the deleted topic.
    for _ in 0..2 {
        let (_, answer) = site.produce("/topics/new", "json", one_record(1)).await;
        assert_eq!(answer["offsets"][0]["offset"], 0, "{answer}");
        site.ok("DELETE", "~/topics/new", Null).await;
        site.expect("~/topics/new", "/error_code", json!(40403)).await;
    }
    site.grant(&[(Create, Resource::CLUSTER), (Delete, Resource::CLUSTER)]).await;
    site.ok("POST", "~/topics", json!({"topic_name": "other"})).await;
    site.ok("DELETE", "~/topics/t", Null).await;
}

#[tokio::test]
async fn a_removed_acl_ends_both_kinds_of_streams() {
    let mut site = Secured::start(&[]).await;
    site.grant(&[(Write, topic("t")), (Read, topic("t"))]).await;
    site.log_in("ada");
    let login = format!("authorization: {}", basic("ada", "ada"));
    let path = format!("{}/topics/t/records", site.v3);
    let mut post = OpenPost::begin(&site.proxy.url(), &path, &[&login]).await;
    let mut reader = site.open("GET", "~/topics/t/records?follow=true", &[], "").await;
    let mut is_written = async || {
        post.write(r#"{"value": {"type": "JSON", "data": 1}}"#).await;
        let line = post.read_until("}\r\n").await;
        assert!(line.contains(r#""error_code":200"#) || line.contains(r#""error_code":40301"#));
        line.contains(r#""error_code":200"#)
    };
    assert!(is_written().await);
    site.revoke(Write, topic("t")).await;
    let (mut confirmed, mut ticks) = (1, tokio::time::interval(PATIENCE / 1000));
    while is_written().await {
        confirmed += 1;
        assert!(confirmed < 1000, "the stream has outlived its ACL");
        ticks.tick().await;
    }
    assert_eq!(site.get("/topics/t/partitions/0/offsets").await["end_offset"], confirmed);

    site.revoke(Read, topic("t")).await;
    site.log_in(ROOT);
    let mut text = String::new();
    let reading = async {
        while let Some(bytes) = reader.next().await.unwrap() {
            text += str::from_utf8(&bytes).unwrap();
            site.fill(0, [2]).await;
            ticks.tick().await;
        }
    };
    tokio::time::timeout(PATIENCE, reading).await.unwrap();
    assert!(text.lines().last().unwrap().contains(r#""error_code":40301"#), "{text}");
}

#[tokio::test]
async fn a_deleted_users_stream_ends() {
    let users = format!("{}/rest-{}-deleted", env!("CARGO_TARGET_TMPDIR"), std::process::id());
    std::fs::write(&users, "eve: eve\nbob: bob").unwrap();
    let site = Secured::start(&[
        ("authentication.users.file", &users),
        ("authorization.enabled", "false"),
    ])
    .await;
    let login = format!("authorization: {}", basic("eve", "eve"));
    let path = format!("{}/topics/t/records", site.v3);
    let mut post = OpenPost::begin(&site.proxy.url(), &path, &[&login]).await;
    let mut report = async || {
        post.write(r#"{"value": {"type": "JSON", "data": 1}}"#).await;
        post.read_until("}\r\n").await
    };
    assert!(report().await.contains(r#""error_code":200"#));
    std::fs::write(&users, "bob: bob").unwrap();
    let mut ticks = tokio::time::interval(PATIENCE / 1000);
    let ended = async {
        while !report().await.contains(r#""error_code":40101"#) {
            ticks.tick().await;
        }
    };
    tokio::time::timeout(PATIENCE, ended).await.unwrap();
    std::fs::remove_file(users).unwrap();
}

#[tokio::test]
async fn an_instance_stops_without_its_acls_and_loses_no_record() {
    let mut site = Secured::start(&[]).await;
    site.fill(0, 0..3).await;
    site.grant(&[(Read, group("g")), (Read, topic("t")), (Describe, topic("secret"))]).await;
    site.log_in("ada");
    // The proxy ignores the settings that would choose another group or login.
    let settings = json!({"format": "json", "fetch.min.bytes": 1000, "group.id": "other", "sasl.username": "probe"});
    let one = site.instance(settings).await;
    for (method, path, body) in [
        ("POST", "subscription", json!({"topics": ["t", "secret"]})),
        ("POST", "assignments", first_of("secret")),
        ("POST", "positions", offset_in("secret", 0)),
        ("POST", "positions/beginning", first_of("secret")),
        ("POST", "positions/end", first_of("secret")),
        ("POST", "offsets", offset_in("secret", 0)),
        ("GET", "offsets", first_of("secret")),
    ] {
        site.denies(method, &format!("{one}/{path}"), body, "READ on the topic secret").await;
    }
    site.ok("POST", &format!("{one}/assignments"), first_of("t")).await;
    site.ok("POST", &format!("{one}/positions"), offset_in("t", 1)).await;

    // The request gathers two records and waits for more. Its own commit shows that it has begun.
    let records = format!("{one}/records?timeout=60000");
    tokio::join!(site.denies("GET", &records, Null, "READ on the topic t"), async {
        until(async || (site.committed().await == 1).then_some(())).await;
        site.revoke(Read, topic("t")).await;
    });
    site.denies("POST", &format!("{one}/offsets"), Null, "READ on the topic t").await;
    site.grant(&[(Read, topic("t"))]).await;
    assert_eq!(column(&site.fetch(&one, "timeout=100", 2).await, "/value"), json!([1, 2]));

    site.revoke(Read, group("g")).await;
    site.denies("GET", &records, Null, "READ on the group g").await;
    // The default timeout of an instance must not end this wait.
    try_until(PATIENCE, async || {
        let (_, page) = site.send("GET", "/metrics", &[], "").await;
        page.contains("\nheadwater_rest_consumer_instances 0\n").then_some(())
    })
    .await
    .unwrap();
    site.log_in(ROOT);
    assert!(site.committed().await.as_i64().is_some_and(|offset| offset < 3));
}

#[tokio::test]
async fn a_pattern_matches_only_readable_topics() {
    let mut site = Secured::start(&[]).await;
    site.fill(0, [1]).await;
    site.produce("/topics/secret", "json", one_record(7)).await;
    site.grant(&[(Read, group("g")), (Describe, topic("secret"))]).await;
    site.log_in("ada");
    let one = site.instance(json!({"format": "json"})).await;
    let subscription = format!("{one}/subscription");
    site.ok("POST", &subscription, json!({"topic_pattern": ".*"})).await;
    assert_eq!(site.get(&format!("{one}/records?timeout=10")).await, json!([]));

    site.grant(&[(Read, topic("t"))]).await;
    assert_eq!(column(&site.fetch(&one, "", 1).await, "/value"), json!([1]));
    assert_eq!(site.get(&subscription).await, json!({"topics": ["t"]}));
    site.grant(&[(Read, topic("secret"))]).await;
    assert_eq!(column(&site.fetch(&one, "", 1).await, "/value"), json!([7]));

    // The instance has delivered 7 without a commit, and fetches 8 and 2 ahead.
    site.revoke(Read, topic("secret")).await;
    site.log_in(ROOT);
    site.produce("/topics/secret", "json", one_record(8)).await;
    site.fill(0, [2]).await;
    site.log_in("ada");
    assert_eq!(site.get(&subscription).await, json!({"topics": ["t"]}));
    assert_eq!(site.get(&format!("{one}/assignments")).await, first_of("t"));
    let read = site.fetch(&one, "", 1).await;
    assert!(read.iter().all(|record| record["value"] == 2), "{read:?}");
    site.ok("DELETE", &one, Null).await;

    site.log_in(ROOT);
    let successor = site.assigned(json!({"format": "json"}), "secret").await;
    assert_eq!(column(&site.fetch(&successor, "", 2).await, "/value"), json!([7, 8]));
}
