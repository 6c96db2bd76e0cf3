//! Sets the cluster up, and carries out the steps of a plan.

use crate::Attempt;
use crate::checks::{Excuses, Outcome};
use crate::clients::{Key, Load};
use crate::plan::{FAILED_LOG_DIR, HEAL_TIME, MACHINES, Plan, REST_TIME, SECOND_LOG_DIR, Step};
use crate::world::World;
use headwater_log::{Disk, OpenMode};
use headwater_metadata::command::{
    Command, ConfigChange, ConfigOp, CreateTopics, ElectLeaders, ElectionType,
    IncrementalAlterConfigs, NewTopic, ReassignPartitions, Reassignment, ResourceChanges,
};
use headwater_metadata::image::{ConfigResource, PartitionImage};
use headwater_simulation::internal::{End, MachineId, Random, SECOND};
use headwater_types::{BrokerId, PartitionIndex, TopicPartition};
use std::path::Path;

/// The only topic that stays pinned.
pub const PINNED: &str = "pinned";
/// It fills the disks, and gets no further records.
const LARGE: &str = "large";
/// Retention deletes its segments all the time.
const AGING: &str = "aging";
/// The topic of unclean elections.
const PAIR: &str = "pair";

/// The name, the partitions, the replication factor, and the producers' `acks`, value size and turns.
const TOPICS: [(&str, i32, usize, i16, usize, u64); 6] = [
    (LARGE, 10, 3, -1, 0, u64::MAX),
    (AGING, 5, 2, -1, 12_000, 10),
    ("quick", 3, 3, 1, 0, 2),
    ("single", 4, 1, 1, 0, 2),
    (PINNED, 2, 3, -1, 0, 20),
    (PAIR, 1, 2, -1, 0, 10),
];

pub fn keys() -> impl Iterator<Item = Key> {
    TOPICS.into_iter().flat_map(|(name, count, ..)| (0..count).map(move |index| (name, index)))
}

pub struct Operator {
    pub world: World,
    pub is_on: bool,
    pub excuses: Excuses,
    /// The replicas that the operator has chosen for the partitions of [`PINNED`].
    pub placements: Vec<(Key, Vec<BrokerId>)>,
    random: Random,
}

pub fn run(plan: &Plan, is_on: bool, traces: bool) -> Attempt<Outcome> {
    let mut operator = Operator {
        world: World::start(plan, is_on, traces)?,
        is_on,
        excuses: Excuses::default(),
        placements: Vec::new(),
        random: Random::named(plan.seed, "operator"),
    };
    operator.set_up(plan)?;
    for &(step, id) in &plan.steps {
        let pause = operator.random.below(REST_TIME);
        operator.world.run_for(pause);
        operator.world.log(|| format!("STEP {step:?} {}", id.broker()));
        operator.take(step, id)?;
    }
    operator.finish()
}

impl World {
    pub fn state(&self, (topic, index): Key) -> PartitionImage {
        let state =
            self.image.topic_named(topic).and_then(|it| it.partition(PartitionIndex(index)));
        state.cloned().unwrap_or_default()
    }

    pub fn held_by(&self, id: MachineId) -> Vec<Key> {
        keys().filter(|key| self.state(*key).replicas.contains(&id.broker())).collect()
    }

    fn is_in_sync(&self, id: MachineId) -> bool {
        let has_joined = |key| {
            let state = self.state(key);
            state.isr.contains(&id.broker()) || state.leader.is_none() || state.is_reassigning()
        };
        self.image.is_active(id.broker())
            && self.machines.get(id.0).is_some_and(|it| it.is_full_member())
            && self.held_by(id).into_iter().all(has_joined)
    }

    fn stop(&mut self, id: MachineId) -> Attempt {
        self.off.insert(id);
        self.step(id, |machine, now| machine.stop(0, now));
        self.wait("stop a broker", |it| it.machines.get(id.0).is_none_or(|it| it.node().is_none()))
    }

    fn restart(&mut self, id: MachineId) {
        self.turn_on(id);
        // A replica on a full disk never catches up.
        for _ in 0..20 {
            self.run_for(SECOND);
            if self.is_in_sync(id) {
                break;
            }
        }
    }
}

impl Operator {
    fn set_up(&mut self, plan: &Plan) -> Attempt {
        let world = &mut self.world;
        world.wait("start", |world| world.running().iter().all(|id| world.is_in_sync(*id)))?;
        // The balancer's first round lets the controller record pins.
        world.run_for(3 * SECOND);
        let (mut topics, mut unpinned, mut first) = (Vec::new(), Vec::new(), 0);
        for (name, count, factor, acks, value_bytes, turns) in TOPICS {
            let mut assignments = Vec::new();
            for index in 0..count {
                let ring = (first..first + factor).map(|at| MachineId(at % plan.old_brokers));
                let replicas: Vec<_> = ring.map(MachineId::broker).collect();
                assignments.push((PartitionIndex(index), replicas.clone()));
                let list = if name == PINNED { &mut self.placements } else { &mut unpinned };
                list.push(((name, index), replicas));
                world.clients.loads.push(Load { key: (name, index), acks, value_bytes, turns });
                first += 1;
            }
            let mut configs = vec![("segment.ms", "5000")];
            if name == AGING {
                configs = vec![("internal.segment.bytes", "500000"), ("retention.bytes", "50000")];
            }
            let configs = configs.iter().map(|it| (it.0.to_owned(), Some(it.1.to_owned())));
            let (name, configs) = (name.to_owned(), configs.collect());
            topics.push(NewTopic { name, assignments, configs, ..NewTopic::default() });
        }
        world.command(Command::CreateTopics(CreateTopics { topics, validate_only: false }))?;
        for key in keys() {
            let (batches, value_bytes) = match key.0 {
                LARGE if plan.disk_percent.is_some() => (4, 500_000),
                // The segments of an old topic do not roll together.
                AGING => (1, 1 + self.random.below(450_000) as usize),
                _ => (1, 100_000),
            };
            for _ in 0..batches {
                world.write(key, value_bytes)?;
            }
        }
        if let Some(percent) = plan.disk_percent {
            self.limit_disks(percent);
        }
        let command = reassignment(unpinned);
        self.world.command(Command::ReassignPlanned { command, unpins: true })
    }

    /// Gives all disks the size at which the fullest has this load.
    fn limit_disks(&mut self, percent: u64) {
        let used = |disk: &dyn Disk| {
            disk.space(Path::new("/")).map_or(0, |it| it.total_bytes - it.usable_bytes)
        };
        let most = self.world.machines.iter().map(|it| used(it.disk())).max().unwrap_or(0);
        // The reserve takes a twentieth.
        let size = most * 100 / percent * 20 / 19;
        for machine in &mut self.world.machines {
            machine.limit_free_space(Some(size - used(machine.disk())));
        }
    }

    /// The brokers that run with all their log directories.
    fn sound(&self) -> Vec<MachineId> {
        self.world.running().into_iter().filter(|id| !self.world.impaired.contains(id)).collect()
    }

    fn take(&mut self, step: Step, id: MachineId) -> Attempt {
        // Each step may stop one more broker, and the quorum needs three.
        if self.world.running().len() < MACHINES - 1 || !self.sound().contains(&id) {
            return Ok(());
        }
        if step.is_loss() {
            let is_only = |key: &Key| self.world.state(*key).original_replicas().len() == 1;
            let only: Vec<_> = self.world.held_by(id).into_iter().filter(is_only).collect();
            self.excuses.only_copies.extend(only);
        }
        match step {
            Step::Roll => {
                for id in self.sound() {
                    self.world.stop(id)?;
                    self.world.restart(id);
                }
            }
            Step::Move | Step::Elect => self.reassign_some(step)?,
            Step::ElectUncleanly => self.elect_uncleanly()?,
            Step::Empty => self.empty(id)?,
            Step::Outage | Step::Relapse => {
                self.kill(id);
                self.world.run_for(HEAL_TIME * 2);
                if step == Step::Outage {
                    self.world.restart(id);
                } else {
                    self.world.turn_on(id);
                    self.world.run_for(REST_TIME * 2 / 3);
                    self.kill(id);
                }
            }
            Step::Die => self.kill(id),
            Step::Flap => self.flap(id),
            Step::FailLogDir => {
                let disk = self.world.machines.get(id.0).ok_or("no machine")?.disk();
                disk.rename(Path::new(SECOND_LOG_DIR), Path::new(FAILED_LOG_DIR))?;
                disk.open(Path::new(SECOND_LOG_DIR), OpenMode::Create)?;
                self.world.impaired.insert(id);
                self.world.run_for(HEAL_TIME);
                self.excuses.crashes.push((id, self.world.now()));
            }
        }
        Ok(())
    }

    fn kill(&mut self, id: MachineId) {
        self.excuses.crashes.push((id, self.world.now()));
        self.world.off.insert(id);
        self.world.step(id, |machine, now| machine.end(End::Kill, 0, now));
    }

    fn flap(&mut self, id: MachineId) {
        let before = self.world.held_by(id);
        for _ in 0..5 {
            self.kill(id);
            self.world.run_for(HEAL_TIME * 3 / 4);
            self.world.turn_on(id);
            self.world.run_for(HEAL_TIME / 4);
        }
        self.kill(id);
        self.world.run_for(HEAL_TIME / 2);
        let mut statuses = self.world.machines.iter().filter_map(|it| it.node()?.balancer_status());
        let is_blocked = statuses.any(|status| {
            let mut kinds = status.problems.iter().map(|problem| problem.kind.name());
            kinds.any(|kind| ["no-room", "too-few-brokers"].contains(&kind))
        });
        let has_copies = |key: &Key| self.world.state(*key).replicas.len() > 1;
        if self.is_on
            && !is_blocked
            && self.world.held_by(id).len() >= before.len()
            && before.iter().any(has_copies)
        {
            self.world.violations.push("a broker that is mostly down is healed".to_owned());
        }
    }

    /// Gives some small partitions another broker, or another preferred leader.
    fn reassign_some(&mut self, step: Step) -> Attempt {
        let mut targets = Vec::new();
        for key in keys().filter(|key| ["quick", "single"].contains(&key.0)) {
            let mut replicas = self.world.state(key).target_replicas();
            let sound = self.sound();
            let other = self.random.pick(&sound).map(|id| id.broker());
            match (other.filter(|id| !replicas.contains(id)), replicas.first_mut()) {
                (Some(other), Some(first)) if step == Step::Move => *first = other,
                _ => replicas.reverse(),
            }
            targets.push((key, replicas));
        }
        self.world.command(Command::ReassignPartitions(reassignment(targets)))?;
        let election = ElectionType::Preferred;
        self.world.command(Command::ElectLeaders(ElectLeaders { election, partitions: None }))?;
        self.world.run_for(3 * SECOND);
        Ok(())
    }

    fn empty(&mut self, id: MachineId) -> Attempt {
        // The operator makes sure that the replicas fit.
        self.world.machines.iter_mut().for_each(|machine| machine.limit_free_space(None));
        let mut others = self.sound();
        others.retain(|other| *other != id);
        // No reassignment shows the intent if the broker is empty already.
        if self.world.held_by(id).is_empty() {
            self.world.command(maintenance(id))?;
            self.world.run_for(SECOND);
        }
        for _ in 0..10 {
            let mut targets = Vec::new();
            for key in self.world.held_by(id) {
                let mut replicas = self.world.state(key).target_replicas();
                others.rotate_left(1);
                let free = others.iter().map(|it| it.broker()).find(|it| !replicas.contains(it));
                let place = replicas.iter_mut().find(|it| **it == id.broker());
                place.into_iter().zip(free).for_each(|(place, free)| *place = free);
                targets.push((key, replicas));
            }
            if targets.is_empty() {
                self.world.run_for(REST_TIME * 5 / 2);
                if let refilled @ [_, ..] = self.world.held_by(id).as_slice() {
                    let text = format!("an emptied broker stays empty: {refilled:?}");
                    self.world.violations.push(text);
                }
                return self.world.stop(id);
            }
            for (key, replicas) in &mut self.placements {
                targets.iter().filter(|it| it.0 == *key).for_each(|it| replicas.clone_from(&it.1));
            }
            self.world.command(Command::ReassignPartitions(reassignment(targets)))?;
            self.world.run_for(4 * SECOND);
        }
        Ok(())
    }

    fn elect_uncleanly(&mut self) -> Attempt {
        let (sound, state) = (self.sound(), self.world.state((PAIR, 0)));
        let follower = state.isr.iter().copied().find(|id| Some(*id) != state.leader);
        let [Some(old), Some(new)] = [state.leader, follower].map(|it| MachineId::of_broker(it?))
        else {
            return Ok(());
        };
        if sound.len() < MACHINES || state.is_reassigning() {
            return Ok(());
        }
        self.world.stop(new)?;
        self.world.write((PAIR, 0), 0)?;
        self.world.stop(old)?;
        self.world.restart(new);
        let topic = self.world.image.topic_id(PAIR).unwrap_or_default();
        let partitions = Some(vec![TopicPartition { topic, partition: PartitionIndex(0) }]);
        let election = ElectionType::Unclean;
        self.world.command(Command::ElectLeaders(ElectLeaders { election, partitions }))?;
        self.excuses.unclean.insert((PAIR, 0));
        self.world.run_for(HEAL_TIME * 2);
        self.world.restart(old);
        Ok(())
    }
}

fn maintenance(id: MachineId) -> Command {
    let (name, value) = ("balancer.maintenance.brokers".into(), Some(id.broker().to_string()));
    let changes = vec![ConfigChange { name, op: ConfigOp::Append, value }];
    let resources = vec![ResourceChanges { resource: ConfigResource::all_brokers(), changes }];
    Command::IncrementalAlterConfigs(IncrementalAlterConfigs { resources, validate_only: false })
}

fn reassignment(targets: Vec<(Key, Vec<BrokerId>)>) -> ReassignPartitions {
    let partitions = targets.into_iter().map(|((topic, index), replicas)| Reassignment {
        topic: topic.to_owned(),
        partition: PartitionIndex(index),
        replicas: Some(replicas),
    });
    ReassignPartitions { partitions: partitions.collect(), allow_replication_factor_change: false }
}
