//! Keeps a drill away from its mirrors' sources, which belong to the original cluster.

use super::findings::Findings;
use headwater_metadata::extension::{Mirror, MirrorState};
use headwater_metadata::image::Image;
use headwater_protocol::extension::mirror::finding;
use headwater_types::drill::is_drill;

/// The findings of a mirror that must not contact its source. Outside a drill, a paused or stopped one still watches it.
pub(super) fn held(image: &Image, mirror: &Mirror) -> Option<Findings> {
    let is_idle = |state: MirrorState| matches!(state, MirrorState::Paused | MirrorState::Stopped);
    let is_held = image.cluster_id().is_none_or(|id| is_drill(id))
        && is_idle(mirror.state)
        && image.topics_of_mirror(&mirror.name).all(|topic| is_idle(topic.state));
    let mut findings = is_held.then(Findings::default)?;
    if mirror.state == MirrorState::Paused {
        let text = format!(
            "This cluster is a drill, so the mirror does not contact its source until `headwater mirror resume {}`.",
            mirror.name
        );
        findings.warn(finding::WAITING, "", text);
    }
    Some(findings)
}
