//! Brokers on small disks. The tests measure the files themselves, and keep their own model of the records.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::print_stdout, reason = "tests")]

use crate::mirror::support::{COMMITTED, Pair, Side, WAIT_MAX, broker, same, three_brokers};
use headwater_broker::internal::testing::set_disk_size;
use headwater_broker::testing::{ErrorCode, TestCluster};
use headwater_client::admin::{
    CommittedOffset, ConfigOperation, DeleteRecords, DeleteTopics, PartitionKey, TopicKey,
};
use headwater_harness::wait::try_until;
use headwater_producer::{Record, TransactionalProducer};
use headwater_types::SplitMix64;
use std::path::Path;
use std::time::Duration;

const DISK_BYTES: u64 = 6 << 20;
const RUNAWAY: &str = "runaway";
const ORDERS: &str = "orders";

fn used_bytes(path: &Path) -> u64 {
    match path.read_dir() {
        Ok(entries) => entries.flatten().map(|entry| used_bytes(&entry.path())).sum(),
        Err(_) => path.metadata().map_or(0, |file| file.len()),
    }
}

struct World {
    cluster: TestCluster,
    side: Side,
    sizes: [u64; 3],
    random: SplitMix64,
    /// The offsets of the committed records of [`ORDERS`].
    orders: Vec<(i64, &'static str)>,
}

impl World {
    async fn start(seed: u64) -> Self {
        let mut cluster = three_brokers(&[
            ("min.insync.replicas", "2"),
            ("log.segment.delete.delay.ms", "0"),
            ("log.retention.check.interval.ms", "200"),
            ("log.initial.task.delay.ms", "0"),
        ]);
        let mut random = SplitMix64::new(seed);
        // Disks fill at the same time, or one after the other.
        let sizes = [(); 3].map(|()| DISK_BYTES + random.draw() % 2 * (seed % 3) * 300_000);
        (1..).zip(sizes).for_each(|(node, size)| set_disk_size(cluster.broker(node), size));
        let side = Side::new(&cluster.bootstrap(), Vec::new());
        for topic in [RUNAWAY, ORDERS] {
            side.create_topic(topic, 1, &[]).await;
        }
        cluster.wait_until_in_sync();
        Self { cluster, side, sizes, random, orders: Vec::new() }
    }

    fn draw(&mut self, below: u64) -> u64 {
        self.random.draw() % below
    }

    async fn step(&mut self) {
        let step = self.draw(8);
        println!("step {step}");
        match step {
            0..=2 => self.fill().await,
            3 => self.free().await,
            4 => {
                let topic = format!("topic-{}", self.random.draw());
                self.side.create_topic(&topic, 1, &[]).await;
            }
            _ => {
                let offset = CommittedOffset::new(self.draw(1000).cast_signed());
                self.side.commit("group", ORDERS, offset.clone()).await;
                assert_eq!(
                    self.side.committed("group", ORDERS).await.unwrap().offset,
                    offset.offset
                );
            }
        }
        for (node, size) in (1..).zip(self.sizes) {
            let used = used_bytes(self.cluster.broker(node).log_dir());
            assert!(used < size - size / 100, "broker {node} uses {used} of {size} bytes");
        }
    }

    /// Produces until a broker says that a disk is full.
    async fn fill(&mut self) {
        let producer = self.side.producer(&[
            ("enable.idempotence", "false"),
            ("retries", "0"),
            ("compression.type", "none"),
        ]);
        let value = "x".repeat(20_000 + usize::try_from(self.draw(40_000)).unwrap());
        for written in (0..).step_by(value.len()) {
            assert!(written < 2 * DISK_BYTES, "the producer is never rejected");
            let outcome = producer.send(Record::to(RUNAWAY).value(&value)).await.unwrap().await;
            if outcome.is_err_and(|error| error.error_code() == Some(ErrorCode::KafkaStorageError))
            {
                return;
            }
        }
    }

    /// Applies one of an operator's remedies, and waits for the space.
    async fn free(&mut self) {
        let remedy = self.draw(3);
        println!("remedy {remedy}");
        let dirs = [1, 2, 3].map(|node| self.cluster.broker(node).log_dir().to_owned());
        let side = &self.side;
        match remedy {
            0 => {
                let topics = vec![TopicKey::Name(RUNAWAY.to_owned())];
                let deleted =
                    side.admin.delete_topics(DeleteTopics { topics, timeout_ms: 0 }).await;
                deleted.into_values().next().unwrap().unwrap();
                side.create_topic(RUNAWAY, 1, &[]).await;
            }
            1 => side.alter_config(RUNAWAY, "retention.ms", ConfigOperation::Set("1".into())).await,
            _ => {
                let before = [(PartitionKey::new(RUNAWAY, 0), None)].into();
                let starts =
                    side.admin.delete_records(DeleteRecords { before, timeout_ms: 0 }).await;
                starts.into_values().next().unwrap().unwrap();
            }
        }
        try_until(WAIT_MAX, async || {
            same(dirs.iter().find(|dir| used_bytes(dir) > DISK_BYTES / 2), None)
        })
        .await
        .unwrap();
        side.alter_config(RUNAWAY, "retention.ms", ConfigOperation::Delete).await;
        self.cluster.wait_until_in_sync();
    }

    /// Takes some steps while a transaction is open, and some after it.
    async fn round(&mut self) {
        let settings = [("transactional.id", "teller"), ("transaction.timeout.ms", "900000")];
        let mut producer =
            TransactionalProducer::from_properties(self.side.with(&settings)).await.unwrap();
        let transaction = producer.begin();
        transaction.send(Record::to(RUNAWAY).value("x")).await.unwrap().await.unwrap();
        let sent = transaction.send(Record::to(ORDERS).value("order")).await.unwrap().await;
        for _ in 0..self.draw(6) {
            self.step().await;
        }
        if self.draw(3) == 0 {
            transaction.abort().await.unwrap();
        } else {
            transaction.commit().await.unwrap();
            self.orders.push((sent.unwrap().offset.unwrap().0, "order"));
        }
        // The next producer with this id starts only when all markers are committed.
        self.side.transactional().await;
        try_until(WAIT_MAX, async || self.side.has(ORDERS, COMMITTED, &self.orders).await)
            .await
            .unwrap();
        for _ in 0..self.draw(3) {
            self.step().await;
        }
        self.free().await;
    }
}

/// `FULL_DISK_SEEDS` sets the number of seeds.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_producers_stop_on_full_disks() {
    for seed in 0..std::env::var("FULL_DISK_SEEDS").map_or(3, |count| count.parse().unwrap()) {
        println!("seed {seed}");
        let mut world = World::start(seed).await;
        for _ in 0..3 {
            world.round().await;
        }
    }
}

#[tokio::test]
async fn a_new_disk_size_applies_to_the_next_write() {
    let broker = broker("one", &[("log.dir.reserved.bytes", "10000000")]);
    let side = Side::new(broker.bootstrap(), Vec::new());
    side.create_topic(ORDERS, 1, &[]).await;
    let producer = side.producer(&[("enable.idempotence", "false"), ("retries", "0")]);
    let write = async || producer.send(Record::to(ORDERS).value("x")).await.unwrap().await;
    write().await.unwrap();
    set_disk_size(&broker, DISK_BYTES);
    assert_eq!(write().await.unwrap_err().error_code(), Some(ErrorCode::KafkaStorageError));
}

#[tokio::test]
async fn a_new_replica_goes_to_the_log_directory_with_the_most_room() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [first, second] = dirs.each_ref().map(tempfile::TempDir::path);
    let broker =
        broker("one", &[("log.dirs", &format!("{},{}", first.display(), second.display()))]);
    set_disk_size(&broker, DISK_BYTES);
    std::fs::File::create(first.join("filler")).unwrap().set_len(DISK_BYTES * 2 / 3).unwrap();
    broker.advance(Duration::ZERO);
    let side = Side::new(broker.bootstrap(), Vec::new());
    for topic in ["a", "b", "c"] {
        side.create_topic(topic, 1, &[]).await;
        side.write(topic, 0..1).await;
        assert!(second.join(format!("{topic}-0")).exists(), "{topic}");
    }
}

#[tokio::test]
async fn a_mirror_waits_for_room() {
    let source = broker("source", &[]);
    let target = broker("target", &[("log.dir.reserved.bytes", "10000000")]);
    let pair = Pair::new(source.bootstrap(), target.bootstrap());
    pair.mirror_topic(ORDERS, 1).await;
    set_disk_size(&target, DISK_BYTES);
    pair.source.write(ORDERS, 1..2).await;
    pair.until("the error", async || {
        same(format!("{:?}", pair.describe().await?).contains("disk is full"), true)
    })
    .await;
    assert_eq!(pair.target.ends(ORDERS).await.unwrap(), [1]);
    set_disk_size(&target, 10 * DISK_BYTES);
    pair.until_copied(ORDERS).await;
}
