//! The brokers, topics and partitions of version 2.

use crate::call::{Call, answer};
use crate::lookup::only;
use crate::refusal::Outcome;
use headwater_client::admin::{ConfigResource, PartitionDescription};
use headwater_http::Operation;
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub(crate) async fn brokers(call: Call) -> Outcome {
    let ids: Vec<i32> = call.cluster().await?.brokers.iter().map(|broker| broker.id.0).collect();
    Ok(answer(&json!({ "brokers": ids })))
}

pub(crate) async fn topics(call: Call) -> Outcome {
    let topics = call.topics().await?;
    let names: Vec<_> = topics.iter().filter(|it| !it.internal).map(|it| &it.name).collect();
    Ok(answer(&names))
}

pub(crate) async fn topic(call: Call) -> Outcome {
    call.caller.need_topic(Operation::DescribeConfigs, call.name("topic"))?;
    let topic = call.topic().await?;
    let configs = only(call.configs(vec![ConfigResource::topic(&topic.name)]).await)?;
    let configs: BTreeMap<_, _> = configs.into_iter().map(|it| (it.name, it.value)).collect();
    let partitions: Value = topic.partitions.iter().map(described).collect();
    Ok(answer(&json!({ "name": topic.name, "configs": configs, "partitions": partitions })))
}

pub(crate) async fn partitions(call: Call) -> Outcome {
    Ok(answer(&call.topic().await?.partitions.iter().map(described).collect::<Value>()))
}

pub(crate) async fn partition(call: Call) -> Outcome {
    Ok(answer(&described(&call.partition().await?)))
}

pub(crate) async fn offsets(call: Call) -> Outcome {
    let (first, end) = call.offset_range(call.partition().await?.index).await?;
    Ok(answer(&json!({ "beginning_offset": first, "end_offset": end })))
}

fn described(partition: &PartitionDescription) -> Value {
    let replicas = partition.replicas.iter().map(|broker| {
        json!({
            "broker": broker.0,
            "leader": partition.leader == Some(*broker),
            "in_sync": partition.in_sync.contains(broker),
        })
    });
    json!({
        "partition": partition.index,
        "leader": partition.leader.map_or(-1, |leader| leader.0),
        "replicas": replicas.collect::<Value>(),
    })
}
