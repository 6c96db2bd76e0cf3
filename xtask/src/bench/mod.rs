//! `cargo xtask bench`: what the same work costs ours and Apache Kafka, in one run, as a table for
//! `docs/performance.md`.
//!
//! Nothing about time is asserted anywhere: figures are for reading, on the machine they were
//! taken on. The figure of a cell is the broker's own CPU time, which repeats on a busy machine far
//! better than the clock does.

mod cluster;
mod coordinator_kills;
mod first_produce;
mod power_cut;

use crate::arguments::Arguments;
use crate::brokers::{self, Broker, Kind, Setting};
use crate::commands;
use anyhow::{Context, Result, bail};
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

const HELP: &str = "\
cargo xtask bench [OPTIONS]

  --cells A,B     cells of the comparison (default: all)
  --pairs N       pairs a cell (default 3)
  --scale F       multiplies the amount of data (default 1.0)
  --warm S        seconds of load before measuring (default 30)
  --defaults      a single node of ours keeps durability=fsync, although Kafka does not sync
  --skip-kafka    only ours: start, memory
  --nodes N       compares clusters of N nodes, with the CPU time of all nodes
  --idle          only ours: what 10,000 idle partitions cost each node
  --power-cut GB  only ours: how soon nodes with so much data each serve after all were killed
  --coordinator-kills N
                  only ours: how soon a transaction commits after its coordinator was killed
  --cli PATH      our command line, for these three (default: built in release mode)
  --broker PATH   our broker's binary (default: built in release mode)
  --port N        first port to try (default 19800)
";

const DEFAULTS: &[Setting<'static>] = &[("num.partitions", "4")];

/// Kafka answers from the page cache; so does ours here, for a like-for-like comparison.
const LIKE_KAFKA: &[Setting<'static>] = &[("num.partitions", "4"), ("durability", "replicated")];

/// Starts of which the median is given.
const STARTS: usize = 9;

/// Measures and prints.
///
/// # Errors
///
/// A broker or the comparison fails.
pub fn run(arguments: &mut Arguments) -> Result<()> {
    if arguments.flag("--help") {
        print!("{HELP}");
        return Ok(());
    }
    let mut words = Vec::new();
    for name in ["--cells", "--pairs", "--scale", "--warm"] {
        if let Some(value) = arguments.value(name)? {
            words.extend([name.to_owned(), value]);
        }
    }
    let settings = if arguments.flag("--defaults") { DEFAULTS } else { LIKE_KAFKA };
    let skip_kafka = arguments.flag("--skip-kafka");
    let port: u16 = arguments.value("--port")?.map_or(Ok(19800), |port| port.parse())?;
    let binary = match arguments.value("--broker")? {
        Some(path) => Path::new(&path).canonicalize()?,
        None => brokers::built("headwater-broker")?,
    };
    let nodes: u16 = arguments.value("--nodes")?.map_or(Ok(1), |nodes| nodes.parse())?;
    let (is_idle, cli) = (arguments.flag("--idle"), arguments.value("--cli")?);
    let power_cut_gb = arguments.value("--power-cut")?.map(|gb| gb.parse()).transpose()?;
    let kills = arguments.value("--coordinator-kills")?.map(|kills| kills.parse()).transpose()?;
    arguments.finish()?;
    let cli = || cli.map_or_else(|| brokers::built("headwater"), |path| Ok(path.into()));
    if is_idle {
        return cluster::idle(&binary, &cli()?, port, nodes);
    }
    if let Some(gb) = power_cut_gb {
        return power_cut::measure(&binary, &cli()?, port, nodes, gb);
    }
    if let Some(kills) = kills {
        return coordinator_kills::measure(&binary, &cli()?, port, nodes, kills);
    }
    if nodes > 1 {
        return cluster::beside_kafka(&binary, port, nodes, &words);
    }

    let size = std::fs::metadata(&binary)?.len();
    println!("\n| what | ours |\n| --- | --- |");
    println!("| binary | {:.1} MB |", size as f64 / 1e6);
    for (what, prepared) in [("a new folder", false), ("its folder again", true)] {
        let mut times = Vec::new();
        for _ in 0..STARTS {
            times.push(start_to_first_acknowledged(&binary, port, prepared)?);
        }
        times.sort();
        let median = times.get(STARTS / 2).context("starts were timed")?;
        println!(
            "| start to first acknowledged record, {what} | {:.1} ms |",
            median.as_secs_f64() * 1e3
        );
    }
    let ours = Broker::start(&Kind::Headwater(binary), port, settings)?;
    // Memory of a broker that has nothing to do: wait until starting is over.
    std::thread::park_timeout(Duration::from_secs(3));
    println!("| resident when idle | {} MB |", ours.memory_mb("VmRSS").unwrap_or(0));
    if !skip_kafka {
        let tool = Kind::Kafka(brokers::suites()?.join("apache-kafka"));
        let kafka = Broker::start(&tool, port.saturating_add(50), DEFAULTS)?;
        let resident = kafka.memory_mb("VmRSS").unwrap_or(0);
        println!("| Apache Kafka, resident when idle | {resident} MB |");
        compare(std::slice::from_ref(&ours), &[kafka], &words)?;
    }
    let ending = ours.stop()?;
    println!("\nours: at most {} MB resident", ending.resident_mb.unwrap_or(0));
    match ending.complaint {
        Some(complaint) => bail!(complaint),
        None => Ok(()),
    }
}

/// From the process's start to the acknowledgement of one record of a new topic.
fn start_to_first_acknowledged(binary: &Path, port: u16, prepared: bool) -> Result<Duration> {
    let folder = tempfile::tempdir()?;
    let port = brokers::free_port(port)?;
    let mut took = Duration::ZERO;
    for _ in 0..if prepared { 2 } else { 1 } {
        let mut command = brokers::headwater_command(binary, port, folder.path(), &[]);
        command.current_dir(folder.path());
        let began = Instant::now();
        let mut child =
            command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        let produced = first_produce::produce_one(port, "first", Duration::from_secs(20));
        took = began.elapsed();
        brokers::terminate(child.id())?;
        child.wait()?;
        produced?;
    }
    Ok(took)
}

fn compare(ours: &[Broker], kafka: &[Broker], words: &[String]) -> Result<()> {
    let mut command = Command::new(brokers::suites()?.join("side-by-side"));
    for (name, cluster) in [("ours", ours), ("kafka", kafka)] {
        let pids: Vec<_> =
            cluster.iter().flat_map(Broker::pids).map(|pid| pid.to_string()).collect();
        let bootstrap = cluster.first().context("a running broker")?.bootstrap();
        command.arg("--broker").arg(format!("{name}={bootstrap}:{}", pids.join(",")));
    }
    command.args(words).stdin(Stdio::null()).stdout(Stdio::piped());
    println!("\n+ {}\n", commands::show(&command));
    let mut child = command.spawn().context("starting the comparison")?;
    let output = child.stdout.take().context("the output is piped")?;
    println!("| cell | unit | ours | Apache Kafka | ratio |\n| --- | --- | --- | --- | --- |");
    let mut notes = Vec::new();
    for line in BufReader::new(output).lines() {
        let line = line?;
        match row(&line) {
            Some(row) => println!("{row}"),
            None => notes.push(line),
        }
    }
    println!("\n{}", notes.join("\n"));
    let status = child.wait()?;
    if status.success() { Ok(()) } else { bail!("the comparison: {status}") }
}

/// A line of the comparison as a line of a table; none when it is something else.
fn row(line: &str) -> Option<String> {
    let (cell, rest) = line.split_once(' ')?;
    let (unit, rest) = rest.trim_start().split_once("  ours ")?;
    let (ours, rest) = rest.split_once("  kafka ")?;
    let (kafka, ratio) = rest.split_once("  ratio ").unwrap_or((rest, "-"));
    let columns = [cell, unit, ours, kafka, ratio].map(str::trim);
    Some(format!("| {} |", columns.join(" | ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_of_the_comparison_become_rows() {
        let line = "produce-1m     CPU-s/GB    ours     0.402 (0.401..0.410)  kafka     1.250 \
                    (1.20..1.31)  ratio 0.322 (0.31..0.33)";
        let wanted = "| produce-1m | CPU-s/GB | 0.402 (0.401..0.410) | 1.250 (1.20..1.31) | 0.322 \
                      (0.31..0.33) |";
        assert_eq!(row(line).as_deref(), Some(wanted));
        assert_eq!(row("ours: resident 12 MB at the start"), None);
        assert_eq!(row("    ours ack_ms (last pair): p50 0.31"), None);
    }
}
