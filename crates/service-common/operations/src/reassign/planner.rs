//! Runs the balancer's planner on a cluster that a client has described.

use super::loads::Loads;
use crate::Error;
use crate::layout::{Layout, config_values};
use headwater_balancer::{
    self as balancer, Cluster, Move, Partition, Refusal, Settings, Status, Topic,
};
use headwater_client::AdminClient;
use headwater_client::admin::{ConfigResource, PartitionKey};
use headwater_types::BrokerId;
use headwater_types::hidden::is_alias;
use std::collections::BTreeMap;
use std::path::Path;

/// The broker config that names the log folders which get no new replicas (KIP-1066).
pub const CORDONED: &str = "cordoned.log.dirs";
/// Stands for all log folders in [`CORDONED`].
pub const ALL_FOLDERS: &str = "*";

/// The cluster-wide list of the brokers that an operator has emptied.
pub const EMPTIED: &str = "balancer.emptied.brokers";
/// The cluster-wide list of the brokers in maintenance.
pub const MAINTENANCE: &str = "balancer.maintenance.brokers";

/// The brokers that shall hold each partition, the preferred leader first.
pub type Targets = BTreeMap<PartitionKey, Vec<BrokerId>>;

/// Makes plans for one cluster.
pub struct Planner<'a> {
    layout: &'a Layout,
    cluster: Cluster,
    settings: Settings,
}

impl<'a> Planner<'a> {
    /// Plans with the brokers that are active, and neither cordoned nor in maintenance.
    pub async fn new(admin: &AdminClient, layout: &'a Layout) -> Result<Self, Error> {
        let brokers: Vec<_> = layout.active().map(ConfigResource::broker).collect();
        let first: Vec<_> = brokers.first().cloned().into_iter().collect();
        let cordoned = config_values(admin, brokers, CORDONED).await?;
        let emptied = listed_brokers(admin, first.clone(), EMPTIED).await?;
        let in_maintenance = listed_brokers(admin, first.clone(), MAINTENANCE).await?;
        let limit = config_values(admin, first, "confluent.balancer.disk.max.load").await?;
        // The user may lack the permission. Tiered topics are then balanced by bytes, like the others.
        let tiered = config_values(admin, layout.topics(), "remote.storage.enable")
            .await
            .unwrap_or_default();
        let is_cordoned = |id, path: &str| {
            let list = cordoned.get(&ConfigResource::broker(id));
            list.is_some_and(|list| {
                list.split(',').any(|one| Path::new(one.trim()) == Path::new(path))
            })
        };
        let mut cluster = Loads::read(admin, layout).await.cluster(layout, is_cordoned);
        for broker in &mut cluster.brokers {
            broker.is_cordoned = is_cordoned(broker.id, ALL_FOLDERS);
            broker.is_emptied = emptied.contains(&broker.id);
            broker.is_in_maintenance = in_maintenance.contains(&broker.id);
        }
        for topic in &mut cluster.topics {
            topic.is_tiered = tiered
                .get(&ConfigResource::topic(&topic.name))
                .is_some_and(|value| value == "true");
        }
        let mut settings = Settings::default();
        if let Some(limit) = limit.values().find_map(|text| text.parse().ok()) {
            settings.disk_load_max = limit;
        }
        Ok(Self { layout, cluster, settings })
    }

    /// Plans with these brokers, and without loads.
    #[cfg(test)]
    pub fn among(layout: &'a Layout, open: Vec<BrokerId>) -> Self {
        let mut cluster = Loads::default().cluster(layout, |_, _| false);
        cluster.brokers.iter_mut().for_each(|one| one.is_cordoned = !open.contains(&one.id));
        Self { layout, cluster, settings: Settings::default() }
    }

    /// Adds replicas up to each topic's factor, as far as there are brokers with room. It removes none, and it leaves
    /// out the partitions that have no leader to copy from.
    pub fn grow(&self, factors: &BTreeMap<String, usize>) -> Targets {
        let (moves, _) = balancer::resize(&self.cluster, &self.settings, |topic, partition| {
            partition.leader.filter(|&id| self.layout.is_active(id))?;
            factors.get(&topic.name).copied().filter(|&factor| factor > partition.target().count())
        });
        self.targets([], moves)
    }

    /// Gives partitions so many replicas. `keys` are in order.
    pub fn resize(&self, keys: &[PartitionKey], wanted: usize) -> Result<Targets, Error> {
        let moves = self.sparing_emptied(|cluster| {
            let (moves, refusal) = balancer::resize(cluster, &self.settings, |topic, partition| {
                keys.binary_search(&key(topic, partition)).is_ok().then_some(wanted)
            });
            refusal.map_or(Ok(moves), Err)
        })?;
        Ok(self.targets(keys, moves))
    }

    /// Replaces some brokers in all their partitions.
    pub fn drain(&self, brokers: &[BrokerId]) -> Result<Targets, Error> {
        for &broker in brokers {
            let count = self.layout.held_by(broker).filter(|key| is_alias(&key.topic)).count();
            if count > 0 {
                return Err(Error::HiddenReplicas { broker, count });
            }
        }
        let moves =
            self.sparing_emptied(|cluster| balancer::drain(cluster, &self.settings, brokers))?;
        Ok(self.targets(brokers.iter().flat_map(|&id| self.layout.held_by(id)), moves))
    }

    /// Spreads partitions evenly over the racks and the open brokers, even emptied ones. `keys` are in order.
    pub fn balance(&self, keys: &[PartitionKey]) -> Targets {
        let moves = balancer::balance(&self.with_emptied(), &self.settings, |topic, partition| {
            keys.binary_search(&key(topic, partition)).is_ok()
        });
        self.targets(keys, moves)
    }

    /// An operator's plan uses an emptied broker only if it must.
    fn sparing_emptied(
        &self,
        plan: impl Fn(&Cluster) -> Result<Vec<Move>, Refusal>,
    ) -> Result<Vec<Move>, Error> {
        plan(&self.cluster).or_else(|_| plan(&self.with_emptied())).map_err(refused)
    }

    fn with_emptied(&self) -> Cluster {
        let mut cluster = self.cluster.clone();
        cluster.brokers.iter_mut().for_each(|one| one.is_emptied = false);
        cluster
    }

    /// The healing after the loss of some brokers, and its bytes. `minimums` has each topic's `min.insync.replicas`.
    pub fn preview_loss(
        mut self,
        lost: &[BrokerId],
        minimums: &BTreeMap<String, usize>,
    ) -> (Status, Option<u64>) {
        for Topic { name, partitions, .. } in &mut self.cluster.topics {
            let minimum = minimums.get(name).copied();
            for one in partitions {
                one.min_in_sync = one.replicas.len().min(minimum.unwrap_or(0));
            }
        }
        balancer::preview_loss(&self.cluster, &self.settings, lost)
    }

    /// The targets of the moves. The rest of `keys` keep theirs, so that a plan also follows their running moves.
    fn targets<'k>(
        &self,
        keys: impl IntoIterator<Item = &'k PartitionKey>,
        moves: Vec<Move>,
    ) -> Targets {
        let mut targets: Targets =
            keys.into_iter().map(|key| (key.clone(), self.layout.target(key))).collect();
        targets.extend(
            moves.into_iter().map(|one| (PartitionKey::new(one.topic, one.partition), one.to)),
        );
        targets
    }
}

async fn listed_brokers(
    admin: &AdminClient,
    asked: Vec<ConfigResource>,
    setting: &str,
) -> Result<Vec<BrokerId>, Error> {
    let lists = config_values(admin, asked, setting).await?;
    let ids = lists.values().flat_map(|list| list.split(','));
    Ok(ids.filter_map(|id| id.trim().parse().ok().map(BrokerId)).collect())
}

/// Refuses targets that copy more to a broker than it can hold. It needs no permission to read configs.
pub async fn check_room(
    admin: &AdminClient,
    layout: &Layout,
    targets: &Targets,
) -> Result<(), Error> {
    let cluster = Loads::read(admin, layout).await.cluster(layout, |_, _| false);
    balancer::check_room(&cluster, |topic, partition| {
        targets.get(&key(topic, partition)).map(Vec::as_slice)
    })
    .map_err(refused)
}

fn key(topic: &Topic, partition: &Partition) -> PartitionKey {
    PartitionKey::new(&topic.name, partition.index)
}

fn refused(refusal: Refusal) -> Error {
    match refusal {
        Refusal::TooFewBrokers { topic, partition, wanted, found } => {
            Error::TooFewBrokers { partition: PartitionKey::new(topic, partition), wanted, found }
        }
        Refusal::NoRoom { broker, needed_bytes, usable_bytes } => {
            Error::NoRoom { broker, needed_bytes, usable_bytes }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::without;

    fn planner(layout: &Layout) -> (Planner<'_>, Vec<PartitionKey>) {
        (
            Planner::among(layout, layout.active().collect()),
            layout.partitions.keys().cloned().collect(),
        )
    }

    fn numbers(targets: Targets) -> Vec<Vec<i32>> {
        targets.values().map(|replicas| replicas.iter().map(|id| id.0).collect()).collect()
    }

    #[test]
    fn more_replicas_spread_the_leaders() {
        let layout = Layout::example("aaa", &[&[1], &[1], &[1]]);
        let (planner, keys) = planner(&layout);
        assert_eq!(numbers(planner.resize(&keys, 3).unwrap()), [[1, 2, 3], [2, 3, 1], [3, 1, 2]]);
        let failure = planner.resize(&keys, 4).unwrap_err();
        assert_eq!(failure.to_string(), "t-0 needs 4 replicas, but only 3 brokers can hold one");
    }

    #[test]
    fn an_emptied_broker_gets_a_replica_only_if_an_operators_plan_needs_it() {
        let layout = Layout::example("aaa", &[&[1]]);
        let (mut planner, keys) = planner(&layout);
        planner.cluster.brokers[1].is_emptied = true;
        assert_eq!(numbers(planner.resize(&keys, 2).unwrap()), [[1, 3]]);
        assert_eq!(numbers(planner.grow(&[("t".into(), 3)].into())), [[1, 3]]);
        assert_eq!(numbers(planner.resize(&keys, 3).unwrap())[0].len(), 3);
    }

    #[test]
    fn growth_prefers_other_racks_and_avoids_fenced_and_cordoned_brokers() {
        let mut layout = Layout::example("aabc", &[&[1], &[4], &[1, 2, 3]]);
        layout.brokers.get_mut(&BrokerId(4)).unwrap().fenced = true;
        let grow =
            |planner: Planner<'_>, factor| numbers(planner.grow(&[("t".into(), factor)].into()));
        assert_eq!(grow(planner(&layout).0, 2), [[1, 3]]);
        assert_eq!(grow(planner(&layout).0, 4), [[1, 3, 2]]);
        assert!(grow(planner(&layout).0, 1).is_empty());
        assert_eq!(grow(Planner::among(&layout, vec![BrokerId(1), BrokerId(2)]), 3), [[1, 2]]);
    }

    #[test]
    fn fewer_replicas_keep_those_in_sync_and_the_racks() {
        let mut layout = Layout::example("aab", &[&[1, 2, 3], &[3, 2, 1]]);
        layout.partitions.values_mut().last().unwrap().in_sync.remove(0);
        let (planner, keys) = planner(&layout);
        assert_eq!(numbers(planner.resize(&keys, 2).unwrap()), [[1, 3], [2, 1]]);
    }

    #[test]
    fn a_drained_broker_is_replaced_within_its_rack() {
        let layout = Layout::example("abab", &[&[1, 2], &[2, 1], &[3, 2]]);
        assert_eq!(numbers(planner(&layout).0.drain(&[BrokerId(1)]).unwrap()), [[3, 2], [2, 3]]);
    }

    #[test]
    fn a_drain_spreads_replicas_and_leaders_over_all_brokers() {
        for (count, factor) in [(4, 2), (6, 1), (6, 2), (6, 3), (9, 2), (9, 3)] {
            let ring = |first| (0..factor).map(|at| (first + at) % count + 1).collect::<Vec<i32>>();
            let before: Vec<_> = (0..count * 12).map(ring).collect();
            let before: Vec<_> = before.iter().map(Vec::as_slice).collect();
            let layout = Layout::example(&"a".repeat(count as usize), &before);
            let (planner, _) = planner(&layout);
            let targets = planner.drain(&[BrokerId(1)]).unwrap();
            let new = |places| {
                let mut counts: BTreeMap<_, i64> = layout.active().map(|id| (id, 0)).collect();
                let new = targets
                    .iter()
                    .flat_map(|(key, to)| without(&to[..places], &layout.target(key)));
                new.for_each(|id| *counts.entry(id).or_default() += 1);
                counts
            };
            let gains: Vec<_> = new(factor as usize).into_values().skip(1).collect();
            let share = gains.iter().sum::<i64>() / i64::from(count - 1);
            assert!(gains.iter().all(|&gain| gain > 0 && gain.abs_diff(share) <= 2), "{gains:?}");
            let leaders = new(1).into_values().filter(|&gain| gain > 0).count();
            assert_eq!(leaders as i32, count - factor, "{count} brokers, {factor} replicas");
        }
    }

    #[test]
    fn a_balance_copies_only_the_share_of_a_new_broker() {
        let layout = Layout::example("aaaa", &[&[1, 2, 3][..]; 8]);
        let (first, keys) = planner(&layout);
        let targets = numbers(first.balance(&keys));
        for id in 1..=4 {
            assert_eq!(targets.iter().filter(|replicas| replicas.contains(&id)).count(), 6);
            assert_eq!(targets.iter().filter(|replicas| replicas[0] == id).count(), 2);
        }
        let balanced =
            Layout::example("aaaa", &targets.iter().map(Vec::as_slice).collect::<Vec<_>>());
        assert_eq!(numbers(planner(&balanced).0.balance(&keys)), targets);
    }

    #[test]
    fn a_new_broker_gets_its_share_of_every_topic() {
        let mut layout = Layout::example("aa", &[&[1][..]; 4]);
        let one = layout.partitions.values().next().unwrap().clone();
        for (topic, index) in [("u", 0), ("u", 1), ("v", 0), ("w", 0)] {
            layout.partitions.insert(PartitionKey::new(topic, index), one.clone());
        }
        let (planner, keys) = planner(&layout);
        assert_eq!(numbers(planner.balance(&keys)).concat(), [2, 2, 1, 1, 2, 1, 2, 1]);
    }

    #[test]
    fn a_balance_puts_racks_before_even_numbers() {
        let layout = Layout::example("aab", &[&[1, 2][..]; 6]);
        let (planner, keys) = planner(&layout);
        assert!(numbers(planner.balance(&keys)).iter().all(|replicas| replicas.contains(&3)));
    }
}
