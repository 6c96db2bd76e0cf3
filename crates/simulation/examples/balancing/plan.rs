//! The choices that a seed makes. Both of its runs share them.

use headwater_metadata::config::{ServerConfig, ServerConfigError};
use headwater_simulation::Micros;
use headwater_simulation::internal::{MS, MachineConfig, MachineId, Random, SECOND};

pub const MACHINES: usize = 5;
/// The balancer heals after this time.
pub const HEAL_TIME: Micros = 8 * SECOND;
/// Ten of the balancer's intervals.
pub const REST_TIME: Micros = 10 * SECOND;
pub const SECOND_LOG_DIR: &str = "/logs-1";
/// Where its files are once it has failed.
pub const FAILED_LOG_DIR: &str = "/gone";

const SETTINGS: [(&str, &str); 14] = [
    ("process.roles", "broker,controller"),
    ("controller.listener.names", "CONTROLLER"),
    ("broker.session.timeout.ms", "3000"),
    ("broker.heartbeat.interval.ms", "750"),
    ("replica.lag.time.max.ms", "3000"),
    ("leader.imbalance.check.interval.seconds", "10"),
    ("log.initial.task.delay.ms", "500"),
    ("log.retention.check.interval.ms", "1000"),
    ("log.segment.delete.delay.ms", "1000"),
    ("log.flush.offset.checkpoint.interval.ms", "5000"),
    ("log.cleaner.dedupe.buffer.size", "5000"),
    ("log.scrub.bytes.per.second", "0"),
    ("balancer.interval.ms", "1000"),
    ("confluent.balancer.heal.broker.failure.threshold.ms", "8000"),
];

/// An operator's action or a fault. Each step also has a machine, which some ignore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Restarts all brokers in turn.
    Roll,
    /// Reassigns some partitions.
    Move,
    /// Reverses the order of some partitions' replicas, and elects the preferred leaders.
    Elect,
    /// Elects a replica that lacks records, and starts the old leader after the healing.
    ElectUncleanly,
    /// Moves all replicas off a broker, and later switches it off.
    Empty,
    /// A broker is down until it is healed, and then returns.
    Outage,
    /// A broker fails for good.
    Die,
    /// A broker is down until it is healed, returns for a moment, and fails for good.
    Relapse,
    /// A broker returns again and again just before it would be healed, and then fails for good.
    Flap,
    FailLogDir,
}

impl Step {
    const ALL: [Self; 10] = [
        Self::Roll,
        Self::Move,
        Self::Elect,
        Self::ElectUncleanly,
        Self::Empty,
        Self::Outage,
        Self::Die,
        Self::Relapse,
        Self::Flap,
        Self::FailLogDir,
    ];

    /// Whether it takes replicas away without a warning. With two of these, availability would be a matter of luck.
    pub fn is_loss(self) -> bool {
        matches!(self, Self::Die | Self::Relapse | Self::Flap | Self::FailLogDir)
    }
}

#[derive(Debug)]
pub struct Plan {
    pub seed: u64,
    pub delay: Micros,
    racks: usize,
    /// The topics begin on this many brokers, so the others count as new.
    pub old_brokers: usize,
    /// The load of the disks, if they are small.
    pub disk_percent: Option<u64>,
    pub steps: Vec<(Step, MachineId)>,
}

impl Plan {
    pub fn draw(seed: u64) -> Self {
        let mut random = Random::named(seed, "balancing");
        let mut steps: Vec<(Step, MachineId)> = Vec::new();
        for _ in 0..random.between(2, 5) {
            let step = random.pick(&Step::ALL).copied().unwrap_or(Step::Roll);
            if !step.is_loss() || steps.iter().all(|(other, _)| !other.is_loss()) {
                steps.push((step, MachineId(random.below(MACHINES as u64) as usize)));
            }
        }
        Self {
            seed,
            delay: random.between(MS, 20 * MS),
            racks: random.pick(&[0, 0, 2, 3]).copied().unwrap_or(0),
            old_brokers: random.pick(&[3, MACHINES]).copied().unwrap_or(MACHINES),
            disk_percent: random.per_mille(400).then(|| random.between(70, 84)),
            steps,
        }
    }

    pub fn config(&self, id: MachineId, is_on: bool) -> Result<MachineConfig, ServerConfigError> {
        let voter = |id: MachineId| format!("{}@{}:9093", id.broker(), id.host());
        let voters: Vec<_> = (0..MACHINES).map(MachineId).map(voter).collect();
        let has_second = self.steps.iter().any(|(step, _)| *step == Step::FailLogDir);
        let log_dirs = if has_second { &format!("/logs-0,{SECOND_LOG_DIR}") } else { "/logs-0" };
        let mut server = ServerConfig::embedded()
            .set("node.id", &id.broker().to_string())
            .set("listeners", &format!("PLAINTEXT://{0}:9092,CONTROLLER://{0}:9093", id.host()))
            .set("controller.quorum.voters", &voters.join(","))
            .set("log.dirs", log_dirs)
            .set("confluent.balancer.enable", &is_on.to_string());
        for (name, value) in SETTINGS {
            server = server.set(name, value);
        }
        if let Some(rack) = id.0.checked_rem(self.racks) {
            server = server.set("broker.rack", &format!("rack-{rack}"));
        }
        let server = server.build()?.into();
        Ok(MachineConfig {
            id,
            server,
            workers: 1,
            journal_bytes: 128 << 10,
            snapshot_entries: 200,
        })
    }
}
