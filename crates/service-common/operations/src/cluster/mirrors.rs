//! Judges the mirrors that copy other clusters into this one.
//!
//! Many of a mirror's own findings only block a cut-over, such as a producer at the source. Those are normal on a standby.

use super::checks::{self, Check};
use super::findings::Finding;
use crate::Error;
use crate::mirror::{self, MirrorReport, State, TopicReport};
use headwater_client::{AdminClient, AdminError, CallError, SendError};
use headwater_protocol::extension::mirror::finding;
use std::collections::BTreeSet;

/// A source that accepts connections but answers no fetch for so long counts as unreachable. The alert has the same limit.
const SILENCE_MS_MAX: i64 = 60_000;

/// The cluster's mirrors.
#[derive(Debug, Default)]
pub struct Mirrors {
    reports: Vec<MirrorReport>,
    /// The reason why they could not be listed.
    error: Option<String>,
}

/// The subjects that a check finds in one mirror.
type Rule = fn(&MirrorReport) -> Vec<String>;

impl Mirrors {
    /// Apache Kafka has none.
    pub async fn read(admin: &AdminClient) -> Self {
        match mirror::list(admin).await {
            Ok(reports) => Self { reports, error: None },
            Err(Error::Admin(AdminError::Call(CallError::Send {
                cause: SendError::Unsupported(_),
                ..
            }))) => Self::default(),
            Err(error) => Self { reports: Vec::new(), error: Some(error.to_string()) },
        }
    }

    /// The topics that only a mirror writes.
    pub fn read_only_topics(&self) -> BTreeSet<String> {
        let topics = self.reports.iter().flat_map(|mirror| &mirror.topics);
        topics.filter(|it| it.state != State::Stopped).map(|it| it.name.clone()).collect()
    }

    /// The findings, some of them without subjects. A drill holds its mirrors on purpose.
    pub fn findings(&self, is_drill: bool) -> Vec<Finding> {
        let rules: [(&Check, Rule); 8] = [
            (&checks::MIRROR_FAILED, |it| reported(it, |one| one.kind == finding::FAILURE)),
            (&checks::MIRROR_CONFLICT, |it| reported(it, |one| one.kind == finding::CONFLICT)),
            (&checks::MIRROR_SOURCE, unreachable_source),
            (&checks::MIRROR_BLOCKED, |it| reported(it, |one| one.is_blocker && is_error(one))),
            (&checks::MIRROR_PAUSED, |it| in_state(it, State::Paused)),
            (&checks::MIRROR_STOPPING, |it| in_state(it, State::Stopping)),
            (&checks::MIRROR_RECOVERING, |it| in_state(it, State::Recovering)),
            (&checks::MIRRORS_UNCHECKED, unknown_lag),
        ];
        let judged = || self.reports.iter().filter(|it| !is_drill || !is_held(it));
        let active = || judged().filter(|it| it.state != State::Stopped);
        let mut all = Vec::from(rules.map(|(check, rule)| found(check, active(), rule)));
        if let Some(unchecked) = all.last_mut() {
            unchecked.subjects.extend(self.error.clone());
        }
        all.push(found(&checks::MIRROR_INCOMPLETE, judged(), |it| reported(it, is_omission)));
        all
    }
}

/// The remedy names the mirror, unless several have the finding.
fn found<'a>(
    check: &Check,
    mirrors: impl Iterator<Item = &'a MirrorReport>,
    rule: Rule,
) -> Finding {
    let each = mirrors.map(|mirror| (&mirror.name, rule(mirror))).filter(|it| !it.1.is_empty());
    let (names, subjects): (Vec<_>, Vec<_>) = each.unzip();
    let mut finding = check.finding(subjects.concat());
    if let [name] = names[..] {
        finding.remedy = finding.remedy.replace("NAME", name);
    }
    finding
}

fn is_held(mirror: &MirrorReport) -> bool {
    let is_copied = |state| !matches!(state, State::Paused | State::Stopped);
    let topics =
        mirror.topics.iter().filter(|it| !matches!(it.state, State::Failed | State::Deleted));
    !is_copied(mirror.state) && !topics.map(|topic| topic.state).any(is_copied)
}

fn is_error(one: &mirror::Finding) -> bool {
    [finding::PERMISSION, finding::ERROR].contains(&&*one.kind)
}

fn is_omission(one: &mirror::Finding) -> bool {
    (is_error(one) && !one.is_blocker)
        || [finding::MISSED_RECORDS, finding::FORGOTTEN_PRODUCER].contains(&&*one.kind)
}

fn subject(mirror: &MirrorReport, topic: &str, detail: &str) -> String {
    let place = match topic {
        "" => mirror.name.clone(),
        topic => format!("{topic} of mirror {}", mirror.name),
    };
    match detail.trim_end_matches('.') {
        "" => place,
        detail => format!("{place} ({detail})"),
    }
}

fn reported(mirror: &MirrorReport, is_wanted: impl Fn(&mirror::Finding) -> bool) -> Vec<String> {
    let wanted = mirror.findings.iter().filter(|one| is_wanted(one));
    wanted.map(|one| subject(mirror, &one.subject, &one.message)).collect()
}

/// The mirror if it has this state as a whole, and otherwise its topics that have it.
fn in_state(mirror: &MirrorReport, state: State) -> Vec<String> {
    let topics = mirror.topics.iter().filter(|topic| topic.state == state);
    match mirror.state == state {
        true => vec![subject(mirror, "", "")],
        false => topics.map(|topic| subject(mirror, &topic.name, "")).collect(),
    }
}

fn copied_topics(mirror: &MirrorReport) -> impl Iterator<Item = &TopicReport> {
    mirror.topics.iter().filter(|topic| topic.state == State::Mirroring)
}

fn unreachable_source(mirror: &MirrorReport) -> Vec<String> {
    // Each broker reports the problem, and one text is enough.
    if let Some(first) = mirror.findings.iter().find(|one| one.kind == finding::SOURCE) {
        return vec![subject(mirror, "", &first.message)];
    }
    let silent = copied_topics(mirror).filter_map(|topic| {
        let age_ms = topic.partitions.iter().filter_map(|one| one.contact_age_ms).max()?;
        let detail = format!("no answer for {} s", age_ms / 1_000);
        (age_ms > SILENCE_MS_MAX).then(|| subject(mirror, &topic.name, &detail))
    });
    silent.collect()
}

/// A mirror that has just started, or whose broker has not answered, may have any problem.
fn unknown_lag(mirror: &MirrorReport) -> Vec<String> {
    let is_unknown = match mirror.topics.is_empty() {
        true => mirror.state == State::Mirroring && mirror.lag.is_none(),
        false => copied_topics(mirror).any(|topic| topic.lag.is_none()),
    };
    let has_conflict = mirror.findings.iter().any(|one| one.kind == finding::CONFLICT);
    let is_explained = has_conflict || !unreachable_source(mirror).is_empty();
    Vec::from_iter((is_unknown && !is_explained).then(|| subject(mirror, "", "its lag is unknown")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mirror::PartitionReport;

    /// The mirror `m` with the topic `t`. Each finding is a kind, with `!` for a blocker.
    fn mirror(state: State, of_topic: State, findings: &str) -> MirrorReport {
        let partition = PartitionReport {
            partition: 0,
            end: None,
            last_stable: None,
            source_end: None,
            lag: None,
            contact_age_ms: Some(SILENCE_MS_MAX),
            failure: None,
        };
        let partitions = vec![partition];
        let findings = findings.split_whitespace().map(|kind| mirror::Finding {
            kind: kind.trim_end_matches('!').to_owned(),
            subject: "t".to_owned(),
            message: "Why.".to_owned(),
            is_blocker: kind.ends_with('!'),
            id: None,
        });
        MirrorReport {
            name: "m".to_owned(),
            state,
            source_cluster_id: String::new(),
            settings: [].into(),
            lag: None,
            seconds_left: None,
            topics: vec![TopicReport {
                name: "t".into(),
                state: of_topic,
                lag: Some(5),
                partitions,
            }],
            findings: findings.collect(),
        }
    }

    fn judged(mirror: MirrorReport, is_drill: bool) -> String {
        let mut all = Mirrors { reports: vec![mirror], error: None }.findings(is_drill);
        all.retain(|one| !one.subjects.is_empty());
        assert!(all.iter().all(|one| !one.remedy.contains("NAME")));
        let all =
            all.iter().map(|it| format!("{:?} {} {}", it.severity, it.kind, it.subjects.join(",")));
        all.collect::<Vec<_>>().join("; ")
    }

    #[test]
    fn only_a_mirror_that_copies_or_has_stopped_is_healthy() {
        use State::{Deleted, Failed, Mirroring, Paused, Recovering, Stopped, Stopping};
        for (state, of_topic, findings, expected) in [
            (Mirroring, Mirroring, "lag! active-group! active-producer! open-transaction!", ""),
            (Mirroring, Deleted, "deleted-topic", ""),
            (Stopped, Stopped, "forced-stop source! conflict!", ""),
            (Mirroring, Failed, "failure!", "Warning mirror_failed t of mirror m (Why)"),
            (Mirroring, Mirroring, "conflict!", "Warning mirror_conflict t of mirror m (Why)"),
            (Mirroring, Mirroring, "source! source!", "Warning mirror_source m (Why)"),
            (Mirroring, Mirroring, "permission!", "Warning mirror_blocked t of mirror m (Why)"),
            (Mirroring, Mirroring, "error", "Advice mirror_incomplete t of mirror m (Why)"),
            (Paused, Paused, "", "Warning mirror_paused m"),
            (Mirroring, Paused, "", "Warning mirror_paused t of mirror m"),
            (Stopping, Stopping, "waiting!", "Warning mirror_stopping m"),
            (Mirroring, Recovering, "", "Warning mirror_recovering t of mirror m"),
        ] {
            assert_eq!(judged(mirror(state, of_topic, findings), false), expected);
        }
    }

    #[test]
    fn a_silent_source_is_first_unknown_and_then_a_warning() {
        let mut silent = mirror(State::Mirroring, State::Mirroring, "");
        silent.topics[0].lag = None;
        assert_eq!(
            judged(silent.clone(), false),
            "Advice mirrors_unchecked m (its lag is unknown)"
        );
        silent.topics[0].partitions[0].contact_age_ms = Some(SILENCE_MS_MAX + 1);
        let expected = "Warning mirror_source t of mirror m (no answer for 60 s)";
        assert_eq!(judged(silent, false), expected);
    }

    #[test]
    fn a_drill_judges_a_mirror_only_after_it_was_resumed() {
        assert_eq!(judged(mirror(State::Paused, State::Paused, "source!"), true), "");
        let resumed = mirror(State::Mirroring, State::Mirroring, "source!");
        assert_eq!(judged(resumed, true), "Warning mirror_source m (Why)");
    }
}
