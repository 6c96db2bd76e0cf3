//! Runs our brokers under Callgrind, and reads the instructions of their threads.

use anyhow::{Context, Result, ensure};
use headwater_harness::brokers::{self, Broker, Kind, Setting};
use headwater_harness::commands;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use tempfile::TempDir;

/// Holds the data of a cluster. On a real disk, the number of messages between the nodes would depend on its speed.
const MEMORY_DIRECTORY: &str = "/dev/shm";

/// A cluster under Callgrind.
pub struct Counted {
    nodes: Vec<Broker>,
    dumps: TempDir,
}

impl Counted {
    /// Starts the nodes. They run without instrumentation, and so much faster, until the first count.
    pub fn start(binary: &Path, port: u16, nodes: u16, settings: &[Setting<'_>]) -> Result<Self> {
        let (script, dumps) = (tempfile::tempdir()?, tempfile::tempdir()?);
        let output = format!("--callgrind-out-file={}/%p", dumps.path().display());
        let tool = [
            "valgrind",
            "-q",
            "--tool=callgrind",
            "--instr-atstart=no",
            "--separate-threads=yes",
            "--fair-sched=yes",
            &output,
        ];
        let kind = Kind::Headwater(brokers::under(&tool, binary, script.path())?);
        if nodes == 1 {
            return Ok(Self { nodes: vec![Broker::start(&kind, port, settings)?], dumps });
        }
        let directories = (0..nodes).map(|_| tempfile::tempdir_in(MEMORY_DIRECTORY).map(Arc::new));
        let directories = directories.collect::<Result<Vec<_>, _>>().context(MEMORY_DIRECTORY)?;
        Ok(Self { nodes: Broker::start_cluster_in(&kind, port, &directories, settings)?, dumps })
    }

    /// HOST:PORT for clients.
    pub fn bootstrap(&self) -> Result<String> {
        Ok(self.nodes.first().context("a node")?.bootstrap())
    }

    /// The instructions of all nodes for one request. `is_counted` gets the first 15 bytes of each thread's name.
    pub fn average(
        &self,
        is_counted: fn(&str) -> bool,
        requests: u16,
        request: impl FnMut(u16) -> Result<()>,
    ) -> Result<u64> {
        let pids = || self.nodes.iter().filter_map(Broker::pid);
        for pid in pids() {
            monitor(pid, &["instrumentation on", "zero"])?;
        }
        (0..requests).try_for_each(request)?;
        let sum: Result<u64> = pids().map(|pid| self.dump(pid, is_counted)).sum();
        Ok(sum? / u64::from(requests))
    }

    fn dump(&self, pid: u32, is_counted: fn(&str) -> bool) -> Result<u64> {
        let threads = monitor(pid, &["dump", "v.info scheduler"])?;
        let mut sum = 0;
        for file in std::fs::read_dir(self.dumps.path())? {
            let path = file?.path();
            let dump = std::fs::read_to_string(&path)?;
            let field = |name| dump.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
            // Callgrind keeps an empty file for its last dump.
            let Some((thread, total)) = field("thread:").zip(field("totals:")) else { continue };
            if is_counted(thread_name(&threads, thread).unwrap_or_default().trim()) {
                sum += total.parse::<u64>()?;
            }
            std::fs::remove_file(path)?;
        }
        ensure!(sum > 0, "Callgrind has counted nothing");
        Ok(sum)
    }
}

/// Finds a thread in lines like `Thread 2: status = VgTs_WaitSys (lwpid 4711)`. A thread that has ended has no name.
fn thread_name(threads: &str, number: &str) -> Option<String> {
    let (_, status) = threads.split_once(&format!("Thread {number}: "))?;
    let (id, _) = status.split_once("(lwpid ")?.1.split_once(')')?;
    std::fs::read_to_string(format!("/proc/{id}/comm")).ok()
}

/// Runs monitor commands, and returns their output.
fn monitor(pid: u32, lines: &[&str]) -> Result<String> {
    let lines = lines.iter().flat_map(|line| ["-c", line]);
    commands::output(Command::new("vgdb").arg(format!("--pid={pid}")).args(lines))
}
