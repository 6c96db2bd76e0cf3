//! The reasons of disabled actions, the numbers of records, and the guards of the operations.

use crate::support::*;
use headwater_broker::testing::TestCluster;
use headwater_client::AdminClient;
use headwater_client::admin::{
    AlterGroupOffsets, CommittedOffset, ConfigOperation, CreateTopics, NewTopic, PartitionKey,
};
use headwater_harness::wait::until;
use headwater_producer::{Producer, Record, TransactionalProducer};
use serde_json::{Value, json};

pub async fn read(page: &Page, name: &str, input: Value) -> Value {
    serde_json::from_str(&page.ok(name, input).await).unwrap()
}

async fn commit(site: &Site, group: &str, topic: &str, offset: i64) {
    let offsets = [(PartitionKey::new(topic, 0), CommittedOffset::new(offset))].into();
    let call = AlterGroupOffsets { group: group.into(), offsets };
    assert!(site.admin.alter_group_offsets(call).await.values().all(Result::is_ok));
}

#[tokio::test]
async fn both_kinds_of_login_get_the_same_reasons() {
    let site = Site::with_acls();
    site.fill("orders", &[]).await;
    commit(&site, "billing", "orders", 0).await;
    site.allow(&[("alice", "READ topic orders, READ group billing, DESCRIBE cluster")]).await;
    let need = |operation: &str, resource: &str, name: &str| json!({"operation": operation, "resource": resource, "name": name});
    let needs = json!([
        need("READ", "topic", "orders"),
        need("WRITE", "topic", "orders"),
        need("WRITE", "topic", "hidden"),
        need("READ", "group", "billing"),
        need("DELETE", "group", "billing"),
        need("ALTER", "cluster", ""),
        need("WRITE", "subject", "orders-value"),
    ]);
    let reasons = json!([
        null,
        "You need the WRITE permission on the topic orders.",
        "You need the WRITE permission on the topic hidden.",
        null,
        "You need the DELETE permission on the group billing.",
        "You need the ALTER permission on the cluster.",
        "You need the ALTER permission on the cluster.",
    ]);
    let services = foreign_services().await;
    let personal = site.console_with_form(&services).await.log_in("alice").await;
    let file = site.users_file(["alice"].into_iter());
    let shared = site.console_as_node(&format!("{file} {services}")).await.of("alice");
    for page in [personal, shared] {
        until(async || read(&page, "permissions.check", needs.clone()).await == reasons).await;
        let too_many = json!(vec![need("READ", "topic", "orders"); 201]);
        assert_eq!(page.call("permissions.check", too_many).await.0, 400);
    }
}

#[tokio::test]
async fn the_rules_are_listed_with_the_violations_that_the_user_may_see() {
    let site = Site::with_acls();
    for topic in ["orders", "hidden"] {
        site.fill(topic, &[]).await;
    }
    let rule = ConfigOperation::Append("*:retention.ms=..5".to_owned());
    headwater_operations::rules::change(&site.admin, rule).await.unwrap();
    site.allow(&[("alice", "DESCRIBE_CONFIGS cluster, DESCRIBE_CONFIGS topic orders")]).await;
    let page = site.console_as_node(&site.users_file(["alice"].into_iter())).await.of("alice");
    let expected = json!({
        "rules": [{"topics": "*", "name": "retention.ms", "allowed": "..5", "source": "dynamic"}],
        "violations": [{"topic": "orders", "value": "604800000", "rule": "*:retention.ms=..5"}],
        "unchecked_topics": 0,
    });
    until(async || read(&page, "rules.list", json!({})).await == expected).await;
}

#[tokio::test]
async fn an_error_quotes_only_the_start_of_a_long_rack() {
    let site = Site::start("");
    let loss = json!({"brokers": [], "racks": ["r".repeat(100_000)]});
    let (status, answer) = site.console_as_node("").await.call("balancer.preview", loss).await;
    assert_eq!(status, 400);
    assert!(answer.contains("has no rack rrr") && answer.len() < 3_000, "{}", answer.len());
}

#[tokio::test]
async fn counts_and_lags_leave_out_markers_and_name_offsets_out_of_range() {
    let site = Site::start("");
    site.fill("paid", &[]).await;
    let id = [("transactional.id".to_owned(), "payer".to_owned())];
    let mut payer = TransactionalProducer::from_properties(site.properties().into_iter().chain(id))
        .await
        .unwrap();
    // Each record has a marker behind it.
    for _ in 0..3 {
        let open = payer.begin();
        open.send(Record::to("paid").value("v")).await.unwrap().await.unwrap();
        open.commit().await.unwrap();
    }
    for (group, offset) in [("ahead", 500), ("done", 5), ("slow", 1)] {
        commit(&site, group, "paid", offset).await;
    }
    let page = site.console_as_node("").await;
    let exact = |value: &str| json!({"value": value, "is_estimate": false});
    let lag = |records: Value, outside: usize| json!({"records": records, "out_of_range": outside});
    let expect = async |records: &str, lags: [Value; 3]| {
        until(async || {
            let topic = read(&page, "topics.describe", json!({"name": "paid"})).await;
            let list = read(&page, "groups.list", json!({})).await;
            let listed = list["groups"].as_array().unwrap().iter().map(|it| it["lag"].clone());
            topic["records"] == exact(records) && listed.collect::<Vec<_>>() == lags
        })
        .await;
        for (name, lag) in ["ahead", "done", "slow"].into_iter().zip(&lags) {
            let group = async || read(&page, "groups.describe", json!({"name": name})).await;
            until(async || group().await["lag"] == *lag).await;
        }
    };
    let partitions = async || read(&page, "topics.partitions", json!({"name": "paid"})).await;
    until(async || partitions().await["partitions"][0]["end"] == "6").await;
    expect("3", [lag(Value::Null, 1), lag(exact("0"), 0), lag(exact("2"), 0)]).await;

    let emptied = read(&page, "topics.empty", json!({"topic": "paid", "partitions": []})).await;
    assert_eq!(emptied, json!([{"partition": 0, "start": "0", "end": "6"}]));
    expect("0", [lag(Value::Null, 1), lag(exact("0"), 1), lag(exact("0"), 1)]).await;
}

#[tokio::test]
async fn operations_reject_bad_input_and_the_topics_of_services() {
    let site = Site::start("");
    site.fill("_schemas", &[("1", "a")]).await;
    site.fill("orders", &[("1", "a")]).await;
    let page = site.console_as_node("").await;
    let input = |topic: Value, partitions: Value, to: Value| json!({"topic": topic, "partitions": partitions, "to": to, "is_unclean": true});
    let all = |topic: Value| input(topic, json!([]), json!({"brokers": [99]}));
    for (call, input, reason) in [
        ("topics.empty", all(json!("_schemas")), "A service keeps its state"),
        ("leaders.elect", all(json!("_schemas")), "A service keeps its state"),
        ("leaders.elect", all(Value::Null), "Choose a topic"),
        ("reassign.start", all(Value::Null), "Choose a topic"),
        ("reassign.start", all(json!("orders")), "no node 99"),
        (
            "reassign.start",
            input(json!("orders"), json!([]), json!({"brokers": []})),
            "at least one",
        ),
        ("topics.empty", input(json!("orders"), json!([0, 7]), Value::Null), "no partition 7"),
    ] {
        let (status, text) = page.call(call, input).await;
        assert!(matches!(status, 400 | 404) && text.contains(reason), "{call}: {status} {text}");
    }
    for topic in ["_schemas", "orders"] {
        let partitions = read(&page, "topics.partitions", json!({"name": topic})).await;
        assert_eq!(partitions["partitions"][0]["start"], "0");
    }
}

#[tokio::test]
async fn an_offline_partition_marks_the_lag_and_leaves_a_gap_in_the_charts() {
    let mut cluster = TestCluster::start(1);
    let properties = [("bootstrap.servers", cluster.bootstrap())];
    let page = console(&format!("bootstrap.servers={}", cluster.bootstrap())).await;
    let admin = AdminClient::from_properties(properties.clone()).unwrap();
    // The group's coordinator is on the first broker, and the topic has a partition on each.
    admin.describe_groups(["g".to_owned()]).await;
    let second = cluster.add_broker();
    let topic = NewTopic { partitions: Some(2), replication_factor: Some(1), ..Default::default() };
    admin
        .create_topics(CreateTopics {
            topics: [("t".to_owned(), topic)].into(),
            ..Default::default()
        })
        .await;
    cluster.wait_until_active();
    let producer = Producer::from_properties(properties).unwrap();
    for partition in 0..2 {
        producer
            .send(Record::to("t").partition(partition).value("v"))
            .await
            .unwrap()
            .await
            .unwrap();
    }
    let offsets = [0, 1].map(|it| (PartitionKey::new("t", it), CommittedOffset::new(0))).into();
    admin.alter_group_offsets(AlterGroupOffsets { group: "g".into(), offsets }).await;
    let listed = async || read(&page, "groups.list", json!({})).await["groups"][0]["lag"].take();
    let records = |value: &str| json!({"value": value, "is_estimate": false});
    until(async || listed().await == json!({"records": records("2"), "out_of_range": 0})).await;
    let past = async || {
        let history = read(&page, "history.cluster", json!({})).await;
        Vec::from_iter(history["lag"].as_array().unwrap().iter().map(|it| it["value"].as_f64()))
    };
    until(async || past().await.contains(&Some(2.0))).await;

    cluster.broker(second).stop();
    let partial = json!({"records": records("1"), "out_of_range": 0, "is_partial": true});
    until(async || listed().await == partial && past().await.last() == Some(&None)).await;
    assert!(!past().await.contains(&Some(1.0)));
    assert_eq!(read(&page, "cluster.overview", json!({})).await["bytes"], Value::Null);
}

#[tokio::test]
async fn the_lists_name_the_service_of_a_topic_or_a_group() {
    let site = Site::start("");
    let topics = [
        ("_schemas", json!("registry")),
        ("connect-configs", json!("connect")),
        ("orders", Value::Null),
        ("ours", json!("service")),
    ];
    let groups = [
        ("_headwater-sql-default_query_A_1", json!("sql")),
        ("billing", Value::Null),
        ("connect-files", json!("connect")),
    ];
    for (topic, _) in &topics {
        site.fill(topic, &[]).await;
    }
    for (group, _) in &groups {
        commit(&site, group, "orders", 0).await;
    }
    let page = site.console_as_node("service.topics=ours").await;
    for (kind, expected) in [("topics", &topics[..]), ("groups", &groups[..])] {
        let list = read(&page, &format!("{kind}.list"), json!({})).await;
        for (name, service) in expected {
            let row = list[kind].as_array().unwrap().iter().find(|it| it["name"] == *name).unwrap();
            assert_eq!(row["owner"]["service"], *service, "{name}");
            let details = read(&page, &format!("{kind}.describe"), json!({"name": name})).await;
            assert_eq!(details["owner"], row["owner"], "{name}");
        }
    }
}

#[tokio::test]
async fn the_rate_of_a_group_leaves_out_its_own_topics_as_the_flow_map_does() {
    let site = Site::start("");
    let topics = ["input", "app-counts-repartition", "app-join-subscription-response-topic"];
    for topic in topics {
        site.fill(topic, &[("k", "v"); 10]).await;
        commit(&site, "app", topic, 0).await;
    }
    let page = site.console_as_node("").await;
    let group = async || read(&page, "groups.describe", json!({"name": "app"})).await;
    until(async || group().await["rate"] == 0.0).await;
    for topic in &topics[1..] {
        commit(&site, "app", topic, 10).await;
    }
    let is_read = |topic: &Value| topic["read"].as_f64() > Some(0.0);
    until(async || {
        let group = group().await;
        assert_eq!(group["rate"], 0.0, "{group}");
        group["topics"].as_array().unwrap().iter().filter(|it| is_read(it)).count() == 2
    })
    .await;
    assert_eq!(read(&page, "groups.list", json!({})).await["groups"][0]["rate"], 0.0);
    let flow = read(&page, "flow", json!({"search": "app"})).await;
    assert_eq!(
        (&flow["nodes"][0]["name"], &flow["nodes"][0]["rate"]),
        (&json!("app"), &json!(0.0))
    );

    commit(&site, "app", "input", 10).await;
    until(async || group().await["rate"].as_f64() > Some(0.0)).await;
}

#[tokio::test]
async fn a_csv_download_guards_formulas_and_leaves_numbers() {
    let numbers = ["12.50", "-12.50", "-5", "+5", "-.5", "-1.5E-3", "-9007199254740993"];
    let formulas = ["=1+1", "-1+A1", "-1-1", "-", "-inf", "-NaN", "-E1", "@5", "=5", "\t-5", "－5"];
    let records: Vec<_> = numbers.iter().chain(&formulas).map(|text| (*text, *text)).collect();
    let site = Site::start("");
    site.fill("balances", &records).await;
    let mut query = records_of("balances");
    query["formats"]["key"] = json!("text");
    let csv = site.console_as_node("").await.ok("records/download?csv", query).await;
    let keys: Vec<_> = csv.lines().skip(1).map(|line| line.split('"').nth(1).unwrap()).collect();
    let guarded = formulas.map(|text| format!("'{text}"));
    assert_eq!(keys[..numbers.len()], numbers);
    assert_eq!(keys[numbers.len()..], guarded);
    assert!(csv.contains(r#","-12.50","-12.50","#) && csv.contains(r#","'=5","'=5","#), "{csv}");
}
