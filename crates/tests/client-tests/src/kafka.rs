//! Apache Kafka, started by the `apache-kafka` tool.

use headwater_client::{Address, Connection, ConnectionConfig, TcpTransport};
use headwater_harness::ports::first_free;
use headwater_harness::wait::until;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// A cluster of Apache Kafka, gone when it is dropped.
pub struct Kafka {
    tool: PathBuf,
    folder: tempfile::TempDir,
    bootstrap: String,
    ports: Vec<u16>,
    /// Nodes that were started a second time, by us.
    again: BTreeMap<usize, Child>,
    _turn: MutexGuard<'static, ()>,
}

/// A cluster takes as much of a machine as it gets: there is one at a time.
static TURNS: Mutex<()> = Mutex::new(());

/// The tool gives node `n` the port `first + 10 * n`, and its controller the next one.
fn ports(first: u16, nodes: usize) -> Vec<u16> {
    (0..nodes).map(|node| first + 10 * u16::try_from(node).unwrap()).collect()
}

/// Ports that the system gives to nobody who connects: it would take one of them while nodes start.
const PORTS: std::ops::Range<u16> = 25_000..26_000;

/// A first port from which on there is room for all nodes.
fn free_ports(nodes: usize) -> Vec<u16> {
    let offsets: Vec<_> = (0..).take(10 * nodes).collect();
    ports(first_free(PORTS.step_by(10 * nodes + 10), &offsets).expect("free ports"), nodes)
}

impl Kafka {
    /// Starts so many nodes. That needs Java and Maven, so the calling test must be ignored by default. The gate runs
    /// the ignored tests.
    ///
    /// # Panics
    /// Kafka does not start.
    pub fn start(nodes: usize) -> Self {
        Self::start_with(nodes, &[])
    }

    /// The same with further settings.
    pub fn start_with(nodes: usize, settings: &[(&str, String)]) -> Self {
        Self::start_adjusted(nodes, |command, _| {
            command.args(settings.iter().map(|(name, value)| format!("{name}={value}")));
        })
    }

    /// The same, and `more` adds settings to the tool's command. It gets the first node's port. The next port is the
    /// controller's, and the eight behind that are free.
    pub fn start_adjusted(nodes: usize, more: impl FnOnce(&mut Command, u16)) -> Self {
        let tool =
            PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../../xtask/tools/apache-kafka");
        let turn = TURNS.lock().unwrap_or_else(PoisonError::into_inner);
        let folder = tempfile::tempdir().unwrap();
        let ports = free_ports(nodes);
        let bootstrap: Vec<_> = ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        let bootstrap = bootstrap.join(",");
        let kafka = Self { tool, folder, bootstrap, ports, again: BTreeMap::new(), _turn: turn };
        let mut command = Command::new(&kafka.tool);
        command
            .args(["start", "--port", &kafka.ports[0].to_string(), "--nodes", &nodes.to_string()])
            .arg("--dir")
            .arg(kafka.folder.path())
            .arg("group.coordinator.rebalance.protocols=classic,consumer")
            // A busy machine must not leave acknowledged records on one node alone.
            .arg(format!("min.insync.replicas={}", nodes.min(2)))
            .args(["broker.session.timeout.ms=6000", "broker.heartbeat.interval.ms=500"])
            .env("HEAP", "512m")
            .stdin(Stdio::null())
            .stdout(Stdio::null());
        more(&mut command, kafka.ports[0]);
        let started =
            command.status().unwrap_or_else(|error| panic!("{}: {error}", kafka.tool.display()));
        // What did start is stopped when it is dropped.
        assert!(started.success(), "Apache Kafka does not start");
        kafka
    }

    /// Where clients find it.
    pub fn bootstrap(&self) -> &str {
        &self.bootstrap
    }

    /// How many nodes it has.
    pub fn nodes(&self) -> usize {
        self.ports.len()
    }

    /// Ends one node at once.
    pub fn kill(&mut self, node: usize) {
        if let Some(mut child) = self.again.remove(&node) {
            child.kill().unwrap();
            child.wait().unwrap();
            return;
        }
        let list = self.folder.path().join("pids");
        let pids = fs::read_to_string(&list).unwrap();
        let pid = pids.lines().nth(node).unwrap();
        assert!(Command::new("kill").args(["-9", pid]).status().unwrap().success());
        // The tool must not end whoever has the number next; 0 is nobody's own.
        let left = pids.lines().map(|one| if one == pid { "none" } else { one });
        fs::write(list, left.map(|one| format!("{one}\n")).collect::<String>()).unwrap();
    }

    /// Starts a node again that was killed, and waits until it answers.
    pub async fn start_again(&mut self, node: usize) {
        let folder = self.folder.path();
        let log = File::create(folder.join(format!("again-{node}.log"))).unwrap();
        let child = Command::new(&self.tool)
            .args(["tool", "kafka-server-start"])
            .arg(folder.join(format!("node-{}.properties", node + 1)))
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        self.again.insert(node, child);
        let address = Address { host: "127.0.0.1".to_owned(), port: self.ports[node] };
        until(async || {
            // A connection is open once the node has answered ApiVersions.
            let config = ConnectionConfig::default();
            Connection::open(
                &TcpTransport,
                &address,
                None,
                config,
                headwater_harness::wait::PATIENCE,
            )
            .await
            .is_ok()
        })
        .await;
    }
}

impl Drop for Kafka {
    fn drop(&mut self) {
        for child in self.again.values_mut() {
            let _ = child.kill();
            let _ = child.wait();
        }
        let _ = Command::new(&self.tool).args(["stop", "--kill"]).arg(self.folder.path()).status();
        // Kafka's logs may explain a failed test.
        self.folder.disable_cleanup(std::thread::panicking());
    }
}
