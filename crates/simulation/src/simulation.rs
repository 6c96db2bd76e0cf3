//! Runs one simulation. Its machines, network and clients share one event queue and one thread.

mod inject;
mod phases;
mod recovery;
mod replicas;
mod settling;
mod shares;
mod verification;

use crate::agenda::{EventQueue, MS, Micros, SECOND};
use crate::client::cores::{ConsumerProgram, ProducerProgram, Running};
use crate::client::{
    Administrator, Auditor, Client, Member, NetworkAction, OneShotProducer, Operator, Producer,
    RawClient, Reader, TableWriter, Teller, Workload,
};
use crate::faults::{Fault, REPLACE_TIME};
use crate::invariants::{Observation, Settles};
use crate::machine::{End, Ended, Machine, Observed, Output, StepEffects, Timer};
use crate::network::{
    Arrival, ClientId, Ends, MachineId, Network, Party, Piece, PipeId, Port, SILENCE_MAX, Side,
};
use crate::oracle::{Oracle, Tally, TopicKind, Violation};
use crate::plan::{MachinePlan, Plan};
use crate::random::Random;
use crate::trace::{KIND_ARRIVAL, KIND_DISK, KIND_FAULT, KIND_TIMER, KIND_WAKE, Trace};
use headwater_history::{Options, check};
use headwater_node::{DiscardReason, NodeEvent};
use inject::SlowJoin;
use phases::Phase;
use std::any::Any;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use verification::Verification;

/// How often all logs and resources of the brokers are checked.
const SWEEP_EVERY: Micros = 15 * SECOND;
/// How often the end offsets of all replicas in a cluster are checked. They are also checked after each metadata change
/// and each fetch, and before a broker is stopped or killed.
const END_OFFSET_CHECK_INTERVAL: Micros = 250 * MS;
/// The replicas are compared once in this many sweeps (periodic checks of all logs).
const SWEEPS_PER_COMPARISON: u32 = 4;
/// How long a fault may still delay responses after it has ended, while a machine starts, connections reopen and
/// backlogs drain.
const GRACE_PERIOD: Micros = 3 * SECOND;
/// How long a cluster needs to elect a controller, and then leaders of partitions.
const ELECTION_TIME: Micros = 5 * SECOND;
/// The maximum time that a broker stays down.
const LONGEST_DOWN: Micros = 4 * SECOND;
/// The last octet of the IP address from which machines connect.
pub(crate) const PEER_OF_MACHINES: u8 = 250;

/// The name of the counter for the distinct records that users' programs have written or read.
pub(crate) const PROGRAM_RECORDS: &str = "records of programs";

/// An event in the simulation's queue.
#[derive(Debug)]
enum Event {
    /// A machine's timer fires.
    Timer(MachineId, Timer),
    /// The network delivers a connection's next item: its opening, some bytes, or its close.
    Arrival(Arrival),
    /// A client has asked to be woken.
    Wake(ClientId, Micros),
    /// A fault begins. The number is its index in the plan.
    Fault(usize),
    /// A machine's disk-full fault ends.
    DiskSpaceFreed(MachineId),
    /// A scheduled crash is overdue: the broker did not reach the triggering disk operation in time.
    CrashOverdue(MachineId),
    /// A machine is replaced.
    Replace {
        /// The machine to replace.
        machine: MachineId,
        /// The seed that decides which unsynced data survives.
        seed: u64,
    },
    /// Checks whether the current phase is over.
    CheckPhase,
    /// Checks all logs and resources of the brokers.
    Sweep,
    /// Checks the end offsets of all replicas.
    CheckEndOffsets,
    /// It is this machine's turn in a rolling restart. The second field is its downtime.
    Roll(MachineId, Micros),
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The seed.
    pub seed: u64,
    /// A hash of all events, for checking whether two runs were identical.
    pub hash: u64,
    /// The number of events.
    pub events: u64,
    /// The duration of the run, in simulated time.
    pub time: Micros,
    /// Counts of the clients' activity, such as records acknowledged and read.
    pub tally: Tally,
    /// Faults that happened.
    pub faults: Vec<Fault>,
    /// The total number of broker starts and stops on all machines.
    pub lives: u32,
    /// The invariant violations found in the run.
    pub violations: Vec<Violation>,
}

/// The name of the violation that is reported when a run never ends.
pub(crate) const TIME_PASSES: &str = "time passes";

/// After this many events at one instant, a run counts as an endless loop.
const EVENTS_AT_ONCE_MAX: u32 = 1_000_000;

/// A run in progress.
pub struct Simulation {
    plan: Plan,
    queue: EventQueue<Event>,
    machines: Vec<Machine>,
    network: Network,
    clients: Vec<Box<dyn Client>>,
    /// The time of each client's scheduled wake-up.
    wakes: Vec<Option<Micros>>,
    oracle: Oracle,
    trace: Trace,
    random: Random,
    phase: Phase,
    /// The deadline of the current phase.
    settles: Settles,
    /// Clients may work until this time, even after the faults are over.
    work_until: Micros,
    /// How long a fault may still delay responses after it has ended.
    grace_period: Micros,
    injected: Vec<Fault>,
    verification: Verification,
    arrivals: Vec<Arrival>,
    /// The number of completed sweeps (periodic checks of all logs).
    sweeps: u32,
    /// The machine that has lost committed records, if any. It is cleared once the cluster has recovered from the loss.
    impaired: Option<MachineId>,
    /// The minority of machines that stay down, or have hung disks, while the rest are healed.
    away: Vec<MachineId>,
    /// The time since which the machines in `away` have been unavailable.
    away_since: Micros,
    /// A pending fault that fires the next time a leader proposes to add a follower to an ISR.
    slow_join: Option<SlowJoin>,
    /// The configured replication factor of the offsets topic.
    offsets_replicas: usize,
}

impl Simulation {
    /// Sets up a simulation for `plan`, without running it.
    pub fn new(plan: Plan, trace: Trace) -> Self {
        let seed = plan.seed;
        let stream = |label: &str| Random::named(seed, label);
        let count = plan.machines.len().max(1);
        let mut oracle = Oracle::new(count);
        oracle.record_time_plan(&plan);
        let mut grace_period = GRACE_PERIOD;
        let mut queue = EventQueue::default();
        if let Some(cluster) = &plan.cluster {
            queue.at(END_OFFSET_CHECK_INTERVAL, Event::CheckEndOffsets);
            oracle.set_hazard(cluster.hazard);
            oracle.record_settings(&plan);
            // In a cluster, tolerate delays for longer after a fault: the controller notices a silent broker only after
            // its session timeout, and elections follow.
            grace_period += cluster.session + ELECTION_TIME;
            oracle.record_disruption(grace_period);
        }
        let mut clients = Vec::new();
        let mut add = |workload: Box<dyn Workload>| {
            let random = stream(&format!("client {}", clients.len()));
            let home = MachineId(clients.len() % count);
            clients
                .push(Box::new(RawClient::new(workload, random, home, count)) as Box<dyn Client>);
        };
        let hazard = plan.cluster.as_ref().map(|cluster| cluster.hazard);
        add(Box::new(Administrator::new(plan.admin.clone()).with_hazard(hazard)));
        if let Some(hazard) = hazard {
            add(Box::new(Operator::new(hazard, &plan.faults)));
            add(Box::new(TableWriter::new(hazard, plan.slowdown)));
        }
        for producer in &plan.producers {
            add(Box::new(Producer::new(*producer)));
        }
        for reader in &plan.readers {
            add(Box::new(Reader::new(*reader)));
        }
        for member in &plan.members {
            add(Box::new(Member::new(*member)));
        }
        for number in 0..plan.tellers {
            add(Box::new(Teller::new(number, hazard, plan.slowdown)));
        }
        if plan.tellers > 0 {
            add(Box::<Auditor>::default());
            add(Box::new(OneShotProducer::new(plan.expires_producers())));
        }
        for program in &plan.producer_programs {
            let mut random = stream(&format!("client {}", clients.len()));
            let program = ProducerProgram::new(program.clone(), random.draw());
            clients.push(Box::new(Running::new(program, random)));
        }
        for program in &plan.consumer_programs {
            let mut random = stream(&format!("client {}", clients.len()));
            let program = ConsumerProgram::new(program.clone(), random.draw());
            clients.push(Box::new(Running::new(program, random)));
        }
        let mut machines = Vec::new();
        for (place, MachinePlan { config, clock }) in plan.machines.iter().enumerate() {
            let random = match place {
                0 => stream("machine"),
                _ => stream(&format!("machine {place}")),
            };
            machines.push(Machine::new(config.clone(), *clock, random));
            queue.at(0, Event::Timer(MachineId(place), Timer::Start { life: 0 }));
        }
        for (place, fault) in plan.faults.iter().enumerate() {
            queue.at(fault.at, Event::Fault(place));
        }
        queue.at(plan.heals_at, Event::CheckPhase);
        queue.at(SWEEP_EVERY, Event::Sweep);
        Self {
            machines,
            network: Network::new(plan.speed, stream("network")),
            wakes: vec![None; clients.len()],
            clients,
            oracle,
            trace,
            random: stream("simulation"),
            phase: Phase::Faults,
            settles: Settles::with_all(Micros::MAX),
            work_until: 0,
            grace_period,
            injected: Vec::new(),
            verification: Verification::default(),
            arrivals: Vec::new(),
            sweeps: 0,
            impaired: None,
            away: Vec::new(),
            away_since: 0,
            slow_join: None,
            offsets_replicas: plan.offsets_replicas(),
            queue,
            plan,
        }
    }

    /// Adds a client that is not in the plan, and extends the workload phase to at least `work_until`.
    #[cfg(feature = "cluster")]
    pub(crate) fn add_client(&mut self, client: Box<dyn Client>, work_until: Micros) {
        self.clients.push(client);
        self.wakes.push(None);
        self.work_until = self.work_until.max(work_until);
    }

    /// Runs the simulation until it completes or finds a violation.
    pub fn run(self) -> (Outcome, Trace) {
        let (outcome, trace, _) = self.run_and_count();
        (outcome, trace)
    }

    /// Like [`Simulation::run`], but also returns event counts by name, such as committed transactions and flipped
    /// bits.
    pub fn run_and_count(self) -> (Outcome, Trace, BTreeMap<&'static str, u64>) {
        self.run_watched(&|_| {})
    }

    /// Like [`Simulation::run_and_count`], but calls `before_event` before each event, with that event's time.
    pub(crate) fn run_watched(
        mut self,
        before_event: &dyn Fn(Micros),
    ) -> (Outcome, Trace, BTreeMap<&'static str, u64>) {
        headwater_types::buggify::arm(self.plan.seed);
        for id in 0..self.clients.len() {
            self.schedule_wake(ClientId(id));
        }
        let (mut before, mut at_once) = (0, 0);
        while self.phase != Phase::Over
            && self.oracle.violations().is_empty()
            && let Some(event) = self.queue.take()
        {
            let now = self.queue.now();
            at_once = if std::mem::replace(&mut before, now) == now { at_once + 1 } else { 0 };
            self.oracle.set_now(now);
            before_event(now);
            if at_once == EVENTS_AT_ONCE_MAX {
                self.oracle.violated(TIME_PASSES, format!("{at_once} events at one instant"));
            } else if let Err(panic) = catch_unwind(AssertUnwindSafe(|| self.handle_event(event))) {
                self.oracle.violated("nothing panics", panic_message(&*panic).to_owned());
            }
        }
        for machine in &self.machines {
            self.trace.event(self.queue.now(), KIND_DISK, machine.disk().fingerprint());
            self.oracle.count_many("failed syncs", machine.failed_syncs());
        }
        if let count @ 1.. = self.oracle.program_records().count() {
            self.oracle.count_many(PROGRAM_RECORDS, count);
        }
        headwater_types::buggify::disarm();
        if self.oracle.violations().is_empty() {
            self.check_history();
        }
        let outcome = Outcome {
            seed: self.plan.seed,
            hash: self.trace.hash(),
            events: self.trace.events(),
            time: self.queue.now(),
            tally: self.oracle.tally(),
            faults: self.injected,
            lives: self.machines.iter().map(Machine::incarnation).sum(),
            violations: self.oracle.violations().to_vec(),
        };
        (outcome, self.trace, self.oracle.counts().clone())
    }

    fn check_history(&mut self) {
        let report = check(self.oracle.history(), &Options::default());
        if !report.is_valid() {
            for anomaly in report.anomalies.iter().take(5) {
                let told = anomaly.to_string();
                let names = self.names_in(&told);
                self.oracle.violated("the history is one of a log", format!("{told}{names}"));
            }
        }
    }

    fn handle_event(&mut self, event: Event) {
        let now = self.queue.now();
        match event {
            Event::Timer(id, timer) => self.handle_timer(id, timer, now),
            Event::Arrival(arrival) => self.handle_arrival(arrival, now),
            Event::Wake(client, at) => {
                let due = self.wakes.get_mut(client.0).filter(|wake| **wake == Some(at));
                if let Some(wake) = due {
                    *wake = None;
                    self.trace.event(now, KIND_WAKE, client.0 as u64);
                    self.with_client(client, |client, now, oracle| client.wake(now, oracle));
                }
            }
            Event::Fault(place) => {
                if let Some(fault) = self.plan.faults.get(place).cloned()
                    && self.is_survivable(&fault)
                {
                    self.trace.event(now, KIND_FAULT, place as u64);
                    self.trace
                        .log(now, || format!("FAULT machine-{}: {:?}", fault.machine, fault.kind));
                    self.inject(&fault, now);
                    self.injected.push(fault);
                }
            }
            Event::DiskSpaceFreed(id) => {
                if let Some(machine) = self.machines.get_mut(id.0) {
                    machine.limit_free_space(None);
                }
            }
            Event::CrashOverdue(id) => {
                let machine = self.machines.get_mut(id.0);
                if let Some((end, down)) = machine.and_then(Machine::take_planned_crash) {
                    self.end(id, end, down, now);
                }
            }
            Event::Replace { machine, seed } => {
                if self.machines.get(machine.0).is_some_and(Machine::has_failing_sync) {
                    self.end(machine, End::PowerCut { seed }, REPLACE_TIME, now);
                }
            }
            Event::Roll(id, down) if self.phase == Phase::Faults => {
                self.oracle.record_disruption(now + down + self.grace_period);
                self.stop(id, down, now);
            }
            Event::Roll(..) => {}
            Event::CheckEndOffsets => {
                self.check_end_offsets(now);
                self.queue.after(END_OFFSET_CHECK_INTERVAL, Event::CheckEndOffsets);
            }
            Event::CheckPhase => self.advance_phase(now),
            Event::Sweep => {
                self.sweep(now);
                self.queue.after(SWEEP_EVERY, Event::Sweep);
            }
        }
    }

    fn handle_timer(&mut self, id: MachineId, timer: Timer, now: Micros) {
        let Some(machine) = self.machines.get_mut(id.0) else { return };
        if let Some(later) = machine.paused_until(now) {
            return self.queue.at(later, Event::Timer(id, timer));
        }
        let number = match timer {
            Timer::Todo { number, .. } => number,
            Timer::Start { life } => u64::from(life),
        };
        self.trace.event(now, KIND_TIMER, number ^ of_machine(id));
        self.trace.log_for(id, now, || machine.describe(timer));
        if timer == (Timer::Start { life: machine.incarnation() }) {
            self.network.power_on(id);
        }
        let effects = machine.handle_timer(timer, now);
        self.apply_effects(id, effects, now);
    }

    fn handle_arrival(&mut self, arrival: Arrival, now: Micros) {
        let Some(ends) = self.network.ends(arrival.pipe) else { return };
        let party = ends.at(arrival.to);
        if let Party::Machine(id) = party
            && let Some(later) = self.machines.get(id.0).and_then(|one| one.paused_until(now))
        {
            return self.queue.at(later, Event::Arrival(arrival));
        }
        let piece = match self.network.arrive(Arrival { at: now, ..arrival }) {
            Ok(Some(piece)) => piece,
            Ok(None) => return,
            Err(later) => return self.queue.at(later, Event::Arrival(arrival)),
        };
        self.trace.event(now, KIND_ARRIVAL, arrival.pipe.0);
        if let Piece::Bytes(bytes) = &piece {
            self.trace.bytes(bytes);
        }
        let machine = if let Party::Machine(id) = party { id } else { ends.server };
        self.trace.log_for(machine, now, || {
            let what = match &piece {
                Piece::Open => "open".to_owned(),
                Piece::Bytes(bytes) => format!("{} bytes", bytes.len()),
                Piece::End => "end".to_owned(),
            };
            format!("{:?} to {party:?}: {what}", ends.at(arrival.to.other()))
        });
        match party {
            Party::Client(client) => self.client_receives(client, arrival.pipe, &piece),
            Party::Machine(id) => self.machine_receives(id, arrival, ends, &piece, now),
        }
    }

    fn client_receives(&mut self, client: ClientId, pipe: PipeId, piece: &Piece) {
        self.with_client(client, |client, now, oracle| match piece {
            Piece::Open => client.connected(pipe, now, oracle),
            Piece::Bytes(bytes) => client.receive(pipe, bytes, now, oracle),
            Piece::End => client.closed(pipe, now, oracle),
        });
    }

    fn machine_receives(
        &mut self,
        id: MachineId,
        arrival: Arrival,
        ends: Ends,
        piece: &Piece,
        now: Micros,
    ) {
        let Some(machine) = self.machines.get_mut(id.0) else { return };
        let pipe = arrival.pipe;
        match piece {
            Piece::Open if arrival.to == Side::Client => {
                let effects = machine.connected(pipe, ends.server, now);
                self.apply_effects(id, effects, now);
            }
            Piece::Open => {
                let peer = match ends.client {
                    Party::Client(client) => u8::try_from(client.0 % 250).unwrap_or(0),
                    Party::Machine(_) => PEER_OF_MACHINES,
                };
                if machine.accept(pipe, ends.port, peer) {
                    self.network.accept(now, pipe, &mut self.arrivals);
                } else {
                    self.network.close(now, pipe, arrival.to, &mut self.arrivals);
                }
                self.schedule_arrivals();
            }
            Piece::Bytes(bytes) => {
                let effects = machine.receive(pipe, bytes, now);
                self.apply_effects(id, effects, now);
            }
            Piece::End => {
                let effects = machine.closed(pipe, now);
                self.network.close(now, pipe, arrival.to, &mut self.arrivals);
                self.apply_effects(id, effects, now);
            }
        }
    }

    fn with_client(
        &mut self,
        id: ClientId,
        act: impl FnOnce(&mut dyn Client, Micros, &mut Oracle) -> Vec<NetworkAction>,
    ) {
        let now = self.queue.now();
        let Some(client) = self.clients.get_mut(id.0) else { return };
        for wish in act(&mut **client, now, &mut self.oracle) {
            match wish {
                NetworkAction::Connect(server) => {
                    let ends = Ends { client: Party::Client(id), server, port: Port::Broker };
                    let (pipe, arrival) = self.network.connect(now, ends);
                    client.connecting(pipe, now);
                    self.arrivals.push(arrival);
                }
                NetworkAction::Send(pipe, bytes) => {
                    // The broker lost power while this connection was idle, perhaps long ago. The client finds out only
                    // after this send, so tell the oracle to tolerate the delay.
                    if self.network.has_vanished(pipe, Side::Client) {
                        self.oracle.record_delay(now + SILENCE_MAX);
                    }
                    self.network.send(now, pipe, Side::Client, bytes, &mut self.arrivals);
                }
                NetworkAction::Close(pipe) => {
                    self.network.close(now, pipe, Side::Client, &mut self.arrivals);
                }
            }
        }
        self.schedule_arrivals();
        self.schedule_wake(id);
    }

    fn schedule_wake(&mut self, id: ClientId) {
        let at = self.clients.get(id.0).and_then(|client| client.wakes_at());
        let Some(wake) = self.wakes.get_mut(id.0) else { return };
        if let Some(at) = at.filter(|at| *at < Micros::MAX)
            && wake.is_none_or(|known| known > at)
        {
            let at = at.max(self.queue.now());
            *wake = Some(at);
            self.queue.at(at, Event::Wake(id, at));
        }
    }

    /// Schedules the network's pending arrivals.
    fn schedule_arrivals(&mut self) {
        for arrival in self.arrivals.drain(..) {
            self.queue.at(arrival.at, Event::Arrival(arrival));
        }
    }

    /// Whether machine `id` is the client or the server of the connection `pipe`.
    fn side(&self, pipe: PipeId, id: MachineId) -> Side {
        match self.network.ends(pipe) {
            Some(ends) if ends.client == Party::Machine(id) => Side::Client,
            _ => Side::Server,
        }
    }

    /// Carries out the effects of a machine's step.
    fn apply_effects(&mut self, id: MachineId, effects: StepEffects, now: Micros) {
        if self.oracle.is_cluster() {
            self.observe_metadata(id, now);
        } else if !self.oracle.program_records().is_empty()
            && let Some(node) = self.machines.get(id.0).and_then(Machine::node)
        {
            // Record the topics' cleanup policies now, so that the later disk check knows which topics may be compacted
            // even if a program has removed the config by then.
            self.oracle.record_policies(&node.view().image);
        }
        for message in &effects.raft_messages {
            self.observe_raft_message(id, message);
        }
        for observed in &effects.observed {
            match observed {
                Observed::Wish(wish) => {
                    self.oracle.observe(&Observation::Wished(wish));
                    self.slow_down_join(id, wish, now);
                }
                Observed::Fetch(fetch) => {
                    self.oracle.fetched(*fetch);
                    self.check_after_fetch(id, fetch, now);
                }
                Observed::StaleAppend(fetch) => {
                    let rule = "a follower ignores an answer of an earlier epoch";
                    self.oracle.violated(rule, format!("{}: {fetch:?}", id.host()));
                }
                Observed::MetadataLost => {
                    self.oracle.observe(&Observation::DiskLost(id.broker()));
                    self.oracle.record_disruption(now + LONGEST_DOWN + self.grace_period);
                }
            }
        }
        for (rule, what) in effects.broken {
            self.oracle.violated(rule, what);
        }
        for output in effects.outputs {
            match output {
                Output::Send(pipe, bytes) => {
                    let from = self.side(pipe, id);
                    // If the peer lost power while this connection was idle, the broker finds out only after this send.
                    // Tell the oracle to tolerate the delay.
                    if self.network.has_vanished(pipe, from)
                        && let Some(process) =
                            self.machines.get_mut(id.0).and_then(Machine::process)
                        && process.waits_on(pipe)
                    {
                        self.oracle.record_delay(now + SILENCE_MAX);
                    }
                    self.network.send(now, pipe, from, bytes, &mut self.arrivals);
                }
                Output::Close(pipe) => {
                    let from = self.side(pipe, id);
                    self.network.close(now, pipe, from, &mut self.arrivals);
                }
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
        for event in effects.facts {
            self.check_node_event(id, &event);
            self.trace.log_for(id, now, || format!("NOTE {event:?}"));
        }
        for (at, timer) in effects.alarms {
            self.queue.at(at, Event::Timer(id, timer));
        }
        if let Some(Ended { end, why, lied }) = effects.ended {
            self.trace.log_for(id, now, || {
                format!("ended by {end:?} {}", why.as_deref().unwrap_or_default())
            });
            if let Some(why) = why
                && !lied
            {
                self.oracle.violated("a broker goes on while its disk works", why);
            }
            // Extend the fault period, because a crash may come late: during a startup, or at a much later disk
            // operation.
            self.oracle.record_disruption(now + LONGEST_DOWN + self.grace_period);
            if let Some(machine) = self.machines.get(id.0) {
                // Hash the disk too, because two runs with the same messages may store different data.
                self.trace.event(now, KIND_DISK, machine.disk().fingerprint());
            }
            self.verify_files(id);
            self.drop_connections(id, end, now);
        }
        self.schedule_arrivals();
    }

    /// Checks all logs and resources of the brokers.
    fn sweep(&mut self, now: Micros) {
        let oracle = &self.oracle;
        let rotten =
            |name: &str| oracle.topic(name).is_some_and(|topic| oracle.has_rotten(topic.id));
        let spared = |name: &str| oracle.topic(name).is_none() || rotten(name);
        let sweep = |machine: &mut Machine| machine.sweep(spared, now);
        let broken: Vec<_> = self.machines.iter_mut().flat_map(sweep).collect();
        for (rule, what) in broken {
            self.oracle.violated(rule, what);
        }
        for (id, machine) in (0..).map(MachineId).zip(&mut self.machines) {
            for usage in machine.resource_usage() {
                self.oracle.observe(&Observation::Holds { broker: id.broker(), account: usage });
            }
        }
        self.sweeps += 1;
        if self.sweeps.is_multiple_of(SWEEPS_PER_COMPARISON) {
            self.compare_replicas(now);
        }
    }

    /// Checks a broker's event. A broker must not report damage that no fault has caused.
    fn check_node_event(&mut self, id: MachineId, event: &NodeEvent) {
        match event {
            NodeEvent::ClockSkew(Some(_)) => self.oracle.count("wrong clocks reported"),
            NodeEvent::TransactionFenced { .. } => self.oracle.count("transactions fenced"),
            NodeEvent::TransactionTimedOut { .. } => self.oracle.count("transactions timed out"),
            NodeEvent::LogDiscarded { replica, reason: DiscardReason::Damaged } => {
                self.check_repair(id, replica)
            }
            _ => {}
        }
        let (NodeEvent::LogDamaged { replica, .. }
        | NodeEvent::LogUnusable { replica, .. }
        | NodeEvent::LogUncleanable { replica, .. }) = event
        else {
            return;
        };
        let Some(machine) = self.machines.get(id.0) else { return };
        if let NodeEvent::LogDamaged { damage, .. } = event
            && machine.would_forget(damage, self.queue.now())
        {
            self.oracle.violated("known damage is known after a kill", format!("{event:?}"));
        }
        let topic = self.oracle.topic(&replica.topic).map(|topic| topic.id);
        let place = topic.and_then(|topic| self.oracle.partition(topic, replica.partition.0));
        if machine.has_decayed(&replica.topic, replica.partition)
            || machine.has_decayed_log_dir(&replica.folder)
            || place.is_some_and(|place| self.oracle.is_flipped(place.key))
        {
            if self.oracle.is_cluster() {
                // Start a new grace period for delayed responses. The damage may be old, but its repair begins only now
                // that the broker has detected it.
                self.oracle.record_disruption(self.queue.now() + self.grace_period);
            }
        } else if !machine.has_failing_sync()
            && (place.is_some() || TopicKind::of(&replica.topic).is_none())
        {
            self.oracle
                .violated("what nobody has damaged is not called damaged", format!("{event:?}"));
        }
    }

    /// Ends the connections of a broker process that has ended.
    fn drop_connections(&mut self, id: MachineId, end: End, now: Micros) {
        match end {
            End::PowerCut { .. } => self.network.power_off(id),
            End::Kill | End::Stop => {
                for (pipe, side) in self.network.pipes_of(Party::Machine(id)) {
                    self.network.close(now, pipe, side, &mut self.arrivals);
                }
            }
        }
    }

    fn end(&mut self, id: MachineId, end: End, down: Micros, now: Micros) {
        // Check the end offsets before the broker ends, because it may be the only one that knows the newest high
        // watermarks.
        self.check_end_offsets(now);
        if let Some(machine) = self.machines.get_mut(id.0) {
            let effects = machine.end(end, down, now);
            self.apply_effects(id, effects, now);
        }
    }

    fn machine_ids(&self) -> impl Iterator<Item = MachineId> + use<> {
        (0..self.machines.len()).map(MachineId)
    }

    /// Begins a clean shutdown of a machine's broker, which then stays down for `down`.
    fn stop(&mut self, id: MachineId, down: Micros, now: Micros) {
        if let Some(machine) = self.machines.get_mut(id.0) {
            let effects = machine.stop(down, now);
            self.apply_effects(id, effects, now);
        }
    }
}

/// The message of a panic.
pub(crate) fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let words = panic.downcast_ref::<String>().map(String::as_str);
    words.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("without a word")
}

/// A per-machine value that is mixed into the run's hash, so that the same event hashes differently on different
/// machines.
fn of_machine(id: MachineId) -> u64 {
    (id.0 as u64).rotate_right(8)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_fails_if_time_stands_still() {
        let mut simulation = Simulation::new(Plan::draw(1).unwrap(), Trace::default());
        for _ in 0..=EVENTS_AT_ONCE_MAX {
            simulation.queue.at(1, Event::Wake(ClientId(0), Micros::MAX));
        }
        let rules: Vec<_> = simulation.run().0.violations.iter().map(|one| one.rule).collect();
        assert_eq!(rules, ["time passes"]);
    }
}
