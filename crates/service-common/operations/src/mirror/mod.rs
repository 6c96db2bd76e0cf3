//! Mirrors: read-only copies of another cluster's topics with the same offsets, and the cut-over to them.
//!
//! The client talks to the Headwater cluster that holds the copies. Its brokers read the source. Each change is safe to
//! repeat, and needs ALTER on the cluster. An empty list of topics means the whole mirror.
//!
//! ```no_run
//! use headwater_client::AdminClient;
//! use headwater_operations::{Error, mirror};
//!
//! async fn cut_over(admin: &AdminClient) -> Result<bool, Error> {
//!     let plan = mirror::plan_stop(admin, "old", mirror::StopOptions::default()).await?;
//!     let report = plan.execute(admin, |now| println!("the lag is {:?}", now.lag)).await?;
//!     Ok(report.is_complete)
//! }
//! ```

mod recover;
mod report;
mod stop;
mod survey;
mod verify;

pub use recover::{Cut, NewCopy, RecoveryPlan, RecoveryReport, after_next_fetch, plan_recovery};
pub use report::{CheckReport, Finding, MirrorReport, PartitionReport, State, TopicReport};
pub use stop::{Abort, StopOptions, StopPlan, StopReport, plan_stop};
pub use verify::{VerifyOptions, VerifyReport, accept, revoke, verify};

use crate::Error;
use headwater_client::AdminClient;
use headwater_protocol::extension::mirror::action;
use headwater_protocol::messages::mirror::{MirrorRequest, MirrorResponse, MirrorSetting};
use headwater_types::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};
use survey::Survey;

/// Describes all mirrors, by name.
///
/// # Errors
/// No broker answers, or the caller may not describe the cluster.
pub async fn list(admin: &AdminClient) -> Result<Vec<MirrorReport>, Error> {
    let survey = Survey::take(admin, "").await?;
    let names: BTreeSet<&str> = survey.answers.iter().flatten().map(|one| &*one.name).collect();
    names.into_iter().map(|name| survey.report(name, &[])).collect()
}

/// Describes one mirror. A broker that does not answer gives a finding, and the lag of its partitions is unknown.
///
/// # Errors
/// Those of [`list`], or the mirror does not exist.
pub async fn describe(admin: &AdminClient, name: &str) -> Result<MirrorReport, Error> {
    Survey::take(admin, name).await?.report(name, &[])
}

/// Tells what [`create`] would copy, and what is in the way. It changes nothing.
///
/// # Errors
/// A setting is wrong, or the brokers cannot use the source.
pub async fn check(
    admin: &AdminClient,
    name: &str,
    settings: &BTreeMap<String, String>,
) -> Result<CheckReport, Error> {
    let response = send(admin, with_settings(action::CHECK, name, settings)).await?;
    let checked = response.mirrors.into_iter().next().unwrap_or_default();
    let counts = checked.topics.iter().map(|one| usize::try_from(one.partition_count).unwrap_or(0));
    Ok(CheckReport {
        source_cluster_id: checked.source_cluster_id.to_string(),
        topics: checked.topics.iter().map(|topic| topic.name.to_string()).collect(),
        partitions: counts.sum(),
        findings: checked.findings.iter().map(Finding::of).collect(),
    })
}

/// Creates a mirror. The settings are its own and those of its client, at least `bootstrap.servers`.
///
/// With `mirror.reverse`, a stopped mirror of the same source starts again.
///
/// # Errors
/// Those of [`check`], or the mirror has stopped or has other settings, or a reverse mirror's source has only a read-only
/// copy of a topic.
pub async fn create(
    admin: &AdminClient,
    name: &str,
    settings: &BTreeMap<String, String>,
) -> Result<(), Error> {
    send(admin, with_settings(action::CREATE, name, settings)).await.map(drop)
}

/// Sets some settings. An empty value removes one.
///
/// # Errors
/// Those of [`check`], or the mirror does not exist, or the new settings lead to another cluster.
pub async fn alter(
    admin: &AdminClient,
    name: &str,
    settings: &BTreeMap<String, String>,
) -> Result<(), Error> {
    send(admin, with_settings(action::ALTER, name, settings)).await.map(drop)
}

/// Deletes a mirror. Its topics stay.
///
/// # Errors
/// The mirror does not exist, or has a topic that has not stopped.
pub async fn delete(admin: &AdminClient, name: &str) -> Result<(), Error> {
    send(admin, request(action::DELETE, name, &[])).await.map(drop)
}

/// Pauses the copying. The topics stay read-only.
///
/// # Errors
/// The mirror does not exist, has stopped, or lacks one of the topics.
pub async fn pause(admin: &AdminClient, name: &str, topics: &[String]) -> Result<(), Error> {
    set_state(admin, action::PAUSE, name, topics).await
}

/// Resumes the copying, retries failed partitions, and calls off an unfinished cut-over.
///
/// # Errors
/// Those of [`pause`].
pub async fn resume(admin: &AdminClient, name: &str, topics: &[String]) -> Result<(), Error> {
    let mut topics = topics.to_vec();
    // A stop includes the dead-letter topics. They would otherwise cut over alone, and stay fenced at the source.
    if !topics.is_empty()
        && let Ok(survey) = Survey::take(admin, name).await
    {
        let dead_letters = survey.dead_letter_topics(name, &topics);
        topics.extend(dead_letters);
    }
    set_state(admin, action::RESUME, name, &topics).await
}

/// Begins the recovery of those of the topics that have failed. [`plan_recovery`] tells what it does, and can wait for it.
///
/// # Errors
/// Those of [`pause`].
pub async fn recover(admin: &AdminClient, name: &str, topics: &[String]) -> Result<(), Error> {
    set_state(admin, action::RECOVER, name, topics).await
}

async fn set_state(
    admin: &AdminClient,
    action: i8,
    name: &str,
    topics: &[String],
) -> Result<(), Error> {
    let Err(error) = admin.mirror(None, request(action, name, topics)).await else { return Ok(()) };
    if error.error_code() == Some(ErrorCode::UnknownTopicOrPartition)
        && let Ok(mirror) = describe(admin, name).await
    {
        check_topics(&mirror, topics)?;
    }
    Err(error.into())
}

/// Refuses a topic that the mirror does not have.
fn check_topics(mirror: &MirrorReport, topics: &[String]) -> Result<(), Error> {
    match topics.iter().find(|topic| mirror.topics.iter().all(|known| known.name != **topic)) {
        Some(topic) => {
            Err(Error::NotMirrored { mirror: mirror.name.clone(), topic: topic.clone() })
        }
        None => Ok(()),
    }
}

fn request(action: i8, name: &str, topics: &[String]) -> MirrorRequest {
    MirrorRequest {
        action,
        name: name.into(),
        topics: topics.iter().map(|topic| topic.as_str().into()).collect(),
        // The client lowers it to its own timeout.
        timeout_ms: i32::MAX,
        ..Default::default()
    }
}

fn with_settings(action: i8, name: &str, settings: &BTreeMap<String, String>) -> MirrorRequest {
    let settings = settings.iter().map(|(name, value)| MirrorSetting {
        name: name.as_str().into(),
        value: value.as_str().into(),
        ..Default::default()
    });
    MirrorRequest { settings: settings.collect(), ..request(action, name, &[]) }
}

async fn send(admin: &AdminClient, request: MirrorRequest) -> Result<MirrorResponse, Error> {
    Ok(admin.mirror(None, request).await?)
}
