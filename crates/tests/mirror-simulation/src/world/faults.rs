//! Injects random faults.

use super::{Event, World};
use crate::addresses::is_copy;
use crate::context;
use crate::store::{StoreFault, with_bucket};
use headwater_simulation::Micros;
use headwater_simulation::internal::{End, MS, Party, Random, SECOND};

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
        let running = self.servers.iter().filter(|(_, it)| !it.is_off);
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
        if !is_copy(id) {
            with_bucket(site, |bucket| bucket.ownership.disturb_until(now + time));
        }
        let power_cut = End::PowerCut { seed: random.draw() };
        let break_store = |fault| {
            with_bucket(site, |bucket| {
                bucket.fault = Some((fault, now + time));
                bucket.ownership.disturb_until(now + time);
            });
        };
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
    pub(super) fn separate(&mut self, time: Micros) {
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
}
