//! Handles Metadata requests, which list brokers, topics, partitions and their leaders.

use super::create_topics::may_create;
use super::support::RESPONSE_ITEMS_MAX;
use crate::authorizer::{Operation, Resource};
use crate::auto_create;
use crate::call::{Call, HandlerResult};
use crate::settings::topic_config;
use crate::topic_name::{is_internal, is_valid_topic_name};
use headwater_metadata::image::{BrokerImage, Endpoint, PartitionImage, TopicImage};
use headwater_protocol::extension::hidden;
use headwater_protocol::messages::metadata::{
    MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponseBroker,
    MetadataResponsePartition, MetadataResponseTopic,
};
use headwater_protocol::wire::Str;
use headwater_types::{BrokerId, ErrorCode, PartitionIndex};
use std::collections::BTreeSet;
use std::sync::Arc;

/// First version in which `null` stands for all topics and an empty list for none.
const NULL_IS_ALL_FROM: i16 = 1;
/// First version whose request says whether topics may be created.
const AUTO_CREATE_FLAG_FROM: i16 = 4;
/// First version in which a topic may be asked for by its id.
const BY_ID_FROM: i16 = 12;
/// Versions that can carry the cluster's authorized operations.
const CLUSTER_OPERATIONS: std::ops::RangeInclusive<i16> = 8..=10;
/// Kafka's value for omitted authorized operations.
const AUTHORIZED_OPERATIONS_OMITTED: i32 = i32::MIN;

pub(super) fn handle(
    call: &mut Call<'_>,
    request: MetadataRequest,
) -> HandlerResult<MetadataResponse> {
    // Close the connection if this broker's metadata has stopped updating, because it may wrongly name itself as a
    // leader. Only a disconnect makes a client ask another broker.
    if call.node.is_metadata_stuck() {
        return HandlerResult::Close;
    }
    let image = call.view.image.clone();
    let topics = match &request.topics {
        None => all_topics(call, &request),
        Some(named) if named.is_empty() && call.api_version < NULL_IS_ALL_FROM => {
            all_topics(call, &request)
        }
        Some(named) => {
            if ids_are_misplaced(call.api_version, named) {
                return HandlerResult::Now(invalid_request_response(named));
            }
            let mut missing = Vec::new();
            let mut seen = BTreeSet::new();
            let topics = named
                .iter()
                // As in Kafka, a repeated topic is described only once.
                .filter(|topic| seen.insert((topic.name.clone(), topic.topic_id)))
                .map(|topic| requested_topic(call, &request, topic, &mut missing))
                .collect();
            auto_create::create(call, missing);
            topics
        }
    };
    let mut response = MetadataResponse { topics, ..brokers_only(call) };
    response.cluster_id = image.cluster_id().map(|id| Str::from(&**id));
    response.cluster_authorized_operations = if request.include_cluster_authorized_operations
        && CLUSTER_OPERATIONS.contains(&call.api_version)
    {
        call.authorized_operations(Resource::Cluster)
    } else {
        AUTHORIZED_OPERATIONS_OMITTED
    };
    HandlerResult::Now(response)
}

/// The part of the response that lists the brokers, with their addresses on the client's listener.
fn brokers_only(call: &Call<'_>) -> MetadataResponse {
    let listed = listed_brokers(call);
    let controller_id = controller_among(call, &listed);
    let brokers = listed.into_iter().map(|(broker, endpoint)| MetadataResponseBroker {
        node_id: broker.id.0,
        host: Str::from(&*endpoint.host),
        port: i32::from(endpoint.port),
        rack: broker.rack.as_deref().map(Str::from),
        ..MetadataResponseBroker::default()
    });
    MetadataResponse { controller_id, brokers: brokers.collect(), ..MetadataResponse::default() }
}

/// The brokers to list: the active ones. If there are none, this broker lists itself, because librdkafka forgets every
/// broker that a response omits, including its bootstrap servers.
fn listed_brokers<'a>(call: &'a Call<'_>) -> Vec<(&'a Arc<BrokerImage>, &'a Endpoint)> {
    let image = &call.view.image;
    let reached =
        |broker: &'a Arc<BrokerImage>| Some((broker, broker.endpoint(&call.context.listener)?));
    let active = image.brokers().filter(|broker| broker.is_active());
    let mut listed: Vec<_> = active.filter_map(reached).collect();
    if listed.is_empty() {
        listed.extend(image.broker(call.node.me()).and_then(reached));
    }
    listed
}

/// The broker to advertise as the controller. Any broker will do, because each forwards to the active controller. It
/// must be among the response's brokers, or librdkafka waits for it without refreshing its metadata.
pub(super) fn controller_of(call: &Call<'_>) -> i32 {
    controller_among(call, &listed_brokers(call))
}

fn controller_among(call: &Call<'_>, listed: &[(&Arc<BrokerImage>, &Endpoint)]) -> i32 {
    let own = listed.iter().find(|(broker, _)| broker.id == call.node.me());
    own.or(listed.first()).map_or(-1, |(broker, _)| broker.id.0)
}

fn ids_are_misplaced(api_version: i16, topics: &[MetadataRequestTopic]) -> bool {
    topics.iter().any(|topic| {
        let by_id = !topic.topic_id.is_zero();
        (api_version < BY_ID_FROM && (by_id || topic.name.is_none()))
            || (topic.name.is_none() && !by_id)
    })
}

/// Kafka's response to an invalid request: each topic with the error, and nothing else.
fn invalid_request_response(named: &[MetadataRequestTopic]) -> MetadataResponse {
    let error_code = ErrorCode::InvalidRequest.code();
    let topics = named.iter().take(RESPONSE_ITEMS_MAX).map(|topic| MetadataResponseTopic {
        error_code,
        // Replace a missing name with an empty one, because the field is not nullable before version 12.
        name: Some(topic.name.clone().unwrap_or(Str::from_static(""))),
        topic_id: topic.topic_id,
        topic_authorized_operations: AUTHORIZED_OPERATIONS_OMITTED,
        ..MetadataResponseTopic::default()
    });
    MetadataResponse { topics: topics.collect(), error_code, ..MetadataResponse::default() }
}

fn all_topics(call: &Call<'_>, request: &MetadataRequest) -> Vec<MetadataResponseTopic> {
    let lists_hidden = hidden::is_requested(&request.unknown_tagged_fields)
        && call.would_allow(Operation::Describe, Resource::Cluster);
    let mut topics = Vec::new();
    for topic in call.view.image.topics_by_name() {
        if call.may_describe(&topic.name) {
            topics.push(described_topic(call, request, topic));
        } else if lists_hidden {
            topics.push(hidden_topic(call, request, topic));
        }
    }
    if lists_hidden {
        // The order by the real names would hint at them.
        topics.sort_by(|one, other| one.name.cmp(&other.name));
    }
    topics
}

/// A topic under its alias, so that a drain and the health checks count its replicas.
fn hidden_topic(
    call: &Call<'_>,
    request: &MetadataRequest,
    topic: &TopicImage,
) -> MetadataResponseTopic {
    let name = Some(call.shown_topic(&topic.name, topic.id));
    let mut described = MetadataResponseTopic { name, ..described_topic(call, request, topic) };
    let config = topic_config(call.node.server(), &call.view.image, call.node.me(), topic);
    hidden::add_min_in_sync(
        &mut described.unknown_tagged_fields,
        config.min_insync_replicas.into(),
    );
    described
}

fn requested_topic(
    call: &Call<'_>,
    request: &MetadataRequest,
    requested: &MetadataRequestTopic,
    missing: &mut Vec<Str>,
) -> MetadataResponseTopic {
    let refused = |error: ErrorCode| MetadataResponseTopic {
        error_code: error.code(),
        name: requested.name.clone(),
        topic_id: requested.topic_id,
        is_internal: requested.name.as_deref().is_some_and(is_internal),
        topic_authorized_operations: AUTHORIZED_OPERATIONS_OMITTED,
        ..MetadataResponseTopic::default()
    };
    // The id takes precedence if there is one, because Java's consumer sends an empty name with it.
    let name = requested.name.as_ref().filter(|_| requested.topic_id.is_zero());
    let Some(name) = name else {
        return match call.view.image.topic(requested.topic_id) {
            Some(topic) if call.allows(Operation::Describe, Resource::Topic(&topic.name)) => {
                described_topic(call, request, topic)
            }
            // As in Kafka, hide the topic's name from an unauthorized client, but not its id.
            Some(_) => {
                MetadataResponseTopic { name: None, ..refused(ErrorCode::TopicAuthorizationFailed) }
            }
            None => MetadataResponseTopic { name: None, ..refused(ErrorCode::UnknownTopicId) },
        };
    };
    if !call.allows(Operation::Describe, Resource::Topic(name)) {
        return refused(ErrorCode::TopicAuthorizationFailed);
    }
    let creates = call.view.settings.auto_create_topics_enable
        && (call.api_version < AUTO_CREATE_FLAG_FROM || request.allow_auto_topic_creation);
    match call.view.image.topic_named(name) {
        Some(topic) => described_topic(call, request, topic),
        None if creates && !may_create(call, name) => refused(ErrorCode::TopicAuthorizationFailed),
        None if !is_valid_topic_name(name) => refused(ErrorCode::InvalidTopicException),
        None => {
            missing.extend(creates.then(|| name.clone()));
            refused(ErrorCode::UnknownTopicOrPartition)
        }
    }
}

fn described_topic(
    call: &Call<'_>,
    request: &MetadataRequest,
    topic: &TopicImage,
) -> MetadataResponseTopic {
    MetadataResponseTopic {
        error_code: ErrorCode::None.code(),
        name: Some(Str::from(&*topic.name)),
        topic_id: topic.id,
        is_internal: is_internal(&topic.name),
        partitions: topic
            .partitions()
            .map(|(index, partition)| described_partition(call, index, partition))
            .collect(),
        topic_authorized_operations: if request.include_topic_authorized_operations {
            let resource = Resource::Topic(&topic.name);
            call.authorized_operations(resource)
        } else {
            AUTHORIZED_OPERATIONS_OMITTED
        },
        ..MetadataResponseTopic::default()
    }
}

fn described_partition(
    call: &Call<'_>,
    index: PartitionIndex,
    partition: &PartitionImage,
) -> MetadataResponsePartition {
    let image = &call.view.image;
    let ids = |brokers: &[BrokerId]| brokers.iter().map(|broker| broker.0).collect::<Vec<_>>();
    let leader = partition.leader.filter(|leader| image.is_active(*leader));
    let reachable = leader.is_some_and(|leader| {
        image.broker(leader).is_some_and(|broker| broker.endpoint(&call.context.listener).is_some())
    });
    let error = match leader {
        Some(_) if reachable => ErrorCode::None,
        // The leader has no endpoint on this listener (KIP-302). Clients before version 6 get LEADER_NOT_AVAILABLE
        // instead.
        Some(_) if call.api_version >= 6 => ErrorCode::ListenerNotFound,
        Some(_) | None => ErrorCode::LeaderNotAvailable,
    };
    MetadataResponsePartition {
        error_code: error.code(),
        partition_index: index.0,
        leader_id: leader.filter(|_| reachable).map_or(-1, |leader| leader.0),
        leader_epoch: partition.leader_epoch.0,
        replica_nodes: ids(&partition.replicas),
        isr_nodes: ids(&partition.isr),
        offline_replicas: partition
            .replicas
            .iter()
            .filter(|replica| !image.is_active(**replica))
            .map(|replica| replica.0)
            .collect(),
        ..MetadataResponsePartition::default()
    }
}
