//! Moves all replicas away from a broker, and keeps new ones from it.

use crate::Error;
use crate::layout::Layout;
use crate::reassign::Plan;
use crate::reassign::planner::Planner;
use headwater_client::AdminClient;
use headwater_types::BrokerId;

/// Plans the moves. The broker is cordoned when they start.
///
/// # Errors
/// The cluster does not answer, does not know the broker, or has too few others.
pub async fn plan(admin: &AdminClient, broker: BrokerId) -> Result<Plan, Error> {
    let mut layout = Layout::read(admin).await?;
    layout.probe(admin).await;
    if !layout.brokers.contains_key(&broker) && layout.held_by(broker).next().is_none() {
        return Err(Error::NoSuchNode(broker));
    }
    let targets = Planner::new(admin, &layout).await?.drain(broker)?;
    Ok(Plan::new(admin, layout, targets).await.cordoning(broker))
}
