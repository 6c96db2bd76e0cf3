//! A topic that is written before the load, and a consumer that reads it from the disk during the load.
//!
//! The consumer reads one partition after the other, again and again. It first removes that partition's files from the
//! page cache, so that a small topic stands for a long history.

use super::VALUE_BYTES;
use super::connection::Connection;
use super::consumer::Session;
use super::producer::{self, Producer, Template};
use super::topic::Topic;
use crate::power_cut::evict;
use anyhow::{Context, Result, ensure};
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

const PARTITIONS: usize = 6;
/// Each partition gets 32 MB.
const BATCHES: u64 = 500;
const BATCH_RECORDS: u16 = 64;

/// The topic, and the log directories that hold it.
pub struct OldData {
    topic: Topic,
    directories: Vec<PathBuf>,
}

impl OldData {
    pub fn write(bootstrap: &str, directories: Vec<PathBuf>) -> Result<Self> {
        let topic = Topic::create(bootstrap, "old", PARTITIONS, super::NODES)?;
        let mut template = Template::new(BATCH_RECORDS, VALUE_BYTES);
        for (broker, address) in topic.brokers.iter().enumerate() {
            let mut connection = Connection::open(address)?;
            let mut producer = Producer::new(&mut connection, PARTITIONS)?;
            for partition in topic.led_by(broker) {
                for key in 0..BATCHES {
                    template.stamp(&mut producer, partition, key)?;
                    let response = connection.call(&mut template.request(topic.name, partition))?;
                    producer::acknowledged(response)?;
                }
            }
        }
        Ok(Self { topic, directories })
    }

    /// Reads at this rate until the channel is closed. Gives the bytes that it has read.
    pub fn read(&self, bytes_per_second: f64, ended: &Receiver<()>) -> Result<usize> {
        let (name, began, mut bytes) = (self.topic.name, Instant::now(), 0);
        for (partition, leader) in self.topic.leaders.iter().enumerate().cycle() {
            for directory in &self.directories {
                evict(&directory.join(format!("{name}-{partition}")))?;
            }
            let mut connection =
                Connection::open(self.topic.brokers.get(*leader).context("a leader")?)?;
            let (mut session, mut batches) = (Session::new(name, [(partition, 0)].into()), 0);
            while batches < BATCHES {
                let due = Duration::from_secs_f64(bytes as f64 / bytes_per_second);
                let waited = ended.recv_timeout(due.saturating_sub(began.elapsed()));
                if waited != Err(RecvTimeoutError::Timeout) {
                    return Ok(bytes);
                }
                let (response, before) = (connection.call(&mut session.request())?, batches);
                session.handle(response, |fetched| {
                    (bytes, batches) = (bytes + fetched.batch.len(), batches + 1);
                    Ok(())
                })?;
                ensure!(batches > before, "partition {partition} of {name} ends early");
            }
        }
        Ok(bytes)
    }
}
