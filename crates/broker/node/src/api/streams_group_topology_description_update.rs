//! StreamsGroupTopologyDescriptionUpdate: a member of a streams group sends a description of its topology (KIP-1331).
//!
//! Kafka stores it with a plug-in. Like a Kafka without one, the broker never asks for a description, and rejects it.

use crate::authorizer::{Operation, Resource};
use crate::call::{Call, HandlerResult};
use headwater_protocol::Refuse;
use headwater_protocol::messages::streams_group_topology_description_update::{
    StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse,
};
use headwater_types::ErrorCode;

pub(super) fn handle(
    call: &mut Call<'_>,
    request: StreamsGroupTopologyDescriptionUpdateRequest,
) -> HandlerResult<StreamsGroupTopologyDescriptionUpdateResponse> {
    HandlerResult::Now(if call.allows(Operation::Read, Resource::Group(&request.group_id)) {
        let message = "Headwater stores no descriptions of topologies.";
        request.refused(ErrorCode::UnsupportedVersion, Some(message.into()))
    } else {
        request.refused(ErrorCode::GroupAuthorizationFailed, None)
    })
}
