//! Checks whether a cluster has recovered from its faults, allowing for machines that are still down.

use super::Simulation;
use crate::invariants::PartitionView;
use crate::machine::Machine;
use crate::network::MachineId;
use headwater_metadata::image::Image;
use headwater_types::BrokerId;

impl Simulation {
    /// Describes the first machine or partition that has not recovered. `None` for a single machine.
    pub(super) fn unsettled(&self) -> Option<String> {
        self.plan.cluster.as_ref()?;
        let Some(image) = self.oracle.image() else {
            return Some("there is no metadata".to_owned());
        };
        for (id, machine) in self.machine_ids().zip(&self.machines) {
            if self.away.contains(&id) {
                if image.is_active(id.broker()) {
                    return Some(format!("{} is not fenced", id.host()));
                }
            } else if !self.is_active(id, image) || !machine.is_full_member() {
                return Some(format!("{} is not both an active broker and a voter", id.host()));
            } else if machine.paused_until(self.queue.now()).is_some() {
                return Some(format!("{} is paused", id.host()));
            }
        }
        PartitionView::all(image).find_map(|partition| {
            let has_rotten = self.oracle.has_rotten(partition.id.topic);
            match has_rotten || self.is_settled(&partition) {
                true => self.stale_replica(&partition, has_rotten),
                false => Some(format!("{partition} has not settled")),
            }
        })
    }

    /// Describes a replica that its broker has yet to remove or repair. If `has_rotten` is true, the topic's only good
    /// copy was damaged, so no repair is expected.
    fn stale_replica(&self, partition: &PartitionView<'_>, has_rotten: bool) -> Option<String> {
        partition.state.leader?;
        let present = self.machines.iter().filter(|one| !self.away.contains(&one.config().id));
        present.filter_map(Machine::node).find_map(|node| {
            let (broker, status) = (node.me(), node.view().partitions.get(&partition.id)?.status());
            let problem = match partition.state.replicas.contains(&broker) {
                true if has_rotten => return None,
                true => (status.is_damaged || status.is_offline).then_some("is out of order")?,
                false => "is not removed",
            };
            Some(format!("{partition} {problem} on broker {broker}"))
        })
    }

    fn is_settled(&self, partition: &PartitionView<'_>) -> bool {
        let state = partition.state;
        let is_away = |broker: &BrokerId| self.away.iter().any(|id| id.broker() == *broker);
        let is_complete = !state.replicas.iter().any(is_away);
        let mut present = state.replicas.iter().filter(|broker| !is_away(broker));
        if state.leader.is_none() {
            // A partition may stay leaderless only if all its electable replicas are on unavailable machines.
            return !is_complete && !present.any(|broker| partition.is_candidate(*broker));
        }
        let is_moving = !state.adding_replicas.is_empty() || !state.removing_replicas.is_empty();
        present.all(|broker| state.isr.contains(broker)) && !(is_moving && is_complete)
    }

    /// Describes the first partition whose leader has not committed its whole log although enough replicas are in sync.
    pub(super) fn uncommitted(&self) -> Option<String> {
        self.undamaged(self.oracle.image()?).find_map(|partition| {
            let leader = MachineId::of_broker(partition.state.leader?)?;
            let view = self.machines.get(leader.0)?.node()?.view();
            let replica = view.partitions.get(&partition.id)?;
            let ends = replica.status().ends?;
            (partition.state.isr.len() >= replica.min_in_sync()
                && ends.high_watermark < ends.log_end)
                .then(|| {
                    format!(
                        "{partition} is committed to {} of {}",
                        ends.high_watermark, ends.log_end
                    )
                })
        })
    }

    /// Whether the broker that runs on a machine is registered and not fenced.
    pub(super) fn is_active(&self, id: MachineId, image: &Image) -> bool {
        let running = self.machines.get(id.0).and_then(|machine| machine.node()?.incarnation());
        let known = image.broker(id.broker());
        known.is_some_and(|known| known.is_active() && Some(known.incarnation_id) == running)
    }

    /// All partitions, except those of topics that may have lost their only good copy.
    fn undamaged<'a>(&'a self, image: &'a Image) -> impl Iterator<Item = PartitionView<'a>> {
        PartitionView::all(image).filter(|partition| !self.oracle.has_rotten(partition.id.topic))
    }
}
