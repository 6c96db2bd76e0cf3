//! Carries out the decisions of `cutover.rs`: fences the source, compares the clusters, and makes all topics in the
//! `Stopping` state writable together.

use super::compare::{self, Progress, Scope};
use super::cutover::{Comparison, Cutover, Inputs, Step};
use super::ends::{self, Bound, EndOffsets, Positions};
use super::findings::{Findings, Side};
use super::{Pass, fence, offsets, topics};
use crate::shared::change;
use headwater_metadata::extension::{Mirror, MirrorChange, MirrorState, MirrorTopic};
use headwater_metadata::image::Image;
use headwater_protocol::extension::mirror::finding;
use std::collections::BTreeSet;

/// Whether a cut-over is in progress: a topic is `Stopping`, or the mirror is `Stopping` and has no read-only topic
/// left.
pub(super) fn is_in_progress(image: &Image, mirror: &Mirror) -> bool {
    let topics = || image.topics_of_mirror(&mirror.name);
    topics().any(|topic| topic.state == MirrorState::Stopping)
        || (mirror.state == MirrorState::Stopping && !topics().any(MirrorTopic::is_read_only))
}

/// Whether a cut-over with a fence is in progress.
pub(crate) fn wants_fence(image: &Image, mirror: &Mirror) -> bool {
    mirror.fences_source && (mirror.state == MirrorState::Stopping || is_in_progress(image, mirror))
}

/// The topics in the `Stopping` state.
#[derive(PartialEq)]
pub(super) struct StoppingTopics {
    live: Vec<MirrorTopic>,
    /// Those that the source has deleted. They stop with the others, and keep their records.
    deleted: Vec<MirrorTopic>,
}

impl StoppingTopics {
    pub fn of(image: &Image, mirror: &str) -> Self {
        let all =
            image.topics_of_mirror(mirror).filter(|topic| topic.state == MirrorState::Stopping);
        let (deleted, live) = all.cloned().partition(MirrorTopic::is_deleted_at_source);
        Self { live, deleted }
    }

    fn all(&self) -> impl Iterator<Item = &MirrorTopic> {
        self.live.iter().chain(&self.deleted)
    }
}

#[derive(Default)]
pub(super) struct Stopping {
    pub cutover: Cutover,
    /// The findings of the last comparison, which stay visible until the next one.
    compared: Findings,
}

impl Stopping {
    /// Denies writes to the stopping topics at the source, if the operator has requested that. Allows them again for
    /// resumed topics.
    pub async fn fence(
        &mut self,
        pass: &Pass<'_>,
        topics: &StoppingTopics,
        findings: &mut Findings,
    ) {
        let image = pass.image();
        let resumed = fence::resumed(&image, &pass.mirror.name);
        if !resumed.is_empty() {
            self.cutover.forget_fences();
            fence::remove(pass, &resumed, findings).await;
        }
        let wanted = topics.live.iter().filter(|_| fences_source(pass));
        let missing = self.cutover.missing_fences(&wanted.map(|one| one.name.as_str()).collect());
        if !missing.is_empty() && fence::create(pass, &missing, findings).await {
            self.cutover.handle_fenced(&missing, pass.now_ms());
        }
    }

    /// Stops the topics, unless something blocks the cut-over. `findings` has those of the earlier steps of this pass.
    pub async fn advance(
        &mut self,
        pass: &Pass<'_>,
        topics: &StoppingTopics,
        positions: &Positions,
        has_all_topics: bool,
        findings: &mut Findings,
    ) {
        findings.apply_accepted(&pass.image(), &pass.mirror.name);
        let kinds = [finding::ACTIVE_GROUP, finding::ACTIVE_JOB, finding::OPEN_TRANSACTION];
        let in_use: BTreeSet<&str> = findings
            .blockers()
            .filter(|(kind, _)| kinds.contains(kind))
            .map(|(_, topic)| topic)
            .collect();
        let inputs = Inputs {
            topics: &topics.live,
            positions,
            in_use: &in_use,
            lacks_topics: !has_all_topics && pass.mirror.state == MirrorState::Stopping,
            fences_source: fences_source(pass),
            quiet_ms: pass.config.quiet_ms,
        };
        match self.cutover.next_step(&inputs, pass.now_ms()) {
            Step::Wait(reason) => {
                self.compared = Findings::default();
                findings.block(finding::WAITING, "", reason);
            }
            Step::BackOff => {}
            Step::Compare => self.compare_and_stop(pass, topics, &positions.source).await,
        }
        findings.extend(&self.compared);
    }

    async fn compare_and_stop(
        &mut self,
        pass: &Pass<'_>,
        topics: &StoppingTopics,
        source: &EndOffsets,
    ) {
        let (began_ms, mirror) = (pass.now_ms(), pass.mirror.name.as_str());
        let ends = topics.live.iter().filter_map(|topic| source.get_key_value(&topic.name));
        let ends: EndOffsets = ends.map(|(name, ends)| (name.clone(), ends.clone())).collect();
        let mut findings = Findings::default();
        pass.copy_settings(&topics.live, &mut findings).await;
        offsets::copy(pass, &topics.live, &ends, true, &mut findings).await;

        let is_whole = pass.mirror.state == MirrorState::Stopping;
        let read_only =
            pass.image().topics_of_mirror(mirror).filter(|one| one.is_read_only()).count();
        let is_part = !is_whole || read_only > topics.all().count();
        let names = is_part.then(|| topics.all().map(|topic| topic.name.clone()).collect());
        let scope = Scope { topics: names, ..Scope::default() };
        findings.extend(&compare::run(pass, &scope, &Progress::default()).await);

        let ends_after = read_again(pass, &topics.live, &mut findings).await;
        let image = pass.image();
        findings.apply_accepted(&image, mirror);
        // The operator may have called the cut-over off, or changed its topics or options.
        let has_changed = image.mirror(mirror) != Some(pass.mirror)
            || StoppingTopics::of(&image, mirror) != *topics;
        let has_blocker = findings.has_blocker() || has_changed;
        let comparison =
            Comparison { began_ms, has_blocker, ends_before: &ends, ends_after: &ends_after };
        if self.cutover.may_stop(&comparison, pass.now_ms()) {
            // A deleted topic ends at 0, because a negative sum means a forced stop.
            let sum = |topic: &MirrorTopic| ends.get(&topic.name).map_or(0, |own| ends::sum(own));
            let sums = topics.all().map(|topic| (topic.id, sum(topic))).collect();
            let command = MirrorChange::Stop { topics: sums, is_forced: false, is_whole };
            match change(pass.shared, mirror, command).await {
                Ok(_) => {
                    tracing::info!(
                        mirror,
                        topics = topics.all().count(),
                        "the cut-over is complete"
                    );
                    self.cutover.handle_stopped();
                    findings = Findings::default();
                }
                Err(error) => {
                    findings.block(finding::ERROR, "", format!("Cannot stop the topics: {error}"))
                }
            }
        }
        self.compared = findings;
    }
}

fn fences_source(pass: &Pass<'_>) -> bool {
    pass.image().mirror(&pass.mirror.name).is_some_and(|mirror| mirror.fences_source)
}

/// Reads the source's topics and end offsets once more, because the comparison has taken time.
async fn read_again(
    pass: &Pass<'_>,
    topics: &[MirrorTopic],
    findings: &mut Findings,
) -> EndOffsets {
    let listing = match topics::list(pass.source).await {
        Ok(listing) => listing,
        Err(error) => {
            findings.record_failure(Side::Source, "list topics", &error, true);
            return EndOffsets::new();
        }
    };
    if pass.mirror.state == MirrorState::Stopping
        && !topics::add(pass, &listing, &mut topics::Conflicts::new(), findings).await
    {
        findings.block(finding::WAITING, "", "The source has new topics or partitions.".to_owned());
    }
    let counts = ends::source_counts(topics, &listing);
    ends::read_or_report(pass, Side::Source, &counts, Bound::End, findings).await
}
