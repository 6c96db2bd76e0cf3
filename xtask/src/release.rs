//! `cargo xtask release`: every check at full length, one after the other. It takes many hours, so it
//! keeps what has passed and goes on from there after an interruption.

use crate::arguments::Arguments;
use crate::commands;
use crate::steps::{self, Lane, Row, Step};
use anyhow::{Result, bail};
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
    ("area-broker", ".ci/run broker"),
    ("area-clients", ".ci/run clients"),
    ("area-connect", ".ci/run connect"),
    ("area-sql", ".ci/run sql"),
    ("area-services", ".ci/run services"),
    ("area-packaging", ".ci/run packaging"),
    ("packages", "cargo xtask packages"),
    ("seeds", "FULL_SEEDS=1 GROUP_SEEDS=12 cargo test --workspace --locked"),
    ("properties", "PROPTEST_CASES=256 cargo test --workspace --locked --test log --test group"),
    ("clients", "xtask/interop/install && cargo xtask interop"),
    (
        "console-on-kafka",
        "xtask/interop/install && cargo build --locked && npm test --prefix crates/services/console/web -- --project kafka",
    ),
    ("docs", "RUSTDOCFLAGS=-Dwarnings cargo doc --workspace --no-deps --all-features --locked"),
    ("features", "cargo xtask features --each"),
    (
        "oldest-rust",
        concat!(
            "rustup run --install ",
            env!("CARGO_PKG_RUST_VERSION"),
            " cargo check --workspace --locked"
        ),
    ),
    (
        "install-archive",
        "rm -rf target/archive && cargo xtask dist --out target/archive && xtask/tools/installed archive target/archive/*.tar.gz",
    ),
    (
        "install-wheel",
        "xtask/interop/install && rm -rf target/wheel && cargo xtask dist --out target/wheel && FAULT_SEEDS=50 FAULT_TESTS=40 packaging/check/wheel/run target/wheel/*.whl",
    ),
    ("install-git", "xtask/tools/installed git release target/installed"),
    ("crash", "cargo xtask crash --seconds 3600 --flips 1000000 --operations 50000"),
    ("crash-mutants", "cargo xtask crash --mutants"),
    ("chaos", "cargo xtask chaos --single --rounds 200 --dump"),
    ("chaos-3", "cargo xtask chaos --brokers 3 --rounds 1000 --load 25"),
    ("chaos-5", "cargo xtask chaos --brokers 5 --rounds 300 --load 25"),
    (
        "chaos-secure",
        "cargo xtask chaos --brokers 3 --minutes 10 --load 10 --transactions --secure",
    ),
    ("chaos-shares", "cargo xtask chaos --brokers 3 --minutes 10 --load 10 --shares"),
    ("chaos-transactions", "cargo xtask chaos --brokers 3 --rounds 200 --load 10 --transactions"),
    (
        "history",
        "cargo test --release -p headwater-history --test generated -- --histories 100000 --plants 10000",
    ),
    // Each of these two simulates about 1,000 hours.
    ("simulate", "cargo xtask simulate --seeds 35000"),
    ("simulate-long", "cargo xtask simulate --seeds 3500 --long"),
    ("simulate-balancer", "cargo xtask simulate --seeds 5000 --balancer"),
    ("simulate-balancing", "cargo xtask simulate --seeds 500 --balancing"),
    ("simulate-builds", "cargo xtask simulate --seeds 200 --twice --builds"),
    ("simulate-copier", "COPIER_SEEDS=0..200 cargo test --workspace --test simulation copier::"),
    (
        "simulate-consumer",
        "CONSUMER_SEEDS=0..200 cargo test --workspace --test simulation consumer_calls::",
    ),
    ("simulate-mirrors", "cargo xtask simulate --seeds 2000 --mirrors"),
    ("simulate-shares", "cargo xtask simulate --seeds 200 --shares"),
    ("simulate-sql", "REPLAY_SEEDS=0..200 cargo test --workspace --test server replay::"),
    (
        "test-cluster",
        "TEST_CLUSTER_SEEDS=0..100 cargo test --workspace --test program test_cluster::",
    ),
    ("cdc-postgres", "POSTGRES_SEEDS=0..200 cargo xtask ignored-tests postgres-source"),
    ("cdc-mysql", "CDC_SEEDS=0..100 cargo xtask ignored-tests mysql-source"),
    (
        "iceberg-commits",
        "ICEBERG_COMMITS=10000 cargo test --workspace --test sink costs:: -- --nocapture",
    ),
    ("simulate-mutants", "cargo xtask simulate --mutants"),
    (
        "soak",
        "cargo build --release --locked -p headwater-platform -p headwater-cli && xtask/tools/soak \"${CARGO_TARGET_DIR:-target}/release\"",
    ),
    ("fuzz", "cargo xtask fuzz --seconds 600"),
    ("bench", "cargo xtask bench"),
    ("bench-latency", "cargo xtask bench --latency"),
    ("bench-production", "cargo xtask bench --production"),
    ("bench-power-cut", "cargo xtask bench --nodes 3 --power-cut 10"),
    ("bench-coordinator", "cargo xtask bench --nodes 3 --coordinator-kills 100"),
    (REPEATED, ".ci/run && .ci/run all"),
];

/// This part must pass so often in a row, to show that no test and no round is unsteady.
const REPEATED: &str = "gate-repeated";
const REPEATS: usize = 20;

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
        if is_named && passed.read()?.is_some() {
            passed.forget()?;
        }
        rows.push(loop {
            if let Some(row) = passed.read()? {
                break row;
            }
            let row = run_part(name, line, &folder, &commit)?;
            if !row.has_passed() {
                passed.forget()?;
                break row;
            }
            passed.add(&row)?;
        });
    }
    steps::print_table(&rows);
    if rows.iter().all(Row::has_passed) { Ok(()) } else { bail!("not every part passed") }
}

fn run_part(name: &'static str, line: &str, folder: &Path, commit: &str) -> Result<Row> {
    let mut command = Command::new("sh");
    // With CI, a round whose tool is missing fails.
    command.args(["-c", line]).env("CI", "true").current_dir(commands::root()?);
    let step = Step { name, lane: Lane::Tests, after: &[], command, limit: Some(PART_LIMIT) };
    let row = steps::run_one(step, folder)?;
    if committed_state()? != commit {
        bail!("the sources have changed while `{name}` ran: its result counts for nothing");
    }
    Ok(row)
}

/// The commit that the sources are at. A part that has passed on another one counts for nothing.
fn committed_state() -> Result<String> {
    let git = |words: &[&str]| -> Result<String> {
        let mut command = Command::new("git");
        Ok(commands::output(command.args(words).current_dir(commands::root()?))?.trim().to_owned())
    };
    if !git(&["status", "--porcelain"])?.is_empty() {
        bail!("commit your changes first: what passes is kept under the commit's name");
    }
    git(&["rev-parse", "HEAD"])
}

/// A file with a line for each run of a part that has passed: its seconds on the clock, and of processor time.
struct Passed {
    name: &'static str,
    path: PathBuf,
}

impl Passed {
    fn at(folder: &Path, name: &'static str) -> Self {
        Self { name, path: folder.join(format!("{name}.passed")) }
    }

    /// The sum of all runs, once they are enough.
    fn read(&self) -> Result<Option<Row>> {
        let text = self.text()?;
        let column = |nth| -> Vec<u64> {
            text.lines().filter_map(|line| line.split(' ').nth(nth)?.parse().ok()).collect()
        };
        let (walls, cpus) = (column(0), column(1));
        let sum = |seconds: &[u64]| Duration::from_secs(seconds.iter().sum());
        let wanted = if self.name == REPEATED { REPEATS } else { 1 };
        let cpu = (!cpus.is_empty()).then(|| sum(&cpus));
        Ok((walls.len() >= wanted).then(|| Row::passed(self.name, sum(&walls), cpu)))
    }

    fn text(&self) -> Result<String> {
        Ok(if self.path.is_file() { std::fs::read_to_string(&self.path)? } else { String::new() })
    }

    fn add(&self, row: &Row) -> Result<()> {
        let cpu = row.cpu.map_or(String::new(), |cpu| cpu.as_secs().to_string());
        Ok(std::fs::write(&self.path, format!("{}{} {cpu}\n", self.text()?, row.wall.as_secs()))?)
    }

    fn forget(&self) -> Result<()> {
        Ok(std::fs::write(&self.path, "")?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_runs_each_area() {
        for area in crate::gate::Area::ALL {
            let line = format!(".ci/run {}", area.name());
            assert!(PARTS.iter().any(|part| part.1 == line), "{line}");
        }
    }

    #[test]
    fn a_part_has_passed_after_enough_runs_until_it_is_forgotten() {
        let folder = tempfile::tempdir().unwrap();
        for (name, runs) in [("crash", 1), (REPEATED, 20)] {
            let passed = Passed::at(folder.path(), name);
            for _ in 0..runs {
                assert!(passed.read().unwrap().is_none(), "{name}");
                passed.add(&Row::passed(name, Duration::from_secs(61), None)).unwrap();
            }
            let read = passed.read().unwrap().unwrap();
            assert_eq!((read.wall, read.cpu), (Duration::from_secs(61 * runs), None));
            passed.forget().unwrap();
            assert!(passed.read().unwrap().is_none(), "{name}");
        }
    }
}
