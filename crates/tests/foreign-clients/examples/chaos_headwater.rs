//! Our own clients as `cargo xtask chaos` uses them: an idempotent writer and a member of a group. `chaos_common` and
//! `chaos_member` explain the output.

#![allow(clippy::print_stderr, reason = "a program for a chore")]

mod chaos_common;
mod chaos_member;

use chaos_common::{Load, Pace, say, stop_signal, value};
use chaos_member::{COMMIT_EVERY, Positions, report, settings};
use headwater_consumer::{
    CommittedOffset, Consumer, ConsumerHandle, RebalanceListener, TopicPartition,
};
use headwater_producer::{Delivery, Producer, Record};
use std::process::ExitCode;
use std::sync::atomic::Ordering;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};

/// Records between two looks at the clock.
const AT_ONCE: u32 = 20;

/// The writer soon gives up on a silent broker, so that an outage measures the cluster and not the client's patience.
const WRITER: [(&str, &str); 11] = [
    ("acks", "all"),
    ("enable.idempotence", "true"),
    ("delivery.timeout.ms", "300000"),
    ("max.block.ms", "300000"),
    ("request.timeout.ms", "1000"),
    ("socket.connection.setup.timeout.ms", "500"),
    ("socket.connection.setup.timeout.max.ms", "500"),
    ("retry.backoff.ms", "10"),
    ("retry.backoff.max.ms", "50"),
    ("reconnect.backoff.ms", "5"),
    ("reconnect.backoff.max.ms", "40"),
];

const USAGE: &str = "\
chaos_headwater load BOOTSTRAP TOPIC PARTITIONS PRODUCER VALUE_BYTES PER_SECOND RECORD_KEYS
chaos_headwater member BOOTSTRAP TOPIC GROUP PROTOCOL";

type Outcome = Result<(), Box<dyn std::error::Error>>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    match run(&words).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            say(format_args!("failed for good: {why}"));
            ExitCode::FAILURE
        }
    }
}

async fn run(words: &[String]) -> Outcome {
    let (word, rest) = words.split_first().ok_or(USAGE)?;
    match (word.as_str(), rest) {
        ("load", rest) => load(Load::parse(rest).ok_or(USAGE)?).await,
        ("member", [bootstrap, topic, group, protocol]) => {
            member(bootstrap, topic, group, protocol).await
        }
        _ => Err(USAGE.into()),
    }
}

/// Adds the way to the brokers. In a secure run a file has it.
fn properties<'a>(
    bootstrap: &str,
    own: impl IntoIterator<Item = (&'a str, &'a str)>,
) -> Result<Vec<(String, String)>, headwater_client::ConfigError> {
    let mut all = match std::env::var("CHAOS_CLIENT_FILE") {
        Ok(file) => headwater_client::read_properties(file)?,
        Err(_) => vec![("bootstrap.servers".to_owned(), bootstrap.to_owned())],
    };
    all.extend(own.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())));
    Ok(all)
}

async fn load(load: Load) -> Outcome {
    let stop = stop_signal();
    let producer = Producer::from_properties(properties(&load.bootstrap, WRITER)?)?;
    let (mut pace, mut deliveries) = (Pace::new(load.per_second), JoinSet::new());
    let turns = (0..).flat_map(|sequence| (0..load.partitions).map(move |one| (one, sequence)));
    for ((partition, sequence), step) in turns.zip((0..AT_ONCE).cycle()) {
        if stop.load(Ordering::SeqCst) {
            break;
        }
        if step == 0 {
            sleep(pace.wait(AT_ONCE)).await;
            while deliveries.try_join_next().transpose()?.is_some() {}
        }
        let name = format!("{}.{partition}.{sequence}", load.producer);
        say(format_args!("send {partition} {name}"));
        let (key, value) =
            (load.key(sequence), value(load.producer, partition, sequence, load.value_bytes));
        let mut record = Record::to(&load.topic).partition(partition).value(&value);
        if let Some(key) = &key {
            record = record.key(key);
        }
        deliveries.spawn(acknowledge(name, producer.send(record).await?));
    }
    deliveries.join_all().await;
    say(format_args!("done"));
    Ok(())
}

async fn acknowledge(name: String, delivery: Delivery) {
    match delivery.await.map(|place| (place.partition, place.offset)) {
        Ok((partition, Some(offset))) => say(format_args!("ack {partition} {name} {}", offset.0)),
        Ok((_, None)) => say(format_args!("failed {name}: the broker has named no offset")),
        Err(error) => say(format_args!("failed {name}: {error}")),
    }
}

impl RebalanceListener for Positions {
    fn assigned(&mut self, _: &ConsumerHandle, partitions: &[TopicPartition]) {
        partitions.iter().for_each(|one| self.get(one.partition));
    }

    fn revoked(&mut self, _: &ConsumerHandle, partitions: &[TopicPartition]) {
        partitions.iter().for_each(|one| self.give(one.partition));
    }
}

async fn member(bootstrap: &str, topic: &str, group: &str, protocol: &str) -> Outcome {
    let (stop, positions) = (stop_signal(), Positions::default());
    let mut consumer =
        Consumer::from_properties(properties(bootstrap, settings(group, protocol))?)?;
    consumer.on_rebalance(positions.clone());
    consumer.subscribe([topic])?;
    while !stop.load(Ordering::SeqCst) {
        let due = Instant::now() + COMMIT_EVERY;
        while let Ok(batch) = timeout_at(due, consumer.poll_batch()).await {
            for record in batch? {
                positions.read(record.partition(), record.offset(), record.value());
            }
        }
        if let Some(offsets) = positions.offsets()
            && let Err(error) = commit(&consumer, topic, &offsets).await
        {
            eprintln!("our commit: {error}");
        }
    }
    Ok(())
}

async fn commit(consumer: &Consumer, topic: &str, offsets: &[(i32, i64)]) -> Outcome {
    let partitions = || offsets.iter().map(|(partition, _)| TopicPartition::new(topic, *partition));
    for (at, found) in consumer.committed(partitions()).await? {
        report("finds", &[(at.partition, found.map_or(-1, |found| found.offset))]);
    }
    report("commits", offsets);
    let plain = |&(_, offset): &(i32, i64)| CommittedOffset {
        offset,
        leader_epoch: -1,
        metadata: String::new(),
    };
    consumer.commit_offsets(partitions().zip(offsets.iter().map(plain))).await?;
    report("committed", offsets);
    Ok(())
}
