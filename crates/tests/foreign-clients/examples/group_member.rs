//! A member of a group that speaks through rust-rdkafka, for `cargo xtask interop --only
//! groups-under-fire`: `group_member HOST:PORT GROUP TOPIC`. What it prints is told in
//! `xtask/interop/members/confluent.py`.

#![allow(clippy::print_stderr, reason = "a program for a chore")]

use rdkafka::Offset;
use rdkafka::client::ClientContext;
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer, ConsumerContext, Rebalance};
use rdkafka::error::KafkaResult;
use rdkafka::message::Message;
use std::io::Write;
use std::process::ExitCode;
use std::time::Duration;

/// Records between two commits, at most.
const AT_ONCE: u32 = 20;

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let [at, group, topic] = &words[..] else {
        eprintln!("group_member HOST:PORT GROUP TOPIC");
        return ExitCode::FAILURE;
    };
    match read(at, group, topic) {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("{why}");
            ExitCode::FAILURE
        }
    }
}

struct Tell;

impl ClientContext for Tell {}

impl ConsumerContext for Tell {
    fn pre_rebalance(&self, _: &BaseConsumer<Self>, change: &Rebalance<'_>) {
        let (word, partitions) = match change {
            Rebalance::Assign(partitions) => ("gets -", partitions),
            Rebalance::Revoke(partitions) => ("gives", partitions),
            Rebalance::Error(_) => return,
        };
        let partitions = partitions.elements();
        say(word, partitions.iter().map(|one| i64::from(one.partition())));
    }
}

fn say(word: &str, numbers: impl Iterator<Item = i64>) {
    let numbers: String = numbers.map(|number| format!(" {number}")).collect();
    // Whoever listened is gone: then nobody misses this.
    let _ = writeln!(std::io::stdout().lock(), "{word}{numbers}");
}

fn read(at: &str, group: &str, topic: &str) -> KafkaResult<()> {
    let member: BaseConsumer<Tell> = ClientConfig::new()
        .set("bootstrap.servers", at)
        .set("broker.address.family", "v4")
        .set("group.id", group)
        .set("enable.auto.commit", "false")
        .set("auto.offset.reset", "earliest")
        .set("session.timeout.ms", "6000")
        .set("heartbeat.interval.ms", "1000")
        .create_with_context(Tell)?;
    member.subscribe(&[topic])?;
    let mut uncommitted = 0;
    loop {
        match member.poll(Duration::from_millis(200)) {
            Some(Ok(message)) => {
                say("read", [i64::from(message.partition()), message.offset()].into_iter());
                uncommitted += 1;
            }
            // Errors pass: the broker comes back.
            Some(Err(_)) => {}
            None => uncommitted *= AT_ONCE,
        }
        if uncommitted >= AT_ONCE {
            uncommitted = 0;
            commit(&member)?;
        }
    }
}

/// Commits what was read of the partitions that it has.
fn commit(member: &BaseConsumer<Tell>) -> KafkaResult<()> {
    let positions = member.position()?;
    if member.commit_consumer_state(CommitMode::Sync).is_ok() {
        for one in positions.elements() {
            if let Offset::Offset(offset) = one.offset() {
                say("committed", [i64::from(one.partition()), offset].into_iter());
            }
        }
    }
    Ok(())
}
