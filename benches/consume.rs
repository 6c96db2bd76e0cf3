//! What reading costs a client: this project's consumer beside librdkafka, on one topic of a broker
//! that runs elsewhere.
//!
//! ```text
//! headwater-broker --set durability=replicated &
//! cargo bench -p headwater-benches --bench consume -- 127.0.0.1:9092 [RECORD_BYTES] [RECORDS]
//! ```
//!
//! The figure is the client's own CPU time, all threads included: unlike the clock, it hardly
//! depends on who else uses the machine.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::print_stdout)]

use headwater_client::admin::{CreateTopics, NewTopic};
use headwater_client::{AdminClient, Client, ClientConfig, Destination, parse_bootstrap};
use headwater_consumer::{Consumer, Settings, StartAt};
use headwater_protocol::messages::produce::{
    PartitionProduceData, ProduceRequest, TopicProduceData,
};
use headwater_protocol::records::{BatchBuilder, BatchOptions, NewRecord};
use headwater_protocol::wire::{Records, Str};
use rdkafka::Message;
use rdkafka::consumer::Consumer as _;
use std::time::{Duration, Instant};

const PARTITIONS: i32 = 4;
/// Bytes of one batch, headers aside: brokers take 1 MB by default.
const BATCH_BYTES: usize = 500_000;
/// Pairs of runs.
const ROUNDS: usize = 3;

fn main() {
    // `cargo bench` adds options of its own.
    let mut arguments = std::env::args().skip(1).filter(|text| !text.starts_with("--"));
    let Some(bootstrap) = arguments.next() else {
        println!("name a broker: cargo bench -p headwater-benches --bench consume -- HOST:PORT");
        return;
    };
    let mut number = |default| arguments.next().map_or(default, |text| text.parse().unwrap());
    let (size, count): (usize, usize) = (number(100), number(4_000_000));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let topic = format!("consume-{size}-{}", std::process::id());
    runtime.block_on(fill(&bootstrap, &topic, size, count));
    println!("{count} records of {size} B in {PARTITIONS} partitions");
    println!("{:<12} {:>12} {:>12}", "", "records/CPU-s", "records/s");
    for _ in 0..ROUNDS {
        for (name, read) in [
            (
                "headwater",
                &mut (|| runtime.block_on(read(&bootstrap, &topic, count)))
                    as &mut dyn FnMut() -> usize,
            ),
            ("librdkafka", &mut || read_by_librdkafka(&bootstrap, &topic, count)),
        ] {
            let (cpu, clock) = (cpu(), Instant::now());
            assert_eq!(read(), count);
            let per = |time: Duration| count as f64 / time.as_secs_f64();
            println!("{name:<12} {:>13.0} {:>12.0}", per(self::cpu() - cpu), per(clock.elapsed()));
        }
    }
}

/// CPU time of this process so far.
fn cpu() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    Duration::new(time.tv_sec.try_into().unwrap(), time.tv_nsec.try_into().unwrap())
}

async fn fill(bootstrap: &str, topic: &str, size: usize, count: usize) {
    let client = Client::new(ClientConfig::new(parse_bootstrap(bootstrap).unwrap()));
    let new = NewTopic { partitions: Some(PARTITIONS), ..Default::default() };
    let call = CreateTopics { topics: [(topic.to_owned(), new)].into(), ..Default::default() };
    let created = AdminClient::on(client.clone()).create_topics(call).await;
    for outcome in created.into_values() {
        outcome.unwrap();
    }
    let value = vec![b'x'; size];
    // Records of another time would be deleted for their age.
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
    let timestamp = i64::try_from(now.as_millis()).unwrap();
    let batch = (BATCH_BYTES / size.max(1)).max(1);
    for (round, from) in (0..count).step_by(batch).enumerate() {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        for _ in from..(from + batch).min(count) {
            let value = Some(&value[..]);
            builder.push(NewRecord { timestamp, key: None, value, headers: &[] }).unwrap();
        }
        let partition = i32::try_from(round).unwrap() % PARTITIONS;
        let place = Destination::Leader { topic: topic.to_owned(), partition };
        let connection = client.connection_to(&place).await.unwrap();
        let batch = builder.finish().unwrap().into_bytes();
        let data = PartitionProduceData {
            index: partition,
            records: Some(Records::in_memory(batch)),
            ..Default::default()
        };
        let name = Str::from(topic);
        let data = TopicProduceData { name, partition_data: vec![data], ..Default::default() };
        let request = ProduceRequest {
            acks: 1,
            timeout_ms: 30_000,
            topic_data: vec![data],
            ..Default::default()
        };
        let version = connection.version::<ProduceRequest>().unwrap().min(12);
        let answer = connection.call(&request, version, Duration::from_secs(30)).await.unwrap();
        assert!(answer.responses.iter().all(|topic| {
            topic.partition_responses.iter().all(|partition| partition.error_code == 0)
        }));
    }
}

async fn read(bootstrap: &str, topic: &str, count: usize) -> usize {
    let client = Client::new(ClientConfig::new(parse_bootstrap(bootstrap).unwrap()));
    let mut consumer = Consumer::on(client, Settings::default());
    consumer.assign((0..PARTITIONS).map(|at| ((topic, at), StartAt::Earliest)));
    let (mut seen, mut bytes) = (0, 0);
    while seen < count {
        let batch = consumer.poll_batch().await.unwrap();
        for record in batch {
            seen += 1;
            bytes += record.value().map_or(0, <[u8]>::len);
        }
    }
    std::hint::black_box(bytes);
    consumer.close().await.unwrap();
    seen
}

fn read_by_librdkafka(bootstrap: &str, topic: &str, count: usize) -> usize {
    let consumer: rdkafka::consumer::BaseConsumer = rdkafka::ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("group.id", "none")
        .set("enable.auto.commit", "false")
        .create()
        .unwrap();
    let mut partitions = rdkafka::TopicPartitionList::new();
    for partition in 0..PARTITIONS {
        let start = rdkafka::Offset::Beginning;
        partitions.add_partition_offset(topic, partition, start).unwrap();
    }
    consumer.assign(&partitions).unwrap();
    let (mut seen, mut bytes) = (0, 0);
    while seen < count {
        let message = consumer.poll(Duration::from_secs(30)).expect("a record in time").unwrap();
        seen += 1;
        bytes += message.payload().map_or(0, <[u8]>::len);
    }
    std::hint::black_box(bytes);
    seen
}
