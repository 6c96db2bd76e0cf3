//! The brokers, topics and partitions of version 2.

use crate::call::{Call, answer};
use crate::lookup::only;
use crate::refusal::Outcome;
use headwater_client::admin::{ConfigResource, OffsetSpec, PartitionDescription};
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub(super) async fn brokers(call: Call) -> Outcome {
    let ids: Vec<i32> = call.cluster().await?.brokers.iter().map(|broker| broker.id.0).collect();
    Ok(answer(&json!({ "brokers": ids })))
}

pub(super) async fn topics(call: Call) -> Outcome {
    let topics = call.shared.admin.list_topics().await?;
    let names: Vec<_> = topics.iter().filter(|it| !it.internal).map(|it| &it.name).collect();
    Ok(answer(&names))
}

pub(super) async fn topic(call: Call) -> Outcome {
    let topic = call.topic().await?;
    let configs = only(call.configs(vec![ConfigResource::topic(&topic.name)]).await)?;
    let configs: BTreeMap<_, _> = configs.into_iter().map(|it| (it.name, it.value)).collect();
    let partitions: Value = topic.partitions.iter().map(described).collect();
    Ok(answer(&json!({ "name": topic.name, "configs": configs, "partitions": partitions })))
}

pub(super) async fn partitions(call: Call) -> Outcome {
    Ok(answer(&call.topic().await?.partitions.iter().map(described).collect::<Value>()))
}

pub(super) async fn partition(call: Call) -> Outcome {
    Ok(answer(&described(&call.partition().await?)))
}

pub(super) async fn offsets(call: Call) -> Outcome {
    let index = call.partition().await?.index;
    let first = call.offsets(&[index], OffsetSpec::Earliest, false).await?;
    let end = call.offsets(&[index], OffsetSpec::Latest, false).await?;
    Ok(answer(&json!({ "beginning_offset": first.get(&index), "end_offset": end.get(&index) })))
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
