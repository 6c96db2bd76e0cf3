//! A cluster that copies bytes over several rounds and reports its loads late. It shares no arithmetic with the planner.

use crate::*;
use headwater_types::{BrokerId, Uuid};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

pub const MIB: u64 = 1 << 20;
const ROUND_TIME: Duration = Duration::from_secs(100);
/// Longer than the time to heal.
const QUIET_ROUNDS: usize = 12;

#[derive(Default)]
pub struct World {
    /// The truth, except for the free space. Broker ids are indices.
    pub cluster: Cluster,
    /// The sizes of each broker's log directories.
    pub disks: Vec<Vec<u64>>,
    pub settings: Settings,
    pub balancer: Balancer,
    /// The bytes that a new replica copies in one round.
    pub speed: u64,
    /// The age of the reported loads, in rounds.
    pub delay: usize,
    pub has_loads: bool,
    pub copied: u64,
    pub moves: Vec<Move>,
    pub logged: Vec<ProblemKind>,
    reports: VecDeque<Cluster>,
    now: Duration,
}

pub fn ids(numbers: &[usize]) -> Vec<BrokerId> {
    numbers.iter().map(|&id| BrokerId(id as i32)).collect()
}

fn size(partition: &Partition) -> u64 {
    partition.replicas.iter().map(|one| one.log.unwrap().bytes).max().unwrap()
}

impl World {
    /// One broker with a large disk for each letter, which names its rack.
    pub fn new(racks: &str) -> Self {
        let now = Duration::from_secs(1 << 30);
        let mut world = Self { speed: 1 << 40, has_loads: true, now, ..Self::default() };
        racks.chars().for_each(|rack| world.join(rack, &[1 << 40]));
        world
    }

    /// A topic whose partitions of 10 MiB go round all brokers.
    pub fn even(racks: &str, partitions: usize, factor: usize) -> Self {
        let mut world = Self::new(racks);
        let ring = |first| (first..first + factor).map(|at| at % racks.len()).collect::<Vec<_>>();
        world.topic((0..partitions).map(|first| (ring(first), 10 * MIB)));
        world
    }

    pub fn join(&mut self, rack: char, disks: &[u64]) {
        let (id, rack) = (BrokerId(self.disks.len() as i32), Some(rack.to_string()));
        self.cluster.brokers.push(Broker {
            id,
            rack,
            is_active: true,
            is_cordoned: false,
            is_emptied: false,
            is_in_maintenance: false,
            replicas_max: None,
            directories: Vec::new(),
        });
        self.disks.push(disks.to_vec());
    }

    pub fn topic(
        &mut self,
        partitions: impl IntoIterator<Item = (impl AsRef<[usize]>, u64)>,
    ) -> &mut Topic {
        let partitions = (0..).zip(partitions).map(|(index, (brokers, bytes))| {
            let replica = |&broker: &BrokerId| {
                let directory = index as usize % self.disks[broker.0 as usize].len();
                Replica {
                    broker,
                    is_in_sync: true,
                    is_failed: false,
                    log: Some(Log { directory, bytes }),
                }
            };
            let replicas: Vec<_> = ids(brokers.as_ref()).iter().map(replica).collect();
            let (leader, min_in_sync) = (Some(replicas[0].broker), replicas.len().div_ceil(2));
            Partition { index, leader, min_in_sync, replicas, ..Partition::default() }
        });
        let number = self.cluster.topics.len();
        let (name, id) = (format!("t{number}"), Uuid((number as u128).to_be_bytes()));
        let topic = Topic {
            name,
            id,
            is_internal: false,
            is_tiered: false,
            growth_steps: Vec::new(),
            retention: None,
            partitions: partitions.collect(),
        };
        self.cluster.topics.push(topic);
        &mut self.cluster.topics[number]
    }

    pub fn partitions(&self) -> impl Iterator<Item = &Partition> {
        self.cluster.topics.iter().flat_map(|topic| &topic.partitions)
    }

    pub fn partitions_mut(&mut self) -> impl Iterator<Item = &mut Partition> {
        self.cluster.topics.iter_mut().flat_map(|topic| &mut topic.partitions)
    }

    pub fn replicas_on(&mut self, broker: usize) -> impl Iterator<Item = &mut Replica> {
        self.partitions_mut()
            .flat_map(|one| &mut one.replicas)
            .filter(move |one| one.broker.0 as usize == broker)
    }

    pub fn set_active(&mut self, broker: usize, is_active: bool) {
        self.cluster.brokers[broker].is_active = is_active;
        self.replicas_on(broker).for_each(|one| one.is_in_sync = is_active);
        self.elect();
    }

    fn elect(&mut self) {
        for partition in self.partitions_mut() {
            let in_sync =
                || partition.replicas.iter().filter(|one| one.is_in_sync).map(|one| one.broker);
            let stays = in_sync()
                .find(|&id| Some(id) == partition.leader && partition.reassignment.is_some());
            partition.leader = stays.or(in_sync().next());
        }
    }

    /// The bytes in each log directory.
    pub fn used(&self) -> Vec<Vec<u64>> {
        let mut used: Vec<_> = self.disks.iter().map(|disks| vec![0; disks.len()]).collect();
        for replica in self.partitions().flat_map(|one| &one.replicas) {
            let log = replica.log.unwrap();
            used[replica.broker.0 as usize][log.directory] += log.bytes;
        }
        used
    }

    pub fn bytes(&self) -> Vec<u64> {
        self.used().iter().map(|disks| disks.iter().sum()).collect()
    }

    /// How often each broker is among the first `places` replicas of a topic.
    pub fn counts(&self, topic: usize, places: usize) -> Vec<usize> {
        let mut counts = vec![0; self.disks.len()];
        for partition in &self.cluster.topics[topic].partitions {
            partition
                .replicas
                .iter()
                .take(places)
                .for_each(|one| counts[one.broker.0 as usize] += 1);
        }
        counts
    }

    pub fn racks(&self, brokers: impl IntoIterator<Item = BrokerId>) -> usize {
        let racks = brokers.into_iter().map(|id| &self.cluster.brokers[id.0 as usize].rack);
        racks.collect::<BTreeSet<_>>().len()
    }

    /// The cluster with the true free space.
    pub fn measured(&self) -> Cluster {
        let mut cluster = self.cluster.clone();
        for ((broker, disks), used) in cluster.brokers.iter_mut().zip(&self.disks).zip(self.used())
        {
            let free = disks
                .iter()
                .zip(used)
                .map(|(all, used)| all.checked_sub(used).expect("a disk overflows"));
            broker.directories = free
                .map(|free| Directory { usable_bytes: Some(free), is_cordoned: false })
                .collect();
        }
        cluster
    }

    /// Today's placement with old loads.
    fn report(&mut self) -> Cluster {
        self.reports.push_front(self.measured());
        self.reports.truncate(self.delay + 1);
        let (mut seen, old) = (self.cluster.clone(), self.reports.back().unwrap());
        for (broker, old) in seen.brokers.iter_mut().zip(&old.brokers) {
            if broker.is_active && self.has_loads {
                broker.directories.clone_from(&old.directories);
            }
        }
        let partitions = seen.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
        for (partition, old) in
            partitions.zip(old.topics.iter().flat_map(|topic| &topic.partitions))
        {
            for replica in &mut partition.replicas {
                let has_told = !seen.brokers[replica.broker.0 as usize].directories.is_empty();
                let old = old.replicas.iter().find(|one| one.broker == replica.broker && has_told);
                replica.log = old.and_then(|one| one.log);
            }
        }
        seen
    }

    /// Another broker becomes the balancer. It has neither the memory nor the loads of the old one.
    pub fn take_over(&mut self) {
        self.balancer = Balancer::default();
        self.reports.clear();
    }

    pub fn round(&mut self) -> Round {
        let seen = self.report();
        let round = self.balancer.step(&seen, &self.settings, self.now);
        self.logged.extend(round.new_problems.iter().map(|one| one.kind));
        self.start(&round.moves);
        let mut receiving = BTreeMap::<_, usize>::new();
        for running in
            self.partitions().filter(|one| one.leader.is_some()).flat_map(|one| &one.reassignment)
        {
            running.adding.iter().for_each(|&id| *receiving.entry(id).or_default() += 1);
        }
        assert!(receiving.values().all(|&count| count <= self.settings.moves_per_broker_max));
        self.copy();
        self.now += ROUND_TIME;
        round
    }

    pub fn start(&mut self, moves: &[Move]) {
        let used = self.used();
        let mut growing = BTreeMap::<_, u64>::new();
        for one in self.partitions().flat_map(|one| &one.replicas).filter(|one| !one.is_in_sync) {
            *growing.entry((one.broker, one.log.unwrap().directory)).or_default() += 1;
        }
        for one in moves {
            let topic =
                self.cluster.topics.iter_mut().find(|topic| topic.id == one.topic_id).unwrap();
            let partition = &mut topic.partitions[one.partition as usize];
            let most = topic.growth_steps.iter().copied().fold(one.from.len(), usize::max);
            let count = one.to.iter().collect::<BTreeSet<_>>().len();
            assert!((one.from.len()..=most).contains(&count), "{one:?}");
            let only_in = |all: &[BrokerId], other: &[BrokerId]| -> Vec<_> {
                all.iter().copied().filter(|id| !other.contains(id)).collect()
            };
            let (adding, removing) = (only_in(&one.to, &one.from), only_in(&one.from, &one.to));
            let replica = |&broker: &BrokerId| {
                partition.replicas.iter().copied().find(|old| old.broker == broker).unwrap_or_else(
                    || {
                        let at = broker.0 as usize;
                        assert!(
                            self.cluster.brokers[at].is_active
                                && !self.cluster.brokers[at].is_cordoned
                        );
                        let share = |&disk: &usize| {
                            (self.disks[at][disk] - used[at][disk])
                                / (growing.get(&(broker, disk)).unwrap_or(&0) + 1)
                        };
                        let directory = (0..used[at].len()).max_by_key(share).unwrap();
                        *growing.entry((broker, directory)).or_default() += 1;
                        let log = Some(Log { directory, bytes: 0 });
                        Replica { broker, is_in_sync: false, is_failed: false, log }
                    },
                )
            };
            partition.replicas = one.to.iter().chain(&removing).map(replica).collect();
            partition.reassignment = Some(Reassignment { adding, removing, is_automatic: true });
        }
        self.moves.extend_from_slice(moves);
    }

    pub fn copy(&mut self) {
        for partition in self.cluster.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
            let Some(running) = partition.reassignment.clone() else { continue };
            let (whole, mut is_done) = (size(partition), true);
            for replica in
                partition.replicas.iter_mut().filter(|one| running.adding.contains(&one.broker))
            {
                if self.cluster.brokers[replica.broker.0 as usize].is_active
                    && partition.leader.is_some()
                {
                    let log = replica.log.as_mut().unwrap();
                    let bytes = self.speed.min(whole - log.bytes);
                    log.bytes += bytes;
                    self.copied += bytes;
                    replica.is_in_sync = log.bytes == whole;
                }
                is_done &= replica.is_in_sync;
            }
            if is_done {
                partition.replicas.retain(|one| !running.removing.contains(&one.broker));
                partition.reassignment = None;
            }
        }
        self.elect();
    }

    /// Runs until no move has started or copied for a long time.
    pub fn settle(&mut self) -> Status {
        self.settle_with(Self::round)
    }

    pub fn settle_with(&mut self, mut round: impl FnMut(&mut Self) -> Round) -> Status {
        let mut quiet = 0;
        for _ in 0..2_000 {
            let before = (self.moves.len(), self.copied);
            let status = round(self).status;
            quiet = if before == (self.moves.len(), self.copied) { quiet + 1 } else { 0 };
            if quiet == QUIET_ROUNDS {
                return status;
            }
        }
        panic!("the moves do not end: {:?}", self.moves.last());
    }
}
