//! Starts the program, reads its output, and sends it requests.

use headwater_harness::child::{Process, TimeLimited};
use rustix::process::Signal;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;
use tempfile::TempDir;

/// Only a failing test waits for this long.
pub const PATIENCE: Duration = Duration::from_secs(120);

/// The parts in the order of their start.
pub const PARTS: [&str; 6] = ["broker", "registry", "connect", "sql", "rest", "console"];

/// Options for free ports of all parts but the registry.
pub const BROKER: &str = "--broker-listen 0 --connect-listen 0 --set metrics.listener= \
                          --sql-listen 0 --sql-set ksql.streams.state.dir=sql-state \
                          --rest-listen 0 --console-listen 0 \
                          --set group.initial.rebalance.delay.ms=0";

const LIMITS: [&str; 3] = [
    "SCHEMA_REGISTRY_KAFKAGROUP_SESSION_TIMEOUT_MS",
    "SCHEMA_REGISTRY_KAFKASTORE_TIMEOUT_MS",
    "CONNECT_REQUEST_TIMEOUT_MS",
];

/// The program in this folder, with no variable from outside.
pub fn program(folder: &TempDir, line: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_headwater-platform"));
    command.env_clear().current_dir(folder).args(line.split_whitespace());
    // These limits outlast the stalls of a busy machine.
    command.envs(LIMITS.map(|name| (name, "60000")));
    command
}

/// The exit code, and both outputs with single blanks.
pub fn finish(command: &mut Command) -> (i32, String) {
    let output = command.finish();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code().unwrap(), text.split_whitespace().collect::<Vec<_>>().join(" "))
}

pub struct Running {
    child: Process,
    /// The lines of both outputs.
    lines: Receiver<String>,
    seen: Vec<String>,
}

impl Running {
    pub fn start(command: &mut Command) -> Running {
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).start();
        let (sender, lines) = channel();
        let outputs: [Box<dyn Read + Send>; 2] =
            [Box::new(child.stdout.take().unwrap()), Box::new(child.stderr.take().unwrap())];
        for (output, sender) in outputs.into_iter().zip([sender.clone(), sender]) {
            let mut lines = BufReader::new(output).lines().map_while(Result::ok);
            std::thread::spawn(move || lines.try_for_each(|line| sender.send(line)));
        }
        Running { child, lines, seen: Vec::new() }
    }

    /// Waits for a line with this text, and gives the rest of the line.
    pub fn after(&mut self, text: &str) -> String {
        loop {
            if let Some((_, rest)) = self.seen.iter().find_map(|line| line.split_once(text)) {
                return rest.to_owned();
            }
            let Ok(line) = self.lines.recv_timeout(PATIENCE) else {
                panic!("no {text:?} in {:#?}", self.seen);
            };
            self.seen.push(line);
        }
    }

    /// Makes [`Running::after`] wait for new lines.
    pub fn forget(&mut self) {
        self.seen.clear();
    }

    pub fn broker(&mut self) -> String {
        self.after("broker    listens on  PLAINTEXT://")
    }

    pub fn registry(&mut self) -> String {
        self.after("registry  listens on  http://")
    }

    pub fn connect(&mut self) -> String {
        self.after("connect   listens on  http://")
    }

    pub fn sql(&mut self) -> String {
        self.after("sql       listens on  http://")
    }

    #[cfg(all(target_os = "linux", feature = "jemalloc"))]
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// The most memory that the program has had so far.
    #[cfg(target_os = "linux")]
    pub fn peak_mib(&self) -> usize {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.child.id())).unwrap();
        let line = status.lines().find(|it| it.starts_with("VmHWM")).unwrap();
        line.split_whitespace().nth(1).unwrap().parse::<usize>().unwrap() / 1024
    }

    /// Sends SIGTERM. Gives the exit code and all output.
    pub fn stop(mut self) -> (i32, String) {
        self.child.signal(Signal::TERM);
        self.seen.extend(std::iter::from_fn(|| self.lines.recv_timeout(PATIENCE).ok()));
        (self.child.wait().code().unwrap(), self.seen.join("\n"))
    }
}

/// Sends a request such as `GET /subjects`. `headers` are whole lines. Gives the status and the body.
pub fn ask(address: &str, request: &str, headers: &str, body: &str) -> (u16, String) {
    let (head, body) = exchange(address, request, headers, body);
    (head[9..12].parse().unwrap(), body)
}

/// The same, but gives the whole head of the answer.
pub fn exchange(address: &str, request: &str, headers: &str, body: &str) -> (String, String) {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let kind = "content-type: application/json";
    let length = body.len();
    write!(
        stream,
        "{request} HTTP/1.0\r\n{kind}\r\ncontent-length: {length}\r\n{headers}\r\n{body}"
    )
    .unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    (head.to_owned(), body.to_owned())
}
