//! `cargo xtask bench --nodes 3 --idle`: the cost of partitions that are idle.

use anyhow::{Context, Result};
use headwater_harness::brokers::{self, Broker, Kind};
use headwater_harness::commands;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// The idle cluster has two topics of so many partitions, each with a replica on three nodes.
const IDLE_PARTITIONS: &str = "5000";

/// A broker closes the files of a log that was idle for a minute, at its next housekeeping.
const UNTIL_IDLE: Duration = Duration::from_secs(125);

/// How long the idle cluster is measured: one interval of housekeeping.
const IDLE_FOR: Duration = Duration::from_secs(60);

/// Writes a few records to each of 10,000 partitions, and measures each node once they are idle.
pub fn idle(binary: &Path, cli: &Path, port: u16, nodes: u16) -> Result<()> {
    let cluster = Broker::start_cluster(&Kind::Headwater(binary.to_owned()), port, nodes, &[])?;
    let bootstrap = cluster.first().context("a node")?.bootstrap();
    let headwater = |words: &[&str]| {
        commands::run(Command::new(cli).args(["-b", &bootstrap]).args(words).stdout(Stdio::null()))
    };
    for topic in ["a", "b"] {
        headwater(&["topic", "create", topic, "--partitions", IDLE_PARTITIONS])?;
        headwater(&["perf", "produce", topic, "-n", "30000", "--keys", "30000", "--size", "10"])?;
    }
    println!("waiting {} s", (UNTIL_IDLE + IDLE_FOR).as_secs());
    std::thread::park_timeout(UNTIL_IDLE);
    let pids: Vec<u32> = cluster.iter().filter_map(Broker::pid).collect();
    let before = pids.iter().map(|pid| cpu_ticks(*pid)).collect::<Result<Vec<_>>>()?;
    let began = Instant::now();
    std::thread::park_timeout(IDLE_FOR);
    println!("\n| share of a core | resident | open files |\n| --- | --- | --- |");
    for (pid, before) in pids.into_iter().zip(before) {
        let percent = (cpu_ticks(pid)? - before) / began.elapsed().as_secs_f64();
        let resident = brokers::memory_mb(pid, "VmRSS").context("the node runs")?;
        let files = std::fs::read_dir(format!("/proc/{pid}/fd"))?.count();
        println!("| {percent:.1} % | {resident} MB | {files} |");
    }
    Ok(())
}

/// The processor time of a process, in hundredths of a second.
pub fn cpu_ticks(pid: u32) -> Result<f64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let (_, fields) = stat.rsplit_once(')').context("the name of the process")?;
    fields.split_whitespace().skip(11).take(2).map(|ticks| Ok(ticks.parse::<f64>()?)).sum()
}
