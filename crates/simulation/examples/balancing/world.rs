//! The event loop. The operator drives it, so a scenario is straight-line code.

use crate::Attempt;
use crate::clients::Clients;
use crate::plan::{MACHINES, Plan};
use headwater_metadata::command::Command;
use headwater_metadata::image::Image;
use headwater_simulation::Micros;
use headwater_simulation::faults::Side;
use headwater_simulation::internal::{
    Arrival, Clock, Ends, EventQueue, MS, Machine, MachineId, Network, Output, Party, Piece,
    PipeId, Random, SECOND, Speed, StepEffects, Timer, Trace,
};
use headwater_types::TopicPartition;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The time between two turns of the producers.
const TURN_INTERVAL: Micros = 100 * MS;
/// A step of the operator fails the run if it waits longer.
const WAIT_MAX: Micros = 120 * SECOND;

enum Event {
    Timer(MachineId, Timer),
    Arrival(Arrival),
    Turn,
}

pub struct World {
    queue: EventQueue<Event>,
    pub network: Network,
    pub arrivals: Vec<Arrival>,
    pub machines: Vec<Machine>,
    /// The machines that are kept down.
    pub off: BTreeSet<MachineId>,
    /// The machines with a failed log directory.
    pub impaired: BTreeSet<MachineId>,
    pub clients: Clients,
    /// The newest metadata of any broker.
    pub image: Arc<Image>,
    /// When the balancer has started each of its moves.
    pub moves: Vec<(Micros, TopicPartition)>,
    pub violations: Vec<String>,
    pub trace: Trace,
    traces: bool,
}

impl World {
    pub fn start(plan: &Plan, is_on: bool, traces: bool) -> Attempt<Self> {
        let speed = Speed { delay: plan.delay, split_per_mille: 0 };
        let mut world = Self {
            queue: EventQueue::default(),
            network: Network::new(speed, Random::named(plan.seed, "network")),
            arrivals: Vec::new(),
            machines: Vec::new(),
            off: BTreeSet::new(),
            impaired: BTreeSet::new(),
            clients: Clients::default(),
            image: Arc::default(),
            moves: Vec::new(),
            violations: Vec::new(),
            trace: Trace::default(),
            traces,
        };
        for id in (0..MACHINES).map(MachineId) {
            let random = Random::named(plan.seed, &id.host());
            world.machines.push(Machine::new(plan.config(id, is_on)?, Clock::default(), random));
            world.turn_on(id);
        }
        world.queue.at(0, Event::Turn);
        Ok(world)
    }

    pub fn now(&self) -> Micros {
        self.queue.now()
    }

    pub fn log(&self, line: impl FnOnce() -> String) {
        if self.traces {
            eprintln!("{:8.3} {}", self.now() as f64 / 1e6, line());
        }
    }

    pub fn running(&self) -> Vec<MachineId> {
        (0..MACHINES).map(MachineId).filter(|id| !self.off.contains(id)).collect()
    }

    pub fn turn_on(&mut self, id: MachineId) {
        self.off.remove(&id);
        let life = self.machines.get(id.0).map_or(0, Machine::incarnation);
        self.queue.after(0, Event::Timer(id, Timer::Start { life }));
    }

    /// Runs until `is_done`, or for `time`. Returns whether it is done.
    pub fn run_until(&mut self, time: Micros, is_done: impl Fn(&Self) -> bool) -> bool {
        let deadline = self.now() + time;
        while !is_done(self) && self.now() < deadline {
            self.handle_next();
        }
        is_done(self)
    }

    pub fn run_for(&mut self, time: Micros) {
        self.run_until(time, |_| false);
    }

    /// Waits for a state that the cluster must reach.
    pub fn wait(&mut self, what: &str, is_done: impl Fn(&Self) -> bool) -> Attempt {
        let deadline = self.now() + WAIT_MAX;
        while !is_done(self) {
            if self.now() > deadline {
                return Err(format!("the cluster gets to {what}").into());
            }
            self.run_for(TURN_INTERVAL);
        }
        Ok(())
    }

    /// Sends a command to the controller until it has answered.
    pub fn command(&mut self, command: Command) -> Attempt {
        self.log(|| format!("COMMAND {command:?}"));
        for id in self.running().into_iter().cycle().take(2 * MACHINES) {
            let number = self.now();
            self.step(id, |machine, now| machine.submit(number, command.clone(), now));
            for _ in 0..50 {
                self.run_for(TURN_INTERVAL);
                let replies = self.machines.get_mut(id.0).map(Machine::take_replies);
                if replies.iter().flatten().any(|reply| reply.0 == number && reply.1.is_ok()) {
                    return Ok(());
                }
            }
        }
        Err(format!("the controller accepts {command:?}").into())
    }

    fn handle_next(&mut self) {
        for arrival in self.arrivals.drain(..) {
            self.queue.at(arrival.at, Event::Arrival(arrival));
        }
        let Some(event) = self.queue.take() else { return };
        self.trace.event(self.queue.now(), 0, 0);
        match event {
            Event::Timer(id, Timer::Start { .. }) if self.off.contains(&id) => {}
            Event::Timer(id, timer) => self.step(id, |it, now| it.handle_timer(timer, now)),
            Event::Arrival(arrival) => self.deliver(arrival),
            Event::Turn => {
                self.produce();
                self.queue.after(TURN_INTERVAL, Event::Turn);
            }
        }
    }

    fn deliver(&mut self, arrival: Arrival) {
        let (now, pipe) = (self.now(), arrival.pipe);
        let Some(ends) = self.network.ends(pipe) else { return };
        let piece = match self.network.arrive(Arrival { at: now, ..arrival }) {
            Ok(Some(piece)) => piece,
            Ok(None) => return,
            Err(later) => return self.queue.at(later, Event::Arrival(arrival)),
        };
        let Party::Machine(id) = ends.at(arrival.to) else { return self.receive(pipe, &piece) };
        match piece {
            Piece::Open if arrival.to == Side::Client => {
                self.step(id, |it, now| it.connected(pipe, ends.server, now));
            }
            Piece::Open => {
                match self.machines.get_mut(id.0).is_some_and(|it| it.accept(pipe, ends.port, 1)) {
                    true => self.network.accept(now, pipe, &mut self.arrivals),
                    false => self.close(pipe, arrival.to),
                }
            }
            Piece::Bytes(bytes) => self.step(id, |it, now| it.receive(pipe, &bytes, now)),
            Piece::End => {
                self.step(id, |it, now| it.closed(pipe, now));
                self.close(pipe, arrival.to);
            }
        }
    }

    pub fn close(&mut self, pipe: PipeId, from: Side) {
        self.network.close(self.queue.now(), pipe, from, &mut self.arrivals);
    }

    /// Lets a machine take a step, and carries out its effects.
    pub fn step(&mut self, id: MachineId, step: impl FnOnce(&mut Machine, Micros) -> StepEffects) {
        let now = self.now();
        let Some(machine) = self.machines.get_mut(id.0) else { return };
        let effects = step(machine, now);
        if let Some(view) = machine.node().map(|node| node.view()) {
            self.observe(&view.image);
        }
        let broken = effects.broken.iter().filter(|_| !self.impaired.contains(&id));
        self.violations.extend(broken.map(|(rule, what)| format!("{rule}: {what}")));
        for event in &effects.facts {
            self.log(|| format!("NOTE {} {event:?}", id.broker()));
        }
        for (at, timer) in effects.alarms {
            self.queue.at(at, Event::Timer(id, timer));
        }
        for output in effects.outputs {
            self.handle_output(id, output);
        }
        if effects.ended.is_some() {
            for (pipe, side) in self.network.pipes_of(Party::Machine(id)) {
                self.close(pipe, side);
            }
        }
    }

    fn handle_output(&mut self, id: MachineId, output: Output) {
        let now = self.now();
        let side = |network: &Network, pipe| match network.ends(pipe) {
            Some(ends) if ends.client == Party::Machine(id) => Side::Client,
            _ => Side::Server,
        };
        match output {
            Output::Send(pipe, bytes) => {
                self.network.send(now, pipe, side(&self.network, pipe), bytes, &mut self.arrivals);
            }
            Output::Close(pipe) => self.close(pipe, side(&self.network, pipe)),
            Output::Connect(line, server, port) => {
                let ends = Ends { client: Party::Machine(id), server, port };
                let (pipe, arrival) = self.network.connect(now, ends);
                self.arrivals.push(arrival);
                if let Some(machine) = self.machines.get_mut(id.0) {
                    machine.connecting(line, pipe, now);
                }
            }
            Output::Dies(_) | Output::Refuses(_) | Output::Stopped => {}
        }
    }

    fn observe(&mut self, image: &Arc<Image>) {
        if image.position() <= self.image.position() {
            return;
        }
        let (now, old) = (self.now(), std::mem::replace(&mut self.image, Arc::clone(image)));
        let started = image.automatic_moves().filter(|(id, _)| !old.is_automatic_move(*id));
        self.moves.extend(started.map(|(id, _)| (now, id)));
        for topic in image.topics().filter(|_| self.traces) {
            for (index, new) in topic.partitions() {
                if old.topic(topic.id).and_then(|it| it.partition(index)) != Some(new) {
                    let sets = [&new.replicas, &new.isr, &new.removing_replicas];
                    let sets = sets.map(|ids| ids.iter().map(|id| id.0).collect::<Vec<_>>());
                    self.log(|| {
                        format!("METADATA {}-{index} {:?} {sets:?}", topic.name, new.leader)
                    });
                }
            }
        }
    }
}
