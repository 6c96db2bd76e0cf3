//! `cargo xtask bench --moves`: what the balancer's moves and planned changes of leader cost a producer.
//!
//! Three nodes have default settings. The producer's partition does not move, and the targets of the moves are its followers.

use crate::wire::{self, Acks};
use anyhow::{Context, Result, bail, ensure};
use headwater_harness::brokers::{Broker, Kind};
use headwater_harness::commands;
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

const STEADY: &str = "steady";
const BACKLOG: &str = "backlog";
const BACKLOG_PARTITIONS: i32 = 12;
/// Batches of 16 KB in each partition. Two thirds of them move, which takes about 12 s.
const BACKLOG_BATCHES: u64 = 5_000;
/// The timestamps of the records are years old.
const KEEP_ALL: &str = "--config retention.ms=-1";
const SEND_EVERY: Duration = Duration::from_millis(5);
const SENDS_PER_SECOND: u32 = 200;
const QUIET_SECONDS: usize = 10;
const ELECTIONS: usize = 20;
const WAIT_MAX: Duration = Duration::from_secs(120);
const NOT_LEADER: i16 = 6;

struct Cluster<'a> {
    nodes: Vec<Broker>,
    cli: &'a Path,
}

pub fn measure(kinds: &[(&str, Kind)], cli: &Path, port: u16, pairs: u32) -> Result<()> {
    println!("| broker | p50; p99 at rest | during moves | ratio | pause, p50; max |");
    println!("| --- | --- | --- | --- | --- |");
    let ours = kinds.iter().filter(|(_, kind)| matches!(kind, Kind::Headwater(_)));
    for (name, kind) in (0..pairs).flat_map(|_| ours.clone()) {
        let cluster = Cluster { nodes: Broker::start_cluster(kind, port, 3, &[])?, cli };
        cluster.run(&format!("topic create {STEADY} --assignment 1:2:3 {KEEP_ALL}"))?;
        let [quiet, moving] = cluster.latencies()?;
        let pauses = (1..=ELECTIONS).map(|turn| cluster.pause(turn % 2));
        let pauses = pauses.collect::<Result<Vec<_>>>()?;
        let figures = |times: &[Duration], high| {
            format!("{:.1}; {:.1} ms", percentile_ms(times, 50), percentile_ms(times, high))
        };
        println!(
            "| {name} | {} | {} | {:.1} | {} |",
            figures(&quiet, 99),
            figures(&moving, 99),
            percentile_ms(&moving, 99) / percentile_ms(&quiet, 99),
            figures(&pauses, 100),
        );
    }
    Ok(())
}

fn percentile_ms(times: &[Duration], percent: usize) -> f64 {
    let mut times = times.to_vec();
    times.sort();
    let time = times.get((times.len() * percent).div_ceil(100).saturating_sub(1));
    time.map_or(f64::NAN, |time| time.as_secs_f64() * 1e3)
}

impl Cluster<'_> {
    fn command(&self, words: &str) -> Result<Command> {
        let bootstrap = self.nodes.first().context("a node")?.bootstrap();
        let mut command = Command::new(self.cli);
        command.args(["-b", &bootstrap]).args(words.split(' '));
        Ok(command)
    }

    fn run(&self, words: &str) -> Result<()> {
        commands::output(&mut self.command(words)?).map(drop)
    }

    fn connect(&self, node: usize) -> Result<TcpStream> {
        let stream = TcpStream::connect(self.nodes.get(node).context("a node")?.bootstrap())?;
        stream.set_nodelay(true)?;
        Ok(stream)
    }

    /// The latencies at rest, and in the seconds in which the balancer copies.
    fn latencies(&self) -> Result<[Vec<Duration>; 2]> {
        let alter_targets = |change| {
            (2..=3).try_for_each(|id| self.run(&format!("config alter --broker {id} {change}")))
        };
        alter_targets("--set cordoned.log.dirs=*")?;
        self.run(&format!("topic create {BACKLOG} -p {BACKLOG_PARTITIONS} -r 1 {KEEP_ALL}"))?;
        let (leader, batch) = (&mut self.connect(0)?, wire::batch(16, 1_000));
        for partition in 0..BACKLOG_PARTITIONS {
            for left in (0..BACKLOG_BATCHES).rev() {
                // The last write waits for the sync.
                let acks = if left == 0 { Acks::All } else { Acks::Leader };
                let code = wire::produce(leader, BACKLOG, partition, acks, &batch)?;
                ensure!(code == 0, "a write failed with error {code}");
            }
        }
        let (mut quiet, mut moving) = (Vec::new(), Vec::new());
        write_for_a_second(leader)?;
        for _ in 0..QUIET_SECONDS {
            quiet.extend(write_for_a_second(leader)?);
        }
        alter_targets("--delete cordoned.log.dirs")?;
        let total = batch.len() as u64 * BACKLOG_BATCHES * u64::try_from(BACKLOG_PARTITIONS)?;
        let (began, mut copied) = (Instant::now(), self.copied_bytes());
        while copied < total * 2 / 3 {
            ensure!(began.elapsed() < WAIT_MAX, "only {copied} of {total} bytes have moved");
            let (times, before) = (write_for_a_second(leader)?, copied);
            copied = self.copied_bytes();
            if copied > before {
                moving.extend(times);
            }
        }
        self.run(&format!("topic delete {BACKLOG}"))?;
        Ok([quiet, moving])
    }

    fn copied_bytes(&self) -> u64 {
        let dirs = self.nodes.iter().skip(1).flat_map(|node| {
            (0..BACKLOG_PARTITIONS).map(|index| node.data().join(format!("{BACKLOG}-{index}")))
        });
        let segments = dirs.filter_map(|dir| dir.join(format!("{:020}.log", 0)).metadata().ok());
        segments.map(|segment| segment.len()).sum()
    }

    /// Moves the leadership between the first two nodes, and returns the longest time without an acknowledgement.
    fn pause(&self, successor: usize) -> Result<Duration> {
        let (new, old) = (successor + 1, 2 - successor);
        self.run(&format!("partition reassign {STEADY} --to {new},{old},3 --execute"))?;
        let [mut old, mut new] = [self.connect(1 - successor)?, self.connect(successor)?];
        let mut elect = self.command("partition elect --execute")?;
        std::thread::scope(|scope| {
            let election = scope.spawn(|| commands::output(&mut elect));
            let (began, batch) = (Instant::now(), wire::batch(1, 1_000));
            let (mut last, mut longest, mut has_moved) = (began, Duration::ZERO, false);
            loop {
                ensure!(began.elapsed() < WAIT_MAX, "the leader has not changed");
                let stream = if has_moved { &mut new } else { &mut old };
                match wire::produce(stream, STEADY, 0, Acks::Leader, &batch)? {
                    0 if has_moved => break,
                    0 => (longest, last) = (longest.max(last.elapsed()), Instant::now()),
                    NOT_LEADER => has_moved = true,
                    code => bail!("a write failed with error {code}"),
                }
                std::thread::park_timeout(Duration::from_millis(1));
            }
            let longest = longest.max(last.elapsed());
            election.join().ok().context("the election has panicked")??;
            Ok(longest)
        })
    }
}

/// Each latency counts from the time at which its record was due, so a stall counts for all records that it delays.
fn write_for_a_second(leader: &mut TcpStream) -> Result<Vec<Duration>> {
    let (began, batch) = (Instant::now(), wire::batch(1, 1_000));
    let write = |turn| {
        let due = began + SEND_EVERY * turn;
        std::thread::park_timeout(due.saturating_duration_since(Instant::now()));
        let code = wire::produce(leader, STEADY, 0, Acks::All, &batch)?;
        ensure!(code == 0, "a write failed with error {code}");
        Ok(due.elapsed())
    };
    (0..SENDS_PER_SECOND).map(write).collect()
}
