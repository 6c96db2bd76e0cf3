//! The recovery of failed topics. The brokers carry it out themselves, so the caller only begins and watches it.

use super::report::{Finding, MirrorReport, State, TopicReport};
use super::survey::Survey;
use super::{check_topics, recover, request, send};
use crate::Error;
use headwater_client::AdminClient;
use headwater_protocol::extension::mirror::{SAVED_PREFIX, action, finding};
use headwater_protocol::extension::recovery::Step;
use headwater_types::ErrorCode;
use serde::Serialize;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

const POLL_EVERY: Duration = Duration::from_millis(100);
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(300);
/// How long a plan waits for the next fetches, which show whether a partition has diverged.
const FETCH_TIMEOUT: Duration = Duration::from_secs(15);
/// The same if the mirror reports a problem with its source, which may affect only some topics.
const FAILING_FETCH_TIMEOUT: Duration = Duration::from_secs(3);

/// The diverged tail of a partition: records that this cluster has and the source lacks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Cut {
    /// The topic's name.
    pub topic: String,
    /// The partition's number.
    pub partition: i32,
    /// The first offset that is cut off.
    pub offset: i64,
    /// The partition's end before the cut.
    pub end: i64,
    /// The topic for the tail's records. It is `None` if the tail turned out to have none.
    pub saved_in: Option<String>,
    /// The number of saved records. It is `None` in a plan.
    pub records: Option<u64>,
    #[serde(skip)]
    leader_epoch: i32,
}

/// A topic that no cut can repair. It is replaced by a new copy, with a new id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct NewCopy {
    /// The topic's name.
    pub topic: String,
    /// Why it cannot be cut.
    pub reason: String,
}

/// A recovery that has not begun.
#[derive(Clone, Debug, Serialize)]
pub struct RecoveryPlan {
    /// The mirror's name.
    pub name: String,
    /// The chosen topics that have failed, or are recovering already.
    pub topics: Vec<TopicReport>,
    /// The tails that will be saved and cut off.
    pub cuts: Vec<Cut>,
    /// The groups that will be moved back to the cuts.
    pub groups: Vec<String>,
    /// The topics that will be copied again.
    pub copies: Vec<NewCopy>,
    /// The cuts of earlier recoveries whose saved records still exist.
    pub earlier_cuts: Vec<Cut>,
    /// The cluster's topics with saved records, also those of other mirrors and of topics that were copied again.
    pub saved_topics: Vec<String>,
    /// The reasons why topics cannot recover now.
    pub findings: Vec<Finding>,
    /// How long [`execute`](Self::execute) waits. Set it to change the default of 5 minutes.
    #[serde(skip)]
    pub timeout: Duration,
    #[serde(skip)]
    recorded: Vec<Cut>,
}

/// The outcome of a recovery.
#[derive(Clone, Debug, Serialize)]
pub struct RecoveryReport {
    /// The tails that were saved and cut off.
    pub cuts: Vec<Cut>,
    /// The cluster's topics with saved records, also those of earlier recoveries.
    pub saved_topics: Vec<String>,
    /// If the recovery is not complete, these say why. They also name the topics with a conflict.
    pub findings: Vec<Finding>,
    /// Whether all topics are mirrored again. They may still have a lag. Otherwise the brokers keep trying.
    pub is_complete: bool,
}

/// Tells what a recovery of these topics, or of all failed ones, would do. It compares them with the source, and changes
/// nothing.
///
/// # Errors
/// No broker answers, or the mirror does not exist or lacks one of the topics.
pub async fn plan_recovery(
    admin: &AdminClient,
    name: &str,
    topics: &[String],
) -> Result<RecoveryPlan, Error> {
    let (mirror, unchecked) = after_next_fetch(admin, name, topics).await?;
    check_topics(&mirror, topics)?;
    let MirrorReport { topics: mut failed, mut findings, .. } = mirror;
    failed.retain(needs_recovery);
    let kinds = [finding::CONFLICT, finding::DELETED_TOPIC, finding::SOURCE];
    findings.retain(|one| kinds.contains(&one.kind.as_str()));
    findings.extend(unchecked);
    let recorded = recorded_cuts(admin, name).await?;
    let saved_topics = saved_topics(admin).await?;
    let is_saved = |cut: &&Cut| cut.saved_in.as_ref().is_some_and(|it| saved_topics.contains(it));
    let mut plan = RecoveryPlan {
        name: name.to_owned(),
        topics: failed,
        cuts: Vec::new(),
        groups: Vec::new(),
        copies: Vec::new(),
        earlier_cuts: recorded.iter().filter(is_saved).cloned().collect(),
        saved_topics,
        findings,
        timeout: DEFAULT_TIMEOUT,
        recorded,
    };
    let mut groups = BTreeSet::new();
    for (topic, step) in planned_steps(admin, name, &plan.names()).await? {
        match step {
            Step::Cut { .. } => plan.cuts.extend(cut_of(topic, step)),
            Step::Rewind { group } => drop(groups.insert(group)),
            Step::Copy { reason } => plan.copies.push(NewCopy { topic, reason }),
            Step::Wait { reason } => {
                let message = format!("Topic '{topic}' cannot recover yet: {reason}.");
                plan.findings.push(Finding::new(finding::ERROR, &topic, message, true));
            }
        }
    }
    plan.groups = groups.into_iter().collect();
    Ok(plan)
}

impl RecoveryPlan {
    /// Begins the recovery, and waits until the topics are mirrored again. `progress` gets each new description.
    ///
    /// If the future is dropped, the recovery goes on.
    ///
    /// # Errors
    /// The cluster refuses or does not answer. A blocker is no error: see [`RecoveryReport::is_complete`].
    pub async fn execute(
        &self,
        admin: &AdminClient,
        progress: impl FnMut(&MirrorReport) + Send,
    ) -> Result<RecoveryReport, Error> {
        let (name, topics) = (self.name.as_str(), self.names());
        let mut findings = self.findings.clone();
        let mut is_complete = findings.iter().all(|one| one.kind != finding::NOT_COMPARED);
        let mut cuts = Vec::new();
        if !topics.is_empty() {
            // The tail of a topic with a conflict is not saved, and the operator must know that before deleting it.
            findings.retain(|one| [finding::NOT_COMPARED, finding::CONFLICT].contains(&&*one.kind));
            recover(admin, name, &topics).await?;
            let (now, unchecked) = self.wait(admin, &topics, progress).await?;
            is_complete &= !now.topics.iter().any(needs_recovery) && unchecked.is_empty();
            findings.extend(unchecked);
            let kinds = [finding::ERROR, finding::FAILURE, finding::RECOVERY, finding::SOURCE];
            let reasons = now.findings.into_iter().filter(|one| kinds.contains(&&*one.kind));
            findings.extend(reasons.filter(|_| !is_complete));
            cuts = recorded_cuts(admin, name).await?;
            cuts.retain(|cut| topics.contains(&cut.topic) && !self.recorded.contains(cut));
        }
        Ok(RecoveryReport { cuts, saved_topics: saved_topics(admin).await?, findings, is_complete })
    }

    /// Describes the topics once none is recovering, or after the timeout. The findings name those without a fetch since.
    async fn wait(
        &self,
        admin: &AdminClient,
        topics: &[String],
        mut progress: impl FnMut(&MirrorReport) + Send,
    ) -> Result<(MirrorReport, Vec<Finding>), Error> {
        let (name, began) = (&self.name, Instant::now());
        let mut recovered = None;
        loop {
            let outcome = Survey::take(admin, name).await;
            let is_late = began.elapsed() >= self.timeout;
            match outcome {
                Err(Error::Admin(error)) if error.is_unreachable() && !is_late => {}
                outcome => {
                    let now = outcome?.report(name, topics)?;
                    progress(&now);
                    // If the source has reused leader epochs, a partition can fail again at its next fetch.
                    let is_done = now.topics.iter().all(|one| one.state != State::Recovering)
                        && !awaits_fetch(&now, *recovered.get_or_insert_with(Instant::now));
                    if is_late || is_done {
                        let since = recovered.filter(|_| now.state == State::Mirroring);
                        let unchecked = since.map(|since| unchecked(&now, since));
                        return Ok((now, unchecked.unwrap_or_default()));
                    }
                }
            }
            tokio::time::sleep(POLL_EVERY).await;
        }
    }

    fn names(&self) -> Vec<String> {
        self.topics.iter().map(|topic| topic.name.clone()).collect()
    }
}

fn needs_recovery(topic: &TopicReport) -> bool {
    matches!(topic.state, State::Failed | State::Recovering)
}

/// Describes the mirror once its partitions have shown whether they have diverged. The findings name the others.
pub async fn after_next_fetch(
    admin: &AdminClient,
    name: &str,
    topics: &[String],
) -> Result<(MirrorReport, Vec<Finding>), Error> {
    let began = Instant::now();
    loop {
        let survey = Survey::take(admin, name).await?;
        let mirror = survey.report(name, topics)?;
        let awaits_conflicts = !survey.has_findings() && began.elapsed() < patience(&mirror);
        if !awaits_conflicts && !awaits_fetch(&mirror, began) {
            let unchecked = unchecked(&mirror, began);
            return Ok((mirror, unchecked));
        }
        tokio::time::sleep(POLL_EVERY).await;
    }
}

/// Whether a partition has had no fetch since the plan `began`. In a paused topic, any fetch counts.
fn lacks_fetch(topic: &TopicReport, began: Instant) -> bool {
    let is_old = |age_ms: i64| {
        topic.state != State::Paused
            && Duration::from_millis(age_ms.unsigned_abs()) > began.elapsed()
    };
    topic.partitions.iter().any(|one| one.contact_age_ms.is_none_or(is_old))
}

/// A blocker for each topic that may have diverged without having failed.
fn unchecked(mirror: &MirrorReport, began: Instant) -> Vec<Finding> {
    let blocker =
        |topic: &str, text: String| Finding::new(finding::NOT_COMPARED, topic, text, true);
    let has_conflict = mirror.findings.iter().any(|one| one.kind == finding::CONFLICT);
    if mirror.topics.is_empty() && mirror.lag.is_none() && !has_conflict {
        return vec![blocker("", "The mirror has not read the source's topics yet.".to_owned())];
    }
    let topics = mirror.topics.iter().filter(|one| {
        matches!(one.state, State::Mirroring | State::Paused) && lacks_fetch(one, began)
    });
    let finding_of = |TopicReport { name, .. }: &TopicReport| {
        blocker(
            name,
            format!(
                "Topic '{name}' may have diverged. It is paused, or the source has not answered for it yet."
            ),
        )
    };
    topics.map(finding_of).collect()
}

/// Whether a partition may still fail because it has diverged.
fn awaits_fetch(mirror: &MirrorReport, began: Instant) -> bool {
    let is_untried =
        |topic: &TopicReport| topic.state == State::Mirroring && lacks_fetch(topic, began);
    mirror.state == State::Mirroring
        && began.elapsed() < patience(mirror)
        && (mirror.topics.is_empty() || mirror.topics.iter().any(is_untried))
}

fn patience(mirror: &MirrorReport) -> Duration {
    let is_failing = mirror.findings.iter().any(|one| one.kind == finding::SOURCE);
    if is_failing { FAILING_FETCH_TIMEOUT } else { FETCH_TIMEOUT }
}

async fn planned_steps(
    admin: &AdminClient,
    name: &str,
    topics: &[String],
) -> Result<Vec<(String, Step)>, Error> {
    if topics.is_empty() {
        return Ok(Vec::new());
    }
    let for_all = |step: Step| topics.iter().map(|topic| (topic.clone(), step.clone())).collect();
    Ok(match steps(admin, action::PLAN_RECOVERY, name, topics).await {
        Ok(steps) => steps,
        Err(Error::Admin(error)) if error.error_code() == Some(ErrorCode::InvalidConfig) => {
            for_all(Step::Wait { reason: error.to_string() })
        }
        Err(error) => return Err(error),
    })
}

async fn recorded_cuts(admin: &AdminClient, name: &str) -> Result<Vec<Cut>, Error> {
    let steps = steps(admin, action::DESCRIBE_CUTS, name, &[]).await?;
    Ok(steps.into_iter().filter_map(|(topic, step)| cut_of(topic, step)).collect())
}

async fn saved_topics(admin: &AdminClient) -> Result<Vec<String>, Error> {
    let names = admin.list_topics().await?.into_iter().map(|topic| topic.name);
    Ok(names.filter(|name| name.starts_with(SAVED_PREFIX)).collect())
}

async fn steps(
    admin: &AdminClient,
    action: i8,
    name: &str,
    topics: &[String],
) -> Result<Vec<(String, Step)>, Error> {
    let response = send(admin, request(action, name, topics)).await?;
    let steps = response.mirrors.iter();
    Ok(steps.filter_map(|one| Some((one.name.to_string(), Step::read(one)?))).collect())
}

fn cut_of(topic: String, step: Step) -> Option<Cut> {
    let Step::Cut { partition, offset, end, saved_in, records, leader_epoch } = step else {
        return None;
    };
    let saved_in = Some(saved_in).filter(|name| !name.is_empty());
    Some(Cut { topic, partition, offset, end, saved_in, records, leader_epoch })
}
