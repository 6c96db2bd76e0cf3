//! Injects random faults, and carries out the operator's actions on machines.

use super::{Event, FIRST_COPY, World, is_copy};
use crate::backups;
use crate::context::{self, Action};
use crate::plan::machine_id;
use crate::site::Site;
use crate::store::{StoreFault, with_bucket};
use headwater_log::MemoryDisk;
use headwater_simulation::agenda::{MS, Micros, SECOND};
use headwater_simulation::machine::End;
use headwater_simulation::network::{MachineId, Party};
use headwater_simulation::random::Random;

/// The longest duration of a fault.
const FAULT_TIME_MAX: Micros = 6 * SECOND;

#[derive(Clone, Copy, Debug)]
enum Fault {
    Kill,
    PowerCut,
    /// The machine loses power at one of its next disk operations.
    Crash,
    Stop,
    Isolate,
    /// All connections of a machine are reset.
    Reset,
    /// The links between the sites are cut.
    Separate,
    EmptyFetches,
    StoreDown,
    StoreFlaky,
    StoreFull,
}

const FAULTS: [Fault; 11] = [
    Fault::Kill,
    Fault::PowerCut,
    Fault::Crash,
    Fault::Stop,
    Fault::Isolate,
    Fault::Reset,
    Fault::Separate,
    Fault::EmptyFetches,
    Fault::StoreDown,
    Fault::StoreFlaky,
    Fault::StoreFull,
];

impl World {
    pub(super) fn inject_fault(&mut self) {
        let Some(interval) = self.plan.fault_interval else { return };
        let mut random = Random::new(self.fault_seeds.draw());
        let (now, next) = (self.now(), random.below(2 * interval));
        self.queue.after(next, Event::Fault);
        let running = self.servers.iter().filter(|(id, it)| !it.is_off && !is_copy(**id));
        let running: Vec<_> = running.map(|(id, server)| (*id, server.site)).collect();
        let (Some(&(id, site)), Some(&fault)) = (random.pick(&running), random.pick(&FAULTS))
        else {
            return;
        };
        if context::with(|context| now < context.calm_until) {
            return;
        }
        let time = random.between(100 * MS, FAULT_TIME_MAX);
        tracing::info!("FAULT {fault:?} on {} for {} ms", id.host(), time / MS);
        *self.faults.entry(format!("{fault:?}")).or_default() += 1;
        let power_cut = End::PowerCut { seed: random.draw() };
        let break_store = |fault| with_bucket(site, |it| it.fault = Some((fault, now + time)));
        match fault {
            Fault::Kill => self.step_machine(id, |it, now| it.end(End::Kill, time, now)),
            Fault::PowerCut => self.step_machine(id, |it, now| it.end(power_cut, time, now)),
            Fault::Crash => {
                let operations = random.below(30);
                if let Some(server) = self.servers.get_mut(&id) {
                    server.machine.plan_crash(power_cut, operations, time);
                }
            }
            Fault::Stop => self.step_machine(id, |it, now| it.stop(time, now)),
            Fault::Isolate => self.network.isolate(id, now + time),
            Fault::Reset => {
                for (pipe, _) in self.network.pipes_of(Party::Machine(id)) {
                    self.network.reset(now, pipe, &mut self.arrivals);
                }
            }
            Fault::Separate => self.separate(time),
            Fault::EmptyFetches => self.empty_fetches_until = now + time,
            Fault::StoreDown => break_store(StoreFault::Down),
            Fault::StoreFlaky => break_store(StoreFault::Flaky),
            Fault::StoreFull => break_store(StoreFault::Full),
        }
    }

    /// Cuts the links from the mirror tasks that run now to the other site.
    fn separate(&mut self, time: Micros) {
        let until = self.now() + time;
        for (id, program) in &self.programs {
            let Some(broker) = &program.broker else { continue };
            for (machine, _) in self.servers.iter().filter(|(_, it)| it.site != broker.site) {
                let (tasks, source) = (Party::Client(*id), Party::Machine(*machine));
                self.network.cut(tasks, source, until);
                self.network.cut(source, tasks, until);
            }
        }
    }

    fn machines_of(&self, site: usize) -> Vec<MachineId> {
        self.plan.sites.get(site).into_iter().flatten().map(|config| config.id).collect()
    }

    fn turn_off(&mut self, id: MachineId, end: End) {
        let Some(server) = self.servers.get_mut(&id) else { return };
        server.is_off = true;
        server.machine.take_planned_crash();
        self.step_machine(id, |machine, now| machine.end(end, 0, now));
    }

    fn set_disk(&mut self, id: MachineId, disk: MemoryDisk) {
        if let Some(server) = self.servers.get_mut(&id) {
            server.machine.set_disk(disk);
        }
    }

    fn backup_of(&self, index: usize) -> MemoryDisk {
        self.backup.get(index).map_or_else(MemoryDisk::new, MemoryDisk::kill)
    }

    pub(super) fn act(&mut self, action: Action) {
        match action {
            Action::Stop(site) => {
                self.machines_of(site).into_iter().for_each(|id| self.turn_off(id, End::Stop));
            }
            Action::PowerOff(site) => {
                for id in self.machines_of(site) {
                    let seed = self.random.draw();
                    self.turn_off(id, End::PowerCut { seed });
                }
            }
            Action::Start(site) => self.machines_of(site).into_iter().for_each(|id| self.start(id)),
            Action::StopBroker(site, index) => self.turn_off(machine_id(site, index), End::Kill),
            Action::StartBroker(site, index) => self.start(machine_id(site, index)),
            Action::BackUp(site) => {
                let ids = self.machines_of(site);
                let servers = ids.iter().filter_map(|id| self.servers.get(id));
                self.backup = servers.map(|server| server.machine.disk().kill()).collect();
            }
            Action::RollBack(site) => {
                for (index, id) in self.machines_of(site).into_iter().enumerate() {
                    self.set_disk(id, self.backup_of(index));
                }
            }
            Action::Wipe(site) => {
                for id in self.machines_of(site) {
                    self.set_disk(id, MemoryDisk::new());
                }
            }
            Action::StartCopy(site) => {
                let configs = self.plan.sites.get(site).cloned().unwrap_or_default();
                let client = backups::use_copy(Site { index: site, size: configs.len() });
                for (index, config) in configs.into_iter().enumerate() {
                    let id = MachineId(FIRST_COPY + index);
                    self.add_server(id, site, config);
                    self.set_disk(id, self.backup_of(index));
                }
                self.start_program(Some(MachineId(FIRST_COPY)), None, client);
            }
            Action::StopCopy => {
                let clients =
                    self.programs.iter().filter(|(_, it)| it.machine.is_some_and(is_copy));
                for id in clients.map(|(id, _)| *id).collect::<Vec<_>>() {
                    self.end_program(id);
                }
                for id in self.servers.keys().copied().filter(|id| is_copy(*id)).collect::<Vec<_>>()
                {
                    self.turn_off(id, End::Kill);
                    self.servers.remove(&id);
                }
            }
            Action::Separate(time) => self.separate(time),
        }
    }
}
