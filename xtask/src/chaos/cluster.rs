//! The brokers under load: one alone, or several that are a cluster.

use super::disk::Disk;
use super::network::{self, DATA_PORT, Network};
use super::sandbox::Sandbox;
use super::victim::{SETTINGS, Victim};
use crate::brokers;
use anyhow::{Context, Result};
use std::fmt::Write as _;
use std::io::{Read, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

/// How long a broker that is silent stays a leader. Kafka's 9 s would make long rounds.
pub const SESSION: Duration = Duration::from_secs(3);

/// Replicas of each partition in a cluster.
pub const REPLICAS: usize = 3;

/// Timeouts so short that slow followers and silent members of a group are removed within a round.
const CLUSTER_SETTINGS: [brokers::Setting<'static>; 8] = [
    ("broker.heartbeat.interval.ms", "500"),
    ("replica.lag.time.max.ms", "5000"),
    ("offsets.topic.num.partitions", "5"),
    ("group.initial.rebalance.delay.ms", "200"),
    ("group.consumer.min.session.timeout.ms", "6000"),
    ("group.consumer.session.timeout.ms", "6000"),
    ("group.consumer.min.heartbeat.interval.ms", "500"),
    ("group.consumer.heartbeat.interval.ms", "500"),
];

/// The one error that a broker with a full disk may log.
const NO_ROOM: &str = "no room for metadata";

/// How long a broker's metrics may take. One that is frozen has none.
const METRICS_PATIENCE: Duration = Duration::from_millis(500);

pub struct Cluster {
    /// Their node ids count from 1.
    members: Vec<Victim>,
    /// Where each serves its metrics; none where the broker is alone.
    metrics: Vec<SocketAddr>,
    /// Only in a sandbox.
    network: Option<Network>,
    /// The last member's disk; only in a sandbox.
    disk: Option<Disk>,
}

/// Where one member listens.
struct Ports {
    clients: SocketAddr,
    controllers: SocketAddr,
    metrics: SocketAddr,
}

impl Ports {
    /// The ports behind the clients' are the controller's and the metrics'.
    fn from(clients: SocketAddr) -> Self {
        let behind = |step| SocketAddr::new(clients.ip(), clients.port().saturating_add(step));
        Self { clients, controllers: behind(1), metrics: behind(2) }
    }
}

fn loopback(port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], port))
}

impl Cluster {
    /// One broker, on a free port from `port` on.
    pub fn alone(binary: &Path, port: u16, folder: &Path) -> Result<Self> {
        let port = brokers::free_port(port)?;
        let command = brokers::headwater_command(binary, port, folder, &SETTINGS);
        let victim = Victim::new(command, loopback(port), folder, folder.join("data"));
        Ok(Self { members: vec![victim], metrics: Vec::new(), network: None, disk: None })
    }

    /// So many brokers, each controller too, with the files that a cluster of Apache Kafka would have.
    pub fn of(
        count: usize,
        binary: &Path,
        port: u16,
        folder: &Path,
        sandbox: Option<&Sandbox>,
    ) -> Result<Self> {
        let network = sandbox.map(|sandbox| Network::build(sandbox, count)).transpose()?;
        let mut ports: Vec<Ports> = Vec::new();
        for id in (1..).take(count) {
            let next = ports.last().map_or(port, |last| last.clients.port().saturating_add(10));
            ports.push(Ports::from(match network {
                Some(_) => SocketAddr::from((network::address(id), DATA_PORT)),
                None => loopback(brokers::free_port(next)?),
            }));
        }
        let mut cluster = Self { members: Vec::new(), metrics: Vec::new(), network, disk: None };
        for (own, id) in ports.iter().zip(1..) {
            let home = folder.join(format!("broker-{id}"));
            let (disk, config) = (home.join("disk"), home.join("server.properties"));
            std::fs::create_dir_all(&disk)?;
            std::fs::write(&config, properties(id, own, &ports, &disk))?;
            let mut command = match &cluster.network {
                Some(network) => network.command(id, binary),
                None => Command::new(binary),
            };
            brokers::remove_variables(command.arg("--config").arg(config));
            cluster.members.push(Victim::new(command, own.clients, &home, disk.join("data")));
            cluster.metrics.push(own.metrics);
            if cluster.len() == count {
                cluster.disk = sandbox.map(|sandbox| Disk::mount(sandbox, &disk)).transpose()?;
            }
        }
        Ok(cluster)
    }

    pub fn network(&self) -> Result<&Network> {
        self.network.as_ref().context("links can be cut only in a sandbox")
    }

    /// The last member's disk.
    pub fn disk(&self) -> Result<&Disk> {
        self.disk.as_ref().context("a disk can be filled only in a sandbox")
    }

    /// Kills all members, and keeps their files beyond the end of the run.
    pub fn preserve(&mut self) -> Result<()> {
        self.members.clear();
        self.disk.as_ref().map_or(Ok(()), Disk::save)
    }

    pub fn ids(&self) -> Vec<i32> {
        (1..).take(self.len()).collect()
    }

    pub fn len(&self) -> usize {
        self.members.len()
    }

    pub fn is_alone(&self) -> bool {
        self.members.len() == 1
    }

    /// HOST:PORT of each member.
    pub fn bootstrap(&self) -> String {
        let all: Vec<String> = self.members.iter().map(Victim::bootstrap).collect();
        all.join(",")
    }

    pub fn data(&self) -> Vec<PathBuf> {
        self.members.iter().map(Victim::data).collect()
    }

    /// The member with this node id.
    pub fn member(&mut self, id: i32) -> Result<&mut Victim> {
        let index = usize::try_from(id - 1).ok();
        let member = index.and_then(|index| self.members.get_mut(index));
        member.with_context(|| format!("no broker has the id {id}"))
    }

    /// Starts all, without waiting for anything.
    pub fn spawn(&mut self) -> Result<()> {
        self.members.iter_mut().try_for_each(Victim::spawn)
    }

    /// Waits until all answer, and says when they did.
    pub fn serving(&mut self) -> Result<Instant> {
        self.members.iter_mut().try_fold(Instant::now(), |_, member| member.serving())
    }

    /// Waits until all listen, and says when they did.
    pub fn listening(&mut self) -> Result<Instant> {
        let mut last = Instant::now();
        for member in &mut self.members {
            last = member.listening()?;
        }
        Ok(last)
    }

    /// SIGKILL for all at once, as when the power fails; says when.
    pub fn kill(&mut self) -> Result<Instant> {
        self.members.iter_mut().try_for_each(Victim::begin_kill)?;
        let killed = Instant::now();
        self.members.iter_mut().try_for_each(Victim::buried)?;
        Ok(killed)
    }

    /// SIGTERM for all at once; each must end well.
    pub fn stop(&mut self) -> Result<()> {
        self.members.iter().try_for_each(Victim::terminate)?;
        self.members.iter_mut().try_for_each(Victim::ended)
    }

    /// Stops all, and has the command line `cli` verify their log folders.
    pub fn stop_and_verify(&mut self, cli: &Path) -> Result<()> {
        self.stop()?;
        self.data().iter().try_for_each(|data| crate::verify::log_folder(cli, data))
    }

    /// SIGSTOP for all.
    pub fn freeze(&self) -> Result<()> {
        self.members.iter().try_for_each(Victim::freeze)
    }

    /// SIGCONT for all.
    pub fn thaw(&self) -> Result<()> {
        self.members.iter().try_for_each(Victim::thaw)
    }

    /// The node id of the active controller, if one says that it is.
    pub fn controller(&self) -> Option<i32> {
        let is_active = |address: &&SocketAddr| {
            metrics(**address).is_ok_and(|page| {
                page.lines()
                    .any(|line| line == "kafka_controller_kafkacontroller_activecontrollercount 1")
            })
        };
        let found = self.metrics.iter().zip(1..).find(|(address, _)| is_active(address));
        found.map(|(_, id)| id)
    }

    /// The first line in which a broker tells of a panic or an error.
    pub fn complaint(&self) -> Result<Option<String>> {
        for (member, number) in self.members.iter().zip(1..) {
            let may_fill = self.disk.is_some() && number == self.len();
            if let Some(line) = member.complaint(may_fill.then_some(NO_ROOM))? {
                return Ok(Some(line));
            }
        }
        Ok(None)
    }
}

/// The file of one member.
fn properties(id: i32, own: &Ports, all: &[Ports], home: &Path) -> String {
    let voters: Vec<String> =
        all.iter().zip(1..).map(|(ports, id)| format!("{id}@{}", ports.controllers)).collect();
    let (clients, controllers) = (own.clients, own.controllers);
    let mut text = format!(
        "process.roles=broker,controller\n\
         node.id={id}\n\
         controller.quorum.voters={}\n\
         listeners=PLAINTEXT://{clients},CONTROLLER://{controllers}\n\
         controller.listener.names=CONTROLLER\n\
         log.dirs={}\n\
         metadata.log.dir={}\n\
         metrics.listener={}\n\
         broker.session.timeout.ms={}\n",
        voters.join(","),
        home.join("data").display(),
        home.join("metadata").display(),
        own.metrics,
        SESSION.as_millis(),
    );
    for (name, value) in SETTINGS.into_iter().chain(CLUSTER_SETTINGS) {
        let _ = writeln!(text, "{name}={value}");
    }
    text
}

/// The page of a broker's metrics.
fn metrics(address: SocketAddr) -> Result<String> {
    let mut stream = TcpStream::connect_timeout(&address, METRICS_PATIENCE)?;
    stream.set_read_timeout(Some(METRICS_PATIENCE))?;
    stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")?;
    let mut page = String::new();
    stream.read_to_string(&mut page)?;
    Ok(page)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_member_names_all_voters_and_its_own_ports() {
        let ports = |clients| Ports::from(loopback(clients));
        let all = [ports(100), ports(110), ports(120)];
        let text = properties(2, &all[1], &all, Path::new("/home"));
        for line in [
            "node.id=2",
            "controller.quorum.voters=1@127.0.0.1:101,2@127.0.0.1:111,3@127.0.0.1:121",
            "listeners=PLAINTEXT://127.0.0.1:110,CONTROLLER://127.0.0.1:111",
            "metrics.listener=127.0.0.1:112",
            "log.dirs=/home/data",
            "metadata.log.dir=/home/metadata",
            "auto.create.topics.enable=false",
        ] {
            assert!(text.lines().any(|one| one == line), "{line} is not in\n{text}");
        }
    }
}
