//! AlterPartitionReassignments: asks the controller to move partitions to other brokers, or to cancel such moves
//! (KIP-455).

use super::support::{CLUSTER_NOT_ALLOWED, code_and_message, early_refusal, outcome, refusal_of};
use crate::authorizer::Operation;
use crate::call::{AwaitCommand, Call, HandlerResult};
use headwater_metadata::command::{
    Command, CommandReply, ItemResult, ReassignPartitions, Reassignment,
};
use headwater_metadata::decide::check_nodes_support;
use headwater_metadata::limits::REPLICAS_PER_PARTITION_MAX;
use headwater_metadata::version;
use headwater_protocol::Refuse;
use headwater_protocol::extension::balancer::Pinning;
use headwater_protocol::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
    ReassignablePartitionResponse, ReassignableTopic, ReassignableTopicResponse,
};
use headwater_types::topics::NAME_CHARS_MAX;
use headwater_types::{BrokerId, ErrorCode, PartitionIndex};

pub(super) fn handle(
    call: &mut Call<'_>,
    request: AlterPartitionReassignmentsRequest,
) -> HandlerResult<AlterPartitionReassignmentsResponse> {
    let count = request.topics.iter().map(|topic| topic.partitions.len()).sum();
    let refusal = match call.allows_on_cluster(Operation::Alter) {
        false => Some((ErrorCode::ClusterAuthorizationFailed, Some(CLUSTER_NOT_ALLOWED))),
        true => early_refusal(request.topics.len().max(count), request.timeout_ms),
    };
    if let Some((error, message)) = refusal {
        return HandlerResult::Now(request.refused(error, message));
    }
    let command = ReassignPartitions {
        partitions: request.topics.iter().flat_map(reassignments_of).collect(),
        allow_replication_factor_change: request.allow_replication_factor_change,
    };
    match Pinning::find_in(&request.unknown_tagged_fields) {
        // While a node is too old for this command, the ordinary one pins nothing either.
        Some(pinning) if check_nodes_support(&call.view.image, version::BALANCER).is_ok() => {
            call.command(Command::ReassignPlanned { command, unpins: pinning == Pinning::Unpin });
        }
        _ => call.command(Command::ReassignPartitions(command)),
    }
    let deadline_ms = Some(call.now.deadline_after(i64::from(request.timeout_ms)));
    AwaitCommand::park(deadline_ms, move |_, wake| {
        let results = outcome(wake, |reply| match reply {
            CommandReply::PartitionsReassigned(results) | CommandReply::Items(results)
                if results.len() == count =>
            {
                Some(results)
            }
            _ => None,
        });
        match results.map_err(refusal_of) {
            Ok(results) => response(&request, results),
            Err((error, message)) => request.refused(error, message),
        }
    })
}

/// Converts a topic's requested reassignments for the controller. An overlong topic name or replica list is truncated
/// to just above its limit, so the command's size is bounded and the controller still rejects the partition.
fn reassignments_of(topic: &ReassignableTopic) -> impl Iterator<Item = Reassignment> {
    let brokers = |ids: &[i32]| {
        ids.iter().copied().map(BrokerId).take(REPLICAS_PER_PARTITION_MAX + 1).collect()
    };
    topic.partitions.iter().map(move |requested| Reassignment {
        topic: topic.name.chars().take(NAME_CHARS_MAX + 1).collect(),
        partition: PartitionIndex(requested.partition_index),
        replicas: requested.replicas.as_deref().map(brokers),
    })
}

fn response(
    request: &AlterPartitionReassignmentsRequest,
    results: Vec<ItemResult<()>>,
) -> AlterPartitionReassignmentsResponse {
    let mut results = results.into_iter().map(code_and_message);
    let responses = request.topics.iter().map(|topic| {
        let answered = topic.partitions.iter().zip(&mut results);
        let partitions =
            answered.map(|(requested, (error, error_message))| ReassignablePartitionResponse {
                partition_index: requested.partition_index,
                error_code: error.code(),
                error_message,
                ..ReassignablePartitionResponse::default()
            });
        ReassignableTopicResponse {
            name: topic.name.clone(),
            partitions: partitions.collect(),
            ..ReassignableTopicResponse::default()
        }
    });
    AlterPartitionReassignmentsResponse {
        allow_replication_factor_change: request.allow_replication_factor_change,
        responses: responses.collect(),
        ..AlterPartitionReassignmentsResponse::default()
    }
}
