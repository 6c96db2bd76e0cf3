//! The choices that a seed makes before its run begins.

use crate::context::SITES;
use headwater_metadata::config::{ServerConfig, ServerConfigError};
use headwater_simulation::agenda::{MS, Micros, SECOND};
use headwater_simulation::machine::MachineConfig;
use headwater_simulation::network::{MachineId, Speed};
use headwater_simulation::random::Random;
use std::sync::Arc;

/// The maximum number of machines in a site.
pub const MACHINES_MAX: usize = 3;

const SETTINGS: [(&str, &str); 21] = [
    ("log.dirs", "/logs"),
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
    ("process.roles", "broker,controller"),
    ("remote.log.storage.system.enable", "true"),
    ("remote.log.storage.url", "s3://bucket"),
    ("remote.log.manager.task.interval.ms", "500"),
    ("remote.log.manager.task.retry.backoff.ms", "200"),
    ("remote.log.manager.task.retry.backoff.max.ms", "1000"),
    ("transaction.state.log.min.isr", "1"),
];

#[derive(Clone)]
pub struct Plan {
    pub seed: u64,
    /// The machines of each site.
    pub sites: [Vec<MachineConfig>; SITES],
    pub speed: Speed,
    /// The mean time between two random faults, if there are any.
    pub fault_interval: Option<Micros>,
}

impl Plan {
    pub fn draw(seed: u64, is_calm: bool) -> Result<Self, ServerConfigError> {
        let mut random = Random::named(seed, "plan");
        let sites = [machines(0, &mut random)?, machines(1, &mut random)?];
        let speed = Speed { delay: random.between(200, 3 * MS), split_per_mille: 10 };
        let intervals = [None, Some(10 * SECOND), Some(4 * SECOND), Some(2 * SECOND)];
        let fault_interval = random.pick(&intervals).copied().flatten().filter(|_| !is_calm);
        Ok(Self { seed, sites, speed, fault_interval })
    }
}

/// The id of a site's machine. The brokers of both sites have the ids from 1 on.
pub fn machine_id(site: usize, index: usize) -> MachineId {
    MachineId(site * MACHINES_MAX + index)
}

fn machines(site: usize, random: &mut Random) -> Result<Vec<MachineConfig>, ServerConfigError> {
    let count = random.pick(&[1, 1, 2, 3, 3]).copied().unwrap_or(1);
    let voter = |index| format!("{}@{}:9093", index + 1, machine_id(site, index).host());
    let voters = (0..count).map(voter).collect::<Vec<_>>().join(",");
    let mut common = ServerConfig::embedded().set("controller.quorum.voters", &voters);
    for (name, value) in SETTINGS {
        common = common.set(name, value);
    }
    for name in ["default", "offsets.topic", "transaction.state.log"] {
        common = common.set(&format!("{name}.replication.factor"), &count.to_string());
    }
    let (journal_bytes, snapshot_entries) =
        (random.between(40, 200) << 10, random.between(20, 200));
    let machine = |index| {
        let id = machine_id(site, index);
        let listeners = format!("PLAINTEXT://{0}:9092,CONTROLLER://{0}:9093", id.host());
        let server = common.clone().set("node.id", &(index + 1).to_string());
        let server = Arc::new(server.set("listeners", &listeners).build()?);
        Ok(MachineConfig { id, server, workers: 2, journal_bytes, snapshot_entries })
    };
    (0..count).map(machine).collect()
}
