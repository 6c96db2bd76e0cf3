//! A run: machines, network and clients share one event queue and one thread.

mod phases;
mod recovery;
mod replicas;
mod settling;
mod shares;
mod strike;
mod verification;

use crate::agenda::{Agenda, MS, Micros, SECOND};
use crate::client::cores::{ConsumerProgram, ProducerProgram, Running};
use crate::client::{
    Administrator, Auditor, Client, Member, Operator, Passerby, Producer, Reader, Single, Tables,
    Teller, Wish, Workload,
};
use crate::faults::{Fault, REPLACE_TIME};
use crate::invariants::{Settles, Sight};
use crate::machine::{Alarm, End, Ended, Machine, Observed, Output, Reaction};
use crate::network::{
    Arrival, ClientId, Ends, MachineId, Network, Party, Piece, PipeId, Port, SILENCE_MAX, Side,
};
use crate::oracle::{Oracle, Tally, TopicKind, Violation};
use crate::plan::{MachinePlan, Plan};
use crate::random::Random;
use crate::trace::{KIND_ALARM, KIND_ARRIVAL, KIND_DISK, KIND_FAULT, KIND_WAKE, Trace};
use headwater_history::{Options, check};
use headwater_node::{DiscardReason, Fact};
use phases::Phase;
use std::any::Any;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use strike::SlowJoin;
use verification::Verification;

/// How often all logs and resources of the brokers are checked.
const SWEEP_EVERY: Micros = 15 * SECOND;
/// How often the end offsets of all replicas in a cluster are checked. They are also checked after each metadata change
/// and each fetch, and before a broker is ended.
const SURVEY_EVERY: Micros = 250 * MS;
/// How many sweeps pass from one comparison of the replicas to the next.
const SWEEPS_PER_COMPARISON: u32 = 4;
/// How long a fault may still delay responses after it has ended, while a machine starts, connections reopen and
/// backlogs drain.
const AFTERMATH: Micros = 3 * SECOND;
/// How long a cluster needs to elect a controller, and then leaders of partitions.
const ELECTIONS: Micros = 5 * SECOND;
/// How long a broker is down at most.
const LONGEST_DOWN: Micros = 4 * SECOND;
/// The last octet of the IP address from which machines connect.
pub(crate) const PEER_OF_MACHINES: u8 = 250;

/// The name under which a run counts the different records that users' programs have written or read.
pub(crate) const PROGRAM_RECORDS: &str = "records of programs";

/// An event in the simulation's queue.
#[derive(Debug)]
enum Event {
    /// A machine's timer fires.
    Alarm(MachineId, Alarm),
    /// Something arrives on a connection.
    Arrival(Arrival),
    /// A client has asked to be woken.
    Wake(ClientId, Micros),
    /// A fault begins. The number is its index in the plan.
    Fault(usize),
    /// A machine's full disk has room again.
    DiskHasRoom(MachineId),
    /// A planned crash is overdue, because the machine has not reached its disk operation.
    DoomIsDue(MachineId),
    /// A machine is replaced.
    Replace {
        /// The machine.
        machine: MachineId,
        /// Decides the fate of unsynced data.
        seed: u64,
    },
    /// Checks whether the current phase is over.
    Look,
    /// Checks all logs and resources of the brokers.
    Sweep,
    /// Checks the end offsets of all replicas.
    Survey,
    /// A rolling restart reaches a machine, with this downtime.
    Roll(MachineId, Micros),
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The seed.
    pub seed: u64,
    /// A hash of all events, which differs between different runs.
    pub hash: u64,
    /// The number of events.
    pub events: u64,
    /// Virtual time that has passed.
    pub time: Micros,
    /// The work that clients did.
    pub tally: Tally,
    /// Faults that happened.
    pub faults: Vec<Fault>,
    /// How often brokers were started or ended, all machines together.
    pub lives: u32,
    /// The rules that were broken.
    pub violations: Vec<Violation>,
}

/// The rule that a run breaks if it does not end.
pub(crate) const TIME_PASSES: &str = "time passes";

/// After this many events at one instant, a run counts as an endless loop.
const EVENTS_AT_ONCE_MAX: u32 = 1_000_000;

/// A run in progress.
pub struct Simulation {
    plan: Plan,
    agenda: Agenda<Event>,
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
    aftermath: Micros,
    happened: Vec<Fault>,
    verification: Verification,
    arrivals: Vec<Arrival>,
    /// The number of sweeps so far.
    sweeps: u32,
    /// The machine that has lost committed records, until the cluster has recovered from that.
    impaired: Option<MachineId>,
    /// The machines that stay away while the others are healed.
    away: Vec<MachineId>,
    /// The time since which the machines in `away` have been away.
    away_since: Micros,
    /// The fault that waits for a follower to join an in-sync set.
    slow_join: Option<SlowJoin>,
    /// The configured replication factor of the offsets topic.
    offsets_replicas: usize,
}

impl Simulation {
    /// A run that has not begun.
    pub fn new(plan: Plan, trace: Trace) -> Self {
        let seed = plan.seed;
        let stream = |label: &str| Random::named(seed, label);
        let count = plan.machines.len().max(1);
        let mut oracle = Oracle::new(count);
        let mut aftermath = AFTERMATH;
        let mut agenda = Agenda::default();
        if let Some(cluster) = &plan.cluster {
            agenda.at(SURVEY_EVERY, Event::Survey);
            oracle.set_hazard(cluster.hazard);
            oracle.note_settings(&plan);
            // The controller notices a silent broker only after its session timeout.
            aftermath += cluster.session + ELECTIONS;
            oracle.trouble(aftermath);
        }
        let mut clients = Vec::new();
        let mut add = |workload: Box<dyn Workload>| {
            let random = stream(&format!("client {}", clients.len()));
            let home = MachineId(clients.len() % count);
            clients.push(Box::new(Single::new(workload, random, home, count)) as Box<dyn Client>);
        };
        let hazard = plan.cluster.as_ref().map(|cluster| cluster.hazard);
        add(Box::new(Administrator::new(plan.admin.clone()).with_hazard(hazard)));
        if let Some(hazard) = hazard {
            add(Box::new(Operator::new(hazard, &plan.faults)));
            add(Box::new(Tables::new(hazard, plan.slowdown)));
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
            add(Box::<Passerby>::default());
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
            agenda.at(0, Event::Alarm(MachineId(place), Alarm::Start { life: 0 }));
        }
        for (place, fault) in plan.faults.iter().enumerate() {
            agenda.at(fault.at, Event::Fault(place));
        }
        agenda.at(plan.heals_at, Event::Look);
        agenda.at(SWEEP_EVERY, Event::Sweep);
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
            aftermath,
            happened: Vec::new(),
            verification: Verification::default(),
            arrivals: Vec::new(),
            sweeps: 0,
            impaired: None,
            away: Vec::new(),
            away_since: 0,
            slow_join: None,
            offsets_replicas: plan.offsets_replicas(),
            agenda,
            plan,
        }
    }

    /// Adds a client that the plan does not name. It may work until `work_until`.
    #[cfg(feature = "cluster")]
    pub(crate) fn add_client(&mut self, client: Box<dyn Client>, work_until: Micros) {
        self.clients.push(client);
        self.wakes.push(None);
        self.work_until = self.work_until.max(work_until);
    }

    /// Runs to the end, or until something is found wrong.
    pub fn run(self) -> (Outcome, Trace) {
        let (outcome, trace, _) = self.run_and_count();
        (outcome, trace)
    }

    /// As [`Simulation::run`]. It also returns how often transactions were committed, bits were flipped, and so on.
    pub fn run_and_count(self) -> (Outcome, Trace, BTreeMap<&'static str, u64>) {
        self.run_watched(&|_| {})
    }

    /// As [`Simulation::run_and_count`]. It calls `before_event` with the time of each event.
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
            && let Some(event) = self.agenda.take()
        {
            let now = self.agenda.now();
            at_once = if std::mem::replace(&mut before, now) == now { at_once + 1 } else { 0 };
            self.oracle.set_now(now);
            before_event(now);
            if at_once == EVENTS_AT_ONCE_MAX {
                self.oracle.violated(TIME_PASSES, format!("{at_once} events at one instant"));
            } else if let Err(panic) = catch_unwind(AssertUnwindSafe(|| self.happen(event))) {
                self.oracle.violated("nothing panics", panic_words(&*panic).to_owned());
            }
        }
        for machine in &self.machines {
            self.trace.event(self.agenda.now(), KIND_DISK, machine.disk().fingerprint());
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
            time: self.agenda.now(),
            tally: self.oracle.tally(),
            faults: self.happened,
            lives: self.machines.iter().map(Machine::life).sum(),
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

    fn happen(&mut self, event: Event) {
        let now = self.agenda.now();
        match event {
            Event::Alarm(id, alarm) => self.alarm(id, alarm, now),
            Event::Arrival(arrival) => self.arrive(arrival, now),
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
                        .say(now, || format!("FAULT machine-{}: {:?}", fault.machine, fault.kind));
                    self.strike(&fault, now);
                    self.happened.push(fault);
                }
            }
            Event::DiskHasRoom(id) => {
                if let Some(machine) = self.machines.get_mut(id.0) {
                    machine.limit_room(None);
                }
            }
            Event::DoomIsDue(id) => {
                let machine = self.machines.get_mut(id.0);
                if let Some((end, down)) = machine.and_then(Machine::take_doom) {
                    self.end(id, end, down, now);
                }
            }
            Event::Replace { machine, seed } => {
                if self.machines.get(machine.0).is_some_and(Machine::lies) {
                    self.end(machine, End::PowerCut { seed }, REPLACE_TIME, now);
                }
            }
            Event::Roll(id, down) if self.phase == Phase::Faults => {
                self.oracle.trouble(now + down + self.aftermath);
                self.stop(id, down, now);
            }
            Event::Roll(..) => {}
            Event::Survey => {
                self.survey(now);
                self.agenda.after(SURVEY_EVERY, Event::Survey);
            }
            Event::Look => self.look(now),
            Event::Sweep => {
                self.sweep(now);
                self.agenda.after(SWEEP_EVERY, Event::Sweep);
            }
        }
    }

    fn alarm(&mut self, id: MachineId, alarm: Alarm, now: Micros) {
        let Some(machine) = self.machines.get_mut(id.0) else { return };
        if let Some(later) = machine.paused_until(now) {
            return self.agenda.at(later, Event::Alarm(id, alarm));
        }
        let number = match alarm {
            Alarm::Todo { number, .. } => number,
            Alarm::Start { life } => u64::from(life),
        };
        self.trace.event(now, KIND_ALARM, number ^ of_machine(id));
        self.trace.say_of(id, now, || machine.describe(alarm));
        if alarm == (Alarm::Start { life: machine.life() }) {
            self.network.lighten(id);
        }
        let reaction = machine.ring(alarm, now);
        self.react(id, reaction, now);
    }

    fn arrive(&mut self, arrival: Arrival, now: Micros) {
        let Some(ends) = self.network.ends(arrival.pipe) else { return };
        let party = ends.at(arrival.to);
        if let Party::Machine(id) = party
            && let Some(later) = self.machines.get(id.0).and_then(|one| one.paused_until(now))
        {
            return self.agenda.at(later, Event::Arrival(arrival));
        }
        let piece = match self.network.arrive(Arrival { at: now, ..arrival }) {
            Ok(Some(piece)) => piece,
            Ok(None) => return,
            Err(later) => return self.agenda.at(later, Event::Arrival(arrival)),
        };
        self.trace.event(now, KIND_ARRIVAL, arrival.pipe.0);
        if let Piece::Bytes(bytes) = &piece {
            self.trace.bytes(bytes);
        }
        let machine = if let Party::Machine(id) = party { id } else { ends.server };
        self.trace.say_of(machine, now, || {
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
                let reaction = machine.connected(pipe, ends.server, now);
                self.react(id, reaction, now);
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
                self.post();
            }
            Piece::Bytes(bytes) => {
                let reaction = machine.receive(pipe, bytes, now);
                self.react(id, reaction, now);
            }
            Piece::End => {
                let reaction = machine.closed(pipe, now);
                self.network.close(now, pipe, arrival.to, &mut self.arrivals);
                self.react(id, reaction, now);
            }
        }
    }

    fn with_client(
        &mut self,
        id: ClientId,
        act: impl FnOnce(&mut dyn Client, Micros, &mut Oracle) -> Vec<Wish>,
    ) {
        let now = self.agenda.now();
        let Some(client) = self.clients.get_mut(id.0) else { return };
        for wish in act(&mut **client, now, &mut self.oracle) {
            match wish {
                Wish::Connect(server) => {
                    let ends = Ends { client: Party::Client(id), server, port: Port::Broker };
                    let (pipe, arrival) = self.network.connect(now, ends);
                    client.connecting(pipe, now);
                    self.arrivals.push(arrival);
                }
                Wish::Send(pipe, bytes) => {
                    // An idle connection discovers a power cut only now, however long ago it happened.
                    if self.network.has_vanished(pipe, Side::Client) {
                        self.oracle.note_delay(now + SILENCE_MAX);
                    }
                    self.network.send(now, pipe, Side::Client, bytes, &mut self.arrivals);
                }
                Wish::Close(pipe) => {
                    self.network.close(now, pipe, Side::Client, &mut self.arrivals);
                }
            }
        }
        self.post();
        self.schedule_wake(id);
    }

    fn schedule_wake(&mut self, id: ClientId) {
        let at = self.clients.get(id.0).and_then(|client| client.wakes_at());
        let Some(wake) = self.wakes.get_mut(id.0) else { return };
        if let Some(at) = at.filter(|at| *at < Micros::MAX)
            && wake.is_none_or(|known| known > at)
        {
            let at = at.max(self.agenda.now());
            *wake = Some(at);
            self.agenda.at(at, Event::Wake(id, at));
        }
    }

    /// Schedules the network's pending arrivals.
    fn post(&mut self) {
        for arrival in self.arrivals.drain(..) {
            self.agenda.at(arrival.at, Event::Arrival(arrival));
        }
    }

    /// A machine's side of one of its connections.
    fn side(&self, pipe: PipeId, id: MachineId) -> Side {
        match self.network.ends(pipe) {
            Some(ends) if ends.client == Party::Machine(id) => Side::Client,
            _ => Side::Server,
        }
    }

    /// Carries out the effects of a machine's step.
    fn react(&mut self, id: MachineId, reaction: Reaction, now: Micros) {
        if self.oracle.is_cluster() {
            self.note_metadata(id, now);
        } else if !self.oracle.program_records().is_empty()
            && let Some(node) = self.machines.get(id.0).and_then(Machine::node)
        {
            // A program may remove a cleanup policy before the replicas are read.
            self.oracle.note_policies(&node.view().image);
        }
        for message in &reaction.raft_messages {
            self.show_raft_message(id, message);
        }
        for observed in &reaction.observed {
            match observed {
                Observed::Wish(wish) => {
                    self.oracle.see(&Sight::Wished(wish));
                    self.slow_down_join(id, wish, now);
                }
                Observed::Fetch(fetch) => {
                    self.oracle.fetched(*fetch);
                    self.survey_fetch(id, fetch, now);
                }
                Observed::StaleAppend(fetch) => {
                    let rule = "a follower ignores an answer of an earlier epoch";
                    self.oracle.violated(rule, format!("{}: {fetch:?}", id.host()));
                }
                Observed::MetadataLost => {
                    self.oracle.see(&Sight::DiskLost(id.broker()));
                    self.oracle.trouble(now + LONGEST_DOWN + self.aftermath);
                }
            }
        }
        for (rule, what) in reaction.broken {
            self.oracle.violated(rule, what);
        }
        for output in reaction.outputs {
            match output {
                Output::Send(pipe, bytes) => {
                    let from = self.side(pipe, id);
                    // Like a client, a broker may discover a peer's power cut only now, if the connection was idle.
                    if self.network.has_vanished(pipe, from)
                        && let Some(process) =
                            self.machines.get_mut(id.0).and_then(Machine::process)
                        && process.waits_on(pipe)
                    {
                        self.oracle.note_delay(now + SILENCE_MAX);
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
        for fact in reaction.facts {
            self.judge(id, &fact);
            self.trace.say_of(id, now, || format!("NOTE {fact:?}"));
        }
        for (at, alarm) in reaction.alarms {
            self.agenda.at(at, Event::Alarm(id, alarm));
        }
        if let Some(Ended { end, why, lied }) = reaction.ended {
            self.trace.say_of(id, now, || {
                format!("ended by {end:?} {}", why.as_deref().unwrap_or_default())
            });
            if let Some(why) = why
                && !lied
            {
                self.oracle.violated("a broker goes on while its disk works", why);
            }
            // Extend the fault period, because a crash may come late: during a startup, or at a much later disk
            // operation.
            self.oracle.trouble(now + LONGEST_DOWN + self.aftermath);
            if let Some(machine) = self.machines.get(id.0) {
                // Hash the disk too, because two runs with the same messages may store different data.
                self.trace.event(now, KIND_DISK, machine.disk().fingerprint());
            }
            self.verify_files(id);
            self.cut_off(id, end, now);
        }
        self.post();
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
            for account in machine.accounts() {
                self.oracle.see(&Sight::Holds { broker: id.broker(), account });
            }
        }
        self.sweeps += 1;
        if self.sweeps.is_multiple_of(SWEEPS_PER_COMPARISON) {
            self.compare_replicas(now);
        }
    }

    /// Checks a broker's event. A broker must not report damage that no fault has caused.
    fn judge(&mut self, id: MachineId, fact: &Fact) {
        match fact {
            Fact::TransactionFenced { .. } => self.oracle.count("transactions fenced"),
            Fact::TransactionTimedOut { .. } => self.oracle.count("transactions timed out"),
            Fact::LogDiscarded { replica, reason: DiscardReason::Damaged } => {
                self.judge_repair(id, replica)
            }
            _ => {}
        }
        let (Fact::LogDamaged { replica, .. }
        | Fact::LogUnusable { replica, .. }
        | Fact::LogUncleanable { replica, .. }) = fact
        else {
            return;
        };
        let Some(machine) = self.machines.get(id.0) else { return };
        if let Fact::LogDamaged { damage, .. } = fact
            && machine.would_forget(damage, self.agenda.now())
        {
            self.oracle.violated("known damage is known after a kill", format!("{fact:?}"));
        }
        let topic = self.oracle.topic(&replica.topic).map(|topic| topic.id);
        let place = topic.and_then(|topic| self.oracle.partition(topic, replica.partition.0));
        if machine.has_decayed(&replica.topic, replica.partition)
            || machine.has_decayed_folder(&replica.folder)
            || place.is_some_and(|place| self.oracle.is_flipped(place.key))
        {
            if self.oracle.is_cluster() {
                // The repair begins now, however old the damage is.
                self.oracle.trouble(self.agenda.now() + self.aftermath);
            }
        } else if !machine.lies() && (place.is_some() || TopicKind::of(&replica.topic).is_none()) {
            self.oracle
                .violated("what nobody has damaged is not called damaged", format!("{fact:?}"));
        }
    }

    /// Ends the connections of a broker process that has ended.
    fn cut_off(&mut self, id: MachineId, end: End, now: Micros) {
        match end {
            End::PowerCut { .. } => self.network.darken(id),
            End::Kill | End::Stop => {
                for (pipe, side) in self.network.pipes_of(Party::Machine(id)) {
                    self.network.close(now, pipe, side, &mut self.arrivals);
                }
            }
        }
    }

    fn end(&mut self, id: MachineId, end: End, down: Micros, now: Micros) {
        // Only this broker may know the newest high watermarks.
        self.survey(now);
        if let Some(machine) = self.machines.get_mut(id.0) {
            let reaction = machine.end(end, down, now);
            self.react(id, reaction, now);
        }
    }

    fn machine_ids(&self) -> impl Iterator<Item = MachineId> + use<> {
        (0..self.machines.len()).map(MachineId)
    }

    /// Asks a broker to stop.
    fn stop(&mut self, id: MachineId, down: Micros, now: Micros) {
        if let Some(machine) = self.machines.get_mut(id.0) {
            let reaction = machine.stop(down, now);
            self.react(id, reaction, now);
        }
    }
}

/// The message of a panic.
pub(crate) fn panic_words(panic: &(dyn Any + Send)) -> &str {
    let words = panic.downcast_ref::<String>().map(String::as_str);
    words.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("without a word")
}

/// Distinguishes the events of different machines in the hash of a run.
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
            simulation.agenda.at(1, Event::Wake(ClientId(0), Micros::MAX));
        }
        let rules: Vec<_> = simulation.run().0.violations.iter().map(|one| one.rule).collect();
        assert_eq!(rules, ["time passes"]);
    }
}
