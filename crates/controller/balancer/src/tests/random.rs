//! Seeded clusters with uneven disks, racks, hot partitions and late loads. `BALANCER_SEEDS` sets their number.

use super::world::{MIB, World, ids};
use crate::*;
use headwater_types::SplitMix64;

/// Seeds that have found a fault.
const REGRESSIONS: [u64; 3] = [62, 706, 927];

struct Dice(SplitMix64);

impl Dice {
    fn below(&mut self, end: usize) -> usize {
        (self.0.draw() % end as u64) as usize
    }
}

fn for_seeds(test: impl Fn(&mut Dice) + std::panic::RefUnwindSafe) {
    let seeds = 0..std::env::var("BALANCER_SEEDS").map_or(50, |text| text.parse().unwrap());
    let fails =
        |&seed: &u64| std::panic::catch_unwind(|| test(&mut Dice(SplitMix64::new(seed)))).is_err();
    assert_eq!(
        seeds.chain(REGRESSIONS).filter(fails).collect::<Vec<_>>(),
        [0_u64; 0],
        "these seeds fail"
    );
}

fn rack(number: usize) -> char {
    char::from(b'a' + number as u8)
}

/// Adds topics of very different sizes. `place` chooses the brokers of one partition.
fn fill(
    world: &mut World,
    dice: &mut Dice,
    partitions: usize,
    place: impl Fn(&mut Dice) -> Vec<usize>,
) {
    while world.partitions().count() < partitions {
        let scale = [0, 100, MIB / 16, MIB / 2, MIB, MIB][dice.below(6)];
        let count = 1 + dice.below(24);
        let topic =
            world.topic((0..count).map(|_| (place(dice), scale * (10 + dice.below(90) as u64))));
        for partition in &mut topic.partitions {
            partition.bytes_in_per_second = [0, 0, 1_000, MIB / 8, MIB][dice.below(5)];
        }
    }
    world.speed = (20 + dice.below(100) as u64) * MIB;
    world.delay = dice.below(3);
    world.settings.moves_per_broker_max = 2 + dice.below(8);
}

fn any_brokers(dice: &mut Dice, brokers: usize, factor: usize) -> Vec<usize> {
    let mut all: Vec<_> = (0..brokers).collect();
    (0..factor).map(|_| all.swap_remove(dice.below(all.len()))).collect()
}

fn assert_second_plan_is_empty(world: &World) {
    let settings = Settings { is_enabled: false, ..world.settings.clone() };
    let mut balancer = Balancer::default();
    // A first round without topics keeps the brokers from counting as new.
    let brokers = Cluster { topics: Vec::new(), ..world.measured() };
    balancer.step(&brokers, &settings, Default::default());
    assert_eq!(balancer.step(&world.measured(), &settings, Default::default()).status.planned, []);
}

#[test]
fn any_cluster_settles_within_its_disks_and_racks() {
    for_seeds(|dice| {
        let mut world = World::new("");
        let (old, racks) = (3 + dice.below(6), 1 + dice.below(4));
        let brokers = old + dice.below(4);
        for _ in 0..brokers {
            world.join(rack(dice.below(racks)), &vec![0; 1 + dice.below(3)]);
        }
        let partitions = 1 + dice.below(150);
        fill(&mut world, dice, partitions, |dice| {
            let factor = 1 + dice.below(old.min(4));
            any_brokers(dice, old, factor)
        });
        for topic in &mut world.cluster.topics {
            (topic.is_internal, topic.is_tiered) = (dice.below(8) == 0, dice.below(8) == 0);
            topic.partitions.iter_mut().for_each(|one| one.is_pinned = dice.below(10) == 0);
        }
        for (used, size) in world.used().concat().into_iter().zip(world.disks.iter_mut().flatten())
        {
            *size = used + [5, 100, 500, 5_000][dice.below(4)] * MIB;
        }
        world.cluster.brokers[dice.below(brokers)].is_cordoned = dice.below(4) == 0;
        let (death, mut number) = (dice.below(20), 0);
        world.settle_with(|world| {
            number += 1;
            if number == death && death < 10 {
                world.set_active(dice.below(brokers), false);
            }
            let before = world.used().concat();
            let round = world.round();
            for one in round.moves.iter().filter(|one| one.reason > Reason::Redirect) {
                assert!(world.racks(one.to.clone()) >= world.racks(one.from.clone()), "{one:?}");
                let topic =
                    world.cluster.topics.iter().find(|topic| topic.name == one.topic).unwrap();
                assert!(!topic.partitions[one.partition as usize].is_pinned, "{one:?}");
            }
            // Only the healing of tiny partitions may pass the limit, because all can still commit.
            let limit =
                if world.moves.iter().all(|one| one.reason != Reason::Heal) { 85 } else { 86 };
            for ((used, before), size) in
                world.used().concat().into_iter().zip(before).zip(world.disks.concat())
            {
                let is_tiny = limit > 85 && used < before + MIB;
                assert!(
                    used <= before || is_tiny || used * 100 <= size * limit,
                    "{used} of {size}"
                );
            }
            round
        });
        let status = world.settle();
        let is_whole = world.partitions().flat_map(|one| &one.replicas).all(|one| one.is_in_sync);
        assert!(is_whole || status.problems[0].kind <= ProblemKind::NoRoom, "{status:?}");
        assert_second_plan_is_empty(&world);
    });
}

/// A cluster with empty brokers that can be even: its racks are equal, and each partition is a small part of a broker.
fn grown(dice: &mut Dice) -> World {
    let racks = [1, 3][dice.below(2)];
    let (old, new) = ((3 + dice.below(6)) / racks, (racks + dice.below(6)) / racks);
    let brokers = (old + new) * racks;
    let mut world = World::new(&(0..brokers).map(|id| rack(id % racks)).collect::<String>());
    let factor = 1 + dice.below(3);
    while world.bytes().iter().sum::<u64>() < brokers as u64 * 1_000 * MIB {
        let partitions = world.partitions().count() + 1;
        fill(&mut world, dice, partitions, |dice| match racks {
            1 => any_brokers(dice, old, factor),
            _ => any_brokers(dice, racks, factor)
                .iter()
                .map(|rack| rack + racks * dice.below(old))
                .collect(),
        });
    }
    world
}

fn assert_even_and_cheap(world: &World, before: &[u64]) {
    let mean = before.iter().sum::<u64>() / before.len() as u64;
    let necessary: u64 = before.iter().map(|&bytes| mean.saturating_sub(bytes)).sum();
    assert!(
        world.bytes().iter().all(|bytes| bytes.abs_diff(mean) * 10 <= mean),
        "{:?}",
        world.bytes()
    );
    assert!(world.copied * 10 <= necessary * 12, "{} copied for {necessary}", world.copied);
}

#[test]
fn new_brokers_get_their_share_for_little_copying() {
    for_seeds(|dice| {
        let mut world = grown(dice);
        let (before, mut takeover) = (world.bytes(), dice.below(20));
        world.settle_with(|world| {
            takeover = takeover.wrapping_sub(1);
            if takeover == 0 {
                world.take_over();
            }
            world.round()
        });
        assert_even_and_cheap(&world, &before);
        assert_second_plan_is_empty(&world);
    });
}

#[test]
fn a_manual_balance_and_a_drain_need_one_plan_each() {
    for_seeds(|dice| {
        let mut world = grown(dice);
        world.speed = u64::MAX;
        let before = world.bytes();
        let plan = |world: &World| balance(&world.measured(), &world.settings, |_, _| true);
        world.start(&plan(&world));
        world.copy();
        assert_even_and_cheap(&world, &before);
        assert_eq!(plan(&world), []);

        let leaving: Vec<_> = (3..before.len()).filter(|_| dice.below(2) == 0).collect();
        let held: u64 = leaving.iter().map(|&id| world.bytes()[id]).sum();
        world.copied = 0;
        world.start(&drain(&world.measured(), &world.settings, &ids(&leaving)).unwrap());
        world.copy();
        assert_eq!(world.copied, held);
        assert!(leaving.iter().all(|&id| world.replicas_on(id).count() == 0));
        assert!(
            world
                .moves
                .iter()
                .all(|one| world.racks(one.to.clone()) >= world.racks(one.from.clone()))
        );
    });
}
