//! `cargo xtask explore`: looks for new bugs where the gate, whose seeds are fixed, cannot find any.
//!
//! A finding is printed with the command that shows it again. Its seed joins the fixed ones together with
//! the cure: a simulated run in `xtask/simulate/ledger.md`, the rest as a test beside the code.

use crate::arguments::Arguments;
use crate::commands;
use anyhow::{Context, Result, bail};
use std::process::Command;
use std::time::{Duration, Instant};

/// Searches among which the time is divided.
const SEARCHES: u64 = 6;

/// The test programs that draw their cases, besides the libraries' own.
const PROPERTY_TESTS: [&str; 5] = ["agreement", "coordinator", "group", "log", "protocol"];

/// Simulated runs: more than there is ever time for.
const SEEDS_MAX: &str = "1000000";

/// Draws new seeds for as long as `--minutes` says.
///
/// # Errors
///
/// Something was found, or a search cannot be started.
pub fn run(arguments: &mut Arguments) -> Result<()> {
    let minutes = arguments.value("--minutes")?.context("say `--minutes N`")?;
    let minutes: u64 = minutes.parse().with_context(|| format!("--minutes {minutes}"))?;
    arguments.finish()?;
    let seed = commands::seed_from_clock();
    let (seed_text, share) = (seed.to_string(), Duration::from_secs(60 * minutes / SEARCHES));
    let seconds = share.as_secs().max(1).to_string();
    let share_minutes = (minutes / SEARCHES).max(1).to_string();
    let chore = |words: &[&str]| -> Result<()> {
        commands::run(Command::new(std::env::current_exe()?).args(words))
    };
    let chaos = |words: &[&str]| {
        chore(&[&["chaos", "--seed", &seed_text, "--minutes", &share_minutes], words].concat())
    };
    let simulate = |words: &[&str]| {
        let seeds = ["simulate", "--seeds", SEEDS_MAX, "--from", &seed_text];
        chore(&[&seeds, &["--minutes", &share_minutes][..], words].concat())
    };
    let searches = [
        ("property tests", property_tests(seed, share)),
        ("simulation", simulate(&[])),
        ("long simulation", simulate(&["--long"])),
        ("crash states", chore(&["crash", "--from", &seed_text, "--seconds", &seconds])),
        ("chaos", chaos(&["--single"])),
        ("chaos of a cluster", chaos(&["--brokers", "3", "--load", "10", "--transactions"])),
    ];
    let mut found = Vec::new();
    for (name, outcome) in searches {
        if let Err(error) = outcome {
            println!("{name}: {error:#}");
            found.push(name);
        }
    }
    if found.is_empty() { Ok(()) } else { bail!("found something: {}", found.join(", ")) }
}

/// Runs the tests that draw their cases again and again, each time with another seed.
fn property_tests(first_seed: u64, time: Duration) -> Result<()> {
    let began = Instant::now();
    for seed in first_seed.. {
        let seeds = format!("{seed}..{}", seed + 1);
        println!("PROPTEST_RNG_SEED={seed} COPIER_SEEDS={seeds} CONSUMER_SEEDS={seeds}");
        let mut command = commands::cargo(&["test", "--quiet", "--workspace", "--lib"])?;
        command.args(PROPERTY_TESTS.iter().flat_map(|name| ["--test", name]));
        commands::run(command.env("PROPTEST_RNG_SEED", seed.to_string()))?;
        let mut command = crate::test::command("headwater-simulation")?;
        command.args(["--quiet", "--test=simulation", "--", "copier::", "consumer_calls::"]);
        commands::run(command.env("COPIER_SEEDS", &seeds).env("CONSUMER_SEEDS", &seeds))?;
        if began.elapsed() >= time {
            break;
        }
    }
    Ok(())
}
