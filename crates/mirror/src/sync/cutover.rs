//! The cut-over: makes all topics in the `Stopping` state writable together, once everything has been copied from the
//! source.

use super::ends::{self, EndOffsets, Positions, QUIET_MS};
use super::findings::{Findings, Side};
use super::offsets::{self, OffsetSyncResult};
use super::topics::{self, Listing};
use super::{Pass, fence};
use crate::shared::change;
use headwater_metadata::extension::{Mirror, MirrorChange, MirrorState, MirrorTopic};
use headwater_metadata::image::Image;
use headwater_protocol::extension::mirror::finding;
use std::collections::BTreeSet;

fn stopping(image: &Image, mirror: &str) -> Vec<MirrorTopic> {
    let all = image.topics_of_mirror(mirror);
    all.filter(|topic| topic.state == MirrorState::Stopping).cloned().collect()
}

/// Whether a cut-over is in progress: a topic is `Stopping`, or the mirror is `Stopping` and has no read-only topic
/// left.
pub(super) fn is_in_progress(image: &Image, mirror: &Mirror) -> bool {
    let topics = || image.topics_of_mirror(&mirror.name);
    topics().any(|topic| topic.state == MirrorState::Stopping)
        || (mirror.state == MirrorState::Stopping && !topics().any(MirrorTopic::is_read_only))
}

/// The inputs for deciding whether the cut-over can finish, gathered earlier in the same sync pass.
pub(super) struct CutoverInputs<'a> {
    pub image: &'a Image,
    pub listing: &'a Listing,
    pub positions: &'a Positions,
    pub groups: OffsetSyncResult,
}

#[derive(Default)]
pub(super) struct Cutover {
    /// The topics being cut over for which a deny ACL already blocks writes at the source.
    fenced: BTreeSet<String>,
    /// The source's latest end offsets, and the time since which they have been unchanged.
    seen: Option<(EndOffsets, u64)>,
}

impl Cutover {
    /// Restarts the period for which the source's end offsets must stay unchanged before the cut-over can finish.
    pub fn restart_quiet_period(&mut self) {
        self.seen = None;
    }

    /// Denies writes at the source to the topics being cut over, if the user requested that. Returns whether all the
    /// required deny ACLs are in place.
    pub async fn fence(&mut self, pass: &Pass<'_>, image: &Image, findings: &mut Findings) -> bool {
        let resumed = fence::resumed(image, &pass.mirror.name);
        if !resumed.is_empty() {
            // Clear the cached set of fenced topics, so that the next cut-over checks the source's ACLs again.
            self.fenced.clear();
            fence::remove(pass, &resumed, findings).await;
        }
        let mut wanted = BTreeSet::<String>::new();
        if image.mirror(&pass.mirror.name).is_some_and(|mirror| mirror.fences_source) {
            wanted.extend(stopping(image, &pass.mirror.name).into_iter().map(|topic| topic.name));
        }
        let missing: Vec<&str> = wanted.difference(&self.fenced).map(String::as_str).collect();
        let is_new = !missing.is_empty();
        if is_new && !fence::create(pass, &missing, findings).await {
            return false;
        }
        if is_new {
            // Restart the wait for stable end offsets, because the new deny ACL takes a moment to reach all of the
            // source's brokers.
            self.restart_quiet_period();
        }
        self.fenced = wanted;
        true
    }

    /// Stops mirroring the `Stopping` topics, unless something blocks the cut-over. Lag and failed partitions are not
    /// added to `findings`, because the partition leaders report them.
    pub async fn advance(
        &mut self,
        pass: &Pass<'_>,
        inputs: &CutoverInputs<'_>,
        findings: &mut Findings,
    ) {
        let topics = stopping(inputs.image, &pass.mirror.name);
        let (mut ends, mut is_ready) = (EndOffsets::new(), true);
        for topic in &topics {
            let name = &topic.name;
            if topic.failures.is_empty() && topics::original(topic, inputs.listing).is_none() {
                let text = format!("The source does not list the original of topic '{name}'.");
                findings.block(finding::ERROR, name, text);
            }
            ends.extend(inputs.positions.source.get(name).map(|own| (name.clone(), own.clone())));
            is_ready &= topic.failures.is_empty()
                && inputs.positions.reached(name).is_some()
                && !inputs.groups.active.contains(name);
        }
        let is_quiet = self.is_quiet(&ends, pass.now_ms());
        if is_ready && is_quiet && confirm(pass, &topics, &ends, findings).await {
            stop(pass, &topics, &ends, findings).await;
        }
    }

    fn is_quiet(&mut self, ends: &EndOffsets, now_ms: u64) -> bool {
        if let Some((seen, since_ms)) = &self.seen
            && seen == ends
        {
            return now_ms.saturating_sub(*since_ms) >= QUIET_MS;
        }
        self.seen = Some((ends.clone(), now_ms));
        false
    }
}

/// Copies configs, ACLs, quotas and group offsets one last time before the cut-over. Returns `true` if that succeeded
/// and the source's end offsets still equal `ends`.
async fn confirm(
    pass: &Pass<'_>,
    topics: &[MirrorTopic],
    ends: &EndOffsets,
    findings: &mut Findings,
) -> bool {
    pass.copy_settings(topics, findings).await;
    let groups = offsets::copy(pass, topics, ends, true, findings).await;
    if groups.has_failed || !groups.active.is_empty() {
        return false;
    }
    let listing = match topics::list(pass.source).await {
        Ok(listing) => listing,
        Err(error) => {
            findings.record_failure(Side::Source, "list topics", &error, true);
            return false;
        }
    };
    if pass.mirror.state == MirrorState::Stopping && !topics::add(pass, &listing, findings).await {
        return false;
    }
    let (last, error) =
        ends::read(pass.source, &ends::source_counts(topics, &listing), false).await;
    if let Some(error) = error {
        findings.record_failure(Side::Source, "read end offsets", &error, true);
    }
    for (name, offsets) in &last {
        if ends.get(name) != Some(offsets) {
            ends::report_producer(name, findings);
        }
    }
    last == *ends
}

async fn stop(pass: &Pass<'_>, topics: &[MirrorTopic], ends: &EndOffsets, findings: &mut Findings) {
    let mirror = pass.mirror.name.as_str();
    let sums =
        topics.iter().filter_map(|topic| Some((topic.id, ends::sum(ends.get(&topic.name)?))));
    let is_whole = pass.mirror.state == MirrorState::Stopping;
    let command = MirrorChange::Stop { topics: sums.collect(), is_forced: false, is_whole };
    match change(pass.shared, mirror, command).await {
        Ok(_) => tracing::info!(mirror, topics = topics.len(), "the cut-over is complete"),
        Err(error) => {
            findings.block(finding::ERROR, "", format!("Cannot stop the topics: {error}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn end_offsets_must_be_unchanged_for_the_whole_quiet_period() {
        let ends = |end: i64| EndOffsets::from([("orders".to_owned(), vec![end])]);
        let mut cutover = Cutover::default();
        assert!(!cutover.is_quiet(&ends(1), 0));
        assert!(!cutover.is_quiet(&ends(2), QUIET_MS));
        assert!(!cutover.is_quiet(&ends(2), 2 * QUIET_MS - 1));
        assert!(cutover.is_quiet(&ends(2), 2 * QUIET_MS));
        cutover.restart_quiet_period();
        assert!(!cutover.is_quiet(&ends(2), 9 * QUIET_MS));
    }
}
