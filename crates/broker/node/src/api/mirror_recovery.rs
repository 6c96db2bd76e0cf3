//! The actions of the Mirror API that plan a recovery, and describe the recorded cuts.

use super::mirror::{ActionResult, find, respond};
use super::mirror_visibility;
use crate::call::{Call, HandlerResult};
use crate::node::Node;
use crate::outbox::Wake;
use crate::parked::{Parked, Progress};
use crate::replication::mirror_state::MirrorProbe;
use headwater_metadata::command::CommandError;
use headwater_protocol::extension::recovery::Step;
use headwater_protocol::messages::mirror::{MirrorRequest, MirrorResponse};
use headwater_types::{ErrorCode, Ticket};

pub(super) fn describe_cuts(call: &Call<'_>, name: &str) -> ActionResult {
    let image = &call.view.image;
    find(image, name)?;
    let mut described = Vec::new();
    for entry in image.topics_of_mirror(name) {
        for cut in image.cuts(entry.id).into_iter().flat_map(|cuts| cuts.iter()) {
            let step = Step::Cut {
                partition: cut.partition.partition.0,
                offset: cut.offset.0,
                end: cut.old_end.0,
                saved_in: cut.saved_in.clone(),
                records: Some(cut.records),
                leader_epoch: cut.leader_epoch.0,
            };
            described.push(step.describe(&call.shown_name(&entry.name)));
        }
    }
    Ok(HandlerResult::Now(respond(Ok(described))))
}

/// Parks the request while the shell compares the failed topics with the source.
pub(super) fn plan(call: &mut Call<'_>, request: &MirrorRequest) -> ActionResult {
    let mirror = find(&call.view.image, &request.name)?.clone();
    let deadline_ms = Some(call.now.deadline_after(i64::from(request.timeout_ms)));
    let Some(ticket) = call.ticket() else { return Ok(HandlerResult::Close) };
    let probe = MirrorProbe {
        name: mirror.name,
        settings: mirror.settings,
        is_thorough: false,
        is_creation: false,
        checks_fence: false,
        recovering: request.topics.iter().map(ToString::to_string).collect(),
        ticket,
    };
    if !call.node.mirror_state().queue_probe(probe) {
        let text = "Too many requests wait for the source of a mirror.";
        return Err(CommandError::new(ErrorCode::ThrottlingQuotaExceeded, text));
    }
    Ok(HandlerResult::Later { parked: Box::new(PendingPlan), deadline_ms })
}

struct PendingPlan;

impl Parked for PendingPlan {
    type Response = MirrorResponse;

    fn resume(&mut self, call: &mut Call<'_>, wake: Wake) -> Progress<MirrorResponse> {
        let response = respond(match wake {
            Wake::MirrorProbed(probed) => probed.map(|probed| {
                let steps = probed.recovery.iter();
                steps.map(|(topic, step)| step.describe(&call.shown_name(topic))).collect()
            }),
            Wake::Deadline => {
                let text = "The clusters could not be compared in time. Nothing was changed.";
                Err(CommandError::new(ErrorCode::RequestTimedOut, text))
            }
            _ => return Progress::Pending,
        });
        Progress::Done(mirror_visibility::shown(call, response))
    }

    fn unregister(&mut self, node: &Node, ticket: Ticket) {
        node.mirror_state().withdraw_probe(ticket);
    }
}
