//! `cargo xtask bench --nodes 3 --coordinator-kills N`: how soon a producer commits again after its transaction coordinator
//! was killed.
//!
//! The producer is the one of the chaos runs. Each of its transactions writes to two of four partitions, so the killed
//! node leads some of them too. Another producer loads the cluster meanwhile.

use anyhow::{Context, Result, ensure};
use headwater_harness::brokers::{self, Broker, Kind};
use headwater_harness::commands;
use rustix::process::Signal;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

const ID: &str = "timed";
const LEDGER: &str = "ledger";
const LOAD: &str = "load";

/// How long a commit may take.
const PATIENCE: Duration = Duration::from_secs(60);

/// So many transactions reach every partition. The figure of a kill is the longest pause before one of their commits.
const COMMITS_TIMED: usize = 5;

/// A client that is killed when it is dropped.
struct Client(Child);

impl Drop for Client {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub fn measure(binary: &Path, cli: &Path, port: u16, nodes: u16, kills: usize) -> Result<()> {
    ensure!(nodes >= 3 && kills > 0, "this needs --nodes 3 or more, and at least one kill");
    let example = "chaos_transactions";
    let mut writer = Command::new(commands::build_clients([example])?.join(example));
    let kind = Kind::Headwater(binary.to_owned());
    let mut cluster = Broker::start_cluster(&kind, port, nodes, &[])?;
    let bootstrap = cluster.iter().map(Broker::bootstrap).collect::<Vec<_>>().join(",");
    let headwater = |words: &[&str]| {
        let mut command = Command::new(cli);
        command.args(["-b", &bootstrap]).args(words);
        command
    };
    for topic in [LEDGER, LOAD] {
        commands::run(&mut headwater(&["topic", "create", topic, "--partitions", "4"]))?;
    }
    let endless = ["perf", "produce", LOAD, "-n", "1000000000", "--size", "1000", "--rate", "1000"];
    let mut load = Client(headwater(&endless).stdout(Stdio::null()).spawn()?);
    let log = commands::target_folder()?.join("coordinator-kills.log");
    writer.stdout(Stdio::piped()).stderr(File::options().create(true).append(true).open(&log)?);
    writer.args(["headwater", &bootstrap, ID, LEDGER, "0"]).stdin(Stdio::piped());
    let mut writer = Client(writer.spawn()?);
    let commits = times_of_commits(&mut writer.0)?;
    let ended = || format!("the producer does not commit; see {}", log.display());
    longest_pause(&commits, Instant::now()).with_context(ended)?;

    let mut pauses = Vec::new();
    for kill in 1..=kills {
        let place =
            coordinator(&mut headwater(&["transaction", "describe", ID, "-o", "json"]))? - 1;
        let pid = cluster.get(place).and_then(Broker::pid).context("the coordinator's node")?;
        let killed_at = Instant::now();
        brokers::signal(pid, Signal::KILL)?;
        let pause = longest_pause(&commits, killed_at).with_context(ended)?;
        println!("kill {kill} of {kills}, node {}: {pause:.2?}", place + 1);
        pauses.push(pause);
        let node = cluster.remove(place).start_again(&kind)?;
        cluster.insert(place, node);
        commands::run(headwater(&["cluster", "health", "--wait"]).stdout(Stdio::null()))?;
        ensure!(load.0.try_wait()?.is_none(), "the load has ended early");
    }
    pauses.sort();
    let at = |percent: usize| {
        pauses.get((kills * percent).div_ceil(100) - 1).map_or(0.0, Duration::as_secs_f64)
    };
    println!(
        "\nto the next commit: p50 {:.2} s, p99 {:.2} s, worst {:.2} s",
        at(50),
        at(99),
        at(100)
    );
    Ok(())
}

/// The time of each commit that the writer prints.
fn times_of_commits(writer: &mut Child) -> Result<Receiver<Instant>> {
    let lines = BufReader::new(writer.stdout.take().context("the output is piped")?).lines();
    let (sender, receiver) = channel();
    std::thread::spawn(move || {
        let mut commits = lines.map_while(Result::ok).filter(|line| line.starts_with("committed "));
        commits.try_for_each(|_| sender.send(Instant::now()))
    });
    Ok(receiver)
}

/// The longest time without a commit, from `since` on. The first commit may be from before the kill.
fn longest_pause(commits: &Receiver<Instant>, since: Instant) -> Result<Duration> {
    let (mut last, mut longest, mut count) = (since, Duration::ZERO, 0);
    while count < COMMITS_TIMED {
        let at = commits.recv_timeout(PATIENCE)?;
        if at > since {
            (last, longest, count) = (at, longest.max(at - last), count + 1);
        }
    }
    Ok(longest)
}

/// The node id that `transaction describe` names.
fn coordinator(describe: &mut Command) -> Result<usize> {
    let output = describe.stderr(Stdio::inherit()).output()?;
    let report: serde_json::Value = serde_json::from_slice(&output.stdout)?;
    let id = report.pointer("/transactions/0/coordinator").and_then(serde_json::Value::as_u64);
    Ok(id.filter(|id| *id > 0).context("no coordinator is named")?.try_into()?)
}
