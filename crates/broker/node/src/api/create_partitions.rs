//! CreatePartitions: adds partitions to topics, or only validates the request.

use super::support::{
    RESPONSE_ITEMS_MAX, Refusal, code_and_message, early_refusal, outcome, refusal_of, repeated,
};
use crate::authorizer::Operation;
use crate::call::{AwaitCommand, Call, HandlerResult};
use crate::clients::quotas::Excess;
use headwater_metadata::command::{Command, CommandReply, CreatePartitions, MorePartitions};
use headwater_protocol::messages::create_partitions::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreatePartitionsTopic,
    CreatePartitionsTopicResult,
};
use headwater_protocol::wire::Str;
use headwater_types::{BrokerId, ErrorCode};
use std::collections::BTreeSet;

/// First version whose clients know THROTTLING_QUOTA_EXCEEDED (KIP-599).
const KNOWS_QUOTA_FROM: i16 = 3;

pub(super) fn handle(
    call: &mut Call<'_>,
    request: CreatePartitionsRequest,
) -> HandlerResult<CreatePartitionsResponse> {
    if let Some(refusal) = early_refusal(item_count(&request.topics), request.timeout_ms) {
        let names = request.topics.into_iter().take(RESPONSE_ITEMS_MAX).map(|topic| topic.name);
        return HandlerResult::Now(response(
            names.map(|name| result(name, refusal.clone())).collect(),
        ));
    }
    let twice = repeated(request.topics.iter().map(|topic| topic.name.clone()));
    let mut answered = BTreeSet::new();
    let mut results = Vec::new();
    let mut indexes = Vec::new();
    let mut command = CreatePartitions { topics: Vec::new(), validate_only: request.validate_only };
    for topic in request.topics {
        if twice.contains(&topic.name) {
            if answered.insert(topic.name.clone()) {
                let text = Str::from_static("Duplicate topic name.");
                results.push(result(topic.name, (ErrorCode::InvalidRequest, Some(text))));
            }
        } else if call.allows_on_topic(Operation::Alter, &topic.name) {
            let known = call.view.image.topic_named(&topic.name).filter(|_| !request.validate_only);
            let wanted = usize::try_from(topic.count).unwrap_or(0);
            let added = known.map_or(0, |known| wanted.saturating_sub(known.partition_count()));
            if let Err(refusal) =
                call.charge_mutation(added, Excess::refused_from(KNOWS_QUOTA_FROM, call))
            {
                results.push(result(topic.name, refusal));
                continue;
            }
            indexes.push(results.len());
            results.push(result(topic.name.clone(), (ErrorCode::UnknownServerError, None)));
            command.topics.push(more_partitions(topic));
        } else {
            results.push(result(topic.name, (ErrorCode::TopicAuthorizationFailed, None)));
        }
    }
    if command.topics.is_empty() {
        return HandlerResult::Now(response(results));
    }
    call.command(Command::CreatePartitions(command));
    let deadline_ms = Some(call.now.deadline_after(i64::from(request.timeout_ms)));
    AwaitCommand::park(deadline_ms, move |_call, wake| {
        let mut results = std::mem::take(&mut results);
        let outcomes = outcome(wake, |reply| match reply {
            CommandReply::PartitionsCreated(outcomes) => Some(outcomes),
            _ => None,
        });
        let refusals: Vec<Refusal> = match outcomes {
            Ok(outcomes) => outcomes.into_iter().map(code_and_message).collect(),
            Err(error) => vec![refusal_of(error); indexes.len()],
        };
        for (&index, (error, message)) in indexes.iter().zip(refusals) {
            if let Some(result) = results.get_mut(index) {
                result.error_code = error.code();
                result.error_message = message;
            }
        }
        response(results)
    })
}

/// The count to check against the request size limit: the number of topics or of assigned partitions, whichever is
/// larger.
fn item_count(topics: &[CreatePartitionsTopic]) -> usize {
    let assigned = |topic: &CreatePartitionsTopic| topic.assignments.as_ref().map_or(0, Vec::len);
    topics.len().max(topics.iter().map(assigned).sum())
}

fn more_partitions(topic: CreatePartitionsTopic) -> MorePartitions {
    let brokers = |ids: Vec<i32>| ids.into_iter().map(BrokerId).collect();
    MorePartitions {
        name: topic.name.to_string(),
        count: topic.count,
        assignments: topic.assignments.map(|assignments| {
            assignments.into_iter().map(|assignment| brokers(assignment.broker_ids)).collect()
        }),
    }
}

fn result(name: Str, (error, message): Refusal) -> CreatePartitionsTopicResult {
    CreatePartitionsTopicResult {
        name,
        error_code: error.code(),
        error_message: message,
        ..CreatePartitionsTopicResult::default()
    }
}

fn response(results: Vec<CreatePartitionsTopicResult>) -> CreatePartitionsResponse {
    CreatePartitionsResponse { results, ..CreatePartitionsResponse::default() }
}
