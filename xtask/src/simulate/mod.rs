//! `cargo xtask simulate`: a whole broker and its clients on virtual time, seed by seed; `--mutants`:
//! whether that would notice if the broker were wrong.
//!
//! A program of `crates/simulation` or `crates/tests/mirror-simulation` runs a range of seeds in one thread. This module
//! builds it, and runs it in as many processes as there are cores.

mod builds;
mod jobs;
mod ledger;
mod museum;
mod sums;

use crate::arguments::Arguments;
use crate::commands;
use anyhow::{Context, Result, bail};
use jobs::{Ended, Job, Line};
use std::path::PathBuf;
use std::time::{Duration, Instant};
use sums::Sums;

const HELP: &str = "\
cargo xtask simulate [OPTIONS]

  --seeds 100     how many runs
  --from 0        the first seed
  --machines N    so many machines in each run (default: the seed draws 1, 3 or 5)
  --calm          without faults
  --long          ten times as long, under a light load
  --shares        with a share group, in place of most other clients
  --balancer      with the balancer on
  --balancing     each seed with the balancer on and off, under an operator; the seed draws the machines
  --mirrors       two clusters with mirrors and tiered storage, and an operator; the seed draws the machines
  --copies        with --mirrors: most of the operator's steps concern a copy of a cluster
  --without K     without faults of these kinds, for example Kill,Rot
  --with K        only the seeds that draw a fault of this kind
  --part D        only the first D-th part of each run's faults
  --minutes M     begin no run after so many minutes
  --jobs J        processes among which the seeds are divided (default: as many as cores)
  --twice         run each seed twice: if the runs differ, fail and name the first event that does
  --expect HASH   the hash that a single seed had: another one means that the seed comes from other sources
  --shrink        leave out the machines, faults and clients that a failing seed does not need
  --trace         print every event (of a single seed)
  --machine N     with --trace: leave out the events of other machines (the first is 0)
  --builds        a few seeds also in the debug build: the hashes must be those of the optimised build
  --ledger        only the seeds that once found a bug, as xtask/simulate/ledger.md lists them
  --mutants [NAME...]  plants one bug after the other in a copy of the broker, and demands that each
                  is noticed; with names, only those whose own contains one of them
  --mutant-seconds 600  how long a bug is looked for at most
";

/// Cargo's options for building a program that runs seeds. Its name follows.
const EXAMPLE: [&str; 3] = ["--locked", "--workspace", "--example"];

/// The option that selects the runs with two clusters.
const MIRRORS: &str = "--mirrors";

/// The option that selects the runs with the balancer on and off.
const BALANCING: &str = "--balancing";

/// The name of the program that runs seeds with these options.
fn example_of(words: &[String]) -> &'static str {
    let has = |option| words.iter().any(|word| word == option);
    if has(MIRRORS) {
        "mirrors"
    } else if has(BALANCING) {
        "balancing"
    } else {
        "simulate"
    }
}

/// The options of the command.
struct Options {
    seeds: u64,
    from: u64,
    minutes: Option<u64>,
    jobs: u64,
    /// Words that are handed on as they are.
    words: Vec<String>,
    builds: bool,
}

/// Runs it.
///
/// # Errors
///
/// A seed failed, or a mutant was not noticed.
pub fn run(arguments: &mut Arguments) -> Result<()> {
    if arguments.flag("--help") {
        print!("{HELP}");
        return Ok(());
    }
    let number = |arguments: &mut Arguments, name: &str| -> Result<Option<u64>> {
        let value = arguments.value(name)?;
        value.map(|text| text.parse().with_context(|| format!("{name} {text}"))).transpose()
    };
    let cores = std::thread::available_parallelism().map_or(1, |cores| cores.get() as u64);
    let jobs = number(arguments, "--jobs")?.unwrap_or(cores).max(1);
    if arguments.flag("--mutants") {
        let time = number(arguments, "--mutant-seconds")?.unwrap_or(600);
        let mut names = Vec::new();
        while let Some(name) = arguments.next_word() {
            names.push(name);
        }
        return museum::run(&names, jobs, Duration::from_secs(time));
    }
    if arguments.flag("--ledger") {
        arguments.finish()?;
        return ledger::run();
    }
    let seeds = number(arguments, "--seeds")?.unwrap_or(100);
    let (from, minutes) = (number(arguments, "--from")?, number(arguments, "--minutes")?);
    let handed_on =
        ["--twice", "--shrink", "--trace", "--calm", "--long", "--shares", "--balancer", MIRRORS];
    let words =
        handed_on.into_iter().chain(["--copies", BALANCING]).filter(|word| arguments.flag(word));
    let mut words: Vec<String> = words.map(str::to_owned).collect();
    for name in ["--machines", "--machine", "--part", "--with", "--without", "--expect"] {
        if let Some(value) = arguments.value(name)? {
            words.extend([name.to_owned(), value]);
        }
    }
    let builds = arguments.flag("--builds");
    arguments.finish()?;
    // A trace of several processes at once is of no use to anybody.
    let is_traced = words.iter().any(|word| word == "--trace");
    let jobs = if is_traced { 1 } else { jobs.min(seeds.max(1)) };
    let options = Options { seeds, from: from.unwrap_or(0), minutes, jobs, words, builds };
    let program = build(example_of(&options.words))?;
    if options.builds {
        builds::compare(&program, options.from, &options.words)?;
    }
    simulate(&program, &options)
}

/// If no run ends for so long, one hangs. Shrinking a seed takes minutes.
const SILENCE_MAX: Duration = Duration::from_secs(30 * 60);

/// Builds the example, optimised and with its debug assertions; where it lies.
fn build(example: &str) -> Result<PathBuf> {
    let mut command = commands::cargo(&["build", "--profile", "simulate"])?;
    commands::run(command.args(EXAMPLE).arg(example))?;
    Ok(commands::target_folder()?.join("simulate/examples").join(example))
}

fn simulate(program: &std::path::Path, options: &Options) -> Result<()> {
    let jobs = divide(options);
    println!("{} seeds from {} on, {} at once", options.seeds, options.from, jobs.len());
    let began = Instant::now();
    let mut sums = Sums::default();
    let mut lost = Vec::new();
    let mut running = jobs::start(program, jobs)?;
    while let Some(line) = running.next(Some(Instant::now() + SILENCE_MAX))? {
        match line {
            Line::Told(block) => print!("{block}"),
            Line::Sum(text) => sums.add(&text),
            // Only to know how far each of them has come.
            Line::Ran => {}
            Line::Ended(Ended { seed, failed, summed }) => {
                sums.failed |= failed;
                if !summed {
                    println!(
                        "seed {seed} ends the program\n  cargo xtask simulate --seeds 1 --from {seed} {}",
                        options.words.join(" ")
                    );
                    lost.push(seed);
                }
            }
        }
    }
    if !running.has_ended() {
        let seeds = running.open_seeds();
        bail!(
            "the seeds {seeds:?} have no result after {SILENCE_MAX:?}; `--trace` shows where a run hangs"
        );
    }
    println!("{}", sums.tell(began.elapsed()));
    if sums.failed || !lost.is_empty() {
        bail!("not every seed is in order");
    }
    Ok(())
}

/// Neighbouring seeds to each process.
fn divide(options: &Options) -> Vec<Job> {
    let (share, rest) = (options.seeds / options.jobs, options.seeds % options.jobs);
    let mut from = options.from;
    let jobs = (0..options.jobs).map(|number| {
        let seeds = share + u64::from(number < rest);
        let job = Job { from, seeds, minutes: options.minutes, words: options.words.clone() };
        from = from.saturating_add(seeds);
        job
    });
    jobs.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_seed_is_in_one_job() {
        let (seeds, from, jobs) = (11, 5, 3);
        let options = Options { seeds, from, minutes: None, jobs, words: vec![], builds: false };
        let ranges: Vec<_> = divide(&options).iter().map(|job| (job.from, job.seeds)).collect();
        assert_eq!(ranges, [(5, 4), (9, 4), (13, 3)]);
    }
}
