//! `cargo xtask release`: every check at full length, one after the other. It takes many hours, so it
//! keeps what has passed and goes on from there after an interruption.

use crate::arguments::Arguments;
use crate::commands;
use crate::steps::{self, Lane, Row, Step};
use anyhow::{Context, Result, bail};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const HELP: &str = "\
cargo xtask release [NAME...] [--again]

  NAME     only these parts; a name runs even if it has passed already
  --again  forgets what has passed on this commit
  --list   the parts and what they run
";

/// A part that takes longer hangs.
const PART_LIMIT: Duration = Duration::from_secs(24 * 60 * 60);

/// Each part and its command line.
const PARTS: &[(&str, &str)] = &[
    ("gate", ".ci/run"),
    // Each test and each round of the gate under its load, to find the unsteady ones.
    ("gate-repeated", "for run in $(seq 20); do .ci/run || exit; done"),
    ("clients", "xtask/interop/install && cargo xtask interop"),
    ("crash", "cargo xtask crash --seconds 3600 --flips 1000000 --operations 50000"),
    ("crash-mutants", "cargo xtask crash --mutants"),
    ("chaos", "cargo xtask chaos --single --rounds 200 --dump"),
    ("chaos-3", "cargo xtask chaos --brokers 3 --rounds 1000 --load 25"),
    ("chaos-5", "cargo xtask chaos --brokers 5 --rounds 300 --load 25"),
    ("chaos-transactions", "cargo xtask chaos --brokers 3 --rounds 200 --load 10 --transactions"),
    // Each of these two simulates about 1,000 hours.
    ("simulate", "cargo xtask simulate --seeds 35000"),
    ("simulate-long", "cargo xtask simulate --seeds 3500 --long"),
    ("simulate-builds", "cargo xtask simulate --seeds 200 --twice --builds"),
    ("simulate-copier", "COPIER_SEEDS=0..200 cargo test --workspace --test copier"),
    ("simulate-mutants", "cargo xtask simulate --mutants"),
    ("fuzz", "cargo install cargo-fuzz --locked && cargo xtask fuzz --seconds 600"),
    ("bench", "cargo xtask bench"),
    ("bench-power-cut", "cargo xtask bench --nodes 3 --power-cut 10"),
    ("bench-coordinator", "cargo xtask bench --nodes 3 --coordinator-kills 100"),
];

/// Runs the parts that are asked for, or all that have not passed on this commit.
///
/// # Errors
///
/// A part failed, or there is none of that name.
pub fn run(arguments: &mut Arguments) -> Result<()> {
    if arguments.flag("--help") {
        print!("{HELP}");
        return Ok(());
    }
    if arguments.flag("--list") {
        for (name, line) in PARTS {
            println!("{name:<18} {line}");
        }
        return Ok(());
    }
    let again = arguments.flag("--again");
    let mut names = Vec::new();
    while let Some(name) = arguments.next_word() {
        if !PARTS.iter().any(|(part, _)| *part == name) {
            bail!("no part `{name}`; `cargo xtask release --list` shows them");
        }
        names.push(name);
    }
    let commit = committed_state()?;
    let folder = commands::target_folder()?.join("release-run").join(&commit);
    if again && folder.exists() {
        std::fs::remove_dir_all(&folder)?;
    }
    std::fs::create_dir_all(&folder)?;
    let mut rows = Vec::new();
    for &(name, line) in PARTS {
        let is_named = names.iter().any(|asked| asked == name);
        if !names.is_empty() && !is_named {
            continue;
        }
        let passed = Passed::at(&folder, name);
        let row = match passed.read(name)? {
            Some(row) if !is_named => row,
            _ => {
                let mut command = Command::new("sh");
                // With CI, a round whose tool is missing fails.
                command.args(["-c", line]).env("CI", "true").current_dir(commands::root()?);
                let limit = Some(PART_LIMIT);
                let step = Step { name, lane: Lane::Tests, after: &[], command, limit };
                let row = steps::run_one(step, &folder)?;
                if committed_state()? != commit {
                    bail!(
                        "the sources have changed while `{name}` ran: its result counts for nothing"
                    );
                }
                passed.write(&row)?;
                row
            }
        };
        rows.push(row);
    }
    steps::print_table(&rows);
    if rows.iter().all(Row::has_passed) { Ok(()) } else { bail!("not every part passed") }
}

/// The commit that the sources are at. A part that has passed on another one counts for nothing.
fn committed_state() -> Result<String> {
    let git = |words: &[&str]| -> Result<String> {
        let mut command = Command::new("git");
        let output = command.args(words).current_dir(commands::root()?).output();
        let output = output.context("starting git")?;
        if !output.status.success() {
            bail!("git {}: {}", words.join(" "), String::from_utf8_lossy(&output.stderr).trim());
        }
        Ok(String::from_utf8(output.stdout)?.trim().to_owned())
    };
    if !git(&["status", "--porcelain"])?.is_empty() {
        bail!("commit your changes first: what passes is kept under the commit's name");
    }
    git(&["rev-parse", "HEAD"])
}

/// The file that tells that a part has passed, and the times it took.
struct Passed(PathBuf);

impl Passed {
    fn at(folder: &Path, name: &str) -> Self {
        Self(folder.join(format!("{name}.passed")))
    }

    fn read(&self, name: &'static str) -> Result<Option<Row>> {
        if !self.0.is_file() {
            return Ok(None);
        }
        let text = std::fs::read_to_string(&self.0)?;
        let seconds: Vec<u64> =
            text.split_whitespace().filter_map(|word| word.parse().ok()).collect();
        // A file that was cut off counts as none.
        Ok(seconds.first().map(|wall| {
            Row::passed(
                name,
                Duration::from_secs(*wall),
                seconds.get(1).map(|cpu| Duration::from_secs(*cpu)),
            )
        }))
    }

    fn write(&self, row: &Row) -> Result<()> {
        if !row.has_passed() {
            if self.0.is_file() {
                std::fs::remove_file(&self.0)?;
            }
            return Ok(());
        }
        let cpu = row.cpu.map_or(String::new(), |cpu| cpu.as_secs().to_string());
        std::fs::write(&self.0, format!("{} {cpu}\n", row.wall.as_secs()))?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_that_has_passed_is_known_and_one_that_fails_later_is_not() {
        let folder = tempfile::tempdir().unwrap();
        let passed = Passed::at(folder.path(), "crash");
        assert!(passed.read("crash").unwrap().is_none());
        let row = Row::passed("crash", Duration::from_secs(61), None);
        passed.write(&row).unwrap();
        let read = passed.read("crash").unwrap().unwrap();
        assert_eq!((read.wall, read.cpu), (row.wall, None));
        let mut command = Command::new("false");
        command.current_dir(folder.path());
        let step = Step { name: "crash", lane: Lane::Tests, after: &[], command, limit: None };
        passed.write(&steps::run_one(step, folder.path()).unwrap()).unwrap();
        assert!(passed.read("crash").unwrap().is_none());
    }
}
