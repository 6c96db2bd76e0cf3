//! Lets a cluster that is behind its store, such as a restored backup, continue behind the store's end.

use super::backup::restore_missing_schemas;
use super::{Status, explained, request, status};
use crate::Error;
use crate::layout::LOOK_EVERY;
use headwater_client::AdminClient;
use headwater_protocol::extension::tier::action;
use headwater_protocol::messages::tier::TierRequest;
use headwater_types::BrokerId;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// How long the brokers may take to compare their logs with the store.
const READY_TIMEOUT: Duration = Duration::from_secs(120);

/// Makes this cluster the store's current owner, and lets each partition that is behind the store continue at the store's
/// end. It returns the status once they take writes. It is safe to repeat, and needs ALTER on the cluster.
///
/// It also restores the schemas that only the store has, which needs READ and WRITE on the registry's topic.
/// [`plan_restore`](super::plan_restore) then finds the newer topics and their offsets.
///
/// Any other copy of the cluster loses the store, so it must be gone. A log first saves the records that it has at the
/// store's offsets. `takes_over` also accepts a store that is empty, or is not the one that this cluster has used.
///
/// # Errors
/// The store cannot be used or belongs to a cluster with another id, a node is too old, a partition does not continue,
/// or the schemas cannot be restored.
pub async fn resume(admin: &AdminClient, takes_over: bool) -> Result<Status, Error> {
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
    let broker = before.brokers.iter().find(|one| one.problem.is_some()).or(before.brokers.first());
    let request = TierRequest { takes_over, ..request(action::RESUME, &topics) };
    let broker = BrokerId(broker.map_or(-1, |one| one.broker));
    admin.tier(broker, request).await.map_err(explained)?;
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
    match restore_missing_schemas(admin, broker, after.brokers.len()).await?.as_slice() {
        [] => Ok(after),
        problems => Err(Error::NotRestored(format!(
            "the partitions have resumed, but their records may need schemas that only the store has: {}",
            problems.join("; ")
        ))),
    }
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
