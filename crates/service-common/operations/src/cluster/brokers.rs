//! Describes the brokers with their load and their disks. It needs no controller, and no broker that hangs holds it up.

use super::drain;
use crate::Error;
use crate::layout::Layout;
use headwater_client::admin::{BrokerDescription, LogDirDescription};
use headwater_client::{AdminClient, AdminError};

/// How much the report tells.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    /// The brokers and their disks. All counts of replicas are 0. The cost does not grow with the topics.
    Disks,
    /// Also the replicas.
    Replicas,
}

/// One broker.
#[derive(Clone, Debug)]
pub struct Row {
    /// Its id, address and rack.
    pub broker: BrokerDescription,
    /// Whether it is not fenced, and has answered.
    pub is_up: bool,
    /// Whether it gets no new replicas, as after a drain.
    pub is_cordoned: bool,
    /// The number of partitions that it leads.
    pub leaders: usize,
    /// The number of its replicas.
    pub replicas: usize,
    /// Those of them that are not in sync.
    pub out_of_sync: usize,
    /// Its log folders, or its refusal to tell them. A broker that is down has none.
    pub folders: Result<Vec<LogDirDescription>, AdminError>,
}

/// Describes all registered brokers, in the order of their ids.
///
/// # Errors
/// No broker answers.
pub async fn describe(admin: &AdminClient, depth: Depth) -> Result<Vec<Row>, Error> {
    let layout = match depth {
        Depth::Disks => Layout::read_brokers(admin).await?,
        Depth::Replicas => Layout::read_without_controller(admin).await?,
    };
    let active: Vec<_> = layout.active().collect();
    let (mut answers, cordoned) = tokio::join!(
        layout.log_dirs(admin, layout.partitions.keys().cloned().collect()),
        drain::cordoned(admin, &active)
    );
    let rows = layout.brokers.iter().map(|(id, broker)| {
        let is_silence = |error: &AdminError| error.is_unreachable();
        let folders = answers.remove(id).filter(|it| !it.as_ref().is_err_and(is_silence));
        let held = || layout.partitions.values().filter(|one| one.replicas.contains(id));
        Row {
            broker: broker.clone(),
            is_up: folders.is_some(),
            is_cordoned: cordoned.contains(id),
            leaders: held().filter(|one| one.leader == Some(*id)).count(),
            replicas: held().count(),
            out_of_sync: held().filter(|one| !one.in_sync.contains(id)).count(),
            folders: folders.unwrap_or(Ok(Vec::new())),
        }
    });
    Ok(rows.collect())
}
