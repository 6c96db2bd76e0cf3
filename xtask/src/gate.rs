//! The gate: everything that a change must pass. `.ci/run` installs what the steps need and calls this.
//!
//! The gate looks for regressions, so it does the same on every run of a commit: all seeds are fixed.
//! `cargo xtask explore` draws new ones, and `cargo xtask release` runs what takes too long here.

use crate::arguments::Arguments;
use crate::commands;
use crate::steps::{self, Lane, Row, Step, clock};
use anyhow::{Context, Result, bail};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

const HELP: &str = "\
cargo xtask gate [OPTIONS]

  --minutes M          the budget: the closing line tells when the run took longer
  --start 'W U S'      what came before: seconds on the clock, and of processor time of programs and
                       of the system, as bash's `time` tells them with TIMEFORMAT='%R %U %S'
";

/// A step that takes longer hangs. It fails, so that the run ends and shows the step's output.
const STEP_LIMIT: Duration = Duration::from_secs(45 * 60);

/// Apache Kafka and its tools live only seconds here. Without Java's optimising compiler they need half the processor time.
const SHORT_LIVED_JAVA: (&str, &str) = ("JDK_JAVA_OPTIONS", "-XX:TieredStopAtLevel=1");

/// The seed of all property tests.
const PROPERTY_SEED: &str = "20241223";

/// Simulated runs: the step's name, the machines, the first seed, the number of seeds, and further options. With
/// `--twice` each seed is run again and compared.
const SIMULATIONS: [(&str, &str, &str, &str, &[&str]); 6] = [
    ("simulate 1", "1", "10", "50", &[]),
    ("simulate 3", "3", "10", "40", &[]),
    ("simulate 5", "5", "50", "10", &[]),
    ("simulate 3 long", "3", "0", "4", &["--long"]),
    ("simulate 1 twice", "1", "0", "10", &["--twice"]),
    ("simulate 3 twice", "3", "0", "10", &["--twice"]),
];

/// Runs of each protocol of the log whose crash states are tried.
const CRASH_RUNS: &str = "2";

/// Bits that are flipped in files of a log.
const CRASH_FLIPS: &str = "20000";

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
    arguments.finish()?;
    let mut steps = own_steps()?;
    steps.extend(foreign_steps()?);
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
    play(Vec::new(), own_steps()?)
}

fn play(before: Vec<Row>, steps: Vec<Step>) -> Result<()> {
    if steps::run(before, steps, &commands::target_folder()?.join("gate"))? {
        return Ok(());
    }
    bail!("not every step passed; their output is above, and in target/gate")
}

/// What bash's `time` printed of the programs that ran before the gate.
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

fn step(name: &'static str, lane: Lane, after: &'static [&'static str], command: Command) -> Step {
    Step { name, lane, after, command, limit: Some(STEP_LIMIT) }
}

/// This program with another chore.
fn chore(words: &[&str]) -> Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(words).current_dir(commands::root()?);
    Ok(command)
}

/// The optimised build stands before the other builds of its lane, because two lanes wait for it. It takes longer than the tests'
/// build, so clippy does not lock the folder of debug builds before the tests have begun. The simulator is built apart, so that
/// the foreign clients need not wait for it.
fn own_steps() -> Result<Vec<Step>> {
    let cores = |name, after, command| step(name, Lane::Cores, after, command);
    let search = |name, command| step(name, Lane::Searches, &["optimised build"], command);
    let cargo = commands::cargo;
    let mut docs = cargo(&["doc", "--workspace", "--no-deps", "--locked", "--quiet"])?;
    docs.arg("--all-features");
    docs.env("RUSTDOCFLAGS", "-D warnings");
    let clippy = ["clippy", "--workspace", "--all-targets", "--locked", "--", "-D", "warnings"];
    // Whether each library's package is complete; the other steps build what it holds.
    let packages = ["package", "--workspace", "--no-verify", "--allow-dirty", "--quiet"];
    // The fuzz targets have a lock file of their own, which must follow the crates' dependencies.
    let fuzz_lock = ["update", "--manifest-path", "fuzz/Cargo.toml", "--workspace", "--locked"];
    let mut tests = cargo(&["test", "--workspace", "--locked", "--no-fail-fast"])?;
    tests.env("PROPTEST_RNG_SEED", PROPERTY_SEED);
    let programs = ["--bin", "headwater-broker", "--bin", "headwater", "--test", "crash"];
    let sound: &[&str] = &["format", "style", "generated code"];
    let mut steps = vec![
        cores("format", &[], cargo(&["fmt", "--all", "--check"])?),
        cores("style", &[], chore(&["tidy"])?),
        cores("generated code", &[], chore(&["codegen", "--check"])?),
        cores("fuzz lock", &[], cargo(&fuzz_lock)?),
        step(
            "test build",
            Lane::Tests,
            sound,
            cargo(&["test", "--workspace", "--locked", "--no-run"])?,
        ),
        step("tests", Lane::Tests, &["test build"], tests),
        cores("optimised build", sound, optimised_build(&programs)?),
        cores("clippy", sound, cargo(&clippy)?),
        cores("docs", sound, docs),
        cores("released API", sound, chore(&["api"])?),
        cores("packages", sound, cargo(&packages)?),
        search("simulator build", optimised_build(&["--example", "simulate"])?),
        search("crash", chore(&["crash", "--runs", CRASH_RUNS, "--flips", CRASH_FLIPS])?),
    ];
    for (name, machines, from, seeds, options) in SIMULATIONS {
        let mut command =
            chore(&["simulate", "--machines", machines, "--from", from, "--seeds", seeds])?;
        command.args(options);
        steps.push(search(name, command));
    }
    // It uses one core, so it runs beside the other seeds.
    steps.push(cores("simulate ledger", &["simulator build"], chore(&["simulate", "--ledger"])?));
    Ok(steps)
}

/// The profile of the simulator is optimised and has debug assertions, which see what real clients do.
/// `targets` must name a test or an example. Otherwise cargo chooses other features, and builds the crates again.
fn optimised_build(targets: &[&str]) -> Result<Command> {
    commands::cargo(
        &[&["build", "--profile", "simulate", "--locked", "--workspace"], targets].concat(),
    )
}

fn foreign_steps() -> Result<Vec<Step>> {
    let install = Command::new(commands::root()?.join("xtask/interop/install"));
    let built = commands::target_folder()?;
    let path = |name: &str| -> Result<String> {
        let path: &Path = &built.join(name);
        Ok(path.to_str().context("the build folder's name is no text")?.to_owned())
    };
    let (broker, cli) = (path("simulate/headwater-broker")?, path("simulate/headwater")?);
    let mut interop = chore(&["interop", "--bounded", "--broker", &broker, "--cli", &cli])?;
    // The tests' build has made this one. Its many libraries are too costly to build twice.
    interop.args(["--platform", &path("debug/headwater-platform")?]).envs([SHORT_LIVED_JAVA]);
    let instructions = chore(&["instructions", "--broker", &broker])?;
    // The ignored tests start Apache Kafka and other servers. The oracle of groups needs one that a person has prepared.
    let mut ignored =
        commands::cargo(&["test", "--workspace", "--locked", "--no-fail-fast", "--tests"])?;
    ignored.args(["--", "--ignored", "--skip", "answers_are_those_of_apache_kafka"]);
    ignored.envs([SHORT_LIVED_JAVA]);
    let lint = Command::new(commands::root()?.join("xtask/lint/run"));
    let mut browser = Command::new("npm");
    browser.args(["test", "--silent"]).current_dir(commands::root()?.join("crates/console/web"));
    browser
        .envs([("PLATFORM", path("debug/headwater-platform")?), ("CLI", path("debug/headwater")?)]);
    browser.envs([SHORT_LIVED_JAVA]);
    let needed = &["foreign tools", "optimised build", "test build"];
    Ok(vec![
        step("foreign tools", Lane::Clients, &[], install),
        step("scripts", Lane::Clients, &["foreign tools"], lint),
        step("tests on Kafka", Lane::Tests, &["foreign tools", "test build"], ignored),
        step("console", Lane::Tests, &["foreign tools", "test build"], browser),
        step("foreign clients", Lane::Clients, needed, interop),
        step("instructions", Lane::Clients, needed, instructions),
    ])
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
