//! `headwater perf transactions`.

use super::latency::{Latencies, Percentiles};
use crate::connect::with_admin;
use crate::exit::{Failure, Failures};
use crate::options::Global;
use crate::output::{Table, print};
use crate::producing::{ProducerSettings, start_transactional};
use crate::progress::Progress;
use clap::Args;
use headwater_producer::{ProduceError, Record, TransactionalConfig, TransactionalProducer};
use headwater_service::Signals;
use serde::Serialize;
use std::time::Instant;

/// Bytes of a value at most, because it is built in memory.
const SIZE_MAX: i64 = 1 << 30;

/// Commits one transaction after the other.
#[derive(Debug, Args)]
pub struct Transactions {
    /// The topic's name; brokers that allow it create a missing one
    topic: String,

    /// Transactions to commit
    #[arg(long, short = 'n', value_name = "COUNT", default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..))]
    count: u64,

    /// Records in each
    #[arg(long, value_name = "RECORDS", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    records: u64,

    /// Bytes of each record's value
    #[arg(long, short, value_name = "BYTES", default_value_t = 100, value_parser = clap::value_parser!(u32).range(..=SIZE_MAX))]
    size: u32,

    /// The id of the producer; it fences another that has the same
    #[arg(long, value_name = "ID", default_value = "headwater-perf")]
    transactional_id: String,

    #[command(flatten)]
    settings: ProducerSettings,
}

#[derive(Debug, Serialize)]
struct Report {
    transactions: u64,
    transactions_per_second: f64,
    /// From the first record to the answer to the commit.
    latency_ms: Percentiles,
}

impl Transactions {
    pub fn run(self, global: &Global) -> Result<(), Failures> {
        let mut properties = vec![("transactional.id", self.transactional_id.clone())];
        properties.extend(self.settings.properties(global));
        let config = TransactionalConfig::from_properties(properties).map_err(Failure::usage)?;
        with_admin(global, |admin| async move {
            let mut producer = start_transactional(&admin, config).await?;
            let mut signals = Signals::for_command().map_err(Failure::without_signals)?;
            let report = tokio::select! {
                report = self.measure(&mut producer) => report.map_err(Failure::from),
                () = signals.next() => Err(Failure::failed("interrupted")),
            };
            // An open transaction would block the topic's readers until its timeout.
            tokio::select! {
                _ = producer.close() => {}
                () = signals.next() => {}
            }
            let report = report?;
            print(global.output, &report, |report, out| {
                let mut table = Table::new([
                    ">TRANSACTIONS",
                    ">A SECOND",
                    ">P50 MS",
                    ">P90 MS",
                    ">P99 MS",
                    ">MAX MS",
                ]);
                let times = &report.latency_ms;
                let times =
                    [times.p50, times.p90, times.p99, times.max].map(|time| format!("{time:.3}"));
                table.row(
                    [
                        report.transactions.to_string(),
                        format!("{:.0}", report.transactions_per_second),
                    ]
                    .into_iter()
                    .chain(times),
                );
                table.write(out)
            })
        })
    }

    async fn measure(&self, producer: &mut TransactionalProducer) -> Result<Report, ProduceError> {
        let value = vec![b'x'; self.size as usize];
        let mut commit = async || {
            let (began, transaction) = (Instant::now(), producer.begin());
            for _ in 0..self.records {
                drop(transaction.send(Record::to(&self.topic).value(&value)).await?);
            }
            transaction.commit().await.map(|()| began.elapsed())
        };
        // The first one finds the leaders, and may create the topic.
        commit().await?;
        let (began, mut latencies) = (Instant::now(), Latencies::default());
        let mut progress = Progress::records("committing", self.count.saturating_mul(self.records));
        for _ in 0..self.count {
            latencies.add(commit().await?);
            progress.add(self.records);
        }
        let transactions_per_second = self.count as f64 / began.elapsed().as_secs_f64();
        Ok(Report {
            transactions: self.count,
            transactions_per_second,
            latency_ms: latencies.percentiles(),
        })
    }
}
