//! `cargo xtask bench --production`: the latency of many producers and consumers on three nodes.
//!
//! The load is an open loop. Each batch is due at a time that is fixed beforehand, and its latency counts from then. So a
//! broker that stalls cannot slow the producers down and hide the stall.
//!
//! The generator shares the cores with the brokers. It therefore speaks the protocol itself, and only stamps one prebuilt
//! batch. Start reading at [`load::run`].

pub mod connection;
pub mod consumer;
mod ledger;
mod load;
mod old_data;
mod producer;
mod report;
pub mod topic;

use super::beside_kafka::stop;
use super::cluster::cpu_ticks;
use super::page::Section;
use anyhow::{Context, Result, anyhow, ensure};
use headwater_harness::arguments::Arguments;
use headwater_harness::brokers::{Broker, Kind};
use load::Load;
use old_data::OldData;
use report::Row;
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};
use topic::Topic;

pub const NODES: u16 = 3;
const PARTITIONS: usize = 1_000;
const VALUE_BYTES: u16 = 1_000;
/// A broker rejects batches of more than 1 MiB.
const BATCH_RECORDS_MAX: u16 = 1_000;

/// The warm-up has many requests for Java's compiler, and few bytes for the disk.
const WARM_BATCHES_PER_SECOND: f64 = 800.0;
const WARM_VALUE_BYTES: u16 = 20;
/// Ours compiles nothing. It only has to use each partition once.
const WARM_SECONDS_OF_OURS: u32 = 5;

/// The settings of a comparison.
pub struct Run {
    port: u16,
    /// In MB of values a second, in rising order, so that an overload disturbs no lower rate.
    rates: Vec<u32>,
    seconds: u32,
    batch_records: u16,
    /// Seconds of load on Apache Kafka before measuring, for each node.
    warm: u32,
}

impl Run {
    /// Takes the options of this comparison.
    pub fn parse(arguments: &mut Arguments, port: u16, warm: u32) -> Result<Self> {
        let rates = arguments.value("--rate")?.unwrap_or_else(|| "5,12,25,50".to_owned());
        let mut rates: Vec<u32> = rates.split(',').map(str::parse).collect::<Result<_, _>>()?;
        rates.sort_unstable();
        let seconds = arguments.value("--seconds")?.map_or(Ok(30), |seconds| seconds.parse())?;
        let batch_records = arguments.value("--batch")?.map_or(Ok(16), |batch| batch.parse())?;
        ensure!(seconds > 0 && !rates.contains(&0), "--seconds and --rate must be positive");
        ensure!(
            (1..=BATCH_RECORDS_MAX).contains(&batch_records),
            "--batch takes 1 to {BATCH_RECORDS_MAX}"
        );
        Ok(Self { port, rates, seconds, batch_records, warm })
    }

    /// Measures one cluster after the other, so that each has the machine for itself.
    pub fn measure(&self, kinds: &[(&'static str, Kind)]) -> Result<Section> {
        let mut rows = Vec::new();
        for (name, kind) in kinds {
            let settings = [("min.insync.replicas", "2")];
            let cluster = Broker::start_cluster(kind, self.port, NODES, &settings)?;
            rows.extend(self.measure_cluster(name, kind, &cluster).context(*name)?);
            stop(cluster)?;
        }
        rows.sort_by_key(|row| row.rate);
        println!("\n{}", report::details(&rows));
        Ok(report::section(&rows))
    }

    fn measure_cluster(
        &self,
        name: &'static str,
        kind: &Kind,
        cluster: &[Broker],
    ) -> Result<Vec<Row>> {
        let bootstrap = cluster.first().context("a node")?.bootstrap();
        let topic = Topic::create(&bootstrap, "live", PARTITIONS, NODES)?;
        let directories = cluster.iter().flat_map(Broker::data_directories).collect();
        let old_data = OldData::write(&bootstrap, directories)?;
        let is_kafka = matches!(kind, Kind::Kafka(_));
        let warm = Load {
            batches_per_second: WARM_BATCHES_PER_SECOND,
            seconds: if is_kafka {
                self.warm.saturating_mul(NODES.into())
            } else {
                WARM_SECONDS_OF_OURS
            },
            batch_records: self.batch_records,
            value_bytes: WARM_VALUE_BYTES,
        };
        println!("{name}: warming up for {} s", warm.seconds);
        load::run(&topic, &warm)?.finish()?;
        let pids: Vec<u32> = cluster.iter().flat_map(Broker::pids).collect();
        let mut rows = Vec::new();
        for &rate in &self.rates {
            println!("{name}: {rate} MB/s for {} s", self.seconds);
            // An earlier load may have left much in the page cache.
            rustix::fs::sync();
            let row = self.measure_rate(name, rate, &topic, &old_data, &pids);
            match row {
                Ok(row) => rows.push(row),
                // An overloaded Kafka may move its leaders, and the generator does not follow them.
                Err(error) if is_kafka && !rows.is_empty() => {
                    println!("{name} has failed at {rate} MB/s: {error:#}");
                    break;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(rows)
    }

    fn measure_rate(
        &self,
        broker: &'static str,
        rate: u32,
        topic: &Topic,
        old_data: &OldData,
        pids: &[u32],
    ) -> Result<Row> {
        let bytes_per_second = f64::from(rate) * 1e6;
        let batch_bytes = f64::from(self.batch_records) * f64::from(VALUE_BYTES);
        let load = Load {
            batches_per_second: bytes_per_second / batch_bytes,
            seconds: self.seconds,
            batch_records: self.batch_records,
            value_bytes: VALUE_BYTES,
        };
        let (before, began) = (usage(pids)?, Instant::now());
        let (ledger, old_bytes) = std::thread::scope(|scope| {
            let (running, ended) = channel();
            let reader = scope.spawn(move || old_data.read(bytes_per_second, &ended));
            let ledger = load::run(topic, &load);
            drop(running);
            (ledger, reader.join().unwrap_or_else(|_| Err(anyhow!("the reader has panicked"))))
        });
        let (seconds, after) = (began.elapsed().as_secs_f64(), usage(pids)?);
        let outcome = ledger?.finish()?;
        Ok(Row {
            broker,
            rate,
            outcome,
            old_rate: old_bytes? as f64 / 1e6 / seconds,
            disk_read_rate: (after.read_bytes - before.read_bytes) / 1e6 / seconds,
            broker_cores: (after.brokers - before.brokers).as_secs_f64() / seconds,
            generator_cores: (after.generator - before.generator).as_secs_f64() / seconds,
        })
    }
}

/// The CPU times so far, and the bytes that the brokers have read from the disk.
struct Usage {
    brokers: Duration,
    generator: Duration,
    read_bytes: f64,
}

fn usage(pids: &[u32]) -> Result<Usage> {
    let cpu = |pid| cpu_ticks(pid).map(|ticks| Duration::from_secs_f64(ticks / 100.0));
    let read_bytes = |pid| -> Result<f64> {
        let counters = std::fs::read_to_string(format!("/proc/{pid}/io"))?;
        let bytes = counters.lines().find_map(|line| line.strip_prefix("read_bytes: "));
        Ok(bytes.context("the kernel counts no I/O of processes")?.parse()?)
    };
    Ok(Usage {
        brokers: pids.iter().copied().map(cpu).sum::<Result<_>>()?,
        generator: cpu(std::process::id())?,
        read_bytes: pids.iter().copied().map(read_bytes).sum::<Result<_>>()?,
    })
}
