//! Builds the simulation plan for a share group run. It keeps the cluster and the faults that the seed generates, but
//! only a few of the other clients.

use super::{ClusterPlan, Plan};
use crate::oracle::TopicKind;
use headwater_metadata::config::ServerConfigError;

const SETTINGS: [(&str, &str); 8] = [
    ("group.share.min.record.lock.duration.ms", "1000"),
    ("group.share.min.session.timeout.ms", "4000"),
    ("group.share.session.timeout.ms", "4000"),
    ("group.share.min.heartbeat.interval.ms", "700"),
    ("group.share.heartbeat.interval.ms", "700"),
    ("share.coordinator.state.topic.num.partitions", "2"),
    ("share.coordinator.state.topic.prune.interval.ms", "5000"),
    // Keep the write timeout short, because a request may wait for several share state writes in a row, and must get
    // its response before the client times out.
    ("share.coordinator.write.timeout.ms", "1500"),
];

impl Plan {
    /// The plan for [`Simulation::with_share_group`](crate::Simulation::with_share_group).
    ///
    /// # Errors
    /// A generated broker config is invalid, which is a bug.
    pub fn draw_for_share_group(seed: u64, machines: usize) -> Result<Self, ServerConfigError> {
        let cluster = (machines > 1).then(|| ClusterPlan::draw(seed, machines));
        let mut settings = super::time::clock_settings(machines);
        settings.extend(SETTINGS.map(|(name, value)| (name.to_owned(), value.to_owned())));
        let mut plan = Self::draw_with(seed, machines, cluster, &settings)?;
        plan.admin.topics = vec![(TopicKind::Stable, 1), (TopicKind::Passing, 1)];
        plan.producers.truncate(1);
        Ok(Self {
            readers: Vec::new(),
            members: Vec::new(),
            tellers: 0,
            producer_programs: Vec::new(),
            consumer_programs: Vec::new(),
            ..plan
        })
    }
}
