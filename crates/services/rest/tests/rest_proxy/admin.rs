//! The metadata of version 2, and the resources of version 3.

use crate::support::*;
use serde_json::{Value, json};
use std::collections::BTreeSet;

fn links(value: &Value, found: &mut Vec<String>) {
    match value {
        Value::String(text) if text.starts_with("http://127") => found.push(text.clone()),
        Value::Array(items) => items.iter().for_each(|item| links(item, found)),
        // One config of each list is enough.
        Value::Object(list)
            if list.get("kind").is_some_and(|it| it.to_string().contains("ConfigList")) =>
        {
            links(&list["data"][0], found);
        }
        Value::Object(fields) => fields.values().for_each(|field| links(field, found)),
        _ => {}
    }
}

#[tokio::test]
async fn version_2_describes_topics() {
    let site = Site::start(&[]).await;
    site.fill(1, 0..3).await;
    let broker = site.get("/brokers").await["brokers"][0].clone();
    assert!(site.get("/topics").await.as_array().unwrap().contains(&json!("t")));
    let replicas = json!([{"broker": broker, "leader": true, "in_sync": true}]);
    let partition = json!({"partition": 1, "leader": broker, "replicas": replicas});
    let topic = site.get("/topics/t").await;
    assert_eq!(
        (&topic["configs"]["cleanup.policy"], &topic["partitions"][1]),
        (&json!("delete"), &partition)
    );
    assert_eq!(site.get("/topics/t/partitions").await[1], partition);
    assert_eq!(site.get("/topics/t/partitions/1").await, partition);
    let offsets = json!({"beginning_offset": 0, "end_offset": 3});
    assert_eq!(site.get("/topics/t/partitions/1/offsets").await, offsets);
    let range = site.get("~/topics/t/partitions/1/offset").await;
    let facts = ["kind", "partition_id", "earliest_offset", "latest_offset"].map(|it| &range[it]);
    assert_eq!(json!(facts), json!(["KafkaPartitionWithOffsets", 1, 0, 3]));
    let other_type = "~/topics/t/partitions/1/offset?offset_type=newest";
    assert_eq!(site.refused("GET", other_type, Value::Null).await, 400);
    for (path, expected) in
        [("/topics/absent", 40403), ("/topics/t/partitions/2", 40402), ("/nothing", 404)]
    {
        assert_eq!(site.refused("GET", path, Value::Null).await, expected);
    }
    assert_eq!(site.refused("DELETE", "/topics/t", Value::Null).await, 405);
}

#[tokio::test]
async fn every_link_of_version_3_leads_to_its_resource() {
    let site = Site::start(&[]).await;
    site.fill(0, 0..3).await;
    let one = site.instance(json!({"format": "json", "auto.commit.enable": false})).await;
    site.ok("POST", &format!("{one}/subscription"), json!({"topics": ["t"]})).await;
    site.fetch(&one, "", 3).await;
    let offsets = json!([{"topic": "t", "partition": 0, "offset": 0}, {"topic": "t", "partition": 1, "offset": -1}]);
    site.ok("POST", &format!("{one}/offsets"), json!({"offsets": offsets})).await;
    site.ok("PUT", "~/broker-configs/log.retention.ms", json!({"value": "77000000"})).await;
    site.expect("~/broker-configs/log.retention.ms", "/config_type", "BROKER".into()).await;
    site.expect("~/consumer-groups/g", "/state", "STABLE".into()).await;
    assert_eq!(site.get("~/consumer-groups/g").await["is_mixed_consumer_group"], false);

    let summary = site.get("~/consumer-groups/g/lag-summary").await;
    let facts = ["total_lag", "max_lag", "max_lag_partition_id", "max_lag_client_id"]
        .map(|it| &summary[it]);
    assert_eq!(json!(facts), json!([2, 2, 0, "headwater-rest"]));
    let lags = site.get("~/consumer-groups/g/lags").await;
    assert_eq!(column(lags["data"].as_array().unwrap(), "/log_end_offset"), json!([3, 0]));

    let (mut open, mut seen, mut kinds) =
        (vec![site.proxy.url() + "/v3/clusters"], BTreeSet::new(), BTreeSet::new());
    while let Some(url) = open.pop() {
        let path = url.strip_prefix(&site.proxy.url()).unwrap();
        // The broker has no authorizer, no partition moves, and the internal topic has many partitions.
        let is_single_move = path.ends_with("/reassignment") && !path.ends_with("-/reassignment");
        if path.ends_with("/acls")
            || is_single_move
            || path.contains("/__")
            || !seen.insert(url.clone())
        {
            continue;
        }
        let resource = site.get(path).await;
        assert_eq!(resource["metadata"]["self"], url);
        kinds.insert(resource["kind"].as_str().unwrap().replace("Kafka", ""));
        links(&resource, &mut open);
    }
    let expected = "Broker BrokerConfig BrokerConfigList BrokerList Cluster ClusterConfig ClusterConfigList ClusterList \
        Consumer ConsumerAssignment ConsumerAssignmentList ConsumerGroup ConsumerGroupLagSummary ConsumerGroupList \
        ConsumerLag ConsumerList Partition PartitionList ReassignmentList Replica ReplicaList Topic TopicConfig \
        TopicConfigList TopicList";
    assert_eq!(Vec::from_iter(kinds).join(" "), expected);
    for absent in [
        "/v3/clusters/other",
        "~/brokers/77",
        "~/consumer-groups/absent",
        "~/topics/t/partitions/0/reassignment",
    ] {
        assert_eq!(site.refused("GET", absent, Value::Null).await, 404, "{absent}");
    }
}

#[tokio::test]
async fn version_3_changes_topics_and_configs() {
    let site = Site::start(&[]).await;
    let mut new = json!({"topic_name": "n", "configs": [{"name": "retention.ms", "value": "5000"}], "validate_only": true});
    assert_eq!(site.json("POST", "~/topics", new.clone()).await.0, 200);
    assert_eq!(site.refused("GET", "~/topics/n", Value::Null).await, 40403);
    new["validate_only"] = false.into();
    let (status, created) = site.json("POST", "~/topics", new.clone()).await;
    assert_eq!((status, &created["partitions_count"]), (201, &json!(1)));
    let name = format!("crn:///kafka={}/topic=n", created["cluster_id"].as_str().unwrap());
    assert_eq!(created["metadata"]["resource_name"], name);
    assert_eq!(site.refused("POST", "~/topics", new).await, 40002);

    let retention = "~/topics/n/configs/retention.ms";
    site.expect(retention, "/source", "DYNAMIC_TOPIC_CONFIG".into()).await;
    assert_eq!(site.refused("PUT", retention, json!({"value": "long"})).await, 40002);
    assert_eq!(site.refused("PUT", retention, json!({})).await, 422);
    let changes = json!([{"name": "retention.ms", "operation": "DELETE"}, {"name": "cleanup.policy", "value": "compact"}]);
    site.ok("POST", "~/topics/n/configs:alter", json!({"data": changes})).await;
    site.expect(retention, "/is_default", true.into()).await;
    site.expect("~/topics/n/configs/cleanup.policy", "/value", "compact".into()).await;
    site.ok("DELETE", "~/topics/n/configs/cleanup.policy", Value::Null).await;
    site.expect("~/topics/n/configs/cleanup.policy", "/value", "delete".into()).await;
    let all = site.get("~/topics/-/configs").await;
    assert!(all["data"].as_array().unwrap().iter().any(|config| config["topic_name"] == "n"));

    let broker = site.get("~/brokers/-/configs").await["data"][0]["broker_id"].clone();
    let changes = json!({"data": [{"name": "log.retention.ms", "value": "77000000"}]});
    site.ok("POST", &format!("~/brokers/{broker}/configs:alter"), changes).await;
    let config = format!("~/brokers/{broker}/configs/log.retention.ms");
    site.expect(&config, "/source", "DYNAMIC_BROKER_CONFIG".into()).await;

    site.fill(1, [1]).await;
    assert_eq!(
        site.ok("PATCH", "~/topics/t", json!({"partitions_count": 3})).await["partitions_count"],
        3
    );
    site.expect("~/topics/t", "/partitions_count", 3.into()).await;
    site.fill(2, [1]).await;
    site.ok("DELETE", "~/topics/n", Value::Null).await;
    site.expect("~/topics/n", "/error_code", 40403.into()).await;
}
