//! `cargo xtask crash`: power cuts, failing syncs and flipped bits against the log's storage, by
//! the million; `--mutants`: whether that would notice if the log's order of steps were wrong.
//!
//! The work is done by `crates/log/tests/crash`; here it is built optimised and run.

mod mutants;

use crate::arguments::Arguments;
use crate::commands;
use anyhow::Result;

const HELP: &str = "\
cargo xtask crash [OPTIONS]

  --seconds 150      how long crash states are tried, on all cores
  --runs N           instead: the crash states of the first N runs of each protocol, as the gate does it
  --from S           begins with that run of each protocol, and seeds the failing syncs, the flips and the chains
  --protocol NAME    only that one
  --seed S           only that run of each protocol
  --replay STATE     shows one crash state in detail, as a finding names it
  --flips 100000     bits that are flipped afterwards
  --chains 2000      chains of several crashes that are tried afterwards
  --chain S          shows one chain in detail, as a finding names it
  --embedded 200     runs of the embedded log that are cut at every step, and then damaged
  --operations 10000 file operations of the run of which every sync fails once
  --mutants          takes one sync or one order after the other out of a copy of the log, and
                     demands that each is noticed
  --only NAME        only the mutants whose name contains this
  --mutant-seconds 20  how long crash states of a mutant are tried at most
";

/// Runs it.
///
/// # Errors
///
/// Something was lost, or a mutant was not noticed.
pub fn run(arguments: &mut Arguments) -> Result<()> {
    if arguments.flag("--help") {
        print!("{HELP}");
        return Ok(());
    }
    if arguments.flag("--mutants") {
        let only = arguments.value("--only")?;
        let seconds = arguments.value("--mutant-seconds")?.map_or(Ok(20), |text| text.parse())?;
        arguments.finish()?;
        return mutants::run(only.as_deref(), seconds);
    }
    if let Some(state) = arguments.value("--replay")? {
        arguments.finish()?;
        return test(&["--replay".to_owned(), state]);
    }
    if let Some(seed) = arguments.value("--chain")? {
        arguments.finish()?;
        return test(&["--chains", "1", "--seed", &seed].map(String::from));
    }
    let chains: u64 = arguments.value("--chains")?.map_or(Ok(2_000), |text| text.parse())?;
    let seconds: u64 = arguments.value("--seconds")?.map_or(Ok(150), |text| text.parse())?;
    let runs = arguments.value("--runs")?;
    let from = arguments.value("--from")?;
    let flips: u64 = arguments.value("--flips")?.map_or(Ok(100_000), |text| text.parse())?;
    let operations: u64 =
        arguments.value("--operations")?.map_or(Ok(10_000), |text| text.parse())?;
    let embedded: u64 = arguments.value("--embedded")?.map_or(Ok(200), |text| text.parse())?;
    let protocol = arguments.value("--protocol")?;
    let seed = arguments.value("--seed")?;
    arguments.finish()?;
    let mut crashes = match runs {
        Some(runs) => vec!["--runs".to_owned(), runs],
        None => vec!["--seconds".to_owned(), seconds.to_string()],
    };
    for (name, value) in [("--protocol", &protocol), ("--seed", &seed), ("--from", &from)] {
        crashes.extend(value.iter().flat_map(|value| [name.to_owned(), value.clone()]));
    }
    test(&crashes)?;
    if protocol.is_none() && seed.is_none() {
        let seed = from.unwrap_or_else(|| "0".to_owned());
        for (name, count) in [
            ("--failing-syncs", operations),
            ("--flips", flips),
            ("--chains", chains),
            ("--embedded", embedded),
        ] {
            test(&[name.to_owned(), count.to_string(), "--seed".to_owned(), seed.clone()])?;
        }
    }
    Ok(())
}

fn test(words: &[String]) -> Result<()> {
    let mut command = commands::cargo(&[
        "test",
        "--profile",
        "simulate",
        "--locked",
        "--quiet",
        "--workspace",
        "--test",
        "crash",
        "--",
    ])?;
    commands::run(command.args(words))
}
