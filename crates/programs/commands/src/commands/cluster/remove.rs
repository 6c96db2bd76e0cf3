//! `headwater cluster remove`.

use crate::exit::Failures;
use crate::options::Format;
use crate::output::{NOT_EXECUTED, print};
use clap::Args;
use headwater_client::AdminClient;
use headwater_operations::cluster::remove;
use headwater_types::BrokerId;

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

impl Remove {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let id = BrokerId(self.node);
        let plan = remove::plan(admin, id).await?;
        let report = if self.execute { plan.execute(admin).await? } else { plan.report().clone() };
        print(format, &report, |report, out| {
            let roles = match (report.voter, report.broker) {
                (true, true) => "voter and broker",
                (true, false) => "voter",
                (false, _) if report.keeps_voting => {
                    "broker; its controller is running and still votes"
                }
                (false, _) => "broker",
            };
            match report.executed {
                true => writeln!(out, "Node {id} was removed as {roles}."),
                false => writeln!(out, "Node {id} will be removed as {roles}.\n\n{NOT_EXECUTED}"),
            }
        })
    }
}
