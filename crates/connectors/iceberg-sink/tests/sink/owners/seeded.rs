//! Restores, failovers, retention, take-overs and rollbacks in any order. The table's rows are the oracle.
//!
//! A task of this test also writes the records that retention has removed. So its rows stand for the gaps that a real
//! task reports, and a record without a row would be a silent loss.

#![expect(clippy::print_stdout, reason = "a failed seed shows its steps")]

use super::*;
use headwater_types::SplitMix64;

struct World {
    random: SplitMix64,
    lake: tempfile::TempDir,
    settings: Settings,
    cluster: Cluster,
    /// Each record gets a new id.
    next_id: i64,
    /// A rollback keeps the version that has the first rows.
    first_version: u32,
}

impl World {
    async fn new(seed: u64) -> Self {
        let (lake, settings, cluster) = filled(0..3).await;
        let cluster = Cluster { compares: true, ..cluster };
        let (random, first_version) = (SplitMix64::new(seed), version(&lake));
        Self { random, lake, settings, cluster, next_id: 3, first_version }
    }

    fn below(&mut self, limit: usize) -> usize {
        (self.random.draw() % limit as u64) as usize
    }

    /// The first offset of the log whose record has no row.
    fn first_missing(&self) -> i64 {
        let (rows, log) = (ids(&table(&self.lake)), &self.cluster.log);
        log.iter().take_while(|it| rows.contains(it)).count() as i64
    }

    async fn step(&mut self) {
        match self.below(12) {
            0..=2 => {
                let count = 1 + self.below(4) as i64;
                self.cluster.log.extend(self.next_id..self.next_id + count);
                self.next_id += count;
                println!("write: {:?}", self.cluster.log);
            }
            3 | 4 => self.run().await,
            5 | 6 => {
                self.cluster.start = self.cluster.log.len() as i64;
                println!("retention up to {}", self.cluster.start);
            }
            7 | 8 => self.restore().await,
            9 => self.take_over().await,
            _ => {
                let commits =
                    (1 + self.below(3) as u32).min(version(&self.lake) - self.first_version);
                println!("roll back {commits} commits");
                roll_back(&self.lake, commits);
            }
        }
    }

    /// The log loses its end. The cluster may be another one, and a worker sees it before retention does.
    async fn restore(&mut self) {
        let (end, kind) = (self.below(self.cluster.log.len() + 1), self.below(8));
        let (cluster, id) = (&mut self.cluster, self.next_id.to_string());
        self.next_id += 1;
        cluster.log.truncate(end);
        (cluster.start, cluster.worker) = (0, IcebergSink::default());
        let other = match kind {
            0 | 1 => Some(format!("standby-{id}")),
            2 => Some("primary".to_owned()).filter(|it| *it != cluster.id),
            _ => None,
        };
        if let Some(other) = other {
            let from = Some(std::mem::replace(&mut cluster.id, other));
            cluster.requests = vec![Request { id, from, topic_id: None, ends: [].into() }];
            // Without the consumer group, the offsets get another name.
            cluster.reader = ["second", cluster.reader, "first"][kind];
        } else if kind == 3 {
            cluster.address = id.leak();
            cluster.disk = cluster.address;
        }
        let Cluster { id, reader, address, log, .. } = &cluster;
        println!("restore as {id} ({reader}) at {address}: {log:?}");
        cluster.is_behind(&self.settings).await;
    }

    async fn run(&mut self) {
        let outcome = self.cluster.run(&self.settings).await;
        println!("run: {}", if outcome.is_ok() { "done" } else { "refused" });
        match outcome {
            Ok(()) => self.check(),
            Err(error) => assert!(error.to_string().contains("iceberg take-over t"), "{error}"),
        }
    }

    async fn take_over(&mut self) {
        let taken = self.cluster.take_over(&self.settings, TakeOver::default()).await;
        println!("take over: {:?}", taken.offsets);
    }

    fn check(&self) {
        assert_eq!(self.first_missing(), self.cluster.log.len() as i64, "a record has no row");
        let rows = ids(&table(&self.lake));
        assert!(rows.is_sorted_by(|a, b| a < b), "a record has two rows: {rows:?}");
    }
}

/// `ICEBERG_OWNER_SEEDS=1000` runs more seeds.
#[tokio::test]
async fn each_record_has_a_row_or_a_gap_after_any_series_of_restores() {
    let count = std::env::var("ICEBERG_OWNER_SEEDS").map_or(40, |it| it.parse().unwrap());
    // These seeds draw rare series, such as a rollback past a failover.
    for seed in [421, 632, 779, 999, 1431, 1735, 2936].into_iter().chain(0..count) {
        println!("seed {seed}");
        let mut world = World::new(seed).await;
        for _ in 0..24 {
            world.step().await;
        }
        world.take_over().await;
        world.cluster.run(&world.settings).await.unwrap();
        world.check();
    }
}
