//! Removes drained nodes as the operator stops them.

use crate::Error;
use crate::cluster::{drain, remove};
use crate::layout::{LOOK_EVERY, Layout};
use headwater_client::AdminClient;
use headwater_types::BrokerId;
use std::collections::BTreeSet;

/// This many consecutive failed polls end the wait. A node that stops may be the controller or the asked broker.
const POLLS_FAILED_MAX: u32 = 10;

/// A progress message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// These brokers may stop together.
    Stop(Vec<i32>),
    /// This voter is next. Voters leave one by one, so that the quorum keeps its majority.
    StopVoter(i32),
    Removed(remove::Report),
}

/// Waits without a time limit until all `nodes` have stopped, and removes each.
///
/// # Errors
/// Those of [`remove::plan`], if they last.
pub async fn remove_when_stopped(
    admin: &AdminClient,
    nodes: &[BrokerId],
    mut progress: impl FnMut(&Step),
) -> Result<(), Error> {
    let mut left: BTreeSet<_> = nodes.iter().copied().collect();
    let (mut told, mut failures) = (None, 0);
    while !left.is_empty() {
        match poll(admin, &mut left, told.as_ref()).await {
            Ok(step) => {
                step.iter().filter(|_| step != told).for_each(&mut progress);
                (told, failures) = (step, 0);
            }
            Err(error) if failures == POLLS_FAILED_MAX => return Err(error),
            Err(_) => failures += 1,
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
    Ok(())
}

/// Removes one stopped node, or names those to stop.
async fn poll(
    admin: &AdminClient,
    left: &mut BTreeSet<BrokerId>,
    told: Option<&Step>,
) -> Result<Option<Step>, Error> {
    let layout = Layout::read_brokers(admin).await?;
    if let Some(id) = left.iter().copied().find(|&id| !layout.is_active(id)) {
        let report = match remove::plan(admin, id).await {
            // The answer to an earlier removal may have been lost.
            Err(Error::NoSuchNode(_)) => None,
            // A node that shuts down stops its broker first, and its controller a moment later.
            Ok(plan) if plan.report().keeps_voting => return Ok(Some(Step::StopVoter(id.0))),
            plan => Some(plan?.execute(admin).await?),
        };
        left.remove(&id);
        return Ok(report.map(Step::Removed));
    }
    let voters = admin.describe_quorum().await?.voters;
    let (voting, plain): (Vec<_>, Vec<_>) =
        left.iter().map(|id| id.0).partition(|&id| voters.iter().any(|voter| voter.id.0 == id));
    let step = if plain.is_empty() {
        voting.first().copied().map(Step::StopVoter)
    } else {
        Some(Step::Stop(plain))
    };
    if step.as_ref() != told {
        // A broker that was down during the drain has no cordon, and may have got replicas since its return.
        let running: Vec<_> = left.iter().copied().collect();
        let report = drain::plan_all(admin, &running).await?.execute(admin, |_| {}).await?;
        report.errors.into_iter().next().map_or(Ok(()), Err)?;
    }
    Ok(step)
}
