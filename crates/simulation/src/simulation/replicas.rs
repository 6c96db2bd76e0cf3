//! Reports the metadata and the replicas of a cluster to the invariants.

use super::{Phase, Simulation};
use crate::agenda::Micros;
use crate::faults::Hazard;
use crate::invariants::{
    DurablePromises, KeptRecords, Observation, PartitionView, StoredReplicas, last_index_of,
};
use crate::machine::{AnsweredFetch, LedLog, Machine, Reading, Replica};
use crate::network::MachineId;
use crate::oracle::Oracle;
use crate::plan::hazard_of;
use headwater_controller::core::Restored;
use headwater_controller::messages::RaftMessage;
use headwater_metadata::config::Durability;
use headwater_metadata::image::{Image, TopicImage};
use headwater_node::{OFFSETS_TOPIC, Partition};
use headwater_types::{BrokerId, EndOffset, TopicId, buggify};
use std::sync::Arc;

impl Simulation {
    /// Checks a machine's metadata, if it has changed.
    pub(super) fn observe_metadata(&mut self, id: MachineId, now: Micros) {
        let Some(node) = self.machines.get(id.0).and_then(Machine::node) else { return };
        let view = node.view();
        let Some(before) = self.oracle.applied(id, &view.image) else { return };
        for broker in view.image.brokers().filter(|one| before.broker(one.id) != Some(one)) {
            let state = if broker.is_active() { "active" } else { "not active" };
            self.trace.log(now, || {
                format!("METADATA broker {} is {state} in epoch {}", broker.id, broker.epoch)
            });
        }
        for partition in PartitionView::all(&view.image) {
            let old = before.topic(partition.id.topic);
            if old.and_then(|topic| topic.partition(partition.id.partition))
                != Some(partition.state)
            {
                self.trace.log(now, || format!("METADATA {partition}"));
            }
        }
        self.observe_offsets_topic(&view.image);
        self.check_end_offsets(now);
    }

    fn observe_offsets_topic(&mut self, image: &Image) {
        let active = image.brokers().filter(|broker| broker.is_active()).count();
        for partition in PartitionView::all(image).filter(|one| one.topic == OFFSETS_TOPIC) {
            self.oracle.observe(&Observation::Offsets {
                partition,
                wanted: self.offsets_replicas,
                active,
            });
        }
    }

    /// Checks the end offsets of all open logs.
    pub(super) fn check_end_offsets(&mut self, now: Micros) {
        let Some(image) = self.oracle.image().cloned() else { return };
        if self.impaired.is_some() && self.away.is_empty() && self.unsettled().is_none() {
            self.impaired = None;
        }
        for id in self.checkable_machines(&image) {
            self.observe_replicas(id, PartitionView::all(&image), now);
        }
    }

    /// Checks a follower and its leader after a fetch response, which may have moved their end offsets.
    pub(super) fn check_after_fetch(
        &mut self,
        follower: MachineId,
        fetch: &AnsweredFetch,
        now: Micros,
    ) {
        let Some(image) = self.oracle.image().cloned() else { return };
        let partition = PartitionView::of(&image, fetch.partition);
        for id in MachineId::of_broker(fetch.leader).into_iter().chain([follower]) {
            if self.is_checkable(id, &image) {
                self.observe_replicas(id, partition.into_iter(), now);
            }
        }
    }

    /// Reports the end offsets of a machine's open logs to the invariants.
    fn observe_replicas<'a>(
        &mut self,
        id: MachineId,
        partitions: impl Iterator<Item = PartitionView<'a>>,
        now: Micros,
    ) {
        let Some(node) = self.machines.get(id.0).and_then(Machine::node) else { return };
        let (view, broker) = (node.view(), id.broker());
        for partition in partitions {
            let Some(replica) = view.partitions.get(&partition.id) else { continue };
            let status = replica.status();
            let Some(ends) = status.ends else { continue };
            self.oracle.check_replica_start(partition.id, ends.log_start.0);
            let is_leader = status.is_leader && !status.is_damaged;
            let led = is_leader.then(|| self.observe_leader(id, partition, replica, now)).flatten();
            let (log_end, high_watermark) = (ends.log_end, ends.high_watermark);
            self.trace.log_for(id, now, || {
                let (topic, index, start) = (partition.topic, partition.id.partition, ends.log_start);
                format!("REPLICA {topic}-{index} holds {start}..{log_end}, committed to {high_watermark}")
            });
            // A log that a fault damaged may lack committed records only if the broker has marked it as damaged, or if
            // the files that record its end offset were damaged too.
            let may_be_short = self.has_decayed(broker, &partition)
                && (status.is_damaged
                    || self
                        .machines
                        .get(id.0)
                        .is_some_and(|one| one.has_decayed_log_dir(replica.log_dir().path())));
            if !self.oracle.has_rotten(partition.id.topic)
                && !self.oracle.was_unclean(partition.id)
                && !may_be_short
            {
                let tells_end = led.is_some_and(|log| {
                    log.epoch == partition.state.leader_epoch && !log.is_end_unknown
                });
                // If the run must survive power cuts, count only fsynced records towards the log end offset.
                let synced = replica.durable_end().filter(|_| !self.hazard().allows_unsynced());
                let log_end = synced.unwrap_or(log_end);
                let committed = self.oracle.record_high_watermark(partition.id, high_watermark);
                self.oracle.observe(&Observation::Running {
                    partition,
                    broker,
                    log_end,
                    high_watermark,
                    committed,
                    tells_end,
                });
            }
        }
    }

    /// Reports a Raft message to the invariants. For votes and sampled acknowledgements, also reports the sender's
    /// durable Raft state.
    pub(super) fn observe_raft_message(&mut self, id: MachineId, message: &RaftMessage) {
        self.oracle.observe(&Observation::Raft(message));
        if DurablePromises::is_sampled(message)
            && let Some(restored) = self.durable_metadata(id)
        {
            let (durable, last_index) = (restored.hard_state, last_index_of(&restored));
            self.oracle.observe(&Observation::Promised { message, durable, last_index });
        }
    }

    /// Reports the disk of each running controller to the invariants. Stopped controllers are skipped, because a fault
    /// may have damaged their disks.
    fn observe_voters(&mut self) {
        for id in self.machine_ids() {
            if self.machines.get(id.0).and_then(Machine::node).is_some()
                && let Some(durable) = &buggify::paused(|| self.durable_metadata(id))
            {
                self.oracle.observe(&Observation::Voter { node: id.broker(), durable });
            }
        }
    }

    fn durable_metadata(&mut self, id: MachineId) -> Option<Restored> {
        let opened = self.machines.get(id.0)?.durable_metadata()?;
        let rule = "a power cut would leave metadata that can be opened";
        opened.map_err(|error| self.oracle.violated(rule, format!("{}: {error}", id.host()))).ok()
    }

    /// Reports the state of a leader's open log to the invariants, and returns that state.
    fn observe_leader(
        &mut self,
        id: MachineId,
        partition: PartitionView<'_>,
        replica: &Partition,
        now: Micros,
    ) -> Option<LedLog> {
        let machine = self.machines.get(id.0)?;
        let log = machine.led_log(replica, now)?;
        let broker = id.broker();
        self.oracle.observe(&Observation::Leading { partition, broker, log });
        let counted = &replica.maximal_isr();
        self.oracle.observe(&Observation::Counts { partition, epoch: log.epoch, counted });
        // If committed records are not fsynced, check that the topic is in the broker's on-disk list of topics that may
        // have such records. Reading that list is slow, so check only topics whose `durability` was raised to `fsync`.
        // Skip an ISR of one, whose replica is elected in any case. Also skip partitions after an unclean election,
        // which may choose a follower with unsynced records and may lose them.
        if log.durable_end < log.high_watermark
            && !self.oracle.was_unclean(partition.id)
            && partition.state.isr.len() > 1
            && replica.config().durability == Durability::Fsync
        {
            let is_listed = machine.lists_unsynced(partition.id.topic);
            self.oracle.observe(&Observation::Unsynced { partition, broker, log, is_listed });
        }
        Some(log)
    }

    /// The machines whose replicas must match the metadata. A machine that has lost records is excluded until its
    /// broker is active again, because only then does the controller know of the loss.
    fn checkable_machines(&self, image: &Image) -> Vec<MachineId> {
        self.machine_ids().filter(|id| self.is_checkable(*id, image)).collect()
    }

    fn is_checkable(&self, id: MachineId, image: &Image) -> bool {
        self.impaired != Some(id) || self.is_active(id, image)
    }

    /// The class of faults that the topics are configured to survive.
    pub(super) fn hazard(&self) -> Hazard {
        match &self.plan.cluster {
            None if !self.plan.syncs_by_default() => Hazard::Kills,
            cluster => hazard_of(cluster.as_ref()),
        }
    }

    fn has_decayed(&self, broker: BrokerId, partition: &PartitionView<'_>) -> bool {
        let machine = MachineId::of_broker(broker).and_then(|id| self.machines.get(id.0));
        machine.is_some_and(|machine| machine.has_decayed(partition.topic, partition.id.partition))
    }

    /// Reports a violation if a broker discards a healthy log as damaged, because it may be the only good copy while
    /// another machine has bit rot. The check is skipped under other hazards and after a quorum recovery, where a
    /// leader may really lack records.
    pub(super) fn check_repair(&mut self, id: MachineId, replica: &headwater_node::Replica) {
        if self.hazard() == Hazard::Decay
            && self.phase == Phase::Faults
            && !self.machines.get(id.0).is_some_and(Machine::decays)
            && !Oracle::allows_unclean_elections(&replica.topic)
        {
            let log = format!("{replica:?} on {}", id.host());
            self.oracle.violated("no sound log is discarded as damaged", log);
        }
    }

    /// Compares the replicas on all disks while faults are still being injected.
    pub(super) fn compare_replicas(&mut self, now: Micros) {
        self.observe_voters();
        self.compare(
            |_| true,
            Conditions { power_is_lost: !self.hazard().allows_unsynced(), is_at_rest: false },
            now,
        );
    }

    /// Compares the replicas once the cluster has recovered and the clients are done. A topic with `durability=fsync`
    /// must survive a power loss by now, even if it began with a weaker setting.
    pub(super) fn compare_replicas_at_rest(&mut self, now: Micros) {
        self.observe_voters();
        let by_default = self.plan.syncs_by_default();
        let is_synced = |topic: &TopicImage| {
            topic.configs.get("durability").map_or(by_default, |value| **value == *"fsync")
        };
        self.compare(is_synced, Conditions { power_is_lost: true, is_at_rest: true }, now);
        if self.hazard().allows_unsynced() {
            self.compare(
                |topic| !is_synced(topic),
                Conditions { power_is_lost: false, is_at_rest: true },
                now,
            );
        }
    }

    fn may_be_compacted(&self, topic: TopicId) -> bool {
        self.oracle.has_had_policy(topic) || self.plan.setting("log.cleanup.policy").is_some()
    }

    fn compare(
        &mut self,
        wanted: impl Fn(&TopicImage) -> bool,
        conditions: Conditions,
        now: Micros,
    ) {
        // With a single machine the oracle has no metadata, so use that machine's. Its replicas are read only after the
        // clients are done; until then the periodic `sweep` checks them.
        let alone = self.machines.first().and_then(Machine::node).filter(|_| conditions.is_at_rest);
        let of_alone = || Some(Arc::clone(&alone?.view().image));
        let Some(image) = self.oracle.image().cloned().or_else(of_alone) else { return };
        self.oracle.record_policies(&image);
        let spared = |name: &str| {
            image
                .topic_named(name)
                .is_none_or(|topic| !wanted(topic) || self.oracle.has_rotten(topic.id))
        };
        let reading = |topic| Reading {
            is_compacted: self.may_be_compacted(topic),
            with_contents: self.oracle.program_records().covers(topic),
        };
        let read = |id: MachineId| {
            Some((
                id.broker(),
                self.machines.get(id.0)?.replicas(
                    spared,
                    reading,
                    conditions.power_is_lost,
                    now,
                )?,
            ))
        };
        let disks: Vec<_> = self.checkable_machines(&image).into_iter().filter_map(read).collect();
        let partitions: Vec<_> =
            PartitionView::all(&image).filter(|one| !spared(one.topic)).collect();
        let empty = Replica::default();
        for partition in partitions {
            let id = partition.id;
            // After an unclean election, skip the partition until the cluster has settled. Its replicas may differ
            // until they have all caught up with the new leader.
            let was_unclean = self.oracle.was_unclean(id);
            if was_unclean && !conditions.is_at_rest {
                continue;
            }
            let mut replicas = Vec::new();
            for (broker, disk) in &disks {
                if !partition.state.replicas.contains(broker) {
                    continue;
                }
                let has_decayed = self.has_decayed(*broker, &partition);
                match disk.get(&id) {
                    _ if has_decayed && !conditions.is_at_rest => {}
                    // Skip a deliberately damaged replica that cannot be read. Its broker has not read the damaged part
                    // yet, and so has not repaired it.
                    Some(Err(_)) if has_decayed => {}
                    Some(Ok(replica)) => replicas.push((*broker, replica)),
                    Some(Err(problem)) => {
                        let what = format!("{partition} on broker {broker}: {problem}");
                        self.oracle.violated("every replica can be read", what);
                    }
                    None => replicas.push((*broker, &empty)),
                }
            }
            let place = self.oracle.partition(id.topic, id.partition.0).filter(|_| !was_unclean);
            let told =
                EndOffset(place.map_or(0, |place| self.oracle.acknowledged_before(place.key)));
            let known = replicas.iter().map(|(_, replica)| replica.high_watermark);
            let committed = known.chain(self.oracle.true_high_watermark(id)).fold(told, Ord::max);
            let is_compacted = self.may_be_compacted(id.topic);
            let stored = &StoredReplicas { partition, replicas, committed, is_compacted };
            self.oracle.observe(&Observation::Stored(stored));
            if !was_unclean && let Some(problem) = self.oracle.program_records().check(stored) {
                self.oracle.violated(KeptRecords::RULE, problem);
            }
            // Check the number of copies only if no fault may have destroyed one. Also skip topics that allow unclean
            // elections, because a cancelled reassignment may drop their copies.
            if self.impaired.is_none()
                && !self.machines.iter().any(Machine::decays)
                && !self.oracle.enables_unclean_elections(&image, id.topic)
            {
                self.oracle.observe(&Observation::Copies(stored));
            }
        }
    }
}

/// The conditions under which the replicas on all disks are compared.
#[derive(Clone, Copy)]
struct Conditions {
    /// Whether the disks are read as a power cut would leave them.
    power_is_lost: bool,
    /// Whether all replicas are in sync.
    is_at_rest: bool,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Plan, Trace};
    use headwater_types::{PartitionIndex, TopicPartition};

    #[test]
    fn a_programs_record_is_compared_with_other_responses_and_with_the_disk() {
        for (contents, expected) in [(7..8, "another record at 0"), (7..9, "two records")] {
            let plan = Plan::draw_with_machines(2, 1).unwrap().shortened(40).calm();
            let mut simulation = Simulation::new(plan, Trace::default());
            simulation.schedule_wake(crate::network::ClientId(0));
            while simulation.oracle.topic("stable-0").is_none() {
                let event = simulation.queue.take().unwrap();
                simulation.handle_event(event);
            }
            let topic = simulation.oracle.topic("stable-0").unwrap().id;
            let id = TopicPartition { topic, partition: PartitionIndex(0) };
            contents.for_each(|content| simulation.oracle.note_program_record(id, 0, content));
            let found = simulation.run().0.violations;
            assert!(matches!(&found[..], [one] if one.what.contains(expected)), "{found:?}");
        }
    }
}
