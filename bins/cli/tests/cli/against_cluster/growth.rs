//! The services' topics, and those with the default factor, gain replicas when a cluster grows.

use super::Cluster;
use headwater_client::{AdminClient, BrokerId};
use headwater_harness::wait::block_until;
use headwater_operations::services::{Grower, ServiceTopics};
use serde_json::json;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const CHANGELOG: &str = "_headwater-sql-default_query_A_1-sums-changelog";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_grow_the_topics_of_one_to_their_factors() {
    let mut cluster = Cluster::start(1);
    cluster.json(&format!("topic create _schemas connect-offsets {CHANGELOG} orders -p 2 -r 1"));
    cluster.json("perf produce _schemas --records 100");
    cluster.0.add_broker();
    cluster.0.add_broker();
    let warning = cluster.ends_with(1, "cluster health")["findings"][0].take();
    assert_eq!(warning["kind"], "service_few_replicas");
    assert_eq!(warning["subjects"], json!([CHANGELOG, "_schemas", "connect-offsets"]));

    let settings = [("offset.storage.replication.factor".to_owned(), "2".to_owned())].into();
    let mut topics = ServiceTopics::default();
    topics.add_registry(&settings);
    topics.add_connect(&settings);
    topics.add_sql(&settings);
    let admin =
        AdminClient::from_properties([("bootstrap.servers", cluster.0.bootstrap())]).unwrap();
    let mut nodes = [1, 2, 3].map(|id| Grower::new(BrokerId(id), topics.clone()));
    let (mut grown, began) = (BTreeMap::new(), Instant::now());
    let mut polls = tokio::time::interval(Duration::from_millis(200));
    while grown.len() < 6 {
        assert!(began.elapsed() < Duration::from_secs(120), "{grown:?}");
        for node in &mut nodes {
            for one in node.round(&admin).await.unwrap() {
                grown.insert((one.topic, one.partition), one.replicas);
            }
        }
        polls.tick().await;
    }
    cluster.json("cluster health --wait");
    cluster.json("partition reassign --execute");
    let listed = admin.list_topics().await.unwrap();
    let factors: Vec<_> = listed.iter().map(|one| (&*one.name, one.replication_factor)).collect();
    assert_eq!(factors, [(CHANGELOG, 3), ("_schemas", 3), ("connect-offsets", 2), ("orders", 1)]);
}

/// The balancer is off in these embedded brokers.
#[test]
fn a_default_topic_grows_by_itself_and_health_names_the_command_for_another() {
    let mut cluster = Cluster::start(1);
    cluster.json("topic create usual");
    cluster.json("topic create chosen --replication-factor 1");
    cluster.json("perf produce usual --records 100");
    cluster.0.add_broker();
    cluster.0.add_broker();
    let in_sync = |topic| cluster.partition(topic)["isr"].as_array().unwrap().len();
    block_until(|| match in_sync("usual") {
        3 => Ok(()),
        count => Err(format!("{count} replicas are in sync")),
    });
    cluster.json("perf produce usual --records 100");
    assert_eq!(cluster.partition("usual")["offsets"]["latest"], 200);

    let advice = cluster.json("cluster health --wait")["findings"][0].take();
    assert_eq!(
        (&advice["kind"], &advice["subjects"]),
        (&json!("few_replicas"), &json!(["chosen"]))
    );
    let command = advice["remedy"].as_str().unwrap().split('`').nth(1).unwrap();
    cluster.json(command.strip_prefix("headwater ").unwrap());
    assert_eq!(in_sync("chosen"), 3);
}
