//! The choices that a seed makes before its run begins.

use crate::addresses::index_of;
use crate::context::SITES;
use headwater_metadata::config::{ServerConfig, ServerConfigError};
use headwater_simulation::Micros;
use headwater_simulation::internal::{MS, MachineConfig, MachineId, Random, SECOND, Speed};

/// The maximum number of machines in a site.
const MACHINES_MAX: usize = 3;

pub const LOG_DIR: &str = "/logs";

const SETTINGS: [(&str, &str); 22] = [
    ("log.dirs", LOG_DIR),
    ("log.initial.task.delay.ms", "500"),
    ("log.retention.check.interval.ms", "1000"),
    ("log.cleaner.backoff.ms", "2000"),
    ("log.cleaner.dedupe.buffer.size", "5000"),
    ("auto.create.topics.enable", "false"),
    ("offsets.topic.num.partitions", "2"),
    ("transaction.state.log.num.partitions", "1"),
    ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "1000"),
    ("broker.session.timeout.ms", "3000"),
    ("broker.heartbeat.interval.ms", "750"),
    ("replica.lag.time.max.ms", "3000"),
    ("leader.imbalance.check.interval.seconds", "10"),
    ("controller.listener.names", "CONTROLLER"),
    ("controller.quorum.auto.join.enable", "true"),
    ("process.roles", "broker,controller"),
    ("remote.log.storage.system.enable", "true"),
    ("remote.log.storage.url", "s3://bucket"),
    ("remote.log.manager.task.interval.ms", "500"),
    ("remote.log.manager.task.retry.backoff.ms", "200"),
    ("remote.log.manager.task.retry.backoff.max.ms", "1000"),
    ("transaction.state.log.min.isr", "1"),
];

#[derive(Clone, Copy)]
pub struct Plan {
    pub seed: u64,
    pub sites: [SitePlan; SITES],
    pub speed: Speed,
    /// The mean time between two random faults, if there are any.
    pub fault_interval: Option<Micros>,
    /// Whether most of the operator's steps concern a copy.
    pub prefers_copies: bool,
}

/// The settings of a cluster, without its addresses.
#[derive(Clone, Copy)]
pub struct SitePlan {
    pub size: usize,
    /// Whether the settings have `controller.quorum.voters`. With bootstrap servers, the nodes dial stored addresses.
    pub has_voter_list: bool,
    journal_bytes: u64,
    snapshot_entries: u64,
}

impl Plan {
    pub fn draw(seed: u64, is_calm: bool, prefers_copies: bool) -> Self {
        let mut random = Random::named(seed, "plan");
        let mut sites = [SitePlan::draw(&mut random), SitePlan::draw(&mut random)];
        if let ([first, _], true) = (&mut sites, prefers_copies) {
            first.size = MACHINES_MAX;
        }
        let speed = Speed { delay: random.between(200, 3 * MS), split_per_mille: 10 };
        let intervals = [None, Some(10 * SECOND), Some(4 * SECOND), Some(2 * SECOND)];
        let fault_interval = random.pick(&intervals).copied().flatten().filter(|_| !is_calm);
        Self { seed, sites, speed, fault_interval, prefers_copies }
    }

    pub fn site(&self, index: usize) -> SitePlan {
        let [first, second] = self.sites;
        if index == 0 { first } else { second }
    }
}

impl SitePlan {
    fn draw(random: &mut Random) -> Self {
        Self {
            size: random.pick(&[1, 1, 2, 3, 3]).copied().unwrap_or(1),
            has_voter_list: random.per_mille(300),
            journal_bytes: random.between(40, 200) << 10,
            snapshot_entries: random.between(20, 200),
        }
    }

    /// The settings of the machine `id`, which name only the machines `all`.
    pub fn config(
        self,
        id: MachineId,
        all: &[MachineId],
        more: &[(&str, &str)],
    ) -> Result<MachineConfig, ServerConfigError> {
        let node_id = |id| index_of(id) + 1;
        let list = |entry: &dyn Fn(MachineId) -> String| {
            all.iter().copied().map(entry).collect::<Vec<_>>().join(",")
        };
        let mut server = ServerConfig::embedded();
        server = if self.has_voter_list || self.size == 1 {
            let voters = list(&|id| format!("{}@{}:9093", node_id(id), id.host()));
            server.set("controller.quorum.voters", &voters)
        } else {
            let servers = list(&|id| format!("{}:9093", id.host()));
            server.set("controller.quorum.bootstrap.servers", &servers)
        };
        for (name, value) in SETTINGS.into_iter().chain(more.iter().copied()) {
            server = server.set(name, value);
        }
        for name in ["default", "offsets.topic", "transaction.state.log"] {
            server = server.set(&format!("{name}.replication.factor"), &self.size.to_string());
        }
        let listeners = format!("PLAINTEXT://{0}:9092,CONTROLLER://{0}:9093", id.host());
        let server = server.set("node.id", &node_id(id).to_string()).set("listeners", &listeners);
        let (server, Self { journal_bytes, snapshot_entries, .. }) = (server.build()?.into(), self);
        Ok(MachineConfig { id, server, workers: 2, journal_bytes, snapshot_entries })
    }
}
