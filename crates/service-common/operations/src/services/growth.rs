//! Adds replicas to the services' topics that were created while the cluster had too few brokers.
//!
//! As for `__consumer_offsets`, a joining broker starts the growth. At other times the topics stay as the operator has
//! left them. A reassignment replaces the running one, and Kafka's protocol cannot make it conditional. So a node acts
//! only on replicas that it has seen twice, and it lets the nodes with lower ids act first.

use super::topics::{Factor, ServiceTopics};
use crate::Error;
use crate::layout::{Layout, moving, partitions};
use crate::reassign::pinning;
use crate::reassign::planner::{Planner, Targets};
use headwater_client::AdminClient;
use headwater_client::admin::{ConfigResource, ConfigSource, DescribeConfigs, PartitionKey};
use headwater_protocol::extension::balancer::Pinning;
use headwater_types::BrokerId;
use headwater_types::topics::DEFAULT_REPLICATION_FACTOR_MAX;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// The pause between two calls of [`Grower::round`].
pub const GROWTH_INTERVAL: Duration = Duration::from_secs(2);

/// The first node acts on replicas that have not changed for this long. A broker's metadata may be a moment behind.
const SETTLE_TIME: Duration = Duration::from_secs(1);

/// Each further node waits this much longer. It acts only if the nodes before it do not run the service.
const TURN_TIME: Duration = Duration::from_secs(10);

/// The rounds go on for this long without work. A service may have counted the brokers, and not yet created its topic.
const WATCH_TIME: Duration = Duration::from_secs(60);

/// A partition that has begun to grow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grown {
    /// The topic's name.
    pub topic: String,
    /// The partition's number.
    pub partition: i32,
    /// The old and the new replicas.
    pub replicas: Vec<BrokerId>,
}

/// One node's part in the growth.
#[derive(Debug)]
pub struct Grower {
    topics: ServiceTopics,
    core: Core,
}

impl Grower {
    /// Grows the topics of the services whose settings were added to `topics`. A service that runs alone has no `node`,
    /// and waits for nobody. If two of them act at once, they have the same plan.
    pub fn new(node: impl Into<Option<BrokerId>>, topics: ServiceTopics) -> Self {
        Self { topics, core: Core::new(node.into()) }
    }

    /// Starts the reassignments that are due. An idle round sends one request.
    ///
    /// # Errors
    /// The cluster does not answer or rejects a request. A later round tries again.
    pub async fn round(&mut self, admin: &AdminClient) -> Result<Vec<Grown>, Error> {
        let mut layout = Layout::read_brokers(admin).await?;
        if !self.core.is_awake(&layout, Instant::now()) {
            return Ok(Vec::new());
        }
        // A round that fails or is dropped must not count as one without work.
        let quiet_since = self.core.quiet_since.take();
        let wanted = self.short_topics(admin, &layout).await?;
        let mut possible = Targets::new();
        if !wanted.is_empty() {
            layout.moving = moving(admin).await?;
            layout.partitions = partitions(admin, wanted.keys().cloned().collect()).await?;
            possible = Planner::new(admin, &layout).await?.grow(&wanted);
        }
        self.core.quiet_since = quiet_since;
        let due = self.core.decide(&layout, possible, Instant::now());
        if due.is_empty() { Ok(Vec::new()) } else { reassign(admin, due).await }
    }

    /// The topics with too few replicas, and their factors. It reads the brokers' default only if a topic depends on it,
    /// because a service's user may lack the permission.
    async fn short_topics(
        &self,
        admin: &AdminClient,
        layout: &Layout,
    ) -> Result<BTreeMap<String, usize>, Error> {
        let (mut short, mut default) = (BTreeMap::new(), None);
        for topic in admin.list_topics().await? {
            let has_room = topic.replication_factor < layout.brokers.len();
            let wanted = match (self.topics.factor(&topic.name).filter(|_| has_room), default) {
                (None, _) => continue,
                (Some(Factor::Of(count)), _) | (Some(Factor::ClusterDefault), Some(count)) => count,
                (Some(Factor::ClusterDefault), None) => {
                    *default.insert(default_factor(admin, layout).await?)
                }
            };
            if topic.replication_factor < wanted {
                short.insert(topic.name, wanted);
            }
        }
        Ok(short)
    }
}

/// The factor of a topic that names none, in a cluster with enough brokers.
async fn default_factor(admin: &AdminClient, layout: &Layout) -> Result<usize, Error> {
    let names = || Some(vec!["default.replication.factor".to_owned()]);
    let resources = layout.active().take(1).map(|id| (ConfigResource::broker(id), names()));
    let call = DescribeConfigs { resources: resources.collect(), ..Default::default() };
    let entries = admin.describe_configs(call).await.into_values().next().transpose()?;
    let set = entries.into_iter().flatten().find(|entry| entry.source != ConfigSource::Default);
    Ok(set.and_then(|entry| entry.value?.parse().ok()).unwrap_or(DEFAULT_REPLICATION_FACTOR_MAX))
}

/// It fails only if no partition has begun. The others are still short in the next round.
async fn reassign(admin: &AdminClient, due: Targets) -> Result<Vec<Grown>, Error> {
    let partitions = due.iter().map(|(key, to)| (key.clone(), Some(to.clone()))).collect();
    let outcomes = pinning::reassign(admin, partitions, Some(Pinning::Keep)).await;
    let begun = due.into_iter().filter(|(key, _)| matches!(outcomes.get(key), Some(Ok(()))));
    let grown: Vec<_> = begun
        .map(|(PartitionKey { topic, partition }, replicas)| Grown { topic, partition, replicas })
        .collect();
    match outcomes.into_values().find_map(Result::err) {
        Some(error) if grown.is_empty() => Err(error.into()),
        _ => Ok(grown),
    }
}

/// Decides when this node acts. It does no I/O.
#[derive(Debug)]
struct Core {
    node: Option<BrokerId>,
    /// The active brokers of the last round.
    brokers: BTreeSet<BrokerId>,
    /// No round has found work since then.
    quiet_since: Option<Instant>,
    /// The partitions that can grow, with their replicas and the time when a round first saw these.
    seen: BTreeMap<PartitionKey, (Vec<BrokerId>, Instant)>,
}

impl Core {
    fn new(node: Option<BrokerId>) -> Self {
        Self { node, brokers: BTreeSet::new(), quiet_since: None, seen: BTreeMap::new() }
    }

    /// Whether this round must read the topics.
    fn is_awake(&mut self, layout: &Layout, now: Instant) -> bool {
        let brokers: BTreeSet<_> = layout.active().collect();
        if !brokers.is_subset(&self.brokers) {
            self.quiet_since = None;
        }
        if brokers != self.brokers {
            self.seen.clear();
            self.brokers = brokers;
        }
        self.brokers.len() > 1 && self.quiet_since.is_none_or(|since| now < since + WATCH_TIME)
    }

    /// Those of the possible reassignments that this node starts now.
    fn decide(&mut self, layout: &Layout, mut possible: Targets, now: Instant) -> Targets {
        self.quiet_since = possible.is_empty().then(|| self.quiet_since.unwrap_or(now));
        let is_before = |id: &&BrokerId| {
            self.node.is_some_and(|node| **id < node || !self.brokers.contains(&node))
        };
        let turn = u32::try_from(self.brokers.iter().filter(is_before).count());
        let delay = SETTLE_TIME + TURN_TIME * turn.unwrap_or(u32::MAX);
        let mut before = std::mem::take(&mut self.seen);
        possible.retain(|key, _| {
            if layout.moving.contains_key(key) {
                return false;
            }
            let replicas = layout.target(key);
            let same = before.remove(key).filter(|(seen, _)| *seen == replicas);
            let since = same.map_or(now, |(_, since)| since);
            let is_due = now >= since + delay;
            if !is_due {
                self.seen.insert(key.clone(), (replicas, since));
            }
            is_due
        });
        possible
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_client::admin::Reassignment;

    struct Node {
        core: Core,
        start: Instant,
    }

    impl Node {
        fn new(id: i32) -> Self {
            Self { core: Core::new(Some(BrokerId(id))), start: Instant::now() }
        }

        /// The replicas that the round at this second asks for. `None` if it reads no topics.
        fn round(&mut self, second: u64, layout: &Layout) -> Option<Vec<Vec<i32>>> {
            let now = self.start + Duration::from_secs(second);
            self.core.is_awake(layout, now).then(|| {
                let planner = Planner::among(layout, layout.active().collect());
                let due = self.core.decide(layout, planner.grow(&[("t".into(), 3)].into()), now);
                due.values().map(|replicas| replicas.iter().map(|id| id.0).collect()).collect()
            })
        }

        fn first_action(&mut self, layout: &Layout) -> Option<u64> {
            let mut seconds = (0..200).step_by(2);
            seconds.find(|&second| self.round(second, layout).is_some_and(|due| !due.is_empty()))
        }
    }

    #[test]
    fn nodes_take_turns_by_their_ids() {
        let layout = Layout::example("aaa", &[&[2]]);
        let seconds = [1, 2, 3, 0].map(|id| Node::new(id).first_action(&layout));
        assert_eq!(seconds, [2, 12, 22, 32].map(Some), "node 0 is no broker");
        let mut alone = Node { core: Core::new(None), start: Instant::now() };
        assert_eq!(alone.first_action(&layout), Some(2));
    }

    #[test]
    fn stale_metadata_of_one_round_starts_nothing() {
        let mut node = Node::new(1);
        assert_eq!(node.round(0, &Layout::example("aa", &[&[1]])), Some(vec![]));
        assert_eq!(node.round(2, &Layout::example("aaa", &[&[1]])), Some(vec![]));
        let layout = Layout::example("aaa", &[&[1, 3]]);
        assert_eq!(node.round(4, &layout), Some(vec![]));
        assert_eq!(node.round(6, &layout), Some(vec![vec![1, 3, 2]]));
    }

    #[test]
    fn a_running_reassignment_ends_first() {
        let (mut node, mut layout) = (Node::new(1), Layout::example("aaa", &[&[1, 2]]));
        let [one, two] = [1, 2].map(BrokerId);
        let running =
            Reassignment { replicas: vec![one, two], adding: vec![two], removing: vec![] };
        layout.moving.insert(PartitionKey::new("t", 0), running);
        assert_eq!(node.first_action(&layout), None);
        layout.moving.clear();
        assert_eq!(node.round(600, &layout), Some(vec![]));
        assert_eq!(node.round(602, &layout), Some(vec![vec![1, 2, 3]]));
    }

    #[test]
    fn only_a_joining_broker_ends_the_idle_rounds() {
        let mut node = Node::new(1);
        assert_eq!(node.round(0, &Layout::example("a", &[&[1]])), None);
        let full = Layout::example("aaa", &[&[1, 2, 3]]);
        assert_eq!(
            [2, 60, 62].map(|second| node.round(second, &full).is_some()),
            [true, true, false]
        );
        // An operator has removed a replica.
        assert_eq!(node.round(64, &Layout::example("aaa", &[&[1, 2]])), None);
        assert_eq!(node.round(66, &Layout::example("aa", &[&[1, 2]])), None);
        assert!(node.round(68, &Layout::example("aaa", &[&[1, 2]])).is_some());
    }
}
