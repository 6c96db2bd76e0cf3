//! The cluster and its brokers.

use super::resource::{Resource, collection};
use super::topics;
use crate::call::{Call, answer};
use crate::refusal::{Outcome, Refusal, code};
use headwater_client::admin::BrokerDescription;
use serde_json::{Value, json};

pub(crate) async fn clusters(call: Call) -> Outcome {
    Ok(collection(&call, "KafkaCluster", [describe_cluster(&call).await?].into_iter()))
}

pub(crate) async fn cluster(call: Call) -> Outcome {
    Ok(answer(&describe_cluster(&call).await?))
}

async fn describe_cluster(call: &Call) -> Outcome<Value> {
    let (own, controller) = (Resource::cluster(call), call.cluster().await?.controller);
    let fields = json!({
        "controller": controller.map(|id| own.broker(id.0).link()),
        "acls": own.link_to("/acls"),
        "brokers": own.link_to("/brokers"),
        "broker_configs": own.link_to("/broker-configs"),
        "consumer_groups": own.link_to("/consumer-groups"),
        "topics": own.link_to("/topics"),
        "partition_reassignments": own.link_to("/topics/-/partitions/-/reassignment"),
    });
    Ok(own.describe("KafkaCluster", fields))
}

pub(crate) async fn list(call: Call) -> Outcome {
    let (cluster, brokers) = (Resource::cluster(&call), call.cluster().await?.brokers);
    Ok(collection(&call, "KafkaBroker", brokers.iter().map(|it| describe(&cluster, it))))
}

pub(crate) async fn one(call: Call) -> Outcome {
    Ok(answer(&describe(&Resource::cluster(&call), &find(&call).await?)))
}

pub(crate) async fn replicas(call: Call) -> Outcome {
    let (cluster, id) = (Resource::cluster(&call), find(&call).await?.id);
    let names = call.topics().await?.into_iter().map(|topic| topic.name);
    let mut replicas = Vec::new();
    for (name, topic) in call.shared.admin.describe_topics(names.collect::<Vec<_>>()).await {
        let topic = match topic.map_err(Refusal::from) {
            Err(deleted) if deleted.error_code == code::UNKNOWN_TOPIC_OR_PARTITION => continue,
            topic => topic?,
        };
        let held = topic.partitions.iter().filter(|partition| partition.replicas.contains(&id));
        replicas.extend(held.map(|it| topics::describe_replica(&cluster, &name, it, id)));
    }
    Ok(collection(&call, "KafkaReplica", replicas.into_iter()))
}

pub(super) async fn find(call: &Call) -> Outcome<BrokerDescription> {
    let id = call.number("broker")?;
    let found = call.cluster().await?.brokers.into_iter().find(|broker| broker.id.0 == id);
    found.ok_or_else(|| Refusal::new(404, format_args!("The cluster has no broker {id}")))
}

fn describe(cluster: &Resource, broker: &BrokerDescription) -> Value {
    let own = cluster.broker(broker.id.0);
    let fields = json!({
        "host": broker.host,
        "port": broker.port,
        "rack": broker.rack,
        "configs": own.link_to("/configs"),
        "partition_replicas": own.link_to("/partition-replicas"),
    });
    own.describe("KafkaBroker", fields)
}
