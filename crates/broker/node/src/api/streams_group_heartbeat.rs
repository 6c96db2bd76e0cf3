//! StreamsGroupHeartbeat: a member of a Kafka Streams application joins, stays in or leaves its group (KIP-1071). The broker
//! creates missing internal topics with the member's permissions.

use super::create_topics::may_create;
use super::support::outcome;
use crate::authorizer::{Operation, Resource};
use crate::call::{AwaitCommand, Call, HandlerResult};
use crate::clients::quotas::Excess;
use crate::groups::{response_of, send_to_group_then};
use crate::topic_name::{is_internal, is_valid_topic_name};
use headwater_group::{Api, StreamsHeartbeatAnswer};
use headwater_metadata::command::{Command, CommandReply, CreateTopics, NewTopic};
use headwater_metadata::limits::RECORDS_PER_COMMAND_MAX;
use headwater_protocol::Refuse;
use headwater_protocol::messages::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
};
use headwater_protocol::messages::streams_group_records::TopicInfo;
use headwater_protocol::wire::Str;
use headwater_types::ErrorCode;

/// How long a heartbeat waits for the controller to create topics, in ms. The next heartbeat retries.
const CREATION_WAIT_MS: i64 = 2_000;

/// The maximum number of topics that one heartbeat creates.
const CREATED_TOPICS_MAX: usize = 500;

/// The maximum heartbeat interval after a heartbeat that created topics, in ms. It is short so that the member's next
/// heartbeat comes soon.
const AFTER_CREATION_MS: i32 = 500;

pub(super) fn handle(
    call: &mut Call<'_>,
    request: StreamsGroupHeartbeatRequest,
) -> HandlerResult<StreamsGroupHeartbeatResponse> {
    if let Err((error, message)) = check(call, &request) {
        return HandlerResult::Now(request.refused(error, message));
    }
    let group = request.group_id.clone();
    send_to_group_then(
        call,
        &group,
        Api::StreamsGroupHeartbeat(Box::new(request)),
        |call, response| match response.and_then(response_of!(StreamsGroupHeartbeat)) {
            Some(answer) => create_missing(call, *answer),
            None => HandlerResult::Close,
        },
    )
}

fn check(
    call: &Call<'_>,
    request: &StreamsGroupHeartbeatRequest,
) -> Result<(), (ErrorCode, Option<Str>)> {
    if !call.allows(Operation::Read, Resource::Group(&request.group_id)) {
        return Err((ErrorCode::GroupAuthorizationFailed, None));
    }
    let mut topics =
        request.topology.iter().flat_map(|topology| &topology.subtopologies).flat_map(|one| {
            let internal = one.repartition_source_topics.iter().chain(&one.state_changelog_topics);
            one.source_topics
                .iter()
                .chain(&one.repartition_sink_topics)
                .chain(internal.map(|topic| &topic.name))
        });
    topics.try_for_each(|name| {
        let refuse = |text: String| Err((ErrorCode::StreamsInvalidTopology, Some(text.into())));
        if is_internal(name) {
            refuse(format!(
                "Use of Kafka internal topics {name} in a Kafka Streams topology is prohibited."
            ))
        } else if !is_valid_topic_name(name) {
            refuse(format!("Topic names {name:.300} are not valid topic names."))
        } else if !call.allows_on_topic(Operation::Describe, name) {
            Err((ErrorCode::TopicAuthorizationFailed, None))
        } else {
            Ok(())
        }
    })
}

fn create_missing(
    call: &mut Call<'_>,
    answer: StreamsHeartbeatAnswer,
) -> HandlerResult<StreamsGroupHeartbeatResponse> {
    let StreamsHeartbeatAnswer { mut response, missing_topics } = answer;
    if missing_topics.is_empty() {
        return HandlerResult::Now(response);
    }
    if let Some(topic) = missing_topics.iter().find(|topic| !may_create(call, &topic.name)) {
        explain(&mut response, &format!("Unauthorized to CREATE on topics {}", topic.name));
        return HandlerResult::Now(response);
    }
    // The controller rejects a whole command that has too many records. Later heartbeats create the topics that do not
    // fit.
    let mut records = 0;
    let fitting = missing_topics.iter().take(CREATED_TOPICS_MAX).take_while(|topic| {
        let is_first = records == 0;
        records += 1 + topic.partitions.unsigned_abs() as usize + topic.topic_configs.len();
        is_first || records <= RECORDS_PER_COMMAND_MAX
    });
    let topics: Vec<_> = fitting
        .map(new_topic)
        .take_while(|topic| call.charge_mutation(call.partitions_of(topic), Excess::Skip).is_ok())
        .collect();
    if topics.is_empty() {
        explain(&mut response, "Creation waits for the quota controller_mutation_rate");
        return HandlerResult::Now(response);
    }
    call.command(Command::CreateTopics(CreateTopics { topics, validate_only: false }));
    AwaitCommand::park(Some(call.now.deadline_after(CREATION_WAIT_MS)), move |_, wake| {
        let created = outcome(wake, |reply| match reply {
            CommandReply::TopicsCreated(each) => Some(each),
            _ => None,
        });
        let failure = match created {
            Ok(each) => {
                let mut failed = missing_topics
                    .iter()
                    .zip(each)
                    .filter_map(|(topic, one)| Some((topic, one.err()?)));
                // Ignore TOPIC_ALREADY_EXISTS, because another member's heartbeat may have created the topic first.
                failed
                    .find(|(_, error)| error.code != ErrorCode::TopicAlreadyExists)
                    .map(|(topic, error)| format!("{} ({error})", topic.name))
            }
            Err(error) => Some(error.to_string()),
        };
        match failure {
            Some(failure) => explain(&mut response, &format!("Creation failed: {failure}")),
            None => {
                response.heartbeat_interval_ms =
                    response.heartbeat_interval_ms.min(AFTER_CREATION_MS)
            }
        }
        std::mem::take(&mut response)
    })
}

/// Appends `reason` to the status that names the missing topics.
fn explain(response: &mut StreamsGroupHeartbeatResponse, reason: &str) {
    if let Some(status) = response.status.iter_mut().flatten().last() {
        status.status_detail = format!("{}; {reason}.", status.status_detail).into();
    }
}

fn new_topic(topic: &TopicInfo) -> NewTopic {
    NewTopic {
        name: topic.name.to_string(),
        partitions: topic.partitions,
        replication_factor: if topic.replication_factor == 0 {
            -1
        } else {
            topic.replication_factor
        },
        configs: topic
            .topic_configs
            .iter()
            .map(|config| (config.key.to_string(), Some(config.value.to_string())))
            .collect(),
        ..NewTopic::default()
    }
}
