//! Injects the planned faults.

use super::{Event, GRACE_PERIOD, Phase, Simulation};
use crate::agenda::Micros;
use crate::faults::{Corruption, Fault, FaultKind, PLANNED_CRASH_TIMEOUT, REPLACE_TIME, spared};
use crate::invariants::{Observation, SameLookups};
use crate::machine::{End, Machine};
use crate::network::{ClientId, MachineId, Party, Side};
use crate::oracle::Oracle;
use crate::random::Random;
use headwater_metadata::command::PartitionAlteration;

/// The label under which the report counts flipped bits.
const FLIPPED_BITS: &str = "flipped bits";

/// A [`FaultKind::SlowJoin`] that still waits for a follower to join an ISR.
#[derive(Clone, Copy, Debug)]
pub(super) struct SlowJoin {
    time: Micros,
    down: Micros,
}

impl Simulation {
    /// Whether the cluster is expected to survive `fault` if it is injected now. The cluster need not survive data loss
    /// on two machines at once, or the loss of a disk before all brokers have first registered.
    pub(super) fn is_survivable(&self, fault: &Fault) -> bool {
        let has_begun =
            self.oracle.image().is_some_and(|image| image.broker_count() == self.machines.len());
        !matches!(
            fault.kind,
            FaultKind::Emptied { .. }
                | FaultKind::LostTail { .. }
                | FaultKind::DamagedMetadata { .. }
        ) || (has_begun && self.impaired.is_none())
    }

    /// Injects a fault.
    pub(super) fn inject(&mut self, fault: &Fault, now: Micros) {
        let grace_period =
            if fault.kind.disturbs_cluster() { self.grace_period } else { GRACE_PERIOD };
        self.oracle.record_disruption(now + fault.kind.lasts() + grace_period);
        self.oracle.record_delay(now + fault.kind.lasts() + GRACE_PERIOD);
        let clients = self.clients.len().max(1);
        let client = |client: usize| Party::Client(ClientId(client % clients));
        let count = self.machines.len().max(1);
        let id = MachineId(fault.machine % count);
        let server = Party::Machine(id);
        let Some(machine) = self.machines.get_mut(id.0) else { return };
        match fault.kind {
            FaultKind::Kill { operations, down, again } => {
                self.end_at(id, End::Kill, operations, down, now);
                self.plan_startup_crash(id, End::Kill, again);
            }
            FaultKind::PowerCut { operations, down, again, seed } => {
                self.end_at(id, End::PowerCut { seed }, operations, down, now);
                self.plan_startup_crash(id, End::PowerCut { seed: !seed }, again);
            }
            FaultKind::Stop { down } => self.stop(id, down, now),
            FaultKind::Pause { time } => machine.pause(now + time),
            FaultKind::Stall { time } => {
                if let Some(process) = machine.process() {
                    process.stall(now + time);
                }
            }
            FaultKind::SlowJoin { time, down } => self.slow_join = Some(SlowJoin { time, down }),
            FaultKind::Clock { offset_ms } => {
                machine.set_clock(offset_ms);
                self.oracle.record_clock_change();
            }
            FaultKind::SlowDisk { time } => machine.slow_disk(now + time),
            FaultKind::FullDisk { room, time } => {
                machine.limit_free_space(Some(room));
                self.queue.after(time, Event::DiskSpaceFreed(id));
            }
            FaultKind::FailedSync { syncs, replaced_after, seed } => {
                machine.fail_sync(syncs);
                self.queue.after(replaced_after, Event::Replace { machine: id, seed });
            }
            FaultKind::Rot { bits, seed } => self.inject_bit_rot(id, bits, seed, now),
            FaultKind::Cut { client: number, to, time } => {
                let (from, to) = direction(client(number), server, to);
                self.network.cut(from, to, now + time);
            }
            FaultKind::Clog { client: number, to, time } => {
                let (from, to) = direction(client(number), server, to);
                self.network.clog(from, to, now + time);
            }
            FaultKind::Reset { client: number } => {
                for (pipe, _) in self.network.pipes_of(client(number)) {
                    self.network.reset(now, pipe, &mut self.arrivals);
                }
                self.schedule_arrivals();
            }
            FaultKind::Link { other, time } => {
                let other =
                    Party::Machine(MachineId((id.0 + 1 + other % (count - 1).max(1)) % count));
                self.network.cut(server, other, now + time);
            }
            FaultKind::Island { time } => self.network.isolate(id, now + time),
            FaultKind::Split { further, time } => {
                let all: Vec<Party> = self.round_robin_from(id).map(Party::Machine).collect();
                let (few, others) = all.split_at(1 + further % (count / 2).max(1));
                for (&one, &other) in
                    few.iter().flat_map(|one| others.iter().map(move |other| (one, other)))
                {
                    self.network.cut(one, other, now + time);
                    self.network.cut(other, one, now + time);
                }
            }
            FaultKind::Roll { down, gap } => {
                for (turn, id) in (0..).zip(self.round_robin_from(id)) {
                    self.queue.after(turn * (down + gap), Event::Roll(id, down));
                }
            }
            FaultKind::Emptied { keeps_metadata, down } => {
                self.end(id, End::Kill, down, now);
                self.impaired = Some(id);
                match self.machines.get_mut(id.0).map(|one| one.empty(keeps_metadata)) {
                    Some(Ok(true)) => self.oracle.observe(&Observation::DiskLost(id.broker())),
                    Some(Ok(false)) | None => {}
                    Some(Err(error)) => {
                        self.oracle.violated("the simulation is sound", error.to_string())
                    }
                }
            }
            FaultKind::DamagedMetadata { down, seed } => {
                self.end(id, End::Kill, down, now);
                self.impaired = Some(id);
                let Some(machine) = self.machines.get_mut(id.0) else { return };
                let damaged = machine.damage_metadata(&mut Random::named(seed, "metadata"));
                self.oracle.count_many(FLIPPED_BITS, u64::from(damaged.is_some()));
                self.trace.log(now, || format!("damaged: {damaged:?}"));
            }
            FaultKind::LostTail { down, seed } => {
                self.end(id, End::PowerCut { seed }, down, now);
                self.impaired = Some(id);
            }
            FaultKind::Decay { bits, seed } => {
                self.end(id, End::PowerCut { seed }, REPLACE_TIME, now);
                let Some(machine) = self.machines.get_mut(id.0) else { return };
                let corruption = machine.decay(bits, &mut Random::named(seed, "rot"));
                self.record_flips(&corruption, now);
            }
            // The `Operator` client carries out these faults as admin requests.
            FaultKind::Elect { .. }
            | FaultKind::Reassign { .. }
            | FaultKind::Drain
            | FaultKind::Demote { .. } => {}
            FaultKind::Blackout { down, seed } => {
                let mut random = Random::named(seed, "blackout");
                for id in self.machine_ids() {
                    let (seed, down) = (random.draw(), random.below(down));
                    self.end(id, End::PowerCut { seed }, down, now);
                }
            }
        }
    }

    /// Injects a pending `SlowJoin` fault if this ISR change adds a follower. The follower's broker then restarts
    /// before the controller receives the change.
    pub(super) fn slow_down_join(
        &mut self,
        id: MachineId,
        proposal: &PartitionAlteration,
        now: Micros,
    ) {
        let waiting = self.slow_join.filter(|_| self.phase == Phase::Faults);
        let Some(SlowJoin { time, down }) = waiting else { return };
        let topic = self.oracle.image().and_then(|image| image.topic(proposal.partition.topic));
        let state = topic.and_then(|topic| topic.partition(proposal.partition.partition));
        let joins = |broker: &_| state.is_some_and(|state| !state.isr.contains(broker));
        let mut followers =
            proposal.new_isr.iter().map(|(one, _)| *one).filter(|one| *one != id.broker());
        let Some(follower) = followers.find(joins).and_then(MachineId::of_broker) else { return };
        self.slow_join = None;
        self.trace.log(now, || format!("FAULT {} restarts while it joins", follower.host()));
        self.oracle.record_disruption(now + time + self.grace_period);
        if let Some(leader) = self.machines.get_mut(id.0).and_then(Machine::process) {
            leader.delay_alter_partition(now + time);
        }
        self.queue.at(now, Event::Roll(follower, down));
    }

    /// All machines in circular order, beginning with `first`.
    fn round_robin_from(&self, first: MachineId) -> impl Iterator<Item = MachineId> + use<> {
        let count = self.machines.len();
        (0..count).map(move |turn| MachineId((first.0 + turn) % count))
    }

    /// A machine loses power, and bits on its disk have changed when it comes back.
    fn inject_bit_rot(&mut self, id: MachineId, bits: u64, seed: u64, now: Micros) {
        self.end(id, End::PowerCut { seed }, REPLACE_TIME, now);
        let Some(machine) = self.machines.get(id.0) else { return };
        let mut random = Random::named(seed, "rot");
        let corruption = spared(machine.disk(), bits, &mut random);
        for (index, bit) in &corruption.files {
            if index.extension().is_some_and(|ending| ending == "index")
                && let Some(before) = machine.lookups(index, Some(*bit), now)
                && let Some(what) =
                    SameLookups::check(&before, machine.lookups(index, None, now).as_deref())
            {
                self.oracle.violated(SameLookups::RULE, format!("{}: {what}", index.display()));
            }
        }
        self.record_flips(&corruption, now);
    }

    fn record_flips(&mut self, corruption: &Corruption, now: Micros) {
        self.oracle.count_many(FLIPPED_BITS, corruption.files.len() as u64);
        self.trace.log(now, || format!("bits changed in {:?}", corruption.files));
        self.verification.flipped.extend(corruption.files.iter().map(|(file, _)| file.clone()));
        // Allow record loss in damaged partitions whose topic permits unclean elections, because such an election may
        // make the damaged replica the only copy.
        for damage in
            corruption.lost.iter().filter(|one| Oracle::allows_unclean_elections(&one.topic))
        {
            let topic = self.oracle.topic(&damage.topic).map(|topic| topic.id);
            let place = topic.and_then(|topic| self.oracle.partition(topic, damage.partition));
            if let Some(key) = place.map(|place| place.key) {
                self.oracle.damaged(key);
            }
        }
    }

    /// Stops a broker in the way that `end` specifies: immediately, or after `operations` more disk operations.
    fn end_at(
        &mut self,
        id: MachineId,
        end: End,
        operations: Option<u64>,
        down: Micros,
        now: Micros,
    ) {
        let machine = self.machines.get_mut(id.0).filter(|machine| !machine.has_failing_sync());
        match (operations, machine) {
            (Some(operations), Some(machine)) => {
                machine.plan_crash(end, operations, down);
                self.queue.after(PLANNED_CRASH_TIMEOUT, Event::CrashOverdue(id));
            }
            _ => self.end(id, end, down, now),
        }
    }

    /// Plans a crash at a disk operation of the broker's next startup.
    fn plan_startup_crash(&mut self, id: MachineId, end: End, operations: Option<u64>) {
        if let Some(machine) = self.machines.get_mut(id.0) {
            machine.plan_startup_crash(end, operations);
        }
    }
}

/// The sender and the receiver of the traffic that arrives at side `to`.
fn direction(client: Party, server: Party, to: Side) -> (Party, Party) {
    match to {
        Side::Client => (server, client),
        Side::Server => (client, server),
    }
}
