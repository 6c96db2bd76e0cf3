//! ListConfigResources: lists the resources that have configs (KIP-1142). Its version 0 is the older
//! ListClientMetricsResources.

use super::configs::BROKER_LOGGER;
use crate::authorizer::Operation;
use crate::call::{Call, HandlerResult};
use headwater_metadata::image::ConfigResourceKind;
use headwater_protocol::Refuse;
use headwater_protocol::messages::list_config_resources::{
    ConfigResource, ListConfigResourcesRequest, ListConfigResourcesResponse,
};
use headwater_protocol::wire::Str;
use headwater_types::ErrorCode;
use std::collections::BTreeSet;

/// First version that can list resource types other than client metrics.
const KINDS_FROM: i16 = 1;

const GROUP: i8 = ConfigResourceKind::Group.code();
const CLIENT_METRICS: i8 = ConfigResourceKind::ClientMetrics.code();
const BROKER: i8 = ConfigResourceKind::Broker.code();
const TOPIC: i8 = ConfigResourceKind::Topic.code();

/// All config resource types, in the order in which Kafka lists them.
const KINDS: [i8; 5] = [GROUP, CLIENT_METRICS, BROKER_LOGGER, BROKER, TOPIC];

pub(super) fn handle(
    call: &mut Call<'_>,
    request: ListConfigResourcesRequest,
) -> HandlerResult<ListConfigResourcesResponse> {
    if !call.allows_on_cluster(Operation::DescribeConfigs) {
        return HandlerResult::Now(request.refused(ErrorCode::ClusterAuthorizationFailed, None));
    }
    let mut kinds: BTreeSet<i8> = request.resource_types.iter().copied().collect();
    if call.api_version < KINDS_FROM {
        kinds.insert(CLIENT_METRICS);
    }
    if kinds.iter().any(|kind| !KINDS.contains(kind)) {
        return HandlerResult::Now(request.refused(ErrorCode::UnsupportedVersion, None));
    }
    let config_resources = KINDS
        .into_iter()
        .filter(|kind| kinds.is_empty() || kinds.contains(kind))
        .flat_map(|kind| {
            names(call, kind).into_iter().map(move |resource_name| ConfigResource {
                resource_name,
                resource_type: kind,
                ..ConfigResource::default()
            })
        })
        .collect();
    HandlerResult::Now(ListConfigResourcesResponse {
        config_resources,
        ..ListConfigResourcesResponse::default()
    })
}

/// The names of all resources of a kind: each topic that the sender may describe, each unfenced broker, and for other
/// kinds those that have a config set.
fn names(call: &Call<'_>, kind: i8) -> Vec<Str> {
    let image = &call.view.image;
    match kind {
        TOPIC => image
            .topics_by_name()
            .filter(|topic| call.may_describe(&topic.name))
            .map(|topic| Str::from(&*topic.name))
            .collect(),
        BROKER | BROKER_LOGGER => image
            .brokers()
            .filter(|broker| !broker.fenced)
            .map(|broker| Str::from(broker.id.to_string()))
            .collect(),
        _ => image
            .config_resources()
            .filter(|(resource, _)| resource.kind.code() == kind)
            .map(|(resource, _)| Str::from(&*resource.name))
            .collect(),
    }
}
