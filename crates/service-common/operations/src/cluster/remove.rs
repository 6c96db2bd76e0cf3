//! Removes a node that was drained and stopped. A voter that runs never loses its vote here.

use super::identity::check_one_cluster;
use super::quorum;
use crate::Error;
use crate::layout::{LOOK_EVERY, Layout};
use headwater_client::AdminClient;
use headwater_client::admin::RemoveRaftVoter;
use headwater_types::BrokerId;
use serde::Serialize;
use std::time::{Duration, Instant};

/// How long the controller may need to fence a broker that has just stopped. Apache Kafka's sessions last 9 s.
const FENCING_MAX: Duration = Duration::from_secs(20);

/// The removal of one node.
#[derive(Debug)]
pub struct Plan {
    voter: Option<RemoveRaftVoter>,
    report: Report,
}

/// The roles that a node loses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Report {
    /// The node's id.
    pub node: i32,
    /// Whether it leaves the voters.
    pub voter: bool,
    /// Whether its broker is unregistered.
    pub broker: bool,
    /// Whether it runs as a controller, and so stays a voter.
    pub keeps_voting: bool,
    /// Whether the plan was carried out.
    pub executed: bool,
}

/// Checks that the cluster does not use the node any more.
///
/// # Errors
/// The cluster does not answer, or the node is unknown, holds replicas or runs.
pub async fn plan(admin: &AdminClient, id: BrokerId) -> Result<Plan, Error> {
    check_one_cluster(admin).await?;
    let mut layout = Layout::read(admin).await?;
    let is_unfenced = layout.is_active(id);
    layout.probe(admin).await;
    let count = layout.held_by(id).count();
    if count > 0 {
        let stranded =
            layout.stranded(layout.held_by(id).filter(|key| layout.original(key) == [id]));
        return Err(Error::HoldsReplicas { broker: id, count, stranded });
    }
    if layout.is_active(id) {
        return Err(Error::BrokerRuns(id));
    }
    let voter = admin.describe_quorum().await?.voters.into_iter().find(|voter| voter.id == id);
    let broker = layout.brokers.contains_key(&id);
    if voter.is_none() && !broker {
        return Err(Error::NoSuchNode(id));
    }
    // The node may be out of reach only for this client.
    let runs = quorum::running(admin, [id].into()).await?.contains(&id);
    if runs && is_unfenced && !is_fenced_soon(admin, id).await? {
        return Err(Error::BrokerRuns(id));
    }
    if runs && !broker {
        return Err(Error::VoterRuns(id));
    }
    let keeps_voting = runs && voter.is_some();
    let voter = voter.filter(|_| !runs);
    let report =
        Report { node: id.0, voter: voter.is_some(), broker, keeps_voting, executed: false };
    Ok(Plan {
        voter: voter.map(|voter| RemoveRaftVoter { id, directory: voter.directory }),
        report,
    })
}

/// A node that has just restarted as a controller runs while the session of its former broker still lasts.
async fn is_fenced_soon(admin: &AdminClient, id: BrokerId) -> Result<bool, Error> {
    let began = Instant::now();
    while Layout::read(admin).await?.is_active(id) {
        if began.elapsed() > FENCING_MAX {
            return Ok(false);
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
    Ok(true)
}

impl Plan {
    /// The changes that the plan would make.
    pub fn report(&self) -> &Report {
        &self.report
    }

    /// Checks the node again, because it may have started meanwhile, and removes it.
    ///
    /// # Errors
    /// Those of [`plan`], or the node's roles have changed, or the controller refuses.
    pub async fn execute(self, admin: &AdminClient) -> Result<Report, Error> {
        if plan(admin, BrokerId(self.report.node)).await?.report != self.report {
            return Err(Error::StalePlan);
        }
        if let Some(voter) = self.voter {
            admin.remove_raft_voter(voter).await?;
        }
        if self.report.broker {
            admin.unregister_broker(BrokerId(self.report.node)).await?;
        }
        Ok(Report { executed: true, ..self.report })
    }
}
