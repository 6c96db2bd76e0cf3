//! Decides when to fence the source, when to compare the clusters, and when the topics in the `Stopping` state become
//! writable. This is a core without I/O or clock, and `stopping.rs` carries out its decisions.
//!
//! Its state can be rebuilt. A broker that takes over only has to watch the source for a whole quiet period again.

use super::ends::{EndOffsets, Positions};
use headwater_metadata::extension::MirrorTopic;
use std::collections::{BTreeMap, BTreeSet};

/// The time that a new deny ACL gets to reach all of the source's brokers. It is also the quiet period of a fenced topic.
const FENCE_DELAY_MS: u64 = 500;
/// The shortest pause after a comparison that has found a blocker.
const COMPARE_BACKOFF_MS_MIN: u64 = 1_000;

/// The state of both clusters, as one sync pass has read it.
pub(super) struct Inputs<'a> {
    /// The topics in the `Stopping` state, without those that the source has deleted.
    pub topics: &'a [MirrorTopic],
    pub positions: &'a Positions,
    /// The topics that have an active group at the source, or a job or an open transaction that is not accepted.
    pub in_use: &'a BTreeSet<&'a str>,
    /// Whether the whole mirror stops, and a topic of the source has no copy yet.
    pub lacks_topics: bool,
    pub fences_source: bool,
    /// How long a topic without a fence must stay unchanged at the source.
    pub quiet_ms: u64,
}

/// The next step of a cut-over.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Holds the reason, for the operator.
    Wait(String),
    /// The last comparison has found a blocker, and the next is not due yet.
    BackOff,
    /// Copy settings and offsets once more, compare the clusters, and then call [`Cutover::may_stop`].
    Compare,
}

/// The outcome of [`Step::Compare`].
pub(super) struct Comparison<'a> {
    pub began_ms: u64,
    pub has_blocker: bool,
    /// The source's end offsets of the stopping topics, before and after the comparison.
    pub ends_before: &'a EndOffsets,
    pub ends_after: &'a EndOffsets,
}

/// The history of one topic's end offsets at the source.
struct Activity {
    ends: Vec<i64>,
    /// When `ends` were first and last read.
    since_ms: u64,
    seen_ms: u64,
    /// When other end offsets were last read, if ever. The topic was written after that.
    written_after_ms: Option<u64>,
}

#[derive(Default)]
pub(super) struct Cutover {
    activity: BTreeMap<String, Activity>,
    /// The stopping topics whose writes the source denies, and since when.
    fenced: BTreeMap<String, u64>,
    compare_from_ms: u64,
}

impl Cutover {
    /// Returns those of the `wanted` topics that have no fence yet, and forgets the fences of all others.
    pub fn missing_fences<'a>(&mut self, wanted: &BTreeSet<&'a str>) -> Vec<&'a str> {
        self.fenced.retain(|name, _| wanted.contains(name.as_str()));
        wanted.iter().copied().filter(|name| !self.fenced.contains_key(*name)).collect()
    }

    /// Records that the source has confirmed the deny ACLs of these topics.
    pub fn handle_fenced(&mut self, topics: &[&str], now_ms: u64) {
        self.fenced.extend(topics.iter().map(|name| ((*name).to_owned(), now_ms)));
    }

    /// Forgets all fences, so that the source's ACLs are checked again.
    pub fn forget_fences(&mut self) {
        self.fenced.clear();
    }

    /// Records the source's end offsets. `copying` has all topics that are being copied, even if their read has failed.
    pub fn handle_ends(&mut self, copying: &[MirrorTopic], source: &EndOffsets, now_ms: u64) {
        let names: BTreeSet<&str> = copying.iter().map(|topic| topic.name.as_str()).collect();
        self.activity.retain(|name, _| names.contains(name.as_str()));
        for (name, ends) in source {
            match self.activity.get_mut(name) {
                Some(known) if known.ends == *ends => known.seen_ms = now_ms,
                known => {
                    let written_after_ms = known.map(|known| known.seen_ms);
                    let new = Activity {
                        ends: ends.clone(),
                        since_ms: now_ms,
                        seen_ms: now_ms,
                        written_after_ms,
                    };
                    self.activity.insert(name.clone(), new);
                }
            }
        }
    }

    /// The topics that have grown at the source within their quiet period.
    pub fn written_topics(&self, quiet_ms: u64) -> impl Iterator<Item = &str> {
        let written = self.activity.iter().filter(move |(name, activity)| {
            activity.written_after_ms.is_some() && self.quiet_left_ms(name, quiet_ms) > 0
        });
        written.map(|(name, _)| name.as_str())
    }

    /// How much longer the topic must be seen unchanged. Silence proves little, so the period is long unless a fence
    /// holds. A write after the fence shows that it does not, as for a super user.
    fn quiet_left_ms(&self, topic: &str, quiet_ms: u64) -> u64 {
        let Some(activity) = self.activity.get(topic) else { return quiet_ms };
        let holds = |fenced_ms: &u64| {
            activity.written_after_ms.is_none_or(|after_ms| after_ms < fenced_ms + FENCE_DELAY_MS)
        };
        let until_ms = match self.fenced.get(topic).copied().filter(holds) {
            Some(fenced_ms) => fenced_ms.max(activity.since_ms) + FENCE_DELAY_MS,
            None => activity.since_ms.saturating_add(quiet_ms),
        };
        until_ms.saturating_sub(activity.seen_ms)
    }

    pub fn next_step(&self, inputs: &Inputs<'_>, now_ms: u64) -> Step {
        if inputs.lacks_topics {
            return Step::Wait(
                "Some of the source's topics or partitions have no copy yet.".to_owned(),
            );
        }
        for MirrorTopic { name, failures, .. } in inputs.topics {
            let reason = if !failures.is_empty() {
                "has failed"
            } else if inputs.fences_source && !self.fenced.contains_key(name) {
                "is not fenced at the source yet"
            } else if !inputs.positions.source.contains_key(name) {
                "cannot be read at the source"
            } else if !inputs.positions.has_caught_up(name) {
                "has not caught up with the source"
            } else if inputs.in_use.contains(name.as_str()) {
                "has an active group, an active job or an open transaction"
            } else {
                continue;
            };
            return Step::Wait(format!("Topic '{name}' {reason}."));
        }
        let left = inputs
            .topics
            .iter()
            .map(|one| (self.quiet_left_ms(&one.name, inputs.quiet_ms), &one.name));
        match left.max() {
            Some((left_ms @ 1.., name)) => Step::Wait(format!(
                "Topic '{name}' must stay unchanged at the source for another {} s.",
                left_ms.div_ceil(1_000)
            )),
            _ if now_ms < self.compare_from_ms => Step::BackOff,
            _ => Step::Compare,
        }
    }

    /// Whether the topics may become writable. If not, the next comparison waits at least as long as this one took.
    pub fn may_stop(&mut self, comparison: &Comparison<'_>, now_ms: u64) -> bool {
        let took_ms = now_ms.saturating_sub(comparison.began_ms);
        self.compare_from_ms = now_ms + took_ms.max(COMPARE_BACKOFF_MS_MIN);
        !comparison.has_blocker && comparison.ends_after == comparison.ends_before
    }

    /// Records that the topics have stopped, so that the next cut-over does not back off.
    pub fn handle_stopped(&mut self) {
        self.compare_from_ms = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sync::topics::tests::entry;
    use headwater_metadata::extension::MirrorState;

    const QUIET_MS: u64 = 10_000;

    fn ends(end: i64) -> EndOffsets {
        [("orders".to_owned(), vec![end])].into()
    }

    /// Runs a pass in which the copy has caught up with the source's `end`. Returns whether it compares the clusters.
    fn compares(cutover: &mut Cutover, end: i64, now_ms: u64) -> bool {
        let topics = [entry(MirrorState::Stopping)];
        cutover.handle_ends(&topics, &ends(end), now_ms);
        let inputs = Inputs {
            topics: &topics,
            positions: &Positions { source: ends(end), local: ends(end), stable: ends(end) },
            in_use: &BTreeSet::new(),
            lacks_topics: false,
            fences_source: false,
            quiet_ms: QUIET_MS,
        };
        cutover.next_step(&inputs, now_ms) == Step::Compare
    }

    #[test]
    fn a_slow_producer_holds_the_cut_over_until_a_whole_quiet_period_has_passed() {
        let cutover = &mut Cutover::default();
        for now_ms in (0..=60_000).step_by(100) {
            assert!(!compares(cutover, i64::try_from(now_ms / 2_000).unwrap(), now_ms));
        }
        assert!(cutover.written_topics(QUIET_MS).eq(["orders"]));
        assert!(!compares(cutover, 30, 60_000 + QUIET_MS - 1));
        assert!(compares(cutover, 30, 60_000 + QUIET_MS));
        assert_eq!(cutover.written_topics(QUIET_MS).count(), 0);
    }

    #[test]
    fn a_fence_shortens_the_quiet_period_unless_a_write_passes_it() {
        let cutover = &mut Cutover::default();
        assert!(!compares(cutover, 1, 0));
        let missing = cutover.missing_fences(&["orders"].into());
        cutover.handle_fenced(&missing, 1_000);
        assert!(cutover.missing_fences(&["orders"].into()).is_empty());
        assert!(!compares(cutover, 2, 1_000));
        assert!(compares(cutover, 2, 1_000 + FENCE_DELAY_MS));
        assert!(!compares(cutover, 3, 2_000));
        assert!(!compares(cutover, 3, 2_000 + QUIET_MS - 1));
    }

    #[test]
    fn a_blocker_or_a_write_during_the_comparison_prevents_the_stop() {
        let cutover = &mut Cutover::default();
        let mut may_stop = |has_blocker, end| {
            let (ends_before, ends_after) = (&ends(1), &ends(end));
            cutover.may_stop(
                &Comparison { began_ms: 0, has_blocker, ends_before, ends_after },
                QUIET_MS,
            )
        };
        assert_eq!(
            [may_stop(false, 1), may_stop(true, 1), may_stop(false, 2)],
            [true, false, false]
        );
        assert!(!compares(cutover, 1, 0) && !compares(cutover, 1, 2 * QUIET_MS - 1));
        assert!(compares(cutover, 1, 2 * QUIET_MS));
    }
}
