//! Measures how long it takes to check a history of 1,000,000 operations:
//! `cargo run --release -p headwater-history --example million [OPERATIONS]`.
//!
//! Half of the operations send one value each (8 producers, half of them idempotent, up to five sends in flight). A
//! quarter are transactions of two sends and a poll, and a quarter are polls by 8 consumers. There are 64 partitions.
//! At the end two consumers read everything.

#![allow(clippy::print_stdout, clippy::disallowed_methods, reason = "a program that measures")]

use headwater_history::{
    History, Key, Micro, Misuse, Operation, Options, Outcome, Process, Record, Seen, Start, Value,
    check,
};
use headwater_types::{Offset, SplitMix64};
use std::time::Instant;

const PARTITIONS: usize = 64;
const CONSUMERS: usize = 8;
const RECORDS_A_POLL: usize = 20;

fn main() -> Result<(), Misuse> {
    let asked = std::env::args().nth(1).and_then(|word| word.parse().ok());
    let operations: usize = asked.unwrap_or(1_000_000);
    let began = Instant::now();
    let history = build(operations)?;
    let built = began.elapsed();
    let began = Instant::now();
    let report = check(&history, &Options::default());
    println!("{report}");
    println!(
        "built in {:.2} s, judged in {:.2} s",
        built.as_secs_f64(),
        began.elapsed().as_secs_f64()
    );
    Ok(())
}

/// The partition logs, each consumer's positions, and the current time.
struct Logs {
    values: Vec<Vec<(Offset, Value)>>,
    positions: Vec<Vec<usize>>,
    ends: Vec<i64>,
    time: u64,
    random: SplitMix64,
}

impl Logs {
    fn append(&mut self, partition: usize, value: Value) -> Offset {
        let Some(end) = self.ends.get_mut(partition) else { return Offset(0) };
        let offset = Offset(*end);
        *end += 1;
        if let Some(values) = self.values.get_mut(partition) {
            values.push((offset, value));
        }
        offset
    }

    /// A marker takes an offset.
    fn mark(&mut self, partition: usize) {
        if let Some(end) = self.ends.get_mut(partition) {
            *end += 1;
        }
    }

    fn poll(&mut self, consumer: usize, partition: usize, most: usize) -> Vec<Record> {
        let (Some(values), Some(position)) = (
            self.values.get(partition),
            self.positions.get_mut(consumer).and_then(|all| all.get_mut(partition)),
        ) else {
            return Vec::new();
        };
        let key = Key(partition as u32);
        let new = values.iter().skip(*position).take(most);
        let records: Vec<_> =
            new.map(|(offset, value)| Record { key, offset: *offset, value: *value }).collect();
        *position += records.len();
        records
    }

    /// A pseudo-random number below `end`.
    fn some(&mut self, end: usize) -> usize {
        self.random.draw() as usize % end
    }

    fn tick(&mut self) -> u64 {
        self.time += 1;
        self.time
    }
}

fn build(operations: usize) -> Result<History, Misuse> {
    let mut history = History::new();
    let mut logs = Logs {
        values: vec![Vec::new(); PARTITIONS],
        positions: vec![vec![0; PARTITIONS]; 2 * CONSUMERS + 2],
        ends: vec![0; PARTITIONS],
        time: 0,
        random: SplitMix64::new(7),
    };
    let mut values = 0;
    let mut value = || {
        values += 1;
        Value(values)
    };
    while history.len() < operations {
        let partition = logs.some(PARTITIONS);
        match logs.some(12) {
            0..4 => {
                // One producer has five sends in flight.
                let producer = logs.some(8);
                let mut sent = Vec::new();
                for _ in 0..5 {
                    let value = value();
                    let send = Operation::send(Key(partition as u32), value);
                    let send = if producer < 4 { send.idempotent() } else { send };
                    sent.push((value, history.invoke(Process(producer as u32), logs.tick(), send)));
                }
                for (value, id) in sent {
                    let offset = logs.append(partition, value);
                    let lost_answer = logs.some(100) == 0;
                    let outcome = if lost_answer { Outcome::info() } else { Outcome::sent(offset) };
                    history.complete(id, logs.tick(), outcome)?;
                }
            }
            4..8 => {
                let consumer = logs.some(CONSUMERS);
                for _ in 0..2 {
                    let process = Process(100 + consumer as u32);
                    let poll = Operation::poll().read_committed();
                    let poll = history.invoke(process, logs.tick(), poll);
                    let records = logs.poll(consumer, partition, RECORDS_A_POLL);
                    history.complete(poll, logs.tick(), Outcome::polled(records))?;
                }
            }
            _ => {
                let consumer = CONSUMERS + logs.some(CONSUMERS);
                for _ in 0..2 {
                    let other = logs.some(PARTITIONS);
                    let (one, two) = (value(), value());
                    let send = |key: usize, value| Micro::Send {
                        key: Key(key as u32),
                        value,
                        weak: false,
                    };
                    let micros = vec![Micro::Poll, send(partition, one), send(other, two)];
                    let process = Process(100 + consumer as u32);
                    let id = history.invoke(process, logs.tick(), Operation::transaction(micros));
                    let records = logs.poll(consumer, partition, RECORDS_A_POLL);
                    let offsets = [logs.append(partition, one), logs.append(other, two)];
                    [partition, other].into_iter().for_each(|one| logs.mark(one));
                    let mut seen = vec![Seen::Polled(records)];
                    seen.extend(offsets.map(|offset| Seen::Sent(Some(offset))));
                    history.complete(id, logs.tick(), Outcome::ok(seen))?;
                }
            }
        }
    }
    history.final_phase();
    for reader in 0..2 {
        let process = Process(1000 + reader as u32);
        history.assign(process, (0..PARTITIONS as u32).map(Key), Start::Beginning);
        for partition in 0..PARTITIONS {
            loop {
                let poll = Operation::poll().read_committed();
                let poll = history.invoke(process, logs.tick(), poll);
                let records = logs.poll(2 * CONSUMERS + reader, partition, 500);
                let done = records.is_empty();
                history.complete(poll, logs.tick(), Outcome::polled(records))?;
                if done {
                    break;
                }
            }
        }
    }
    Ok(history)
}
