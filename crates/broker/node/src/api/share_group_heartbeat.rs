//! ShareGroupHeartbeat: a member joins, stays in or leaves a share group (KIP-932).

use crate::authorizer::{Operation, Resource};
use crate::call::{Call, HandlerResult};
use crate::features::has_share_groups;
use crate::groups::{response_of, send_to_share_group};
use headwater_group::Api;
use headwater_protocol::Refuse;
use headwater_protocol::messages::share_group_heartbeat::{
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};
use headwater_protocol::wire::Str;
use headwater_types::ErrorCode;

/// The error message for UNSUPPORTED_VERSION when `share.version` is 0.
pub(super) const TURNED_OFF: Str =
    Str::from_static("Share groups are off. Raise the feature share.version to 1.");

pub(super) fn handle(
    call: &mut Call<'_>,
    request: ShareGroupHeartbeatRequest,
) -> HandlerResult<ShareGroupHeartbeatResponse> {
    let group = request.group_id.clone();
    if let Some((error, message)) = refusal(call, Operation::Read, &group) {
        return HandlerResult::Now(request.refused(error, message));
    }
    let topics = request.subscribed_topic_names.as_deref().unwrap_or_default();
    if topics.iter().any(|topic| !call.allows(Operation::Describe, Resource::Topic(topic))) {
        return HandlerResult::Now(request.refused(ErrorCode::TopicAuthorizationFailed, None));
    }
    send_to_share_group(
        call,
        &group,
        Api::ShareGroupHeartbeat(request),
        response_of!(ShareGroupHeartbeat),
    )
}

/// Returns an error and its message if share groups are disabled, or the sender may not do `operation` to the group.
pub(super) fn refusal(
    call: &Call<'_>,
    operation: Operation,
    group: &str,
) -> Option<(ErrorCode, Option<Str>)> {
    if !has_share_groups(&call.view.image) {
        Some((ErrorCode::UnsupportedVersion, Some(TURNED_OFF)))
    } else if !call.allows(operation, Resource::Group(group)) {
        Some((ErrorCode::GroupAuthorizationFailed, None))
    } else {
        None
    }
}
