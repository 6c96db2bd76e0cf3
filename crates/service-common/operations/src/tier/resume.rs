//! Lets a cluster that is behind its store, such as a restored backup, continue behind the store's end, and
//! lets a former owner take the store back.

use super::backup::restore_missing_schemas;
use super::owner::{self, with_force};
use super::{Status, StoreOwner, explained, request, status};
use crate::Error;
use crate::layout::LOOK_EVERY;
use headwater_client::AdminClient;
use headwater_protocol::extension::tier::action;
use headwater_protocol::messages::tier::TierRequest;
use headwater_tier::{Loss, OwnerReport, Relation};
use headwater_types::BrokerId;
use serde::Serialize;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// How long the brokers may take to compare their logs with the store.
const READY_TIMEOUT: Duration = Duration::from_secs(120);

/// The options of [`resume()`].
#[derive(Clone, Copy, Debug, Default)]
pub struct ResumeOptions {
    /// Takes the store back from a cluster that has taken it over, and keeps this cluster's logs. The other cluster's
    /// records become cut segments. It also accepts a store that is empty, or is not the one that this cluster has used.
    pub takes_over: bool,
    /// Takes the store from an owner that still runs, without a watch. That owner then takes no writes to its tiered
    /// topics.
    pub force: bool,
    /// Resumes although this cluster's retention deletes stored records that the former owner would keep.
    pub accepts_losses: bool,
}

/// The plan or the result of a resume.
#[derive(Clone, Debug, Serialize)]
pub struct Resumed {
    /// The state before a plan, or after the resume.
    #[serde(flatten)]
    pub status: Status,
    /// Whether the resume changes anything.
    pub changed: bool,
    /// The cluster that loses the store.
    pub owner: Option<StoreOwner>,
    /// Whether this cluster takes the store back, so that the other cluster's records become cut segments.
    pub takes_back: bool,
    /// The reason why the brokers would refuse a plan.
    pub refusal: Option<String>,
    /// The limits of retention that are lower here than in the store's last owner. The operator must raise or accept them.
    pub losses: Vec<Loss>,
    /// The things that the operator must know, such as records that the store has lost.
    pub warnings: Vec<String>,
}

/// Tells what [`resume()`] would do, and changes nothing. It needs DESCRIBE on the cluster, and ALTER to describe the
/// store's owner.
///
/// # Errors
/// Those of [`status()`].
pub async fn plan_resume(admin: &AdminClient, options: ResumeOptions) -> Result<Resumed, Error> {
    let status = status(admin, &[]).await?;
    Ok(match owner::describe_with_losses(admin, broker_of(&status)).await {
        Ok((report, losses)) => Resumed { losses, ..Resumed::plan(status, Some(&report), options) },
        Err(error) => Resumed {
            warnings: vec![format!("the store's owner is unknown: {error}")],
            ..Resumed::plan(status, None, options)
        },
    })
}

impl Resumed {
    fn plan(status: Status, report: Option<&OwnerReport>, options: ResumeOptions) -> Self {
        let position = report.map(|it| &it.position);
        let is_outdated = match position {
            Some(position) => position.problem.is_some(),
            None => options.takes_over || status.brokers.iter().any(|one| one.needs_resume),
        };
        let refusing = position.filter(|it| match it.relation {
            Relation::Current | Relation::OlderCopy => false,
            Relation::OtherStore => !options.takes_over,
            Relation::Foreign => true,
        });
        Self {
            changed: is_outdated || status.partitions.iter().any(|one| one.needs_resume),
            owner: report.and_then(StoreOwner::of),
            takes_back: options.takes_over && position.is_some_and(|it| it.is_former_owner),
            refusal: refusing.and_then(|it| it.problem.clone()),
            losses: Vec::new(),
            warnings: Vec::new(),
            status,
        }
    }
}

/// Makes this cluster the store's current owner, and lets each partition that is behind the store continue at the store's
/// end. It returns once they take writes. It is safe to repeat, and needs ALTER on the cluster.
///
/// It also restores the schemas that only the store has, which needs READ and WRITE on the registry's topic.
/// [`plan_restore`](super::plan_restore) then finds the newer topics and their offsets.
///
/// The former owner loses the store, so the call first watches that it is gone. A log that continues at the store's end
/// first saves the records that it has at the store's offsets.
///
/// # Errors
/// The store's owner runs, the store cannot be used or belongs to an unrelated cluster, losses are not accepted, a partition
/// does not continue, or the schemas cannot be restored.
pub async fn resume(admin: &AdminClient, options: ResumeOptions) -> Result<Resumed, Error> {
    let ResumeOptions { takes_over, force, accepts_losses } = options;
    // A leader that has just started has not compared its logs yet.
    let before = until(admin, |status| {
        let is_failing =
            status.brokers.iter().any(|one| one.problem.is_some() && !one.needs_resume);
        unready(status).filter(|_| !is_failing)
    })
    .await?;
    let behind = before.partitions.iter().filter(|one| one.needs_resume);
    let resumed: BTreeSet<_> = behind.map(|one| (one.topic.as_str(), one.partition)).collect();
    let mut topics: Vec<String> = resumed.iter().map(|&(topic, _)| topic.to_owned()).collect();
    topics.dedup();
    let broker = broker_of(&before);
    let (report, losses) = owner::describe_with_losses(admin, broker).await?;
    let mut result = Resumed { losses, ..Resumed::plan(before.clone(), Some(&report), options) };
    // The broker explains a refusal itself.
    let is_refused = result.refusal.is_some() || !result.losses.is_empty() && !accepts_losses;
    if result.owner.is_some() && !is_refused && !force {
        owner::wait_until_gone(admin, broker).await?;
    }
    let request = with_force(TierRequest { takes_over, ..request(action::RESUME, &topics) }, force);
    let request = if accepts_losses { owner::with_losses(request) } else { request };
    let response = admin.tier(broker, request).await.map_err(explained)?;
    let lost = owner::missing(&response.unknown_tagged_fields).into_iter();
    result.warnings.extend(lost.map(|name| {
        format!(
            "the store has lost the uploaded records of {name}, which goes on with its local ones"
        )
    }));
    let mut after = until(admin, |status| {
        let brokers = status
            .brokers
            .iter()
            .filter_map(|one| Some(format!("broker {}: {}", one.broker, one.problem.as_ref()?)));
        let behind = status.partitions.iter().filter(|one| one.needs_resume);
        let behind = behind.filter_map(|one| {
            Some(format!("{}-{}: {}", one.topic, one.partition, one.problem.as_ref()?))
        });
        let unknown = status.partitions.iter().filter(|one| one.remote_end.is_none());
        let failed = unknown
            .filter(|one| resumed.contains(&(one.topic.as_str(), one.partition)) && !takes_over)
            .filter_map(|one| {
                Some(format!("{}-{}: {}", one.topic, one.partition, one.problem.as_ref()?))
            });
        brokers.chain(behind).chain(failed).next().or_else(|| unready(status))
    })
    .await?;
    // An outdated cluster could not save its backup, and may not have tried again yet.
    after.backup_problem.take_if(|_| before.brokers.iter().any(|one| one.needs_resume));
    super::tables::request_resumed(admin).await?;
    let (has_added, problems) = restore_missing_schemas(admin, broker, after.brokers.len()).await?;
    if !problems.is_empty() {
        return Err(Error::NotRestored(format!(
            "the partitions have resumed, but their records may need schemas that only the store has: {}",
            problems.join("; ")
        )));
    }
    Ok(Resumed { status: after, changed: result.changed || has_added, refusal: None, ..result })
}

/// The broker that resumes. One does all, because it also watches the owner.
fn broker_of(status: &Status) -> BrokerId {
    let broker = status.brokers.iter().find(|one| one.problem.is_some()).or(status.brokers.first());
    BrokerId(broker.map_or(-1, |one| one.broker))
}

/// Names a broker that has not answered, or a partition whose leader has not read its manifest yet.
fn unready(status: &Status) -> Option<String> {
    let led = status.partitions.iter().filter(|one| one.leader.is_some());
    let mut unread = led.filter(|one| one.remote_end.is_none() && one.problem.is_none());
    let partition =
        unread.next().map(|one| format!("{}-{} has no manifest yet", one.topic, one.partition));
    status.errors.first().map(Error::to_string).or(partition)
}

/// Returns the first status in which `obstacle` finds nothing.
async fn until(
    admin: &AdminClient,
    obstacle: impl Fn(&Status) -> Option<String>,
) -> Result<Status, Error> {
    let began = Instant::now();
    loop {
        let status = status(admin, &[]).await?;
        match obstacle(&status) {
            None => return Ok(status),
            Some(text) if began.elapsed() >= READY_TIMEOUT => return Err(Error::NotResumed(text)),
            Some(_) => tokio::time::sleep(LOOK_EVERY).await,
        }
    }
}
