//! Finds the jobs that commit offsets at the source without joining their group, as Flink does.
//!
//! A commit counts only if the group had no members in this pass and in the one before. So the last commit of a consumer
//! that leaves its group does not delay a cut-over.

mod history;
mod log;

use super::findings::Findings;
use super::groups::TopicNames;
use super::topics::Listing;
use super::{Pass, ends, offsets};
use headwater_client::admin::GroupOffsets;
use headwater_protocol::extension::mirror::finding;
use history::History;
use log::CommitLog;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A group of the source that has offsets in the watched topics, and no members.
pub(super) struct EmptyGroup {
    pub offsets: GroupOffsets,
    pub never_had_members: bool,
}

pub(super) type EmptyGroups = BTreeMap<String, EmptyGroup>;

/// The empty groups of some topics. A broker that takes over has to see two commits again, before it blocks.
#[derive(Default)]
pub(super) struct Jobs {
    groups: BTreeMap<String, (EmptyGroup, History)>,
    log: CommitLog,
}

impl Jobs {
    /// Reports the jobs of the topics that are being copied. `found` is `None` if the source's groups were not read.
    pub async fn check_copies(
        &mut self,
        pass: &Pass<'_>,
        listing: &Listing,
        found: Option<EmptyGroups>,
        findings: &mut Findings,
    ) {
        if let Some(found) = found {
            self.observe(pass, listing, found).await;
        }
        let now_ms = pass.now_ms();
        let judge = |name: &str, group: &EmptyGroup, history: &History| {
            if history.is_active(pass.config.quiet_ms, now_ms) {
                let text = format!(
                    "Group '{name}' commits offsets at the source without members, as a Flink job does. Stop it there."
                );
                return Some((text, true));
            }
            let may_run = history.has_recent_commit(now_ms)
                || (group.never_had_members && history.is_unknown(now_ms));
            let text = format!(
                "Group '{name}' has committed offsets at the source without members, as a Flink job does. \
                 Make sure that it has stopped there."
            );
            may_run.then_some((text, false))
        };
        self.report(pass, finding::ACTIVE_JOB, judge, findings).await;
    }

    /// Reports the jobs that commit at the source after the cut-over of their topics. Errors are ignored, because the
    /// source may have been shut down.
    pub async fn check_stopped(
        &mut self,
        pass: &Pass<'_>,
        listing: &Listing,
        findings: &mut Findings,
    ) {
        let image = pass.image();
        let stopped = image.topics_of_mirror(&pass.mirror.name).filter(|it| ends::is_watched(it));
        let stopped: TopicNames = Arc::new(stopped.map(|topic| topic.name.clone()).collect());
        if stopped.is_empty() {
            *self = Self::default();
            return;
        }
        let source = offsets::read_source(pass, &stopped, false, &mut Findings::default()).await;
        if let Some(found) = source.empty_groups() {
            self.observe(pass, listing, found).await;
        }
        let now_ms = pass.now_ms();
        let judge = |name: &str, _: &EmptyGroup, history: &History| {
            let text = format!(
                "Group '{name}' has committed offsets at the source after the cut-over, and gets no new records there. \
                 Move its job."
            );
            history.has_recent_commit(now_ms).then_some((text, false))
        };
        self.report(pass, finding::FORGOTTEN_CONSUMER, judge, findings).await;
    }

    async fn observe(&mut self, pass: &Pass<'_>, listing: &Listing, found: EmptyGroups) {
        let mut before = std::mem::take(&mut self.groups);
        let commits =
            self.log.read(pass, listing, &found.keys().map(String::as_str).collect()).await;
        let now_ms = pass.now_ms();
        for (name, group) in found {
            let (known, mut history) = before.remove(&name).unzip();
            let has_committed = known.is_some_and(|known| {
                let logged = commits.as_ref().and_then(|all| all.get(&name));
                // An offset that is new here may belong to a new copy.
                group.offsets.iter().any(|(key, now)| {
                    known.offsets.get(key).is_some_and(|then| then != now)
                        || logged.is_some_and(|topics| topics.contains(&key.topic))
                })
            });
            history.get_or_insert_default().observe(has_committed, commits.is_some(), now_ms);
            self.groups.insert(name, (group, history.unwrap_or_default()));
        }
    }

    /// `judge` returns a group's message, and whether it blocks.
    async fn report(
        &mut self,
        pass: &Pass<'_>,
        kind: &'static str,
        judge: impl Fn(&str, &EmptyGroup, &History) -> Option<(String, bool)>,
        findings: &mut Findings,
    ) {
        let mut by_topic: BTreeMap<String, Vec<(String, bool)>> = BTreeMap::new();
        for (name, (group, history)) in &self.groups {
            let Some(verdict) = judge(name, group, history) else { continue };
            let topics: BTreeSet<&String> = group.offsets.keys().map(|key| &key.topic).collect();
            for topic in topics {
                by_topic.entry(topic.clone()).or_default().push(verdict.clone());
            }
        }
        if by_topic.is_empty() {
            return;
        }
        // If the source's topic is a read-only copy, its own mirror commits those offsets.
        let names: Vec<String> = by_topic.keys().cloned().collect();
        let mut copies = pass.source.mirror_origins(&names).await.unwrap_or_default();
        copies.retain(|_, origin| origin.is_read_only);
        self.groups
            .retain(|_, (it, _)| it.offsets.keys().any(|key| !copies.contains_key(&key.topic)));
        for (topic, verdicts) in by_topic.into_iter().filter(|(it, _)| !copies.contains_key(it)) {
            for (text, is_blocker) in verdicts {
                findings.add(kind, &topic, text, is_blocker);
            }
        }
    }
}
