//! One node of `headwater dev cluster` or `headwater drill run`, as a child process.

use super::secure::Secure;
use crate::exit::Failure;
use crate::output::{joined, printable};
use headwater_types::private::Access;
use rustix::process::{Pid, Signal, kill_process};
use std::fs::read;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};

pub const BROKER: &str = "headwater-broker";

/// The controllers' ports and those of the metrics lie this far behind the ports for clients.
const CONTROLLER_PORTS: u16 = 1000;
const METRICS_PORTS: u16 = 2000;

/// Where a broker is found.
#[derive(Clone, Copy, Debug)]
pub struct Place {
    pub id: i32,
    port: u16,
}

impl Place {
    /// The place of a broker in a cluster whose first one listens on `first_port`. Ids begin with 1.
    pub fn new(id: u16, first_port: u16) -> Self {
        Self::at(id.into(), first_port + id - 1)
    }

    /// The place of a node that listens for clients on `port`.
    pub fn at(id: i32, port: u16) -> Self {
        Self { id, port }
    }

    /// Where clients reach the broker.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// All ports that the broker needs.
    pub fn ports(&self) -> [u16; 3] {
        [self.port, self.port + CONTROLLER_PORTS, self.port + METRICS_PORTS]
    }

    /// The address of its controller.
    pub fn controller(&self) -> String {
        format!("127.0.0.1:{}", self.port + CONTROLLER_PORTS)
    }

    /// Its entry in `controller.quorum.voters`.
    pub fn voter(&self) -> String {
        format!("{}@{}", self.id, self.controller())
    }

    /// The address of its metrics.
    pub fn metrics(&self) -> String {
        format!("127.0.0.1:{}", self.port + METRICS_PORTS)
    }
}

/// A broker's process, and how to start it again. Dropped, it is killed.
pub struct Member {
    place: Place,
    command: Command,
    log: PathBuf,
    child: Child,
}

impl Member {
    /// Starts one of the brokers at `places`.
    ///
    /// # Errors
    /// The program is missing, or the folder cannot be written.
    pub fn start(
        place: &Place,
        places: &[Place],
        folder: &Path,
        set: &[String],
        secure: Option<&Secure>,
    ) -> Result<Self, Failure> {
        let mut command = Command::new(beside(BROKER).unwrap_or_else(|| BROKER.into()));
        if let Some(secure) = secure {
            command.arg("--config").arg(secure.broker_file());
        }
        let protocol = if secure.is_some() { "SASL_SSL" } else { "PLAINTEXT" };
        for setting in settings(place, places, folder, protocol) {
            // A node reports two values of one setting, and the user's is the one that counts.
            let name = |it: &str| it.split('=').next().map(|name| name.trim().to_owned());
            if set.iter().all(|given| name(given) != name(&setting)) {
                command.args(["--set", &setting]);
            }
        }
        for setting in set {
            command.args(["--set", setting]);
        }
        Self::spawn(*place, command, data_folder(folder, place.id).with_extension("log"))
    }

    /// Starts a node's command, and appends its output to `log`.
    ///
    /// # Errors
    /// The program is missing, or the log cannot be written.
    pub fn spawn(place: Place, mut command: Command, log: PathBuf) -> Result<Self, Failure> {
        let folder = log.parent().unwrap_or(&log);
        let cannot_write = |error| {
            Failure::failed(format!("the directory {} cannot be used: {error}", folder.display()))
                .with_remedy("name another one with --folder")
        };
        Access::Owner.create_dir(folder).map_err(cannot_write)?;
        let output =
            Access::Owner.file().create(true).append(true).open(&log).map_err(cannot_write)?;
        let errors = output.try_clone().map_err(cannot_write)?;
        // Ctrl-C in a terminal goes to this program alone, which then stops the brokers.
        command.process_group(0).stdin(Stdio::null()).stdout(output).stderr(errors);
        let child = spawn(&mut command)?;
        Ok(Self { place, command, log, child })
    }

    /// Starts the broker again after its end.
    ///
    /// # Errors
    /// The program is missing.
    pub fn restart(&mut self) -> Result<(), Failure> {
        self.child = spawn(&mut self.command)?;
        Ok(())
    }

    /// How the process ended, once it has.
    pub fn end(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().ok().flatten()
    }

    /// Asks the broker to stop cleanly.
    pub fn terminate(&self) {
        let pid = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw);
        // An error means that it has ended by itself.
        let _ = pid.map(|pid| kill_process(pid, Signal::TERM));
    }

    /// The broker's process.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Where the broker is found.
    pub fn place(&self) -> &Place {
        &self.place
    }

    /// Its row in the table of brokers.
    pub fn cells(&self) -> [String; 4] {
        let (id, pid) = (self.place.id.to_string(), self.pid().to_string());
        [id, self.place.address(), pid, self.log.display().to_string()]
    }

    /// Says how the broker ended. The last line that it has logged tells why it could not start or go on.
    pub fn describe(&self, end: &ExitStatus) -> Failure {
        let log = read(&self.log).unwrap_or_default();
        let log = String::from_utf8_lossy(&log);
        let last = log.lines().rfind(|line| !line.trim().is_empty()).unwrap_or_default();
        let why = match end.code() {
            Some(1..) => format!(": {}", printable(last)),
            _ => String::new(),
        };
        Failure::failed(format!("broker {} has ended ({end}){why}", self.place.id))
            .with_remedy(format!("read {}", self.log.display()))
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        // Both fail only if it has ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Where a broker of a cluster keeps its data.
pub fn data_folder(cluster: &Path, id: i32) -> PathBuf {
    cluster.join(format!("broker-{id}"))
}

/// The settings that make a cluster of the brokers at `places`.
fn settings(place: &Place, places: &[Place], folder: &Path, protocol: &str) -> Vec<String> {
    let voters = joined(places.iter().map(Place::voter));
    let replicas = places.len().min(3);
    let (client, controller) = (place.address(), place.controller());
    vec![
        "process.roles=broker,controller".to_owned(),
        format!("node.id={}", place.id),
        format!("controller.quorum.voters={voters}"),
        "controller.listener.names=CONTROLLER".to_owned(),
        format!("listener.security.protocol.map={protocol}:{protocol},CONTROLLER:{protocol}"),
        format!("listeners={protocol}://{client},CONTROLLER://{controller}"),
        format!("metrics.listener={}", place.metrics()),
        format!("log.dirs={}", data_folder(folder, place.id).display()),
        format!("default.replication.factor={replicas}"),
        format!("offsets.topic.replication.factor={replicas}"),
        format!("min.insync.replicas={}", if replicas == 3 { 2 } else { 1 }),
    ]
}

/// The program of this name in the directory of this one.
pub fn beside(program: &str) -> Option<PathBuf> {
    let path = std::env::current_exe().map(|path| path.with_file_name(program));
    path.ok().filter(|path| path.is_file())
}

fn spawn(command: &mut Command) -> Result<Child, Failure> {
    command.spawn().map_err(|error| {
        let failure = Failure::failed(format!("cannot start {BROKER}: {error}"));
        match error.kind() {
            io::ErrorKind::NotFound => {
                failure.with_remedy("install it: cargo install --locked --path bins/broker")
            }
            _ => failure,
        }
    })
}
