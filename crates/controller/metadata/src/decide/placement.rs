//! Replica placement.
//!
//! The replicas of a partition go to as many racks as possible. Within that rule, leaders and followers are spread
//! evenly. So are the followers of each leader, because they take over its load if it stops. Active brokers are
//! preferred to fenced ones, and only an active one leads. A broker whose log directories are all cordoned gets no
//! replica (KIP-1066). A broker that is full, at its limit of replicas, emptied or in maintenance gets one only if the
//! replication factor needs it.

use super::capacity::Room;
use crate::command::CommandError;
use crate::image::{BrokerImage, ConfigResource, Image};
use headwater_types::{BrokerId, ErrorCode};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The config that lists a broker's log directories that get no new replicas.
pub(super) const CORDONED: &str = "cordoned.log.dirs";
/// The wildcard for all log directories.
const ALL: &str = "*";
/// The multiplier of the Lehmer random number generator used for shuffling. Only the high bits of its state are random
/// enough to use.
const SHUFFLE_MULTIPLIER: u128 = 0xda94_2042_e4dd_58b5;

/// A broker that can take replicas.
#[derive(Debug)]
struct Candidate {
    id: BrokerId,
    rack: Option<Arc<str>>,
    is_active: bool,
    is_avoided: bool,
    /// The number of further replicas that its memory can hold.
    room: usize,
    /// The number of replicas on this broker, both existing and newly placed.
    replicas: usize,
    /// The number of partitions for which the placer made this broker the preferred leader.
    leaders: usize,
    /// For each preferred leader, how many followers of its partitions were placed on this broker.
    followers_by_leader: BTreeMap<BrokerId, usize>,
    /// For each preferred leader, how many of its partitions have this broker second in their replica list. The second
    /// replica takes over if the leader stops.
    successors_by_leader: BTreeMap<BrokerId, usize>,
}

impl Candidate {
    fn is_last_resort(&self) -> bool {
        self.is_avoided || self.room == 0
    }

    fn add_replica(&mut self) {
        self.replicas += 1;
        self.room = self.room.saturating_sub(1);
    }
}

/// Chooses brokers for replicas. It remembers its earlier choices, so that it spreads partitions evenly.
///
/// ```
/// use headwater_metadata::decide::Placer;
/// use headwater_types::BrokerId;
///
/// let racks = [(1, "east"), (2, "east"), (3, "west")];
/// let mut placer = Placer::among(racks.map(|(id, rack)| (BrokerId(id), Some(rack))));
/// let mut replicas = vec![BrokerId(1)];
/// placer.extend(&mut replicas, 2, &[]);
/// assert_eq!(replicas, [BrokerId(1), BrokerId(3)]);
/// ```
#[derive(Debug)]
pub struct Placer {
    brokers: Vec<Candidate>,
}

impl Placer {
    /// Creates a placer for these active brokers, each given with its rack.
    pub fn among<'r>(brokers: impl IntoIterator<Item = (BrokerId, Option<&'r str>)>) -> Self {
        let candidate = |(id, rack): (BrokerId, Option<&str>)| Candidate {
            id,
            rack: rack.map(Arc::from),
            is_active: true,
            is_avoided: false,
            room: usize::MAX,
            replicas: 0,
            leaders: 0,
            followers_by_leader: BTreeMap::new(),
            successors_by_leader: BTreeMap::new(),
        };
        Self { brokers: brokers.into_iter().map(candidate).collect() }
    }

    /// Prepares to place replicas on the image's uncordoned brokers. `seed` determines the order of the brokers.
    pub(super) fn new(image: &Image, seed: [u8; 16]) -> Self {
        Self::within(image, &Room::of(image), seed)
    }

    /// Like [`Placer::new`], for a caller that has counted the replicas.
    pub(super) fn within(image: &Image, room: &Room, seed: [u8; 16]) -> Self {
        let open = image.brokers().filter(|broker| !is_cordoned(image, broker));
        let Self { mut brokers } = Self::among(open.map(|one| (one.id, one.rack.as_deref())));
        for broker in &mut brokers {
            broker.is_active = image.is_active(broker.id);
            broker.is_avoided = image.is_full(broker.id) || image.is_excluded(broker.id);
            broker.room = room.left(broker.id);
        }
        let start = usize::from(u16::from_be_bytes([seed[0], seed[1]])).checked_rem(brokers.len());
        brokers.rotate_left(start.unwrap_or(0));
        // Shuffle all brokers but the first. Otherwise all small topics with the same leader would have the same
        // followers.
        let mut random = u128::from_le_bytes(seed);
        for index in 1..brokers.len() {
            random = random.wrapping_mul(SHUFFLE_MULTIPLIER);
            let other = index + (random >> 96) as usize % (brokers.len() - index);
            brokers.swap(index, other);
        }
        Self { brokers }
    }

    pub(super) fn set_room(&mut self, room: &Room) {
        self.brokers.iter_mut().for_each(|broker| broker.room = room.left(broker.id));
    }

    /// Creates a placer that uses only the image's active brokers.
    pub(super) fn of_active(image: &Image) -> Self {
        let mut placer = Self::new(image, [0; 16]);
        placer.brokers.retain(|broker| broker.is_active);
        placer
    }

    /// The number of brokers that can hold a replica, including inactive ones that may return as followers.
    pub(super) fn broker_count(&self) -> usize {
        self.brokers.len()
    }

    /// Checks that partitions with this replication factor can be placed.
    pub(super) fn check(&self, replication_factor: usize) -> Result<(), CommandError> {
        let refuse = |text| Err(CommandError::new(ErrorCode::InvalidReplicationFactor, text));
        if !self.brokers.iter().any(|broker| broker.is_active) {
            let text = "All brokers are currently fenced, or have all their log directories \
                        cordoned.";
            return refuse(text.to_owned());
        }
        if replication_factor > self.broker_count() {
            return refuse(format!(
                "The target replication factor of {replication_factor} cannot be reached because \
                 only {} broker(s) are registered or some brokers have all their log directories \
                 cordoned.",
                self.broker_count()
            ));
        }
        Ok(())
    }

    /// Chooses the replicas of the next partition, leader first. Returns fewer than `replication_factor` if
    /// [`Placer::check`] would fail.
    pub(super) fn place(&mut self, replication_factor: usize) -> Vec<BrokerId> {
        let active = self.brokers.iter_mut().filter(|broker| broker.is_active);
        let Some(leader) =
            active.min_by_key(|one| (one.is_last_resort(), one.leaders, one.replicas))
        else {
            return Vec::new();
        };
        let mut replicas = vec![leader.id];
        leader.leaders += 1;
        leader.add_replica();
        self.extend(&mut replicas, replication_factor, &[]);
        self.choose_successor(&mut replicas);
        replicas
    }

    /// Chooses the second replica, which takes over if the leader stops. To spread that load, it picks the follower
    /// that has been chosen least often for this leader.
    fn choose_successor(&mut self, replicas: &mut [BrokerId]) {
        let Some((leader, followers)) = replicas.split_first_mut() else { return };
        let placed = self
            .brokers
            .iter_mut()
            .filter_map(|broker| Some((followers.iter().position(|&id| id == broker.id)?, broker)));
        let least = placed
            .min_by_key(|(index, one)| (one.successors_by_leader.get(leader).copied(), *index));
        if let Some((index, broker)) = least {
            *broker.successors_by_leader.entry(*leader).or_default() += 1;
            followers.rotate_left(index);
        }
    }

    /// Adds existing replicas to their brokers' load, so that those brokers get fewer new replicas.
    pub fn count(&mut self, replicas: &[BrokerId]) {
        for broker in self.brokers.iter_mut().filter(|one| replicas.contains(&one.id)) {
            broker.replicas += 1;
        }
    }

    /// Adds brokers to `replicas` until there are `wanted`, or no broker is left. Adds none of `excluded`.
    pub fn extend(&mut self, replicas: &mut Vec<BrokerId>, wanted: usize, excluded: &[BrokerId]) {
        // Order the candidates starting after the first replica's broker, so that the next broker in the list wins a
        // tie.
        let first = self.brokers.iter().position(|one| Some(&one.id) == replicas.first());
        let (before, behind) = self.brokers.split_at_mut(first.unwrap_or(0));
        let mut in_rack: BTreeMap<Option<Arc<str>>, usize> = BTreeMap::new();
        let mut free = Vec::new();
        for broker in behind.iter_mut().chain(before) {
            if replicas.contains(&broker.id) {
                *in_rack.entry(broker.rack.clone()).or_default() += 1;
            } else if !excluded.contains(&broker.id) {
                free.push(broker);
            }
        }
        while replicas.len() < wanted {
            let leader = replicas.first().copied();
            let rank = |one: &Candidate| {
                let shared = leader.and_then(|id| one.followers_by_leader.get(&id)).unwrap_or(&0);
                (
                    one.is_last_resort(),
                    in_rack.get(&one.rack),
                    !one.is_active,
                    one.replicas + shared,
                    one.replicas,
                )
            };
            let best = free.iter().enumerate().min_by_key(|(_, broker)| rank(broker));
            let Some((index, _)) = best else { return };
            let broker = free.remove(index);
            if let Some(leader) = leader {
                *broker.followers_by_leader.entry(leader).or_default() += 1;
            }
            broker.add_replica();
            *in_rack.entry(broker.rack.clone()).or_default() += 1;
            replicas.push(broker.id);
        }
    }

    /// Chooses the preferred leader: the replica whose broker has been chosen least often moves to the front.
    pub fn choose_leader(&mut self, replicas: &mut [BrokerId]) {
        let placed = self
            .brokers
            .iter_mut()
            .filter_map(|broker| Some((replicas.iter().position(|&id| id == broker.id)?, broker)));
        if let Some((index, broker)) = placed.min_by_key(|(index, one)| (one.leaders, *index)) {
            broker.leaders += 1;
            replicas.rotate_left(index);
        }
    }
}

/// Whether all of a broker's log directories are cordoned. The controller does not know the broker's paths, so it
/// compares the count of cordoned paths with the count of log directories. The broker has already validated the paths.
/// A cordon in the broker's static config is not visible here.
pub fn is_cordoned(image: &Image, broker: &BrokerImage) -> bool {
    let configs = image.configs(&ConfigResource::broker(broker.id));
    let Some(log_dirs) = configs.and_then(|configs| configs.get(CORDONED)) else { return false };
    let named: BTreeSet<&str> = log_dirs.split(',').map(str::trim).collect();
    let count = named.iter().filter(|name| !name.is_empty()).count();
    named.contains(ALL) || count > 0 && count >= broker.log_dirs.len()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::decide::tests::{broker, image_with_brokers};

    #[test]
    fn leaders_and_followers_take_turns() {
        let image = image_with_brokers([broker(1), broker(2), broker(3)]);
        let mut placer = Placer::new(&image, [0; 16]);
        let placed: Vec<Vec<i32>> =
            (0..3).map(|_| placer.place(3).iter().map(|id| id.0).collect()).collect();
        assert_eq!(placed, [vec![1, 2, 3], vec![2, 3, 1], vec![3, 1, 2]]);
    }

    #[test]
    fn replicas_go_to_different_racks_first() {
        let rack = |id, rack: &str| {
            let mut broker = broker(id);
            broker.rack = Some(rack.to_owned());
            broker
        };
        let image = image_with_brokers([rack(1, "a"), rack(2, "a"), rack(3, "b"), rack(4, "b")]);
        let mut placer = Placer::new(&image, [7; 16]);
        for _ in 0..20 {
            let replicas = placer.place(2);
            let racks: BTreeSet<_> = replicas.iter().map(|id| (id.0 - 1) / 2).collect();
            assert_eq!(racks.len(), 2, "{replicas:?}");
        }
        let all: BTreeSet<_> = placer.place(4).into_iter().collect();
        assert_eq!(all.len(), 4);
    }

    #[test]
    fn every_broker_of_every_rack_leads_and_holds_its_share() {
        for (racks, each) in [(1, 3), (1, 5), (2, 2), (3, 2), (3, 3)] {
            let count = racks * each;
            let rack = |id: i32| ["a", "b", "c"][(id / each) as usize];
            let mut placer = Placer::among((0..count).map(|id| (BrokerId(id), Some(rack(id)))));
            let placed: Vec<_> = (0..count * 12).map(|_| placer.place(3)).collect();
            for replicas in &placed {
                let used: BTreeSet<_> = replicas.iter().map(|id| rack(id.0)).collect();
                assert_eq!(used.len(), racks as usize, "{replicas:?}");
            }
            for id in (0..count).map(BrokerId) {
                let led: Vec<_> = placed.iter().filter(|replicas| replicas[0] == id).collect();
                let held = placed.iter().filter(|replicas| replicas.contains(&id)).count();
                let successors: BTreeSet<_> = led.iter().map(|replicas| replicas[1]).collect();
                assert_eq!(led.len(), 12);
                assert!((35..=37).contains(&held), "{racks} x {each}: {id} holds {held}");
                assert!(successors.len() > 1, "one broker would take over all of {id}");
            }
        }
    }

    #[test]
    fn a_stopped_brokers_leaderships_spread_over_all_brokers_that_the_racks_allow() {
        for (racks, each, heirs) in [(1, 6, 5), (1, 9, 8), (3, 2, 4), (3, 3, 6)] {
            for factor in [2, 3] {
                let ids = (0..racks * each).map(BrokerId);
                let rack = |id: BrokerId| Some(["a", "b", "c"][(id.0 / each) as usize]);
                let mut placer = Placer::among(ids.clone().map(|id| (id, rack(id))));
                let placed: Vec<_> = (0..racks * each * 30).map(|_| placer.place(factor)).collect();
                for id in ids {
                    let mut taken: BTreeMap<_, usize> = BTreeMap::new();
                    for replicas in placed.iter().filter(|replicas| replicas[0] == id) {
                        *taken.entry(replicas[1]).or_default() += 1;
                    }
                    assert_eq!(taken.len(), heirs, "{racks} x {each}: {taken:?}");
                    assert!(taken.values().all(|&count| count <= 30 / heirs + 2), "{taken:?}");
                }
            }
        }
    }

    #[test]
    fn topics_with_one_partition_use_all_pairs_of_brokers() {
        let image = image_with_brokers([1, 2, 3, 4, 5, 6].map(broker));
        let pairs: BTreeSet<_> =
            (0..=255).map(|byte| Placer::new(&image, [byte; 16]).place(2)).collect();
        assert_eq!(pairs.len(), 6 * 5);
    }

    #[test]
    fn a_fenced_broker_gets_replicas_but_does_not_lead() {
        let mut fenced = broker(2);
        fenced.fenced = true;
        let image = image_with_brokers([broker(1), fenced]);
        let mut placer = Placer::new(&image, [9; 16]);
        assert_eq!(placer.broker_count(), 2);
        for _ in 0..4 {
            assert_eq!(placer.place(2), [BrokerId(1), BrokerId(2)]);
        }
    }

    #[test]
    fn more_replicas_than_brokers_are_rejected_with_kafkas_message() {
        let image = image_with_brokers([broker(1)]);
        let error = Placer::new(&image, [0; 16]).check(5).unwrap_err();
        assert_eq!(error.code, ErrorCode::InvalidReplicationFactor);
        assert_eq!(
            error.message.as_deref(),
            Some(
                "The target replication factor of 5 cannot be reached because only 1 broker(s) are registered or some brokers have \
                 all their log directories cordoned."
            )
        );
        assert!(Placer::new(&Image::default(), [0; 16]).check(1).is_err());
    }
}
