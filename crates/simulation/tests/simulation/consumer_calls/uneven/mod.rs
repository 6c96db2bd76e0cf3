//! Draws uneven work for a group: skewed keys, hanging handlers, bad records, network cuts, kills and offset resets.
//! The brokers are healthy, so the rules about time and repeats hold strictly.

#![allow(clippy::indexing_slicing, reason = "helpers of tests")]

mod member;
mod oracle;

use crate::consumer_calls::member::{below, up_to_ms};
use crate::consumer_calls::{NAME, PARTITIONS, RECORDS, seeds, with_short_sessions};
use headwater_client::admin::{CreateTopics, NewTopic};
use headwater_client::{AdminClient, ClientConfig, parse_bootstrap};
use headwater_consumer::{CommittedOffset, Consumer, ConsumerConfig, StartAt, TopicPartition};
use headwater_producer::{Producer, ProducerConfig, Record};
use headwater_simulation::{Cluster, ProgramResult};
use oracle::Oracle;
use std::collections::BTreeSet;
use tokio::time::{Duration, Instant, sleep, timeout};

/// The members' pattern matches this topic too.
const DEAD: &str = "orders-dead";
/// The size limit of the dead letter topic, and the size of a large record.
const DEAD_BYTES_MAX: usize = 600;

#[test]
fn uneven_work_keeps_the_rules_of_the_worker_loop() {
    let cluster = with_short_sessions(Cluster::new(1).calm().seeds(seeds()).without_comparison());
    let report = cluster.run(|scenario| {
        let oracle = Oracle::default();
        for name in ["a", "b", "c"] {
            let oracle = oracle.clone();
            scenario.service(name, async move |bootstrap| {
                loop {
                    member::run(name, &bootstrap, &oracle).await;
                }
            });
        }
        let for_source = oracle.clone();
        scenario.program("source", async move |bootstrap| source(&bootstrap, &for_source).await);
        scenario.program("operator", async move |bootstrap| operate(&bootstrap, &oracle).await);
    });
    report.assert_ok();
}

/// Writes a backlog, and then a trickle.
async fn source(bootstrap: &str, oracle: &Oracle) -> ProgramResult {
    let configs = [("max.message.bytes".to_owned(), DEAD_BYTES_MAX.to_string())].into();
    let topics = [(NAME, NewTopic::default()), (DEAD, NewTopic { configs, ..Default::default() })];
    let topics = topics.map(|(name, topic)| (name.to_owned(), topic)).into();
    let admin = AdminClient::new(ClientConfig::new(parse_bootstrap(bootstrap)?));
    for created in admin.create_topics(CreateTopics { topics, ..Default::default() }).await {
        created.1?;
    }
    oracle.open(below(2) == 0);
    let producer = Producer::new(ProducerConfig::new(bootstrap))?;
    // Of ten records, so many have their partition's hot key.
    let skews: Vec<_> = (0..PARTITIONS).map(|_| [0, 2, 5, 10][below(4) as usize]).collect();
    let backlog = below(RECORDS as u64) as i64;
    for offset in 0..RECORDS {
        for (partition, &skew) in (0..).zip(&skews) {
            let key = if below(10) < skew { Some(0) } else { below(30).checked_sub(1) };
            let action = match below(100) {
                0 => "hang".to_owned(),
                1..3 => "slow".to_owned(),
                3..6 => "flaky".to_owned(),
                6 => "reject".to_owned(),
                7 => format!("{:DEAD_BYTES_MAX$}", "reject"),
                _ => "ok".to_owned(),
            };
            let name = key.map(|key| key.to_string());
            let record = Record::to(NAME).partition(partition).value(&action);
            let record = Record { key: name.as_deref().map(str::as_bytes), ..record };
            oracle.produce(partition, key, action.starts_with("reject"));
            drop(producer.send(record).await?);
        }
        if offset >= backlog {
            sleep(up_to_ms(400)).await;
        }
    }
    producer.flush().await;
    Ok(())
}

/// Watches the committed offsets until they cover all records, and sometimes resets them.
async fn operate(bootstrap: &str, oracle: &Oracle) -> ProgramResult {
    let observer = Consumer::new(ConsumerConfig::new(bootstrap)?.group(NAME))?;
    let all: Vec<_> = (0..PARTITIONS).map(|it| TopicPartition::new(NAME, it)).collect();
    let (mut resets, deadline) = (below(3), Instant::now() + Duration::from_secs(400));
    let mut is_done = false;
    while !is_done && Instant::now() < deadline {
        sleep(Duration::from_millis(100)).await;
        is_done = true;
        for (at, committed) in observer.committed(all.clone()).await? {
            let offset = committed.map_or(0, |it| it.offset);
            oracle.check_commit(at.partition, offset);
            is_done &= offset == RECORDS;
        }
        if resets > 0 && !is_done && below(100) == 0 {
            resets -= 1;
            reset(&observer, &all[below(PARTITIONS as u64) as usize], oracle).await?;
        }
    }
    if !is_done {
        oracle.fail("progress", "the commits do not cover all records");
    }
    let letters = dead_letters(bootstrap, oracle.rejections() + 1).await?;
    oracle.check_dead_letters(letters.len(), &BTreeSet::from_iter(letters));
    Ok(oracle.verdict()?)
}

/// Stops the members, and moves a partition's offset back. Some tools keep the old metadata.
async fn reset(observer: &Consumer, at: &TopicPartition, oracle: &Oracle) -> ProgramResult {
    oracle.set_closed(true);
    // The session of a killed member must expire first.
    while oracle.has_members() {
        sleep(Duration::from_millis(100)).await;
    }
    sleep(Duration::from_secs(7)).await;
    if let Some(Some(old)) = observer.committed([at.clone()]).await?.remove(at) {
        let offset = (old.offset - below(3) as i64 * below(10) as i64).max(0);
        let keeps = offset != old.offset && below(2) == 0;
        let metadata = if keeps { old.metadata } else { String::new() };
        let new = CommittedOffset { offset, leader_epoch: -1, metadata };
        if observer.commit_offsets([(at.clone(), new)]).await.is_ok() {
            oracle.reset(at.partition, offset);
        }
    }
    oracle.set_closed(false);
    Ok(())
}

/// The partition and offset of the original of each dead letter.
async fn dead_letters(
    bootstrap: &str,
    letters_max: usize,
) -> Result<Vec<(i32, i64)>, Box<dyn std::error::Error>> {
    let mut reader = Consumer::new(ConsumerConfig::new(bootstrap)?)?;
    reader.assign((0..PARTITIONS).map(|it| ((DEAD, it), StartAt::Earliest)));
    let mut letters = Vec::new();
    while letters.len() < letters_max
        && let Ok(letter) = timeout(Duration::from_secs(2), reader.poll_one()).await
    {
        let letter = letter?;
        let header = |name| String::from_utf8_lossy(letter.header(name).unwrap()).into_owned();
        letters.push((
            header("dead-letter.partition").parse()?,
            header("dead-letter.offset").parse()?,
        ));
    }
    Ok(letters)
}
