//! Moves all replicas away from a broker, and keeps new ones from it.

use crate::Error;
use crate::layout::{Layout, PROBE_TIMEOUT, config_values};
use crate::reassign::Plan;
use crate::reassign::planner::{ALL_FOLDERS, CORDONED, Planner};
use futures_util::future::join_all;
use headwater_client::AdminClient;
use headwater_client::core::admin::ConfigResource;
use headwater_types::BrokerId;
use std::collections::BTreeSet;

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

/// Those of some brokers that get no new replicas. A broker that does not tell in time is left out.
pub async fn cordoned(admin: &AdminClient, brokers: &[BrokerId]) -> BTreeSet<BrokerId> {
    let ask = |id| async move {
        let values = config_values(admin, vec![ConfigResource::broker(id)], CORDONED);
        let values = tokio::time::timeout(PROBE_TIMEOUT, values).await.ok()?.ok()?;
        values.values().any(|folders| folders == ALL_FOLDERS).then_some(id)
    };
    let asked: Vec<_> = brokers.iter().copied().map(ask).collect();
    join_all(asked).await.into_iter().flatten().collect()
}
