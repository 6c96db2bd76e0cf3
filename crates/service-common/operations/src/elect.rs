//! Gives partitions their preferred leader, or any leader.

use crate::cluster::identity::check_one_cluster;
use crate::layout::Layout;
use crate::report::{commands, noted};
use crate::{Error, ItemError, Selection, Status};
use headwater_client::AdminClient;
use headwater_client::admin::{ElectLeaders, ElectionType, PartitionDescription, PartitionKey};
use headwater_types::BrokerId;
use serde::Serialize;
use std::collections::BTreeMap;

/// Some elections.
#[derive(Debug)]
pub struct Plan {
    election: ElectionType,
    report: Report,
}

/// The partitions that need an election.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// The partitions, in order.
    pub partitions: Vec<Row>,
    /// The errors of single items. The rest of the report holds in spite of them.
    #[serde(skip)]
    pub errors: Vec<Error>,
}

/// The election of one partition.
#[derive(Clone, Debug, Serialize)]
pub struct Row {
    /// The topic's name.
    pub topic: String,
    /// The partition's number.
    pub partition: i32,
    /// Before the election.
    pub leader: Option<i32>,
    /// The brokers that can win.
    pub candidates: Vec<i32>,
    /// How far the change has come.
    pub status: Status,
    /// The reason, if the cluster has refused this item.
    pub error: Option<ItemError>,
}

/// Finds the partitions that need an election.
///
/// # Errors
/// The cluster does not answer, or a selected partition does not exist.
pub async fn plan(
    admin: &AdminClient,
    selection: &Selection,
    election: ElectionType,
) -> Result<Plan, Error> {
    if election == ElectionType::Unclean {
        check_one_cluster(admin).await?;
    }
    let layout = Layout::read(admin).await?;
    let rows = selection.keys(&layout)?.into_iter().filter_map(|key| {
        let partition = layout.partitions.get(&key)?;
        let candidates = candidates(election, &layout, partition)?;
        Some(Row {
            topic: key.topic,
            partition: key.partition,
            leader: partition.leader.map(|id| id.0),
            status: if candidates.is_empty() { Status::Unavailable } else { Status::Planned },
            candidates,
            error: None,
        })
    });
    let mut report = Report { partitions: rows.collect(), errors: Vec::new() };
    let hidden = selection.hidden_keys(&layout);
    let hidden = hidden.iter().filter_map(|key| layout.partitions.get(key));
    if let count @ 1.. = hidden.filter(|one| candidates(election, &layout, one).is_some()).count() {
        report.errors.push(Error::HiddenPartitions(count));
    }
    refuse_empty_winners(admin, &layout, &mut report).await;
    Ok(Plan { election, report })
}

/// Spares each election that an empty replica could win against one with records. The controller knows no sizes.
async fn refuse_empty_winners(admin: &AdminClient, layout: &Layout, report: &mut Report) {
    let contested: Vec<_> =
        report.partitions.iter_mut().filter(|row| row.candidates.len() > 1).collect();
    if contested.is_empty() {
        return;
    }
    let folders = layout.log_dirs(admin, contested.iter().map(|row| row.key()).collect()).await;
    for row in contested {
        let key = row.key();
        let Some(partition) = layout.partitions.get(&key) else { continue };
        let size = |id: &BrokerId| {
            let folders = folders.get(id)?.as_ref().ok()?;
            folders.iter().filter_map(|folder| Some(folder.replicas.get(&key)?.size_bytes)).max()
        };
        let mut candidates = row.candidates.iter().copied().map(BrokerId);
        // The last leader wins if it runs. The controller does not tell how it ranks the others.
        let mut last_leaders = partition.last_known_eligible.iter().flatten();
        let winner = last_leaders.find(|id| row.candidates.contains(&id.0));
        let mut winners = candidates.clone().filter(|id| winner.is_none_or(|winner| winner == id));
        if let Some(empty) = winners.find(|id| size(id) == Some(0))
            && let Some(full) = candidates.find(|id| size(id) > Some(0))
        {
            row.status = Status::Spared;
            report.errors.push(Error::EmptyWinner { partition: key, empty, full });
        }
    }
}

impl Row {
    fn key(&self) -> PartitionKey {
        PartitionKey::new(&self.topic, self.partition)
    }
}

impl Plan {
    /// The changes that the plan would make.
    pub fn report(&self) -> &Report {
        &self.report
    }

    /// Holds the elections. An unclean one loses the records that the new leader lacks.
    pub async fn execute(self, admin: &AdminClient) -> Report {
        let Self { election, mut report } = self;
        let wanted = report.partitions.iter().filter(|row| row.status != Status::Spared);
        let partitions = wanted.map(Row::key).collect();
        let mut outcomes =
            admin.elect_leaders(ElectLeaders { election, partitions, ..Default::default() }).await;
        for row in &mut report.partitions {
            (row.status, row.error) = match outcomes.remove(&row.key()) {
                None => continue,
                Some(Ok(())) => (Status::Elected, None),
                Some(Err(error)) => (Status::Failed, Some(noted(&mut report.errors, error))),
            };
        }
        report
    }
}

/// The commands that hold an unclean election in exactly these partitions, quoted for a message.
pub fn unclean_commands(partitions: &[PartitionKey]) -> String {
    let mut topics: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for key in partitions {
        topics.entry(&key.topic).or_default().push(key.partition.to_string());
    }
    commands(topics, |(topic, numbers)| {
        format!("partition elect {topic} -p {} --unclean --execute", numbers.join(","))
    })
}

/// The brokers that can win. `None` if the partition needs no election.
fn candidates(
    election: ElectionType,
    layout: &Layout,
    partition: &PartitionDescription,
) -> Option<Vec<i32>> {
    if election == ElectionType::Unclean {
        let lives = |id: &&BrokerId| layout.is_active(**id) && !partition.offline.contains(id);
        let living = partition.replicas.iter().filter(lives);
        return partition.leader.is_none().then(|| living.map(|id| id.0).collect());
    }
    let preferred = partition.replicas.first().filter(|&&id| Some(id) != partition.leader)?;
    Some(partition.in_sync.iter().filter(|&id| id == preferred).map(|id| id.0).collect())
}
