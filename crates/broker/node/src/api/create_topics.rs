//! CreateTopics: creates topics, or only validates the request.
//!
//! The controller decides. This handler checks permissions, rejects duplicate names, and puts the results back into
//! request order.

use super::configs::{check_store, overrides_of};
use super::support::{RESPONSE_ITEMS_MAX, Refusal, early_refusal, outcome, refusal_of, repeated};
use crate::authorizer::{Operation, Resource};
use crate::call::{AwaitCommand, Call, HandlerResult};
use crate::clients::quotas::Excess;
use crate::coordinators::internal_topic;
use crate::outbox::Wake;
use crate::settings::{described_topic, layers};
use headwater_metadata::command::{
    Command, CommandReply, CreateTopics, CreatedTopic, ItemResult, NewTopic,
};
use headwater_metadata::image::Configs;
use headwater_protocol::messages::create_topics::{
    CreatableTopic, CreatableTopicConfig, CreatableTopicConfigs, CreatableTopicResult,
    CreateTopicsRequest, CreateTopicsResponse,
};
use headwater_protocol::wire::Str;
use headwater_types::{BrokerId, ErrorCode, PartitionIndex};
use std::collections::BTreeSet;

/// First version whose response describes the created topic.
const DESCRIBES_FROM: i16 = 5;

/// The memory of the configs of one topic in a response. Under a memory limit, only the first topics list theirs.
const DESCRIBED_TOPIC_BYTES: usize = 10 << 10;

/// First version whose clients know THROTTLING_QUOTA_EXCEEDED (KIP-599).
const KNOWS_QUOTA_FROM: i16 = 6;

pub(super) fn handle(
    call: &mut Call<'_>,
    request: CreateTopicsRequest,
) -> HandlerResult<CreateTopicsResponse> {
    if let Some(refusal) = early_refusal(item_count(&request.topics), request.timeout_ms) {
        let names = request.topics.into_iter().take(RESPONSE_ITEMS_MAX).map(|topic| topic.name);
        return HandlerResult::Now(response(
            names.map(|name| error_result(name, refusal.clone())).collect(),
        ));
    }
    let twice = repeated(request.topics.iter().map(|topic| topic.name.clone()));
    let mut waiting = PendingCreation { results: Vec::new(), submitted: Vec::new() };
    let mut command = CreateTopics { topics: Vec::new(), validate_only: request.validate_only };
    let mut answered = BTreeSet::new();
    for mut topic in request.topics {
        if twice.contains(&topic.name) {
            if answered.insert(topic.name.clone()) {
                let text = Str::from_static("Duplicate topic name.");
                waiting
                    .results
                    .push(error_result(topic.name, (ErrorCode::InvalidRequest, Some(text))));
            }
        } else if !may_create(call, &topic.name) {
            let text = Str::from_static("Authorization failed.");
            let refusal = (ErrorCode::TopicAuthorizationFailed, Some(text));
            waiting.results.push(error_result(topic.name, refusal));
        } else {
            if let Some(defaults) =
                internal_topic(&topic.name, call.node.server(), &call.view.image)
            {
                apply_defaults(&mut topic, defaults);
            }
            let configs = overrides_of(topic.configs.iter().map(|set| (&set.name, &set.value)));
            let checked = configs.and_then(|it| check_store(call, &topic.name, &it).map(|()| it));
            let configs = match checked {
                Ok(configs) => configs,
                Err(refusal) => {
                    waiting.results.push(error_result(topic.name, refusal));
                    continue;
                }
            };
            let (name, topic) = (topic.name.clone(), new_topic(topic));
            let added = if request.validate_only { 0 } else { call.partitions_of(&topic) };
            if let Err(refusal) =
                call.charge_mutation(added, Excess::refused_from(KNOWS_QUOTA_FROM, call))
            {
                waiting.results.push(error_result(name, refusal));
                continue;
            }
            waiting.submitted.push(SubmittedTopic { result_index: waiting.results.len(), configs });
            // A placeholder until the controller responds.
            let unknown = (ErrorCode::UnknownServerError, None);
            waiting.results.push(error_result(name, unknown));
            command.topics.push(topic);
        }
    }
    if command.topics.is_empty() {
        return HandlerResult::Now(response(waiting.results));
    }
    call.command(Command::CreateTopics(command));
    let deadline_ms = Some(call.now.deadline_after(i64::from(request.timeout_ms)));
    AwaitCommand::park(deadline_ms, move |call, wake| waiting.finish(call, wake))
}

/// The count to check against the request size limit: the largest of the numbers of topics, configs and assigned
/// partitions. Items are limited because each is small on the wire but expensive for the broker.
fn item_count(topics: &[CreatableTopic]) -> usize {
    let configs: usize = topics.iter().map(|topic| topic.configs.len()).sum();
    let assignments: usize = topics.iter().map(|topic| topic.assignments.len()).sum();
    topics.len().max(configs).max(assignments)
}

pub(super) fn may_create(call: &Call<'_>, name: &str) -> bool {
    call.has_cluster_permission(Operation::Create) || call.allows_on_topic(Operation::Create, name)
}

/// Fills an internal topic's unset fields from `defaults`. Otherwise the topic would get the broker's ordinary
/// defaults, and retention would delete the coordinator's state.
fn apply_defaults(topic: &mut CreatableTopic, defaults: NewTopic) {
    if topic.assignments.is_empty() {
        if topic.num_partitions == -1 {
            topic.num_partitions = defaults.partitions;
        }
        if topic.replication_factor == -1 {
            topic.replication_factor = defaults.replication_factor;
        }
    }
    for (name, value) in defaults.configs {
        if !topic.configs.iter().any(|given| *given.name == *name) {
            let (name, value) = (Str::from(name), value.map(Str::from));
            topic.configs.push(CreatableTopicConfig { name, value, ..Default::default() });
        }
    }
}

fn new_topic(topic: CreatableTopic) -> NewTopic {
    let assignments = topic.assignments.into_iter().map(|assignment| {
        let brokers = assignment.broker_ids.into_iter().map(BrokerId).collect();
        (PartitionIndex(assignment.partition_index), brokers)
    });
    let configs = topic
        .configs
        .into_iter()
        .map(|set| (set.name.to_string(), set.value.map(|value| value.to_string())));
    NewTopic {
        name: topic.name.to_string(),
        partitions: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments: assignments.collect(),
        configs: configs.collect(),
    }
}

/// A topic that was sent to the controller.
struct SubmittedTopic {
    /// The topic's index in `PendingCreation::results`.
    result_index: usize,
    /// The topic configs given in the request.
    configs: Configs,
}

struct PendingCreation {
    results: Vec<CreatableTopicResult>,
    /// The topics that were sent to the controller, in the order of the command.
    submitted: Vec<SubmittedTopic>,
}

impl PendingCreation {
    fn finish(&mut self, call: &mut Call<'_>, wake: Wake) -> CreateTopicsResponse {
        let mut results = std::mem::take(&mut self.results);
        let submitted = std::mem::take(&mut self.submitted);
        let outcomes = outcome(wake, |reply| match reply {
            CommandReply::TopicsCreated(outcomes) => Some(outcomes),
            _ => None,
        });
        match outcomes {
            Ok(outcomes) => {
                let described_max =
                    call.node.clients.response_items_max(DESCRIBED_TOPIC_BYTES, usize::MAX);
                for (index, (submitted, outcome)) in submitted.iter().zip(outcomes).enumerate() {
                    if let Some(result) = results.get_mut(submitted.result_index) {
                        let configs = (index < described_max).then_some(&submitted.configs);
                        apply_outcome(call, result, configs, outcome);
                    }
                }
            }
            Err(error) => {
                let refusal = refusal_of(error);
                for submitted in submitted {
                    if let Some(result) = results.get_mut(submitted.result_index) {
                        *result = error_result(std::mem::take(&mut result.name), refusal.clone());
                    }
                }
            }
        }
        response(results)
    }
}

fn apply_outcome(
    call: &Call<'_>,
    result: &mut CreatableTopicResult,
    configs: Option<&Configs>,
    outcome: ItemResult<CreatedTopic>,
) {
    let created = match outcome {
        Ok(created) => created,
        Err(error) => {
            let (code, mut message) = refusal_of(error);
            // A collision names another topic.
            if code == ErrorCode::InvalidTopicException {
                message = message.map(|text| call.shown_text(&text));
            }
            *result = error_result(std::mem::take(&mut result.name), (code, message));
            return;
        }
    };
    result.error_code = ErrorCode::None.code();
    result.error_message = None;
    result.topic_id = created.id;
    if call.api_version < DESCRIBES_FROM {
        return;
    }
    if !call.would_allow(Operation::DescribeConfigs, Resource::Topic(&result.name)) {
        result.topic_config_error_code = ErrorCode::TopicAuthorizationFailed.code();
        return;
    }
    let Some(configs) = configs else {
        result.topic_config_error_code = ErrorCode::PolicyViolation.code();
        return;
    };
    result.num_partitions = created.partitions;
    result.replication_factor = created.replication_factor;
    let layers = layers(call.node.server(), &call.view.image, call.node.me());
    let replicas = usize::try_from(created.replication_factor).unwrap_or(0);
    let rules = &call.view.settings.topic_rules;
    let described = described_topic(layers, rules, &result.name, configs, replicas);
    let described = described.into_iter().map(|config| CreatableTopicConfigs {
        name: Str::from(config.name),
        value: config.value.map(Str::from),
        read_only: config.read_only,
        config_source: config.source.code(),
        is_sensitive: config.sensitive,
        ..CreatableTopicConfigs::default()
    });
    result.configs = Some(described.collect());
}

fn error_result(name: Str, (error, message): Refusal) -> CreatableTopicResult {
    CreatableTopicResult {
        name,
        error_code: error.code(),
        error_message: message,
        num_partitions: -1,
        replication_factor: -1,
        configs: Some(Vec::new()),
        ..CreatableTopicResult::default()
    }
}

fn response(topics: Vec<CreatableTopicResult>) -> CreateTopicsResponse {
    CreateTopicsResponse { topics, ..CreateTopicsResponse::default() }
}
