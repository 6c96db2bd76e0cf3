//! Writes the data that tests of later versions open: `bins/{cli,platform}/tests/old-data/format-N.tar.gz`.
//!
//! Run it with the binaries of a release, once, when a release changes what it writes. The source must be that release's
//! too, because some scenarios write with its libraries. The archives are committed and never written again.
//!
//! The first holds the log directories of three nodes as a clean stop has left them
//! (`clean/1` to `clean/3`) and as `kill -9` has (`killed`). Beside each lies what the cluster answered before
//! it ended (`clean.json`, `killed.json`). The test `old_data` of `headwater-cli` opens the folders
//! and asks the same questions. Format 1 knows no clusters, so its archive has one node. From format 4 on, it also has
//! the directories of the scenarios in `bins/cli/tests/cli/old_data/scenarios`.
//!
//! The second exists from format 3 on. It has a directory for each scenario in `bins/platform/tests/program/old_data`.

use crate::arguments::Arguments;
use crate::brokers::{Broker, Kind, built, new_folder};
use crate::commands;
use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io::Write;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const HELP: &str = "\
cargo xtask old-data FORMAT [--broker BINARY --cli BINARY] [--platform BINARY]

Writes tests/old-data/format-FORMAT.tar.gz: in bins/cli with a broker and a command line, and in
bins/platform with a platform. Without binaries it writes both with a release build of this source.
The platform's archive needs the servers and the Iceberg reader of xtask/interop/install.
";

/// Small enough that the metadata log gets a snapshot, and every produce command a new segment.
const SETTINGS: [(&str, &str); 7] = [
    ("metadata.log.max.record.bytes.between.snapshots", "1000"),
    ("offsets.topic.num.partitions", "3"),
    ("offsets.topic.segment.bytes", "1048576"),
    ("transaction.state.log.num.partitions", "3"),
    ("log.cleaner.backoff.ms", "200"),
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS"),
];

/// The metadata keeps the addresses, and the test's nodes may try them. So no other test may use these ports.
const FIRST_PORT: u16 = 24_692;

/// Rounds of writing. Each makes a segment of every partition that it writes to.
const ROUNDS: usize = 4;

const UNCOMMITTED: &str = "-X isolation.level=read_uncommitted";

/// How long the cluster may take for a step.
const PATIENCE: Duration = Duration::from_secs(60);

/// What the test asks again, as JSON.
const QUESTIONS: [&str; 7] = [
    "topic describe orders accounts --offsets",
    "config describe --topic orders --topic accounts --cluster",
    "group describe",
    "topic list",
    "acl list",
    "user list",
    "quota list",
];

/// Runs the chore.
///
/// # Errors
///
/// A program fails, or the archive cannot be written.
pub fn run(arguments: &mut Arguments) -> Result<()> {
    let (broker, cli) = (arguments.value("--broker")?, arguments.value("--cli")?);
    let platform = arguments.value("--platform")?;
    let Some(format) = arguments.next_word().filter(|word| word.parse::<u32>().is_ok()) else {
        bail!("{HELP}");
    };
    arguments.finish()?;
    match (broker, cli, &platform) {
        (Some(broker), Some(cli), _) => write_cluster(&format, broker.as_ref(), cli.as_ref())?,
        (None, None, Some(_)) => {}
        (None, None, None) => {
            write_cluster(&format, &built("headwater-broker")?, &built("headwater")?)?;
            write_platform(&format, &built("headwater-platform")?)?;
        }
        _ => bail!("{HELP}"),
    }
    platform.map_or(Ok(()), |platform| write_platform(&format, platform.as_ref()))
}

/// The scenarios are test code, so that the writer and the tests share their input and their checks.
fn write_platform(format: &str, platform: &Path) -> Result<()> {
    let out = tempfile::tempdir()?;
    let mut test = commands::cargo(&["test", "--workspace", "--test", "program", "--"])?;
    test.args(["--ignored", "old_data::each_scenario_starts_from_nothing"]);
    test.env("OLD_DATA_PLATFORM", std::path::absolute(platform)?).env("OLD_DATA_OUT", out.path());
    run_tests(&mut test)?;
    pack(out.path(), "platform", format)
}

fn write_cluster(format: &str, broker: &Path, cli: &Path) -> Result<()> {
    let out = tempfile::tempdir()?;
    for ending in ["clean", "killed"] {
        let folder = out.path().join(ending);
        let answers = write(broker, cli, ending == "clean", &folder)?;
        let text = serde_json::to_string_pretty(&answers)? + "\n";
        std::fs::write(out.path().join(format!("{ending}.json")), text)?;
    }
    let mut test = commands::cargo(&["test", "--workspace", "--test", "cli", "--"])?;
    test.arg("old_data::scenarios::each_scenario_starts_from_nothing")
        .env("OLD_DATA_OUT", out.path());
    test.env("OLD_DATA_BROKER", std::path::absolute(broker)?);
    run_tests(test.env("OLD_DATA_CLI", std::path::absolute(cli)?))?;
    pack(out.path(), "cli", format)
}

/// Fails if the filter matches no test. Cargo accepts that, and the archive would lack the scenarios.
fn run_tests(test: &mut Command) -> Result<()> {
    let mut list = commands::cargo(&[])?;
    list.args(test.get_args()).arg("--list").stderr(Stdio::inherit());
    let has_tests = commands::output(&mut list)?.contains(": test");
    ensure!(has_tests, "`{}` matches no test", commands::show(test));
    commands::run(test)
}

/// Archives the contents of `directory` for the tests of `bins/PROGRAM`.
fn pack(directory: &Path, program: &str, format: &str) -> Result<()> {
    let names = std::fs::read_dir(directory)?.map(|entry| Ok(entry?.file_name()));
    let names: BTreeSet<_> = names.collect::<Result<_>>()?;
    let archive = format!("bins/{program}/tests/old-data/format-{format}.tar.gz");
    let archive = commands::root()?.join(archive);
    if archive.exists() {
        bail!("{} exists, and the data of a release must not be replaced", archive.display());
    }
    std::fs::create_dir_all(archive.parent().context("it lies in a folder")?)?;
    // The holes of a preallocated file stay holes in the archive.
    let mut tar = Command::new("tar");
    tar.args(["--create", "--gzip", "--sparse", "--sort=name", "--owner=0", "--group=0", "--file"]);
    commands::run(tar.arg(&archive).arg("--directory").arg(directory).args(names))?;
    println!("{}: {} bytes", archive.display(), std::fs::metadata(&archive)?.len());
    Ok(())
}

/// Has a cluster write every kind of file, ends it, and copies its log directories to `to`.
fn write(broker: &Path, cli: &Path, cleanly: bool, to: &Path) -> Result<Value> {
    let kind = Kind::Headwater(broker.to_owned());
    let folders = [new_folder()?, new_folder()?, new_folder()?];
    let first = Broker::start_cluster_in(&kind, FIRST_PORT, &folders, &SETTINGS)?;
    let cli = Cli { program: cli, bootstrap: first.first().context("no node runs")?.bootstrap() };
    cli.say("cluster health --wait", "")?;
    // Old records are kept, whenever the test runs.
    cli.say(
        "topic create orders -p 2 --replication-factor 3 -c segment.ms=1 -c retention.ms=-1",
        "",
    )?;
    cli.say("topic create accounts -p 1 --replication-factor 3 -c segment.ms=1 -c cleanup.policy=compact", "")?;
    cli.say(
        "topic create payments -p 1 --replication-factor 3 -c segment.ms=1 -c retention.ms=-1",
        "",
    )?;
    cli.say("config alter --cluster --set log.retention.ms=-1", "")?;
    cli.fill(0)?;
    end(first, true)?;

    let second = Broker::start_cluster_in(&kind, FIRST_PORT, &folders, &SETTINGS)?;
    cli.say("cluster health --wait", "")?;
    for round in 1..ROUNDS {
        cli.fill(round)?;
    }
    cli.wait_for("consume accounts -e", |records| !records.contains("balance 0."))?;
    // The answers must not change any more.
    cli.say("config alter --topic accounts --set min.cleanable.dirty.ratio=1", "")?;
    cli.leave_open("forgotten", "left open")?;
    // One that stands in the journal alone when the broker is killed.
    cli.say("produce orders --key last", "written last")?;

    let mut answers = serde_json::Map::new();
    for question in QUESTIONS {
        let answer = cli.say(&format!("{question} -o json"), "")?;
        answers.insert(question.to_owned(), serde_json::from_str(&answer)?);
    }
    let all = format!("payments {UNCOMMITTED}");
    for topic in ["orders", "accounts", "payments --read-committed", &all] {
        let question = format!("consume {topic} -e");
        let lines = cli.say(&format!("{question} -o json"), "")?;
        let records: Vec<Value> =
            lines.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
        answers.insert(question, json!(records));
    }
    let data: Vec<_> = second.iter().map(Broker::data).collect();
    end(second, cleanly)?;
    std::fs::create_dir(to)?;
    for (node, data) in (1..).zip(data) {
        let copy = to.join(format!("{node}"));
        commands::run(Command::new("cp").args(["-a", "--sparse=always"]).arg(data).arg(copy))?;
    }
    Ok(Value::Object(answers))
}

fn end(nodes: Vec<Broker>, cleanly: bool) -> Result<()> {
    for node in nodes {
        if !cleanly {
            node.kill();
        } else if let Some(complaint) = node.stop()?.complaint {
            bail!("a broker did not stop cleanly: {complaint}");
        }
    }
    Ok(())
}

/// The command line of the release, and its broker.
struct Cli<'a> {
    program: &'a Path,
    bootstrap: String,
}

impl Cli<'_> {
    /// Adds a user with an ACL and a quota, writes some records, and has two groups read some of them.
    fn fill(&self, round: usize) -> Result<()> {
        self.say(&format!("user set user-{round} --generate"), "")?;
        self.say(&format!("acl add User:user-{round} read topic orders"), "")?;
        self.say(&format!("quota set --user user-{round} consumer_byte_rate=1MiB"), "")?;
        let codec = ["none", "gzip", "lz4", "zstd"].get(round % 4).copied().unwrap_or("none");
        let orders: String = (0..20).map(|n| format!("k{n}:order {round}.{n}\n")).collect();
        self.say(&format!("produce orders -K : -H round={round} --compression {codec}"), &orders)?;
        let accounts: String = (0..5).map(|n| format!("a{n}:balance {round}.{n}\n")).collect();
        self.say("produce accounts -K :", &accounts)?;
        self.say("consume orders --group billing -n 10", "")?;
        self.say("consume accounts --group audit -n 2", "")?;
        // The second producer with this id aborts the transaction of the first.
        self.leave_open("payer", &format!("aborted {round}"))?;
        self.say("produce payments --transactional-id payer", &format!("committed {round}"))?;
        Ok(())
    }

    /// Kills a producer whose transaction holds one record.
    fn leave_open(&self, id: &str, value: &str) -> Result<()> {
        let mut producer = self
            .start(&format!("produce payments --transactional-id {id}"), &format!("{value}\n"))?;
        self.wait_for(&format!("consume payments -e {UNCOMMITTED}"), |records| {
            records.contains(value)
        })?;
        producer.kill()?;
        producer.wait()?;
        Ok(())
    }

    fn wait_for(&self, question: &str, is_done: impl Fn(&str) -> bool) -> Result<()> {
        let deadline = Instant::now() + PATIENCE;
        while !is_done(&self.say(question, "")?) {
            if Instant::now() > deadline {
                bail!("`headwater {question}` never gave the expected answer");
            }
        }
        Ok(())
    }

    /// Starts a command, and leaves its input open.
    fn start(&self, arguments: &str, input: &str) -> Result<Child> {
        let mut child = Command::new(self.program)
            .args(arguments.split(' '))
            .env("HEADWATER_BOOTSTRAP_SERVER", &self.bootstrap)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .with_context(|| format!("starting {}", self.program.display()))?;
        child.stdin.as_mut().context("the input is piped")?.write_all(input.as_bytes())?;
        Ok(child)
    }

    /// Gives what a command that works has printed.
    fn say(&self, arguments: &str, input: &str) -> Result<String> {
        let output = self.start(arguments, input)?.wait_with_output()?;
        if !output.status.success() {
            let errors = String::from_utf8_lossy(&output.stderr);
            bail!("`headwater {arguments}`: {}: {errors}", output.status);
        }
        Ok(String::from_utf8(output.stdout)?)
    }
}
