//! Carries out the steps of a restore in a drill, and reports the result.
//!
//! The steps are those of `tier resume` and `tier restore`. A drill's brokers keep all changes in a scratch store, so the
//! forced take-over stops no other cluster. A step that fails becomes a problem in the report, and the others continue.

mod contents;
mod survey;

use crate::layout::Layout;
use crate::{Error, tier};
use headwater_client::AdminClient;
use headwater_client::admin::DescribeCluster;
use headwater_protocol::extension::tier::action;
use headwater_protocol::messages::tier::TierRequest;
use headwater_tier::DELETED_BY_ORIGINAL;
use headwater_types::BrokerId;
use headwater_types::drill::is_drill;
use serde::Serialize;
use std::collections::BTreeSet;
use std::time::Duration;
use survey::Survey;

/// The options of a restore in a drill.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// How long to wait for missing brokers and leaders, while none appears.
    pub wait: Duration,
    /// Whether the brokers download and check each segment in the store.
    pub verifies: bool,
}

/// The things that a drill has restored, and those that it could not.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    /// The drill's id.
    pub cluster_id: String,
    /// The active brokers.
    pub brokers: Vec<i32>,
    /// The topics, without those of the coordinators.
    pub topics: Vec<Topic>,
    /// The sound segments in the store. `None` if none was checked.
    pub verified_segments: Option<u64>,
    /// The registries' subjects.
    pub subjects: usize,
    /// The versions of all subjects.
    pub schema_versions: usize,
    /// The groups, without those in which services elect their leaders.
    pub groups: Vec<String>,
    /// The users with a SCRAM password.
    pub users: Vec<String>,
    /// The number of ACLs. `None` if the brokers have no authorizer.
    pub acls: Option<usize>,
    /// The number of users, clients and addresses with a quota.
    pub quotas: usize,
    /// The mirrors that have not stopped. None runs until it is resumed.
    pub mirrors: Vec<String>,
    /// The connectors. None runs until it is resumed.
    pub connectors: Vec<String>,
    /// The topics with an Iceberg table. A drill writes none.
    pub tables: Vec<String>,
    /// The gaps that this kind of restore always leaves.
    pub warnings: Vec<String>,
    /// The things that could not be restored.
    pub problems: Vec<String>,
}

/// A topic in a drill.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Topic {
    /// Its name.
    pub name: String,
    /// Its number of partitions.
    pub partitions: usize,
    /// The offsets from each partition's start to its end. That is its number of records, unless it is compacted or
    /// has transactions.
    pub offsets: i64,
    /// The highest timestamp, in milliseconds since 1970.
    pub newest_ms: Option<i64>,
    /// Whether it has tiered storage.
    pub is_tiered: bool,
    /// `restored`, `empty`, or `failed` if a problem names it.
    pub status: &'static str,
}

/// Restores a drill from its store, and describes it. It is safe to repeat. `progress` gets the verified bytes, and all.
///
/// # Errors
/// The cluster is not a drill, or does not answer.
pub async fn restore(
    admin: &AdminClient,
    options: &Options,
    progress: impl FnMut(u64, u64),
) -> Result<Report, Error> {
    let cluster = admin.describe_cluster(DescribeCluster::default()).await?;
    let cluster_id = cluster.cluster_id.unwrap_or_default();
    if !is_drill(&cluster_id) {
        return Err(Error::NotRestored(format!(
            "cluster {cluster_id} is not a drill, so nothing was changed: give the address of nodes whose directories \
             `headwater drill prepare` has made"
        )));
    }
    let mut report = Report { cluster_id, ..Report::default() };
    let started = Survey::settled(admin, options.wait, &BTreeSet::new(), false).await?;
    let mut accepted = started.problems;
    if started.store.brokers.iter().any(|broker| broker.url.is_some()) {
        let outcome = restore_from_store(admin, options, &mut report).await;
        if report.note("the restore from the store has failed", outcome).is_none() {
            // Waiting cannot clear the problems that follow from this one.
            accepted = Survey::take(admin, true).await?.problems;
        }
    }
    let survey = Survey::settled(admin, options.wait, &accepted, true).await?;
    report.brokers = survey.layout.active().map(|id| id.0).collect();
    report.problems.extend(survey.problems.iter().cloned());
    report.topics = survey.topics(admin).await;
    if report.topics.is_empty() {
        report.problems.push("the drill has no topic".to_owned());
    }
    if options.verifies && !survey.store.partitions.is_empty() {
        verify(admin, &survey.store, &mut report, progress).await;
    }
    contents::add(admin, &mut report).await;
    Ok(report)
}

async fn restore_from_store(
    admin: &AdminClient,
    options: &Options,
    report: &mut Report,
) -> Result<(), Error> {
    let broker = Layout::read_brokers(admin).await?.active().next().unwrap_or(BrokerId(-1));
    let list = TierRequest { action: action::LIST, ..TierRequest::default() };
    // A drill from a backup sees its own id in the store, as the restored backup would.
    if *admin.tier(broker, list).await?.store_cluster_id == *report.cluster_id {
        // A drill deletes only in its scratch store.
        let forced = tier::ResumeOptions { takes_over: true, force: true, accepts_losses: true };
        let resumed = tier::resume(admin, forced).await?;
        report.warnings.extend(resumed.warnings);
        report.warnings.extend(resumed.losses.iter().map(|loss| {
            format!("{loss}, which deletes stored records early; raise it before a real resume")
        }));
    }
    let mut plan = tier::plan_restore(admin, &[]).await?;
    plan.force();
    plan.accept_problems();
    for topic in &plan.topics {
        let (name, missing) = (&topic.name, &topic.missing_partitions);
        report.problems.extend(topic.problem.iter().map(|text| format!("topic {name}: {text}")));
        // A verification names each of these objects.
        report.problems.extend(topic.missing_offsets.iter().filter(|_| !options.verifies).cloned());
        if topic.status == crate::Status::Spared {
            report.warnings.push(format!(
                "the store also has {name}/{}, which is not restored because another topic has its name",
                topic.tier_id
            ));
        } else if !missing.is_empty() {
            report
                .warnings
                .push(format!("the store has nothing of the partitions {missing:?} of {name}"));
        }
    }
    if !plan.backup.empty_topics.is_empty() {
        let names = plan.backup.empty_topics.join(", ");
        report
            .warnings
            .push(format!("the store has no records of these topics, so they are empty: {names}"));
    }
    report.problems.extend(plan.backup.problems.iter().cloned());
    report.warnings.extend(plan.backup.warnings.iter().cloned());
    // Each warning names a part that the caller may not restore.
    report.problems.extend(plan.execute(admin, true, None).await?);
    Ok(())
}

async fn verify(
    admin: &AdminClient,
    store: &tier::Status,
    report: &mut Report,
    mut progress: impl FnMut(u64, u64),
) {
    let total = store.partitions.iter().map(|it| it.remote_bytes).sum();
    let outcome = tier::verify(admin, &[], |bytes| progress(bytes, total)).await;
    let Some(verified) = report.note("the store cannot be verified", outcome) else { return };
    report.verified_segments = Some(verified.segments);
    for text in verified.problems {
        if text.contains(DELETED_BY_ORIGINAL) {
            report.warnings.push(text);
            continue;
        }
        // The text begins with `TOPIC-PARTITION: `.
        let name = text.split_once(": ").and_then(|(partition, _)| partition.rsplit_once('-'));
        let is_named = |topic: &&mut Topic| name.is_some_and(|(name, _)| topic.name == name);
        report.topics.iter_mut().filter(is_named).for_each(|topic| topic.status = survey::FAILED);
        report.problems.push(text);
    }
}

impl Report {
    /// Turns an error into a problem.
    fn note<T>(&mut self, context: &str, outcome: Result<T, impl Into<Error>>) -> Option<T> {
        outcome.map_err(|error| self.problems.push(format!("{context}: {}", error.into()))).ok()
    }
}
