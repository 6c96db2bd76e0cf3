//! The plan of a simulation run: its machines, clients and faults, all generated from the seed.

mod balancer;
mod cluster;
mod long;
mod programs;
mod shares;
mod time;
#[cfg(feature = "cluster")]
mod users;

pub use cluster::ClusterPlan;

use crate::agenda::{MS, Micros, SECOND};
use crate::client::cores::{ConsumerPlan, ProgramPlan};
use crate::client::{AdminPlan, MemberPlan, ProducerPlan, Protocol, ReaderPlan, SESSION_MS};
use crate::faults::{self, Fault, FaultKind, Hazard};
use crate::machine::{Clock, MachineConfig};
use crate::network::{MachineId, Speed};
use crate::oracle::TopicKind;
use crate::random::Random;
use headwater_history::Process;
use headwater_metadata::config::{BrokerConfig, Layers, ServerConfig, ServerConfigError};
use std::sync::Arc;

/// The time at which faults begin. Topics and producers exist by then.
const FAULTS_START: Micros = 5 * SECOND;
/// The time at which fault injection ends in a single-machine run.
const RUN_TIME: Micros = 240 * SECOND;
/// The time at which faults end in a cluster. It is earlier than on a single machine, because a cluster does more work
/// per simulated second.
const CLUSTER_RUN_TIME: Micros = 80 * SECOND;

/// The fraction of runs, per mille, that use a short check interval for offset expiration.
const EXPIRY_PER_MILLE: u64 = 100;

/// One machine of a run.
#[derive(Clone, Debug)]
pub struct MachinePlan {
    /// The configuration of the machine and its broker.
    pub config: MachineConfig,
    /// The machine's simulated clocks.
    pub clock: Clock,
}

/// The plan for one simulation run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The source of all randomness.
    pub seed: u64,
    /// The simulated time at which the faults end.
    pub heals_at: Micros,
    /// The machines.
    pub machines: Vec<MachinePlan>,
    /// The cluster's setup, if there are several machines.
    pub cluster: Option<ClusterPlan>,
    /// The speed of the simulated network.
    pub speed: Speed,
    /// The administrator, which changes topics.
    pub admin: AdminPlan,
    /// The clients that write.
    pub producers: Vec<ProducerPlan>,
    /// The clients that read while the producers write.
    pub readers: Vec<ReaderPlan>,
    /// The clients that join consumer groups.
    pub members: Vec<MemberPlan>,
    /// The number of tellers, which are the bank workload's transactional producers.
    pub tellers: u32,
    /// Multiplies the pauses of the tellers (the bank workload's transactional producers) and of the table writer.
    pub slowdown: u64,
    /// The simulated programs that use `headwater-producer`.
    pub producer_programs: Vec<ProgramPlan>,
    /// The simulated applications that consume with `headwater-consumer`.
    pub consumer_programs: Vec<ConsumerPlan>,
    /// Whether records get old and future timestamps.
    pub has_odd_timestamps: bool,
    /// The faults to inject.
    pub faults: Vec<Fault>,
}

impl Plan {
    /// The cluster size that `seed` selects for [`Plan::draw_with_machines`]: 1, 3 or 5 machines.
    pub fn machines_of(seed: u64) -> usize {
        Random::named(seed, "machines").pick(&[1, 3, 3, 3, 5]).copied().unwrap_or(1)
    }

    /// Looks up a static config that all brokers share. Returns `None` if it is not set explicitly.
    pub(crate) fn setting(&self, name: &str) -> Option<&str> {
        Layers::at_start(&self.machines.first()?.config.server).set_text(name)
    }

    /// Adds these settings to every broker's.
    fn with_settings(mut self, settings: &[(&str, &str)]) -> Result<Self, ServerConfigError> {
        for machine in &mut self.machines {
            let given =
                machine.config.server.given().iter().map(|(name, value)| (&**name, &**value));
            let all = given
                .chain(settings.iter().copied())
                .fold(ServerConfig::embedded(), |all, (name, value)| all.set(name, value));
            machine.config.server = Arc::new(all.build()?);
        }
        Ok(self)
    }

    /// Whether records must be fsynced before they are committed, in topics that do not override `durability`.
    pub(crate) fn syncs_by_default(&self) -> bool {
        !self.setting("durability").is_some_and(is_replicated)
    }

    /// Generates the plan of a single-machine run from a seed.
    ///
    /// # Errors
    /// The generated broker config is invalid, which is a bug.
    pub fn draw(seed: u64) -> Result<Self, ServerConfigError> {
        Self::draw_with_machines(seed, 1)
    }

    /// Generates the plan for `seed` with `machines` machines.
    ///
    /// # Errors
    /// A broker's configuration is refused, which is a bug.
    pub fn draw_with_machines(seed: u64, machines: usize) -> Result<Self, ServerConfigError> {
        let cluster = (machines > 1).then(|| ClusterPlan::draw(seed, machines));
        let mut settings = time::settings(seed, machines);
        if !Random::named(seed, "expiry").per_mille(EXPIRY_PER_MILLE) {
            return Ok(Self::draw_with(seed, machines, cluster, &settings)?.with_time());
        }
        settings.push(("offsets.retention.check.interval.ms".to_owned(), "500".to_owned()));
        let plan = Self::draw_with(seed, machines, cluster, &settings)?.with_time();
        // Leave out group members and consumers. In this run an empty group may expire and restart its generations,
        // which the membership checks cannot handle.
        Ok(Self { members: Vec::new(), consumer_programs: Vec::new(), tellers: 3, ..plan })
    }

    /// Generates the plan for a given cluster. `overrides` replace settings of every broker.
    fn draw_with(
        seed: u64,
        machines: usize,
        cluster: Option<ClusterPlan>,
        overrides: &[(String, String)],
    ) -> Result<Self, ServerConfigError> {
        let mut random = Random::named(seed, "plan");
        let folders: Vec<String> =
            (0..random.between(1, 3)).map(|number| format!("/logs-{number}")).collect();
        let segment_bytes = random.between(40_000, 200_000);
        let settings = ServerConfig::embedded()
            .set("log.dirs", &folders.join(","))
            .set("log.initial.task.delay.ms", "1000")
            .set("log.retention.check.interval.ms", "5000")
            .set("log.flush.offset.checkpoint.interval.ms", "5000")
            .set("log.flush.start.offset.checkpoint.interval.ms", "5000")
            .set("auto.create.topics.enable", "false")
            .set("log.scrub.bytes.per.second", "20000")
            .set("log.cleaner.backoff.ms", &random.between(500, 8_000).to_string())
            .set("log.cleaner.threads", &random.between(1, 3).to_string())
            .set("log.cleaner.dedupe.buffer.size", &random.between(500, 5_000).to_string())
            .set("offsets.topic.num.partitions", "3")
            .set("transaction.state.log.num.partitions", "2")
            .set("transaction.abort.timed.out.transaction.cleanup.interval.ms", "1000")
            .set("group.min.session.timeout.ms", &SESSION_MS.to_string())
            .set("group.initial.rebalance.delay.ms", "300")
            .set("group.consumer.min.session.timeout.ms", &SESSION_MS.to_string())
            .set("group.consumer.session.timeout.ms", &SESSION_MS.to_string())
            .set("group.consumer.min.heartbeat.interval.ms", "300")
            .set("group.consumer.heartbeat.interval.ms", "300");
        let heals_at = if machines > 1 { CLUSTER_RUN_TIME } else { RUN_TIME };
        let server = |id: MachineId| -> Result<_, ServerConfigError> {
            let mut settings = settings.clone().set("node.id", &id.broker().to_string());
            for (name, value) in cluster.iter().flat_map(|cluster| cluster.settings(id)) {
                settings = settings.set(name, &value);
            }
            for (name, value) in overrides {
                settings = settings.strict(true).set(name, value);
            }
            Ok(Arc::new(settings.build()?))
        };
        let id = MachineId(0);
        let first = MachineConfig {
            id,
            server: server(id)?,
            workers: u16::try_from(random.between(1, 4)).unwrap_or(1),
            journal_bytes: random.between(40, 1_000) * 1_024,
            snapshot_entries: random.between(10, 200),
        };
        let draw_clock = |random: &mut Random| {
            Clock::new(0, i64::try_from(random.below(1_000)).unwrap_or(0) - 500)
        };
        let clock = draw_clock(&mut random);
        let mut of_others = Random::named(seed, "other machines");
        let mut all = vec![MachinePlan { config: first.clone(), clock }];
        for id in (1..machines).map(MachineId) {
            let config = MachineConfig { id, server: server(id)?, ..first.clone() };
            all.push(MachinePlan { config, clock: draw_clock(&mut of_others) });
        }
        let speed = Speed {
            delay: random.between(50, 2 * MS),
            split_per_mille: *random.pick(&[0, 10, 300]).unwrap_or(&10),
        };
        let topics = TopicKind::COMMON.map(|kind| {
            let most = if kind == TopicKind::Stable { 4 } else { 2 };
            (kind, u32::try_from(random.between(1, most + 1)).unwrap_or(1))
        });
        let admin = AdminPlan {
            topics: topics.to_vec(),
            every_ms: random.between(500, 5_000),
            folders,
            segment_bytes,
        };
        let mut process = 0;
        let mut next_process = || {
            process += 1;
            Process(process)
        };
        let producers = (0..random.between(4, 8))
            .map(|number| {
                let idempotent = number == 0 || random.per_mille(600);
                let acks = match idempotent {
                    true => -1,
                    false => *random.pick(&[-1, -1, 0, 1]).unwrap_or(&-1),
                };
                ProducerPlan {
                    process: next_process(),
                    acks,
                    idempotent,
                    every: random.between(60 * MS, 450 * MS),
                    records_max: *random.pick(&[1, 5, 40]).unwrap_or(&5),
                    targets: usize::try_from(random.between(1, 5)).unwrap_or(1),
                }
            })
            .collect();
        let readers = (0..random.between(1, 4))
            .map(|_| ReaderPlan {
                process: next_process(),
                share_per_mille: random.between(300, 1_001),
                is_final: false,
                pause_ms: random.between(0, 200),
            })
            .collect();
        let mut members = Vec::new();
        for group in 0..u32::try_from(random.between(1, 4)).unwrap_or(1) {
            // Some groups use one protocol. Others switch protocols as members join and leave.
            let classic_per_mille = *random.pick(&[0, 500, 500, 1_000]).unwrap_or(&500);
            let mut draw = |_| match random.per_mille(classic_per_mille) {
                true => Protocol::Classic,
                false => Protocol::Consumer,
            };
            let protocols: Vec<Protocol> = (0..group + 2).map(&mut draw).collect();
            let is_mixed = protocols.windows(2).any(|pair| pair.first() != pair.last());
            for (number, protocol) in (0..).zip(protocols) {
                members.push(MemberPlan { group, number, protocol, is_mixed, every_ms: 300 });
            }
        }
        let (producer_programs, consumer_programs) = programs::draw(seed, machines, next_process);
        let faults = draw_faults(seed, machines, cluster.as_ref(), heals_at);
        Ok(Self {
            producer_programs,
            consumer_programs,
            members,
            tellers: *Random::named(seed, "tellers").pick(&[0, 1, 3, 3]).unwrap_or(&0),
            slowdown: 1,
            has_odd_timestamps: false,
            seed,
            heals_at,
            machines: all,
            cluster,
            speed,
            admin,
            producers,
            readers,
            faults,
        })
    }

    /// The configured replication factor of the offsets topic.
    pub(crate) fn offsets_replicas(&self) -> usize {
        let Some(first) = self.machines.first() else { return 0 };
        let settings = BrokerConfig::resolve(Layers::at_start(&first.config.server));
        usize::try_from(settings.offsets_topic_replication_factor).unwrap_or(0)
    }

    /// The same plan, with the duration of its fault phase divided by `divisor`. Faults after the new end are dropped.
    #[must_use]
    pub fn shortened(&self, divisor: u64) -> Self {
        let heals_at = self.heals_at / divisor.max(1);
        let is_within = |fault: &&Fault| fault.at < heals_at;
        let faults = self.faults.iter().filter(is_within).cloned().collect();
        Self { heals_at, faults, ..self.clone() }
    }

    /// The same plan with no faults, no machines that stay down, and no quorum recovery.
    #[must_use]
    pub fn calm(&self) -> Self {
        let mut calm = self.with_faults(Vec::new());
        if let Some(cluster) = &mut calm.cluster {
            (cluster.minority_away, cluster.survivor) = (None, None);
        }
        calm
    }

    /// Returns a copy of this plan with its faults replaced by `faults`.
    #[must_use]
    pub fn with_faults(&self, faults: Vec<Fault>) -> Self {
        Self { faults, ..self.clone() }
    }
}

/// Draws a random mix of faults up to the time `until`, sorted by time. It includes only faults that the machines are
/// set up to survive.
fn draw_faults(
    seed: u64,
    machines: usize,
    cluster: Option<&ClusterPlan>,
    until: Micros,
) -> Vec<Fault> {
    let mut faults = faults::draw(seed, machines, FAULTS_START, until);
    if let Some(cluster) = cluster {
        faults.extend(faults::scenes(seed, machines, cluster.session, FAULTS_START..until));
    }
    faults.extend(time::wrong_clock(seed, machines, FAULTS_START..until));
    faults.sort_by_key(|fault| fault.at);
    let hazard = hazard_of(cluster);
    let survivable = |fault: Fault| match fault.kind {
        // Always keep the last three machines as voters, because a quorum of two cannot survive the loss of one.
        FaultKind::Demote { .. } if hazard == Hazard::LostDisks && machines > 3 => {
            Some(Fault { machine: fault.machine % (machines - 3), ..fault })
        }
        _ => fault.within(hazard),
    };
    faults.into_iter().filter_map(survivable).collect()
}

/// The class of faults that the topics are configured to survive. For a single machine, that is power cuts.
pub(crate) fn hazard_of(cluster: Option<&ClusterPlan>) -> Hazard {
    cluster.map_or(Hazard::PowerCuts, |cluster| cluster.hazard)
}

/// Whether a `durability` config value is `replicated`, with which records are committed before they are fsynced.
fn is_replicated(durability: &str) -> bool {
    durability.trim().eq_ignore_ascii_case("replicated")
}
