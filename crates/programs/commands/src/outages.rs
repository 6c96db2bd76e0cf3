//! Brokers and partitions that cannot be reached or read while a command waits for them.
//!
//! Clients go on by themselves after an outage. Until then they are silent, and a person who waits cannot
//! tell an outage from a quiet topic.

use crate::words::printable;
use headwater_client::Client;
use headwater_consumer::ConsumerHandle;
use std::collections::BTreeSet;
use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

/// How often the clients are asked what they cannot reach.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// Shorter waits are no news: a partition that is refused for a moment is probably changing its leader.
const PATIENCE: Duration = Duration::from_secs(3);

/// Says on standard error when a broker cannot be reached, and when it is back; never ends.
pub async fn report(client: &Client) {
    let mut away = BTreeSet::new();
    loop {
        let unreachable = client.unreachable_brokers();
        for (broker, error) in &unreachable {
            if away.insert(*broker) {
                tell(&format!("{error}; trying again"));
            }
        }
        let cluster = client.cluster();
        away.retain(|broker| {
            let is_away = unreachable.contains_key(broker);
            // One that has left the cluster is not back.
            if !is_away && cluster.broker(*broker).is_some() {
                tell(&format!("broker {broker} is back"));
            }
            is_away
        });
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// The same for partitions that their brokers do not let the consumer read.
pub async fn report_partitions(consumer: ConsumerHandle) {
    let mut told = BTreeSet::new();
    let mut well = Instant::now();
    loop {
        let refused = consumer.refused_partitions();
        if refused.is_empty() {
            well = Instant::now();
        } else if well.elapsed() > PATIENCE {
            for (partition, refusal) in &refused {
                if told.insert(partition.clone()) {
                    tell(&format!("{refusal}; trying again"));
                }
            }
        }
        told.retain(|partition| {
            let is_refused = refused.contains_key(partition);
            if !is_refused && consumer.position(partition).is_some() {
                tell(&format!("partition {partition} can be read again"));
            }
            is_refused
        });
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// The same for the consumer's group, if its coordinator does not serve it.
pub async fn report_group(consumer: ConsumerHandle) {
    let mut told = false;
    let mut well = Instant::now();
    loop {
        match consumer.unserved_group() {
            Some(error) if !told && well.elapsed() > PATIENCE => {
                tell(&format!(
                    "the group is out of service: {error}; trying again. If that lasts, its partition of \
                     __consumer_offsets may be damaged: the broker's log says so"
                ));
                told = true;
            }
            Some(_) => {}
            None => {
                well = Instant::now();
                if std::mem::take(&mut told) {
                    tell("the group is back in service");
                }
            }
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// Says what a command that was asked to end still waits for, if that takes long; never ends.
pub async fn report_end(waits_for: &str) {
    tokio::time::sleep(PATIENCE).await;
    tell(&format!("waiting for {waits_for}; Ctrl-C does not wait"));
    std::future::pending().await
}

/// Writes a line to standard error for a person who waits.
pub fn tell(text: &str) {
    let mut stderr = io::stderr();
    // A progress bar may stand on the line.
    let begin = if stderr.is_terminal() { "\r\x1b[K" } else { "" };
    // Nobody is left to tell when that fails.
    let _ = writeln!(stderr, "{begin}headwater: {}", printable(text));
}
