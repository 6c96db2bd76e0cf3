//! Whether the simulation would notice: in a copy of the workspace one bug after the other is planted
//! where the real rule stands, and seeds are run until one fails.
//!
//! The list is `xtask/simulate/mutants.toml`. Nothing of it is known to the simulation, which draws
//! faults and loads as always. An entry only says how many machines its bug needs, and whether it needs long
//! runs, a share group or mirrors: `machines`, else one.

use super::jobs::{self, Ended, Job, Line};
use super::{EXAMPLE, example_of};
use crate::commands;
use crate::mutants::{self, Copy, Mutant};
use anyhow::{Result, bail};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Where the list is.
const LIST: &str = "xtask/simulate/mutants.toml";
/// How far the copy is optimised: what is not found soon takes thousands of runs.
const OPT_LEVEL: u8 = 2;
/// Seeds of the copy without a bug that must all be in order.
const SOUND_SEEDS: u64 = 50;
/// How long they may take.
const SOUND_TIME_MAX: Duration = Duration::from_secs(600);
/// Seeds of each process; more than it gets to.
const SEEDS_MAX: u64 = 1_000_000;

/// Plants every bug whose name contains one of `names`, and looks for each for so long at most.
///
/// # Errors
///
/// One was not noticed, cannot be applied or does not compile, or seeds fail without any.
pub fn run(names: &[String], jobs: u64, time: Duration) -> Result<()> {
    let root = commands::root()?;
    let is_asked = |mutant: &Mutant| {
        names.is_empty() || names.iter().any(|name| mutant.name.contains(name.as_str()))
    };
    let mutants: Vec<Mutant> =
        mutants::list(&root.join(LIST))?.into_iter().filter(is_asked).collect();
    let copy = Copy::make(&root, "simulate-mutants")?;
    println!("{} mutants in {}", mutants.len(), copy.source.display());
    for machines in mutants.iter().map(machines_of).collect::<BTreeSet<_>>() {
        let program = build(&copy, machines)?;
        let (found, runs) =
            hunt(&program, machines, jobs, SOUND_SEEDS.div_ceil(jobs), SOUND_TIME_MAX)?;
        match found {
            Some(found) => bail!("seeds fail without any change: {found}"),
            None if runs < SOUND_SEEDS => bail!("only {runs} seeds were run without any change"),
            None => println!("sound    {runs} seeds without any change, machines: {machines}"),
        }
    }
    mutants::try_all(&copy, &mutants, |mutant| {
        let program = build(&copy, machines_of(mutant))?;
        let began = Instant::now();
        let (found, runs) = hunt(&program, machines_of(mutant), jobs, SEEDS_MAX, time)?;
        let seconds = began.elapsed().as_secs();
        if found.is_none() {
            println!("  {runs} seeds in {seconds} s");
        }
        Ok(found.map(|found| format!("after {runs} seeds and {seconds} s: {found}")))
    })
}

fn machines_of(mutant: &Mutant) -> &str {
    mutant.field("machines").unwrap_or("1")
}

/// Builds the program that runs such seeds, and returns its path.
fn build(copy: &Copy, machines: &str) -> Result<PathBuf> {
    let example = example_of(&jobs::options_of(machines));
    let mut command = copy.cargo(&["build", "--release", "--quiet"], OPT_LEVEL)?;
    // As in the profile `simulate`: rare branches are taken.
    command.args(EXAMPLE).arg(example).env("CARGO_PROFILE_RELEASE_DEBUG_ASSERTIONS", "true");
    mutants::build(command)?;
    Ok(copy.built(&format!("examples/{example}")))
}

/// Runs seeds until one fails; what was found, and how many were run.
fn hunt(
    program: &Path,
    machines: &str,
    jobs: u64,
    seeds: u64,
    time: Duration,
) -> Result<(Option<String>, u64)> {
    let until = Instant::now() + time;
    let each = (0..jobs).map(|number| {
        let from = number * SEEDS_MAX;
        Job { from, seeds, minutes: None, words: jobs::options_of(machines) }
    });
    let mut running = jobs::start(program, each.collect())?;
    let mut runs = 0;
    loop {
        match running.next(Some(until))? {
            Some(Line::Ran) => runs += 1,
            Some(Line::Told(block)) => {
                let first = block.lines().next().unwrap_or_default();
                return Ok((Some(first.chars().take(200).collect()), runs));
            }
            Some(Line::Ended(Ended { seed, summed: false, .. })) => {
                return Ok((Some(format!("seed {seed} ends the program")), runs));
            }
            Some(Line::Sum(_) | Line::Ended(_)) => {}
            None => return Ok((None, runs)),
        }
    }
}
