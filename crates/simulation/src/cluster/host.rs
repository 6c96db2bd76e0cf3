//! Runs a user's program as a client of the simulation. The host starts the program's simulated process, polls its
//! tasks, crashes it and records how it ends.

use super::journal::Journal;
use super::process::{Exit, Process};
use super::report::Problem;
use super::scenario::{Kind, Program, Scenario};
use super::sockets::System;
use super::traffic::Traffic;
use super::watchdog::Watchdog;
use crate::Plan;
use crate::agenda::{MS, Micros, SECOND};
use crate::client::{Client, NetworkAction, Role};
use crate::network::{MachineId, PipeId};
use crate::oracle::Oracle;
use crate::random::Random;
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

/// The longest time between two polls of a program's runtime. Tokio does not expose when its next timer is due, so a
/// request triggered by a timer is sent up to this much later.
const TICK: Micros = 5 * MS;

/// The maximum delay before a crashed or exited service is restarted.
const DOWN_MAX: Micros = 2 * SECOND;

/// The time by which a standalone broker is assumed to have started, because the oracle sees metadata only in
/// multi-broker clusters.
const SINGLE_START: Micros = 100 * MS;

/// The limits on the lifetimes of programs.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    /// The mean time between a service's crashes while faults are being injected.
    pub crash_every: Option<Micros>,
    /// How long programs and checks may keep running after fault injection ends.
    pub after_faults: Micros,
}

/// The state shared by all user programs' hosts in one simulation run.
#[derive(Default)]
pub(super) struct RunState {
    programs_left: usize,
    checks_left: usize,
    pub problems: Vec<Problem>,
    /// The time and the reason of each crash or exit of a service.
    pub crashes: Vec<(Duration, String)>,
    pub journal: Journal,
}

impl RunState {
    pub fn new(scenario: &Scenario) -> Self {
        let (programs_left, checks_left) =
            (scenario.count(Kind::Program), scenario.count(Kind::Check));
        Self { programs_left, checks_left, ..Self::default() }
    }
}

pub(super) struct Host {
    program: Program,
    machines: usize,
    crash_every: Option<Micros>,
    /// A program or check fails if it is still running at this time.
    deadline: Micros,
    state: ProcessState,
    next_turn: Micros,
    has_cluster_begun: bool,
    are_faults_over: bool,
    /// Connections that a process requested just before it exited, and that the host must still close.
    orphans: Vec<PipeId>,
    traffic: Traffic,
    random: Random,
    run_state: Rc<RefCell<RunState>>,
    watchdog: Watchdog,
}

enum ProcessState {
    /// The process is not running. It starts at `until`, or later if programs of its kind may not start yet.
    Down {
        until: Micros,
    },
    Running {
        process: Box<Process>,
        crashes_at: Option<Micros>,
    },
    Ended,
}

impl Host {
    pub fn new(
        (number, program): (usize, Program),
        plan: &Plan,
        limits: Limits,
        run_state: &Rc<RefCell<RunState>>,
        watchdog: &Watchdog,
    ) -> Self {
        Self {
            program,
            machines: plan.machines.len(),
            crash_every: limits.crash_every,
            deadline: plan.heals_at + limits.after_faults,
            state: ProcessState::Down { until: 0 },
            next_turn: 0,
            has_cluster_begun: false,
            are_faults_over: false,
            orphans: Vec::new(),
            traffic: Traffic::default(),
            random: Random::named(plan.seed, &format!("host {number}")),
            run_state: Rc::clone(run_state),
            watchdog: watchdog.clone(),
        }
    }

    fn turn(&mut self, now: Micros) -> Vec<NetworkAction> {
        let (kind, has_failed, programs_left, checks_left) = {
            let run_state = self.run_state.borrow();
            (
                self.program.kind,
                !run_state.problems.is_empty(),
                run_state.programs_left,
                run_state.checks_left,
            )
        };
        let is_calm = self.has_cluster_begun && self.are_faults_over;
        let is_over = is_calm && programs_left == 0 && checks_left == 0;
        let may_start = match kind {
            Kind::Check => is_calm && programs_left == 0,
            // Programs and services wait until the cluster has started. No timeout is needed here, because the
            // simulation reports a cluster that never starts.
            Kind::Program | Kind::Service => self.has_cluster_begun,
        };
        match &mut self.state {
            ProcessState::Ended => Vec::new(),
            _ if has_failed => self.enter(ProcessState::Ended),
            ProcessState::Down { until: 0 } if is_over => {
                self.fail(now, "the run was over before it could start".to_owned())
            }
            _ if is_over => self.enter(ProcessState::Ended),
            ProcessState::Down { until } if may_start && *until <= now => self.start(now),
            ProcessState::Down { .. } => Vec::new(),
            ProcessState::Running { .. } if kind != Kind::Service && now >= self.deadline => {
                self.fail(now, "it has not ended within the time limit".to_owned())
            }
            ProcessState::Running { crashes_at: Some(at), .. }
                if *at <= now && !self.are_faults_over =>
            {
                self.restart(now, "crashes")
            }
            ProcessState::Running { process, .. } if now < process.next_turn_min() => Vec::new(),
            ProcessState::Running { process, .. } => {
                let exit = self.watchdog.watch(&self.program.name, now, || process.take_turn(now));
                let mut actions = process.system.take_actions();
                actions.extend(exit.into_iter().flat_map(|exit| self.exited(now, exit)));
                actions
            }
        }
    }

    fn start(&mut self, now: Micros) -> Vec<NetworkAction> {
        let address = |id| format!("{}:9092", MachineId(id).host());
        let bootstrap = (0..self.machines).map(address).collect::<Vec<_>>().join(",");
        let system = System::new(Random::new(self.random.draw()), self.machines);
        let lifetime = self.crash_every.filter(|_| self.program.kind == Kind::Service);
        let crashes_at = lifetime.map(|mean| now + self.random.around(mean));
        match Process::new((self.program.start)(bootstrap), system, now) {
            Ok(process) => {
                self.enter(ProcessState::Running { process: Box::new(process), crashes_at })
            }
            Err(error) => self.fail(now, format!("tokio cannot start: {error}")),
        }
    }

    fn exited(&mut self, now: Micros, exit: Exit) -> Vec<NetworkAction> {
        match (exit, self.program.kind) {
            // Replace tokio's panic message, which advises calling `enable_io`, because the program cannot do that.
            (Exit::Panicked(words), _) if words.contains("enable_io") => {
                self.fail(now, "it opened a socket, and a simulation has none".to_owned())
            }
            (Exit::Panicked(words), _) => self.fail(now, format!("it panicked: {words}")),
            (Exit::Returned(Ok(())), Kind::Service) => self.restart(now, "returns"),
            (Exit::Returned(Err(error)), Kind::Service) => {
                self.restart(now, &format!("returns an error: {error}"))
            }
            (Exit::Returned(Err(error)), _) => self.fail(now, error),
            (Exit::Returned(Ok(())), kind) => {
                let mut run_state = self.run_state.borrow_mut();
                run_state.programs_left -= usize::from(kind == Kind::Program);
                run_state.checks_left -= usize::from(kind == Kind::Check);
                run_state.journal.record_end(now, &self.program.name, "ends well");
                drop(run_state);
                self.enter(ProcessState::Ended)
            }
        }
    }

    fn restart(&mut self, now: Micros, why: &str) -> Vec<NetworkAction> {
        let mut run_state = self.run_state.borrow_mut();
        run_state
            .crashes
            .push((Duration::from_micros(now), format!("`{}` {why}", self.program.name)));
        drop(run_state);
        let until = now + self.random.below(DOWN_MAX);
        self.enter(ProcessState::Down { until })
    }

    fn fail(&mut self, now: Micros, message: String) -> Vec<NetworkAction> {
        let (program, at) = (self.program.name.clone(), Duration::from_micros(now));
        let mut run_state = self.run_state.borrow_mut();
        run_state.journal.record_end(now, &program, &format!("fails: {message}"));
        run_state.problems.push(Problem::Failed { program, at, message });
        drop(run_state);
        self.enter(ProcessState::Ended)
    }

    /// Switches to the state `life`. Ends a running process, and returns the network actions that close its
    /// connections.
    fn enter(&mut self, life: ProcessState) -> Vec<NetworkAction> {
        match std::mem::replace(&mut self.state, life) {
            ProcessState::Running { process, .. } => {
                let actions = process.system.close_all();
                self.watchdog.watch(&self.program.name, self.next_turn, || drop(process));
                actions
            }
            ProcessState::Down { .. } | ProcessState::Ended => Vec::new(),
        }
    }

    /// Delivers a network event to the process. Its tasks see the event when they are next polled, within a
    /// millisecond.
    fn deliver(&mut self, now: Micros, news: impl FnOnce(&System)) -> Vec<NetworkAction> {
        if let ProcessState::Running { process, .. } = &self.state {
            news(&process.system);
            self.next_turn = self.next_turn.min(now.max(process.next_turn_min()));
        }
        Vec::new()
    }
}

impl Client for Host {
    fn name(&self) -> String {
        self.program.name.clone()
    }

    fn role(&self) -> Role {
        Role::Changes
    }

    fn missing(&self) -> Option<String> {
        (!matches!(self.state, ProcessState::Ended)).then(|| "its end".to_owned())
    }

    fn wind_down(&mut self) {
        self.are_faults_over = true;
    }

    fn wakes_at(&self) -> Option<Micros> {
        (!matches!(self.state, ProcessState::Ended) || !self.orphans.is_empty())
            .then_some(self.next_turn)
    }

    fn wake(&mut self, now: Micros, oracle: &mut Oracle) -> Vec<NetworkAction> {
        self.has_cluster_begun = self.has_cluster_begun
            || oracle.image().map_or(self.machines == 1 && now >= SINGLE_START, |image| {
                (0..self.machines).all(|id| image.is_active(MachineId(id).broker()))
            });
        let mut actions: Vec<_> = self.orphans.drain(..).map(NetworkAction::Close).collect();
        actions.extend(self.turn(now));
        self.next_turn = now + TICK;
        self.traffic.record_actions(&actions, oracle);
        self.run_state.borrow_mut().journal.record_actions(now, &self.program.name, &actions);
        actions
    }

    fn connecting(&mut self, pipe: PipeId, _: Micros) {
        if !matches!(&self.state, ProcessState::Running { process, .. } if process.system.connecting(pipe))
        {
            self.orphans.push(pipe);
        }
    }

    fn connected(&mut self, pipe: PipeId, now: Micros, _: &mut Oracle) -> Vec<NetworkAction> {
        self.deliver(now, |system| system.connected(pipe))
    }

    fn receive(
        &mut self,
        pipe: PipeId,
        bytes: &[u8],
        now: Micros,
        oracle: &mut Oracle,
    ) -> Vec<NetworkAction> {
        self.traffic.receive(pipe, bytes, oracle);
        self.deliver(now, |system| system.receive(pipe, bytes))
    }

    fn closed(&mut self, pipe: PipeId, now: Micros, _: &mut Oracle) -> Vec<NetworkAction> {
        self.deliver(now, |system| system.closed(pipe))
    }
}
