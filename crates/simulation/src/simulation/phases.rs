//! The phases of a simulation run: inject faults, heal a majority of the machines, heal the rest, and read all
//! partitions twice. Each phase after the faults must reach its goal in bounded time.

use super::recovery::RecoveryStep;
use super::{Event, Simulation};
use crate::agenda::{MS, Micros, SECOND};
use crate::client::{RawClient, Reader, ReaderPlan, Role, Workload};
use crate::faults::{Fault, FaultKind, Hazard, REPLACE_TIME};
use crate::invariants::{Invariant, NoOrphans, NoTicketHeld, Observation, Settles};
use crate::machine::{End, Machine, Timer};
use crate::network::{ClientId, MachineId};
use crate::random::Random;
use headwater_history::{Key, Process};
use headwater_metadata::image::Vote;

/// The longest time by which faults can delay an admin command.
const ADMIN_COMMAND_TIME_MAX: Micros = 40 * SECOND;
/// How often the simulation checks whether the current phase has reached its goal.
const PHASE_CHECK_INTERVAL: Micros = 200 * MS;
/// The probability, per mille, that the unavailable minority of machines gets hung disks instead of being stopped.
const HANGING_PER_MILLE: u64 = 400;
/// How long a node whose disk hangs may remain an active broker or the quorum's leader.
const HAND_OVER_TIME_MAX: Micros = 15 * SECOND;
/// The ids under which the history records the two readers that read all partitions at the end of a run.
const FINAL_READERS: [Process; 2] = [Process(1_000), Process(1_001)];

/// The phases of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// Clients run their workloads while faults are injected.
    Faults,
    /// The faults are over, but a removed voter may still have to be added back.
    AwaitingVoters,
    /// Clients keep running while a minority of the machines is unavailable. That outage lasts at least until the given
    /// time.
    Majority(Micros),
    /// Clients finish their work in progress.
    WindingDown,
    /// All partitions are read: once, and then again after a clean restart.
    Reading(usize),
    /// The metadata quorum is recovered from one surviving machine. This replaces the clean restart between the two
    /// `Reading` phases.
    Recovering {
        /// The machine from whose metadata the quorum is recovered.
        survivor: MachineId,
        /// The current step.
        step: RecoveryStep,
    },
    /// The simulation has finished.
    Over,
}

impl Simulation {
    /// Moves to the next phase if the current one has finished.
    pub(super) fn advance_phase(&mut self, now: Micros) {
        match self.phase {
            Phase::Faults => {
                self.heal(now);
                self.phase = Phase::AwaitingVoters;
                self.settles = Settles::with_all(now);
                self.begin_majority(now);
            }
            Phase::AwaitingVoters => self.begin_majority(now),
            Phase::Majority(until) => {
                self.oracle.record_disruption(now + self.grace_period);
                let has_handed_over = self.check_hand_over(now);
                let is_due = now >= until && has_handed_over;
                let unsettled = self.unsettled();
                let present = self.machine_ids().filter(|id| !self.away.contains(id));
                self.oracle.record_settled(present.filter(|_| unsettled.is_none()).collect());
                let unsettled = unsettled.or_else(|| self.uncommitted());
                match unsettled.or_else(|| is_due.then(|| self.find_leak()).flatten()) {
                    None if is_due => {
                        // Compare the replicas now, while only a majority of the machines is up and records have the
                        // fewest copies.
                        self.compare_replicas(now);
                        self.wind_down(now);
                    }
                    Some(what) if self.settles.is_overdue(now) => {
                        let what = format!("without {:?}: {what}", self.away);
                        self.oracle.violated(self.settles.rule(), what);
                    }
                    _ => {}
                }
            }
            Phase::WindingDown => {
                if self.is_at_rest(now) {
                    self.begin_reading(0);
                }
            }
            Phase::Reading(nth) => {
                if self.is_at_rest(now) {
                    // Compare the replicas first, because the invariants in `check_at_rest` may need to have seen all
                    // of them.
                    self.compare_replicas_at_rest(now);
                    self.check_at_rest();
                    self.plan_verification();
                    match self.plan.cluster.as_ref().and_then(|cluster| cluster.survivor) {
                        _ if nth + 1 == FINAL_READERS.len() => self.phase = Phase::Over,
                        Some(survivor) => self.begin_recovery(survivor, now),
                        None => {
                            self.machine_ids().for_each(|id| self.stop(id, SECOND, now));
                            self.begin_reading(nth + 1);
                        }
                    }
                }
            }
            Phase::Recovering { survivor, step } => {
                if self.recover(survivor, step, now) {
                    self.begin_reading(1);
                }
            }
            Phase::Over => {}
        }
        self.queue.after(PHASE_CHECK_INTERVAL, Event::CheckPhase);
    }

    /// Ends all faults.
    fn heal(&mut self, now: Micros) {
        self.trace.log(now, || "faults are over".to_owned());
        self.network.heal();
        for id in self.machine_ids() {
            let Some(machine) = self.machines.get_mut(id.0) else { continue };
            machine.heal();
            if machine.has_failing_sync() {
                let seed = self.random.draw();
                self.end(id, End::PowerCut { seed }, REPLACE_TIME, now);
            }
        }
    }

    /// Takes a minority of the machines out of service as soon as all machines are voters. If the plan has no such
    /// phase, the simulation winds down instead.
    fn begin_majority(&mut self, now: Micros) {
        match self.plan.cluster.as_ref().and_then(|cluster| cluster.minority_away) {
            None => self.wind_down(now),
            Some(time) if !self.may_lack_voters(now) => self.take_minority_away(now + time, now),
            Some(_) if self.settles.is_overdue(now) => {
                self.oracle.violated(
                    self.settles.rule(),
                    "a machine does not get its vote back".to_owned(),
                );
            }
            Some(_) => {}
        }
    }

    /// Whether the operator has removed a voter, or its request may still arrive. In that case a majority of the
    /// machines may not be a majority of the voters.
    fn may_lack_voters(&self, now: Micros) -> bool {
        let is_recent = |fault: &Fault| {
            matches!(fault.kind, FaultKind::Demote { .. })
                && fault.at + ADMIN_COMMAND_TIME_MAX > now
        };
        let mut members = self.oracle.image().into_iter().flat_map(|image| image.members());
        self.injected.iter().any(is_recent) || members.any(|member| member.vote == Vote::Removed)
    }

    /// Stops the brokers of the largest possible minority, or makes their disks hang. Machines that have lost records
    /// are chosen first, because they already count as failed.
    fn take_minority_away(&mut self, until: Micros, now: Micros) {
        let mut away: Vec<MachineId> = self.machine_ids().collect();
        let decays = |id: &MachineId| self.machines.get(id.0).is_some_and(Machine::decays);
        away.sort_by_cached_key(|id| {
            (self.impaired != Some(*id) && !decays(id), self.random.draw())
        });
        away.truncate((away.len() - 1) / 2);
        self.trace.log(now, || format!("FAULT {away:?} stay away"));
        // Hang disks only if the cluster is healthy. Otherwise a node with a hung disk cannot be expected to give up
        // its roles within the time limit.
        let hangs = Random::named(self.plan.seed, "hanging disks").per_mille(HANGING_PER_MILLE)
            && self.unsettled().is_none();
        for &id in &away {
            if let Some(machine) = self.machines.get_mut(id.0).filter(|_| hangs) {
                machine.hang_disk();
                self.oracle.count("hanging disks");
                self.trace.log(now, || format!("FAULT the disk of {} hangs", id.host()));
                continue;
            }
            let end = match self.hazard() {
                Hazard::LostTails => End::Stop,
                Hazard::Kills => End::Kill,
                _ if self.random.per_mille(500) => End::Kill,
                _ => End::PowerCut { seed: self.random.draw() },
            };
            self.end(id, end, 2 * Settles::MAJORITY_TIME_MAX, now);
        }
        (self.away, self.away_since) = (away, now);
        self.phase = Phase::Majority(until);
        self.settles = Settles::with_majority(now);
    }

    /// Returns true once every machine with a hung disk has stopped being an active broker and the quorum leader.
    /// Reports a violation if that takes too long.
    fn check_hand_over(&mut self, now: Micros) -> bool {
        let keeper = self.away.iter().find(|id| {
            let leads = self.machines.get_mut(id.0).and_then(Machine::leads_while_hanging);
            let is_active = self.oracle.image().is_some_and(|image| image.is_active(id.broker()));
            leads.is_some_and(|leads| leads || is_active)
        });
        if let Some(id) = keeper.filter(|_| now > self.away_since + HAND_OVER_TIME_MAX) {
            self.oracle.violated("a node whose disk hangs hands over", id.host());
        }
        keeper.is_none()
    }

    /// Restarts or unblocks the unavailable machines, and tells the clients to start no new work.
    fn wind_down(&mut self, now: Micros) {
        self.phase = Phase::WindingDown;
        self.oracle.record_settled(Vec::new());
        self.settles = Settles::with_all(now.max(self.work_until));
        for id in std::mem::take(&mut self.away) {
            let Some(machine) = self.machines.get_mut(id.0) else { continue };
            let start = Timer::Start { life: machine.incarnation() };
            for timer in machine.release_disk().into_iter().chain([start]) {
                self.queue.at(now, Event::Timer(id, timer));
            }
        }
        // Tolerate delays for a while longer, because a request that was sent to an unavailable machine still has to
        // time out.
        self.oracle.record_disruption(now + self.grace_period);
        for id in 0..self.clients.len() {
            if let Some(client) = self.clients.get_mut(id) {
                client.wind_down();
            }
            self.with_client(ClientId(id), |client, now, oracle| client.wake(now, oracle));
        }
    }

    /// Whether the cluster has settled and the clients of this phase are done. Reports a violation if that takes too
    /// long.
    fn is_at_rest(&mut self, now: Micros) -> bool {
        let role = match self.phase {
            Phase::WindingDown => Role::Changes,
            _ => Role::ReadsAll,
        };
        let mut busy: Vec<String> = self
            .clients
            .iter()
            .filter(|client| client.role() == role)
            .filter_map(|client| {
                let missing = client.missing()?;
                Some(format!("{} waits for {missing}", client.name()))
            })
            .collect();
        if self.phase == Phase::WindingDown {
            busy.extend(self.oracle.unread());
        }
        busy.extend(self.unsettled().or_else(|| self.uncommitted()));
        let is_at_rest = busy.is_empty();
        if !is_at_rest && self.settles.is_overdue(now) {
            let refused = self.machines.iter().find_map(Machine::refused);
            let why = refused.map(|reason| format!("; the broker: {reason}"));
            let busy = busy.join("; ");
            let names = self.names_in(&busy);
            let what = format!("{busy}{names}{}", why.unwrap_or_default());
            self.oracle.violated(self.settles.rule(), what);
        }
        is_at_rest
    }

    /// Builds a legend for `text` that gives the partition for each `key N` mentioned in it.
    pub(super) fn names_in(&self, text: &str) -> String {
        let mut names = String::new();
        let mut words = text.split(|letter: char| !letter.is_alphanumeric());
        while let Some(word) = words.next() {
            if word == "key"
                && let Some(number) = words.next().and_then(|number| number.parse().ok())
            {
                let name = format!("; key {number} is {}", self.oracle.describe(Key(number)));
                if !names.contains(&name) {
                    names.push_str(&name);
                }
            }
        }
        names
    }

    fn begin_reading(&mut self, nth: usize) {
        let now = self.queue.now();
        self.trace.log(now, || format!("everything is read for the {nth}. time"));
        self.oracle.history().final_phase();
        self.phase = Phase::Reading(nth);
        self.settles = Settles::with_all(now);
        let plan = ReaderPlan {
            process: FINAL_READERS.get(nth).copied().unwrap_or_default(),
            share_per_mille: 1_000,
            is_final: true,
            pause_ms: 0,
        };
        self.start_client(Box::new(Reader::new(plan)));
    }

    /// Adds a client to a run in progress.
    pub(super) fn start_client(&mut self, workload: Box<dyn Workload>) -> ClientId {
        let id = ClientId(self.clients.len());
        let random = Random::named(self.plan.seed, &format!("client {}", id.0));
        self.clients.push(Box::new(RawClient::new(
            workload,
            random,
            MachineId(0),
            self.machines.len(),
        )));
        self.wakes.push(None);
        self.schedule_wake(id);
        id
    }

    /// Checks the invariants that hold once all clients have finished and the cluster has recovered.
    fn check_at_rest(&mut self) {
        for machine in &mut self.machines {
            observe_at_rest(machine, |observation| self.oracle.observe(observation));
        }
    }

    /// Describes a parked request that no client waits for, or an orphaned file, if there is one. Either may exist
    /// briefly while clients are still working.
    fn find_leak(&mut self) -> Option<String> {
        let mut present =
            self.machines.iter_mut().filter(|one| !self.away.contains(&one.config().id));
        present.find_map(|machine| {
            observe_at_rest(machine, |observation| {
                NoTicketHeld.see(observation).or_else(|| NoOrphans.see(observation))
            })?
        })
    }
}

/// Calls `see` with a machine's files and its counts of parked and in-flight requests. Returns `None` if its broker is
/// not running.
fn observe_at_rest<T>(machine: &mut Machine, see: impl FnOnce(&Observation<'_>) -> T) -> Option<T> {
    let files = machine.disk().files().into_iter().map(|(path, _)| path);
    let nameless = machine.strays_without_topic_id();
    let files = files.filter(|path| !nameless.iter().any(|stray| path.starts_with(stray)));
    let files = files.filter(|path| !machine.is_index_of_lost_segment(path));
    let files = &files.filter(|path| !machine.may_be_stray(path)).collect();
    let process = machine.process()?;
    let (parked, in_flight) = (process.parked(), process.in_flight());
    let (broker, image) = (process.node().me(), &process.node().view().image);
    Some(see(&Observation::Rests { broker, image, files, parked, in_flight }))
}
