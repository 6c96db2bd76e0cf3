//! Builds the simulation plan for a user's programs: a seed's cluster, with few of the simulator's own clients.

use super::{ClusterPlan, FAULTS_START, Plan, is_replicated};
use crate::agenda::{Micros, SECOND};
use crate::faults::{self, Hazard};
use crate::oracle::TopicKind;
use headwater_metadata::config::ServerConfigError;

/// An interval in ms that is longer than any run. It effectively disables the simulated administrator's periodic
/// changes.
const NEVER_MS: u64 = 1 << 32;

impl Plan {
    /// Generates a plan for testing a user's programs, with faults until `heals_at`. One of the simulator's idempotent
    /// producers also runs, so that there is a history to check. No fault destroys a disk, because a user's topic may
    /// have a single replica.
    pub(crate) fn for_programs(
        seed: u64,
        machines: usize,
        heals_at: Micros,
        settings: &[(String, String)],
    ) -> Result<Self, ServerConfigError> {
        let durability = settings.iter().rfind(|(name, _)| name == "durability");
        let hazard = match durability {
            // With `durability=replicated`, inject no power cuts, because they would lose acknowledged records by
            // design.
            Some((_, value)) if is_replicated(value) => Hazard::Kills,
            _ => Hazard::PowerCuts,
        };
        let mut cluster = (machines > 1).then(|| ClusterPlan::draw(seed, machines));
        if let Some(cluster) = &mut cluster {
            (cluster.hazard, cluster.minority_away, cluster.survivor) = (hazard, None, None);
        }
        let usual = [("auto.create.topics.enable".to_owned(), "true".to_owned())];
        let mut plan = Self::draw_with(seed, machines, cluster, &[&usual, settings].concat())?;
        (plan.admin.topics, plan.admin.every_ms) = (vec![(TopicKind::Stable, 1)], NEVER_MS);
        plan.producers.truncate(1);
        for producer in &mut plan.producers {
            (producer.every, producer.records_max) = (SECOND / 2, 5);
        }
        let faults = faults::draw(seed, machines, FAULTS_START, heals_at).into_iter();
        Ok(Self {
            heals_at,
            faults: faults.filter_map(|fault| fault.within(hazard)).collect(),
            readers: Vec::new(),
            members: Vec::new(),
            tellers: 0,
            producer_programs: Vec::new(),
            consumer_programs: Vec::new(),
            ..plan
        })
    }
}
