//! `cargo xtask bench`: what the same work costs ours and Apache Kafka, in one run, as the tables and plots of
//! `docs/reference/performance.md`.
//!
//! Nothing about time is asserted anywhere: figures are for reading, on the machine they were
//! taken on. The figure of a cell is the broker's own CPU time, which repeats on a busy machine far
//! better than the clock does.

#![allow(clippy::print_stdout, reason = "it reports to a person")]

mod beside_kafka;
mod callgrind;
mod cluster;
mod coordinator_kills;
mod figures;
mod instructions;
mod latency;
mod moves;
mod page;
mod plot;
mod power_cut;
mod production;
mod wire;

use anyhow::{Result, bail, ensure};
use beside_kafka::Run;
use figures::{BASELINE, KAFKA, OURS};
use headwater_harness::arguments::Arguments;
use headwater_harness::brokers::{self, Kind};
use page::Section;
use std::path::Path;
use std::process::ExitCode;

const HELP: &str = "\
cargo xtask bench [OPTIONS]

  --write         puts the tables and plots into docs/reference/performance.md
  --nodes N       only clusters of N nodes (default: one node, then three)
  --cells A,B     cells of the comparison of CPU time (default: all)
  --pairs N       pairs a cell (default 3)
  --scale F       multiplies the amount of data (default 0.5)
  --warm S        seconds of load on Apache Kafka before measuring, for each node (default 60)
  --baseline PATH also measures this earlier broker, and prints ours beside it
  --only A,B      only these of `ours`, `baseline` and `kafka`, and no variants of durability or disk;
                  --cells may then name flight-1 and flight-5
  --production    instead: the latency of 200 producers, 1,000 partitions and their consumers on three nodes
    --rate A,B    MB a second, one load for each (default 5,12,25,50)
    --seconds S   the measured time of each load (default 30)
    --batch N     records of 1,000 bytes in each request (default 16)
  --latency       instead: the CPU time and latency of five steady loads of keyed records on three nodes; needs Go
    --rows A,B    only these loads, from 1 to 5
    --seconds S   the measured time of each run (default 30)
  --moves         only ours: a producer's latency while the balancer copies, and its pause at a change of leader
  --idle          only ours: what 10,000 idle partitions cost each node
  --power-cut GB  only ours: how soon nodes with so much data each serve after all were killed
  --coordinator-kills N
                  only ours: how soon a transaction commits after its coordinator was killed
  --bare-loop     only the disk: appends of 16 KB that it syncs in a second
  --cli PATH      our command line, for --moves and the next three (default: built in release mode)
  --broker PATH   our broker's binary (default: built in release mode)
  --port N        first port to try (default 19800)

The comparison needs quiet cores, strace, and 35 GB in the folder for temporary files.
";

/// The page promises a Kafka that has worked for so many seconds.
const WARM_SECONDS: u32 = 60;

fn main() -> ExitCode {
    headwater_harness::run(|arguments| match arguments.next_word().as_deref() {
        Some("bench") => bench(arguments),
        Some("instructions") => instructions::run(arguments),
        _ => bail!("the first argument must be `bench` or `instructions`"),
    })
}

/// Measures and prints.
fn bench(arguments: &mut Arguments) -> Result<()> {
    if arguments.flag("--help") {
        print!("{HELP}");
        return Ok(());
    }
    if arguments.flag("--bare-loop") {
        println!("{}", beside_kafka::bare_loop()?);
        return Ok(());
    }
    let (writes, cells) = (arguments.flag("--write"), arguments.value("--cells")?);
    let pairs = arguments.value("--pairs")?.map_or(Ok(3), |pairs| pairs.parse())?;
    let scale = arguments.value("--scale")?.map_or(Ok(0.5), |scale| scale.parse())?;
    let warm = arguments.value("--warm")?.map_or(Ok(WARM_SECONDS), |warm| warm.parse())?;
    ensure!(
        !writes || cells.is_none() && warm >= WARM_SECONDS,
        "--write needs all cells, and a --warm of at least {WARM_SECONDS}"
    );
    let port: u16 = arguments.value("--port")?.map_or(Ok(19800), |port| port.parse())?;
    let binary = match arguments.value("--broker")? {
        Some(path) => Path::new(&path).canonicalize()?,
        None => brokers::built("headwater-broker")?,
    };
    let baseline = arguments.value("--baseline")?.map(std::fs::canonicalize).transpose()?;
    let only = arguments.value("--only")?;
    ensure!(!writes || only.is_none(), "--write needs all brokers");
    let kinds = kinds(&binary, baseline.as_deref(), only.as_deref())?;
    if arguments.flag("--latency") {
        let run = latency::Run::parse(arguments, port, pairs, warm)?;
        arguments.finish()?;
        return run.measure(&kinds, |section| show(section, writes));
    }
    if arguments.flag("--production") {
        let run = production::Run::parse(arguments, port, warm)?;
        arguments.finish()?;
        return show(&run.measure(&kinds)?, writes);
    }
    let chosen: Option<u16> = arguments.value("--nodes")?.map(|nodes| nodes.parse()).transpose()?;
    let nodes = chosen.unwrap_or(1);
    let (is_idle, cli) = (arguments.flag("--idle"), arguments.value("--cli")?);
    let is_moves = arguments.flag("--moves");
    let power_cut_gb = arguments.value("--power-cut")?.map(|gb| gb.parse()).transpose()?;
    let kills = arguments.value("--coordinator-kills")?.map(|kills| kills.parse()).transpose()?;
    arguments.finish()?;
    let cli = || cli.map_or_else(|| brokers::built("headwater"), |path| Ok(path.into()));
    if is_moves {
        return moves::measure(&kinds, &cli()?, port, pairs);
    }
    if is_idle {
        return cluster::idle(&binary, &cli()?, port, nodes);
    }
    if let Some(gb) = power_cut_gb {
        return power_cut::measure(&binary, &cli()?, port, nodes, gb);
    }
    if let Some(kills) = kills {
        return coordinator_kills::measure(&binary, &cli()?, port, nodes, kills);
    }
    let run = Run { binary, baseline, port, cells, pairs, scale, warm };
    for nodes in chosen.map_or(vec![1, 3], |nodes| vec![nodes]) {
        if only.is_some() {
            run.measure_only(nodes, &kinds)?;
            continue;
        }
        for section in run.measure(nodes)? {
            show(&section, writes)?;
        }
    }
    Ok(())
}

/// The brokers that `--only` names, or all. Kafka is the last.
fn kinds(
    ours: &Path,
    baseline: Option<&Path>,
    only: Option<&str>,
) -> Result<Vec<(&'static str, Kind)>> {
    let mut kinds = vec![(OURS, Kind::Headwater(ours.to_owned()))];
    kinds.extend(baseline.map(|binary| (BASELINE, Kind::Headwater(binary.to_owned()))));
    kinds.push((KAFKA, Kind::Kafka(brokers::suites()?.join("apache-kafka"))));
    if let Some(only) = only {
        let names: Vec<_> = only.split(',').collect();
        kinds.retain(|(name, _)| names.contains(name));
        ensure!(
            kinds.len() == names.len(),
            "--only takes `ours`, `kafka`, or `baseline` with --baseline"
        );
    }
    Ok(kinds)
}

fn show(section: &Section, writes: bool) -> Result<()> {
    println!("\n{}", section.table);
    if writes { page::write(section) } else { Ok(()) }
}
