//! Records through one process: a producer writes them to our broker while a consumer reads them. The
//! broker runs in the process as well, unless one is named that runs elsewhere:
//!
//! ```text
//! cargo bench -p headwater-benches --bench through [-- HOST:PORT]
//! ```
//!
//! The figure is the time from the first record's sending to the last one's reading, so it wants a
//! quiet machine.

#![allow(clippy::print_stdout, clippy::expect_used, reason = "a program that measures and prints")]

use headwater_broker::{Broker, ServerConfig};
use headwater_client::admin::{CreateTopics, DeleteTopics, NewTopic, TopicKey};
use headwater_client::{AdminClient, ClientConfig, parse_bootstrap};
use headwater_consumer::{Consumer, ConsumerConfig, StartAt};
use headwater_producer::{Producer, ProducerConfig, Record};
use std::time::{Duration, Instant};

const RECORD_BYTES: usize = 1_000;
const RECORDS: usize = 2_000_000;
const PARTITIONS: i32 = 4;
const ROUNDS: usize = 5;
const PATIENCE: Duration = Duration::from_secs(120);

fn main() {
    // `cargo bench` adds options of its own.
    let named = std::env::args().skip(1).find(|argument| !argument.starts_with('-'));
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .expect("a runtime");
    runtime.block_on(async {
        let Some(bootstrap) = named else {
            let folder = tempfile::tempdir().expect("a folder");
            let server = ServerConfig::embedded()
                .set("log.dirs", &folder.path().display().to_string())
                // As with Apache Kafka, what is acknowledged is in the page cache.
                .set("durability", "replicated")
                // What a round has written must not keep the disk busy in the next one.
                .set("log.segment.delete.delay.ms", "0");
            let server = server.build().expect("sound settings");
            let broker = Broker::start(server).await.expect("a broker");
            measure(&broker.bootstrap()).await;
            return broker.shutdown().await.expect("a clean stop");
        };
        measure(&bootstrap).await;
    });
}

async fn measure(bootstrap: &str) {
    let admin = AdminClient::new(ClientConfig::new(parse_bootstrap(bootstrap).expect("HOST:PORT")));
    println!("{RECORDS} records of {RECORD_BYTES} B, written and read at the same time");
    for round in 0..ROUNDS {
        // What earlier rounds have left for the disk to write would slow this one down.
        let synced = std::process::Command::new("sync").status();
        assert!(synced.is_ok_and(|status| status.success()), "`sync` was run");
        let topic = format!("through-{}-{round}", std::process::id());
        let new = NewTopic { partitions: Some(PARTITIONS), ..Default::default() };
        let call = CreateTopics { topics: [(topic.clone(), new)].into(), ..Default::default() };
        let created = admin.create_topics(call).await;
        assert!(created.values().all(Result::is_ok), "{created:?}");

        let begun = Instant::now();
        let writing = tokio::spawn(write(bootstrap.to_owned(), topic.clone()));
        let reading = tokio::spawn(read(bootstrap.to_owned(), topic.clone()));
        writing.await.expect("written");
        let written = begun.elapsed();
        reading.await.expect("read");
        let gb = (RECORDS * RECORD_BYTES) as f64 / 1e9;
        let per_s = |time: Duration| gb / time.as_secs_f64();
        println!("{:.2} GB/s through, {:.2} GB/s written", per_s(begun.elapsed()), per_s(written));

        let topics = vec![TopicKey::Name(topic)];
        admin.delete_topics(DeleteTopics { topics, ..Default::default() }).await;
    }
}

async fn write(bootstrap: String, topic: String) {
    let producer = Producer::new(ProducerConfig {
        batch_bytes: 1_000_000,
        request_bytes_max: 2_000_000,
        ..ProducerConfig::new(bootstrap)
    })
    .expect("sound settings");
    let value = vec![b'x'; RECORD_BYTES];
    for _ in 0..RECORDS {
        drop(producer.send(Record::to(&topic).value(&value[..])).await.expect("taken"));
    }
    producer.close(PATIENCE).await.expect("acknowledged");
}

async fn read(bootstrap: String, topic: String) {
    let config = ConsumerConfig::new(&bootstrap).expect("HOST:PORT").poll_records_max(10_000);
    let mut consumer = Consumer::new(config).expect("sound settings");
    consumer.assign((0..PARTITIONS).map(|at| ((topic.as_str(), at), StartAt::Earliest)));
    let mut seen = 0;
    while seen < RECORDS {
        for record in consumer.poll_batch().await.expect("records") {
            assert_eq!(record.value().map(<[u8]>::len), Some(RECORD_BYTES));
            seen += 1;
        }
    }
    consumer.close().await.expect("a farewell");
}
