//! Appends, schema changes, merges, expiry, cleanups, kills, rival tasks and store failures, in any order.

use super::reader::Reader;
use super::shapes::{Shape, below};
use super::*;
use headwater_types::SplitMix64;
use std::task::Poll;

/// The topic's partition of each task. Two tasks believe that they have partition 0, so both maintain the table.
const PARTITIONS: [usize; 3] = [0, 1, 0];

struct World {
    lake: Lake,
    random: SplitMix64,
    shape: Shape,
    /// The records of each partition, and their rows.
    log: [Vec<(Record, Json)>; 2],
    /// The table must have the records below these offsets.
    committed: [usize; 2],
    writers: [Option<Writer>; 3],
    reader: Reader,
    /// The files that the snapshots use, and the rows of each partition in the newest one.
    used: BTreeSet<PathBuf>,
    rows: [usize; 2],
}

impl World {
    fn new(seed: u64) -> Self {
        let mut random = SplitMix64::new(seed);
        let kept = [1, 4, 15][below(&mut random, 3)];
        let partitioning = ["", "truncate(f0,10)"][seed as usize % 2];
        // Each record gets a file, which is uploaded long before its commit.
        let pairs = format!(
            "{HASTY} tables.write-props.history.expire.min-snapshots-to-keep={kept} tables.record-layout=envelope
             tables.default-partition-by={partitioning} tables.write-props.write.target-file-size-bytes=1"
        );
        Self {
            lake: Lake::new(&pairs),
            shape: Shape::row(&mut random),
            random,
            log: Default::default(),
            committed: [0; 2],
            writers: Default::default(),
            reader: Reader::default(),
            used: BTreeSet::new(),
            rows: [0; 2],
        }
    }

    fn draw(&mut self, bound: usize) -> usize {
        below(&mut self.random, bound)
    }

    /// One task does one thing. An error or a drop of the future ends that task.
    async fn act(&mut self, index: usize, action: usize) -> Result<(), Error> {
        let partition = PARTITIONS[index];
        let mut writer = match self.writers[index].take() {
            Some(writer) => writer,
            None => {
                let writer = self.lake.open(partition).await?;
                assert_eq!(writer.next, self.rows[partition]);
                writer
            }
        };
        if action < 5 {
            let (end, schema) = (writer.next + 1 + self.draw(14), self.shape.schema());
            let log = &mut self.log[partition];
            for offset in log.len()..end {
                let (value, row) = self.shape.value(&mut self.random);
                let mut record = record(0, Data::new(schema.clone(), value));
                record.origin = Some(testing::origin("t", partition as i32, offset as i64));
                log.push((record, row));
            }
            let records = Vec::from_iter(log[writer.next..end].iter().map(|it| it.0.clone()));
            assert_eq!(writer.task.put(&records).await?.rejected, []);
            writer.next = end;
        }
        if action > 0 {
            writer.task.flush().await?;
            self.committed[partition] = self.committed[partition].max(writer.next);
        }
        match action {
            0 | 1 => {}
            2 => writer.settle().await?,
            _ => writer.task.tick().await?,
        }
        self.writers[index] = Some(writer);
        Ok(())
    }

    async fn step(&mut self) {
        let (index, action) = ([0, 0, 0, 1, 1, 2][self.draw(6)], self.draw(8));
        match self.draw(16) {
            0 => self.writers[index] = None,
            1 | 2 => self.shape.change(&mut self.random),
            3 => {
                let mut waits = 0..self.draw(30);
                let mut work = Box::pin(self.act(index, action));
                let killed = |context: &mut std::task::Context<'_>| match waits.next() {
                    Some(_) => work.as_mut().poll(context).map(drop),
                    None => Poll::Ready(()),
                };
                std::future::poll_fn(killed).await;
            }
            4 | 5 if !self.used.is_empty() => {
                let victim = match (self.draw(4), self.draw(self.used.len())) {
                    (0, _) => self.lake.directory.join("data"),
                    (1, _) => self.lake.directory.join("metadata"),
                    (_, file) => self.used.iter().nth(file).unwrap().clone(),
                };
                let aside = self.lake.directory.join("aside");
                quiet().await;
                if fs::rename(&victim, &aside).is_ok() {
                    fs::write(&victim, "junk").unwrap();
                    // A task that starts now would not see the table.
                    if self.writers[index].is_some() {
                        _ = self.act(index, action).await;
                    }
                    quiet().await;
                    _ = fs::remove_file(&victim);
                    fs::rename(aside, victim).unwrap();
                }
            }
            _ => {
                if let Err(error) = self.act(index, action).await {
                    assert!(error.is_transient(), "{error}");
                }
            }
        }
        self.check().await;
    }

    /// Each snapshot has all its files, and its rows are the start of each partition.
    async fn check(&mut self) {
        quiet().await;
        self.used = self.reader.used(&self.lake.table(), |rows| {
            let mut offsets = [Vec::new(), Vec::new()];
            for row in rows {
                let [partition, offset] =
                    ["partition", "offset"].map(|it| row["_kafka"][it].as_u64().unwrap() as usize);
                let expected = self.log[partition][offset].1.as_object().unwrap();
                let is_equal = row.as_object().unwrap().len() == expected.len() + 1
                    && expected.iter().all(|(name, it)| row[name] == *it);
                assert!(is_equal, "{row} is not {expected:?}");
                offsets[partition].push(offset);
            }
            for (mut offsets, rows) in offsets.into_iter().zip(&mut self.rows) {
                offsets.sort_unstable();
                *rows = offsets.len().max(*rows);
                assert_eq!(offsets, Vec::from_iter(0..*rows));
            }
        });
        assert!(self.rows[0] >= self.committed[0] && self.rows[1] >= self.committed[1]);
        assert_eq!(self.used.iter().find(|it| !it.exists()), None);
    }

    /// Without failures, one task leaves few files and no unused data.
    async fn finish(mut self) {
        self.writers = Default::default();
        self.check().await;
        loop {
            self.act(0, 2).await.unwrap();
            self.check().await;
            let is_merged = self.reader.rows.values().any(|it| it.len() > 1);
            if is_merged && self.lake.files("data").is_subset(&self.used) {
                break;
            }
            assert!(self.rows[0] < 2000, "the maintenance makes no progress");
        }
        assert!(self.lake.total("data-files") <= 3 * 50);
        assert_eq!(self.writers[0].as_ref().unwrap().fact("maintenance_failures"), 0);
    }
}

/// Waits for the file operations under way, also those of killed tasks. No other starts before the next `await`.
async fn quiet() {
    tokio::task::yield_now().await;
    let (sender, receiver) = std::sync::mpsc::channel();
    tokio::task::spawn_blocking(move || sender.send(()));
    receiver.recv().unwrap();
}

/// `ICEBERG_SEEDS=100` runs more seeds. A seed fixes the steps, but not the progress of the work in the background.
#[test]
fn every_snapshot_stays_readable_and_equal_to_the_topic() {
    for seed in 0..std::env::var("ICEBERG_SEEDS").map_or(4, |it| it.parse().unwrap()) {
        println!("seed {seed}");
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_all().max_blocking_threads(1).build().unwrap().block_on(async {
            let mut world = World::new(seed);
            world.act(0, 1).await.unwrap();
            world.check().await;
            for _ in 0..80 {
                world.step().await;
            }
            world.finish().await;
        });
    }
}
