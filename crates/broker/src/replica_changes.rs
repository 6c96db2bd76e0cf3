//! Logs and counts changes to the replicas of partitions. Only the partition's leader reports a change, so it appears
//! once.

use headwater_metadata::image::{Delta, PartitionImage};
use headwater_node::Node;
use headwater_types::BrokerId;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The maximum number of partitions listed in one log line, because a failover may change thousands at once.
const NAMED_MAX: usize = 10;

/// The number of ISR shrinks, ISR expansions and unclean elections since the broker started.
#[derive(Debug, Default)]
pub(crate) struct ReplicaChanges {
    pub shrinks: AtomicU64,
    pub expands: AtomicU64,
    pub unclean_elections: AtomicU64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Change {
    Elected,
    ElectedUncleanly,
    LeftIsr(BrokerId),
    JoinedIsr(BrokerId),
    Added(BrokerId),
    Removed(BrokerId),
}

impl ReplicaChanges {
    /// Logs the leader, ISR and replica changes in `delta`, with one line per kind of change.
    pub fn record(&self, node: &Node, delta: &Delta) {
        let me = node.me();
        // Ignore changes until the broker has registered, because it is still replaying old metadata.
        if node.own_registration(&node.view().image).is_none() {
            return;
        }
        let mut found: BTreeMap<Change, (u64, Vec<String>)> = BTreeMap::new();
        for topic in &delta.topics_changed {
            for &index in &topic.partitions {
                let new = topic.new.partition(index).filter(|new| new.leader == Some(me));
                let Some((old, new)) = topic.old.partition(index).zip(new) else { continue };
                for change in changes(old, new) {
                    let (count, names) = found.entry(change).or_default();
                    *count += 1;
                    if names.len() < NAMED_MAX {
                        names.push(format!("{}-{index}", topic.new.name));
                    }
                }
            }
        }
        for (change, (count, names)) in found {
            self.report(change, count, &names.join(","));
        }
    }

    fn report(&self, change: Change, count: u64, partitions: &str) {
        match change {
            Change::Elected => {
                tracing::info!(count, partitions, "this broker has become the leader")
            }
            Change::ElectedUncleanly => {
                self.unclean_elections.fetch_add(count, Relaxed);
                tracing::warn!(
                    count,
                    partitions,
                    "unclean election: acknowledged records may be lost"
                );
            }
            Change::LeftIsr(broker) => {
                self.shrinks.fetch_add(count, Relaxed);
                tracing::info!(%broker, count, partitions, "a replica has left the ISR");
            }
            Change::JoinedIsr(broker) => {
                self.expands.fetch_add(count, Relaxed);
                tracing::info!(%broker, count, partitions, "a replica has joined the ISR");
            }
            Change::Added(broker) => {
                tracing::info!(%broker, count, partitions, "a reassignment has added a replica")
            }
            Change::Removed(broker) => {
                tracing::info!(%broker, count, partitions, "a reassignment has removed a replica")
            }
        }
    }
}

fn changes(old: &PartitionImage, new: &PartitionImage) -> Vec<Change> {
    let mut changes = Vec::new();
    if let Some(leader) = new.leader.filter(|_| new.leader != old.leader) {
        let was_complete = old.isr.contains(&leader) || old.elr.contains(&leader);
        let is_unclean = new.leader_recovering && !was_complete;
        changes.push(if is_unclean { Change::ElectedUncleanly } else { Change::Elected });
    }
    changes.extend(
        only_in(&old.isr, &new.isr).filter(|id| new.replicas.contains(id)).map(Change::LeftIsr),
    );
    changes.extend(only_in(&new.isr, &old.isr).map(Change::JoinedIsr));
    changes.extend(only_in(&new.replicas, &old.replicas).map(Change::Added));
    changes.extend(only_in(&old.replicas, &new.replicas).map(Change::Removed));
    changes
}

fn only_in(one: &[BrokerId], other: &[BrokerId]) -> impl Iterator<Item = BrokerId> {
    one.iter().copied().filter(|id| !other.contains(id))
}
