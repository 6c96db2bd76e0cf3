//! Asks all brokers about mirrors, and merges their answers. Each knows only the progress of the partitions that it leads.

use super::report::{Finding, MirrorReport, PartitionReport, State, TopicReport, sum};
use super::request;
use crate::Error;
use crate::iceberg::dead_letter_topic;
use crate::layout::{Layout, PROBE_TIMEOUT, timed_out};
use futures_util::future::join_all;
use headwater_client::{AdminClient, AdminError};
use headwater_protocol::ApiKey;
use headwater_protocol::extension::mirror::finding::{FAILURE, LAG};
use headwater_protocol::extension::mirror::{action, finding, state};
use headwater_protocol::messages::mirror::{
    DescribedMirror, DescribedMirrorPartition, DescribedMirrorTopic,
};
use headwater_types::mirrors::{DELETED_AT_SOURCE, FROZEN};
use headwater_types::{BrokerId, ErrorCode};
use std::collections::BTreeMap;

/// A failure of this partition is one of the whole topic.
const ALL_PARTITIONS: i32 = -1;

/// After so long without an answer, the source's end is out of date.
const CONTACT_AGE_MS_MAX: i64 = 10_000;

/// The answers of the active brokers.
#[derive(Debug, Default)]
pub(super) struct Survey {
    /// The mirrors that each answering broker knows.
    pub answers: Vec<Vec<DescribedMirror>>,
    /// A broker that has answered, and knows a mirror.
    pub informed: Option<BrokerId>,
    silent: Vec<(BrokerId, AdminError)>,
}

impl Survey {
    /// Asks about one mirror, or about all if the name is empty.
    pub async fn take(admin: &AdminClient, name: &str) -> Result<Self, Error> {
        let brokers: Vec<_> = Layout::read_brokers(admin).await?.active().collect();
        let mut asked = Vec::new();
        for &broker in &brokers {
            asked.push(ask(admin, broker, name));
        }
        let outcomes = join_all(asked).await;
        let mut survey = Self::default();
        for (broker, outcome) in brokers.into_iter().zip(outcomes) {
            match outcome {
                Ok(mirrors) => {
                    survey.informed = survey.informed.or((!mirrors.is_empty()).then_some(broker));
                    survey.answers.push(mirrors);
                }
                Err(error) => survey.silent.push((broker, error)),
            }
        }
        match survey.silent.first() {
            Some((_, error)) if survey.answers.is_empty() => Err(error.clone().into()),
            _ => Ok(survey),
        }
    }

    /// Whether every answering broker knows that these topics, or the whole mirror, have stopped.
    pub fn has_stopped(&self, name: &str, topics: &[String]) -> bool {
        let has_stopped = |mirror: &DescribedMirror| {
            let mut chosen = mirror.topics.iter().filter(|one| is_chosen(topics, &one.name));
            *mirror.name == *name
                && chosen.all(|topic| topic.state == state::STOPPED)
                && (!topics.is_empty() || mirror.state == state::STOPPED)
        };
        !self.answers.is_empty() && self.answers.iter().all(|known| known.iter().any(has_stopped))
    }

    /// Whether a broker has finished a sync pass, so that the findings have the conflicts.
    pub fn has_findings(&self) -> bool {
        self.answers.iter().flatten().any(|mirror| mirror.survey_age_ms >= 0)
    }

    /// The mirror's dead-letter topics of the `chosen` topics, unless they are stopped, recovering or chosen too.
    pub fn dead_letter_topics(&self, name: &str, chosen: &[String]) -> Vec<String> {
        let mut names = Vec::from_iter(chosen.iter().map(|it| dead_letter_topic(it)));
        names.retain(|topic| !chosen.contains(topic));
        if names.is_empty() {
            return names;
        }
        let topics = self.report(name, &names).map(|it| it.topics).unwrap_or_default();
        topics
            .into_iter()
            .filter(|it| !matches!(it.state, State::Stopped | State::Recovering))
            .map(|it| it.name)
            .collect()
    }

    /// Describes a mirror with these of its topics, or with all.
    pub fn report(&self, name: &str, chosen: &[String]) -> Result<MirrorReport, Error> {
        let told: Vec<_> = self.answers.iter().flatten().filter(|one| *one.name == *name).collect();
        let Some(newest) = told.iter().max_by_key(|mirror| rank(mirror.state)) else {
            return Err(Error::NoSuchMirror(name.to_owned()));
        };
        let mut by_name: BTreeMap<&str, Vec<&DescribedMirrorTopic>> = BTreeMap::new();
        for topic in told.iter().flat_map(|mirror| &mirror.topics) {
            by_name.entry(&*topic.name).or_default().push(topic);
        }
        let mut findings: Vec<_> =
            told.iter().flat_map(|mirror| &mirror.findings).map(Finding::of).collect();
        findings
            .retain(|one| is_chosen(chosen, &one.subject) || !by_name.contains_key(&*one.subject));
        // A topic that is not copied blocks only the cut-over of the whole mirror.
        if !chosen.is_empty() && newest.state != state::STOPPING {
            for one in findings.iter_mut().filter(|one| one.kind == finding::CONFLICT) {
                one.is_blocker &= is_chosen(chosen, &one.subject);
            }
        }
        by_name.retain(|name, _| is_chosen(chosen, name));
        let has_source = findings.iter().all(|one| one.kind != finding::SOURCE);
        let topics: Vec<_> =
            by_name.values().filter_map(|told| merge_topic(told, has_source)).collect();

        let may_lack_topics = match newest.state {
            state::STOPPED => false,
            state::PAUSED => true,
            _ => {
                told.iter().all(|mirror| mirror.survey_age_ms < 0)
                    || findings.iter().any(|one| one.is_blocker)
            }
        };
        let is_unknown = topics.is_empty() && may_lack_topics;
        let lag = sum(topics.iter().map(|topic| topic.lag)).filter(|_| !is_unknown);
        let led = by_name.values().flatten().flat_map(|topic| &topic.partitions);
        let rate = led.map(|one| one.offsets_per_second).fold(0, i64::saturating_add);

        findings.extend(topics.iter().filter_map(failure_of));
        findings.extend(lag_finding(lag));
        findings.extend(self.silent.iter().map(|(broker, error)| {
            let message = format!("Broker {broker} has not answered: {error}");
            Finding::new(finding::ERROR, "", message, false)
        }));
        let key = |one: &Finding| {
            (!one.is_blocker, one.kind.clone(), one.subject.clone(), one.message.clone())
        };
        findings.sort_by_cached_key(key);
        findings.dedup();
        let settings =
            newest.settings.iter().map(|one| (one.name.to_string(), one.value.to_string()));
        Ok(MirrorReport {
            name: name.to_owned(),
            state: State::of(newest.state),
            source_cluster_id: newest.source_cluster_id.to_string(),
            settings: settings.collect(),
            lag,
            seconds_left: lag.and_then(|lag| seconds_left(lag, rate)),
            topics,
            findings,
        })
    }
}

async fn ask(
    admin: &AdminClient,
    broker: BrokerId,
    name: &str,
) -> Result<Vec<DescribedMirror>, AdminError> {
    let call = admin.mirror(Some(broker), request(action::DESCRIBE, name, &[]));
    match tokio::time::timeout(PROBE_TIMEOUT, call).await {
        Ok(Err(error)) if error.error_code() == Some(ErrorCode::ResourceNotFound) => Ok(Vec::new()),
        Ok(outcome) => Ok(outcome?.mirrors),
        Err(_) => Err(timed_out(ApiKey::Mirror)),
    }
}

fn is_chosen(chosen: &[String], topic: &str) -> bool {
    chosen.is_empty() || chosen.iter().any(|one| one == topic)
}

/// Brokers learn of a change one after the other. Only the stop is final, so among other states the choice is free.
fn rank(code: i8) -> (bool, i8) {
    (code == state::STOPPED, code)
}

fn merge_topic(told: &[&DescribedMirrorTopic], has_source: bool) -> Option<TopicReport> {
    let newest =
        told.iter().max_by_key(|one| (rank(one.state), one.partition_count, one.failures.len()))?;
    let is_deleted = newest.failures.iter().any(|one| *one.reason == *DELETED_AT_SOURCE);
    let is_frozen = newest.failures.iter().any(|one| *one.reason == *FROZEN);
    let state = match State::of(newest.state) {
        state @ (State::Stopped | State::Recovering) => state,
        _ if is_deleted => State::Deleted,
        _ if is_frozen => State::Paused,
        _ if !newest.failures.is_empty() => State::Failed,
        state => state,
    };
    let mut led: Vec<_> = told.iter().flat_map(|topic| &topic.partitions).collect();
    led.retain(|_| state != State::Stopped);
    // If a replaced leader answers too, the higher numbers stay.
    led.sort_by_key(|one| (one.high_watermark, one.source_end));
    let led: BTreeMap<i32, &DescribedMirrorPartition> =
        led.into_iter().map(|one| (one.partition_index, one)).collect();
    let failure = |index| newest.failures.iter().find(|one| one.partition_index == index);
    let is_fetched = has_source && matches!(newest.state, state::MIRRORING | state::STOPPING);
    let partition = |partition: i32| {
        let own = led.get(&partition);
        let end = own.map(|one| one.high_watermark);
        let source_end = own.map(|one| one.source_end).filter(|end| *end >= 0);
        let failure = failure(partition).or_else(|| failure(ALL_PARTITIONS));
        let is_current = is_fetched
            && failure.is_none()
            && own.is_some_and(|one| one.contact_age_ms <= CONTACT_AGE_MS_MAX);
        let report = PartitionReport {
            partition,
            end,
            last_stable: own.map(|one| one.last_stable_offset),
            source_end,
            lag: None,
            contact_age_ms: own.map(|one| one.contact_age_ms).filter(|age| *age >= 0),
            failure: failure.map(|one| one.reason.to_string()),
        };
        PartitionReport { lag: report.last_known_lag().filter(|_| is_current), ..report }
    };
    let partitions: Vec<_> = (0..newest.partition_count).map(partition).collect();
    let lag = match state {
        State::Stopped | State::Deleted => Some(0),
        _ => sum(partitions.iter().map(|one| one.lag)),
    };
    Some(TopicReport { name: newest.name.to_string(), state, lag, partitions })
}

fn seconds_left(lag: i64, offsets_per_second: i64) -> Option<u64> {
    let rate = u64::try_from(offsets_per_second).ok().filter(|rate| *rate > 0);
    if lag == 0 { Some(0) } else { Some(lag.unsigned_abs().div_ceil(rate?)) }
}

fn failure_of(topic: &TopicReport) -> Option<Finding> {
    let mut failed =
        topic.partitions.iter().filter_map(|one| Some((one.partition, one.failure.as_ref()?)));
    let (partition, reason) = failed.next().filter(|_| topic.state == State::Failed)?;
    let message = match failed.count() {
        0 => format!("Partition {partition} has failed: {reason}"),
        more => format!("Partition {partition} and {more} more have failed: {reason}"),
    };
    Some(Finding::new(FAILURE, &topic.name, message, true))
}

fn lag_finding(lag: Option<i64>) -> Option<Finding> {
    let message = match lag {
        Some(0) => return None,
        Some(lag) => format!("The copy is behind the source by {lag}."),
        None => "The lag is unknown.".to_owned(),
    };
    Some(Finding::new(LAG, "", message, true))
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_protocol::messages::mirror::{MirrorFailure, MirrorFinding};

    /// A topic with two partitions. Each led one has its index, its end and the source's.
    fn topic(name: &str, state: i8, led: &[(i32, i64, i64)]) -> DescribedMirrorTopic {
        let partitions = led.iter().map(|&(partition_index, high_watermark, source_end)| {
            DescribedMirrorPartition {
                partition_index,
                high_watermark,
                source_end,
                offsets_per_second: 2,
                ..Default::default()
            }
        });
        let partitions = partitions.collect();
        let name = name.into();
        DescribedMirrorTopic { name, state, partition_count: 2, partitions, ..Default::default() }
    }

    fn survey(brokers: Vec<Vec<DescribedMirrorTopic>>) -> Survey {
        let answer =
            |topics| vec![DescribedMirror { name: "m".into(), topics, ..Default::default() }];
        Survey { answers: brokers.into_iter().map(answer).collect(), ..Survey::default() }
    }

    fn kinds(report: &MirrorReport) -> Vec<&str> {
        report.findings.iter().map(|one| one.kind.as_str()).collect()
    }

    #[test]
    fn the_lag_is_the_sum_over_all_leaders_or_unknown() {
        let first = topic("a", state::MIRRORING, &[(0, 5, 15)]);
        let second = topic("a", state::MIRRORING, &[(1, 9, 8)]);
        let report = survey(vec![vec![first.clone()], vec![second]]).report("m", &[]).unwrap();
        assert_eq!((report.lag, report.seconds_left), (Some(10), Some(3)));
        assert_eq!(kinds(&report), [LAG]);

        let mut partial = survey(vec![vec![first]]);
        partial.silent.push((BrokerId(2), timed_out(ApiKey::Mirror)));
        let report = partial.report("m", &[]).unwrap();
        assert_eq!((report.lag, report.topics[0].partitions[0].lag), (None, Some(10)));
        assert_eq!(kinds(&report), [LAG, finding::ERROR]);
        assert_eq!(partial.report("x", &[]), Err(Error::NoSuchMirror("x".to_owned())));
        assert_eq!(survey(vec![Vec::new()]).report("m", &[]).unwrap().lag, None, "it is new");
    }

    #[test]
    fn an_old_end_of_the_source_gives_only_a_last_known_lag() {
        let of = |code| survey(vec![vec![topic("a", code, &[(0, 5, 5), (1, 7, 9)])]]);
        let lags = |survey: &Survey| {
            let report = survey.report("m", &[]).unwrap();
            (report.lag, report.topics[0].partitions[0].lag, report.topics[0].last_known_lag())
        };
        assert_eq!(lags(&of(state::MIRRORING)), (Some(2), Some(0), Some(2)));
        assert_eq!(lags(&of(state::PAUSED)), (None, None, Some(2)));

        let mut silent = of(state::MIRRORING);
        silent.answers[0][0].topics[0].partitions[0].contact_age_ms = CONTACT_AGE_MS_MAX + 1;
        assert_eq!(lags(&silent), (None, None, Some(2)));

        let mut dead = of(state::MIRRORING);
        let kind = finding::SOURCE.into();
        dead.answers[0][0].findings.push(MirrorFinding { kind, ..Default::default() });
        assert_eq!(lags(&dead), (None, None, Some(2)));
    }

    #[test]
    fn a_stop_is_complete_when_every_broker_knows_it() {
        let chosen = ["a".to_owned()];
        let broker = |code| vec![topic("a", code, &[]), topic("b", state::MIRRORING, &[])];
        let early = survey(vec![broker(state::STOPPED), broker(state::STOPPING)]);
        let report = early.report("m", &chosen).unwrap();
        assert_eq!((report.topics.len(), report.topics[0].state), (1, State::Stopped));
        assert_eq!(report.lag, Some(0));
        assert!(!early.has_stopped("m", &chosen));
        let late = survey(vec![broker(state::STOPPED), broker(state::STOPPED)]);
        assert!(late.has_stopped("m", &chosen) && !late.has_stopped("m", &[]));
    }

    #[test]
    fn a_difference_with_a_changed_text_has_no_id() {
        let has_id =
            |text: &str| Finding::new(finding::DIFFERENCE, "", text.into(), true).id.is_some();
        assert!(has_id("The value is [hidden] at the source."));
        assert!(!has_id("[hidden] The text needs DESCRIBE.") && !has_id("[hidden:id] differs."));
    }

    #[test]
    fn failures_block_and_findings_follow_their_topics() {
        let mut failed = topic("a", state::MIRRORING, &[(0, 1, 1), (1, 1, 1)]);
        let (partition_index, reason) = (ALL_PARTITIONS, "gone".into());
        failed.failures.push(MirrorFailure { partition_index, reason, ..Default::default() });
        let mut survey = survey(vec![vec![failed, topic("b", state::STOPPED, &[])]]);
        let (kind, subject) = (finding::FORGOTTEN_PRODUCER.into(), "b".into());
        survey.answers[0][0].findings.push(MirrorFinding { kind, subject, ..Default::default() });
        let report = survey.report("m", &[]).unwrap();
        assert_eq!(report.topics[0].state.to_string(), "FAILED");
        assert_eq!(kinds(&report), [FAILURE, LAG, finding::FORGOTTEN_PRODUCER]);
        assert_eq!(report.findings[0].message, "Partition 0 and 1 more have failed: gone");
        assert_eq!(kinds(&survey.report("m", &["a".to_owned()]).unwrap()), [FAILURE, LAG]);
    }
}
