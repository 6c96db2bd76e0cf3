//! `cargo xtask instructions`: counts what produce, fetch and replication cost the broker, under Callgrind.
//!
//! Unlike times, these counts repeat on a busy machine. So the gate can refuse a change that makes requests dearer.

use super::callgrind::Counted;
use super::production::NODES;
use super::production::connection::Connection;
use super::production::consumer::Session;
use super::production::topic::Topic;
use super::wire::{self, Acks};
use anyhow::{Context, Result, ensure};
use headwater_harness::arguments::Arguments;
use headwater_harness::commands;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;

const HELP: &str = "\
cargo xtask instructions --broker PATH [OPTIONS]

  --broker PATH   our broker, as the gate builds it: target/simulate/headwater-broker
  --record        writes the counts to xtask/instructions.txt, instead of comparing them with it
  --port N        first port to try (default 19700)
";

/// How far a count may exceed the recorded one. It leaves room for other compilers and processors.
const TOLERANCE_PERCENT: u64 = 10;

/// Requests over which each count is averaged.
const REQUESTS: u16 = 300;

/// The batches: a name, the number of records, and the bytes of each value.
const BATCHES: [(&str, u16, u16); 3] =
    [("1x100B", 1, 100), ("15x1KB", 15, 1024), ("500x100B", 500, 100)];

/// The partitions of a fetch session that get no records.
const IDLE_PARTITIONS: u16 = 1_000;

/// Housekeeping or an election can disturb the session and the cluster. So their count is the lowest of these rounds.
const ROUNDS: u16 = 2;
const SESSION_FETCHES: u16 = 30;
const REPLICATED_RECORDS: u16 = 100;

/// The threads of ticks, heartbeats and the metadata quorum. Their work grows with the time, and not with the records.
const PERIODIC_THREADS: [&str; 7] = [
    "balancer-loads",
    "headwater-timer",
    "headwater-watch",
    "headwater-probe",
    "headwater-contr",
    "headwater-quoru",
    "headwater-metad",
];

/// Syncs would make the counts of one node depend on which thread is faster.
const ONE_NODE: [(&str, &str); 3] =
    [("durability", "replicated"), ("worker.threads", "1"), ("num.partitions", "1")];

/// A slow node stays in the ISR, and a follower's fetch seldom expires.
const CLUSTER: [(&str, &str); 5] = [
    ("worker.threads", "1"),
    ("min.insync.replicas", "3"),
    ("broker.session.timeout.ms", "600000"),
    ("replica.lag.time.max.ms", "600000"),
    ("replica.fetch.wait.max.ms", "5000"),
];

const RECORDED: &str = "xtask/instructions.txt";

/// Counts, and compares or records.
///
/// # Errors
///
/// A request takes too many instructions, or Valgrind is missing.
pub fn run(arguments: &mut Arguments) -> Result<()> {
    if arguments.flag("--help") {
        print!("{HELP}");
        return Ok(());
    }
    let (records, binary) = (arguments.flag("--record"), arguments.value("--broker")?);
    let port = arguments.value("--port")?.map_or(Ok(19_700), |port| port.parse())?;
    arguments.finish()?;
    let binary = Path::new(&binary.context(HELP)?).canonicalize()?;
    let mut counts = single_requests(&binary, port)?;
    counts.push((format!("fetch-{IDLE_PARTITIONS}-idle"), idle_session(&binary, port)?));
    counts.push(("replicated-1x1KB".to_owned(), replicated_record(&binary, port)?));
    let lines: String = counts.iter().map(|(name, count)| format!("{name} {count}\n")).collect();
    print!("{lines}");
    let path = commands::root()?.join(RECORDED);
    match records {
        true => Ok(std::fs::write(path, lines)?),
        false => compare(&counts, &std::fs::read_to_string(path)?),
    }
}

fn compare(counts: &[(String, u64)], recorded: &str) -> Result<()> {
    for (name, count) in counts {
        let known = recorded.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        let known: u64 = known.with_context(|| format!("{RECORDED} lacks {name}"))?.parse()?;
        ensure!(
            count * 100 <= known * (100 + TOLERANCE_PERCENT),
            "{name} takes {count} instructions, over {TOLERANCE_PERCENT} % more than the {known} of {RECORDED}. \
             Make it cheaper, or run this with --record and give the reason in the commit"
        );
    }
    Ok(())
}

/// The instructions for one request of each kind.
fn single_requests(binary: &Path, port: u16) -> Result<Vec<(String, u64)>> {
    let broker = Counted::start(binary, port, 1, &ONE_NODE)?;
    let port = broker.bootstrap()?.parse::<SocketAddr>()?.port();
    let mut counts = Vec::new();
    for (topic, records, value_bytes) in BATCHES {
        let mut stream = wire::produce_one(port, topic, Duration::from_secs(120))?;
        let batch = wire::batch(records, value_bytes);
        let produce = broker.average(is_worker, REQUESTS, |_| {
            produce(&mut stream, topic, 0, Acks::Leader, &batch)
        })?;
        // One batch and a half fit, so each answer has one.
        let bytes_max = i32::try_from(batch.len() * 3 / 2)?;
        let fetch = broker.average(is_worker, REQUESTS, |number| {
            let offset = 1 + i64::from(number) * i64::from(records);
            let bytes = wire::fetch(&mut stream, topic, offset, bytes_max)?;
            ensure!(bytes > batch.len(), "a fetch at offset {offset} has brought no batch");
            Ok(())
        })?;
        counts.extend([(format!("produce-{topic}"), produce), (format!("fetch-{topic}"), fetch)]);
    }
    Ok(counts)
}

/// A fetch that waits in a session of idle partitions, and the produce to one more partition that wakes it.
fn idle_session(binary: &Path, port: u16) -> Result<u64> {
    let broker = Counted::start(binary, port, 1, &ONE_NODE)?;
    let (address, batch) = (broker.bootstrap()?, wire::batch(1, 100));
    let topic = Topic::create(&address, "idle", usize::from(IDLE_PARTITIONS) + 1, 1)?;
    let mut producer = Connection::open(&address)?.stream;
    let mut write = |partition| produce(&mut producer, topic.name, partition, Acks::Leader, &batch);
    (0..=IDLE_PARTITIONS.into()).try_for_each(&mut write)?;
    let mut session = Session::new(topic.name, (0..).zip(topic.end_offsets()?).collect());
    let mut consumer = Connection::open(&address)?;
    let first = consumer.call(&mut session.request())?;
    session.handle(first, |_| Ok(()))?;
    let mut batches = 0;
    let count = lowest(|| {
        broker.average(is_worker, SESSION_FETCHES, |_| {
            consumer.send(&mut session.request())?;
            write(0)?;
            session.handle(consumer.wait()?, |_| {
                batches += 1;
                Ok(())
            })
        })
    })?;
    ensure!(batches > 0, "the session has brought no batch");
    Ok(count)
}

/// A record with acks=all and the default durability, on its leader and two followers.
fn replicated_record(binary: &Path, port: u16) -> Result<u64> {
    let cluster = Counted::start(binary, port, NODES, &CLUSTER)?;
    let topic = Topic::create(&cluster.bootstrap()?, "replicated", 1, NODES)?;
    let leader = topic.leaders.first().and_then(|leader| topic.brokers.get(*leader));
    let mut producer = Connection::open(leader.context("a leader")?)?.stream;
    let batch = wire::batch(1, 1024);
    let mut write = |_| produce(&mut producer, topic.name, 0, Acks::All, &batch);
    write(0)?;
    lowest(|| {
        cluster.average(|name| !PERIODIC_THREADS.contains(&name), REPLICATED_RECORDS, &mut write)
    })
}

fn lowest(mut round: impl FnMut() -> Result<u64>) -> Result<u64> {
    (0..ROUNDS).try_fold(u64::MAX, |lowest, _| Ok(lowest.min(round()?)))
}

fn is_worker(thread: &str) -> bool {
    thread == "headwater-worke"
}

fn produce(
    stream: &mut TcpStream,
    topic: &str,
    partition: i32,
    acks: Acks,
    batch: &[u8],
) -> Result<()> {
    let code = wire::produce(stream, topic, partition, acks, batch)?;
    ensure!(code == 0, "produce was answered with error {code}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_count_may_rise_by_the_tolerance_only() {
        let passes = |count| compare(&[("a".to_owned(), count)], "ab 9000\na 1000\n").is_ok();
        assert_eq!([500, 1_100, 1_101].map(passes), [true, true, false]);
        assert!(compare(&[("b".to_owned(), 1)], "a 1000\n").is_err());
    }
}
