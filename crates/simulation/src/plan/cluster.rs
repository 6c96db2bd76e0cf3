//! The part of a simulation plan that applies only to runs with several machines.

use crate::agenda::{MS, Micros, SECOND};
use crate::faults::Hazard;
use crate::network::MachineId;
use crate::random::Random;

/// The fraction of runs, per mille, that end with a quorum recovery after the majority is lost.
const RECOVERY_PER_MILLE: u64 = 200;

/// How a cluster is set up.
#[derive(Clone, Debug)]
pub struct ClusterPlan {
    /// How long a broker may be silent before it is fenced.
    pub session: Micros,
    /// The class of faults that the cluster's topics are configured to survive.
    pub(crate) hazard: Hazard,
    /// The minimum time for which a minority of the machines stays down after the other faults end. `None` if all
    /// machines are healed together.
    pub minority_away: Option<Micros>,
    /// If set, the quorum loses its majority at the end of the run, and is recovered from this machine.
    pub survivor: Option<MachineId>,
    machines: usize,
    /// The number of racks, or 0 if the brokers have no `broker.rack`.
    racks: usize,
    /// Settings that all brokers have.
    common: Vec<(&'static str, u64)>,
}

impl ClusterPlan {
    /// Generates a cluster's settings from a seed.
    pub(super) fn draw(seed: u64, machines: usize) -> Self {
        let mut random = Random::named(seed, "cluster");
        let session_ms = random.between(2_000, 9_000);
        let hazard = match random.below(10) {
            0..2 => Hazard::Kills,
            // With fewer than three machines, skip the hazards that destroy data on one machine, because they need an
            // intact majority.
            _ if machines < 3 => Hazard::PowerCuts,
            2..5 => Hazard::PowerCuts,
            5..7 => Hazard::LostDisks,
            7..9 => Hazard::Decay,
            _ => Hazard::LostTails,
        };
        let mut one_of = |values: &[u64]| random.pick(values).copied().unwrap_or_default();
        let common = vec![
            ("broker.session.timeout.ms", session_ms),
            ("broker.heartbeat.interval.ms", session_ms / 4),
            ("replica.lag.time.max.ms", one_of(&[2_000, session_ms, 30_000])),
            ("replica.fetch.max.bytes", one_of(&[2_000, 50_000, 1 << 20])),
            ("replica.fetch.response.max.bytes", one_of(&[20_000, 10 << 20])),
            ("leader.replication.throttled.rate", one_of(&[300_000, 10 << 20])),
            ("follower.replication.throttled.rate", one_of(&[300_000, 10 << 20])),
            ("leader.imbalance.check.interval.seconds", one_of(&[5, 20, 300])),
            ("max.incremental.fetch.session.cache.slots", one_of(&[2, 1_000])),
        ];
        let mut of_recovery = Random::named(seed, "recovery");
        let recovers = of_recovery.per_mille(RECOVERY_PER_MILLE);
        let survivor = usize::try_from(of_recovery.below(machines as u64)).ok().map(MachineId);
        let survivor = survivor.filter(|_| recovers && machines >= 3);
        Self {
            session: session_ms * MS,
            hazard,
            minority_away: (machines >= 3).then(|| random.below(15 * SECOND)),
            survivor,
            machines,
            racks: random.pick(&[0, 2, 3]).copied().unwrap_or_default(),
            common,
        }
    }

    /// The broker settings that make a machine a member of the cluster.
    pub(super) fn settings(&self, id: MachineId) -> Vec<(&'static str, String)> {
        let voter = |id: MachineId| format!("{}@{}:9093", id.broker(), id.host());
        let voters: Vec<String> = (0..self.machines).map(MachineId).map(voter).collect();
        let host = id.host();
        let mut settings = vec![
            ("process.roles", "broker,controller".to_owned()),
            ("listeners", format!("PLAINTEXT://{host}:9092,CONTROLLER://{host}:9093")),
            ("controller.listener.names", "CONTROLLER".to_owned()),
            ("controller.quorum.voters", voters.join(",")),
            (
                "replica.selector.class",
                "org.apache.kafka.common.replica.RackAwareReplicaSelector".to_owned(),
            ),
        ];
        if self.hazard.copies_min() > 1 {
            // Set `min.insync.replicas` cluster-wide. Otherwise the offsets topic could commit records on a single
            // replica once a reassignment has reduced it to two replicas.
            settings.push(("min.insync.replicas", self.hazard.copies_min().to_string()));
        }
        let rack = id.0.checked_rem(self.racks);
        settings.extend(rack.map(|rack| ("broker.rack", format!("rack-{rack}"))));
        settings.extend(self.common.iter().map(|(name, value)| (*name, value.to_string())));
        settings
    }
}
