//! Topics, with their partitions, replicas and reassignments.

use super::ALL;
use super::resource::{Resource, collection};
use crate::call::{Call, answer, no_content};
use crate::lenient;
use crate::lookup::only;
use crate::members::{Members, NAME_AND_VALUE};
use crate::refusal::{Outcome, Refusal};
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use headwater_client::BrokerId;
use headwater_client::admin::{
    CreatePartitions, CreateTopics, DeleteTopics, MorePartitions, NewTopic, PartitionDescription,
    TopicDescription, TopicKey,
};
use headwater_http::Operation;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const CREATION: Members = Members {
    known: &[
        "topic_name",
        "partitions_count",
        "replication_factor",
        "replicas_assignments",
        "configs",
        "validate_only",
    ],
    prefixes: &["parti", "replic", "config", "retention", "cleanup", "valid", "dry"],
};
const GROWTH: Members = Members { known: &["partitions_count"], prefixes: &["valid", "dry"] };

#[derive(Deserialize)]
struct Creation {
    topic_name: String,
    #[serde(default, deserialize_with = "lenient::optional")]
    partitions_count: Option<i32>,
    #[serde(default, deserialize_with = "lenient::optional")]
    replication_factor: Option<i16>,
    replicas_assignments: Option<Assignments>,
    configs: Option<Vec<Box<RawValue>>>,
    validate_only: Option<bool>,
}

/// Confluent's manual has the list, and its proxy reads the map.
#[derive(Deserialize)]
#[serde(untagged, expecting = "replicas_assignments must give the broker_ids of each partition_id")]
enum Assignments {
    List(Vec<Assignment>),
    Map(BTreeMap<String, Vec<i32>>),
}

impl Assignments {
    fn into_list(self) -> Outcome<Vec<Assignment>> {
        let entry = |(index, broker_ids): (String, _)| match index.parse() {
            Ok(partition_id) => Ok(Assignment { partition_id, broker_ids }),
            Err(_) => Err(Refusal::new(422, format_args!("{index} is no partition's number"))),
        };
        match self {
            Self::List(list) => Ok(list),
            Self::Map(map) => map.into_iter().map(entry).collect(),
        }
    }
}

#[derive(Deserialize)]
struct Assignment {
    partition_id: i32,
    broker_ids: Vec<i32>,
}

#[derive(Deserialize)]
struct Setting {
    name: String,
    #[serde(default, deserialize_with = "lenient::text")]
    value: Option<String>,
}

#[derive(Deserialize)]
struct Growth {
    #[serde(deserialize_with = "lenient::number")]
    partitions_count: i32,
}

/// Confluent's list has the one spelling, and its single topic has the other.
#[derive(Deserialize)]
struct Wishes {
    #[serde(alias = "includeAuthorizedOperations")]
    include_authorized_operations: Option<String>,
}

#[derive(Deserialize)]
struct OffsetWishes {
    offset_type: Option<String>,
}

/// The operations that an answer must check for `authorized_operations`. Without ACLs there are none.
fn asked_operations(call: &Call) -> &'static [Operation] {
    use Operation::*;
    let wish = call.query::<Wishes>().ok().and_then(|it| it.include_authorized_operations);
    match call.caller.is_enforced() && wish.is_some_and(|it| it.eq_ignore_ascii_case("true")) {
        true => &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs],
        false => &[],
    }
}

/// The facts of a topic that its resource shows.
struct Summary<'a> {
    name: &'a str,
    is_internal: bool,
    partitions: usize,
    replicas: usize,
}

impl<'a> Summary<'a> {
    fn of(topic: &'a TopicDescription) -> Self {
        let replicas =
            topic.partitions.iter().map(|it| it.replicas.len()).min().unwrap_or_default();
        let (name, partitions) = (&topic.name, topic.partitions.len());
        Self { name, is_internal: topic.internal, partitions, replicas }
    }

    fn describe(&self, call: &Call, cluster: &Resource) -> Value {
        let topic = headwater_http::Resource::Topic(self.name);
        let allowed = asked_operations(call).iter().filter(|it| call.caller.allows(**it, topic));
        let own = cluster.topic(self.name);
        let fields = json!({
            "is_internal": self.is_internal,
            "replication_factor": self.replicas,
            "partitions_count": self.partitions,
            "partitions": own.link_to("/partitions"),
            "configs": own.link_to("/configs"),
            "partition_reassignments": own.link_to("/partitions/-/reassignment"),
            "authorized_operations": allowed.map(|it| it.name()).collect::<Value>(),
        });
        own.describe("KafkaTopic", fields)
    }
}

pub(crate) async fn list(call: Call) -> Outcome {
    let (cluster, topics) = (Resource::cluster(&call), call.topics().await?);
    let described = topics.iter().filter(|topic| !topic.internal).map(|topic| {
        let (name, partitions, replicas) =
            (&topic.name, topic.partitions, topic.replication_factor);
        Summary { name, is_internal: false, partitions, replicas }.describe(&call, &cluster)
    });
    Ok(collection(&call, "KafkaTopic", described))
}

pub(crate) async fn one(call: Call) -> Outcome {
    Ok(answer(&Summary::of(&call.topic().await?).describe(&call, &Resource::cluster(&call))))
}

pub(crate) async fn create(call: Call) -> Outcome {
    let wanted: Creation = call.json()?;
    CREATION.check(&call.body)?;
    let mut configs = Vec::new();
    for entry in wanted.configs.into_iter().flatten() {
        match serde_json::from_str::<Setting>(entry.get())? {
            Setting { name, value: Some(value) } => configs.push((name, value)),
            Setting { value: None, .. } => NAME_AND_VALUE.check(entry.get().as_bytes())?,
        }
    }
    let (name, validate_only) = (&wanted.topic_name, wanted.validate_only.unwrap_or_default());
    call.caller.need_topic(Operation::Create, name)?;
    let assignment = wanted.replicas_assignments.map(Assignments::into_list).transpose()?;
    let new = NewTopic {
        partitions: wanted.partitions_count,
        replication_factor: wanted.replication_factor,
        assignment: assignment
            .into_iter()
            .flatten()
            .map(|it| (it.partition_id, it.broker_ids.into_iter().map(BrokerId).collect()))
            .collect(),
        configs: configs.into_iter().collect(),
    };
    let topics = [(name.clone(), new)].into();
    let creation = CreateTopics { topics, validate_only, ..Default::default() };
    let mut created = only(call.shared.admin.create_topics(creation).await)?;
    // A broker tells its defaults only to a client with this permission.
    if !call.caller.allows(Operation::DescribeConfigs, headwater_http::Resource::Topic(name)) {
        (created.partitions, created.replication_factor) = (None, None);
    }
    let count = |number: Option<i32>| number.and_then(|it| it.try_into().ok()).unwrap_or_default();
    let partitions = count(created.partitions.or(wanted.partitions_count));
    let replicas = count(created.replication_factor.or(wanted.replication_factor).map(i32::from));
    let cluster = Resource::cluster(&call);
    let body = answer(
        &Summary { name, is_internal: false, partitions, replicas }.describe(&call, &cluster),
    );
    Ok(match validate_only {
        true => body,
        false => (StatusCode::CREATED, [(header::LOCATION, cluster.topic(name).url)], body)
            .into_response(),
    })
}

pub(crate) async fn grow(call: Call) -> Outcome {
    let (Growth { partitions_count: total }, topic) = (call.json()?, call.topic().await?);
    GROWTH.check(&call.body)?;
    let topics = [(topic.name.clone(), MorePartitions { total, assignment: None })].into();
    only(
        call.shared
            .admin
            .create_partitions(CreatePartitions { topics, ..Default::default() })
            .await,
    )?;
    // A broker may not know the new partitions yet.
    let partitions = usize::try_from(total).unwrap_or_default();
    Ok(answer(
        &Summary { partitions, ..Summary::of(&topic) }.describe(&call, &Resource::cluster(&call)),
    ))
}

pub(crate) async fn delete(call: Call) -> Outcome {
    if !call.caller.allows(Operation::Delete, headwater_http::Resource::Cluster) {
        // DELETE implies DESCRIBE, but another ACL may deny that.
        call.caller.need_topic(Operation::Delete, call.name("topic"))?;
        call.caller.need_topic(Operation::Describe, call.name("topic"))?;
    }
    let topics = vec![TopicKey::Name(call.topic_name()?.to_owned())];
    only(call.shared.admin.delete_topics(DeleteTopics { topics, ..Default::default() }).await)?;
    Ok(no_content())
}

pub(crate) async fn partitions(call: Call) -> Outcome {
    let (own, topic) = (Resource::cluster(&call).topic(call.name("topic")), call.topic().await?);
    let described = topic.partitions.iter().map(|it| describe_partition(&own, it));
    Ok(collection(&call, "KafkaPartition", described))
}

pub(crate) async fn partition(call: Call) -> Outcome {
    let topic = Resource::cluster(&call).topic(call.name("topic"));
    Ok(answer(&describe_partition(&topic, &call.partition().await?)))
}

pub(crate) async fn offsets(call: Call) -> Outcome {
    const BOTH: &str = "earliest_and_latest";
    if call.query::<OffsetWishes>()?.offset_type.is_some_and(|it| it != BOTH) {
        return Err(Refusal::new(400, format_args!("The only offset_type is {BOTH}")));
    }
    let index = call.partition().await?.index;
    let (first, end) = call.offset_range(index).await?;
    let own = Resource::cluster(&call).topic(call.name("topic")).partition(index).offsets(BOTH);
    let fields = json!({ "earliest_offset": first, "latest_offset": end });
    Ok(answer(&own.describe("KafkaPartitionWithOffsets", fields)))
}

fn describe_partition(topic: &Resource, partition: &PartitionDescription) -> Value {
    let own = topic.partition(partition.index);
    let fields = json!({
        "leader": partition.leader.map(|id| own.link_to(&format!("/replicas/{}", id.0))),
        "replicas": own.link_to("/replicas"),
        "reassignment": own.link_to("/reassignment"),
    });
    own.describe("KafkaPartition", fields)
}

pub(crate) async fn replicas(call: Call) -> Outcome {
    let (cluster, partition) = (Resource::cluster(&call), call.partition().await?);
    let describe = |id: &BrokerId| describe_replica(&cluster, call.name("topic"), &partition, *id);
    Ok(collection(&call, "KafkaReplica", partition.replicas.iter().map(describe)))
}

pub(crate) async fn replica(call: Call) -> Outcome {
    let (id, partition) = (BrokerId(call.number("broker")?), call.partition().await?);
    if !partition.replicas.contains(&id) {
        return Err(Refusal::new(404, format_args!("The broker {} has no such replica", id.0)));
    }
    Ok(answer(&describe_replica(&Resource::cluster(&call), call.name("topic"), &partition, id)))
}

pub(super) fn describe_replica(
    cluster: &Resource,
    topic: &str,
    partition: &PartitionDescription,
    broker: BrokerId,
) -> Value {
    let fields = json!({
        "is_leader": partition.leader == Some(broker),
        "is_in_sync": partition.in_sync.contains(&broker),
        "broker": cluster.broker(broker.0).link(),
    });
    let above = cluster.topic(topic).partition(partition.index);
    above.child("replicas", "replica", "broker_id", broker.0).describe("KafkaReplica", fields)
}

/// Answers with a list if the path has `-` as its partition.
pub(crate) async fn reassignments(call: Call) -> Outcome {
    const KIND: &str = "KafkaReassignment";
    let (cluster, topic) = (Resource::cluster(&call), call.name("topic"));
    let index = (call.name("partition") != ALL).then(|| call.number("partition")).transpose()?;
    if topic != ALL {
        call.caller.need_topic(Operation::Describe, topic)?;
        call.topic().await?;
    }
    let moves = call.shared.admin.list_partition_reassignments(Default::default()).await?;
    let ids = |brokers: &[BrokerId]| brokers.iter().map(|id| id.0).collect::<Value>();
    let mut described = moves
        .iter()
        .filter(|(key, _)| topic == ALL || key.topic == topic)
        .filter(|(key, _)| call.caller.may_describe(&key.topic))
        .filter(|(key, _)| index.is_none_or(|index| index == key.partition))
        .map(|(key, moving)| {
            let above = cluster.topic(&key.topic).partition(key.partition);
            let fields = json!({
                "adding_replicas": ids(&moving.adding),
                "removing_replicas": ids(&moving.removing),
                "replicas": above.link_to("/replicas"),
            });
            above.single("reassignment").describe(KIND, fields)
        });
    match index {
        None => Ok(collection(&call, KIND, described)),
        Some(_) => described
            .next()
            .map(|one| answer(&one))
            .ok_or_else(|| Refusal::new(404, "The partition has no reassignment")),
    }
}
