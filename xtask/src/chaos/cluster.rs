//! The brokers under load: one alone, or several that are a cluster.

use super::victim::{SETTINGS, Victim};
use crate::brokers;
use anyhow::{Context, Result};
use std::fmt::Write as _;
use std::io::{Read, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// How long a broker that is silent stays a leader. Kafka's 9 s would make long rounds.
pub const SESSION: Duration = Duration::from_secs(3);

/// How long a broker's metrics may take. One that is frozen has none.
const METRICS_PATIENCE: Duration = Duration::from_millis(500);

pub struct Cluster {
    /// Their node ids count from 1.
    members: Vec<Victim>,
    /// Where each serves its metrics; none where the broker is alone.
    metrics: Vec<SocketAddr>,
}

/// Where one member listens: the ports behind the client's are the controller's and the metrics'.
struct Ports {
    clients: u16,
    controllers: u16,
    metrics: u16,
}

impl Cluster {
    /// One broker, on a free port from `port` on.
    pub fn alone(binary: &Path, port: u16, folder: &Path) -> Result<Self> {
        let victim = Victim::new(binary, brokers::free_port(port)?, folder);
        Ok(Self { members: vec![victim], metrics: Vec::new() })
    }

    /// So many brokers, each controller too, with the files that a cluster of Apache Kafka would have.
    pub fn of(count: usize, binary: &Path, port: u16, folder: &Path) -> Result<Self> {
        let mut ports = Vec::new();
        let mut next = port;
        for _ in 0..count {
            let clients = brokers::free_port(next)?;
            next = clients.saturating_add(10);
            let (controllers, metrics) = (clients.saturating_add(1), clients.saturating_add(2));
            ports.push(Ports { clients, controllers, metrics });
        }
        let mut cluster = Self { members: Vec::new(), metrics: Vec::new() };
        for (own, id) in ports.iter().zip(1..) {
            let home = folder.join(format!("broker-{id}"));
            std::fs::create_dir(&home)?;
            let config = home.join("server.properties");
            std::fs::write(&config, properties(id, own, &ports, &home))?;
            cluster.members.push(Victim::configured(binary, own.clients, &home, &config));
            cluster.metrics.push(SocketAddr::from(([127, 0, 0, 1], own.metrics)));
        }
        Ok(cluster)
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
        for member in &self.members {
            if let Some(line) = member.complaint()? {
                return Ok(Some(line));
            }
        }
        Ok(None)
    }
}

/// The file of one member.
fn properties(id: i32, own: &Ports, all: &[Ports], home: &Path) -> String {
    let voters: Vec<String> = all
        .iter()
        .zip(1..)
        .map(|(ports, id)| format!("{id}@127.0.0.1:{}", ports.controllers))
        .collect();
    let (clients, controllers) = (own.clients, own.controllers);
    let mut text = format!(
        "process.roles=broker,controller\n\
         node.id={id}\n\
         controller.quorum.voters={}\n\
         listeners=PLAINTEXT://127.0.0.1:{clients},CONTROLLER://127.0.0.1:{controllers}\n\
         controller.listener.names=CONTROLLER\n\
         log.dirs={}\n\
         metadata.log.dir={}\n\
         metrics.listener=127.0.0.1:{}\n\
         broker.session.timeout.ms={}\n\
         broker.heartbeat.interval.ms=500\n",
        voters.join(","),
        home.join("data").display(),
        home.join("metadata").display(),
        own.metrics,
        SESSION.as_millis(),
    );
    for (name, value) in SETTINGS {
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
        let ports = |clients| Ports { clients, controllers: clients + 1, metrics: clients + 2 };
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
