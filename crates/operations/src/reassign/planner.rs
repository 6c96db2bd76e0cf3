//! Chooses new brokers for partitions. A plan copies little, and spreads each partition over the racks.

use crate::Error;
use crate::layout::{Layout, config_values, without};
use headwater_client::AdminClient;
use headwater_client::core::admin::{ConfigResource, PartitionKey};
use headwater_metadata::decide::Placer;
use headwater_types::BrokerId;
use std::collections::{BTreeMap, BTreeSet};

/// The broker config that names the log folders which get no new replicas (KIP-1066).
pub const CORDONED: &str = "cordoned.log.dirs";
/// Stands for all log folders in [`CORDONED`].
pub const ALL_FOLDERS: &str = "*";

/// The brokers that shall hold each partition, the preferred leader first.
pub type Targets = BTreeMap<PartitionKey, Vec<BrokerId>>;

/// Makes plans for one cluster.
pub struct Planner<'a> {
    layout: &'a Layout,
    /// The brokers that can take replicas.
    open: Vec<BrokerId>,
}

impl<'a> Planner<'a> {
    /// Plans with the brokers that are active and not cordoned.
    pub async fn new(admin: &AdminClient, layout: &'a Layout) -> Result<Self, Error> {
        let cordoned =
            config_values(admin, layout.active().map(ConfigResource::broker).collect(), CORDONED)
                .await?;
        let is_open = |id: &BrokerId| {
            cordoned.get(&ConfigResource::broker(*id)).is_none_or(|folders| folders != ALL_FOLDERS)
        };
        Ok(Self::among(layout, layout.active().filter(is_open).collect()))
    }

    /// Plans with these brokers.
    pub fn among(layout: &'a Layout, open: Vec<BrokerId>) -> Self {
        Self { layout, open }
    }

    /// Adds replicas up to each topic's factor, as far as there are brokers. It removes none, and it leaves out the
    /// partitions that have no leader to copy from.
    pub fn grow(&self, factors: &BTreeMap<String, usize>) -> Targets {
        let mut placer = self.placer();
        let grown = self.layout.partitions.iter().filter_map(|(key, partition)| {
            partition.leader.filter(|&id| self.layout.is_active(id))?;
            let mut replicas = self.layout.target(key);
            let before = replicas.len();
            placer.extend(&mut replicas, *factors.get(&key.topic)?, &[]);
            (replicas.len() > before).then(|| {
                placer.choose_leader(&mut replicas);
                (key.clone(), replicas)
            })
        });
        grown.collect()
    }

    /// Gives partitions so many replicas.
    pub fn resize(&self, keys: &[PartitionKey], wanted: usize) -> Result<Targets, Error> {
        let (mut placer, mut load) = (self.placer(), self.load(keys));
        let mut targets = Targets::new();
        for key in keys {
            let mut replicas = self.layout.target(key);
            if replicas.len() < wanted {
                extend(&mut placer, key, &mut replicas, wanted, &[])?;
                placer.choose_leader(&mut replicas);
            }
            while replicas.len() > wanted {
                let Some(spare) = self.most_dispensable(key, &replicas, &load) else { break };
                replicas.retain(|&id| id != spare);
                load.entry(spare).and_modify(|count| *count -= 1);
            }
            targets.insert(key.clone(), replicas);
        }
        Ok(targets)
    }

    /// Replaces a broker in all its partitions.
    pub fn drain(&self, broker: BrokerId) -> Result<Targets, Error> {
        let mut placer = self.placer();
        let mut targets = Targets::new();
        for key in self.layout.held_by(broker) {
            let before = self.layout.target(key);
            let mut replicas = without(&before, &[broker]);
            extend(&mut placer, key, &mut replicas, before.len(), &[broker])?;
            if before.first() == Some(&broker) {
                // The new replica inherits the leadership, so that leaders stay as even as they were.
                replicas.rotate_right(1);
            }
            targets.insert(key.clone(), replicas);
        }
        Ok(targets)
    }

    /// Evens out the numbers of replicas and preferred leaders among the open brokers: within each topic, because
    /// topics differ in size, and then over all topics.
    pub fn balance(&self, keys: &[PartitionKey]) -> Targets {
        let mut targets: Targets =
            keys.iter().map(|key| (key.clone(), self.layout.target(key))).collect();
        self.even_out(&mut targets, usize::MAX, |replicas, shares| self.move_one(replicas, shares));
        self.even_out(&mut targets, 1, pass_lead);
        targets
    }

    /// Counts the first `places` replicas of each partition, and repeats `step` until it changes nothing. That ends,
    /// because each step adds a rack or makes the counts more even.
    fn even_out(
        &self,
        targets: &mut Targets,
        places: usize,
        step: impl Fn(&mut [BrokerId], &Shares<'_>) -> Option<(BrokerId, BrokerId)>,
    ) {
        let mut held: BTreeMap<String, Vec<BrokerId>> = BTreeMap::new();
        for (key, replicas) in &*targets {
            held.entry(key.topic.clone()).or_default().extend(replicas.iter().take(places));
        }
        let mut all = self.count(held.values().flatten().copied());
        let mut topics: BTreeMap<_, _> =
            held.into_iter().map(|(topic, ids)| (topic, self.count(ids.into_iter()))).collect();
        let mut has_changed = true;
        while std::mem::take(&mut has_changed) {
            for (key, replicas) in &mut *targets {
                if let Some(topic) = topics.get_mut(&key.topic)
                    && let Some((from, to)) = step(replicas, &Shares { topic, all: &all })
                {
                    shift(topic, from, to);
                    shift(&mut all, from, to);
                    has_changed = true;
                }
            }
        }
    }

    /// Moves one replica of a partition, if that adds a rack or relieves a fuller broker.
    fn move_one(
        &self,
        replicas: &mut [BrokerId],
        shares: &Shares<'_>,
    ) -> Option<(BrokerId, BrokerId)> {
        let racks_after = |from, to| {
            let moved = replicas.iter().map(|&id| if id == from { to } else { id });
            moved.map(|id| self.layout.rack(id)).collect::<BTreeSet<_>>().len()
        };
        let others = without(&self.open, replicas);
        let pairs = replicas.iter().flat_map(|&from| others.iter().map(move |&to| (from, to)));
        let moves = pairs.filter_map(|(from, to)| {
            Some(((racks_after(from, to), shares.gap(from, to)?), from, to))
        });
        let (_, from, to) =
            moves.max().filter(|&(gain, from, _)| gain > (racks_after(from, from), EVEN))?;
        *replicas.iter_mut().find(|id| **id == from)? = to;
        Some((from, to))
    }

    fn most_dispensable(
        &self,
        key: &PartitionKey,
        replicas: &[BrokerId],
        load: &Counts,
    ) -> Option<BrokerId> {
        let in_sync = &self.layout.partitions.get(key)?.in_sync;
        replicas.iter().copied().max_by_key(|id| {
            let rack = self.layout.rack(*id);
            let in_rack = replicas.iter().filter(|&&other| self.layout.rack(other) == rack).count();
            let follows = replicas.first() != Some(id);
            (!in_sync.contains(id), !self.open.contains(id), in_rack, follows, load.get(id))
        })
    }

    fn placer(&self) -> Placer {
        let mut placer = Placer::among(self.open.iter().map(|&id| (id, self.layout.rack(id))));
        self.layout.partitions.keys().for_each(|key| placer.count(&self.layout.target(key)));
        placer
    }

    fn load(&self, keys: &[PartitionKey]) -> Counts {
        self.count(keys.iter().flat_map(|key| self.layout.target(key)))
    }

    fn count(&self, brokers: impl Iterator<Item = BrokerId>) -> Counts {
        let mut counts: Counts = self.open.iter().map(|&id| (id, 0)).collect();
        for id in brokers {
            counts.entry(id).and_modify(|count| *count += 1);
        }
        counts
    }
}

/// Replicas or leaders of each open broker.
type Counts = BTreeMap<BrokerId, i64>;

fn shift(counts: &mut Counts, from: BrokerId, to: BrokerId) {
    counts.entry(from).and_modify(|count| *count -= 1);
    counts.entry(to).and_modify(|count| *count += 1);
}

/// The counts of one topic and of all.
struct Shares<'a> {
    topic: &'a Counts,
    all: &'a Counts,
}

/// The largest gap that a move would not make smaller.
const EVEN: (i64, i64) = (1, 1);

impl Shares<'_> {
    /// How many more one broker has than another: of the topic, and of all. `None` unless both are open.
    fn gap(&self, from: BrokerId, to: BrokerId) -> Option<(i64, i64)> {
        let gap = |counts: &Counts| Some(counts.get(&from)? - counts.get(&to)?);
        gap(self.topic).zip(gap(self.all))
    }
}

/// Prefers another replica as leader, if its broker leads fewer partitions.
fn pass_lead(replicas: &mut [BrokerId], shares: &Shares<'_>) -> Option<(BrokerId, BrokerId)> {
    let from = *replicas.first()?;
    let gaps =
        replicas.iter().enumerate().filter_map(|(at, &to)| Some((shares.gap(from, to)?, at, to)));
    let (_, place, to) = gaps.max().filter(|&(gap, ..)| gap > EVEN)?;
    replicas.swap(0, place);
    Some((from, to))
}

fn extend(
    placer: &mut Placer,
    key: &PartitionKey,
    replicas: &mut Vec<BrokerId>,
    wanted: usize,
    excluded: &[BrokerId],
) -> Result<(), Error> {
    placer.extend(replicas, wanted, excluded);
    if replicas.len() == wanted {
        return Ok(());
    }
    Err(Error::TooFewBrokers { partition: key.clone(), wanted, found: replicas.len() })
}

#[cfg(test)]
mod tests {
    use super::*;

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
        assert_eq!(numbers(planner(&layout).0.drain(BrokerId(1)).unwrap()), [[3, 2], [2, 3]]);
    }

    #[test]
    fn a_drain_spreads_replicas_and_leaders_over_all_brokers() {
        for (count, factor) in [(4, 2), (6, 1), (6, 2), (6, 3), (9, 2), (9, 3)] {
            let ring = |first| (0..factor).map(|at| (first + at) % count + 1).collect::<Vec<i32>>();
            let before: Vec<_> = (0..count * 12).map(ring).collect();
            let before: Vec<_> = before.iter().map(Vec::as_slice).collect();
            let layout = Layout::example(&"a".repeat(count as usize), &before);
            let (planner, _) = planner(&layout);
            let targets = planner.drain(BrokerId(1)).unwrap();
            let new = |places| {
                planner.count(
                    targets
                        .iter()
                        .flat_map(|(key, to)| without(&to[..places], &layout.target(key))),
                )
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
