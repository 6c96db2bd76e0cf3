//! Runs ours beside Apache Kafka under `xtask/tools/side-by-side`.

use super::figures::{self, BASELINE, Figures, KAFKA, OURS, REPLICATED, SLOW_DISK};
use super::page::Section;
use super::production::connection::{Connection, Request};
use super::wire;
use anyhow::{Context, Result, bail, ensure};
use headwater_harness::brokers::{self, Broker, Kind, Setting};
use headwater_harness::commands;
use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

const CELLS_OF_ONE_NODE: &str = "produce-1m,produce-16k,produce-1,produce-100b,produce-lz4,produce-zstd,\
                                 produce-all,produce-all-1m,fetch-1m,fetch-16k,tail";
const CELLS_OF_A_CLUSTER: &str = "produce-all,produce-all-1m";
const FLIGHT_CELLS: &str = "flight-1,flight-5";

/// Holds each sync of a program for 2 ms more, as a cloud disk does. The program keeps its process id. The broker calls
/// `pwritev2` only for a write that syncs.
const SLOW_SYNCS: [&str; 8] = [
    "strace",
    "-D",
    "-f",
    "--seccomp-bpf",
    "--output=/dev/null",
    "--trace=fdatasync,fsync,pwritev2",
    "--inject=fdatasync,fsync,pwritev2:delay_exit=2000",
    "--",
];

const INCREMENTAL_ALTER_CONFIGS: (i16, i16) = (44, 0);
const BROKER_RESOURCE: u8 = 4;

/// The records and the bytes of a batch in the cells `flight-*`.
const BATCH: (u32, usize) = (15, 15_600);

/// Starts of which the median is given.
const STARTS: usize = 9;

/// The settings of a comparison.
pub struct Run {
    pub binary: PathBuf,
    /// An earlier release, which takes part in each pair.
    pub baseline: Option<PathBuf>,
    pub port: u16,
    pub cells: Option<String>,
    pub pairs: u32,
    pub scale: f64,
    pub warm: u32,
}

impl Run {
    /// Compares clusters of so many nodes.
    pub fn measure(&self, nodes: u16) -> Result<Vec<Section>> {
        let start = |kind: Kind, place, own: &[Setting<'_>]| self.start(&kind, nodes, place, own);
        let start_ms = if nodes == 1 { Some(self.start_ms()?) } else { None };
        let ours = start(Kind::Headwater(self.binary.clone()), 0, &[])?;
        let replicated =
            start(Kind::Headwater(self.binary.clone()), 1, &[("durability", "replicated")])?;
        let kafka = start(Kind::Kafka(brokers::suites()?.join("apache-kafka")), 2, &[])?;
        let start_baseline = |binary: Option<PathBuf>| {
            binary.map_or(Ok(Vec::new()), |binary| start(Kind::Headwater(binary), 3, &[]))
        };
        let baseline = start_baseline(self.baseline.clone())?;
        let memory = |field| [&ours, &kafka].map(|cluster| cluster.first()?.memory_mb(field));
        let idle = memory("VmRSS");

        let brokers =
            [(OURS, &ours[..]), (REPLICATED, &replicated), (BASELINE, &baseline), (KAFKA, &kafka)];
        let (all, scale, warm) = self.amounts(nodes);
        let cpu = self.compare(&brokers, self.cells.as_deref().unwrap_or(all), scale, warm)?;
        let mut sections = vec![figures::cpu(nodes, &cpu)];
        sections.extend(start_ms.map(|ms| figures::footprint(idle, memory("VmHWM"), ms)));
        stop(replicated)?;

        let brokers = [(OURS, &ours[..]), (BASELINE, &baseline), (KAFKA, &kafka)];
        let fast = self.compare(&brokers, FLIGHT_CELLS, scale, 0)?;
        let bare = bare_loop()?;
        sync_each_write(&kafka)?;
        let synced = self.compare(&[(OURS, &ours), (KAFKA, &kafka)], FLIGHT_CELLS, scale, 0)?;
        stop(ours)?;
        stop(baseline)?;
        let (own, other) = (tempfile::tempdir()?, tempfile::tempdir()?);
        let slowed = brokers::under(&SLOW_SYNCS, &self.binary, own.path())?;
        let slowed = start(Kind::Headwater(slowed), 0, &[])?;
        let script = self.baseline.as_ref().map(|it| brokers::under(&SLOW_SYNCS, it, other.path()));
        let baseline = start_baseline(script.transpose()?)?;
        let brokers = [(SLOW_DISK, &slowed[..]), (BASELINE, &baseline)];
        let slow = self.compare(&brokers, FLIGHT_CELLS, scale, 0)?;
        stop(slowed)?;
        stop(baseline)?;
        if self.baseline.is_some() {
            println!("\n{}", figures::baseline(nodes, [&cpu, &fast, &slow]));
        }
        sections.push(figures::flight(nodes, (&fast, bare), &synced, (&slow, slow_bare_loop()?)));
        Ok(sections)
    }

    /// Runs the cells on these brokers alone. `side-by-side` prints the figures, with ratios over the last broker.
    pub fn measure_only(&self, nodes: u16, kinds: &[(&str, Kind)]) -> Result<()> {
        let mut clusters = Vec::new();
        for ((name, kind), place) in kinds.iter().zip(0..) {
            clusters.push((*name, self.start(kind, nodes, place, &[])?));
        }
        let (all, scale, warm) = self.amounts(nodes);
        let cells = self.cells.clone().unwrap_or_else(|| format!("{all},{FLIGHT_CELLS}"));
        let warm = if kinds.iter().any(|(name, _)| *name == KAFKA) { warm } else { 0 };
        let brokers: Vec<_> = clusters.iter().map(|(name, nodes)| (*name, &nodes[..])).collect();
        self.compare(&brokers, &cells, scale, warm).map(drop)
    }

    fn start(
        &self,
        kind: &Kind,
        nodes: u16,
        place: u16,
        own: &[Setting<'_>],
    ) -> Result<Vec<Broker>> {
        let replicas = nodes.min(3).to_string();
        let common: &[Setting<'_>] = match nodes {
            1 => &[("num.partitions", "4")],
            _ => &[("default.replication.factor", &replicas), ("min.insync.replicas", "2")],
        };
        let port = self.port.saturating_add(100 * place);
        Broker::start_cluster(kind, port, nodes, &[common, own].concat())
    }

    /// The default cells, the scale and the seconds of warm-up for this many nodes.
    fn amounts(&self, nodes: u16) -> (&'static str, f64, u32) {
        let cells = if nodes == 1 { CELLS_OF_ONE_NODE } else { CELLS_OF_A_CLUSTER };
        // Each node of a cluster stores all the data.
        let scale = self.scale / f64::from(nodes).sqrt();
        // Each node of Kafka compiles its own code, and they share the cores.
        (cells, scale, self.warm.saturating_mul(nodes.into()))
    }

    /// Runs cells on clusters, of which the last is the peer. A cluster without nodes is left out.
    fn compare(
        &self,
        clusters: &[(&str, &[Broker])],
        cells: &str,
        scale: f64,
        warm: u32,
    ) -> Result<Figures> {
        let json = tempfile::NamedTempFile::new()?;
        let mut command = Command::new(brokers::suites()?.join("side-by-side"));
        for (name, cluster) in clusters.iter().filter(|(_, cluster)| !cluster.is_empty()) {
            let pids: Vec<_> =
                cluster.iter().flat_map(Broker::pids).map(|pid| pid.to_string()).collect();
            let bootstrap = cluster.first().context("a running broker")?.bootstrap();
            command.arg(format!("--broker={name}={bootstrap}:{}", pids.join(",")));
        }
        command.args([format!("--cells={cells}"), format!("--pairs={}", self.pairs)]);
        command.args([format!("--scale={scale}"), format!("--warm={warm}")]);
        commands::run(command.arg("--json").arg(json.path()).stdin(Stdio::null()))?;
        Figures::parse(&std::fs::read_to_string(json.path())?)
    }

    /// The median time from the start of a process in a new folder to the acknowledgement of one record.
    fn start_ms(&self) -> Result<f64> {
        let mut times = Vec::new();
        for _ in 0..STARTS {
            let (folder, port) = (tempfile::tempdir()?, brokers::free_port(self.port)?);
            let mut command = brokers::headwater_command(&self.binary, port, folder.path(), &[]);
            command.current_dir(folder.path());
            command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
            let began = Instant::now();
            let mut child = command.spawn()?;
            let produced = wire::produce_one(port, "first", Duration::from_secs(20)).map(drop);
            times.push(began.elapsed().as_secs_f64() * 1e3);
            brokers::terminate(child.id())?;
            child.wait()?;
            produced?;
        }
        Ok(figures::median(&times))
    }
}

/// Sets `log.flush.interval.messages=1` while Kafka runs, so that it stays warm.
fn sync_each_write(kafka: &[Broker]) -> Result<()> {
    let mut request = Request::new(INCREMENTAL_ALTER_CONFIGS);
    // The empty name stands for all brokers. The zeros mean "set", and not only a validation.
    request.number(1).bytes(&[BROKER_RESOURCE]).text("");
    request.number(1).text("log.flush.interval.messages").bytes(&[0]).text("1").bytes(&[0]);
    let mut connection = Connection::open(&kafka.first().context("a node")?.bootstrap())?;
    let mut response = connection.call(&mut request)?;
    response.bytes(4 + 4)?; // throttle time, resources
    response.success("IncrementalAlterConfigs")
}

/// Stops all nodes, and fails if one does not stop cleanly.
pub fn stop(cluster: Vec<Broker>) -> Result<()> {
    for broker in cluster {
        if let Some(complaint) = broker.stop()?.complaint {
            bail!(complaint);
        }
    }
    Ok(())
}

/// The records a second of a loop that only appends a batch to a file and syncs it.
pub fn bare_loop() -> Result<f64> {
    let (mut file, (records, bytes)) = (tempfile::tempfile()?, BATCH);
    let (batch, began, mut done) = (vec![1; bytes], Instant::now(), 0);
    while began.elapsed() < Duration::from_secs(2) {
        file.write_all(&batch)?;
        file.sync_data()?;
        done += records;
    }
    Ok(f64::from(done) / began.elapsed().as_secs_f64())
}

fn slow_bare_loop() -> Result<f64> {
    let [tool, options @ ..] = SLOW_SYNCS;
    let mut command = Command::new(tool);
    command.args(options).arg(std::env::current_exe()?).args(["bench", "--bare-loop"]);
    let output = command.stderr(Stdio::inherit()).output().context("running strace")?;
    ensure!(output.status.success(), "the bare loop under strace: {}", output.status);
    Ok(String::from_utf8(output.stdout)?.trim().parse()?)
}
