//! DescribeCluster: the cluster's id and its brokers or controllers (KIP-700, KIP-919, KIP-1073).

use super::metadata::controller_of;
use crate::authorizer::Resource;
use crate::call::{Call, HandlerResult};
use crate::peer_identity::PeerIdentity;
use headwater_protocol::Refuse;
use headwater_protocol::messages::describe_cluster::{
    DescribeClusterBroker, DescribeClusterRequest, DescribeClusterResponse,
};
use headwater_protocol::wire::Str;
use headwater_types::ErrorCode;

/// The `EndpointType` value that asks for the brokers.
const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

pub(super) fn handle(
    call: &mut Call<'_>,
    request: DescribeClusterRequest,
) -> HandlerResult<DescribeClusterResponse> {
    let refused = |error: ErrorCode, message: &'static str| {
        HandlerResult::Now(request.refused(error, Some(Str::from_static(message))))
    };
    match request.endpoint_type {
        BROKERS => {}
        CONTROLLERS => {
            return refused(
                ErrorCode::MismatchedEndpointType,
                "The request was sent to an endpoint of the wrong type.",
            );
        }
        _ => {
            return refused(ErrorCode::UnsupportedEndpointType, "The endpoint type is not known.");
        }
    }
    let image = &call.view.image;
    let is_known = PeerIdentity::has_known_sender(&request, image);
    if is_known == Some(false) {
        return refused(ErrorCode::StaleBrokerEpoch, "The sender is no broker of this cluster.");
    }
    call.is_of_broker = is_known == Some(true);
    let brokers: Vec<_> = image
        .brokers()
        .filter(|broker| broker.is_active() || request.include_fenced_brokers)
        .filter_map(|broker| {
            let endpoint = broker.endpoint(&call.context.listener)?;
            Some(DescribeClusterBroker {
                broker_id: broker.id.0,
                host: Str::from(&*endpoint.host),
                port: i32::from(endpoint.port),
                rack: broker.rack.as_deref().map(Str::from),
                is_fenced: broker.fenced,
                ..DescribeClusterBroker::default()
            })
        })
        .collect();
    let controller = controller_of(call);
    let is_listed = brokers.iter().any(|broker| broker.broker_id == controller);
    let mut response = DescribeClusterResponse {
        endpoint_type: BROKERS,
        cluster_id: image.cluster_id().map(|id| Str::from(&**id)).unwrap_or_default(),
        controller_id: if is_listed { controller } else { -1 },
        brokers,
        cluster_authorized_operations: if request.include_cluster_authorized_operations {
            call.authorized_operations(Resource::Cluster)
        } else {
            i32::MIN
        },
        ..DescribeClusterResponse::default()
    };
    PeerIdentity::add_to_response(call.node, &request, &mut response);
    HandlerResult::Now(response)
}
