//! Moves replicas between brokers. Start at [`plan`].

mod loads;
mod moves;
mod pace;
pub(crate) mod pinning;
pub(crate) mod planner;
pub mod throttle;

pub(crate) use loads::LISTING_TIMEOUT;
pub(crate) use moves::Purpose;
pub use moves::{Plan, Report, Row};
pub use planner::Targets;

use crate::layout::Layout;
use crate::selection::check_exists;
use crate::{Error, Selection};
use headwater_client::AdminClient;
use headwater_types::BrokerId;
use planner::{Planner, check_room};
use std::collections::BTreeSet;
use std::num::NonZeroU16;

/// The wanted change of the selected partitions.
#[derive(Clone, Debug)]
pub enum Change {
    /// No new move: the plan has the running ones.
    Running,
    /// Puts each partition on these brokers, the preferred leader first.
    To(Vec<BrokerId>),
    /// Adds or removes replicas until each partition has so many.
    ReplicationFactor(NonZeroU16),
    /// Spreads bytes, replicas and leaders evenly over brokers and racks. The balancer may move the partitions again.
    Balance,
    /// Puts these partitions on their brokers. The selection does not count.
    Each(Targets),
}

/// Plans the moves for a change.
///
/// # Errors
/// The cluster does not answer, a partition or broker does not exist, or the brokers are too few or have no room.
pub async fn plan(
    admin: &AdminClient,
    selection: &Selection,
    change: Change,
) -> Result<Plan, Error> {
    let mut layout = Layout::read(admin).await?;
    layout.probe(admin).await;
    let mut keys = selection.keys(&layout)?;
    let hidden = selection.hidden_keys(&layout);
    match change {
        Change::Running => keys.extend(hidden),
        Change::Each(_) => {}
        _ if hidden.is_empty() => {}
        _ => return Err(Error::HiddenPartitions(hidden.len())),
    }
    let purpose = match &change {
        Change::To(_) => Purpose::Place(keys.clone()),
        Change::Each(targets) => Purpose::Place(targets.keys().cloned().collect()),
        Change::Balance => Purpose::Balance(keys.clone()),
        Change::Running | Change::ReplicationFactor(_) => Purpose::Other,
    };
    let targets = match change {
        Change::Running => keys.iter().map(|key| (key.clone(), layout.target(key))).collect(),
        Change::To(replicas) => {
            checked(&layout, keys.into_iter().map(|key| (key, replicas.clone())).collect())?
        }
        Change::ReplicationFactor(count) => {
            Planner::new(admin, &layout).await?.resize(&keys, count.get().into())?
        }
        Change::Balance => Planner::new(admin, &layout).await?.balance(&keys),
        Change::Each(targets) => checked(&layout, targets)?,
    };
    if matches!(purpose, Purpose::Place(_)) {
        check_room(admin, &layout, &targets).await?;
    }
    Ok(Plan::new(admin, layout, targets, purpose).await)
}

/// Refuses the whole plan of a user if the controller would refuse a part of it.
fn checked(layout: &Layout, targets: Targets) -> Result<Targets, Error> {
    for (key, replicas) in &targets {
        check_exists(layout, key)?;
        if let Some(&unknown) = replicas.iter().find(|id| !layout.brokers.contains_key(id)) {
            return Err(Error::NoSuchNode(unknown));
        }
        if replicas.is_empty() || replicas.iter().collect::<BTreeSet<_>>().len() < replicas.len() {
            return Err(Error::InvalidReplicas(key.clone()));
        }
    }
    Ok(targets)
}
