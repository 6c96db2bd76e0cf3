//! The event loop: the machines of both sites, the network, and the async programs on it.
//!
//! A job of tiered storage blocks while it calls the store. It then runs this loop itself, with [`run_for`], so crashes
//! and other jobs can happen between any two of its calls.

mod brokers;
mod faults;
mod isolation;
mod machines;
mod programs;

use crate::addresses::CLUSTERS;
use crate::context::{self, Call, Job, SITES};
use crate::empty_fetches::Proxy;
use crate::plan::Plan;
use brokers::Server;
use headwater_simulation::faults::Side;
use headwater_simulation::internal::{
    Arrival, ClientId, EventQueue, MS, MachineId, Network, Party, Piece, PipeId, Random, SECOND,
    Timer, Trace,
};
use headwater_simulation::{Micros, Violation};
use isolation::Isolation;
use programs::Program;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

/// The maximum number of jobs that wait at the same time.
const WAITING_JOBS_MAX: u32 = 32;
/// A run fails if it takes longer in simulated time, or has more events.
const TIME_MAX: Micros = 3_600 * SECOND;
const EVENTS_MAX: u64 = 20_000_000;

thread_local! {
    static WORLD: RefCell<Option<World>> = const { RefCell::new(None) };
    static WAITING_JOBS: Cell<u32> = const { Cell::new(0) };
}

/// The result of a run.
pub struct Outcome {
    pub trace: Trace,
    pub time: Micros,
    pub violations: Vec<Violation>,
    pub counts: BTreeMap<&'static str, u64>,
    pub faults: BTreeMap<String, u64>,
}

enum Event {
    /// A timer of the machine with this id and serial number.
    Timer(MachineId, u64, Timer),
    Arrival(Arrival),
    Turn(ClientId),
    TierTick(MachineId),
    Job(Job),
    Fault,
    /// A wait has ended.
    Deadline,
}

struct World {
    plan: Plan,
    queue: EventQueue<Event>,
    network: Network,
    arrivals: Vec<Arrival>,
    servers: BTreeMap<MachineId, Server>,
    programs: BTreeMap<ClientId, Program>,
    /// The last number that was given to a machine, a program or a command.
    serial: u64,
    /// The current machines of each cluster.
    machines: [Vec<MachineId>; CLUSTERS],
    /// The last generation of addresses.
    generation: usize,
    /// The last backup of each site.
    backups: [Vec<machines::Disk>; SITES],
    isolation: Isolation,
    /// The proxies on the connections from mirrors to their sources.
    proxies: BTreeMap<PipeId, Proxy>,
    empty_fetches_until: Micros,
    random: Random,
    /// The seeds of the random faults.
    fault_seeds: Random,
    trace: Trace,
    faults: BTreeMap<String, u64>,
    has_ended: bool,
}

/// Runs a plan on the calling thread, which must not have run another.
pub fn run(plan: Plan, trace: Trace) -> Outcome {
    let seed = plan.seed;
    headwater_types::buggify::arm(seed);
    context::with(|context| {
        context.choices = Random::named(seed, "operator");
        context.random = Random::named(seed, "context");
    });
    let mut world = World {
        queue: EventQueue::default(),
        network: Network::new(plan.speed, Random::named(seed, "network")),
        arrivals: Vec::new(),
        servers: BTreeMap::new(),
        programs: BTreeMap::new(),
        serial: 0,
        machines: Default::default(),
        generation: 0,
        backups: Default::default(),
        isolation: Isolation::default(),
        proxies: BTreeMap::new(),
        empty_fetches_until: 0,
        random: Random::named(seed, "world"),
        fault_seeds: Random::named(seed, "faults"),
        trace,
        faults: BTreeMap::new(),
        has_ended: false,
        plan,
    };
    for site in 0..SITES {
        world.create_cluster(site, site, plan.site(site), &[]);
        world.act(context::Action::Start(site));
    }
    world.start_operator();
    world.queue.at(5 * SECOND, Event::Fault);
    WORLD.set(Some(world));
    while step() {}
    let (trace, faults) = WORLD.take().map(World::finish).unwrap_or_default();
    headwater_types::buggify::disarm();
    // Drop the calls outside the context, because they hold product code.
    drop(context::with(|context| std::mem::take(&mut context.calls)));
    context::with(|context| Outcome {
        trace,
        time: context.now,
        violations: std::mem::take(&mut context.violations),
        counts: std::mem::take(&mut context.counts),
        faults,
    })
}

/// Blocks the calling job for `time`, or until `is_done` returns true.
pub fn run_for(time: Micros, mut is_done: impl FnMut() -> bool) {
    let deadline = context::now().saturating_add(time);
    WORLD.with_borrow_mut(|world| {
        world.iter_mut().for_each(|world| world.queue.at(deadline, Event::Deadline));
    });
    WAITING_JOBS.set(WAITING_JOBS.get() + 1);
    while !is_done() && context::now() < deadline && step() {}
    WAITING_JOBS.set(WAITING_JOBS.get() - 1);
}

/// Handles the next event. Returns false once the run has ended.
fn step() -> bool {
    let handled = WORLD.with_borrow_mut(|world| {
        let world = world.as_mut()?;
        world.handle_calls();
        let has_failed = context::with(|context| !context.violations.is_empty());
        if has_failed || world.has_ended {
            world.end_lives();
            return None;
        }
        let event = world.queue.take()?;
        Some(world.handle(event))
    });
    // A job runs while the world is not borrowed, so that it can wait.
    handled.map(|job| job.into_iter().for_each(|job| job())).is_some()
}

impl World {
    fn now(&self) -> Micros {
        self.queue.now()
    }

    fn next_serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    fn handle(&mut self, event: Event) -> Option<Job> {
        let now = self.now();
        context::with(|context| context.now = now);
        self.trace.event(now, 0, self.serial);
        if now > TIME_MAX || self.trace.events() > EVENTS_MAX {
            context::report(context::violation(
                "a run ends",
                "it has reached its limit".to_owned(),
            ));
        }
        match event {
            Event::Timer(id, serial, timer) => self.handle_timer(id, serial, timer),
            Event::Arrival(arrival) => self.handle_arrival(arrival),
            Event::Turn(id) => self.take_turn(id),
            Event::TierTick(id) => self.tick_tier(id),
            Event::Job(job) if WAITING_JOBS.get() < WAITING_JOBS_MAX => return Some(job),
            Event::Job(job) => self.queue.after(5 * MS, Event::Job(job)),
            Event::Fault => self.inject_fault(),
            Event::Deadline => {}
        }
        None
    }

    fn handle_calls(&mut self) {
        while let Some(call) = context::with(|context| context.calls.pop_front()) {
            match call {
                Call::Deliver(life, out) => self.deliver(&life, out),
                Call::Submit(life, command, reply) => self.submit(&life, *command, reply),
                Call::WakeMirrors(life) => self.wake_mirrors(&life),
                Call::Run(delay, job) => self.queue.after(delay, Event::Job(job)),
                Call::Act(action) => self.act(action),
            }
        }
        for arrival in self.arrivals.drain(..) {
            self.queue.at(arrival.at, Event::Arrival(arrival));
        }
    }

    fn handle_arrival(&mut self, arrival: Arrival) {
        let Some(ends) = self.network.ends(arrival.pipe) else { return };
        let piece = match self.network.arrive(Arrival { at: self.now(), ..arrival }) {
            Ok(Some(piece)) => piece,
            Ok(None) => return,
            Err(later) => return self.queue.at(later, Event::Arrival(arrival)),
        };
        if let Piece::Bytes(bytes) = &piece {
            self.trace.bytes(bytes);
        }
        match ends.at(arrival.to) {
            Party::Client(id) => self.program_receives(id, arrival.pipe, &piece),
            Party::Machine(id) => self.machine_receives(id, arrival, ends, &piece),
        }
    }

    fn close(&mut self, pipe: PipeId, from: Side) {
        self.proxies.remove(&pipe);
        self.isolation.forget(pipe);
        self.network.close(self.queue.now(), pipe, from, &mut self.arrivals);
    }

    fn finish(mut self) -> (Trace, BTreeMap<String, u64>) {
        self.end_lives();
        // Let the queued jobs see the end, because their pools would otherwise keep them alive.
        self.handle_calls();
        while let Some(event) = self.queue.take() {
            if let Event::Job(job) = event {
                job();
            }
        }
        (self.trace, self.faults)
    }
}
