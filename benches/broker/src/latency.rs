//! `cargo xtask bench --latency`: the CPU time and latency of steady loads of keyed records on three nodes.
//!
//! The program in `benches/latency` makes each load with franz-go. A cluster has one topic at a time.

use super::cluster::cpu_ticks;
use super::figures::{self, BASELINE, KAFKA, OURS, median, rounded};
use super::page::Section;
use super::production::NODES;
use super::production::topic::{Topic, retry};
use anyhow::{Context, Result, ensure};
use headwater_harness::arguments::Arguments;
use headwater_harness::brokers::{Broker, Kind};
use headwater_harness::commands;
use std::collections::BTreeMap;
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

/// The rows of the table.
const LOADS: [Load; 5] = [
    Load { rate: 200, partitions: 12, linger_ms: 0, topic: "few" },
    Load { rate: 200, partitions: 1_000, linger_ms: 0, topic: "many" },
    Load { rate: 2_000, partitions: 12, linger_ms: 5, topic: "few" },
    Load { rate: 2_000, partitions: 1_000, linger_ms: 5, topic: "many" },
    Load { rate: 10_000, partitions: 100, linger_ms: 5, topic: "some" },
];

/// Records a second in Kafka's warm-up.
const WARM_RATE: u32 = 2_000;

/// The brokers have settled when they use at most this many ticks of 10 ms in one pause.
const SETTLED_TICKS_MAX: f64 = 4.0;
const SETTLE_PAUSE: Duration = Duration::from_millis(200);
const SETTLE_PAUSES_MAX: u32 = 15;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Load {
    /// Records a second.
    rate: u32,
    partitions: usize,
    linger_ms: u32,
    topic: &'static str,
}

/// The generator's figures of each run, by load and broker.
type Results = BTreeMap<(Load, &'static str), Vec<BTreeMap<String, f64>>>;

/// The settings of a comparison.
pub struct Run {
    port: u16,
    /// Sorted by partitions, so that each topic is created once, and the largest is never deleted.
    loads: Vec<Load>,
    seconds: u32,
    pairs: u32,
    /// Seconds of load on Apache Kafka before measuring, for each node.
    warm: u32,
    /// Holds the built generator.
    directory: TempDir,
}

impl Run {
    /// Takes the options of this comparison.
    pub fn parse(arguments: &mut Arguments, port: u16, pairs: u32, warm: u32) -> Result<Self> {
        let load = |row: &str| LOADS.get(row.parse::<usize>().ok()?.checked_sub(1)?).copied();
        let rows = arguments.value("--rows")?;
        let loads = rows.map_or(Some(LOADS.to_vec()), |rows| rows.split(',').map(load).collect());
        let mut loads = loads.with_context(|| format!("--rows takes 1 to {}", LOADS.len()))?;
        loads.sort_by_key(|load| load.partitions);
        let seconds = arguments.value("--seconds")?.map_or(Ok(30), |seconds| seconds.parse())?;
        ensure!(seconds > 0 && pairs > 0, "--seconds and --pairs must be positive");
        Ok(Self { port, loads, seconds, pairs, warm, directory: tempfile::tempdir()? })
    }

    /// The clusters take turns under each load, and are idle otherwise.
    pub fn measure(
        &self,
        kinds: &[(&'static str, Kind)],
        show: impl FnOnce(&Section) -> Result<()>,
    ) -> Result<()> {
        let mut build = Command::new("go");
        build.args(["build", "-buildvcs=false", "-o"]).arg(self.directory.path());
        commands::run(build.current_dir(commands::root()?.join("benches/latency")))?;
        let start = |name| {
            let found = kinds.iter().zip(0..).find(|((known, _), _)| *known == name);
            let ((_, kind), place) = found.context("a chosen broker")?;
            // Kafka would remove a deleted topic's files a minute later, during another run.
            let settings = (name == KAFKA).then_some(("log.segment.delete.delay.ms", "0"));
            let port = self.port.saturating_add(100 * place);
            Broker::start_cluster(kind, port, NODES, settings.as_slice())
        };
        let mut clusters: Vec<_> = kinds.iter().map(|(name, _)| (*name, Vec::new())).collect();
        let (mut results, mut topics) = (Results::new(), BTreeMap::<_, Topic>::new());
        for &load in &self.loads {
            for (name, nodes) in &mut clusters {
                match topics.get(name) {
                    Some(topic) if topic.name == load.topic => continue,
                    // Kafka must stay warm. Headwater starts afresh, which is quicker than a deletion.
                    Some(topic) if *name == KAFKA => delete(topic, nodes)?,
                    _ => {
                        nodes.clear();
                        *nodes = start(*name)?;
                    }
                }
                let topic = Topic::create(&bootstrap(nodes)?, load.topic, load.partitions, NODES)?;
                let is_first = topics.insert(*name, topic).is_none();
                if is_first && *name == KAFKA && self.warm > 0 {
                    let seconds = self.warm.saturating_mul(NODES.into());
                    println!("{name}: warming up for {seconds} s");
                    self.generate(nodes, Load { rate: WARM_RATE, ..load }, seconds)?;
                }
            }
            for _ in 0..self.pairs {
                for (name, nodes) in &clusters {
                    settle(&clusters)?;
                    let json = self.generate(nodes, load, self.seconds).context(*name)?;
                    let run = serde_json::from_str(&json)?;
                    println!("{name}, {} partitions, {}/s: {run:.2?}", load.partitions, load.rate);
                    results.entry((load, name)).or_default().push(run);
                }
                clusters.reverse();
            }
        }
        // The table comes before the removal of the clusters, which can take a minute.
        show(&Section { name: "latency".to_owned(), table: table(&results), plot: None })
    }

    fn generate(&self, nodes: &[Broker], load: Load, seconds: u32) -> Result<String> {
        let Load { rate, partitions, linger_ms, topic } = load;
        let mut command = Command::new(self.directory.path().join("latency"));
        command.args(["-bootstrap", &bootstrap(nodes)?, "-topic", topic]);
        command.args([format!("-partitions={partitions}"), format!("-rate={rate}")]);
        command.args([format!("-linger={linger_ms}ms"), format!("-seconds={seconds}")]);
        command.args(nodes.iter().flat_map(Broker::pids).map(|pid| pid.to_string()));
        commands::output(&mut command)
    }
}

fn bootstrap(nodes: &[Broker]) -> Result<String> {
    Ok(nodes.first().context("a node")?.bootstrap())
}

/// Returns when the topic's files are gone.
fn delete(topic: &Topic, nodes: &[Broker]) -> Result<()> {
    topic.delete()?;
    retry(|| {
        for directory in nodes.iter().flat_map(Broker::data_directories) {
            for entry in std::fs::read_dir(directory)? {
                let name = entry?.file_name();
                ensure!(
                    !name.to_string_lossy().starts_with(topic.name),
                    "{name:?} was not removed"
                );
            }
        }
        Ok(())
    })
}

/// Lets the background work of earlier runs end, and writes back their data.
fn settle(clusters: &[(&str, Vec<Broker>)]) -> Result<()> {
    let pids = clusters.iter().flat_map(|(_, nodes)| nodes).flat_map(Broker::pids);
    let ticks = || pids.clone().map(cpu_ticks).sum::<Result<f64>>();
    rustix::fs::sync();
    for _ in 0..SETTLE_PAUSES_MAX {
        let before = ticks()?;
        std::thread::park_timeout(SETTLE_PAUSE);
        if ticks()? - before <= SETTLED_TICKS_MAX {
            break;
        }
    }
    Ok(())
}

/// The median of each figure.
fn table(results: &Results) -> String {
    let brokers = [(OURS, "Headwater"), (BASELINE, "baseline"), (KAFKA, "Kafka")];
    let rows = LOADS.into_iter().flat_map(|load| brokers.map(|broker| (load, broker)));
    let rows = rows.filter_map(|(load, (broker, title))| {
        let runs = results.get(&(load, broker))?;
        let figure = |name: &str| {
            median(&runs.iter().filter_map(|run| run.get(name).copied()).collect::<Vec<_>>())
        };
        let both = |names: [&str; 2]| names.map(|name| rounded(figure(name))).join("; ");
        Some([
            title.to_owned(),
            rounded(load.partitions as f64),
            rounded(load.rate.into()),
            load.linger_ms.to_string(),
            format!("{:.2}", figure("cores")),
            both(["p50_ms", "p99_ms"]),
            both(["sync_p50_ms", "sync_p99_ms"]),
            format!("{:.0} %", figure("idle_percent")),
        ])
    });
    let head = [
        "broker",
        "partitions",
        "records a second",
        "`linger.ms`",
        "the brokers' cores",
        "end to end p50; p99 in ms",
        "a bare sync p50; p99 in ms",
        "idle CPU",
    ];
    figures::table(head, rows)
}
