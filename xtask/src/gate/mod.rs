//! The steps of `.ci/run`: those that each change must pass, and those of an area.
//!
//! The gate looks for regressions, so it does the same on every run of a commit: all seeds are fixed.
//! `cargo xtask explore` draws new ones, and `cargo xtask release` runs what takes too long here.

mod areas;
mod every_change;
pub mod ignored;

pub use areas::Area;
pub use every_change::clippy;

use crate::arguments::Arguments;
use crate::commands;
use crate::steps::{self, Lane, Row, Step, clock};
use anyhow::{Context, Result, bail, ensure};
use std::process::Command;
use std::time::{Duration, Instant};

const HELP: &str = "\
.ci/run [AREA...] [--only NAMES] [--list]
cargo xtask gate [AREA...] [OPTIONS]

Without an area it runs what each change must pass.

  AREA                 the other checks of broker, clients, connect, sql, services or packaging; or of all
  --only NAME[,NAME]   only these steps, and those that they need
  --list               print the steps' names
  --start 'W U S'      what came before: seconds on the clock, and of processor time of programs and
                       of the system, as bash's `time` tells them with TIMEFORMAT='%R %U %S'
";

/// A step that takes longer hangs. It fails, so that the run ends and shows the step's output.
const STEP_LIMIT: Duration = Duration::from_secs(90 * 60);

/// Runs the steps.
///
/// # Errors
///
/// A step failed.
pub fn run(arguments: &mut Arguments) -> Result<()> {
    if arguments.flag("--help") {
        print!("{HELP}");
        return Ok(());
    }
    let start = arguments.value("--start")?.map(|text| start_row(&text)).transpose()?;
    let (only, only_lists) = (arguments.value("--only")?, arguments.flag("--list"));
    let mut chosen = Vec::new();
    while let Some(word) = arguments.next_word() {
        let before = chosen.len();
        chosen.extend(Area::ALL.into_iter().filter(|area| word == "all" || word == area.name()));
        ensure!(chosen.len() > before, "no area `{word}`\n\n{HELP}");
    }

    let mut steps = if chosen.is_empty() { every_change::steps()? } else { areas::steps(&chosen)? };
    if let Some(names) = only {
        keep_only(&mut steps, names.split(',').collect())?;
    }
    if only_lists {
        steps.iter().for_each(|step| println!("{}", step.name));
        return Ok(());
    }
    let (began, logs) = (Instant::now(), commands::target_folder()?.join("gate"));
    let has_passed = steps::run(start.into_iter().collect(), steps, &logs)?;
    let took = start.map_or(Duration::ZERO, |row| row.wall) + began.elapsed();
    println!("the run took {}", clock(took));
    ensure!(has_passed, "not every step passed; their output is above, and in {}", logs.display());
    Ok(())
}

fn step(name: &'static str, lane: Lane, after: &'static [&'static str], command: Command) -> Step {
    Step { name, lane, after, command, limit: Some(STEP_LIMIT) }
}

/// This program with another chore.
fn chore(words: &[&str]) -> Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(words).current_dir(commands::root()?);
    Ok(command)
}

/// A script of the checkout.
fn script(path: &str, words: &[&str]) -> Result<Command> {
    let root = commands::root()?;
    let mut command = Command::new(root.join(path));
    command.args(words).current_dir(root);
    Ok(command)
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
