//! `headwater cluster drain`.

use crate::commands::partition::moves::Execution;
use crate::exit::{Failure, Failures};
use crate::options::Format;
use crate::output::{counted, joined, print};
use clap::Args;
use headwater_client::AdminClient;
use headwater_operations::cluster::drain;
use headwater_operations::cluster::removal::{Step, remove_when_stopped};
use headwater_types::BrokerId;
use std::io::{self, Write};

/// Moves all replicas away from brokers.
#[derive(Debug, Args)]
pub struct Drain {
    /// The node.id of each broker
    #[arg(value_name = "BROKER", required = true, value_delimiter = ',')]
    brokers: Vec<i32>,

    /// Then wait until each node is stopped, and remove it from the cluster
    #[arg(long, conflicts_with = "no_wait")]
    remove: bool,

    /// Move nothing, and exit with 1 if one of the brokers still has a replica
    #[arg(long, conflicts_with_all = ["remove", "execute", "no_wait", "throttle"])]
    check: bool,

    #[command(flatten)]
    execution: Execution,
}

impl Drain {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let brokers: Vec<_> = self.brokers.into_iter().map(BrokerId).collect();
        if self.check {
            return check(admin, &brokers, format).await;
        }
        self.execution.run(admin, drain::plan_all(admin, &brokers).await?, format).await?;
        if self.remove && self.execution.execute {
            remove_when_stopped(admin, &brokers, tell).await?;
        }
        Ok(())
    }
}

async fn check(admin: &AdminClient, brokers: &[BrokerId], format: Format) -> Result<(), Failures> {
    let remaining = drain::remaining(admin, brokers).await?;
    let refusals = remaining.into_iter().map(|(id, count)| {
        Failure::failed(format!("broker {id} still has {}", counted(count, "replica")))
            .with_remedy(format!("run `headwater cluster drain {} --execute`", joined(brokers)))
    });
    Failures::check(refusals.collect())?;
    let report = serde_json::json!({ "drained": Vec::from_iter(brokers.iter().map(|id| id.0)) });
    print(format, &report, |_, out| writeln!(out, "No replica is left."))
}

/// Writes to standard error, because standard output has one document: the moves.
fn tell(step: &Step) {
    let text = match step {
        Step::Stop(ids) => format!(
            "Stop broker{} {} now. Waiting.",
            if ids.len() == 1 { "" } else { "s" },
            joined(ids)
        ),
        Step::StopVoter(id) => format!(
            "Stop broker {id} once `headwater cluster health --before-stop {id}` agrees. It is a voter, so stop no other yet. Waiting."
        ),
        Step::Removed(report) => format!("Node {} was removed.", report.node),
    };
    // The command goes on also if nobody reads its output.
    let _ = writeln!(io::stderr(), "{text}");
}
