//! The program as its user meets it: options, exit codes, what it prints, how it stops.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "helpers of tests")]

mod packaging;

use headwater_broker::testing::verify_log_dir;
use headwater_harness::child::{Process, RUN_TIME_MAX, TimeLimited, reset_sighup_for_children};
use headwater_harness::wait::block_until;
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

/// The program with no setting from outside, logging nothing, in this folder.
fn program(folder: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_headwater-broker"));
    command.env_clear().env("HEADWATER_LOG_LEVEL", "off").current_dir(folder);
    command
}

fn run(folder: &Path, arguments: &[&str]) -> Output {
    program(folder).args(arguments).finish()
}

fn code(output: &Output) -> i32 {
    output.status.code().unwrap()
}

fn stdout(output: &Output) -> String {
    String::from_utf8(output.stdout.clone()).unwrap()
}

fn stderr(output: &Output) -> String {
    String::from_utf8(output.stderr.clone()).unwrap()
}

/// A program that serves, and what it said so far.
struct Running {
    child: Process,
    greeting: String,
}

/// Settings for a broker beside others: free ports.
const FREE_PORTS: &[&str] =
    &["--set", "listeners=PLAINTEXT://127.0.0.1:0", "--set", "metrics.listener="];

fn start(command: &mut Command) -> Running {
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).start();
    let mut lines = BufReader::new(child.stdout.as_mut().unwrap());
    let mut greeting = String::new();
    lines.read_line(&mut greeting).unwrap();
    // The greeting is one write, so all of it has come with its first line.
    while !lines.buffer().is_empty() {
        lines.read_line(&mut greeting).unwrap();
    }
    assert!(greeting.contains("stores in"), "{greeting}{}", {
        let mut said = String::new();
        child.stderr.as_mut().unwrap().read_to_string(&mut said).unwrap();
        said
    });
    Running { child, greeting }
}

impl Running {
    fn signal(&self, signal: Signal) {
        self.child.signal(signal);
    }

    fn stop(mut self, signal: Signal) -> Option<i32> {
        self.signal(signal);
        self.wait()
    }

    /// Waits for the exit code. A clean stop must leave nothing for `headwater log verify` to find.
    fn wait(&mut self) -> Option<i32> {
        let code = self.child.wait().code();
        if code == Some(0) {
            for (_, folder) in self.greeting.lines().filter_map(|line| line.split_once("stores in"))
            {
                verify_log_dir(Path::new(folder.trim()));
            }
        }
        code
    }
}

#[test]
fn help_and_version_are_answers() {
    let folder = tempfile::tempdir().unwrap();
    let version = run(folder.path(), &["--version"]);
    assert_eq!(code(&version), 0);
    let release = concat!("headwater-broker ", env!("CARGO_PKG_VERSION"), " (commit ");
    assert!(stdout(&version).starts_with(release), "{}", stdout(&version));
    let help = run(folder.path(), &["--help"]);
    assert_eq!(code(&help), 0);
    for option in ["--config", "--set", "--strict", "--check", "--log-level", "Exit codes"] {
        assert!(stdout(&help).contains(option), "{option}");
    }
    let wrong = run(folder.path(), &["--nonsense"]);
    assert_eq!(code(&wrong), 2);
    assert!(stderr(&wrong).contains("--nonsense"));
}

#[test]
fn a_zookeeper_broker_that_expects_peers_founds_no_cluster_of_its_own() {
    let directory = tempfile::tempdir().unwrap();
    let broker = |factor: &str| {
        let mut command = program(directory.path());
        command.args(["--env", "kafka", "--set", "log.dirs=data"]).args(FREE_PORTS).envs([
            ("KAFKA_BROKER_ID", "1"),
            ("KAFKA_ZOOKEEPER_CONNECT", "zookeeper:2181"),
            ("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://kafka1:9092"),
            ("KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR", factor),
            ("HEADWATER_LOG_LEVEL", "warn"),
        ]);
        command
    };
    let (refused, checked) = (broker("3").finish(), broker("3").arg("--check").finish());
    assert_eq!((code(&refused), code(&checked)), (2, 2));
    assert_eq!(stderr(&refused), stderr(&checked));
    let voters = "KAFKA_CONTROLLER_QUORUM_VOTERS=1@kafka1:9099,2@kafka2:9099,3@kafka3:9099\n";
    assert!(stderr(&refused).contains(voters), "{}", stderr(&refused));
    assert!(!directory.path().join("data").exists());

    assert_eq!(start(&mut broker("1")).stop(Signal::TERM), Some(0));
    let checked = broker("3").arg("--check").finish();
    assert_eq!(code(&checked), 0, "it has its data now");
    assert!(stderr(&checked).contains("a cluster of its own"), "{}", stderr(&checked));
    assert_eq!(start(&mut broker("3")).stop(Signal::TERM), Some(0));
}

#[test]
fn check_looks_at_everything_and_starts_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("server.properties");
    std::fs::write(&file, "log.dirs=data\nlisteners=PLAINTEXT://:9192\n").unwrap();
    let good = run(folder.path(), &["--config", "server.properties", "--check"]);
    assert_eq!(code(&good), 0, "{}", stderr(&good));
    assert!(stdout(&good).contains("PLAINTEXT://:9192"), "{}", stdout(&good));
    assert!(!folder.path().join("data").exists(), "nothing is made");
    for line in ["node id      1", "broker,controller", "this node alone", "advertises   PLAINTEXT"]
    {
        assert!(stdout(&good).contains(line), "{}", stdout(&good));
    }

    std::fs::write(&file, "memory.limit.bytes=134217728\nsocket.request.max.bytes=104857600\n")
        .unwrap();
    let limited = run(folder.path(), &["--config", "server.properties", "--check"]);
    let said = stdout(&limited) + &stderr(&limited);
    assert!(code(&limited) == 0 && said.contains("lowers socket.request.max.bytes"), "{said}");

    std::fs::write(&file, "num.partition=4\n").unwrap();
    let check = ["--config", "server.properties", "--check"];
    let misspelt = run(folder.path(), &check);
    let said = stdout(&misspelt);
    assert!(code(&misspelt) == 0 && said.contains("no effect    server.properties:1"), "{said}");
    let strict = run(folder.path(), &[&check[..], &["--strict"]].concat());
    assert_eq!(code(&strict), 2);
    assert_eq!(
        stderr(&strict),
        "headwater-broker: server.properties:1: unknown configuration key num.partition; did you \
         mean num.partitions?\n"
    );
}

#[test]
fn only_strict_refuses_a_repeated_key_or_a_comment() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("f"), "broker.rack=a\nbroker.rack=b # note").unwrap();
    let lenient = run(folder.path(), &["--config", "f", "--check"]);
    let strict = run(folder.path(), &["--config", "f", "--check", "--strict"]);
    assert_eq!((code(&lenient), code(&strict)), (0, 2));
    for said in [stdout(&lenient), stderr(&strict)] {
        assert!(said.contains("in lines 1 and 2") && said.contains("on its own line"), "{said}");
    }
}

#[test]
fn check_names_all_that_is_wrong() {
    let folder = tempfile::tempdir().unwrap();
    let settings = ["--check", "--set", "num.partitions=0", "--set", "listeners=TLS://h:1"];
    let said = stderr(&run(folder.path(), &settings));
    assert_eq!(said.lines().count(), 2, "{said}");
    assert!(said.lines().all(|line| line.starts_with("headwater-broker: ")), "{said}");

    std::fs::write(folder.path().join("file"), "").unwrap();
    let unusable = run(folder.path(), &["--check", "--set", "log.dirs=good,file/a,file/b"]);
    assert_eq!(code(&unusable), 2);
    let said = stderr(&unusable);
    assert_eq!(said.lines().count(), 2, "{said}");
    assert!(said.contains("file/a cannot be used") && said.contains("file/b cannot be used"));
}

/// Every file below a folder, with its content.
fn files_below(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        match path.is_dir() {
            true => {
                files.extend(files_below(&path));
                files.insert(path, Vec::new());
            }
            false => {
                files.insert(path.clone(), std::fs::read(path).unwrap());
            }
        }
    }
    files
}

#[test]
fn check_refuses_the_log_folders_that_a_start_refuses() {
    let folder = tempfile::tempdir().unwrap();
    let at = |name: &str| folder.path().join(name);
    let running = start(program(folder.path()).args(FREE_PORTS).args(["--set", "log.dirs=a,b"]));
    for topic in ["one", "two"] {
        assert!(!ask(&running, &create_topic(topic)).is_empty());
    }
    assert_eq!(running.stop(Signal::TERM), Some(0));
    let good = run(folder.path(), &["--check", "--set", "log.dirs=a,b"]);
    assert_eq!(code(&good), 0, "{}", stderr(&good));

    let make = |name: &str, file: &str, content: &str| {
        let path = at(name).join(file);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, content).unwrap();
    };
    make("newer", "meta.properties", "version=7\ncluster.id=x\nnode.id=1\n");
    make("foreign", "notes.txt", "no broker's");
    make("kafka", "__cluster_metadata-0/quorum-state", "{}");
    make("other", "meta.properties", "version=1\ncluster.id=other\nnode.id=1\n");
    make("empty", ".gitkeep", "");
    for (settings, expected) in [
        ("log.dirs=a,b node.id=2", "it belongs to node 1, not 2"),
        ("log.dirs=a,other", "the log directories belong to different clusters"),
        ("log.dirs=newer", "version 7 is newer than this program"),
        ("log.dirs=foreign", "a new log directory must be empty"),
        ("log.dirs=kafka", "Apache Kafka wrote this directory"),
        ("log.dirs=a,empty", "is missing from log.dirs"),
        ("log.dirs=missing log.dirs.create.enable=false", "log.dirs.create.enable is false"),
    ] {
        let set: Vec<&str> = settings.split(' ').flat_map(|one| ["--set", one]).collect();
        let before = files_below(folder.path());
        let check = run(folder.path(), &[&set[..], &["--check"]].concat());
        assert_eq!(code(&check), 2, "{settings}");
        assert!(stderr(&check).contains(expected), "{settings}: {}", stderr(&check));
        assert!(files_below(folder.path()) == before, "{settings}: the check changed a file");
        let begun = run(folder.path(), &[&set[..], FREE_PORTS].concat());
        assert_eq!(code(&begun), 3, "{settings}");
        assert_eq!(stderr(&begun), stderr(&check), "{settings}");
    }
    let left: Vec<_> = files_below(&at("empty")).into_keys().collect();
    assert_eq!(left, [at("empty/.gitkeep")], "a mount point stays empty");
    let grown =
        start(program(folder.path()).args(FREE_PORTS).args(["--set", "log.dirs=a,b,empty"]));
    assert_eq!(grown.stop(Signal::TERM), Some(0), "a directory can be added");
}

#[test]
fn variables_for_kafkas_images_are_read_or_named() {
    let folder = tempfile::tempdir().unwrap();
    let check = |arguments: &[&str]| {
        let mut command = program(folder.path());
        command.env("KAFKA_LISTENERS", "PLAINTEXT://127.0.0.1:9192");
        command.env("HEADWATER_LOG_LEVEL", "warn").arg("--check").args(arguments).finish()
    };
    let passed_over = check(&[]);
    assert!(stdout(&passed_over).contains("127.0.0.1:9092"), "{}", stdout(&passed_over));
    assert!(stderr(&passed_over).contains("KAFKA_LISTENERS: not read"), "{}", stderr(&passed_over));
    let read = check(&["--env", "kafka"]);
    assert!(stdout(&read).contains("127.0.0.1:9192"), "{}", stdout(&read));
    assert_eq!(stderr(&read), "");
}

#[test]
fn a_wrong_configuration_is_said_in_one_line() {
    let folder = tempfile::tempdir().unwrap();
    for (arguments, expected) in [
        (["--config", "none.properties"], "none.properties cannot be read: "),
        (["--config", ""], "--config or HEADWATER_CONFIG is empty"),
        (["--set", "nonsense"], "--set nonsense: expected KEY=VALUE"),
        (["--set", "num.partitions=x"], "--set: Invalid value x for configuration num.partitions"),
        (["--set", "listeners=SSL://h:1"], "ssl.keystore"),
        (["--log-level", "a=loud"], "is no log level"),
        (["--log-level", "inof"], "is no log level"),
        (["--default", "nonsense"], "--default nonsense: expected KEY=VALUE"),
        (["--set", "authorizer.class.name=a"], "Headwater runs no Java classes"),
    ] {
        let output = run(folder.path(), &arguments);
        assert_eq!(code(&output), 2, "{arguments:?}");
        let said = stderr(&output);
        assert!(said.contains(expected), "{arguments:?} gave {said}");
        assert_eq!(said.lines().count(), 1, "{said}");
    }
    let strict = run(folder.path(), &["--strict", "--set", "nope=1"]);
    assert_eq!(code(&strict), 2);
    let by_variable = program(folder.path()).env("HEADWATER_NUM_PARTITIONS", "0").finish();
    assert_eq!(code(&by_variable), 2);
    assert!(stderr(&by_variable).contains("environment variable HEADWATER_NUM_PARTITIONS"));
}

#[test]
fn it_says_where_it_is_and_stops_when_asked() {
    let folder = tempfile::tempdir().unwrap();
    reset_sighup_for_children();
    // On other systems a server always ignores SIGHUP.
    let hangup = cfg!(target_os = "linux").then_some(Signal::HUP);
    for signal in [Signal::TERM, Signal::INT].into_iter().chain(hangup) {
        let running = start(program(folder.path()).args(FREE_PORTS));
        let greeting = running.greeting.clone();
        assert!(greeting.contains("listens on   PLAINTEXT://127.0.0.1:"), "{greeting}");
        assert!(!greeting.contains("127.0.0.1:0\n"), "the port that was bound: {greeting}");
        assert!(greeting.contains("headwater-data"), "{greeting}");
        assert!(!greeting.contains("Try: "), "hints are for a terminal: {greeting}");
        // As GNU `timeout` does, which signals the process and then its group.
        running.signal(signal);
        assert_eq!(running.stop(signal), Some(0), "a second start finds all as it was");
    }
}

#[test]
fn under_nohup_a_closed_terminal_stops_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let mut command = Command::new("/bin/sh");
    command.args(["-c", "trap '' HUP; exec \"$@\"", "sh", env!("CARGO_BIN_EXE_headwater-broker")]);
    command.env_clear().env("HEADWATER_LOG_LEVEL", "off").current_dir(folder.path());
    let running = start(command.args(FREE_PORTS));
    running.signal(Signal::HUP);
    assert!(!ask(&running, &create_topic("a")).is_empty(), "it still serves");
    assert_eq!(running.stop(Signal::TERM), Some(0));
}

fn connect(running: &Running) -> std::net::TcpStream {
    let listens = running.greeting.lines().find(|line| line.contains("listens on")).unwrap();
    std::net::TcpStream::connect(listens.rsplit("//").next().unwrap().trim()).unwrap()
}

/// Sends bytes over a connection of their own, and gives the beginning of what comes back; nothing where
/// the broker closes the connection.
fn ask(running: &Running, bytes: &[u8]) -> Vec<u8> {
    let mut stream = connect(running);
    stream.write_all(bytes).unwrap();
    let mut answer = vec![0; 64];
    // A connection that is closed with bytes unread ends in an error.
    let length = stream.read(&mut answer).unwrap_or(0);
    answer.truncate(length);
    answer
}

/// A request to the port of metrics: the answer's status and body.
fn http(running: &Running, method: &str, path: &str, body: &str) -> (u16, String) {
    let metrics = running.greeting.lines().find(|line| line.contains("metrics at")).unwrap();
    let address = metrics.split("http://").nth(1).unwrap().split('/').next().unwrap();
    let mut stream = std::net::TcpStream::connect(address).unwrap();
    let length = body.len();
    write!(
        stream,
        "{method} {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {length}\r\n\r\n{body}"
    )
    .unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    (head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned())
}

#[test]
fn the_log_level_is_read_and_changed_while_it_runs() {
    let folder = tempfile::tempdir().unwrap();
    let ports = ["listeners=PLAINTEXT://127.0.0.1:0", "metrics.listener=127.0.0.1:0"];
    let running = start(program(folder.path()).args(ports.map(|port| format!("--set={port}"))));
    let level = || http(&running, "GET", "/log-level", "");
    assert_eq!(level(), (200, "off\n".to_owned()));
    for wrong in ["loud", ""] {
        let (status, said) = http(&running, "PUT", "/log-level", wrong);
        assert_eq!(status, 400);
        assert!(said.contains("is no log level"), "{said}");
    }
    assert_eq!(level(), (200, "off\n".to_owned()), "nothing has changed");
    assert_eq!(http(&running, "PUT", "/log-level", "error,headwater_node=warn\n").0, 200);
    assert_eq!(level(), (200, "error,headwater_node=warn\n".to_owned()));
    assert_eq!(running.stop(Signal::TERM), Some(0));
}

#[test]
fn a_second_broker_takes_another_port_for_metrics() {
    let folders = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let running = folders.each_ref().map(|folder| {
        start(program(folder.path()).args(["--set", "listeners=PLAINTEXT://127.0.0.1:0"]))
    });
    let bodies = running.each_ref().map(|one| http(one, "GET", "/readyz", ""));
    assert_eq!(bodies, [(); 2].map(|()| (200, "ready\n".to_owned())));
    let ports = running.each_ref().map(|one| {
        one.greeting.lines().find(|line| line.contains("metrics at")).unwrap().to_owned()
    });
    assert_ne!(ports[0], ports[1]);
}

#[test]
fn the_log_tells_what_has_happened() {
    let folder = tempfile::tempdir().unwrap();
    let mut command = program(folder.path());
    command.env("HEADWATER_LOG_LEVEL", "info").args(FREE_PORTS);
    command.args(["--set", "metrics.listener=127.0.0.1:0"]);
    let mut running = start(command.args(["--set", "default.replication.factor=3"]));
    assert!(!ask(&running, &create_topic("orders")).is_empty());
    for _ in 0..3 {
        assert!(ask(&running, &[0x16, 3, 1, 2, 0, 1, 0, 1]).is_empty(), "TLS is not spoken");
    }
    // Metadata version 1 of a topic that is missing.
    let metadata = b"\0\0\0\x15\0\x03\0\x01\0\0\0\x07\xff\xff\0\0\0\x01\0\x05asked";
    assert!(!ask(&running, metadata).is_empty());
    // The controller takes up one thing after the other.
    assert!(!ask(&running, &create_topic("last")).is_empty());
    let (_, page) = http(&running, "GET", "/metrics", "");
    assert!(page.contains("\nheadwater_topic_auto_creation_failures_total 1\n"), "{page}");
    running.signal(Signal::TERM);
    let mut said = String::new();
    running.child.stderr.as_mut().unwrap().read_to_string(&mut said).unwrap();
    assert_eq!(running.wait(), Some(0));
    let count = |words: &str| said.lines().filter(|line| line.contains(words)).count();
    assert_eq!(count("the broker has started"), 1, "{said}");
    let notices = usize::from(!headwater_service::is_optimised());
    assert_eq!(count("not optimised; use `cargo build --release`"), notices, "{said}");
    assert_eq!(count("a topic was created topic=\"orders\""), 1, "{said}");
    assert_eq!(count("TLS came to a listener"), 1, "three times, and told once: {said}");
    assert_eq!(count("a topic could not be created automatically topic=\"asked\""), 1, "{said}");
}

#[test]
fn systemd_is_told() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("notify");
    let socket = std::os::unix::net::UnixDatagram::bind(&path).unwrap();
    socket.set_read_timeout(Some(RUN_TIME_MAX)).unwrap();
    let running = start(program(folder.path()).args(FREE_PORTS).env("NOTIFY_SOCKET", &path));
    let told = || {
        let mut buffer = [0; 32];
        let length = socket.recv(&mut buffer).unwrap();
        String::from_utf8(buffer[..length].to_vec()).unwrap()
    };
    assert_eq!(told(), "READY=1");
    assert_eq!(running.stop(Signal::TERM), Some(0));
    assert_eq!(told(), "STOPPING=1");
}

#[test]
fn a_configuration_file_without_its_option_is_explained() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("server.properties"), "").unwrap();
    let output = run(folder.path(), &["server.properties"]);
    assert_eq!(code(&output), 2);
    assert!(stderr(&output).contains("--config server.properties"), "{}", stderr(&output));
    assert!(stderr(&run(folder.path(), &["none.properties"])).contains("--config none"));
    assert!(!stderr(&run(folder.path(), &["start"])).contains("--config start"));
}

#[test]
fn a_port_in_use_is_explained() {
    let folder = tempfile::tempdir().unwrap();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let listeners = format!("listeners=PLAINTEXT://{}", taken.local_addr().unwrap());
    let output = run(folder.path(), &["--set", &listeners, "--set", "metrics.listener="]);
    assert_eq!(code(&output), 3);
    let said = stderr(&output);
    assert!(said.contains("another program has that port"), "{said}");
    assert_eq!(said.lines().count(), 1, "{said}");
}

#[test]
fn folders_that_cannot_be_used_are_explained() {
    let folder = tempfile::tempdir().unwrap();
    let running = start(program(folder.path()).args(FREE_PORTS));
    let second = run(folder.path(), FREE_PORTS);
    assert_eq!(code(&second), 3);
    assert!(stderr(&second).contains("in use by another broker"), "{}", stderr(&second));
    assert_eq!(running.stop(Signal::TERM), Some(0), "the first one is not harmed");

    let other_node = run(folder.path(), &[FREE_PORTS, &["--set", "node.id=2"]].concat());
    assert_eq!(code(&other_node), 3);
    assert!(stderr(&other_node).contains("--set node.id="), "{}", stderr(&other_node));

    let newer = folder.path().join("newer");
    std::fs::create_dir(&newer).unwrap();
    std::fs::write(newer.join("meta.properties"), "version=7\ncluster.id=x\nnode.id=1\n").unwrap();
    std::fs::write(folder.path().join("file"), "").unwrap();
    for (log_dirs, expected) in [("newer", "a newer one)"), ("file", "log.dirs names directories")]
    {
        let log_dirs = format!("log.dirs={log_dirs}");
        let output = run(folder.path(), &[FREE_PORTS, &["--set", &log_dirs]].concat());
        assert_eq!(code(&output), 3, "{log_dirs}");
        let said = stderr(&output);
        assert!(said.contains(expected), "{said}");
        assert_eq!(said.lines().count(), 1, "{said}");
    }
}

/// CreateTopics version 2, length prefix included.
fn create_topic(name: &str) -> Vec<u8> {
    create_partitioned_topic(name, 1)
}

fn create_partitioned_topic(name: &str, partitions: u32) -> Vec<u8> {
    let length = u16::try_from(name.len()).unwrap().to_be_bytes();
    let body = [
        &[0, 19, 0, 2, 0, 0, 0, 7, 0xff, 0xff][..],
        // One topic on one broker, nothing assigned, nothing configured.
        &[0, 0, 0, 1],
        &length,
        name.as_bytes(),
        &partitions.to_be_bytes(),
        &[0, 1, 0, 0, 0, 0, 0, 0, 0, 0],
        // A minute, and really.
        &60_000i32.to_be_bytes(),
        &[0],
    ]
    .concat();
    [&u32::try_from(body.len()).unwrap().to_be_bytes()[..], &body].concat()
}

/// Writes one record to each of these partitions of the topic `t` in one request. Returns each partition
/// with its error code and offset.
fn produce(running: &Running, partitions: &[u32]) -> Vec<(u32, i16, i64)> {
    // Produce version 4, with `acks=all` and a timeout of five minutes.
    let mut body = vec![0, 0, 0, 4, 0, 0, 0, 7, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff];
    body.extend(300_000i32.to_be_bytes());
    body.extend([0, 0, 0, 1, 0, 1, b't']);
    body.extend(u32::try_from(partitions.len()).unwrap().to_be_bytes());
    for partition in partitions {
        body.extend(partition.to_be_bytes());
        // The batch's size, base offset, length, leader epoch and magic byte.
        body.extend([0, 0, 0, 69, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 57, 0, 0, 0, 0, 2]);
        // Its checksum, attributes and last offset delta.
        body.extend([220, 22, 177, 226, 0, 0, 0, 0, 0, 0]);
        // No timestamps, no producer, and one record.
        body.extend([0xff; 30]);
        body.extend([0, 0, 0, 1, 14, 0, 0, 0, 1, 2, b'x', 0]);
    }
    let mut stream = connect(running);
    stream.write_all(&u32::try_from(body.len()).unwrap().to_be_bytes()).unwrap();
    stream.write_all(&body).unwrap();
    stream.read_exact(&mut [0; 19]).unwrap();
    let read_outcome = |_| {
        let mut entry = [0; 22];
        stream.read_exact(&mut entry).unwrap();
        (
            u32::from_be_bytes(entry[..4].try_into().unwrap()),
            i16::from_be_bytes([entry[4], entry[5]]),
            i64::from_be_bytes(entry[6..14].try_into().unwrap()),
        )
    };
    partitions.iter().map(read_outcome).collect()
}

#[test]
fn more_partitions_than_open_files_accept_records() {
    let folder = tempfile::tempdir().unwrap();
    let mut command = Command::new("/bin/sh");
    command.env_clear().env("HEADWATER_LOG_LEVEL", "off").current_dir(folder.path());
    // This lowers the hard limit too, so the broker cannot raise it.
    command.args(["-c", r#"ulimit -n 256 && exec "$0" "$@""#]);
    command.arg(env!("CARGO_BIN_EXE_headwater-broker")).args(FREE_PORTS);
    // Each thread has file descriptors, so their number must not depend on the machine.
    let mut running = start(command.args(["--set", "worker.threads=2"]));
    assert!(!ask(&running, &create_partitioned_topic("t", 300)).is_empty());
    // The first round creates the segments, and the second reopens them. The third recovers them in a new leader epoch.
    for round in 0..3 {
        if round == 2 {
            assert_eq!(running.stop(Signal::KILL), None);
            running = start(&mut command);
        }
        let mut left: Vec<u32> = (0..300).collect();
        block_until(|| {
            for (partition, error, offset) in produce(&running, &std::mem::take(&mut left)) {
                match error {
                    // A retry can add a duplicate, so the offset may be higher.
                    0 => assert!(offset >= round, "partition {partition} has lost a record"),
                    // The partition is still unknown, or has no leader yet.
                    3 | 5 | 6 if round != 1 => left.push(partition),
                    _ => panic!("round {round}, partition {partition}: error {error}"),
                }
            }
            left.is_empty()
        });
    }
    assert_eq!(running.stop(Signal::TERM), Some(0));
}

#[test]
fn a_broker_that_cannot_keep_its_metadata_says_so_and_ends() {
    let folder = tempfile::tempdir().unwrap();
    // A new segment of the metadata's log after each command.
    let snapshots = ["--set", "metadata.log.max.record.bytes.between.snapshots=1"];
    let mut running = start(program(folder.path()).args(FREE_PORTS).args(snapshots));
    let listens = running.greeting.lines().find(|line| line.contains("listens on")).unwrap();
    let address = listens.rsplit("//").next().unwrap().trim().to_owned();
    let data = folder.path().join("headwater-data");
    // Connect first: a snapshot of the start may still be due, and then the broker ends at once.
    let mut stream = std::net::TcpStream::connect(address).unwrap();
    std::fs::rename(data.join("__cluster_metadata-0"), data.join("gone")).unwrap();
    for name in ["a", "b", "c"] {
        // The last of them may find nobody any more.
        let _ = stream.write_all(&create_topic(name));
    }
    assert_eq!(running.child.wait().code(), Some(4));
    let mut said = String::new();
    running.child.stderr.as_mut().unwrap().read_to_string(&mut said).unwrap();
    assert!(said.contains("the metadata cannot be kept"), "{said}");
    assert_eq!(said.lines().count(), 1, "{said}");
}
