//! FindCoordinator: the broker that coordinates a group.
//!
//! The first request creates the topic in which groups are kept, and is answered once that exists.

use super::support::{Refusal, controller_deadline, outcome};
use crate::authorizer::{Operation, Resource};
use crate::call::{Answer, AwaitCommand, Call};
use crate::groups::{OFFSETS_TOPIC, coordinator_of, offsets_topic};
use headwater_metadata::command::{Command, CommandReply, CreateTopics};
use headwater_protocol::messages::find_coordinator::{
    Coordinator, FindCoordinatorRequest, FindCoordinatorResponse,
};
use headwater_protocol::wire::Str;
use headwater_types::ErrorCode;

/// First version that asks for several at once (KIP-699).
const SEVERAL_FROM: i16 = 4;
/// Kafka's numbers of what has a coordinator.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;

pub(super) fn handle(
    call: &mut Call<'_>,
    mut request: FindCoordinatorRequest,
) -> Answer<FindCoordinatorResponse> {
    let keys = match call.api_version >= SEVERAL_FROM {
        true => std::mem::take(&mut request.coordinator_keys),
        false => vec![std::mem::take(&mut request.key)],
    };
    let key_type = request.key_type;
    let wants_topic = key_type == GROUP && call.view.image.topic_named(OFFSETS_TOPIC).is_none();
    if !wants_topic || !keys.iter().any(|key| refusal(call, key_type, key).is_none()) {
        return Answer::Now(answer(call, key_type, keys));
    }
    let topic = offsets_topic(call.node.server(), &call.view.image);
    let command = CreateTopics { topics: vec![topic], validate_only: false };
    call.command(Command::CreateTopics(command));
    let mut keys = Some(keys);
    AwaitCommand::park(controller_deadline(call), move |call, wake| {
        // The outcome does not matter, because another request may have created the topic.
        let _ = outcome(wake, |reply| match reply {
            CommandReply::TopicsCreated(_) => Some(()),
            _ => None,
        });
        answer(call, key_type, keys.take().unwrap_or_default())
    })
}

fn answer(call: &Call<'_>, key_type: i8, keys: Vec<Str>) -> FindCoordinatorResponse {
    let mut coordinators = keys.into_iter().map(|key| coordinator(call, key_type, key));
    if call.api_version >= SEVERAL_FROM {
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
    let found = match refusal(call, key_type, &key) {
        Some(refusal) => Err(refusal),
        None => leader(call, &key).ok_or((ErrorCode::CoordinatorNotAvailable, None)),
    };
    match found {
        Ok((node_id, host, port)) => {
            Coordinator { key, node_id, host, port, ..Coordinator::default() }
        }
        Err((error, error_message)) => Coordinator {
            key,
            node_id: -1,
            port: -1,
            error_code: error.code(),
            error_message,
            ..Coordinator::default()
        },
    }
}

/// Why somebody is not told of a coordinator.
fn refusal(call: &Call<'_>, key_type: i8, key: &str) -> Option<Refusal> {
    let (resource, error) = match key_type {
        GROUP => (Resource::Group(key), ErrorCode::GroupAuthorizationFailed),
        TRANSACTION => {
            (Resource::TransactionalId(key), ErrorCode::TransactionalIdAuthorizationFailed)
        }
        _ => return Some((ErrorCode::InvalidRequest, None)),
    };
    if !call.allows(Operation::Describe, resource) {
        return Some((error, None));
    }
    if key_type != TRANSACTION {
        return None;
    }
    // librdkafka, which speaks versions up to 2, gives up on this error alone and tries again for ever
    // after any other. Java takes all of them as final, and shows the text of those that it does not
    // expect here.
    let error = match call.api_version >= SEVERAL_FROM {
        true => ErrorCode::UnsupportedVersion,
        false => ErrorCode::TransactionalIdAuthorizationFailed,
    };
    Some((error, Some(Str::from_static("This broker coordinates groups only, not transactions."))))
}

/// Who leads the partition that a group belongs to, and where it listens.
fn leader(call: &Call<'_>, group: &str) -> Option<(i32, Str, i32)> {
    let broker = call.view.image.broker(coordinator_of(&call.view.image, group)?)?;
    let endpoint = broker.endpoint(&call.context.listener)?;
    Some((broker.id.0, Str::from(&*endpoint.host), i32::from(endpoint.port)))
}
