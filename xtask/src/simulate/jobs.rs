//! Processes that run seeds, and what they print.
//!
//! Each prints a line for every seed that it has run, a few lines for one that failed, and the totals
//! at its end. The lines of one failure stay together.

use anyhow::{Context, Result};
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Instant;

/// Seeds for one process.
#[derive(Clone, Debug)]
pub struct Job {
    /// The first one.
    pub from: u64,
    /// How many.
    pub seeds: u64,
    /// No run is begun after that.
    pub minutes: Option<u64>,
    /// Further options.
    pub words: Vec<String>,
}

impl Job {
    /// The command that runs them.
    fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.args(["--seeds", &self.seeds.to_string(), "--from", &self.from.to_string()]);
        if let Some(minutes) = self.minutes {
            command.args(["--minutes", &minutes.to_string()]);
        }
        command.args(&self.words);
        command
    }
}

/// The options for runs that the ledger and the list of planted bugs name as `3`, `3 long`, `3 shares` or `mirrors`.
pub fn options_of(machines: &str) -> Vec<String> {
    let options = machines.split(' ').flat_map(|word| match word.parse::<u8>() {
        Ok(_) => vec!["--machines".to_owned(), word.to_owned()],
        Err(_) => vec![format!("--{word}")],
    });
    options.collect()
}

/// The output of a process.
#[derive(Debug, PartialEq, Eq)]
pub enum Line {
    /// A seed was run.
    Ran,
    /// A seed failed: everything that is told of it.
    Told(String),
    /// A line of the sums.
    Sum(String),
    /// The process has ended.
    Ended(Ended),
}

/// The end of a process.
#[derive(Debug, PartialEq, Eq)]
pub struct Ended {
    /// Behind the last seed that it ran.
    pub seed: u64,
    /// A seed failed, or the process did.
    pub failed: bool,
    /// It has told its sums, and so did not end in the middle of a seed.
    pub summed: bool,
}

/// Processes under way. They are killed when this is dropped.
pub struct Running {
    /// Each process, and the first seed for which it has printed no line.
    children: Vec<(Child, Arc<AtomicU64>)>,
    lines: Receiver<Result<Line>>,
    /// How many have not ended.
    left: usize,
}

/// Starts a process for each job.
///
/// # Errors
///
/// The program cannot be started.
pub fn start(program: &Path, jobs: Vec<Job>) -> Result<Running> {
    let (sender, lines) = channel();
    let mut running = Running { children: Vec::new(), lines, left: jobs.len() };
    for job in jobs {
        let mut command = job.command(program);
        // A line for every seed, so that it is known which one ends the process.
        let mut child = command
            .arg("--hashes")
            .stdout(Stdio::piped())
            .spawn()
            .with_context(|| format!("starting {}", program.display()))?;
        let output = child.stdout.take().context("its output is a pipe")?;
        let seed = Arc::new(AtomicU64::new(job.from));
        running.children.push((child, Arc::clone(&seed)));
        let sender = sender.clone();
        std::thread::spawn(move || listen(&seed, output, &sender));
    }
    Ok(running)
}

impl Running {
    /// Whether all processes have ended.
    pub fn has_ended(&self) -> bool {
        self.left == 0
    }

    /// The first seed without a result, of each process that still runs.
    pub fn open_seeds(&mut self) -> Vec<u64> {
        let open = |(child, seed): &mut (Child, Arc<AtomicU64>)| {
            matches!(child.try_wait(), Ok(None)).then(|| seed.load(Ordering::Relaxed))
        };
        self.children.iter_mut().filter_map(open).collect()
    }

    /// The next output of any process; `None` when all have ended or the time is
    /// up.
    ///
    /// # Errors
    ///
    /// The output cannot be read.
    pub fn next(&mut self, until: Option<Instant>) -> Result<Option<Line>> {
        if self.left == 0 {
            return Ok(None);
        }
        let line = match until {
            None => self.lines.recv().map_err(|_| RecvTimeoutError::Disconnected),
            Some(until) => self.lines.recv_timeout(until.saturating_duration_since(Instant::now())),
        };
        match line {
            Ok(line) => {
                let line = line?;
                self.left -= usize::from(matches!(line, Line::Ended(_)));
                Ok(Some(line))
            }
            Err(_) => Ok(None),
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        for (child, _) in &mut self.children {
            // One that has ended by itself needs no end.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

fn listen(seed: &AtomicU64, output: ChildStdout, sender: &Sender<Result<Line>>) {
    let mut reader = Blocks { seed: seed.load(Ordering::Relaxed), ..Blocks::default() };
    for line in BufReader::new(output).lines() {
        match line {
            Ok(line) => {
                let lines = reader.take(&line);
                seed.store(reader.seed, Ordering::Relaxed);
                for line in lines {
                    // Nobody listens any more once enough is known.
                    let _ = sender.send(Ok(line));
                }
            }
            Err(error) => {
                let _ = sender.send(Err(error.into()));
                break;
            }
        }
    }
    for line in reader.end() {
        let _ = sender.send(Ok(line));
    }
}

/// Puts together what belongs together.
#[derive(Default)]
struct Blocks {
    /// Behind the last one that was run.
    seed: u64,
    failed: bool,
    summed: bool,
    told: String,
}

impl Blocks {
    fn take(&mut self, line: &str) -> Vec<Line> {
        if line.starts_with(' ') && !self.told.is_empty() {
            self.told.push_str(line);
            self.told.push('\n');
            return Vec::new();
        }
        let mut lines = self.told();
        if line.starts_with("seed ") && line.contains(" hash ") {
            self.seed += 1;
            lines.push(Line::Ran);
        } else if line == format!("seed {} is skipped", self.seed) {
            self.seed += 1;
        } else if line.starts_with("seed ") {
            self.failed = true;
            self.told = format!("{line}\n");
        } else {
            self.summed = true;
            lines.push(Line::Sum(line.to_owned()));
        }
        lines
    }

    fn told(&mut self) -> Vec<Line> {
        let told = std::mem::take(&mut self.told);
        if told.is_empty() { Vec::new() } else { vec![Line::Told(told)] }
    }

    fn end(mut self) -> Vec<Line> {
        let mut lines = self.told();
        let Self { seed, failed, summed, .. } = self;
        lines.push(Line::Ended(Ended { seed, failed: failed || !summed, summed }));
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Vec<Line> {
        let mut blocks = Blocks { seed: 7, ..Blocks::default() };
        let mut lines: Vec<Line> = text.lines().flat_map(|line| blocks.take(line)).collect();
        lines.extend(blocks.end());
        lines
    }

    #[test]
    fn what_is_told_of_a_seed_comes_as_one() {
        let told = "seed 7 fails after 1.000 s: a rule: key 3\n  cargo xtask simulate\n  also: x\n";
        let text = format!("seed 7 hash 00ab events 9\n{told}seed 8 hash 0c events 4\n2 runs\n");
        let ended = Ended { seed: 9, failed: true, summed: true };
        assert_eq!(
            read(&text),
            [
                Line::Ran,
                Line::Told(told.to_owned()),
                Line::Ran,
                Line::Sum("2 runs".to_owned()),
                Line::Ended(ended)
            ]
        );
    }

    #[test]
    fn a_process_that_ends_in_the_middle_names_the_seed() {
        let ended = Ended { seed: 9, failed: true, summed: false };
        assert_eq!(
            read("seed 7 hash 00ab events 9\nseed 8 is skipped\n"),
            [Line::Ran, Line::Ended(ended)]
        );
    }
}
