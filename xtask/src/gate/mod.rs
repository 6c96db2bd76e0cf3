//! The gate: everything that a change must pass. `.ci/run` installs what the steps need and calls this.
//!
//! The gate looks for regressions, so it does the same on every run of a commit: all seeds are fixed.
//! `cargo xtask explore` draws new ones, and `cargo xtask release` runs what takes too long here.

pub mod ignored;
mod inputs;
mod list;

use crate::arguments::Arguments;
use crate::commands;
use crate::steps::{self, Cached, Row, Step, clock};
use anyhow::{Context, Result, bail, ensure};
use inputs::Workspace;
use list::Check;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const HELP: &str = "\
.ci/run [--all] [--only NAMES] [--list]
cargo xtask gate [OPTIONS]

  --all                skip no step
  --only NAME[,NAME]   only these steps, and those that they need
  --list               print each step and whether it would be skipped
  --results DIR        record passed steps here, and skip those whose inputs are unchanged. .ci/run sets it
  --minutes M          the budget: the closing line tells when the run took longer
  --start 'W U S'      what came before: seconds on the clock, and of processor time of programs and
                       of the system, as bash's `time` tells them with TIMEFORMAT='%R %U %S'
";

/// Runs all steps.
///
/// # Errors
///
/// A step failed.
pub fn run(arguments: &mut Arguments) -> Result<()> {
    if arguments.flag("--help") {
        print!("{HELP}");
        return Ok(());
    }
    let minutes: Option<u64> =
        arguments.value("--minutes")?.map(|text| text.parse()).transpose()?;
    let start = arguments.value("--start")?.map(|text| start_row(&text)).transpose()?;
    let results = arguments.value("--results")?.map(PathBuf::from);
    let only = arguments.value("--only")?;
    let (is_forced, only_lists) = (arguments.flag("--all"), arguments.flag("--list"));
    arguments.finish()?;

    let mut checks = list::own()?;
    checks.extend(list::foreign()?);
    if let Some(results) = results {
        attach_records(&mut checks, &results, is_forced)?;
    }
    let mut steps: Vec<Step> = checks.into_iter().map(|check| check.step).collect();
    if let Some(names) = only {
        keep_only(&mut steps, names.split(',').collect())?;
    }
    if only_lists {
        for step in &steps {
            println!("{:<26} {}", step.name, if step.is_skipped() { "skipped" } else { "runs" });
        }
        return Ok(());
    }
    let began = Instant::now();
    let before = start.map_or(Duration::ZERO, |row| row.wall);
    play(start.into_iter().collect(), steps)?;
    let took = before + began.elapsed();
    match minutes {
        Some(minutes) if took > Duration::from_secs(60 * minutes) => {
            println!("the gate took {}, longer than its {minutes} minutes", clock(took));
        }
        _ => println!("the gate took {}", clock(took)),
    }
    Ok(())
}

/// Runs the steps that need no foreign client.
///
/// # Errors
///
/// A step failed.
pub fn run_own() -> Result<()> {
    play(Vec::new(), list::own()?.into_iter().map(|check| check.step).collect())
}

fn play(before: Vec<Row>, steps: Vec<Step>) -> Result<()> {
    let logs = commands::target_folder()?.join("gate");
    if steps::run(before, steps, &logs)? {
        return Ok(());
    }
    bail!("not every step passed; their output is above, and in {}", logs.display())
}

/// Names the record of each step that may be skipped, by the hash of its command and inputs.
fn attach_records(checks: &mut [Check], results: &Path, is_forced: bool) -> Result<()> {
    std::fs::create_dir_all(results)?;
    let workspace = Workspace::read()?;
    for Check { step, inputs } in checks {
        let Some(inputs) = inputs else { continue };
        let key = workspace.key(&format!("{:?}", step.command), inputs)?;
        step.cached = Some(Cached { record: results.join(key), is_forced });
    }
    Ok(())
}

/// Keeps the named steps, and those that they need.
fn keep_only(steps: &mut Vec<Step>, mut names: Vec<&str>) -> Result<()> {
    for name in &names {
        let is_known = steps.iter().any(|step| step.name == *name);
        ensure!(is_known, "no step `{name}`; --list shows them");
    }
    for step in steps.iter().rev() {
        if names.contains(&step.name) {
            names.extend(step.after);
        }
    }
    steps.retain(|step| names.contains(&step.name));
    Ok(())
}

/// Parses the output of bash's `time` for the programs that ran before the gate.
fn start_row(text: &str) -> Result<Row> {
    let seconds: Result<Vec<f64>, _> = text.split_whitespace().map(str::parse).collect();
    match seconds.with_context(|| format!("--start {text}"))?.as_slice() {
        &[wall, user, system] if wall >= 0.0 && user >= 0.0 && system >= 0.0 => Ok(Row::passed(
            "start",
            Duration::from_secs_f64(wall),
            Some(Duration::from_secs_f64(user + system)),
        )),
        _ => bail!("--start {text}: three times are wanted"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_times_of_bash_become_a_row() {
        assert!(start_row("1.5 2.0 0.25").is_ok());
        for wrong in ["", "1 2", "1 2 x", "1 2 3 4", "-1 2 3"] {
            assert!(start_row(wrong).is_err(), "{wrong}");
        }
    }
}
