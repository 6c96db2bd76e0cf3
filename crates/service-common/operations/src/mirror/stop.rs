//! The cut-over and the failover. The brokers finish a cut-over themselves, so the caller only begins and watches it.

use super::report::{Finding, MirrorReport, State, TopicReport};
use super::survey::Survey;
use super::verify::{VerifyOptions, compare_on};
use super::{check_topics, pause, request, send};
use crate::Error;
use crate::layout::{PROBE_TIMEOUT, partitions, timed_out};
use futures_util::future::join_all;
use headwater_client::admin::{ActiveProducer, PartitionKey};
use headwater_client::{AdminClient, Outcomes};
use headwater_protocol::ApiKey;
use headwater_protocol::extension::mirror::{action, finding};
use headwater_protocol::messages::mirror::MirrorRequest;
use headwater_types::{BrokerId, ErrorCode};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::time::Duration;
use tokio::time::Instant;

const POLL_EVERY: Duration = Duration::from_millis(100);
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(300);
/// How long a forced stop waits for the comparison of the clusters. A source that hangs must not hold up a failover.
const FORCED_COMPARISON_TIMEOUT: Duration = Duration::from_secs(3);

/// How to stop. Make it with `default()`, and then set fields.
#[derive(Clone, Debug, Default, Serialize)]
pub struct StopOptions {
    /// The topics to stop. Without any the whole mirror stops.
    pub topics: Vec<String>,
    /// Stops at once, without the source. Records that were not copied are missing, and open transactions are aborted.
    pub is_forced: bool,
    /// Denies writes to the topics at the source, by an ACL. A forced stop ignores it.
    pub fences_source: bool,
    /// How long [`StopPlan::execute`] waits. The default is 5 minutes.
    pub timeout: Option<Duration>,
}

/// A transaction that a forced stop aborts in one partition. It may be committed in another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Abort {
    /// The topic's name.
    pub topic: String,
    /// The partition's number.
    pub partition: i32,
    /// The producer's id.
    pub producer_id: i64,
    /// Where the transaction begins.
    pub first_offset: i64,
}

/// A stop that has not begun.
#[derive(Clone, Debug, Serialize)]
pub struct StopPlan {
    /// The mirror with only the chosen topics.
    pub mirror: MirrorReport,
    /// The transactions that are open now, if the stop is forced.
    pub aborts: Vec<Abort>,
    #[serde(skip)]
    options: StopOptions,
    /// The reason why the source can never be fenced.
    #[serde(skip)]
    fence_problem: Option<String>,
}

/// The outcome of a stop.
#[derive(Clone, Debug, Serialize)]
pub struct StopReport {
    /// The chosen topics. After a forced stop they have the last known lag.
    pub topics: Vec<TopicReport>,
    /// The transactions that a forced stop has aborted.
    pub aborts: Vec<Abort>,
    /// If the stop is not complete, the blockers among them say why. A forced stop lists the differences between
    /// the clusters, or says that it could not compare them.
    pub findings: Vec<Finding>,
    /// Whether all chosen topics take writes. Otherwise the cut-over goes on until [`resume`](super::resume) calls it off.
    /// With `had_stopped`, it is also false if a topic lacks records of the source.
    pub is_complete: bool,
    /// Whether some of the topics had stopped without this cut-over, so that they were at most compared with the source.
    pub had_stopped: bool,
}

/// Tells what a stop would do, and what blocks it now.
///
/// # Errors
/// No broker answers, or the mirror does not exist or lacks one of the topics.
pub async fn plan_stop(
    admin: &AdminClient,
    name: &str,
    mut options: StopOptions,
) -> Result<StopPlan, Error> {
    let survey = Survey::take(admin, name).await?;
    // A table cannot continue while its dead-letter topic is read-only.
    let dead_letters = survey.dead_letter_topics(name, &options.topics);
    options.topics.extend(dead_letters);
    let mut mirror = survey.report(name, &options.topics)?;
    check_topics(&mirror, &options.topics)?;
    let mut aborts = Vec::new();
    if options.is_forced {
        let (open, findings) = open_transactions(admin, &mirror.topics).await?;
        mirror.findings.extend(findings);
        aborts = open;
    }
    let mut fence_problem = None;
    let is_running = mirror.topics.iter().any(|topic| topic.state != State::Stopped)
        || (mirror.topics.is_empty() && mirror.state != State::Stopped);
    if options.fences_source && !options.is_forced && is_running {
        // A caller without ALTER and an unreachable source give no answer. The cut-over then reports it.
        let checked = send(admin, request(action::CHECK_FENCE, name, &[])).await.ok();
        let mut mirrors = checked.iter().flat_map(|response| &response.mirrors);
        if let Some(problem) = mirrors.find_map(|one| one.findings.first().map(Finding::of)) {
            fence_problem = Some(problem.message.clone());
            mirror.findings.retain(|known| *known != problem);
            mirror.findings.insert(0, problem);
        }
    }
    Ok(StopPlan { mirror, aborts, options, fence_problem })
}

impl StopPlan {
    /// Stops the topics, and waits until every answering broker knows it. `progress` gets each new description.
    ///
    /// If the future is dropped, a cut-over goes on. A forced stop may leave the topics paused.
    ///
    /// # Errors
    /// The cluster refuses or does not answer, or the source has no authorizer for a fence. A blocker is no error: see [`StopReport::is_complete`].
    pub async fn execute(
        &self,
        admin: &AdminClient,
        mut progress: impl FnMut(&MirrorReport) + Send,
    ) -> Result<StopReport, Error> {
        let (name, topics) = (self.mirror.name.as_str(), self.options.topics.as_slice());
        if let Some(problem) = &self.fence_problem {
            return Err(Error::CannotFence(problem.clone()));
        }
        if !self.options.is_forced {
            let fences_source = self.options.fences_source;
            let stop = MirrorRequest { fences_source, ..request(action::STOP, name, topics) };
            send(admin, stop).await?;
            let (mut report, survey) = self.wait(admin, &mut progress).await?;
            if report.is_complete {
                self.compare_stopped(admin, &survey, &mut report).await?;
            }
            return Ok(report);
        }
        // The pause fixes the lag and the open transactions. A mirror that has stopped refuses it.
        match pause(admin, name, topics).await {
            Err(Error::Admin(error)) if error.error_code() == Some(ErrorCode::InvalidRequest) => {}
            outcome => outcome?,
        }
        let survey = Survey::take(admin, name).await?;
        let before = survey.report(name, topics)?;
        let compared = self.compare_before_force(admin, &survey, &before).await;
        let (aborts, findings) = open_transactions(admin, &before.topics).await?;
        send(admin, request(action::FORCE_STOP, name, topics)).await?;
        let (mut report, _) = self.wait(admin, &mut progress).await?;
        // A stopped mirror has no conflicts any more.
        report
            .findings
            .retain(|one| one.kind != finding::CONFLICT && one.kind != finding::FORCED_STOP);
        add_findings(&mut report, compared);
        add_findings(&mut report, notes(&before, finding::FAILURE));
        report.had_stopped = before.state == State::Stopped
            || before.topics.iter().any(|topic| topic.state == State::Stopped);
        let conflicts = before.findings.into_iter().filter(|one| one.kind == finding::CONFLICT);
        report.findings.extend(conflicts.map(left_out));
        let mut before: BTreeMap<_, _> =
            before.topics.into_iter().map(|topic| (topic.name.clone(), topic)).collect();
        for topic in &mut report.topics {
            if let Some(mut known) = before.remove(&topic.name) {
                for partition in &mut known.partitions {
                    partition.lag = partition.last_known_lag();
                }
                *topic = TopicReport { state: topic.state, lag: known.last_known_lag(), ..known };
            }
        }
        // The stop has released the local topics that the mirror was about to replace.
        let released =
            before.keys().map(|it| Finding::new(finding::CONFLICT, it, String::new(), false));
        report.findings.extend(released.map(left_out).chain(findings));
        report.aborts = aborts;
        Ok(report)
    }

    /// Compares the topics that this cut-over has not stopped itself. Their state alone does not show that they have all
    /// records.
    async fn compare_stopped(
        &self,
        admin: &AdminClient,
        survey: &Survey,
        report: &mut StopReport,
    ) -> Result<(), Error> {
        let is_whole = self.options.topics.is_empty();
        let is_repeated = is_whole && self.mirror.state == State::Stopped;
        let stopped = self.mirror.topics.iter().filter(|topic| topic.state == State::Stopped);
        let earlier: BTreeSet<&String> = stopped.map(|topic| &topic.name).collect();
        let forced = report.findings.iter().filter(|one| one.kind == finding::FORCED_STOP);
        let forced: BTreeSet<&String> = forced.map(|one| &one.subject).collect();
        // The brokers' cut-over of a whole mirror has compared the topics that stopped earlier.
        let unchecked = if is_whole { &forced - &earlier } else { &forced | &earlier };
        if !is_repeated && unchecked.is_empty() {
            return Ok(());
        }
        let topics = if is_whole { Vec::new() } else { unchecked.into_iter().cloned().collect() };
        let is_doubtful = !forced.is_empty()
            || report.findings.iter().any(|one| one.kind == finding::FORGOTTEN_PRODUCER);
        let options = VerifyOptions { topics, wait: Some(Duration::ZERO), is_deep: false };
        let mut findings =
            compare_on(admin, survey, &self.mirror.name, &options, |_, _| {}).await?.findings;
        // After a cut-over the source may be gone. After a forced stop or a later write there, only a comparison can show
        // that nothing is missing.
        for one in &mut findings {
            one.is_blocker &= is_doubtful || one.kind == finding::DIFFERENCE;
        }
        report.had_stopped = true;
        report.is_complete = !findings.iter().any(|one| one.is_blocker);
        add_findings(report, findings);
        Ok(())
    }

    /// Compares the clusters as far as the source allows, and returns the results as notes.
    async fn compare_before_force(
        &self,
        admin: &AdminClient,
        survey: &Survey,
        mirror: &MirrorReport,
    ) -> Vec<Finding> {
        if mirror.findings.iter().any(|one| one.kind == finding::SOURCE) {
            return vec![not_compared(&"the source cannot be read")];
        }
        let topics = self.options.topics.clone();
        let options = VerifyOptions { topics, wait: Some(Duration::ZERO), is_deep: false };
        let comparison = compare_on(admin, survey, &mirror.name, &options, |_, _| {});
        match tokio::time::timeout(FORCED_COMPARISON_TIMEOUT, comparison).await {
            Ok(Ok(report)) => {
                let findings = report.findings.into_iter();
                findings.map(|one| Finding { is_blocker: false, id: None, ..one }).collect()
            }
            Ok(Err(error)) => vec![not_compared(&error)],
            Err(_) => vec![not_compared(&"the comparison has timed out")],
        }
    }

    async fn wait(
        &self,
        admin: &AdminClient,
        progress: &mut (impl FnMut(&MirrorReport) + Send),
    ) -> Result<(StopReport, Survey), Error> {
        let (name, topics) = (self.mirror.name.as_str(), self.options.topics.as_slice());
        let (began, timeout) = (Instant::now(), self.options.timeout.unwrap_or(DEFAULT_TIMEOUT));
        let mut jobs = notes(&self.mirror, finding::ACTIVE_JOB);
        loop {
            let outcome = Survey::take(admin, name).await;
            let is_late = began.elapsed() >= timeout;
            let survey = match outcome {
                Err(Error::Admin(error)) if error.is_unreachable() && !is_late => None,
                outcome => Some(outcome?),
            };
            if let Some(survey) = survey {
                let mut now = survey.report(name, topics)?;
                progress(&now);
                let is_complete = survey.has_stopped(name, topics);
                // The brokers drop these findings at the stop, but the operator must still check the jobs.
                if now.findings.iter().any(|one| one.kind == finding::ACTIVE_JOB) {
                    jobs = notes(&now, finding::ACTIVE_JOB);
                }
                if is_complete || is_late {
                    // The blockers of a finished stop are from an earlier pass.
                    now.findings.retain(|one| !(is_complete && one.is_blocker));
                    if is_complete {
                        now.findings.retain(|one| one.kind != finding::ACTIVE_JOB);
                        now.findings.extend(jobs);
                    }
                    let MirrorReport { topics, findings, .. } = now;
                    let (aborts, had_stopped) = (Vec::new(), false);
                    return Ok((
                        StopReport { topics, aborts, findings, is_complete, had_stopped },
                        survey,
                    ));
                }
                // The broker that got the request may not have known the newest topics.
                if self.options.is_forced && topics.is_empty() && now.state != State::Stopped {
                    send(admin, request(action::FORCE_STOP, name, topics)).await?;
                }
            }
            tokio::time::sleep(POLL_EVERY).await;
        }
    }
}

/// The mirror's findings of one kind, for the report of a finished stop.
fn notes(mirror: &MirrorReport, kind: &str) -> Vec<Finding> {
    let found = mirror.findings.iter().filter(|one| one.kind == kind);
    found.map(|one| Finding { is_blocker: false, id: None, ..one.clone() }).collect()
}

fn not_compared(cause: &dyn Display) -> Finding {
    let message = format!(
        "Topics, records, group offsets, configs, ACLs and quotas were not compared: {cause}"
    );
    Finding::new(finding::NOT_COMPARED, "", message, false)
}

/// Adds the findings of a comparison, without those that the report has already.
fn add_findings(report: &mut StopReport, mut findings: Vec<Finding>) {
    let known: BTreeSet<&str> = report.findings.iter().map(|one| one.message.as_str()).collect();
    findings.retain(|one| one.is_blocker || !known.contains(one.message.as_str()));
    report.findings.append(&mut findings);
}

/// A conflict as a forced stop reports it. Its advice would come too late.
fn left_out(conflict: Finding) -> Finding {
    let message = match conflict.subject.as_str() {
        "" => conflict.message,
        topic => format!("Topic '{topic}' was not copied, because it could not be created here."),
    };
    Finding::new(finding::CONFLICT, &conflict.subject, message, false)
}

/// The open transactions of the topics that have not stopped, and a finding for each topic where they are unknown.
async fn open_transactions(
    admin: &AdminClient,
    topics: &[TopicReport],
) -> Result<(Vec<Abort>, Vec<Finding>), Error> {
    let names: Vec<_> = topics
        .iter()
        .filter(|topic| topic.state != State::Stopped)
        .map(|topic| topic.name.clone())
        .collect();
    let (mut aborts, mut unknown) = (Vec::new(), BTreeMap::new());
    let mut by_leader: BTreeMap<BrokerId, Vec<PartitionKey>> = BTreeMap::new();
    match partitions(admin, names.clone()).await {
        Ok(found) => {
            for (key, partition) in found {
                match partition.leader {
                    Some(leader) => by_leader.entry(leader).or_default().push(key),
                    None => drop(unknown.insert(key.topic.clone(), format!("{key} has no leader"))),
                }
            }
        }
        Err(error) if error.is_unreachable() => return Err(error.into()),
        Err(error) => unknown.extend(names.into_iter().map(|name| (name, error.to_string()))),
    }
    let mut asked = Vec::new();
    for keys in by_leader.into_values() {
        asked.push(producers(admin, keys));
    }
    let outcomes: BTreeMap<_, _> = join_all(asked).await.into_iter().flatten().collect();
    for (key, outcome) in outcomes {
        match outcome {
            Ok(producers) => aborts.extend(producers.iter().filter_map(|one| {
                Some(Abort {
                    topic: key.topic.clone(),
                    partition: key.partition,
                    producer_id: one.id.0,
                    first_offset: one.transaction_start?,
                })
            })),
            Err(error) => drop(unknown.insert(key.topic, error.to_string())),
        }
    }
    let findings = unknown.into_iter().map(|(topic, cause)| {
        let message = format!("The list of aborted transactions may be incomplete: {cause}");
        Finding::new(finding::ERROR, &topic, message, false)
    });
    Ok((aborts, findings.collect()))
}

/// Asks one leader. A leader that is down must not hold up a failover.
async fn producers(
    admin: &AdminClient,
    keys: Vec<PartitionKey>,
) -> Outcomes<PartitionKey, Vec<ActiveProducer>> {
    let asked = tokio::time::timeout(PROBE_TIMEOUT, admin.describe_producers(keys.clone())).await;
    asked.unwrap_or_else(|_| {
        keys.into_iter().map(|key| (key, Err(timed_out(ApiKey::DescribeProducers)))).collect()
    })
}
