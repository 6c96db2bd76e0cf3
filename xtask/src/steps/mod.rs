//! Runs programs side by side and tells in a table how long each took.
//!
//! The gate and the release run are lists of [`Step`]s. Each lane starts its steps in their order;
//! lanes run beside each other, because foreign clients and many tests mostly wait for timers while a
//! build wants every core. A step whose forerunner failed is left out, and everything else still runs,
//! so that one run tells of every fault.

mod failures;
mod usage;

use anyhow::{Context, Result, bail};
use headwater_harness::ports::WORKER_VARIABLE;
use parking_lot::{Condvar, Mutex};
use std::fs::File;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// A program that must end well.
pub struct Step {
    pub name: &'static str,
    pub lane: Lane,
    /// Steps that must have passed before this one begins.
    pub after: &'static [&'static str],
    pub command: Command,
    /// If the program runs longer, it is killed and the step fails.
    pub limit: Option<Duration>,
}

/// A queue of steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    /// Builds, and whatever else keeps every core busy. It gets the time that the other lanes leave, so
    /// that their clients do not run into their own timeouts.
    Cores,
    /// Crash states and simulations. They get the time that is left too, and use the core that a build leaves idle.
    Searches,
    /// The workspace's tests.
    Tests,
    /// Foreign clients. Two steps run at a time, because they mostly wait for timers.
    Clients,
}

impl Lane {
    const ALL: [Self; 4] = [Self::Cores, Self::Searches, Self::Tests, Self::Clients];

    fn workers(self) -> u16 {
        if self == Self::Clients { 2 } else { 1 }
    }
}

/// How a step ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Passed,
    Failed,
    /// A step that it needs did not pass.
    LeftOut,
    /// The machine lacks something that the step needs. The gate still passes.
    CannotRun,
}

/// The exit code of a step that cannot run here, as in Automake.
const CANNOT_RUN: i32 = 77;

/// A line of the table.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    name: &'static str,
    verdict: Verdict,
    pub wall: Duration,
    /// Of all processes that the step started; none where the system does not tell.
    pub cpu: Option<Duration>,
}

/// The rows of all steps that have ended.
struct Board {
    rows: Mutex<Vec<Row>>,
    ended: Condvar,
}

/// Runs all steps, prints the output of each when it ends, and then the table, which begins with the rows
/// `before`. The whole output is kept in `logs`, a file a step. True when every step passed.
///
/// # Errors
///
/// A step needs one that is not in the list, or `logs` cannot be created.
pub fn run(before: Vec<Row>, steps: Vec<Step>, logs: &Path) -> Result<bool> {
    check(&steps)?;
    std::fs::create_dir_all(logs).with_context(|| format!("creating {}", logs.display()))?;
    let board = Board { rows: Mutex::new(before), ended: Condvar::new() };
    let waiting = Mutex::new(steps);
    std::thread::scope(|scope| {
        let (board, waiting) = (&board, &waiting);
        for lane in Lane::ALL {
            for worker in 0..lane.workers() {
                scope.spawn(move || {
                    while let Some(mut step) = take_next(waiting, lane) {
                        step.command.env(WORKER_VARIABLE, worker.to_string());
                        board.add(run_in_turn(step, board, logs));
                    }
                });
            }
        }
    });
    let rows = board.rows.into_inner();
    for row in rows.iter().filter(|row| row.verdict == Verdict::Failed) {
        let output = std::fs::read(log_path(logs, row.name)).unwrap_or_default();
        let summary = failures::summary(&String::from_utf8_lossy(&output));
        if !summary.is_empty() {
            println!("\n=== {}: the failed tests\n{}", row.name, summary.join("\n"));
        }
    }
    print_table(&rows);
    Ok(rows.iter().all(|row| row.has_passed() || row.verdict == Verdict::CannotRun))
}

/// A forerunner that does not exist, or that stands further down in the same lane, would be waited for
/// for ever.
fn check(steps: &[Step]) -> Result<()> {
    for (at, step) in steps.iter().enumerate() {
        for needed in step.after {
            if !steps.iter().take(at).any(|step| step.name == *needed) {
                bail!("step `{}` needs `{needed}`, which does not stand before it", step.name);
            }
        }
    }
    Ok(())
}

fn take_next(waiting: &Mutex<Vec<Step>>, lane: Lane) -> Option<Step> {
    let mut waiting = waiting.lock();
    let at = waiting.iter().position(|step| step.lane == lane)?;
    Some(waiting.remove(at))
}

/// Always returns a row, because other steps may wait for it.
fn run_in_turn(step: Step, board: &Board, logs: &Path) -> Row {
    let name = step.name;
    // Printing panics if the output is a closed pipe.
    let attempt = catch_unwind(AssertUnwindSafe(|| {
        wait_and_run(step, board, logs)
            .inspect_err(|error| println!("=== {name}: FAILED: {error:#}"))
    }));
    attempt.ok().and_then(Result::ok).unwrap_or(Row::not_run(name, Verdict::Failed))
}

fn wait_and_run(step: Step, board: &Board, logs: &Path) -> Result<Row> {
    let name = step.name;
    if !board.wait_for(step.after) {
        println!("=== {name}: left out, because a step that it needs did not pass");
        return Ok(Row::not_run(name, Verdict::LeftOut));
    }
    run_one(step, logs)
}

impl Board {
    /// Waits until the named steps have ended; true when all of them passed.
    fn wait_for(&self, names: &[&str]) -> bool {
        let mut rows = self.rows.lock();
        loop {
            let ended = |name: &&str| rows.iter().find(|row| row.name == *name);
            let found: Vec<_> = names.iter().filter_map(ended).collect();
            if found.iter().any(|row| !row.has_passed()) {
                return false;
            }
            if found.len() == names.len() {
                return true;
            }
            self.ended.wait(&mut rows);
        }
    }

    fn add(&self, row: Row) {
        self.rows.lock().push(row);
        self.ended.notify_all();
    }
}

impl Row {
    /// A step that passed before the others could begin.
    pub fn passed(name: &'static str, wall: Duration, cpu: Option<Duration>) -> Self {
        Self { name, verdict: Verdict::Passed, wall, cpu }
    }

    /// Whether the step ended well.
    pub fn has_passed(&self) -> bool {
        self.verdict == Verdict::Passed
    }

    fn not_run(name: &'static str, verdict: Verdict) -> Self {
        Self { name, verdict, wall: Duration::ZERO, cpu: None }
    }
}

/// Runs a step and prints what it wrote.
///
/// # Errors
///
/// The program does not start, or its log cannot be written.
pub fn run_one(step: Step, logs: &Path) -> Result<Row> {
    let Step { name, lane, mut command, limit, .. } = step;
    let path = log_path(logs, name);
    let log = File::create(&path).with_context(|| format!("creating {}", path.display()))?;
    println!("=== {name} begins; it writes to {}", path.display());
    let began = Instant::now();
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
    let child = command.spawn().with_context(|| format!("starting the step `{name}`"))?;
    if matches!(lane, Lane::Cores | Lane::Searches) {
        usage::lower_priority(&child);
    }
    let (status, cpu) = usage::wait(child, limit)?;
    let wall = began.elapsed();
    let late = if limit.is_some_and(|limit| wall >= limit) { ", past its limit" } else { "" };
    let verdict = match status.code() {
        Some(0) => Verdict::Passed,
        Some(CANNOT_RUN) => Verdict::CannotRun,
        _ => Verdict::Failed,
    };
    let output = std::fs::read(&path).with_context(|| format!("reading {}", path.display()))?;
    let output = String::from_utf8_lossy(&output);
    let end = if output.is_empty() || output.ends_with('\n') { "" } else { "\n" };
    // One call, so that two steps that end together do not mix their lines.
    println!("{output}{end}=== {name}: {} after {}{late} ({status})", verdict.text(), clock(wall));
    Ok(Row { name, verdict, wall, cpu })
}

/// The file with the output of a step.
pub fn log_path(logs: &Path, name: &str) -> PathBuf {
    logs.join(format!("{}.txt", name.replace(' ', "-")))
}

impl Verdict {
    fn text(self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Failed => "FAILED",
            Self::LeftOut => "left out",
            Self::CannotRun => "CANNOT RUN HERE",
        }
    }
}

/// Prints the rows under a head line.
pub fn print_table(rows: &[Row]) {
    println!("\n{:<26} {:>9} {:>9}", "step", "wall", "CPU");
    for row in rows {
        let cpu = row.cpu.map_or_else(|| "-".to_owned(), clock);
        println!("{:<26} {:>9} {cpu:>9}  {}", row.name, clock(row.wall), row.verdict.text());
    }
    println!("{:<26} {:>19}", "total", clock(rows.iter().filter_map(|row| row.cpu).sum()));
}

/// Minutes and seconds.
pub fn clock(time: Duration) -> String {
    let seconds = time.as_secs();
    format!("{}:{:02}", seconds / 60, seconds % 60)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(name: &'static str, lane: Lane, after: &'static [&'static str], script: &str) -> Step {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        Step { name, lane, after, command, limit: None }
    }

    #[test]
    fn a_step_waits_for_its_forerunner_in_another_lane() {
        let folder = tempfile::tempdir().unwrap();
        let made = folder.path().join("made");
        let steps = vec![
            step("make", Lane::Cores, &[], &format!("touch {}", made.display())),
            step("use", Lane::Tests, &["make"], &format!("test -f {}", made.display())),
        ];
        assert!(run(Vec::new(), steps, folder.path()).unwrap());
    }

    #[test]
    fn a_step_that_cannot_run_here_neither_passes_nor_fails() {
        let folder = tempfile::tempdir().unwrap();
        let unable = || step("unable", Lane::Cores, &[], "exit 77");
        assert_eq!(run_one(unable(), folder.path()).unwrap().verdict, Verdict::CannotRun);
        assert!(run(Vec::new(), vec![unable()], folder.path()).unwrap());
    }

    #[test]
    fn a_failed_step_leaves_out_what_needs_it_and_nothing_else() {
        let folder = tempfile::tempdir().unwrap();
        let steps = vec![
            step("broken", Lane::Cores, &[], "echo why; exit 3"),
            step("needs it", Lane::Tests, &["broken"], "true"),
            step("needs that", Lane::Clients, &["needs it"], "true"),
            step("goes on", Lane::Cores, &[], "true"),
        ];
        assert!(!run(Vec::new(), steps, folder.path()).unwrap());
        let ran = |name: &str| log_path(folder.path(), name).is_file();
        assert!(ran("broken") && ran("goes on"));
        assert!(!ran("needs it") && !ran("needs that"));
        assert_eq!(std::fs::read_to_string(log_path(folder.path(), "broken")).unwrap(), "why\n");
    }

    #[test]
    fn a_step_that_cannot_start_fails_and_keeps_nobody_waiting() {
        let folder = tempfile::tempdir().unwrap();
        let mut missing = step("missing", Lane::Cores, &[], "");
        missing.command = Command::new(folder.path().join("no such program"));
        let steps = vec![missing, step("waits", Lane::Tests, &["missing"], "true")];
        assert!(!run(Vec::new(), steps, folder.path()).unwrap());
        assert!(!log_path(folder.path(), "waits").is_file());
    }

    #[test]
    fn two_clients_run_side_by_side_as_different_workers() {
        let folder = tempfile::tempdir().unwrap();
        let pipe = folder.path().join("pipe").display().to_string();
        let compare = format!("test $(cat {pipe}) != $XTASK_WORKER");
        let steps = [
            step("pipe", Lane::Cores, &[], &format!("mkfifo {pipe}")),
            step("writes", Lane::Clients, &["pipe"], &format!("echo $XTASK_WORKER > {pipe}")),
            step("reads", Lane::Clients, &["pipe"], &compare),
        ];
        let steps = steps.map(|step| Step { limit: Some(Duration::from_secs(120)), ..step });
        assert!(run(Vec::new(), steps.into(), folder.path()).unwrap());
    }

    #[test]
    fn a_step_that_hangs_fails_at_its_limit_and_the_lane_goes_on() {
        let folder = tempfile::tempdir().unwrap();
        let hangs = step("hangs", Lane::Tests, &[], "kill -STOP $$");
        let steps = vec![
            Step { limit: Some(Duration::from_millis(50)), ..hangs },
            step("goes on", Lane::Tests, &[], "true"),
        ];
        assert!(!run(Vec::new(), steps, folder.path()).unwrap());
        assert!(log_path(folder.path(), "goes on").is_file());
    }

    #[test]
    fn a_forerunner_that_comes_later_is_refused() {
        let steps = vec![
            step("first", Lane::Cores, &["second"], "true"),
            step("second", Lane::Cores, &[], "true"),
        ];
        let error = run(Vec::new(), steps, Path::new("unused")).unwrap_err();
        assert_eq!(
            error.to_string(),
            "step `first` needs `second`, which does not stand before it"
        );
    }
}
