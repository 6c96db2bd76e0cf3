//! `headwater cluster drain`.

use crate::commands::partition::moves::{Execution, Moves};
use crate::commands::partition::plan::{ALL_FOLDERS, CORDONED, Planner};
use crate::exit::Failures;
use crate::layout::{Layout, no_such_node};
use crate::options::Format;
use clap::Args;
use headwater_client::AdminClient;
use headwater_client::core::admin::{AlterConfigs, ConfigChange, ConfigOperation, ConfigResource};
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
        let (broker, mut layout) = (BrokerId(self.broker), Layout::read(admin).await?);
        layout.probe(admin).await;
        if !layout.brokers.contains_key(&broker) && layout.held_by(broker).next().is_none() {
            return Err(no_such_node(broker));
        }
        let targets = Planner::new(admin, &layout).await?.drain(broker)?;
        // Only the broker itself accepts its configs.
        if self.execution.execute && layout.is_active(broker) {
            cordon(admin, broker).await?;
        }
        Moves::plan(admin, &layout, targets).await.run(&self.execution, format).await
    }
}

/// Keeps new partitions away from a broker.
async fn cordon(admin: &AdminClient, broker: BrokerId) -> Result<(), Failures> {
    let operation = ConfigOperation::Set(ALL_FOLDERS.to_owned());
    let change = ConfigChange { name: CORDONED.to_owned(), operation };
    let resources = [(ConfigResource::broker(broker), vec![change])].into();
    let outcomes = admin.alter_configs(AlterConfigs { resources, validate_only: false }).await;
    Ok(outcomes.into_values().collect::<Result<(), _>>()?)
}
