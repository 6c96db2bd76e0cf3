//! Runs a user's programs against a simulated cluster. Start reading at [`Cluster`].
//!
//! This is the crate's only shell: it may use tokio and threads. It must not let the real clock or the real network
//! reach a run, because a seed would then no longer reproduce the run.

mod host;
mod journal;
pub(crate) mod process;
mod report;
mod scenario;
pub(crate) mod sockets;
mod traffic;
mod watchdog;

pub use report::{Problem, Report};
pub use scenario::{ProgramResult, Scenario};

use crate::agenda::Micros;
use crate::faults::{Fault, FaultKind};
use crate::simulation::PROGRAM_RECORDS;
use crate::{Outcome, Plan, Simulation, Trace};
use host::{Host, Limits, RunState};
use journal::Journal;
use std::cell::RefCell;
use std::ops::{Range, RangeInclusive};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use watchdog::{Actor, Watchdog};

/// The environment variable that names the one seed to run.
const SEED_VARIABLE: &str = "SIMULATION_SEED";

/// The supported cluster sizes, in brokers.
const BROKERS: RangeInclusive<usize> = 1..=9;

/// The longest simulated time that a user can request. Longer times are capped.
const TIME_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// The user's callback that sets up the [`Scenario`] of each run.
type Setup = dyn Fn(&mut Scenario) + Send + Sync;

/// A simulated cluster for the tests of programs that use `headwater-producer`, `headwater-consumer` or
/// `headwater-client`.
///
/// The brokers are Headwater's own code. Their disks, clocks and network are models, and the seed decides what goes wrong.
/// The programs run unchanged on tokio, whose clock follows the simulated one. The module `guide` has a
/// complete example.
///
/// ```
/// use headwater_producer::{Producer, ProducerConfig, Record};
/// use headwater_simulation::Cluster;
/// use std::time::Duration;
///
/// let cluster = Cluster::new(3).seed(7).fault_time(Duration::from_secs(10));
/// let report = cluster.run(|scenario| {
///     scenario.program("writer", async |bootstrap| {
///         let producer = Producer::new(ProducerConfig::new(&bootstrap))?;
///         for number in 0..10 {
///             let place = producer.send(Record::to("orders").value("an order")).await?.await?;
///             assert_eq!(place.offset.map(|offset| offset.0), Some(number));
///             tokio::time::sleep(Duration::from_secs(1)).await;
///         }
///         Ok(())
///     });
/// });
/// report.assert_ok();
/// ```
#[derive(Clone, Debug)]
#[must_use = "a cluster does nothing until it is run"]
pub struct Cluster {
    brokers: usize,
    seeds: Range<u64>,
    /// The seed to replay, as `SEED` or `SEED:HASH`. It comes from [`SEED_VARIABLE`], unless `Cluster::replay`
    /// overrides it.
    replay: Option<String>,
    settings: Vec<(String, String)>,
    faults: Faults,
    fault_time: Micros,
    limits: Limits,
    patience: Duration,
    compares: bool,
}

/// The broker and network faults to inject: either drawn at random, or listed explicitly.
#[derive(Clone, Debug)]
enum Faults {
    /// Random faults, generated from the seed and filtered by this function.
    Drawn(fn(&FaultKind) -> bool),
    Listed(Vec<Fault>),
}

/// The result of running the simulation with one seed.
struct Run {
    outcome: Outcome,
    problems: Vec<Problem>,
    crashes: Vec<(Duration, String)>,
    journal: Journal,
    records: u64,
}

impl Cluster {
    /// A cluster of 1 to 9 brokers. By default it runs seed 0, with 30 s of faults, none of which loses a disk.
    pub fn new(brokers: usize) -> Self {
        Self {
            brokers,
            seeds: 0..1,
            replay: std::env::var_os(SEED_VARIABLE).map(|text| text.to_string_lossy().into_owned()),
            settings: Vec::new(),
            faults: Faults::Drawn(|_| true),
            fault_time: micros(Duration::from_secs(30)),
            limits: Limits {
                crash_every: Some(micros(Duration::from_secs(10))),
                after_faults: micros(Duration::from_secs(600)),
            },
            patience: Duration::from_secs(60),
            compares: true,
        }
    }

    /// Sets the single seed to run.
    pub fn seed(self, seed: u64) -> Self {
        self.seeds(seed..seed.saturating_add(1))
    }

    /// Runs these seeds one after the other, until one fails.
    pub fn seeds(self, seeds: Range<u64>) -> Self {
        Self { seeds, ..self }
    }

    /// Runs a single seed, like the environment variable `SIMULATION_SEED`. `replay` is either the string from
    /// [`Report::replay`] or just the seed's number.
    pub fn replay(self, replay: &str) -> Self {
        Self { replay: Some(replay.to_owned()), ..self }
    }

    /// Sets a config on every broker, by its name in Apache Kafka. An unknown name fails the simulation.
    pub fn set(mut self, name: &str, value: &str) -> Self {
        self.settings.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Keeps only those of the seed's faults for which `is_wanted` returns true.
    pub fn faults(self, is_wanted: fn(&FaultKind) -> bool) -> Self {
        Self { faults: Faults::Drawn(is_wanted), ..self }
    }

    /// Injects exactly these faults. Each must begin within [`fault_time`](Self::fault_time).
    pub fn listed_faults(self, faults: Vec<Fault>) -> Self {
        Self { faults: Faults::Listed(faults), ..self }
    }

    /// Disables all faults and all service crashes.
    pub fn calm(self) -> Self {
        self.listed_faults(Vec::new()).crash_every(None)
    }

    /// Sets when fault injection ends, in simulated time. Randomly generated faults begin 5 s into the run.
    pub fn fault_time(self, time: Duration) -> Self {
        Self { fault_time: micros(time), ..self }
    }

    /// Sets the average time between crashes of a [service](Scenario::service) while faults are injected: 10 s by
    /// default. With `None`, services do not crash.
    pub fn crash_every(mut self, time: Option<Duration>) -> Self {
        self.limits.crash_every = time.map(micros);
        self
    }

    /// Sets how long programs and checks may keep running after the faults end, in simulated time. Those that take
    /// longer fail. The default is 10 minutes.
    pub fn time_limit(mut self, time: Duration) -> Self {
        self.limits.after_faults = micros(time);
        self
    }

    /// Sets how long a program or the setup function may run without yielding. This is real time, not simulated time.
    /// The default is 60 s.
    pub fn patience(self, patience: Duration) -> Self {
        Self { patience, ..self }
    }

    /// Runs each seed only once. By default the first seed and any failing seed run twice, and a difference between the
    /// runs fails the simulation. Use this for programs with their own source of randomness, whose runs a seed cannot
    /// reproduce.
    pub fn without_comparison(self) -> Self {
        Self { compares: false, ..self }
    }

    /// Runs the seeds, and returns the report of the first one that fails, else that of the last one.
    ///
    /// `setup` is called for each run, on the run's own thread. State that the programs share belongs inside it, so that
    /// each run begins with fresh state.
    pub fn run(&self, setup: impl Fn(&mut Scenario) + Send + Sync + 'static) -> Report {
        let setup: Arc<Setup> = Arc::new(setup);
        let (seeds, expected) = match self.replay.as_deref().map(parse_replay) {
            None => (self.seeds.clone(), None),
            Some(Ok((seed, hash))) => (seed..seed.saturating_add(1), hash),
            Some(Err(problem)) => return Report::of_problem(0, problem),
        };
        let no_seed = Problem::Setup(format!("the range {seeds:?} holds no seed"));
        let mut report = Report::of_problem(seeds.start, no_seed);
        for seed in seeds.clone() {
            report = self
                .check_seed(seed, seed == seeds.start, &setup)
                .unwrap_or_else(|problem| Report::of_problem(seed, problem));
            let hash = report.outcome.as_ref().map(|outcome| outcome.hash);
            report.has_other_sources = expected.is_some() && expected != hash;
            if !report.is_ok() {
                break;
            }
        }
        report
    }

    fn check_seed(&self, seed: u64, is_first: bool, setup: &Arc<Setup>) -> Result<Report, Problem> {
        let Run { outcome, mut problems, crashes, journal, records } =
            self.run_once(seed, setup)?;
        problems.extend(outcome.violations.iter().cloned().map(Problem::Cluster));
        if let Faults::Listed(faults) = &self.faults
            && problems.is_empty()
            && let Some(left_out) = faults.iter().find(|fault| !outcome.faults.contains(fault))
        {
            problems.push(Problem::Setup(format!(
                "{left_out:?} was left out, because the cluster had not begun, or had not recovered from another loss"
            )));
        }
        if self.compares && (is_first || !problems.is_empty()) {
            let again = self.run_once(seed, setup)?;
            let is_same = again.outcome.hash == outcome.hash;
            problems.extend(journal.difference(&again.journal, is_same));
        }
        let mut report = Report::new(seed, Some(outcome), problems, crashes);
        report.records = records;
        Ok(report)
    }

    fn run_once(&self, seed: u64, setup: &Arc<Setup>) -> Result<Run, Problem> {
        let (plan, setup, limits) = (self.plan(seed)?, Arc::clone(setup), self.limits);
        Watchdog::run(self.patience, move |watchdog| {
            let mut scenario = Scenario::new();
            watchdog.begin_turn(Actor::Setup, 0);
            setup(&mut scenario);
            watchdog.begin_turn(Actor::Cluster, 0);
            let run_state = Rc::new(RefCell::new(RunState::new(&scenario)));
            let host = |program| Host::new(program, &plan, limits, &run_state, &watchdog);
            let hosts: Vec<_> =
                scenario.into_programs().into_iter().enumerate().map(host).collect();
            let deadline = plan.heals_at + limits.after_faults;
            let mut simulation = Simulation::new(plan, Trace::default());
            for host in hosts {
                simulation.add_client(Box::new(host), deadline);
            }
            let (outcome, _, counts) =
                simulation.run_watched(&|at| watchdog.begin_turn(Actor::Cluster, at));
            let records = counts.get(PROGRAM_RECORDS).copied().unwrap_or(0);
            let RunState { problems, crashes, journal, .. } = run_state.take();
            Run { outcome, problems, crashes, journal, records }
        })
    }

    fn plan(&self, seed: u64) -> Result<Plan, Problem> {
        if !BROKERS.contains(&self.brokers) {
            let (least, most, asked) = (BROKERS.start(), BROKERS.end(), self.brokers);
            return Err(Problem::Setup(format!(
                "a cluster has {least} to {most} brokers, not {asked}"
            )));
        }
        let mut plan = Plan::for_programs(seed, self.brokers, self.fault_time, &self.settings)
            .map_err(|error| Problem::Setup(format!("a setting is wrong, given by the {error}")))?;
        match &self.faults {
            Faults::Drawn(is_wanted) => plan.faults.retain(|fault| is_wanted(&fault.kind)),
            Faults::Listed(faults) => plan.faults.clone_from(faults),
        }
        for fault in &plan.faults {
            if fault.at >= self.fault_time {
                return Err(Problem::Setup(format!("{fault:?} begins after `fault_time`")));
            }
            if self.brokers == 1 && needs_cluster(&fault.kind) {
                return Err(Problem::Setup(format!("{fault:?} needs several brokers")));
            }
        }
        Ok(plan)
    }
}

/// Whether a fault would do nothing to a single broker.
fn needs_cluster(kind: &FaultKind) -> bool {
    use FaultKind::{
        DamagedMetadata, Demote, Drain, Elect, Emptied, Link, LostTail, Reassign, SlowJoin, Split,
    };
    matches!(
        kind,
        Elect { .. }
            | Reassign { .. }
            | Drain
            | Demote { .. }
            | Emptied { .. }
            | DamagedMetadata { .. }
            | LostTail { .. }
            | Link { .. }
            | SlowJoin { .. }
            | Split { .. }
    )
}

/// Reads `SEED` or `SEED:HASH`.
fn parse_replay(text: &str) -> Result<(u64, Option<u64>), Problem> {
    let parsed = match text.split_once(':') {
        None => text.parse().ok().map(|seed| (seed, None)),
        Some((seed, hash)) => seed.parse().ok().zip(u64::from_str_radix(hash, 16).ok().map(Some)),
    };
    parsed.ok_or_else(|| {
        Problem::Setup(format!(
            "{SEED_VARIABLE} is `{text}`; write a seed, or SEED:HASH as reported"
        ))
    })
}

fn micros(time: Duration) -> Micros {
    Micros::try_from(time.min(TIME_MAX).as_micros()).unwrap_or(Micros::MAX)
}
