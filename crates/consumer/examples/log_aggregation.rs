//! Counts the lines of all services' logs by their level, and prints the counts of each minute.
//!
//! Reads every topic whose name begins with `logs-`, including topics that are created later.
//!
//! ```text
//! cargo run -p headwater-consumer --example log_aggregation -- localhost:9092
//! ```

#![allow(clippy::print_stdout, reason = "an example talks to its reader")]

use headwater_consumer::{
    Consumer, ConsumerConfig, ConsumerHandle, OffsetReset, RebalanceListener, Record,
    TopicPartition,
};
use std::collections::BTreeMap;
use std::error::Error;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

const LEVELS: [&str; 4] = ["ERROR", "WARN", "INFO", "DEBUG"];

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let bootstrap = std::env::args().nth(1).ok_or("usage: log_aggregation HOST:PORT")?;
    aggregate(&bootstrap, Duration::from_secs(60)).await
}

pub(crate) async fn aggregate(bootstrap: &str, every: Duration) -> Result<(), Box<dyn Error>> {
    let config = ConsumerConfig::new(bootstrap)?.group("log-aggregation");
    // Turn off auto-commit. This example commits offsets only after it has printed the counts that include those
    // records.
    let config = config.offset_reset(OffsetReset::Earliest).auto_commit(None);
    let mut consumer = Consumer::new(config)?;
    let counts = Counts::default();
    consumer.on_rebalance(counts.clone());
    consumer.subscribe_pattern("logs-.*")?;

    let mut printing = tokio::time::interval(every);
    loop {
        tokio::select! {
            // `poll_batch` is cancel-safe, so no record is lost when the timer fires first.
            batch = consumer.poll_batch() => batch?.iter().for_each(|record| counts.add(record)),
            _ = printing.tick() => {
                counts.print();
                consumer.commit().await?;
            }
        }
    }
}

/// How often each level was seen in each topic since the last commit.
#[derive(Clone, Default)]
pub(crate) struct Counts(Arc<Mutex<BTreeMap<(String, &'static str), u64>>>);

impl Counts {
    pub(crate) fn add(&self, record: &Record) {
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *counts.entry((record.topic().to_owned(), level_of(record))).or_default() += 1;
    }

    fn take(&self) -> BTreeMap<(String, &'static str), u64> {
        std::mem::take(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn print(&self) {
        for ((topic, level), count) in self.take() {
            println!("{topic} {level} {count}");
        }
    }
}

/// Ensures that each line is counted by only one group member, even across rebalances.
impl RebalanceListener for Counts {
    /// Prints the counts and commits, so that the partitions' next owner does not count the same log lines again.
    fn revoked(&mut self, consumer: &ConsumerHandle, _: &[TopicPartition]) {
        self.print();
        consumer.commit().in_background();
    }

    /// Discards the counts, because the partitions' new owners will count the uncommitted log lines again.
    fn lost(&mut self, _: &ConsumerHandle, _: &[TopicPartition]) {
        self.take();
    }
}

fn level_of(record: &Record) -> &'static str {
    let line = String::from_utf8_lossy(record.value().unwrap_or_default());
    LEVELS.into_iter().find(|level| line.contains(level)).unwrap_or("OTHER")
}
