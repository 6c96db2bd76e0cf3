//! `headwater perf produce`: how many records a cluster takes, and how long each takes.
//!
//! With `--rate` a record's time begins when it was due, not when it was sent: where the cluster
//! holds the program up, the records that would have come meanwhile have waited, too (what is known
//! as coordinated omission would leave them out).

use super::keys::Keys;
use super::latency::{Latencies, Percentiles};
use crate::connect::with_admin;
use crate::exit::{Failure, Failures};
use crate::options::Global;
use crate::output::{Table, print};
use crate::producing::{Failed, Pace, ProducerSettings, UNTIL_SETTLED, close, parse_rate, start};
use crate::progress::Progress;
use clap::Args;
use headwater_client::AdminClient;
use headwater_producer::{Delivery, ProducerConfig, Record};
use headwater_service::Signals;
use serde::Serialize;
use std::io::Write;
use std::time::Instant;
use tokio::sync::mpsc;

/// Records after which it is looked at whether the bar is due: a clock costs as much as a record.
const PROGRESS_STEP: u64 = 64;

/// Writes records and measures.
#[derive(Debug, Args)]
pub struct Produce {
    /// The topic's name; brokers that allow it create a missing one
    topic: String,

    /// How many records to write
    #[arg(long, short = 'n', value_name = "RECORDS", default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1..))]
    records: u64,

    /// Bytes of each record's value
    #[arg(long, short, value_name = "BYTES", default_value_t = 1_000)]
    size: usize,

    /// Records a second [default: as many as possible]
    #[arg(long, value_name = "RECORDS", value_parser = parse_rate)]
    rate: Option<f64>,

    #[command(flatten)]
    keys: Keys,

    #[command(flatten)]
    settings: ProducerSettings,
}

#[derive(Debug, Serialize)]
struct Report {
    topic: String,
    written: u64,
    failed: u64,
    seconds: f64,
    records_per_second: f64,
    megabytes_per_second: f64,
    latency_ms: Percentiles,
}

/// A record on its way, and when it was due.
type Sent = (Instant, Delivery);

impl Produce {
    /// Carries it out.
    ///
    /// # Errors
    /// Records that were not written.
    pub fn run(self, global: &Global) -> Result<(), Failures> {
        let config = self.settings.config(global)?;
        with_admin(global, |admin| self.measure(admin, config, global))
    }

    async fn measure(
        self,
        admin: AdminClient,
        config: ProducerConfig,
        global: &Global,
    ) -> Result<(), Failures> {
        let batch_bytes = config.batch_bytes;
        let producer = start(&admin, config).await?;
        let partitions = producer.partitions(&self.topic).await.map_err(Failure::from)?;
        // A partition's records are acknowledged in order: one that waits for them in order sees
        // each as soon as it is there.
        let (lines, tasks): (Vec<_>, Vec<_>) = (0..partitions)
            .map(|_| {
                let (sender, sent) = mpsc::unbounded_channel();
                (sender, tokio::spawn(wait(sent)))
            })
            .unzip();
        let value = noise(self.size);
        let per_partition = (batch_bytes / self.size.max(1)).max(1) as u64;
        let mut failed = Failed::default();
        let mut pace = Pace::new(self.rate);
        let mut progress = Progress::records("writing", self.records);
        let mut signals = Signals::for_command().map_err(Failure::without_signals)?;
        let began = Instant::now();
        let sending = async {
            for number in 0..self.records {
                let due = pace.next().await;
                // As producers do without keys: a batch for each partition in turn.
                let index = usize::try_from(number / per_partition).unwrap_or(0) % partitions;
                let partition = i32::try_from(index).unwrap_or(0);
                let key = self.keys.of(number);
                let record = Record {
                    key: key.as_ref().map(String::as_bytes),
                    ..Record::to(&self.topic).partition(partition).value(&value)
                };
                match producer.send(record).await {
                    Ok(delivery) => drop(lines.get(index).map(|line| line.send((due, delivery)))),
                    Err(error) => return failed.add(error),
                }
                if number % PROGRESS_STEP == 0 {
                    progress.add(PROGRESS_STEP);
                }
            }
        };
        tokio::select! {
            () = sending => {}
            // The figures until now are worth as much.
            () = signals.next() => {}
        }
        drop(progress);
        close(&producer, UNTIL_SETTLED, &mut signals).await;
        let seconds = began.elapsed().as_secs_f64();
        drop(lines);
        let mut latencies = Latencies::default();
        let mut written = 0;
        for task in tasks {
            let (took, lost) = task.await.map_err(Failure::failed)?;
            latencies.merge(&took);
            written += took.count();
            failed.merge(lost);
        }
        let report = Report {
            topic: self.topic,
            written,
            failed: failed.records,
            seconds,
            records_per_second: written as f64 / seconds,
            megabytes_per_second: written as f64 * self.size as f64 / 1e6 / seconds,
            latency_ms: latencies.percentiles(),
        };
        let printed = print(global.output, &report, table);
        failed.check().and(printed)
    }
}

async fn wait(mut sent: mpsc::UnboundedReceiver<Sent>) -> (Latencies, Failed) {
    let (mut latencies, mut failed) = (Latencies::default(), Failed::default());
    while let Some((due, delivery)) = sent.recv().await {
        match delivery.await {
            Ok(_) => latencies.add(due.elapsed()),
            Err(error) => failed.add(error),
        }
    }
    (latencies, failed)
}

/// Bytes that do not compress to nothing, and are the same each time.
fn noise(size: usize) -> Vec<u8> {
    let mut state = 1_u32;
    let mut next = || {
        state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        b'a' + u8::try_from(state >> 28).unwrap_or(0)
    };
    (0..size).map(|_| next()).collect()
}

fn table(report: &Report, out: &mut dyn Write) -> std::io::Result<()> {
    let headings = [
        ">RECORDS",
        ">SECONDS",
        ">RECORDS/S",
        ">MB/S",
        ">P50 MS",
        ">P90 MS",
        ">P99 MS",
        ">P99.9 MS",
        ">MAX MS",
    ];
    let mut table = Table::new(headings);
    let times = &report.latency_ms;
    let rest = [times.p50, times.p90, times.p99, times.p999, times.max];
    let head = [
        report.written.to_string(),
        format!("{:.2}", report.seconds),
        format!("{:.0}", report.records_per_second),
        format!("{:.1}", report.megabytes_per_second),
    ];
    table.row(head.into_iter().chain(rest.map(|ms| format!("{ms:.2}"))));
    table.write(out)
}
