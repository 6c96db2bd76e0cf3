//! DeleteTopics: by name, or by id from version 6 on (KIP-516).
//!
//! A topic that the sender may not describe gets the same error as one that it may not delete. If such a topic is given
//! by id, its name is not revealed.

use super::support::{
    ID_NOT_HOSTED, NOT_HOSTED, RESPONSE_ITEMS_MAX, Refusal, TOPIC_NOT_ALLOWED, early_refusal,
    outcome, refusal_of, repeated,
};
use crate::authorizer::{Operation, Resource};
use crate::call::{AwaitCommand, Call, HandlerResult};
use crate::clients::quotas::Excess;
use crate::outbox::Wake;
use headwater_metadata::command::{Command, CommandReply, DeleteTopics, TopicRef};
use headwater_protocol::messages::delete_topics::{
    DeletableTopicResult, DeleteTopicsRequest, DeleteTopicsResponse,
};
use headwater_protocol::wire::Str;
use headwater_types::topics::NAME_CHARS_MAX;
use headwater_types::{ErrorCode, TopicId};
use std::collections::BTreeSet;
use std::sync::Arc;

/// First version that has the error `TOPIC_DELETION_DISABLED`.
const DELETION_DISABLED_FROM: i16 = 3;

/// A topic's name and id as given in the request. Either may be unset.
type RequestedTopic = (Option<Str>, TopicId);

/// First version whose clients know THROTTLING_QUOTA_EXCEEDED (KIP-599).
const KNOWS_QUOTA_FROM: i16 = 5;

pub(super) fn handle(
    call: &mut Call<'_>,
    request: DeleteTopicsRequest,
) -> HandlerResult<DeleteTopicsResponse> {
    let timeout_ms = request.timeout_ms;
    let by_name = request.topic_names.into_iter().map(|name| (Some(name), TopicId::ZERO));
    let by_either = request.topics.into_iter().map(|topic| (topic.name, topic.topic_id));
    let topics: Vec<RequestedTopic> = by_name.chain(by_either).collect();
    if let Some(refusal) = early_refusal(topics.len(), timeout_ms) {
        let topics = topics.into_iter().take(RESPONSE_ITEMS_MAX);
        return HandlerResult::Now(response(
            topics.map(|given| result(given, refusal.clone())).collect(),
        ));
    }
    let (results, indexes, command) = preprocess(call, topics);
    if command.topics.is_empty() {
        return HandlerResult::Now(response(results));
    }
    call.command(Command::DeleteTopics(command));
    let deadline_ms = Some(call.now.deadline_after(i64::from(timeout_ms)));
    let mut waiting = PendingDeletion { results, result_indexes: indexes };
    AwaitCommand::park(deadline_ms, move |call, wake| waiting.finish(call, wake))
}

/// Validates the requested topics. Returns the results so far, the indexes of those that still need the controller, and
/// the command that deletes their topics.
fn preprocess(
    call: &mut Call<'_>,
    topics: Vec<RequestedTopic>,
) -> (Vec<DeletableTopicResult>, Vec<usize>, DeleteTopics) {
    let twice = repeated(topics.iter().filter(|given| has_either_name_or_id(given)).cloned());
    let image = Arc::clone(&call.view.image);
    let named: BTreeSet<TopicId> = topics
        .iter()
        .filter(|(name, id)| name.is_some() && id.is_zero())
        .filter_map(|(name, _)| image.topic_id(name.as_deref()?))
        .collect();
    let ids: BTreeSet<TopicId> =
        topics.iter().filter(|(name, _)| name.is_none()).map(|(_, id)| *id).collect();
    let mut results = Vec::new();
    let mut indexes = Vec::new();
    let mut command = DeleteTopics::default();
    let mut answered = BTreeSet::new();
    for given in topics {
        let invalid = |text| (ErrorCode::InvalidRequest, Some(Str::from_static(text)));
        if twice.contains(&given) {
            if answered.insert(given.clone()) {
                let text = match given.0 {
                    Some(_) => "Duplicate topic name.",
                    None => "Duplicate topic id.",
                };
                results.push(result(given, invalid(text)));
            }
            continue;
        }
        let checked = match &given {
            (Some(_), id) if !id.is_zero() => {
                Err(invalid("You may not specify both topic name and topic id."))
            }
            (None, id) if id.is_zero() => Err(invalid("Neither topic name nor id were specified.")),
            (Some(name), _) => match image.topic_id(name) {
                Some(id) if ids.contains(&id) && may_delete(call, name) => {
                    let text = "The provided topic name maps to an ID that was already supplied.";
                    results.push(result((given.0, id), invalid(text)));
                    continue;
                }
                known => may_delete_by_name(call, name, known.is_some())
                    .map(|()| TopicRef::Name(name.to_string())),
            },
            // Skip this entry, because the request also lists the topic by name, and that entry reports the error.
            (None, id) if named.contains(id) && may_delete_id(call, *id) => continue,
            (None, id) => match image.topic(*id) {
                None => Err((ErrorCode::UnknownTopicId, Some(ID_NOT_HOSTED))),
                Some(topic) if may_delete(call, &topic.name) => Ok(TopicRef::Id(*id)),
                Some(topic) => {
                    let seen = call.would_allow(Operation::Describe, Resource::Topic(&topic.name));
                    let name = seen.then(|| Str::from(&*topic.name));
                    let refusal = (ErrorCode::TopicAuthorizationFailed, Some(TOPIC_NOT_ALLOWED));
                    results.push(result((name, *id), refusal));
                    continue;
                }
            },
        };
        match checked.and_then(|topic| charge(call, &topic).map(|()| topic)) {
            Err(refusal) => results.push(result(given, refusal)),
            Ok(topic) => {
                indexes.push(results.len());
                results.push(result(given, (ErrorCode::UnknownServerError, None)));
                command.topics.push(topic);
            }
        }
    }
    (results, indexes, command)
}

fn charge(call: &mut Call<'_>, topic: &TopicRef) -> Result<(), Refusal> {
    let known = match topic {
        TopicRef::Name(name) => call.view.image.topic_named(name),
        TopicRef::Id(id) => call.view.image.topic(*id),
    };
    let partitions = known.map_or(0, |known| known.partition_count());
    call.charge_mutation(partitions, Excess::refused_from(KNOWS_QUOTA_FROM, call))
}

/// Whether the topic is given by exactly one of name and id.
fn has_either_name_or_id((name, id): &RequestedTopic) -> bool {
    name.is_some() == id.is_zero()
}

fn may_delete(call: &Call<'_>, name: &str) -> bool {
    call.has_cluster_permission(Operation::Delete) || call.allows_on_topic(Operation::Delete, name)
}

fn may_delete_id(call: &Call<'_>, id: TopicId) -> bool {
    call.view.image.topic(id).is_some_and(|topic| may_delete(call, &topic.name))
}

fn may_delete_by_name(call: &Call<'_>, name: &str, known: bool) -> Result<(), Refusal> {
    let may = |operation| call.allows_on_topic(operation, name);
    // Check both permissions. DELETE implies DESCRIBE, but another ACL may deny DESCRIBE.
    if call.has_cluster_permission(Operation::Delete)
        || (may(Operation::Delete) && may(Operation::Describe))
    {
        // No topic has such a name, and the command would copy it several times.
        if !known && name.len() > NAME_CHARS_MAX {
            return Err((ErrorCode::UnknownTopicOrPartition, Some(NOT_HOSTED)));
        }
        return Ok(());
    }
    if !known && call.would_allow(Operation::Describe, Resource::Topic(name)) {
        return Err((ErrorCode::UnknownTopicOrPartition, Some(NOT_HOSTED)));
    }
    Err((ErrorCode::TopicAuthorizationFailed, Some(TOPIC_NOT_ALLOWED)))
}

struct PendingDeletion {
    results: Vec<DeletableTopicResult>,
    /// For each topic in the command, its index in `results`.
    result_indexes: Vec<usize>,
}

impl PendingDeletion {
    fn finish(&mut self, call: &mut Call<'_>, wake: Wake) -> DeleteTopicsResponse {
        let mut results = std::mem::take(&mut self.results);
        let outcomes = outcome(wake, |reply| match reply {
            CommandReply::TopicsDeleted(outcomes) => Some(outcomes),
            _ => None,
        });
        match outcomes {
            Ok(outcomes) => {
                for (&index, deleted) in self.result_indexes.iter().zip(outcomes) {
                    let Some(result) = results.get_mut(index) else { continue };
                    let (error, message) = match deleted.outcome {
                        Ok(()) => (ErrorCode::None, None),
                        Err(error) => refusal_of(error),
                    };
                    result.topic_id = deleted.id;
                    result.name = deleted.name.map(|name| Str::from(&*name));
                    result.error_code = error.code();
                    result.error_message = message;
                }
            }
            Err(error) => {
                let (error, message) = match refusal_of(error) {
                    (ErrorCode::TopicDeletionDisabled, _)
                        if call.api_version < DELETION_DISABLED_FROM =>
                    {
                        (ErrorCode::InvalidRequest, None)
                    }
                    refusal => refusal,
                };
                for &index in &self.result_indexes {
                    let Some(result) = results.get_mut(index) else { continue };
                    result.error_code = error.code();
                    result.error_message.clone_from(&message);
                }
            }
        }
        response(results)
    }
}

fn result((name, topic_id): RequestedTopic, (error, message): Refusal) -> DeletableTopicResult {
    DeletableTopicResult {
        name,
        topic_id,
        error_code: error.code(),
        error_message: message,
        ..DeletableTopicResult::default()
    }
}

fn response(responses: Vec<DeletableTopicResult>) -> DeleteTopicsResponse {
    DeleteTopicsResponse { responses, ..DeleteTopicsResponse::default() }
}
