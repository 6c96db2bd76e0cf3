//! Tier: Headwater's own API, which describes, verifies and restores tiered topics.
//!
//! The handler only checks permissions. The shell does the work, because calls to the object store block.

use super::create_topics::may_create;
use super::support::{Refusal, early_refusal};
use crate::authorizer::{Operation, Resource};
use crate::call::{Call, HandlerResult};
use crate::outbox::Wake;
use crate::parked::{Parked, Progress};
use headwater_protocol::Refuse;
use headwater_protocol::extension::tier::{action, backup_tag, store_tag};
use headwater_protocol::messages::tier::{TierRequest, TierResponse};
use headwater_protocol::wire::{Str, TaggedFields};
use headwater_types::ErrorCode;

const TOO_LATE: Str =
    Str::from_static("The work in the store has not ended in time. Allow a longer timeout.");
const NEEDS_DESCRIBE: Str =
    Str::from_static("Cluster authorization failed. This needs DESCRIBE on the cluster.");
const NEEDS_ALTER: Str =
    Str::from_static("Cluster authorization failed. This needs ALTER on the cluster.");
const NEEDS_CREATE: Str =
    Str::from_static("Topic authorization failed. This needs CREATE on each restored topic.");

pub(super) fn handle(call: &mut Call<'_>, request: TierRequest) -> HandlerResult<TierResponse> {
    if let Some((error, message)) = refusal(call, &request) {
        return HandlerResult::Now(request.refused(error, message));
    }
    let Some(tier) = call.node.remote_tier().cloned() else {
        let text = Str::from_static("This node has no tiered storage.");
        return HandlerResult::Now(request.refused(ErrorCode::InvalidConfig, Some(text)));
    };
    let Some(ticket) = call.ticket() else { return HandlerResult::Close };
    let deadline_ms = Some(call.now.deadline_after(i64::from(request.timeout_ms)));
    let parked = Box::new(PendingTierRequest { action: request.action });
    let topics = request.topics.iter().map(|name| Str::from(name.to_string())).collect();
    let mut unknown_tagged_fields = TaggedFields::default();
    for tag in [backup_tag::DEFERRED_CONFIG, store_tag::FORCE, store_tag::LOSSES] {
        if let Some(value) = request.unknown_tagged_fields.get(tag) {
            unknown_tagged_fields.insert(tag, value.to_vec().into());
        }
    }
    tier.request(TierRequest { topics, unknown_tagged_fields, ..request }, ticket);
    HandlerResult::Later { parked, deadline_ms }
}

fn refusal(call: &Call<'_>, request: &TierRequest) -> Option<Refusal> {
    let (needed, denial) = match request.action {
        action::STATUS => (Operation::Describe, NEEDS_DESCRIBE),
        _ => (Operation::Alter, NEEDS_ALTER),
    };
    if !call.allows_on_cluster(needed) {
        return Some((ErrorCode::ClusterAuthorizationFailed, Some(denial)));
    }
    early_refusal(request.topics.len(), request.timeout_ms).or_else(|| {
        let is_denied = request.action == action::RESTORE
            && !request.topics.iter().all(|name| may_create(call, name));
        is_denied.then_some((ErrorCode::TopicAuthorizationFailed, Some(NEEDS_CREATE)))
    })
}

/// A Tier request that waits while the shell does its work in the object store.
struct PendingTierRequest {
    action: i8,
}

impl Parked for PendingTierRequest {
    type Response = TierResponse;

    fn resume(&mut self, call: &mut Call<'_>, wake: Wake) -> Progress<TierResponse> {
        let mut response = match wake {
            Wake::Tier(response) => *response,
            Wake::Deadline => {
                TierRequest::default().refused(ErrorCode::RequestTimedOut, Some(TOO_LATE))
            }
            _ => return Progress::Pending,
        };
        if self.action == action::STATUS {
            response.topics.retain(|topic| {
                call.would_allow(Operation::Describe, Resource::Topic(&topic.name))
            });
        }
        Progress::Done(response)
    }
}
