//! `cargo xtask chaos`: a real broker under real clients' load, killed at random moments.
//!
//! What the clients were told is kept, and compared with what other clients read afterwards
//! ([`book`], and behind it `headwater-history`). A kill leaves what the process had written with the operating system, so this
//! proves nothing about syncs: `cargo xtask crash` does.

#![allow(clippy::print_stdout, reason = "it reports to a person")]

mod book;
mod certificates;
mod chapters;
mod clients;
mod cluster;
mod disk;
mod dump;
mod faults;
mod group;
mod ledger;
mod network;
mod outage;
mod proxy;
mod queue;
mod random;
mod replicas;
mod run;
mod sandbox;
mod tally;
mod victim;

use anyhow::{Context, Result, anyhow, bail};
use chapters::{Chapter, Choice};
use clients::{Client, Programs, SHARES, TRANSACTIONAL};
use cluster::Cluster;
use faults::Faults;
use headwater_harness::arguments::Arguments;
use headwater_harness::{brokers, commands, ports, verify};
use run::{Length, Run};
use sandbox::Sandbox;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

const HELP: &str = "\
cargo xtask chaos --single [OPTIONS]
cargo xtask chaos --brokers 3 [OPTIONS]

  --single         one broker, killed with SIGKILL while librdkafka (idempotent) and rskafka write
  --brokers N      a cluster of so many, each controller too, with three replicas of everything; our producer
                   writes too, and a group reads. Brokers are killed, frozen, restarted and cut off, a disk
                   fills up, and partitions move
  --blows A,B      only these faults of a cluster, like CutOff or Kill:Leader; docs/contributing/testing.md lists them
  --transactions   transactional writers and copiers work too, and are killed, frozen and fenced
  --shares         a share group works off jobs too, and its clients are killed and frozen
  --secure         nodes and our writer and reader use SASL_SSL, while all certificates are replaced every 5 s;
                   it needs namespaces and OpenSSL 3
  --in-sync        strikes only when all replicas are in sync, so that each outage is that of one fault
  --proxy          cuts links in a proxy, even if the machine allows namespaces
  --rounds 20      faults
  --minutes M      as many as fit into so many minutes, instead
  --seed S         draws the moments and the kinds of topics (default: from the clock)
  --only CHAPTER   one kind of topic: one, twenty, many, rolled, retention, compacted, large, recreated
  --partitions P   of every topic that is loaded, instead of 1 to 300
  --load PERCENT   of the usual number of records a second
  --dump           Apache Kafka's own kafka-dump-log over the folder at the end
  --broker PATH    our broker's binary (default: built in release mode)
  --cli PATH       our command line's binary (default: beside --broker, or built in release mode)
  --clients DIR    the folder with the examples chaos_* (default: built in debug mode)
  --port N         first port to try (default 19860)
";

fn main() -> ExitCode {
    headwater_harness::run(run)
}

/// Fails if an acknowledged record is lost or changed, or if a broker or a client fails.
fn run(arguments: &mut Arguments) -> Result<()> {
    if arguments.flag("--help") {
        print!("{HELP}");
        return Ok(());
    }
    let brokers = match (arguments.flag("--single"), arguments.value("--brokers")?) {
        (true, None) => 1,
        (false, Some(count)) => count.parse().context("--brokers")?,
        _ => bail!("say `--single` or `--brokers 3`\n\n{HELP}"),
    };
    if brokers != 1 && !BROKERS.contains(&brokers) {
        bail!("--brokers takes {} to {}", BROKERS.start(), BROKERS.end());
    }
    let rounds = arguments.value("--rounds")?.map_or(Ok(20), |text| text.parse())?;
    let minutes: Option<u64> =
        arguments.value("--minutes")?.map(|text| text.parse()).transpose()?;
    let seed = arguments.value("--seed")?.map(|text| text.parse()).transpose()?;
    let choice = Choice {
        only: arguments.value("--only")?,
        partitions: arguments.value("--partitions")?.map(|text| text.parse()).transpose()?,
        load_percent: arguments.value("--load")?.map(|text| text.parse()).transpose()?,
    };
    let mut faults =
        arguments.value("--blows")?.map_or(Ok(Faults::all()), |list| Faults::named(&list))?;
    let with_dump = arguments.flag("--dump");
    let with_transactions = arguments.flag("--transactions");
    let with_shares = arguments.flag("--shares");
    let is_secure = arguments.flag("--secure");
    if is_secure && brokers == 1 {
        bail!("--secure needs --brokers");
    }
    let wants_proxy = arguments.flag("--proxy");
    let awaits_sync = arguments.flag("--in-sync");
    let binary = arguments.value("--broker")?;
    let cli = arguments.value("--cli")?;
    let clients = arguments.value("--clients")?.map(PathBuf::from);
    let port = arguments
        .value("--port")?
        .map_or(Ok(ports::default_port().saturating_add(60)), |port| port.parse())?;
    arguments.finish()?;
    let cli = match cli {
        Some(path) => Path::new(&path).canonicalize()?,
        None => verify::command_line(binary.as_deref())?,
    };
    let binary = match binary {
        Some(path) => Path::new(&path).canonicalize()?,
        None => brokers::built("headwater-broker")?,
    };
    let length = |began: Instant| match minutes {
        Some(minutes) => Length::Until(began + Duration::from_secs(60 * minutes)),
        None => Length::Rounds(rounds),
    };
    let seed = seed.unwrap_or_else(commands::seed_from_clock);
    let chapters = choice.chapters()?;
    let sandbox = Sandbox::current()?;
    // A build may need the network, so it comes before the sandbox.
    if sandbox.is_none() {
        if clients.is_none() {
            let further =
                [with_transactions.then_some(TRANSACTIONAL), with_shares.then_some(SHARES)];
            Programs::build(Client::writers(brokers), further.into_iter().flatten())?;
        }
        if brokers > 1 {
            let reason = if wants_proxy { anyhow!("--proxy") } else { Sandbox::enter() };
            if is_secure {
                // The proxy knows a follower by its client id.
                return Err(reason
                    .context("--secure needs namespaces, because a proxy cannot look into TLS"));
            }
            println!("SKIPPED: full disks need namespaces, and a proxy cuts the links: {reason:#}");
            faults = faults.without_sandbox()?;
        }
    }
    play(
        Plan {
            binary,
            cli,
            clients,
            brokers,
            port,
            seed,
            chapters,
            faults,
            sandbox,
            with_dump,
            with_transactions,
            with_shares,
            awaits_sync,
            is_secure,
        },
        length,
    )
}

/// Members of a cluster that goes on without one of them.
const BROKERS: std::ops::RangeInclusive<usize> = 3..=9;

struct Plan {
    binary: PathBuf,
    /// The command line, which verifies the log folders and moves partitions.
    cli: PathBuf,
    /// The folder of clients that were built before.
    clients: Option<PathBuf>,
    brokers: usize,
    port: u16,
    seed: u64,
    chapters: Vec<Chapter>,
    faults: Faults,
    sandbox: Option<Sandbox>,
    with_dump: bool,
    with_transactions: bool,
    with_shares: bool,
    /// Whether every fault waits until all replicas are in sync.
    awaits_sync: bool,
    is_secure: bool,
}

fn play(plan: Plan, length: impl FnOnce(Instant) -> Length) -> Result<()> {
    let folder = tempfile::Builder::new().prefix("headwater-chaos-").tempdir()?;
    let log = clients::complaints(folder.path())?;
    let programs = match plan.clients.clone() {
        Some(folder) => Programs { folder, log },
        None => Programs::new(&log)?,
    };
    let cluster = match plan.brokers {
        1 => Cluster::alone(&plan.binary, plan.port, folder.path())?,
        _ => Cluster::of(&plan, folder.path())?,
    };
    let (seed, began) = (plan.seed, Instant::now());
    println!("seed {seed}, in {}", folder.path().display());
    let mut run = Run::new(cluster, programs, plan, length(began));
    let outcome = run.play();
    println!("\nseed {seed}: {}\n{} s", run.tally, began.elapsed().as_secs());
    // The broker ends with the run; the folder may stay.
    let rounds = run.tally.rounds;
    if outcome.is_err() {
        run.leave_evidence(folder.path())?;
    }
    drop(run);
    outcome.map_err(|error| {
        let kept = folder.keep();
        error.context(format!(
            "chaos: round {rounds}, seed {seed}; the folder is kept: {}",
            kept.display()
        ))
    })
}
