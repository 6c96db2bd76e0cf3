//! The report of a simulation run of a user's application, and its text format.

use super::SEED_VARIABLE;
use crate::Outcome;
use crate::oracle::Violation;
use std::fmt;
use std::time::Duration;

/// The text of a report shows at most this many of the latest faults and crashes.
const SHOWN_MAX: usize = 40;

/// The result of running the simulation with one seed. [`Display`](fmt::Display) prints the whole report.
#[derive(Clone, Debug)]
#[non_exhaustive]
#[must_use = "a test calls `assert_ok`"]
pub struct Report {
    /// The seed.
    pub seed: u64,
    /// All problems found in the run.
    pub problems: Vec<Problem>,
    /// The faults, the time and the hash of the run. `None` if the run did not finish.
    pub outcome: Option<Outcome>,
    /// The simulated time and the reason of each crash or exit of a service.
    pub crashes: Vec<(Duration, String)>,
    /// The number of distinct records that the programs have read, or have written with `acks=all`. The run checks that
    /// none is lost or changed.
    pub records: u64,
    /// Whether a replay's hash differs from the recorded one. If so, the programs, Headwater or the build profile have
    /// changed since the recording.
    pub has_other_sources: bool,
    /// The name of the test that started the run.
    test: Option<String>,
}

/// Why a run failed. All times are in simulated time.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Problem {
    /// A program returned an error, panicked or did not end in time.
    Failed {
        /// The program's name.
        program: String,
        /// The time of the failure.
        at: Duration,
        /// The error or the panic.
        message: String,
    },
    /// A program blocks its thread, or never yields.
    Stuck {
        /// The program's name.
        program: String,
        /// The time at which the program got stuck.
        at: Duration,
    },
    /// Two runs of the seed differ. The fields describe the first event that differs.
    Diverged {
        /// The first run's version of the differing event.
        first: String,
        /// The event in the second run.
        second: String,
    },
    /// The cluster broke an invariant or lost a program's record, or the history of the simulator's own clients has an anomaly.
    Cluster(Violation),
    /// The run could not be set up as requested.
    Setup(String),
}

impl Report {
    pub(super) fn new(
        seed: u64,
        outcome: Option<Outcome>,
        problems: Vec<Problem>,
        crashes: Vec<(Duration, String)>,
    ) -> Self {
        // `cargo test` names each test's thread after the test.
        let test = std::thread::current().name().filter(|name| *name != "main").map(str::to_owned);
        Self { seed, problems, outcome, crashes, records: 0, has_other_sources: false, test }
    }

    pub(super) fn of_problem(seed: u64, problem: Problem) -> Self {
        Self::new(seed, None, vec![problem], Vec::new())
    }

    /// Whether nothing went wrong.
    pub fn is_ok(&self) -> bool {
        self.problems.is_empty()
    }

    /// Fails the test if the run found a problem. Otherwise prints the report, which `cargo test -- --nocapture` shows.
    ///
    /// # Panics
    /// If the report has a problem. The panic message is the report.
    #[track_caller]
    #[expect(clippy::print_stdout, reason = "it is for tests")]
    pub fn assert_ok(&self) {
        assert!(self.is_ok(), "{self}");
        println!("{self}");
    }

    /// The value for `SIMULATION_SEED` or [`Cluster::replay`](super::Cluster::replay) that repeats this run.
    pub fn replay(&self) -> String {
        // The hash lets a replay detect changed source code. Omit it if two runs of this seed diverged, because it then
        // varies anyway.
        let has_diverged = self.problems.iter().any(|one| matches!(one, Problem::Diverged { .. }));
        match self.outcome.as_ref().filter(|_| !has_diverged) {
            Some(outcome) => format!("{}:{:016x}", self.seed, outcome.hash),
            None => self.seed.to_string(),
        }
    }

    /// Writes the faults and crashes in the order of their times.
    fn write_events(&self, outcome: &Outcome, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let faults = outcome.faults.iter().map(|fault| {
            let what = format!("broker {}: {:?}", fault.machine.saturating_add(1), fault.kind);
            (Duration::from_micros(fault.at), what)
        });
        let mut events: Vec<_> = faults.chain(self.crashes.iter().cloned()).collect();
        events.sort();
        let hidden = events.len().saturating_sub(SHOWN_MAX);
        if hidden > 0 {
            writeln!(f, "  {hidden} earlier faults are not shown")?;
        }
        let mut shown = events.iter().skip(hidden);
        shown.try_for_each(|(at, what)| writeln!(f, "  {:>8.3} s  {what}", at.as_secs_f64()))
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "seed {} {}", self.seed, if self.is_ok() { "passed" } else { "failed" })?;
        if self.has_other_sources {
            writeln!(f, "the seed comes from other sources: this is not the recorded run")?;
        }
        self.problems.iter().try_for_each(|problem| writeln!(f, "{problem}"))?;
        if let Some(outcome) = &self.outcome {
            if outcome.violations.is_empty() {
                let (yours, others) = (self.records, outcome.tally.acknowledged);
                writeln!(
                    f,
                    "the cluster kept its invariants; no anomaly in {yours} records of yours and {others} of the simulator"
                )?;
            }
            let seconds = Duration::from_micros(outcome.time).as_secs();
            let (faults, crashes) = (outcome.faults.len(), self.crashes.len());
            writeln!(
                f,
                "simulated seconds: {seconds}, faults: {faults}, ends of services: {crashes}"
            )?;
            self.write_events(outcome, f)?;
        }
        let test = self
            .test
            .as_ref()
            .map(|test| format!(" -- --exact --nocapture {test}"))
            .unwrap_or_default();
        write!(f, "replay: {SEED_VARIABLE}={} cargo test{test}", self.replay())
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Failed { program, at, message } => {
                write!(f, "`{program}` failed at {at:.3?}: {message}")
            }
            Self::Stuck { program, at } => write!(
                f,
                "`{program}` blocks or spins at {at:.3?}: simulated time passes only while all its tasks wait"
            ),
            Self::Diverged { first, second } => write!(
                f,
                "two runs of the seed differ, so it is no replay\n  first run:  {first}\n  second run: {second}\n  \
                 Look for the real clock, random numbers, the order of a HashMap, a `select!` without `biased`, a \
                 thread, or state from outside the scenario."
            ),
            Self::Cluster(Violation { at, rule, what }) => {
                let at = Duration::from_micros(*at);
                write!(f, "the cluster broke a rule at {at:.3?}: {rule}: {what}")
            }
            Self::Setup(problem) => write!(f, "the run cannot be made: {problem}"),
        }
    }
}
