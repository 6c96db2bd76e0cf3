//! `headwater dev cluster`, with the real broker's program.

// A test that meets what it does not expect ends there.
#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

use headwater_harness::child::{Process, TimeLimited};
use headwater_harness::ports::first_free;
use headwater_harness::wait::block_until;
use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};

/// Above the ports of the gate's foreign clients, which run at the same time, and below those that the system gives to
/// programs that connect.
const FIRST_PORT: u16 = 27_000;

/// A port with free ones behind it, also for controllers, metrics and services, as far as one can tell.
pub(crate) fn free_port() -> u16 {
    // Tests of this process run side by side, so each searches from a port of its own. A small step keeps
    // the highest one, 4,000 above it, out of the ephemeral range.
    static SEARCHES: AtomicU16 = AtomicU16::new(0);
    let own = 20 * SEARCHES.fetch_add(1, Ordering::Relaxed);
    let first = FIRST_PORT + u16::try_from(std::process::id() % 500).unwrap() + own;
    let offsets: Vec<_> = (0..3).flat_map(|n| (0..=4).map(move |it| n + 1000 * it)).collect();
    first_free((first..u16::MAX).step_by(3), &offsets).unwrap()
}

fn headwater(arguments: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_headwater"));
    command.args(arguments.split(' ')).stdin(Stdio::piped()).stdout(Stdio::piped());
    command
}

struct Cluster {
    process: Process,
    address: String,
    pids: Vec<Pid>,
}

impl Cluster {
    /// Starts one and reads where its brokers are.
    fn start(folder: &str) -> Self {
        let start = format!("dev cluster --port {} --folder {folder}", free_port());
        let mut process = headwater(&start).start();
        let mut lines = BufReader::new(process.stdout.take().unwrap()).lines().map(Result::unwrap);
        let table: Vec<String> = lines.by_ref().take_while(|line| !line.is_empty()).collect();
        let pid = |row: &String| {
            let cell = row.split_whitespace().nth(2).unwrap();
            Pid::from_raw(cell.parse().unwrap()).unwrap()
        };
        let address = lines.next().unwrap().split_once('=').unwrap().1.to_owned();
        Self { process, address, pids: table.iter().skip(1).map(pid).collect() }
    }

    /// Starts one whose standard output has no reader, and waits until a broker answers.
    fn start_unread(folder: &str) -> Self {
        let port = free_port();
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let mut command = headwater(&format!("dev cluster --port {port} --folder {folder}"));
        let mut process = command.stdout(writer).start();
        let address = format!("127.0.0.1:{port}");
        let mut list = headwater(&format!("topic list -b {address}"));
        block_until(|| {
            assert!(process.is_running(), "the cluster has ended");
            list.stderr(Stdio::null()).start().wait().success()
        });
        Self { process, address, pids: Vec::new() }
    }

    fn run(&self, arguments: &str, input: &str) -> String {
        let mut command = headwater(arguments);
        let mut child = command.env("HEADWATER_BOOTSTRAP_SERVER", &self.address).start();
        child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        let output = child.output();
        assert!(output.status.success(), "{arguments}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn stop(mut self) {
        self.process.signal(Signal::INT);
        assert!(self.process.wait().success());
        // The command has waited for each of them.
        assert!(self.pids.iter().all(|pid| test_kill_process(*pid).is_err()));
    }
}

impl Drop for Cluster {
    /// A failed test must leave no broker behind.
    fn drop(&mut self) {
        if self.process.is_running() {
            self.process.signal(Signal::INT);
            self.process.wait();
        }
    }
}

#[test]
fn a_cluster_survives_a_killed_broker_and_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path().to_str().unwrap();
    let cluster = Cluster::start(folder);
    assert_eq!(cluster.pids.len(), 3);
    cluster.run("produce t", "one\n");
    kill_process(cluster.pids[0], Signal::KILL).unwrap();
    cluster.run("produce t", "two\n");
    cluster.stop();
    let cluster = Cluster::start(folder);
    assert_eq!(cluster.run("consume t --until-end", ""), "one\ntwo\n");
    cluster.stop();
}

#[test]
fn a_group_and_a_transactional_producer_continue_after_the_leader_is_killed() {
    let folder = tempfile::tempdir().unwrap();
    let small = "--set offsets.topic.num.partitions=1 --set transaction.state.log.num.partitions=1";
    let cluster = Cluster::start(&format!("{} {small}", folder.path().display()));
    let produce = "produce t --transactional-id a --timeout 5m";
    let consume = "consume t --group g --read-committed --timeout 5m --count";
    cluster.run("topic create t --assignment 1:2:3", "");
    cluster.run(produce, "one\ntwo\n");
    assert_eq!(cluster.run(&format!("{consume} 1"), ""), "one\n");
    cluster.run("cluster health --before-stop 1 --wait --timeout 5m", "");
    kill_process(cluster.pids[0], Signal::KILL).unwrap();
    cluster.run(produce, "three\n");
    assert_eq!(cluster.run(&format!("{consume} 2"), ""), "two\nthree\n");
    cluster.stop();
}

#[test]
fn a_cluster_goes_on_when_nobody_reads_its_greeting() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start_unread(folder.path().to_str().unwrap());
    cluster.run("produce t", "one\n");
    assert_eq!(cluster.run("consume t --until-end", ""), "one\n");
    cluster.stop();
}

#[test]
fn each_broker_of_a_cluster_is_asked_to_compact() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path().to_str().unwrap());
    cluster.run("topic create t --assignment 1:2:3 --config cleanup.policy=compact", "");
    cluster.run("produce t --key k", "v\n");
    let told = cluster.run("log compact t", "");
    cluster.stop();
    assert!((1..=3).all(|id| told.contains(&format!("broker {id}: 1 partition is"))), "{told}");
}

#[test]
fn a_secure_cluster_admits_only_its_users() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path().to_str().unwrap();
    let secure = format!("{folder} --secure --timeout 10m");
    let cluster = Cluster::start(&secure);
    let said = |line: &str| {
        let output =
            headwater(line).env("HEADWATER_PROFILES", format!("{folder}/profiles")).finish();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    // Changes reach the brokers at different times.
    let will_say = |line: &str, words| {
        assert!((0..1_000).any(|_| said(line).contains(words)), "{}", said(line))
    };
    let admin = format!("--timeout 5m --command-config {folder}/client.properties");
    cluster.run(&format!("produce t {admin}"), "one\n");
    will_say(&format!("topic list -b {}", cluster.address), "demands TLS");

    cluster.run(&format!("user set bob --password-file - {admin}"), "hunter2\n");
    will_say(&format!("user list {admin}"), "bob");
    assert_eq!(
        said(&format!("profile set bob {admin} -X sasl.username=bob -X sasl.password=hunter2")),
        ""
    );
    assert!(!said("profile list -o json").contains("hunter2"));
    will_say("topic describe t --profile bob", "TOPIC_AUTHORIZATION_FAILED");
    cluster.run(&format!("user delete bob {admin}"), "");
    will_say("topic list --profile bob", "check the user, the password");
    cluster.run(&format!("quota set --user bob producer_byte_rate=1MiB {admin}"), "");
    will_say(&format!("quota list {admin}"), "1048576");
    cluster.stop();

    for name in ["profiles", "client.properties", "librdkafka.properties", "secrets"] {
        let mode = std::fs::metadata(format!("{folder}/{name}")).unwrap().permissions().mode();
        assert_eq!(mode & 0o077, 0, "{name}");
    }
    assert!(
        said(&format!("dev cluster --port {} --folder {folder}", free_port()))
            .contains("add --secure")
    );
    let cluster = Cluster::start(&secure);
    let consume = format!(
        "consume t --until-end --timeout 5m --command-config {folder}/librdkafka.properties"
    );
    assert_eq!(cluster.run(&consume, ""), "one\n");
    cluster.stop();
}
