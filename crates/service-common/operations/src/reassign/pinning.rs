//! Tells the controller whether the balancer may move a reassigned partition again. A plain reassignment pins it.

use crate::Error;
use crate::cluster::balancer;
use crate::layout::{Layout, unless_deleted};
use headwater_client::admin::{AlterPartitionReassignments, PartitionKey};
use headwater_client::{
    AdminClient, AdminError, Advice, Answers, Destination, Operation, Refusal, Subject,
};
use headwater_protocol::extension::balancer::Pinning;
use headwater_protocol::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
};
use headwater_protocol::messages::describe_topic_partitions::{
    Cursor, DescribeTopicPartitionsRequest, TopicRequest,
};
use headwater_types::BrokerId;
use std::collections::{BTreeMap, BTreeSet};

/// Starts or cancels reassignments. Apache Kafka ignores `pinning`.
pub async fn reassign(
    admin: &AdminClient,
    partitions: BTreeMap<PartitionKey, Option<Vec<BrokerId>>>,
    pinning: Option<Pinning>,
) -> BTreeMap<PartitionKey, Result<(), AdminError>> {
    let config = admin.client().config();
    let timeout = config.request_timeout.min(config.call_timeout);
    let timeout_ms = i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX);
    admin
        .run(Tagged { call: AlterPartitionReassignments { partitions, timeout_ms }, pinning })
        .await
}

/// Pins or unpins partitions without moving them.
pub async fn set(
    admin: &AdminClient,
    keys: Vec<PartitionKey>,
    pinning: Option<Pinning>,
) -> Result<(), Error> {
    if keys.is_empty() || matches!(balancer::find(admin).await, Ok(None)) {
        return Ok(());
    }
    // The request names the replicas, so old ones would undo a move.
    let layout = Layout::read(admin).await?;
    let resting =
        keys.into_iter().filter(|key| !layout.moving.contains_key(key)).filter_map(|key| {
            let replicas = layout.partitions.get(&key)?.replicas.clone();
            replicas
                .iter()
                .all(|id| layout.brokers.contains_key(id))
                .then_some((key, Some(replicas)))
        });
    let resting = resting.collect();
    for outcome in reassign(admin, resting, pinning).await.into_values() {
        unless_deleted(outcome)?;
    }
    Ok(())
}

/// The pinned partitions of some topics, as far as a broker tells them.
pub async fn pinned(
    admin: &AdminClient,
    topics: impl Iterator<Item = &str>,
) -> BTreeSet<PartitionKey> {
    let topics =
        topics.map(|name| TopicRequest { name: name.to_owned().into(), ..Default::default() });
    let mut request =
        DescribeTopicPartitionsRequest { topics: topics.collect(), ..Default::default() };
    Pinning::mark(&mut request.unknown_tagged_fields);
    let mut pins = BTreeSet::new();
    while !request.topics.is_empty()
        && let Ok(response) = admin.client().call(&Destination::AnyBroker, &request).await
    {
        for topic in &response.topics {
            let marked = topic
                .partitions
                .iter()
                .filter(|one| Pinning::is_marked(&one.unknown_tagged_fields));
            let name = topic.name.as_deref().unwrap_or_default();
            pins.extend(marked.map(|one| PartitionKey::new(name, one.partition_index)));
        }
        let position = |cursor: &Cursor| (cursor.topic_name.clone(), cursor.partition_index);
        let is_ahead = |next: &Cursor| Some(position(next)) > request.cursor.as_ref().map(position);
        let Some(next) = response.next_cursor.filter(is_ahead) else { break };
        request.cursor = Some(next);
    }
    pins
}

struct Tagged {
    call: AlterPartitionReassignments,
    pinning: Option<Pinning>,
}

impl Operation for Tagged {
    type Key = PartitionKey;
    type Value = ();
    type Request = AlterPartitionReassignmentsRequest;

    fn keys(&self) -> Vec<PartitionKey> {
        self.call.keys()
    }

    fn subject(&self, key: &PartitionKey) -> Subject {
        self.call.subject(key)
    }

    fn destination(&self, key: &PartitionKey) -> Destination {
        self.call.destination(key)
    }

    fn request(&self, keys: &[PartitionKey], version: i16) -> Result<Self::Request, &'static str> {
        let mut request = self.call.request(keys, version)?;
        if let Some(pinning) = self.pinning {
            pinning.add_to(&mut request.unknown_tagged_fields);
        }
        Ok(request)
    }

    fn answered(
        &self,
        keys: &[PartitionKey],
        response: AlterPartitionReassignmentsResponse,
        version: i16,
    ) -> Answers<Self> {
        self.call.answered(keys, response, version)
    }

    fn advice(&self, refusal: &Refusal) -> Advice {
        self.call.advice(refusal)
    }
}
