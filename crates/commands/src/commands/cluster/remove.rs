//! `headwater cluster remove`.

use crate::exit::{Failure, Failures};
use crate::layout::{Layout, no_such_node};
use crate::options::Format;
use crate::output::{NOT_EXECUTED, counted, print};
use clap::Args;
use headwater_client::AdminClient;
use headwater_client::core::admin::RemoveRaftVoter;
use headwater_types::BrokerId;
use serde::Serialize;

/// Removes a node that was drained and stopped.
#[derive(Debug, Args)]
pub struct Remove {
    /// The node's node.id
    #[arg(value_name = "NODE")]
    node: i32,

    /// Carry the plan out; without this nothing changes
    #[arg(long)]
    execute: bool,
}

#[derive(Debug, Serialize)]
struct Report {
    node: i32,
    voter: bool,
    broker: bool,
    executed: bool,
}

impl Remove {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let (id, mut layout) = (BrokerId(self.node), Layout::read(admin).await?);
        layout.probe(admin).await;
        check_unused(&layout, id)?;
        let voter = admin.describe_quorum().await?.voters.into_iter().find(|voter| voter.id == id);
        let broker = layout.brokers.contains_key(&id);
        if voter.is_none() && !broker {
            return Err(no_such_node(id));
        }
        if self.execute {
            if let Some(voter) = &voter {
                admin.remove_raft_voter(RemoveRaftVoter { id, directory: voter.directory }).await?;
            }
            if broker {
                admin.unregister_broker(id).await?;
            }
        }
        let report = Report { node: id.0, voter: voter.is_some(), broker, executed: self.execute };
        print(format, &report, |report, out| {
            let roles = match (report.voter, report.broker) {
                (true, true) => "voter and broker",
                (true, false) => "voter",
                (false, _) => "broker",
            };
            match report.executed {
                true => writeln!(out, "Node {id} was removed as {roles}."),
                false => writeln!(out, "Node {id} will be removed as {roles}.\n\n{NOT_EXECUTED}"),
            }
        })
    }
}

fn check_unused(layout: &Layout, id: BrokerId) -> Result<(), Failure> {
    let held = layout.held_by(id).count();
    if held > 0 {
        let text = format!("broker {id} still holds {}", counted(held, "replica"));
        return Err(Failure::failed(text)
            .with_remedy(format!("`headwater cluster drain {id}` moves them away")));
    }
    if layout.is_active(id) {
        let remedy = format!("stop it once `headwater cluster health --before-stop {id}` agrees");
        return Err(Failure::failed(format!("broker {id} still runs")).with_remedy(remedy));
    }
    Ok(())
}
