//! `headwater cluster drain`.

use crate::commands::partition::moves::Execution;
use crate::exit::Failures;
use crate::options::Format;
use clap::Args;
use headwater_client::AdminClient;
use headwater_operations::cluster::drain;
use headwater_types::BrokerId;

/// Moves all replicas away from a broker.
#[derive(Debug, Args)]
pub struct Drain {
    /// The broker's node.id
    #[arg(value_name = "BROKER")]
    broker: i32,

    #[command(flatten)]
    execution: Execution,
}

impl Drain {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        self.execution.run(admin, drain::plan(admin, BrokerId(self.broker)).await?, format).await
    }
}
