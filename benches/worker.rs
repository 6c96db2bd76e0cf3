//! The worker loop on a backlog of 12 partitions, on a broker that runs elsewhere.
//!
//! ```text
//! headwater-broker --set group.initial.rebalance.delay.ms=0 &
//! cargo bench -p headwater-benches --bench worker -- 127.0.0.1:9092
//! ```
//!
//! It prints how many of 16 handlers are busy if each partition has one key, and the process's CPU time for a record
//! with an empty handler.

#![allow(clippy::unwrap_used, clippy::print_stdout)]

use headwater_client::admin::{CreateTopics, NewTopic};
use headwater_consumer::{AdminClient, Consumer, ConsumerConfig, OffsetReset};
use headwater_producer::{Producer, ProducerConfig, Record};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use tokio::sync::Notify;

const PARTITIONS: u64 = 12;
const HANDLERS: usize = 16;
const RECORDS: u64 = 600_000;
/// The number of records that get a handler of `HANDLER_TIME`.
const SLOW_RECORDS: u64 = 1_200;
const HANDLER_TIME: Duration = Duration::from_millis(20);

fn main() {
    // `cargo bench` adds options of its own.
    let Some(bootstrap) = std::env::args().skip(1).find(|text| !text.starts_with("--")) else {
        println!("name a broker: cargo bench -p headwater-benches --bench worker -- HOST:PORT");
        return;
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        for keys in [PARTITIONS, RECORDS] {
            let topic = format!("worker-{keys}-{}", std::process::id());
            fill(&bootstrap, &topic, keys).await;
            if keys == PARTITIONS {
                let busy = work(&bootstrap, &topic, SLOW_RECORDS, HANDLER_TIME).await;
                println!("{busy:.1} of {HANDLERS} handlers are busy");
            }
            for _ in 0..3 {
                let before = cpu();
                work(&bootstrap, &topic, RECORDS, Duration::ZERO).await;
                let micros = (cpu() - before).as_secs_f64() * 1e6 / RECORDS as f64;
                println!("{keys} keys: {micros:.2} µs of CPU for a record");
            }
        }
    });
}

fn cpu() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    Duration::new(time.tv_sec.try_into().unwrap(), time.tv_nsec.try_into().unwrap())
}

async fn fill(bootstrap: &str, topic: &str, keys: u64) {
    let new = NewTopic { partitions: Some(PARTITIONS as i32), ..Default::default() };
    let call = CreateTopics { topics: [(topic.to_owned(), new)].into(), ..Default::default() };
    let admin = AdminClient::new(ConsumerConfig::new(bootstrap).unwrap().client);
    admin.create_topics(call).await.into_values().for_each(|created| _ = created.unwrap());
    let producer = Producer::new(ProducerConfig::new(bootstrap)).unwrap();
    for number in 0..RECORDS {
        let (key, partition) = ((number % keys).to_string(), (number % PARTITIONS) as i32);
        let record = Record::to(topic).partition(partition).key(&key).value(&[b'v'; 100][..]);
        drop(producer.send(record).await.unwrap());
    }
    producer.flush().await;
}

/// Handles `count` records in a new group, and returns the average number of busy handlers.
async fn work(bootstrap: &str, topic: &str, count: u64, time: Duration) -> f64 {
    let group = format!("{topic}-{}", cpu().as_nanos());
    let config = ConsumerConfig::new(bootstrap).unwrap().group(group);
    let mut consumer = Consumer::new(config.offset_reset(OffsetReset::Earliest)).unwrap();
    consumer.subscribe([topic]).unwrap();
    let shared = Arc::new((AtomicU64::new(0), AtomicU64::new(0), Notify::new()));
    let for_handler = Arc::clone(&shared);
    let handler = move |_| {
        let shared = Arc::clone(&for_handler);
        async move {
            let (handled, busy_micros, done) = &*shared;
            if !time.is_zero() {
                let began = Instant::now();
                tokio::time::sleep(time).await;
                busy_micros.fetch_add(began.elapsed().as_micros() as u64, Relaxed);
            }
            if [1, count].contains(&(handled.fetch_add(1, Relaxed) + 1)) {
                done.notify_one();
            }
            Ok(())
        }
    };
    let mut busy = 0.0;
    let measure = async {
        shared.2.notified().await;
        let began = Instant::now();
        shared.2.notified().await;
        busy = shared.1.load(Relaxed) as f64 / began.elapsed().as_micros() as f64;
    };
    consumer.work(HANDLERS, handler, measure).await.unwrap();
    busy
}
