//! The brokers under load: one alone, or several that are a cluster.

use super::Plan;
use super::certificates::{Certificates, open_address};
use super::disk::Disk;
use super::network::{self, CONTROLLER_PORT, Cut, DATA_PORT, Network};
use super::proxy::{Proxy, Route};
use super::victim::{SETTINGS, Victim};
use anyhow::{Context, Result, bail};
use headwater_harness::brokers;
use std::fmt::Write as _;
use std::io::{Read, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long a broker that is silent stays a leader. Kafka's 9 s would make long rounds.
pub const SESSION: Duration = Duration::from_secs(3);

/// Replicas of each partition in a cluster.
pub const REPLICAS: usize = 3;

/// Timeouts so short that slow followers and silent members of a group are removed within a round.
const CLUSTER_SETTINGS: [brokers::Setting<'static>; 9] = [
    ("broker.heartbeat.interval.ms", "500"),
    ("replica.lag.time.max.ms", "5000"),
    ("offsets.topic.num.partitions", "5"),
    ("transaction.state.log.num.partitions", "5"),
    ("group.initial.rebalance.delay.ms", "200"),
    ("group.consumer.min.session.timeout.ms", "6000"),
    ("group.consumer.session.timeout.ms", "6000"),
    ("group.consumer.min.heartbeat.interval.ms", "500"),
    ("group.consumer.heartbeat.interval.ms", "500"),
];

/// The one error that a broker with a full disk may log.
const NO_ROOM: &str = "no room for metadata";

/// How long a broker's metrics may take. One that is frozen has none, and the others wait 2 s for it.
const METRICS_PATIENCE: Duration = Duration::from_secs(3);

pub struct Cluster {
    /// Their node ids count from 1.
    members: Vec<Victim>,
    /// Where each serves its metrics.
    metrics: Vec<SocketAddr>,
    links: Links,
    /// The last member's disk; only in a sandbox.
    disk: Option<Disk>,
    /// Only in the secure mode.
    certificates: Option<Arc<Certificates>>,
}

/// How the members reach each other.
enum Links {
    /// There is one member.
    None,
    /// In a sandbox.
    Routed(Network),
    Proxied(Proxy),
}

/// Ports of the loopback address that one member takes at most, with those of its proxy.
const PORTS_EACH: u16 = 20;

/// Where one member listens, and where others reach it.
#[derive(Clone, Copy)]
struct Ports {
    /// The port for clients. The others follow it.
    first: SocketAddr,
    is_proxied: bool,
}

impl Ports {
    fn behind(self, step: i32) -> SocketAddr {
        let step = u16::try_from(step).unwrap_or(u16::MAX);
        SocketAddr::new(self.first.ip(), self.first.port().saturating_add(step))
    }

    fn controllers(self) -> SocketAddr {
        self.behind(1)
    }

    fn metrics(self) -> SocketAddr {
        self.behind(2)
    }

    /// Where clients and followers connect.
    fn advertised(self) -> SocketAddr {
        if self.is_proxied { self.behind(3) } else { self.first }
    }

    /// Where the controller of a node connects. The proxy knows that node by the port.
    fn controllers_for(self, node: i32) -> SocketAddr {
        if self.is_proxied { self.behind(3 + node) } else { self.controllers() }
    }

    /// The proxy's ports in front of member `to`, of so many.
    fn routes(self, to: i32, count: usize) -> impl Iterator<Item = Route> {
        let data = Route {
            from: None,
            to,
            listener: DATA_PORT,
            front: self.advertised(),
            back: self.first,
        };
        let control = move |from| Route {
            from: Some(from),
            to,
            listener: CONTROLLER_PORT,
            front: self.controllers_for(from),
            back: self.controllers(),
        };
        (1..).take(count).filter(move |from| *from != to).map(control).chain([data])
    }
}

fn loopback(port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], port))
}

impl Cluster {
    /// One broker, on a free port from `port` on.
    pub fn alone(binary: &Path, port: u16, folder: &Path) -> Result<Self> {
        let port = brokers::free_port(port)?;
        let metrics = loopback(brokers::free_port(port.saturating_add(1))?);
        let address = metrics.to_string();
        let settings = [&SETTINGS[..], &[("metrics.listener", address.as_str())]].concat();
        let command = brokers::headwater_command(binary, port, folder, &settings);
        let victim = Victim::new(command, loopback(port), folder, folder.join("data"));
        Ok(Self {
            members: vec![victim],
            metrics: vec![metrics],
            links: Links::None,
            disk: None,
            certificates: None,
        })
    }

    /// So many brokers, each controller too, with the files that a cluster of Apache Kafka would have.
    pub fn of(plan: &Plan, folder: &Path) -> Result<Self> {
        let (count, binary, port, sandbox) =
            (plan.brokers, &plan.binary, plan.port, plan.sandbox.as_ref());
        let certificates =
            plan.is_secure.then(|| Certificates::start(folder, count)).transpose()?;
        let links = match sandbox {
            Some(sandbox) => Links::Routed(Network::build(sandbox, count)?),
            None => Links::Proxied(Proxy::default()),
        };
        let mut ports: Vec<Ports> = Vec::new();
        for id in (1..).take(count) {
            let next =
                ports.last().map_or(port, |last| last.first.port().saturating_add(PORTS_EACH));
            ports.push(match &links {
                Links::Proxied(proxy) => {
                    let own =
                        Ports { first: loopback(brokers::free_port(next)?), is_proxied: true };
                    own.routes(id, count).try_for_each(|route| proxy.open(route))?;
                    own
                }
                _ => Ports { first: (network::address(id), DATA_PORT).into(), is_proxied: false },
            });
        }
        let mut cluster =
            Self { members: Vec::new(), metrics: Vec::new(), links, disk: None, certificates };
        for (own, id) in ports.iter().zip(1..) {
            let home = folder.join(format!("broker-{id}"));
            let (disk, config) = (home.join("disk"), home.join("server.properties"));
            std::fs::create_dir_all(&disk)?;
            let (address, security) = match &cluster.certificates {
                Some(certificates) => (open_address(id), certificates.properties(id)),
                None => (own.advertised(), String::new()),
            };
            std::fs::write(&config, properties(id, own, &ports, &disk) + &security)?;
            let mut command = match &cluster.links {
                Links::Routed(network) => network.command(id, binary),
                _ => Command::new(binary),
            };
            brokers::remove_variables(command.arg("--config").arg(config));
            cluster.members.push(Victim::new(command, address, &home, disk.join("data")));
            cluster.metrics.push(own.metrics());
            if cluster.len() == count {
                cluster.disk = sandbox.map(|sandbox| Disk::mount(sandbox, &disk)).transpose()?;
            }
        }
        Ok(cluster)
    }

    pub fn cut(&self, cuts: &[Cut]) -> Result<()> {
        match &self.links {
            Links::Routed(network) => network.cut(cuts)?,
            Links::Proxied(proxy) => proxy.cut(cuts),
            Links::None => bail!("a single broker has no links"),
        }
        Ok(())
    }

    pub fn heal(&self, cuts: &[Cut]) -> Result<()> {
        match &self.links {
            Links::Routed(network) => network.heal(cuts)?,
            Links::Proxied(proxy) => proxy.heal(cuts),
            Links::None => {}
        }
        Ok(())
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
        self.certificates.iter().try_for_each(|all| all.check_served())?;
        self.stop()?;
        self.data().iter().try_for_each(|data| headwater_harness::verify::log_folder(cli, data))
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

    /// The metrics of all members that answer.
    pub fn metrics_pages(&self) -> String {
        self.metrics.iter().filter_map(|address| metrics(*address).ok()).collect()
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
    let (clients, controllers) = (own.first, own.controllers());
    let voter = |(ports, voter): (&Ports, i32)| {
        format!("{voter}@{}", if voter == id { controllers } else { ports.controllers_for(id) })
    };
    let voters: Vec<String> = all.iter().zip(1..).map(voter).collect();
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
        own.metrics(),
        SESSION.as_millis(),
    );
    if own.is_proxied {
        let _ = writeln!(text, "advertised.listeners=PLAINTEXT://{}", own.advertised());
    }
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
        let ports = |first| Ports { first: loopback(first), is_proxied: false };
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

    #[test]
    fn behind_a_proxy_each_controller_has_its_own_way_to_the_others() {
        let all = [100, 120, 140].map(|first| Ports { first: loopback(first), is_proxied: true });
        let text = properties(2, &all[1], &all, Path::new("/home"));
        assert!(
            text.contains("voters=1@127.0.0.1:105,2@127.0.0.1:121,3@127.0.0.1:145\n"),
            "{text}"
        );
        assert!(text.contains("advertised.listeners=PLAINTEXT://127.0.0.1:123\n"), "{text}");
        let fronts = all[0].routes(1, 3).map(|route| (route.from, route.front.port()));
        assert_eq!(fronts.collect::<Vec<_>>(), [(Some(2), 105), (Some(3), 106), (None, 103)]);
    }
}
