//! Removes the topics that the sender may not describe from a response of the Mirror API.
//!
//! No topic and no finding is left out, and each finding keeps its kind, so that a lagging or blocked mirror never looks
//! ready for its cut-over.

use crate::call::Call;
use headwater_protocol::extension::mirror::finding;
use headwater_protocol::messages::mirror::{DescribedMirror, MirrorFinding, MirrorResponse};
use headwater_protocol::wire::Str;
use headwater_types::hidden::NAMELESS;

/// A client gives no id to a finding whose text begins with [`NAMELESS`].
const WITHHELD: Str = Str::from_static(
    "[hidden] The text of this finding needs DESCRIBE on its topic, or on all topics.",
);

/// The kinds of findings whose texts name no topic of the source.
const WITHOUT_TOPICS: [&str; 4] =
    [finding::SOURCE, finding::ACCEPTED, finding::DISK_SPACE, finding::MISSING_USER];

/// The response as the sender may see it.
pub(super) fn shown(call: &Call<'_>, mut response: MirrorResponse) -> MirrorResponse {
    if call.may_describe_all() {
        return response;
    }
    response.error_message = response.error_message.map(|text| call.shown_text(&text));
    for mirror in &mut response.mirrors {
        hide_topics(call, mirror);
    }
    response
}

fn hide_topics(call: &Call<'_>, mirror: &mut DescribedMirror) {
    for setting in &mut mirror.settings {
        match &*setting.name {
            "topics.include" | "topics.exclude" => setting.value = Str::from_static(NAMELESS),
            // These belong to a step of a recovery.
            "saved.in" | "copy" | "wait" => setting.value = call.shown_text(&setting.value),
            _ => {}
        }
    }
    for topic in &mut mirror.topics {
        topic.name = call.shown_name(&topic.name);
        for failure in &mut topic.failures {
            failure.reason = call.shown_text(&failure.reason);
        }
    }
    for one in &mut mirror.findings {
        hide_in_finding(call, one);
    }
}

/// A text may name topics that only the source has, which this cluster cannot recognise. So it stays only if it is about
/// a topic that the sender may describe.
fn hide_in_finding(call: &Call<'_>, one: &mut MirrorFinding) {
    let has_no_topic = WITHOUT_TOPICS.contains(&&*one.kind);
    let is_about_visible = !one.subject.is_empty() && call.may_describe(&one.subject);
    one.message =
        if has_no_topic || is_about_visible { call.shown_text(&one.message) } else { WITHHELD };
    if !has_no_topic && !one.subject.is_empty() {
        one.subject = call.shown_name(&one.subject);
    }
}
