//! Starting and stopping the brokers that chores measure and test: ours, and Apache Kafka itself.
//!
//! A broker here is a process with a folder of its own that is removed with it. Dropping one that
//! was not stopped kills it, so that a failed chore leaves nothing behind.

use crate::{commands, verify};
use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// How long a broker may take to answer, and to stop.
const PATIENCE: Duration = Duration::from_secs(60);

/// Which broker to start.
#[derive(Debug, Clone)]
pub enum Kind {
    /// The binary at this path.
    Headwater(PathBuf),
    /// Apache Kafka, by the `apache-kafka` tool at this path.
    Kafka(PathBuf),
}

/// One setting, in Kafka's names.
pub type Setting<'a> = (&'a str, &'a str);

/// A running broker.
pub struct Broker {
    process: Process,
    port: u16,
    /// Removed with the last broker on it.
    folder: Arc<TempDir>,
    /// For [`Broker::start_again`].
    settings: Vec<(String, String)>,
}

enum Process {
    Headwater { child: Child, output: Receiver<String>, said: Vec<String> },
    Kafka { tool: PathBuf, pid: u32 },
    Stopped,
}

/// How a broker ended.
pub struct Ending {
    /// What is wrong with it; none when it stopped as it should.
    pub complaint: Option<String>,
    /// The most memory it had resident, in MB.
    pub resident_mb: Option<u64>,
}

impl Broker {
    /// Starts a broker on a free port from `port` on and waits until it answers.
    ///
    /// # Errors
    ///
    /// It does not start, or does not answer within a minute.
    pub fn start(kind: &Kind, port: u16, settings: &[Setting<'_>]) -> Result<Self> {
        Self::start_in(kind, port, new_folder()?, settings)
    }

    /// The same in a folder that may hold data already.
    ///
    /// # Errors
    ///
    /// As [`Broker::start`].
    pub fn start_in(
        kind: &Kind,
        port: u16,
        folder: Arc<TempDir>,
        settings: &[Setting<'_>],
    ) -> Result<Self> {
        Self::listen_in(kind, port, folder, settings)?.serving()
    }

    /// Waits only for the port, because a member of a cluster does not answer before a majority runs.
    fn listen_in(
        kind: &Kind,
        port: u16,
        folder: Arc<TempDir>,
        settings: &[Setting<'_>],
    ) -> Result<Self> {
        let port = free_port(port)?;
        let process = match kind {
            Kind::Headwater(binary) => headwater(binary, port, folder.path(), settings)?,
            Kind::Kafka(tool) => kafka(tool, port, 1, folder.path(), settings)?,
        };
        let settings = settings.iter().map(|&(key, value)| (key.into(), value.into())).collect();
        Ok(Self { process, port, folder, settings })
    }

    /// Waits until the broker answers.
    fn serving(self) -> Result<Self> {
        let port = self.port;
        let Err(error) = wait_for_answer(SocketAddr::from(([127, 0, 0, 1], port))) else {
            return Ok(self);
        };
        let complaint =
            self.stop()?.complaint.unwrap_or_else(|| "it was still starting".to_owned());
        bail!("the broker on port {port} does not answer ({error}): {complaint}")
    }

    /// Starts a cluster of so many nodes. For Apache Kafka the one result stands for all of them.
    ///
    /// # Errors
    ///
    /// As [`Broker::start`].
    pub fn start_cluster(
        kind: &Kind,
        port: u16,
        nodes: u16,
        settings: &[Setting<'_>],
    ) -> Result<Vec<Self>> {
        if nodes == 1 {
            return Ok(vec![Self::start(kind, port, settings)?]);
        }
        if let Kind::Kafka(tool) = kind {
            let (port, folder) = (free_port(port)?, Arc::new(tempfile::tempdir()?));
            let process = kafka(tool, port, nodes, folder.path(), settings)?;
            return Ok(vec![Self { process, port, folder, settings: Vec::new() }]);
        }
        let folders: Vec<_> = (0..nodes).map(|_| new_folder()).collect::<Result<_>>()?;
        Self::start_cluster_in(kind, port, &folders, settings)
    }

    /// Starts one node of ours in each folder. The node ids count from `node.id` in the settings, or from 1.
    ///
    /// # Errors
    ///
    /// As [`Broker::start`].
    pub fn start_cluster_in(
        kind: &Kind,
        port: u16,
        folders: &[Arc<TempDir>],
        settings: &[Setting<'_>],
    ) -> Result<Vec<Self>> {
        let first_id = settings.iter().find(|(key, _)| *key == "node.id");
        let first_id: u16 = first_id.map_or(Ok(1), |(_, id)| id.parse())?;
        let mut ports: Vec<u16> = Vec::new();
        for _ in folders {
            ports.push(free_port(ports.last().map_or(port, |last| last + 10))?);
        }
        let voters =
            (first_id..).zip(&ports).map(|(id, port)| format!("{id}@127.0.0.1:{}", port + 1));
        let voters = voters.collect::<Vec<_>>().join(",");
        let start = |((id, &port), folder): ((u16, &u16), &Arc<TempDir>)| {
            let id = id.to_string();
            let listeners =
                format!("PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{}", port + 1);
            let own = [
                ("node.id", id.as_str()),
                ("listeners", &listeners),
                ("controller.listener.names", "CONTROLLER"),
                ("controller.quorum.voters", &voters),
            ];
            Self::listen_in(kind, port, Arc::clone(folder), &[settings, &own].concat())
        };
        let brokers: Vec<Self> =
            (first_id..).zip(&ports).zip(folders).map(start).collect::<Result<_>>()?;
        brokers.into_iter().map(Self::serving).collect()
    }

    /// HOST:PORT for clients.
    pub fn bootstrap(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// The folder that holds its partitions.
    pub fn data(&self) -> PathBuf {
        match self.process {
            Process::Kafka { .. } => self.folder.path().join("data-1"),
            _ => self.folder.path().join("data"),
        }
    }

    /// The log directories of all nodes that it stands for.
    pub fn data_directories(&self) -> Vec<PathBuf> {
        let of_kafka = |node| self.folder.path().join(format!("data-{node}"));
        match self.process {
            Process::Kafka { .. } => (1..=self.pids().len()).map(of_kafka).collect(),
            _ => vec![self.data()],
        }
    }

    /// Its process.
    pub fn pid(&self) -> Option<u32> {
        match &self.process {
            Process::Headwater { child, .. } => Some(child.id()),
            Process::Kafka { pid, .. } => Some(*pid),
            Process::Stopped => None,
        }
    }

    /// The processes of all nodes that it stands for.
    pub fn pids(&self) -> Vec<u32> {
        match std::fs::read_to_string(self.folder.path().join("pids")) {
            Ok(of_kafka) => of_kafka.split_whitespace().flat_map(str::parse).collect(),
            Err(_) => self.pid().into_iter().collect(),
        }
    }

    /// A line of `/proc/PID/status`, in MB.
    pub fn memory_mb(&self, field: &str) -> Option<u64> {
        memory_mb(self.pid()?, field)
    }

    /// Ends it as `kill -9` does.
    pub fn kill(self) {
        drop(self);
    }

    /// Kills what is left of our broker, and starts it with the same port, folder and settings.
    ///
    /// # Errors
    ///
    /// As [`Broker::start`].
    pub fn start_again(mut self, kind: &Kind) -> Result<Self> {
        let (port, folder, settings) =
            (self.port, Arc::clone(&self.folder), std::mem::take(&mut self.settings));
        self.kill();
        let settings: Vec<_> = settings.iter().map(|(key, value)| (&**key, &**value)).collect();
        Self::start_in(kind, port, folder, &settings)
    }

    /// As [`Broker::stop`]. If our broker stops cleanly, the command line `cli` verifies its log folder.
    ///
    /// # Errors
    ///
    /// As [`Broker::stop`].
    pub fn stop_and_verify(self, cli: Option<&Path>) -> Result<Ending> {
        let cli = cli.filter(|_| matches!(self.process, Process::Headwater { .. }));
        let (_kept, data) = (Arc::clone(&self.folder), self.data());
        let mut ending = self.stop()?;
        if let (Some(cli), None) = (cli, &ending.complaint) {
            ending.complaint =
                verify::log_folder(cli, &data).err().map(|error| format!("{error:#}"));
        }
        Ok(ending)
    }

    /// Asks it to stop, and says how that went.
    ///
    /// # Errors
    ///
    /// The process cannot be signalled or waited for.
    pub fn stop(mut self) -> Result<Ending> {
        let resident_mb = self.memory_mb("VmHWM");
        let complaint = match std::mem::replace(&mut self.process, Process::Stopped) {
            Process::Headwater { mut child, output, mut said } => {
                let complaint = stop_child(&mut child, &output, &mut said)?;
                let panicked = said.iter().find(|line| line.contains("panicked at")).cloned();
                complaint.map(|what| what + &tail(&said)).or(panicked)
            }
            Process::Kafka { tool, .. } => {
                quietly(Command::new(tool).arg("stop").arg(self.folder.path()))?;
                None
            }
            Process::Stopped => None,
        };
        Ok(Ending { complaint, resident_mb })
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        match &mut self.process {
            Process::Headwater { child, .. } => {
                let _ = child.kill();
                let _ = child.wait();
            }
            Process::Kafka { tool, .. } => {
                let _ =
                    quietly(Command::new(tool).args(["stop", "--kill"]).arg(self.folder.path()));
            }
            Process::Stopped => {}
        }
    }
}

/// A folder for one broker, which is removed with its last owner.
pub fn new_folder() -> Result<Arc<TempDir>> {
    Ok(Arc::new(tempfile::Builder::new().prefix("headwater-chore-").tempdir()?))
}

/// Takes away the variables that name things for chores, because a broker would read them as settings.
pub fn remove_variables(command: &mut Command) {
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("HEADWATER_") {
            command.env_remove(name);
        }
    }
}

/// The command line that starts ours, listening on `port`, with its data in `folder`.
pub fn headwater_command(
    binary: &Path,
    port: u16,
    folder: &Path,
    settings: &[Setting<'_>],
) -> Command {
    let mut command = Command::new(binary);
    remove_variables(&mut command);
    // A broker's health fails for two values of one setting, so only the last one is passed.
    let mut all = std::collections::BTreeMap::from([
        ("metrics.listener", String::new()),
        ("listeners", format!("PLAINTEXT://127.0.0.1:{port}")),
        ("log.dirs", folder.join("data").display().to_string()),
    ]);
    all.extend(settings.iter().map(|(key, value)| (*key, (*value).to_owned())));
    for (key, value) in all {
        command.arg("--set").arg(format!("{key}={value}"));
    }
    command
}

fn headwater(binary: &Path, port: u16, folder: &Path, settings: &[Setting<'_>]) -> Result<Process> {
    let mut command = headwater_command(binary, port, folder, settings);
    command.current_dir(folder).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().with_context(|| format!("starting {}", binary.display()))?;
    let (send, output) = channel();
    for stream in [
        child.stdout.take().map(|stream| Box::new(stream) as Box<dyn Read + Send>),
        child.stderr.take().map(|stream| Box::new(stream) as Box<dyn Read + Send>),
    ] {
        let (stream, send) = (stream.context("the output is piped")?, send.clone());
        std::thread::spawn(move || {
            for line in BufReader::new(stream).lines().map_while(Result::ok) {
                let _ = send.send(line);
            }
        });
    }
    drop(send);
    let mut said = Vec::new();
    let deadline = Instant::now() + PATIENCE;
    while TcpStream::connect(("127.0.0.1", port)).is_err() {
        match output.recv_timeout(Duration::from_millis(20)) {
            Ok(line) => said.push(line),
            Err(RecvTimeoutError::Disconnected) => {
                bail!("the broker ended ({}){}", child.wait()?, tail(&said))
            }
            Err(RecvTimeoutError::Timeout) if Instant::now() > deadline => {
                let _ = child.kill();
                bail!("the broker does not listen on port {port}{}", tail(&said));
            }
            Err(RecvTimeoutError::Timeout) => {}
        }
    }
    Ok(Process::Headwater { child, output, said })
}

fn stop_child(
    child: &mut Child,
    output: &Receiver<String>,
    said: &mut Vec<String>,
) -> Result<Option<String>> {
    if let Some(status) = child.try_wait()? {
        said.extend(output.try_iter());
        return Ok(Some(format!("the broker had ended by itself: {status}")));
    }
    terminate(child.id())?;
    // Its output closes when it ends.
    let deadline = Instant::now() + PATIENCE;
    loop {
        match output.recv_timeout(Duration::from_millis(200)) {
            Ok(line) => said.push(line),
            Err(RecvTimeoutError::Disconnected) => break,
            Err(RecvTimeoutError::Timeout) if Instant::now() > deadline => {
                child.kill()?;
                child.wait()?;
                return Ok(Some("the broker did not stop within a minute".to_owned()));
            }
            Err(RecvTimeoutError::Timeout) => {}
        }
    }
    let status = child.wait()?;
    Ok((!status.success()).then(|| format!("the broker stopped with {status}")))
}

/// Sends a request and waits for the answer. An open port proves little: a broker opens it before it locks and
/// recovers its folders, and before it joins its cluster.
///
/// # Errors
///
/// The port is closed, the broker ends, or it does not answer within a minute.
pub fn wait_for_answer(address: SocketAddr) -> std::io::Result<()> {
    const API_VERSIONS: [u8; 14] = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0, 0];
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.write_all(&API_VERSIONS)?;
    stream.read_exact(&mut [0; 4])
}

fn kafka(
    tool: &Path,
    port: u16,
    nodes: u16,
    folder: &Path,
    settings: &[Setting<'_>],
) -> Result<Process> {
    let mut command = Command::new(tool);
    command.arg("start").arg("--dir").arg(folder).arg("--port").arg(port.to_string());
    command.arg("--nodes").arg(nodes.to_string());
    for (key, value) in settings {
        command.arg(format!("{key}={value}"));
        if *key == "node.id" {
            let controller = port.saturating_add(1);
            command.arg(format!("controller.quorum.voters={value}@127.0.0.1:{controller}"));
        }
    }
    quietly(&mut command)?;
    let pids = std::fs::read_to_string(folder.join("pids"))?;
    let pid = pids
        .split_whitespace()
        .next()
        .unwrap_or_default()
        .parse()
        .context("reading Kafka's process id")?;
    Ok(Process::Kafka { tool: tool.to_owned(), pid })
}

/// Sends SIGTERM.
pub fn terminate(pid: u32) -> Result<()> {
    signal(pid, Signal::TERM)
}

/// Sends a signal.
pub fn signal(pid: u32, signal: Signal) -> Result<()> {
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw).context("a process id")?;
    kill_process(pid, signal).context("signalling the broker")
}

/// A line of `/proc/PID/status` that is given in kB, in MB.
pub fn memory_mb(pid: u32, field: &str) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'))?;
    Some(line.split_whitespace().next()?.parse::<u64>().ok()? / 1000)
}

/// A port nobody listens on, from `first` on.
///
/// # Errors
///
/// A hundred ports in a row are taken.
pub fn free_port(first: u16) -> Result<u16> {
    // Ten apart: Apache Kafka's controller takes the port after the client's.
    crate::ports::first_free((0..10).map(|step| first.saturating_add(step * 10)), &[0])
        .with_context(|| format!("no free port from {first} on"))
}

/// Where the release build of a program of ours is, after building it.
///
/// # Errors
///
/// It does not build.
pub fn built(program: &str) -> Result<PathBuf> {
    commands::run(&mut commands::cargo(&["build", "--release", "--locked", "--bin", program])?)?;
    Ok(commands::target_folder()?.join("release").join(program))
}

/// Writes a script into `folder` that runs ours under a tool. The tool must leave the broker its process id.
///
/// # Errors
///
/// The script cannot be written.
pub fn under(tool: &[&str], binary: &Path, folder: &Path) -> Result<PathBuf> {
    let words = tool.iter().copied().chain([binary.to_str().context("the path is no text")?]);
    let quoted: Vec<_> = words.map(|word| format!("'{}'", word.replace('\'', r"'\''"))).collect();
    let script = folder.join("broker");
    std::fs::write(&script, format!("#!/bin/sh\nexec {} \"$@\"\n", quoted.join(" ")))?;
    std::fs::set_permissions(&script, std::fs::Permissions::from_mode(0o700))?;
    Ok(script)
}

/// The folder with the tools that run Apache Kafka and other people's suites.
pub fn suites() -> Result<PathBuf> {
    Ok(commands::root()?.join("xtask/tools"))
}

fn quietly(command: &mut Command) -> Result<()> {
    let shown = commands::show(command);
    // To a file and not a pipe: a broker that is started so inherits it, and a pipe would not end.
    let mut log = tempfile::tempfile()?;
    let status = command
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log.try_clone()?)
        .status()
        .with_context(|| format!("starting `{shown}`"))?;
    if status.success() {
        return Ok(());
    }
    let mut said = String::new();
    std::io::Seek::rewind(&mut log)?;
    log.read_to_string(&mut said)?;
    bail!("`{shown}`: {status}: {said}")
}

fn tail(said: &[String]) -> String {
    let from = said.len().saturating_sub(30);
    let last: Vec<&str> = said.iter().skip(from).map(String::as_str).collect();
    if last.is_empty() { String::new() } else { format!("; it said:\n{}", last.join("\n")) }
}
