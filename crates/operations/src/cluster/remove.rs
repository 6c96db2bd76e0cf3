//! Removes a node that was drained and stopped.

use crate::Error;
use crate::layout::Layout;
use headwater_client::AdminClient;
use headwater_client::core::admin::RemoveRaftVoter;
use headwater_types::BrokerId;
use serde::Serialize;

/// The removal of one node.
#[derive(Debug)]
pub struct Plan {
    voter: Option<RemoveRaftVoter>,
    report: Report,
}

/// The roles that a node loses.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Report {
    /// The node's id.
    pub node: i32,
    /// Whether it leaves the voters.
    pub voter: bool,
    /// Whether its broker is unregistered.
    pub broker: bool,
    /// Whether the plan was carried out.
    pub executed: bool,
}

/// Checks that the cluster does not use the node any more.
///
/// # Errors
/// The cluster does not answer, or the node is unknown, holds replicas or runs.
pub async fn plan(admin: &AdminClient, id: BrokerId) -> Result<Plan, Error> {
    let mut layout = Layout::read(admin).await?;
    layout.probe(admin).await;
    let count = layout.held_by(id).count();
    if count > 0 {
        return Err(Error::HoldsReplicas { broker: id, count });
    }
    if layout.is_active(id) {
        return Err(Error::BrokerRuns(id));
    }
    let voter = admin.describe_quorum().await?.voters.into_iter().find(|voter| voter.id == id);
    let broker = layout.brokers.contains_key(&id);
    if voter.is_none() && !broker {
        return Err(Error::NoSuchNode(id));
    }
    let report = Report { node: id.0, voter: voter.is_some(), broker, executed: false };
    Ok(Plan {
        voter: voter.map(|voter| RemoveRaftVoter { id, directory: voter.directory }),
        report,
    })
}

impl Plan {
    /// The changes that the plan would make.
    pub fn report(&self) -> &Report {
        &self.report
    }

    /// Removes the node.
    ///
    /// # Errors
    /// The cluster does not answer, or refuses.
    pub async fn execute(self, admin: &AdminClient) -> Result<Report, Error> {
        if let Some(voter) = self.voter {
            admin.remove_raft_voter(voter).await?;
        }
        if self.report.broker {
            admin.unregister_broker(BrokerId(self.report.node)).await?;
        }
        Ok(Report { executed: true, ..self.report })
    }
}
