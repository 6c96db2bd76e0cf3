//! Tier: Headwater's own API, which describes, verifies and restores tiered topics.
//!
//! The handler only checks permissions. The shell does the work, because calls to the object store block.

use super::create_topics::may_create;
use super::support::{Refusal, early_refusal};
use crate::authorizer::Operation;
use crate::call::{Call, HandlerResult};
use crate::outbox::Wake;
use crate::parked::{Parked, Progress};
use headwater_protocol::Refuse;
use headwater_protocol::extension::tier::{action, backup_tag, store_tag};
use headwater_protocol::messages::tier::{TierRequest, TierResponse};
use headwater_protocol::wire::{Str, TaggedFields};
use headwater_tier::OwnerReport;
use headwater_types::{ErrorCode, hidden};

const TOO_LATE: Str =
    Str::from_static("The work in the store has not ended in time. Allow a longer timeout.");
const NEEDS_DESCRIBE: Str =
    Str::from_static("Cluster authorization failed. This needs DESCRIBE on the cluster.");
const NEEDS_ALTER: Str =
    Str::from_static("Cluster authorization failed. This needs ALTER on the cluster.");
const NEEDS_CREATE: Str =
    Str::from_static("Topic authorization failed. This needs CREATE on each restored topic.");

const NEEDS_ALL_TOPICS: Str =
    Str::from_static("Topic authorization failed. This needs DESCRIBE on all topics.");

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
    // A backup has the names, configs and offsets of all topics.
    let is_hidden = request.action == action::READ_BACKUP && !call.may_describe_all();
    if is_hidden || request.topics.iter().any(|name| hidden::is_alias(name)) {
        return Some((ErrorCode::TopicAuthorizationFailed, Some(NEEDS_ALL_TOPICS)));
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
        let response = match wake {
            Wake::Tier(response) => *response,
            Wake::Deadline => {
                TierRequest::default().refused(ErrorCode::RequestTimedOut, Some(TOO_LATE))
            }
            _ => return Progress::Pending,
        };
        if self.action == action::LIST_BACKUPS || call.may_describe_all() {
            return Progress::Done(response);
        }
        Progress::Done(hide_topics(call, response))
    }
}

/// Keeps hidden topics under their aliases, so that neither a status nor a restore looks complete without them.
fn hide_topics(call: &Call<'_>, mut response: TierResponse) -> TierResponse {
    // An operator must see all losses before accepting them.
    let losses = text_of(&response.unknown_tagged_fields, store_tag::LOSSES);
    if losses.is_some_and(|json| *call.shown_text(&json) != *json) {
        let error = ErrorCode::TopicAuthorizationFailed;
        return TierRequest::default().refused(error, Some(NEEDS_ALL_TOPICS));
    }
    let shown = |text: &str| call.shown_text(text);
    response.error_message =
        response.error_message.as_deref().map(|text| shown(&without_owners_topics(text)));
    let fields = &mut response.unknown_tagged_fields;
    if let Some(mut report) = fields.get(store_tag::OWNER).and_then(|it| OwnerReport::decode(it)) {
        for topic in report.owner.iter_mut().flat_map(|owner| &mut owner.topics) {
            *topic = call.shown_name(topic).to_string();
        }
        fields.insert(store_tag::OWNER, report.encode());
    }
    response.store_problem = response.store_problem.as_deref().map(shown);
    change_texts(&mut response.unknown_tagged_fields, shown);
    for topic in response.topics.iter_mut().filter(|topic| !call.may_describe(&topic.name)) {
        // A stored topic may have no id in this cluster.
        let id = call.view.image.topic_id(&topic.name).unwrap_or(topic.tier_id);
        let alias = hidden::alias(id);
        let name = std::mem::replace(&mut topic.name, alias.as_str().into());
        let shown = |text: &str| Str::from(text.replace(&*name, &alias));
        change_texts(&mut topic.unknown_tagged_fields, shown);
        for partition in &mut topic.partitions {
            partition.problem = partition.problem.as_deref().map(shown);
        }
    }
    response
}

/// A refused take-over lists the owner's topics in brackets. This cluster may not have them.
fn without_owners_topics(text: &str) -> String {
    let list = text.split_once("tiered topics ");
    match list.and_then(|(before, rest)| Some((before, rest.split_once(')')?.1))) {
        Some((before, after)) => format!("{before}tiered topics {}){after}", hidden::NAMELESS),
        None => text.to_owned(),
    }
}

fn change_texts(fields: &mut TaggedFields, change: impl Fn(&str) -> Str) {
    for tag in [backup_tag::PROBLEM, store_tag::MISSING] {
        if let Some(text) = text_of(fields, tag) {
            fields.insert(tag, change(&text).to_string().into());
        }
    }
}

fn text_of(fields: &TaggedFields, tag: u32) -> Option<String> {
    fields.get(tag).map(|bytes| String::from_utf8_lossy(bytes).into_owned())
}
