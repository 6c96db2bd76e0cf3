//! ListPartitionReassignments: the reassignments in progress (KIP-455).
//!
//! Tools treat an unlisted partition as fully reassigned. So the broker first catches up with the controller, because
//! another broker may just have begun the reassignment. For the same reason a hidden topic is listed under its alias, and a
//! request that names one is refused.

use super::support::{CLUSTER_NOT_ALLOWED, TOPIC_NOT_ALLOWED, early_refusal, outcome, refusal_of};
use crate::authorizer::Operation;
use crate::call::{AwaitCommand, Call, HandlerResult};
use headwater_metadata::command::{Command, ReassignPartitions};
use headwater_protocol::Refuse;
use headwater_protocol::messages::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use headwater_types::{BrokerId, ErrorCode};
use std::collections::BTreeSet;

pub(super) fn handle(
    call: &mut Call<'_>,
    request: ListPartitionReassignmentsRequest,
) -> HandlerResult<ListPartitionReassignmentsResponse> {
    let refusal = match call.allows_on_cluster(Operation::Describe) {
        false => Some((ErrorCode::ClusterAuthorizationFailed, Some(CLUSTER_NOT_ALLOWED))),
        true if request.topics.iter().flatten().any(|topic| !call.may_describe(&topic.name)) => {
            Some((ErrorCode::TopicAuthorizationFailed, Some(TOPIC_NOT_ALLOWED)))
        }
        true => early_refusal(0, request.timeout_ms),
    };
    if let Some((error, message)) = refusal {
        return HandlerResult::Now(request.refused(error, message));
    }
    // Send an empty reassignment as a barrier. It completes once this broker has applied all earlier metadata changes.
    let nothing =
        ReassignPartitions { partitions: Vec::new(), allow_replication_factor_change: false };
    call.command(Command::ReassignPartitions(nothing));
    let deadline_ms = Some(call.now.deadline_after(i64::from(request.timeout_ms)));
    AwaitCommand::park(deadline_ms, move |call, wake| {
        match outcome(wake, Some).map_err(refusal_of) {
            Ok(_) => list(call, &request),
            Err((error, message)) => request.refused(error, message),
        }
    })
}

fn list(
    call: &Call<'_>,
    request: &ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    let (image, mut named) = (&call.view.image, BTreeSet::new());
    for requested in request.topics.iter().flatten() {
        let Some(topic) = image.topic_named(&requested.name) else { continue };
        let exists =
            |index: &&i32| usize::try_from(**index).is_ok_and(|at| at < topic.partition_count());
        named.extend(
            requested.partition_indexes.iter().filter(exists).map(|&index| (topic.id, index)),
        );
    }
    let numbers = |brokers: &[BrokerId]| brokers.iter().map(|id| id.0).collect();
    let topics = image.topics_by_name().filter_map(|topic| {
        let partitions: Vec<_> = topic
            .partitions()
            .filter(|(_, partition)| partition.is_reassigning())
            .filter(|(index, _)| request.topics.is_none() || named.contains(&(topic.id, index.0)))
            .map(|(index, partition)| OngoingPartitionReassignment {
                partition_index: index.0,
                replicas: numbers(&partition.replicas),
                adding_replicas: numbers(&partition.adding_replicas),
                removing_replicas: numbers(&partition.removing_replicas),
                ..OngoingPartitionReassignment::default()
            })
            .collect();
        (!partitions.is_empty()).then(|| OngoingTopicReassignment {
            name: call.shown_topic(&topic.name, topic.id),
            partitions,
            ..OngoingTopicReassignment::default()
        })
    });
    ListPartitionReassignmentsResponse { topics: topics.collect(), ..Default::default() }
}
