//! Simulates a power loss at every step of a broker's work on its log directory, and checks the remaining data.
//!
//! `cargo test -p headwater-log --test crash` tries a fixed number of crash states, failing syncs and flipped bits;
//! `cargo xtask crash` tries many more. `--seconds N` tests crashes for that long, `--runs N` runs each protocol N
//! times, and `--from S` sets the first run. `--protocol NAME` and `--seed S` choose a run, and
//! `--replay NAME:SEED:STEP:FATES` replays one crash. `--failing-syncs OPERATIONS`, `--flips COUNT`, `--chains COUNT`
//! and `--embedded COUNT` run only that check, and `--failing-sync NUMBER` shows one failing sync. Start reading at
//! [`enumerate`], then [`world`] and [`model`].

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a test that prints what it found"
)]

#[allow(dead_code, reason = "shared with other tests")]
#[path = "../log/common.rs"]
mod common;

mod chains;
mod embedded;
mod enumerate;
mod failing;
mod flips;
mod model;
mod producers;
mod protocols;
mod random;
mod recover;
mod world;

use enumerate::{Enumeration, EnumerationStats, SearchLimits};
use protocols::{PROTOCOLS, Protocol};
use random::Random;
use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// The command line options.
#[derive(Default)]
struct Options {
    seconds: Option<u64>,
    runs: Option<u64>,
    from: u64,
    protocol: Option<String>,
    seed: Option<u64>,
    replay: Option<String>,
    failing_syncs: Option<u64>,
    failing_sync: Option<u64>,
    flips: Option<u64>,
    chains: Option<u64>,
    embedded: Option<u64>,
    /// Stops at the first failure, and rotates through the workloads to find one quickly.
    hunt: bool,
}

/// The number of crash states to try per workload by default.
const STATES_ORDINARY: u64 = 50;

fn main() -> ExitCode {
    // Exit at once under `cargo test -- --ignored`. Cargo passes that flag to every test binary, and this one has no
    // ignored tests.
    if std::env::args().any(|word| word == "--ignored") {
        return ExitCode::SUCCESS;
    }
    let options = match parse(std::env::args().skip(1)) {
        Ok(options) => options,
        Err(problem) => {
            eprintln!("{problem}");
            return ExitCode::FAILURE;
        }
    };
    // Silence the default panic output. A panic during recovery is caught, and printed with the crash that caused it.
    std::panic::set_hook(Box::new(|_| {}));
    if let Some(replay) = &options.replay {
        return if show(replay) { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    }
    if let Some(number) = options.failing_sync {
        return code(failing::show(options.seed.unwrap_or(0), number));
    }
    if let Some(operations) = options.failing_syncs {
        return code(failing_syncs(options.seed.unwrap_or(0), operations, 1));
    }
    if let Some(count) = options.flips {
        return code(flips(options.seed.unwrap_or(0), count));
    }
    if let Some(count) = options.chains {
        return code(chains(options.seed.unwrap_or(0), count));
    }
    if let Some(count) = options.embedded {
        return code(embedded::check(options.seed.unwrap_or(0), count));
    }
    if options.hunt {
        let limit = Duration::from_secs(options.seconds.unwrap_or(20));
        return code(run_until_failure(limit, options.protocol.as_deref()));
    }
    let crashes = crashes(&options);
    if options.seconds.is_some() || options.runs.is_some() || options.protocol.is_some() {
        return code(crashes);
    }
    let syncs = failing_syncs(0, 400, 5);
    let flips = flips(0, 200);
    code(crashes && syncs && flips && chains(0, 100) && embedded::check(0, 4))
}

fn code(passed: bool) -> ExitCode {
    if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Reruns a workload with a different failing fsync each time, covering one in `every` fsyncs. Prints the failed
/// checks, and returns whether all passed.
fn failing_syncs(seed: u64, operations: u64, every: u64) -> bool {
    let began = Instant::now();
    let outcome = failing::every_sync(seed, operations, every);
    for failure in &outcome.failures {
        println!("FAILED {failure}");
    }
    println!(
        "failing syncs: {} of a run of {} file operations, one in {every}, in {:.1} s, {} failures",
        outcome.syncs,
        outcome.operations,
        began.elapsed().as_secs_f64(),
        outcome.failures.len()
    );
    outcome.failures.is_empty()
}

/// Runs `count` chains of consecutive crashes, with seeds starting at `first`, and returns whether all passed. Prints
/// details if `count` is 1.
fn chains(first: u64, count: u64) -> bool {
    let began = Instant::now();
    let mut failures = 0;
    for seed in first..first + count {
        if let Err(problem) = chains::run(seed, count == 1) {
            println!("FAILED cargo xtask crash --chain {seed}: {problem}");
            failures += 1;
        }
    }
    println!("chains: {count} in {:.1} s, {failures} failures", began.elapsed().as_secs_f64());
    failures == 0
}

/// Corrupts the log's files with single bit flips, and prints a table of the effects. Returns whether the test passed.
fn flips(seed: u64, count: u64) -> bool {
    let began = Instant::now();
    let outcome = flips::run_flips(seed, count);
    for ((kind, effect), count) in &outcome.table {
        let example = match effect {
            flips::Effect::Noticed | flips::Effect::Harmless => "",
            _ => outcome.examples[&(kind.clone(), *effect)].as_str(),
        };
        println!("{kind:<45} {:<16} {count:>8}  {example}", format!("{effect:?}"));
    }
    println!(
        "flips: {} in {:.1} s, {} served or in a panic",
        outcome.table.values().sum::<u64>(),
        began.elapsed().as_secs_f64(),
        outcome.failures()
    );
    outcome.failures() == 0
}

/// Runs checks with successive seeds until one fails or `limit` has passed. Returns true if none failed.
fn run_until_failure(limit: Duration, only: Option<&str>) -> bool {
    let began = Instant::now();
    // Allow running only the chains of consecutive crashes. No other check enables the fault injection that reaches
    // rare branches, such as whole-block writes on an in-memory disk.
    if only == Some("chains") {
        let mut firsts = (0..).step_by(100).take_while(|_| began.elapsed() < limit);
        return firsts.all(|first| chains(first, 100));
    }
    let mut tally = EnumerationStats::default();
    let chosen =
        || PROTOCOLS.iter().filter(|protocol| only.is_none_or(|name| name == protocol.name));
    for seed in 0.. {
        for protocol in chosen() {
            let enough = || began.elapsed() >= limit;
            test_run(protocol, seed, HUNT, &mut tally, &enough);
            if !tally.failures.is_empty() {
                return false;
            }
            if enough() {
                println!("{} crash states, nothing found", tally.states);
                return true;
            }
        }
        if !failing_syncs(seed, 300, 1) {
            return false;
        }
    }
    true
}

/// Runs the power loss tests. The workloads are divided among one thread per CPU core.
fn crashes(options: &Options) -> bool {
    let began = Instant::now();
    let chosen: Vec<&Protocol> = PROTOCOLS
        .iter()
        .filter(|protocol| options.protocol.as_ref().is_none_or(|name| name == protocol.name))
        .collect();
    let threads = std::thread::available_parallelism().map_or(1, |cores| cores.get());
    let threads = threads.min(chosen.len()).max(1);
    let amount = match (options.runs, options.seconds) {
        (Some(runs), _) => Amount::Runs(runs),
        (None, Some(seconds)) => {
            let seconds = seconds as f64 * threads as f64 / chosen.len().max(1) as f64;
            Amount::Time(Duration::from_secs_f64(seconds))
        }
        (None, None) => Amount::States(STATES_ORDINARY),
    };
    let next = AtomicUsize::new(0);
    let work = || {
        let take = || {
            let number = next.fetch_add(1, Ordering::Relaxed);
            Some((number, *chosen.get(number)?))
        };
        let tried = |(number, protocol): (usize, &Protocol)| {
            (number, test_protocol(protocol, options, amount))
        };
        std::iter::from_fn(take).map(tried).collect::<Vec<_>>()
    };
    let mut tallies = std::thread::scope(|scope| {
        let threads: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect::<Vec<_>>()
    });
    tallies.sort_by_key(|(number, _)| *number);
    let tallies: Vec<EnumerationStats> = tallies.into_iter().map(|(_, tally)| tally).collect();
    report(&chosen, &tallies, began.elapsed())
}

/// When to stop testing a workload: after a duration, a number of runs, or a number of crash states.
#[derive(Clone, Copy)]
enum Amount {
    /// Starts new runs until this time has passed.
    Time(Duration),
    /// A fixed number of runs, with the same crash states each time.
    Runs(u64),
    /// Starts new runs until this many crash states were tried.
    States(u64),
}

/// Tests one workload. If a seed is given, it runs only that seed.
fn test_protocol(protocol: &Protocol, options: &Options, amount: Amount) -> EnumerationStats {
    let began = Instant::now();
    let is_late = || matches!(amount, Amount::Time(share) if began.elapsed() >= share);
    let effort = match amount {
        Amount::Time(_) => LONG,
        Amount::Runs(_) => STEADY,
        Amount::States(_) => ORDINARY,
    };
    let mut tally = EnumerationStats::default();
    for seed in options.seed.unwrap_or(options.from).. {
        test_run(protocol, seed, effort, &mut tally, &is_late);
        let is_enough = match amount {
            Amount::Time(_) => is_late(),
            Amount::Runs(runs) => seed + 1 >= options.from + runs,
            Amount::States(states) => tally.states >= states,
        };
        if is_enough || options.seed.is_some() || tally.failures.len() >= 3 {
            break;
        }
    }
    tally
}

/// The limits for the most thorough crash search, used in time-limited runs.
const LONG: SearchLimits = SearchLimits {
    whole_max: 4096,
    sampled: 256,
    in_flight_max: 12,
    deep_once_in: 40,
    inside_once_in: 1,
    moment_once_in: 1,
};

/// Search limits that check a sample of the possible crash states at every step of a run.
const STEADY: SearchLimits = SearchLimits {
    whole_max: 64,
    sampled: 16,
    in_flight_max: 8,
    deep_once_in: 100,
    inside_once_in: 4,
    moment_once_in: 1,
};

/// Limits that try only a few crash states per run, so that there is time for many runs.
const HUNT: SearchLimits = SearchLimits {
    whole_max: 16,
    sampled: 8,
    in_flight_max: 3,
    deep_once_in: 60,
    inside_once_in: 6,
    moment_once_in: 2,
};

/// The default limits of the crash state search. With them, the search takes a few seconds in a debug build.
const ORDINARY: SearchLimits = SearchLimits {
    whole_max: 16,
    sampled: 4,
    in_flight_max: 3,
    deep_once_in: 100,
    inside_once_in: 10,
    moment_once_in: 12,
};

/// Runs `protocol` with one seed, and tests recovery from the disk states that a crash during that run could leave.
fn test_run(
    protocol: &Protocol,
    seed: u64,
    effort: SearchLimits,
    into: &mut EnumerationStats,
    stop: &dyn Fn() -> bool,
) {
    let run = std::panic::catch_unwind(|| (protocol.run)(Random::new(seed)));
    let run = match run {
        Ok(run) => run,
        Err(panic) => {
            let text = enumerate::panic_text(&*panic);
            let failure = enumerate::Failure {
                step: 0,
                fates: String::new(),
                problem: format!("the run itself: {text}"),
            };
            print_failure(protocol, seed, &failure);
            into.failures.push(failure);
            return;
        }
    };
    let mut enumeration = Enumeration::new(&run, effort, seed, stop);
    enumeration.all();
    let tally = enumeration.tally;
    for failure in &tally.failures {
        print_failure(protocol, seed, failure);
    }
    into.traces += tally.traces;
    into.states += tally.states;
    into.disks += tally.disks;
    into.inside_recovery += tally.inside_recovery;
    into.outcomes.extend(tally.outcomes);
    into.failures.extend(tally.failures);
    into.most_in_flight = into.most_in_flight.max(tally.most_in_flight);
}

fn print_failure(protocol: &Protocol, seed: u64, failure: &enumerate::Failure) {
    println!(
        "FAILED {}\n  --replay {}:{seed}:{}:{}",
        failure.problem, protocol.name, failure.step, failure.fates
    );
}

/// Replays the crash given by a `--replay` argument (`protocol:seed:step:fates`), and prints each step.
fn show(text: &str) -> bool {
    let parts: Vec<&str> = text.splitn(4, ':').collect();
    let [name, seed, step, fates] = parts[..] else { return false };
    let Some(protocol) = PROTOCOLS.iter().find(|protocol| protocol.name == name) else {
        return false;
    };
    let (Ok(seed), Ok(step)) = (seed.parse(), step.parse()) else { return false };
    let Some(fates) = enumerate::fates_from_text(fates) else { return false };
    let run = (protocol.run)(Random::new(seed));
    for (number, step) in run.trace.steps().iter().enumerate().take(step + 1) {
        match step {
            headwater_log::TraceStep::Effect(effect) => {
                println!("{number} {}", enumerate::describe(effect));
            }
            headwater_log::TraceStep::Mark(mark) => {
                let mark = &run.marks[*mark as usize];
                println!("{number} {}", if mark.stricter { "promised" } else { "loosened" });
                for (identity, log) in &mark.model.logs {
                    println!(
                        "    {} {}: start {}..={}, durable {}, written {} {:?}",
                        identity.dir_name(),
                        identity.topic_id.0[0],
                        log.start_min,
                        log.start_max,
                        log.durable,
                        log.end(),
                        log.or_empty_at
                    );
                }
            }
            other => println!("{number} {other:?}"),
        }
    }
    let never = || false;
    let effort = SearchLimits { deep_once_in: 1, ..LONG };
    let mut enumeration = Enumeration::new(&run, effort, seed, &never);
    enumeration.replay(step, &fates);
    for failure in &enumeration.tally.failures {
        println!("FAILED {}", failure.problem);
    }
    enumeration.tally.failures.is_empty()
}

fn report(chosen: &[&Protocol], tallies: &[EnumerationStats], took: Duration) -> bool {
    println!(
        "{:<15} {:>7} {:>10} {:>10} {:>10} {:>9} {:>7} {:>8}  about",
        "protocol", "traces", "states", "disks", "inside", "outcomes", "flight", "failures"
    );
    let mut states = 0;
    let mut failures = 0;
    for (protocol, tally) in chosen.iter().zip(tallies) {
        println!(
            "{:<15} {:>7} {:>10} {:>10} {:>10} {:>9} {:>7} {:>8}  {}",
            protocol.name,
            tally.traces,
            tally.states,
            tally.disks,
            tally.inside_recovery,
            tally.outcomes.len(),
            tally.most_in_flight,
            tally.failures.len(),
            protocol.about
        );
        states += tally.states + tally.inside_recovery;
        failures += tally.failures.len();
    }
    println!("{states} crash states in {:.1} s, {failures} failures", took.as_secs_f64());
    failures == 0
}

fn parse(words: impl Iterator<Item = String>) -> Result<Options, String> {
    let mut options = Options::default();
    let mut words = words.peekable();
    while let Some(word) = words.next() {
        let mut value = || words.next().ok_or_else(|| format!("{word} wants a value"));
        let number =
            |text: String| text.parse().map_err(|_| format!("{word} wants a number, not {text}"));
        match word.as_str() {
            "--seconds" => options.seconds = Some(number(value()?)?),
            "--runs" => options.runs = Some(number(value()?)?),
            "--seed" => options.seed = Some(number(value()?)?),
            "--failing-syncs" => options.failing_syncs = Some(number(value()?)?),
            "--failing-sync" => options.failing_sync = Some(number(value()?)?),
            "--flips" => options.flips = Some(number(value()?)?),
            "--chains" => options.chains = Some(number(value()?)?),
            "--embedded" => options.embedded = Some(number(value()?)?),
            "--from" => options.from = number(value()?)?,
            "--hunt" => options.hunt = true,
            "--protocol" => options.protocol = Some(value()?),
            "--replay" => options.replay = Some(value()?),
            // Ignore the arguments that `cargo test` passes to every test program.
            _ => {}
        }
    }
    Ok(options)
}
