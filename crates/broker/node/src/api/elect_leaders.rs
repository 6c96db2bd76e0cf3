//! ElectLeaders: asks the controller to elect the preferred leaders, or any live replica of a partition without a
//! leader.

use super::support::{
    CLUSTER_NOT_ALLOWED, RESPONSE_ITEMS_MAX, Refusal, code_and_message, outcome, refusal_of,
    refusal_of_size,
};
use crate::authorizer::Operation;
use crate::call::{AwaitCommand, Call, HandlerResult};
use crate::waiting::poll_until;
use headwater_metadata::command::{
    Command, CommandError, CommandReply, ElectLeaders, ElectionType, ItemResult,
};
use headwater_protocol::messages::elect_leaders::{
    ElectLeadersRequest, ElectLeadersResponse, PartitionResult, ReplicaElectionResult,
    TopicPartitions,
};
use headwater_types::topics::NAME_CHARS_MAX;
use headwater_types::{ErrorCode, PartitionIndex, TopicPartition};
use std::collections::BTreeMap;

/// How long a request waits for the leaders to transfer their leadership, in ms.
const TRANSFER_WAIT_MAX_MS: i64 = 10_000;

pub(super) fn handle(
    call: &mut Call<'_>,
    request: ElectLeadersRequest,
) -> HandlerResult<ElectLeadersResponse> {
    let named = request.topic_partitions.as_deref().unwrap_or_default();
    let election = match parse(call, &request, named) {
        Ok(election) => election,
        Err(refusal) => return HandlerResult::Now(error_response(call, named, &refusal)),
    };
    let mut results: Vec<_> = named.iter().map(|topic| initial_results(call, topic)).collect();
    let known = named.iter().flat_map(|topic| existing_partitions(call, topic));
    let partitions = request.topic_partitions.as_ref().map(|_| known.collect::<Vec<_>>());
    if partitions.as_ref().is_some_and(Vec::is_empty) {
        return HandlerResult::Now(response(results));
    }
    let are_named = partitions.is_some();
    call.command(Command::ElectLeaders(ElectLeaders { election, partitions }));
    let deadline_ms = call.now.deadline_after(i64::from(request.timeout_ms));
    AwaitCommand::park_then(Some(deadline_ms), move |call, wake| {
        let elected = outcome(wake, |reply| match reply {
            CommandReply::LeadersElected(elected) => Some(elected),
            _ => None,
        });
        let mut elected = elected.map_err(refusal_of);
        let error_code =
            elected.as_ref().err().map_or(0, |(error, _)| top_level_code(call, *error));
        let accepted = elected.iter().flatten().filter(|(_, result)| result.is_ok());
        let pending: Vec<_> = accepted.map(|(id, _)| *id).collect();
        let is_done = move |call: &Call<'_>| !pending.iter().any(|id| is_transferring(call, *id));
        let mut results = std::mem::take(&mut results);
        let until_ms = deadline_ms.min(call.now.deadline_after(TRANSFER_WAIT_MAX_MS));
        poll_until(call, until_ms, is_done, move |call| {
            if election == ElectionType::Preferred {
                for (id, result) in elected.iter_mut().flatten().filter(|(_, one)| one.is_ok()) {
                    *result = check_preferred(call, *id);
                }
            }
            match elected {
                Ok(elected) if !are_named => results = results_for_all_topics(call, elected),
                elected => apply_results(&mut results, elected),
            }
            ElectLeadersResponse { error_code, ..response(results) }
        })
    })
}

fn is_transferring(call: &Call<'_>, id: TopicPartition) -> bool {
    call.view.image.topic(id.topic).is_some_and(|topic| topic.next_leader(id.partition).is_some())
}

/// Whether the preferred leader has taken over.
fn check_preferred(call: &Call<'_>, id: TopicPartition) -> ItemResult<()> {
    let state = call.view.image.topic(id.topic).and_then(|topic| topic.partition(id.partition));
    let error = ErrorCode::PreferredLeaderNotAvailable;
    match state {
        Some(state) if state.has_preferred_leader() => Ok(()),
        Some(_) if is_transferring(call, id) => Err(CommandError::new(
            error,
            "The preferred leader takes over once it has all records and the leader can reach it.",
        )),
        _ => Err(error.into()),
    }
}

fn response(replica_election_results: Vec<ReplicaElectionResult>) -> ElectLeadersResponse {
    ElectLeadersResponse { replica_election_results, ..ElectLeadersResponse::default() }
}

/// The top-level error code. Version 0 has only per-partition errors.
fn top_level_code(call: &Call<'_>, error: ErrorCode) -> i16 {
    if call.api_version == 0 { 0 } else { error.code() }
}

fn parse(
    call: &Call<'_>,
    request: &ElectLeadersRequest,
    named: &[TopicPartitions],
) -> Result<ElectionType, Refusal> {
    if !call.allows_on_cluster(Operation::Alter) {
        return Err((ErrorCode::ClusterAuthorizationFailed, Some(CLUSTER_NOT_ALLOWED)));
    }
    let partitions: usize = named.iter().map(|topic| topic.partitions.len()).sum();
    if let Some(refusal) = refusal_of_size(partitions.max(named.len())) {
        return Err(refusal);
    }
    if request.timeout_ms <= 0 {
        return Err((ErrorCode::RequestTimedOut, None));
    }
    match request.election_type {
        0 => Ok(ElectionType::Preferred),
        1 => Ok(ElectionType::Unclean),
        other => {
            let text = format!("Unknown election type {other}");
            Err((ErrorCode::InvalidRequest, Some(text.into())))
        }
    }
}

/// A response with the same error for every requested partition.
fn error_response(
    call: &Call<'_>,
    named: &[TopicPartitions],
    refusal: &Refusal,
) -> ElectLeadersResponse {
    let topics = named.iter().take(RESPONSE_ITEMS_MAX).map(|topic| ReplicaElectionResult {
        topic: topic.topic.clone(),
        partition_result: topic
            .partitions
            .iter()
            .take(RESPONSE_ITEMS_MAX)
            .map(|index| result(*index, refusal.clone()))
            .collect(),
        ..ReplicaElectionResult::default()
    });
    ElectLeadersResponse {
        error_code: top_level_code(call, refusal.0),
        replica_election_results: topics.collect(),
        ..ElectLeadersResponse::default()
    }
}

/// Builds a topic's results before the controller is asked. Unknown partitions get UNKNOWN_TOPIC_OR_PARTITION, and the
/// others have no error yet.
fn initial_results(call: &Call<'_>, requested: &TopicPartitions) -> ReplicaElectionResult {
    let topic = call.view.image.topic_named(&requested.topic);
    // Each partition's message quotes the name, so an overlong one is cut.
    let name: String = requested.topic.chars().take(NAME_CHARS_MAX).collect();
    let partitions = requested.partitions.iter().map(|&index| {
        let text = match topic.map(|topic| topic.partition(PartitionIndex(index)).is_some()) {
            None => format!("No such topic as {name}"),
            Some(false) => format!("No such partition as {name}-{index}"),
            Some(true) => return result(index, (ErrorCode::None, None)),
        };
        result(index, (ErrorCode::UnknownTopicOrPartition, Some(text.into())))
    });
    ReplicaElectionResult {
        topic: requested.topic.clone(),
        partition_result: partitions.collect(),
        ..ReplicaElectionResult::default()
    }
}

/// The requested partitions that exist, in request order.
fn existing_partitions(call: &Call<'_>, requested: &TopicPartitions) -> Vec<TopicPartition> {
    let Some(topic) = call.view.image.topic_named(&requested.topic) else { return Vec::new() };
    let indexes = requested.partitions.iter().copied().map(PartitionIndex);
    let known = indexes.filter(|index| topic.partition(*index).is_some());
    known.map(|partition| TopicPartition { topic: topic.id, partition }).collect()
}

/// Fills in the controller's result for each partition that has no error yet, or the error of the whole command.
fn apply_results(
    results: &mut [ReplicaElectionResult],
    elected: Result<Vec<(TopicPartition, ItemResult<()>)>, Refusal>,
) {
    let partitions = results.iter_mut().flat_map(|topic| &mut topic.partition_result);
    let open = partitions.filter(|one| one.error_code == ErrorCode::None.code());
    let (elected, refusal) = match elected {
        Ok(elected) => (elected, (ErrorCode::UnknownServerError, None)),
        Err(refusal) => (Vec::new(), refusal),
    };
    let mut outcomes = elected.into_iter().map(|(_, outcome)| code_and_message(outcome));
    for one in open {
        *one = result(one.partition_id, outcomes.next().unwrap_or_else(|| refusal.clone()));
    }
}

/// Builds the results of a request for all partitions. They list every topic, but only the partitions that needed an
/// election. A hidden topic is listed only if it has such a partition.
fn results_for_all_topics(
    call: &Call<'_>,
    elected: Vec<(TopicPartition, ItemResult<()>)>,
) -> Vec<ReplicaElectionResult> {
    let mut by_topic: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (topic_partition, outcome) in elected {
        let (error, message) = code_and_message(outcome);
        let message = message.map(|text| call.shown_text(&text));
        by_topic
            .entry(topic_partition.topic)
            .or_default()
            .push(result(topic_partition.partition.0, (error, message)));
    }
    let topics = call.view.image.topics_by_name().filter_map(|topic| {
        let partition_result = by_topic.remove(&topic.id).unwrap_or_default();
        if partition_result.is_empty() && !call.may_describe(&topic.name) {
            return None;
        }
        Some(ReplicaElectionResult {
            topic: call.shown_topic(&topic.name, topic.id),
            partition_result,
            ..ReplicaElectionResult::default()
        })
    });
    topics.collect()
}

fn result(partition_id: i32, (error, error_message): Refusal) -> PartitionResult {
    PartitionResult {
        partition_id,
        error_code: error.code(),
        error_message,
        ..PartitionResult::default()
    }
}
