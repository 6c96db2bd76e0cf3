//! FindCoordinator: the broker that coordinates a group, a transactional id or the state of a share partition.
//!
//! The first request creates the coordinator's internal topic, and gets its response once the topic exists.

use super::support::{controller_deadline, outcome};
use crate::authorizer::{Operation, Resource};
use crate::call::{AwaitCommand, Call, HandlerResult};
use crate::coordinators::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC, internal_topic, leader_of};
use headwater_metadata::command::{Command, CommandReply, CreateTopics};
use headwater_protocol::messages::find_coordinator::{
    Coordinator, FindCoordinatorRequest, FindCoordinatorResponse,
};
use headwater_protocol::wire::Str;
use headwater_types::topics::SHARE_STATE_TOPIC;
use headwater_types::{ErrorCode, TopicId};

/// First version with several keys in one request (KIP-699).
const BATCHED_FROM: i16 = 4;
/// The first request version that supports share coordinators (KIP-932).
const SHARE_FROM: i16 = 6;
/// Kafka's coordinator key types.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;

pub(super) fn handle(
    call: &mut Call<'_>,
    mut request: FindCoordinatorRequest,
) -> HandlerResult<FindCoordinatorResponse> {
    let keys = match call.api_version >= BATCHED_FROM {
        true => std::mem::take(&mut request.coordinator_keys),
        false => vec![std::mem::take(&mut request.key)],
    };
    let key_type = request.key_type;
    let image = &call.view.image;
    let missing = keys
        .iter()
        .find_map(|key| topic_of(call, key_type, key).ok())
        .filter(|name| image.topic_named(name).is_none());
    let Some(topic) = missing.and_then(|name| internal_topic(name, call.node.server(), image))
    else {
        return HandlerResult::Now(build_response(call, key_type, keys));
    };
    let command = CreateTopics { topics: vec![topic], validate_only: false };
    call.command(Command::CreateTopics(command));
    let mut keys = Some(keys);
    AwaitCommand::park(controller_deadline(call), move |call, wake| {
        // Ignore the result of CreateTopics, because another request may have created the topic first.
        let _ = outcome(wake, |reply| match reply {
            CommandReply::TopicsCreated(_) => Some(()),
            _ => None,
        });
        build_response(call, key_type, keys.take().unwrap_or_default())
    })
}

fn build_response(call: &Call<'_>, key_type: i8, keys: Vec<Str>) -> FindCoordinatorResponse {
    let mut coordinators = keys.into_iter().map(|key| coordinator(call, key_type, key));
    if call.api_version >= BATCHED_FROM {
        let coordinators = coordinators.collect();
        return FindCoordinatorResponse { coordinators, ..FindCoordinatorResponse::default() };
    }
    let Some(only) = coordinators.next() else { return FindCoordinatorResponse::default() };
    FindCoordinatorResponse {
        error_code: only.error_code,
        error_message: only.error_message,
        node_id: only.node_id,
        host: only.host,
        port: only.port,
        ..FindCoordinatorResponse::default()
    }
}

fn coordinator(call: &Call<'_>, key_type: i8, key: Str) -> Coordinator {
    let found = topic_of(call, key_type, &key)
        .and_then(|topic| leader(call, topic, &key).ok_or(ErrorCode::CoordinatorNotAvailable));
    match found {
        Ok((node_id, host, port)) => {
            Coordinator { key, node_id, host, port, ..Coordinator::default() }
        }
        Err(error) => Coordinator {
            key,
            node_id: -1,
            port: -1,
            error_code: error.code(),
            error_message: None,
            ..Coordinator::default()
        },
    }
}

/// Returns the internal topic that stores the state for a coordinator key, or the error for an invalid or unauthorized
/// request.
fn topic_of(call: &Call<'_>, key_type: i8, key: &str) -> Result<&'static str, ErrorCode> {
    let (topic, resource, error) = match key_type {
        GROUP => (OFFSETS_TOPIC, Resource::Group(key), ErrorCode::GroupAuthorizationFailed),
        TRANSACTION => (
            TRANSACTIONS_TOPIC,
            Resource::TransactionalId(key),
            ErrorCode::TransactionalIdAuthorizationFailed,
        ),
        SHARE if call.api_version >= SHARE_FROM => return share_topic(call, key),
        _ => return Err(ErrorCode::InvalidRequest),
    };
    call.allows(Operation::Describe, resource).then_some(topic).ok_or(error)
}

/// Authorizes and validates a share coordinator key, and returns the share state topic. The key is
/// `group:topicId:partition`, and the group id may contain colons too.
fn share_topic(call: &Call<'_>, key: &str) -> Result<&'static str, ErrorCode> {
    if !call.allows_on_cluster(Operation::ClusterAction) {
        return Err(ErrorCode::ClusterAuthorizationFailed);
    }
    let mut parts = key.rsplitn(3, ':');
    let is_valid = parts.next().is_some_and(|partition| partition.parse::<i32>().is_ok())
        && parts.next().is_some_and(|topic| topic.parse::<TopicId>().is_ok())
        && parts.next().is_some_and(|group| !group.trim().is_empty());
    is_valid.then_some(SHARE_STATE_TOPIC).ok_or(ErrorCode::InvalidRequest)
}

/// Returns the id, host and port of the coordinator for `key`: the leader of the internal topic's partition that the
/// key maps to.
fn leader(call: &Call<'_>, topic: &str, key: &str) -> Option<(i32, Str, i32)> {
    let broker = call.view.image.broker(leader_of(&call.view.image, topic, key)?)?;
    let endpoint = broker.endpoint(&call.context.listener)?;
    Some((broker.id.0, Str::from(&*endpoint.host), i32::from(endpoint.port)))
}
